use std::sync::Arc;

use quorumail_client::ownership::REVISION_PREFIX;
use quorumail_proto::admin::{DomainEntry, MailboxEntry};

use super::*;

/// An object from YAML, with a uid like its name and an age in seconds (larger is younger).
fn object<K: kube::Resource + serde::de::DeserializeOwned>(
    name: &str,
    created: i64,
    spec: &str,
    meta: &str,
) -> Arc<K> {
    let kind = if spec.contains("domain:") { "MailDomain" } else { "Mailbox" };
    let created = Timestamp::from_second(created).unwrap();
    let text = format!(
        "{{apiVersion: quorumail.io/v1alpha1, kind: {kind}, spec: {spec}, \
         metadata: {{name: {name}, uid: {name}, creationTimestamp: '{created}' {meta}}}}}"
    );
    Arc::new(serde_yaml::from_str(&text).unwrap())
}

const NO_LISTS: &[Arc<MailingList>] = &[];
const DELETED: &str = ", deletionTimestamp: '2026-01-01T00:00:00Z'";

fn home() -> Tenancy {
    Tenancy::without_namespaces()
}

fn md(name: &str, spec: &str) -> Arc<MailDomain> {
    object(name, 1, spec, "")
}

fn mbx(name: &str, created: i64, address: &str) -> Arc<Mailbox> {
    object(name, created, &format!("{{address: {address}}}"), "")
}

fn run(domains: &[Arc<MailDomain>], mailboxes: &[Arc<Mailbox>], listing: &Listing) -> Plan {
    let credential = |m: &Arc<Mailbox>| (m.name_any(), Ok(Credential::from_secret(b"secret").unwrap()));
    let keys = domains.iter().map(|domain| (domain.name_any(), Some(Vec::new()))).collect();
    let credentials = mailboxes.iter().map(credential).collect();
    plan(domains, mailboxes, NO_LISTS, &credentials, &keys, listing, &home())
}

fn listed(domains: &[&str], mailboxes: &[&str]) -> Listing {
    let domain = |d: &&str| ((*d).to_owned(), DomainEntry { domain: (*d).into(), ..Default::default() });
    let mailbox = |m: &&str| {
        let entry = MailboxEntry { address: (*m).into(), lists_aliases: true, ..Default::default() };
        ((*m).to_owned(), entry)
    };
    Listing {
        domains: domains.iter().map(domain).collect(),
        mailboxes: mailboxes.iter().map(mailbox).collect(),
        ..Listing::default()
    }
}

fn reason_of<'a>(plan: &'a Plan, uid: &str) -> &'a str {
    match &plan.verdicts[uid] {
        Verdict::Blocked(observed) | Verdict::Partly(observed) => observed.reason,
        other => panic!("{uid} is {other:?}"),
    }
}

#[test]
fn a_new_holder_waits_for_the_deletion_instead_of_taking_the_account_over() {
    let planned = |old: &str, new: &str| {
        let mailboxes: [Arc<Mailbox>; 2] = [
            object("old", 100, "{address: bob@x.org}", old),
            object("new", 200, "{address: bob@x.org, holder: second}", new),
        ];
        run(&[md("x", "{domain: x.org}")], &mailboxes, &listed(&["x.org"], &["bob@x.org"]))
    };
    let plan = planned(DELETED, "");
    assert_eq!((&plan.verdicts["old"], reason_of(&plan, "new")), (&Verdict::Leaving, reason::PENDING));
    assert!(plan.desired.mailboxes.is_empty());
    let plan = planned("", DELETED);
    assert_eq!((&plan.verdicts["old"], &plan.verdicts["new"]), (&Verdict::Wanted, &Verdict::Released));
}

