//! Rebuilds the Mailbox resource of a deleted mailbox. Applying it within the grace period recovers all its mail.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use quorumail_crds::{Size, mailbox::Quota};
use quorumail_proto::admin;
use serde_json::{Map, Value, json};

/// Characters of a name; a Mailbox may have 240.
const MAX_NAME: usize = 200;

/// The settings assumed for a deleted mailbox when older mailnodes do not report them.
pub fn unknown(address: &str) -> admin::Mailbox {
    let address = address.to_owned();
    admin::Mailbox { address, may_send: true, may_receive: true, may_login: true, ..Default::default() }
}

/// The Mailbox for `was`, without fields that equal their defaults or the `default` quota of its domain.
pub fn resource(was: &admin::Mailbox, name: &str, cluster: Option<Value>, default: Option<&Quota>) -> Value {
    let mut spec = Map::from_iter([("address".to_owned(), was.address.to_lowercase().into())]);
    let mut say = |field: &str, value: Value, is_said: bool| {
        if is_said {
            spec.insert(field.to_owned(), value);
        }
    };
    say("clusterRef", json!(cluster), cluster.is_some());
    say("displayName", json!(was.display_name), !was.display_name.is_empty());
    let aliases: Vec<_> = was.aliases.iter().map(|alias| alias.to_lowercase()).collect();
    say("aliases", json!(aliases), !aliases.is_empty());
    let mut quota = Map::new();
    if was.quota_bytes > 0 {
        quota.insert("storage".to_owned(), was.quota_bytes.to_string().into());
    }
    if was.quota_messages > 0 {
        quota.insert("messages".to_owned(), was.quota_messages.into());
    }
    let storage = default.and_then(|default| default.storage.as_ref()).map_or(0, Size::bytes);
    let messages = default.and_then(|default| default.messages).map_or(0, u64::from);
    say("quota", quota.into(), (was.quota_bytes, was.quota_messages) != (storage, messages));
    let filters = was.filters.as_ref().map(quorumail_core::filter_policy::from_proto);
    say("filters", json!(filters), filters.is_some());
    let retention = was.retention.as_ref().map(quorumail_core::retention::from_proto);
    say("retention", json!(retention), retention.is_some());
    say("allowUserForwarding", json!(was.user_forwarding), was.user_forwarding.is_some());
    say("sieve", json!(was.sieve), !was.sieve.is_empty());
    say("autoReply", json!(was.auto_reply.as_ref().map(auto_reply)), was.auto_reply.is_some());
    say("suspended", true.into(), was.suspended);
    let limits = match was.recipients_per_hour {
        u32::MAX => json!({}),
        limit => json!({ "recipientsPerHour": limit }),
    };
    say("sendingLimits", limits, was.recipients_per_hour != 0);
    let mut may = json!({ "send": was.may_send, "receive": was.may_receive, "login": was.may_login });
    if !was.send_as.is_empty() {
        may["sendAs"] = was.send_as.iter().map(|address| address.to_lowercase()).collect();
    }
    say("permissions", may, !(was.may_send && was.may_receive && was.may_login && was.send_as.is_empty()));
    json!({ "apiVersion": "quorumail.io/v1alpha1", "kind": "Mailbox", "metadata": { "name": name }, "spec": spec })
}

fn auto_reply(was: &admin::AutoReply) -> quorumail_crds::mailbox::AutoReply {
    let time = |millis: Option<i64>| jiff::Timestamp::from_millisecond(millis?).ok().map(Time);
    quorumail_crds::mailbox::AutoReply {
        subject: Some(was.subject.clone()).filter(|subject| !subject.is_empty()),
        text: was.text.clone(),
        start: time(was.start),
        end: time(was.end),
    }
}

/// A name for the Mailbox of this address, and an alternative in case it is taken.
pub fn names(address: &str) -> [String; 2] {
    let local = address.split_once('@').map_or(address, |(local, _)| local);
    [local, address].map(|text| {
        let plain = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' };
        let name: String = text.chars().map(plain).take(MAX_NAME).collect();
        match name.trim_matches('-') {
            "" => "mailbox".to_owned(),
            name => name.to_owned(),
        }
    })
}

#[cfg(test)]
mod tests {
    use quorumail_crds::Mailbox;

    use super::*;

    #[test]
    fn a_mailbox_comes_back_as_it_was() {
        let was = admin::Mailbox {
            address: "Carol.B@example.org".to_owned(),
            display_name: "Carol".to_owned(),
            aliases: vec!["Sales@example.org".to_owned()],
            quota_bytes: 1 << 30,
            may_send: false,
            send_as: vec!["Team@example.org".to_owned()],
            ..unknown("")
        };
        let object = resource(&was, "carol-b", Some(json!({ "name": "mail", "namespace": "mail" })), None);
        let mailbox: Mailbox = serde_json::from_value(object).unwrap();
        assert_eq!(mailbox.spec.quota.unwrap().storage.unwrap().bytes(), 1 << 30);
        assert_eq!((mailbox.spec.permissions.send, mailbox.spec.permissions.login), (false, true));
        assert_eq!(mailbox.spec.permissions.send_as, ["team@example.org"]);
        assert_eq!(
            (mailbox.spec.address.as_str(), &*mailbox.spec.aliases),
            ("carol.b@example.org", &["sales@example.org".to_owned()][..])
        );
        let default = Quota { storage: "1Gi".parse().ok(), messages: None };
        let (dave, of_domain) = (
            unknown("dave@example.org"),
            admin::Mailbox { quota_bytes: 1 << 30, ..unknown("dave@example.org") },
        );
        let plain = json!({ "address": "dave@example.org" });
        assert_eq!(resource(&dave, "dave", None, None)["spec"], plain);
        assert_eq!(resource(&of_domain, "dave", None, Some(&default))["spec"], plain);
        assert_eq!(resource(&dave, "dave", None, Some(&default))["spec"]["quota"], json!({}), "no limit");
    }

    #[test]
    fn every_address_has_names_that_kubernetes_takes() {
        assert_eq!(names("carol.b@example.org"), ["carol-b", "carol-b-example-org"]);
        assert_eq!(names("+_@x.org"), ["mailbox", "x-org"]);
        assert!(names(&format!("a@{}", "b".repeat(250))).iter().all(|name| name.len() <= MAX_NAME));
    }
}
