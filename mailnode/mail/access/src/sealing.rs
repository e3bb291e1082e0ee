//! Keeps the keys of second factors encrypted in the directory. ADR 42.
//!
//! New keys are sealed before they are proposed. The directory's leader seals those that were stored in plain text or
//! under an older sealing key. A second factor whose key cannot be decrypted stays on.

use std::{collections::HashSet, path::PathBuf, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{StreamExt as _, future::BoxFuture, stream};
use parking_lot::RwLock;
use quorumail_password::sealing::{KEY_FILE, KeyId, SealingKey};
use quorumail_polling::coarse_sleep;
use quorumail_store::{ACCOUNTS_LEVEL, AccountSecurity, MailboxId, Op, Operation, SecurityChange, Totp};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::{
    groups::{self, CommandFailure, DIRECTORY, Groups},
    totp::TotpKey,
};

/// How often the key file is read, and the leader looks for keys to seal.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
const WRITES_AT_ONCE: usize = 64;

/// A node's sealing keys. The first one encrypts, and all decrypt.
#[derive(Default)]
pub struct Keyring(RwLock<Arc<Vec<SealingKey>>>);

impl Keyring {
    /// The keys as they are now; none if the node has no key file.
    pub fn keys(&self) -> Arc<Vec<SealingKey>> {
        self.0.read().clone()
    }

    /// A file that is missing or has no key changes nothing.
    async fn load(&self, file: PathBuf) {
        let keys = SealingKey::parse_all(&tokio::fs::read(file).await.unwrap_or_default());
        if !keys.is_empty() {
            *self.0.write() = Arc::new(keys);
        }
    }
}

/// Loads the key file beside the node's internal TLS key. Then follows it and seals stored keys in the background.
pub async fn start(groups: Arc<Groups>, tls_key: PathBuf, stop: CancellationToken) {
    let file = tls_key.with_file_name(KEY_FILE);
    groups.keyring.load(file.clone()).await;
    if groups.keyring.keys().is_empty() {
        tracing::warn!(file = %file.display(), "no sealing key: TOTP keys cannot be encrypted or decrypted");
    }
    tokio::spawn(stop.run_until_cancelled_owned(async move {
        let mut next_scan = Instant::now();
        loop {
            coarse_sleep(POLL_INTERVAL).await;
            groups.keyring.load(file.clone()).await;
            if groups.consensus.leads(DIRECTORY) && Instant::now() >= next_scan {
                next_scan = Instant::now() + groups.scan_pause(Duration::ZERO);
                seal_stored(&groups).await;
            }
        }
    }));
}

/// The operation to propose for `op`: the same, but with the key of a second factor encrypted where that is possible.
pub fn sealed(groups: &Groups, mut op: Op) -> Operation {
    if let Op::ChangeSecurity { mailbox, change, .. } = &mut op
        && let SecurityChange::EnableTotp(totp)
        | SecurityChange::Restore(AccountSecurity { totp: Some(totp), .. }) = change
        && !totp.is_sealed()
        && totp.has_key()
        && let Some(sealing_key) = current_key(groups)
    {
        let (mailbox, key, placeholder) = (*mailbox, totp.secret, Totp::placeholder(rand::random()));
        totp.secret = placeholder;
        return Operation::SealTotp {
            mailbox,
            after: Some(Box::new(op)),
            replaces: blake3::hash(&placeholder).into(),
            placeholder,
            sealed: sealing_key.seal(&placeholder, &key).into(),
        };
    }
    op.into()
}

/// The key of a mailbox's second factor; `None` if this node cannot decrypt it.
pub(crate) fn open(groups: &Groups, mailbox: MailboxId, totp: &Totp) -> Option<TotpKey> {
    open_with(groups, mailbox, totp, &groups.keyring.keys())
}

fn open_with(groups: &Groups, mailbox: MailboxId, totp: &Totp, keys: &[SealingKey]) -> Option<TotpKey> {
    if !totp.is_sealed() {
        return Some(TotpKey(totp.secret));
    }
    let sealed = groups.directory().sealed_totp(mailbox)?;
    let key = keys.iter().find_map(|key| key.open(&totp.secret, &sealed))?;
    key.try_into().ok().map(TotpKey)
}

/// How the key of a second factor is stored.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyState {
    Encrypted,
    /// Encrypted with a sealing key other than the first.
    Outdated,
    Plain,
    Unreadable,
}

