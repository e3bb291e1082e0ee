//! Renders a form from its fields, and the result of sending it.

use askama::Template;
use quorumail_desk::{
    DeskError,
    edits::{Editor, Entry, Field, Input, Outcome, Target, Typed},
    tickets::{self, Action, Submission},
};
use serde_json::Value;

use crate::{Page, PageResult, Pager, Staff, refused, render};

/// A longer result gets a page of its own.
const MAX_FLASH: usize = 300;

#[derive(Template)]
#[template(path = "edits/form.html")]
pub(super) struct Sheet {
    page: Page,
    target: Option<Target>,
    fields: &'static [Field],
    /// The current values of the fields.
    pub(super) values: Result<Value, DeskError>,
    pub(super) entries: Option<(Vec<Entry>, Pager)>,
    /// What sending the form will do.
    pub(super) effects: Vec<String>,
    pub(super) button: &'static str,
    back: String,
    rows: Vec<Row>,
    error: Option<String>,
    /// The steps before the error.
    done: Vec<String>,
}

struct Row {
    field: Field,
    text: String,
    stamp: String,
    is_recorded: bool,
    is_wrong: bool,
}

impl Row {
    fn choices(&self) -> Vec<(&str, &str, bool)> {
        let Input::Choice(all) = self.field.input else { return Vec::new() };
        all.iter().map(|&(value, label)| (value, label, value == self.text)).collect()
    }

    fn control(&self) -> &'static str {
        match self.field.input {
            Input::Text(_) | Input::Addresses | Input::Domains | Input::Senders | Input::Authors => {
                "textarea"
            }
            Input::Choice(_) => "select",
            Input::Flag => "checkbox",
            Input::Time => "datetime-local",
            Input::Date => "date",
            _ => "text",
        }
    }

    /// HTML from constants only.
    fn attributes(&self) -> String {
        let name = self.field.name;
        let state = if self.is_wrong { r#" aria-invalid="true" autofocus"# } else { "" };
        let hint = if self.field.hint.is_empty() {
            String::new()
        } else {
            format!(r#" aria-describedby="{name}-hint""#)
        };
        format!(r#"id="{name}" name="{name}"{state}{hint}"#)
    }
}

/// The ticket that the user came from.
fn ticket(page: &Page) -> Option<u64> {
    page.query("ticket")?.parse().ok()
}

fn back_to(page: &Page, otherwise: String) -> String {
    ticket(page).map_or(otherwise, |number| format!("/desk/{number}"))
}

pub(super) fn editor(staff: &Staff) -> Editor<'_> {
    Editor::new(
        &staff.desk,
        &staff.address,
        ticket(&staff.page).map(|number| format!("Ticket #{number}")).unwrap_or_default(),
    )
}

impl Sheet {
    pub(super) fn new(
        staff: &Staff,
        title: &str,
        fields: &'static [Field],
        target: Option<&Target>,
        back: String,
    ) -> Self {
        Self {
            page: staff.page.titled(title),
            target: target.cloned(),
            fields,
            values: Ok(Value::Null),
            entries: None,
            effects: Vec::new(),
            button: "Save",
            back: back_to(&staff.page, back),
            rows: Vec::new(),
            error: None,
            done: Vec::new(),
        }
    }

    pub(super) fn show(mut self, staff: &Staff) -> PageResult {
        self.values.as_ref().map_err(DeskError::clone)?;
        self.fill(staff, &Typed::new());
        render(self)
    }

    /// Keeps what the user has typed, and shows the other fields as they are now.
    pub(super) fn refuse(
        mut self,
        staff: &Staff,
        typed: &Typed,
        error: DeskError,
        outcome: Outcome,
    ) -> PageResult {
        if matches!(error, DeskError::Forbidden(_)) {
            self.values = Err(error.clone());
        }
        (self.error, self.done) = (Some(error.to_string()), outcome.done);
        self.fill(staff, typed);
        refused(self)
    }

    fn fill(&mut self, staff: &Staff, typed: &Typed) {
        let desk = &staff.desk;
        for &field in self.fields {
            let is_wrong = self.error.as_ref().is_some_and(|error| field.is_blamed_by(error));
            let seen = typed.get(&field.stamp_name()).cloned();
            let (text, stamp) = match &self.values {
                Ok(values) if !field.is_edited(desk, typed) => {
                    (field.show(values, &desk.time_zone()), field.stamp(desk, values))
                }
                // Only the field that the error names is acknowledged; another conflict is reported next time.
                Ok(values) => (
                    field.typed(typed),
                    seen.filter(|_| !is_wrong).unwrap_or_else(|| field.stamp(desk, values)),
                ),
                Err(_) => (field.typed(typed), seen.unwrap_or_default()),
            };
            let is_recorded = matches!(field.input, Input::Secret(_))
                && self.values.as_ref().is_ok_and(|values| !field.get(values).is_null());
            self.rows.push(Row { field, text, stamp, is_recorded, is_wrong });
        }
    }
}

#[derive(Template)]
#[template(path = "edits/outcome.html")]
struct OutcomePage {
    page: Page,
    outcome: Outcome,
    back: String,
}

/// Reports the outcome, also on the ticket that asked for the change.
pub(super) async fn finish(staff: &Staff, outcome: Outcome, back: String) -> PageResult {
    let (text, back) = (outcome.done.join("\n"), back_to(&staff.page, back));
    if let Some(number) = ticket(&staff.page).filter(|_| !text.is_empty()) {
        let note = Submission { actor: staff.address.clone(), text: text.clone(), ..Submission::default() };
        if let Err(error) = tickets::act(&staff.desk, number, &Action::Note { answered: false }, note).await {
            tracing::warn!(%error, number, "failed to note a change on its ticket");
        }
    }
    if outcome.left.is_empty() && outcome.done.len() <= 1 && text.len() <= MAX_FLASH {
        return Ok(staff
            .page
            .redirect(back, if text.is_empty() { "There was nothing to change." } else { &text }));
    }
    render(OutcomePage {
        page: staff.page.titled(if outcome.left.is_empty() { "Done" } else { "Not finished yet" }),
        outcome,
        back,
    })
}
