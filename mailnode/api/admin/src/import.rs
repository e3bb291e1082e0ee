//! `ImportMailbox`: folders and messages as a stream into a mailbox, each answered when it is durable. Everything may be
//! sent again: the store adds each message once (`RestoreMessage`). Those that get new UIDs go [`in_order`].

use std::{pin::Pin, sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use futures::{FutureExt as _, Stream, StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use quorumail_access::{
    disk::Disk,
    groups::{self, CommandFailure, Groups, INBOX},
};
use quorumail_message::headers;
use quorumail_proto::admin::{
    FindImportedRequest, FindImportedResponse, FolderImported, ImportFolder, ImportItem, ImportResult,
    MailFolder, MailMessage, MessageImported, import_folder::Uids, import_item::Item,
    import_result::Result as Imported, message_imported::Outcome,
};
use quorumail_store::{
    Applied, Flag, Flags, FolderInfo, FolderSource, MAX_SOURCE_UID, MailboxId, ModSeq, Op, Query, Refusal,
    Reply, RestorePlace, RestoredAs, SpecialUse, Timestamp, Uid, UidValidity,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use crate::{
    AdminService, mailbox,
    ordered_import::{self, InOrder, Target},
    unreadable,
};

/// For one command: an election may come in between.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);
/// Between two items of the caller.
const STALLED: Duration = Duration::from_secs(300);
/// Messages that are written at a time where their UIDs are known.
const WINDOW: usize = 32;
/// Messages that wait for new UIDs at a time: they are written in two steps.
const WINDOW_IN_ORDER: usize = 2 * WINDOW;
/// Bytes of bodies that are held at a time, unless a single one is longer.
const WINDOW_BYTES: usize = 16 * 1024 * 1024;
/// Longest message: what the store holds in chunks without crowding out others.
const MAX_MESSAGE: u64 = 256 * 1024 * 1024;
/// Sources that are looked for in one call.
const MAX_SOURCES: usize = 1000;
/// Answers that the caller has not taken.
const ANSWERS: usize = 64;
/// UIDs that may have been given in the source after it was copied: nobody gets them again where its identity is kept.
const UIDS_AFTER: u32 = 100_000;
/// MODSEQs in the same way.
const MOD_SEQS_AFTER: u64 = 1 << 32;
/// RFC 9051 2.3.2, and what the store takes of keywords.
const SYSTEM_FLAGS: [&str; 5] = ["\\Answered", "\\Deleted", "\\Draft", "\\Flagged", "\\Seen"];
const MAX_KEYWORD_BYTES: usize = 128;

/// The answers of an import.
pub(crate) type Answers = Pin<Box<dyn Stream<Item = Result<ImportResult, Status>> + Send>>;

pub(crate) async fn run(service: &AdminService, mut items: Streaming<ImportItem>) -> Result<Answers, Status> {
    let permit = mailbox::room()?;
    let first = tokio::time::timeout(STALLED, items.message()).await.map_err(|_| stalled())??;
    let Some(Item::Start(start)) = first.and_then(|item| item.item) else {
        return Err(Status::invalid_argument("an import must begin with the target mailbox"));
    };
    let (group, mailbox) = mailbox::place(&service.groups, &start.address).await?;
    let (send, receive) = mpsc::channel(ANSWERS);
    let is_deleted = service.groups.directory().deleted_mailbox(mailbox).is_some();
    let target = Target { groups: Arc::clone(&service.groups), group, mailbox, is_deleted };
    let import = Import {
        disk: Arc::clone(&service.disk),
        in_order: InOrder::new(target.clone()),
        target,
        folder: None,
        coming: None,
        number: 0,
        in_flight: FuturesUnordered::new(),
        bytes: 0,
        send: send.clone(),
    };
    tokio::spawn(async move {
        let _permit = permit;
        if let Err(status) = import.run(items).await {
            // A caller that is gone needs no answer.
            let _ = send.send(Err(status)).await;
        }
    });
    Ok(Box::pin(ReceiverStream::new(receive)))
}

/// Which sources a folder remembers.
pub(crate) async fn find(
    groups: &Groups,
    request: FindImportedRequest,
) -> Result<FindImportedResponse, Status> {
    if request.sources.len() > MAX_SOURCES {
        return Err(Status::invalid_argument(format!(
            "at most {MAX_SOURCES} sources can be looked up per request"
        )));
    }
    let (group, mailbox) = mailbox::place(groups, &request.address).await?;
    let sources = request.sources.into_iter().map(source).collect::<Result<_, _>>()?;
    let folder = if mailbox::is_archive(groups, mailbox) { INBOX.to_owned() } else { request.folder };
    let query = Query::Imported { mailbox, folder, sources };
    let reply = groups.query(group, &query, TIMEOUT).await.map_err(unreadable)?;
    match reply {
        Reply::Imported(known) => Ok(FindImportedResponse { known }),
        _ => Err(Status::internal("the partition returned an unexpected response")),
    }
}

fn source(bytes: Vec<u8>) -> Result<u128, Status> {
    let bytes: [u8; 16] = bytes
        .try_into()
        .map_err(|_| Status::invalid_argument("a message that gets a new UID requires a 16-byte source"))?;
    Ok(u128::from_be_bytes(bytes))
}

/// In a list's archive, the Message-ID identifies a post: HyperKitty writes other MIME boundaries into each export.
fn post_source(post: &[u8]) -> Option<u128> {
    let id = headers::message_id(post)?;
    let id = Some(id.trim().trim_matches(['<', '>'])).filter(|id| !id.is_empty())?;
    let hash = blake3::derive_key("quorumail imported list post", id.as_bytes());
    hash.first_chunk::<16>().copied().map(u128::from_be_bytes)
}

/// Has a command go on while the import waits for something else, until it is dropped. One that stood still would keep room on the way to
/// the leader from all others, the import's next command among them.
pub(crate) fn running<T: Send + 'static>(
    command: impl Future<Output = T> + Send + 'static,
) -> BoxFuture<'static, T> {
    let (command, outcome) = command.remote_handle();
    tokio::spawn(command);
    outcome.boxed()
}

fn stalled() -> Status {
    Status::deadline_exceeded(
        "timed out waiting for data; send again, messages already imported are not duplicated",
    )
}

/// The folder that messages go into.
#[derive(Clone)]
struct Current {
    name: String,
    /// UIDVALIDITY of the source; none when messages get new UIDs.
    source: Option<UidValidity>,
    /// Why its messages are refused.
    refused: Option<String>,
}

/// A message whose body is not complete.
struct Coming {
    message: MailMessage,
    body: BytesMut,
    /// Bytes that came: of one that is refused they are not kept.
    came: u64,
    refused: Option<String>,
}

struct Import {
    target: Target,
    disk: Arc<Disk>,
    folder: Option<Current>,
    coming: Option<Coming>,
    number: u64,
    /// With the length of the body.
    in_flight: FuturesUnordered<BoxFuture<'static, (usize, Result<MessageImported, Status>)>>,
    in_order: InOrder,
    /// Of the bodies of both.
    bytes: usize,
    send: mpsc::Sender<Result<ImportResult, Status>>,
}

impl Import {
    async fn run(mut self, mut items: Streaming<ImportItem>) -> Result<(), Status> {
        let mut ended = false;
        loop {
            let full = self.in_flight.len() >= WINDOW
                || self.in_order.waiting() >= WINDOW_IN_ORDER
                || self.bytes >= WINDOW_BYTES;
            tokio::select! {
                Some((bytes, done)) = self.in_flight.next(), if !self.in_flight.is_empty() => {
                    self.bytes -= bytes;
                    self.answer(Imported::Message(done?)).await?;
                }
                answers = self.in_order.next(), if self.in_order.waiting() > 0 => {
                    for (bytes, answer) in answers? {
                        self.bytes -= bytes;
                        self.answer(Imported::Message(answer)).await?;
                    }
                }
                item = tokio::time::timeout(STALLED, items.message()), if !full && !ended => {
                    match item.map_err(|_| stalled())?? {
                        Some(item) => self.take(item).await?,
                        None => ended = true,
                    }
                }
                else => break,
            }
        }
        match self.coming {
            Some(_) => Err(Status::invalid_argument("the import ended in the middle of a message")),
            None => Ok(()),
        }
    }

    async fn take(&mut self, item: ImportItem) -> Result<(), Status> {
        match (item.item, &mut self.coming) {
            (Some(Item::Body(piece)), Some(coming)) => {
                coming.add(&piece)?;
                self.begin()
            }
            (_, Some(_)) => Err(Status::invalid_argument("a message is shorter than its declared size")),
            (Some(Item::Folder(folder)), None) => self.prepare(folder).await,
            (Some(Item::Message(message)), None) => {
                mailbox::require_room(&self.target.groups, &self.disk, self.target.group)?;
                let current = self.folder.as_ref();
                let current = current.ok_or_else(|| Status::invalid_argument("a message has no folder"))?;
                self.coming = Some(Coming::new(message, current));
                self.begin()
            }
            _ => Err(Status::invalid_argument("an import item is out of order")),
        }
    }

    fn is_archive(&self) -> bool {
        mailbox::is_archive(&self.target.groups, self.target.mailbox)
    }

    /// Makes the folder.
    async fn prepare(&mut self, import: ImportFolder) -> Result<(), Status> {
        let uids = import.uids();
        let mut folder =
            import.folder.ok_or_else(|| Status::invalid_argument("a folder item specifies no folder"))?;
        if uids == Uids::New && self.is_archive() {
            (folder.name, folder.special_use) = (INBOX.to_owned(), String::new());
        }
        let source = (uids != Uids::New).then(|| FolderSource {
            uid_validity: UidValidity(folder.uid_validity),
            uid_next: match folder.uid_next {
                next if next > MAX_SOURCE_UID => Uid(next),
                next => Uid(next.saturating_add(UIDS_AFTER).min(MAX_SOURCE_UID)),
            },
            highest_mod_seq: ModSeq(folder.highest_mod_seq.saturating_add(MOD_SEQS_AFTER)),
            keep: uids == Uids::Keep,
        });
        let special_use = mailbox::special_use_in(&folder.special_use)?;
        if uids == Uids::Keep {
            take_up(&self.target, &folder, special_use).await?;
        }
        let Target { groups, group, mailbox, .. } = &self.target;
        let (mailbox, subscribed, name) = (*mailbox, folder.subscribed, folder.name.clone());
        let op = match source {
            Some(source) if import.reclaim => {
                Op::ReclaimFolder { mailbox, folder: name, special_use, subscribed, source }
            }
            source => Op::RestoreFolder { mailbox, folder: name, special_use, subscribed, source },
        };
        let made = loop {
            let command = groups::random_command();
            match groups.propose(*group, command, op.clone(), Bytes::new(), TIMEOUT).await {
                // A part of the mail that it holds makes way with each command.
                Ok(Applied::More) => {}
                made => break made,
            }
        };
        let mut answer = FolderImported { name: folder.name.clone(), ..FolderImported::default() };
        match made {
            Ok(Applied::RestoredFolder { uid_validity, made, .. }) => {
                (answer.uid_validity, answer.made) = (uid_validity.0, made);
            }
            Ok(other) => return Err(unexpected(&other)),
            Err(CommandFailure::Refused(refusal)) => answer.refused = refusal.to_string(),
            Err(CommandFailure::Unavailable(reason)) => return Err(Status::unavailable(reason)),
        }
        self.folder = Some(Current {
            name: folder.name,
            source: source.map(|source| source.uid_validity),
            refused: Some(answer.refused.clone()).filter(|reason| !reason.is_empty()),
        });
        self.answer(Imported::Folder(answer)).await
    }

    /// Starts to write the message when it is complete.
    fn begin(&mut self) -> Result<(), Status> {
        let Some(coming) = self.coming.take_if(|coming| coming.is_complete()) else { return Ok(()) };
        let current = self.folder.clone().expect("a message that comes has a folder");
        let number = self.number;
        self.number += 1;
        let Coming { message, body, refused, .. } = coming;
        if let Some(reason) = refused {
            let refused =
                MessageImported { number, outcome: Outcome::Refused.into(), reason, uid: message.uid };
            self.in_flight.push(std::future::ready((0, Ok(refused))).boxed());
            return Ok(());
        }
        let bytes = body.len();
        let level = self.target.groups.consensus.level();
        let flags = if self.is_archive() { vec!["\\Seen".to_owned()] } else { message.flags };
        let (flags, internal_date) = (importable(flags, level), Timestamp(message.internal_date));
        let Some(from) = current.source else {
            let (uid, given) = (message.uid, source(message.source)?);
            // A message with a UID comes from a backup, and is restored even if another has its Message-ID.
            let source =
                if uid == 0 && self.is_archive() { post_source(&body).unwrap_or(given) } else { given };
            let (folder, body) = (current.name, body.freeze());
            self.bytes += bytes;
            self.in_order.push(ordered_import::Message {
                number,
                uid,
                folder,
                source,
                flags,
                internal_date,
                body,
            });
            return Ok(());
        };
        let op = Op::RestoreMessage {
            mailbox: self.target.mailbox,
            folder: current.name,
            place: RestorePlace::Uid { source: from, uid: Uid(message.uid) },
            flags,
            internal_date,
            quota: self.target.quota()?,
        };
        let Target { groups, group, .. } = self.target.clone();
        self.bytes += bytes;
        let write = async move {
            let written = groups.propose(group, groups::random_command(), op, body.freeze(), TIMEOUT).await;
            (bytes, outcome(number, message.uid, written))
        };
        self.in_flight.push(running(write));
        Ok(())
    }

    async fn answer(&mut self, result: Imported) -> Result<(), Status> {
        let answer = ImportResult { result: Some(result) };
        let sent = tokio::time::timeout(STALLED, self.send.send(Ok(answer))).await;
        match sent {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) => Err(Status::cancelled("the caller disconnected")),
            Err(_) => Err(stalled()),
        }
    }
}