/// The state of every second factor, as this node sees it.
pub(crate) fn states(groups: &Groups) -> Vec<(MailboxId, KeyState)> {
    let (directory, keys) = (groups.directory(), groups.keyring.keys());
    let state = |mailbox: MailboxId| {
        if !directory.security(mailbox)?.totp.as_ref()?.is_sealed() {
            return Some((mailbox, KeyState::Plain));
        }
        let id = directory.sealed_totp(mailbox).and_then(|sealed| KeyId::of(&sealed));
        let state = match keys.iter().position(|key| Some(key.id()) == id) {
            Some(0) => KeyState::Encrypted,
            Some(_) => KeyState::Outdated,
            None => KeyState::Unreadable,
        };
        Some((mailbox, state))
    };
    directory.mailboxes_with_totp().into_iter().filter_map(state).collect()
}

fn current_key(groups: &Groups) -> Option<SealingKey> {
    groups.keyring.keys().first().filter(|_| groups.consensus.level() >= ACCOUNTS_LEVEL).cloned()
}

async fn seal_stored(groups: &Groups) {
    let Some(sealing_key) = current_key(groups) else { return };
    for (mailbox, state) in states(groups) {
        if !matches!(state, KeyState::Plain | KeyState::Outdated) {
            continue;
        }
        let Some(operation) = resealed(groups, mailbox, &groups.keyring.keys(), &sealing_key) else {
            continue;
        };
        let sealing =
            groups.execute(DIRECTORY, groups::random_command(), operation, Bytes::new(), WRITE_TIMEOUT);
        if let Err(error) = sealing.await {
            tracing::warn!(?error, "failed to encrypt a TOTP key; will retry");
            return;
        }
    }
}

/// The sealing keys that stored second factors need, and that this node lacks.
pub fn unknown_keys(groups: &Groups) -> HashSet<KeyId> {
    let unreadable = states(groups).into_iter().filter(|(_, state)| *state == KeyState::Unreadable);
    unreadable.filter_map(|(mailbox, _)| KeyId::of(&groups.directory().sealed_totp(mailbox)?)).collect()
}

/// Encrypts with this cluster's sealing key the second factors that another cluster has encrypted with `keys`.
///
/// # Errors
/// When the directory is unavailable. The call can be repeated.
pub fn inherit<'a>(groups: &'a Groups, keys: &'a [SealingKey]) -> BoxFuture<'a, Result<(), String>> {
    Box::pin(async move {
        let Some(sealing_key) = current_key(groups) else { return Ok(()) };
        let mut operations = Vec::new();
        for (mailbox, state) in states(groups) {
            if state == KeyState::Unreadable {
                operations.extend(resealed(groups, mailbox, keys, &sealing_key));
            }
        }
        let write = move |operation: Operation| {
            groups.execute(DIRECTORY, groups::random_command(), operation, Bytes::new(), WRITE_TIMEOUT)
        };
        let mut writes = stream::iter(operations).map(write).buffer_unordered(WRITES_AT_ONCE);
        while let Some(written) = writes.next().await {
            // A refusal means that the factor has changed meanwhile.
            if let Err(CommandFailure::Unavailable(reason)) = written {
                return Err(reason);
            }
        }
        Ok(())
    })
}

fn resealed(
    groups: &Groups,
    mailbox: MailboxId,
    keys: &[SealingKey],
    sealing_key: &SealingKey,
) -> Option<Operation> {
    let security = groups.directory().security(mailbox)?;
    let totp = security.totp.as_ref()?;
    // Sign-ins in progress are signed with the placeholder.
    let placeholder = if totp.is_sealed() { totp.secret } else { Totp::placeholder(rand::random()) };
    Some(Operation::SealTotp {
        mailbox,
        after: None,
        replaces: blake3::hash(&totp.secret).into(),
        placeholder,
        sealed: sealing_key.seal(&placeholder, &open_with(groups, mailbox, totp, keys)?.0).into(),
    })
}
