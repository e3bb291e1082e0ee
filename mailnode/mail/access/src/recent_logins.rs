//! The recent logins that users see on their security page, and the last use of each app password.
//!
//! A login only makes a note in memory, at most once an hour for each protocol, network and password of a mailbox. A
//! background task merges the notes into the mailbox's data, at a bounded rate. Notes are lost with their node.

use std::{
    collections::{HashMap, VecDeque},
    net::IpAddr,
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use quorumail_store::{MailboxId, RecordCondition, RecordWrite, SecretHash, Timestamp};
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use crate::{data::MailboxData, groups::Groups, mailbox::MailboxError, throttle::network};

const KEY: &str = "state/login/recent";
/// Entries that are kept for a mailbox, besides the latest of each app password.
const MAX_ENTRIES: usize = 30;
/// A login this soon after one of the same kind is not recorded.
const RESOLUTION_MILLIS: i64 = 3600 * 1000;
/// Kinds of logins that a node remembers. A full table is emptied.
const MAX_REMEMBERED: usize = 200_000;
/// Notes that wait to be written; further logins are not noted.
const MAX_PENDING: usize = 20_000;
/// Between two writes, so that the reconnections after a restart do not compete with mail.
const WRITE_PAUSE: Duration = Duration::from_millis(50);
/// Tries when other nodes write the same record.
const MAX_TRIES: usize = 3;

/// The latest login with one protocol, from one network, with one password.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RecentLogin {
    /// Further logins within an hour of it are not recorded.
    pub at: Timestamp,
    /// As in the mail log, such as `imap` or `web`.
    pub protocol: String,
    /// The client's address.
    pub client: IpAddr,
    /// The [`id`](crate::security::id) of the app password, if one was used.
    #[serde(default)]
    pub app_password: Option<String>,
    /// Whether an identity provider vouched for the user.
    #[serde(default)]
    pub single_sign_on: bool,
}

impl RecentLogin {
    fn is_like(&self, other: &Self) -> bool {
        self.protocol == other.protocol
            && network(self.client) == network(other.client)
            && (&self.app_password, self.single_sign_on) == (&other.app_password, other.single_sign_on)
    }
}

/// The recent logins to a mailbox, newest first.
pub async fn list(data: &MailboxData) -> Result<Vec<RecentLogin>, MailboxError> {
    Ok(read(data).await?.0)
}

/// Also returns the record's version.
async fn read(data: &MailboxData) -> Result<(Vec<RecentLogin>, u64), MailboxError> {
    let record = data.get(&[KEY]).await?.pop();
    let parsed =
        record.map(|record| (serde_json::from_slice(&record.value).unwrap_or_default(), record.version));
    Ok(parsed.unwrap_or_default())
}