impl Coming {
    fn new(message: MailMessage, current: &Current) -> Self {
        let refused = match &current.refused {
            None if message.size > MAX_MESSAGE => {
                Some(format!("the message is {} bytes, over the limit of {MAX_MESSAGE}", message.size))
            }
            other => other.clone(),
        };
        Self { message, body: BytesMut::new(), came: 0, refused }
    }

    fn add(&mut self, piece: &[u8]) -> Result<(), Status> {
        self.came += piece.len() as u64;
        if self.came > self.message.size {
            return Err(Status::invalid_argument("a message is longer than its declared size"));
        }
        if self.refused.is_none() {
            self.body.extend_from_slice(piece);
        }
        Ok(())
    }

    fn is_complete(&self) -> bool {
        self.came == self.message.size
    }
}

/// Has a folder that nobody has used become what it was in a mailbox that was lost, before its messages come.
async fn take_up(target: &Target, was: &MailFolder, special_use: Option<SpecialUse>) -> Result<(), Status> {
    let Target { groups, group, mailbox, .. } = target;
    let reply = groups.query(*group, &Query::Folders(*mailbox), TIMEOUT).await.map_err(unreadable)?;
    let Reply::Folders(there) = reply else {
        return Err(Status::internal("the partition returned an unexpected response"));
    };
    for op in taking_up(*mailbox, &there, was, special_use) {
        match groups.propose(*group, groups::random_command(), op, Bytes::new(), TIMEOUT).await {
            // Refused: somebody has done something with it meanwhile, and that counts.
            Ok(_) | Err(CommandFailure::Refused(_)) => {}
            Err(CommandFailure::Unavailable(reason)) => return Err(Status::unavailable(reason)),
        }
    }
    Ok(())
}

