use std::sync::Arc;

use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
use quorumail_crds::{MailDomain, extension::Extended, mailinglist::Posting};
use quorumail_proto::admin::{DomainEntry, ListEntry, MailboxEntry, ReusedReference};

use super::*;
use crate::{
    accounts::{
        plan::{Plan, plan},
        reused,
    },
    directory::{Credential, Listing, Step},
    tenancy::Tenancy,
};

fn list(name: &str, spec: &str) -> Arc<MailingList> {
    let text = format!(
        "{{apiVersion: quorumail.io/v1alpha1, kind: MailingList, metadata: {{name: {name}, uid: {name}, namespace: mail}}, \
         spec: {spec}}}"
    );
    quorumail_crds::compat::released(&serde_yaml::from_str::<Extended<MailingList>>(&text).unwrap())
}

fn mailbox(name: &str, labels: &str) -> Arc<Mailbox> {
    let text = format!(
        "{{apiVersion: quorumail.io/v1alpha1, kind: Mailbox, metadata: {{name: {name}, uid: box-{name}, namespace: mail, \
         labels: {labels}}}, spec: {{address: {name}@example.org, aliases: [{name}2@example.org]}}}}"
    );
    Arc::new(serde_yaml::from_str(&text).unwrap())
}

fn served() -> Listing {
    let mut listing = Listing::default();
    let domain = DomainEntry { domain: "example.org".to_owned(), ..DomainEntry::default() };
    listing.domains.insert("example.org".to_owned(), domain);
    listing
}

fn planned(lists: &[Arc<MailingList>], mailboxes: &[Arc<Mailbox>], listing: &Listing) -> Plan {
    with_domains(&[], lists, mailboxes, listing)
}

fn with_domains(
    domains: &[Arc<MailDomain>],
    lists: &[Arc<MailingList>],
    mailboxes: &[Arc<Mailbox>],
    listing: &Listing,
) -> Plan {
    let credentials = mailboxes.iter().map(|m| (uid(&**m), Ok(Credential::None))).collect();
    let keys = domains.iter().map(|d| (uid(&**d), Some(Vec::new()))).collect();
    plan(domains, mailboxes, lists, &credentials, &keys, listing, &Tenancy::without_namespaces())
}

fn blocked(plan: &Plan, uid: &str) -> (&'static str, String) {
    match &plan.verdicts[uid] {
        Verdict::Blocked(observed) | Verdict::Partly(observed) => (observed.reason, observed.message.clone()),
        other => panic!("{uid} is {other:?}"),
    }
}

#[test]
fn members_are_those_named_and_those_meant_by_labels() {
    // The owner of that domain must not get the list's mail.
    let mut mistyped = (*mailbox("dora", "{team: blue}")).clone();
    mistyped.spec.address = "dora@exmaple.org".to_owned();
    let people = [
        mailbox("alice", "{team: blue}"),
        mailbox("bob", "{team: red}"),
        mailbox("carol", "{team: blue}"),
        Arc::new(mistyped),
    ];
    let spec = "{address: blue@example.org, memberSelector: {matchLabels: {team: blue}}, \
                members: [{address: carol@example.org, role: Owner}, {address: x@example.net}]}";
    let plan = planned(&[list("blue", spec)], &people, &served());
    assert_eq!(plan.verdicts["blue"], Verdict::Wanted);
    let members: Vec<_> = plan.desired.lists["blue@example.org"].members.clone().into_iter().collect();
    use quorumail_crds::mailinglist::ListRole::{Member, Owner};
    let expected = [("alice@example.org", Member), ("carol@example.org", Owner), ("x@example.net", Member)];
    assert_eq!(members, expected.map(|(address, role)| (address.to_owned(), role)));
}

#[test]
fn what_cannot_be_served_is_reported_in_words() {
    let people = [mailbox("alice", "{}")];
    let lists = [
        list("taken", "{address: alice2@example.org}"),
        list("nowhere", "{address: a@example.com}"),
        list("first", "{address: twice@example.org}"),
        list("second", "{address: twice@example.org}"),
        list("wrong", "{address: w@example.org, members: [{address: nobody}]}"),
        list("itself", "{address: i@example.org, members: [{address: i@example.org}]}"),
        list(
            "selects",
            "{address: s@example.org, memberSelector: {matchExpressions: [{key: a, operator: In}]}}",
        ),
    ];
    let plan = planned(&lists, &people, &served());
    let told = |uid: &str, reason: &str, words: &str| {
        let found = blocked(&plan, uid);
        assert!(found.0 == reason && found.1.contains(words), "{uid}: {found:?}");
    };
    told("taken", reason::CONFLICT, "belongs to Mailbox alice");
    told("nowhere", reason::DOMAIN_NOT_FOUND, "example.com is not served");
    told("second", reason::CONFLICT, "belongs to MailingList first");
    told("wrong", reason::INVALID_SPEC, "member \"nobody\"");
    told("itself", reason::INVALID_SPEC, "its own member");
    assert_eq!(plan.desired.lists.keys().filter(|address| address.starts_with("twice")).count(), 1);
}

