//! A node that cannot serve its clients, while the others can.

use std::{
    fs,
    time::{Duration, Instant},
};

use quorumail_proto::admin::{ListProblemsRequest, problems_client::ProblemsClient};
use quorumail_server::config::Port;
use tokio::{
    io::{AsyncBufReadExt as _, BufReader},
    net::TcpStream,
    time::{sleep, timeout},
};

use crate::kit::{
    Cluster, PATIENCE,
    clients::{Imap, Smtp},
};

const TEXT: &str = "From: <a@elsewhere.test>\r\nSubject: hello\r\n\r\nA line\r\n";

/// Empty if the node does not listen yet.
async fn greeting(cluster: &Cluster, port: Port) -> String {
    let mut line = String::new();
    if let Ok(stream) = TcpStream::connect(cluster.address(0, port)).await {
        let _ = timeout(PATIENCE, BufReader::new(stream).read_line(&mut line)).await;
    }
    line
}

#[tokio::test(flavor = "multi_thread")]
async fn one_full_node_refuses_clients_and_reports_its_disk_while_the_others_take_mail() {
    let cluster = Cluster::start(3, 2).await;
    cluster.accounts(1, &["alice"]).await;
    cluster.terminate(0).await;
    let config = fs::read_to_string(cluster.config_path(0)).unwrap();
    let marks = "disk: {noNewMailBelow: 1000000000000000000, readOnlyBelow: 1}\n";
    fs::write(cluster.config_path(0), config + marks).unwrap();
    cluster.spawn(0);

    let begun = Instant::now();
    while !greeting(&cluster, Port::SmtpMx).await.starts_with("421 4.3.2") {
        assert!(begun.elapsed() < PATIENCE, "the full node refuses SMTP clients");
        sleep(Duration::from_millis(100)).await;
    }
    assert!(greeting(&cluster, Port::Submission).await.starts_with("421 4.3.2"));
    assert!(greeting(&cluster, Port::Imap).await.starts_with("* BYE [UNAVAILABLE]"));
    assert_eq!(cluster.get(0, "/readyz").await.unwrap().0, 503);

    let (_, metrics) = cluster.get(0, "/metrics").await.unwrap();
    assert!(metrics.contains("quorumail_node_problem{kind=\"full_disk\"} 1"), "{metrics}");
    for (node, is_full) in [(0, true), (1, false)] {
        let mut client = ProblemsClient::new(cluster.channel(node));
        let problems =
            client.list_problems(ListProblemsRequest::default()).await.unwrap().into_inner().problems;
        assert_eq!(
            problems.iter().any(|problem| problem.kind_name() == "full_disk"),
            is_full,
            "{problems:?}"
        );
    }

    let mut smtp = Smtp::connect(cluster.address(1, Port::SmtpMx)).await.unwrap();
    let reply = smtp.send("a@elsewhere.test", &["alice@example.org"], TEXT).await.unwrap();
    assert!(reply.starts_with("250"), "{reply}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_hears_no_peer_ends_idle_and_keeps_other_sessions() {
    let cluster = Cluster::start(3, 1).await;
    cluster.accounts(0, &["alice"]).await;
    let address = cluster.address(0, Port::Imap);
    let mut other = Imap::login(address, "alice@example.org").await.unwrap();
    let mut idle = Imap::login(address, "alice@example.org").await.unwrap();
    idle.ok("SELECT INBOX").await;
    idle.start("IDLE").await.unwrap();
    assert!(idle.line().await.unwrap().starts_with('+'));

    cluster.kill(1);
    cluster.kill(2);

    let line = idle.line().await.unwrap();
    assert!(line.starts_with("* BYE [UNAVAILABLE]"), "{line}");
    other.ok("CAPABILITY").await;
}
