//! Mailbox objects (RFC 8621 2), which are the folders of an account: `Mailbox/get` and `Mailbox/changes`.

pub(crate) mod query;
pub(crate) mod set;
mod snapshot;
mod tree;

use std::collections::{HashMap, HashSet};

use quorumail_access::{emails::Counts, mailbox::Rights};
use serde_json::{Value, json};

pub(crate) use self::tree::{Preferences, Tree};
use self::{snapshot::Change, tree::Node};
use crate::{
    args::{Args, Changes, ChangesArgs, GetArgs, MethodResult},
    call::Call,
    error::MethodError,
};

/// Bytes of a Mailbox's name: the store's limit for one level.
pub(crate) const MAX_NAME_BYTES: usize = 255;

const COUNTS: [&str; 4] = ["totalEmails", "unreadEmails", "totalThreads", "unreadThreads"];
const PROPERTIES: [&str; 11] = [
    "id",
    "name",
    "parentId",
    "role",
    "sortOrder",
    "totalEmails",
    "unreadEmails",
    "totalThreads",
    "unreadThreads",
    "myRights",
    "isSubscribed",
];

/// With `ids: null` it returns all Mailboxes, even more than `maxObjectsInGet`: clients know no other way to list them.
pub(crate) async fn get(call: &mut Call<'_>, args: Args) -> MethodResult {
    let args: GetArgs = args.parse()?;
    let ids: Option<HashSet<String>> = args.ids(call)?.map(HashSet::from_iter);
    let account = call.account(&args.account_id).await?;
    // The state is read before the counts, so a change in between is reported again rather than never.
    let tree = Tree::read(&account).await?;
    let nodes: Vec<&Node> =
        tree.nodes.values().filter(|node| ids.as_ref().is_none_or(|ids| ids.contains(&node.id))).collect();
    let counts = if !nodes.is_empty() && COUNTS.iter().any(|name| args.wants(name)) {
        account.emails().await?.counts().await?
    } else {
        HashMap::new()
    };
    let counts_of = |node: &Node| node.folder.and_then(|key| counts.get(&key)).copied().unwrap_or_default();
    let objects = nodes.into_iter().map(|node| object(&tree, node, counts_of(node))).collect();
    args.select(call, &tree.snapshot().encode(), &PROPERTIES, objects)
}

fn object(tree: &Tree, node: &Node, counts: Counts) -> Value {
    let may = |needed: Rights| node.rights.contains(needed);
    let is_movable = may(Rights::DELETE_FOLDER) && node.role != Some("inbox");
    json!({
        "id": node.id,
        "name": node.name(),
        "parentId": tree.parent(node).map(|parent| &parent.id),
        "role": node.role,
        "sortOrder": node.sort_order,
        "totalEmails": counts.emails,
        "unreadEmails": counts.unread_emails,
        "totalThreads": counts.threads,
        "unreadThreads": counts.unread_threads,
        "myRights": {
            "mayReadItems": may(Rights::READ),
            "mayAddItems": may(Rights::INSERT),
            "mayRemoveItems": may(Rights::DELETE_MESSAGES | Rights::EXPUNGE),
            "maySetSeen": may(Rights::SEEN),
            "maySetKeywords": may(Rights::WRITE),
            "mayCreateChild": may(Rights::CREATE),
            "mayRename": is_movable,
            "mayDelete": is_movable,
            "maySubmit": may(Rights::POST),
        },
        "isSubscribed": node.is_subscribed,
    })
}

pub(crate) async fn changes(call: &mut Call<'_>, args: Args) -> MethodResult {
    let args: ChangesArgs = args.parse()?;
    let most = args.max_changes()?;
    let tree = Tree::read(&call.account(&args.account_id).await?).await?;
    let now = tree.snapshot();
    let mut known = now.earlier(&args.since_state).ok_or_else(MethodError::cannot_calculate_changes)?;
    let (mut changes, mut only_counts) = (Changes::default(), true);
    for (key, change) in known.changes(&now).into_iter().take(most) {
        let list = match change {
            Change::Created => &mut changes.created,
            Change::Updated | Change::Recounted => &mut changes.updated,
            Change::Destroyed => &mut changes.destroyed,
        };
        list.push(tree.id_of(key));
        only_counts &= change == Change::Recounted;
        known.advance(key, &now);
    }
    (changes.new_state, changes.has_more_changes) = (known.encode(), known != now);
    if now.earlier(&changes.new_state).is_none() {
        // The intermediate state has too many folders to describe them.
        return Err(MethodError::cannot_calculate_changes());
    }
    let mut response = args.response(&changes);
    response["updatedProperties"] = if only_counts { json!(COUNTS) } else { Value::Null };
    Ok(response)
}
