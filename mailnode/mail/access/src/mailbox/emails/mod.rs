//! The emails and threads of one account, as a user may see them. RFC 8621 3, 4.
//!
//! An email stands for all messages of the account that have the same EMAILID (RFC 8474) and lack `\Deleted`. A replica
//! of the account's partition answers from its email index, which includes everything acknowledged before the call. Below
//! format level 3 every method fails with [`MailboxError::Unavailable`].

mod files;
mod search;
mod text;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use quorumail_consensus::GroupId;
pub use quorumail_store::emails::{
    Changes, Comparator, Counts, Filter, Kind, MAX_THREAD_KEYWORDS, ObjectId, PROVISIONAL_PREFIX, Page,
    QueryChanges, Search, SortBy, Window,
};
use quorumail_store::{
    Flag, Flags, FolderId, INBOX_NUMBER, ListId, MAILBOX_DATA_LEVEL, MailboxId, Op, Rights, Timestamp, Uid,
    emails::{Answer, EmailQuery, Failure, Request},
};
use tokio::time::Instant;

pub use self::text::{FILE_NAME_FIELD, Text, search_terms};
use super::{FolderKey, Mailbox, MailboxError, READ_TIMEOUT, place, unexpected};

/// How long a call waits for the index to be built, or for a text search. The work that was done is kept.
const INDEX_TIMEOUT: Duration = Duration::from_secs(50);
/// The keywords that stand for system flags. RFC 8621 4.1.1.
const SYSTEM_KEYWORDS: [(&str, &str); 4] =
    [("$answered", "\\Answered"), ("$draft", "\\Draft"), ("$flagged", "\\Flagged"), ("$seen", "\\Seen")];

/// One account as one user may see it. It keeps the rights that the user had when it was opened, so use it for one
/// request only.
pub struct Emails<'m> {
    mailbox: &'m Mailbox,
    group: GroupId,
    owner: MailboxId,
    /// The folders that a guest may read; `None` for the owner.
    shared: Option<BTreeMap<FolderId, FolderKey>>,
    provisional: bool,
}

/// An email, and the messages that it stands for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Email {
    /// Its EMAILID.
    pub id: String,
    /// Its THREADID.
    pub thread_id: String,
    /// Its internal date.
    pub received: Timestamp,
    /// In bytes.
    pub size: u32,
    /// As [`Filter::HasAttachment`] sees it.
    pub has_attachment: bool,
    /// Never empty. A folder may occur more than once.
    pub places: Vec<Place>,
}

/// One message of an email.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Place {
    /// Its folder.
    pub folder: FolderKey,
    /// Its UID there.
    pub uid: Uid,
    /// Its flags, as IMAP spells them.
    pub flags: Flags,
}

/// Why a query, or a request for changes, has no answer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EmailsError {
    /// The state was not issued to this user for this account, or the history since then is gone.
    #[error("the changes since this state are not known")]
    CannotCalculateChanges,
    /// The results of a query changed in more places than allowed.
    #[error("too many changes")]
    TooManyChanges,
    /// The anchor is not among the results.
    #[error("the anchor is not among the results")]
    AnchorNotFound,
    /// The account cannot be read.
    #[error(transparent)]
    Mailbox(#[from] MailboxError),
}

impl Email {
    /// Its keywords as JMAP spells them: `$seen` if all its messages have it, and any other if one has.
    pub fn keywords(&self) -> BTreeSet<String> {
        let flags = self.places.iter().flat_map(|place| &place.flags);
        let keyword = |Flag(flag): &Flag| match SYSTEM_KEYWORDS.iter().find(|(_, system)| system == flag) {
            Some((keyword, _)) => Some((*keyword).to_owned()),
            None => (!flag.starts_with('\\')).then(|| flag.to_ascii_lowercase()),
        };
        let mut keywords: BTreeSet<String> = flags.filter_map(keyword).collect();
        let seen = keyword_flag("$seen");
        if !self.places.iter().all(|place| place.flags.contains(&seen)) {
            keywords.remove("$seen");
        }
        keywords
    }
}

/// The flag that a JMAP keyword stands for.
pub fn keyword_flag(keyword: &str) -> Flag {
    let system = SYSTEM_KEYWORDS.iter().find(|(name, _)| name.eq_ignore_ascii_case(keyword));
    Flag(system.map_or_else(|| keyword.to_ascii_lowercase(), |(_, flag)| (*flag).to_owned()))
}

