//! The IMAP commands that span a folder, each timed the first time and when repeated.

use std::time::Instant;

use anyhow::{Context as _, ensure};
use clap::Args;
use serde::Serialize;

use crate::{
    line::Lines,
    words::{fill, mix, word},
};

const FOLDER: &str = "commands";
/// Messages of one MULTIAPPEND while the folder is filled.
const FILLED_AT_ONCE: usize = 50;
/// Messages that are appended one by one for the APPEND figure, and flags that change before QRESYNC.
const SINGLE: usize = 1000;
/// Messages of a thread.
const THREAD: usize = 5;
/// One message in this many has the word that SEARCH TEXT looks for.
const NEEDLE_IN: usize = 100;

#[derive(Debug, Args)]
pub(crate) struct CommandsLoad {
    /// host:port.
    #[arg(long)]
    target: String,
    /// Login name.
    #[arg(long)]
    user: String,
    /// Password.
    #[arg(long)]
    password: String,
    /// Messages in the folder.
    #[arg(long, default_value_t = 10_000)]
    messages: usize,
    /// Size of a message in bytes.
    #[arg(long, default_value_t = 8192)]
    size: usize,
    /// Runs of each command after the first.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u8).range(1..))]
    repeats: u8,
}

#[derive(Debug, Serialize)]
pub(crate) struct Figure {
    name: &'static str,
    first_ms: f64,
    /// The median of the other runs.
    again_ms: f64,
    /// Messages in the last response; servers must agree on it.
    results: usize,
}

fn message(number: usize, size: usize) -> String {
    let (root, seed) = (number - number % THREAD, (number as u64) << 20);
    let (sender, date) = (word(seed), mix(seed));
    let reply = match number == root {
        true => String::new(),
        false => format!("References: <{root}@example.org>\r\nIn-Reply-To: <{root}@example.org>\r\n"),
    };
    let mut text = format!(
        "From: {sender} <{sender}@example.org>\r\nTo: team@example.org\r\nSubject: {}{} topic{root}\r\n\
         Date: {} Mar 2025 {:02}:{:02}:00 +0000\r\nMessage-ID: <{number}@example.org>\r\n{reply}\
         MIME-Version: 1.0\r\nContent-Type: text/plain; charset=utf-8\r\n\r\n{}",
        if number == root { "" } else { "Re: " },
        word(root as u64),
        1 + date % 28,
        (date >> 8) % 24,
        (date >> 16) % 60,
        if number.is_multiple_of(NEEDLE_IN) { "haystackneedle " } else { "" },
    );
    fill(&mut text, seed, size);
    text
}

/// How many messages a response names.
fn results(lines: &[String]) -> usize {
    let count = |line: &String| match line.split(' ').nth(1) {
        Some("SEARCH" | "SORT" | "THREAD") => {
            line.split(|c: char| !c.is_ascii_digit()).filter(|number| !number.is_empty()).count()
        }
        _ => usize::from(line.starts_with("* ") && line.contains(" FETCH (")),
    };
    lines.iter().map(count).sum()
}

/// The number in a response code such as `[UIDVALIDITY 7]`.
fn code(lines: &[String], name: &str) -> anyhow::Result<u64> {
    let value = lines.iter().find_map(|line| line.split_once(&format!("[{name} "))?.1.split_once(']'));
    Ok(value.with_context(|| format!("SELECT returned no {name}"))?.0.parse()?)
}

fn figure(name: &'static str, mut times: Vec<f64>, results: usize) -> Figure {
    let first_ms = times.remove(0);
    times.sort_by(f64::total_cmp);
    Figure { name, first_ms, again_ms: times.get(times.len() / 2).copied().unwrap_or(first_ms), results }
}

impl CommandsLoad {
    async fn login(&self) -> anyhow::Result<Lines> {
        let mut lines = Lines::connect(&self.target).await?;
        lines.line().await?;
        lines.command("a", format!("LOGIN {} \"{}\"", self.user, self.password).as_bytes()).await?;
        Ok(lines)
    }