/// A mailbox, a protocol, a network and an app password.
type Kind = (MailboxId, &'static str, IpAddr, Option<SecretHash>);

/// The logins that are not written yet.
#[derive(Default)]
pub(crate) struct RecentLogins {
    noted: Mutex<HashMap<Kind, Timestamp>>,
    pending: Mutex<VecDeque<(MailboxId, RecentLogin)>>,
    arrived: Notify,
}

impl RecentLogins {
    /// Returns whether this is the first login of its kind at this node within the hour.
    pub(crate) fn note(
        &self,
        mailbox: MailboxId,
        protocol: &'static str,
        client: IpAddr,
        app_password: Option<SecretHash>,
        single_sign_on: bool,
        at: Timestamp,
    ) -> bool {
        let kind = (mailbox, protocol, network(client), app_password);
        let mut noted = self.noted.lock();
        if noted.get(&kind).is_some_and(|last| at < last.plus_millis(RESOLUTION_MILLIS)) {
            return false;
        }
        if noted.len() >= MAX_REMEMBERED {
            noted.clear();
        }
        noted.insert(kind, at);
        drop(noted);
        let mut pending = self.pending.lock();
        if pending.len() < MAX_PENDING {
            let (protocol, app_password) = (protocol.to_owned(), app_password.map(crate::security::id));
            pending.push_back((mailbox, RecentLogin { at, protocol, client, app_password, single_sign_on }));
            self.arrived.notify_one();
        }
        true
    }

    /// Writes the notes. Never returns.
    pub(crate) async fn run(&self, groups: &Arc<Groups>) {
        loop {
            let next = self.pending.lock().pop_front();
            let Some((mailbox, login)) = next else {
                self.arrived.notified().await;
                continue;
            };
            if let Err(error) = write(groups, mailbox, &login).await {
                tracing::debug!(?error, "failed to record a recent login");
            }
            tokio::time::sleep(WRITE_PAUSE).await;
        }
    }
}

async fn write(groups: &Arc<Groups>, mailbox: MailboxId, login: &RecentLogin) -> Result<(), MailboxError> {
    let directory = groups.directory();
    let Some(record) = directory.mailbox(mailbox) else { return Ok(()) };
    let data = MailboxData::new(Arc::clone(groups), &record);
    let security = directory.security(mailbox).unwrap_or_default();
    let app_passwords: Vec<_> =
        security.app_passwords.iter().map(|each| crate::security::id(each.hash)).collect();
    for _ in 0..MAX_TRIES {
        let (logins, version) = read(&data).await?;
        // Nothing may be written for a mailbox that was purged meanwhile.
        let merged = merge(logins, login, &app_passwords).filter(|_| directory.mailbox(mailbox).is_some());
        let Some(merged) = merged else { break };
        let value = serde_json::to_vec(&merged).map_err(|error| MailboxError::Cannot(error.to_string()))?;
        let condition = RecordCondition { key: KEY.to_owned(), version };
        let put = RecordWrite { key: KEY.to_owned(), value: Some(value.into()), version: 0 };
        if data.commit(vec![condition], vec![put]).await? {
            break;
        }
    }
    Ok(())
}

/// `None` if another node has recorded such a login within the hour.
fn merge(
    mut logins: Vec<RecentLogin>,
    new: &RecentLogin,
    app_passwords: &[String],
) -> Option<Vec<RecentLogin>> {
    if logins.iter().any(|old| old.is_like(new) && new.at < old.at.plus_millis(RESOLUTION_MILLIS)) {
        return None;
    }
    logins.retain(|old| !old.is_like(new));
    logins.push(new.clone());
    logins.sort_by_key(|login| std::cmp::Reverse(login.at));
    let mut unseen: Vec<&String> = app_passwords.iter().collect();
    let mut kept = Vec::new();
    for login in logins {
        let latest_use = unseen.iter().position(|id| login.app_password.as_ref() == Some(*id));
        if let Some(index) = latest_use {
            unseen.swap_remove(index);
        }
        if latest_use.is_some() || kept.len() < MAX_ENTRIES {
            kept.push(login);
        }
    }
    Some(kept)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn login(at: i64, host: u8, app_password: Option<&str>) -> RecentLogin {
        RecentLogin {
            at: Timestamp(at),
            protocol: "imap".to_owned(),
            client: IpAddr::from([192, 0, 2, host]),
            app_password: app_password.map(str::to_owned),
            single_sign_on: false,
        }
    }

    #[test]
    fn a_phone_that_polls_every_minute_is_noted_once_an_hour() {
        let (logins, client) = (RecentLogins::default(), IpAddr::from([192, 0, 2, 1]));
        for minute in 0..180 {
            logins.note(MailboxId(1), "imap", client, None, false, Timestamp(minute * 60_000));
        }
        assert_eq!(logins.pending.lock().len(), 3);
        assert!(logins.note(MailboxId(1), "smtp", client, None, false, Timestamp(179 * 60_000)));
    }

    #[test]
    fn a_login_replaces_the_last_of_its_kind_unless_that_is_recent() {
        assert_eq!(merge(vec![login(0, 1, None)], &login(RESOLUTION_MILLIS - 1, 1, None), &[]), None);
        let later = login(RESOLUTION_MILLIS, 1, None);
        assert_eq!(merge(vec![login(0, 1, None)], &later, &[]), Some(vec![later]));
    }

    #[test]
    fn the_last_use_of_an_app_password_outlasts_newer_logins() {
        let mut logins =
            vec![login(2, 1, Some("phone")), login(1, 2, Some("phone")), login(0, 1, Some("revoked"))];
        for host in 10..100 {
            logins = merge(logins, &login(host.into(), host, None), &["phone".to_owned()]).unwrap();
        }
        assert_eq!(logins[0], login(99, 99, None));
        assert_eq!(logins[MAX_ENTRIES..], [login(2, 1, Some("phone"))]);
    }
}
