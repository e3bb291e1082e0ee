//! The parameters of a queue entry stay with it wherever it goes, and its delay warning is queued once.

use std::ops::ControlFlow;

use bytes::Bytes;
use quorumail_message::{Notify, RecipientParameters, Returned, TlsOption};
use quorumail_store::{tagged::Message, *};

use crate::{
    levels::{commit, in_memory},
    world::*,
};

fn parameters() -> MailParameters {
    let given = |text, notify| RecipientParameters { address: address(text), notify, original: "a;b".into() };
    MailParameters {
        returned: Returned::Full,
        envelope_id: "id".into(),
        smtputf8: true,
        tls: TlsOption::Required,
        recipients: vec![given("a@x", Notify::parse("NEVER")), given("b@x", Notify::parse("SUCCESS,DELAY"))],
        verified_sender: true,
        delay_warned: false,
        submitter: None,
    }
}

fn plain(id: u128) -> QueueEntry {
    entry(id, 1, ["a@x", "b@x"].map(|to| recipient(to, QueueClass::Remote, 1)).into())
}

fn run(node: &mut Node, op: Op) -> Outcome {
    let command = Command { id: CommandId(node.index.into()), at: Timestamp(1), op, body: Bytes::from("x") };
    commit(node, GROUP, TAGGED_LEVEL, command.encode_at(TAGGED_LEVEL)).unwrap()
}

fn finish(node: &mut Node, id: u128, done: &[&str]) {
    let done = done.iter().map(|text| address(text)).collect();
    run(node, Op::UpdateQueue { id: QueueId(id), done, changed: Vec::new() }).unwrap();
}

#[test]
fn the_encoding_of_parameters_is_pinned() {
    let bytes = b"\x08\x02\x12\x02id\x18\x01\x20\x01\x2a\x0c\x0a\x03a@x\x12\x00\x1a\x03a;b\
                  \x2a\x10\x0a\x03b@x\x12\x04\x08\x01\x18\x01\x1a\x03a;b\x30\x01";
    assert_eq!(parameters().to_tagged(), bytes);
    assert_eq!(MailParameters::from_tagged(bytes).unwrap(), parameters());
}

#[test]
fn parameters_survive_updates_snapshots_replies_and_exports() {
    let (mut from, to) = (in_memory(), in_memory());
    run(&mut from, Op::Enqueue(plain(1))).unwrap();
    run(&mut from, Op::Enqueue(QueueEntry { parameters: parameters(), ..plain(2) })).unwrap();
    finish(&mut from, 2, &["a@x"]);
    transfer(&from.store, &to.store, GROUP);

    let mut exported = Vec::new();
    let export = to.store.export(GROUP).unwrap().unwrap();
    let visited = export.queue(&mut |(entry, _)| {
        exported.push(entry);
        Ok(ControlFlow::Continue(()))
    });
    visited.unwrap();
    let list = Query::QueueList { class: None, limit: 9 };
    for entries in
        [exported, to.queue(&list), to.store.queue_entries(GROUP, &[QueueId(1), QueueId(2)]).unwrap()]
    {
        let found: Vec<_> = entries.into_iter().map(|entry| entry.parameters).collect();
        assert_eq!(found, [MailParameters::default(), parameters()]);
    }
    for query in [list, Query::QueueEntry(QueueId(2))] {
        let reply = to.store.query(GROUP, &query);
        let bytes = reply.encode();
        assert_eq!(Reply::decode(&bytes).unwrap(), reply);
        assert!(Reply::decode(&bytes[..bytes.len() - 1]).is_err());
    }
}

#[test]
fn parameters_are_in_backups_and_go_with_their_entry() {
    let in_backup = |node: &Node| {
        let mut reader = node.store.backup(GROUP).unwrap();
        let pairs = std::iter::from_fn(|| reader.next_pair().unwrap());
        let found = pairs.filter(|pair| pair.value == parameters().to_tagged());
        found.filter(|pair| StateLoader::kind(&pair.key, &pair.value).is_ok()).count()
    };
    let mut node = in_memory();
    run(&mut node, Op::Enqueue(QueueEntry { parameters: parameters(), ..plain(1) })).unwrap();
    assert_eq!(in_backup(&node), 1);
    finish(&mut node, 1, &["a@x", "b@x"]);
    assert_eq!(in_backup(&node), 0);
}

#[test]
fn an_entry_has_one_warning_even_after_that_is_delivered() {
    let mut node = in_memory();
    let warn = |id| Op::WarnOfDelay { id: QueueId(id), warning: plain(7) };
    run(&mut node, Op::Enqueue(QueueEntry { parameters: parameters(), ..plain(1) })).unwrap();
    assert!(matches!(run(&mut node, warn(2)), Err(Refusal::NotFound(_))));
    run(&mut node, warn(1)).unwrap();
    finish(&mut node, 7, &["a@x", "b@x"]);
    assert!(matches!(run(&mut node, warn(1)), Err(Refusal::AlreadyExists(_))));
    let [left] = &node.queue(&Query::QueueList { class: None, limit: 9 })[..] else { panic!("one entry") };
    assert_eq!(left.parameters, MailParameters { delay_warned: true, ..parameters() });
}

