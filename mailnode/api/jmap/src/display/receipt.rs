//! Read receipts: whether a message asks for one, and sending it once the reader agrees. RFC 8098, RFC 3503.
//!
//! Nothing here runs without a request from the reader. To decline, a client sets `$mdnsent` itself.

use std::sync::Arc;

use axum::{
    extract::{Path, State},
    http::StatusCode,
    response::Response,
};
use bytes::Bytes;
use quorumail_access::locale;
use quorumail_access::{
    emails::Email,
    groups,
    mailbox::{MailboxError, Rights},
    read_scope,
};
use quorumail_compose::{Message, Part};
use quorumail_locale::{Locale, translate};
use quorumail_message::{
    Address, MailParameters,
    headers::{has_field, header_section, message_id},
    mime,
};
use quorumail_pipeline::{Envelope, Origin, Rejection, Submission};
use quorumail_session::User;
use quorumail_store::{Flag, Flags, QueueId, StoreFlags};
use serde_json::json;

use crate::{
    Jmap,
    account::Account,
    email::{headers, stored},
    error::Problem,
    http::{self, Authenticated},
};

/// A message with a larger header gets no receipt.
const MAX_HEADER_BYTES: usize = 60 << 10;
/// Nor does one that names more addresses, which could use its readers to flood them (RFC 8098 6.4).
const MAX_RECIPIENTS: usize = 5;
/// Characters of the original's subject that are repeated, and bytes of its identifiers.
const MAX_QUOTED: usize = 250;

/// A message's request for a receipt.
struct Request {
    to: Vec<Address>,
    /// Whether the receipt would go elsewhere than to the Return-Path.
    is_redirected: bool,
}

/// A request that the user may answer.
struct Pending {
    email: Email,
    header: Bytes,
    from: Address,
    request: Request,
}

pub(super) async fn get(
    State(jmap): State<Arc<Jmap>>,
    Authenticated(user): Authenticated,
    Path((account, email)): Path<(String, String)>,
) -> Result<Response, Problem> {
    let _slot = jmap.open.downloads.take(user.account.id).ok_or_else(Problem::unavailable)?;
    read_scope::run(async {
        let account = Account::open(&jmap, &user, &account).await?;
        let request = pending(&account, &email).await?.map(|pending| pending.request);
        let to: Vec<String> =
            request.iter().flat_map(|request| &request.to).map(Address::to_string).collect();
        let is_redirected = request.is_some_and(|request| request.is_redirected);
        Ok(http::json(StatusCode::OK, json!({"to": to, "redirected": is_redirected}).to_string()))
    })
    .await
}

pub(super) async fn post(
    State(jmap): State<Arc<Jmap>>,
    Authenticated(user): Authenticated,
    Path((account, email)): Path<(String, String)>,
) -> Result<Response, Problem> {
    let _slot = jmap.open.uploads.take(user.account.id).ok_or_else(Problem::unavailable)?;
    read_scope::run(async {
        let account = Account::open(&jmap, &user, &account).await?;
        let pending = pending(&account, &email).await?;
        if let Some(pending) = &pending {
            send(&account, &user, pending).await?;
            let keyword: Flags = [Flag("$MDNSent".to_owned())].into_iter().collect();
            for place in &pending.email.places {
                match account
                    .mailbox
                    .store(place.folder, &[place.uid], StoreFlags::Add, keyword.clone(), None)
                    .await
                {
                    Ok(_) | Err(MailboxError::ReadOnly) => {}
                    Err(error) => return Err(Problem::from(error)),
                }
            }
        }
        Ok(http::json(StatusCode::OK, json!({"sent": pending.is_some()}).to_string()))
    })
    .await
}

async fn pending(account: &Account, id: &str) -> Result<Option<Pending>, Problem> {
    let email = stored::find(account, id).await?.ok_or_else(Problem::not_found)?;
    let Some(recipient) = account.owner.as_ref().filter(|_| is_answerable(account, &email)) else {
        return Ok(None);
    };
    let start = stored::read(account, &email, 0..MAX_HEADER_BYTES.min(email.size as usize)).await?;
    let start = start.ok_or_else(Problem::not_found)?;
    let header = start.slice(..header_section(&start).len());
    if start.len() == MAX_HEADER_BYTES && mime::header_end(&start).is_none() {
        return Ok(None);
    }
    let directory = account.jmap.groups.directory();
    let is_owners = |address: &Address| {
        let owner = directory.owner(address).or_else(|| directory.subaddress_owner(address));
        owner.is_some_and(|owner| owner.id == account.mailbox_id)
    };
    // Answering as the alias that was written to does not reveal the main address.
    let from =
        address_in(&header, "X-Original-To").filter(is_owners).unwrap_or_else(|| recipient.address.clone());
    // A copy of sent mail, in whichever folder, was never delivered.
    let is_sent_copy =
        !has_field(&header, "Return-Path") && address_in(&header, "From").as_ref().is_some_and(is_owners);
    if is_sent_copy || !account.jmap.pipeline.may_send_as(&account.user, &from) {
        return Ok(None);
    }
    Ok(request_of(&header).map(|request| Pending { email, header, from, request }))
}

