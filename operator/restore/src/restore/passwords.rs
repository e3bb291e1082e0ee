//! Restores the passwords that users or the support desk had set, second factors, app passwords and the login
//! histories. Browser sessions are not restored.
//!
//! A restore never undoes a later change: the mailnodes ignore the password of a mailbox that has had one set since.

use quorumail_client::admin::{AdminClient, AdminError};
use quorumail_proto::admin::RestoredAccount;
use quorumail_store::{Directory, Timestamp, tagged::Message};
use tonic::Code;

use super::{RestoreError, RestoreRequest, Tally, retry::with_retries, scope::Parts};

/// Mailboxes in one request. With all their app passwords, that is below the 4 MiB that a mailnode accepts.
const BATCH: usize = 400;

/// In a cluster that `was_lost`, the operator may have created the mailboxes first, with other salts. Elsewhere another
/// hash means that the Secret has changed.
pub(super) async fn restore(
    admin: &AdminClient,
    backup: &Directory,
    parts: &Parts,
    request: &RestoreRequest,
    was_lost: bool,
    tally: &Tally<'_>,
) -> Result<(), RestoreError> {
    if request.into.is_some() || request.locked {
        return Ok(());
    }
    let millis = |time: Option<Timestamp>| time.map_or(0, |time| time.0);
    let accounts = parts.mailboxes.iter().filter_map(|part| {
        let record = part.record.as_ref()?;
        let (password, logins) = (backup.password(record.id), backup.logins(record.id));
        let security = backup.security(record.id).map(|security| security.to_tagged()).unwrap_or_default();
        (password.is_some() || logins.is_some() || !security.is_empty()).then(|| RestoredAccount {
            address: record.address.to_string(),
            declared_hash: record.password_hash.clone(),
            any_hash: was_lost,
            security,
            mail_settings: Vec::new(),
            password_hash: password.as_ref().map(|password| password.hash.clone()).unwrap_or_default(),
            password_set: millis(password.as_ref().map(|password| password.set_at)),
            password_expires: millis(password.as_ref().and_then(|password| password.expires)),
            logins_since: millis(logins.map(|logins| logins.since)),
            last_login: millis(logins.and_then(|logins| logins.last)),
        })
    });
    let accounts: Vec<_> = accounts.collect();
    for batch in accounts.chunks(BATCH) {
        if !with_retries("the passwords", || send(admin, batch)).await? {
            if accounts
                .iter()
                .any(|account| !account.password_hash.is_empty() || !account.security.is_empty())
            {
                let text = "passwords that users or the support desk had set were not restored: finish the upgrade \
                            of the mailnodes and restore again";
                tally.problem(text.to_owned());
            }
            break;
        }
    }
    Ok(())
}

/// Returns whether the cluster supports it.
async fn send(admin: &AdminClient, batch: &[RestoredAccount]) -> Result<bool, AdminError> {
    match admin.restore_accounts(batch.to_vec()).await {
        Err(AdminError::Refused { code: Code::Unimplemented, .. }) => Ok(false),
        sent => sent.map(|()| true),
    }
}