#[test]
fn the_older_of_two_mailboxes_has_the_address() {
    let young = mbx("a-young", 200, "info@x.org");
    let old: Arc<Mailbox> = object("old", 100, "{address: bob@x.org, aliases: [info@x.org]}", "");
    let plan = run(&[md("x", "{domain: x.org}")], &[young, old], &Listing::default());
    assert_eq!(plan.verdicts["old"], Verdict::Wanted);
    assert_eq!(reason_of(&plan, "a-young"), reason::CONFLICT);
    assert!(!plan.desired.mailboxes.contains_key("info@x.org"));
}

#[test]
fn a_mailbox_is_served_without_a_refused_alias_and_reports_it() {
    let asks = |name: &str, created: i64, aliases: &str| {
        object::<Mailbox>(name, created, &format!("{{address: {name}@x.org, aliases: [{aliases}]}}"), "")
    };
    let boxes = [asks("alice", 1, "a.smith@x.org, info@x.org"), asks("bob", 2, "info@x.org")];
    let served = |listing: &Listing| {
        let mut plan = run(&[md("x", "{domain: x.org}")], &boxes, listing);
        let mut aliases =
            |name: &str| plan.desired.mailboxes.remove(&format!("{name}@x.org")).unwrap().aliases;
        let (alice, bob) = (aliases("alice").len(), aliases("bob").len());
        (alice, bob, plan)
    };
    let (alice, bob, plan) = served(&Listing::default());
    assert_eq!((alice, bob, reason_of(&plan, "bob")), (2, 0, reason::CONFLICT), "the older has it");
    // An alias stays with the mailbox that gets its mail now.
    let mut listing = listed(&["x.org"], &["alice@x.org", "bob@x.org"]);
    listing.mailboxes.get_mut("bob@x.org").unwrap().aliases = vec!["info@x.org".to_owned()];
    let (alice, bob, plan) = served(&listing);
    assert_eq!((alice, bob, reason_of(&plan, "alice")), (1, 1, reason::CONFLICT));
    assert_eq!(plan.verdicts["bob"], Verdict::Wanted);
}

#[test]
fn no_alias_is_taken_from_a_mailbox_while_the_mailnodes_do_not_report_which_it_has() {
    let young: Arc<Mailbox> = object("young", 2, "{address: young@x.org, aliases: [info@x.org]}", "");
    let old: Arc<Mailbox> = object("old", 1, "{address: old@x.org, aliases: [info@x.org]}", "");
    let mut listing = listed(&["x.org"], &["young@x.org", "old@x.org"]);
    listing.mailboxes.values_mut().for_each(|entry| entry.lists_aliases = false);
    let plan = run(&[md("x", "{domain: x.org}")], &[young, old], &listing);
    assert_eq!(reason_of(&plan, "young"), reason::CONFLICT);
    assert!(!plan.desired.mailboxes.contains_key("young@x.org"), "it stays as the mailnodes have it");
    assert!(plan.desired.remove_mailboxes.is_empty());
    assert_eq!(
        plan.desired.mailboxes["old@x.org"].aliases,
        ["info@x.org"],
        "they refuse it where it is taken"
    );
}

#[test]
fn the_address_of_a_deleted_mailbox_can_become_an_alias() {
    let gone: Arc<Mailbox> = object("gone", 1, "{address: gone@x.org}", DELETED);
    let heir: Arc<Mailbox> = object("heir", 2, "{address: heir@x.org, aliases: [gone@x.org]}", "");
    let listing = listed(&["x.org"], &["gone@x.org", "heir@x.org"]);
    let plan = run(&[md("x", "{domain: x.org}")], &[gone, heir], &listing);
    assert_eq!((&plan.verdicts["gone"], &plan.verdicts["heir"]), (&Verdict::Leaving, &Verdict::Wanted));
    assert!(plan.desired.remove_mailboxes.contains_key("gone@x.org"));
}

#[test]
fn the_older_of_two_domains_has_the_name() {
    let old: Arc<MailDomain> = object("old", 1, "{domain: x.org, aliases: [y.org]}", "");
    let young: Arc<MailDomain> = object("young", 2, "{domain: y.org}", "");
    let plan = run(&[young, old], &[], &Listing::default());
    assert_eq!(reason_of(&plan, "young"), reason::CONFLICT);
    assert_eq!(plan.desired.domains.len(), 1);
}

