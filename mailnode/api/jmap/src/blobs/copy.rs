//! `Blob/copy` (RFC 8620 6.3).

use quorumail_access::mailbox::{MAX_UPLOAD_BYTES, MailboxError};
use serde::Deserialize;
use serde_json::json;

use super::{find, upload_blob_id};
use crate::{
    account::Account,
    args::{Args, MethodResult, SetResponse},
    call::Call,
    error::{MethodError, SetError},
};

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct CopyArgs {
    from_account_id: String,
    account_id: String,
    blob_ids: Vec<String>,
}

pub(crate) async fn copy(call: &mut Call<'_>, args: Args) -> MethodResult {
    let CopyArgs { from_account_id, account_id, blob_ids } = args.parse()?;
    let mut outcomes = SetResponse::begin(&account_id, blob_ids.len(), None, "")?;
    call.account(&account_id).await?;
    let from = call.account(&from_account_id).await.map_err(|error| match error.kind {
        "accountNotFound" => MethodError::new("fromAccountNotFound"),
        _ => error,
    })?;
    let mut bytes_left = MAX_UPLOAD_BYTES as usize;
    for id in &blob_ids {
        if !outcomes.created.contains_key(id) {
            outcomes.create(id, copy_one(&from, id, &mut bytes_left).await.map(Into::into));
        }
    }
    let outcomes = outcomes.finish(None);
    Ok(json!({
        "fromAccountId": from_account_id,
        "accountId": account_id,
        "copied": outcomes["created"],
        "notCopied": outcomes["notCreated"],
    }))
}

/// Copies a blob into an upload. Beyond `bytes_left`, the copies of one call would displace each other.
async fn copy_one(from: &Account, id: &str, bytes_left: &mut usize) -> Result<String, SetError> {
    let blob = find(from, id).await?.ok_or_else(SetError::not_found)?;
    if blob.place.is_none() && blob.part.is_none() {
        return Ok(id.to_owned());
    }
    *bytes_left = bytes_left.checked_sub(blob.stored_size()).ok_or(MailboxError::OverQuota)?;
    let _reservation = from.jmap.memory().replicate(blob.stored_size(), 2).await?;
    let content = blob.load().await?.ok_or_else(SetError::not_found)?;
    Ok(upload_blob_id(from.mailbox.store_upload(content).await?))
}
