//! The generated Secret and the status of a Mailbox.

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{DefaultHasher, Hash as _, Hasher as _},
};

use k8s_openapi::{api::core::v1::Secret, jiff::Timestamp};
use kube::{Resource as _, ResourceExt as _, api::ObjectMeta};
use quorumail_crds::{
    Mailbox, MailboxStatus,
    condition::{Observed, kind, merge, reason, served_name},
    mailbox::{Quota, Usage},
    maildirectory::LOGIN_LABEL,
};
use rand::RngExt as _;

use crate::{
    accounts::{plan::keep_seconds, renames, unserved},
    directory::Credential,
    names::FIELD_MANAGER,
};

/// The key of the address in a generated Secret.
pub const ADDRESS_KEY: &str = "address";
/// The key of the password in a generated Secret.
pub const PASSWORD_KEY: &str = "password";
/// The annotation of a generated Secret with the UID of its Mailbox.
pub const MAILBOX_ANNOTATION: &str = "quorumail.io/mailbox-uid";
/// The annotation of a generated Secret with the `holder` of its Mailbox, if that has one.
pub const HOLDER_ANNOTATION: &str = "quorumail.io/holder";
/// The characters of a generated password: letters and digits that cannot be confused with each other.
const ALPHABET: &[u8] = b"abcdefghjkmnpqrstuvwxyzACDEFGHJKLMNPQRTUVWXY34679";
/// Length of a generated password: 24 characters of 49 are 134 bits.
const PASSWORD_LENGTH: usize = 24;
/// The fewest distinct characters in a generated password. It typically has 19, and fewer than this once in several
/// hundred million.
const MIN_DISTINCT: usize = 11;

/// The name of the Secret that the operator generates for a Mailbox without `passwordSecretRef`.
pub fn credentials_name(mailbox: &Mailbox) -> String {
    format!("{}-credentials", mailbox.name_any())
}

/// The credential of a mailbox whose password a MailDirectory checks. It has no Secret.
pub fn directory_credential(mailbox: &Mailbox) -> Option<Credential> {
    let key = mailbox.labels().get(LOGIN_LABEL).filter(|_| mailbox.spec.password_secret_ref.is_none())?;
    Some(Credential::Hash(format!("{}{key}", quorumail_ldap::MARKER).into()))
}

/// A new random password.
pub fn new_password() -> String {
    let mut rng = rand::rng();
    (0..PASSWORD_LENGTH).map(|_| char::from(ALPHABET[rng.random_range(0..ALPHABET.len())])).collect()
}

/// Whether the generated Secret is kept after its Mailbox is deleted, as the mail is. It then has no owner, because a
/// foreground deletion removes owned objects before any finalizer runs.
pub fn keeps_credentials(mailbox: &Mailbox) -> bool {
    keep_seconds(mailbox) > 0
}

/// The metadata of a Mailbox's generated Secret.
pub fn credentials_metadata(mailbox: &Mailbox) -> ObjectMeta {
    let annotations = [(MAILBOX_ANNOTATION, mailbox.uid()), (HOLDER_ANNOTATION, mailbox.spec.holder.clone())];
    let annotations = annotations.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?)));
    let owner = mailbox.controller_owner_ref(&()).filter(|_| !keeps_credentials(mailbox));
    ObjectMeta {
        name: Some(credentials_name(mailbox)),
        namespace: mailbox.namespace(),
        labels: Some(BTreeMap::from([
            ("app.kubernetes.io/managed-by".to_owned(), FIELD_MANAGER.to_owned()),
            ("app.kubernetes.io/part-of".to_owned(), "quorumail".to_owned()),
        ])),
        annotations: Some(annotations.collect()),
        owner_references: owner.map(|owner| vec![owner]),
        ..ObjectMeta::default()
    }
}

/// A Secret with a new password.
pub fn credentials(mailbox: &Mailbox) -> Secret {
    let entries =
        [(ADDRESS_KEY.to_owned(), mailbox.spec.address.clone()), (PASSWORD_KEY.to_owned(), new_password())];
    Secret {
        metadata: credentials_metadata(mailbox),
        string_data: Some(entries.into()),
        type_: Some("Opaque".to_owned()),
        ..Secret::default()
    }
}

