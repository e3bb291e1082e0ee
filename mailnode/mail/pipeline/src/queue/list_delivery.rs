//! Gives queued mail to lists and groups, and decides what becomes of a copy that they or their members refuse.
//!
//! A DSN to a sender whom nothing has proven would be backscatter. Such a copy is held for an administrator instead.

use std::sync::Arc;

use bytes::Bytes;
use quorumail_access::groups;
use quorumail_authentication as authentication;
use quorumail_delivery::{LocalFailure, Queue as _, Unavailable};
use quorumail_events::{Action, Generated, Handled};
use quorumail_lists::{
    Author, Incoming, LOOP, ListFailure,
    author::logged_in,
    group::{self, GroupCopy},
    nesting::open_to_colleague,
    token::{self, Origin},
};
use quorumail_message::Address;
use quorumail_screening::Assessment;
use quorumail_store::{
    CommandId, Directory, HoldCause, ListPart, ListRecord, MailboxRecord, OriginQuery, PartitionId, Query,
    QueueClass, QueueEntry, QueueId, QueueRecipient, Reply,
};

use super::{DeliveryQueue, unavailable};
use crate::{list_mail, rules};

/// Held recipients of one partition from which on refused copies are discarded. Anybody can send such mail.
const MAX_HELD: u64 = 1000;

/// The message that lists know this one as, if the entry is the one that was accepted together with their posts.
fn accepted_with_lists(entry: &QueueEntry, body: &[u8]) -> Option<Origin> {
    group::accepted_post(body).filter(|_| rules::was_accepted_as(body, entry.id)).map(Origin::of)
}

/// An address that was queued before its domain was renamed.
fn current(directory: &Directory, address: &Address) -> Address {
    directory.domain(address.domain()).map_or_else(|| address.clone(), |own| address.at(&own.domain))
}

fn retry(Unavailable(error): Unavailable) -> LocalFailure {
    LocalFailure::Unavailable(error)
}

fn record(entry: &QueueEntry, to: &Address, action: Action, place: &'static str, reason: String) {
    Handled { id: entry.id.to_string(), action, place, to: vec![to.to_string()], reason }.record();
}

impl DeliveryQueue {
    /// Names a delivery so that the mailbox gets a message once, through any lists and groups and as a recipient
    /// itself. `None` for other mail, and for a catch-all, which stands for many.
    pub(super) fn single_delivery(
        &self,
        entry: &QueueEntry,
        recipient: &QueueRecipient,
        mailbox: &MailboxRecord,
        body: &[u8],
    ) -> Option<CommandId> {
        let copied = GroupCopy::of(entry.id, &recipient.address, body).map(|_| Origin::of(entry.id));
        let Some(origin) = copied.or_else(|| accepted_with_lists(entry, body)) else {
            return self.lists.delivery(entry, recipient, mailbox);
        };
        let owner = self.groups.directory().owner(&recipient.address)?;
        (owner.id == mailbox.id).then(|| origin.delivery(mailbox.id, recipient.attempts))
    }

    /// Gives a list a report, a user's delayed message, a message that it refused at acceptance, or a copy from another
    /// list of which it is a member.
    pub(super) async fn to_list(
        &self,
        (mut list, part): (Arc<ListRecord>, ListPart),
        entry: &QueueEntry,
        recipient: &QueueRecipient,
        body: Bytes,
        command: CommandId,
    ) -> Result<(), LocalFailure> {
        let (directory, address) = (self.groups.directory(), &recipient.address);
        let (reverse_path, is_post) = (entry.reverse_path.as_ref(), part == ListPart::Post);
        let (copy, accepted) = (GroupCopy::of(entry.id, address, &body), accepted_with_lists(entry, &body));
        let origin = copy.as_ref().map(|_| Origin::of(entry.id)).or(accepted);
        let origin = origin.or_else(|| self.lists.origin(entry, address)).filter(|_| is_post);
        let id = origin.map_or(QueueId(command.0), |origin| origin.post(&list));
        let submitter = if is_post {
            self.submitter(entry).await.map_err(retry)?
        } else {
            entry.parameters.submitter.clone()
        };
        let (mut author, is_proven) = match &submitter {
            Some(user) => {
                let lists = std::iter::once(&list.address);
                (list_mail::author(&directory, Some(user), lists, false, &body), false)
            }
            None => self.author_without_login(&list, entry, address, copy, &body),
        };
        // An administrator has released it.
        author.has_passed |= recipient.is_refused_copy();
        open_to_colleague(&directory, &mut list, &author, is_proven);
        let marked =
            self.verdicts.marked_as_spam(&directory, std::iter::once(&list.address), reverse_path, &body);
        let is_outside_spam = marked.is_some() && Assessment::of_message(&body).external;
        let body = marked.unwrap_or(body);
        let incoming = Incoming { id, reverse_path, author, eight_bit: !body.is_ascii(), body };
        let as_group = (is_post && directory.is_group(list.id)).then_some(&list.address);
        let incoming = group::stamped(incoming, as_group, &entry.parameters, is_proven);
        let (status, reason) = match self.lists.take(&list, &part, &incoming).await {
            Ok(()) => {
                let (parent, to) = (Some(entry.id.to_string()), vec![list.address.to_string()]);
                Generated { id: id.to_string(), parent, cause: "list", to }.record();
                return Ok(());
            }
            // It came back to a list that it has been through: all of its members have it.
            Err(ListFailure::Refused(_, LOOP, _)) => return Ok(()),
            Err(ListFailure::Refused(_, status, reason)) => (status, reason),
            Err(ListFailure::Full(text) | ListFailure::Unavailable(text)) => {
                return Err(LocalFailure::Unavailable(text));
            }
        };
        if accepted.is_some() && (is_outside_spam || !entry.parameters.verified_sender) {
            return self.hold_refused(entry, recipient, &reason).await;
        }
        // A DSN about spam would go to a forged sender, and automatic mail has none.
        if is_outside_spam || reverse_path.is_none() {
            record(entry, &list.address, Action::Deleted, "moderation", reason);
            return Ok(());
        }
        Err(LocalFailure::Refused(format!("{status} {reason}")))
    }