/// What makes a folder that nobody has used what it `was`. Each mailbox begins with some, which their owner may have renamed or not
/// subscribed to. One that was never lost, as its UIDVALIDITY shows, stays as its owner has it now.
fn taking_up(
    mailbox: MailboxId,
    there: &[FolderInfo],
    was: &MailFolder,
    special_use: Option<SpecialUse>,
) -> Vec<Op> {
    let named = there.iter().find(|folder| folder.name == was.name);
    let special = || there.iter().find(|folder| special_use.is_some() && folder.special_use == special_use);
    let is_above = |folder: &FolderInfo| {
        there
            .iter()
            .any(|other| other.name.strip_prefix(&folder.name).is_some_and(|rest| rest.starts_with('/')))
    };
    // One that was restored, empty or not, gives higher UIDs.
    let is_new =
        |folder: &&FolderInfo| folder.uid_next == Uid(1) && folder.uid_validity.0 != was.uid_validity;
    let Some(folder) = named.or_else(|| special().filter(|folder| !is_above(folder))).filter(is_new) else {
        return Vec::new();
    };
    let (to, subscribed) = (was.name.clone(), was.subscribed);
    let rename = Op::RenameFolder { mailbox, from: folder.name.clone(), to: to.clone() };
    let subscribe = Op::Subscribe { mailbox, folder: to, subscribed };
    let rename = (folder.name != was.name).then_some(rename);
    rename.into_iter().chain((folder.subscribed != subscribed).then_some(subscribe)).collect()
}

