//! Finds the messages of a mailbox that match [`Criteria`]: in its folders, its vault and its quarantine.
//!
//! Each test is cheaper than the next: save dates exclude the old part of a folder, the full-text index and the internal
//! dates most of the rest. Then headers are read, and bodies only for a link or an attachment.

use std::{
    ops::{ControlFlow, Range},
    time::{Duration, Instant},
};

use bytes::Bytes;
use quorumail_message::mime;
use quorumail_text::{Indicators, Scope, TextKey, decode_header, searchable_field};
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use crate::{
    BodyId, Flags, FolderId, MailboxId, SearchQuery, Store, StoreError, Timestamp, Uid, UidValidity,
    body_store::{
        body_table::{self, Body},
        repair::Reads,
    },
    cold_storage::remote::AHEAD_BYTES,
    database::{
        records,
        txn::{SnapshotView, View},
    },
    keys,
    mailboxes::{
        folders::{self, Folder},
        message_reader::{Flow, MessageReader},
        quarantine::{self, Quarantined},
        recall, vault,
    },
    query_kind::QueryKind,
    recall::{Criteria, MAX_COPIES},
};

/// First byte of the query and of its reply.
const FORMAT: u8 = QueryKind::Copies as u8;
/// A step ends after this time.
const STEP_TIMEOUT: Duration = Duration::from_millis(250);
/// Records of messages that are in memory at a time.
const BATCH: usize = 4096;
/// Fewer messages than this are read without asking the index.
const INDEX_FROM: usize = 16;
/// The first read of a message. If its header is longer, all of it is read.
const HEADER_BYTES: u32 = 16 << 10;
/// Characters that are returned of a header field.
const FIELD_CHARS: usize = 200;
/// Save dates ascend with UIDs, except by the difference between the clocks of nodes.
const CLOCK_SKEW_MILLIS: i64 = 86_400_000;
/// The vault and the quarantine follow the folders in a [`CopyQuery::from`].
const VAULT: u64 = u64::MAX - 1;
const QUARANTINE: u64 = u64::MAX;

/// Asks for one bounded step of a search in a mailbox.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CopyQuery {
    /// The mailbox.
    pub mailbox: MailboxId,
    criteria: Criteria,
    /// Internal dates.
    period: Range<Timestamp>,
    /// The id of a recall, whose messages match without being read.
    pub recall: String,
    /// Whether only that recall's messages match.
    pub only_recalled: bool,
    /// [`CopyPage::next`] of the previous step.
    pub from: (u64, u64),
    /// The size of the largest message that the step may read whole.
    pub max_read: u32,
    /// An address or an `@domain`, in lower case, to which a message must have been sent. A replica that lacks
    /// [`GROUPS_LEVEL`](crate::GROUPS_LEVEL) ignores this field and the next.
    pub recipient: String,
    /// The criteria and periods of other recalls. A message of `recall` that meets one is [`CopyPlace::Retained`].
    pub others: Vec<(Criteria, Range<Timestamp>)>,
}

/// The reply to a [`CopyQuery`].
#[derive(Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CopyPage {
    /// At most [`MAX_COPIES`].
    pub copies: Vec<FoundCopy>,
    /// Messages that could not be read, and may match.
    pub unreadable: u32,
    /// Where the next step starts; `None` after the last.
    pub next: Option<(u64, u64)>,
    /// The [`CopyQuery::max_read`] that the next step needs.
    pub needs: u32,
}

/// Where in its mailbox a message is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum CopyPlace {
    /// In a folder.
    Folder(FolderId, UidValidity, Uid),
    /// In the vault, where its user cannot recover it.
    Vault,
    /// In the vault under this number, and recoverable.
    Deleted(u64),
    /// In the vault under this number, and hidden by the recall of the query.
    Hidden(u64),
    /// In the quarantine under this number, and not recalled.
    Quarantine(u64),
    /// In the quarantine, because of a recall.
    Recalled {
        /// Its number there.
        number: u64,
        /// The id of the recall.
        recall: String,
        /// Whether only the recall's block kept it from being delivered.
        is_undelivered: bool,
    },
    /// Held by the recall of the query, and matched by one of [`CopyQuery::others`].
    Retained {
        /// Whether it is in the vault, and not in the quarantine.
        is_deleted: bool,
    },
}

/// A matching message. Its sender chose the header fields.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FoundCopy {
    /// Where it is.
    pub place: CopyPlace,
    /// The folder that it is or was in; empty if there is none.
    pub folder: String,
    /// Its flags there.
    pub flags: Flags,
    /// Its internal date.
    pub received: Timestamp,
    /// For a [`BodyQuery`](crate::BodyQuery).
    pub body: BodyId,
    /// In bytes.
    pub size: u32,
    /// The address in From, and the decoded To, Subject and Message-ID.
    pub fields: [String; 4],
}

