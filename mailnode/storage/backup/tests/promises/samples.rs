//! Repositories of earlier formats stay readable: one of each is kept under `tests/samples`.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use quorumail_backup::*;
use quorumail_store::*;

use crate::{bases, world::*};

/// `what` is the suffix of a special sample, or empty.
fn sample(format: u8, what: &str) -> PathBuf {
    // Cargo runs tests in the folder of their crate.
    std::env::current_dir().unwrap().join(format!("tests/samples/format-{format}{what}"))
}

/// The sample with a record of every kind.
const WHOLE: &str = "-whole";
/// The same at format level 3.
const TAGGED: &str = "-tagged";
const LIST: ListId = ListId(9);
const QUEUED: QueueId = QueueId(1);

/// A node whose state has a record of every kind that a backup holds.
fn of_every_kind() -> Node {
    of_every_kind_at(2)
}

fn of_every_kind_at(level: u32) -> Node {
    let mut node = Node::new();
    node.level = level;
    let address = |text: &str| text.parse().unwrap();
    let quota = Quota { bytes: 1 << 40, messages: 5_000 };
    let record = DomainRecord {
        domain: "example.org".parse().unwrap(),
        aliases: vec!["example.net".parse().unwrap()],
        catch_all: Some(address("alice@example.org")),
        revision: "1".to_owned(),
        filters: Default::default(),
    };
    let key = DkimKey {
        selector: "s1".to_owned(),
        algorithm: DkimAlgorithm::Ed25519,
        private: Bytes::from_static(b"private"),
    };
    let alice = MailboxRecord {
        id: MAILBOX,
        partition: PartitionId(GROUP),
        display_name: "Alice".to_owned(),
        aliases: vec![address("a@example.org")],
        password_hash: "$6$".to_owned(),
        quota,
        suspended: true,
        permissions: Permissions { send: true, receive: false, login: true },
        revision: "2".to_owned(),
        ..MailboxRecord::new(address("alice@example.org"))
    };
    let forwarding = Forwarding { to: vec![address("friend@example.com")], keep_copy: true };
    let list = ListRecord {
        id: LIST,
        address: address("team@example.org"),
        partition: PartitionId(GROUP),
        members: vec![ListMember { address: address("alice@example.org"), role: ListRole::Moderator }],
        posting: Posting::Moderated,
        subject_prefix: "[team]".to_owned(),
        reply_to_list: true,
        subscription: Subscription::Approve,
        max_bytes: 1 << 20,
        secret: ListSecret([9; 32]),
        revision: "3".to_owned(),
    };
    for op in [
        Op::Found(Founding(5)),
        Op::PutSigningDomain { record, keys: vec![key], sts: Some(StsMode::Enforce) },
        Op::PutForwardingMailbox { record: alice, partitions: 1, forwarding },
        Op::PutArchivedList { record: list, partitions: 1, archive: true },
    ] {
        node.run(0, op, b"");
    }
    node.run(GROUP, Op::OpenMailbox(MAILBOX), b"");
    let folder = "\u{dc}ber/uns".to_owned();
    for number in 0..4 {
        node.append(&folder, &message(number));
    }
    node.run(GROUP, Op::Subscribe { mailbox: MAILBOX, folder: folder.clone(), subscribed: true }, b"");
    // One is deleted and still kept.
    let number = node.folder(&folder);
    let flags = [Flag("\\Deleted".to_owned()), Flag("word".to_owned())].into();
    let (mailbox, uids, mode) = (MAILBOX, vec![Uid(2)], StoreFlags::Add);
    node.run(
        GROUP,
        Op::StoreFlags { mailbox, folder: number, uids, mode, flags, unchanged_since: None },
        b"",
    );
    node.run(GROUP, Op::Expunge { mailbox, folder: number, uids: None }, b"");
    let to = "Sent".to_owned();
    node.run(GROUP, Op::Copy { mailbox, folder: number, uids: vec![Uid(1)], to, remove: false, quota }, b"");
    for number in 0..3 {
        node.run(GROUP, Op::Chunk { upload: UploadId(9), number }, &noise(number.into(), 2_000));
    }
    let op = Box::new(append("INBOX"));
    node.run(GROUP, Op::WithUpload { upload: UploadId(9), chunks: 3, op }, b"");
    node.run(GROUP, enqueue(QUEUED.0), b"Subject: queued\r\n\r\nSoon.\r\n");
    let post = ListPost {
        id: QueueId(2),
        list: LIST,
        state: PostState::Held("it is large".to_owned()),
        author: "bob@example.com".to_owned(),
        subject: "to all".to_owned(),
        arrived: Timestamp(7),
        size: 0,
        eight_bit: true,
    };
    node.run(GROUP, Op::PostToList(post), b"Subject: to all\r\n\r\nHello.\r\n");
    let change = SubscriberChange::Join { listed: false };
    node.run(GROUP, Op::ChangeSubscriber { list: LIST, address: address("bob@example.com"), change }, b"");
    node
}