/// RFC 3503 3.1: not twice, not for a draft, and only if the answer can be recorded. In Junk, a receipt would confirm
/// the address to a spammer.
fn is_answerable(account: &Account, email: &Email) -> bool {
    let keywords = email.keywords();
    let folders: Vec<_> =
        email.places.iter().filter_map(|place| account.folder_by_key(place.folder)).collect();
    !["$mdnsent", "$draft", "$phishing"].into_iter().any(|keyword| keywords.contains(keyword))
        && !folders.iter().any(|folder| matches!(folder.role, Some("junk" | "sent" | "drafts")))
        && folders.iter().any(|folder| folder.rights.contains(Rights::WRITE))
}

/// The address in the topmost field of this name, which delivery has added if it adds one.
fn address_in(header: &[u8], field: &str) -> Option<Address> {
    let value = String::from_utf8(mime::field(header, field)?).ok()?;
    let bare = value.rsplit('<').next()?.trim_end_matches('>');
    Address::parse_foreign(bare).ok()
}

/// `None` unless the header asks for a receipt and may get one.
fn request_of(header: &[u8]) -> Option<Request> {
    let text = |name: &str| {
        String::from_utf8_lossy(&mime::field(header, name).unwrap_or_default()).to_ascii_lowercase()
    };
    let is_bulk =
        ["List-Id", "List-Post", "List-Unsubscribe"].into_iter().any(|name| has_field(header, name))
            || ["bulk", "list", "junk"].contains(&text("Precedence").as_str());
    // RFC 8098 2.1: a receipt never answers a receipt.
    let is_report = text("Content-Type").starts_with("multipart/report") || text("Return-Path") == "<>";
    // RFC 8098 2.2: no option is known, so a required one cannot be met.
    let has_required_option =
        text("Disposition-Notification-Options").replace([' ', '\t'], "").contains("=required");
    let named = headers::addresses(header, "Disposition-Notification-To");
    if is_bulk || is_report || has_required_option || !(1..=MAX_RECIPIENTS).contains(&named.len()) {
        return None;
    }
    let mut to: Vec<Address> =
        named.iter().map(|named| Address::parse_foreign(&named.email).ok()).collect::<Option<_>>()?;
    to.sort_by_key(Address::key);
    to.dedup_by_key(|address| address.key());
    // RFC 8098 2.1: the reader must then confirm knowingly.
    let return_path = address_in(header, "Return-Path").map(|address| address.key());
    let is_redirected = to.iter().any(|address| Some(address.key()) != return_path);
    Some(Request { to, is_redirected })
}

/// Submits the receipt as the user's mail. Its id follows from the email, so a retry or a second tab adds nothing.
async fn send(account: &Account, user: &User, pending: &Pending) -> Result<(), Problem> {
    let (jmap, to) = (&account.jmap, &pending.request.to);
    let sender = &user.account.address;
    jmap.pipeline.check_sender(None, Some(sender), Origin::Submission).map_err(refusal)?;
    for recipient in to {
        jmap.pipeline.check_recipient(recipient, Some(sender)).await.map_err(refusal)?;
    }
    let hash = blake3::hash(format!("read receipt {} {}", account.mailbox_id.0, pending.email.id).as_bytes());
    let id = hash.as_bytes().iter().take(16).fold(0, |id, byte| (id << 8) | u128::from(*byte));
    let message_id = format!("receipt.{id:032x}@{}", jmap.hostname);
    let locale = locale::of_mailbox(&jmap.groups, &user.account).await;
    let body =
        Bytes::from(compose(&locale, &pending.header, &pending.from, to, &message_id, groups::now().0));
    let envelope = Envelope {
        remote: user.client,
        helo: jmap.hostname.to_string(),
        esmtp: true,
        tls: true,
        origin: Origin::Submission,
        user: Some(sender.clone()),
        // RFC 8098 3: so that it causes no bounce.
        reverse_path: None,
        recipients: to.clone(),
        eight_bit: !body.is_ascii(),
    };
    let parameters =
        MailParameters { smtputf8: !header_section(&body).is_ascii(), ..MailParameters::default() };
    let submission = Submission { id: QueueId(id), envelope, parameters, release: None };
    jmap.pipeline.submit(&user.account, submission, body).await.map(drop).map_err(refusal)
}

