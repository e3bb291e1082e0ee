//! Gmail shows labels as folders. Mail without a visible label is only in "All Mail", beside all other mail.

use std::collections::HashSet;

use quorumail_imap_client::syntax::Listed;

/// The capability of servers with `X-GM-LABELS`.
pub(super) const CAPABILITY: &str = "X-GM-EXT-1";

/// The part of "All Mail" that no other imported folder shows.
#[derive(Clone)]
pub(super) struct Archived {
    pub(super) all_mail: Listed,
    /// The labels of the other folders. A user can hide any label from IMAP.
    visible: HashSet<String>,
}

impl Archived {
    /// `None` if "All Mail" is hidden.
    pub(super) fn of(folders: &[Listed]) -> Option<Self> {
        let all_mail =
            folders.iter().find(|folder| folder.attributes.iter().any(|name| name == "\\all"))?.clone();
        let label = |folder: &Listed| match folder.special_use() {
            Some("Sent") => "\\Sent".to_owned(),
            Some("Drafts") => "\\Draft".to_owned(),
            _ if folder.name == "INBOX" => "\\Inbox".to_owned(),
            _ => folder.wire.clone(),
        };
        Some(Self {
            all_mail,
            visible: folders.iter().filter(|folder| !folder.is_view()).map(label).collect(),
        })
    }

    pub(super) fn includes(&self, labels: &[String]) -> bool {
        !labels.iter().any(|label| self.visible.contains(label))
    }
}