#[test]
fn a_delayed_entry_is_cancelled_with_its_record_or_not_at_all() {
    let mut node = in_memory();
    let (id, due) = (QueueId(1), Timestamp(50));
    let waiting =
        QueueRecipient { attempts: 0, next_attempt: due, ..recipient("a@x", QueueClass::Remote, 1) };
    run(&mut node, Op::Enqueue(QueueEntry { recipients: vec![waiting], ..plain(1) })).unwrap();
    let cancel = |due, version| {
        let conditions = vec![RecordCondition { key: "k".into(), version }];
        let writes = vec![RecordWrite { key: "k".into(), value: Some(Bytes::new()), version: 0 }];
        Op::CancelQueued { id, due, commit: RecordCommit { space: "s".into(), conditions, writes } }
    };
    let counts = |node: &Node| {
        let records = node.store.read_records(GROUP, "s", &RecordQuery::Count(String::new())).unwrap();
        (node.store.queue_entries(GROUP, &[id]).unwrap().len(), records.count)
    };

    run(&mut node, Op::PostponeQueued { id, due, until: Timestamp(90) }).unwrap();
    assert_eq!(node.store.next_due(GROUP), Some(Timestamp(90)));
    for refused in [cancel(Timestamp(91), 0), cancel(due, 7)] {
        assert!(matches!(run(&mut node, refused), Err(Refusal::Conflict(_))));
        assert_eq!(counts(&node), (1, 0));
    }
    run(&mut node, cancel(due, 0)).unwrap();
    assert_eq!(counts(&node), (0, 1));
}

/// Commits an operation at format level 4.
pub fn execute(node: &mut Node, operation: Operation) -> Outcome {
    let proposal = Proposal::new(CommandId(node.index.into()), Timestamp(1), operation, Bytes::from("x"));
    commit(node, GROUP, ACCOUNTS_LEVEL, proposal.encode_at(ACCOUNTS_LEVEL).unwrap()).unwrap()
}

pub fn origin(account: u64) -> QueueOrigin {
    QueueOrigin::new(OriginKind::Submitted, Some(MailboxId(account)), address("bob@x"))
}

fn ask(node: &Node, query: &OriginQuery) -> Vec<EntryWithOrigin> {
    OriginQuery::decode_reply(&node.store.query_bytes(GROUP, query.encode())).unwrap()
}

#[test]
fn an_origin_survives_updates_warnings_and_snapshots_and_goes_with_its_entry() {
    let (mut from, to) = (in_memory(), in_memory());
    let op = Op::Enqueue(QueueEntry { parameters: parameters(), ..plain(1) });
    execute(&mut from, Operation::WithOrigin { origin: origin(5), op }).unwrap();
    run(&mut from, Op::WarnOfDelay { id: QueueId(1), warning: plain(7) }).unwrap();
    finish(&mut from, 1, &["a@x"]);
    transfer(&from.store, &to.store, GROUP);

    let found = ask(&to, &OriginQuery::Entries(vec![QueueId(1), QueueId(7)]));
    assert_eq!(found[0].0.parameters, MailParameters { delay_warned: true, ..parameters() });
    assert_eq!((&found[0].1, &found[1].1), (&Some(origin(5)), &None));
    finish(&mut from, 1, &["b@x"]);
    from.store.audit(GROUP).unwrap();
}

#[test]
fn an_account_keeps_its_entries_under_a_new_address_and_inherits_none() {
    let mut node = in_memory();
    for (id, account) in [(1, 5), (2, 6), (3, 5)] {
        let op = Op::Enqueue(QueueEntry { reverse_path: Some(address("bob@x")), ..plain(id) });
        execute(&mut node, Operation::WithOrigin { origin: origin(account), op }).unwrap();
    }
    let ids = |sender: &str, account: Option<u64>, after: Option<u128>| -> Vec<u128> {
        let (sender, account, after) = (address(sender), account.map(MailboxId), after.map(QueueId));
        let query = OriginQuery::Sender { sender, account, held: false, after, limit: 2 };
        ask(&node, &query).iter().map(|(entry, _)| entry.id.0).collect()
    };
    assert_eq!(ids("robert@x", Some(5), None), [1, 3]);
    assert_eq!(ids("bob@x", Some(6), None), [2]);
    assert_eq!(ids("bob@x", None, None), [1, 2]);
    assert_eq!(ids("bob@x", None, Some(2)), [3]);
}

#[test]
fn redirects_do_not_use_up_the_limit_for_submissions() {
    let mut node = in_memory();
    let redirect = Operation::CountRedirects { mailbox: MAILBOX, recipients: 2, limit: 2 };
    execute(&mut node, redirect.clone()).unwrap();
    assert_eq!(execute(&mut node, redirect), Err(Refusal::OverQuota));
    run(&mut node, Op::CountRecipients { mailbox: MAILBOX, recipients: 2, limit: 2 }).unwrap();
}

#[test]
fn a_release_ends_a_hold_and_a_late_deferral_does_not() {
    let mut node = in_memory();
    let to = |class, attempts| vec![QueueRecipient { attempts, ..recipient("a@x", class, 1) }];
    run(&mut node, Op::Enqueue(entry(1, 1, to(QueueClass::Held, 0)))).unwrap();
    for (attempts, is_due) in [(1, false), (0, true)] {
        let update =
            Op::UpdateQueue { id: QueueId(1), done: Vec::new(), changed: to(QueueClass::Remote, attempts) };
        execute(&mut node, update.into()).unwrap();
        assert_eq!(node.store.next_due(GROUP).is_some(), is_due);
    }
}
