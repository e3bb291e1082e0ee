//! Ends the open sessions of a mailbox when its password is changed or reset.
//!
//! Every node has a replica of the directory, so each one ends its own sessions when it applies the change.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use parking_lot::Mutex;
use quorumail_store::{Directory, MailboxId, PasswordOverride};
use tokio_util::sync::CancellationToken;

use crate::credential::Credential;

/// One token for all sessions of a mailbox. Holds at most one entry for each mailbox of the directory.
#[derive(Default)]
pub(crate) struct Revocations(Mutex<HashMap<MailboxId, Sessions>>);

struct Sessions {
    /// The override that was in force when they logged in.
    password: Option<Arc<PasswordOverride>>,
    revoked: CancellationToken,
}

impl Revocations {
    /// A token that is cancelled once the password of this login is replaced.
    pub(crate) fn token(&self, directory: &Directory, login: &Credential) -> CancellationToken {
        let fresh = || Sessions { password: login.password.clone(), revoked: CancellationToken::new() };
        let mut all = self.0.lock();
        // Under the lock: a change is either seen here, or its sweep comes later and finds the entry.
        if directory.password(login.record.id) != login.password {
            let revoked = CancellationToken::new();
            revoked.cancel();
            return revoked;
        }
        let sessions = all.entry(login.record.id).or_insert_with(fresh);
        if sessions.password != login.password {
            std::mem::replace(sessions, fresh()).revoked.cancel();
        }
        sessions.revoked.clone()
    }

    /// Cancels the tokens of replaced passwords. Never returns.
    pub(crate) async fn run(&self, directory: &Directory) {
        loop {
            let changed = directory.passwords_changed();
            let deleted: HashSet<_> = directory.deleted().iter().map(|mailbox| mailbox.record.id).collect();
            self.0.lock().retain(|id, sessions| {
                let is_current = directory.password(*id) == sessions.password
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
