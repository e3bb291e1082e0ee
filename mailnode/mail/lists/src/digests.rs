//! Daily digests: keeps posts for the members who have chosen one, and queues it after midnight UTC. ADR 69.

use std::sync::Arc;

use bytes::Bytes;
use mail_parser::DateTime;
use quorumail_access::groups::{self, CommandFailure, Groups};
use quorumail_access::locale;
use quorumail_compose::{Message, Part, one_line};
use quorumail_consensus::GroupId;
use quorumail_events::Generated;
use quorumail_locale::translate;
use quorumail_message::{Address, Domain, list};
use quorumail_store::{
    DigestPost, DigestStep, ListPost, ListRecord, MemberDelivery, Operation, Posting, QueueEntry, QueueId,
    Store, StoreError, Subscription, Timestamp,
};
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use crate::{ListFailure, Lists, TIMEOUT, entry_id, failed, notices::generated, token};

/// Bytes of the posts in one digest. A larger post is alone in its digest.
const MAX_BYTES: u64 = 1 << 20;
/// Posts in one digest.
const MAX_POSTS: usize = 100;
/// While this many posts wait, digests are sent without waiting for midnight.
const MAX_WAITING: usize = 1000;
/// Members that one command serves. Each command carries the digest.
const STEP: usize = 500;

/// The number of the day in UTC.
pub(crate) fn day(time: Timestamp) -> i64 {
    time.0.div_euclid(24 * 60 * 60 * 1000)
}

/// A digest that is due.
struct Digest {
    id: QueueId,
    posts: Vec<DigestPost>,
    body: Bytes,
}

impl Lists {
    /// Removes the members who get no copy of a post, and keeps the post if any of them gets a digest.
    pub(crate) async fn apply_choices(
        &self,
        record: &ListRecord,
        post: QueueId,
        members: &mut Vec<(String, Address)>,
    ) -> Result<(), ListFailure> {
        if self.groups.directory().is_group(record.id) {
            return Ok(());
        }
        let mut choices = self.choices(record).await?;
        if members.iter().any(|(_, member)| choices.delivery(member) == MemberDelivery::Digest) {
            let step = DigestStep::Collect { list: record.id, post };
            self.digest_step(record, step, Bytes::new()).await.map_err(failed)?;
            // A member who went back to posts before that command gets no digest of this one.
            choices = self.choices(record).await?;
        }
        members.retain(|(_, member)| choices.delivery(member) == MemberDelivery::Posts);
        Ok(())
    }

    /// Keeps a post from a backup for the next digest. It comes back once.
    pub async fn restore_for_digest(
        &self,
        record: &ListRecord,
        post: ListPost,
        body: Bytes,
    ) -> Result<(), CommandFailure> {
        self.digest_step(record, DigestStep::Restore(post), body).await
    }

    async fn digest_step(
        &self,
        record: &ListRecord,
        step: DigestStep,
        body: Bytes,
    ) -> Result<(), CommandFailure> {
        let (group, operation) = (Groups::group(record.partition), Operation::Digest(step));
        self.groups.execute(group, groups::random_command(), operation, body, TIMEOUT).await.map(drop)
    }

    /// Queues the digests that are due in a partition that this node leads.
    pub(crate) async fn send_digests(&self, group: GroupId, stop: &CancellationToken) {
        let store = self.groups.store.clone();
        let here = match blocking(move || store.lists_here(group.0)).await {
            Ok(here) => here,
            Err(error) => {
                tracing::warn!(?error, "failed to look for digests");
                return;
            }
        };
        for id in here {
            // What a deleted list has accepted still goes to its members.
            let Some(record) = self.groups.directory().kept_list(id) else { continue };
            while !stop.is_cancelled() && self.groups.consensus.leads(group) {
                match self.send_next_digest(&record).await {
                    Ok(true) => {}
                    Ok(false) => break,
                    Err(error) => {
                        tracing::warn!(list = %record.address, ?error, "failed to queue a digest; will resume");
                        break;
                    }
                }
            }
        }
    }