/// The answer for a message that was written by itself, and had the UID `wanted`.
pub(crate) fn outcome(
    number: u64,
    wanted: u32,
    written: Result<Applied, CommandFailure>,
) -> Result<MessageImported, Status> {
    let was = match written {
        Ok(Applied::Restored { uid, was, .. }) => Ok((uid, was)),
        Ok(other) => return Err(unexpected(&other)),
        Err(CommandFailure::Refused(refusal)) => Err(refusal),
        Err(CommandFailure::Unavailable(reason)) => return Err(Status::unavailable(reason)),
    };
    Ok(answer(number, wanted, was))
}

pub(crate) fn answer(number: u64, wanted: u32, was: Result<(Uid, RestoredAs), Refusal>) -> MessageImported {
    let (outcome, uid, reason) = match was {
        Ok((uid, RestoredAs::New)) => (Outcome::Added, uid.0, String::new()),
        Ok((uid, RestoredAs::There)) => (Outcome::AlreadyThere, uid.0, String::new()),
        Ok((uid, RestoredAs::Gone)) => (Outcome::Gone, uid.0, String::new()),
        Err(refusal) => (Outcome::Refused, wanted, refusal.to_string()),
    };
    MessageImported { number, outcome: outcome.into(), reason, uid }
}

pub(crate) fn unexpected(applied: &Applied) -> Status {
    tracing::error!(?applied, "a partition returned an unexpected response type");
    Status::internal("a partition returned an unexpected response type")
}

