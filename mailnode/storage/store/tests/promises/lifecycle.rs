//! Which account a put means, what ends its sessions, and what the next holder of its address inherits.

use bytes::Bytes;
use quorumail_store::*;

use crate::{lists::record, world::*};

const BOB: &str = "bob@a.org";
const ALICE: MailboxId = MailboxId(1);

/// A directory in which a list, a desk and Alice's settings name Bob. Its clock is the log index.
struct Office {
    node: Node,
    level: u32,
    dir: tempfile::TempDir,
}

impl Office {
    /// Written at level 3, as before an upgrade.
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut office = Self { node: Node::open(dir.path()), level: TAGGED_LEVEL, dir };
        office.run(domain("a.org", &["b.org"], None));
        office.name(&[BOB]);
        office.put("", |_| {}).unwrap();
        Self { level: ACCOUNTS_LEVEL, ..office }
    }

    fn apply(&mut self, encode: impl FnOnce(CommandId, Timestamp, u32) -> Bytes) -> Outcome {
        self.node.index += 1;
        let index = self.node.index;
        let command = encode(CommandId(index.into()), Timestamp(index.cast_signed()), self.level);
        let record = self.node.bodies.record(0, index, command.clone());
        let batch = vec![LogCommand { index, command, record, offset: 0 }];
        decode_outcome(&self.node.store.apply(0, batch, &index.to_be_bytes()).unwrap()[0]).unwrap()
    }

    fn run(&mut self, operation: impl Into<Operation>) {
        self.apply(|id, at, level| {
            Proposal::new(id, at, operation.into(), Bytes::new()).encode_at(level).unwrap()
        })
        .unwrap();
    }

    fn put(&mut self, holder: &str, edit: impl FnOnce(&mut MailboxRecord)) -> Result<MailboxId, Refusal> {
        let mut record = MailboxRecord::new(address(BOB));
        edit(&mut record);
        let op = Op::PutMailbox { record, partitions: 4 };
        // Field 55, length-delimited.
        let extension = [&[0xba, 0x03, u8::try_from(holder.len()).unwrap()][..], holder.as_bytes()].concat();
        match self.apply(|id, at, level| {
            Command { id, at, op, body: Bytes::new() }.encode_extended(level, &extension)
        })? {
            Applied::Mailbox { id, .. } => Ok(id),
            other => panic!("{other:?}"),
        }
    }

    fn delete(&mut self, text: &str) {
        self.run(Op::DeleteMailbox { address: address(text), purge_at: Timestamp(1000) });
    }

    /// Makes all declared settings name these addresses.
    fn name(&mut self, names: &[&str]) {
        let to: Vec<_> = names.iter().map(|name| address(name)).collect();
        let alice = MailboxRecord { send_as: to.clone(), ..MailboxRecord::new(address("alice@a.org")) };
        let forwarding = Forwarding { to: to.clone(), keep_copy: false };
        self.run(Op::PutForwardingMailbox { record: alice, partitions: 4, forwarding });
        self.run(Op::PutArchivedList { record: record("all@a.org", names), partitions: 4, archive: false });
        if self.level >= ACCOUNTS_LEVEL {
            self.run(Operation::SetStaff { desk: "desk".to_owned(), staff: to });
        }
    }

    /// Whether the forwarding, the membership, `sendAs` and the role are in force. They must agree.
    fn grants(&self, name: &str) -> bool {
        let (directory, from, name) = (self.node.store.directory(), address("alice@a.org"), address(name));
        let all = [
            directory.forwarding(ALICE).is_some_and(|forwarding| forwarding.to.contains(&name)),
            directory.list_named(&address("all@a.org")).unwrap().member(&name).is_some(),
            !directory.has_lapsed(&Referrer::SendAs(ALICE), &from, &name),
            !directory.has_lapsed(&Referrer::Desk("desk".to_owned()), &from, &name),
        ];
        assert_eq!(all, [all[0]; 4]);
        all[0]
    }
}