/// Describes the whole state, as this version reads it.
fn shown(store: &Store) -> String {
    let directory = store.directory();
    let [domain] = &directory.domains()[..] else { panic!("one domain") };
    let [alice] = &directory.mailboxes()[..] else { panic!("one mailbox") };
    let keys = directory.dkim_keys(&domain.domain).unwrap();
    let keys: Vec<_> = keys.iter().map(|key| (&key.selector, key.algorithm, &key.private)).collect();
    let accounts = (domain, keys, directory.sts_mode(&domain.domain), alice, directory.forwarding(alice.id));
    let lists = (directory.lists(), directory.archived_lists(), directory.founding());
    let deleted = Query::Deleted { mailbox: MAILBOX, after: 0, limit: 10, prefix: 100 };
    let queries = [
        Query::Folders(MAILBOX),
        deleted,
        Query::QueueEntry(QUEUED),
        Query::ListPost { list: LIST, post: QueueId(2) },
        Query::Subscribers(LIST),
    ];
    let replies = queries.map(|query| store.query(GROUP, &query));
    format!("{accounts:#?}\n{lists:#?}\n{replies:#?}\n{:#?}", messages(store))
}

fn config(at: PathBuf) -> RepositoryConfig {
    let key = BackupKey::parse(b"the key of the sample repository").unwrap();
    RepositoryConfig { location: Location::Directory(at), key, limits: Limits::default() }
}

/// Tests use a copy, because reading a repository writes a lock to it.
fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy(&entry.path(), &target);
        } else {
            std::fs::copy(entry.path(), target).unwrap();
        }
    }
}

#[tokio::test]
async fn a_repository_of_format_1_is_readable() {
    let place = tempfile::tempdir().unwrap();
    copy(&sample(1, ""), place.path());
    // The sample predates the copies of the header and the key slots, so they are created now.
    let repository = Repository::create_or_open(config(place.path().to_owned())).await.unwrap();
    let head = place.path().join("repository.json");
    std::fs::write(&head, std::fs::read_to_string(&head).unwrap().replace("2593b8", "2593b9")).unwrap();
    Repository::open(config(place.path().to_owned())).await.unwrap();
    let found = repository.verify(Which::All, Depth::Full, |_| {}).await.unwrap();
    assert!(found.damage.len() == 1 && found.damage[0].object == "repository.json", "{found:?}");
    let listing = repository.list().await.unwrap();
    assert!(listing.backups.len() == 2 && listing.unreadable.is_empty(), "{listing:?}");
    for info in &listing.backups {
        let manifest = repository.manifest(&info.id).await.unwrap();
        let dir = tempfile::tempdir().unwrap();
        let loaded = repository.load(&manifest, &[], None, dir.path()).await.unwrap();
        assert_eq!(loaded.damage(), []);
        let read = messages(loaded.store());
        assert_eq!(read.len() as u64, info.counts.messages);
        let other = tempfile::tempdir().unwrap();
        let one = crate::one_mailbox::load_one(&repository, &manifest, None, other.path()).await;
        assert_eq!(messages(one.store()), read);
        for number in 0..5 {
            let body = read[&("INBOX".to_owned(), Uid(number + 1))].as_ref().unwrap();
            assert_eq!(body[..], message(number.into()));
        }
    }
    let newest = listing.backups.iter().max_by_key(|info| info.started).unwrap();
    let manifest = repository.manifest(&newest.id).await.unwrap();
    assert_eq!(repository.resources(&manifest).await.unwrap().unwrap(), &b"{}"[..]);
    let window = repository.window(UID).await.unwrap();
    let dir = tempfile::tempdir().unwrap();
    let loaded =
        repository.load(&manifest, &[GROUP], Some(window.last().unwrap().latest), dir.path()).await.unwrap();
    assert_eq!(messages(loaded.store()).len() as u64, newest.counts.messages + 1);
}

#[tokio::test]
async fn all_that_a_backup_of_format_1_holds_is_understood() {
    let place = tempfile::tempdir().unwrap();
    copy(&sample(1, WHOLE), place.path());
    let repository = Repository::open(config(place.path().to_owned())).await.unwrap();
    assert!(repository.verify(Which::All, Depth::Full, |_| {}).await.unwrap().is_good());
    let manifest = repository.newest(UID).await.unwrap().unwrap();
    let dir = tempfile::tempdir().unwrap();
    let loaded = repository.load(&manifest, &[], None, dir.path()).await.unwrap();
    assert_eq!(shown(loaded.store()), shown(&of_every_kind().store));
}

