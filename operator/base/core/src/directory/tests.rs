use std::collections::BTreeSet;

use argon2::Argon2;
use quorumail_client::ownership::Owner;
use quorumail_crds::MailboxSpec;
use quorumail_proto::{
    MailboxSettings,
    admin::{self, directory_change::Change},
};

use super::*;

const SHA512_CRYPT: &str = "$6$hUqr4xybvxRgEDYA$WQBuXjosWTZ1NjF0fioHoQA3bx3qayDYHH6efPWCQXh2N5A6ahkZhW/KlEtXi5SJ9dr84syLay3BKCTo31AXE0";

fn key() -> FingerprintKey {
    FingerprintKey::derive("a private key")
}

fn domain(name: &str) -> DesiredDomain {
    DesiredDomain {
        owner: Owner::default(),
        domain: name.into(),
        aliases: vec![],
        catch_all: None,
        keys: vec![],
        sts: None,
        filters: None,
    }
}

fn mailbox(address: &str, password: &str) -> DesiredMailbox {
    let spec = format!("{{address: {address}}}");
    let spec: MailboxSpec = serde_yaml::from_str(&spec).unwrap();
    DesiredMailbox::new(&spec, Owner::default(), Credential::from_secret(password.as_bytes()).unwrap(), None)
}

fn desired(domains: &[&str], mailboxes: &[&str]) -> Desired {
    Desired {
        domains: domains.iter().map(|d| ((*d).to_owned(), domain(d))).collect(),
        mailboxes: mailboxes.iter().map(|m| ((*m).to_owned(), mailbox(m, "secret"))).collect(),
        ..Desired::default()
    }
}

/// What the mailnodes would list after `desired` was put.
fn listing(desired: &Desired) -> Listing {
    let entry = |d: &DesiredDomain| admin::DomainEntry {
        domain: d.domain.clone(),
        revision: key().domain(d),
        mailboxes: 0,
        aliases: d.aliases.clone(),
    };
    let boxed = |m: &DesiredMailbox| admin::MailboxEntry {
        address: m.address.clone(),
        revision: key().mailbox(m),
        partition: 1,
        aliases: m.aliases.clone(),
        lists_aliases: true,
        lapsed_shares: Vec::new(),
    };
    Listing {
        domains: desired.domains.iter().map(|(n, d)| (n.clone(), entry(d))).collect(),
        mailboxes: desired.mailboxes.iter().map(|(n, m)| (n.clone(), boxed(m))).collect(),
        ..Listing::default()
    }
}

fn kept(desired: &Desired, listing: &Listing) -> Vec<Step> {
    diff(desired, listing, &key(), Orphans::RemoveEmptyDomains)
}

fn subjects(steps: &[Step]) -> Vec<String> {
    steps.iter().map(|s| s.subject().to_owned()).collect()
}

#[test]
fn domains_are_put_before_their_mailboxes() {
    let steps = kept(&desired(&["x.org"], &["a@x.org", "b@x.org"]), &Listing::default());
    assert_eq!(subjects(&steps), ["x.org", "a@x.org", "b@x.org"]);
}

#[test]
fn an_unchanged_entry_is_not_sent_again() {
    let wanted = desired(&["x.org"], &["a@x.org"]);
    assert!(kept(&wanted, &listing(&wanted)).is_empty());
}

#[test]
fn a_changed_password_is_put_again() {
    let mut wanted = desired(&["x.org"], &["a@x.org", "b@x.org"]);
    let before = listing(&wanted);
    wanted.mailboxes.insert("b@x.org".into(), mailbox("b@x.org", "another"));
    assert_eq!(subjects(&kept(&wanted, &before)), ["b@x.org"]);
}

#[test]
fn a_change_of_filters_changes_the_revision() {
    let revisions = ["{}", "{deny: [x.org]}", "{allow: [x.org]}", "{thresholds: {junk: 4.5}}"].map(|yaml| {
        let filters = crate::filter_policy::to_proto(Some(&serde_yaml::from_str(yaml).unwrap()));
        [
            key().domain(&DesiredDomain { filters: filters.clone(), ..domain("x.org") }),
            key().mailbox(&DesiredMailbox { filters, ..mailbox("a@x.org", "secret") }),
        ]
    });
    assert_eq!(revisions[0], [key().domain(&domain("x.org")), key().mailbox(&mailbox("a@x.org", "secret"))]);
    assert_eq!(revisions.iter().flatten().collect::<std::collections::BTreeSet<_>>().len(), 8);
}