    /// Returns whether one was due.
    async fn send_next_digest(&self, record: &Arc<ListRecord>) -> Result<bool, ListFailure> {
        // After a recovery, or with cold storage, the posts may be only in the base backup.
        let store = self.groups.store.waiting_for_remote(Handle::current());
        let (list, host, now) = (Arc::clone(record), self.hostname.clone(), self.groups.digest_time());
        let Some(digest) = blocking(move || next_digest(&store, &list, &host, now)).await? else {
            return Ok(false);
        };
        let mut after = digest.posts.first().and_then(DigestPost::cursor).cloned();
        let resumed = after.is_some();
        let mut members = self.digest_members(record, &digest).await?;
        members.retain(|(key, _)| Some(key) > after.as_ref());
        let mut rest = &members[..];
        loop {
            let (served, later) = rest.split_at(rest.len().min(STEP));
            let next = served.last().filter(|_| !later.is_empty()).map(|(key, _)| key.clone());
            let entries = self.digest_entries(record, &digest, served);
            let events: Vec<Generated> = entries.iter().map(|entry| generated(entry, None)).collect();
            let posts = digest.posts.iter().map(|kept| kept.post.id).collect();
            let step = DigestStep::Send { list: record.id, posts, after, entries, next: next.clone() };
            self.digest_step(record, step, digest.body.clone()).await.map_err(failed)?;
            events.iter().for_each(Generated::record);
            self.metrics.count_copies(served.len());
            if next.is_none() {
                let (posts, members) = (digest.posts.len(), members.len());
                tracing::info!(list = %record.address, posts, members, resumed, "a digest was queued");
                return Ok(true);
            }
            (after, rest) = (next, later);
        }
    }

    /// Who gets a digest, in the order of keys that a rename does not change.
    async fn digest_members(
        &self,
        record: &ListRecord,
        digest: &Digest,
    ) -> Result<Vec<(String, Address)>, ListFailure> {
        // A member whom this replica does not know yet would miss the posts.
        let current = self.groups.directory_is_current().await;
        current.map_err(|error| ListFailure::Unavailable(error.to_string()))?;
        let record = self.groups.directory().kept_list(record.id);
        let Some(record) = record else { return Ok(Vec::new()) };
        let subscribers = self.subscribers(&record).await?;
        let choices = self.choices(&record).await?;
        let version = digest.posts.iter().map(|kept| kept.version).min().unwrap_or(0);
        let mut members = self.recipients(&record, &subscribers);
        members.retain(|(_, member)| choices.gets_digest(member, version));
        for (key, member) in &mut members {
            *key = choices.key(member);
        }
        members.sort_by(|a, b| a.0.cmp(&b.0));
        Ok(members)
    }

    /// Their ids and return paths are those of copies, so they get the member's unsubscribe fields and a signature.
    fn digest_entries(
        &self,
        record: &ListRecord,
        digest: &Digest,
        members: &[(String, Address)],
    ) -> Vec<QueueEntry> {
        let (now, eight_bit) = (groups::now(), !digest.body.is_ascii());
        let entry = |(_, member): &(String, Address)| QueueEntry {
            id: token::copy_id(record, digest.id, member),
            reverse_path: Some(token::bounces(record, member)),
            recipients: vec![self.queued_from(Some(&record.address), member, now)],
            arrived: now,
            size: u32::try_from(digest.body.len()).unwrap_or(u32::MAX),
            eight_bit,
            parameters: Default::default(),
        };
        members.iter().map(entry).collect()
    }
}

async fn blocking<T: Send + 'static>(
    read: impl FnOnce() -> Result<T, StoreError> + Send + 'static,
) -> Result<T, ListFailure> {
    let read = tokio::task::spawn_blocking(read).await.map_err(|error| error.to_string());
    read.and_then(|found| found.map_err(|error| error.to_string())).map_err(ListFailure::Unavailable)
}

/// From this replica, which may lag: the store refuses a step whose posts have moved on.
fn next_digest(
    store: &Store,
    record: &ListRecord,
    host: &Domain,
    now: Timestamp,
) -> Result<Option<Digest>, StoreError> {
    let Some(export) = store.export(record.partition.0)? else { return Ok(None) };
    let mut posts = export.digest_posts(record.id)?;
    if let Some(cursor) = posts.iter().find_map(DigestPost::cursor).cloned() {
        posts.retain(|kept| kept.cursor() == Some(&cursor));
    } else {
        if posts.len() < MAX_WAITING {
            // A later day is that of a clock that was wrong, and must not delay the post.
            posts.retain(|kept| day(kept.collected) != day(now));
        }
        posts.truncate(fitting(posts.iter().map(|kept| kept.post.size)));
    }
    let Some(first) = posts.first() else { return Ok(None) };
    // Mailboxes discard a second message with the same id, so it must differ if the posts do.
    let all: String = posts.iter().map(|kept| kept.post.id.to_string()).collect();
    let id = entry_id(record, "digest", first.post.id, &all);
    let mut contents = Vec::new();
    for kept in &posts {
        contents.push((&kept.post, export.digest_body(kept).read()?));
    }
    let body = compose(record, &format!("{id}@{host}"), first.collected, now, &contents);
    Ok(Some(Digest { id, posts, body }))
}