#[test]
fn a_put_revives_only_the_mailbox_of_the_same_holder() {
    for level in [TAGGED_LEVEL, ACCOUNTS_LEVEL] {
        let mut office = Office::new();
        let leaver = office.put("", |_| {}).unwrap();
        assert!(matches!(office.put("new", |_| {}), Err(Refusal::Conflict(_))));
        office.level = level;
        office.delete(BOB);
        office.level = ACCOUNTS_LEVEL;
        let newcomer = office.put("new", |_| {}).unwrap();
        assert!(newcomer != leaver && !office.grants(BOB));
        for (holder, id) in [("", leaver), ("new", newcomer)] {
            office.delete(BOB);
            assert_eq!(office.put(holder, |_| {}), Ok(id));
            assert_eq!(office.grants(BOB), id == leaver);
        }
    }
}

#[test]
fn the_proposer_chooses_the_partition_only_of_a_new_account_and_only_from_its_level_on() {
    let mut office = Office::new();
    let mut place = |level, name: &str, chosen| {
        office.level = level;
        let (partition, mailbox) = (PartitionId(chosen), address(&format!("{name}@a.org")));
        let list = ListRecord { partition, ..record(&format!("{name}-list@a.org"), &[]) };
        let ops = [
            Op::PutMailbox {
                record: MailboxRecord { partition, ..MailboxRecord::new(mailbox) },
                partitions: 4,
            },
            Op::PutArchivedList { record: list, partitions: 4, archive: false },
        ];
        ops.map(|op| {
            match office.apply(|id, at, level| Command { id, at, op, body: Bytes::new() }.encode_at(level)) {
                Ok(Applied::Mailbox { partition, .. }) => partition.0,
                other => panic!("{other:?}"),
            }
        })
    };
    // Alice and Bob are in partitions 1 and 2, and a list's partition follows from its id.
    assert_eq!(place(PLACEMENT_LEVEL - 1, "early", 1), [3, 2]);
    assert_eq!(place(PLACEMENT_LEVEL, "chosen", 1), [1, 1]);
    assert_eq!(place(PLACEMENT_LEVEL, "chosen", 4), [1, 1]);
    assert_eq!(place(PLACEMENT_LEVEL, "unchosen", 0), [4, 2]);
    assert_eq!(place(PLACEMENT_LEVEL, "beyond", 5), [2, 4]);
}

#[test]
fn a_banned_sender_means_one_account_apart_from_its_membership() {
    let mut office = Office::new();
    office.level = GROUPS_LEVEL;
    let ban = |office: &mut Office, names: &[&str]| {
        let op = Op::PutArchivedList { record: record("all@a.org", &[BOB]), partitions: 4, archive: false };
        // Field 603, `banned_senders`.
        let field =
            |name: &&str| [&[0xda, 0x25, u8::try_from(name.len()).unwrap()][..], name.as_bytes()].concat();
        let extension: Vec<u8> = names.iter().flat_map(field).collect();
        office
            .apply(|id, at, level| {
                Command { id, at, op, body: Bytes::new() }.encode_extended(level, &extension)
            })
            .unwrap();
        let reused = office.node.store.directory().reused_references();
        reused.iter().any(|(referrer, ..)| matches!(referrer, Referrer::BannedSenders(_)))
    };
    assert!(!ban(&mut office, &[BOB]));
    office.delete(BOB);
    office.put("new", |_| {}).unwrap();
    assert!(ban(&mut office, &[BOB, "@spam.test"]), "it was meant for the former holder");
    ban(&mut office, &[]);
    assert!(!ban(&mut office, &[BOB]) && !office.grants(BOB));
}

#[test]
fn a_reference_reaches_the_next_holder_only_once_it_is_made_again() {
    for name in [BOB, "Bob@b.org", "bob+lists@a.org"] {
        let mut office = Office::new();
        office.name(&[name]);
        let leaver = office.put("", |_| {}).unwrap();
        office.delete(BOB);
        assert!(!office.grants(name));
        office.run(Op::ForgetMailbox(leaver));
        office.put("", |_| {}).unwrap();
        office.name(&[name, "x@elsewhere.org"]);
        assert!(!office.grants(name) && office.grants("x@elsewhere.org"));
        assert_eq!(office.node.store.directory().reused_references().len(), 3);
        office.name(&["x@elsewhere.org"]);
        office.name(&[name]);
        assert!(office.grants(name));
        office.delete(BOB);
        office.put("third", |_| {}).unwrap();
        assert!(!office.grants(name));
    }
}

