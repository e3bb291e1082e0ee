//! Whether a user is a member of a mailing list, and in which role. Pure.
//!
//! This decides who may read a list's archive, and in `quorumail-lists` who may post.

use std::collections::HashMap;

use quorumail_message::Address;
use quorumail_store::{ListId, ListRecord, ListRole, Query, Subscriber};

/// What the author of a post is to the list.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Standing {
    /// Nobody, or somebody who is not shown to be who they say.
    Stranger,
    /// One of the members.
    Member(ListRole),
}

/// Asks what is remembered of somebody with these addresses, and perhaps of others.
pub fn about(list: ListId, names: &[Address]) -> Query {
    match names {
        [only] => Query::Subscriber { list, address: only.clone() },
        _ => Query::Subscribers(list),
    }
}

/// Indexes subscribers by [`Address::key`].
pub fn by_key(remembered: &[Subscriber]) -> HashMap<String, &Subscriber> {
    remembered.iter().map(|subscriber| (subscriber.address.key(), subscriber)).collect()
}

/// What somebody with these addresses is to the list, with what is remembered of them: the most that one of them is.
pub fn standing(list: &ListRecord, names: &[Address], remembered: &[Subscriber]) -> Standing {
    let known = by_key(remembered);
    let of = |name: &Address| standing_of(list, name, known.get(&name.key()).copied());
    names.iter().map(of).max().unwrap_or(Standing::Stranger)
}

fn standing_of(list: &ListRecord, address: &Address, remembered: Option<&Subscriber>) -> Standing {
    let has_left = remembered.is_some_and(|subscriber| subscriber.left.is_some());
    match list.member(address) {
        // Who decides on posts does so whether or not they get them.
        Some(member) if !has_left || member.role != ListRole::Member => Standing::Member(member.role),
        _ if remembered.is_some_and(|subscriber| subscriber.joined.is_some()) => {
            Standing::Member(ListRole::Member)
        }
        _ => Standing::Stranger,
    }
}