/// The flags that the store takes: other servers have some that it does not.
pub(crate) fn importable(flags: Vec<String>, level: u32) -> Flags {
    let is_system = |flag: &str| SYSTEM_FLAGS.iter().any(|known| known.eq_ignore_ascii_case(flag));
    let is_keyword = |flag: &str| {
        let atom = |b: u8| b.is_ascii_graphic() && !b"(){%*\"\\]".contains(&b);
        !flag.is_empty() && flag.len() <= MAX_KEYWORD_BYTES && flag.bytes().all(atom)
    };
    let (system, other): (Vec<_>, Vec<_>) = flags.into_iter().partition(|flag| is_system(flag));
    let keywords =
        other.into_iter().filter(|flag| is_keyword(flag)).take(quorumail_store::max_keywords(level));
    system.into_iter().chain(keywords).map(Flag).collect()
}

#[cfg(test)]
mod tests {
    use quorumail_store::FolderId;

    use super::*;

    #[test]
    fn flags_of_other_servers_that_cannot_be_kept_are_left_out() {
        let given =
            ["\\seen", "\\Recent", "\\X", "$Forwarded", "a b", "", "w{rk"].map(str::to_owned).to_vec();
        let kept: Vec<_> = importable(given, 3).into_iter().map(|flag| flag.0).collect();
        assert_eq!(kept, ["$Forwarded", "\\seen"]);
        let many: Vec<String> = (0..300).map(|number| format!("k{number}")).collect();
        assert_eq!([2, 3].map(|level| importable(many.clone(), level).len()), [64, 256]);
    }

