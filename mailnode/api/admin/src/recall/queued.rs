//! Releases the outgoing mail that a recall's block has held, when the recall is undone.

use bytes::Bytes;
use futures::future::join_all;
use quorumail_access::groups;
use quorumail_consensus::GroupId;
use quorumail_proto::{
    admin::{MailCopy, MailSelection, SweepMailRequest, SweepMailResponse},
    message,
};
use quorumail_store::{HoldCause, Indicators, Op, Query, QueueClass, QueueEntry, Reply, meets_criteria};
use tonic::Status;

use super::{RecallService, criteria, period};
use crate::{TIMEOUT, failed, unreadable};

/// Held queue entries of one partition that an undo checks; the most that the store lists.
const MAX_HELD: u32 = 10_000;

impl RecallService {
    /// Whether one of the request's other recalls matches a queued message. Other desks' blocks hold it again.
    async fn is_retained(
        &self,
        group: GroupId,
        entry: &QueueEntry,
        request: &SweepMailRequest,
    ) -> Result<bool, Status> {
        let others: Vec<&MailSelection> =
            request.others.values().filter(|other| period(other).contains(&entry.arrived)).collect();
        if others.is_empty() {
            return Ok(false);
        }
        let query = Query::QueueEntry(entry.id);
        let Reply::QueueEntry(Some((_, body))) =
            self.groups.query(group, &query, TIMEOUT).await.map_err(unreadable)?
        else {
            return Ok(false);
        };
        let message = Indicators::of(&body);
        Ok(others.iter().any(|other| meets_criteria(&criteria(other), &message)))
    }

    /// Releases the outgoing mail that a recall's block has held in a partition. Returns the numbers of the released
    /// entries, and of those that another recall matches.
    async fn release_queued(
        &self,
        group: GroupId,
        request: &SweepMailRequest,
    ) -> Result<(u32, usize), Status> {
        let query = Query::QueueList { class: Some(QueueClass::Held), limit: MAX_HELD };
        let Reply::Queue(entries) = self.groups.query(group, &query, TIMEOUT).await.map_err(unreadable)?
        else {
            return Err(Status::internal("the partition returned an unexpected response"));
        };
        let recall = HoldCause::Recall(request.recall.clone());
        let (is_partial, mut released, mut retained) = (entries.len() >= MAX_HELD as usize, 0, 0);
        for mut entry in entries {
            let mut changed = std::mem::take(&mut entry.recipients);
            changed.retain_mut(|to| {
                let others = to.wait_reason().without(&recall).filter(|_| to.class == QueueClass::Held);
                let Some(others) = others else { return false };
                to.set_wait_reason(&others);
                if others.is_empty() {
                    to.class = QueueClass::Remote;
                }
                true
            });
            if changed.is_empty() {
                continue;
            }
            if self.is_retained(group, &entry, request).await? {
                retained += 1;
            } else {
                let is_released = changed.iter().any(|to| to.class == QueueClass::Remote);
                let op = Op::UpdateQueue { id: entry.id, done: Vec::new(), changed };
                self.groups
                    .propose(group, groups::random_command(), op, Bytes::new(), TIMEOUT)
                    .await
                    .map_err(failed)?;
                released += u32::from(is_released);
            }
        }
        if is_partial {
            Err(Status::resource_exhausted("it holds too many messages to check"))
        } else {
            Ok((released, retained))
        }
    }

    /// Ends a pass of an undo.
    pub(super) async fn release_all_queued(
        &self,
        request: &SweepMailRequest,
        response: &mut SweepMailResponse,
    ) {
        let releases: Vec<_> =
            self.groups.partitions().map(|group| self.release_queued(group, request)).collect();
        for result in join_all(releases).await {
            match result {
                Ok((released, retained)) => {
                    response.moves += released;
                    let copy = message!(MailCopy { place: "queue".to_owned() });
                    response.copies.extend(std::iter::repeat_n(copy, retained));
                }
                Err(status) => {
                    drop(response.unreached.insert("the queue".to_owned(), status.message().to_owned()))
                }
            }
        }
    }
}