#[test]
fn a_mailbox_without_its_domain_waits_for_it() {
    let plan = run(&[], &[mbx("a", 1, "a@x.org")], &Listing::default());
    assert_eq!(reason_of(&plan, "a"), reason::DOMAIN_NOT_FOUND);
    let plan = run(&[md("x", "{domain: x.org}")], &[mbx("a", 1, "a@x.org")], &Listing::default());
    assert_eq!(plan.verdicts["a"], Verdict::Wanted);
}

#[test]
fn a_mailbox_does_without_aliases_until_their_domains_are_there() {
    let mailbox: Arc<Mailbox> = object("a", 1, "{address: a@x.org, aliases: [b@x.org, a@y.org]}", "");
    let told = |domains: &[Arc<MailDomain>], listing: &Listing| {
        run(domains, std::slice::from_ref(&mailbox), listing).verdicts["a"].clone()
    };
    let x = md("x", "{domain: x.org}");
    let served = listed(&["x.org"], &["a@x.org"]);
    for listing in [&Listing::default(), &served] {
        assert_eq!(told(std::slice::from_ref(&x), listing), Verdict::Partly(not_served("y.org")));
        assert_eq!(told(&[x.clone(), md("y", "{domain: y.org}")], listing), Verdict::Wanted);
    }
    assert_eq!(told(std::slice::from_ref(&x), &listed(&["x.org", "y.org"], &[])), Verdict::Wanted);
    let plan = run(std::slice::from_ref(&x), std::slice::from_ref(&mailbox), &served);
    assert_eq!(plan.desired.mailboxes["a@x.org"].aliases, ["b@x.org"]);
    // At an alias of a domain it is permanently invalid: the mailnodes report which address to use.
    let both = md("x", "{domain: x.org, aliases: [y.org]}");
    assert_eq!(told(std::slice::from_ref(&both), &Listing::default()), Verdict::Wanted);
    let plan = run(&[both], &[mbx("b", 1, "b@y.org")], &Listing::default());
    let Verdict::Blocked(why) = &plan.verdicts["b"] else { panic!("nobody is told") };
    assert!(why.message.ends_with("use b@x.org instead"), "{}", why.message);
}

#[test]
fn a_deleted_mailbox_keeps_its_mail_for_the_grace_period() {
    let retained: Arc<Mailbox> = object("r", 1, "{address: r@x.org, gracePeriod: 2h}", DELETED);
    let purged: Arc<Mailbox> = object("p", 1, "{address: p@x.org, deletionPolicy: Delete}", DELETED);
    let never: Arc<Mailbox> = object("n", 1, "{address: n@x.org}", DELETED);
    let plan = run(&[], &[retained, purged, never], &listed(&["x.org"], &["r@x.org", "p@x.org"]));
    assert_eq!(plan.desired.remove_mailboxes, [("p@x.org".into(), 0), ("r@x.org".into(), 7200)].into());
    assert_eq!((&plan.verdicts["r"], &plan.verdicts["n"]), (&Verdict::Leaving, &Verdict::Released));
}

#[test]
fn an_address_that_is_recreated_is_not_removed_by_its_predecessor() {
    let gone: Arc<Mailbox> = object("old", 1, "{address: a@x.org}", DELETED);
    let plan = run(
        &[md("x", "{domain: x.org}")],
        &[gone, mbx("new", 2, "a@x.org")],
        &listed(&["x.org"], &["a@x.org"]),
    );
    assert_eq!((&plan.verdicts["old"], &plan.verdicts["new"]), (&Verdict::Released, &Verdict::Wanted));
    assert!(plan.desired.remove_mailboxes.is_empty());
}

