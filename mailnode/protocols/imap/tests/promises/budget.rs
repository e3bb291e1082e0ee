//! Large messages and slow clients within a memory budget.

use std::{sync::Arc, time::Duration};

use quorumail_memory::{Budget, Plan};
use tempfile::TempDir;

use crate::testkit::{Server, config};

const MIB: usize = 1 << 20;

/// A server with the smallest budget, and a spool of 8 MiB.
async fn server() -> (Server, Arc<Budget>, TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let budget = Budget::with_spool(Plan::new(0), dir.path());
    budget.set_free_disk(8 << 20);
    let server = Server::with(quorumail_imap::Config { max_message_size: 16 * MIB, ..config() }).await;
    *server.memory.budget.lock().unwrap() = Arc::clone(&budget);
    (server, budget, dir)
}

/// Numbered lines, so that a misplaced piece is noticed.
fn text(len: usize) -> String {
    (0..len / 100).map(|line| format!("{line:098}\r\n")).collect()
}

fn multipart(attachment: &str) -> String {
    format!(
        "Subject: large\r\nContent-Type: multipart/mixed; boundary=b\r\n\r\n--b\r\n\r\nhello\r\n\
         --b\r\n\r\n{attachment}\r\n--b\r\n\r\nneedle\r\n--b--\r\n"
    )
}

fn literal(name: &str, content: &str) -> String {
    format!("{name} {{{}}}\r\n{content}", content.len())
}

fn is_unused(budget: &Budget) -> bool {
    budget.usage().iter().all(|pool| pool.used == 0)
}

#[tokio::test]
async fn sections_are_the_same_with_and_without_free_memory() {
    let (server, budget, _dir) = server().await;
    let attachment = text(2 * MIB + 5000);
    let messages = [multipart(&attachment), multipart(&text(100_000)), multipart("short")];
    for message in &messages {
        server.memory.deliver("INBOX", message.clone());
    }
    let mut client = server.inbox().await;
    for taken in [0, budget.plan().send] {
        let _others = budget.try_send(taken).unwrap();
        let whole = client.ok("FETCH 1:* BODY.PEEK[]").await;
        let expected =
            (1..).zip(&messages).map(|(n, text)| format!("* {n} FETCH ({})", literal("BODY[]", text)));
        assert!(whole == expected.collect::<Vec<_>>());

        let items =
            "BODY.PEEK[1] BODY.PEEK[2]<1048000.2000> BODY.PEEK[9] BODY.PEEK[HEADER.FIELDS (SUBJECT)] UID";
        let expected = [
            literal("BODY[1]", "hello"),
            literal("BODY[2]<1048000>", &attachment[1_048_000..1_050_000]),
            "BODY[9] NIL".to_owned(),
            literal("BODY[HEADER.FIELDS (SUBJECT)]", "Subject: large\r\n\r\n"),
        ];
        let sections = client.ok(&format!("FETCH 1 ({items})")).await;
        assert_eq!(sections, [format!("* 1 FETCH ({} UID 1)", expected.join(" "))]);

        let end = client.ok("FETCH 1 BODY.PEEK[]<2100000.99999>").await;
        assert_eq!(end, [format!("* 1 FETCH ({})", literal("BODY[]<2100000>", &messages[0][2_100_000..]))]);
        assert_eq!(client.ok("SEARCH BODY needle").await, ["* SEARCH 1 2 3"]);
    }
    assert!(is_unused(&budget));
}

#[tokio::test]
async fn stalled_clients_do_not_delay_the_others() {
    let (server, budget, _dir) = server().await;
    let message = multipart(&text(3 * MIB));
    server.memory.deliver("INBOX", message.clone());
    let mut stalled = Vec::new();
    for _ in 0..4 {
        let (mut reader, mut writer) = (server.inbox().await, server.login().await);
        reader.send("a FETCH 1 (BODY.PEEK[2] BODY.PEEK[])\r\n").await;
        writer.send(format!("a APPEND INBOX {{{MIB}+}}\r\n{}", text(MIB / 2))).await;
        stalled.push((reader, writer));
    }

    let mut client = server.inbox().await;
    assert!(client.append("Drafts", "", &message).await.starts_with("OK [APPENDUID"));
    assert!(server.memory.bodies_of("Drafts") == [message.clone()]);
    assert!(client.ok("FETCH 1 BODY.PEEK[]").await[0].ends_with(&format!("{message})")));

    drop(stalled);
    let released = async {
        while !is_unused(&budget) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), released).await.unwrap();
}

#[tokio::test]
async fn a_long_append_that_is_refused_stores_nothing_and_the_session_goes_on() {
    let (server, budget, _dir) = server().await;
    let mut client = server.login().await;
    let long = text(300_000);
    let len = long.len();
    for (command, refusal) in [
        (format!("APPEND INBOX {{{}}}", 9 * MIB), "NO [UNAVAILABLE] insufficient"),
        (
            format!("APPEND INBOX {{{}+}}\r\n{}", 9 * MIB, "x".repeat(9 * MIB)),
            "NO [UNAVAILABLE] insufficient",
        ),
        (format!("APPEND Missing {{{len}+}}\r\n{long}"), "NO [TRYCREATE]"),
        (format!("APPEND INBOX \"yesterday\" {{{len}}}"), "BAD invalid date"),
        (format!("APPEND {{{len}+}}\r\n{long} {{1+}}\r\nx"), "BAD"),
        (format!("APPEND INBOX {{{len}+}}\r\n{long} {{6+}}\r\nx NOOP"), "BAD"),
        (format!("APPEND INBOX {{{}+}}\r\n{long}\0", len + 1), "BAD NUL"),
    ] {
        let (untagged, status) = client.command(&command).await;
        assert!(status.starts_with(refusal) && untagged.is_empty(), "{}: {status}", &command[..20]);
        assert!(client.ok("NOOP").await.is_empty());
    }
    assert!(server.memory.bodies_of("INBOX").is_empty() && is_unused(&budget));

    client.send(format!("a APPEND {{5+}}\r\nINBOX (\\Seen) {{{len}}}\r\n")).await;
    assert!(client.line().await.starts_with("+ "));
    client.send(format!("{long}\r\nb NOOP\r\n")).await;
    assert!(client.until("b").await.0[0].starts_with("a OK [APPENDUID"));
    assert!(server.memory.bodies_of("INBOX") == [long]);
    assert!(server.memory.flags("INBOX", 1).contains("\\Seen"));
}

#[tokio::test]
async fn idle_sends_keepalives_before_a_load_balancer_times_out() {
    let mut config = config();
    assert!(config.limits.idle_sign < Duration::from_secs(50));
    config.limits.idle_sign = Duration::from_millis(30);
    let mut client = Server::with(config).await.inbox().await;
    client.send("a IDLE\r\n").await;
    for expected in ["+ idling", "* OK still here", "* OK still here"] {
        assert_eq!(client.line().await, expected);
    }
    client.send("DONE\r\n").await;
    assert!(client.until("a").await.1.starts_with("OK"));
}
