//! Users' forwarding and sender lists: directory entries beside a mailbox's record, which a put does not replace.

use std::{ops::ControlFlow, sync::Arc};

use crate::{
    Applied, MailSettings, MailboxId, Referrer, Refusal, StoreError,
    database::txn::{Txn, View},
    directory::{
        credentials::{decode, live, read},
        references,
        view::DirectoryChange,
    },
    error::Stop,
    keys,
    tagged::Message,
};

/// Applies [`Op::SetMailSettings`](crate::Op::SetMailSettings).
pub(crate) fn set(
    txn: &mut Txn<'_>,
    mailbox: MailboxId,
    settings: MailSettings,
    restore: bool,
) -> Result<Applied, Stop> {
    settings.check().map_err(Refusal::Invalid)?;
    live(txn, mailbox)?.ok_or_else(|| Refusal::NotFound("the mailbox".to_owned()))?;
    let version = read::<MailSettings>(txn, keys::MAIL_SETTINGS, mailbox)?.map_or(0, |old| old.version);
    if restore && version > 0 {
        return Ok(Applied::Done);
    }
    if !restore && settings.version != version {
        return Err(Refusal::Conflict("the settings were changed meanwhile".to_owned()).into());
    }
    if !restore && let Some(forwarding) = &settings.forwarding {
        // The user edits the settings without their lapsed targets, so each target means its current holder.
        references::update(txn, &Referrer::UserForwarding(mailbox), std::iter::empty(), &forwarding.to)?;
    }
    let settings = MailSettings { version: version + 1, ..settings };
    txn.put(keys::mailbox(keys::MAIL_SETTINGS, mailbox), settings.to_tagged());
    txn.effects.directory.push(DirectoryChange::MailSettings(mailbox, Some(Arc::new(settings))));
    Ok(Applied::Done)
}

/// Adds a change for all stored entries, to rebuild the in-memory directory.
pub(crate) fn everything(view: &impl View, all: &mut Vec<DirectoryChange>) -> Result<(), StoreError> {
    view.scan(&[keys::MAIL_SETTINGS], &[keys::MAIL_SETTINGS], &mut |key, value| {
        let id = key.last_chunk::<8>().ok_or(StoreError::Damaged("the key of mail settings is too short"))?;
        let settings: MailSettings = decode(value)?;
        all.push(DirectoryChange::MailSettings(MailboxId(u64::from_be_bytes(*id)), Some(Arc::new(settings))));
        Ok(ControlFlow::Continue(()))
    })
}