#[test]
fn a_list_has_at_most_ten_thousand_members() {
    let members = |count: usize| {
        let members: Vec<_> = (0..count).map(|n| format!("{{address: m{n}@example.net}}")).collect();
        list("big", &format!("{{address: big@example.org, members: [{}]}}", members.join(", ")))
    };
    let plan = planned(&[members(10_000)], &[], &served());
    assert_eq!(plan.verdicts["big"], Verdict::Wanted);
    let plan = planned(&[members(10_001)], &[], &served());
    assert!(blocked(&plan, "big").1.contains("10001 members"));
}

#[test]
fn a_list_whose_selector_outgrows_the_limit_follows_its_spec_and_leaves_out_the_newest() {
    let student = |name: &str, created| {
        let mut student = (*mailbox(name, "{year: one}")).clone();
        student.metadata.creation_timestamp = Some(Time(Timestamp::from_second(created).unwrap()));
        Arc::new(student)
    };
    let named: Vec<_> = (0..9998).map(|n| format!("{{address: m{n}@example.net}}")).collect();
    let spec = format!(
        "{{address: big@example.org, posting: Owners, memberSelector: {{matchLabels: {{year: one}}}}, \
         members: [{{address: dean@example.org, role: Owner}}, {}]}}",
        named.join(", ")
    );
    let students = [student("ann", 3), student("bob", 2), student("zoe", 1), student("dean", 4)];

    let plan = planned(&[list("big", &spec)], &students, &served());

    let wanted = &plan.desired.lists["big@example.org"];
    assert_eq!((wanted.members.len(), wanted.posting), (10_000, Posting::Owners));
    assert_eq!(wanted.members["dean@example.org"], ListRole::Owner);
    assert!(wanted.members.contains_key("zoe@example.org"));
    let message = blocked(&plan, "big").1;
    assert!(
        message.starts_with("2 of the mailboxes") && message.contains("such as bob@example.org"),
        "{message}"
    );
}

#[test]
fn a_deleted_list_goes_and_then_its_resource() {
    let mut leaving = (*list("old", "{address: old@example.org}")).clone();
    leaving.metadata.deletion_timestamp = Some(Time(Timestamp::UNIX_EPOCH));
    let leaving = [Arc::new(leaving)];
    let mut listing = served();
    let entry = ListEntry { address: "old@example.org".to_owned(), ..ListEntry::default() };
    listing.lists.insert("old@example.org".to_owned(), entry);
    let plan = planned(&leaving, &[], &listing);
    assert_eq!(plan.verdicts["old"], Verdict::Leaving);
    assert_eq!(plan.desired.remove_lists["old@example.org"], DEFAULT_KEEP_SECONDS);
    assert_eq!(planned(&leaving, &[], &served()).verdicts["old"], Verdict::Released);
    // A mailbox that gets its address takes nothing over.
    let plan = planned(&leaving, &[mailbox("old", "{}")], &listing);
    assert_eq!((&plan.verdicts["old"], &plan.verdicts["box-old"]), (&Verdict::Leaving, &Verdict::Wanted));
}

#[test]
fn a_list_that_is_not_to_be_kept_is_kept_all_the_same_when_only_its_domain_goes() {
    let text = "{apiVersion: quorumail.io/v1alpha1, kind: MailDomain, metadata: {name: d, uid: d, namespace: mail, \
                deletionTimestamp: '2026-01-01T00:00:00Z'}, spec: {domain: example.org, deletionPolicy: Delete}}";
    let domain: Arc<MailDomain> = Arc::new(serde_yaml::from_str(text).unwrap());
    let mut brief = (*list("brief", "{address: brief@example.org, deletionPolicy: Delete}")).clone();
    let mut listing = served();
    listing.lists.insert("brief@example.org".to_owned(), ListEntry::default());
    let plan = with_domains(&[domain], &[Arc::new(brief.clone())], &[], &listing);
    assert_eq!(plan.desired.remove_lists["brief@example.org"], DEFAULT_KEEP_SECONDS);
    brief.metadata.deletion_timestamp = Some(Time(Timestamp::UNIX_EPOCH));
    let plan = planned(&[Arc::new(brief)], &[], &listing);
    assert_eq!(plan.desired.remove_lists["brief@example.org"], 0);
}

