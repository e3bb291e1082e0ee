//! The encoding of the engine's messages in `peer.proto`. Heads are encoded with postcard; commands are separate
//! fields.

use std::sync::Arc;

use bytes::Bytes;
use openraft::raft::AppendError;
use quorumail_proto::peer::Append;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::cluster::layout::{self, GrowthMark, Layout};
use crate::types::{
    AppendRequest, AppendResult, Command, Entry, LogId, Membership, Payload, SnapshotMeta, Vote, VoteRequest,
    log_id, term_of,
};

/// Version of the encodings below.
pub(crate) const FORMAT: u32 = 2;
/// Largest message of the peer service: a command of the largest size with room for its head.
pub const MAX_MESSAGE_BYTES: usize = 96 << 20;
/// Commands below this size are copied out of the message they came in, so that one small command kept in the cache
/// does not keep a whole large message in memory.
const COPY_BELOW: usize = 4 << 10;

#[derive(Debug, thiserror::Error)]
#[error("peer message cannot be decoded: {0}")]
pub(crate) struct WireError(String);

#[derive(Serialize, Deserialize)]
struct AppendHead {
    vote: Vote,
    prev: Option<LogId>,
    commit: Option<LogId>,
    entries: Vec<EntryHead>,
}

#[derive(Serialize, Deserialize)]
struct EntryHead {
    term: u64,
    index: u64,
    carries: Carries,
}

#[derive(Serialize, Deserialize)]
enum Carries {
    Blank,
    Command,
    Membership(Membership),
    Level(u32),
    Growth(GrowthMark),
}

/// A request for a vote or a pre-vote, as all releases encode it. The engine's type names the leader that has asked for
/// a transfer, to protect reads under a lease. We have none of those.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct VoteCall {
    vote: Vote,
    last_log_id: Option<LogId>,
    is_transfer: bool,
}

impl VoteCall {
    pub(crate) fn new(request: &VoteRequest) -> VoteCall {
        let is_transfer = request.leadership_transfer_from.is_some();
        VoteCall { vote: request.vote, last_log_id: request.last_log_id, is_transfer }
    }

    /// The request for a replica whose vote is `own`. A transfer overrides the lease of the leader that it follows.
    pub(crate) fn into_request(self, own: Vote) -> VoteRequest {
        let leadership_transfer_from = self.is_transfer.then_some(own);
        VoteRequest { vote: self.vote, last_log_id: self.last_log_id, leadership_transfer_from }
    }
}

/// Metadata in a snapshot's first chunk.
#[derive(Serialize, Deserialize)]
pub(crate) struct SnapshotHead {
    pub(crate) vote: Vote,
    pub(crate) meta: SnapshotMeta,
    /// The format level in force at the snapshot's position.
    pub(crate) level: u32,
    /// Only for the directory of a cluster that has grown. It follows the other fields.
    #[serde(skip)]
    pub(crate) layout: Option<Arc<Layout>>,
}

impl SnapshotHead {
    pub(crate) fn encode(&self) -> Bytes {
        layout::encode_with(Vec::new(), self, self.layout.as_deref()).into()
    }

    pub(crate) fn decode(format: u32, bytes: &[u8]) -> Result<SnapshotHead, WireError> {
        check_format(format)?;
        let (head, layout): (SnapshotHead, _) =
            layout::decode_with(bytes).map_err(|error| WireError(error.to_string()))?;
        Ok(SnapshotHead { layout, ..head })
    }
}

pub(crate) fn encode(message: &impl Serialize) -> Bytes {
    postcard::to_vec(message).expect("the engine's messages can always be encoded").into()
}

fn check_format(format: u32) -> Result<(), WireError> {
    if format != FORMAT {
        return Err(WireError(format!("format {format}, but this version supports format {FORMAT}")));
    }
    Ok(())
}

pub(crate) fn decode<T: DeserializeOwned>(format: u32, bytes: &[u8]) -> Result<T, WireError> {
    check_format(format)?;
    postcard::from_bytes(bytes).map_err(|error| WireError(error.to_string()))
}