/// Whether a password looks like a result of [`new_password`]. Users do not choose such passwords.
pub fn is_generated(password: &[u8]) -> bool {
    let distinct: BTreeSet<_> = password.iter().collect();
    password.len() == PASSWORD_LENGTH
        && password.iter().all(|byte| ALPHABET.contains(byte))
        && distinct.len() >= MIN_DISTINCT
}

/// Whether a change of only the usage justifies a status write now: it differs by more than a tenth, or it is the
/// mailbox's hourly turn.
pub fn tells_usage(uid: Option<&str>, old: Option<Usage>, new: Option<Usage>, now: Timestamp) -> bool {
    let (Some(old), Some(new)) = (old, new) else { return old != new };
    let differs = |old: u64, new: u64| old.abs_diff(new) > old / 10;
    let mut hasher = DefaultHasher::new();
    uid.hash(&mut hasher);
    // A turn lasts two minutes, because the usage is queried once a minute.
    let is_turn = hasher.finish() % 30 == now.as_second().unsigned_abs() / 120 % 30;
    differs(old.bytes, new.bytes) || differs(old.messages, new.messages) || (is_turn && old != new)
}

/// The state of a mailbox that the mailnodes reported, if they were queried.
#[derive(Debug, Clone, Copy, Default)]
pub struct Facts<'a> {
    /// The partition that stores its mail.
    pub partition: Option<u32>,
    /// Its storage usage.
    pub usage: Option<Usage>,
    /// The quota that applies if it has none of its own.
    pub default_quota: Option<&'a Quota>,
}

/// The status of a mailbox.
pub fn status(mailbox: &Mailbox, observed: &[Observed], facts: Facts<'_>, now: Timestamp) -> MailboxStatus {
    let old = mailbox.status.clone().unwrap_or_default();
    let usage = facts.usage.or(old.usage);
    let is_ready = observed.iter().any(|one| one.kind == kind::READY && one.status == Some(true));
    let credentials_secret = match mailbox.spec.password_secret_ref {
        None if directory_credential(mailbox).is_none() => Some(credentials_name(mailbox)),
        // The generated Secret is reported until the referenced one has replaced it.
        _ => old.credentials_secret.filter(|_| !is_ready),
    };
    let mut observed = observed.to_vec();
    observed.extend(unserved::without_plan(mailbox, &old.conditions, &observed));
    let rewritten = renames::is_rewritten(mailbox).then_some(mailbox.spec.address.as_str());
    let last_known = served_name(&old.conditions).filter(|_| facts.partition.is_none());
    observed.extend(rewritten.or(last_known).map(renames::served_as));
    observed.push(near_quota(mailbox.spec.quota.as_ref().or(facts.default_quota), usage));
    MailboxStatus {
        observed_generation: mailbox.metadata.generation,
        conditions: merge(&old.conditions, &observed, mailbox.metadata.generation, now),
        usage,
        partition: facts.partition.or(old.partition),
        credentials_secret,
    }
}

fn near_quota(quota: Option<&Quota>, usage: Option<Usage>) -> Observed {
    let usage = usage.unwrap_or_default();
    let quota = quota.cloned().unwrap_or_default();
    let limits = [
        ("storage", usage.bytes, quota.storage.map_or(0, |s| s.bytes())),
        ("messages", usage.messages, quota.messages.map_or(0, u64::from)),
    ];
    let near = |used: u64, limit: u64| limit > 0 && u128::from(used) * 10 > u128::from(limit) * 9;
    match limits.into_iter().find(|(_, used, limit)| near(*used, *limit)) {
        Some((what, ..)) => Observed::yes(
            kind::NEAR_QUOTA,
            reason::ABOVE_THRESHOLD,
            format!(
                "more than 90 % of quota.{what} is used; raise it, or mail will be rejected when the mailbox is full"
            ),
        ),
        None => {
            Observed::no(kind::NEAR_QUOTA, reason::BELOW_THRESHOLD, "less than 90 % of the quota is used")
        }
    }
}

#[cfg(test)]
mod tests {
    use quorumail_crds::condition::find;

    use super::*;

    fn mailbox(spec: &str) -> Mailbox {
        let text = format!(
            "{{apiVersion: quorumail.io/v1alpha1, kind: Mailbox, metadata: {{name: a, uid: u}}, spec: {spec}}}"
        );
        serde_yaml::from_str(&text).unwrap()
    }

