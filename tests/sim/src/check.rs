//! What must hold at every step, over all nodes together.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use quorumail_consensus::{GroupId, NodeId};
use quorumail_store::{CommandId, MailboxId, Operation, PartitionId, Proposal, decode_outcome};

use crate::placement::Placement;
use crate::trace::Trace;

/// Compares what the nodes do with each other and with what clients sent.
#[derive(Clone)]
pub(crate) struct Checker {
    trace: Arc<Trace>,
    inner: Arc<Mutex<Inner>>,
}

#[derive(Default)]
struct Inner {
    /// By group and log index: hashes of the command and of its outcome.
    applied: BTreeMap<(GroupId, u64), (u64, u64)>,
    /// By group and term.
    leaders: BTreeMap<(GroupId, u64), NodeId>,
    sent: BTreeSet<CommandId>,
    placement: Placement,
    archive: Vec<(GroupId, u64, Bytes)>,
    /// Whether the history may fork, so that an index or a term may be used twice.
    may_fork: bool,
}

fn hash_of(bytes: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    bytes.hash(&mut hasher);
    hasher.finish()
}

impl Checker {
    pub(crate) fn new(trace: Arc<Trace>) -> Checker {
        Checker { trace, inner: Arc::default() }
    }

    /// Leaves the comparison of the nodes to the end of the run.
    pub(crate) fn allow_fork(&self) {
        self.inner.lock().may_fork = true;
    }

    pub(crate) fn may_fork(&self) -> bool {
        self.inner.lock().may_fork
    }

    /// A client is about to propose a command for the first time.
    pub(crate) fn sent(&self, id: CommandId) {
        self.inner.lock().sent.insert(id);
    }

    /// A client is about to use a mailbox that may move.
    pub(crate) fn place(&self, mailbox: MailboxId, partition: PartitionId) {
        self.inner.lock().placement.add(mailbox, partition);
    }

    /// Those mailboxes, each with the partition that the directory's log has assigned it to.
    pub(crate) fn placement(&self) -> Vec<(MailboxId, PartitionId)> {
        self.inner.lock().placement.all()
    }

    /// A node has applied a command: every node applies the same at the same index, with the same outcome, after a
    /// crash as well, and nothing that nobody sent.
    pub(crate) fn applied(&self, node: NodeId, group: GroupId, index: u64, command: &Bytes, outcome: &Bytes) {
        let hashes = (hash_of(command), hash_of(outcome));
        self.trace.mark((node, group.0, index, hashes));
        let mut inner = self.inner.lock();
        let is_first = !inner.applied.contains_key(&(group, index));
        let known = *inner.applied.entry((group, index)).or_insert(hashes);
        if is_first {
            inner.archive.push((group, index, command.clone()));
        }
        let command = Proposal::decode(command);
        let was_sent = command.as_ref().is_ok_and(|command| inner.sent.contains(&command.id));
        let placed = match (command, decode_outcome(outcome)) {
            (Ok(Proposal { operation: Operation::Base(op), .. }), Ok(outcome)) if is_first => {
                inner.placement.applied(group, &op, &outcome)
            }
            _ => Ok(()),
        };
        drop(inner);
        if known.0 != hashes.0 {
            self.wrong(format!("node {node} applies another command at {index} of group {}", group.0));
        } else if known.1 != hashes.1 {
            self.wrong(format!("node {node} has another outcome at {index} of group {}", group.0));
        } else if !was_sent {
            self.wrong(format!("node {node} applies at {index} of group {} what nobody sent", group.0));
        } else if let Err(reason) = placed {
            self.wrong(reason);
        }
    }

    /// All commands with their groups and log indexes, in the order of cause and effect.
    pub(crate) fn archive(&self) -> Vec<(GroupId, u64, Bytes)> {
        self.inner.lock().archive.clone()
    }

    /// A node believes that another one, or itself, leads a group in a term.
    pub(crate) fn leads(&self, group: GroupId, term: u64, leader: NodeId) {
        let known = *self.inner.lock().leaders.entry((group, term)).or_insert(leader);
        if known != leader {
            self.wrong(format!("nodes {known} and {leader} both lead group {} in term {term}", group.0));
        }
    }

    /// Terms in which a group had a leader.
    pub(crate) fn terms_led(&self) -> usize {
        self.inner.lock().leaders.len()
    }

    fn wrong(&self, what: String) {
        if !self.may_fork() {
            self.trace.violation(what);
        }
    }
}
