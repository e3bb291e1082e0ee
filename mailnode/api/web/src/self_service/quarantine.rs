//! The user's quarantine: list, release and delete.

use askama::Template;
use axum::http::StatusCode;
use quorumail_quarantine::{MessageId, QuarantineError, link::Summary};
use quorumail_store::MAX_QUARANTINED_MESSAGES;

use super::forms::Fields;
use crate::portal::{Layout, PageError, PageResult, Submitted, Visit, done, format, render};

pub(super) const PATH: &str = "/account/quarantine";
const PAGE_SIZE: usize = 50;

#[derive(Template)]
#[template(path = "self_service/quarantine.html")]
struct Page {
    layout: Layout,
    rows: Vec<Row>,
    /// The number at which the next page starts.
    older: Option<u64>,
}

struct Row {
    id: String,
    summary: Summary,
    is_dangerous: bool,
    is_recalled: bool,
}

fn refusal(error: QuarantineError) -> PageError {
    match error {
        QuarantineError::NotFound => PageError::not_found(
            "This message is not in your quarantine. It may have been released or deleted.",
        ),
        QuarantineError::Dangerous => PageError::new(
            StatusCode::FORBIDDEN,
            "This message contains malware or a blocked attachment. Only an administrator can release it.",
        ),
        QuarantineError::OverQuota => PageError::new(
            StatusCode::CONFLICT,
            "Your mailbox is full, so the message stays in the quarantine. Delete some mail, then try again.",
        ),
        QuarantineError::Refused(_) | QuarantineError::Unavailable(_) => {
            tracing::warn!(%error, "failed to serve a user's quarantine");
            PageError::unavailable()
        }
    }
}

pub(super) async fn show(visit: Visit, query: Fields) -> PageResult {
    let (quarantine, account) = (&visit.portal.quarantine, &*visit.user.account);
    let before = query.get("before").parse().unwrap_or(u64::MAX);
    let held = quarantine
        .list(Some(account), None, None, MAX_QUARANTINED_MESSAGES as usize)
        .await
        .map_err(refusal)?;
    let newest = held.iter().rev().map(|(_, message)| message).filter(|message| message.number < before);
    let newest: Vec<_> = newest.take(PAGE_SIZE + 1).collect();
    let locale = crate::locale::current();
    let rows = newest.iter().take(PAGE_SIZE).map(|message| Row {
        id: MessageId::of(message).to_string(),
        summary: quarantine.summary_in(&locale, account, message),
        is_dangerous: message.hold_reason().needs_administrator(),
        is_recalled: message.hold_reason().recall().is_some(),
    });
    let older = newest.get(PAGE_SIZE).map(|next| next.number + 1);
    Ok(render(&Page { layout: visit.layout("Quarantine", PATH), rows: rows.collect(), older }))
}

pub(super) async fn change(Submitted(visit, form): Submitted<Fields>) -> PageResult {
    let (quarantine, account) = (&visit.portal.quarantine, &*visit.user.account);
    let number = |text: &str| {
        let id = text.parse::<MessageId>().ok().filter(|id| id.mailbox == account.id);
        id.map(|id| id.number).ok_or_else(|| refusal(QuarantineError::NotFound))
    };
    if form.has("release") {
        let number = number(form.get("release"))?;
        quarantine.release_own(account, number).await.map_err(refusal)?;
        return Ok(done(
            PATH,
            "The message is in your inbox now, under the date on which it was received. \
                If your mail is forwarded, look for it there.",
        ));
    }
    let numbers = form.all("delete").take(PAGE_SIZE).map(number).collect::<Result<Vec<_>, _>>()?;
    match quarantine.delete_own(account, numbers).await.map_err(refusal)?.len() {
        0 => Err(refusal(QuarantineError::NotFound)),
        deleted => Ok(done(PATH, &format!("Deleted {}.", format::count(deleted as u64, "message")))),
    }
}
