//! Extracts the text of attached files in child processes, so that a hostile file costs only its own words. ADR 79.
//!
//! The child is this program. It reads one file from standard input and writes its text to standard output.

use std::{
    io::{self, Read as _, Write as _},
    ops::ControlFlow,
    path::{Path, PathBuf},
    process::{Command, ExitCode, Stdio},
    sync::{
        OnceLock,
        atomic::{AtomicU64, Ordering::Relaxed},
        mpsc,
    },
    time::{Duration, Instant},
};

use quorumail_documents::Format;
use quorumail_memory::Plan;
use quorumail_message::mime;
use quorumail_store::{FileReader, FileText, MAX_FILE_TEXT};
use quorumail_text::{Piece, read_pieces};

/// The first argument of a child. The format, its memory in bytes and the charset follow.
const CHILD_ARGUMENT: &str = "--extract-text";
/// CPU time for one file. A limit on the clock would lose words whenever the node is busy.
const CPU_SECONDS: u64 = 5;
/// For all files of one message.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(60);
/// Of one message.
const MAX_FILES: usize = 100;
/// No further file of a message is read after this many have exceeded a limit.
const MAX_EXCESSIVE_FILES: usize = 2;
const MAX_NAME_BYTES: usize = 512;
/// The memory of a child: half of what the node's buffers leave, within these bounds.
const MEMORY_BYTES: (u64, u64) = (48 << 20, 256 << 20);
/// The exit code of a child whose file is corrupt or needs a password.
const UNREADABLE_CODE: u8 = 3;
/// The same if it could not set its limits, which is not the fault of the file.
const UNCONFINED_CODE: u8 = 4;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Read,
    Unreadable,
    Excessive,
}

/// The running program, if it can act as a child.
static PROGRAM: OnceLock<PathBuf> = OnceLock::new();
/// By [`Outcome`].
static FILES: [AtomicU64; 3] = [const { AtomicU64::new(0) }; 3];

/// The number of files with each outcome, by its label.
pub(crate) fn file_counts() -> impl Iterator<Item = (&'static str, u64)> {
    ["read", "unreadable", "over_limit"].into_iter().zip(FILES.iter().map(|count| count.load(Relaxed)))
}

/// Reads files with children of the running program.
pub(crate) struct ChildReader {
    program: &'static Path,
    memory: u64,
}

impl ChildReader {
    /// For a node with this memory. `None` in a program that has not called [`run_if_child`].
    pub(crate) fn new(plan: Plan) -> Option<Self> {
        Some(Self {
            program: PROGRAM.get()?,
            memory: (plan.unassigned() / 2).clamp(MEMORY_BYTES.0, MEMORY_BYTES.1),
        })
    }

    fn extract(&self, format: Format, piece: &Piece<'_>, deadline: Instant) -> io::Result<(Outcome, String)> {
        let charset = piece.part.content_type.parameter("charset").unwrap_or_default();
        let charset: String =
            charset.iter().take(64).filter(|c| c.is_ascii_graphic()).map(|c| char::from(*c)).collect();
        let mut child = Command::new(self.program)
            .args([CHILD_ARGUMENT, format.name(), &self.memory.to_string(), &charset])
            // The environment of a node has credentials.
            .env_clear()
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()?;
        let (mut input, output) =
            child.stdin.take().zip(child.stdout.take()).ok_or(io::ErrorKind::BrokenPipe)?;
        let (content, (sender, receiver)) = (piece.content(), mpsc::channel());
        let text = std::thread::scope(|scope| {
            scope.spawn(move || {
                // A child that ends early closes the pipe, and its exit status tells why.
                let _ = input.write_all(&content);
                drop(input);
                let mut text = Vec::new();
                let _ = output.take(MAX_FILE_TEXT as u64).read_to_end(&mut text);
                let _ = sender.send(text);
            });
            receiver
                .recv_timeout(deadline.saturating_duration_since(Instant::now()))
                .inspect_err(|_| drop(child.kill()))
        });
        match (child.wait()?.code(), text) {
            (Some(0), Ok(text)) => Ok((Outcome::Read, String::from_utf8_lossy(&text).into_owned())),
            (Some(code), _) if code == i32::from(UNCONFINED_CODE) => {
                Err(io::Error::other("the limits could not be set"))
            }
            // Also a panic.
            (Some(_), Ok(_)) => Ok((Outcome::Unreadable, String::new())),
            _ => Ok((Outcome::Excessive, String::new())),
        }
    }
}

