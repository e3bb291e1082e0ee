//! SEARCH on a cluster: through every node, right after each change, and with the saved result.

use quorumail_server::config::Port;

use crate::{
    imap_protocol::wait_for_level,
    kit::{
        Cluster,
        clients::{Imap, Smtp},
    },
};

const ALICE: &str = "alice@example.org";

async fn append(client: &mut Imap, text: &str) {
    client.ok(&format!("APPEND INBOX {{{}+}}\r\n{text}", text.len())).await;
}

/// The last line of the response, which is the result.
async fn result(client: &mut Imap, command: &str) -> String {
    client.ok(command).await.lines().last().unwrap_or_default().to_owned()
}

async fn indexed_messages(cluster: &Cluster, nodes: usize) -> u64 {
    let mut sum = 0;
    for node in 0..nodes {
        let (_, metrics) = cluster.get(node, "/metrics").await.unwrap();
        let value =
            metrics.lines().find_map(|line| line.strip_prefix("quorumail_search_indexed_messages_total "));
        sum += value.unwrap().parse::<u64>().unwrap();
    }
    sum
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_finds_text_right_after_delivery_move_and_expunge() {
    // One of the four nodes has no replica of the partition.
    let cluster = Cluster::start(4, 1).await;
    cluster.accounts(0, &["alice"]).await;
    for node in 0..4 {
        wait_for_level(&cluster, node).await;
    }
    let mut writer = Imap::login(cluster.address(0, Port::Imap), ALICE).await.unwrap();
    for number in 1..=10 {
        append(&mut writer, &format!("Subject: report {number}\r\n\r\nfor Mu\u{308}ller, item{number}x\r\n"))
            .await;
    }
    writer.ok("SELECT INBOX").await;
    for _ in 0..3 {
        writer.ok("COPY 1:* INBOX").await;
    }
    let mut readers = Vec::new();
    for node in 0..4 {
        let mut reader = Imap::login(cluster.address(node, Port::Imap), ALICE).await.unwrap();
        reader.ok("SELECT INBOX").await;
        assert_eq!(result(&mut reader, "SEARCH TEXT EM3X").await, "* SEARCH 3 13 23 33 43 53 63 73");
        assert_eq!(result(&mut reader, "SEARCH 1:20 BODY \"MÜLLER, item1\"").await, "* SEARCH 1 10 11 20");
        assert_eq!(result(&mut reader, "SEARCH 1:20 SUBJECT \"port 2\" UNSEEN").await, "* SEARCH 2 12");
        readers.push(reader);
    }
    assert_eq!(indexed_messages(&cluster, 4).await, 3 * 80);

    let mut smtp = Smtp::connect(cluster.address(1, Port::SmtpMx)).await.unwrap();
    let reply = smtp.send("a@elsewhere.test", &[ALICE], "Subject: new\r\n\r\nitem3x\r\n").await.unwrap();
    assert!(reply.starts_with("250"), "{reply}");
    for command in ["UID MOVE 13,23,33 Archive", "UID STORE 43:80 +FLAGS (\\Deleted)", "EXPUNGE"] {
        writer.ok(command).await;
    }
    for reader in &mut readers {
        assert_eq!(result(reader, "UID SEARCH TEXT item3x").await, "* SEARCH 3 81");
        assert_eq!(result(reader, "UID SEARCH SUBJECT NEW").await, "* SEARCH 81");
        reader.ok("SELECT Archive").await;
        assert_eq!(result(reader, "UID SEARCH TEXT item3x").await, "* SEARCH 1 2 3");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn return_options_save_a_result_and_report_the_mod_seq_of_what_they_return() {
    let cluster = Cluster::start(1, 1).await;
    cluster.accounts(0, &["alice"]).await;
    wait_for_level(&cluster, 0).await;
    let client = &mut Imap::login(cluster.address(0, Port::Imap), ALICE).await.unwrap();
    for number in 1..=5 {
        append(client, &format!("Message-ID: <{number}@x>\r\nSubject: {}\r\n\r\ntext\r\n", number % 2)).await;
    }
    client.ok("SELECT INBOX (CONDSTORE)").await;
    let mod_seq = |line: String| line.split_once("MODSEQ ").unwrap().1.trim_matches(['(', ')']).to_owned();
    let first = mod_seq(result(client, "FETCH 1 MODSEQ").await);
    let last = mod_seq(result(client, "FETCH 5 MODSEQ").await);
    for (options, expected) in [("MIN", &first), ("MAX", &last), ("MIN MAX", &last), ("MIN COUNT", &last)] {
        assert_eq!(&mod_seq(result(client, &format!("SEARCH RETURN ({options}) MODSEQ 1")).await), expected);
    }

    assert_eq!(client.ok("FETCH $ UID").await, "");
    assert_eq!(client.ok("SEARCH RETURN (SAVE) SUBJECT 1").await, "");
    assert_eq!(result(client, "SEARCH $").await, "* SEARCH 1 3 5");
    for command in ["STORE 1 +FLAGS (\\Deleted)", "EXPUNGE", "UID STORE $ +FLAGS (\\Flagged)"] {
        client.ok(command).await;
    }
    assert_eq!(result(client, "SEARCH FLAGGED").await, "* SEARCH 2 4");
    assert!(result(client, "SEARCH RETURN (SAVE MAX) UID $").await.ends_with(") MAX 4"));
    assert_eq!(result(client, "UID SEARCH $").await, "* SEARCH 5");
    let (refusal, _) = client.command("SEARCH RETURN (SAVE) CHARSET KLINGON TEXT x").await.unwrap();
    assert!(refusal.contains("BADCHARSET"), "{refusal}");
    assert_eq!(result(client, "SEARCH $").await, "* SEARCH");

    let ids = result(client, "FETCH 2 (EMAILID THREADID)").await;
    for name in ["EMAILID", "THREADID"] {
        let id = ids.split_once(&format!("{name} (")).unwrap().1.split(')').next().unwrap();
        assert_eq!(result(client, &format!("SEARCH {name} {id}")).await, "* SEARCH 2");
    }
    client.ok("APPEND INBOX \"01-Jan-2020 00:00:00 +0000\" {2+}\r\n\r\n").await;
    assert_eq!(result(client, "SEARCH OLDER 86400").await, "* SEARCH 5");
    assert_eq!(result(client, "SEARCH YOUNGER 86400 RECENT").await, "* SEARCH 1 2 3 4");

    let modern = &mut Imap::login(cluster.address(0, Port::Imap), ALICE).await.unwrap();
    modern.ok("ENABLE IMAP4rev2").await;
    modern.ok("SELECT INBOX").await;
    assert!(result(modern, "SEARCH FLAGGED").await.ends_with(") ALL 2,4"));
}
