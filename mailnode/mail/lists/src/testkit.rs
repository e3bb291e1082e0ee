//! Sample records for unit tests.

use quorumail_store::{
    ListId, ListMember, ListRecord, ListRole, ListSecret, PartitionId, Posting, Subscription,
};

/// Two members and an owner.
pub(crate) fn list() -> ListRecord {
    let member = |address: &str, role| ListMember { address: address.parse().unwrap(), role };
    ListRecord {
        id: ListId(7),
        address: "announce@example.org".parse().unwrap(),
        partition: PartitionId(1),
        members: vec![
            member("alice@example.org", ListRole::Member),
            member("bob@example.org", ListRole::Member),
            member("carol@example.org", ListRole::Owner),
        ],
        posting: Posting::Members,
        subject_prefix: "[announce]".to_owned(),
        reply_to_list: false,
        subscription: Subscription::Confirm,
        max_bytes: 0,
        secret: ListSecret([7; 32]),
        revision: String::new(),
    }
}
