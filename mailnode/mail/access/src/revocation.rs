//! Ends the open connections of a mailbox when what they logged in with is replaced or revoked.
//!
//! Every node has a replica of the directory, so each one ends its own connections when it applies the change.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use parking_lot::Mutex;
use quorumail_store::{Directory, MailboxId, PasswordOverride};
use tokio_util::sync::CancellationToken;

use crate::credential::{Credential, Proof};

/// One token for all connections with the same proof. Holds entries only for proofs that the directory has.
#[derive(Default)]
pub(crate) struct Revocations(Mutex<HashMap<(MailboxId, Proof), Sessions>>);

struct Sessions {
    /// The override that was in force when they logged in.
    password: Option<Arc<PasswordOverride>>,
    revoked: CancellationToken,
}

impl Revocations {
    /// A token that is cancelled once the proof of this login is no longer good.
    pub(crate) fn token(&self, directory: &Directory, login: &Credential, proof: Proof) -> CancellationToken {
        let fresh = || Sessions { password: login.password.clone(), revoked: CancellationToken::new() };
        let mut all = self.0.lock();
        // Under the lock: a change is either seen here, or its sweep comes later and finds the entry.
        if !holds(directory, login.record.id, proof, login.password.as_ref()) {
            let revoked = CancellationToken::new();
            revoked.cancel();
            return revoked;
        }
        let sessions = all.entry((login.record.id, proof)).or_insert_with(fresh);
        if !holds(directory, login.record.id, proof, sessions.password.as_ref()) {
            std::mem::replace(sessions, fresh()).revoked.cancel();
        }
        sessions.revoked.clone()
    }

    /// Cancels the tokens of proofs that are no longer good. Never returns.
    pub(crate) async fn run(&self, directory: &Directory) {
        loop {
            let changed = directory.passwords_changed();
            let deleted: HashSet<_> = directory.deleted().iter().map(|mailbox| mailbox.record.id).collect();
            self.0.lock().retain(|(id, proof), sessions| {
                let is_current = holds(directory, *id, *proof, sessions.password.as_ref())
                    && (directory.mailbox(*id).is_some() || deleted.contains(id));
                if !is_current {
                    sessions.revoked.cancel();
                }
                is_current
            });
            changed.await;
        }
    }
}

/// Whether a proof that was accepted while `password` was in force is still good.
fn holds(
    directory: &Directory,
    id: MailboxId,
    proof: Proof,
    password: Option<&Arc<PasswordOverride>>,
) -> bool {
    let is_unchanged = || directory.password(id).as_ref() == password;
    let security = directory.security(id);
    match proof {
        Proof::Password => is_unchanged() && security.is_none_or(|security| security.totp.is_none()),
        Proof::AppPassword(hash) => {
            security.is_some_and(|security| security.app_passwords.iter().any(|known| known.hash == hash))
        }
        Proof::Vouched => is_unchanged(),
    }
}
