//! The load of one mailbox reads only what that mailbox needs, and gives what a whole load gives.

use std::{ops::ControlFlow, path::Path, sync::Arc};

use bytes::Bytes;
use quorumail_backup::{LoadedBackup, Manifest, ReplayEnd, Repository};
use quorumail_store::{
    BodyId, ContentHash, Flag, MAILBOX_DATA_LEVEL, MailboxId, MailboxRecord, Op, PartitionId, Quota,
    RecordCommit, RecordQuery, RecordWrite, SharedBody, Store, StoreFlags, StoredRecord, Timestamp, Uid,
    UploadId, mailbox_data,
};

use crate::{
    archive::ship,
    world::{GROUP, MAILBOX, Node, Place, append, message, noise, now},
};

/// A record of this size always starts a chunk, wherever the repository's key cuts the others.
const RECORD_BYTES: usize = 200_000;
/// The name of its record space starts with that of [`MAILBOX`].
const OTHER: MailboxId = MailboxId(70);

/// Loads [`MAILBOX`] as its restore does.
pub async fn load_one(
    repository: &Repository,
    manifest: &Manifest,
    until: Option<Timestamp>,
    dir: &Path,
) -> LoadedBackup {
    let accounts = repository.load(manifest, &[0], None, &dir.join("accounts")).await.unwrap();
    let record = Arc::new(MailboxRecord {
        id: MAILBOX,
        partition: PartitionId(GROUP),
        ..MailboxRecord::new("alice@example.org".parse().unwrap())
    });
    let (directory, end, path) =
        (accounts.store().directory(), until.map(ReplayEnd::Instant), dir.join("mail"));
    let loaded = repository.load_mailbox(manifest, (&directory, &record), end, &path).await.unwrap();
    assert_eq!(loaded.partitions[&MAILBOX], PartitionId(GROUP));
    loaded.backup
}

fn append_to(mailbox: MailboxId) -> Op {
    Op::Append {
        mailbox,
        folder: "INBOX".to_owned(),
        flags: Default::default(),
        internal_date: Timestamp(5),
        quota: Quota { bytes: 0, messages: 0 },
    }
}

/// Adds two messages and a record.
fn fill(node: &mut Node, mailbox: MailboxId) {
    for number in 0..2 {
        node.run(GROUP, append_to(mailbox), &message(mailbox.0 * 100 + number));
    }
    let value = Some(Bytes::from(noise(mailbox.0, RECORD_BYTES)));
    let writes = vec![RecordWrite { key: "note".to_owned(), value, version: 0 }];
    let commit = RecordCommit { space: mailbox_data::space(mailbox), conditions: Vec::new(), writes };
    node.run(GROUP, Op::CommitRecords(commit), b"");
}

/// A mailbox with copies, a long message, a body that it shares with [`OTHER`], deleted mail and a record.
fn node_with_two_mailboxes() -> Node {
    let mut node = Node::with_mail_at(MAILBOX_DATA_LEVEL);
    node.clock = now().0 + 60_000;
    node.run(GROUP, Op::Chunk { upload: UploadId(1), number: 0 }, &noise(9, 50_000));
    for (upload, op) in [(Some(UploadId(1)), append_to(OTHER)), (None, append("INBOX"))] {
        let shared = SharedBody { hash: ContentHash([1; 32]), len: 50_000, upload, chunks: 1 };
        node.run(GROUP, Op::WithSharedBody { shared, op: Box::new(op) }, b"Received: by us\r\n");
    }
    let (mailbox, folder, mode) = (MAILBOX, node.folder("INBOX"), StoreFlags::Add);
    let (uids, flags) = (vec![Uid(9)], [Flag("\\Deleted".to_owned())].into());
    node.run(GROUP, Op::StoreFlags { mailbox, folder, uids, mode, flags, unchanged_since: None }, b"");
    node.run(GROUP, Op::Expunge { mailbox, folder, uids: None }, b"");
    fill(&mut node, MAILBOX);
    fill(&mut node, OTHER);
    node
}

/// What a restore reads of a mailbox.
#[derive(Debug, Default, PartialEq)]
struct Contents {
    /// The folders, and the metadata of the messages.
    described: Vec<String>,
    bodies: Vec<Bytes>,
    deleted: Vec<Bytes>,
    records: Vec<StoredRecord>,
}

fn contents(store: &Store, mailbox: MailboxId) -> Contents {
    let (export, mut found) = (store.export(GROUP).unwrap().unwrap(), Contents::default());
    for folder in export.folders(mailbox).unwrap() {
        found.described.push(format!("{folder:?}"));
        let walked = export.messages(mailbox, folder.id, Uid(1), &mut |message| {
            found.described.push(format!("{:?}", message.meta));
            found.bodies.push(message.body.read()?);
            Ok(ControlFlow::Continue(()))
        });
        walked.unwrap();
    }
    let walked = export.deleted(mailbox, 0, &mut |(_, body)| {
        found.deleted.push(body.read()?);
        Ok(ControlFlow::Continue(()))
    });
    walked.unwrap();
    let query = RecordQuery::Get(vec!["note".to_owned()]);
    found.records = store.read_records(GROUP, &mailbox_data::space(mailbox), &query).unwrap().records;
    found
}

