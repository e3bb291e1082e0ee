//! Trains the spam filters with the mail that users move into and out of Junk, or release from the quarantine.
//!
//! A client's command only adds to a bounded queue. One stage then finds the moves that concern Junk, and a second one
//! feeds their messages to the filters, so that ordinary moves do not pile up behind a slow filter. Training is best
//! effort: what overflows a queue, fails, or still waits at shutdown is not learned.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use quorumail_access::{
    groups::{Groups, INBOX},
    mailbox::{Copied, CopyObserver},
};
use quorumail_consensus::GroupId;
use quorumail_filter::Filters;
use quorumail_screening::assessment::without_assessment;
use quorumail_store::{FolderId, FolderInfo, MailboxId, Octets, Query, Reply, SpecialUse, Uid};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::metrics::VerdictMetrics;

/// Commands that wait to be classified.
const MAX_MOVES: usize = 256;
/// Messages that are learned from one command, so that one user cannot fill the queue at once.
const MAX_MESSAGES_PER_MOVE: usize = 1000;
/// Messages that wait to be learned.
const MAX_LESSONS: usize = 10_000;
/// Released messages that wait to be learned. Unlike the others, they wait in memory.
const MAX_RELEASES: usize = 16;
/// Largest message that is learned, in octets.
const MAX_MESSAGE: u32 = 2 << 20;
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Where Apple Mail and Outlook put deleted mail if they ignore the special use `\Trash`.
const TRASH_NAMES: [&str; 2] = ["Deleted Messages", "Deleted Items"];

/// Queues the moves of users for training.
pub struct Trainer {
    moves: mpsc::Sender<Move>,
    metrics: VerdictMetrics,
}

struct Move {
    group: GroupId,
    mailbox: MailboxId,
    from: FolderId,
    to: String,
    /// In the target folder.
    uids: Vec<Uid>,
    /// How many more messages were moved.
    omitted: usize,
}

struct Lesson {
    group: GroupId,
    mailbox: MailboxId,
    folder: FolderId,
    uid: Uid,
    is_spam: bool,
}

impl Trainer {
    /// Trains in the background until `stop` is cancelled. `None` if no filter learns.
    pub fn start(
        groups: &Arc<Groups>,
        filters: &Arc<Filters>,
        metrics: VerdictMetrics,
        stop: CancellationToken,
    ) -> Option<Arc<dyn CopyObserver>> {
        if !filters.learns() {
            return None;
        }
        let (groups, filters) = (Arc::clone(groups), Arc::clone(filters));
        let (moves, queued) = mpsc::channel(MAX_MOVES);
        let trainer = Self { moves, metrics: metrics.clone() };
        let work = async move {
            let (lessons, mut waiting) = mpsc::channel(MAX_LESSONS);
            let learn_all = async {
                while let Some(lesson) = waiting.recv().await {
                    metrics.count_training(learn(&groups, &filters, lesson).await, 1);
                }
            };
            tokio::join!(classify(&groups, queued, lessons, &metrics), learn_all);
        };
        tokio::spawn(stop.run_until_cancelled_owned(work));
        Some(Arc::new(trainer))
    }

    /// A queue whose messages are learned as wanted mail until `stop` is cancelled. `None` if no filter learns.
    pub fn for_releases(
        filters: &Arc<Filters>,
        metrics: VerdictMetrics,
        stop: CancellationToken,
    ) -> Option<mpsc::Sender<Bytes>> {
        let filters = filters.learns().then(|| Arc::clone(filters))?;
        let (queue, mut released) = mpsc::channel::<Bytes>(MAX_RELEASES);
        tokio::spawn(stop.run_until_cancelled_owned(async move {
            while let Some(message) = released.recv().await {
                metrics.count_training(train(&filters, false, &message).await, 1);
            }
        }));
        Some(queue)
    }
}

impl CopyObserver for Trainer {
    fn copied(&self, Copied { group, mailbox, from, to, uids }: Copied<'_>) {
        let (count, omitted) = (uids.len(), uids.len().saturating_sub(MAX_MESSAGES_PER_MOVE));
        let uids = uids[omitted..].iter().map(|(_, target)| *target).collect();
        if self.moves.try_send(Move { group, mailbox, from, to: to.to_owned(), uids, omitted }).is_err() {
            self.metrics.count_training("dropped", count);
        }
    }
}