fn refusal(rejection: Rejection) -> Problem {
    if rejection.code < 500 {
        Problem::unavailable()
    } else {
        Problem::new(StatusCode::FORBIDDEN, rejection.text)
    }
}

/// RFC 8098 3. Of the original, only the subject and the identifiers are returned.
fn compose(
    locale: &Locale,
    original: &[u8],
    from: &Address,
    to: &[Address],
    id: &str,
    now_millis: i64,
) -> Vec<u8> {
    let is_plain = |text: &String| {
        (1..=MAX_QUOTED).contains(&text.len()) && text.bytes().all(|byte| (b' '..=b'~').contains(&byte))
    };
    let original_id = message_id(original).filter(is_plain);
    let recipient =
        mime::field(original, "Original-Recipient").and_then(|value| String::from_utf8(value).ok());
    let fields = [
        recipient.filter(is_plain).map(|recipient| format!("Original-Recipient: {recipient}\r\n")),
        Some(format!("Final-Recipient: rfc822; {from}\r\n")),
        original_id.as_ref().map(|id| format!("Original-Message-ID: {id}\r\n")),
        Some("Disposition: manual-action/MDN-sent-manually; displayed\r\n".to_owned()),
    ];
    let fields: String = fields.into_iter().flatten().collect();
    let subject: String = headers::subject(original).chars().take(MAX_QUOTED).collect();
    let text = translate!(
        locale,
        "Your message to {from} was displayed. That does not prove that it was read or understood.",
        from
    );
    let parts = [Part::text(&text), Part::verbatim("message/disposition-notification", fields.into_bytes())];
    let mut message = Message::default()
        .from("", from)
        .to(to)
        .subject(translate!(locale, "Read: {subject}", subject))
        .message_id(id)
        .field("Auto-Submitted", "auto-replied");
    if let Some(id) = &original_id {
        message = message.field("In-Reply-To", id).field("References", id);
    }
    message.finish(now_millis, Part::multipart("report; report-type=disposition-notification", parts))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parts::Structure;

    const ASKS: &str =
        "Return-Path: <ann@example.net>\r\nDisposition-Notification-To: Ann <Ann@example.net>\r\n";

    #[test]
    fn lists_reports_and_unusable_requests_get_no_receipt() {
        assert!(request_of(ASKS.as_bytes()).is_some() && request_of(b"Subject: a\r\n").is_none());
        for field in [
            "List-Id: <news.example.net>",
            "Precedence: Bulk",
            "Return-Path: <>",
            "Content-Type: Multipart/Report; report-type=disposition-notification",
            "Disposition-Notification-Options: signed-receipt-protocol = required, pkcs7-signature",
            "Disposition-Notification-To: a@x.org, b@x.org, c@x.org, d@x.org, e@x.org",
        ] {
            assert!(request_of(format!("{field}\r\n{ASKS}").as_bytes()).is_none(), "{field}");
        }
    }

    #[test]
    fn any_address_but_the_return_path_is_pointed_out() {
        for (header, expected) in [
            (ASKS.to_owned(), (1, false)),
            (format!("{ASKS}Disposition-Notification-To: ann@example.net\r\n"), (1, false)),
            (format!("{ASKS}Disposition-Notification-To: eve@example.net\r\n"), (2, true)),
            (format!("Return-Path: <eve@example.net>\r\n{ASKS}"), (1, true)),
            (ASKS.replace("Return-Path", "From"), (1, true)),
        ] {
            let request = request_of(header.as_bytes()).unwrap();
            assert_eq!((request.to.len(), request.is_redirected), expected, "{header}");
        }
    }

    #[test]
    fn a_receipt_names_the_message_and_asks_for_nothing() {
        let original = format!("{ASKS}Message-ID: <1@example.net>\r\nSubject: =?utf-8?q?a=0D=0ABcc:_b?=\r\n");
        let [from, to] = ["bob@example.org", "ann@example.net"].map(|text| text.parse::<Address>().unwrap());
        let raw = compose(&Locale::default(), original.as_bytes(), &from, &[to], "2@example.org", 0);
        let root = Structure::of(&raw).root;
        assert_eq!(root.media_type, "multipart/report");
        assert_eq!(
            root.parts[1].text(&raw).trim_end(),
            "Final-Recipient: rfc822; bob@example.org\nOriginal-Message-ID: <1@example.net>\n\
             Disposition: manual-action/MDN-sent-manually; displayed"
        );
        assert!(!has_field(&raw, "Bcc") && !has_field(&raw, "Disposition-Notification-To"));
    }
}
