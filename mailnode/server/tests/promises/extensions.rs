//! Additional settings, played by fields that this version does not know. Names are promises.

use std::time::{Duration, Instant};

use quorumail_proto::{
    MailboxSettings,
    admin::{
        ApplyExtendedRequest, DeleteMailbox, DirectoryChange, Domain, ExtendedChange,
        GetDeletedExtensionRequest, ListDeletedMailboxesRequest, ListDirectoryRequest, Mailbox, MailingList,
        directory_change::Change, directory_entry::Entry, directory_result::Code,
        extensions_client::ExtensionsClient,
    },
    message,
};

use crate::kit::{Cluster, PATIENCE, mailbox};

/// Field 599, which needs format level 5.
const STORED: &[u8] = &[0xB8, 0x25, 1];
/// Field 9900, which needs format level 99.
const HELD_BACK: &[u8] = &[0xE0, 0xEA, 0x04, 1];

/// Puts a domain, a mailbox and a list. Returns the results, and whether each is then listed as up to date.
async fn put(cluster: &Cluster, extension: &[u8]) -> (Vec<Code>, Vec<bool>) {
    let revision = || format!("r1-0{}", MailboxSettings::extension_mark(extension));
    let (domain, address) = ("example.org".to_owned(), "news@example.org".to_owned());
    let changes = [
        Change::PutDomain(Domain { domain, revision: revision(), ..Default::default() }),
        Change::PutMailbox(Mailbox { revision: revision(), ..mailbox("alice@example.org") }),
        Change::PutList(MailingList { address, revision: revision(), ..Default::default() }),
    ];
    let changes = changes.map(|put| ExtendedChange::new(DirectoryChange { change: Some(put) }, extension));
    let request = message!(ApplyExtendedRequest { changes: changes.to_vec() });
    let applied = ExtensionsClient::new(cluster.channel(0)).apply_extended(request).await.unwrap();
    let mut entries = cluster.admin(0).list_directory(ListDirectoryRequest {}).await.unwrap().into_inner();
    let mut current = Vec::new();
    while let Some(entry) = entries.message().await.unwrap() {
        let listed = match entry.entry.unwrap() {
            Entry::Domain(entry) => entry.revision,
            Entry::Mailbox(entry) => entry.revision,
            Entry::List(entry) => entry.revision,
        };
        current.push(listed == revision());
    }
    (applied.into_inner().results.iter().map(|result| result.code()).collect(), current)
}

#[tokio::test(flavor = "multi_thread")]
async fn additional_settings_are_stored_from_their_level_on_and_survive_a_deletion() {
    let cluster = Cluster::start(1, 1).await;
    let begun = Instant::now();
    // A new cluster raises its format level within seconds.
    while put(&cluster, STORED).await != (vec![Code::Ok; 3], vec![true; 3]) {
        assert!(begun.elapsed() < PATIENCE, "the settings are not stored");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let both = [STORED, HELD_BACK].concat();
    assert_eq!(put(&cluster, &both).await, (vec![Code::NotYet; 3], vec![false; 3]));

    let address = "alice@example.org".to_owned();
    let delete = Change::DeleteMailbox(DeleteMailbox { address: address.clone(), keep_seconds: 600 });
    cluster.apply(0, vec![DirectoryChange { change: Some(delete) }]).await;
    let deleted = cluster.admin(0).list_deleted_mailboxes(ListDeletedMailboxesRequest::default()).await;
    let purge_at = deleted.unwrap().into_inner().mailboxes[0].purge_at;
    let request = message!(GetDeletedExtensionRequest { address, purge_at });
    let stored = ExtensionsClient::new(cluster.channel(0)).get_deleted_extension(request).await;
    assert_eq!(stored.unwrap().into_inner().extension, STORED);
}
