//! Restores mail into a running cluster, with one stream per mailbox. A broken stream restarts on another node, and the
//! nodes skip the messages that they already have. Messages that cannot keep their UIDs follow in a second stream.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    mem,
    sync::Arc,
};

use parking_lot::Mutex;
use quorumail_client::admin::{AdminClient, ImportFailure};
use quorumail_proto::admin::{
    ImportFolder, ImportItem, ImportResult, ImportStart, MailFolder, MailMessage, MessageImported,
    import_folder::Uids, import_item, import_result, message_imported::Outcome,
};
use quorumail_store::{AdminRefusal, FolderInfo, MessageMeta, Store, UidValidity};
use tokio::sync::{Notify, mpsc};

use super::{
    MAX_PROBLEMS, RestoreError, RestoreRequest, Scope, Tally,
    data::DataRestore,
    missing::{self, Mark, Missing, Sought},
    retry::RetryBudget,
    scope::Part,
    verify::{Expected, Message, Print, flags_hash, report_not_found, verify},
    walk::{self, Ahead, Item},
};

/// Items that may be queued for the node.
const SEND_QUEUE: usize = 16;
/// Bytes of a body in one item.
pub(super) const PIECE: usize = 512 << 10;
/// Restored messages are read back and compared in batches of this many bytes. The stream pauses meanwhile, and a node
/// tolerates that for five minutes, which must suffice on a slow network.
const COMPARED_AT_ONCE: u64 = 128 << 20;
/// Bytes added to each message's size, which bounds the length of a batch: each entry takes about 50 bytes of memory.
const MESSAGE_OVERHEAD: u64 = 3 << 10;

/// Why a stream ended too early.
enum Broken {
    /// The stream can be retried.
    Again(String),
    /// This mailbox cannot be restored.
    Mailbox(String),
    /// The whole restore fails.
    Restore(RestoreError),
}

impl From<ImportFailure> for Broken {
    fn from(failure: ImportFailure) -> Self {
        match failure {
            ImportFailure::Again(text) => Self::Again(text),
            ImportFailure::Refused(text) => Self::Mailbox(text),
        }
    }
}

/// Which messages a stream sends, and with which UIDs.
enum Pass {
    /// All requested messages, under their original UIDs.
    OriginalUids,
    /// Those that the first pass left out, under new UIDs. The bytes identify this run, so that a message that it sends
    /// twice is stored once.
    NewUids(Arc<Missing>, [u8; 16]),
}

/// The state of one pass, kept across its attempts.
#[derive(Default)]
struct PassState {
    /// Messages that have been reported as progress.
    reported: u64,
    /// Messages that were added by earlier attempts.
    added_before: u64,
    /// Messages that were compared, from the first one on.
    compared: u64,
    /// The compared messages that were not found.
    unmet: Sought,
    /// The messages that remain to be compared; empty without verification.
    expected: Expected,
    /// The messages that could not keep their UIDs.
    missing: Missing,
}

/// Restores the requested part of one mailbox. A failure of this mailbox alone is reported as a problem, not as an
/// error. If the cluster `was_lost`, folders get their UIDs back even if they have received mail in the meantime.
pub(super) async fn restore_mailbox(
    admin: &AdminClient,
    store: &Store,
    part: &Part,
    request: &RestoreRequest,
    was_lost: bool,
    ahead: &Ahead,
    data: &DataRestore<'_>,
    tally: &Tally<'_>,
) -> Result<(), RestoreError> {
    let mut part = part.clone();
    if !part.is_another() && request.prefix.is_none() && !was_lost {
        part.renamed = Arc::new(missing::renamed(admin, store, &part, request).await?);
    }
    let part = &part;
    let mailbox = Mailbox { admin, store, part, request, was_lost, ahead, tally };
    let (missing, mut unmet) = match part.is_another() {
        true => (missing::everything(store, part, request).await?, Sought::default()),
        false => match mailbox.pass(&Pass::OriginalUids).await? {
            Some(pass_state) => (pass_state.missing, pass_state.unmet),
            None => return Ok(()),
        },
    };
    let Some(more) = mailbox.add_missing(missing).await? else { return Ok(()) };
    unmet.extend(more);
    report_not_found(admin, store, part, request, unmet, tally).await?;
    data.restore(part, tally).await?;
    tally.mailbox_done();
    Ok(())
}

