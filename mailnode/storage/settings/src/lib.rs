//! Converts [`MailboxSettings`] to the form in which the directory stores them, and back.
//!
//! The admin API validates a change with [`split`]; it and restores read mailboxes with [`join`]. A setting that
//! [`MailboxRecord`] has no field for travels in the record's extension, so neither function needs to name it.
//! [`levels`] handles clusters with older nodes. This crate does no I/O.

pub mod filter_policy;
pub mod legacy_route;
pub mod levels;
mod retention;
mod shares;
mod sieve;

use std::mem::take;

use quorumail_message::{Address, AddressError};
use quorumail_model::{Forwarding, MailboxId, MailboxRecord, PartitionId, Permissions, Quota};
use quorumail_proto::MailboxSettings;

/// Bytes of `holder`.
const MAX_HOLDER_BYTES: usize = 64;

/// Validates the settings, and returns the record, its forwarding, and the remainder for its extension. The error is a
/// message for the administrator.
pub fn split(
    mut settings: MailboxSettings,
) -> Result<(MailboxRecord, Option<Forwarding>, MailboxSettings), String> {
    if settings.holder.len() > MAX_HOLDER_BYTES {
        return Err(format!("holder is longer than {MAX_HOLDER_BYTES} bytes"));
    }
    let to = addresses(take(&mut settings.forward_to))?;
    let keep_copy = take(&mut settings.keep_forwarded);
    let record = MailboxRecord {
        // Both are chosen by the state machine.
        id: MailboxId(0),
        partition: PartitionId(0),
        address: address(take(&mut settings.address))?,
        display_name: take(&mut settings.display_name),
        aliases: addresses(take(&mut settings.aliases))?,
        password_hash: take(&mut settings.password_hash),
        quota: Quota { bytes: take(&mut settings.quota_bytes), messages: take(&mut settings.quota_messages) },
        suspended: take(&mut settings.suspended),
        permissions: Permissions {
            send: take(&mut settings.may_send),
            receive: take(&mut settings.may_receive),
            login: take(&mut settings.may_login),
        },
        recipients_per_hour: take(&mut settings.recipients_per_hour),
        retention: retention::from_proto(settings.retention.take()),
        user_forwarding: settings.user_forwarding.take(),
        sieve: sieve::checked_script(take(&mut settings.sieve))?,
        auto_reply: settings.auto_reply.take().map(sieve::auto_reply).transpose()?,
        send_as: addresses(take(&mut settings.send_as))?,
        shares: take(&mut settings.shares).into_iter().map(shares::from_proto).collect::<Result<_, _>>()?,
        filters: filter_policy::from_proto(settings.filters.take())?,
        revision: take(&mut settings.revision),
    };
    Ok((record, (!to.is_empty()).then_some(Forwarding { to, keep_copy }), settings))
}

/// The inverse of [`split`], without the password hash and the revision.
pub fn join(record: &MailboxRecord, forwarding: Option<&Forwarding>, extension: &[u8]) -> MailboxSettings {
    let texts = |addresses: &[Address]| addresses.iter().map(ToString::to_string).collect::<Vec<_>>();
    MailboxSettings {
        address: record.address.to_string(),
        display_name: record.display_name.clone(),
        aliases: texts(&record.aliases),
        quota_bytes: record.quota.bytes,
        quota_messages: record.quota.messages,
        suspended: record.suspended,
        may_send: record.permissions.send,
        may_receive: record.permissions.receive,
        may_login: record.permissions.login,
        recipients_per_hour: record.recipients_per_hour,
        retention: retention::to_proto(record.retention),
        user_forwarding: record.user_forwarding,
        sieve: record.sieve.clone(),
        auto_reply: record.auto_reply.as_ref().map(sieve::auto_reply_to_proto),
        send_as: texts(&record.send_as),
        shares: record.shares.iter().map(shares::to_proto).collect(),
        filters: filter_policy::to_proto(&record.filters),
        forward_to: forwarding.map(|forwarding| texts(&forwarding.to)).unwrap_or_default(),
        keep_forwarded: forwarding.is_some_and(|forwarding| forwarding.keep_copy),
        ..MailboxSettings::from_extension(extension)
    }
}

fn address(text: String) -> Result<Address, String> {
    text.parse().map_err(|error: AddressError| format!("{text:?}: {error}"))
}