#[test]
fn a_sending_limit_is_inherited_set_or_lifted_and_changes_the_revision() {
    let desired = ["", ", sendingLimits: {recipientsPerHour: 7}", ", sendingLimits: {}"].map(|limits| {
        let spec: MailboxSpec = serde_yaml::from_str(&format!("{{address: a@x.org{limits}}}")).unwrap();
        DesiredMailbox::new(&spec, Owner::default(), Credential::from_secret(b"secret").unwrap(), None)
    });
    assert_eq!(desired.each_ref().map(|mailbox| mailbox.recipients_per_hour), [0, 7, u32::MAX]);
    let [inherited, set, lifted] = desired.map(|mailbox| key().mailbox(&mailbox));
    assert!(inherited != set && set != lifted && lifted != inherited);
}

#[test]
fn a_change_of_send_as_changes_the_revision() {
    let revision = |send_as: &[&str]| {
        let send_as = send_as.iter().map(|address| (*address).to_owned()).collect();
        key().mailbox(&DesiredMailbox { send_as, ..mailbox("a@x.org", "secret") })
    };
    assert_eq!(BTreeSet::from([revision(&[]), revision(&["b@x.org"]), revision(&["*@x.org"])]).len(), 3);
}

#[test]
fn a_forwarding_is_put_when_it_comes_when_it_changes_and_when_it_goes() {
    let forwarding = |text: &str| {
        let spec: MailboxSpec = serde_yaml::from_str(&format!("{{address: a@x.org{text}}}")).unwrap();
        DesiredMailbox::new(&spec, Owner::default(), Credential::None, None)
    };
    let kept = forwarding(", forwarding: {to: [b@y.org]}");
    assert!(kept.keep_forwarded && kept.forward_to == ["b@y.org"]);
    let states = [
        forwarding(""),
        forwarding(", forwarding: {to: [b@y.org], keepCopy: false}"),
        forwarding(", forwarding: {to: [b@y.org, c@y.org]}"),
        kept,
    ];
    let revisions: BTreeSet<String> = states.iter().map(|mailbox| key().mailbox(mailbox)).collect();
    assert_eq!(revisions.len(), states.len());
}

#[test]
fn a_setting_without_a_field_is_kept_and_changes_the_revision() {
    let [unset, one, other] = ["", "a", "b"].map(|value| {
        // `DesiredMailbox` has no such field.
        let settings = MailboxSettings { revision: value.into(), ..mailbox("a@x.org", "secret").settings() };
        let desired = DesiredMailbox::from_settings(settings.clone(), Owner::default(), Credential::None);
        assert_eq!(desired.settings(), settings);
        key().mailbox(&desired)
    });
    assert!(!unset.contains('+') && one.ends_with("+ext(3)") && one != other, "{unset} {one} {other}");
}

#[test]
fn an_additional_setting_changes_the_revision_and_is_sent_beside_the_change() {
    let steps = |additional: &[u8]| {
        // The released part of an extension travels in the change itself.
        let room = MailboxSettings { room: true, ..Default::default() }.to_extension();
        let owner = |released: &[u8]| Owner::default().with_extension([released, additional].concat());
        let list = serde_yaml::from_str("{address: news@x.org}").unwrap();
        [
            Step::PutDomain(DesiredDomain { owner: owner(&[]), ..domain("x.org") }),
            Step::PutMailbox(Box::new(DesiredMailbox {
                owner: owner(&room),
                credential: Credential::None,
                ..mailbox("a@x.org", "secret")
            })),
            Step::PutList(Box::new(DesiredList::new(&list, owner(&[]), []))),
        ]
    };
    let mut revisions = BTreeSet::new();
    // Field 599, which this version does not know.
    for additional in [Vec::new(), vec![0xB8, 0x25, 1], vec![0xB8, 0x25, 2]] {
        let steps = steps(&additional);
        let changes = steps.iter().map(|step| step.to_change(&key(), &mut Hasher::new()).unwrap());
        for change in extended(&steps, changes.collect()) {
            assert_eq!(change.extension, additional);
            revisions.insert(match change.released() {
                Some(Change::PutDomain(put)) => put.revision.clone(),
                Some(Change::PutMailbox(put)) if put.room => put.revision.clone(),
                Some(Change::PutList(put)) => put.revision.clone(),
                other => panic!("{other:?}"),
            });
        }
    }
    assert_eq!(revisions.len(), 9);
}

