//! What the forms and lists of the self-service pages have in common.

use axum::{extract::FromRequestParts, http::request::Parts};
use quorumail_access::mailbox::{Folder, Mailbox, SHARED_NAMESPACE, USERS_NAMESPACE};
use quorumail_store::Timestamp;
use serde::Deserialize;

use crate::portal::{PageError, Visit};

/// A mailbox's login history starts within seconds of its creation.
const CREATION_GRACE_MILLIS: i64 = 10 * 60 * 1000;

/// The fields of a form or a query, in which a name may occur several times.
#[derive(Debug, Default, Deserialize)]
#[serde(transparent)]
pub(crate) struct Fields(pub(super) Vec<(String, String)>);

impl Fields {
    /// The values with this name, without surrounding blanks.
    pub(super) fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |(key, _)| key == name).map(|(_, value)| value.trim())
    }

    /// The first value with this name; empty if there is none.
    pub(super) fn get<'a>(&'a self, name: &'a str) -> &'a str {
        self.all(name).next().unwrap_or_default()
    }

    /// Whether a box is checked, or a button was pressed.
    pub(super) fn has(&self, name: &str) -> bool {
        self.all(name).next().is_some()
    }
}

/// Extracts the query of the URL.
impl<S: Sync> FromRequestParts<S> for Fields {
    type Rejection = std::convert::Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Self::Rejection> {
        let query = parts.uri.query().unwrap_or_default();
        Ok(Self(url::form_urlencoded::parse(query.as_bytes()).into_owned().collect()))
    }
}

/// An option of a `select` element.
pub(super) struct Choice {
    pub(super) value: String,
    pub(super) label: String,
    pub(super) is_selected: bool,
}

/// Options from their values and labels.
pub(super) fn choices<V: ToString, L: ToString>(
    options: impl IntoIterator<Item = (V, L)>,
    selected: &str,
) -> Vec<Choice> {
    let choice = |(value, label): (V, L)| {
        let value = value.to_string();
        Choice { is_selected: value == selected, value, label: label.to_string() }
    };
    options.into_iter().map(choice).collect()
}

/// The user's own folders: INBOX, then the others by name.
pub(super) async fn own_folders(mailbox: &Mailbox) -> Result<Vec<Folder>, PageError> {
    let mut folders = mailbox.folders().await?;
    folders
        .retain(|folder| ![SHARED_NAMESPACE, USERS_NAMESPACE].iter().any(|top| folder.name.starts_with(top)));
    folders.sort_by_key(|folder| folder.name != "INBOX");
    Ok(folders)
}

/// The name of a folder as users know it.
pub(super) fn folder_label(name: &str) -> String {
    match name.strip_prefix("INBOX") {
        Some(rest) if rest.is_empty() || rest.starts_with('/') => format!("Inbox{rest}"),
        _ => name.to_owned(),
    }
}

/// The time from which a desk's records about the user's address are about this user. Earlier ones are about a previous
/// holder of the address.
pub(super) fn held_since(visit: &Visit) -> Timestamp {
    let history = visit.portal.groups.directory().logins(visit.user.account.id);
    let since = history.map_or_else(quorumail_access::groups::now, |history| history.since);
    since.plus_millis(-CREATION_GRACE_MILLIS)
}

/// A time in a desk's record.
pub(super) fn parse_time(text: &str) -> Timestamp {
    Timestamp(text.parse::<jiff::Timestamp>().map_or(0, |time| time.as_millisecond()))
}
