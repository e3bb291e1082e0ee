//! Messages a second, accepted and readable.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::bail;
use clap::Args;
use serde::Serialize;

use crate::{line::Lines, words};

/// A message begins with this much of one sentence, so that small ones have few distinct words.
const REPEATED_BYTES: usize = 1024;

/// How long the last message may take to become readable.
const DELIVERY_PATIENCE: Duration = Duration::from_secs(300);
/// The shortest pause between two counts of the delivered messages.
const COUNT_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Debug, Args)]
pub(crate) struct SmtpLoad {
    /// host:port of one or more nodes, used in turn by the connections.
    #[arg(long, required = true, value_delimiter = ',')]
    targets: Vec<String>,
    /// Connections that send at the same time.
    #[arg(long, default_value_t = 20)]
    connections: usize,
    /// How long is sent, in seconds.
    #[arg(long, default_value_t = 10.0)]
    seconds: f64,
    /// Messages a second of all connections together; 0: as many as are taken. How long a message took is then counted
    /// from when it was due, whether or not a connection was free.
    #[arg(long, default_value_t = 0.0)]
    rate: f64,
    /// Size of a message in bytes.
    #[arg(long, default_value_t = 8192)]
    size: usize,
    /// Recipients, used in turn.
    #[arg(long, required = true, value_delimiter = ',')]
    recipients: Vec<String>,
    /// host:port of an IMAP server at which the recipients' mail can be counted.
    #[arg(long)]
    imap: Option<String>,
    /// The password of all recipients.
    #[arg(long, default_value = "")]
    password: String,
}

#[derive(Debug, Serialize)]
pub(crate) struct SmtpFigures {
    accepted: usize,
    accepted_per_second: f64,
    p50_ms: f64,
    p99_ms: f64,
    /// From sending the content to 250; the figures above count from MAIL.
    data_p50_ms: f64,
    data_p99_ms: f64,
    /// From the first message until the last message could be read.
    delivered_per_second: Option<f64>,
}

/// The times of one message until its 250.
struct Latency {
    from_mail: Duration,
    from_data: Duration,
}

pub(crate) async fn run(load: SmtpLoad) -> anyhow::Result<SmtpFigures> {
    let load = Arc::new(load);
    // All sessions are opened before the clock starts: a server may fork a process for each.
    let mut inboxes = log_in(&load).await?;
    let before = count(&mut inboxes).await?;
    let mut connections = Vec::new();
    for target in load.targets.iter().cycle().take(load.connections) {
        connections.push(greet(target).await?);
    }
    let next = Arc::new(AtomicUsize::new(0));
    let start = Instant::now();
    let mut senders = Vec::new();
    for lines in connections {
        senders.push(tokio::spawn(sender(Arc::clone(&load), lines, Arc::clone(&next), start)));
    }
    let mut times: Vec<Latency> = Vec::new();
    for sender in senders {
        times.extend(sender.await??);
    }
    let (accepted, took) = (times.len(), start.elapsed());
    let mut delivered_per_second = None;
    if load.imap.is_some() {
        loop {
            let readable = count(&mut inboxes).await?.saturating_sub(before);
            if readable >= accepted {
                break;
            }
            if start.elapsed() > took + DELIVERY_PATIENCE {
                bail!("only {readable} of {accepted} accepted messages can be read");
            }
            // Counting takes CPU time from a server that is still delivering. This adds at most 2% to its time.
            tokio::time::sleep(COUNT_INTERVAL.max(start.elapsed() / 50)).await;
        }
        delivered_per_second = Some(accepted as f64 / start.elapsed().as_secs_f64());
    }
    let [p50_ms, p99_ms] = median_and_p99(times.iter().map(|time| time.from_mail).collect());
    let [data_p50_ms, data_p99_ms] = median_and_p99(times.iter().map(|time| time.from_data).collect());
    Ok(SmtpFigures {
        accepted,
        accepted_per_second: accepted as f64 / took.as_secs_f64(),
        p50_ms,
        p99_ms,
        data_p50_ms,
        data_p99_ms,
        delivered_per_second,
    })
}

