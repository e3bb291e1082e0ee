//! Gives a mailbox that is restored after its purge its memberships and roles again.

use quorumail_client::admin::AdminClient;
use quorumail_proto::admin::RestoreReferencesRequest;
use quorumail_store::Directory;

use super::{RestoreError, RestoreRequest, Scope, retry::with_retries, scope::Parts};

/// Mailboxes in one request; each may take a command.
const BATCH: usize = 200;

/// A copy, or one folder, does not make the target the same account.
pub(super) async fn restore(
    admin: &AdminClient,
    backup: &Directory,
    parts: &Parts,
    request: &RestoreRequest,
) -> Result<(), RestoreError> {
    let is_copy = request.into.is_some() || request.prefix.is_some() || request.locked;
    if is_copy || matches!(request.scope, Scope::Folder { .. }) {
        return Ok(());
    }
    let founding = backup.founding().map_or(0, |founding| founding.0).to_be_bytes();
    for batch in parts.mailboxes.chunks(BATCH) {
        let ids = batch.iter().map(|part| (part.to.clone(), part.mailbox.0)).collect();
        let request = RestoreReferencesRequest { founding: founding.to_vec(), ids };
        with_retries("memberships and roles", || admin.restore_references(request.clone())).await?;
    }
    Ok(())
}
