//! Removed names are deferred, and an unconfirmed mass removal loses nothing.

use bytes::Bytes;
use quorumail_store::*;

use crate::{
    levels::{commit, in_memory},
    lists::{put_list, record},
    world::*,
};

const HOUR: i64 = 3_600_000;
const DAY: i64 = 24 * HOUR;

struct Office {
    node: Node,
    now: i64,
}

impl Office {
    /// `a.org` has a catch-all, and `b.org` has none.
    fn new() -> Self {
        let mut office = Self { node: in_memory(), now: 1000 };
        let setup = [
            domain("a.org", &[], Some("all@a.org")),
            domain("b.org", &["b.net"], None),
            mailbox("all@a.org", &[]),
            mailbox("ann@a.org", &[]),
            mailbox("bob@b.org", &["sales@b.org"]),
            mailbox("eve@b.org", &[]),
            put_list(record("news@b.org", &["bob@b.org", "eve@b.org"])),
        ];
        setup.into_iter().for_each(|op| drop(office.run(op).unwrap()));
        office
    }

    fn run(&mut self, operation: impl Into<Operation>) -> Outcome {
        self.now += 1;
        let id = CommandId(u128::MAX - u128::from(self.node.index));
        let proposal = Proposal::new(id, Timestamp(self.now), operation.into(), Bytes::new());
        commit(&mut self.node, 0, REMOVALS_LEVEL, proposal.encode_at(REMOVALS_LEVEL).unwrap()).unwrap()
    }

    fn step(&mut self, step: RemovalStep) -> Outcome {
        self.run(Operation::Removal(step))
    }

    fn announce(&mut self, name: &str, defer: i64, is_mass: bool) {
        let (defer_until, purge_after) = (Timestamp(self.now + defer), Timestamp(0));
        let (namespace, names) = (String::new(), vec![name.to_owned()]);
        self.step(RemovalStep::Announce { namespace, names, defer_until, purge_after, is_mass }).unwrap();
    }

    /// With `deletionPolicy: Delete`.
    fn remove(&mut self, name: &str, defer: i64, is_mass: bool) -> MailboxId {
        self.announce(name, defer, is_mass);
        id(self.run(Op::DeleteMailbox { address: address(name), purge_at: Timestamp(self.now) }))
    }

    fn begin_purge(&mut self, name: &str, mailbox: MailboxId) -> bool {
        self.step(RemovalStep::BeginPurge { address: address(name), mailbox }).is_ok()
    }

    fn confirm(&mut self, accounts: u32) -> bool {
        self.step(RemovalStep::Confirm { namespace: String::new(), accounts }).is_ok()
    }

    fn directory(&self) -> Directory {
        self.node.store.directory()
    }

    fn defers(&self, name: &str) -> bool {
        self.directory().resolve_at(&address(name), Timestamp(self.now)).1
    }

    fn members(&self) -> usize {
        self.directory().list_named(&address("news@b.org")).unwrap().members.len()
    }
}

fn id(outcome: Outcome) -> MailboxId {
    match outcome {
        Ok(Applied::Mailbox { id, .. }) => id,
        other => panic!("{other:?}"),
    }
}

#[test]
fn every_form_of_a_removed_address_is_deferred_until_a_command_ends_that() {
    let mut office = Office::new();
    office.announce("bob@b.org", DAY, false);
    assert!(!office.defers("bob@b.org") && office.directory().removals().is_empty(), "it is still served");
    office.remove("bob@b.org", DAY, false);
    office.remove("ann@a.org", DAY, false);

    for name in ["bob@b.org", "Bob+tag@b.org", "bob@b.net", "sales@b.org"] {
        assert!(office.defers(name), "{name}");
    }
    assert!(!office.defers("never@b.org") && !office.defers("bob-owner@b.org"));
    assert!(!office.defers("ann@a.org"), "the catch-all applies");
    assert_eq!(office.members(), 2, "the list's copies wait for him");

    let expire = RemovalStep::Expire(vec!["bob@b.org".to_owned()]);
    office.step(expire.clone()).unwrap();
    office.now += DAY;
    assert!(office.defers("bob@b.org"));
    office.step(expire.clone()).unwrap();
    assert!(!office.defers("bob@b.org") && office.members() == 1);
    office.now += 7 * DAY;
    office.step(expire).unwrap();
    assert!(office.directory().removals_where(|one| one.name == "bob@b.org").is_empty());
}

#[test]
fn lists_aliases_domains_and_the_addresses_of_a_removed_catch_all_are_deferred() {
    let mut office = Office::new();
    for name in ["news@b.org", "sales@b.org", "b.net"] {
        office.announce(name, DAY, false);
    }
    office.run(Op::RetireList { address: address("news@b.org"), purge_at: Timestamp(0) }).unwrap();
    office.run(mailbox("bob@b.org", &[])).unwrap();
    office.run(domain("b.org", &[], None)).unwrap();
    office.remove("all@a.org", DAY, false);

    for name in ["news@b.org", "news-owner@b.org", "sales@b.org", "bob@b.net", "anything@a.org"] {
        assert!(office.defers(name), "{name}");
    }
    office.run(mailbox("eve@b.org", &["sales@b.org"])).unwrap();
    assert!(
        !office.directory().was_for_removed_account(&address("sales@b.org"), Timestamp(0)),
        "it is a role"
    );
}