/// A mailbox that is being restored.
#[derive(Clone, Copy)]
pub(super) struct Mailbox<'a, 'p> {
    pub(super) admin: &'a AdminClient,
    pub(super) store: &'a Store,
    pub(super) part: &'a Part,
    pub(super) request: &'a RestoreRequest,
    pub(super) was_lost: bool,
    pub(super) ahead: &'a Ahead,
    pub(super) tally: &'a Tally<'p>,
}

impl Mailbox<'_, '_> {
    /// Adds those of the messages that the mailbox lacks, under new UIDs. Returns what verification did not find;
    /// `None` after a problem with the whole mailbox.
    pub(super) async fn add_missing(self, mut missing: Missing) -> Result<Option<Sought>, RestoreError> {
        let Self { admin, store, part, request, tally, .. } = self;
        if !missing.is_empty() {
            match missing::take_out_present(admin, store, part, request, &mut missing).await? {
                Ok((present, left)) => {
                    tally.add(|restored| {
                        restored.already_there += present.there;
                        restored.elsewhere += present.elsewhere;
                    });
                    if !part.is_another() {
                        tally.expect(left.messages, left.bytes);
                    }
                }
                Err(reason) => {
                    tally.problem(format!("{}: {reason}", part.to));
                    return Ok(None);
                }
            }
        }
        if !missing.is_empty() {
            if part.is_another() {
                tally.add(|restored| restored.folders += missing.folders());
            }
            // Restores of a whole cluster share one run id, so that messages that were restored and then deleted stay
            // deleted.
            let run = if request.scope == Scope::Cluster { [0; 16] } else { rand::random() };
            return Ok(self.pass(&Pass::NewUids(Arc::new(missing), run)).await?.map(|anew| anew.unmet));
        }
        Ok(Some(Sought::default()))
    }

    /// Returns `None` if the mailbox cannot be restored, after reporting that as a problem.
    async fn pass(self, pass: &Pass) -> Result<Option<PassState>, RestoreError> {
        let mut pass_state = PassState::default();
        let mut retries = RetryBudget::new();
        loop {
            let state = Mutex::new(State { compared: pass_state.compared, ..State::default() });
            let attempt = Attempt { mailbox: self, pass, state, answered: Notify::new() };
            let reported = pass_state.reported;
            match attempt.run(retries.turn(), &mut pass_state).await {
                Ok(()) => {
                    let expected = mem::take(&mut pass_state.expected);
                    pass_state.unmet.extend(self.compare(expected).await?);
                    return Ok(Some(pass_state));
                }
                Err(Broken::Again(reason)) => {
                    if pass_state.reported > reported {
                        retries.renew();
                    }
                    retries.again(&self.part.to, &reason).await?;
                }
                Err(Broken::Mailbox(text)) => {
                    self.tally.problem(format!("{}: {text}", self.part.to));
                    return Ok(None);
                }
                Err(Broken::Restore(error)) => return Err(error),
            }
        }
    }

    /// Returns the messages that were not found.
    async fn compare(self, expected: Expected) -> Result<Sought, RestoreError> {
        verify(self.admin, &self.part.to, self.request.locked, expected, self.tally).await
    }
}

/// One stream.
struct Attempt<'a, 'p> {
    mailbox: Mailbox<'a, 'p>,
    pass: &'a Pass,
    state: Mutex<State>,
    /// Notified whenever all sent messages have their result.
    answered: Notify,
}

#[derive(Default)]
struct State {
    /// Messages sent so far.
    sent: u64,
    all_sent: bool,
    /// The number of compared messages, and what the others count towards [`COMPARED_AT_ONCE`].
    compared: u64,
    uncompared: u64,
    unmet: Sought,
    /// Sent messages without a result, by number.
    waiting: HashMap<u64, Sent>,
    folders: u64,
    added: u64,
    added_bytes: u64,
    there: u64,
    /// Messages that were restored before and have been deleted since.
    deleted_since: u64,
    /// What is left for the next pass.
    missing: Missing,
    /// Folders that were refused, and why.
    refused_folders: BTreeMap<String, String>,
    /// Messages that were refused, by folder and reason: how many, and the UID of the first one.
    refused: BTreeMap<(String, String), (u64, u32)>,
    /// Messages with unreadable bodies: the first ones in detail, and the number of further ones.
    lost: Vec<String>,
    more_lost: u64,
    expected: Expected,
}

