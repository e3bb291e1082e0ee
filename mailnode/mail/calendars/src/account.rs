//! The calendars and address books that one user can reach.

use std::sync::Arc;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use quorumail_access::{data::MailboxData, groups::Groups};
use quorumail_ical::fingerprint;
use quorumail_message::Address;
use quorumail_proto::MailboxSettings;
use quorumail_store::{ACCOUNTS_LEVEL, MailboxRecord, Rights, mailbox_data::COLLECTION_PREFIX};

use crate::{
    Collection, Error, Item, Kind, Properties, batch::Attempts, check_name, collection::INBOX, keys,
};

/// Calendars and address books of one mailbox.
const MAX_COLLECTIONS: usize = 100;
/// Bytes of a collection's id.
const MAX_ID_BYTES: usize = 128;
/// Other mailboxes whose collections are listed, and how many are read at a time.
const MAX_OWNERS: usize = 500;
const OWNERS_AT_ONCE: usize = 16;

/// A user whom the caller has authenticated. An administrator acts as the mailbox's own user.
#[derive(Clone)]
pub struct Account {
    pub(crate) groups: Arc<Groups>,
    /// The user.
    pub user: Arc<MailboxRecord>,
}

impl Account {
    /// Unavailable until all nodes support calendars.
    pub fn new(groups: &Arc<Groups>, user: Arc<MailboxRecord>) -> Result<Self, Error> {
        let is_supported = groups.consensus.level() >= ACCOUNTS_LEVEL;
        is_supported.then(|| Self { groups: Arc::clone(groups), user }).ok_or(Error::Unavailable)
    }

    pub(crate) fn data_of(&self, owner: &MailboxRecord) -> MailboxData {
        MailboxData::new(Arc::clone(&self.groups), owner)
    }

    /// The user or a colleague, by any of their addresses.
    pub fn colleague(&self, address: &str) -> Option<Arc<MailboxRecord>> {
        let directory = self.groups.directory();
        let address: Address = address.parse().ok()?;
        let found = directory.owner(&address).or_else(|| directory.subaddress_owner(&address))?;
        (found.id == self.user.id || directory.may_share(&found, &self.user)).then_some(found)
    }

    /// The rooms of the user's tenant that can answer an invitation, by name. It reads every mailbox's record.
    pub fn rooms(&self) -> Vec<Arc<MailboxRecord>> {
        let directory = self.groups.directory();
        let mut rooms = directory.mailboxes();
        rooms.retain(|room| {
            MailboxSettings::from_extension(&directory.extension(room.id)).room
                && room.permissions.receive
                && room.permissions.send
                && !room.suspended
                && directory.may_share(room, &self.user)
        });
        rooms.sort_by_cached_key(|room| (room.display_name.to_lowercase(), room.address.key()));
        rooms
    }

    /// The one address that stands for all those of a mailbox, for [`People`](quorumail_ical::itip::People).
    pub fn canonical(&self, address: &str) -> String {
        let directory = self.groups.directory();
        let Ok(parsed) = Address::parse_foreign(address) else { return address.to_lowercase() };
        let owner = directory.owner(&parsed).or_else(|| directory.subaddress_owner(&parsed));
        let owner = owner.filter(|_| !directory.is_hidden_from(&parsed, &self.user.address));
        owner.map_or(parsed, |owner| owner.address.clone()).to_string().to_lowercase()
    }

    /// The collections of a mailbox that the user may read, without its inbox. The default ones come first.
    pub async fn collections_of(&self, owner: &Arc<MailboxRecord>) -> Result<Vec<Collection>, Error> {
        self.refresh_grants(owner).await?;
        self.with_preferences(self.list(Arc::clone(owner)).await?).await
    }

    async fn with_preferences(&self, mut collections: Vec<Collection>) -> Result<Vec<Collection>, Error> {
        if !collections.iter().all(Collection::is_own) {
            let (preferences, _) = self.preferences().await?;
            collections.iter_mut().for_each(|collection| preferences.apply(collection));
        }
        Ok(collections)
    }

    async fn list(&self, owner: Arc<MailboxRecord>) -> Result<Vec<Collection>, Error> {
        let data = self.data_of(&owner);
        let mut records = data.scan(COLLECTION_PREFIX).await?;
        let mut paths: Vec<String> = Kind::ALL.map(|kind| kind.path(kind.default_id())).into();
        for record in &records {
            let path = record.key[COLLECTION_PREFIX.len()..].to_owned();
            paths.extend((!paths.contains(&path)).then_some(path));
        }
        records.extend(data.scan(keys::STATE_PREFIX).await?);
        let found = paths
            .iter()
            .filter_map(|path| Kind::split(path))
            .map(|(kind, id)| Collection::new(self, &owner, kind, id, &records));
        found.filter(|found| found.as_ref().err() != Some(&Error::NotFound)).collect()
    }

    /// The user's own collections, and then those that others share, also if they are hidden.
    pub async fn collections(&self) -> Result<Vec<Collection>, Error> {
        self.groups.confirm_directory().await.map_err(|_| Error::Unavailable)?;
        let mut owners = crate::sharing_with(&self.groups.directory(), &self.user);
        owners.truncate(MAX_OWNERS);
        owners.insert(0, Arc::clone(&self.user));
        // A client deletes its copy of a collection that is not listed, so one failure fails the list.
        let lists: Vec<_> = owners.into_iter().map(|owner| self.list(owner)).collect();
        let all: Vec<Collection> = stream::iter(lists).buffered(OWNERS_AT_ONCE).try_concat().await?;
        self.with_preferences(all).await
    }

