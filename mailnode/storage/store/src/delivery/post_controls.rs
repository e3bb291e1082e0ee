//! An administrator's hold on a post that is being expanded.
//!
//! The expansion continues and queues its copies as held, so the post keeps its cursor and no member is served twice.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{
    Applied, ListId, ListPost, PostControl, PostState, QueueClass, QueueEntry, QueueId, Refusal, Store,
    StoreError,
    database::{
        records,
        txn::{Txn, View},
    },
    delivery::lists,
    error::Stop,
    keys,
    query_kind::QueryKind,
};

/// A post whose copies are not all queued yet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ExpandingPost {
    /// The post.
    pub post: ListPost,
    /// Whether its copies are queued as held.
    pub is_held: bool,
}

impl ExpandingPost {
    /// Asks [`Store::query_bytes`] for all of a partition. Other nodes answer it from format level 6 on.
    pub const QUERY: &'static [u8] = &[QueryKind::ExpandingPosts as u8];

    /// Reads the reply to [`ExpandingPost::QUERY`].
    pub fn decode_reply(bytes: &[u8]) -> Option<Vec<Self>> {
        postcard::from_bytes(bytes.strip_prefix(Self::QUERY)?).ok()
    }
}

impl Store {
    pub(crate) fn answer_expanding_posts(&self, group: u32) -> Result<Bytes, StoreError> {
        let (posts, mut found) = (self.expanding_posts(group, usize::MAX)?, Vec::new());
        if let Some(view) = self.view(group)? {
            for post in posts {
                found.push(ExpandingPost { is_held: view.get(&key(&post))?.is_some(), post });
            }
        }
        Ok([ExpandingPost::QUERY, &records::encode(&found)[..]].concat().into())
    }
}

fn key(post: &ListPost) -> Vec<u8> {
    keys::list_post(keys::POST_HOLD, post.list, post.id)
}

/// Applies [`Operation::ControlPost`](crate::Operation::ControlPost).
pub(crate) fn apply(
    txn: &mut Txn<'_>,
    list: ListId,
    id: QueueId,
    control: PostControl,
) -> Result<Applied, Stop> {
    let posted = lists::find(txn, list, id)?
        .filter(|posted| matches!(posted.post.state, PostState::Expanding(_)))
        .ok_or_else(|| Refusal::NotFound(format!("post {id}")))?;
    match control {
        PostControl::Hold => txn.put(key(&posted.post), Vec::new()),
        PostControl::Release => release(txn, &posted.post)?,
        PostControl::Delete => lists::drop_post(txn, posted)?,
    }
    Ok(Applied::Done)
}

/// Removes the post's hold. Writes nothing without one, like the replicas of older versions.
pub(crate) fn release(txn: &mut Txn<'_>, post: &ListPost) -> Result<(), StoreError> {
    if txn.get(&key(post))?.is_some() {
        txn.remove(key(post));
    }
    Ok(())
}

/// The next copies of a post, as they are to be queued.
pub(crate) fn copies(
    txn: &Txn<'_>,
    post: &ListPost,
    mut entries: Vec<QueueEntry>,
) -> Result<Vec<QueueEntry>, StoreError> {
    if txn.get(&key(post))?.is_some() {
        for recipient in entries.iter_mut().flat_map(|entry| &mut entry.recipients) {
            recipient.class = QueueClass::Held;
        }
    }
    Ok(entries)
}