struct Sent {
    folder: String,
    /// As it was in the backup.
    message: Message,
}

impl Attempt<'_, '_> {
    async fn run(self, turn: usize, pass_state: &mut PassState) -> Result<(), Broken> {
        let outcome = self.stream(turn, pass_state.reported).await;
        let Mailbox { part, tally, .. } = self.mailbox;
        let mut state = self.state.into_inner();
        let whole = state.all_sent && state.waiting.is_empty();
        let outcome = outcome.and_then(|()| match whole {
            true => Ok(()),
            false => Err(Broken::Again("the response stream ended early".to_owned())),
        });
        pass_state.reported = pass_state.reported.max(state.sent - state.waiting.len() as u64);
        pass_state.compared = state.compared;
        pass_state.unmet.extend(mem::take(&mut state.unmet));
        tally.add(|restored| {
            restored.messages += state.added;
            restored.bytes += state.added_bytes;
        });
        if outcome.is_err() {
            pass_state.added_before += state.added;
            return outcome;
        }
        tally.add(|restored| {
            restored.folders += if matches!(self.pass, Pass::OriginalUids) { state.folders } else { 0 };
            restored.already_there += state.there.saturating_sub(pass_state.added_before);
            restored.deleted_since += state.deleted_since;
            restored.problem_count += state.more_lost;
        });
        for problem in problems(&part.to, &state) {
            tally.problem(problem);
        }
        pass_state.expected = state.expected;
        pass_state.missing = state.missing;
        Ok(())
    }

    /// Sends the items and receives the results, until both have ended.
    async fn stream(&self, turn: usize, reported: u64) -> Result<(), Broken> {
        let (send, items) = mpsc::channel(SEND_QUEUE);
        let waits = || !self.state.lock().waiting.is_empty();
        let call =
            self.mailbox.admin.import_mailbox(turn, items, waits, |result| self.take(result, reported));
        let feed = self.feed(send);
        tokio::pin!(call, feed);
        tokio::select! {
            ended = &mut call => ended,
            fed = &mut feed => match fed {
                Ok(()) => call.await,
                Err(error) => Err(Broken::Restore(error)),
            },
        }
    }

    /// Sends the mailbox. It is not an error if the node stops receiving: its response gives the reason.
    async fn feed(&self, send: mpsc::Sender<ImportItem>) -> Result<(), RestoreError> {
        let Mailbox { store, part, request, was_lost, ahead, .. } = self.mailbox;
        let (only, uids) = match self.pass {
            Pass::OriginalUids if request.prefix.is_none() => (None, Uids::Keep),
            Pass::OriginalUids => (None, Uids::OfSource),
            Pass::NewUids(missing, _) => (Some(Arc::clone(missing)), Uids::New),
        };
        let mut items = walk::walk(store, part, request, ahead, only);
        let start = import_item::Item::Start(ImportStart { address: part.to.clone() });
        let mut is_open = send.send(ImportItem { item: Some(start) }).await.is_ok();
        let (mut folder, mut uid_validity) = (String::new(), UidValidity(0));
        while let Some(item) = items.recv().await
            && is_open
        {
            match item? {
                Item::Folder(info, name) => {
                    self.state.lock().folders += 1;
                    let wanted = import_folder(&info, &name, request.prefix.is_none(), uids);
                    let wanted = ImportFolder { reclaim: was_lost, ..wanted };
                    (folder, uid_validity) = (name, info.uid_validity);
                    is_open = send_one(&send, import_item::Item::Folder(wanted)).await;
                }
                Item::Lost(uid, reason) => {
                    let mut state = self.state.lock();
                    if state.lost.len() < MAX_PROBLEMS {
                        state.lost.push(format!("{folder}, UID {}: {reason}", uid.0));
                    } else {
                        state.more_lost += 1;
                    }
                }
                Item::Message(meta, body, _room) => {
                    let is_enough = self.note(&folder, &meta, &body);
                    let source = match self.pass {
                        Pass::OriginalUids => Vec::new(),
                        Pass::NewUids(_, run) => missing::source(run, uid_validity, &meta).to_vec(),
                    };
                    let message = MailMessage { source, ..import_message(&meta) };
                    is_open = send_one(&send, import_item::Item::Message(message)).await;
                    for piece in body.chunks(PIECE) {
                        is_open = is_open && send_one(&send, import_item::Item::Body(piece.to_vec())).await;
                    }
                    if is_enough && is_open {
                        self.compare().await?;
                    }
                }
            }
        }
        self.state.lock().all_sent = is_open;
        Ok(())
    }