/// Returns the message and the bytes of the commands in it.
pub(crate) fn encode_append(group: u32, request: AppendRequest) -> (Append, usize) {
    let mut commands = Vec::new();
    let mut bytes = 0;
    let entries = request.entries.into_iter().map(|entry| {
        let carries = match entry.payload {
            Payload::Blank => Carries::Blank,
            Payload::Membership(membership) => Carries::Membership(membership),
            Payload::Normal(Command::Level(level)) => Carries::Level(level),
            Payload::Normal(Command::Growth(mark)) => Carries::Growth(mark),
            Payload::Normal(Command::Normal(command)) => {
                bytes += command.len();
                commands.push(command);
                Carries::Command
            }
        };
        EntryHead { term: term_of(&entry.log_id), index: entry.log_id.index, carries }
    });
    let entries = entries.collect();
    let head =
        AppendHead { vote: request.vote, prev: request.prev_log_id, commit: request.leader_commit, entries };
    let head = encode(&head);
    (Append { group, format: FORMAT, head, commands }, bytes)
}

pub(crate) fn decode_append(frame: Append) -> Result<AppendRequest, WireError> {
    let head: AppendHead = decode(frame.format, &frame.head)?;
    let mut commands = frame.commands.into_iter();
    let mut entries = Vec::with_capacity(head.entries.len());
    let mut previous = head.prev;
    for entry in head.entries {
        let id = log_id(entry.term, entry.index);
        // The engine assumes that its peers send consecutive entries, so that is checked here on receipt.
        let follows = previous.map_or(id.index == 0, |previous| {
            previous.index.checked_add(1) == Some(id.index) && term_of(&id) >= term_of(&previous)
        });
        if !follows {
            return Err(WireError(format!("log entry {id} does not follow {previous:?}")));
        }
        previous = Some(id);
        let payload = match entry.carries {
            Carries::Blank => Payload::Blank,
            Carries::Membership(membership) => Payload::Membership(membership),
            Carries::Level(level) => Payload::Normal(Command::Level(level)),
            Carries::Growth(mark) => Payload::Normal(Command::Growth(mark)),
            Carries::Command => {
                let command = commands.next().ok_or_else(|| WireError("a command is missing".into()))?;
                let small = command.len() < COPY_BELOW;
                Payload::Normal(Command::Normal(if small {
                    Bytes::copy_from_slice(&command)
                } else {
                    command
                }))
            }
        };
        entries.push(Entry { log_id: id, payload });
    }
    if commands.next().is_some() {
        return Err(WireError("a command belongs to no entry".into()));
    }
    Ok(AppendRequest { vote: head.vote, prev_log_id: head.prev, entries, leader_commit: head.commit })
}

/// The highest format level that an append request raises the group to, if any.
pub(crate) fn level_in(request: &AppendRequest) -> Option<u32> {
    let level = |entry: &Entry| match entry.payload {
        Payload::Normal(Command::Level(level)) => Some(level),
        _ => None,
    };
    request.entries.iter().filter_map(level).max()
}

/// Why an append was refused, as all releases encode it: without the engine's hint at where two logs diverge.
#[derive(Serialize, Deserialize)]
enum Refusal {
    Conflict(LogId),
    HigherVote(Vote),
}

pub(crate) fn encode_append_result(result: &AppendResult) -> Bytes {
    encode(&result.as_ref().map_err(|error| match error {
        AppendError::Conflict { log_id, .. } => Refusal::Conflict(*log_id),
        AppendError::HigherVote(vote) => Refusal::HigherVote(*vote),
    }))
}

