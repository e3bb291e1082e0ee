//! A user's report of phishing: a ticket for the support desk, and the message marked and moved to Junk.
//!
//! The move trains the spam filters, like any other move to Junk. Every step can be repeated without further effect.

use std::{sync::Arc, time::Duration};

use axum::{
    extract::{Path, State},
    http::StatusCode,
    response::Response,
};
use bytes::Bytes;
use quorumail_access::{
    emails::Email,
    groups::{self, CommandFailure, Groups, INBOX},
    mailbox::MailboxError,
    read_scope, support,
};
use quorumail_authentication::from;
use quorumail_compose::{Message, Part};
use quorumail_message::Address;
use quorumail_store::{CommandId, Flag, Flags, Op, Refusal, SpecialUse, StoreFlags};
use serde_json::json;

use crate::{
    Jmap,
    account::Account,
    blobs,
    error::Problem,
    http::{self, Authenticated},
};

const WRITE_TIMEOUT: Duration = Duration::from_secs(20);
/// The message, and the report that contains it.
const MESSAGE_COPIES: usize = 3;
/// RFC 5321 4.5.3.1.3.
const MAX_ADDRESS: usize = 254;

pub(super) async fn post(
    State(jmap): State<Arc<Jmap>>,
    Authenticated(user): Authenticated,
    Path((account, email)): Path<(String, String)>,
) -> Result<Response, Problem> {
    read_scope::run(async {
        let account = Account::open(&jmap, &user, &account).await?;
        let (_, mut found) = account.mailbox.emails(account.mailbox_id).await?.locate(&[email]).await?;
        let email = found.pop().flatten().ok_or_else(Problem::not_found)?;
        let reported = notify_desk(&account, &email).await?;
        let moved = match move_to_junk(&account, &email).await {
            // In a shared mailbox the user may lack the rights.
            Err(MailboxError::ReadOnly) => false,
            other => other?,
        };
        Ok(http::json(StatusCode::OK, json!({"reported": reported, "moved": moved}).to_string()))
    })
    .await
}

/// Whether a desk has the report. It goes straight into the desk's INBOX, because the filters would stop the very mail
/// that it carries.
async fn notify_desk(account: &Account, email: &Email) -> Result<bool, MailboxError> {
    let jmap = &account.jmap;
    let Some(address) = support::desk_address(&jmap.groups, &account.user).await? else { return Ok(false) };
    let Some(desk) = jmap.groups.directory().owner(&address) else { return Ok(false) };
    if !jmap.has_room_for(&desk) {
        return Err(MailboxError::Unavailable);
    }
    let blob = blobs::find(account, &email.id).await?.ok_or(MailboxError::NonExistent)?;
    let reservation = jmap.memory().replicate(blob.stored_size(), MESSAGE_COPIES).await;
    let _reservation = reservation.map_err(|_| MailboxError::Unavailable)?;
    let message = blob.load().await?.ok_or(MailboxError::NonExistent)?;

    let hash = blake3::hash(format!("phishing report {} {}", account.user.id.0, email.id).as_bytes());
    let id = hash.as_bytes().iter().take(16).fold(0, |id, byte| (id << 8) | u128::from(*byte));
    let message_id = format!("phishing.{id:032x}@{}", jmap.hostname);
    let report = compose(&account.user.address, &address, &message_id, &message);
    let append = Op::Append {
        mailbox: desk.id,
        folder: INBOX.to_owned(),
        flags: Flags::new(),
        internal_date: groups::now(),
        quota: desk.quota,
    };
    match jmap
        .groups
        .propose(Groups::group(desk.partition), CommandId(id), append, report, WRITE_TIMEOUT)
        .await
    {
        Ok(_) => Ok(true),
        Err(CommandFailure::Unavailable(_) | CommandFailure::Refused(Refusal::Incomplete)) => {
            Err(MailboxError::Unavailable)
        }
        Err(CommandFailure::Refused(refusal)) => {
            tracing::warn!(desk = %address, ?refusal, "the support desk's mailbox refused a phishing report");
            Ok(false)
        }
    }
}

/// The report, with the message attached unchanged. Of the sender's text, only a printable address is outside it.
fn compose(reporter: &Address, desk: &Address, message_id: &str, message: &[u8]) -> Bytes {
    let author = from::authors(message).unwrap_or_default().into_iter().next().unwrap_or_default();
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "@.-_+".contains(c);
    let author: String =
        author.chars().take(MAX_ADDRESS).map(|c| if is_plain(c) { c } else { '_' }).collect();
    let author = if author.is_empty() { "an unknown sender" } else { &author };
    let text = format!(
        "{reporter} reported the attached message from {author} as phishing.\n\
         Do not follow its links or open its attachments."
    );
    let parts = [Part::text(&text), Part::verbatim("message/rfc822", message).attached_as("reported.eml")];
    Message::default()
        .addresses("Return-Path", [reporter])
        .from("", reporter)
        .to([desk])
        .subject(format!("Phishing report: mail from {author}"))
        .message_id(message_id)
        .finish(groups::now().0, Part::multipart("mixed", parts))
        .into()
}

/// Whether the message is in Junk now. RFC 8621 4.1.1 defines the keywords.
async fn move_to_junk(account: &Account, email: &Email) -> Result<bool, MailboxError> {
    let keywords: Flags = ["$Phishing", "$Junk"].into_iter().map(|name| Flag(name.to_owned())).collect();
    for place in &email.places {
        match account.mailbox.store(place.folder, &[place.uid], StoreFlags::Add, keywords.clone(), None).await
        {
            Ok(_) | Err(MailboxError::ReadOnly) => {}
            Err(error) => return Err(error),
        }
    }
    let (key, name) = match account.folder_by_role("junk") {
        Some(junk) => (Some(junk.folder.id), junk.folder.name.as_str()),
        None if account.is_own() => match account.mailbox.create("Junk", Some(SpecialUse::Junk)).await {
            Ok(()) | Err(MailboxError::AlreadyExists) => (None, "Junk"),
            Err(error) => return Err(error),
        },
        None => return Ok(false),
    };
    for place in &email.places {
        if Some(place.folder) != key {
            account.mailbox.copy(place.folder, &[place.uid], name, true).await?;
        }
    }
    Ok(true)
}
