//! Rewrites the log of a group that has lost its majority, while Raft does not run. ADR 66.
//!
//! The log ends with a committed membership whose only voter is this node. The other members are learners, which the
//! coordinator promotes once they have been refilled. This is unsafe unless no other node does the same, and the lost
//! voters can never reach this one again. Every step can be repeated after a crash.

use std::io;

use bytes::Bytes;
use quorumail_journal::{Journal, Record, StreamId};

use crate::machine::{GroupId, NodeId};
use crate::replica::adapter::Applied;
use crate::runtime::offload;
use crate::storage::contents::Contents;
use crate::storage::log_reader::command_at;
use crate::storage::open::RecoveredLog;
use crate::storage::record::{self, Base};
use crate::types::{
    Command, Entry, LogId, Membership, NO_NODE, Payload, StoredMembership, Vote, log_id, term_of,
};

/// The log of one group on the node that is to become its only voter.
pub struct ForcedLog<'a> {
    journal: &'a Journal,
    contents: &'a mut Contents,
    group: GroupId,
    node: NodeId,
    term: u64,
}

impl<'a> ForcedLog<'a> {
    /// `term` must exceed the term of every replica of the group.
    pub fn new(
        journal: &'a Journal,
        recovered: &'a mut RecoveredLog,
        group: GroupId,
        node: NodeId,
        term: u64,
    ) -> ForcedLog<'a> {
        let contents = recovered.groups.entry(group).or_default();
        contents.is_forced = true;
        ForcedLog { journal, contents, group, node, term }
    }

    /// Whether [`ForcedLog::finish`] or [`ForcedLog::start_after`] has succeeded before.
    pub fn is_finished(&self) -> bool {
        self.contents.committed().is_some_and(|committed| term_of(&committed) >= self.term)
    }

    /// Makes the entries from `first` to `last` equal to committed ones that are known from elsewhere. An index without
    /// one of the ascending `commands` is an entry of Raft itself. The log is kept up to its first difference.
    ///
    /// # Errors
    /// If the log ends before `first`, differs in an entry that it knows to be committed, or cannot be read.
    pub async fn extend(&mut self, first: u64, last: u64, commands: Vec<(u64, Bytes)>) -> io::Result<()> {
        if first > self.contents.next() {
            return Err(io::Error::other(format!("the log of group {} ends before {first}", self.group.0)));
        }
        let first = first.max(self.contents.purged().map_or(0, |purged| purged.index + 1));
        let mut commands = commands.into_iter().filter(|(index, _)| *index >= first).collect::<Vec<_>>();
        commands.reverse();
        let mut records = Vec::new();
        for index in first..=last {
            let command = commands.pop_if(|(found, _)| *found == index).map(|(_, command)| command);
            if records.is_empty() && index < self.contents.next() {
                if self.command(index).await? == command {
                    continue;
                }
                records.push(self.truncation_from(index)?);
            }
            let payload = command.map_or(Payload::Blank, |command| Payload::Normal(Command::Normal(command)));
            records.push(record::encode_entry(&Entry { log_id: log_id(self.term, index), payload }));
        }
        self.write(records).await
    }

    /// Appends the new membership, and commits the whole log.
    ///
    /// # Errors
    /// If the log is empty, or the journal is closed.
    pub async fn finish(&mut self, learners: &[NodeId]) -> io::Result<()> {
        if self.contents.last().is_none() {
            return Err(io::Error::other(format!("this node has no log of group {}", self.group.0)));
        }
        let last = log_id(self.term, self.contents.next());
        let entry = Entry { log_id: last, payload: Payload::Membership(self.membership(learners)) };
        let committed = record::encode_committed(&Some(last));
        self.write(vec![record::encode_entry(&entry), record::encode_proven(), committed]).await
    }

    /// The position to store with a state that was loaded up to `index`, before [`ForcedLog::start_after`].
    pub fn position(&self, index: u64, level: u32, learners: &[NodeId]) -> Vec<u8> {
        let last = Some(log_id(self.term, index + 1));
        let membership = StoredMembership::new(last, self.membership(learners));
        Applied { last, membership, level, layout: None }.encode()
    }

    /// Replaces the log by one that continues a loaded state, as a [`Seed`](crate::Seed) does.
    ///
    /// # Errors
    /// If the journal is closed.
    pub async fn start_after(&mut self, index: u64) -> io::Result<()> {
        let last = Some(log_id(self.term, index + 1));
        let base = Base { vote: None, purged: last, committed: last, proven: true, forgotten: false };
        self.write(vec![record::encode_forgotten(), record::encode_base(&base)]).await
    }

    fn membership(&self, learners: &[NodeId]) -> Membership {
        Membership::new_with_defaults(vec![[self.node].into()], learners.to_vec())
    }

    async fn command(&self, index: u64) -> io::Result<Option<Bytes>> {
        let Some((_, position)) = self.contents.entry(index) else { return Ok(None) };
        let journal = self.journal.clone();
        offload(move || command_at(&journal, position)).await.map_err(io::Error::other)?
    }

    fn truncation_from(&self, index: u64) -> io::Result<Vec<Bytes>> {
        if self.contents.committed().is_some_and(|committed| committed.index >= index) {
            let reason = format!("the committed entry {index} of group {} differs", self.group.0);
            return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
        }
        let kept = index.checked_sub(1).and_then(|before| self.contents.entry(before));
        Ok(record::encode_truncate(&kept.map(|(id, _)| id).or(self.contents.purged())))
    }

    async fn write(&mut self, mut records: Vec<Vec<Bytes>>) -> io::Result<()> {
        let known = self.contents.term();
        if known > self.term {
            return Err(io::Error::other(format!("group {} has passed term {}", self.group.0, self.term)));
        }
        if known < self.term {
            records.insert(0, record::encode_vote(&Vote::new(self.term, self.node)));
        }
        append(self.journal, self.group, self.contents, records).await
    }
}

