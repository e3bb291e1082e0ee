//! Restores users' forwarding and sender lists. The mailnodes skip a mailbox whose user has changed them since.

use quorumail_client::admin::{AdminClient, AdminError};
use quorumail_proto::admin::RestoredAccount;
use quorumail_store::{Directory, tagged::Message};
use tonic::Code;

use super::{RestoreError, RestoreRequest, Scope, Tally, retry::with_retries, scope::Parts};

/// Mailboxes in one request. With full lists, that is below the 4 MiB that a mailnode accepts.
const BATCH: usize = 10;

/// A copy, or one folder, must not change how mail is delivered.
pub(super) async fn restore(
    admin: &AdminClient,
    backup: &Directory,
    parts: &Parts,
    request: &RestoreRequest,
    tally: &Tally<'_>,
) -> Result<(), RestoreError> {
    let is_copy = request.into.is_some() || request.prefix.is_some() || request.locked;
    if is_copy || matches!(request.scope, Scope::Folder { .. }) {
        return Ok(());
    }
    let accounts = parts.mailboxes.iter().filter_map(|part| {
        let record = part.record.as_ref()?;
        Some(RestoredAccount {
            address: record.address.to_string(),
            any_hash: true,
            mail_settings: backup.mail_settings(record.id)?.to_tagged(),
            ..RestoredAccount::default()
        })
    });
    let accounts: Vec<_> = accounts.collect();
    for batch in accounts.chunks(BATCH) {
        if !with_retries("users' forwarding and sender lists", || send(admin, batch)).await? {
            let text = "users' forwarding and sender lists were not restored: finish the upgrade of the mailnodes \
                        and restore again";
            tally.problem(text.to_owned());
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
