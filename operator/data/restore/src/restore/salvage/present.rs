//! Leaves out the messages of an abandoned history that `quorumail node salvage` has brought from a volume. They have
//! other UIDs there, so they are looked for by content, which also finds those that were deleted since.

use std::ops::ControlFlow;

use quorumail_client::admin::{AdminClient, AdminError};
use quorumail_proto::{
    admin::{FindContentsRequest, MessageContent, Presence},
    message,
};
use quorumail_store::{Store, StoreError, Uid, hash_body};
use tonic::Code;

use super::volume::SOUGHT_AT_ONCE;
use crate::restore::{RestoreError, missing::Missing, retry::with_retries, scope::Part, walk::read};

/// Removes from `later` what the mailbox has or has had, and returns how many messages that is.
pub(super) async fn leave_out(
    admin: &AdminClient,
    store: &Store,
    part: &Part,
    later: &mut Missing,
) -> Result<u64, RestoreError> {
    let (of, wanted) = (part.clone(), later.clone());
    let (messages, mut removed) = (read(store, move |store| contents(store, &of, &wanted)).await?, 0);
    for some in messages.chunks(SOUGHT_AT_ONCE) {
        let contents = some.iter().map(|(_, _, content)| content.clone()).collect();
        let request = message!(FindContentsRequest { address: part.to.clone(), contents });
        let presences = match with_retries(&part.to, || admin.find_contents(&request)).await {
            // A version without this call has salvaged no volume.
            Err(AdminError::Refused { code: Code::Unimplemented, .. }) => break,
            found => found?,
        };
        for ((folder, uid, _), _) in
            some.iter().zip(presences).filter(|(_, found)| *found != Presence::Lacking)
        {
            later.remove(folder, uid.0);
            removed += 1;
        }
    }
    Ok(removed)
}

/// The folder, UID and content of each wanted message. One that cannot be read is left to the import, which reports it.
fn contents(
    store: &Store,
    part: &Part,
    wanted: &Missing,
) -> Result<Vec<(String, Uid, MessageContent)>, StoreError> {
    let mut found = Vec::new();
    let Some(export) = store.export(part.partition.0)? else { return Ok(found) };
    for folder in export.folders(part.mailbox)? {
        let name = part.target_name(None, &folder.name);
        export.messages(part.mailbox, folder.id, Uid(1), &mut |message| {
            let (uid, date, size) = (message.meta.uid, message.meta.internal_date.0, message.body.len());
            if wanted.has(&name, uid.0)
                && let Ok(bytes) = message.body.read()
            {
                let hash = hash_body(&bytes).0.to_vec();
                found.push((name.clone(), uid, message!(MessageContent { date, size, hash })));
            }
            Ok(ControlFlow::Continue(()))
        })?;
    }
    Ok(found)
}
