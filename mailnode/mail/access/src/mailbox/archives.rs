//! Archives of mailing lists among the folders of those who may read them.
//!
//! An archive is the INBOX of a mailbox that has the number of its list, in the list's home. It is read as any folder is; what
//! would change it is refused. To whom it is not open there is no such folder.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use quorumail_message::Address;
use quorumail_store::{ListRecord, Reply};

use super::{
    Folder, Mailbox, MailboxError,
    place::{Holder, Place},
    unexpected,
};
use crate::{
    groups::INBOX,
    membership::{self, Standing},
};

/// Prefix of the names of shared folders (RFC 2342 2). No folder of a user's own can begin with it.
pub const SHARED_NAMESPACE: &str = "#lists/";

/// Lists that are asked at a time.
const AT_ONCE: usize = 16;
/// For one of them while all folders are listed: what cannot be asked then is not listed, and keeps nobody waiting.
const LISTING_TIMEOUT: Duration = Duration::from_secs(2);

impl Mailbox {
    /// The archive with this name, if the user may read it.
    pub(super) async fn archive_named(&self, name: &str) -> Result<Place, MailboxError> {
        let directory = self.groups.directory();
        let address = name.strip_prefix(SHARED_NAMESPACE).unwrap_or_default();
        let list = address.parse().ok().and_then(|address: Address| directory.list_named(&address));
        let list = list.filter(|list| list.address.to_string() == address);
        let list = list.and_then(|list| directory.archived_list(list.id)).ok_or(MailboxError::NonExistent)?;
        let place = Place::of_list(list);
        self.may_read(&place).await?;
        Ok(place)
    }

    /// [`MailboxError::NonExistent`] for an archive that is not, or not any more, for this person.
    pub(super) async fn may_read(&self, place: &Place) -> Result<(), MailboxError> {
        let Holder::List(list) = &place.holder else { return Ok(()) };
        let reader = self.record()?;
        let directory = self.groups.directory();
        let mut names = directory.names(&reader.address);
        names.retain(|name| !directory.is_hidden_from(name, &list.address));
        match self.query(place.group, membership::about(list.id, &names)).await? {
            Reply::Subscribers(known) => {
                match membership::standing(list, &names, &directory.current_subscribers(list, known)) {
                    Standing::Member(_) => Ok(()),
                    Standing::Stranger => Err(MailboxError::NonExistent),
                }
            }
            _ => unexpected("Subscribers"),
        }
    }

    /// The archives that this person may read.
    pub(super) async fn archives(&self) -> Vec<Folder> {
        let mut found = Vec::new();
        for lists in self.groups.directory().archived_lists().chunks(AT_ONCE) {
            found.extend(join_all(lists.iter().map(|list| self.listed(list))).await.into_iter().flatten());
        }
        found
    }

    async fn listed(&self, list: &Arc<ListRecord>) -> Option<Folder> {
        let place = Place::of_list(Arc::clone(list));
        let folder = async {
            self.may_read(&place).await?;
            self.folder_in(&place, INBOX).await
        };
        tokio::time::timeout(LISTING_TIMEOUT, folder).await.ok()?.ok()
    }

    /// Readers see archives with their subscribed folders always: it is kept nowhere who wants to.
    pub(super) async fn subscribe_archive(&self, name: &str, subscribed: bool) -> Result<(), MailboxError> {
        match self.archive_named(name).await {
            Ok(_) if subscribed => Ok(()),
            Ok(_) => Err(MailboxError::Cannot("a list archive is always subscribed".to_owned())),
            Err(MailboxError::NonExistent) if !subscribed => Ok(()),
            Err(failure) => Err(failure),
        }
    }
}
