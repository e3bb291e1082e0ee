//! Sessions, deliveries and readers follow a mailbox that moves to another partition.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};

use bytes::Bytes;
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use quorumail_access::{
    groups::{CHUNK_BYTES, CommandFailure, Groups, INBOX, random_command},
    mailbox::NewMessage,
};
use quorumail_proto::admin::{
    GetMoveRequest, StartMoveRequest, mailbox_move::Phase, mailbox_moves_client::MailboxMovesClient,
};
use quorumail_server::config::Port;
use quorumail_store::{
    Flags, MAILBOX_DATA_LEVEL, MailboxId, MoveId, MoveStep, Op, Query, Quota, Refusal, Reply, Timestamp, Uid,
};
use tokio::time::sleep;

use crate::{
    kit::{
        Cluster, PATIENCE,
        clients::{Imap, Smtp},
        embedded::EmbeddedNode,
    },
    mail::wait_for_messages,
};

const ALICE: &str = "alice@example.org";
const BOB: &str = "bob@example.org";
const SENDER: &str = "someone@example.net";

/// A message of about `size` bytes, in which no two lines are equal.
fn message(subject: &str, size: usize) -> String {
    let lines: String = (0..size / 64).map(|line| format!("{line:062}\r\n")).collect();
    format!("From: {SENDER}\r\nSubject: {subject}\r\n\r\n{lines}")
}

fn append_command(folder: &str, messages: &[String]) -> String {
    let literals: String = messages.iter().map(|text| format!(" {{{}+}}\r\n{text}", text.len())).collect();
    format!("APPEND {folder}{literals}")
}

fn append_op(mailbox: MailboxId) -> Op {
    let (folder, internal_date) = (INBOX.to_owned(), Timestamp(0));
    Op::Append { mailbox, folder, flags: Flags::new(), internal_date, quota: Quota::default() }
}

async fn login(cluster: &Cluster, node: usize, user: &str) -> Imap {
    Imap::login(cluster.address(node, Port::Imap), user).await.unwrap()
}

async fn deliver(cluster: &Cluster, node: usize, to: &[&str], text: &str) {
    let mut smtp = Smtp::connect(cluster.address(node, Port::SmtpMx)).await.unwrap();
    let reply = smtp.send(SENDER, to, text).await.unwrap();
    assert!(reply.starts_with("250"), "{reply}");
}

/// The subjects of a folder's messages, sorted.
async fn subjects(client: &mut Imap, folder: &str) -> Vec<String> {
    client.ok(&format!("EXAMINE {folder}")).await;
    let fetched = client.ok("UID FETCH 1:* BODY.PEEK[HEADER.FIELDS (Subject)]").await;
    let mut found: Vec<_> =
        fetched.lines().filter_map(|line| line.strip_prefix("Subject: ")).map(str::to_owned).collect();
    found.sort();
    found
}

/// Moves a mailbox to the other one of two partitions, through node 0, and waits until the source has none of it.
async fn move_mailbox(cluster: &Cluster, address: &str) {
    let (mut client, begun) = (MailboxMovesClient::new(cluster.channel(0)), Instant::now());
    let get = GetMoveRequest { address: address.to_owned() };
    let mut request: Option<StartMoveRequest> = None;
    loop {
        // Calls fail until the cluster has reached its format level, and during elections.
        let mut failure = None;
        match client.get_move(get.clone()).await {
            Ok(found) => {
                let found = found.into_inner();
                let number = found.latest.as_ref().map_or(0, |latest| latest.number);
                let request = request.get_or_insert_with(|| StartMoveRequest {
                    address: address.to_owned(),
                    target: 3 - found.partition,
                    number: number + 1,
                });
                match &found.latest {
                    Some(latest) if number == request.number && latest.phase() == Phase::Done => {
                        assert_eq!(found.partition, request.target);
                        return;
                    }
                    Some(latest) if number == request.number => {
                        assert_ne!(latest.phase(), Phase::Undone, "{}", latest.reason);
                    }
                    _ => failure = client.start_move(request.clone()).await.err(),
                }
            }
            Err(status) => failure = Some(status),
        }
        assert!(begun.elapsed() < PATIENCE, "{address} has not moved: {failure:?}");
        sleep(Duration::from_millis(50)).await;
    }
}