impl CopyQuery {
    /// The first step.
    pub fn new(mailbox: MailboxId, criteria: Criteria, period: Range<Timestamp>) -> Self {
        Self {
            mailbox,
            criteria,
            period,
            recall: String::new(),
            only_recalled: false,
            from: (0, 0),
            max_read: 1 << 20,
            recipient: String::new(),
            others: Vec::new(),
        }
    }

    /// The bytes for [`Store::query_bytes`].
    pub fn encode(&self) -> Bytes {
        records::encode(&(FORMAT, self)).into()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        // An older node's query ends before the last two fields, each of which is one zero byte if it is empty.
        let mut padded = bytes.strip_prefix(&[FORMAT])?.to_vec();
        padded.extend([0, 0]);
        postcard::from_bytes(&padded).ok()
    }
}

impl CopyPage {
    /// `None` if the replica failed, or does not support the query.
    pub fn decode(reply: &[u8]) -> Option<Self> {
        postcard::from_bytes(reply.strip_prefix(&[FORMAT])?).ok()
    }
}

impl FoundCopy {
    fn new(place: CopyPlace, folder: String, flags: Flags, received: Timestamp, body: Body) -> Self {
        Self { place, folder, flags, received, body: body.id, size: body.len, fields: Default::default() }
    }
}

/// Whether a whole message meets the criteria. A search finds exactly these messages.
pub fn meets_criteria(criteria: &Criteria, message: &Indicators<'_>) -> bool {
    header_matches(criteria, &header_keys(criteria), message)
        && (criteria.link.is_empty() || message.has_link(&criteria.link))
        && (criteria.attachment.is_empty() || message.has_attachment(&criteria.attachment))
}

/// A subject without the leading `[tags]` that lists and policies add to some copies, unless it has nothing else.
fn untagged(mut subject: &str) -> &str {
    while let Some((_, rest)) = subject.strip_prefix('[').and_then(|tagged| tagged.split_once(']'))
        && !rest.trim().is_empty()
    {
        subject = rest.trim_start();
    }
    subject
}

fn quoted(text: &str) -> Option<&str> {
    text.strip_prefix('"')?.strip_suffix('"')
}

fn subject_matches(wanted: &str, header: &[u8]) -> bool {
    let key = TextKey::new(Scope::Field("subject".to_owned()), quoted(wanted).unwrap_or(wanted));
    let needle = key.needle().trim();
    mime::fields(header).filter(|(name, _)| name.eq_ignore_ascii_case(b"subject")).any(|(_, whole)| {
        let subject = searchable_field(whole);
        let bare = untagged(subject.trim());
        match quoted(wanted) {
            Some(_) => bare == untagged(needle),
            None => subject.contains(needle) || bare.starts_with(untagged(needle)),
        }
    })
}

/// Text that the header of every matching message has.
fn header_keys(criteria: &Criteria) -> Vec<TextKey> {
    // An international domain has two spellings.
    let sender = if criteria.sender.contains("xn--") { "" } else { criteria.sender.as_str() };
    let subject = untagged(quoted(&criteria.subject).unwrap_or(&criteria.subject).trim());
    let fields = [("from", sender), ("subject", subject), ("message-id", criteria.message_id.as_str())];
    let given = fields.into_iter().filter(|(_, needle)| !needle.is_empty());
    given.map(|(name, needle)| TextKey::new(Scope::Field(name.to_owned()), needle)).collect()
}

fn header_matches(criteria: &Criteria, keys: &[TextKey], message: &Indicators<'_>) -> bool {
    let header = message.header();
    keys.iter().all(|key| key.matches(header, None) == Some(true))
        && (criteria.subject.is_empty() || subject_matches(&criteria.subject, header))
        && (criteria.sender.is_empty() || message.has_sender(&criteria.sender))
}

impl Store {
    /// The encoded [`CopyPage`].
    pub(crate) fn find_copies(&self, group: u32, query: &CopyQuery) -> Result<Bytes, StoreError> {
        let _reading = self.0.readers.enter();
        let mut page = CopyPage::default();
        if let Some(view) = self.view(group)? {
            let (keys, deadline) = (header_keys(&query.criteria), Instant::now() + STEP_TIMEOUT);
            let reads = Reads { skips_lost: true, ..self.reads(group) };
            Step {
                store: self,
                group,
                view: &view,
                reads,
                query,
                keys,
                deadline,
                has_read: false,
                page: &mut page,
            }
            .run()?;
        }
        Ok(records::encode(&(FORMAT, page)).into())
    }
}