#[test]
fn what_users_chose_for_a_leaver_does_not_apply_to_the_next_holder() {
    let mut office = Office::new();
    let directory = office.node.store.directory();
    let forward = |version| {
        let forwarding = Some(Forwarding { to: vec![address(BOB)], keep_copy: false });
        let settings = MailSettings { version, forwarding, ..MailSettings::default() };
        Op::SetMailSettings { mailbox: ALICE, settings, restore: false }
    };
    let in_force = |joined| {
        let subscriber = Subscriber { joined: Some(Timestamp(joined)), ..Subscriber::new(address(BOB)) };
        let subscribers = directory.current_subscribers(&directory.lists()[0], vec![subscriber]);
        [!subscribers.is_empty(), directory.user_forwarding(&directory.mailbox(ALICE).unwrap()).is_some()]
    };
    office.run(forward(0));
    for (holder, expected) in [("", true), ("new", false)] {
        office.delete(BOB);
        office.put(holder, |_| {}).unwrap();
        assert_eq!(in_force(1), [expected; 2]);
    }
    office.run(forward(1));
    assert_eq!(in_force(100), [true; 2]);
}

#[test]
fn an_alias_can_be_handed_over_and_a_mailbox_s_own_address_cannot() {
    let mut office = Office::new();
    office.put("", |bob| bob.aliases = vec![address("sales@a.org")]).unwrap();
    office.name(&[BOB, "sales@a.org"]);
    office.delete(BOB);
    office.run(mailbox("carol@a.org", &[BOB, "sales@a.org"]));
    assert!(office.grants("sales@a.org") && !office.grants(BOB));
}

#[test]
fn bindings_outlast_renames_and_a_restart() {
    let mut office = Office::new();
    office.run(Operation::RenameMailbox { from: address(BOB), to: address("robert@a.org") });
    assert!(office.grants(BOB));
    office.name(&[BOB]);
    office.run(mailbox("robert@a.org", &[]));
    office.put("", |_| {}).unwrap();
    office.run(Operation::RenameDomain { from: "a.org".parse().unwrap(), to: "c.org".parse().unwrap() });
    assert!(!office.grants(BOB));
    let Office { node, level, dir } = office;
    let bodies = node.bodies.clone();
    drop(node);
    assert!(!Office { node: Node::open_with(dir.path(), bodies), level, dir }.grants(BOB));
}

#[test]
fn undoing_a_change_does_not_bring_its_sessions_back() {
    type Edit = fn(&mut MailboxRecord);
    let edits: [(Edit, [bool; 2]); 4] = [
        (|bob| bob.display_name = "Bob".to_owned(), [false, false]),
        (|bob| bob.password_hash = "new".to_owned(), [true, false]),
        (|bob| bob.suspended = true, [true, true]),
        (|bob| bob.permissions.login = false, [true, true]),
    ];
    let mut office = Office::new();
    let (bob, directory) = (office.put("", |_| {}).unwrap(), office.node.store.directory());
    for (edit, ends) in edits {
        let before = directory.session_epochs(bob);
        office.put("", edit).unwrap();
        office.put("", |_| {}).unwrap();
        let after = directory.session_epochs(bob);
        assert_eq!([after.primary != before.primary, after.app_passwords != before.app_passwords], ends);
    }
}

#[test]
fn a_purged_mailbox_that_is_restored_has_its_references_again() {
    let mut office = Office::new();
    let purged = office.put("", |_| {}).unwrap();
    office.delete(BOB);
    office.run(Op::ForgetMailbox(purged));
    let mailbox = office.put("", |_| {}).unwrap();
    for previous in [ALICE, MailboxId(99), purged] {
        office.run(Operation::RestoreReferences { mailbox, previous });
        assert_eq!(office.grants(BOB), previous == purged);
    }
}

#[test]
fn a_reference_that_had_lapsed_in_a_backup_stays_so_until_it_is_granted_again() {
    let mut office = Office::new();
    let list = office.node.store.directory().lists()[0].id;
    for is_granted_again in [false, true] {
        for setting in [
            DeclaredSetting::SendAs(ALICE),
            DeclaredSetting::Forwarding(ALICE),
            DeclaredSetting::Members(list),
            DeclaredSetting::Staff("desk".to_owned()),
        ] {
            office.run(Operation::LapseReference { setting, address: address(BOB), vacated: Timestamp(1) });
        }
        office.name(&[BOB]);
        assert_eq!(office.grants(BOB), is_granted_again);
        office.name(&["x@elsewhere.org"]);
        office.name(&[BOB]);
    }
}
