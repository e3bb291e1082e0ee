//! Imports mail into a mailbox of a running cluster, from Maildirs, mbox and `.eml` files, or another IMAP server.
//!
//! An import can be repeated: each message has a *source*, 16 bytes that are the same in every run, and the destination
//! folder remembers them. An interrupted import therefore resumes, a repeated one adds only new mail, and mail that was
//! deleted since does not come back. Dates, flags and order are preserved; UIDs are new.
//!
//! Nothing is skipped silently: whatever might be mail and is not imported is named in the result. A server is
//! listed a second time to check that.

mod census;
mod compression;
mod entries;
mod exchange;
mod folder_name;
mod gmail;
mod header;
pub(crate) mod identity;
pub mod maildir;
mod mapping;
pub mod mbox;
mod message_file;
mod run;
pub mod server;
mod stream;
pub mod sync;
#[cfg(test)]
mod testing;
mod tree;

use async_trait::async_trait;
use bytes::Bytes;
use quorumail_client::admin::AdminError;
use quorumail_inventory::Inventory;
use quorumail_types::LastingLoss;
use tokio::sync::mpsc;

pub use self::{
    census::Census,
    mapping::{plan, plan_with_problems, size},
    run::{import, import_with_inventory},
};
pub(crate) use self::{folder_name::reachable, mapping::special_by_name};
use crate::migration::{MAX_MESSAGE, Planned};

/// Messages that are looked up together.
const PAGE: usize = 500;
/// Folders of a file source.
const MAX_FOLDERS: usize = 10_000;

/// Why an import ended.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    /// The request is invalid.
    #[error("{0}")]
    Request(String),
    /// The source cannot be read.
    #[error("{0}")]
    Source(String),
    /// One folder of the source cannot be read.
    #[error("{0}")]
    Folder(String),
    /// A file operation failed.
    #[error("failed to {action}: {source}")]
    Io {
        /// What was attempted.
        action: String,
        /// The cause.
        source: std::io::Error,
    },
    /// The mailnodes do not answer, or refuse.
    #[error(transparent)]
    Admin(#[from] AdminError),
    /// The mailbox refuses the import.
    #[error("{0}")]
    Refused(String),
}

/// A folder where the mail comes from.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SourceFolder {
    /// Full name, with `/` between levels.
    pub name: String,
    /// `Sent`, `Drafts`, `Trash`, `Junk` or `Archive`, where the source says that it is used for that.
    pub special_use: Option<&'static str>,
    /// It shows mail of other folders, or holds no mail: imported only when it is asked for by name.
    pub is_view: bool,
    /// Number of messages, where it is known before they are read.
    pub messages: Option<u64>,
    /// Their bytes, in the same way.
    pub bytes: Option<u64>,
}

/// A message that can be imported.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Candidate {
    /// Names it where it comes from.
    pub source: [u8; 16],
    /// Identifies it in reports.
    pub label: String,
    /// Where the source finds it again.
    pub place: u64,
    /// As IMAP writes them.
    pub flags: Vec<String>,
    /// Unix milliseconds.
    pub internal_date: i64,
    /// In bytes, about.
    pub size: u64,
}

/// How an earlier version recorded a message. A message that is found under this record is not imported again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FormerImport {
    /// The name that it gave to the source folder.
    pub folder: String,
    /// The source that it derived for the message.
    pub source: [u8; 16],
}

/// The content of a message, or the reason why it cannot be read, with its index among the requested messages.
pub struct Read {
    number: usize,
    body: Result<Bytes, String>,
}

/// Where mail comes from.
#[async_trait]
pub trait Source: Send {
    /// Its folders, in an order that stays.
    async fn folders(&mut self) -> Result<Vec<SourceFolder>, ImportError>;

    /// The messages that follow are of this folder, by its number in [`Source::folders`].
    async fn open(&mut self, folder: usize) -> Result<(), ImportError>;

    /// The next messages of the folder, at most 500, in the order in which they arrived; empty after the last.
    async fn page(&mut self) -> Result<Vec<Candidate>, ImportError>;

    /// Reads messages of the folder in the order given. Stops when the receiver is dropped.
    async fn read(&mut self, wanted: &[Candidate], out: mpsc::Sender<Read>) -> Result<(), ImportError>;

    /// Describes what was skipped or is in doubt since the last call, such as a file in an unknown format.
    fn take_problems(&mut self) -> Vec<String> {
        Vec::new()
    }

    /// How earlier versions recorded a message of the open folder, if that can differ from today's folder and source.
    fn former_import(&self, _candidate: &Candidate) -> Option<FormerImport> {
        None
    }

    /// The header and the size of each of these messages of the open folder; `None` for one that cannot be read.
    async fn headers(&mut self, wanted: &[Candidate]) -> Result<Vec<Option<(String, u64)>>, ImportError> {
        let (out, mut reads) = mpsc::channel::<Read>(1);
        let mut found: Vec<Option<(String, u64)>> = vec![None; wanted.len()];
        let collecting = async {
            while let Some(Read { number, body }) = reads.recv().await {
                found[number] = body.ok().map(|body| (identity::header_of(&body), body.len() as u64));
            }
        };
        let (read, ()) = tokio::join!(self.read(wanted, out), collecting);
        read.map(|()| found)
    }

    /// Lists the source a second time, and reports what lies outside the folders that are imported by default.
    async fn survey(&mut self) -> Result<Inventory, ImportError> {
        Ok(Inventory::default())
    }

    /// Lists a folder a second time, after its import. `None` if the source has only one way to list it.
    async fn census(&mut self, _folder: &Planned) -> Result<Option<Census>, ImportError> {
        Ok(None)
    }
}

/// What is imported, and where to.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ImportRequest {
    /// Address of the mailbox.
    pub address: String,
    /// Only these folders of the source; empty: all.
    pub folders: Vec<String>,
    /// Folder under which everything comes; none: under its own names.
    pub under: Option<String>,
}

/// How far an import is.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ImportProgress {
    /// The folder that is read.
    pub folder: String,
    /// Messages that were looked at.
    pub messages: u64,
    /// Bytes of them.
    pub bytes: u64,
    /// All bytes, about.
    pub total_bytes: u64,
}

/// The reason for refusing a message because of its size.
fn too_large() -> String {
    LastingLoss::MessageOverLimit.naming(MAX_MESSAGE)
}

/// The result of work that may block.
async fn blocking<T: Send + 'static>(
    act: impl FnOnce() -> Result<T, ImportError> + Send + 'static,
) -> Result<T, ImportError> {
    match tokio::task::spawn_blocking(act).await {
        Ok(result) => result,
        Err(error) => std::panic::resume_unwind(error.into_panic()),
    }
}

fn failed(action: &str, path: &std::path::Path) -> impl FnOnce(std::io::Error) -> ImportError {
    let action = format!("{action} {}", path.display());
    move |source| ImportError::Io { action, source }
}