/// In milliseconds; zero without samples.
fn median_and_p99(mut times: Vec<Duration>) -> [f64; 2] {
    times.sort_unstable();
    [50, 99]
        .map(|percent| times.get(times.len() * percent / 100).map_or(0.0, |time| time.as_secs_f64() * 1000.0))
}

async fn greet(target: &str) -> anyhow::Result<Lines> {
    let mut lines = Lines::connect(target).await?;
    lines.reply('2').await?;
    lines.send(b"EHLO bench.example\r\n").await?;
    lines.reply('2').await?;
    Ok(lines)
}

/// Sends messages over one connection, each after the reply to the previous one.
async fn sender(
    load: Arc<SmtpLoad>,
    mut lines: Lines,
    next: Arc<AtomicUsize>,
    start: Instant,
) -> anyhow::Result<Vec<Latency>> {
    let mut times = Vec::new();
    // Generating a message takes CPU time from the server, which shares the machine.
    let text = text(load.size);
    while start.elapsed().as_secs_f64() < load.seconds {
        let turn = next.fetch_add(1, Ordering::Relaxed);
        let recipient = &load.recipients[turn % load.recipients.len()];
        let mut begun = Instant::now();
        if load.rate > 0.0 {
            begun = start + Duration::from_secs_f64(turn as f64 / load.rate);
            tokio::time::sleep_until(begun.into()).await;
        }
        lines
            .send(
                format!("MAIL FROM:<bench@elsewhere.example>\r\nRCPT TO:<{recipient}>\r\nDATA\r\n")
                    .as_bytes(),
            )
            .await?;
        for expected in ['2', '2', '3'] {
            lines.reply(expected).await?;
        }
        let content = (header(recipient) + &text).into_bytes();
        let sent = Instant::now();
        lines.send(&content).await?;
        lines.reply('2').await?;
        times.push(Latency { from_mail: begun.elapsed(), from_data: sent.elapsed() });
    }
    lines.send(b"QUIT\r\n").await?;
    Ok(times)
}

/// A message of about `size` bytes with the dot that ends it.
pub(crate) fn message(size: usize, recipient: &str) -> Vec<u8> {
    (header(recipient) + &text(size)).into_bytes()
}

fn header(recipient: &str) -> String {
    format!("From: bench@elsewhere.example\r\nTo: {recipient}\r\nSubject: a measured message\r\n\r\n")
}

/// What follows the header in a message of about `size` bytes.
fn text(size: usize) -> String {
    let (mut text, size) = (String::new(), size.saturating_sub(header("user@example.org").len()));
    while text.len() < size.min(REPEATED_BYTES) {
        text.push_str("The quick brown fox jumps over the lazy dog, again and again.\r\n");
    }
    if text.len() < size {
        words::fill(&mut text, 0, size);
    }
    text + ".\r\n"
}

/// An IMAP session for each recipient; none without `--imap`.
async fn log_in(load: &SmtpLoad) -> anyhow::Result<Vec<Lines>> {
    let Some(imap) = &load.imap else { return Ok(Vec::new()) };
    let mut sessions = Vec::new();
    for recipient in &load.recipients {
        let mut lines = Lines::connect(imap).await?;
        lines.line().await?;
        lines.command("a", format!("LOGIN {recipient} \"{}\"", load.password).as_bytes()).await?;
        sessions.push(lines);
    }
    Ok(sessions)
}

/// Messages in the INBOX of all sessions.
async fn count(sessions: &mut [Lines]) -> anyhow::Result<usize> {
    let mut sum = 0;
    for lines in sessions {
        for line in lines.command("b", b"STATUS INBOX (MESSAGES)").await? {
            if let Some((_, rest)) = line.split_once("MESSAGES ") {
                sum += rest.trim_end().trim_end_matches(')').parse::<usize>()?;
            }
        }
    }
    Ok(sum)
}