#[test]
fn a_deleted_domain_in_use_is_retained_and_an_empty_one_goes() {
    let gone: Arc<MailDomain> = object("x", 1, "{domain: x.org}", DELETED);
    let plan = run(std::slice::from_ref(&gone), &[mbx("a", 1, "a@x.org")], &listed(&["x.org"], &["a@x.org"]));
    assert_eq!((&plan.verdicts["x"], &plan.verdicts["a"]), (&Verdict::Released, &Verdict::Wanted));
    assert!(plan.outlived.contains("x"));
    let heir = [gone.clone(), object("new", 2, "{domain: x.org}", "")];
    let plan = run(&heir, &[mbx("a", 1, "a@x.org")], &listed(&["x.org"], &["a@x.org"]));
    assert_eq!(
        (&plan.verdicts["x"], plan.outlived.len()),
        (&Verdict::Released, 0),
        "the other speaks for it"
    );
    let plan = run(&[gone], &[], &listed(&["x.org"], &[]));
    assert_eq!((&plan.verdicts["x"], plan.outlived.len()), (&Verdict::Leaving, 0));
    assert!(plan.desired.remove_domains.contains("x.org"));
}

#[test]
fn a_domain_deleted_with_policy_delete_takes_its_mailboxes_along() {
    let gone: Arc<MailDomain> = object("x", 1, "{domain: x.org, deletionPolicy: Delete}", DELETED);
    let listing = listed(&["x.org", "y.org"], &["a@x.org", "bulk@x.org", "b@y.org"]);
    let plan = run(&[gone], &[mbx("a", 1, "a@x.org"), mbx("b", 1, "b@y.org")], &listing);
    let going: Vec<_> = plan.desired.remove_mailboxes.keys().collect();
    assert_eq!(going, ["a@x.org", "bulk@x.org"]);
    assert_eq!(reason_of(&plan, "a"), reason::DOMAIN_NOT_FOUND);
    assert_eq!(plan.verdicts["b"], Verdict::Wanted);
}

#[test]
fn paused_objects_are_left_alone() {
    let pause = ", annotations: {quorumail.io/paused: 'true'}";
    let domain: Arc<MailDomain> = object("x", 1, "{domain: x.org}", pause);
    let mailbox: Arc<Mailbox> = object("a", 1, "{address: a@x.org}", &format!("{DELETED}{pause}"));
    let plan = run(&[domain], &[mailbox], &listed(&["x.org"], &["a@x.org"]));
    assert_eq!((&plan.verdicts["x"], &plan.verdicts["a"]), (&Verdict::Paused, &Verdict::Paused));
    assert!(plan.desired.domains.is_empty() && plan.desired.remove_mailboxes.is_empty());
    assert!(plan.desired.leave_domains.contains("x.org"));
}

#[test]
fn a_missing_secret_blocks_only_its_mailbox() {
    let missing = Observed::no(kind::READY, reason::SECRET_NOT_FOUND, "no Secret");
    let boxes = [mbx("a", 1, "a@x.org"), mbx("b", 1, "b@x.org")];
    let credentials =
        [("a".to_owned(), Err(missing)), ("b".to_owned(), Ok(Credential::from_secret(b"x").unwrap()))].into();
    let plan = plan(
        &[md("x", "{domain: x.org}")],
        &boxes,
        NO_LISTS,
        &credentials,
        &DomainKeys::new(),
        &Listing::default(),
        &home(),
    );
    assert_eq!(reason_of(&plan, "a"), reason::SECRET_NOT_FOUND);
    assert_eq!(plan.verdicts["b"], Verdict::Wanted);
    assert!(!plan.desired.mailboxes.contains_key("a@x.org"));
}