#[test]
fn a_mass_removal_holds_the_earlier_ones_of_its_hour_and_a_revert_revives_them_months_later() {
    let mut office = Office::new();
    let ann = office.remove("ann@a.org", 0, false);
    office.announce("news@b.org", 0, false);
    let list = office.directory().list_named(&address("news@b.org")).unwrap().id;
    office.run(Op::RetireList { address: address("news@b.org"), purge_at: Timestamp(0) }).unwrap();
    assert!(!office.defers("news@b.org"));
    let bob = office.remove("bob@b.org", 0, true);

    office.now += 90 * DAY;
    let restored = in_memory();
    transfer(&office.node.store, &restored.store, 0);
    assert_eq!(restored.store.directory().removals(), office.directory().removals());
    assert!(["ann@a.org", "bob@b.org", "news@b.org"].iter().all(|name| office.defers(name)));
    assert!(!office.begin_purge("ann@a.org", ann) && !office.begin_purge("bob@b.org", bob));

    assert_eq!(id(office.run(mailbox("ann@a.org", &[]))), ann);
    assert_eq!(id(office.run(mailbox("bob@b.org", &["sales@b.org"]))), bob);
    assert_eq!(id(office.run(put_list(record("news@b.org", &[])))).0, list.0);
    assert!(office.directory().removals_where(|_| true).is_empty());
    assert!(!office.begin_purge("bob@b.org", bob), "a janitor with an old view purges no live mailbox");
}

#[test]
fn a_confirmation_needs_the_exact_number_and_restores_each_deletion_policy() {
    let mut office = Office::new();
    let (ann, bob) = (office.remove("ann@a.org", 0, true), office.remove("bob@b.org", DAY, true));
    let waiting = Timestamp(office.now);

    assert!(!office.confirm(1) && !office.confirm(3) && office.confirm(2));

    assert!(office.begin_purge("ann@a.org", ann) && office.begin_purge("bob@b.org", bob));
    assert!(office.defers("bob@b.org") && !office.defers("ann@a.org"));
    let for_catch_all = |arrived| !office.directory().was_for_removed_account(&address("ann@a.org"), arrived);
    assert!(!for_catch_all(waiting) && for_catch_all(Timestamp(office.now)));
    office.step(RemovalStep::Dismiss(vec!["bob@b.org".to_owned()])).unwrap();
    assert!(!office.defers("bob@b.org") && !office.defers("sales@b.org"));
    assert!(office.step(RemovalStep::Dismiss(vec!["eve@b.org".to_owned()])).is_err());
}

#[test]
fn a_mailbox_whose_purge_has_begun_is_never_revived() {
    let mut office = Office::new();
    let ann = office.remove("ann@a.org", 0, false);
    assert!(office.begin_purge("ann@a.org", ann));
    office.remove("bob@b.org", 0, true);

    assert!(office.begin_purge("ann@a.org", ann), "an interrupted purge continues");
    assert_ne!(id(office.run(mailbox("ann@a.org", &[]))), ann);
}

#[test]
fn a_deferred_account_that_returns_before_its_purge_may_begin_keeps_its_mail() {
    for (defer, is_revived) in [(DAY, true), (0, false)] {
        let mut office = Office::new();
        let (defer_until, purge_after) = (Timestamp(office.now + defer), Timestamp(office.now + HOUR));
        let (namespace, names) = (String::new(), vec!["bob@b.org".to_owned()]);
        office
            .step(RemovalStep::Announce { namespace, names, defer_until, purge_after, is_mass: false })
            .unwrap();
        let bob =
            id(office
                .run(Op::DeleteMailbox { address: address("bob@b.org"), purge_at: Timestamp(office.now) }));

        assert_eq!(id(office.run(mailbox("bob@b.org", &[]))) == bob, is_revived);
    }
}

#[test]
fn an_address_that_was_created_again_is_no_part_of_a_later_mass_removal() {
    let mut office = Office::new();
    let ann = office.remove("ann@a.org", DAY, false);
    assert_ne!(id(office.run(mailbox("ann@a.org", &[]))), ann);

    office.remove("bob@b.org", DAY, true);
    office.run(mailbox("bob@b.org", &[])).unwrap();

    assert_eq!(office.directory().removals_where(|one| one.is_unconfirmed() && one.is_deleted_account()), []);
}

#[test]
fn a_new_holder_gets_new_mail_and_none_that_waited() {
    for new_holder in [mailbox("bob@b.org", &[]), put_list(record("bob@b.org", &[]))] {
        let mut office = Office::new();
        office.remove("bob@b.org", DAY, false);
        office.now += HOUR;
        let waiting = Timestamp(office.now);

        office.run(new_holder).unwrap();

        let was_awaited =
            |arrived| office.directory().was_for_removed_account(&address("bob@b.net"), arrived);
        assert!(!office.defers("bob@b.org") && was_awaited(waiting) && !was_awaited(Timestamp(office.now)));
    }
}

#[test]
fn a_hold_follows_the_rename_of_its_domain() {
    let mut office = Office::new();
    let bob = office.remove("bob@b.org", 0, true);

    office
        .run(Operation::RenameDomain { from: "b.org".parse().unwrap(), to: "c.org".parse().unwrap() })
        .unwrap();

    assert!(
        office.defers("bob@b.org") && office.defers("bob@c.org") && !office.begin_purge("bob@c.org", bob)
    );
    assert!(office.confirm(1) && office.begin_purge("bob@c.org", bob));
}