    /// The author of mail that no user has submitted to this list, and whether the checks have authenticated From. They
    /// count only for a group's copy: a Sieve script may have edited any other header since.
    fn author_without_login(
        &self,
        list: &ListRecord,
        entry: &QueueEntry,
        member: &Address,
        copy: Option<GroupCopy>,
        body: &[u8],
    ) -> (Author, bool) {
        let directory = self.groups.directory();
        let written = || authentication::author(body).and_then(|author| author.parse::<Address>().ok());
        let outer = match &copy {
            Some(copy) => Some((current(&directory, &copy.stamp.group), copy.passes)),
            None => self
                .outer_list(entry, member)
                .map(|outer| (outer.address.clone(), token::passes(&outer, list))),
        };
        let Some((outer, has_passed)) = outer else {
            return (Author { address: written(), ..Author::default() }, false);
        };
        let previous = directory.previous_domains(outer.domain());
        let as_member =
            previous.iter().chain([outer.domain()]).find_map(|domain| list.member(&outer.at(domain)));
        // Another tenant's list must not borrow the rights of those who write to it.
        if directory.share_namespace(outer.domain(), list.address.domain()) {
            if let Some(GroupCopy { stamp, .. }) = copy {
                return (Author { has_passed, ..stamp.author(body) }, stamp.is_author_proven);
            }
            if let Some(user) = logged_in(body).filter(|_| has_passed || as_member.is_none()) {
                return (Author { address: Some(user), is_shown: true, is_ours: true, has_passed }, false);
            }
        }
        let address = as_member.map(|member| member.address.clone()).or_else(written);
        (Author { address, is_shown: as_member.is_some(), is_ours: false, has_passed }, false)
    }

    /// The list whose copy for this member an entry is. The return path alone proves nothing: the members of an inner
    /// group see it.
    fn outer_list(&self, entry: &QueueEntry, member: &Address) -> Option<Arc<ListRecord>> {
        let directory = self.groups.directory();
        let path = current(&directory, entry.reverse_path.as_ref()?);
        directory.sending_list(&path, |list| token::is_copy(list, entry.id, member))
    }

    /// Returns a permanent failure as it is, which causes a DSN, unless it is that of a group's copy from an unproven
    /// sender.
    pub(super) async fn undeliverable(
        &self,
        entry: &QueueEntry,
        recipient: &QueueRecipient,
        body: &[u8],
        failure: LocalFailure,
    ) -> Result<(), LocalFailure> {
        let copy =
            GroupCopy::of(entry.id, &recipient.address, body).filter(|_| !entry.parameters.verified_sender);
        match copy {
            None => Err(failure),
            Some(copy) if copy.stamp.is_restricted() => {
                record(entry, &recipient.address, Action::Deleted, "queue", failure.to_string());
                Ok(())
            }
            Some(_) => self.hold_refused(entry, recipient, &failure.to_string()).await,
        }
    }

    /// Holds the recipient. The attempt then has an unknown outcome, which leaves a hold as it is.
    async fn hold_refused(
        &self,
        entry: &QueueEntry,
        recipient: &QueueRecipient,
        reason: &str,
    ) -> Result<(), LocalFailure> {
        let (partition, held) = self.held_beside(entry.id).await.map_err(retry)?;
        let (to, cause) = (&recipient.address, HoldCause::refused_copy(reason));
        if held >= MAX_HELD {
            tracing::warn!(queue_id = %entry.id, %to, "the held queue is full; discarding a refused copy");
            record(entry, to, Action::Deleted, "queue", format!("the held queue is full; {cause}"));
            return Ok(());
        }
        let mut held = recipient.clone();
        held.hold([cause.clone()]);
        self.update(partition, groups::random_command(), entry.id, Vec::new(), vec![held])
            .await
            .map_err(retry)?;
        record(entry, to, Action::Held, "queue", cause.to_string());
        Err(LocalFailure::Unavailable("held for an administrator".to_owned()))
    }

    /// The partition of an entry in one of this node's replicas, and how many recipients are held there.
    async fn held_beside(&self, id: QueueId) -> Result<(PartitionId, u64), Unavailable> {
        let (store, mut partitions) = (self.groups.store.clone(), self.groups.partitions());
        let read = self.readers.run(move || {
            let query = OriginQuery::Entries(vec![id]);
            let group = partitions
                .find(|group| store.query_origins(group.0, &query).is_ok_and(|found| !found.is_empty()))?;
            let Reply::QueueCounts(counts) = store.query(group.0, &Query::QueueCounts) else { return None };
            let held = counts
                .iter()
                .find(|(class, ..)| *class == QueueClass::Held)
                .map_or(0, |(_, count, _)| *count);
            Some((PartitionId(group.0), held))
        });
        read.await.map_err(unavailable)?.ok_or_else(|| unavailable("the entry is no longer on this node"))
    }
}
