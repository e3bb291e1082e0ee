//! Sessions. A session is a signed cookie, so it is valid on every replica and while the mail cluster is down.
//!
//! The role is looked up on each request. The cluster is asked whether the password has changed or the user has logged
//! out on another replica; while it cannot answer, the session stays valid.

use std::{
    collections::{BTreeSet, HashMap},
    time::{Duration, Instant},
};

use axum::http::HeaderMap;
use jiff::{SignedDuration, Timestamp};
use parking_lot::Mutex;
use quorumail_desk::{
    Desk, DeskError, link,
    records::{Batch, Scan},
};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::{cookies, page::User, selection};

const LIFETIME: SignedDuration = SignedDuration::from_hours(12);
const PURPOSE: &str = "session";
/// Prefix of the records of sessions that were logged out. They sort by expiry.
const LOGGED_OUT: &str = "session/";
/// Ended sessions that a replica remembers; those that expire first are forgotten first.
const MAX_ENDED: usize = 10_000;
/// How long a request waits for the cluster's answer.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a check that went unanswered is skipped, so that pages stay fast during an outage.
const CHECK_PAUSE: Duration = Duration::from_secs(15);

#[derive(Serialize, Deserialize)]
struct Session {
    id: String,
    address: String,
    /// Of the password that was used to log in.
    fingerprint: String,
    /// Unix time.
    expires: i64,
    /// Whether it began with single sign-on, so that the mailbox need not have a password.
    #[serde(default)]
    signed_on: bool,
}

impl Session {
    /// Reads a cookie of the form `DESK~TOKEN`.
    fn of<'a>(desks: &'a [Desk], headers: &HeaderMap) -> Option<(&'a Desk, Self)> {
        let cookie = cookies::SESSION.get(headers)?;
        let (desk, token) = cookie.rsplit_once('~')?;
        let desk = selection::by_id(desks, desk)?;
        let payload = link::verify(desk, PURPOSE, token, Timestamp::now()).ok()?;
        Some((desk, serde_json::from_str(&payload).ok()?))
    }

    fn key(&self) -> String {
        format!("{LOGGED_OUT}{:012}/{}", self.expires, self.id)
    }
}

/// Returns the cookie of a new session.
pub(super) fn start(desk: &Desk, address: String, fingerprint: String, now: Timestamp) -> String {
    cookie(desk, address, fingerprint, false, now)
}

/// The same after single sign-on.
pub(super) fn start_signed_on(desk: &Desk, address: String, fingerprint: String, now: Timestamp) -> String {
    cookie(desk, address, fingerprint, true, now)
}

fn cookie(desk: &Desk, address: String, fingerprint: String, signed_on: bool, now: Timestamp) -> String {
    let (id, expires) = (format!("{:032x}", rand::random::<u128>()), now + LIFETIME);
    let session = Session { id, address, fingerprint, expires: expires.as_second(), signed_on };
    let payload = serde_json::to_string(&session).unwrap_or_default();
    format!("{}~{}", desk.id(), link::sign(desk, PURPOSE, &payload, expires))
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Check {
    Password,
    Logout,
}

#[derive(Default)]
pub(super) struct Sessions {
    /// Keys of sessions that are known to have ended, so that an outage does not revive them.
    ended: Mutex<BTreeSet<String>>,
    /// Until when a check is skipped for a desk.
    paused: Mutex<HashMap<(String, Check), Instant>>,
}

impl Sessions {
    /// The desk and the user of a valid session.
    pub(super) async fn authenticate(&self, desks: &[Desk], headers: &HeaderMap) -> Option<(Desk, User)> {
        let (desk, session) = Session::of(desks, headers)?;
        let (role, key) = (desk.role_of(&session.address)?, session.key());
        if self.ended.lock().contains(&key) {
            return None;
        }
        let records = desk.records();
        let current = async {
            match session.signed_on {
                true => desk.admin.sign_on_fingerprint(&session.address).await,
                false => desk.admin.credential_fingerprint(&session.address).await,
            }
        };
        let (fingerprint, logout) = tokio::join!(
            self.ask(desk, Check::Password, current),
            self.ask(desk, Check::Logout, records.get::<bool>(&key)),
        );
        if fingerprint.is_some_and(|current| current != Some(session.fingerprint))
            || logout.flatten().is_some()
        {
            self.remember_ended(key);
            return None;
        }
        Some((desk.clone(), User { address: session.address, role }))
    }

    /// Ends the request's session: at once on this replica, and on the others if the cluster has a quorum.
    pub(super) async fn end(&self, desks: &[Desk], headers: &HeaderMap) {
        let Some((desk, session)) = Session::of(desks, headers) else { return };
        self.remember_ended(session.key());
        if !matches!(timeout(2 * CHECK_TIMEOUT, record_logout(desk, &session)).await, Ok(Ok(()))) {
            tracing::warn!(address = session.address, "failed to record a logout for other console replicas");
        }
    }

    fn remember_ended(&self, key: String) {
        let mut ended = self.ended.lock();
        ended.insert(key);
        if ended.len() > MAX_ENDED {
            ended.pop_first();
        }
    }

    /// The cluster's answer, or `None` if it has none now.
    async fn ask<T, E>(
        &self,
        desk: &Desk,
        check: Check,
        question: impl Future<Output = Result<T, E>>,
    ) -> Option<T> {
        let key = (desk.id(), check);
        if self.paused.lock().get(&key).is_some_and(|until| *until > Instant::now()) {
            return None;
        }
        let answer = timeout(CHECK_TIMEOUT, question).await;
        if answer.is_err() {
            let (mut paused, now) = (self.paused.lock(), Instant::now());
            paused.retain(|_, until| *until > now);
            paused.insert(key, now + CHECK_PAUSE);
        }
        answer.ok()?.ok()
    }
}

/// Also deletes the oldest records, if their sessions have expired.
async fn record_logout(desk: &Desk, session: &Session) -> Result<(), DeskError> {
    let (records, mut batch) = (desk.records(), Batch::new());
    let now = format!("{LOGGED_OUT}{:012}", Timestamp::now().as_second());
    for (key, _) in records.scan::<bool>(Scan::prefix(LOGGED_OUT).limit(20)).await? {
        if key < now {
            batch.delete(key);
        }
    }
    batch.put(session.key(), &true);
    records.commit(batch).await
}