impl RecoveredLog {
    /// Durably removes every replica that has a log and is not `kept`. Their states are deleted when Raft starts.
    ///
    /// # Errors
    /// If the journal is closed.
    pub async fn forget_except(&mut self, journal: &Journal, kept: &[GroupId]) -> io::Result<()> {
        for (group, contents) in &mut self.groups {
            if !kept.contains(group) && contents.last().is_some() {
                append(journal, *group, contents, vec![record::encode_forgotten()]).await?;
            }
        }
        Ok(())
    }
}

/// Makes a log that has lost records continue the state machine again, which has applied up to `applied`.
pub(crate) async fn fit_to_state(
    journal: &Journal,
    group: GroupId,
    contents: &mut Contents,
    applied: Option<LogId>,
) -> io::Result<()> {
    let found = applied.and_then(|applied| contents.entry(applied.index)).map(|(id, _)| id);
    let mut records = match applied {
        Some(applied) if found == Some(applied) && !contents.is_whole() => {
            vec![record::encode_purge(&applied)]
        }
        _ if contents.is_whole() && (found == applied || applied <= contents.purged()) => Vec::new(),
        _ => {
            let base = Base { vote: None, purged: applied, committed: applied, ..contents.base() };
            vec![record::encode_forgotten(), record::encode_base(&base)]
        }
    };
    let term = applied.map_or(0, |applied| term_of(&applied));
    if contents.term() < term {
        records.insert(0, record::encode_vote(&Vote::new(term, NO_NODE)));
    }
    append(journal, group, contents, records).await
}

/// Returns once the records are durable and part of `contents`.
async fn append(
    journal: &Journal,
    group: GroupId,
    contents: &mut Contents,
    payloads: Vec<Vec<Bytes>>,
) -> io::Result<()> {
    let heads: Vec<Bytes> = payloads.iter().map(|pieces| pieces[0].clone()).collect();
    let records = payloads.into_iter().map(|payload| Record { stream: StreamId(group.0), payload }).collect();
    let (done, on_disk) = tokio::sync::oneshot::channel();
    let positions = journal.append(records, move || {
        // The receiver is gone if the node is stopping.
        let _ = done.send(());
    });
    on_disk.await.map_err(|_| io::Error::other("the journal is closed"))?;
    for (head, position) in heads.into_iter().zip(positions) {
        contents.replay(position, &head).map_err(io::Error::other)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use quorumail_journal::Options;

    use super::*;

    const GROUP: GroupId = GroupId(1);

    fn commands(texts: &[(u64, &'static str)]) -> Vec<(u64, Bytes)> {
        texts.iter().map(|(index, text)| (*index, Bytes::from_static(text.as_bytes()))).collect()
    }

    /// The term and the command of each entry.
    async fn entries(log: &ForcedLog<'_>) -> String {
        let mut found = Vec::new();
        for index in 0..log.contents.next() {
            let term = term_of(&log.contents.entry(index).unwrap().0);
            let command = log.command(index).await.unwrap().unwrap_or_default();
            found.push(format!("{term}{}", String::from_utf8_lossy(&command)));
        }
        found.join(" ")
    }

    #[tokio::test]
    async fn the_whole_log_is_kept_unless_the_archive_contradicts_it() {
        for (last, archived, expected) in [
            (1, vec![(1, "a")], "1 1a 1b 1c 9"),
            (5, vec![(1, "a"), (2, "b"), (3, "c"), (5, "d")], "1 1a 1b 1c 9 9d 9"),
            (2, vec![(1, "a"), (2, "x")], "1 1a 9x 9"),
            (2, vec![(1, "a")], "1 1a 9 9"),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let (journal, mut recovered) = crate::open_log(Options::new(dir.path())).unwrap();
            let survivor = commands(&[(1, "a"), (2, "b"), (3, "c")]);
            ForcedLog::new(&journal, &mut recovered, GROUP, 0, 1).extend(0, 3, survivor).await.unwrap();

            let mut log = ForcedLog::new(&journal, &mut recovered, GROUP, 0, 9);
            for _ in 0..2 {
                log.extend(1, last, commands(&archived)).await.unwrap();
            }
            assert!(!log.is_finished());
            log.finish(&[1, 2]).await.unwrap();

            assert!(log.is_finished());
            assert_eq!(entries(&log).await, expected);
            let refused = log.extend(1, 1, commands(&[(1, "other")])).await.unwrap_err();
            assert_eq!(refused.kind(), io::ErrorKind::InvalidData);
        }
    }

    #[tokio::test]
    async fn a_log_that_empty_nodes_have_founded_again_is_replaced_or_forgotten() {
        let dir = tempfile::tempdir().unwrap();
        let (journal, mut recovered) = crate::open_log(Options::new(dir.path())).unwrap();
        for group in [GROUP, GroupId(2)] {
            ForcedLog::new(&journal, &mut recovered, group, 0, 1).extend(0, 2, Vec::new()).await.unwrap();
        }

        ForcedLog::new(&journal, &mut recovered, GROUP, 0, 9).start_after(1).await.unwrap();
        recovered.forget_except(&journal, &[GROUP]).await.unwrap();

        let replaced = &recovered.groups[&GROUP];
        assert_eq!((replaced.purged(), replaced.next(), replaced.term()), (Some(log_id(9, 2)), 3, 9));
        assert!(replaced.is_forgotten().is_none() && recovered.groups[&GroupId(2)].is_forgotten().is_some());
    }
}