/// The same object, created at this second.
fn made<K: kube::Resource + Clone>(object: &Arc<K>, second: i64) -> Arc<K> {
    let mut object = (**object).clone();
    object.meta_mut().creation_timestamp = Some(Time(Timestamp::from_second(second).unwrap()));
    Arc::new(object)
}

#[test]
fn of_a_list_and_a_mailbox_the_older_has_the_address_and_the_other_is_reported() {
    let conflict = |plan: &Plan, uid: &str| match &plan.verdicts[uid] {
        Verdict::Wanted => None,
        _ => Some(blocked(plan, uid).0),
    };
    // The mailbox has its own address, and the alias alice2@.
    for address in ["alice@example.org", "alice2@example.org"] {
        let list = list("team", &format!("{{address: {address}}}"));
        let alice = mailbox("alice", "{}");
        let decided = |list_made: i64, alice_made: i64, listing: &Listing| {
            let plan = planned(&[made(&list, list_made)], &[made(&alice, alice_made)], listing);
            let asked = (plan.desired.lists.len(), plan.desired.mailboxes.len());
            (conflict(&plan, "team"), conflict(&plan, "box-alice"), asked)
        };
        let without_alias = usize::from(address == "alice2@example.org");
        let to_list = (None, Some(reason::CONFLICT), (1, without_alias));
        let to_alice = (Some(reason::CONFLICT), None, (0, 1));
        assert_eq!(decided(1, 2, &served()), to_list, "{address}");
        assert_eq!(decided(2, 1, &served()), to_alice, "{address}");
        // A served address stays with its holder, however old the other claimant is: an old mailbox requests a new
        // alias.
        let mut has_list = served();
        has_list.lists.insert(address.to_owned(), ListEntry::default());
        assert_eq!(decided(2, 1, &has_list), to_list, "{address}");
        let mut has_alice = served();
        let entry =
            MailboxEntry { aliases: vec!["alice2@example.org".to_owned()], ..MailboxEntry::default() };
        has_alice.mailboxes.insert("alice@example.org".to_owned(), entry);
        assert_eq!(decided(1, 2, &has_alice), to_alice, "{address}");
    }
}

#[test]
fn members_that_do_not_exist_and_a_list_without_moderators_are_reported_and_the_list_is_served() {
    let text = "{apiVersion: quorumail.io/v1alpha1, kind: MailDomain, metadata: {name: d, uid: d, namespace: mail}, \
                spec: {domain: example.org, aliases: [example.com]}}";
    let domain: Arc<MailDomain> = Arc::new(serde_yaml::from_str(text).unwrap());
    let mut listing = served();
    let bulk = MailboxEntry { aliases: vec!["sales@example.org".to_owned()], ..MailboxEntry::default() };
    listing.mailboxes.insert("bulk@example.org".to_owned(), bulk);
    let lacks = |spec: &str| {
        let lists = [
            list("team", &format!("{{address: team@example.org, {spec}}}")),
            list("all", "{address: all@example.org}"),
        ];
        let mut plan =
            with_domains(std::slice::from_ref(&domain), &lists, &[mailbox("alice", "{}")], &listing);
        assert_eq!(plan.verdicts["team"], Verdict::Wanted, "{spec}");
        plan.lacking.remove("team").map(|observed| (observed.reason, observed.message))
    };
    let owner = "{address: alice@example.org, role: Owner}";
    for there in [
        "alice2@example.com",
        "bulk@example.org",
        "sales@example.org",
        "all@example.org",
        "all-owner@example.org",
        "x@elsewhere.example",
    ] {
        assert_eq!(lacks(&format!("members: [{owner}, {{address: {there}}}]")), None, "{there}");
    }
    let found =
        lacks(&format!("members: [{owner}, {{address: bob@example.org}}, {{address: eve@example.com}}]"));
    let (why, message) = found.unwrap();
    assert!(why == reason::MEMBER_NOT_FOUND && message.contains("bob@example.org and 1 more"), "{message}");

    // It gets no notices.
    let unread = "members: [{address: all@example.org, role: Owner}]";
    let limited = format!("posting: Anyone, maxMessageSize: 1Mi, {unread}");
    for spec in ["posting: Moderated", "posting: Anyone, subscription: Approve", unread, limited.as_str()] {
        assert_eq!(lacks(spec).map(|found| found.0), Some(reason::MODERATOR_NOT_FOUND), "{spec}");
    }
    for spec in [
        // It rejects posts of non-members, and needs no moderator.
        "memberSelector: {}",
        "posting: Anyone",
        "posting: Anyone, maxMessageSize: 1Mi",
        "posting: Owners",
        "members: [{address: x@elsewhere.example, role: Moderator}]",
    ] {
        assert_eq!(lacks(spec), None, "{spec}");
    }
    // One condition reports both.
    let (why, message) = lacks("members: [{address: bob@example.org, role: Owner}]").unwrap();
    assert!(why == reason::MEMBER_NOT_FOUND && message.contains("Moderator or Owner"), "{message}");
}

