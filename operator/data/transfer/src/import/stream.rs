//! One `ImportMailbox` call: streams messages of one folder to a mailnode and collects the result of each.

use bytes::Bytes;
use parking_lot::Mutex;
use quorumail_client::admin::{AdminClient, AdminError, ImportFailure};
use quorumail_proto::admin::{
    ImportFolder, ImportItem, ImportResult, ImportStart, MailFolder, MailMessage, import_folder::Uids,
    import_item, import_result, message_imported::Outcome,
};
use tokio::sync::mpsc;

use super::{Candidate, ImportError, ImportProgress, Read, Source};
use crate::migration::{ATTEMPTS, PAUSE, Planned};

/// Items that are queued for the mailnode.
const UNSENT: usize = 16;
/// Bytes of a body in one item.
const PIECE: usize = 512 << 10;

/// Where a message was put: the UIDVALIDITY of the folder, and the UID.
pub(super) type Place = (u32, u32);

/// The result for a message.
#[derive(Debug, Clone)]
pub(super) enum End {
    /// With its size.
    Added(Place, u64),
    There(Place),
    /// By the mailbox.
    Refused(String),
    /// It was not sent.
    Unreadable(String),
}

enum Broken {
    /// The call is retried.
    Again(String),
    Failed(ImportError),
}

impl From<ImportFailure> for Broken {
    fn from(failure: ImportFailure) -> Self {
        match failure {
            ImportFailure::Again(text) => Self::Again(text),
            ImportFailure::Refused(text) => Self::Failed(ImportError::Refused(text)),
        }
    }
}

#[derive(Default)]
struct State {
    /// The result for each candidate.
    ended: Vec<Option<End>>,
    /// Of each message that was sent: which candidate, and how long.
    sent: Vec<(usize, u64)>,
    answered: usize,
    folder_refused: Option<String>,
    uid_validity: u32,
}

impl State {
    fn new(candidates: usize) -> Self {
        Self { ended: vec![None; candidates], ..Self::default() }
    }
}

/// Copies messages into one mailbox.
pub(super) struct Sender<'a> {
    pub(super) admin: &'a AdminClient,
    pub(super) address: String,
    /// Which node is tried.
    pub(super) turn: usize,
    pub(super) status: ImportProgress,
    pub(super) progress: &'a (dyn Fn(&ImportProgress) + Send + Sync),
}

impl Sender<'_> {
    /// Creates the folder and copies messages, retrying on other mailnodes. `results` is filled even if it fails.
    /// Returns the reason if the folder itself is refused.
    pub(super) async fn send(
        &mut self,
        source: &mut dyn Source,
        folder: &Planned,
        mut left: Vec<Candidate>,
        results: &mut Vec<(Candidate, End)>,
    ) -> Result<Option<String>, ImportError> {
        let mut failures = 0;
        loop {
            let attempt = Attempt {
                address: &self.address,
                folder,
                candidates: &left,
                state: Mutex::new(State::new(left.len())),
                status: Mutex::new(&mut self.status),
                progress: self.progress,
            };
            let outcome = attempt.run(self.admin, self.turn, source).await;
            let state = attempt.state.into_inner();
            let mut rest = Vec::new();
            let answered = state.ended.iter().flatten().count();
            for (candidate, ended) in left.into_iter().zip(state.ended) {
                match ended {
                    Some(end) => results.push((candidate, end)),
                    None => rest.push(candidate),
                }
            }
            left = rest;
            if state.folder_refused.is_some() {
                return Ok(state.folder_refused);
            }
            let reason = match outcome {
                Ok(()) if left.is_empty() => return Ok(None),
                Ok(()) => "the response stream ended early".to_owned(),
                Err(Broken::Again(reason)) => reason,
                Err(Broken::Failed(error)) => return Err(error),
            };
            failures = if answered > 0 { 1 } else { failures + 1 };
            if failures == ATTEMPTS {
                let text = format!("{}: failed after {ATTEMPTS} attempts; {reason}", self.address);
                return Err(AdminError::Unreachable(text).into());
            }
            tracing::warn!(mailbox = self.address, reason, "import is resuming on another mailnode");
            self.turn += 1;
            tokio::time::sleep(PAUSE).await;
        }
    }
}

/// One stream.
struct Attempt<'a> {
    address: &'a str,
    folder: &'a Planned,
    candidates: &'a [Candidate],
    state: Mutex<State>,
    status: Mutex<&'a mut ImportProgress>,
    progress: &'a (dyn Fn(&ImportProgress) + Send + Sync),
}