#[test]
fn removals_come_first_and_domains_after_their_mailboxes() {
    let before = listing(&desired(&["old.org"], &["a@old.org"]));
    let mut wanted = desired(&["x.org"], &[]);
    wanted.remove_mailboxes.insert("a@old.org".into(), 60);
    wanted.remove_mailboxes.insert("never@old.org".into(), 60);
    wanted.remove_domains.insert("old.org".into());
    let steps = kept(&wanted, &before);
    assert_eq!(subjects(&steps), ["a@old.org", "old.org", "x.org"]);
    assert_eq!(steps[0], Step::DeleteMailbox { address: "a@old.org".into(), keep_seconds: 60 });
}

#[test]
fn mailboxes_of_probes_are_nobodys_and_go_with_their_domain() {
    let mut before = listing(&desired(&["x.org", "old.org"], &["a@x.org"]));
    before.probes.extend(["quorumail-probe-1@old.org".to_owned(), "quorumail-probe-2@x.org".to_owned()]);
    let mut wanted = desired(&["x.org"], &["a@x.org"]);
    wanted.remove_domains.insert("old.org".into());
    assert_eq!(subjects(&kept(&wanted, &before)), ["quorumail-probe-1@old.org", "old.org"]);
}

#[test]
fn the_hash_of_a_generated_password_is_one_that_is_checked_quickly() {
    use argon2::password_hash::{PasswordHash, PasswordVerifier as _};
    let hash = hash_of_random("0123456789abcdef").unwrap();
    assert!(hash.starts_with("$argon2id$v=19$m=8,t=1,p=1$"), "{hash}");
    Argon2::default().verify_password(b"0123456789abcdef", &PasswordHash::new(&hash).unwrap()).unwrap();
}

#[test]
fn a_missing_resource_alone_takes_no_mailbox_away() {
    let before = listing(&desired(&["x.org", "empty.org"], &["a@x.org"]));
    assert_eq!(kept(&Desired::default(), &before), [Step::DeleteDomain("empty.org".into())]);
    let left = Desired { leave_domains: ["empty.org".to_owned()].into(), ..Desired::default() };
    assert!(kept(&left, &before).is_empty());
}

#[test]
fn entries_put_by_others_are_left_alone() {
    let mut before = listing(&desired(&["x.org", "y.org"], &["a@x.org"]));
    before.domains.values_mut().for_each(|d| d.revision = "bulk-1".into());
    before.mailboxes.values_mut().for_each(|m| m.revision = "bulk-2".into());
    assert!(diff(&Desired::default(), &before, &key(), Orphans::RemoveAll { keep_seconds: 0 }).is_empty());
}

#[test]
fn dev_removes_what_its_files_no_longer_name() {
    let before = listing(&desired(&["x.org"], &["a@x.org"]));
    let steps = diff(&Desired::default(), &before, &key(), Orphans::RemoveAll { keep_seconds: 9 });
    let gone = Step::DeleteMailbox { address: "a@x.org".into(), keep_seconds: 9 };
    assert_eq!(steps, [gone, Step::DeleteDomain("x.org".into())]);
}

#[test]
fn fingerprints_and_debug_output_never_contain_secrets() {
    let mailbox = mailbox("a@x.org", "correct horse");
    let plain = blake3::hash(b"correct horse").to_hex().to_string();
    for text in [key().mailbox(&mailbox), format!("{mailbox:?}"), format!("{:?}", key())] {
        assert!(!text.contains("correct horse") && !text.contains(plain.as_str()), "{text}");
    }
    let other = FingerprintKey::derive("another private key");
    assert_ne!(
        key().mailbox(&mailbox),
        other.mailbox(&mailbox),
        "a revision cannot be computed without the key"
    );
}

#[test]
fn a_password_is_hashed_with_argon2id_and_a_fresh_salt() {
    use argon2::password_hash::{PasswordHash, PasswordVerifier as _};
    let step = Step::PutMailbox(Box::new(mailbox("a@x.org", "correct horse\n")));
    let hash = || match step.to_change(&key(), &mut Hasher::new()).unwrap().change {
        Some(Change::PutMailbox(m)) => m.password_hash,
        other => panic!("{other:?}"),
    };
    let (first, second) = (hash(), hash());
    assert!(first.starts_with("$argon2id$v=19$m=19456,t=2,p=1$"), "{first}");
    assert_ne!(first, second);
    Argon2::default().verify_password(b"correct horse", &PasswordHash::new(&first).unwrap()).unwrap();
}