pub(crate) fn decode_append_result(format: u32, bytes: &[u8]) -> Result<AppendResult, WireError> {
    let result: Result<Option<LogId>, Refusal> = decode(format, bytes)?;
    Ok(result.map_err(|refusal| match refusal {
        Refusal::Conflict(log_id) => AppendError::Conflict { log_id, hint: None },
        Refusal::HigherVote(vote) => AppendError::HigherVote(vote),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_vote_request_has_the_bytes_of_earlier_releases() {
        let (vote, leader) = (Vote::new(7, 2), Vote::new_committed(6, 1));
        let request =
            VoteRequest { vote, last_log_id: Some(log_id(6, 90)), leadership_transfer_from: Some(leader) };
        let bytes = [7, 1, 2, 0, 1, 6, 90, 1];
        assert_eq!(encode(&VoteCall::new(&request)), &bytes[..]);
        assert_eq!(decode::<VoteCall>(FORMAT, &bytes).unwrap().into_request(leader), request);
    }

    proptest::proptest! {
        #[test]
        fn whatever_bytes_a_peer_sends_are_refused_or_understood(
            head in proptest::collection::vec(proptest::num::u8::ANY, 0..200),
            commands in proptest::collection::vec(proptest::collection::vec(proptest::num::u8::ANY, 0..8), 0..4),
        ) {
            let commands = commands.into_iter().map(Bytes::from).collect();
            let _ = decode_append(Append { group: 1, format: FORMAT, head: head.clone().into(), commands });
            let _ = decode_append_result(FORMAT, &head);
            let _ = SnapshotHead::decode(FORMAT, &head);
        }

        #[test]
        fn a_spoilt_append_request_is_refused_or_its_entries_follow_each_other(
            at in proptest::num::usize::ANY, flip in 1u8.., cut in proptest::num::usize::ANY,
        ) {
            let (mut frame, _) = encode_append(4, request(&[b"one", b"two"]));
            let mut head = frame.head.to_vec();
            let len = head.len();
            head[at % len] ^= flip;
            head.truncate(len - cut % 3);
            frame.head = head.into();
            if let Ok(request) = decode_append(frame) {
                let first = request.prev_log_id.map_or(0, |id| id.index + 1);
                for (index, entry) in (first..).zip(request.entries) {
                    proptest::prop_assert_eq!(entry.log_id.index, index);
                }
            }
        }
    }

    #[test]
    fn an_index_that_nothing_can_follow_is_refused() {
        let mut request = request(&[b"one"]);
        request.prev_log_id = Some(log_id(2, u64::MAX));
        assert!(decode_append(encode_append(4, request).0).is_err());
    }

    fn request(commands: &[&'static [u8]]) -> AppendRequest {
        let entry = |(index, command): (usize, &&'static [u8])| Entry {
            log_id: log_id(2, 8 + index as u64),
            payload: Payload::Normal(Command::Normal(Bytes::from_static(command))),
        };
        let mut entries: Vec<Entry> = commands.iter().enumerate().map(entry).collect();
        entries.push(Entry {
            log_id: log_id(3, 8 + entries.len() as u64),
            payload: Payload::Normal(Command::Level(2)),
        });
        entries.push(Entry { log_id: log_id(3, 8 + entries.len() as u64), payload: Payload::Blank });
        AppendRequest {
            vote: Vote::new_committed(3, 1),
            prev_log_id: Some(log_id(2, 7)),
            entries,
            leader_commit: Some(log_id(2, 6)),
        }
    }

    #[test]
    fn an_append_request_comes_out_as_it_went_in() {
        let sent = request(&[b"one", b"", b"three"]);
        let (frame, bytes) = encode_append(4, sent.clone());
        assert_eq!((frame.group, bytes), (4, 8));
        let received = decode_append(frame).unwrap();
        assert_eq!(received.entries, sent.entries);
        assert_eq!(
            (received.vote, received.prev_log_id, received.leader_commit),
            (sent.vote, sent.prev_log_id, sent.leader_commit)
        );
    }

    #[test]
    fn messages_of_the_next_version_are_refused_with_both() {
        let (mut frame, _) = encode_append(0, request(&[b"one"]));
        frame.format += 1;
        let error = decode_append(frame).unwrap_err().to_string();
        let both = [FORMAT + 1, FORMAT].map(|format| format!("format {format}"));
        assert!(both.iter().all(|format| error.contains(format)), "{error}");
        assert!(
            SnapshotHead::decode(FORMAT + 1, &[]).is_err_and(|error| error.to_string().contains(&both[0]))
        );
    }

    #[test]
    fn frames_with_gaps_or_missing_commands_are_refused() {
        let mut gap = request(&[b"one", b"two"]);
        gap.entries.remove(0);
        assert!(decode_append(encode_append(0, gap).0).is_err());
        let (mut frame, _) = encode_append(0, request(&[b"one"]));
        frame.commands.clear();
        assert!(decode_append(frame).is_err());
        let (mut frame, _) = encode_append(0, request(&[b"one"]));
        frame.commands.push(Bytes::from_static(b"stray"));
        assert!(decode_append(frame).is_err());
    }
}
