//! Clusters that have lost the volumes of a majority.

use std::{
    fs,
    time::{Duration, Instant},
};

use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use quorumail_access::groups::now;
use quorumail_proto::{
    admin::{
        ArchiveRequest, ClusterStatus, DirectoryChange, ExpectAccountsRequest, GetClusterStatusRequest,
        LostGroupSource, NodeRecoveryPlan, PlanNodeRecoveryRequest, StartNodeRecoveryRequest,
        directory_change::Change, directory_result, node_recovery_client::NodeRecoveryClient,
    },
    message,
};
use quorumail_server::config::Port;
use tonic::{Code, Status};

use crate::{
    imap_protocol::wait_for_level,
    kit::{
        Cluster, PATIENCE,
        clients::{Imap, Smtp},
        mailbox, put_mailbox,
    },
    standby::{KEY, PARTITIONS, back_up_and_archive, deliver, inbox},
};

async fn until(what: &str, mut is_reached: impl AsyncFnMut() -> bool) {
    let begun = Instant::now();
    while !is_reached().await {
        assert!(begun.elapsed() < PATIENCE, "{what}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

async fn status(cluster: &Cluster, node: usize) -> ClusterStatus {
    let status = cluster.admin(node).get_cluster_status(GetClusterStatusRequest::default()).await;
    status.map(tonic::Response::into_inner).unwrap_or_default()
}

async fn plan(cluster: &Cluster, node: usize) -> Result<NodeRecoveryPlan, Status> {
    let mut client = NodeRecoveryClient::new(cluster.channel(node));
    Ok(client.plan_node_recovery(PlanNodeRecoveryRequest::default()).await?.into_inner())
}

async fn plan_once_started(cluster: &Cluster, node: usize) -> NodeRecoveryPlan {
    let begun = Instant::now();
    loop {
        match plan(cluster, node).await {
            Ok(plan) => return plan,
            Err(refusal) => assert!(begun.elapsed() < PATIENCE, "{refusal}"),
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

async fn start(
    cluster: &Cluster,
    node: usize,
    plan: &NodeRecoveryPlan,
    gone: &[u64],
) -> Result<String, Status> {
    let request = message!(StartNodeRecoveryRequest { plan: Some(plan.clone()), gone: gone.to_vec() });
    let mut client = NodeRecoveryClient::new(cluster.channel(node));
    Ok(client.start_node_recovery(request).await?.into_inner().cluster)
}

/// The node then runs, but has neither mail ports nor a peer port.
async fn wait_for_refusal(cluster: &Cluster, node: usize) {
    until("the refusal", async || {
        let readiness = cluster.get(node, "/readyz").await;
        readiness.is_some_and(|(code, text)| code != 200 && text.contains("recovered without this volume"))
    })
    .await;
    for port in [Port::SmtpMx, Port::Imap, Port::Peer] {
        assert!(std::net::TcpStream::connect(cluster.address(node, port)).is_err(), "{port:?}");
    }
}

/// Also does what the reconciler does once it has applied the resources again.
async fn wait_for_uid(cluster: &Cluster, node: usize, uid: &str) {
    until("the new history", async || status(cluster, node).await.cluster == uid).await;
    let confirm = async || cluster.admin(node).expect_accounts(ExpectAccountsRequest { seconds: 0 }).await;
    until("the confirmation", async || confirm().await.is_ok()).await;
    cluster.wait_ready(node).await;
}

fn replace_volume(cluster: &Cluster, node: usize) {
    fs::remove_dir_all(cluster.data_dir(node)).unwrap();
    cluster.spawn(node);
}

/// A cluster with Alice's mailbox, and the partition of that. A recovery needs the current format level, which a new
/// cluster reaches only while all nodes answer.
async fn recoverable(nodes: usize) -> (Cluster, u32) {
    let cluster = Cluster::start(nodes, PARTITIONS).await;
    let partition = cluster.accounts(0, &["alice"]).await[1].partition;
    for node in 0..nodes {
        wait_for_level(&cluster, node).await;
    }
    (cluster, partition)
}

/// A cluster with a mounted repository, whose backup holds one message. Returns the partition of its mailbox too.
async fn archiving(nodes: usize) -> (Cluster, u32) {
    let (cluster, partition) = recoverable(nodes).await;
    deliver(&cluster, 0, "backed up").await;
    back_up_and_archive(&cluster, nodes).await;
    let [key, repository, file] =
        ["key", "repository", "repository.yaml"].map(|name| cluster.dir.path().join(name));
    fs::write(&key, KEY).unwrap();
    fs::write(file, format!("backups: {{keyFile: {}, directory: {}}}", key.display(), repository.display()))
        .unwrap();
    (cluster, partition)
}

async fn wait_archived(cluster: &Cluster, ask: usize, group: u32) {
    let goal = now().0;
    until("the archive", async || {
        let mut leader = cluster.admin(cluster.leader(ask, group).await);
        let groups = leader.archive(ArchiveRequest::default()).await.unwrap().into_inner().groups;
        groups.iter().any(|shipped| shipped.group == group && shipped.through_unix_ms > goal)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_surviving_volume_is_enough_and_an_old_one_that_returns_is_refused() {
    let (cluster, _) = recoverable(3).await;
    cluster.kill(2);
    // It needs the acknowledgement of node 0.
    deliver(&cluster, 0, "before the loss").await;
    assert!(plan(&cluster, 0).await.unwrap_err().message().contains("nothing to recover"));
    cluster.kill(1);
    replace_volume(&cluster, 1);
    until("the empty node", async || plan(&cluster, 0).await.is_ok_and(|plan| plan.empty == [1])).await;

    let planned = plan(&cluster, 0).await.unwrap();
    assert_eq!((&planned.survivors[..], &planned.silent[..], planned.groups.len()), (&[0][..], &[2][..], 3));
    assert_eq!(start(&cluster, 0, &planned, &[]).await.unwrap_err().code(), Code::FailedPrecondition);
    let uid = start(&cluster, 0, &planned, &[2]).await.unwrap();
    cluster.kill(0);
    cluster.spawn(0);

    assert_ne!(uid, planned.cluster);
    for node in [0, 1] {
        wait_for_uid(&cluster, node, &uid).await;
    }
    deliver(&cluster, 1, "after the recovery").await;
    cluster.spawn(2);
    wait_for_refusal(&cluster, 2).await;

    cluster.kill(2);
    replace_volume(&cluster, 2);
    until("three voters", async || {
        let groups = status(&cluster, 0).await.groups;
        groups.len() == 3 && groups.iter().all(|group| group.voters.len() == 3 && group.learners.is_empty())
    })
    .await;
    wait_for_uid(&cluster, 2, &uid).await;
    cluster.kill(0);
    until("new leaders", async || {
        let groups = status(&cluster, 2).await.groups;
        groups.len() == 3 && groups.iter().all(|group| group.leader.is_some_and(|leader| leader != 0))
    })
    .await;
    let mail = inbox(&cluster, 2).await;
    assert!(mail.contains("before the loss") && mail.contains("after the recovery"), "{mail}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_survivor_that_was_down_gets_the_rest_from_the_archive() {
    let (cluster, partition) = archiving(3).await;
    assert!(cluster.terminate(0).await.success());
    deliver(&cluster, 1, "only archived").await;
    wait_archived(&cluster, 1, partition).await;
    cluster.kill(1);
    cluster.kill(2);
    cluster.spawn(0);

    let planned = plan_once_started(&cluster, 0).await;
    let uid = start(&cluster, 0, &planned, &[1, 2]).await.unwrap();

    assert_eq!(planned.groups[partition as usize].source(), LostGroupSource::ReplicaAndArchive);
    until("the wait for the accounts", async || {
        let readiness = cluster.get(0, "/readyz").await;
        readiness.is_some_and(|(code, text)| code != 200 && text.contains("accounts to be applied again"))
    })
    .await;
    assert!(status(&cluster, 0).await.expects_accounts_until > now().0);
    wait_for_uid(&cluster, 0, &uid).await;
    let mail = inbox(&cluster, 0).await;
    assert!(mail.contains("backed up") && mail.contains("only archived"), "{mail}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_without_a_surviving_replica_is_loaded_from_the_backup() {
    let (cluster, partition) = archiving(5).await;
    deliver(&cluster, 0, "only archived").await;
    wait_archived(&cluster, 0, partition).await;
    let lost =
        status(&cluster, 0).await.groups.into_iter().find(|group| group.group == partition).unwrap().voters;
    lost.iter().for_each(|node| cluster.kill(*node as usize));
    let first = (0..5).find(|node| !lost.contains(&(*node as u64))).unwrap();

    let planned = plan(&cluster, first).await.unwrap();
    let uid = start(&cluster, first, &planned, &lost).await.unwrap();

    let loaded = planned.groups.iter().find(|group| group.group == partition).unwrap();
    assert_eq!(loaded.source(), LostGroupSource::Backup);
    wait_for_uid(&cluster, first, &uid).await;
    let mail = inbox(&cluster, first).await;
    assert!(mail.contains("backed up") && mail.contains("only archived"), "{mail}");
}

#[tokio::test(flavor = "multi_thread")]
async fn old_volumes_that_return_together_stay_closed_while_the_recovered_node_is_down() {
    let (cluster, _) = recoverable(3).await;
    cluster.kill(1);
    cluster.kill(2);
    let planned = plan(&cluster, 0).await.unwrap();
    let uid = start(&cluster, 0, &planned, &[1, 2]).await.unwrap();
    wait_for_uid(&cluster, 0, &uid).await;
    fs::write(cluster.dir.path().join("cluster-uid"), &uid).unwrap();
    cluster.kill(0);

    cluster.spawn(1);
    cluster.spawn(2);

    for node in [1, 2] {
        until("the reason", async || {
            let readiness = cluster.get(node, "/readyz").await;
            readiness.is_some_and(|(code, text)| code != 200 && text.contains("mailnode 0 may have it"))
        })
        .await;
        assert_eq!(status(&cluster, node).await.cluster, "", "the operator would record the old UID");
    }
    cluster.spawn(0);
    for node in [1, 2] {
        wait_for_refusal(&cluster, node).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn volumes_that_were_all_rolled_back_open_under_their_own_uid() {
    let (cluster, _) = recoverable(3).await;
    let own = status(&cluster, 0).await.cluster;
    (0..3).for_each(|node| cluster.kill(node));
    let later = quorumail_backup::Cluster::uid_of(quorumail_backup::Cluster::name_in(&own), 7);
    fs::write(cluster.dir.path().join("cluster-uid"), later).unwrap();

    (0..3).for_each(|node| cluster.spawn(node));

    for node in 0..3 {
        cluster.wait_ready(node).await;
    }
    deliver(&cluster, 0, "after the rollback").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mailbox_whose_address_has_a_new_holder_is_locked_after_a_recovery_and_keeps_its_mail() {
    const ALICE: &str = "alice@example.org";
    let (cluster, _) = recoverable(3).await;
    cluster.kill(2);
    deliver(&cluster, 0, "for the leaver").await;
    cluster.kill(1);
    let planned = plan(&cluster, 0).await.unwrap();
    let uid = start(&cluster, 0, &planned, &[1, 2]).await.unwrap();
    wait_for_uid(&cluster, 0, &uid).await;
    let mut next = mailbox(ALICE);
    next.holder = "next".to_owned();

    let put = DirectoryChange { change: Some(Change::PutMailbox(next)) };
    let refused = cluster.apply(0, vec![put]).await.remove(0);

    assert_eq!(refused.code(), directory_result::Code::Conflict);
    assert!(refused.message.contains("It is suspended"), "{refused:?}");
    assert!(Imap::login(cluster.address(0, Port::Imap), ALICE).await.is_err());
    let mut smtp = Smtp::connect(cluster.address(0, Port::SmtpMx)).await.unwrap();
    let reply = smtp.send("a@elsewhere.test", &[ALICE], "x\r\n").await.unwrap();
    assert!(reply.starts_with("550 5.2.1"), "{reply}");
    assert_eq!(cluster.apply(0, vec![put_mailbox(ALICE)]).await[0].code(), directory_result::Code::Ok);
    assert!(inbox(&cluster, 0).await.contains("for the leaver"));
}

async fn uid_validity(cluster: &Cluster, node: usize) -> String {
    let mut imap = Imap::login(cluster.address(node, Port::Imap), "alice@example.org").await.unwrap();
    imap.ok("STATUS INBOX (UIDVALIDITY)").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_recovery_from_another_old_volume_renews_uid_validity() {
    let (cluster, _) = recoverable(3).await;
    cluster.kill(2);
    deliver(&cluster, 0, "on both volumes").await;
    let before = uid_validity(&cluster, 1).await;
    assert!(cluster.terminate(1).await.success());
    let planned = plan(&cluster, 0).await.unwrap();
    let first = start(&cluster, 0, &planned, &[1, 2]).await.unwrap();
    wait_for_uid(&cluster, 0, &first).await;
    assert_eq!(uid_validity(&cluster, 0).await, before);
    fs::write(cluster.dir.path().join("cluster-uid"), &first).unwrap();
    cluster.kill(0);
    cluster.spawn(1);

    let planned = plan_once_started(&cluster, 1).await;
    let second = start(&cluster, 1, &planned, &[0, 2]).await.unwrap();

    wait_for_uid(&cluster, 1, &second).await;
    assert_ne!(uid_validity(&cluster, 1).await, before);
    assert!(inbox(&cluster, 1).await.contains("on both volumes"));
}

fn signal(cluster: &Cluster, nodes: &[usize], signal: Signal) {
    for node in nodes {
        kill(Pid::from_raw(cluster.pid(*node).try_into().unwrap()), signal).unwrap();
    }
}

async fn acknowledges(cluster: &Cluster, node: usize) -> bool {
    let send = async {
        let mut smtp = Smtp::connect(cluster.address(node, Port::SmtpMx)).await.ok()?;
        smtp.send("a@elsewhere.test", &["alice@example.org"], "\r\non the old side\r\n").await.ok()
    };
    let reply = tokio::time::timeout(Duration::from_secs(5), send).await;
    reply.ok().flatten().is_some_and(|reply| reply.starts_with("250"))
}

fn is_refused(cluster: &Cluster, node: usize) -> bool {
    fs::read_to_string(cluster.data_dir(node).join("recovery.json"))
        .is_ok_and(|text| text.contains("Replaced"))
}

/// Recovers from node 0 while the others are frozen. Then they run again, and node 0 is frozen instead.
async fn split(cluster: &Cluster, without_repository: bool) {
    signal(cluster, &[1, 2], Signal::SIGSTOP);
    let mut client = NodeRecoveryClient::new(cluster.channel(0));
    let mut uid = String::new();
    // A run of the archive may change the plan.
    until("the start of the recovery", async || {
        let plan = client.plan_node_recovery(message!(PlanNodeRecoveryRequest { without_repository })).await;
        let plan = Some(plan.unwrap().into_inner());
        let request = message!(StartNodeRecoveryRequest { plan, gone: vec![1, 2], without_repository });
        client.start_node_recovery(request).await.map(|reply| uid = reply.into_inner().cluster).is_ok()
    })
    .await;
    wait_for_uid(cluster, 0, &uid).await;
    deliver(cluster, 0, "on the new side").await;
    signal(cluster, &[0], Signal::SIGSTOP);
    signal(cluster, &[1, 2], Signal::SIGCONT);
}

async fn wait_fenced(cluster: &Cluster, nodes: &[usize]) {
    for &node in nodes {
        until("the fence", async || {
            let readiness = cluster.get(node, "/readyz").await;
            readiness.is_some_and(|(code, text)| code != 200 && text.contains("quorumail node salvage"))
        })
        .await;
        assert!(!acknowledges(cluster, node).await);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_majority_that_still_runs_is_closed_through_the_repository() {
    let (cluster, _) = archiving(3).await;

    split(&cluster, false).await;

    wait_fenced(&cluster, &[1, 2]).await;
    signal(&cluster, &[0], Signal::SIGCONT);
    until("the refusal", async || is_refused(&cluster, 1) && is_refused(&cluster, 2)).await;
    deliver(&cluster, 0, "the survivor is spared").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_fence_old_nodes_stop_within_two_seconds_of_reaching_a_recovered_one() {
    let (cluster, _) = archiving(3).await;
    split(&cluster, true).await;
    until("service on the old side", async || acknowledges(&cluster, 1).await).await;
    // Longer than a call waits for its answer, so that only later calls can find the recovered node.
    tokio::time::sleep(Duration::from_secs(4)).await;
    until("service on the old side", async || acknowledges(&cluster, 1).await).await;

    signal(&cluster, &[0], Signal::SIGCONT);
    until("the return of node 0", async || cluster.get(0, "/readyz").await.is_some()).await;
    tokio::time::sleep(Duration::from_secs(2)).await;

    assert!(is_refused(&cluster, 1) && is_refused(&cluster, 2));
    assert!(!acknowledges(&cluster, 1).await && !acknowledges(&cluster, 2).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_recovery_continues_from_a_fenced_volume_and_fences_the_first() {
    let (cluster, _) = archiving(3).await;
    let before = uid_validity(&cluster, 1).await;
    split(&cluster, false).await;
    wait_fenced(&cluster, &[1, 2]).await;
    cluster.kill(2);

    let planned = plan_once_started(&cluster, 1).await;
    let second = start(&cluster, 1, &planned, &[0, 2]).await.unwrap();

    wait_for_uid(&cluster, 1, &second).await;
    assert_ne!(uid_validity(&cluster, 1).await, before);
    assert!(inbox(&cluster, 1).await.contains("backed up"));
    cluster.kill(1);
    signal(&cluster, &[0], Signal::SIGCONT);
    wait_fenced(&cluster, &[0]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fence_is_void_once_all_nodes_answer_without_the_recovered_volume() {
    let (cluster, _) = archiving(3).await;
    (1..3).for_each(|node| cluster.kill(node));
    let planned = plan(&cluster, 0).await.unwrap();
    let uid = start(&cluster, 0, &planned, &[1, 2]).await.unwrap();
    wait_for_uid(&cluster, 0, &uid).await;
    cluster.kill(0);
    (1..3).for_each(|node| cluster.spawn(node));
    wait_fenced(&cluster, &[1, 2]).await;

    replace_volume(&cluster, 0);

    for node in 0..3 {
        cluster.wait_ready(node).await;
    }
    cluster.kill(0);
    cluster.kill(1);
    cluster.spawn(1);
    until("service without node 0", async || acknowledges(&cluster, 1).await).await;
}
