//! Under a legal hold, keeps each version of an event or contact that is changed or deleted.
//!
//! It becomes the attachment of a recoverable message, which the hold keeps and exports like deleted mail. ADR 47.

use std::time::Duration;

use quorumail_access::groups::{self, CommandFailure, Groups};
use quorumail_compose::{Message, Part};
use quorumail_store::{Flags, Operation, Refusal, Timestamp, Uid};

use crate::{Collection, Entry, Error, Kind, keys};

const TIMEOUT: Duration = Duration::from_secs(20);

/// Precedes the commit that replaces these items. A version is kept once, however often that is attempted.
pub(crate) async fn keep(collection: &Collection, replaced: &[Entry]) -> Result<(), Error> {
    let Collection { account, owner, .. } = collection;
    if collection.is_inbox() || !account.groups.directory().has_legal_hold(owner.id) {
        return Ok(());
    }
    let (folder, media_type) = match collection.kind {
        Kind::Calendar => ("Calendars", "application/ics"),
        Kind::Contacts => ("Contacts", "text/vcard"),
    };
    for entry in replaced {
        let Some(item) = collection.stored(&entry.name).await? else { continue };
        let identity =
            keys::hash(&format!("{} {} {} {}", owner.id.0, collection.path(), entry.name, item.entry.etag));
        let title =
            item.parse()?.entries().next().map_or(item.entry.display_name, |first| first.text("SUMMARY"));
        let text =
            format!("{} changed or deleted this item of {:?}.", account.user.address, collection.name());
        let header = Message::notice(
            "Calendars and contacts",
            owner.address.domain(),
            &owner.address,
            format!("{identity:032x}"),
        );
        let attachment = Part::binary(media_type, item.content.as_bytes()).attached_as(&entry.name);
        let modified = Timestamp(item.entry.modified * 1000);
        let body = header
            .subject(format!("{title:.200}"))
            .finish(modified.0, Part::multipart("mixed", [Part::text(&text), attachment]));
        let operation = Operation::RestoreDeletedMessage {
            identity,
            mailbox: owner.id,
            number: 0,
            deleted_at: groups::now(),
            folder: folder.to_owned(),
            uid: Uid(1),
            internal_date: modified,
            flags: Flags::new(),
        };
        match account
            .groups
            .execute(
                Groups::group(owner.partition),
                groups::random_command(),
                operation,
                body.into(),
                TIMEOUT,
            )
            .await
        {
            Ok(_) | Err(CommandFailure::Refused(Refusal::AlreadyExists(_))) => {}
            Err(error) => {
                tracing::warn!(mailbox = owner.id.0, %error, "failed to keep an event or contact under a legal hold");
                return Err(Error::Unavailable);
            }
        }
    }
    Ok(())
}
