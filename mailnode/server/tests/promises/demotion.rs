//! A primary that is demoted, or fenced by its standby.

use std::time::{Duration, Instant};

use quorumail_access::groups;
use quorumail_backup::{BackupId, BackupKey, Fence, Limits, Location, Repository, RepositoryConfig};
use quorumail_proto::admin::{
    ArchiveRequest, BackupRepository, DemoteRequest, GetClusterStatusRequest, GetDemotionRequest,
    backup_repository, directory_result, takeover_client::TakeoverClient,
};
use quorumail_server::config::Port;
use tonic::{Code, Status};

use crate::kit::{
    Cluster, PATIENCE,
    clients::{Imap, Smtp},
    put_domain,
};

const KEY: [u8; 32] = [7; 32];

async fn until(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    let begun = Instant::now();
    while !condition().await {
        assert!(begun.elapsed() < PATIENCE, "timed out waiting until {what}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn demote(cluster: &Cluster, cancel: bool) -> Result<(), Status> {
    TakeoverClient::new(cluster.channel(0)).demote(DemoteRequest { cancel }).await.map(drop)
}

async fn wait_sealed(cluster: &Cluster, reason: &str) {
    until("the node is sealed", async || {
        let status = TakeoverClient::new(cluster.channel(0)).get_demotion(GetDemotionRequest {}).await;
        let readiness = cluster.get(0, "/readyz").await;
        status.is_ok_and(|status| status.get_ref().sealed)
            && readiness.is_some_and(|(_, text)| text.starts_with(reason))
    })
    .await;
    until("SMTP is closed", async || Smtp::connect(cluster.address(0, Port::SmtpMx)).await.is_err()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_demoted_cluster_defers_changes_until_the_demotion_is_cancelled() {
    let cluster = Cluster::start(1, 2).await;
    cluster.accounts(0, &["alice"]).await;
    // Refused until the cluster has reached its format level.
    until("the demotion is accepted", async || demote(&cluster, false).await.is_ok()).await;
    wait_sealed(&cluster, "demoted:").await;
    let results = cluster.apply(0, vec![put_domain("other.org")]).await;
    assert_eq!(results[0].code(), directory_result::Code::Unavailable);

    demote(&cluster, true).await.unwrap();
    until("the node exits", async || cluster.ended(0).is_some()).await;
    cluster.spawn(0);
    cluster.wait_ready(0).await;

    let mut imap = Imap::login(cluster.address(0, Port::Imap), "alice@example.org").await.unwrap();
    imap.ok("CREATE Resumed").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fenced_cluster_stays_out_of_service_after_a_restart_without_the_repository() {
    let cluster = Cluster::start(1, 2).await;
    cluster.accounts(0, &["alice"]).await;
    let status = cluster.admin(0).get_cluster_status(GetClusterStatusRequest::default()).await;
    let (uid, path) = (status.unwrap().into_inner().cluster, cluster.dir.path().join("repository"));
    let (location, key) = (Location::Directory(path.clone()), BackupKey::parse(&KEY).unwrap());
    let config = RepositoryConfig { location, key, limits: Limits::default() };
    let fence = Fence::new(&uid, "standby", BackupId::new(groups::now()), groups::now());
    Repository::create_or_open(config).await.unwrap().put_fence(&fence).await.unwrap();

    let location = Some(backup_repository::Location::Directory(path.display().to_string()));
    let repository = Some(BackupRepository { location, key: KEY.to_vec(), ..Default::default() });
    cluster
        .admin(0)
        .archive(ArchiveRequest { repository, cluster: uid, ..Default::default() })
        .await
        .unwrap();
    wait_sealed(&cluster, "fenced: cluster standby").await;
    cluster.kill(0);
    cluster.spawn(0);

    wait_sealed(&cluster, "fenced: cluster standby").await;
    assert_eq!(demote(&cluster, true).await.unwrap_err().code(), Code::FailedPrecondition);
}
