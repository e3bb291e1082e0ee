//! Restores the runtime state of mailing lists: subscriptions made or ended by mail, bounces, and pending posts. Posts
//! are restored as held for moderation, so that a restore never resends old mail without approval.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use quorumail_client::admin::{AdminClient, AdminError};
use quorumail_proto::admin::{
    HeldPost, RememberedAddress, RestoreListMembersRequest, RestoreListPostRequest,
};
use quorumail_store::{Directory, ListId, ListPost, ListRecord, PostState, Store, Subscriber};

use super::{RestoreError, RestoreRequest, Tally, cut::Cut, queue, retry::with_retries};

/// Addresses in one call.
const ADDRESSES: usize = 1000;
/// The hold reason of a post that was being distributed.
const WAS_SENT: &str = "it was on its way to the members when it was backed up, and some may have it";

/// Restores the members and pending posts of these lists. `store` has only partitions, so the directory comes apart.
pub(super) async fn restore(
    client: &AdminClient,
    (directory, store): (&Directory, &Store),
    lists: &[Arc<ListRecord>],
    request: &RestoreRequest,
    tally: &Tally<'_>,
) -> Result<(), RestoreError> {
    // Subscribers would receive mail from a locked list.
    for list in lists.iter().filter(|_| !request.locked) {
        super::list_entries::restore(client, (directory, store), None, list, tally).await?;
        restore_members(client, (directory, store), list, tally).await?;
        super::list_digests::restore(client, (directory, store), None, list, &Cut::default(), tally).await?;
    }
    restore_all_posts(client, store, lists, &Cut::default(), request.verify, tally).await
}

/// Restores the posts to these lists that arrived after the cut.
pub(super) async fn restore_all_posts(
    client: &AdminClient,
    store: &Store,
    lists: &[Arc<ListRecord>],
    cut: &Cut,
    verify: bool,
    tally: &Tally<'_>,
) -> Result<(), RestoreError> {
    let by_id: HashMap<ListId, &ListRecord> = lists.iter().map(|list| (list.id, &**list)).collect();
    let homes: BTreeSet<u32> = lists.iter().map(|list| list.partition.0).collect();
    for group in homes {
        restore_posts(client, store, group, &by_id, cut, verify, tally).await?;
    }
    Ok(())
}

async fn restore_members(
    client: &AdminClient,
    (directory, store): (&Directory, &Store),
    list: &ListRecord,
    tally: &Tally<'_>,
) -> Result<(), RestoreError> {
    let (reads, group, id) = (store.clone(), list.partition.0, list.id);
    let found = tokio::task::spawn_blocking(move || {
        reads.export(group).and_then(|export| export.map_or(Ok(Vec::new()), |export| export.subscribers(id)))
    });
    let found = found.await.expect("a read does not panic")?;
    send_members(client, list, &directory.current_subscribers(list, found), tally).await
}

/// Adds the addresses that the list has no record of.
pub(super) async fn send_members(
    client: &AdminClient,
    list: &ListRecord,
    members: &[Subscriber],
    tally: &Tally<'_>,
) -> Result<(), RestoreError> {
    for some in members.chunks(ADDRESSES) {
        let request = RestoreListMembersRequest {
            list: list.address.to_string(),
            addresses: some.iter().map(remembered).collect(),
        };
        match with_retries(&request.list, || client.restore_list_members(request.clone())).await {
            Ok(restored) => tally.add(|sum| sum.remembered += u64::from(restored)),
            Err(AdminError::Refused { message, .. }) => {
                tally.problem(format!("members of mailing list {}: {message}", list.address));
                return Ok(());
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

async fn restore_posts(
    client: &AdminClient,
    store: &Store,
    group: u32,
    lists: &HashMap<ListId, &ListRecord>,
    cut: &Cut,
    verify: bool,
    tally: &Tally<'_>,
) -> Result<(), RestoreError> {
    let mut posts = queue::read(store, group, cut, |export, found| {
        export.posts(&mut |(post, body)| Ok(found(post, body)))
    });
    while let Some(read) = posts.recv().await {
        let (mut post, body): (ListPost, _) = read?;
        if cut.at.is_some() && matches!(post.state, PostState::Expanding(_)) {
            post.state = PostState::Held(ListPost::FAILOVER_HOLD.to_owned());
        }
        // Its list was deleted, or is out of scope.
        let Some(list) = lists.get(&post.list) else { continue };
        let name = format!("message {} to mailing list {}", post.id, list.address);
        let body = match body {
            Ok(body) => body,
            Err(reason) => {
                tally.problem(format!("{name}: {reason}"));
                continue;
            }
        };
        let (id, post) = (post.id.to_string(), to_wire(list, post));
        match with_retries(&name, || client.restore_list_post(post.clone(), &body)).await {
            Ok(added) => {
                tally.add(|restored| restored.posts += u64::from(added));
                if verify && added && !is_there(client, list, &id, &body).await? {
                    tally.problem(format!(
                        "{name}: verification failed: it is missing or differs from the backup"
                    ));
                }
            }
            Err(AdminError::Refused { message, .. }) => tally.problem(format!("{name}: {message}")),
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// Whether a restored post is held, with the same content.
async fn is_there(
    client: &AdminClient,
    list: &ListRecord,
    id: &str,
    body: &[u8],
) -> Result<bool, AdminError> {
    match client.held_post(&list.address.to_string(), id).await {
        Ok(found) => Ok(found.body == body),
        Err(AdminError::Refused { .. }) => Ok(false),
        Err(error) => Err(error),
    }
}

fn remembered(subscriber: &Subscriber) -> RememberedAddress {
    RememberedAddress {
        address: subscriber.address.to_string(),
        joined: subscriber.joined.is_some(),
        left: subscriber.left.is_some(),
        asked: subscriber.asked.is_some(),
        bounces: subscriber.bounces,
    }
}

pub(super) fn to_wire(list: &ListRecord, post: ListPost) -> RestoreListPostRequest {
    let reason = match post.state {
        PostState::Held(reason) => reason,
        PostState::Expanding(_) => WAS_SENT.to_owned(),
    };
    let held = HeldPost {
        id: post.id.to_string(),
        author: post.author,
        subject: post.subject,
        arrived_at: post.arrived.0,
        size: post.size.into(),
        reason,
    };
    RestoreListPostRequest {
        list: list.address.to_string(),
        post: Some(held),
        body: Vec::new(),
        eight_bit: post.eight_bit,
    }
}

#[cfg(test)]
mod tests {
    use quorumail_store::{ListSecret, PartitionId, Posting, QueueId, Subscription, Timestamp};

    use super::*;

    fn list() -> ListRecord {
        ListRecord {
            id: ListId(7),
            address: "announce@example.org".parse().unwrap(),
            partition: PartitionId(1),
            members: Vec::new(),
            posting: Posting::Members,
            subject_prefix: String::new(),
            reply_to_list: false,
            subscription: Subscription::Open,
            max_bytes: 0,
            secret: ListSecret([7; 32]),
            revision: String::new(),
        }
    }

    #[test]
    fn what_was_on_its_way_waits_and_says_why() {
        let post = |state| ListPost {
            id: QueueId(1),
            list: ListId(7),
            state,
            author: "a@example.org".to_owned(),
            subject: "hello".to_owned(),
            arrived: Timestamp(5),
            size: 9,
            eight_bit: true,
        };
        let reason = |state| to_wire(&list(), post(state)).post.unwrap().reason;
        assert_eq!(reason(PostState::Held("not a member".to_owned())), "not a member");
        assert_eq!(reason(PostState::Expanding(Some("b@example.org".to_owned()))), WAS_SENT);
    }
}
