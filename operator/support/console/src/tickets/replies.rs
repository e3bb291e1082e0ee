//! The page of the saved replies.

use askama::Template;
use quorumail_desk::{records::Versioned, tickets::saved_replies};

use super::form::Fields;
use crate::{Page, PageResult, Staff, operations::extra, render};

#[derive(Template)]
#[template(path = "tickets/replies.html")]
struct RepliesPage {
    page: Page,
    replies: Vec<(String, Versioned<String>)>,
    form: Fields,
}

impl RepliesPage {
    /// The version that saving the form would replace.
    fn version(&self) -> String {
        let edited = self.replies.iter().find(|(title, _)| title == self.form.get("title").trim());
        edited.map(|(_, text)| text.version.to_string()).unwrap_or_default()
    }
}

pub(super) async fn show(staff: Staff) -> PageResult {
    let (replies, wanted) = (saved_replies::list(&staff.desk).await?, staff.page.query("edit"));
    let edited = replies.iter().find(|(title, _)| Some(title) == wanted.as_ref());
    let form = edited
        .map(|(title, text)| Fields::with(&[("title", title), ("text", &text.value)]))
        .unwrap_or_default();
    render(RepliesPage { page: staff.page.titled("Saved replies"), replies, form })
}

pub(super) async fn save(staff: Staff, form: Fields) -> PageResult {
    let text = (!form.has("delete")).then(|| form.get("text"));
    match saved_replies::save(
        &staff.desk,
        &staff.address,
        form.get("title"),
        text,
        form.get("version").parse().ok(),
    )
    .await
    {
        Ok(()) => Ok(staff
            .page
            .redirect("/desk/replies", if text.is_some() { "Reply saved." } else { "Reply deleted." })),
        Err(error) => {
            let replies = extra(saved_replies::list(&staff.desk)).await.unwrap_or_default();
            form.refuse(error, |form| RepliesPage { page: staff.page.titled("Saved replies"), replies, form })
        }
    }
}
