//! Quarantined messages of a backup: they go back into the quarantine of their mailbox, each at most once.

use std::collections::{BTreeSet, HashMap};

use quorumail_client::admin::{AdminClient, AdminError};
use quorumail_proto::admin;
use quorumail_store::{MailboxId, QuarantineReason, QuarantinedMessage, Store};

use super::{RestoreError, Tally, cut::Cut, queue, retry::with_retries, scope::Part};

/// Restores the quarantines of these mailboxes.
pub(super) async fn restore(
    client: &AdminClient,
    store: &Store,
    mailboxes: &[Part],
    cut: &Cut,
    tally: &Tally<'_>,
) -> Result<(), RestoreError> {
    let addresses: HashMap<(u32, MailboxId), &str> =
        mailboxes.iter().map(|part| ((part.partition.0, part.mailbox), part.to.as_str())).collect();
    let groups: BTreeSet<u32> = mailboxes.iter().map(|part| part.partition.0).collect();
    for group in groups {
        let mut messages = queue::read(store, group, cut, |export, found| {
            export.quarantined(&mut |(message, body)| Ok(found(message, body)))
        });
        while let Some(read) = messages.recv().await {
            let (message, body): (QuarantinedMessage, _) = read?;
            // Its mailbox was deleted, is not restored, or was being moved and is read from another partition.
            let Some(address) = addresses.get(&(group, message.mailbox)) else { continue };
            let name = format!("quarantined message {} of {address}", message.number);
            let body = match body {
                Ok(body) => body,
                Err(reason) => {
                    tally.problem(format!("{name}: {reason}"));
                    continue;
                }
            };
            let message = to_wire(address, message);
            match with_retries(&name, || client.restore_quarantined(&message, &body)).await {
                Ok(added) => tally.add(|restored| restored.quarantined += u64::from(added)),
                Err(AdminError::Refused { message, .. }) => tally.problem(format!("{name}: {message}")),
                Err(error) => return Err(error.into()),
            }
        }
    }
    Ok(())
}

fn to_wire(address: &str, message: QuarantinedMessage) -> admin::QuarantinedMessage {
    let reason = match message.reason {
        QuarantineReason::Spam => admin::QuarantineReason::Spam,
        QuarantineReason::Policy => admin::QuarantineReason::Policy,
        QuarantineReason::Malware => admin::QuarantineReason::Malware,
        QuarantineReason::BlockedAttachment => admin::QuarantineReason::BlockedAttachment,
    };
    admin::QuarantinedMessage {
        mailbox: address.to_owned(),
        queue_id: message.queue_id.map(|id| id.to_string()).unwrap_or_default(),
        received_at: message.received.0,
        reason: reason.into(),
        score: message.score.map(|thousandths| thousandths as f64 / 1000.0),
        detail: message.detail,
        from: message.from,
        subject: message.subject,
        identity: message.identity.to_be_bytes().to_vec(),
        ..Default::default()
    }
}
