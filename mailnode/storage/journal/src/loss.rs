//! Synced records that the log has lost, and the notes that reveal and record such a loss. ADR 74.
//!
//! The end of the log looks the same after a torn write and after a disk has dropped synced data. So the note
//! `reserved` names the newest segment and its preallocated length, and a log that ends earlier has lost something.
//!
//! No file is changed after a loss, because the bodies in it may still be needed. The note `losses` records where the
//! replay stops, and the new segment in which it resumes. So no position is ever used for two records.

use std::{fmt, io};

use crate::{Position, disk::Disk, notes, segment};

const RESERVED: &str = "reserved";
const LOSSES: &str = "losses";
const DAMAGE: &str = "damage";

/// What to do with a log that has a corrupt record or a missing segment before its end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum OnDamage {
    /// Refuse to open it.
    Refuse,
    /// Replay it up to there, and report a [`Loss`]. Only for a caller that can get the rest from elsewhere.
    Truncate,
}

/// What was wrong with a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum LossKind {
    /// Its file is shorter than it was.
    Short = 0,
    /// Its file is gone.
    Missing = 1,
    /// A record or its header is corrupt.
    Damaged = 2,
}

/// A part of the log that is not replayed: from an offset in one segment up to another segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Loss {
    /// What was wrong.
    pub kind: LossKind,
    /// The first segment that is not replayed whole.
    pub segment: u64,
    /// Its records before this offset are replayed.
    pub offset: u64,
    /// The segment in which the log continues. Each loss of a journal has a higher one than the loss before it.
    pub resumes_at: u64,
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, offset) = (segment::name(self.segment), self.offset);
        match self.kind {
            LossKind::Short => write!(f, "journal segment {name} was cut short at offset {offset}"),
            LossKind::Missing => write!(f, "journal segment {name} is missing"),
            LossKind::Damaged => write!(f, "journal segment {name} is damaged at offset {offset}"),
        }
    }
}

/// The newest log segment, and the length that its file durably had.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Reservation {
    pub(crate) segment: u64,
    pub(crate) bytes: u64,
}

impl Reservation {
    /// On a full disk the earlier reservation stays, which only reveals less.
    pub(crate) fn record(self, disk: &dyn Disk) -> io::Result<()> {
        match notes::write_rows(disk, RESERVED, &[[self.segment, self.bytes]]) {
            Err(error) if error.kind() == io::ErrorKind::StorageFull => Ok(()),
            written => written,
        }
    }

    /// Must precede any shortening of the newest segment.
    pub(crate) fn withdraw(disk: &dyn Disk) -> io::Result<()> {
        notes::remove(disk, RESERVED)
    }
}

/// What the notes say about the log.
#[derive(Debug)]
pub(crate) struct Evidence {
    pub(crate) reservation: Option<Reservation>,
    /// In the order of the log.
    pub(crate) losses: Vec<Loss>,
    /// The segment and offset of a corrupt record that a reader of the log has needed.
    pub(crate) damage: Option<(u64, u64)>,
}

impl Evidence {
    /// A corrupt note counts as none. Without `losses`, the replay finds the first of them again.
    pub(crate) fn read(disk: &dyn Disk, floor: u64) -> io::Result<Evidence> {
        let loss = |[kind, segment, offset, resumes_at]: [u64; 4]| {
            let kinds = [LossKind::Short, LossKind::Missing];
            let kind = kinds.into_iter().find(|known| *known as u64 == kind).unwrap_or(LossKind::Damaged);
            Loss { kind, segment, offset, resumes_at }
        };
        Ok(Evidence {
            reservation: rows(disk, RESERVED)?.pop().map(|[segment, bytes]| Reservation { segment, bytes }),
            losses: rows(disk, LOSSES)?
                .into_iter()
                .map(loss)
                .filter(|loss| loss.resumes_at > floor)
                .collect(),
            damage: rows(disk, DAMAGE)?.pop().map(|[segment, offset]| (segment, offset)),
        })
    }

    /// Durably adds a loss that reaches to the end of the log, and so includes all later ones.
    pub(crate) fn record(&mut self, disk: &dyn Disk, loss: Loss) -> io::Result<()> {
        self.losses.retain(|earlier| earlier.segment < loss.segment);
        self.losses.push(loss);
        let row = |loss: &Loss| [loss.kind as u64, loss.segment, loss.offset, loss.resumes_at];
        notes::write_rows(disk, LOSSES, &self.losses.iter().map(row).collect::<Vec<_>>())
    }
}

/// Makes the next opening with [`OnDamage::Truncate`] end the log before this record.
pub(crate) fn record_damage(disk: &dyn Disk, record: Position) -> io::Result<()> {
    notes::write_rows(disk, DAMAGE, &[[record.segment, record.offset]])
}

fn rows<const N: usize>(disk: &dyn Disk, name: &str) -> io::Result<Vec<[u64; N]>> {
    notes::read_rows(disk, name).or_else(|error| match error.kind() {
        io::ErrorKind::InvalidData => {
            tracing::error!(%error, "ignoring a note of the journal");
            Ok(Vec::new())
        }
        _ => Err(error),
    })
}
