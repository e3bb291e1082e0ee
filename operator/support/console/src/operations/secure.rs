//! Securing a stolen account in one step, and undoing what it has added to mailing lists.

use askama::Template;
use axum::{Form, extract::Path};
use quorumail_desk::{
    DeskError,
    access::{self, Secured},
    list_additions,
    reset::Case,
};

use super::{
    confirm::{Confirm, Fields, is_confirmed},
    lists, mailboxes, read,
};
use crate::{Page, PageError, PageResult, Staff, render, reset::stamp};

/// Shows the one-time password only to an Admin. An Agent must verify the user first, in a reset.
#[derive(Template)]
#[template(path = "operations/secured.html")]
struct SecuredPage {
    page: Page,
    case: Case,
    secured: Secured,
    account_url: String,
}

pub(super) async fn secure(
    staff: Staff,
    Path(address): Path<String>,
    Form(mut fields): Form<Fields>,
) -> PageResult {
    let case = Case::open(&staff.desk, staff.role, &address).await?;
    if let Some(refusal) = case.refusal {
        return Err(PageError::forbidden(refusal));
    }
    let address = case.account.address.clone();
    if !is_confirmed(&fields) {
        fields.0 = vec![("stamp".to_owned(), stamp(&case))];
        return confirmation(&staff.page, &address).ask(staff.page, &fields);
    }
    // Only a reset counts: an intruder who keeps changing the password must not be able to prevent this.
    let is_outdated = fields.0.iter().any(|(key, seen)| key == "stamp" && *seen != stamp(&case));
    if is_outdated && case.account.password_expires.is_some() {
        return Err(PageError::conflict(
            "The account was secured or reset after this form was opened, so nothing more was done. To secure it \
             again, start from the mailbox's page.",
        ));
    }
    let account_url = format!("{}/account/password", staff.desk.platform.endpoints().await?.public_url);
    let (desk, actor) = (staff.desk.clone(), staff.address.clone());
    // In a task, so that closing the page does not stop it after the reset.
    let task =
        tokio::spawn(async move { access::secure(&desk.admin, Some(&desk), &actor, &address, false).await });
    let secured = task.await.map_err(|error| DeskError::Failed(error.to_string()))??;
    let title = if secured.failures.is_empty() {
        "The account was secured"
    } else {
        "The account is not secured yet"
    };
    render(SecuredPage { page: staff.page.titled(title), case, secured, account_url })
}

pub(super) async fn undo_additions(
    staff: Staff,
    Path(address): Path<String>,
    Form(fields): Form<Fields>,
) -> PageResult {
    let (desk, address) = (&staff.desk, mailboxes::covered(&staff.desk, &address).await?);
    let additions = read(list_additions::lookup(&desk.admin, Some(desk), &address)).await?;
    let path = format!("/mailboxes/{}", staff.page.encode(&address));
    lists::undo(staff, additions.entries, &fields, path, "list-additions").await
}

fn confirmation(page: &Page, address: &str) -> Confirm {
    let path = format!("/mailboxes/{}", page.encode(address));
    let effects = [
        "The password, all app passwords and all sessions end.",
        "The user's forwarding, folder sharing and out-of-office reply are switched off.",
        "The user's filters stop running, but are kept.",
        "Mail that is waiting to be sent is held.",
        "Members and senders that the user added to mailing lists stay, and are listed for you to check.",
    ];
    Confirm {
        title: format!("Secure {address}?"),
        text: "Do this if another person may have used the account. No mail is deleted.".to_owned(),
        items: effects.map(str::to_owned).into(),
        button: "Secure account",
        action: format!("{path}/secure"),
        cancel: path,
        ..Confirm::default()
    }
}
