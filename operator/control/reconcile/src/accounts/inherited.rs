//! Reads generated secrets back from the directory of a promoted or recovered cluster. New passwords would lock its
//! users out, and new DKIM keys would not match DNS.

use jiff::Timestamp;
use quorumail_client::admin::{AdminClient, AdminError};
use quorumail_core::{directory::BATCH, dkim::StoredKey, mailbox::directory_credential};
use quorumail_crds::Mailbox;

/// Returns the password hashes of the `heirs`, each of which is a Mailbox with the address of its entry. It leaves out
/// a Mailbox whose password is not generated, and one whose entry has another holder.
pub async fn password_hashes<'m>(
    admin: &AdminClient,
    mut heirs: Vec<(&'m Mailbox, String)>,
) -> Result<Vec<(&'m Mailbox, String)>, AdminError> {
    heirs.retain(|(mailbox, _)| {
        mailbox.spec.password_secret_ref.is_none() && directory_credential(mailbox).is_none()
    });
    let mut found = Vec::new();
    if heirs.is_empty() {
        return Ok(found);
    }
    let holders = admin.account_ids().await?.holders;
    heirs.retain(|(mailbox, address)| holders.get(address) == mailbox.spec.holder.as_ref());
    for batch in heirs.chunks(BATCH) {
        let addresses = batch.iter().map(|(_, address)| address.clone()).collect();
        let hashes = admin.declared_hashes(addresses).await?;
        for (mailbox, address) in batch {
            let hash = hashes.get(address).filter(|hash| !hash.is_empty());
            found.extend(hash.map(|hash| (*mailbox, hash.clone())));
        }
    }
    Ok(found)
}

/// Returns the keys with which a domain signs.
pub async fn dkim_keys(admin: &AdminClient, domain: &str) -> Result<Vec<StoredKey>, AdminError> {
    let keys = admin.dkim_keys(domain).await?;
    Ok(keys.into_iter().filter_map(|key| StoredKey::from_proto(key, Timestamp::now())).collect())
}