#[test]
fn a_mailbox_is_suspended_whatever_else_is_wrong_with_it() {
    let missing = Observed::no(kind::READY, reason::SECRET_NOT_FOUND, "no Secret");
    let spec = "{address: a@x.org, aliases: [a@nowhere.org], suspended: true}";
    let told = |credential: Result<Credential, Observed>| {
        let plan = plan(
            &[md("x", "{domain: x.org}")],
            &[object::<Mailbox>("a", 1, spec, "")],
            NO_LISTS,
            &[("a".to_owned(), credential)].into(),
            &DomainKeys::new(),
            &listed(&["x.org"], &["a@x.org"]),
            &home(),
        );
        let wanted = &plan.desired.mailboxes["a@x.org"];
        assert!(wanted.suspended && wanted.aliases.is_empty());
        (wanted.credential.clone(), reason_of(&plan, "a").to_owned())
    };
    let secret = Credential::from_secret(b"x").unwrap();
    assert_eq!(told(Ok(secret.clone())), (secret, reason::DOMAIN_NOT_FOUND.to_owned()));
    assert_eq!(told(Err(missing)).0, Credential::None);
}

#[test]
fn a_domain_is_served_without_an_alias_that_is_anothers_and_keeps_those_that_it_has() {
    let domains = [
        object("old", 1, "{domain: x.org, aliases: [z.org]}", ""),
        object("young", 2, "{domain: y.org, aliases: [own.org, z.org], catchAll: a@y.org}", ""),
    ];
    let mut listing = listed(&["x.org", "y.org"], &[]);
    let put = format!("{REVISION_PREFIX}0");
    listing.domains.values_mut().for_each(|entry| entry.revision.clone_from(&put));
    let served = |listing: &Listing| {
        let plan = run(&domains, &[mbx("a", 3, "a@y.org")], listing);
        let aliases = |domain: &str| plan.desired.domains[domain].aliases.clone();
        assert_eq!(plan.desired.domains["y.org"].catch_all.as_deref(), Some("a@y.org"));
        (aliases("x.org"), aliases("y.org"), plan)
    };
    let (old, young, plan) = served(&listing);
    assert_eq!((old, young), (vec!["z.org".to_owned()], vec!["own.org".to_owned()]));
    assert_eq!(
        (&plan.verdicts["old"], reason_of(&plan, "young")),
        (&Verdict::Wanted, reason::ALIAS_CONFLICT)
    );
    // The older one asks for it later.
    listing.aliases.insert("z.org".to_owned(), "y.org".to_owned());
    let (old, young, plan) = served(&listing);
    assert_eq!((old.len(), young.len()), (0, 2));
    assert_eq!(
        (reason_of(&plan, "old"), &plan.verdicts["young"]),
        (reason::ALIAS_CONFLICT, &Verdict::Wanted)
    );
}

#[test]
fn a_domain_whose_keys_cannot_be_read_keeps_those_that_the_mailnodes_have() {
    let domains = [md("x", "{domain: x.org}"), md("y", "{domain: y.org}")];
    let none = BTreeMap::new();
    let key = crate::directory::DkimKey {
        selector: "s1".to_owned(),
        algorithm: quorumail_authentication::Algorithm::Ed25519,
        private: b"key".to_vec(),
    };
    let keys = [("x".to_owned(), None), ("y".to_owned(), Some(vec![key.clone()]))].into();
    let boxes: [Arc<Mailbox>; 0] = [];
    let listed_already =
        plan(&domains, &boxes, NO_LISTS, &none, &keys, &listed(&["x.org", "y.org"], &[]), &home());
    assert_eq!(listed_already.verdicts["x"], Verdict::Wanted);
    assert!(listed_already.desired.leave_domains.contains("x.org"));
    assert_eq!(listed_already.desired.domains["y.org"].keys, [key]);
    // A new domain is still served.
    let new = plan(&domains, &boxes, NO_LISTS, &none, &keys, &listed(&[], &[]), &home());
    assert!(new.desired.domains["x.org"].keys.is_empty());
}