/// The name and the format of a part that webmail offers as a file.
fn file_of(piece: &Piece<'_>) -> Option<(String, Option<Format>)> {
    let media = &piece.part.content_type;
    let media_type =
        String::from_utf8_lossy(&[&media.kind[..], &media.subtype].join(&b'/')).to_ascii_lowercase();
    let name = piece.file_name();
    let is_embedded = media_type.starts_with("image/") && mime::field(piece.header(), "Content-ID").is_some();
    // Text without a name, such as an invitation or a report, is a part of the body.
    let is_text =
        media_type.starts_with("text/") && (name.is_none() || (piece.is_message && piece.is_body()));
    if !piece.is_leaf() || piece.is_wrapper() || is_embedded || is_text {
        return None;
    }
    let by_content = media_type.starts_with("application/").then(|| Format::of_content(&piece.content()));
    let format =
        by_content.flatten().or_else(|| Format::of(&media_type, name.as_deref().unwrap_or_default()));
    let name = name.or(format.map(|_| String::new()))?;
    Some((name[..name.floor_char_boundary(MAX_NAME_BYTES)].to_owned(), format))
}

impl FileReader for ChildReader {
    fn read(&self, message: &[u8]) -> io::Result<Vec<FileText>> {
        let (mut files, mut room, mut excessive) = (Vec::new(), MAX_FILE_TEXT, 0);
        let deadline = Instant::now() + MESSAGE_TIMEOUT;
        let failure = read_pieces(message, |piece| {
            let Some((name, format)) = file_of(piece) else { return ControlFlow::Continue(()) };
            let has_room = files.len() < MAX_FILES && excessive < MAX_EXCESSIVE_FILES;
            let (outcome, mut text) = match format {
                Some(format) if has_room => match self.extract(format, piece, deadline) {
                    Ok((outcome, text)) => (Some(outcome), text),
                    Err(error) => return ControlFlow::Break(error),
                },
                _ => (format.map(|_| Outcome::Excessive), String::new()),
            };
            // A long file leaves room for those after it.
            let share = room / 2;
            if let Some(outcome) = outcome {
                FILES[if text.len() > share { Outcome::Excessive } else { outcome } as usize]
                    .fetch_add(1, Relaxed);
                excessive += usize::from(outcome == Outcome::Excessive);
            }
            text.truncate(text.floor_char_boundary(share));
            room -= text.len();
            files.push(FileText::new(name, text));
            ControlFlow::Continue(())
        });
        failure.map_or(Ok(files), Err)
    }
}

/// Does the work of a child, if the program was started as one. Only the nodes of a program whose `main` begins with
/// this search attached files.
pub fn run_if_child() -> Option<ExitCode> {
    // This name stays valid when an update replaces the file.
    let program =
        if cfg!(target_os = "linux") { Ok("/proc/self/exe".into()) } else { std::env::current_exe() };
    let _ = program.map(|program| PROGRAM.set(program));
    let arguments: Vec<String> =
        std::env::args_os().skip(1).filter_map(|one| one.into_string().ok()).collect();
    let [first, format, memory, charset] = arguments.as_slice() else { return None };
    let format = Format::ALL.into_iter().find(|known| first == CHILD_ARGUMENT && known.name() == format)?;
    if quorumail_os::confine(memory.parse().ok()?, CPU_SECONDS).is_err() {
        return Some(UNCONFINED_CODE.into());
    }
    let mut content = Vec::new();
    if io::stdin().read_to_end(&mut content).is_err() {
        // The file alone exceeds the memory.
        std::process::abort();
    }
    let text = quorumail_documents::extract(format, Some(charset), &content, MAX_FILE_TEXT);
    let written =
        text.and_then(|text| io::stdout().write_all(text.as_bytes()).and(io::stdout().flush()).ok());
    Some(written.map_or(UNREADABLE_CODE.into(), |()| ExitCode::SUCCESS))
}