impl Attempt<'_> {
    /// Sends messages and receives results until both are complete.
    async fn run(&self, admin: &AdminClient, turn: usize, source: &mut dyn Source) -> Result<(), Broken> {
        let (send, items) = mpsc::channel(UNSENT);
        let waits = || {
            let state = self.state.lock();
            state.answered < state.sent.len()
        };
        let call = admin.import_mailbox(turn, items, waits, |result| self.take(result));
        let feed = self.feed(send, source);
        tokio::pin!(call, feed);
        tokio::select! {
            ended = &mut call => ended,
            fed = &mut feed => match fed {
                Ok(()) => call.await,
                Err(error) => Err(Broken::Failed(error)),
            },
        }
    }

    /// Sends the messages. A closed stream is not an error here: the response gives the reason.
    async fn feed(&self, send: mpsc::Sender<ImportItem>, source: &mut dyn Source) -> Result<(), ImportError> {
        let start = ImportStart { address: self.address.to_owned() };
        let folder = MailFolder {
            name: self.folder.to.clone(),
            special_use: self.folder.special_use.to_owned(),
            subscribed: true,
            ..MailFolder::default()
        };
        let folder = ImportFolder { folder: Some(folder), uids: Uids::New.into(), reclaim: false };
        for item in [import_item::Item::Start(start), import_item::Item::Folder(folder)] {
            if !send_one(&send, item).await {
                return Ok(());
            }
        }
        let (out, mut messages) = mpsc::channel(1);
        let reading = source.read(self.candidates, out);
        let sending = async move {
            while let Some(Read { number, body }) = messages.recv().await {
                match body.and_then(without_nul) {
                    Ok(body) => {
                        if !self.send(&send, number, &body).await {
                            break;
                        }
                    }
                    Err(reason) => {
                        self.state.lock().ended[number] = Some(End::Unreadable(reason));
                        self.advance(self.candidates[number].size);
                    }
                }
            }
        };
        let (read, ()) = tokio::join!(reading, sending);
        read
    }

    /// Returns whether the stream is still open.
    async fn send(&self, send: &mpsc::Sender<ImportItem>, number: usize, body: &Bytes) -> bool {
        let candidate = &self.candidates[number];
        let size = body.len() as u64;
        self.state.lock().sent.push((number, size));
        let message = MailMessage {
            flags: candidate.flags.clone(),
            internal_date: candidate.internal_date,
            size,
            source: candidate.source.to_vec(),
            ..MailMessage::default()
        };
        if !send_one(send, import_item::Item::Message(message)).await {
            return false;
        }
        for piece in body.chunks(PIECE) {
            if !send_one(send, import_item::Item::Body(piece.to_vec())).await {
                return false;
            }
        }
        true
    }

    fn take(&self, result: ImportResult) -> Result<(), Broken> {
        let mut state = self.state.lock();
        let message = match result.result {
            Some(import_result::Result::Message(message)) => message,
            Some(import_result::Result::Folder(folder)) => {
                if folder.refused.is_empty() {
                    state.uid_validity = folder.uid_validity;
                    return Ok(());
                }
                state.folder_refused = Some(folder.refused.clone());
                // Nothing that follows is of use.
                return Err(Broken::Again(folder.refused));
            }
            None => return Ok(()),
        };
        let sent = usize::try_from(message.number).ok().and_then(|number| state.sent.get(number).copied());
        let Some((number, size)) = sent.filter(|(number, _)| state.ended[*number].is_none()) else {
            let text = "received a result for a message that was not sent".to_owned();
            return Err(Broken::Failed(ImportError::Refused(text)));
        };
        let place = (state.uid_validity, message.uid);
        state.ended[number] = Some(match message.outcome() {
            Outcome::Added => End::Added(place, size),
            Outcome::AlreadyThere | Outcome::Gone => End::There(place),
            Outcome::Refused | Outcome::Unspecified => End::Refused(message.reason),
        });
        state.answered += 1;
        drop(state);
        self.advance(size);
        Ok(())
    }

    fn advance(&self, bytes: u64) {
        let mut status = self.status.lock();
        status.messages += 1;
        status.bytes += bytes;
        (self.progress)(&status);
    }
}

/// Returns whether the stream is still open.
async fn send_one(send: &mpsc::Sender<ImportItem>, item: import_item::Item) -> bool {
    send.send(ImportItem { item: Some(item) }).await.is_ok()
}

/// Applies the rule of a binary APPEND, because FETCH cannot carry a NUL (RFC 9051 9, CHAR8).
fn without_nul(body: Bytes) -> Result<Bytes, String> {
    match body.contains(&0) {
        true => quorumail_message::transcode::encode_nul_parts(&body).map(Bytes::from).ok_or_else(|| {
            "it has a NUL byte in a header or an encoded part, which IMAP does not allow; remove the byte"
                .to_owned()
        }),
        false => Ok(body),
    }
}
