//! Applies [`Operation::TakeOver`](crate::Operation::TakeOver), which prepares the state of another cluster for
//! service. ADR 45.
//!
//! The predecessor may have committed commands that this state lacks. Clients may know the identifiers that those
//! assigned, and queued mail may have been sent.

use std::ops::ControlFlow;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{
    Applied, BodyId, Demotion, FolderId, Founding, ListPost, MailboxId, QueueClass, Residence, Store,
    StoreError, TakeOverStep, Timestamp,
    body_store::chunks,
    commands::apply,
    database::{
        records::{self, Queued},
        txn::{Txn, View},
    },
    delivery::{lists, queue},
    directory::accounts,
    error::Stop,
    keys,
    lineage::{
        demotion,
        generations::{self, Generation},
    },
    mailboxes::folders::Mailbox,
    moves,
    query_kind::QueryKind,
};

// These values decide the replicated state, so they must not change within a format level.

/// Keys that one command visits if it skips one block. A folder takes 18 writes for each block.
const STEP_KEYS: usize = 250;
/// Ascending, so a mailbox's counters are raised before its folders read them.
const VISITED_TAGS: [u8; 6] =
    [keys::HEAD, keys::FOLDER, keys::QUEUE, keys::LIST_POST, keys::QUARANTINE, keys::RESIDENCE];
const HOLD_REASON: &str = ListPost::FAILOVER_HOLD;

/// First byte of the query and of its reply.
const FORMAT: u8 = QueryKind::Takeover as u8;

/// The latest takeover of a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Succession {
    /// The cluster that took over.
    pub successor: Founding,
    /// When the group began its part.
    pub at: Timestamp,
    /// Whether the predecessor had sealed the group; in the directory, all groups.
    pub is_lossless: bool,
    /// Whether the group has finished its part.
    pub is_done: bool,
    /// In the directory: the highest mailbox or list id that was inherited.
    pub last_mailbox: u64,
    /// In a partition: the uploads that were not yet messages at the cut. The predecessor may have committed them.
    pub staged: Vec<BodyId>,
    /// The last key that was visited.
    cursor: Vec<u8>,
}

/// What the driver of a takeover or a demotion reads from a group. Other nodes answer from format level 4 on.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TakeoverState {
    /// `None` if the group was never taken over.
    pub succession: Option<Succession>,
    /// `None` if it has not been demoted since.
    pub demotion: Option<Demotion>,
    /// See [`Store::residences`].
    pub residences: Vec<(MailboxId, Residence)>,
}

impl TakeoverState {
    /// The query for [`Store::query_bytes`].
    pub const QUERY: &'static [u8] = &[FORMAT];

    /// Reads its reply.
    pub fn decode(bytes: &[u8]) -> Result<Self, String> {
        let reply = bytes.strip_prefix(&[FORMAT]).and_then(|reply| postcard::from_bytes(reply).ok());
        reply.unwrap_or_else(|| Err("a node does not support takeovers; finish the upgrade".to_owned()))
    }
}

impl Store {
    /// The latest takeover in this node's replica of a group.
    pub fn succession(&self, group: u32) -> Result<Option<Succession>, StoreError> {
        self.view(group)?.map_or(Ok(None), |view| succession(&view))
    }

    /// The latest demotion in this node's replica of a group.
    pub fn demotion(&self, group: u32) -> Result<Option<Demotion>, StoreError> {
        self.view(group)?.map_or(Ok(None), |view| demotion::get(&view))
    }

    pub(crate) fn answer_takeover(&self, group: u32) -> Bytes {
        let state = self.residences(group).and_then(|residences| {
            Ok(TakeoverState {
                succession: self.succession(group)?,
                demotion: self.demotion(group)?,
                residences,
            })
        });
        records::encode(&(FORMAT, state.map_err(|error| error.to_string()))).into()
    }
}

fn succession(view: &impl View) -> Result<Option<Succession>, StoreError> {
    view.get(&[keys::SUCCESSION])?.map(|value| records::decode(&value)).transpose()
}