#[test]
fn the_new_holder_of_an_address_is_added_again_if_only_the_selector_means_it() {
    let people = ["alice", "bob", "carol"].map(|name| mailbox(name, "{team: blue}"));
    let spec = "{address: blue@example.org, memberSelector: {}, members: [{address: bob@example.org}]}";
    let lists = [list("blue", spec)];
    let reference = |name: &str| ReusedReference {
        owner: "blue@example.org".to_owned(),
        address: format!("{name}@example.org"),
        field: "members".to_owned(),
    };
    let (plan, mut lapsed) =
        (planned(&lists, &people, &served()), vec![reference("alice"), reference("bob")]);

    let steps = reused::deselect(&plan, &lists, &mut lapsed);

    let [Step::PutList(reduced)] = &steps[..] else { panic!("one list") };
    assert_eq!(Vec::from_iter(reduced.members.keys()), ["bob@example.org", "carol@example.org"]);
    assert_eq!(lapsed, [reference("bob")]);
    assert!(reused::deselect(&plan, &lists, &mut lapsed).is_empty());
}

#[test]
fn a_list_is_served_without_an_alias_that_it_cannot_have() {
    let mut listing = served();
    listing.aliases.insert("example.net".to_owned(), "example.org".to_owned());
    for (alias, expected) in [
        ("alice2@example.org", reason::CONFLICT),
        ("all@example.com", reason::DOMAIN_NOT_FOUND),
        ("staff@example.net", reason::INVALID_SPEC),
    ] {
        let spec =
            format!("{{address: team@example.org, aliases: [{alias}, crew@example.org, team@example.org]}}");
        let plan = planned(&[list("team", &spec)], &[mailbox("alice", "{}")], &listing);
        assert_eq!(blocked(&plan, "team").0, expected, "{alias}");
        assert_eq!(plan.desired.lists["team@example.org"].settings().aliases, ["crew@example.org"]);
    }
}

#[test]
fn an_alias_stays_with_the_list_that_it_is_served_for() {
    let mut listing = served();
    listing.lists.insert("team@example.org".to_owned(), ListEntry::default());
    listing.set_list_aliases("team@example.org", &["crew@example.org".to_owned()]);
    let lists = [
        list("older", "{address: crew@example.org}"),
        list("outer", "{address: all@example.org, members: [{address: crew@example.org}]}"),
        list("team", "{address: team@example.org, aliases: [crew@example.org]}"),
    ];
    let plan = planned(&lists, &[], &listing);
    assert_eq!(blocked(&plan, "older").0, reason::CONFLICT);
    assert_eq!((&plan.verdicts["team"], &plan.verdicts["outer"]), (&Verdict::Wanted, &Verdict::Wanted));
}

#[test]
fn legacy_delivery_without_a_route_is_reported() {
    let text = "{apiVersion: quorumail.io/v1alpha1, kind: MailDomain, metadata: {name: d, uid: d, namespace: mail}, \
                spec: {domain: example.org}}";
    let domain: Arc<MailDomain> = Arc::new(serde_yaml::from_str(text).unwrap());
    let lists = [list("team", "{address: team@example.org, delivery: Legacy}")];
    let plan = with_domains(&[domain], &lists, &[], &served());
    assert!(plan.desired.lists["team@example.org"].settings().legacy_delivery);
    assert_eq!(plan.lacking["team"].reason, reason::NO_LEGACY_ROUTE);
}