#[test]
fn a_catch_all_that_is_no_mailbox_is_reported_and_the_domain_is_served() {
    let mailbox: Arc<Mailbox> = object("a", 1, "{address: a@x.org, aliases: [info@x.org]}", "");
    let lacks = |catch_all: &str, mailboxes: &[Arc<Mailbox>]| {
        let domain = md("x", &format!("{{domain: x.org, aliases: [y.org], catchAll: {catch_all}}}"));
        let mut plan = run(&[domain], mailboxes, &listed(&[], &["bulk@x.org"]));
        assert!(plan.desired.domains.contains_key("x.org") && plan.verdicts["x"] == Verdict::Wanted);
        plan.lacking.remove("x").map(|observed| observed.message)
    };
    for there in ["a@x.org", "info@x.org", "a@y.org", "bulk@x.org"] {
        assert_eq!(lacks(there, std::slice::from_ref(&mailbox)), None);
    }
    for nobody in ["b@x.org", "a@elsewhere.example"] {
        assert!(lacks(nobody, std::slice::from_ref(&mailbox)).unwrap().contains(nobody));
    }
    assert!(lacks("a@x.org", &[]).is_some());
}

#[test]
fn a_forwarding_to_nobody_is_reported_and_the_mailbox_is_served() {
    let lacks = |to: &str, domain: &str| {
        let spec = format!("{{address: a@x.org, forwarding: {{to: [b@x.org, {to}]}}}}");
        let mailboxes = [object("a", 2, &spec, ""), mbx("b", 2, "b@x.org")];
        let mut listing = listed(&[], &["bulk@x.org"]);
        listing.lists.insert("all@x.org".to_owned(), Default::default());
        let mut plan = run(&[md("x", domain)], &mailboxes, &listing);
        assert_eq!(plan.verdicts["a"], Verdict::Wanted);
        plan.lacking.remove("a").map(|observed| observed.message)
    };
    let domain = "{domain: x.org, aliases: [y.org]}";
    for there in ["b@y.org", "bulk@x.org", "all@x.org", "all-owner@x.org", "c@elsewhere.example"] {
        assert_eq!(lacks(there, domain), None, "{there}");
    }
    assert!(lacks("c@x.org", domain).unwrap().contains("c@x.org"));
    assert!(lacks("c@y.org", domain).is_some());
    assert_eq!(lacks("c@x.org", "{domain: x.org, catchAll: b@x.org}"), None);
}

#[test]
fn mailboxes_without_a_quota_have_that_of_their_domain() {
    let domains = [md("x", "{domain: x.org, defaultQuota: {storage: 1Ki}}"), md("y", "{domain: y.org}")];
    let own = object("own", 2, "{address: own@x.org, quota: {storage: 2Ki}}", "");
    let none = object("none", 2, "{address: none@x.org, quota: {}}", "");
    let mailboxes = [mbx("a", 2, "a@x.org"), own, none, mbx("b", 2, "b@y.org")];
    let plan = run(&domains, &mailboxes, &Listing::default());
    let quota = |address: &str| plan.desired.mailboxes[address].quota_bytes;
    assert_eq!(
        (quota("a@x.org"), quota("own@x.org"), quota("none@x.org"), quota("b@y.org")),
        (1024, 2048, 0, 0)
    );
}

#[test]
fn a_domain_that_is_served_is_nobodys_new_alias_and_no_mailbox_loses_its_limits() {
    let asks = "{domain: x.org, aliases: [y.org], defaultQuota: {storage: 1Ki}}";
    let domains = [md("old", asks), object("young", 2, "{domain: y.org, defaultQuota: {storage: 2Ki}}", "")];
    let mut listing = listed(&["x.org", "y.org"], &[]);
    let put = format!("{REVISION_PREFIX}0");
    listing.domains.values_mut().for_each(|entry| entry.revision.clone_from(&put));
    let plan = run(&domains, &[mbx("a", 3, "a@x.org"), mbx("b", 3, "b@y.org")], &listing);
    assert_eq!(
        (reason_of(&plan, "old"), &plan.verdicts["young"]),
        (reason::ALIAS_CONFLICT, &Verdict::Wanted)
    );
    let quota = |address: &str| plan.desired.mailboxes[address].quota_bytes;
    assert_eq!((quota("a@x.org"), quota("b@y.org")), (1024, 2048));
}

