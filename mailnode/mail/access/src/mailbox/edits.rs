//! Changes that the store applies atomically, and only if what they were derived from still holds.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorumail_store::{
    ACCOUNTS_LEVEL, Applied, CONCURRENT_CHANGE, Flags, FolderId, MailboxId, MessageEdit, MessageKey, Op,
    Operation, Precondition, Rights, SpecialUse, Timestamp, Uid, folders_hash,
};

use super::{Copied, Folder, FolderKey, Mailbox, MailboxError, emails::Email, place::Place, unexpected};
use crate::precondition::{Conditions, FOLDER_RECORDS};

/// RFC 6851 4.2.
pub(super) const REMOVAL_RIGHTS: Rights = Rights(Rights::DELETE_MESSAGES.0 | Rights::EXPUNGE.0);

/// A change of one message. Changes are applied in ascending order, so a message is copied before it is moved or removed.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Edit {
    /// Copies or moves it.
    Copy {
        /// Whether the original is removed.
        is_move: bool,
        /// A readable folder of the same mailbox.
        to: FolderKey,
        /// Flags that the copy gains.
        add: Flags,
        /// Flags that the copy loses.
        remove: Flags,
    },
    /// Changes its flags, as far as the user may.
    Flag {
        /// Flags to set.
        add: Flags,
        /// Flags to clear.
        remove: Flags,
    },
    /// Expunges it.
    Remove,
    /// Expunges it without keeping it as deleted mail. For [`Mailbox::append_replacing`].
    Supersede,
}

/// Changes of emails of one account, for [`Mailbox::edit`].
#[derive(Debug)]
pub struct Edits {
    state: String,
    /// The messages that were read, each with whether its flags matter.
    read: Vec<(FolderKey, Uid, bool)>,
    edits: BTreeMap<(Edit, FolderKey), BTreeSet<Uid>>,
    size: usize,
}

impl Edits {
    /// `state` is the one in which the emails were located.
    pub fn new(state: String) -> Self {
        Self { state, read: Vec::new(), edits: BTreeMap::new(), size: 0 }
    }

    /// Adds the changes of an email's messages. They require that the email is still in the same folders and, if
    /// `depends_on_flags`, has the same flags.
    pub fn add(&mut self, email: &Email, depends_on_flags: bool, edits: Vec<(FolderKey, Uid, Edit)>) {
        self.size += edits.len().max(email.places.len());
        self.read.extend(email.places.iter().map(|place| (place.folder, place.uid, depends_on_flags)));
        for (folder, uid, edit) in edits {
            self.edits.entry((edit, folder)).or_default().insert(uid);
        }
    }

    /// The number of messages that are checked or changed.
    pub fn size(&self) -> usize {
        self.size
    }
}

impl MailboxError {
    /// Whether nothing was changed because of another client's change. Read again, and repeat the operation.
    pub fn is_conflict(&self) -> bool {
        matches!(self, Self::Cannot(text) if text == CONCURRENT_CHANGE)
    }
}

type Places = BTreeMap<FolderKey, (Place, FolderId)>;

impl Mailbox {
    /// Whether the cluster's format level allows [`Mailbox::edit`], [`Mailbox::append_to_all`] and conditions.
    pub fn has_atomic_edits(&self) -> bool {
        self.groups.consensus.level() >= ACCOUNTS_LEVEL
    }

    /// Requires that the emails of an account are in this state.
    pub fn if_email_state(&self, owner: MailboxId, state: Option<&str>) -> Conditions {
        let condition =
            |state: &str| (owner, Precondition::EmailState { viewer: self.id, state: state.to_owned() });
        Conditions(Vec::from_iter(state.filter(|_| self.has_atomic_edits()).map(condition)))
    }