    #[test]
    fn only_folders_that_nobody_has_used_become_what_they_were() {
        let folder = |id, name: &str, special_use, uid_next| FolderInfo {
            id: FolderId(id),
            name: name.to_owned(),
            special_use,
            subscribed: true,
            uid_validity: UidValidity(7),
            uid_next: Uid(uid_next),
            highest_mod_seq: ModSeq(1),
            messages: 0,
            unseen: 0,
            bytes: 0,
        };
        let (sent, archive) = (Some(SpecialUse::Sent), Some(SpecialUse::Archive));
        let there = [
            folder(1, "Junk", Some(SpecialUse::Junk), 1),
            folder(2, "Sent", sent, 1),
            folder(3, "Archive", archive, 1),
            folder(4, "Archive/2026", None, 1),
            folder(5, "Used", None, 2),
        ];
        let mailbox = MailboxId(1);
        let rename = Op::RenameFolder { mailbox, from: "Sent".to_owned(), to: "Gesendet".to_owned() };
        let leave = |folder: &str| Op::Subscribe { mailbox, folder: folder.to_owned(), subscribed: false };
        for (name, special_use, subscribed, wanted) in [
            ("Junk", Some(SpecialUse::Junk), true, vec![]),
            ("Junk", Some(SpecialUse::Junk), false, vec![leave("Junk")]),
            ("Gesendet", sent, true, vec![rename.clone()]),
            ("Gesendet", sent, false, vec![rename, leave("Gesendet")]),
            ("Gesendet", None, false, vec![]),
            ("Ablage", archive, false, vec![]),
            ("Used", None, false, vec![]),
        ] {
            let was = MailFolder { name: name.to_owned(), subscribed, ..MailFolder::default() };
            assert_eq!(taking_up(mailbox, &there, &was, special_use), wanted, "{name}");
            let never_lost = MailFolder { uid_validity: 7, ..was };
            assert_eq!(taking_up(mailbox, &there, &never_lost, special_use), [], "{name}");
        }
    }

    #[test]
    fn a_body_is_as_long_as_was_said() {
        let current = Current { name: "INBOX".to_owned(), source: None, refused: None };
        let mut coming = Coming::new(MailMessage { size: 3, ..MailMessage::default() }, &current);
        assert!(coming.add(b"ab").is_ok() && !coming.is_complete());
        assert!(coming.add(b"c").is_ok() && coming.is_complete());
        assert!(coming.add(b"d").is_err());
        let huge = MailMessage { size: MAX_MESSAGE + 1, ..MailMessage::default() };
        let mut huge = Coming::new(huge, &current);
        huge.add(b"some").unwrap();
        assert!(huge.refused.is_some() && huge.body.is_empty());
    }
}