#[test]
fn a_domain_forbids_its_users_to_forward_unless_their_mailbox_allows_it() {
    let domains = [md("x", "{domain: x.org, allowUserForwarding: false}"), md("y", "{domain: y.org}")];
    let mailboxes = [
        object("a", 1, "{address: a@x.org}", ""),
        object("b", 1, "{address: b@x.org, allowUserForwarding: true}", ""),
        object("c", 1, "{address: c@y.org}", ""),
    ];
    let plan = run(&domains, &mailboxes, &Listing::default());
    let setting = |address: &str| plan.desired.mailboxes[address].user_forwarding;
    assert_eq!(["a@x.org", "b@x.org", "c@y.org"].map(setting), [Some(false), Some(true), None]);
}

#[test]
fn a_mailbox_has_the_retention_of_its_domain_unless_it_sets_its_own() {
    let domains =
        [md("x", "{domain: x.org, defaultRetention: {trash: 1m, junk: 2m}}"), md("y", "{domain: y.org}")];
    let mailboxes = [
        object("a", 1, "{address: a@x.org}", ""),
        object("b", 1, "{address: b@x.org, retention: {archiveAfter: 3m}}", ""),
        object("c", 1, "{address: c@x.org, retention: {}}", ""),
        object("d", 1, "{address: d@y.org}", ""),
    ];
    let plan = run(&domains, &mailboxes, &Listing::default());
    let seconds = |address: &str| {
        let retention = plan.desired.mailboxes[address].retention?;
        Some((retention.trash_seconds, retention.junk_seconds, retention.archive_seconds))
    };
    assert_eq!(
        ["a@x.org", "b@x.org", "c@x.org", "d@y.org"].map(seconds),
        [Some((60, 120, 0)), Some((0, 0, 180)), None, None]
    );
}

/// A change of the requests to the mailnodes shows in `snapshots/`; CONTRIBUTING.md says how to accept it.
#[test]
fn what_the_mailnodes_are_told_changes_only_on_purpose() {
    let domain = "{domain: Example.org, aliases: [example.net], catchAll: alice@example.org, \
                  defaultQuota: {storage: 5Gi, messages: 9}, mtaSts: {mode: Enforce}}";
    let alice = "{address: Alice@example.org, displayName: Alice, aliases: [a.smith@example.org], quota: {storage: 1Gi}, \
                 suspended: true, permissions: {send: false}, forwarding: {to: [bob@example.org, c@elsewhere.example], keepCopy: true}}";
    let mailboxes = [object("alice", 1, alice, ""), mbx("bob", 1, "bob@example.org")];
    let list: Arc<MailingList> = Arc::new(
        serde_yaml::from_str(
            "{apiVersion: quorumail.io/v1alpha1, kind: MailingList, metadata: {name: all, uid: all}, \
             spec: {address: all@example.org, memberSelector: {}, members: [{address: boss@elsewhere.example, role: Owner}], \
             posting: Moderated, subjectPrefix: '[all]', replyTo: List, subscription: Approve, maxMessageSize: 1Mi, archive: Members}}",
        )
        .unwrap(),
    );
    let credentials = ["alice", "bob"]
        .map(|name| (name.to_owned(), Ok(Credential::from_secret(b"secret").unwrap())))
        .into();
    let keys = [("x".to_owned(), Some(Vec::new()))].into();
    let domains = [md("x", domain)];
    let plan = plan(&domains, &mailboxes, &[list], &credentials, &keys, &Listing::default(), &home());
    assert!(plan.verdicts.values().all(|verdict| *verdict == Verdict::Wanted), "{:?}", plan.verdicts);
    let told = format!("{:#?}\n", plan.desired);
    assert!(!told.contains("secret\""), "a password is told");
    insta::with_settings!({ prepend_module_to_snapshot => false, omit_expression => true }, {
        insta::assert_snapshot!("directory", told);
    });
}