    /// Requires that the folders of an account, and the user's preferences for them, stay as they are now.
    pub async fn if_folders_unchanged(&self, owner: MailboxId) -> Result<Conditions, MailboxError> {
        if !self.has_atomic_edits() {
            return Ok(Conditions::default());
        }
        let place = if owner == self.id {
            self.own_place()
        } else {
            Place::of_user(self.grants_in(owner)?.0, Rights::NONE)
        };
        let hash = folders_hash(self.all_folders(&place).await?);
        let mut conditions = vec![(owner, Precondition::Folders(hash))];
        for prefix in FOLDER_RECORDS {
            let records = self.data().scan(prefix).await?;
            let version = records.iter().map(|record| record.version).max().unwrap_or(0);
            let (prefix, count) = (prefix.to_owned(), records.len() as u64);
            conditions.push((self.id, Precondition::Records { prefix, count, version }));
        }
        Ok(Conditions(conditions))
    }

    /// Applies all changes or none; see [`MailboxError::is_conflict`]. Only the net growth counts against the quota.
    pub async fn edit(&self, Edits { state, read, edits, .. }: Edits) -> Result<(), MailboxError> {
        let mut keys: BTreeSet<FolderKey> = read.iter().map(|(folder, ..)| *folder).collect();
        for (edit, folder) in edits.keys() {
            keys.insert(*folder);
            if let Edit::Copy { to, .. } = edit {
                keys.insert(*to);
            }
        }
        let places = self.places(keys, Rights::READ).await?;
        let Some((home, _)) = places.values().next() else { return Ok(()) };
        let (mut present, mut unchanged) = (Vec::new(), Vec::new());
        for (folder, uid, depends_on_flags) in read {
            let list = if depends_on_flags { &mut unchanged } else { &mut present };
            list.push(MessageKey { folder: places[&folder].1, uid });
        }
        let mut checked = Vec::new();
        for ((edit, folder), uids) in edits {
            checked.push(self.check_edit(&places, folder, Vec::from_iter(uids), edit)?);
        }
        let conditions = vec![Precondition::Messages { viewer: self.id, state, present, unchanged }];
        let operation = Box::new(Operation::EditMessages {
            mailbox: home.mailbox,
            edits: checked.clone(),
            quota: self.quota_of(home)?,
        });
        let applied =
            self.execute(home.group, Operation::Guarded { conditions, operation }, Bytes::new()).await?;
        let Applied::Copied { uids, .. } = applied else { return unexpected("EditMessages") };
        self.report_copies(home, &checked, &uids).await;
        Ok(())
    }

    /// Like [`Mailbox::append`], to all of these folders of one mailbox or to none. The body is stored once.
    pub async fn append_to_all(
        &self,
        folders: BTreeSet<FolderKey>,
        flags: Flags,
        internal_date: Timestamp,
        body: Bytes,
    ) -> Result<(), MailboxError> {
        self.append_replacing(Vec::new(), folders, flags, internal_date, body).await
    }

    /// Like [`Mailbox::append_to_all`], and removes `old` messages in the same step. Only the net growth counts against the
    /// quota. If one of them is gone, the error [is a conflict](MailboxError::is_conflict).
    pub async fn append_replacing(
        &self,
        old: Vec<(FolderKey, Uid, Edit)>,
        folders: BTreeSet<FolderKey>,
        flags: Flags,
        internal_date: Timestamp,
        body: Bytes,
    ) -> Result<(), MailboxError> {
        let all = old.iter().map(|(folder, ..)| *folder).chain(folders.iter().copied());
        let places = self.places(all.collect(), Rights::INSERT).await?;
        let (home, _) = places.values().next().ok_or(MailboxError::NonExistent)?;
        self.room_for_mail(home.group)?;
        let mut edits: Vec<_> = folders
            .iter()
            .map(|key| &places[key])
            .map(|(place, folder)| MessageEdit::Append {
                folder: *folder,
                flags: place.rights.permitted(flags.clone()),
                internal_date,
            })
            .collect();
        for (folder, uid, edit) in old {
            edits.push(self.check_edit(&places, folder, vec![uid], edit)?);
        }
        let operation = Operation::EditMessages { mailbox: home.mailbox, edits, quota: self.quota_of(home)? };
        self.execute(home.group, operation, body).await.map(drop)
    }

