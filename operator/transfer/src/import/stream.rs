//! One `ImportMailbox` call: streams messages of one folder to a mailnode and collects the result of each.

use bytes::Bytes;
use parking_lot::Mutex;
use quorumail_client::admin::{AdminClient, ImportFailure};
use quorumail_proto::admin::{
    ImportFolder, ImportItem, ImportResult, ImportStart, MailFolder, MailMessage, import_folder::Uids,
    import_item, import_result, message_imported::Outcome,
};
use tokio::sync::mpsc;

use super::{Candidate, ImportError, ImportProgress, Read, Source};
use crate::migration::Planned;

/// Items that are queued for the mailnode.
const UNSENT: usize = 16;
/// Bytes of a body in one item.
const PIECE: usize = 512 << 10;

/// The result for a message.
#[derive(Debug, Clone)]
pub(super) enum End {
    Added(u64),
    There,
    /// By the mailbox.
    Refused(String),
    /// It was not sent.
    Unreadable(String),
}

pub(super) enum Broken {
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
pub(super) struct State {
    /// The result for each candidate.
    pub(super) ended: Vec<Option<End>>,
    /// Of each message that was sent: which candidate, and how long.
    sent: Vec<(usize, u64)>,
    answered: usize,
    pub(super) folder_refused: Option<String>,
}

impl State {
    pub(super) fn new(candidates: usize) -> Self {
        Self { ended: vec![None; candidates], ..Self::default() }
    }
}

/// One stream.
pub(super) struct Attempt<'a> {
    pub(super) address: &'a str,
    pub(super) folder: &'a Planned,
    pub(super) candidates: &'a [Candidate],
    pub(super) state: Mutex<State>,
    pub(super) status: Mutex<&'a mut ImportProgress>,
    pub(super) progress: &'a (dyn Fn(&ImportProgress) + Send + Sync),
}

impl Attempt<'_> {
    /// Sends messages and receives results until both are complete.
    pub(super) async fn run(
        &self,
        admin: &AdminClient,
        turn: usize,
        source: &mut dyn Source,
    ) -> Result<(), Broken> {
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
        state.ended[number] = Some(match message.outcome() {
            Outcome::Added => End::Added(size),
            Outcome::AlreadyThere | Outcome::Gone => End::There,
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