#[tokio::test]
async fn the_directory_is_stored_with_the_bytes_of_the_sample_of_its_level() {
    for (name, level) in [(WHOLE, 2), (TAGGED, TAGGED_LEVEL)] {
        let (place, dir) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        copy(&sample(1, name), place.path());
        let repository = Repository::open(config(place.path().to_owned())).await.unwrap();
        let manifest = repository.newest(UID).await.unwrap().unwrap();
        let loaded = repository.load(&manifest, &[], None, dir.path()).await.unwrap();
        let node = of_every_kind_at(level);
        assert_eq!(loaded.store().fingerprint(0).unwrap(), node.store.fingerprint(0).unwrap(), "{name}");
        assert_eq!(shown(loaded.store()), shown(&node.store));
    }
}

#[tokio::test]
async fn backups_and_archives_continue_in_a_repository_when_the_level_is_raised() {
    let place = tempfile::tempdir().unwrap();
    copy(&sample(1, WHOLE), place.path());
    let repository = Repository::open(config(place.path().to_owned())).await.unwrap();
    let mut node = of_every_kind();
    node.clock = now().0 + 60_000;
    let before = node.back_up(&repository, repository.newest(UID).await.unwrap().as_ref()).await;
    node.append("INBOX", &message(8));
    node.level = TAGGED_LEVEL;
    node.append("INBOX", &message(9));
    let record = MailboxRecord { suspended: false, ..(*node.store.directory().mailboxes()[0]).clone() };
    node.run(0, Op::PutMailbox { record, partitions: 1 }, b"");
    for group in &before.groups {
        let mut builder = archive::RunBuilder::new(UID, group.group, group.log_index + 1).unwrap();
        for (of, index, at, command) in &node.log[group.log_index as usize..] {
            builder.push(*index, (*of == group.group).then_some((*at, &command[..]))).unwrap();
        }
        repository.ship(builder.finish(Timestamp(node.clock))).await.unwrap();
    }
    let after = node.back_up(&repository, Some(&before)).await;

    for (manifest, until) in [(&before, Some(Timestamp(node.clock))), (&after, None)] {
        let dir = tempfile::tempdir().unwrap();
        let loaded = repository.load(manifest, &[], until, dir.path()).await.unwrap();
        assert_eq!(loaded.damage(), []);
        assert_eq!(shown(loaded.store()), shown(&node.store));
        for group in [0, GROUP] {
            assert_eq!(loaded.store().fingerprint(group).unwrap(), node.store.fingerprint(group).unwrap());
        }
    }
}

#[tokio::test]
#[ignore = "creates the sample with tagged records, which is committed"]
async fn make_the_tagged_sample() {
    let at = sample(FORMAT, TAGGED);
    assert!(!at.exists(), "{} exists already; a sample is never changed", at.display());
    let repository = Repository::create_or_open(config(at)).await.unwrap();
    of_every_kind_at(TAGGED_LEVEL).back_up(&repository, None).await;
}

/// Run once for each format, as [`make_the_sample`].
#[tokio::test]
#[ignore = "makes a sample of the present format, which is committed"]
async fn make_the_whole_sample() {
    let at = sample(FORMAT, WHOLE);
    assert!(!at.exists(), "{} is there already; a sample is never changed", at.display());
    let repository = Repository::create_or_open(config(at)).await.unwrap();
    of_every_kind().back_up(&repository, None).await;
}

/// Run once for each format: `cargo test -p quorumail-backup --test promises -- --ignored make_the`.
#[tokio::test]
#[ignore = "makes the sample of the present format, which is committed"]
async fn make_the_sample() {
    let at = sample(FORMAT, "");
    assert!(!at.exists(), "{} is there already; a sample is never changed", at.display());
    let repository = Repository::create_or_open(config(at)).await.unwrap();
    let mut node = Node::new();
    node.clock = now().0 + 60_000;
    for number in 0..5 {
        node.append("INBOX", &message(number));
    }
    let first = node.back_up(&repository, None).await;
    node.append("Sent", b"Subject: sent\r\n\r\nBye.\r\n");
    let lease = repository.lease("the sample").await.unwrap();
    let mut draft = draft(Timestamp(first.started.0 + 1));
    draft.parent = Some(first.id.clone());
    for group in [0, GROUP] {
        draft.groups.push(node.take(&repository, group, Some(&first)).await);
    }
    draft.resources = Some(repository.store_resources(b"{}", None).await.unwrap().0);
    let after: Vec<u64> = draft.groups.iter().map(|group| group.log_index).collect();
    repository.finish(draft, &lease).await.unwrap();
    lease.release().await.unwrap();
    node.append("INBOX", b"Subject: archived\r\n\r\nLate.\r\n");
    for group in [0, GROUP] {
        let after = after[group as usize];
        let mut builder = archive::RunBuilder::new(UID, group, after + 1).unwrap();
        for (of, index, at, command) in &node.log[after as usize..] {
            builder.push(*index, (*of == group).then_some((*at, &command[..]))).unwrap();
        }
        let at = node.log.last().unwrap().2;
        repository.ship(builder.finish(at)).await.unwrap();
    }
}