fn addresses(texts: Vec<String>) -> Result<Vec<Address>, String> {
    texts.into_iter().map(address).collect()
}

#[cfg(test)]
mod tests {
    use quorumail_model::{ACCOUNTS_LEVEL, TAGGED_LEVEL, tagged::Lossless};
    use quorumail_proto::admin;

    use super::*;

    /// Every setting of version 0.2.0.
    fn released() -> MailboxSettings {
        let (grantee, rights) = ("e@x.org".into(), "lr".into());
        MailboxSettings {
            address: "a@x.org".into(),
            display_name: "A".into(),
            aliases: vec!["b@x.org".into()],
            quota_bytes: 1,
            quota_messages: 2,
            suspended: true,
            may_send: true,
            may_receive: true,
            may_login: true,
            forward_to: vec!["c@y.org".into()],
            keep_forwarded: true,
            send_as: vec!["d@x.org".into()],
            filters: Some(admin::FilterPolicy { junk: 3, ..Default::default() }),
            recipients_per_hour: 4,
            shares: vec![admin::Share { grantee, rights, ..Default::default() }],
            sieve: "keep;".into(),
            auto_reply: Some(admin::AutoReply { text: "Away".into(), end: Some(5), ..Default::default() }),
            retention: Some(admin::Retention { junk_seconds: 6, ..Default::default() }),
            user_forwarding: Some(false),
            ..Default::default()
        }
    }

    #[test]
    fn released_settings_need_no_extension_and_come_back_without_the_password_hash() {
        let put = MailboxSettings { password_hash: "$6$".into(), revision: "7".into(), ..released() };
        let (record, forwarding, remainder) = split(put).unwrap();
        assert!(remainder.to_extension().is_empty(), "{remainder:?}");
        assert_eq!(join(&record, forwarding.as_ref(), &[]), released());
    }

    #[test]
    fn settings_wait_for_the_level_that_can_store_them() {
        let (whole, ..) = split(released()).unwrap();
        let (mut record, mut remainder) = (whole.clone(), released());
        assert_eq!(levels::hold_back(&mut record, &mut remainder, TAGGED_LEVEL), None);
        assert_eq!((&record, &remainder), (&whole, &released()));
        assert!(levels::hold_back(&mut record, &mut remainder, TAGGED_LEVEL - 1).is_some());
        let MailboxRecord { address, display_name, aliases, quota, suspended, .. } = whole;
        let revision = "-".repeat(8);
        assert_eq!(
            record,
            MailboxRecord {
                display_name,
                aliases,
                quota,
                suspended,
                revision,
                ..MailboxRecord::new(address)
            }
        );
        assert_eq!(remainder, MailboxSettings::default());
    }

    #[test]
    fn a_script_waits_until_every_node_has_its_extensions() {
        for (level, is_stored) in [(6, false), (7, true)] {
            let sieve = r#"require "foreverypart"; foreverypart { stop; }"#.to_owned();
            let (mut record, _, mut remainder) = split(MailboxSettings { sieve, ..released() }).unwrap();
            assert_eq!(levels::hold_back(&mut record, &mut remainder, level).is_none(), is_stored);
            assert_eq!(record.sieve.is_empty(), !is_stored);
        }
    }

    #[test]
    fn the_store_sees_a_legal_hold_only_at_its_level() {
        for (level, is_held) in [(TAGGED_LEVEL, false), (ACCOUNTS_LEVEL, true)] {
            let (mut record, _, mut remainder) =
                split(MailboxSettings { legal_hold: true, ..released() }).unwrap();
            assert_eq!(levels::hold_back(&mut record, &mut remainder, level).is_none(), is_held);
            assert_eq!(Lossless::extended(record, &remainder.to_extension()).has_legal_hold(), is_held);
        }
    }

    #[test]
    fn a_mailbox_is_outdated_if_an_older_node_dropped_any_part_of_its_extension() {
        let revision = format!("r1-0{}@tenant", MailboxSettings::extension_mark(b"0123456789"));
        let (record, ..) = split(MailboxSettings { revision, ..released() }).unwrap();
        let is_current =
            |stored: &str| levels::listed_revision(&record, stored.as_bytes()) == record.revision;
        assert_eq!(["0123456789", "0", ""].map(is_current), [true, false, false]);
    }
}
