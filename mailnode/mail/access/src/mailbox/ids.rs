//! The stable ids of folders (RFC 8474).

use quorumail_store::{MailboxRecord, UidValidity};

use super::{Mailbox, MailboxError, SHARED_NAMESPACE, place::split_user};

impl Mailbox {
    /// The id of a folder that another method has returned with this name and UIDVALIDITY. It is the same for all users
    /// who see the folder, and survives a rename. Costs no query.
    pub fn object_id(&self, name: &str, uid_validity: UidValidity) -> Result<String, MailboxError> {
        let own = self.record()?;
        let owner = match split_user(name) {
            Some((address, _)) => {
                self.owner_named(address).map_or_else(|| address.to_owned(), |owner| self.id_seed(&owner))
            }
            // The whole name, because a mailbox may later get the address of a list.
            None if name.starts_with(SHARED_NAMESPACE) => name.to_owned(),
            None => self.id_seed(&own),
        };
        Ok(quorumail_text::folder_id(&owner, uid_validity.0))
    }

    /// The text from which the ids of an account's folders are derived. Renaming the account does not change it.
    pub fn id_seed(&self, owner: &MailboxRecord) -> String {
        self.groups.directory().original_address(owner).to_string()
    }
}
