//! Which addresses an account may send as, in the envelope and in From. RFC 6409 6.1.

use quorumail_authentication::from::{self, FromError};
use quorumail_message::Address;
use quorumail_store::{Directory, MailboxRecord, Referrer};

use crate::{Rejection, addresses::owns, rejection::reject};

/// The local part of a `sendAs` entry that stands for its whole domain.
const WHOLE_DOMAIN: &str = "*";

/// Whether the address is the account's own, one of its `permissions.sendAs`, or that of a mailbox that shares it.
pub(crate) fn may_send_as(directory: &Directory, account: &MailboxRecord, address: &Address) -> bool {
    owns(directory, account, address)
        || is_granted(directory, account, address)
        || is_shared(directory, account, address)
}

/// A catch-all does not share the addresses that it catches.
fn is_shared(directory: &Directory, account: &MailboxRecord, address: &Address) -> bool {
    let owner = directory.owner(address).or_else(|| directory.subaddress_owner(address));
    owner.is_some_and(|owner| {
        owner.permissions.send && !owner.suspended && directory.grants(&owner, account).send_as()
    })
}

fn is_granted(directory: &Directory, account: &MailboxRecord, address: &Address) -> bool {
    // The operator checks this too, but a paused Mailbox keeps its grants when a domain changes hands.
    let home = account.address.domain();
    let may_grant = match directory.domain(address.domain()) {
        Some(_) => directory.share_namespace(address.domain(), home),
        None => !directory.is_tenant(home),
    };
    let canonical = |address: &Address| match directory.domain(address.domain()) {
        Some(record) => address.at(&record.domain),
        None => address.clone(),
    };
    let address = canonical(address);
    // `team+x@` goes with `team@`, unless it is an address in its own right.
    let is_subaddress = directory.subaddress_owner(&address).is_some();
    let is_in_force =
        |granted: &&Address| !directory.is_reused(&Referrer::SendAs(account.id), &account.address, granted);
    let was_renamed_to_it =
        |granted: &Address| directory.mailbox_named(granted).is_some_and(|owner| owner.address == address);
    may_grant
        && account.send_as.iter().filter(is_in_force).map(canonical).any(|granted| {
            granted == address
                || was_renamed_to_it(&granted)
                || (granted.local() == WHOLE_DOMAIN && granted.domain() == address.domain())
                || (is_subaddress && address.bases().any(|base| base == granted))
        })
}

/// Checks every From address of a message that `user` submits. A missing From is added later, with the user's address.
pub(crate) fn check_from(directory: &Directory, user: &Address, message: &[u8]) -> Result<(), Rejection> {
    let authors = match from::authors(message) {
        Ok(authors) => authors,
        Err(FromError::Missing) => return Ok(()),
        Err(error) => {
            return Err(reject(550, "5.7.1", &format!("{error}; send one From field with your address")));
        }
    };
    let account = directory.mailbox_named(user);
    for author in authors {
        let address = author.parse::<Address>().ok();
        if !account
            .as_ref()
            .zip(address.as_ref())
            .is_some_and(|(own, address)| may_send_as(directory, own, address))
        {
            // Only a valid ASCII address is safe to repeat in a reply.
            let shown = if address.is_some() && author.is_ascii() { &author } else { "this address" };
            let text = format!(
                "From address rejected: you may not send as {shown}; an administrator can allow it in \
                 permissions.sendAs"
            );
            return Err(reject(550, "5.7.1", &text));
        }
    }
    Ok(())
}
