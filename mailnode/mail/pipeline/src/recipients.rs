//! Replaces envelope recipients that stand for another local address.

use std::collections::HashSet;

use quorumail_message::{Address, Domain};
use quorumail_store::{Directory, Resolution, TAGGED_LEVEL};

use crate::Pipeline;

impl Pipeline {
    /// The address that receives mail for `postmaster@HOSTNAME`, which is also what `<Postmaster>` means (RFC 5321
    /// 4.5.1): the postmaster of the closest domain above the hostname, or else of the first domain that has one.
    /// `None` for any other recipient, and if the address resolves as it is.
    pub(crate) fn postmaster(&self, directory: &Directory, recipient: &Address) -> Option<Address> {
        if *recipient.domain() != self.hostname || !recipient.local().eq_ignore_ascii_case("postmaster") {
            return None;
        }
        let exists = |address: &Address| {
            !directory.is_unverified(address.domain())
                && matches!(directory.resolve(address), Resolution::Mailbox(_) | Resolution::List(..))
        };
        if exists(recipient) {
            return None;
        }
        let host = self.hostname.as_str();
        let parents = host.match_indices('.').filter_map(|(at, _)| host[at + 1..].parse::<Domain>().ok());
        let hosted = directory.domains().into_iter().map(|record| record.domain.clone());
        parents.chain(hosted).map(|domain| recipient.at(&domain)).find(exists)
    }

    /// Replaces the hostname's postmaster. Below format level 3 it also replaces subaddresses: an older node may
    /// deliver the message from the queue, and would bounce them.
    pub(crate) fn replace_recipients(&self, directory: &Directory, recipients: &mut Vec<Address>) {
        let has_older_nodes = self.groups.consensus.level() < TAGGED_LEVEL;
        let mut replaced = false;
        for recipient in recipients.iter_mut() {
            let owner = if has_older_nodes { directory.subaddress_owner(recipient) } else { None };
            let base = owner.map(|mailbox| mailbox.address.clone());
            if let Some(address) = base.or_else(|| self.postmaster(directory, recipient)) {
                *recipient = address;
                replaced = true;
            }
        }
        if replaced {
            let mut seen = HashSet::new();
            recipients.retain(|recipient| seen.insert(recipient.key()));
        }
    }
}
