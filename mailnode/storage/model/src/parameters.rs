//! The parameters of queue entries in replies.
//!
//! The positional encoding of an entry is frozen and leaves them out. They follow the reply as a trailer: a list with
//! the tagged parameters of each entry. A reply without any parameters has no trailer, and so the same bytes at every
//! format level.

use quorumail_message::MailParameters;

use crate::{QueueEntry, Reply, tagged::Message};

/// The bytes that follow the positional encoding of `reply`.
pub(crate) fn trailer(reply: &Reply) -> Vec<u8> {
    let entries = match reply {
        Reply::Queue(entries) => entries.as_slice(),
        Reply::QueueEntry(Some((entry, _))) => std::slice::from_ref(entry),
        _ => &[],
    };
    if entries.iter().all(|entry| entry.parameters.is_empty()) {
        return Vec::new();
    }
    crate::legacy::encode(&entries.iter().map(|entry| entry.parameters.to_tagged()).collect::<Vec<_>>())
}

/// Puts the parameters back into the entries of a decoded reply. `None` if the trailer is corrupt.
pub(crate) fn with_trailer(mut reply: Reply, trailer: &[u8]) -> Option<Reply> {
    let entries: &mut [QueueEntry] = match &mut reply {
        _ if trailer.is_empty() => return Some(reply),
        Reply::Queue(entries) => entries,
        Reply::QueueEntry(Some((entry, _))) => std::slice::from_mut(entry),
        _ => return Some(reply),
    };
    let all = crate::legacy::decode::<Vec<Vec<u8>>>(trailer).ok().filter(|all| all.len() == entries.len())?;
    for (entry, tagged) in entries.iter_mut().zip(all) {
        entry.parameters = MailParameters::from_tagged(&tagged).ok()?;
    }
    Some(reply)
}