    #[test]
    fn generated_passwords_differ_and_belong_to_their_mailbox() {
        let mailbox = mailbox("{address: a@x.org}");
        let (first, second) = (credentials(&mailbox), credentials(&mailbox));
        let password = |s: &Secret| s.string_data.as_ref().unwrap()["password"].clone();
        assert_ne!(password(&first), password(&second));
        assert!(is_generated(password(&first).as_bytes()) && is_generated(password(&second).as_bytes()));
        assert_eq!(first.annotations()[MAILBOX_ANNOTATION], "u");
    }

    #[test]
    fn a_generated_secret_is_deleted_with_its_mailbox_only_if_the_mail_is() {
        let owners = |spec| credentials_metadata(&mailbox(spec)).owner_references;
        assert_eq!(owners("{address: a@x.org}"), None);
        assert_eq!(owners("{address: a@x.org, deletionPolicy: Delete}").unwrap()[0].uid, "u");
    }

    #[test]
    fn usage_is_reported_when_it_differs_much_and_once_an_hour() {
        let usage = |bytes, messages| Some(Usage { bytes, messages });
        let writes = |old, new| {
            let reported = |minute: i64| {
                let now = Timestamp::from_second(1_800_000_000 + 60 * minute).unwrap();
                tells_usage(Some("a"), old, new, now)
            };
            (0..60).filter(|minute| reported(*minute)).count()
        };
        assert_eq!(writes(usage(1_000, 10), usage(1_100, 10)), 2, "both minutes of its turn");
        assert_eq!(writes(usage(1_000, 10), usage(1_101, 10)), 60);
        assert_eq!(writes(usage(0, 0), usage(1, 1)), 60);
        assert_eq!(writes(None, usage(0, 0)), 60);
        assert_eq!(writes(usage(1_000, 10), usage(1_000, 10)), 0);
    }

    #[test]
    fn a_chosen_password_is_not_taken_for_generated() {
        for chosen in [
            "correct horse battery staple",
            "aaaaaaaaaaaaaaaaaaaaaaaa",
            "abcabcabcabcabcabcabcabc",
            "Passwort",
            "",
        ] {
            assert!(!is_generated(chosen.as_bytes()), "{chosen}");
        }
    }

    #[test]
    fn the_generated_secret_is_reported_until_another_has_taken_its_place() {
        let reported = |mailbox: &Mailbox, ready: Observed| {
            status(mailbox, &[ready], Facts::default(), Timestamp::UNIX_EPOCH)
        };
        let missing = || Observed::no(kind::READY, reason::SECRET_NOT_FOUND, "");
        let served = || Observed::yes(kind::READY, reason::SYNCED, "");
        let mut mailbox = mailbox("{address: a@x.org}");
        mailbox.status = Some(reported(&mailbox, served()));
        mailbox.spec.password_secret_ref = serde_yaml::from_str("{name: own}").unwrap();
        mailbox.status = Some(reported(&mailbox, missing()));
        assert_eq!(mailbox.status.as_ref().unwrap().credentials_secret.as_deref(), Some("a-credentials"));
        mailbox.status = Some(reported(&mailbox, served()));
        assert_eq!(mailbox.status.as_ref().unwrap().credentials_secret, None);
        assert_eq!(reported(&mailbox, missing()).credentials_secret, None);
    }

    #[test]
    fn near_quota_starts_above_nine_tenths() {
        let mailbox = mailbox("{address: a@x.org, quota: {storage: 1k, messages: 10}}");
        let near =
            |bytes, messages| near_quota(mailbox.spec.quota.as_ref(), Some(Usage { bytes, messages })).status;
        assert_eq!((near(900, 9), near(901, 0), near(0, 10)), (Some(false), Some(true), Some(true)));
    }

    #[test]
    fn a_mailbox_without_a_quota_is_judged_by_that_of_its_domain() {
        let quota: Quota = serde_yaml::from_str("{messages: 10}").unwrap();
        let usage = Some(Usage { bytes: 0, messages: 10 });
        let facts = Facts { usage, default_quota: Some(&quota), ..Facts::default() };
        let near = |spec: &str| {
            let status = status(&mailbox(spec), &[], facts, Timestamp::UNIX_EPOCH);
            find(&status.conditions, kind::NEAR_QUOTA).unwrap().status.clone()
        };
        assert_eq!(near("{address: a@x.org}"), "True");
        assert_eq!(near("{address: a@x.org, quota: {}}"), "False", "it has none, and wants none");
    }
}
