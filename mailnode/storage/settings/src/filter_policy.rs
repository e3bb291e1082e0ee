//! Converts the spam settings of domains and mailboxes between the admin API and the directory.

use quorumail_message::{Address, Domain};
use quorumail_model::{FilterPolicy, Revision};
use quorumail_proto::admin;

/// Most entries of one sender list.
const MAX_SENDERS: usize = 1000;

/// Validates the settings. The error is a message for the administrator.
pub fn from_proto(policy: Option<admin::FilterPolicy>) -> Result<FilterPolicy, String> {
    let admin::FilterPolicy { junk, quarantine, reject, allow, deny } = policy.unwrap_or_default();
    Ok(FilterPolicy {
        junk,
        quarantine,
        reject,
        allow: senders("allow", &allow)?,
        deny: senders("deny", &deny)?,
    })
}

/// `None` if the policy overrides nothing.
pub fn to_proto(policy: &FilterPolicy) -> Option<admin::FilterPolicy> {
    let FilterPolicy { junk, quarantine, reject, allow, deny } = policy.clone();
    (!policy.is_empty()).then_some(admin::FilterPolicy { junk, quarantine, reject, allow, deny })
}

/// Whether an older node stored the record without the settings that its revision announces.
pub fn was_dropped(revision: &str, policy: &FilterPolicy) -> bool {
    policy.is_empty() && Revision::parse(revision).fingerprint.contains(Revision::FILTERS_MARK)
}

fn senders(list: &str, entries: &[String]) -> Result<Vec<String>, String> {
    if entries.len() > MAX_SENDERS {
        return Err(format!("filters.{list} has more than {MAX_SENDERS} entries"));
    }
    let sender = |entry: &String| {
        if entry.starts_with("*@") {
            return Err(format!("filters.{list}: write {entry:?} without `*@` to match the whole domain"));
        }
        let is_valid = entry.parse::<Address>().is_ok() || entry.parse::<Domain>().is_ok();
        let invalid = || format!("filters.{list}: {entry:?} is neither an address nor a domain");
        is_valid.then(|| entry.to_lowercase()).ok_or_else(invalid)
    };
    entries.iter().map(sender).collect()
}
