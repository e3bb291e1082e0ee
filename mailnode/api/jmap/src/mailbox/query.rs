//! `Mailbox/query` and `Mailbox/queryChanges` (RFC 8621 2.3, 2.4).

use std::{
    cmp::Ordering,
    collections::{HashMap, HashSet},
};

use serde::Deserialize;
use serde_json::Value;

use super::{Node, Tree, snapshot::Change};
use crate::{
    args::{
        Args, Comparator, Filter, MethodResult, Object, QueryArgs, QueryChangesArgs, check_sort, or_default,
    },
    call::Call,
    error::MethodError,
};

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct WithTree<T> {
    #[serde(flatten)]
    standard: T,
    #[serde(default, deserialize_with = "or_default")]
    sort_as_tree: bool,
    #[serde(default, deserialize_with = "or_default")]
    filter_as_tree: bool,
}

enum Test {
    Parent(Option<String>),
    /// In lower case.
    NameContains(String),
    Role(Option<String>),
    HasRole(bool),
    Subscribed(bool),
}

fn parse_condition(call: &Call<'_>, condition: &Object) -> Result<Vec<Test>, MethodError> {
    let parse = |(name, value): (&String, &Value)| match (name.as_str(), value) {
        ("parentId", Value::Null | Value::String(_)) => {
            Ok(Test::Parent(value.as_str().map(|id| call.resolve(id))))
        }
        ("name", Value::String(part)) => Ok(Test::NameContains(part.to_lowercase())),
        ("role", Value::Null | Value::String(_)) => Ok(Test::Role(value.as_str().map(str::to_owned))),
        ("hasAnyRole", Value::Bool(wanted)) => Ok(Test::HasRole(*wanted)),
        ("isSubscribed", Value::Bool(wanted)) => Ok(Test::Subscribed(*wanted)),
        ("parentId" | "name" | "role" | "hasAnyRole" | "isSubscribed", _) => {
            Err(MethodError::invalid_arguments(format!("the filter's {name} has the wrong type")))
        }
        _ => Err(MethodError::new("unsupportedFilter").describe(format!("unknown condition {name:?}"))),
    };
    condition.iter().map(parse).collect()
}

impl<T> WithTree<T> {
    fn search<'t>(
        &self,
        call: &Call<'_>,
        tree: &'t Tree,
        filter: &Value,
        sort: &[Comparator],
    ) -> Result<Vec<&'t Node>, MethodError> {
        check_sort(sort, &["sortOrder", "name"])?;
        let filter = Filter::parse(filter, &mut |condition: &Object| parse_condition(call, condition))?;
        let mut matching = HashSet::new();
        // In the order of paths, a parent comes before its children.
        for node in tree.nodes.values() {
            let (name, parent) = (node.name().to_lowercase(), tree.parent(node));
            let passes = |test: &Test| match test {
                Test::Parent(id) => parent.map(|parent| &parent.id) == id.as_ref(),
                Test::NameContains(part) => name.contains(part.as_str()),
                Test::Role(role) => node.role == role.as_deref(),
                Test::HasRole(wanted) => node.role.is_some() == *wanted,
                Test::Subscribed(wanted) => node.is_subscribed == *wanted,
            };
            let is_reachable =
                !self.filter_as_tree || parent.is_none_or(|parent| matching.contains(&parent.key));
            if is_reachable && filter.matches(&|tests: &Vec<Test>| tests.iter().all(passes)) {
                matching.insert(node.key);
            }
        }
        let mut named: Vec<(String, &Node)> =
            tree.nodes.values().map(|node| (node.name().to_lowercase(), node)).collect();
        named.sort_by(|a, b| compare(sort, a, b));
        let mut found: Vec<&Node> = named.into_iter().map(|(_, node)| node).collect();
        if self.sort_as_tree {
            let ranks: HashMap<u64, u32> = found.iter().map(|node| node.key).zip(0..).collect();
            found.sort_by_cached_key(|node| {
                let mut path: Vec<u32> = tree.lineage(node).map(|level| ranks[&level.key]).collect();
                path.reverse();
                path
            });
        }
        found.retain(|node| matching.contains(&node.key));
        Ok(found)
    }
}

/// Compares Mailboxes with their names in lower case. Ties go by age, which no other change affects.
fn compare(sort: &[Comparator], (a_name, a): &(String, &Node), (b_name, b): &(String, &Node)) -> Ordering {
    let by = |comparator: &Comparator| {
        let order =
            if comparator.property == "name" { a_name.cmp(b_name) } else { a.sort_order.cmp(&b.sort_order) };
        if comparator.is_ascending { order } else { order.reverse() }
    };
    sort.iter().map(by).find(|order| order.is_ne()).unwrap_or(a.key.cmp(&b.key))
}

pub(crate) async fn query(call: &mut Call<'_>, args: Args) -> MethodResult {
    let options: WithTree<QueryArgs> = args.parse()?;
    let args = &options.standard;
    let tree = Tree::read(&call.account(&args.account_id).await?).await?;
    let found = options.search(call, &tree, &args.filter, &args.sort)?;
    let ids: Vec<String> = found.iter().map(|node| node.id.clone()).collect();
    args.page(&tree.snapshot().without_counts().encode(), true, &ids)
}

/// Removes every Mailbox that has changed, and adds those that are among the results now. RFC 8620 5.6 allows that.
pub(crate) async fn query_changes(call: &mut Call<'_>, args: Args) -> MethodResult {
    let options: WithTree<QueryChangesArgs> = args.parse()?;
    let args = &options.standard;
    let tree = Tree::read(&call.account(&args.account_id).await?).await?;
    let found = options.search(call, &tree, &args.filter, &args.sort)?;
    let now = tree.snapshot().without_counts();
    let known = now.earlier(&args.since_query_state).ok_or_else(MethodError::cannot_calculate_changes)?;
    let changes: HashMap<u64, Change> = known.changes(&now).into_iter().collect();
    // In a tree, a Mailbox moves with its ancestors.
    let levels = if options.sort_as_tree || options.filter_as_tree { usize::MAX } else { 1 };
    let has_moved =
        |node: &Node| tree.lineage(node).take(levels).any(|level| changes.contains_key(&level.key));
    let destroyed = known.0.keys().filter(|key| !now.0.contains_key(key)).map(|key| tree.id_of(*key));
    let moved = tree.nodes.values().filter(|node| known.0.contains_key(&node.key) && has_moved(node));
    let removed: Vec<String> = destroyed.chain(moved.map(|node| node.id.clone())).collect();
    let added = found.iter().enumerate().filter(|(_, node)| has_moved(node));
    let added: Vec<(String, usize)> = added.map(|(index, node)| (node.id.clone(), index)).collect();
    args.response(&now.encode(), &removed, &added, found.len())
}
