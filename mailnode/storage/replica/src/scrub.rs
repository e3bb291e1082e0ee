//! One step of a pass over the journal: the next segment, read from the disk, and who needs what has rotted in it.

use std::ops::ControlFlow;

use quorumail_store::{Findings, JournalBodies, Scrubbed, Store};

/// What has rotted in a segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rot {
    /// Who needs it.
    pub findings: Findings,
    /// From here on nothing could be told from the segment itself.
    pub lost_from: Option<u64>,
    /// Whether the logs need the segment for a start: then they must leave it behind.
    pub is_log: bool,
}

/// What a step came to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Looked {
    /// There is no further segment: the pass is at its end.
    End,
    /// A segment was read, or as far as `pace` let it; with what has rotted in it.
    Segment(u64, Option<Rot>),
}

/// Reads the first sealed segment from `from` on. `pace` is called with the number of bytes after each read: it may wait, or
/// break off. Blocking I/O.
///
/// # Errors
/// When the segments cannot be listed, or the index cannot say who needs a corrupt record. The step must be repeated.
pub fn look(
    store: &Store,
    bodies: &JournalBodies,
    from: u64,
    pace: &mut dyn FnMut(u64) -> ControlFlow<()>,
) -> Result<Looked, String> {
    let Some((segment, is_log)) = bodies.next_sealed(from)? else { return Ok(Looked::End) };
    let found = match bodies.scrub(segment, pace) {
        Ok(found) if found.rotten.is_empty() && found.lost_from.is_none() => {
            return Ok(Looked::Segment(segment, None));
        }
        Ok(found) => found,
        // It was recycled meanwhile.
        Err(_) if bodies.next_sealed(segment)?.is_none_or(|(next, _)| next != segment) => {
            return Ok(Looked::Segment(segment, None));
        }
        Err(reason) => {
            tracing::error!(segment, reason, "a segment or its side index cannot be opened");
            Scrubbed { lost_from: Some(0), ..Scrubbed::default() }
        }
    };
    let findings = store.judge(segment, &found, is_log).map_err(|error| {
        format!("cannot determine which groups need the corrupt records of segment {segment}: {error}")
    })?;
    Ok(Looked::Segment(segment, Some(Rot { findings, lost_from: found.lost_from, is_log })))
}
