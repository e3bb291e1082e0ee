//! The driver of moves in real nodes.

use std::time::{Duration, Instant};

use quorumail_proto::admin::{
    GetMoveRequest, StartMoveRequest, mailbox_move::Phase, mailbox_moves_client::MailboxMovesClient,
};
use quorumail_server::config::Port;

use crate::kit::{Cluster, PATIENCE, clients::Imap};

const ALICE: &str = "alice@example.org";

async fn until(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    let begun = Instant::now();
    while !condition().await {
        assert!(begun.elapsed() < PATIENCE, "timed out waiting until {what}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn inbox(cluster: &Cluster, node: usize) -> (String, String) {
    let mut imap = Imap::login(cluster.address(node, Port::Imap), ALICE).await.unwrap();
    let status = imap.ok("STATUS INBOX (UIDVALIDITY UIDNEXT HIGHESTMODSEQ MESSAGES)").await;
    imap.ok("EXAMINE INBOX").await;
    (status, imap.ok("UID FETCH 1:* (MODSEQ INTERNALDATE BODY.PEEK[])").await)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_leader_of_the_directory_finishes_a_move() {
    let cluster = Cluster::start(3, 2).await;
    let target = 3 - cluster.accounts(0, &["alice"]).await[1].partition;
    let mut imap = Imap::login(cluster.address(0, Port::Imap), ALICE).await.unwrap();
    // The last message takes several chunks.
    for lines in (1..20).chain([40_000]) {
        let body: String = (0..lines).map(|line| format!("{line:062}\r\n")).collect();
        let text = format!("Subject: {lines}\r\n\r\n{body}");
        imap.ok(&format!("APPEND INBOX {{{}+}}\r\n{text}", text.len())).await;
    }
    let before = inbox(&cluster, 0).await;

    let leader = cluster.leader(0, 0).await;
    let other = (leader + 1) % 3;
    let mut client = MailboxMovesClient::new(cluster.channel(other));
    let request = StartMoveRequest { address: ALICE.to_owned(), target, number: 1 };
    // Refused until the cluster has reached its format level.
    until("the move is accepted", async || client.start_move(request.clone()).await.is_ok()).await;
    cluster.kill(leader);

    until("the move is done", async || {
        let found = client.get_move(GetMoveRequest { address: ALICE.to_owned() }).await;
        found.map(|found| found.into_inner()).is_ok_and(|found| {
            found.partition == target && found.latest.is_some_and(|latest| latest.phase() == Phase::Done)
        })
    })
    .await;
    assert!(inbox(&cluster, other).await == before, "the mailbox has changed");
}
