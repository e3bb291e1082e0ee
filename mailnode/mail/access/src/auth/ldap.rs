//! Checks a password by binding to the LDAP server of the user's MailDirectory.

use std::{collections::HashMap, sync::Arc, time::Instant};

use parking_lot::Mutex;
use quorumail_ldap::{Login, MARKER, SPACE, Server, login_prefix};
use quorumail_store::{MailboxRecord, Query, RecordQuery, Reply, Revision};
use serde::de::DeserializeOwned;
use tokio::sync::Semaphore;

use super::{Authenticator, QUEUE_TIMEOUT};
use crate::{groups, password::MAX_PASSWORD, support::partition_of};

/// The longest time for which a password is accepted without another bind, in milliseconds.
const CACHE_MILLIS: i64 = 60_000;
/// Concurrent binds of one tenant, so that its outage delays no other.
const MAX_BINDS: usize = 16;

/// By tenant.
pub(super) type Binds = Mutex<HashMap<String, Arc<Semaphore>>>;

impl Authenticator {
    /// Whether the password is right; `None` if that cannot be found out now.
    pub(crate) async fn verify_in_directory(&self, record: &MailboxRecord, password: &str) -> Option<bool> {
        let period = format!("{} {}", record.password_hash, groups::now().0 / CACHE_MILLIS);
        if self.cache.lock().is_verified(record.id, &period, password, Instant::now()) {
            return Some(true);
        }
        let is_right = Box::pin(self.bind_as_user(record, password))
            .await
            .inspect_err(|reason| {
                tracing::warn!(mailbox = %record.address, reason, "failed to check a directory password");
            })
            .ok()?;
        if is_right {
            self.cache.lock().add_password(record.id, &period, password, Instant::now());
        }
        Some(is_right)
    }

    async fn bind_as_user(&self, record: &MailboxRecord, password: &str) -> Result<bool, String> {
        let key = record.password_hash.strip_prefix(MARKER).filter(|_| password.len() <= MAX_PASSWORD);
        let Some(key) = key else { return Ok(false) };
        let tenant = Revision::parse(&record.revision).namespace.unwrap_or_default();
        let binds = Arc::clone(
            self.binds.lock().entry(tenant.to_owned()).or_insert_with(|| Arc::new(Semaphore::new(MAX_BINDS))),
        );
        let _turn = tokio::time::timeout(QUEUE_TIMEOUT, binds.acquire())
            .await
            .map_err(|_| "too many logins are waiting")?;
        let login: Login = self.directory_record(login_prefix(tenant) + key).await?;
        let server: Server = self.directory_record(login.server).await?;
        Ok(server.bind(&login.dn, password).await?.is_some())
    }

    async fn directory_record<T: DeserializeOwned>(&self, key: String) -> Result<T, String> {
        let query = Query::Records { space: SPACE.to_owned(), query: RecordQuery::Get(vec![key]) };
        let reply = self.groups.query(partition_of(&self.groups, SPACE), &query, QUEUE_TIMEOUT).await;
        let Reply::Records(page) = reply.map_err(|error| error.to_string())? else {
            return Err("the partition returned an unexpected response".to_owned());
        };
        let record = page.records.first().ok_or("no MailDirectory checks this user's password")?;
        serde_json::from_slice(&record.value).map_err(|error| error.to_string())
    }
}
