//! Mailing lists: their addresses, and the posts and subscribers that live in a partition. The list itself is a
//! [`ListRecord`](crate::ListRecord) in the directory.

use serde::{Deserialize, Serialize};

use crate::{Address, BOUNCE_MEMORY_MILLIS, ListId, QueueId, SUSPENDING_BOUNCES, Timestamp};

/// A message to a list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListPost {
    /// Unique over the cluster; queue entries made of it get others.
    pub id: QueueId,
    /// Which list.
    pub list: ListId,
    /// What happens with it.
    pub state: PostState,
    /// Who wrote it, for people; may be empty.
    pub author: String,
    /// For people; at most 200 characters.
    pub subject: String,
    /// When it was accepted.
    pub arrived: Timestamp,
    /// In bytes.
    pub size: u32,
    /// Whether the body needs 8BITMIME (RFC 6152).
    pub eight_bit: bool,
}

impl ListPost {
    /// The reason for holding mail that the cluster's predecessor was sending. It is part of the replicated state.
    pub const FAILOVER_HOLD: &'static str = crate::HoldCause::TAKEOVER_TEXT;

    /// Whether it is discarded if no moderator decides. A post that a failover has held is not: it had been accepted
    /// for distribution, and no moderator was notified.
    pub fn can_expire(&self) -> bool {
        matches!(&self.state, PostState::Held(reason) if reason != Self::FAILOVER_HOLD)
    }
}

/// What happens with a post.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PostState {
    /// It waits for a moderator, for this reason.
    Held(String),
    /// It goes to the members; those up to this [`Address::key`] have it in the queue.
    Expanding(Option<String>),
}

/// What an administrator does with a post that is being expanded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PostControl {
    /// Its remaining copies are queued as held.
    Hold,
    /// They are queued for delivery again.
    Release,
    /// No further copy is queued.
    Delete,
}

/// What is remembered of an address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subscriber {
    /// As it was written first.
    pub address: Address,
    /// It became a member by mail.
    pub joined: Option<Timestamp>,
    /// It left; not a member, whatever the list's record says.
    pub left: Option<Timestamp>,
    /// It asked to become a member, and a moderator has to say yes.
    pub asked: Option<Timestamp>,
    /// Bounces counted, and when the last one came.
    pub bounces: u32,
    /// When the last one came.
    pub bounced: Option<Timestamp>,
    /// It gets nothing because its mail comes back.
    pub suspended: Option<Timestamp>,
}

/// What happened to an address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum SubscriberChange {
    /// It becomes a member; `listed`: the list's record has it already, so only that it left is forgotten.
    Join {
        /// Whether the record names it.
        listed: bool,
    },
    /// It is a member no more; `listed` as in `Join`.
    Leave {
        /// Whether the record names it.
        listed: bool,
    },
    /// It asks to become one.
    Ask,
    /// What it asked is refused.
    Refuse,
    /// Its mail came back for good.
    Bounce,
    /// It is served again, and its bounces are forgotten.
    Resume,
}

impl Subscriber {
    /// Of whom nothing is remembered.
    pub fn new(address: Address) -> Self {
        Self { address, joined: None, left: None, asked: None, bounces: 0, bounced: None, suspended: None }
    }

    /// Whether there is nothing to remember about the address.
    pub fn is_empty(&self) -> bool {
        *self == Self::new(self.address.clone())
    }

    /// Records an event that happened at `at`.
    pub fn change(&mut self, change: SubscriberChange, at: Timestamp) {
        match change {
            SubscriberChange::Join { listed } => {
                if !listed && self.joined.is_none() {
                    self.joined = Some(at);
                }
                (self.left, self.asked) = (None, None);
                self.change(SubscriberChange::Resume, at);
            }
            SubscriberChange::Leave { listed } => {
                self.left = listed.then_some(self.left.unwrap_or(at));
                (self.joined, self.asked) = (None, None);
                self.change(SubscriberChange::Resume, at);
            }
            SubscriberChange::Ask => self.asked = Some(self.asked.unwrap_or(at)),
            SubscriberChange::Refuse => self.asked = None,
            SubscriberChange::Bounce => {
                let recent =
                    self.bounced.is_some_and(|last| at.0.saturating_sub(last.0) <= BOUNCE_MEMORY_MILLIS);
                self.bounces = if recent { self.bounces.saturating_add(1) } else { 1 };
                self.bounced = Some(at);
                if self.bounces >= SUSPENDING_BOUNCES && self.suspended.is_none() {
                    self.suspended = Some(at);
                }
            }
            SubscriberChange::Resume => (self.bounces, self.bounced, self.suspended) = (0, None, None),
        }
    }
}