struct Step<'a, 'v> {
    store: &'a Store,
    group: u32,
    view: &'a SnapshotView<'v>,
    reads: Reads<'a>,
    query: &'a CopyQuery,
    keys: Vec<TextKey>,
    deadline: Instant,
    has_read: bool,
    page: &'a mut CopyPage,
}

impl Step<'_, '_> {
    fn run(&mut self) -> Result<(), StoreError> {
        let (view, query) = (self.view, self.query);
        if !query.only_recalled {
            let mut all = folders::folders(view, query.mailbox)?;
            all.sort_by_key(|folder| folder.id);
            for folder in all.iter().filter(|folder| folder.state.messages > 0) {
                self.search_folder(folder)?;
            }
        }
        if let Some(from) = self.start(VAULT) {
            vault::scan(view, query.mailbox, from, &mut |number, kept| {
                let (place, folder) = match kept.recalled() {
                    Some((id, _, folder)) if id == query.recall => (CopyPlace::Hidden(number), folder),
                    Some((_, _, folder)) => (CopyPlace::Vault, folder),
                    None if kept.is_copy() => (CopyPlace::Vault, kept.folder.as_str()),
                    None => (CopyPlace::Deleted(number), kept.folder.as_str()),
                };
                let copy = FoundCopy::new(
                    place,
                    folder.to_owned(),
                    kept.flags.to_flags(),
                    kept.internal_date,
                    kept.body,
                );
                self.visit((VAULT, number), copy)
            })?;
        }
        let Some(from) = self.start(QUARANTINE) else { return Ok(()) };
        let prefix = keys::mailbox(keys::QUARANTINED, query.mailbox);
        view.scan(&prefix, &quarantine::key(query.mailbox, from), &mut |_, value| {
            let Quarantined { body, message } = records::decode(value)?;
            let (number, body) = (message.number, Body { id: body, len: message.size });
            let mut copy = FoundCopy::new(
                CopyPlace::Quarantine(number),
                String::new(),
                Flags::new(),
                message.received,
                body,
            );
            if let Some(crate::Recall { id, earlier, .. }) = message.hold_reason().recall() {
                let origin = recall::origin(view, &message)?;
                let is_undelivered = origin.is_none() && earlier.is_none();
                copy.place = CopyPlace::Recalled { number, recall: id.to_owned(), is_undelivered };
                if let Some(origin) = origin {
                    (copy.folder, copy.flags, copy.received) =
                        (origin.folder, origin.flags, origin.internal_date);
                }
            }
            self.visit((QUARANTINE, number), copy)
        })
    }

    /// The first number to search in a folder, the vault or the quarantine; `None` if that is not for this step.
    fn start(&self, area: u64) -> Option<u64> {
        let (first, number) = self.query.from;
        (self.page.next.is_none() && area >= first).then_some(if area == first { number } else { 0 })
    }

    fn search_folder(&mut self, folder: &Folder) -> Result<(), StoreError> {
        let Some(from) = self.start(folder.id.0) else { return Ok(()) };
        let (view, query) = (self.view, self.query);
        let from = self.first_recent(folder)?.max(Uid(u32::try_from(from).unwrap_or(u32::MAX)));
        let (mut messages, mut rest) = (Vec::new(), None);
        MessageReader::new(view, query.mailbox, folder.id).scan(from, |uid, message| {
            if messages.len() == BATCH {
                rest = Some((folder.id.0, u64::from(uid.0)));
                return Ok(ControlFlow::Break(()));
            }
            if query.period.contains(&message.internal_date) {
                messages.push((uid, message));
            }
            Ok(ControlFlow::Continue(()))
        })?;
        if messages.len() >= INDEX_FROM {
            let candidates = self.candidates(folder.id, messages.iter().map(|(uid, _)| uid.0).collect());
            messages.retain(|(uid, _)| candidates.contains(uid.0));
        }
        for (index, (uid, message)) in messages.iter().enumerate() {
            let (place, name) =
                (CopyPlace::Folder(folder.id, folder.state.uid_validity, *uid), folder.state.name.clone());
            let copy =
                FoundCopy::new(place, name, message.flags.to_flags(), message.internal_date, message.body);
            let flow = self.visit((folder.id.0, uid.0.into()), copy);
            if flow.as_ref().is_err_and(StoreError::is_remote_miss) {
                let next = messages[index..].iter().map(|(_, message)| message.body.id);
                self.reads.read_ahead(view, next, HEADER_BYTES, AHEAD_BYTES)?;
            }
            if flow?.is_break() {
                return Ok(());
            }
        }
        self.page.next = rest.or((Instant::now() >= self.deadline).then_some((folder.id.0 + 1, 0)));
        Ok(())
    }