#[tokio::test]
async fn the_load_of_one_mailbox_gives_what_a_whole_load_gives_and_nothing_of_others() {
    let (place, mut node) = (Place::new(), node_with_two_mailboxes());
    node.run(GROUP, append_to(OTHER), &message(1));
    let (repository, of_other) = (place.open().await, BodyId(node.index));
    let (manifest, dir) = (node.back_up(&repository, None).await, tempfile::tempdir().unwrap());
    let whole = repository.load(&manifest, &[GROUP], None, &dir.path().join("whole")).await.unwrap();
    let one = load_one(&repository, &manifest, None, dir.path()).await;

    let expected = contents(whole.store(), MAILBOX);
    assert_eq!((expected.deleted.len(), expected.records.len()), (1, 1));
    assert_eq!(contents(one.store(), MAILBOX), expected);
    assert_eq!((one.damage(), one.reached()), (whole.damage(), whole.reached()));
    assert_eq!(contents(one.store(), OTHER), Contents::default());
    let has_body = |loaded: &LoadedBackup| matches!(loaded.store().place_of(GROUP, of_other), Ok(Some(_)));
    assert!(has_body(&whole) && !has_body(&one));
}

#[tokio::test]
async fn the_bytes_read_for_one_mailbox_do_not_grow_with_other_mailboxes() {
    let (place, mut node) = (Place::new(), node_with_two_mailboxes());
    let (repository, mut read) = (place.open().await, Vec::new());
    for others in [100..106, 106..160] {
        others.for_each(|id| fill(&mut node, MailboxId(id)));
        let (manifest, dir) = (node.back_up(&repository, None).await, tempfile::tempdir().unwrap());
        let whole = repository.load(&manifest, &[GROUP], None, &dir.path().join("whole")).await.unwrap();
        let one = load_one(&repository, &manifest, None, dir.path()).await;
        assert_eq!(contents(one.store(), MAILBOX), contents(&node.store, MAILBOX));
        read.push((whole.state_bytes(), one.state_bytes()));
    }
    assert!(read[1].0 > 7 * read[0].0 && read[1].1 < 2 * read[0].1, "{read:?}");
}

#[tokio::test]
async fn a_point_in_time_of_one_mailbox_includes_what_depends_on_the_commands_of_others() {
    let (place, mut node) = (Place::new(), node_with_two_mailboxes());
    node.run(GROUP, Op::Chunk { upload: UploadId(2), number: 0 }, &noise(10, 5_000));
    let deliver = |node: &mut Node, upload, mailbox| {
        let shared = SharedBody { hash: ContentHash([2; 32]), len: 5_000, upload, chunks: 1 };
        node.run(GROUP, Op::WithSharedBody { shared, op: Box::new(append_to(mailbox)) }, b"To: you\r\n");
    };
    deliver(&mut node, Some(UploadId(2)), OTHER);
    let repository = place.open().await;
    let (manifest, dir) = (node.back_up(&repository, None).await, tempfile::tempdir().unwrap());
    // In the backup, only the other mailbox refers to this body.
    deliver(&mut node, None, MAILBOX);
    ship(&repository, &node, GROUP, manifest.group(GROUP).unwrap().log_index, 7).await;
    let one = load_one(&repository, &manifest, Some(Timestamp(node.clock)), dir.path()).await;
    assert_eq!(contents(one.store(), MAILBOX), contents(&node.store, MAILBOX));
}

#[tokio::test]
async fn damage_in_the_state_of_one_mailbox_is_reported_as_by_a_whole_load() {
    let (place, node) = (Place::new(), node_with_two_mailboxes());
    let repository = place.open().await;
    let (manifest, dir) = (node.back_up(&repository, None).await, tempfile::tempdir().unwrap());
    let root = manifest.group(GROUP).unwrap().root.unwrap();
    // This destroys all chunks with their copies, and leaves the root.
    for pack in manifest.group(GROUP).unwrap().packs.iter().map(|used| used.pack) {
        let name = pack.to_string();
        let path = place.path().join(format!("packs/{}/{name}", &name[..2]));
        let mut bytes = std::fs::read(&path).unwrap();
        let end = if pack == root.pack { root.offset as usize } else { bytes.len() };
        bytes[..end].fill(0);
        std::fs::write(&path, bytes).unwrap();
    }
    let whole = repository.load(&manifest, &[GROUP], None, &dir.path().join("whole")).await.unwrap();
    let one = load_one(&repository, &manifest, None, dir.path()).await;
    assert!(!one.damage().is_empty());
    assert_eq!(one.damage(), whole.damage());
}
