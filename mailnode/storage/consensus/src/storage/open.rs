//! Opens the node's journal and rebuilds the logs of all groups from it.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorumail_journal::mutation::{self, Mutation};
use quorumail_journal::{Disk, Journal, OnDamage, Options, Position, Pump, StreamId};

use crate::machine::GroupId;
use crate::storage::contents::Contents;

/// Why the log could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The journal could not be opened.
    #[error("failed to open the journal")]
    Journal(#[from] quorumail_journal::OpenError),
    /// A record is inconsistent with the records before it.
    #[error("log of group {group} is damaged at segment {segment} offset {offset}: {reason}")]
    Log {
        /// The number of the group.
        group: u32,
        /// Segment of the record.
        segment: u64,
        /// Byte offset in the segment.
        offset: u64,
        /// The cause, as text.
        reason: String,
    },
}

/// The logs of all groups, as they were when the node stopped. To be given to `Consensus::start`.
#[derive(Debug, Default)]
pub struct RecoveredLog {
    pub(crate) groups: BTreeMap<GroupId, Contents>,
    pub(crate) is_founded: bool,
    /// Whether the logs may lack records, and so may not fit the state machine.
    pub(crate) may_have_lost: bool,
}

impl RecoveredLog {
    /// Whether nothing has ever been written: a new disk.
    pub fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    /// Declares that the cluster's first groups exist, so that this node never founds one. After a [`ForcedLog`]
    /// a group may be on a single node, which the founders need not hear from.
    ///
    /// [`ForcedLog`]: crate::ForcedLog
    pub fn set_founded(&mut self) {
        self.is_founded = true;
    }
}

/// Streams from this number up are not logs: other components store their own records there, for example the bodies
/// that arrived in a snapshot.
const FIRST_OTHER_STREAM: u32 = u32::MAX - 255;

/// Opens the journal, or creates it, and rebuilds the logs of all groups. Blocking.
///
/// # Errors
/// When the journal cannot be opened or its records do not form a valid log; the node must not start then.
pub fn open_log(options: Options) -> Result<(Journal, RecoveredLog), OpenError> {
    open_log_with(options, OnDamage::Refuse)
}

/// Like [`open_log`]. With [`OnDamage::Truncate`], the replicas of a damaged journal are refilled by their peers.
///
/// # Errors
/// As [`open_log`].
pub fn open_log_with(options: Options, on_damage: OnDamage) -> Result<(Journal, RecoveredLog), OpenError> {
    let (journal, recovered) = rebuild(|visit| Journal::open_with(options, on_damage, visit))?;
    check_whole(&journal, &recovered)?;
    Ok((journal, recovered))
}

/// Like [`open_log`], on any disk and with a pump that the caller drives.
///
/// # Errors
/// As [`open_log`].
pub fn open_log_on(
    disk: Arc<dyn Disk>,
    options: &Options,
) -> Result<(Journal, Pump, RecoveredLog), OpenError> {
    open_log_on_with(disk, options, OnDamage::Refuse)
}

/// Like [`open_log_with`], on any disk and with a pump that the caller drives.
///
/// # Errors
/// As [`open_log`].
pub fn open_log_on_with(
    disk: Arc<dyn Disk>,
    options: &Options,
    on_damage: OnDamage,
) -> Result<(Journal, Pump, RecoveredLog), OpenError> {
    let ((journal, pump), recovered) =
        rebuild(|visit| Journal::open_on_with(disk, options, on_damage, visit))?;
    check_whole(&journal, &recovered)?;
    Ok((journal, pump, recovered))
}

/// Opens a journal with a visitor that rebuilds the logs.
fn rebuild<J>(
    open: impl FnOnce(&mut dyn FnMut(Position, StreamId, &[u8])) -> Result<J, quorumail_journal::OpenError>,
) -> Result<(J, RecoveredLog), OpenError> {
    let mut recovered = RecoveredLog::default();
    let mut damage = None;
    let journal = open(&mut |position, stream, head| {
        if damage.is_some() || stream.0 >= FIRST_OTHER_STREAM {
            return;
        }
        let contents = recovered.groups.entry(GroupId(stream.0)).or_default();
        if let Err(error) = contents.replay(position, head) {
            let Position { segment, offset, .. } = position;
            damage = Some(OpenError::Log { group: stream.0, segment, offset, reason: error.to_string() });
        }
    })?;
    if let Some(error) = damage {
        return Err(error);
    }
    if mutation::is(Mutation::ForgetLastEntryAtStart) {
        recovered.groups.values_mut().for_each(Contents::forget_last);
    }
    Ok((journal, recovered))
}

/// The record of a purge may be among the journal's losses. The state machine then tells where the log begins.
fn check_whole(journal: &Journal, recovered: &RecoveredLog) -> Result<(), OpenError> {
    match recovered.groups.iter().find(|(_, contents)| !contents.is_whole() && journal.losses().is_empty()) {
        Some((group, contents)) => Err(OpenError::Log {
            group: group.0,
            segment: contents.oldest_segment().unwrap_or(0),
            offset: 0,
            reason: "its first entries are missing, and there is no record of a purge".to_owned(),
        }),
        None => Ok(()),
    }
}