    /// A right that was revoked on any node must not be used on this one.
    async fn refresh_grants(&self, owner: &MailboxRecord) -> Result<(), Error> {
        if owner.id != self.user.id {
            self.groups.confirm_directory().await.map_err(|_| Error::Unavailable)?;
        }
        Ok(())
    }

    /// One collection.
    pub async fn open(&self, owner: &Arc<MailboxRecord>, kind: Kind, id: &str) -> Result<Collection, Error> {
        let stored = self.open_stored(owner, kind, id).await?;
        self.with_preferences(vec![stored]).await?.pop().ok_or(Error::NotFound)
    }

    /// One collection, with its owner's properties.
    pub(crate) async fn open_stored(
        &self,
        owner: &Arc<MailboxRecord>,
        kind: Kind,
        id: &str,
    ) -> Result<Collection, Error> {
        check_id(id).map_err(|_| Error::NotFound)?;
        self.refresh_grants(owner).await?;
        let path = kind.path(id);
        let records = self.data_of(owner).get(&[&keys::properties(&path), &keys::state(&path)]).await?;
        Collection::new(self, owner, kind, id, &records)
    }

    /// The user's default calendar or address book, which always exists.
    pub async fn default_collection(&self, kind: Kind) -> Result<Collection, Error> {
        self.open(&self.user, kind, kind.default_id()).await
    }

    /// The scheduling messages that the user has received. RFC 6638 2.2.
    pub async fn inbox(&self) -> Result<Collection, Error> {
        self.open(&self.user, Kind::Calendar, INBOX).await
    }

    /// Creates a collection of the user's own.
    pub async fn create(&self, kind: Kind, id: &str, properties: &Properties) -> Result<Collection, Error> {
        check_id(id)?;
        properties.check()?;
        if kind.reserved_ids().contains(&id) {
            return Err(Error::Exists);
        }
        let (data, key) = (self.data_of(&self.user), keys::properties(&kind.path(id)));
        let existing = data.scan(COLLECTION_PREFIX).await?;
        if existing.iter().any(|record| record.key == key) {
            return Err(Error::Exists);
        } else if existing.len() >= MAX_COLLECTIONS {
            return Err(Error::Full("a mailbox can have at most 100 calendars and address books"));
        }
        // An interrupted deletion may have left the shares of an earlier collection with this id.
        self.forget_shares(&self.user, &kind.path(id)).await?;
        if !data.commit(vec![keys::unchanged(key.clone(), 0)], vec![keys::put_json(key, properties)]).await? {
            return Err(Error::Exists);
        }
        self.open(&self.user, kind, id).await
    }

    /// Opens a collection of the user's own, and creates it if necessary.
    pub async fn open_or_create(
        &self,
        kind: Kind,
        id: &str,
        properties: &Properties,
    ) -> Result<Collection, Error> {
        match self.open(&self.user, kind, id).await {
            Err(Error::NotFound) => match self.create(kind, id, properties).await {
                Err(Error::Exists) => self.open(&self.user, kind, id).await,
                created => created,
            },
            opened => opened,
        }
    }

    /// The first item with this UID in one of these calendars that the user may change.
    pub(crate) async fn find_in(
        mut calendars: Vec<Collection>,
        uid: &str,
    ) -> Result<Option<(Collection, Item)>, Error> {
        calendars.retain(|one| one.kind == Kind::Calendar && one.rights.contains(Rights::DELETE_MESSAGES));
        let uid = fingerprint(uid);
        for calendars in calendars.chunk_by(|one, next| one.owner.id == next.owner.id) {
            let wanted: Vec<String> = calendars.iter().map(|one| keys::uid(&one.path(), &uid)).collect();
            let (wanted, mut attempts) =
                (wanted.iter().map(String::as_str).collect::<Vec<_>>(), Attempts::default());
            loop {
                // In one read, because an item may move from a later calendar to an earlier one.
                let records = calendars[0].data().get(&wanted).await?;
                let found = calendars.iter().zip(&wanted).find_map(|(calendar, key)| {
                    Some((calendar, records.iter().find(|record| record.key == *key)?))
                });
                let Some((calendar, record)) = found else { break };
                if let Some(item) = calendar.stored(&String::from_utf8_lossy(&record.value)).await? {
                    return Ok(Some((calendar.clone(), item)));
                }
                attempts.pause().await?;
            }
        }
        Ok(None)
    }

    /// The event with this UID in the user's own calendars.
    pub async fn find_event(&self, uid: &str) -> Result<Option<(Collection, Item)>, Error> {
        Self::find_in(self.collections_of(&self.user).await?, uid).await
    }
}

/// In a URL, `~` separates the owner of a shared collection from its id.
fn check_id(id: &str) -> Result<(), Error> {
    check_name(id)?;
    if id.len() > MAX_ID_BYTES || (id.contains('~') && id.contains('@')) {
        return Err(Error::Invalid(format!(
            "the id of a collection has at most {MAX_ID_BYTES} bytes, and not both @ and ~"
        )));
    }
    Ok(())
}
