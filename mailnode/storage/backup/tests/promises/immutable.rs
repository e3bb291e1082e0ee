//! Buckets that refuse or ignore deletions.

use std::time::Duration;

use jiff::tz::TimeZone;
use quorumail_backup::{retention::Retention, *};

use crate::{
    s3::{Fate, Network, Program, Server, config},
    stores::through,
    world::*,
};

const DENIED: Fate = Fate::Replies("403 Forbidden", "<Error><Code>AccessDenied</Code></Error>");
const IGNORED: Fate = Fate::Replies("200 OK", "<DeleteResult><Deleted><Key>x</Key></Deleted></DeleteResult>");

/// One repository, with and without the right to delete.
struct Bucket {
    writer: Repository,
    pruner: Repository,
    server: Server,
    _proxy: Network,
}

impl Bucket {
    async fn new(deletions: Fate) -> Self {
        let server = Server::start(Program::Versitygw, false).await;
        let proxy = Network::inspecting(server.address, move |_, head| {
            if head.starts_with("delete") || head.contains("?delete") { deletions } else { Fate::Passes }
        })
        .await;
        let writer = Repository::create_or_open(config(through(&proxy, &server))).await.unwrap();
        let pruner = Repository::open(config(server.s3())).await.unwrap();
        Self { writer, pruner, server, _proxy: proxy }
    }

    fn count(&self, part_of_name: &str) -> usize {
        self.server.objects().iter().filter(|name| name.contains(part_of_name)).count()
    }
}

async fn keep_last(repository: &Repository) -> Result<Pruned, RepositoryError> {
    let last = Retention { last: 1, ..Retention::default() };
    repository.prune(|_| true, &last, &TimeZone::UTC, NO_GRACE, false).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backups_need_no_deletions_and_only_a_prune_that_deletes_succeeds() {
    for deletions in [DENIED, IGNORED] {
        let (bucket, mut node) = (Bucket::new(deletions).await, Node::new());
        let mut newest = None;
        for number in 0..3 {
            node.append("INBOX", &message(number));
            newest = Some(node.back_up(&bucket.writer, newest.as_ref()).await);
        }
        assert!(bucket.writer.verify(Which::All, Depth::Full, |_| {}).await.unwrap().is_good());
        settle(Duration::from_secs(10)).await;
        assert_eq!(bucket.count("/locks/"), 1, "a released lock is reused");
        let packs = bucket.count("/packs/");

        let error = keep_last(&bucket.writer).await.unwrap_err();
        assert_eq!(error.reason(), "AccessDenied");
        assert!(error.to_string().contains("did not delete backups/"), "{error}");
        assert_eq!((bucket.count("/backups/"), bucket.count("/packs/")), (3, packs));

        assert_eq!(keep_last(&bucket.pruner).await.unwrap().removed.len(), 2);
        assert!(bucket.count("/packs/") < packs && bucket.count("/locks/") == 0);
        assert!(!bucket.pruner.keeps_deleted_objects().await.unwrap());
        assert_loads(&bucket.writer, &newest.unwrap(), &Snapshot::of(&node.store)).await;
    }
}

#[tokio::test]
async fn a_reused_lock_excludes_a_prune_until_its_own_release() {
    let bucket = Bucket::new(DENIED).await;
    bucket.writer.lease("the first").await.unwrap().release().await.unwrap();
    let second = bucket.writer.lease("the second").await.unwrap();
    bucket.writer.lease("the third").await.unwrap().release().await.unwrap();
    settle(Duration::from_secs(10)).await;

    let error = keep_last(&bucket.pruner).await.unwrap_err();
    assert!(error.reason() == "Busy" && error.to_string().contains("the second"), "{error}");
    second.release().await.unwrap();
    keep_last(&bucket.pruner).await.unwrap();
}

#[tokio::test]
async fn an_expired_lock_that_cannot_be_deleted_blocks_nothing() {
    let bucket = Bucket::new(DENIED).await;
    bucket.server.put("locks/exclusive-0", r#"{"holder": "a prune"}"#).await;
    assert_eq!(bucket.writer.lease("a backup").await.err().unwrap().reason(), "Busy");

    let lock = bucket.server.objects().into_iter().find(|name| name.ends_with("exclusive-0")).unwrap();
    std::fs::File::open(lock).unwrap().set_modified(std::time::SystemTime::now() - 2 * LEASE).unwrap();

    Node::new().back_up(&bucket.writer, None).await;
}

#[tokio::test]
async fn a_pin_is_released_and_taken_again_without_deletions() {
    let (bucket, node) = (Bucket::new(DENIED).await, Node::new());
    let (writer, base) = (&bucket.writer, [node.back_up(&bucket.writer, None).await.id]);
    node.back_up(writer, None).await;
    writer.pin(&base[0], UID).await.unwrap();
    assert_eq!(writer.release_pins(UID, &[], Duration::ZERO).await.unwrap(), 0);
    assert!(writer.pins().await.unwrap().is_empty() && writer.list().await.unwrap().unreadable.is_empty());

    writer.pin(&base[0], UID).await.unwrap();
    assert!(keep_last(&bucket.pruner).await.unwrap().removed.is_empty());

    // The delay starts again after the pin was needed.
    let delay = Duration::from_nanos(1);
    for needed in [&[][..], &base, &[]] {
        assert_eq!(writer.release_pins(UID, needed, delay).await.unwrap(), 1);
    }
    assert_eq!(writer.release_pins(UID, &[], delay).await.unwrap(), 0);
    assert_eq!(keep_last(&bucket.pruner).await.unwrap().removed, base);
    assert_eq!((bucket.count("/backups/"), bucket.count("/released/")), (1, 0));
}

#[tokio::test]
async fn a_key_that_cannot_be_removed_is_not_reported_as_removed() {
    for deletions in [DENIED, IGNORED] {
        let bucket = Bucket::new(deletions).await;
        let second = bucket.writer.add_key(&BackupKey::parse(&[1; 32]).unwrap()).await.unwrap();
        let error = bucket.writer.remove_key(&second).await.unwrap_err();
        assert!(error.to_string().contains("use credentials that may delete"), "{error}");
    }
}