    /// A UID below which all messages entered the folder before the period. Probes ever further back from the end.
    fn first_recent(&self, folder: &Folder) -> Result<Uid, StoreError> {
        let cutoff = Timestamp(self.query.period.start.0.saturating_sub(CLOCK_SKEW_MILLIS));
        let mut reader = MessageReader::new(self.view, self.query.mailbox, folder.id);
        let mut old = None;
        for probe in (6..32).step_by(2).map_while(|power| folder.state.uid_next.0.checked_sub(1u32 << power))
        {
            reader.scan(Uid(probe), |uid, message| {
                old = message.saved.is_before(cutoff).then_some(uid);
                Ok(ControlFlow::Break(()))
            })?;
            if old.is_some() {
                break;
            }
        }
        Ok(old.unwrap_or(Uid(0)))
    }

    /// Those of the messages that the full-text index does not rule out.
    fn candidates(&self, folder: FolderId, uids: RoaringBitmap) -> RoaringBitmap {
        // Not by a link, which may be encoded in ways that the index does not undo.
        let keys = self.keys.clone();
        if keys.is_empty() {
            return uids;
        }
        let hits =
            self.store.search(self.group, &SearchQuery { mailbox: self.query.mailbox, folder, keys, uids });
        hits.matching.into_iter().reduce(|all, one| all & one).unwrap_or_default()
            | hits.undecided
            | hits.remaining
    }

    /// Decides one message, and ends the step before or after it if need be.
    fn visit(&mut self, position: (u64, u64), copy: FoundCopy) -> Flow {
        let is_own = matches!(&copy.place, CopyPlace::Recalled { recall, .. } if *recall == self.query.recall)
            || matches!(copy.place, CopyPlace::Hidden(_));
        if is_own || (!self.query.only_recalled && self.query.period.contains(&copy.received)) {
            let examined = if is_own { self.examine_own(copy) } else { self.examine(copy) };
            let is_decided = match examined {
                Err(error) if error.is_remote_miss() && self.has_read => false,
                examined => examined?,
            };
            if !is_decided {
                self.page.next = Some(position);
                return Ok(ControlFlow::Break(()));
            }
            self.has_read = true;
        }
        if self.page.copies.len() < MAX_COPIES && Instant::now() < self.deadline {
            return Ok(ControlFlow::Continue(()));
        }
        self.page.next = Some((position.0, position.1 + 1));
        Ok(ControlFlow::Break(()))
    }

    /// Like [`Step::examine`], for a message of the query's recall, which is read only if another recall may match it.
    fn examine_own(&mut self, mut copy: FoundCopy) -> Result<bool, StoreError> {
        let (query, received) = (self.query, copy.received);
        let others: Vec<_> = query.others.iter().filter(|(_, period)| period.contains(&received)).collect();
        if !others.is_empty() {
            if copy.size > query.max_read {
                self.page.needs = copy.size;
                return Ok(false);
            }
            let Ok(octets) = body_table::read(self.view, &self.reads, copy.body, None)? else {
                self.page.unreadable += 1;
                return Ok(true);
            };
            let message = Indicators::of(&octets);
            if others.iter().any(|(criteria, _)| meets_criteria(criteria, &message)) {
                copy.place = CopyPlace::Retained { is_deleted: matches!(copy.place, CopyPlace::Hidden(_)) };
            }
        }
        self.page.copies.push(copy);
        Ok(true)
    }

    /// Reads a message, and adds it to the page if it matches. Returns `false` if it is too large for this step.
    fn examine(&mut self, mut copy: FoundCopy) -> Result<bool, StoreError> {
        let CopyQuery { criteria, recipient, .. } = self.query;
        let mut prefix = (copy.size > HEADER_BYTES).then_some(HEADER_BYTES);
        loop {
            let Ok(octets) = body_table::read(self.view, &self.reads, copy.body, prefix)? else {
                self.page.unreadable += 1;
                return Ok(true);
            };
            let message = Indicators::of(&octets);
            let has_header = prefix.is_none() || mime::header_end(&octets).is_some();
            if has_header
                && !(header_matches(criteria, &self.keys, &message)
                    && (recipient.is_empty() || message.has_recipient(recipient)))
            {
                return Ok(true);
            }
            if prefix.is_none() || (has_header && criteria.link.is_empty() && criteria.attachment.is_empty())
            {
                if meets_criteria(criteria, &message) {
                    let field =
                        |name| decode_header(&mime::field(message.header(), name).unwrap_or_default());
                    let from = message.senders().into_iter().next().unwrap_or_default();
                    let fields = [from, field("To"), field("Subject"), field("Message-ID")];
                    copy.fields = fields.map(|text| text.chars().take(FIELD_CHARS).collect());
                    self.page.copies.push(copy);
                }
                return Ok(true);
            }
            if copy.size > self.query.max_read {
                self.page.needs = copy.size;
                return Ok(false);
            }
            prefix = None;
        }
    }
}