    /// Waits for all results, and compares the messages that were sent since the last comparison.
    async fn compare(&self) -> Result<(), RestoreError> {
        while !self.state.lock().waiting.is_empty() {
            self.answered.notified().await;
        }
        let expected = self.state.lock().expected.take();
        let unmet = self.mailbox.compare(expected).await?;
        let mut state = self.state.lock();
        state.unmet.extend(unmet);
        (state.compared, state.uncompared) = (state.sent, 0);
        Ok(())
    }

    /// Records a sent message. Returns whether a comparison is due.
    fn note(&self, folder: &str, meta: &MessageMeta, body: &[u8]) -> bool {
        let is_compared = {
            let state = self.state.lock();
            self.mailbox.request.verify && state.sent >= state.compared
        };
        let flags = flags_hash(meta.flags.iter().map(|flag| flag.0.as_str()));
        let print = match is_compared {
            true => Print::of(meta, body),
            false => Print { content: Print::UNREAD, mark: Mark::of(meta) },
        };
        let message = Message { uid: meta.uid.0, flags, print };
        let mut state = self.state.lock();
        let number = state.sent;
        state.sent += 1;
        state.waiting.insert(number, Sent { folder: folder.to_owned(), message });
        if !is_compared {
            return false;
        }
        state.uncompared += u64::from(meta.size) + MESSAGE_OVERHEAD;
        state.uncompared >= COMPARED_AT_ONCE
    }

    fn take(&self, result: ImportResult, reported: u64) -> Result<(), Broken> {
        match result.result {
            Some(import_result::Result::Folder(folder)) => {
                let mut state = self.state.lock();
                match self.pass {
                    _ if folder.refused.is_empty() => {
                        state.expected.open(folder.name, folder.uid_validity);
                    }
                    // The folder may still accept new UIDs.
                    Pass::OriginalUids => state.missing.refuse(&folder.name),
                    Pass::NewUids(..) => {
                        state.refused_folders.insert(folder.name, folder.refused);
                    }
                }
                Ok(())
            }
            Some(import_result::Result::Message(message)) => {
                let (answered, size) = self.take_message(message)?;
                // Progress that an earlier attempt reported is not counted again.
                if answered > reported {
                    self.mailbox.tally.looked_at(1, size);
                }
                Ok(())
            }
            None => Ok(()),
        }
    }

    /// Returns the number of results so far, and the size of this message.
    fn take_message(&self, message: MessageImported) -> Result<(u64, u64), Broken> {
        let mut state = self.state.lock();
        let sent = state.waiting.remove(&message.number);
        let Some(Sent { folder, message: sent }) = sent else {
            return Err(Broken::Mailbox("received a result for a message that was not sent".to_owned()));
        };
        if state.waiting.is_empty() {
            self.answered.notify_one();
        }
        let size = sent.print.mark.size;
        let outcome = message.outcome();
        match (outcome, self.pass) {
            (Outcome::Added | Outcome::AlreadyThere, _) => {
                if self.mailbox.request.verify && message.number >= state.compared {
                    state.expected.add(folder, Message { uid: message.uid, ..sent });
                }
                if outcome == Outcome::Added {
                    state.added += 1;
                    state.added_bytes += size;
                } else {
                    state.there += 1;
                }
            }
            // A lost cluster is in use again during its restore, so messages that users delete stay deleted. A narrower
            // restore is meant to bring deleted messages back.
            (Outcome::Gone, Pass::OriginalUids) if self.mailbox.request.scope != Scope::Cluster => {
                state.missing.add(&folder, sent.uid);
            }
            (Outcome::Gone, _) => state.deleted_since += 1,
            (Outcome::Refused | Outcome::Unspecified, _) if state.missing.is_refused(&folder) => {
                state.missing.add(&folder, sent.uid);
            }
            (Outcome::Refused | Outcome::Unspecified, _) => {
                let refused = state.refused.entry((folder, message.reason)).or_insert((0, sent.uid));
                refused.0 += 1;
                refused.1 = refused.1.min(sent.uid);
            }
        }
        Ok((state.sent - state.waiting.len() as u64, size))
    }
}

