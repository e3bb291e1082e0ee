//! The backup of a group with a base carries its indexes, apart from its state.

use quorumail_backup::*;
use quorumail_store::{FolderAddress, INBOX_NUMBER, IndexScope, IndexStep};

use crate::{
    bases::{four_messages, make_remote},
    world::*,
};

const INBOX: FolderAddress = FolderAddress { group: GROUP, mailbox: MAILBOX, folder: INBOX_NUMBER };

#[tokio::test]
async fn indexes_are_backed_up_once_there_is_a_base_and_are_loaded_after_the_state() {
    let (place, (node, ids)) = (Place::new(), four_messages());
    let repository = place.open().await;
    let step = node.store.index_ahead(INBOX, IndexScope::Complete(node.index)).unwrap();
    assert_eq!(step, IndexStep::Continue(INBOX_NUMBER));
    let first = make_remote(&node, &repository, &ids).await;
    let second = node.back_up(&repository, Some(&first)).await;
    assert!(repository.verify(Which::All, Depth::Full, |_| {}).await.unwrap().is_good());
    assert_eq!(node.take(&repository, GROUP, Some(&second)).await.uploaded_bytes, 0);

    let dir = tempfile::tempdir().unwrap();
    let loaded = repository.load(&second, &[], None, &dir.path().join("store")).await.unwrap();
    let store = loaded.store();
    for (backup, indexed) in [(&first, None), (&second, Some(INBOX))] {
        let import = store.import_derived(GROUP).unwrap().unwrap();
        repository.load_derived(&backup.id, GROUP, import).await.unwrap();
        assert_eq!(store.next_indexed_folder(INBOX).unwrap(), indexed);
    }
    assert_eq!(store.fingerprint(GROUP).unwrap(), node.store.fingerprint(GROUP).unwrap());
}

#[tokio::test]
async fn a_watch_reports_only_an_existing_backup_of_its_cluster() {
    let (place, node, mut watch) = (Place::new(), Node::new(), BackupWatch::default());
    let repository = place.open().await;
    assert_eq!(watch.newest(&repository, UID).await.unwrap(), None);
    let backup = node.back_up(&repository, None).await.id;
    assert_eq!(watch.newest(&repository, "another").await.unwrap(), None);
    assert_eq!(watch.newest(&repository, UID).await.unwrap(), Some(backup.clone()));
    place.forget(&backup);
    assert_eq!(watch.newest(&repository, UID).await.unwrap(), None);
}