/// Alice and Bob, in a cluster of two partitions that can move mailboxes.
async fn embedded() -> EmbeddedNode {
    let (node, begun) = (EmbeddedNode::start(2).await, Instant::now());
    node.cluster.accounts(0, &["alice", "bob"]).await;
    while node.mailboxes.groups.consensus.level() < MAILBOX_DATA_LEVEL {
        assert!(begun.elapsed() < PATIENCE, "the format level has not risen");
        sleep(Duration::from_millis(50)).await;
    }
    node
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_wait_during_a_freeze_until_their_timeout_and_reads_go_on() {
    let node = embedded().await;
    let (cluster, groups) = (&node.cluster, &node.mailboxes.groups);
    let alice = groups.directory().login(&ALICE.parse().unwrap()).unwrap();
    let (group, mailbox) = (Groups::group(alice.partition), alice.id);
    let step = |step| {
        let op = Op::StepMove { mailbox, id: MoveId(1), step };
        groups.propose(group, random_command(), op, Bytes::new(), PATIENCE)
    };
    let (mut reader, mut writer) = (login(cluster, 0, ALICE).await, login(cluster, 0, ALICE).await);
    writer.ok(&append_command(INBOX, &[message("before", 0)])).await;
    writer.ok("SELECT INBOX").await;
    step(MoveStep::Track).await.unwrap();
    step(MoveStep::Freeze { attempt: 0, max_changes: u64::MAX }).await.unwrap();

    let is_frozen = AtomicBool::new(true);
    let delivery = async |subject: &str, size: usize| {
        deliver(cluster, 0, &[ALICE], &message(subject, size)).await;
        assert!(!is_frozen.load(Ordering::SeqCst), "{subject} was acknowledged during the freeze");
    };
    let store = async {
        writer.ok("STORE 1 +FLAGS (\\Flagged)").await;
        assert!(!is_frozen.load(Ordering::SeqCst), "STORE was acknowledged during the freeze");
    };
    let thaw = async {
        let (body, within) = (Bytes::from(message("timed out", 0)), Duration::from_millis(500));
        let outcome = groups.propose(group, random_command(), append_op(mailbox), body, within).await;
        assert!(matches!(outcome, Err(CommandFailure::Unavailable(_))), "{outcome:?}");
        assert_eq!(subjects(&mut reader, INBOX).await, ["before"]);
        is_frozen.store(false, Ordering::SeqCst);
        step(MoveStep::Resume).await.unwrap();
    };
    tokio::join!(delivery("small", 0), delivery("large", 3 * CHUNK_BYTES / 2), store, thaw);

    assert_eq!(subjects(&mut reader, INBOX).await, ["before", "large", "small"]);
    assert!(reader.ok("FETCH 1 FLAGS").await.contains("\\Flagged"));
    drop((reader, writer));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn staged_bodies_readers_uploads_and_repeated_commands_outlast_a_move() {
    let node = embedded().await;
    let groups = &node.mailboxes.groups;
    let record = |address: &str| groups.directory().login(&address.parse().unwrap()).unwrap();
    let (id, source) = (record(ALICE).id, Groups::group(record(ALICE).partition));
    let alice = node.mailboxes.open(&record(ALICE)).await.unwrap();
    let inbox = alice.folder(INBOX).await.unwrap().id;
    let (command, first) = (random_command(), Bytes::from(message("first", 3 * CHUNK_BYTES / 2)));
    let appended = groups.propose(source, command, append_op(id), first.clone(), PATIENCE).await.unwrap();
    let reading = alice.body(inbox, Uid(1)).await.unwrap().unwrap();
    assert_eq!(reading.read(0..100).await.unwrap(), Some(first.slice(..100)));
    let upload = alice.store_upload(Bytes::from_static(b"an upload")).await.unwrap();
    // Less than a chunk, exactly one, and more than one.
    let bodies = [100, CHUNK_BYTES, first.len()].map(|len| first.slice(..len));
    let staged = bodies.iter().map(|body| NewMessage { flags: Flags::new(), date: None, body: body.clone() });
    let mut transaction = alice.begin_append(INBOX).await.unwrap();
    transaction.stage(staged.collect()).await.unwrap();

    move_mailbox(&node.cluster, ALICE).await;

    let refused =
        groups.propose_in(source, random_command(), Op::OpenMailbox(id), Bytes::new(), PATIENCE).await;
    assert!(matches!(refused, Err(CommandFailure::Refused(Refusal::Moved))), "{refused:?}");
    assert_eq!(reading.read(100..u32::MAX).await.unwrap(), Some(first.slice(100..)));
    let repeated = groups.propose(source, command, append_op(id), first.clone(), PATIENCE).await.unwrap();
    assert_eq!(repeated, appended);
    assert_eq!(transaction.commit().await.unwrap().1, Uid(2));
    for (uid, expected) in (2..).zip(bodies) {
        let body = alice.body(inbox, Uid(uid)).await.unwrap().unwrap();
        assert!(body.read(0..u32::MAX).await.unwrap() == Some(expected), "message {uid} differs");
    }
    let (uploaded, size) = alice.upload(upload).await.unwrap().unwrap();
    assert_eq!(uploaded.read(0..size).await.unwrap(), Some(Bytes::from_static(b"an upload")));
    let usage = groups.query(source, &Query::Usage(vec![record(BOB).id, id]), PATIENCE).await.unwrap();
    let Reply::Usage(usage) = usage else { panic!("{usage:?}") };
    assert_eq!(usage.iter().map(|usage| usage.messages).collect::<Vec<_>>(), [0, 4]);
    drop(transaction);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn open_sessions_go_on_and_each_concurrent_write_is_applied_once() {
    // With four nodes, some have no replica of a partition.
    let cluster = Cluster::start(4, 2).await;
    cluster.accounts(0, &["alice", "bob", "carol"]).await;
    // Also waits for the format level.
    move_mailbox(&cluster, BOB).await;
    let (mut appender, mut flagger) = (login(&cluster, 1, ALICE).await, login(&cluster, 2, ALICE).await);
    for folder in ["Appended", "Flagged", "Quiet"] {
        appender.ok(&format!("CREATE {folder}")).await;
    }
    appender.ok(&append_command("Flagged", &[message("flagged", 0)])).await;
    flagger.ok("SELECT Flagged").await;
    let mut idlers = Vec::new();
    for node in 0..4 {
        let mut idler = login(&cluster, node, ALICE).await;
        idler.ok("SELECT Quiet").await;
        idler.start("IDLE").await.unwrap();
        idlers.push(idler);
    }

    let is_moving = AtomicBool::new(true);
    let goes_on = |done: usize| done == 0 || is_moving.load(Ordering::SeqCst);
    let deliveries = async {
        let mut sent = Vec::new();
        while goes_on(sent.len()) {
            // In turn directly, and through the queue with a shared body.
            let to = &[ALICE, BOB, "carol@example.org"][..1 + sent.len() % 2 * 2];
            let subject = format!("sent {}", sent.len());
            deliver(&cluster, sent.len() % 4, to, &message(&subject, 8192)).await;
            sent.push(subject);
            sleep(Duration::from_millis(20)).await;
        }
        sent
    };
    let appends = async {
        let mut appended = Vec::new();
        while goes_on(appended.len()) {
            // In turn APPEND and MULTIAPPEND.
            let numbers = appended.len()..=appended.len() + appended.len() % 3;
            let subjects: Vec<_> = numbers.map(|number| format!("appended {number}")).collect();
            let messages: Vec<_> = subjects.iter().map(|subject| message(subject, 0)).collect();
            appender.ok(&append_command("Appended", &messages)).await;
            appended.extend(subjects);
            sleep(Duration::from_millis(20)).await;
        }
        appended
    };
    let stores = async {
        let mut count = 0;
        while goes_on(count) {
            let is_set = count % 2 == 0;
            flagger.ok(&format!("STORE 1 {}FLAGS.SILENT (\\Flagged)", if is_set { '+' } else { '-' })).await;
            assert_eq!(flagger.ok("FETCH 1 FLAGS").await.contains("\\Flagged"), is_set);
            count += 1;
            sleep(Duration::from_millis(20)).await;
        }
    };
    let moves = async {
        for _ in 0..3 {
            move_mailbox(&cluster, ALICE).await;
        }
        is_moving.store(false, Ordering::SeqCst);
    };
    let (mut sent, mut appended, (), ()) = tokio::join!(deliveries, appends, stores, moves);

    appender.ok(&append_command("Quiet", &[message("news", 0)])).await;
    for idler in &mut idlers {
        while idler.line().await.unwrap() != "* 1 EXISTS" {}
    }
    wait_for_messages(&cluster, 3, ALICE, sent.len()).await;
    sent.sort();
    appended.sort();
    assert_eq!(subjects(&mut flagger, INBOX).await, sent);
    assert_eq!(subjects(&mut flagger, "Appended").await, appended);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_slept_through_a_move_uses_the_new_partition() {
    let cluster = Cluster::start(3, 2).await;
    cluster.accounts(0, &["alice", "bob"]).await;
    // Also waits for the format level.
    move_mailbox(&cluster, BOB).await;
    let (mut reader, mut writer) = (login(&cluster, 2, ALICE).await, login(&cluster, 2, ALICE).await);
    let mut smtp = Smtp::connect(cluster.address(2, Port::SmtpMx)).await.unwrap();
    for command in [format!("MAIL FROM:<{SENDER}>"), format!("RCPT TO:<{ALICE}>"), "DATA".to_owned()] {
        let reply = smtp.command(&command).await.unwrap();
        assert!(reply.starts_with(['2', '3']), "{command}: {reply}");
    }
    let sleeper = Pid::from_raw(cluster.pid(2).try_into().unwrap());
    kill(sleeper, Signal::SIGSTOP).unwrap();
    move_mailbox(&cluster, ALICE).await;
    deliver(&cluster, 0, &[ALICE], &message("meanwhile", 0)).await;

    // The requests are in its sockets when it wakes, so it begins them with its old directory.
    let (data, append) = (message("delivered", 0) + ".", append_command(INBOX, &[message("appended", 0)]));
    let wake = async {
        sleep(Duration::from_millis(100)).await;
        kill(sleeper, Signal::SIGCONT).unwrap();
    };
    let (reply, _, seen, ()) =
        tokio::join!(smtp.command(&data), writer.ok(&append), subjects(&mut reader, INBOX), wake);

    let reply = reply.unwrap();
    assert!(reply.starts_with("250"), "{reply}");
    assert!(seen.iter().any(|subject| subject == "meanwhile"), "{seen:?}");
    for node in 0..3 {
        let found = subjects(&mut login(&cluster, node, ALICE).await, INBOX).await;
        assert_eq!(found, ["appended", "delivered", "meanwhile"], "node {node}");
    }
}
