//! Copies generated secrets from the directory of a promoted or recovered cluster into the state directory. New
//! passwords would lock its users out, and new DKIM keys would not match DNS.

use std::{collections::BTreeMap, path::Path};

use jiff::Timestamp;
use quorumail_client::admin::AdminClient;
use quorumail_core::{directory::BATCH, dkim::StoredKey};

use crate::{apply::ApplyError, renames, resources::Resources, state};

/// Adds those that the state directory lacks. A password is stored as its hash.
pub(crate) async fn secrets(
    client: &AdminClient,
    dir: &Path,
    resources: &Resources,
) -> Result<(), ApplyError> {
    // Under the names in force; a pending rename moves the secrets later.
    let (resources, _) = renames::resolve(client, resources).await?;
    let (listing, holders) = (client.list_directory().await?, client.account_ids().await?.holders);

    let (mut passwords, mut addresses) = (state::credentials(dir)?, Vec::new());
    for mailbox in &resources.mailboxes {
        let (spec, address) = (&mailbox.spec, mailbox.spec.address.to_lowercase());
        let is_same_account =
            listing.mailboxes.contains_key(&address) && holders.get(&address) == spec.holder.as_ref();
        if is_same_account
            && spec.password_secret_ref.is_none()
            && quorumail_core::mailbox::directory_credential(mailbox).is_none()
            && !passwords.contains_key(&address)
        {
            addresses.push(address);
        }
    }
    for batch in addresses.chunks(BATCH) {
        let hashes = client.declared_hashes(batch.to_vec()).await?;
        passwords.extend(hashes.into_iter().filter(|(_, hash)| !hash.is_empty()));
    }
    // So that an inherited password is discarded when its address passes to another holder.
    let path = dir.join(crate::holders::FILE);
    let mut known: BTreeMap<String, Option<String>> = state::read_json(&path)?.unwrap_or_default();
    known.extend(holders.into_iter().map(|(address, holder)| (address, Some(holder))));
    state::write_json(&path, &known)?;
    state::save_credentials(dir, &passwords)?;

    let mut keys = state::dkim_keys(dir)?;
    for domain in listing.domains.into_keys() {
        if keys.get(&domain).is_none_or(Vec::is_empty) {
            let signing = client.dkim_keys(&domain).await?.into_iter();
            keys.insert(
                domain,
                signing.filter_map(|key| StoredKey::from_proto(key, Timestamp::now())).collect(),
            );
        }
    }
    Ok(state::save_dkim_keys(dir, &keys)?)
}
