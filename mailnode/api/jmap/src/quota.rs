//! Quotas (RFC 9425): one object for each limit that the user's own mailbox has.

use quorumail_access::mailbox::{Mailbox, MailboxError};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::{
    args::{
        Args, Changes, ChangesArgs, Comparator, Filter, GetArgs, MethodResult, Object, QueryArgs,
        QueryChangesArgs, check_sort,
    },
    call::Call,
    error::MethodError,
};

const PROPERTIES: [&str; 10] = [
    "id",
    "resourceType",
    "used",
    "hardLimit",
    "warnLimit",
    "softLimit",
    "scope",
    "name",
    "description",
    "types",
];
/// The id, resource type and name of each quota.
const KINDS: [(&str, &str, &str); 2] = [("Qoctets", "octets", "Storage"), ("Qcount", "count", "Messages")];

/// The usage and the limit of each of [`KINDS`]; all zero where there is no limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Quotas([[u64; 2]; 2]);

impl Quotas {
    pub(crate) async fn read(mailbox: &Mailbox) -> Result<Self, MailboxError> {
        let root = mailbox.quota_root("").await?;
        let all = [[root.usage.bytes, root.quota.bytes], [root.usage.messages, root.quota.messages]];
        Ok(Self(all.map(|[used, limit]| if limit == 0 { [0, 0] } else { [used, limit] })))
    }

    /// Holds all the numbers, so changes need no history.
    pub(crate) fn state(&self) -> String {
        self.0.as_flattened().iter().map(u64::to_string).collect::<Vec<_>>().join("-")
    }

    fn from_state(state: &str) -> Option<Self> {
        let numbers: Vec<u64> = state.splitn(5, '-').map(|text| text.parse().ok()).collect::<Option<_>>()?;
        let [a, b, c, d] = numbers[..] else { return None };
        Some(Self([[a, b], [c, d]]))
    }

    fn objects(&self) -> Vec<Value> {
        let limited = KINDS.into_iter().zip(self.0).filter(|(_, [_, limit])| *limit > 0);
        limited
            .map(|((id, resource_type, name), [used, limit])| {
                json!({
                    "id": id, "resourceType": resource_type, "used": used, "hardLimit": limit, "warnLimit": null,
                    "softLimit": null, "scope": "account", "name": name, "description": null, "types": ["Email"],
                })
            })
            .collect()
    }

    /// Up to `most` changes that lead from `self` towards `now`, and whether only `used` has changed.
    fn changes(mut self, now: Self, most: usize) -> (Changes, bool) {
        let (mut changes, mut only_used) = (Changes::default(), true);
        let differing: Vec<usize> = (0..KINDS.len()).filter(|kind| self.0[*kind] != now.0[*kind]).collect();
        for kind in differing.into_iter().take(most) {
            let (old_limit, new_limit) = (self.0[kind][1], now.0[kind][1]);
            let list = match (old_limit, new_limit) {
                (0, _) => &mut changes.created,
                (_, 0) => &mut changes.destroyed,
                _ => &mut changes.updated,
            };
            list.push(KINDS[kind].0.to_owned());
            only_used &= old_limit == new_limit;
            self.0[kind] = now.0[kind];
        }
        (Changes { new_state: self.state(), has_more_changes: self != now, ..changes }, only_used)
    }

    fn search(&self, filter: &Value, sort: &[Comparator]) -> Result<Vec<String>, MethodError> {
        check_sort(sort, &["name", "used"])?;
        let filter = Filter::parse(filter, &mut |condition: &Object| {
            serde_json::from_value::<Condition>(Value::Object(condition.clone()))
                .map_err(|error| MethodError::new("unsupportedFilter").describe(error.to_string()))
        })?;
        let mut found = self.objects();
        found.retain(|quota| filter.matches(&|condition: &Condition| condition.matches(quota)));
        for comparator in sort.iter().rev() {
            found.sort_by(|a, b| {
                let (a, b) = (&a[&comparator.property], &b[&comparator.property]);
                let order = (a.as_u64(), a.as_str()).cmp(&(b.as_u64(), b.as_str()));
                if comparator.is_ascending { order } else { order.reverse() }
            });
        }
        Ok(found.iter().filter_map(|quota| quota["id"].as_str()).map(str::to_owned).collect())
    }
}

/// RFC 9425 4.4.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Condition {
    name: Option<String>,
    scope: Option<String>,
    resource_type: Option<String>,
    #[serde(rename = "type")]
    data_type: Option<String>,
}

impl Condition {
    fn matches(&self, quota: &Value) -> bool {
        let name = quota["name"].as_str().unwrap_or_default().to_lowercase();
        let equal = [
            (&self.scope, &quota["scope"]),
            (&self.resource_type, &quota["resourceType"]),
            (&self.data_type, &quota["types"][0]),
        ];
        self.name.as_ref().is_none_or(|part| name.contains(&part.to_lowercase()))
            && equal.iter().all(|(wanted, value)| wanted.is_none() || wanted.as_deref() == value.as_str())
    }
}

async fn read(call: &Call<'_>, account_id: &str) -> Result<Quotas, MethodError> {
    call.require_own_account(account_id).await?;
    Ok(Quotas::read(&call.mailbox).await?)
}

pub(crate) async fn get(call: &mut Call<'_>, args: Args) -> MethodResult {
    let args: GetArgs = args.parse()?;
    let quotas = read(call, &args.account_id).await?;
    args.select(call, &quotas.state(), &PROPERTIES, quotas.objects())
}

pub(crate) async fn changes(call: &mut Call<'_>, args: Args) -> MethodResult {
    let args: ChangesArgs = args.parse()?;
    let now = read(call, &args.account_id).await?;
    let old = Quotas::from_state(&args.since_state).ok_or_else(MethodError::cannot_calculate_changes)?;
    let (changes, only_used) = old.changes(now, args.max_changes()?);
    let mut response = args.response(&changes);
    response["updatedProperties"] = if only_used { json!(["used"]) } else { Value::Null };
    Ok(response)
}

pub(crate) async fn query(call: &mut Call<'_>, args: Args) -> MethodResult {
    let args: QueryArgs = args.parse()?;
    let quotas = read(call, &args.account_id).await?;
    args.page(&quotas.state(), true, &quotas.search(&args.filter, &args.sort)?)
}

pub(crate) async fn query_changes(call: &mut Call<'_>, args: Args) -> MethodResult {
    let args: QueryChangesArgs = args.parse()?;
    let now = read(call, &args.account_id).await?;
    let old =
        Quotas::from_state(&args.since_query_state).ok_or_else(MethodError::cannot_calculate_changes)?;
    let (before, after) = (old.search(&args.filter, &args.sort)?, now.search(&args.filter, &args.sort)?);
    let total = after.len();
    if before == after {
        return args.response(&now.state(), &[], &[], total);
    }
    let added: Vec<(String, usize)> = after.into_iter().zip(0..).collect();
    args.response(&now.state(), &before, &added, total)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_follow_from_the_state_alone() {
        let old = Quotas::from_state(&Quotas([[5, 100], [0, 0]]).state()).unwrap();
        let now = Quotas([[7, 100], [2, 10]]);
        let (first, only_used) = old.changes(now, 1);
        assert!(first.updated == ["Qoctets"] && first.has_more_changes && only_used, "{first:?}");
        let (second, only_used) = Quotas::from_state(&first.new_state).unwrap().changes(now, 1);
        assert!(second.created == ["Qcount"] && !second.has_more_changes && !only_used, "{second:?}");
        assert_eq!([Quotas::from_state("1-2-3"), Quotas::from_state("1-2-3-4-5")], [None, None]);
    }
}