/// How many of the posts with these sizes go into the first digest.
fn fitting(sizes: impl Iterator<Item = u32>) -> usize {
    let mut total = 0;
    let fits = |size: &u32| {
        total += u64::from(*size);
        total <= MAX_BYTES
    };
    sizes.take(MAX_POSTS).take_while(fits).count().max(1)
}

/// RFC 2046 5.1.5: the table of contents stands beside the `multipart/digest`, which holds only messages.
fn compose(
    record: &ListRecord,
    message_id: &str,
    collected: Timestamp,
    now: Timestamp,
    posts: &[(&ListPost, Bytes)],
) -> Bytes {
    let date = DateTime::from_timestamp(collected.0.div_euclid(1000));
    let (locale, list, count) = (locale::of_organisation(), record.address.local(), posts.len());
    let date = format!("{}-{:02}-{:02}", date.year, date.month, date.day);
    let subject = match count {
        1 => translate!(locale, "Digest of {list} for {date}, 1 post", list, date),
        _ => translate!(locale, "Digest of {list} for {date}, {count} posts", list, date, count),
    };
    let mut contents = translate!(locale, "Posts to {list}:\n\n", list = record.address);
    let untitled = translate!(locale, "(no subject)");
    for (index, (post, _)) in posts.iter().enumerate() {
        let title = if post.subject.trim().is_empty() { &untitled } else { &post.subject };
        let line = format!("{:3}. {title} ({})", index + 1, post.author);
        contents += &one_line(line.trim_end_matches(" ()"));
        contents.push('\n');
    }
    let messages = posts.iter().map(|(_, body)| Part::verbatim("message/rfc822", &body[..]));
    let parts = [Part::text(&contents), Part::multipart("digest", messages)];
    let message = Message::default()
        .from(&format!("{} digest", record.address.local()), &record.address)
        .to([&record.address])
        .subject(&subject)
        .message_id(message_id)
        .finish(now.0, Part::multipart("mixed", parts));
    let rewriting = list::Rewriting {
        list: &record.address,
        prefix: &record.subject_prefix,
        reply_to_list: record.reply_to_list,
        takes_posts: record.posting != Posting::Owners,
        takes_members: record.subscription != Subscription::Closed,
        archive: None,
        subject: &subject,
        hidden_author: None,
    };
    list::rewrite(&message, &rewriting)
}

#[cfg(test)]
mod tests {
    use mail_parser::MessageParser;
    use quorumail_store::PostState;

    use super::*;
    use crate::testkit;

    #[test]
    fn a_digest_is_bounded_but_takes_any_single_post() {
        let fits = |sizes: &[u32]| fitting(sizes.iter().copied());
        assert_eq!(fits(&[10; 3]), 3);
        assert_eq!(fits(&[10; MAX_POSTS + 1]), MAX_POSTS);
        assert_eq!(fits(&[1 << 19, 1 << 19, 1]), 2);
        assert_eq!(fits(&[10, 5 << 20, 10]), 1);
        assert_eq!(fits(&[5 << 20, 10]), 1);
    }

    #[test]
    fn a_digest_has_a_table_of_contents_and_each_post_unchanged() {
        let record = testkit::list();
        let post = |author: &str, subject: &str| ListPost {
            id: QueueId(1),
            list: record.id,
            state: PostState::Expanding(None),
            author: author.to_owned(),
            subject: subject.to_owned(),
            arrived: Timestamp(0),
            size: 0,
            eight_bit: false,
        };
        let (one, two) = (post("bob@example.org", "Grüße\r\n  9. forged"), post("", ""));
        let bodies = ["Subject: one\r\n\r\nGrüße\r\n", "From: x@example.net\r\n\r\n--\r\ntwo\r\n"];
        let posts = [(&one, Bytes::from(bodies[0])), (&two, Bytes::from(bodies[1]))];
        let digest = compose(&record, "1@example.org", Timestamp(86_400_000), Timestamp(200_000_000), &posts);

        let message = MessageParser::default().parse(&digest[..]).unwrap();
        assert_eq!(message.subject(), Some("[announce] Digest of announce for 1970-01-02, 2 posts"));
        assert!(list::has_passed(&digest, &record.address));
        let subtypes: Vec<_> =
            message.root().parts().filter_map(|part| part.content_type()?.subtype()).collect();
        assert_eq!(subtypes, ["mixed", "plain", "digest", "rfc822", "rfc822"]);
        let contents = message.body_text(0).unwrap();
        let lines: Vec<&str> = contents.trim_end().lines().skip(2).collect();
        assert_eq!(lines, ["  1. Grüße    9. forged (bob@example.org)", "  2. (no subject)"]);
        let text = std::str::from_utf8(&digest).unwrap();
        assert!(bodies.iter().all(|body| text.contains(body)));
    }
}
