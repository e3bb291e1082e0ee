//! Finds the locale of the mail that the service writes to a user.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use quorumail_locale::{Locale, Organisation, Preferences, translate};
use quorumail_message::Address;
use quorumail_store::{
    MAILBOX_DATA_LEVEL, MailboxRecord, Query, RecordCondition, RecordQuery, RecordWrite, Reply,
    mailbox_data::{self, SETTINGS_KEY},
};
use serde_json::{Map, Value};

use crate::{data::MailboxData, groups::Groups};

/// Mail and pages that need only the directory must not wait for a partition without a quorum.
const TIMEOUT: Duration = Duration::from_secs(1);
/// A message to more recipients has the organisation's locale.
const MAX_COMPARED: usize = 10;

/// For a recipient of whom nothing is known.
pub fn of_organisation() -> Locale {
    Locale::new(&Organisation::of_node().preferences())
}

/// The locale of these preferences, with the organisation's language as the last resort.
pub fn of_preferences(preferences: Preferences) -> Locale {
    Locale::new(&preferences.or(&Organisation::of_node().preferences()))
}

/// A user's stored preferences. `None` if they cannot be read now.
pub async fn preferences(groups: &Groups, mailbox: &MailboxRecord) -> Option<Preferences> {
    if groups.consensus.level() < MAILBOX_DATA_LEVEL {
        return Some(Preferences::default());
    }
    let (space, query) = (mailbox_data::space(mailbox.id), RecordQuery::Get(vec![SETTINGS_KEY.to_owned()]));
    match groups.query(Groups::group(mailbox.partition), &Query::Records { space, query }, TIMEOUT).await {
        Ok(Reply::Records(page)) => Some(
            page.records.first().map(|record| Preferences::of_settings(&record.value)).unwrap_or_default(),
        ),
        _ => None,
    }
}

/// For mail to a mailbox. It is the organisation's if the user's own cannot be read now.
pub async fn of_mailbox(groups: &Groups, mailbox: &MailboxRecord) -> Locale {
    of_preferences(preferences(groups, mailbox).await.unwrap_or_default())
}

/// For a DSN. It is English unless it goes to one of our mailboxes, because other systems' programs read its text.
pub async fn of_sender(groups: &Groups, sender: &Address) -> Locale {
    match groups.directory().owner(sender) {
        Some(mailbox) => of_mailbox(groups, &mailbox).await,
        None => Locale::default(),
    }
}

/// For one message to all these addresses: the first one's if they share a language, and else the organisation's.
pub async fn of_recipients(groups: &Groups, to: &[&Address]) -> Locale {
    if to.len() > MAX_COMPARED {
        return of_organisation();
    }
    let mailboxes: Vec<_> = to.iter().map(|address| groups.directory().owner(address)).collect();
    let reads = mailboxes.iter().map(|mailbox| async move {
        match mailbox {
            Some(mailbox) => of_mailbox(groups, mailbox).await,
            None => of_organisation(),
        }
    });
    let locales = join_all(reads).await;
    let shared = locales.first().filter(|first| locales.iter().all(|one| one.language() == first.language()));
    shared.cloned().unwrap_or_else(of_organisation)
}

/// Stores the languages of the user's browser, for later mail. After a failure, the next page tries again.
pub async fn remember_browser(groups: &Arc<Groups>, mailbox: &MailboxRecord, languages: &str) {
    let data = MailboxData::new(Arc::clone(groups), mailbox);
    let change = async {
        let stored = data.get(&[SETTINGS_KEY]).await?.pop();
        let mut settings: Map<String, Value> =
            stored.as_ref().and_then(|record| serde_json::from_slice(&record.value).ok()).unwrap_or_default();
        settings.insert(Preferences::BROWSER_LANGUAGES.to_owned(), languages.into());
        let (key, value) = (SETTINGS_KEY.to_owned(), Some(Value::Object(settings).to_string().into()));
        let unchanged =
            RecordCondition { key: key.clone(), version: stored.map_or(0, |record| record.version) };
        data.commit(vec![unchanged], vec![RecordWrite { key, value, version: 0 }]).await
    };
    if !matches!(tokio::time::timeout(TIMEOUT, change).await, Ok(Ok(_))) {
        tracing::debug!(mailbox = %mailbox.address, "failed to store the languages of a browser");
    }
}

/// The display name of the sender of a notice: the organisation's name, or else `service`.
pub fn sender_name(service: String) -> String {
    let name = &Organisation::of_node().name;
    if name.is_empty() { service } else { name.clone() }
}

/// [`sender_name`] for notices from no particular part of the service.
pub fn system_name(locale: &Locale) -> String {
    sender_name(translate!(locale, "Mail system"))
}
