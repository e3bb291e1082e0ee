//! What a node remembers of successful logins: the password, so that the hash need not be verified again, and the
//! client networks, which are throttled separately from all others.

use std::{
    collections::HashMap,
    net::IpAddr,
    time::{Duration, Instant},
};

use quorumail_store::MailboxId;

use crate::throttle::network;

/// How long a verified password is accepted without verifying the hash again.
const PASSWORD_LIFETIME: Duration = Duration::from_secs(12 * 3600);
/// How long a network stays familiar after the last login from it.
const NETWORK_LIFETIME: Duration = Duration::from_secs(30 * 24 * 3600);
/// Familiar networks of one mailbox.
const MAX_NETWORKS: usize = 16;
/// Mailboxes whose logins a node remembers, unless it is sized for more.
pub const DEFAULT_CACHED_LOGINS: usize = 50_000;

/// Holds no password, only hashes under a random key that never leaves the process.
pub(crate) struct LoginCache {
    key: [u8; 32],
    mailboxes: HashMap<MailboxId, Entry>,
    /// Mailboxes remembered. A full cache drops the half that logged in longest ago.
    capacity: usize,
}

struct Entry {
    /// Covers the directory's hash too, so a changed password invalidates it.
    password: blake3::Hash,
    verified: Instant,
    /// With the time of the last login, oldest first.
    networks: Vec<(IpAddr, Instant)>,
}

impl LoginCache {
    pub(crate) fn new(capacity: usize) -> Self {
        Self { key: rand::random(), mailboxes: HashMap::new(), capacity: capacity.max(2) }
    }

    /// Whether `password` was recently verified against `hash`.
    pub(crate) fn is_verified(&self, mailbox: MailboxId, hash: &str, password: &str, now: Instant) -> bool {
        // blake3::Hash compares in constant time.
        self.mailboxes.get(&mailbox).is_some_and(|entry| {
            now < entry.verified + PASSWORD_LIFETIME && entry.password == self.fingerprint(hash, password)
        })
    }

    pub(crate) fn add_password(&mut self, mailbox: MailboxId, hash: &str, password: &str, now: Instant) {
        if self.mailboxes.len() >= self.capacity && !self.mailboxes.contains_key(&mailbox) {
            let mut ages: Vec<_> = self.mailboxes.iter().map(|(id, entry)| (entry.verified, *id)).collect();
            let (oldest, ..) = ages.select_nth_unstable_by_key(self.capacity / 2, |(verified, _)| *verified);
            for (_, id) in oldest {
                self.mailboxes.remove(id);
            }
        }
        let networks = self.mailboxes.remove(&mailbox).map(|entry| entry.networks).unwrap_or_default();
        let password = self.fingerprint(hash, password);
        self.mailboxes.insert(mailbox, Entry { password, verified: now, networks });
    }

    /// Whether the mailbox has logged in from the network of `client`.
    pub(crate) fn is_familiar(&self, mailbox: MailboxId, client: IpAddr, now: Instant) -> bool {
        let mut networks = self.mailboxes.get(&mailbox).into_iter().flat_map(|entry| &entry.networks);
        networks.any(|(known, login)| *known == network(client) && now < *login + NETWORK_LIFETIME)
    }

    /// Records a successful login, whose password was added before.
    pub(crate) fn add_client(&mut self, mailbox: MailboxId, client: IpAddr, now: Instant) {
        let Some(Entry { networks, .. }) = self.mailboxes.get_mut(&mailbox) else { return };
        networks.retain(|(known, _)| *known != network(client));
        if networks.len() >= MAX_NETWORKS {
            networks.remove(0);
        }
        networks.push((network(client), now));
    }

    fn fingerprint(&self, hash: &str, password: &str) -> blake3::Hash {
        let mut hasher = blake3::Hasher::new_keyed(&self.key);
        hasher
            .update(&hash.len().to_le_bytes())
            .update(hash.as_bytes())
            .update(password.as_bytes())
            .finalize()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALICE: MailboxId = MailboxId(1);
    const MAX_MAILBOXES: usize = 1000;

    #[test]
    fn a_verified_login_is_recognised_for_hours_or_until_the_password_changes() {
        let (mut cache, now) = (LoginCache::new(MAX_MAILBOXES), Instant::now());
        cache.add_password(ALICE, "hash", "secret", now);
        assert!(cache.is_verified(ALICE, "hash", "secret", now + Duration::from_secs(8 * 3600)));
        assert!(!cache.is_verified(ALICE, "hash", "Secret", now));
        assert!(!cache.is_verified(ALICE, "other hash", "secret", now));
        assert!(!cache.is_verified(MailboxId(2), "hash", "secret", now));
        assert!(!cache.is_verified(ALICE, "hash", "secret", now + PASSWORD_LIFETIME));
    }

    #[test]
    fn the_most_recent_networks_stay_familiar_across_a_password_change() {
        let (mut cache, now) = (LoginCache::new(MAX_MAILBOXES), Instant::now());
        let client = |n: u8| IpAddr::from([192, 0, 2, n]);
        cache.add_password(ALICE, "hash", "secret", now);
        for n in (0..MAX_NETWORKS as u8).chain([0, 99]) {
            cache.add_client(ALICE, client(n), now);
        }
        cache.add_password(ALICE, "new hash", "new secret", now);
        assert_eq!(
            [0, 1, 2, 99].map(|n| cache.is_familiar(ALICE, client(n), now)),
            [true, false, true, true]
        );
        assert!(!cache.is_familiar(MailboxId(2), client(0), now));
        assert!(!cache.is_familiar(ALICE, client(0), now + NETWORK_LIFETIME));
    }

    #[test]
    fn a_full_cache_keeps_the_recent_logins() {
        let (mut cache, start) = (LoginCache::new(MAX_MAILBOXES), Instant::now());
        let last = MAX_MAILBOXES as u64;
        for n in 0..=last {
            cache.add_password(MailboxId(n), "hash", "secret", start + Duration::from_millis(n));
        }
        assert_eq!(cache.mailboxes.len(), MAX_MAILBOXES / 2 + 1);
        assert!(cache.is_verified(MailboxId(last - 1), "hash", "secret", start));
    }
}
