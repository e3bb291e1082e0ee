//! Holds due mail whose account may no longer send it.
//!
//! The check runs whenever the worker reads an entry, so it needs no step at suspension that a crash could skip.

use quorumail_access::groups;
use quorumail_delivery::{Queue as _, Unavailable};
use quorumail_message::Address;
use quorumail_store::{
    AccountHold, Directory, EntryWithOrigin, HoldCause, OriginKind, OriginQuery, PartitionId, QueueClass,
    QueueEntry, QueueOrigin,
};

use super::{DeliveryQueue, unavailable};
use crate::{send_as::may_send_as, sending_limits::record_hold};

/// Why the entry must not be delivered without an administrator's approval; `None` if it may be.
pub fn hold_cause(directory: &Directory, entry: &QueueEntry, origin: &QueueOrigin) -> Option<HoldCause> {
    if origin.is_approved {
        return None;
    }
    let is_submitted = origin.kind == OriginKind::Submitted;
    let Some(account) = origin.account.and_then(|id| directory.mailbox(id)) else {
        // The bounce of a forward would return the whole message to the next holder of the address.
        let is_held = is_submitted || directory.owner(&origin.address).is_some();
        return is_held.then(|| HoldCause::Account(origin.address.to_string(), AccountHold::Deleted));
    };
    let held = |hold| HoldCause::Account(account.address.to_string(), hold);
    if !is_submitted {
        None
    } else if account.suspended {
        Some(held(AccountHold::Suspended))
    } else if !account.permissions.send {
        Some(held(AccountHold::MayNotSend))
    } else {
        let sender = entry.scheduled().and(entry.reverse_path.as_ref())?;
        (!may_send_as(directory, &account, sender))
            .then(|| held(AccountHold::MayNotSendAs(sender.to_string())))
    }
}

impl DeliveryQueue {
    /// Holds the entry if there is a [`hold_cause`], and returns it as it is then.
    pub(super) async fn checked(
        &self,
        partition: PartitionId,
        (mut entry, origin): EntryWithOrigin,
    ) -> Result<QueueEntry, Unavailable> {
        let directory = self.groups.directory();
        let reason = |entry: &QueueEntry| match &origin {
            Some(origin) => hold_cause(&directory, entry, origin),
            None => hold_cause(&directory, entry, &directory.infer_origin(entry)?),
        };
        if reason(&entry).is_none() {
            return Ok(entry);
        }
        // This replica may lag behind. If that stays unknown, a hold loses nothing, and other entries do not wait.
        let _ = self.groups.directory_is_current().await;
        let Some(reason) = reason(&entry) else { return Ok(entry) };
        self.hold(partition, &mut entry, &[QueueClass::Local, QueueClass::Remote], reason).await?;
        Ok(entry)
    }

    /// Holds the recipients of these classes.
    pub(super) async fn hold(
        &self,
        partition: PartitionId,
        entry: &mut QueueEntry,
        classes: &[QueueClass],
        cause: HoldCause,
    ) -> Result<(), Unavailable> {
        let mut held = Vec::new();
        for recipient in &mut entry.recipients {
            if classes.contains(&recipient.class) {
                recipient.hold([cause.clone()]);
                held.push(recipient.clone());
            }
        }
        if !held.is_empty() {
            self.update(partition, groups::random_command(), entry.id, Vec::new(), held).await?;
            record_hold(entry.id, &cause);
        }
        Ok(())
    }

    /// The current address of the account that submitted an entry, which is in one of this node's replicas.
    pub(super) async fn submitter(&self, entry: &QueueEntry) -> Result<Option<Address>, Unavailable> {
        let (store, query) = (self.groups.store.clone(), OriginQuery::Entries(vec![entry.id]));
        let partitions = self.groups.partitions();
        let read = self.readers.run(move || {
            partitions.map(|group| store.query_origins(group.0, &query)).collect::<Result<Vec<_>, _>>()
        });
        let found = read.await.map_err(unavailable)?.map_err(unavailable)?;
        let directory = self.groups.directory();
        let account = match found.into_iter().flatten().find_map(|(_, origin)| origin) {
            Some(origin) if origin.kind == OriginKind::Submitted => {
                origin.account.and_then(|id| directory.mailbox(id))
            }
            Some(_) => None,
            None => entry.parameters.submitter.as_ref().and_then(|address| directory.owner(address)),
        };
        Ok(account.map(|account| account.address.clone()))
    }
}