    /// Changes the special use of one of the user's own folders. Needs [`Mailbox::has_atomic_edits`].
    pub async fn set_special_use(
        &self,
        folder: FolderKey,
        special_use: Option<SpecialUse>,
    ) -> Result<(), MailboxError> {
        let (Place { group, mailbox, .. }, folder) = self.place(folder, Rights::READ).await?;
        if mailbox != self.id {
            return Err(MailboxError::ReadOnly);
        }
        self.execute(group, Operation::SetSpecialUse { mailbox, folder, special_use }, Bytes::new())
            .await
            .map(drop)
    }

    /// Expunges messages whatever their flags, and returns how many existed. Fails with [`MailboxError::NonExistent`]
    /// if the folder's UIDVALIDITY has changed since it was read.
    pub async fn remove(&self, folder: &Folder, uids: &[Uid]) -> Result<usize, MailboxError> {
        let (place, id) = self.place(folder.id, Rights::READ | REMOVAL_RIGHTS).await?;
        self.discard(&place, (id, folder.uid_validity), uids).await
    }

    /// Below [`ACCOUNTS_LEVEL`], only the caller's earlier reads stand for the conditions.
    pub(super) async fn propose_if(
        &self,
        place: &Place,
        conditions: Vec<Precondition>,
        op: Op,
    ) -> Result<Applied, MailboxError> {
        let mut operation = Operation::from(op);
        if self.has_atomic_edits() && !conditions.is_empty() {
            operation = Operation::Guarded { conditions, operation: Box::new(operation) };
        }
        self.execute(place.group, operation, Bytes::new()).await
    }

    async fn places(&self, keys: BTreeSet<FolderKey>, needed: Rights) -> Result<Places, MailboxError> {
        let (mut places, mut mailbox) = (Places::new(), None);
        for key in keys {
            let (place, folder) = self.place(key, needed).await?;
            if *mailbox.get_or_insert(place.mailbox) != place.mailbox {
                return Err(MailboxError::Cannot("the folders must be in one mailbox".to_owned()));
            }
            places.insert(key, (place, folder));
        }
        Ok(places)
    }

    fn check_edit(
        &self,
        places: &Places,
        key: FolderKey,
        uids: Vec<Uid>,
        edit: Edit,
    ) -> Result<MessageEdit, MailboxError> {
        let (source, folder) = (&places[&key].0, places[&key].1);
        Ok(match edit {
            Edit::Copy { is_move, to, add, remove } => {
                let (target, to) = &places[&to];
                target.require(Rights::INSERT)?;
                if is_move {
                    source.require(REMOVAL_RIGHTS)?;
                } else {
                    self.room_for_mail(target.group)?;
                }
                MessageEdit::Copy { folder, uids, to: *to, is_move, add, remove, rights: target.rights }
            }
            Edit::Flag { add, remove } => {
                let (add, remove) = (source.rights.permitted(add), source.rights.permitted(remove));
                MessageEdit::Flag { folder, uids, add, remove }
            }
            Edit::Supersede => {
                source.require(REMOVAL_RIGHTS)?;
                MessageEdit::Supersede { folder, uids }
            }
            Edit::Remove => {
                source.require(REMOVAL_RIGHTS)?;
                MessageEdit::Remove { folder, uids }
            }
        })
    }

    async fn report_copies(&self, home: &Place, edits: &[MessageEdit], mut pairs: &[(Uid, Uid)]) {
        let Some(observer) = &self.copy_observer else { return };
        for edit in edits {
            let MessageEdit::Copy { folder, to, .. } = edit else { continue };
            let Some((uids, rest)) = pairs.split_at_checked(edit.messages()) else { return };
            pairs = rest;
            if let Ok(target) = self.folder_by_id(home, *to).await {
                observer.copied(Copied {
                    group: home.group,
                    mailbox: home.mailbox,
                    from: *folder,
                    to: &target.name,
                    uids,
                });
            }
        }
    }
}
