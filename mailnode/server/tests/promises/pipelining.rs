//! Pipelined IMAP commands on real nodes: how many quorum rounds they take, and which writes they see. ADR 58.

use quorumail_server::config::Port;

use crate::{
    fetch::metric,
    imap_protocol::{login, start},
    kit::{Cluster, clients::Imap},
};

/// Two of the five nodes have no replica of the partition.
const NODES: usize = 5;
const APPEND: &str = "APPEND INBOX {6+}\r\nX: 1\r\n";
const STATUS: &str = "STATUS INBOX (MESSAGES)";
const SYNC: [&str; 10] = [
    "LIST \"\" *",
    "LSUB \"\" *",
    "STATUS Sent (MESSAGES)",
    STATUS,
    "EXAMINE INBOX",
    "UID SEARCH UNSEEN",
    "UID FETCH 1:* FLAGS",
    "UID FETCH 1:* (ENVELOPE BODYSTRUCTURE)",
    "UID FETCH 1:* BODY.PEEK[]",
    "NOOP",
];

async fn rounds(cluster: &Cluster, node: usize) -> u64 {
    metric(cluster, node, "quorumail_queries_total").await
}

/// All lines of the next response to a command with the tag `p`.
async fn response(imap: &mut Imap) -> String {
    let mut lines = String::new();
    loop {
        let line = imap.line().await.unwrap();
        lines.push_str(&line);
        lines.push('\n');
        if line.starts_with("p ") {
            return lines;
        }
    }
}

/// Sends the commands in one write, and returns their responses, which must be OK.
async fn pipeline(imap: &mut Imap, commands: &[&str]) -> Vec<String> {
    imap.send(&format!("p {}\r\n", commands.join("\r\np "))).await.unwrap();
    let mut responses = Vec::new();
    for command in commands {
        let lines = response(imap).await;
        assert!(lines.lines().last().unwrap().starts_with("p OK"), "{command}: {lines}");
        responses.push(lines);
    }
    responses
}

/// The fewest rounds of several attempts, because background work takes rounds too.
async fn least_rounds(cluster: &Cluster, node: usize, imap: &mut Imap, commands: &[&str]) -> u64 {
    let mut least = u64::MAX;
    for _ in 0..10 {
        let before = rounds(cluster, node).await;
        pipeline(imap, commands).await;
        least = least.min(rounds(cluster, node).await - before);
    }
    least
}

#[tokio::test(flavor = "multi_thread")]
async fn pipelined_commands_share_one_round_and_see_their_own_and_earlier_writes() {
    let cluster = start(NODES).await;
    let (mut writer, mut count) = (login(&cluster, 0).await, 0);
    let messages = |count: usize| format!("(MESSAGES {count})");
    for node in 0..NODES {
        let mut reader = login(&cluster, node).await;
        writer.ok(APPEND).await;
        count += 1;
        assert!(pipeline(&mut reader, &SYNC).await[3].contains(&messages(count)), "node {node}");
        assert_eq!(least_rounds(&cluster, node, &mut reader, &SYNC).await, 1, "node {node}");

        // The second command starts in the packet of the first, but is only complete after the write.
        for _ in 0..5 {
            reader.send(&format!("p {STATUS}\r\np {STATUS}")).await.unwrap();
            assert!(response(&mut reader).await.contains(&messages(count)), "node {node}");
            writer.ok(APPEND).await;
            count += 1;
            let before = rounds(&cluster, node).await;
            reader.send("\r\n").await.unwrap();
            assert!(response(&mut reader).await.contains(&messages(count)), "node {node}");
            assert!(rounds(&cluster, node).await > before, "node {node} used an earlier confirmation");
        }

        let keyword = format!("Node{node}");
        let (store, search) =
            (format!("STORE 1 FLAGS.SILENT ({keyword})"), format!("SEARCH KEYWORD {keyword}"));
        let commands = [STATUS, APPEND, STATUS, "SELECT INBOX", store.as_str(), search.as_str()];
        let responses = pipeline(&mut reader, &commands).await;
        assert!(responses[0].contains(&messages(count)), "node {node}: {responses:?}");
        count += 1;
        assert!(responses[2].contains(&messages(count)), "node {node}: {responses:?}");
        assert!(responses[5].contains("* SEARCH 1\n"), "node {node}: {responses:?}");
    }

    // One of the nodes leads the partition.
    let mut least = u64::MAX;
    for node in 0..NODES {
        let mut imap = login(&cluster, node).await;
        least = least.min(least_rounds(&cluster, node, &mut imap, &[APPEND, STATUS]).await);
    }
    assert_eq!(least, 0, "the leader's own write confirms its replica");
}

#[tokio::test(flavor = "multi_thread")]
async fn pipelined_commands_see_their_own_grants_and_earlier_revocations() {
    const SHARED: &str = "p STATUS #users/alice@example.org/INBOX (MESSAGES)\r\n";
    let cluster = start(3).await;
    cluster.accounts(0, &["bob"]).await;
    for node in 0..3 {
        let mut alice = login(&cluster, node).await;
        let other = cluster.address((node + 1) % 3, Port::Imap);
        let mut bob = Imap::login(other, "bob@example.org").await.unwrap();

        let acls = pipeline(&mut alice, &["GETACL INBOX", "SETACL INBOX bob lr", "GETACL INBOX"]).await;
        assert!(!acls[0].contains("bob") && acls[2].contains("bob"), "{acls:?}");
        bob.send(&SHARED.repeat(2)).await.unwrap();
        for _ in 0..2 {
            assert!(response(&mut bob).await.contains("p OK"));
        }

        alice.ok("DELETEACL INBOX bob").await;
        bob.send(&SHARED.repeat(2)).await.unwrap();
        for _ in 0..2 {
            assert!(response(&mut bob).await.contains("p NO [NONEXISTENT]"));
        }
    }
}
