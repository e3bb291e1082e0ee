//! The menu. An entry is shown only if the user may open its page.

use axum::http::Method;

use super::{page::Page, route::Rule};

/// A heading, and the label and path of each entry.
type Entries = (&'static str, &'static [(&'static str, &'static str)]);

const STAFF: &[Entries] = &[
    ("", &[("Overview", "/")]),
    (
        "Support",
        &[
            ("Tickets", "/desk/"),
            ("Approvals", "/approvals/"),
            ("Password reset", "/reset/"),
            ("Diagnose", "/diagnose/"),
            ("Incidents", "/incidents/"),
        ],
    ),
    (
        "Accounts",
        &[
            ("Mailboxes", "/mailboxes/"),
            ("Domains", "/domains/"),
            ("Lists", "/lists/"),
            ("Unused mailboxes", "/unused/"),
        ],
    ),
    (
        "Mail flow",
        &[
            ("Queues", "/queues/"),
            ("Trace", "/trace/"),
            ("Quarantine", "/quarantine/"),
            ("Held posts", "/held/"),
        ],
    ),
    (
        "Routine",
        &[
            ("Weekly check", "/checks/"),
            ("Monthly reports", "/reports/"),
            ("Backups", "/backups/"),
            ("Restore", "/restore/"),
            ("Audit trail", "/audit/"),
            ("Staff and roles", "/access/"),
        ],
    ),
];

const PUBLIC: &[Entries] = &[("", &[("Service status", "/status/"), ("Get help", "/request/")])];

#[derive(Clone, Debug)]
pub(crate) struct Section {
    pub(crate) heading: &'static str,
    pub(crate) links: Vec<Link>,
}

#[derive(Clone, Debug)]
pub(crate) struct Link {
    pub(crate) label: &'static str,
    pub(crate) path: &'static str,
    pub(crate) current: bool,
}

pub(super) fn menu(rules: &[Rule], page: &Page) -> Vec<Section> {
    let may_open = |path: &str| {
        rules.iter().filter(|rule| rule.method == Method::GET && rule.path == path).any(|rule| {
            match &page.user {
                Some(user) => rule.access.admits(user.role, page.is_cluster()),
                None => rule.access.role().is_none(),
            }
        })
    };
    let is_current =
        |path: &str| if path == "/" { page.path() == "/" } else { page.path().starts_with(path) };
    let section = |&(heading, entries): &Entries| Section {
        heading,
        links: entries
            .iter()
            .filter(|(_, path)| may_open(path))
            .map(|&(label, path)| Link { label, path, current: is_current(path) })
            .collect(),
    };
    let entries = if page.user.is_some() { STAFF } else { PUBLIC };
    entries.iter().map(section).filter(|section| !section.links.is_empty()).collect()
}
