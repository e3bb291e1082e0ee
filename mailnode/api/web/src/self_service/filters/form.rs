//! The form for one rule.

use askama::Template;

use super::{
    PATH,
    rule::{Condition, MAX_CONDITIONS, Part, Rule, Test},
};
use crate::{
    portal::{Layout, PageError, Visit, format},
    self_service::{
        forms::{Choice, Fields, choices, folder_label, own_folders},
        forwarding,
    },
};

#[derive(Template)]
#[template(path = "self_service/filter.html")]
pub(super) struct Page {
    layout: Layout,
    rule: Rule,
    rows: Vec<Row>,
    folders: Vec<Choice>,
    offers_forwarding: bool,
    has_room: bool,
}

/// The fields of one condition.
struct Row {
    parts: Vec<Choice>,
    tests: Vec<Choice>,
    value: String,
}

impl Page {
    pub(super) async fn new(visit: &Visit, mut rule: Rule, error: Option<String>) -> Result<Self, PageError> {
        let mut names: Vec<String> =
            own_folders(&visit.mailbox().await?).await?.into_iter().map(|folder| folder.name).collect();
        names.retain(|name| name != "INBOX");
        if !rule.folder.is_empty() && !names.contains(&rule.folder) {
            names.push(rule.folder.clone());
        }
        let options = names.iter().map(|name| (name.as_str(), folder_label(name)));
        let options: Vec<_> = [("", "Leave it in the inbox".to_owned())].into_iter().chain(options).collect();
        let offers_forwarding =
            !rule.forward_to.is_empty() || forwarding::prohibition(visit).await?.is_none();
        rule.conditions.truncate(MAX_CONDITIONS);
        if rule.conditions.is_empty() {
            rule.conditions.push(Condition::default());
        }
        let row = |condition: &Condition| Row {
            parts: choices(Part::ALL.map(|part| (part.label(), part.label())), condition.part.label()),
            tests: choices(Test::ALL.map(|test| (test.label(), test.label())), condition.test.label()),
            value: condition.value.clone(),
        };
        Ok(Self {
            layout: Layout { error, ..visit.layout("Filter rule", PATH) },
            rows: rule.conditions.iter().map(row).collect(),
            folders: choices(options, &rule.folder),
            offers_forwarding,
            has_room: rule.conditions.len() < MAX_CONDITIONS,
            rule,
        })
    }
}

/// The rule as the user entered it, with any conditions that have no value.
pub(super) fn parse(id: u32, form: &Fields) -> Rule {
    let rows = form.all("part").zip(form.all("test")).zip(form.all("value"));
    let conditions = rows.take(MAX_CONDITIONS + 1).map(|((part, test), value)| Condition {
        part: Part::ALL.into_iter().find(|known| known.label() == part).unwrap_or_default(),
        test: Test::ALL.into_iter().find(|known| known.label() == test).unwrap_or_default(),
        value: value.replace(char::is_control, " "),
    });
    // A folder's name may begin or end with a space.
    let folder = form.0.iter().find(|(name, _)| name == "folder").map(|(_, folder)| folder.clone());
    Rule {
        id,
        name: format::one_line(form.get("name"), usize::MAX),
        enabled: true,
        any: form.get("match") == "any",
        conditions: conditions.collect(),
        folder: folder.unwrap_or_default(),
        mark_read: form.has("read"),
        flag: form.has("flag"),
        forward_to: form.get("forward").to_owned(),
        stop: form.has("stop"),
    }
}
