//! What the forms and lists of the self-service pages have in common.

use quorumail_access::mailbox::{Folder, Mailbox, SHARED_NAMESPACE, USERS_NAMESPACE};
use quorumail_locale::translate;
pub(super) use quorumail_pages::form::Fields;
use quorumail_store::Timestamp;

use crate::portal::{PageError, Visit};

/// A mailbox's login history starts within seconds of its creation.
const CREATION_GRACE_MILLIS: i64 = 10 * 60 * 1000;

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

/// The name of a folder as users know it from webmail.
pub(super) fn folder_label(name: &str) -> String {
    let (top, rest) = name.split_at(name.find('/').unwrap_or(name.len()));
    let locale = crate::locale::current();
    let top = match top {
        "INBOX" => translate!(locale, "Inbox"),
        "Archive" => translate!(locale, "Archive"),
        "Drafts" => translate!(locale, "Drafts"),
        "Junk" => translate!(locale, "Junk"),
        "Sent" => translate!(locale, "Sent"),
        "Trash" => translate!(locale, "Trash"),
        own => own.to_owned(),
    };
    top + rest
}

/// The user's current and previous addresses, each with the time from which a desk's records about it are about this
/// user. Earlier ones are about a previous holder of the address.
pub(super) fn held_since(visit: &Visit) -> Vec<(String, Timestamp)> {
    let (directory, account) = (visit.portal.groups.directory(), &visit.user.account);
    let created =
        directory.logins(account.id).map_or_else(quorumail_access::groups::now, |history| history.since);
    let previous = directory.previous_addresses(account);
    let held = previous.iter().chain([&account.address]).map(|address| {
        let vacated = directory.vacated_at(address, address).unwrap_or(Timestamp(0));
        (address.key(), created.plus_millis(-CREATION_GRACE_MILLIS).max(vacated))
    });
    held.collect()
}

/// A time in a desk's record.
pub(super) fn parse_time(text: &str) -> Timestamp {
    Timestamp(text.parse::<jiff::Timestamp>().map_or(0, |time| time.as_millisecond()))
}
