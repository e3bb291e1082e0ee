//! Compares a cluster that has loaded a backup with that backup, and changes nothing.

use std::time::Instant;

use futures::StreamExt as _;
use quorumail_backup::{BackupId, RepositoryConfig};
use quorumail_client::admin::AdminClient;
use quorumail_store::{QueueClass, Store};

use super::{
    MAILBOXES_AT_ONCE, Opened, RestoreError, RestoreProgress, RestoreRequest, Restored, Tally, Which,
    cut::Cut,
    queue,
    scope::Part,
    verify::{Expected, Message, Print, flags_hash, report_not_found, verify},
    walk::{Ahead, Item, walk},
};

/// Messages that are read back in one request.
const BATCH: usize = 10_000;

/// Reads every message from both the backup and the cluster. Differences are problems in the result, whose `messages`
/// counts those in the backup.
///
/// # Errors
/// When the backup or the cluster cannot be read at all.
pub async fn compare(
    admin: &AdminClient,
    repository: &RepositoryConfig,
    backup: &BackupId,
    progress: &(dyn Fn(RestoreProgress) + Send + Sync),
) -> Result<Restored, RestoreError> {
    let begun = Instant::now();
    let request = RestoreRequest {
        which: Which::Backup(backup.to_string()),
        locked: true,
        ..RestoreRequest::everything()
    };
    let directory = Opened::new(repository, &request).await?;
    let mut parts = directory.parts(&request)?;
    let tally = Tally::new(progress, &parts);
    directory.report_damage(&tally);
    let groups = parts.groups(Some(&directory.manifest));
    let opened = directory.with_partitions(&groups, &mut parts, &request.scope, &tally).await?;
    drop(directory);
    opened.count(&parts, &request.scope, &tally).await?;
    let ahead = Ahead::new(&opened.loaded);
    let mut mailboxes = futures::stream::iter(0..parts.mailboxes.len())
        .map(|number| mailbox(admin, opened.store(), &parts.mailboxes[number], &request, &ahead, &tally))
        .buffer_unordered(MAILBOXES_AT_ONCE);
    while let Some(compared) = mailboxes.next().await {
        compared?;
    }
    drop(mailboxes);
    for group in groups {
        queued(admin, opened.store(), group, &tally).await?;
    }
    Ok(tally.finish(&opened, begun, true))
}

async fn mailbox(
    admin: &AdminClient,
    store: &Store,
    part: &Part,
    request: &RestoreRequest,
    ahead: &Ahead,
    tally: &Tally<'_>,
) -> Result<(), RestoreError> {
    let mut items = walk(store, part, request, ahead, None);
    let (mut expected, mut folder, mut count) = (Expected::default(), String::new(), BATCH);
    while count == BATCH {
        count = 0;
        while count < BATCH
            && let Some(item) = items.recv().await
        {
            match item? {
                Item::Folder(info, name) => {
                    expected.open(name.clone(), info.uid_validity.0);
                    folder = name;
                }
                Item::Lost(uid, reason) => {
                    tally.problem(format!("{}: {folder}, UID {}: {reason}", part.to, uid.0))
                }
                Item::Message(meta, body, _room) => {
                    let flags = flags_hash(meta.flags.iter().map(|flag| flag.0.as_str()));
                    expected.add(
                        folder.clone(),
                        Message { uid: meta.uid.0, flags, print: Print::of(&meta, &body) },
                    );
                    tally.add(|sum| sum.messages += 1);
                    tally.looked_at(1, meta.size.into());
                    count += 1;
                }
            }
        }
        // The cluster reports a damaged body as a temporary error, so reading back would hide the cause behind retries.
        if tally.restored.lock().problem_count > 0 {
            return Ok(());
        }
        let unmet = verify(admin, &part.to, true, expected.take(), tally).await?;
        report_not_found(admin, store, part, request, unmet, tally).await?;
    }
    tally.mailbox_done();
    Ok(())
}

/// Entries with local recipients, and list posts, may have been processed by now, so only their bodies are checked.
async fn queued(
    admin: &AdminClient,
    store: &Store,
    group: u32,
    tally: &Tally<'_>,
) -> Result<(), RestoreError> {
    let mut entries = queue::read(store, group, &Cut::default(), |export, found| {
        export.queue(&mut |(entry, body)| Ok(found(entry, body)))
    });
    while let Some(read) = entries.recv().await {
        let (entry, body) = read?;
        let stays =
            entry.recipients.iter().all(|to| matches!(to.class, QueueClass::Remote | QueueClass::Held));
        let entry = queue::to_wire(group, entry, None);
        match body {
            Err(reason) => tally.problem(format!("queue entry {}: {reason}", entry.id)),
            Ok(body) if stays && !queue::is_there(admin, &entry, &body).await? => {
                tally.problem(format!("queue entry {} is missing or differs from the backup", entry.id));
            }
            Ok(_) => tally.add(|sum| sum.queued += 1),
        }
    }
    let mut posts = queue::read(store, group, &Cut::default(), |export, found| {
        export.posts(&mut |(post, body)| Ok(found(post.id, body)))
    });
    while let Some(read) = posts.recv().await {
        match read? {
            (id, Err(reason)) => tally.problem(format!("mailing list post {id}: {reason}")),
            (_, Ok(_)) => tally.add(|sum| sum.posts += 1),
        }
    }
    Ok(())
}
