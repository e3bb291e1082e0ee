//! Restores the queue entries of a backup as held, so that a restore never resends old mail without approval.

use std::{collections::BTreeSet, ops::ControlFlow};

use bytes::Bytes;
use quorumail_client::admin::{AdminClient, AdminError};
use quorumail_proto::admin;
use quorumail_store::{Directory, Export, ExportedBody, QueueEntry, QueueOrigin, Store, StoreError};
use tokio::sync::mpsc;

use super::{RestoreError, Tally, cut::Cut, retry::with_retries};

/// Entries with their bodies that are read and not yet written.
const AHEAD: usize = 2;

/// An item with its body, or with the reason why the body cannot be read.
type Read<T> = Result<(T, Result<Bytes, String>), RestoreError>;
/// Receives the items of a walk. Breaks when the consumer has gone.
type Sink<'a, T> = dyn FnMut(T, ExportedBody<'_>) -> ControlFlow<()> + 'a;

/// Restores the entries of all groups.
pub(super) async fn restore(
    client: &AdminClient,
    accounts: &Directory,
    store: &Store,
    groups: &[u32],
    cut: &Cut,
    verify: bool,
    tally: &Tally<'_>,
) -> Result<(), RestoreError> {
    for group in groups {
        let mut entries = read(store, *group, cut, |export, found| {
            export.queue(&mut |(entry, body)| {
                let origin = export.queue_origin(entry.id)?;
                Ok(found((entry, origin), body))
            })
        });
        while let Some(read) = entries.recv().await {
            let ((entry, origin), body) = read?;
            let name = format!("queue entry {}", entry.id);
            let body = match body {
                Ok(body) => body,
                Err(reason) => {
                    tally.problem(format!("{name}: {reason}"));
                    continue;
                }
            };
            let eight_bit = entry.eight_bit;
            // The mailnode finds the account by its address in the backup.
            let origin = origin.map(|origin| {
                let mut restored = match origin.account.and_then(|id| accounts.mailbox(id)) {
                    Some(account) => QueueOrigin::of(origin.kind, &account),
                    None => QueueOrigin::new(origin.kind, None, origin.address),
                };
                restored.relays = origin.relays;
                restored
            });
            let entry = to_wire(*group, entry, origin);
            match with_retries(&name, || client.restore_queue_entry(entry.clone(), &body, eight_bit)).await {
                Ok(added) => {
                    tally.add(|restored| restored.queued += u64::from(added));
                    if verify && added && !is_there(client, &entry, &body).await? {
                        tally.problem(format!(
                            "{name}: verification failed: it is missing or differs from the backup"
                        ));
                    }
                }
                Err(AdminError::Refused { message, .. }) => tally.problem(format!("{name}: {message}")),
                Err(error) => return Err(error.into()),
            }
        }
    }
    Ok(())
}

/// Whether a restored entry is in the queue, with the same recipients and message.
pub(super) async fn is_there(
    client: &AdminClient,
    wanted: &admin::QueueEntry,
    body: &[u8],
) -> Result<bool, AdminError> {
    let request = admin::ListQueueRequest { id: wanted.id.clone(), limit: 1, ..Default::default() };
    let recipients = |entry: &admin::QueueEntry| -> BTreeSet<String> {
        entry.recipients.iter().map(|recipient| recipient.address.clone()).collect()
    };
    let found = client.list_queue(request).await?;
    let is_same = |found: &admin::QueueEntry| match &found.digest[..] {
        // A mailnode of the previous version returns no digest.
        [] => found.size == wanted.size,
        digest => digest == blake3::hash(body).as_bytes(),
    };
    Ok(found.iter().any(|found| is_same(found) && recipients(found) == recipients(wanted)))
}

/// Streams the items that a walk over a group finds after the cut, with their bodies. Reads a few ahead.
pub(super) fn read<T: Send + 'static>(
    store: &Store,
    group: u32,
    cut: &Cut,
    walk: impl FnOnce(&Export<'_>, &mut Sink<'_, T>) -> Result<(), StoreError> + Send + 'static,
) -> mpsc::Receiver<Read<T>> {
    let (send, found) = mpsc::channel::<Read<T>>(AHEAD);
    let (store, cut) = (store.clone(), cut.clone());
    tokio::task::spawn_blocking(move || {
        let mut sink = |thing: T, body: ExportedBody<'_>| {
            if !cut.precedes(group, body.id()) {
                return ControlFlow::Continue(());
            }
            let body = body.read().map_err(|error| error.to_string());
            match send.blocking_send(Ok((thing, body))) {
                Ok(()) => ControlFlow::Continue(()),
                Err(_) => ControlFlow::Break(()),
            }
        };
        let walked = store.export(group).and_then(|export| match export {
            None => Ok(()),
            Some(export) => walk(&export, &mut sink),
        });
        if let Err(error) = walked {
            // If this fails, the receiver has gone and needs no error.
            let _ = send.blocking_send(Err(error.into()));
        }
    });
    found
}

pub(super) fn to_wire(group: u32, entry: QueueEntry, origin: Option<QueueOrigin>) -> admin::QueueEntry {
    let recipients = entry.recipients.into_iter().map(|recipient| admin::QueueRecipient {
        address: recipient.address.to_string(),
        class: admin::QueueClass::Held.into(),
        attempts: recipient.attempts,
        next_attempt_at: recipient.next_attempt.0,
        last_error: recipient.wait_reason().to_string(),
    });
    admin::QueueEntry {
        id: entry.id.to_string(),
        reverse_path: entry.reverse_path.map(|address| address.to_string()).unwrap_or_default(),
        arrived_at: entry.arrived.0,
        size: entry.size.into(),
        recipients: recipients.collect(),
        partition: group,
        digest: Vec::new(),
        parameters: QueueOrigin::encode_with(origin, &entry.parameters),
    }
}