#[tokio::test]
async fn a_follower_loads_every_kind_of_record_from_the_backups_of_both_releases() {
    for name in [WHOLE, TAGGED] {
        let (place, dir) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        copy(&sample(1, name), place.path());
        let repository = Repository::open(config(place.path().to_owned())).await.unwrap();
        let manifest = repository.newest(UID).await.unwrap().unwrap();
        let (standby, timeline) = (Node::new(), crate::follow::timeline(&repository, &manifest.id).await);
        crate::follow::advance(&repository, &standby, &timeline.approximate_cut()).await.unwrap();
        let loaded = repository.load(&manifest, &[], None, dir.path()).await.unwrap();
        for group in [0, GROUP] {
            assert_eq!(standby.store.fingerprint(group).unwrap(), loaded.store().fingerprint(group).unwrap());
        }
    }
}

fn sample_fence(base: &BackupId) -> Fence {
    let mut fence = Fence::new(UID, "successor", base.clone(), Timestamp(5));
    (fence.positions, fence.volumes) = ([(0, 1), (GROUP, 5)].into(), [(2, 77)].into());
    (fence.founding, fence.level, fence.new_uid_validity) = (9, 4, true);
    fence
}

#[tokio::test]
async fn the_pin_fence_and_remote_bodies_of_format_2_are_readable() {
    let place = tempfile::tempdir().unwrap();
    copy(&sample(2, ""), place.path());
    let repository = Repository::open(config(place.path().to_owned())).await.unwrap();
    assert!(repository.verify(Which::All, Depth::Full, |_| {}).await.unwrap().is_good());
    let [pin] = &repository.pins().await.unwrap()[..] else { panic!("one pin") };
    assert_eq!(repository.fence(UID).await.unwrap(), Some(sample_fence(&pin.backup)));

    // Leaves only the pin's copy of this manifest.
    std::fs::remove_file(place.path().join(format!("backups/{}", pin.backup))).unwrap();
    let (newest, (_, ids)) = (repository.newest(UID).await.unwrap().unwrap(), bases::four_messages());
    for backup in [&pin.backup, &newest.id] {
        assert_eq!(bases::readable(&repository, backup, &ids).await, [true; 4]);
    }
    let dir = tempfile::tempdir().unwrap();
    let loaded = repository.load(&newest, &[], None, dir.path()).await.unwrap();
    assert_eq!(loaded.store().base(GROUP).unwrap().unwrap().backup, pin.backup.to_string());
}

/// The sample is a part of the repository in `tests/e2e/samples/9c7ace1e/takeover.tar.xz`.
#[tokio::test]
async fn the_proof_of_a_standby_of_version_0_4_is_readable() {
    let place = tempfile::tempdir().unwrap();
    copy(&sample(2, "-proof"), place.path());
    let key = BackupKey::parse(b"the key of the sample repository").unwrap();
    let repository =
        Repository::open(RepositoryConfig { key, ..config(place.path().to_owned()) }).await.unwrap();
    let digests = repository.digests("dev-418c96e3c4a78d0c/standby-0").await.unwrap();
    assert!(digests.values().flatten().any(|digest| digest.records > 0), "{digests:?}");
}

#[tokio::test]
#[ignore = "creates the sample of format 2, which is committed"]
async fn make_the_sample_of_format_2() {
    let at = sample(2, "");
    assert!(!at.exists(), "{} exists already; a sample is never changed", at.display());
    let repository = Repository::create_or_open(config(at)).await.unwrap();
    let (node, ids) = bases::four_messages();
    let inbox = FolderAddress { group: GROUP, mailbox: MAILBOX, folder: INBOX_NUMBER };
    node.store.index_ahead(inbox, IndexScope::Complete(node.index)).unwrap();
    let base = bases::make_remote(&node, &repository, &ids).await;
    node.back_up(&repository, Some(&base)).await;
    repository.put_fence(&sample_fence(&base.id)).await.unwrap();
}
