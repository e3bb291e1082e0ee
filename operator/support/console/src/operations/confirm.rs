//! Forms with repeated fields, and the pages that come between an action and its effect.

use askama::Template;
use quorumail_desk::git::Commit;
pub(super) use quorumail_pages::form::Fields;

use super::PAGE_ROWS;
use crate::{Page, PageError, PageResult, refused, render};

/// Set by the confirmation page.
const CONFIRMED: &str = "confirmed";

/// The ticked checkboxes named `id`. Never empty: to the admin API, no ids can mean all.
pub(super) fn selected_ids(fields: &Fields) -> Result<Vec<String>, PageError> {
    let ticked = fields.0.iter().filter(|(key, value)| key == "id" && !value.is_empty());
    let mut ids: Vec<String> = ticked.map(|(_, value)| value.clone()).collect();
    ids.sort();
    ids.dedup();
    match ids.len() {
        0 => Err(PageError::invalid("Nothing was selected. Go back and tick at least one row.")),
        1..=PAGE_ROWS => Ok(ids),
        _ => Err(PageError::invalid(format!("Select at most {PAGE_ROWS} rows at a time."))),
    }
}

pub(super) fn is_confirmed(fields: &Fields) -> bool {
    !fields.get(CONFIRMED).is_empty()
}

/// Whether the user has typed `text` on the confirmation page.
pub(super) fn is_confirmed_with(fields: &Fields, text: &str) -> bool {
    fields.get(CONFIRMED).eq_ignore_ascii_case(text)
}

/// Asks whether a destructive action is meant.
#[derive(Default)]
pub(super) struct Confirm {
    /// The question.
    pub(super) title: String,
    /// The consequences.
    pub(super) text: String,
    /// What is affected.
    pub(super) items: Vec<String>,
    pub(super) button: &'static str,
    /// Where the form is posted again.
    pub(super) action: String,
    pub(super) cancel: String,
    /// What must be typed, for the gravest actions.
    pub(super) retype: Option<String>,
}

#[derive(Template)]
#[template(path = "operations/confirm.html")]
struct ConfirmPage<'a> {
    page: Page,
    confirm: Confirm,
    hidden: Vec<&'a (String, String)>,
    /// A confirmation that did not match.
    typed: &'a str,
}

impl Confirm {
    /// The page, whose form repeats `fields`.
    pub(super) fn ask(self, page: Page, fields: &Fields) -> PageResult {
        let hidden = fields.0.iter().filter(|(key, _)| !["csrf", "desk", CONFIRMED].contains(&key.as_str()));
        let (hidden, typed) = (hidden.collect(), fields.get(CONFIRMED));
        let page = ConfirmPage { page: page.titled(self.title.clone()), confirm: self, hidden, typed };
        if typed.is_empty() { render(page) } else { refused(page) }
    }
}

#[derive(Template)]
#[template(path = "operations/commit.html")]
struct CommitPage<'a> {
    page: Page,
    instruction: &'a str,
    yaml: String,
    back: &'a str,
}

/// Shows what to commit where Git manages the resources: a change made here would be reverted.
pub(super) fn show_for_git(page: Page, commit: Commit, back: &str) -> PageResult {
    let Commit { instruction, yaml, .. } = commit;
    render(CommitPage { page: page.titled("Make this change in Git"), instruction: &instruction, yaml, back })
}
