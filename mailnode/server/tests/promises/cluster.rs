//! Nodes as they run: status, accounts, certificates, start and end. Real processes, real sockets.

use std::{
    fs,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use quorumail_proto::admin::{
    ClusterStatus, GetClusterStatusRequest, GetNodeStatusRequest, ListDirectoryRequest, ReconfigureRequest,
    TopologyNode, directory_entry::Entry,
};
use quorumail_server::{
    config::Port,
    identity::{NODE_NAME, OPERATOR_NAME},
    tls::InternalTls,
};

use crate::kit::{
    self, Authority, Cluster, PATIENCE,
    clients::{Imap, Smtp},
    put_domain, put_mailbox,
};

const PEOPLE: [&str; 4] = ["alice", "bob", "carol", "dave"];

#[tokio::test(flavor = "multi_thread")]
async fn one_node_becomes_ready_keeps_accounts_and_ends_well_on_sigterm() {
    let cluster = Cluster::start(1, 2).await;
    cluster.accounts(0, &["alice", "bob"]).await;

    let status = cluster.terminate(0).await;
    assert_eq!(status.code(), Some(0), "{}", cluster.log(0));

    cluster.spawn(0);
    cluster.wait_ready(0).await;
    assert_eq!(addresses(&cluster, 0).await, ["alice@example.org", "bob@example.org"]);
    let status = cluster.close_stdin(0).await;
    assert_eq!(status.code(), Some(0), "{}", cluster.log(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn any_node_of_three_takes_and_lists_accounts() {
    let cluster = Cluster::start(3, 4).await;
    cluster.accounts(1, &["alice", "bob", "carol"]).await;
    for node in 0..3 {
        assert_eq!(addresses(&cluster, node).await.len(), 3, "node {node}");
    }

    // The second time nothing is to be done, and a bad change does not stop a good one.
    let changes = vec![
        put_domain("example.org"),
        put_mailbox("nobody@elsewhere.test"),
        put_mailbox("alice@example.org"),
    ];
    let codes: Vec<i32> = cluster.apply(2, changes).await.iter().map(|result| result.code).collect();
    assert_eq!((codes[0], codes[2]), (1, 1));
    assert!(codes[1] == 2 || codes[1] == 3, "{codes:?}");

    let status =
        cluster.admin(0).get_cluster_status(GetClusterStatusRequest::default()).await.unwrap().into_inner();
    assert_eq!((status.nodes.len(), status.groups.len(), status.partitions), (3, 5, 4));
    assert!(
        status.nodes.iter().all(|node| node.reachable && node.status.as_ref().unwrap().ready),
        "{status:?}"
    );
    let metrics = cluster.get(0, "/metrics").await.unwrap().1;
    assert!(metrics.contains("quorumail_directory_mailboxes 3"), "{metrics}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_founded_anew_under_its_name_is_another_one_to_backups() {
    let uid = async |cluster: &Cluster, node| {
        let status = cluster.admin(node).get_cluster_status(GetClusterStatusRequest::default()).await;
        status.unwrap().into_inner().cluster
    };
    let lost = Cluster::start(3, 1).await;
    let before = uid(&lost, 0).await;
    lost.accounts(1, &["alice"]).await;
    assert!(before.starts_with("test_") && before.len() == "test_".len() + 16, "{before}");
    assert_eq!((uid(&lost, 1).await, uid(&lost, 2).await), (before.clone(), before.clone()));
    // Restarted, it is the same: it lives with the volumes.
    lost.terminate(2).await;
    lost.spawn(2);
    lost.wait_ready(2).await;
    assert_eq!(uid(&lost, 2).await, before);
    drop(lost);

    let again = Cluster::start(1, 1).await;
    again.accounts(0, &["alice"]).await;
    let after = uid(&again, 0).await;
    assert!(after.starts_with("test_") && after != before, "{before} and {after}");
}

#[tokio::test(flavor = "multi_thread")]
async fn accounts_can_be_made_after_the_loss_of_any_leader() {
    let cluster = Cluster::start(3, 2).await;
    cluster.accounts(0, &["alice"]).await;
    let leader = cluster.leader(0, 0).await;
    cluster.kill(leader);
    let other = (leader + 1) % 3;
    cluster.accounts(other, &["bob"]).await;
    cluster.spawn(leader);
    cluster.wait_ready(leader).await;
    assert_eq!(addresses(&cluster, leader).await, ["alice@example.org", "bob@example.org"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_without_a_certificate_of_the_cluster_is_refused() {
    let cluster = Cluster::start(1, 1).await;
    let stranger = Authority::new(&cluster.dir.path().join("stranger"));
    let mut foreign = stranger.issue("node", NODE_NAME);
    // It trusts our authority, but ours did not sign it.
    foreign.ca = cluster.authority.issue("unused", "x").ca;
    let nameless = cluster.authority.issue("nameless", "somebody.example");
    for files in [foreign, nameless] {
        let tls = InternalTls::load(&files).unwrap();
        let answer = cluster.admin_as(0, &tls).get_node_status(GetNodeStatusRequest {}).await;
        assert!(answer.is_err(), "{files:?}: {answer:?}");
    }
    assert!(cluster.admin(0).get_node_status(GetNodeStatusRequest {}).await.is_ok());
}

async fn addresses(cluster: &Cluster, node: usize) -> Vec<String> {
    let mut listing = cluster.admin(node).list_directory(ListDirectoryRequest {}).await.unwrap().into_inner();
    let mut addresses = Vec::new();
    while let Some(entry) = listing.message().await.unwrap() {
        if let Some(Entry::Mailbox(mailbox)) = entry.entry {
            addresses.push(mailbox.address);
        }
    }
    addresses.sort();
    addresses
}

#[tokio::test(flavor = "multi_thread")]
async fn a_renewed_certificate_is_shown_without_a_restart() {
    let cluster = Cluster::start(1, 1).await;
    let before = cluster.get(0, "/metrics").await.unwrap().1;
    cluster.authority.issue_until("public", "localhost", 2050);
    cluster.authority.issue_until("node", NODE_NAME, 2051);
    let begun = std::time::Instant::now();
    loop {
        let now = cluster.get(0, "/metrics").await.unwrap().1;
        let expiry = |text: &str, section: &str| {
            let name = format!("quorumail_certificate_not_after_seconds{{section=\"{section}\"}}");
            text.lines().find(|line| line.starts_with(&name)).unwrap().to_owned()
        };
        if ["public", "internal"].iter().all(|section| expiry(&now, section) != expiry(&before, section)) {
            break;
        }
        assert!(begun.elapsed() < kit::PATIENCE, "{}", cluster.log(0));
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
    assert!(cluster.admin(0).get_node_status(GetNodeStatusRequest {}).await.is_ok());
}

/// Sends message after message to the first three nodes in turn; answers the numbers of those that were acknowledged.
async fn keep_sending(cluster: &Cluster, done: &AtomicBool) -> Vec<usize> {
    let (mut acknowledged, mut number) = (Vec::new(), 0);
    while !done.load(Relaxed) {
        let to = format!("{}@example.org", PEOPLE[number % PEOPLE.len()]);
        let text = format!("Subject: number-{number}-end\r\n\r\nx\r\n");
        let send = async {
            let mut smtp = Smtp::connect(cluster.address(number % 3, Port::SmtpMx)).await?;
            smtp.send("a@elsewhere.test", &[&to], &text).await
        };
        // A node that is killed says nothing.
        if send.await.is_ok_and(|reply| reply.starts_with("250")) {
            acknowledged.push(number);
        }
        number += 1;
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert!(acknowledged.len() > 50, "only {} messages", acknowledged.len());
    acknowledged
}

async fn inbox(cluster: &Cluster, node: usize, name: &str) -> Imap {
    let address = cluster.address(node, Port::Imap);
    let mut imap = Imap::login(address, &format!("{name}@example.org")).await.unwrap();
    imap.ok("SELECT INBOX").await;
    imap
}

/// A node has every message that was acknowledged, and none that was deleted.
async fn assert_all_there(cluster: &Cluster, node: usize, acknowledged: &[usize]) {
    for (place, name) in PEOPLE.iter().enumerate() {
        let subjects =
            inbox(cluster, node, name).await.ok("FETCH 1:* BODY.PEEK[HEADER.FIELDS (SUBJECT)]").await;
        let own = acknowledged.iter().filter(|number| **number % PEOPLE.len() == place);
        let lost: Vec<_> = own.filter(|number| !subjects.contains(&format!("number-{number}-end"))).collect();
        assert!(lost.is_empty(), "node {node} lacks {lost:?} of {name}");
        assert!(!subjects.contains("deleted"), "node {node} has what {name} deleted");
    }
}

/// Waits until all nodes show certificates that end with this year, to a client that they trust.
async fn wait_in_use(cluster: &Cluster, client: &Arc<InternalTls>, year: i32) {
    let end = rcgen::date_time_ymd(year, 1, 1).unix_timestamp();
    for node in 0..3 {
        let begun = Instant::now();
        loop {
            let answer = cluster.admin_as(node, client).get_node_status(GetNodeStatusRequest {}).await;
            let health = answer.ok().and_then(|status| status.into_inner().health).unwrap_or_default();
            if health.certificates.iter().any(|one| one.section == "internal" && one.not_after == end) {
                break;
            }
            assert!(begun.elapsed() < PATIENCE, "node {node} uses no certificate up to {year}");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn internal_certificates_and_their_authority_are_replaced_under_mail_and_nothing_is_lost() {
    let cluster = Cluster::start(3, 2).await;
    cluster.accounts(0, &PEOPLE).await;
    let done = AtomicBool::new(false);
    let replace = async {
        // New certificates of the same authority, and another one that is trusted beside it.
        let files = cluster.authority.issue_until("node", NODE_NAME, 2051);
        let next = Authority::new(&cluster.dir.path().join("next"));
        let node = next.issue_until("node", NODE_NAME, 2052);
        let both = [&files.ca, &node.ca].map(|file| fs::read_to_string(file).unwrap()).concat();
        fs::write(&files.ca, both).unwrap();
        let mut operator = next.issue("operator", OPERATOR_NAME);
        operator.ca.clone_from(&files.ca);
        let operator = InternalTls::load(&operator).unwrap();
        wait_in_use(&cluster, &operator, 2051).await;
        // Certificates of the other one, which is then trusted alone.
        fs::copy(&node.cert, &files.cert).unwrap();
        fs::copy(&node.key, &files.key).unwrap();
        wait_in_use(&cluster, &operator, 2052).await;
        fs::copy(&node.ca, &files.ca).unwrap();
        let of_before = InternalTls::load(&cluster.authority.issue("operator", OPERATOR_NAME)).unwrap();
        for node in 0..3 {
            let begun = Instant::now();
            while cluster.admin_as(node, &of_before).get_node_status(GetNodeStatusRequest {}).await.is_ok() {
                assert!(begun.elapsed() < PATIENCE, "node {node} still trusts the authority of before");
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
        // Connections go on with what they began with: this cuts every one between two nodes.
        for node in [0, 1] {
            cluster.kill(node);
            cluster.spawn(node);
            cluster.wait_ready(node).await;
        }
        done.store(true, Relaxed);
    };
    let (acknowledged, ()) = tokio::join!(keep_sending(&cluster, &done), replace);
    for node in 0..3 {
        assert_all_there(&cluster, node, &acknowledged).await;
    }
}

async fn cluster_status(cluster: &Cluster) -> ClusterStatus {
    let status = cluster.admin(0).get_cluster_status(GetClusterStatusRequest::default()).await;
    status.unwrap().into_inner()
}

/// Changes which nodes there are to be; answers the generation of the new list.
async fn reconfigure(cluster: &Cluster, change: impl FnOnce(&mut Vec<TopologyNode>)) -> u64 {
    let mut topology = cluster_status(cluster).await.topology.unwrap();
    topology.generation += 1;
    change(&mut topology.nodes);
    let generation = topology.generation;
    cluster.admin(0).reconfigure(ReconfigureRequest { topology: Some(topology) }).await.unwrap();
    generation
}

/// Waits until every replica is where this list of nodes wants it; answers how many partitions each node holds.
async fn moved(cluster: &Cluster, generation: u64) -> Vec<u32> {
    let begun = Instant::now();
    loop {
        let status = cluster_status(cluster).await;
        let mut plans = status.nodes.iter().filter_map(|node| node.status.as_ref()?.plan.as_ref());
        let is_placed = status.nodes.iter().all(|node| node.replicas == node.target_replicas);
        if plans.any(|plan| plan.generation == generation) && status.moving == 0 && is_placed {
            return status.nodes.iter().map(|node| node.replicas).collect();
        }
        assert!(begun.elapsed() < 2 * PATIENCE, "{status:?}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// As when a MailCluster has fewer nodes for a while, and its volumes are retained.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_was_taken_out_comes_back_with_its_old_data() {
    let cluster = Cluster::start(4, 4).await;
    cluster.accounts(0, &PEOPLE).await;
    let mut smtp = Smtp::connect(cluster.address(0, Port::SmtpMx)).await.unwrap();
    for name in PEOPLE {
        let to = format!("{name}@example.org");
        let reply = smtp.send("a@elsewhere.test", &[&to], "Subject: deleted\r\n\r\nx\r\n").await.unwrap();
        assert!(reply.starts_with("250"), "{reply}");
    }
    let done = AtomicBool::new(false);
    let there_and_back = async {
        let node = cluster_status(&cluster).await.topology.unwrap().nodes[3].clone();
        let leaving = reconfigure(&cluster, |nodes| nodes[3].leaving = true).await;
        assert_eq!(moved(&cluster, leaving).await, [4, 4, 4, 0]);
        let without = reconfigure(&cluster, |nodes| nodes.truncate(3)).await;
        cluster.terminate(3).await;
        moved(&cluster, without).await;
        for name in PEOPLE {
            let mut imap = inbox(&cluster, 0, name).await;
            imap.ok("STORE 1 +FLAGS.SILENT (\\Deleted)").await;
            imap.ok("EXPUNGE").await;
        }

        let again = reconfigure(&cluster, |nodes| nodes.push(node)).await;
        let path = cluster.config_path(3);
        let config = fs::read_to_string(&path).unwrap();
        fs::write(&path, format!("{config}generation: {again}\nfounders: [0, 1, 2, 3]\n")).unwrap();
        cluster.spawn(3);
        assert_eq!(moved(&cluster, again).await, [3, 3, 3, 3]);
        cluster.wait_ready(3).await;
        done.store(true, Relaxed);
    };
    let (acknowledged, ()) = tokio::join!(keep_sending(&cluster, &done), there_and_back);
    for node in 0..4 {
        assert_all_there(&cluster, node, &acknowledged).await;
    }
}

/// As when a MailCluster grows, and Kubernetes gives the new pod a configuration that it has kept.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_node_whose_configuration_is_older_than_it_learns_from_the_others_who_it_is() {
    let cluster = Cluster::start(4, 2).await;
    let node = cluster_status(&cluster).await.topology.unwrap().nodes[3].clone();
    let leaving = reconfigure(&cluster, |nodes| nodes[3].leaving = true).await;
    moved(&cluster, leaving).await;
    let without = reconfigure(&cluster, |nodes| nodes.truncate(3)).await;
    cluster.terminate(3).await;
    moved(&cluster, without).await;

    fs::remove_dir_all(cluster.data_dir(3)).unwrap();
    let path = cluster.config_path(3);
    let config = fs::read_to_string(&path).unwrap();
    let names_it = |line: &&str| line.starts_with("node: 3") || line.contains("{node: 3,");
    let older: Vec<_> = config.lines().filter(|line| !names_it(line)).collect();
    assert_eq!(older.len() + 2, config.lines().count());
    fs::write(&path, older.join("\n")).unwrap();
    cluster.spawn(3);
    let begun = Instant::now();
    while !cluster.log(3).contains("querying the other nodes") {
        assert!(begun.elapsed() < PATIENCE, "{}", cluster.log(3));
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let again = reconfigure(&cluster, |nodes| nodes.push(node)).await;
    cluster.wait_ready(3).await;
    moved(&cluster, again).await;
}