/// Returns whether the stream is still open.
async fn send_one(send: &mpsc::Sender<ImportItem>, item: import_item::Item) -> bool {
    send.send(ImportItem { item: Some(item) }).await.is_ok()
}

/// Describes the problems, with one line for all that share a reason.
fn problems(address: &str, state: &State) -> Vec<String> {
    let mut lines: Vec<String> = state.lost.iter().map(|lost| format!("{address}: {lost}")).collect();
    let mut folders: BTreeSet<&String> = state.refused_folders.keys().collect();
    for ((folder, reason), (count, first)) in &state.refused {
        if state.refused_folders.contains_key(folder) {
            folders.remove(folder);
            let reason = &state.refused_folders[folder];
            lines.push(format!("{address}: folder {folder}, {count} messages: {reason}"));
            continue;
        }
        let hint = match AdminRefusal::decode(reason) {
            Some(AdminRefusal::OverQuota) => "; raise the quota of the mailbox and run the restore again",
            _ => "",
        };
        lines.push(format!(
            "{address}: {count} messages of {folder}, the first with UID {first}: {reason}{hint}"
        ));
    }
    let empty = folders.into_iter().map(|folder| (folder, &state.refused_folders[folder]));
    lines.extend(empty.map(|(folder, reason)| format!("{address}: folder {folder}: {reason}")));
    lines
}

pub(super) fn import_folder(info: &FolderInfo, name: &str, in_place: bool, uids: Uids) -> ImportFolder {
    let special_use = info.special_use.filter(|_| in_place).map(|use_| format!("{use_:?}"));
    let folder = MailFolder {
        name: name.to_owned(),
        special_use: special_use.unwrap_or_default(),
        subscribed: info.subscribed,
        uid_validity: info.uid_validity.0,
        uid_next: info.uid_next.0,
        highest_mod_seq: info.highest_mod_seq.0,
        messages: info.messages,
        bytes: info.bytes,
    };
    ImportFolder { folder: Some(folder), uids: uids.into(), reclaim: false }
}

pub(super) fn import_message(meta: &MessageMeta) -> MailMessage {
    MailMessage {
        uid: meta.uid.0,
        flags: meta.flags.iter().map(|flag| flag.0.clone()).collect(),
        internal_date: meta.internal_date.0,
        size: meta.size.into(),
        mod_seq: meta.mod_seq.0,
        source: Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_refused_for_one_reason_is_told_in_one_line() {
        let mut state = State::default();
        let quota = "the mailbox is over its quota".to_owned();
        state.refused.insert(("INBOX".to_owned(), quota), (12, 5));
        state.refused.insert(("Old".to_owned(), "the folder was refused".to_owned()), (3, 1));
        state.refused_folders.insert("Old".to_owned(), "it holds other mail".to_owned());
        state.refused_folders.insert("Empty".to_owned(), "it holds other mail".to_owned());
        let lines = problems("a@example.org", &state);
        assert_eq!(
            lines,
            [
                "a@example.org: 12 messages of INBOX, the first with UID 5: the mailbox is over its quota; \
                 raise the quota of the mailbox and run the restore again",
                "a@example.org: folder Old, 3 messages: it holds other mail",
                "a@example.org: folder Empty: it holds other mail",
            ]
        );
    }
}