    /// Fills the folder. The last messages are appended one by one, and timed.
    async fn fill(&self) -> anyhow::Result<Figure> {
        let mut lines = self.login().await?;
        lines.command("a", format!("CREATE {FOLDER}").as_bytes()).await?;
        let append = |numbers: &[usize]| {
            let texts = numbers.iter().map(|number| message(*number, self.size));
            texts.fold(format!("APPEND {FOLDER}"), |command, text| {
                command + &format!(" {{{}+}}\r\n{text}", text.len())
            })
        };
        let numbers: Vec<usize> = (0..self.messages).collect();
        let (bulk, single) = numbers.split_at(self.messages.saturating_sub(SINGLE));
        for numbers in bulk.chunks(FILLED_AT_ONCE) {
            lines.command("a", append(numbers).as_bytes()).await?;
        }
        let mut times = Vec::new();
        for number in single {
            let (command, start) = (append(&[*number]), Instant::now());
            lines.command("a", command.as_bytes()).await?;
            times.push(start.elapsed().as_secs_f64() * 1000.0);
        }
        Ok(figure("APPEND", times, 0))
    }

    /// Times commands, which take turns from run to run.
    async fn time(&self, lines: &mut Lines, name: &'static str, commands: &[&str]) -> anyhow::Result<Figure> {
        let (mut times, mut found) = (Vec::new(), 0);
        for command in commands.iter().cycle().take(1 + usize::from(self.repeats)) {
            let start = Instant::now();
            let response = lines.command("a", command.as_bytes()).await.with_context(|| name)?;
            times.push(start.elapsed().as_secs_f64() * 1000.0);
            found = results(&response);
        }
        Ok(figure(name, times, found))
    }

    async fn resynchronize(&self) -> anyhow::Result<Figure> {
        let mut lines = self.login().await?;
        lines.command("a", b"ENABLE QRESYNC").await?;
        let selected = lines.command("a", format!("SELECT {FOLDER} (CONDSTORE)").as_bytes()).await?;
        let known = (code(&selected, "UIDVALIDITY")?, code(&selected, "HIGHESTMODSEQ")?);
        for number in (1..=self.messages).step_by((self.messages / SINGLE).max(1)).take(SINGLE) {
            lines.command("a", format!("STORE {number} +FLAGS.SILENT (\\Answered)").as_bytes()).await?;
        }
        let select = format!("SELECT {FOLDER} (QRESYNC ({} {}))", known.0, known.1);
        self.time(&mut lines, "QRESYNC after 1,000 changes", &[select.as_str()]).await
    }
}

pub(crate) async fn run(load: CommandsLoad) -> anyhow::Result<Vec<Figure>> {
    ensure!(load.messages > 0, "--messages must be at least 1");
    let mut figures = vec![load.fill().await?];
    let mut lines = load.login().await?;
    lines.command("a", b"CREATE copies").await?;
    let select = format!("SELECT {FOLDER}");
    let commands: [(&'static str, &[&str]); 13] = [
        ("SELECT", &[select.as_str()]),
        ("FETCH FLAGS", &["FETCH 1:* (UID FLAGS)"]),
        ("FETCH ENVELOPE", &["FETCH 1:* (UID FLAGS INTERNALDATE RFC822.SIZE ENVELOPE)"]),
        (
            "FETCH header fields",
            &["FETCH 1:* (UID BODY.PEEK[HEADER.FIELDS (FROM TO SUBJECT DATE MESSAGE-ID)])"],
        ),
        ("FETCH BODYSTRUCTURE", &["FETCH 1:* (UID BODYSTRUCTURE)"]),
        ("FETCH all bodies", &["FETCH 1:* (BODY.PEEK[])"]),
        ("SEARCH SUBJECT", &["SEARCH SUBJECT topic75"]),
        ("SEARCH TEXT", &["SEARCH TEXT haystackneedle"]),
        ("SORT DATE", &["SORT (REVERSE DATE) UTF-8 ALL"]),
        ("SORT SUBJECT", &["SORT (SUBJECT) UTF-8 ALL"]),
        ("THREAD REFERENCES", &["THREAD REFERENCES UTF-8 ALL"]),
        ("STORE on all", &["STORE 1:* +FLAGS (\\Flagged)", "STORE 1:* -FLAGS (\\Flagged)"]),
        ("STORE on all, silent", &["STORE 1:* +FLAGS.SILENT (\\Seen)", "STORE 1:* -FLAGS.SILENT (\\Seen)"]),
    ];
    for (name, commands) in commands {
        figures.push(load.time(&mut lines, name, commands).await?);
    }
    figures.push(load.resynchronize().await?);
    lines.command("a", b"NOOP").await?;
    figures.push(load.time(&mut lines, "COPY all", &["COPY 1:* copies"]).await?);
    Ok(figures)
}