async fn classify(
    groups: &Groups,
    mut moves: mpsc::Receiver<Move>,
    lessons: mpsc::Sender<Lesson>,
    metrics: &VerdictMetrics,
) {
    while let Some(Move { group, mailbox, from, to, uids, omitted }) = moves.recv().await {
        let Ok(Reply::Folders(folders)) = groups.query(group, &Query::Folders(mailbox), READ_TIMEOUT).await
        else {
            metrics.count_training("failed", uids.len());
            continue;
        };
        let Some((folder, is_spam)) = lesson_of(&folders, from, &to) else { continue };
        let lesson = |uid| Lesson { group, mailbox, folder, uid, is_spam };
        let dropped =
            omitted + uids.into_iter().filter(|uid| lessons.try_send(lesson(*uid)).is_err()).count();
        if dropped > 0 {
            metrics.count_training("dropped", dropped);
        }
    }
}

/// The target folder, and whether a move to it means spam; `None` if it means nothing.
fn lesson_of(folders: &[FolderInfo], from: FolderId, to: &str) -> Option<(FolderId, bool)> {
    // RFC 9051 5.1: only INBOX is case-insensitive.
    let is_target = |folder: &&FolderInfo| {
        let to = to.trim_end_matches('/');
        folder.name == to || (folder.name.starts_with(INBOX) && folder.name.eq_ignore_ascii_case(to))
    };
    let (from, to) = (folders.iter().find(|folder| folder.id == from)?, folders.iter().find(is_target)?);
    let is_within = |folder: &FolderInfo, special_use| {
        let mut roots = folders.iter().filter(|root| root.special_use == Some(special_use));
        roots.any(|root| {
            folder.name.strip_prefix(&root.name).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        })
    };
    let is_deletion = is_within(to, SpecialUse::Trash) || TRASH_NAMES.contains(&to.name.as_str());
    match (is_within(from, SpecialUse::Junk), is_within(to, SpecialUse::Junk)) {
        (false, true) => Some((to.id, true)),
        (true, false) if !is_deletion => Some((to.id, false)),
        _ => None,
    }
}

/// Returns the result as a label of the metric.
async fn learn(groups: &Groups, filters: &Filters, lesson: Lesson) -> &'static str {
    let Lesson { group, mailbox, folder, uid, is_spam } = lesson;
    let query = Query::Messages {
        mailbox,
        folder,
        uids: vec![uid],
        octets: Octets::Prefix(MAX_MESSAGE),
        digests: Vec::new(),
        max_bytes: MAX_MESSAGE,
    };
    let Ok(Reply::Messages(mut found)) = groups.query(group, &query, READ_TIMEOUT).await else {
        return "failed";
    };
    let Some(message) = found.pop().flatten().filter(|message| message.meta.size <= MAX_MESSAGE) else {
        return "skipped";
    };
    train(filters, is_spam, &message.octets).await
}

async fn train(filters: &Filters, is_spam: bool, message: &Bytes) -> &'static str {
    match filters.learn(is_spam, without_assessment(message)).await {
        Ok(()) if is_spam => "spam",
        Ok(()) => "ham",
        Err(error) => {
            tracing::warn!(%error, is_spam, "failed to train a spam filter");
            "failed"
        }
    }
}

#[cfg(test)]
mod tests {
    use quorumail_store::{ModSeq, UidValidity};

    use super::*;

    #[test]
    fn moves_into_junk_mean_spam_and_moves_out_of_it_ham_unless_they_delete() {
        let names = ["INBOX", "Spam", "Spam/old", "Spamalot", "Bin", "Bin/old", "Deleted Items"];
        let id = |name: &str| FolderId(names.iter().position(|known| *known == name).unwrap() as u64);
        let folders = names.map(|name| FolderInfo {
            id: id(name),
            name: name.to_owned(),
            special_use: (name == "Spam")
                .then_some(SpecialUse::Junk)
                .or((name == "Bin").then_some(SpecialUse::Trash)),
            subscribed: true,
            uid_validity: UidValidity(1),
            uid_next: Uid(1),
            highest_mod_seq: ModSeq(1),
            messages: 0,
            unseen: 0,
            bytes: 0,
        });
        let lesson = |from, to| lesson_of(&folders, id(from), to);
        assert_eq!(lesson("INBOX", "Spam"), Some((id("Spam"), true)));
        assert_eq!(lesson("Spam", "inbox"), Some((id("INBOX"), false)));
        assert_eq!(lesson("Spam", "Spamalot"), Some((id("Spamalot"), false)));
        for to in ["Spam", "Spam/old", "Bin", "Bin/old", "Deleted Items", "gone"] {
            assert_eq!(lesson("Spam", to), None, "{to}");
        }
        assert_eq!(lesson("INBOX", "Bin"), None);
    }
}