#[test]
fn a_generated_password_is_hashed_at_little_cost_and_has_the_same_revision() {
    let mut hasher = Hasher::new();
    let chosen = mailbox("a@x.org", "kT3mVwHqJ7ANxRcEYpd6fgzW");
    let drawn = DesiredMailbox { credential: chosen.credential.clone().generated(), ..chosen.clone() };
    assert_eq!(key().mailbox(&drawn), key().mailbox(&chosen), "nothing is to be said anew");
    // A cheap hash after a costly one, which has left a larger scratch buffer.
    let hashes = [&chosen, &drawn].map(|mailbox| mailbox.credential.hashed(&mut hasher).unwrap());
    assert!(hashes[0].starts_with("$argon2id$v=19$m=19456,t=2,p=1$"), "{}", hashes[0]);
    assert!(hashes[1].starts_with("$argon2id$v=19$m=8,t=1,p=1$"), "{}", hashes[1]);
    use argon2::password_hash::{PasswordHash, PasswordVerifier as _};
    for hash in &hashes {
        let parsed = PasswordHash::new(hash).unwrap();
        Argon2::default().verify_password(b"kT3mVwHqJ7ANxRcEYpd6fgzW", &parsed).unwrap();
    }
    let hash = Credential::from_secret(SHA512_CRYPT.as_bytes()).unwrap();
    assert_eq!(hash.clone().generated(), hash);
}

#[test]
fn hashes_in_known_formats_are_passed_on() {
    let argon2 =
        "$argon2id$v=19$m=65536,t=3,p=1$jPgxJQEB9ByVzR9y6FDJZA$VJPknHd1NgU16/mBx32rAlhQzvtsXqq2GOz08/HU8nM";
    let bcrypt = format!("$2b$12${}", "a".repeat(53));
    for hash in [argon2, SHA512_CRYPT, bcrypt.as_str()] {
        assert_eq!(Credential::from_secret(hash.as_bytes()), Ok(Credential::Hash(hash.to_owned().into())));
    }
    for password in ["$6", "$2b$short", "$100 bill", "{plain}"] {
        assert!(
            matches!(Credential::from_secret(password.as_bytes()), Ok(Credential::Password(_))),
            "{password}"
        );
    }
}

#[test]
fn a_secret_that_was_misread_as_a_password_gets_a_new_revision() {
    for (secret, meant) in [
        (format!("{{SHA512-CRYPT}}{SHA512_CRYPT}"), SHA512_CRYPT),
        (format!("\u{feff}{SHA512_CRYPT}"), SHA512_CRYPT),
        ("\u{feff}secret".to_owned(), "secret"),
        ("{PLAIN}secret".to_owned(), "secret"),
    ] {
        let read = mailbox("a@x.org", &format!("{secret}\r\n"));
        assert_eq!(read, mailbox("a@x.org", meant));
        let misread = DesiredMailbox { credential: Credential::Password(secret.into()), ..read.clone() };
        assert_ne!(key().mailbox(&read), key().mailbox(&misread));
    }
}

#[test]
fn values_that_are_no_password_are_refused() {
    let message = |value: &str| Credential::from_secret(value.as_bytes()).unwrap_err().to_string();
    assert!(message("$6$salt$hash").starts_with("is a truncated or malformed sha512-crypt hash"));
    assert!(message("{CRAM-MD5}dc9902eb").contains("unsupported scheme {CRAM-MD5}"));
    assert_eq!(message("{PLAIN}"), "is empty");
    assert_eq!(Credential::from_secret(b"\n"), Err(CredentialError::Empty));
    assert_eq!(Credential::from_secret(&[0xff]), Err(CredentialError::NotText));
    assert_eq!(Credential::from_secret(b"a\0b"), Err(CredentialError::NotText));
    assert_eq!(Credential::from_secret(&[b'a'; MAX_CREDENTIAL + 1]), Err(CredentialError::TooLong));
}

#[test]
fn a_password_keeps_its_hash_until_it_changes() {
    let rehashed = |credential: &Credential, current: &str| {
        with_hasher(|hasher| credential.rehashed(Some(current), hasher)).unwrap()
    };
    let credential = |value: &str| Credential::from_secret(value.as_bytes()).unwrap();
    let first = rehashed(&credential("secret"), "");
    assert_eq!(rehashed(&credential("secret\n"), &first), first);
    assert_ne!(rehashed(&credential("Secret"), &first), first);
    assert_eq!(rehashed(&credential(SHA512_CRYPT), &first), SHA512_CRYPT);

    let random = credential(&crate::mailbox::new_password());
    let cheap = rehashed(&random.clone().generated(), "");
    assert_eq!(rehashed(&random, &cheap), cheap);
    let weak = hash_of_random("secret").unwrap();
    assert_ne!(rehashed(&credential("secret"), &weak), weak, "a chosen password needs the full cost");
}
