//! Converts `spec.filters` of a MailDomain or Mailbox to the admin API's form and back.

use quorumail_crds::verdicts::{RecipientFilters, SpamScore, Thresholds};
use quorumail_proto::admin::FilterPolicy;

/// `None` if the settings override nothing.
pub fn to_proto(filters: Option<&RecipientFilters>) -> Option<FilterPolicy> {
    let RecipientFilters { thresholds, allow, deny } = filters?.clone();
    let Thresholds { junk, quarantine, reject } = thresholds.unwrap_or_default();
    let [junk, quarantine, reject] =
        [junk, quarantine, reject].map(|score| score.map_or(0, |score| score.hundredths));
    Some(FilterPolicy { junk, quarantine, reject, allow, deny })
        .filter(|policy| *policy != FilterPolicy::default())
}

/// The settings as a resource states them.
pub fn from_proto(policy: &FilterPolicy) -> RecipientFilters {
    let [junk, quarantine, reject] = [policy.junk, policy.quarantine, policy.reject]
        .map(|hundredths| (hundredths > 0).then_some(SpamScore { hundredths }));
    let thresholds =
        Some(Thresholds { junk, quarantine, reject }).filter(|set| *set != Thresholds::default());
    RecipientFilters { thresholds, allow: policy.allow.clone(), deny: policy.deny.clone() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_survive_the_admin_api_and_empty_ones_are_not_sent() {
        let filters = |yaml: &str| serde_yaml::from_str::<RecipientFilters>(yaml).unwrap();
        let set = filters("{thresholds: {junk: 4.1, reject: 20}, allow: [a@x.org], deny: [x.org]}");
        let policy = to_proto(Some(&set)).unwrap();
        assert_eq!((policy.junk, policy.quarantine, policy.reject), (410, 0, 2000));
        assert_eq!(from_proto(&policy), set);
        assert_eq!(to_proto(Some(&filters("{thresholds: {}}"))), None);
    }
}