impl Mailbox {
    /// The emails of the user's own account, which costs no query, those that another user shares, or those in
    /// the archive of a list.
    pub async fn emails(&self, owner: MailboxId) -> Result<Emails<'_>, MailboxError> {
        if owner == self.id {
            return Ok(Emails { mailbox: self, group: self.group, owner, shared: None, provisional: false });
        }
        if let Some(archive) = self.archive_in(owner).await? {
            let shared = Some(BTreeMap::from([(INBOX_NUMBER, place::archive_key(ListId(owner.0)))]));
            return Ok(Emails { mailbox: self, group: archive.group, owner, shared, provisional: false });
        }
        self.refresh_directory().await?;
        let (record, grants) = self.grants_in(owner)?;
        let home = place::Place::of_user(Arc::clone(&record), Rights::NONE);
        let mut shared = BTreeMap::new();
        for folder in self.all_folders(&home).await? {
            if place::require(grants.on(folder.id, &folder.name), Rights::READ).is_ok() {
                let id = folder.id;
                shared.insert(id, home.shown(folder).id);
            }
        }
        Ok(Emails { mailbox: self, group: home.group, owner, shared: Some(shared), provisional: false })
    }
}

impl Emails<'_> {
    /// Whether answers may cover only the newest messages while the index is being built. The states of such answers
    /// begin with [`PROVISIONAL_PREFIX`].
    #[must_use]
    pub fn provisional(self, provisional: bool) -> Self {
        Self { provisional, ..self }
    }

    /// The state of emails and threads, which is the same on all nodes. It does not wait for the index.
    pub async fn state(&self) -> Result<String, MailboxError> {
        Ok(self.read(Request::State).await?.0)
    }

    /// The state, and the emails in the order asked.
    pub async fn locate(
        &self,
        ids: &[impl AsRef<str>],
    ) -> Result<(String, Vec<Option<Email>>), MailboxError> {
        let parsed = parse_all(Kind::Email, ids);
        let (state, Answer::Locate(found)) = self.read(Request::Locate(valid(&parsed))).await? else {
            return unexpected("Locate");
        };
        let (mut found, mut emails) = (found.into_iter(), Vec::new());
        for id in parsed {
            let email = id.and_then(|id| Some((id, found.next()??)));
            emails.push(email.map(|(id, email)| Email {
                id: Kind::Email.format(id),
                thread_id: Kind::Thread.format(email.thread),
                received: email.received,
                size: email.size,
                has_attachment: email.has_attachment,
                places: email.places.into_iter().filter_map(|place| self.place(place)).collect(),
            }));
        }
        Ok((state, emails))
    }

    /// The state, and for each thread in the order asked the ids of its emails, oldest first.
    pub async fn threads(
        &self,
        ids: &[impl AsRef<str>],
    ) -> Result<(String, Vec<Option<Vec<String>>>), MailboxError> {
        let parsed = parse_all(Kind::Thread, ids);
        let (state, Answer::Threads(found)) = self.read(Request::Threads(valid(&parsed))).await? else {
            return unexpected("Threads");
        };
        let (mut found, mut threads) = (found.into_iter(), Vec::new());
        for id in parsed {
            let emails = id.and_then(|_| found.next()).filter(|emails| !emails.is_empty());
            threads.push(emails.map(|emails| emails.into_iter().map(|id| Kind::Email.format(id)).collect()));
        }
        Ok((state, threads))
    }

    /// The counts of all folders that the user may read. Empty folders are left out.
    pub async fn counts(&self) -> Result<HashMap<FolderKey, Counts>, MailboxError> {
        let (_, Answer::Counts(counts)) = self.read(Request::Counts).await? else {
            return unexpected("Counts");
        };
        Ok(counts
            .into_iter()
            .filter_map(|(folder, counts)| Some((self.folder_key(folder)?, counts)))
            .collect())
    }

    /// The ids of the newest emails.
    pub async fn all(&self, limit: usize) -> Result<Vec<String>, MailboxError> {
        self.newest(limit, false).await
    }

    /// The ids of the newest emails; with `collapse_threads`, only of the newest one of each thread.
    pub async fn newest(&self, limit: usize, collapse_threads: bool) -> Result<Vec<String>, MailboxError> {
        let search =
            Search { filter: Filter::And(Vec::new()), sort: Vec::new(), collapse_threads, texts: Vec::new() };
        let window = Window { limit: u32::try_from(limit).unwrap_or(u32::MAX), ..Window::default() };
        let (_, Answer::Query(page)) = self.read(Request::Query(search, window)).await? else {
            return unexpected("Query");
        };
        Ok(page.ids.into_iter().map(|id| Kind::Email.format(id)).collect())
    }

    /// At most `max` changes since a state, and the state that they lead to. RFC 8620 5.2.
    pub async fn changes(&self, kind: Kind, since: &str, max: u32) -> Result<(String, Changes), EmailsError> {
        match self.ask(Request::Changes { kind, since: since.to_owned(), max }).await? {
            (state, Answer::Changes(changes)) => Ok((state, changes)),
            _ => unexpected("Changes").map_err(EmailsError::from),
        }
    }

    /// The id by which a [`Filter`] names a folder; `None` if the user may not read it.
    pub fn folder_id(&self, key: FolderKey) -> Option<FolderId> {
        match &self.shared {
            None => Some(FolderId(key.0)),
            Some(shared) => shared.iter().find(|(_, known)| **known == key).map(|(id, _)| *id),
        }
    }

    fn folder_key(&self, folder: FolderId) -> Option<FolderKey> {
        self.shared.as_ref().map_or(Some(FolderKey(folder.0)), |shared| shared.get(&folder).copied())
    }

    fn place(&self, (folder, uid, flags): (FolderId, Uid, Flags)) -> Option<Place> {
        Some(Place { folder: self.folder_key(folder)?, uid, flags })
    }

    /// For requests that fail only if the account cannot be read.
    async fn read(&self, request: Request) -> Result<(String, Answer), MailboxError> {
        self.ask(request).await.map_err(|error| match error {
            EmailsError::Mailbox(error) => error,
            _ => MailboxError::Unavailable,
        })
    }

    /// Starts to track the account at its first use, and repeats the request while the index is being built.
    async fn ask(&self, request: Request) -> Result<(String, Answer), EmailsError> {
        let Self { mailbox, group, owner, .. } = *self;
        if mailbox.groups.consensus.level() < MAILBOX_DATA_LEVEL {
            return Err(MailboxError::Unavailable.into());
        }
        let folders = self.shared.as_ref().map(|shared| shared.keys().copied().collect());
        let query = EmailQuery { mailbox: owner, viewer: mailbox.id, folders, request };
        let mut provisional = self.provisional;
        let deadline = Instant::now() + INDEX_TIMEOUT;
        while Instant::now() < deadline {
            mailbox.record()?;
            let query = if provisional { query.encode_provisional() } else { query.encode() };
            let reply = mailbox.groups.query_mailbox((group, owner), query, READ_TIMEOUT).await;
            let (_, reply) = reply.map_err(|error| {
                tracing::warn!(group = group.0, %error, "an email query could not be completed");
                MailboxError::Unavailable
            })?;
            match EmailQuery::decode_reply(&reply) {
                Ok(answer) => return Ok(answer),
                // Each attempt has built a part of the index, or has waited for its turn.
                Err(Failure::Busy) => {}
                Err(Failure::Untracked) => {
                    let op = Op::TrackEmails { mailbox: owner, secret: rand::random() };
                    mailbox.propose_in(group, op, Bytes::new()).await?;
                }
                Err(Failure::CannotCalculateChanges) => return Err(EmailsError::CannotCalculateChanges),
                Err(Failure::TooManyChanges) => return Err(EmailsError::TooManyChanges),
                Err(Failure::AnchorNotFound) => return Err(EmailsError::AnchorNotFound),
                // The node may be of an older release.
                Err(Failure::Unreadable(_)) if provisional => provisional = false,
                Err(Failure::Unreadable(reason)) => {
                    tracing::warn!(group = group.0, reason, "an email query could not be answered");
                    break;
                }
            }
        }
        Err(MailboxError::Unavailable.into())
    }
}

fn parse_all(kind: Kind, ids: &[impl AsRef<str>]) -> Vec<Option<ObjectId>> {
    ids.iter().map(|id| kind.parse(id.as_ref())).collect()
}

fn valid(ids: &[Option<ObjectId>]) -> Vec<ObjectId> {
    ids.iter().flatten().copied().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_email_is_seen_when_all_its_messages_are_and_has_the_other_keywords_of_any() {
        let place = |flags: &[&str]| Place {
            folder: FolderKey(1),
            uid: Uid(1),
            flags: flags.iter().map(|flag| Flag((*flag).to_owned())).collect(),
        };
        let mut email = Email {
            id: String::new(),
            thread_id: String::new(),
            received: Timestamp(0),
            size: 0,
            has_attachment: false,
            places: vec![place(&["\\Seen", "Work"]), place(&["\\Flagged"])],
        };
        assert_eq!(Vec::from_iter(email.keywords()), ["$flagged", "work"]);
        email.places.pop();
        assert_eq!(Vec::from_iter(email.keywords()), ["$seen", "work"]);
    }
}
