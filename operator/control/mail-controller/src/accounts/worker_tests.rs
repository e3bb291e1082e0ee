use quorumail_client::ownership::Owner;
use quorumail_core::directory::{DesiredDomain, DesiredMailbox};
use quorumail_crds::{MailDomainSpec, MailboxSpec};
use quorumail_proto::admin::DeleteList;

use super::*;

fn put_mailbox(address: &str) -> Step {
    let spec: MailboxSpec = serde_yaml::from_str(&format!("{{address: {address}}}")).unwrap();
    Step::PutMailbox(Box::new(DesiredMailbox::new(&spec, Owner::default(), Credential::None, None)))
}

fn put_domain(domain: &str) -> Step {
    let spec: MailDomainSpec = serde_yaml::from_str(&format!("{{domain: {domain}}}")).unwrap();
    Step::PutDomain(DesiredDomain::new(&spec, Owner::default(), Vec::new()))
}

fn delete(address: &str) -> Step {
    Step::DeleteMailbox { address: address.to_owned(), keep_seconds: 0 }
}

fn subjects(steps: &[Step]) -> Vec<&str> {
    steps.iter().map(Step::subject).collect()
}

#[test]
fn accounts_that_are_there_do_not_wait_for_thousands_of_new_ones() {
    let entry = MailboxEntry { address: "z@x.org".to_owned(), ..MailboxEntry::default() };
    let listing = Listing { mailboxes: [("z@x.org".to_owned(), entry)].into(), ..Listing::default() };
    let new: Vec<_> = (0..1000).map(|number| put_mailbox(&format!("m{number}@x.org"))).collect();
    let mut steps = vec![delete("gone@x.org"), put_domain("x.org")];
    steps.extend(new);
    steps.push(put_mailbox("z@x.org"));
    let later = put_off(&mut steps, &HashSet::new(), &listing);
    assert_eq!(subjects(&steps)[..4], ["gone@x.org", "x.org", "z@x.org", "m0@x.org"]);
    assert_eq!((steps.len(), later.len()), (MAX_STEPS, 1003 - MAX_STEPS));
    assert!(later.contains("m999@x.org") && steps.iter().all(|step| !later.contains(step.subject())));
}

#[test]
fn nothing_is_put_for_what_has_no_finalizer() {
    let unmarked: HashSet<String> = ["a@x.org", "b@x.org", "y.org"].map(str::to_owned).into();
    let mut steps = vec![
        delete("a@x.org"),
        put_domain("x.org"),
        put_domain("y.org"),
        put_mailbox("b@x.org"),
        put_mailbox("c@x.org"),
        put_mailbox("d@y.org"),
    ];
    let later = put_off(&mut steps, &unmarked, &Listing::default());
    assert_eq!(subjects(&steps), ["a@x.org", "x.org", "c@x.org"]);
    assert_eq!(later, ["y.org", "b@x.org", "d@y.org"].map(str::to_owned).into());
}

#[test]
fn what_a_deleted_list_had_is_not_another_s() {
    let address = || "all@x.org".to_owned();
    for (keep_seconds, is_anothers) in [(60, true), (0, false)] {
        let entry = ListEntry { revision: "r1-0@a".to_owned(), ..ListEntry::default() };
        let mut listing = Listing { lists: [(address(), entry)].into(), ..Listing::default() };
        let delete = Change::DeleteList(DeleteList { address: address(), keep_seconds });
        record(&mut listing, &DirectoryChange { change: Some(delete) }, 0);
        assert!(listing.lists.is_empty());
        assert_eq!(listing.is_anothers("all@x.org", &Owner::default()), is_anothers);
    }
}

#[test]
fn a_name_that_another_keeps_is_not_asked_for_again_and_again() {
    use Code::{Conflict, Invalid, Ok, Unavailable};
    for (codes, expected) in [
        (vec![], 0),
        (vec![Ok, Invalid], 0),
        (vec![Conflict, Ok], 1),
        (vec![Conflict, Invalid], 0),
        (vec![Conflict, Unavailable], 2),
    ] {
        assert_eq!(unfinished(&codes), expected, "{codes:?}");
    }
}

#[test]
fn what_is_refused_for_an_alias_is_put_with_those_that_it_has() {
    let spec: MailboxSpec =
        serde_yaml::from_str("{address: a@x.org, aliases: [has@x.org, new@x.org], suspended: true}").unwrap();
    let wanted =
        Step::PutMailbox(Box::new(DesiredMailbox::new(&spec, Owner::default(), Credential::None, None)));
    let aliases = |listing: &Listing| match without_new_aliases(&wanted, listing) {
        Some(Step::PutMailbox(left)) => Some((left.suspended, left.aliases)),
        _ => None,
    };
    let listed = |aliases: &[&str], lists_aliases| {
        let aliases = aliases.iter().map(|alias| (*alias).to_owned()).collect();
        let entry = MailboxEntry { aliases, lists_aliases, ..MailboxEntry::default() };
        Listing { mailboxes: [("a@x.org".to_owned(), entry)].into(), ..Listing::default() }
    };
    assert_eq!(aliases(&Listing::default()), Some((true, vec![])), "it is new");
    assert_eq!(aliases(&listed(&["Has@x.org"], true)), Some((true, vec!["has@x.org".to_owned()])));
    assert_eq!(aliases(&listed(&[], false)), None, "an older mailnode: it may lose one");
    assert_eq!(aliases(&listed(&["has@x.org", "new@x.org"], true)), None, "that was not why");

    let spec: MailDomainSpec = serde_yaml::from_str("{domain: x.org, aliases: [has.org, new.org]}").unwrap();
    let wanted = Step::PutDomain(DesiredDomain::new(&spec, Owner::default(), Vec::new()));
    let owners = [("has.org", "x.org"), ("new.org", "y.org")];
    let aliases = owners.map(|(alias, owner)| (alias.to_owned(), owner.to_owned())).into();
    let Some(Step::PutDomain(left)) =
        without_new_aliases(&wanted, &Listing { aliases, ..Listing::default() })
    else {
        panic!("it is not put")
    };
    assert_eq!(left.aliases, ["has.org"]);
    assert_eq!(without_new_aliases(&put_domain("x.org"), &Listing::default()), None);
}
