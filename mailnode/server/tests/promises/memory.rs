//! Large messages on nodes with little memory.

use quorumail_server::config::Port;

use crate::kit::{
    Cluster,
    clients::{Imap, Smtp},
};

const ALICE: &str = "alice@example.org";

/// About 2.5 MiB, which is stored in three chunks. The lines are numbered, so that a misplaced piece is noticed.
fn message(number: usize) -> String {
    let lines: String = (0..2600).map(|line| format!("{number}{line:0997}\r\n")).collect();
    format!("Subject: {number}\r\n\r\n{lines}")
}

#[tokio::test(flavor = "multi_thread")]
async fn large_messages_beyond_the_budget_take_turns_and_are_read_back_through_every_node() {
    // One of the four nodes has no replica of the partition. The budget holds one of these messages at a time.
    let cluster = Cluster::start_with(4, 1, "limits: {memory: 134217728}").await;
    cluster.accounts(0, &["alice"]).await;
    let (smtp, imap) = (cluster.address(0, Port::SmtpMx), cluster.address(0, Port::Imap));
    let send = |number| async move {
        Smtp::connect(smtp).await.unwrap().send("a@elsewhere.test", &[ALICE], &message(number)).await.unwrap()
    };
    let append = |number| async move {
        let text = message(number);
        Imap::login(imap, ALICE)
            .await
            .unwrap()
            .ok(&format!("APPEND INBOX {{{}+}}\r\n{text}", text.len()))
            .await
    };
    let (first, second, ..) = tokio::join!(send(0), send(1), append(2), append(3));
    assert!(first.starts_with("250") && second.starts_with("250"), "{first}, {second}");

    for node in 0..4 {
        let mut client = Imap::login(cluster.address(node, Port::Imap), ALICE).await.unwrap();
        client.ok("SELECT INBOX").await;
        let found = client.ok(&format!("SEARCH SUBJECT {node}")).await;
        let number = found.trim_start_matches("* SEARCH ").trim_end();
        let text = message(node);
        assert!(client.ok(&format!("FETCH {number} BODY.PEEK[]")).await.ends_with(&format!("{text})\r\n")));
        let across_chunks = client.ok(&format!("FETCH {number} BODY.PEEK[TEXT]<1040000.20000>")).await;
        assert!(across_chunks.ends_with(&format!("{})\r\n", &text[14..][1_040_000..1_060_000])));
    }

    // A response that is too long for the socket buffers is completed although its message is expunged meanwhile.
    let mut reader = Imap::login(imap, ALICE).await.unwrap();
    let mut other = Imap::login(imap, ALICE).await.unwrap();
    reader.ok("SELECT INBOX").await;
    reader.start("FETCH 1 (BODY.PEEK[] BODY.PEEK[TEXT] BODY.PEEK[1] BODY.PEEK[]<0.9999999>)").await.unwrap();
    assert!(reader.line().await.unwrap().starts_with("* 1 FETCH"));
    for command in ["SELECT INBOX", "STORE 1 +FLAGS (\\Deleted)", "EXPUNGE"] {
        other.ok(command).await;
    }
    let mut text_lines = 0;
    while let line = reader.line().await.unwrap()
        && !line.ends_with("OK fetched")
    {
        text_lines += usize::from(line.len() == 998);
    }
    assert_eq!(text_lines, 4 * 2600);

    let (_, metrics) = cluster.get(0, "/metrics").await.unwrap();
    for line in [
        "quorumail_memory_limit_bytes 134217728",
        "quorumail_memory_reserved_bytes{pool=\"large\"} 0",
        "quorumail_memory_reserved_bytes{pool=\"spool\"} 0",
        "quorumail_memory_exhausted_total{pool=\"spool\"} 0",
    ] {
        assert!(metrics.lines().any(|found| found == line), "{line}");
    }
    let allocated = metrics.lines().find_map(|line| line.strip_prefix("quorumail_memory_allocated_bytes "));
    assert!(allocated.unwrap().parse::<u64>().unwrap() > (1 << 20), "the allocator counts the node's heap");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_much_memory_has_a_larger_index_cache_and_keeps_a_configured_rate() {
    let settings = "limits: {memory: 8589934592}\nscrub: {bytesPerSecond: 1048576}";
    let cluster = Cluster::start_with(1, 1, settings).await;
    let (_, metrics) = cluster.get(0, "/metrics").await.unwrap();
    for line in [
        "quorumail_index_cache_capacity_bytes 1644167168",
        "quorumail_maintenance_max_bytes_per_second{task=\"scrub\"} 1048576",
    ] {
        assert!(metrics.lines().any(|found| found == line), "{line}");
    }
}