/// `index` is the command's log index.
pub(crate) fn step(
    txn: &mut Txn<'_>,
    group: u32,
    (at, index): (Timestamp, u64),
    successor: Founding,
    step: TakeOverStep,
) -> Result<Applied, Stop> {
    let begun = succession(txn)?.filter(|known| known.successor == successor);
    let generation = generations::of(txn, successor)?;
    let (is_begun, is_lossless) = (begun.is_some(), demotion::is_sealed(txn)? && !generation.has_sibling);
    let mut state = begun.unwrap_or(Succession {
        successor,
        at,
        is_lossless,
        is_done: false,
        last_mailbox: 0,
        staged: Vec::new(),
        cursor: Vec::new(),
    });
    match step {
        _ if state.is_done => return Ok(Applied::Done),
        TakeOverStep::SettleMove { .. } if is_begun => return Ok(Applied::Done),
        TakeOverStep::SettleMove { mailbox, id, holder } if group == 0 => {
            return moves::directory::settle(txn, (mailbox, id), holder, at);
        }
        TakeOverStep::SettleMove { mailbox, id, holder } => {
            return moves::settle(txn, group, (mailbox, id), holder, index);
        }
        TakeOverStep::Partition { new_uid_validity } => {
            apply::require_group(group, false)?;
            if !is_begun {
                state.staged = chunks::staged_bodies(&*txn)?;
            }
            state.is_done = Walk { txn, group, state: &mut state, generation, new_uid_validity }.advance()?;
        }
        TakeOverStep::Directory { is_lossless } => {
            apply::require_group(group, true)?;
            state.last_mailbox = generations::succeed(txn, successor, generation.skipped)?;
            state.is_lossless &= is_lossless;
            state.is_done = true;
        }
        _ => unreachable!("the store applies every step that the model decodes"),
    }
    accounts::write(txn, vec![keys::SUCCESSION], &state);
    if !state.is_done {
        return Ok(Applied::More);
    }
    demotion::set(txn, group, None);
    Ok(Applied::Done)
}

/// One command's share of the pass over a partition.
struct Walk<'w, 'a> {
    txn: &'w mut Txn<'a>,
    group: u32,
    state: &'w mut Succession,
    generation: Generation,
    new_uid_validity: bool,
}

impl Walk<'_, '_> {
    /// Returns whether the pass has ended.
    fn advance(mut self) -> Result<bool, Stop> {
        let (prefixes, mut found) = (VISITED_TAGS.map(|tag| vec![tag]).into(), Vec::new());
        let limit = STEP_KEYS.div_ceil(generations::uid_blocks(self.generation.skipped) as usize);
        let is_last = moves::walk(&*self.txn, prefixes, &self.state.cursor, &mut |key, value| {
            found.push((key.to_vec(), value.to_vec()));
            Ok(if found.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
        })?;
        for (key, value) in found {
            if self.visit(&key, &value)? == Applied::More {
                return Ok(false);
            }
            self.state.cursor = key;
        }
        Ok(is_last)
    }

    /// [`Applied::More`] if the key must be visited again.
    fn visit(&mut self, key: &[u8], value: &[u8]) -> Result<Applied, Stop> {
        let number = |at: usize| {
            let bytes = key.get(at..).and_then(|rest| rest.first_chunk::<8>());
            bytes.map(|bytes| u64::from_be_bytes(*bytes)).ok_or(StoreError::Damaged("a key is too short"))
        };
        let mailbox = MailboxId(number(1)?);
        match key[0] {
            keys::QUEUE | keys::LIST_POST if self.state.is_lossless && !self.generation.holds_queue => {}
            keys::QUEUE => self.hold_queued(records::decode(value)?)?,
            keys::LIST_POST => lists::hold(self.txn, records::decode(value)?, HOLD_REASON, self.state.at)?,
            keys::RESIDENCE => return moves::clean_settled(self.txn, mailbox),
            _ if !moves::serves(&*self.txn, mailbox)? => {}
            keys::HEAD => self.skip_in_mailbox(mailbox)?,
            keys::FOLDER => self.skip_in_folder(mailbox, FolderId(number(9)?))?,
            _ => generations::skip_in_quarantine(self.txn, mailbox, self.generation.skipped)?,
        }
        Ok(Applied::Done)
    }

    /// Whether clients must compare their caches instead of asking for changes.
    fn ends_history(&self) -> bool {
        self.new_uid_validity || !self.state.is_lossless
    }

    /// Also after a seal, because its cancellation may be among the lost commands.
    fn skip_in_mailbox(&mut self, id: MailboxId) -> Result<(), Stop> {
        let ends_history = self.ends_history();
        let mut mailbox = Mailbox::open(self.txn, self.group, id, self.state.at)?;
        mailbox.skip_identifiers(self.generation.skipped, ends_history)?;
        mailbox.save();
        Ok(())
    }

    fn skip_in_folder(&mut self, id: MailboxId, folder: FolderId) -> Result<(), Stop> {
        let ends_history = self.ends_history();
        let mut mailbox = Mailbox::open(self.txn, self.group, id, self.state.at)?;
        let mut folder = mailbox.folder(folder)?;
        mailbox.skip_uids(&mut folder, self.generation.skipped)?;
        if ends_history {
            mailbox.end_folder_history(&mut folder, self.new_uid_validity);
        }
        mailbox.save_folder(&folder);
        mailbox.save();
        Ok(())
    }

    /// Local recipients need no hold: their deliveries are deduplicated.
    fn hold_queued(&mut self, Queued { entry, .. }: Queued) -> Result<(), Stop> {
        let mut due = entry.recipients;
        let holds_all = self.generation.holds_queue;
        due.retain(|to| to.class == QueueClass::Remote && (holds_all || to.next_attempt <= self.state.at));
        for recipient in &mut due {
            recipient.hold([crate::HoldCause::Takeover]);
        }
        if !due.is_empty() {
            queue::update(self.txn, self.group, entry.id, &[], due)?;
        }
        Ok(())
    }
}
