//! The menu. An entry is shown only if the user may open its page.

use axum::http::Method;
use quorumail_pages::menu::{Entries, Section, sections};

use super::{page::Page, route::Rule};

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
            ("Runbooks", "/runbooks/"),
        ],
    ),
    (
        "Accounts",
        &[
            ("Mailboxes", "/mailboxes/"),
            ("Joiner", "/approvals/new/mailbox"),
            ("Mover", "/mover/"),
            ("Leaver", "/leaver/"),
            ("Domains", "/domains/"),
            ("Lists", "/lists/"),
            ("Unused mailboxes", "/unused/"),
            ("Migrations", "/migrations/"),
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

pub(super) fn menu(rules: &[Rule], page: &Page) -> Vec<Section> {
    let may_open = |path: &str| {
        rules.iter().filter(|rule| rule.method == Method::GET && rule.path == path).any(|rule| {
            match &page.user {
                Some(user) => rule.access.admits(user.role, page.is_cluster()),
                None => rule.access.role().is_none(),
            }
        })
    };
    let is_current = |path: &str| {
        if path == "/" || page.path() == "/approvals/new/mailbox" {
            page.path() == path
        } else {
            page.path().starts_with(path)
        }
    };
    sections(if page.user.is_some() { STAFF } else { PUBLIC }, may_open, is_current)
}
