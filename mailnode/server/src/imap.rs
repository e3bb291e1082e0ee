//! The IMAP adapter: converts between the types of `quorumail-imap` and the mailbox API of `quorumail-access`.

mod acl;
mod append;
mod digest_rows;
mod digests;
mod flag_ranges;
mod folder_state;
mod metadata;
mod notify;
mod quota;
mod search;

use std::{net::IpAddr, ops::Range, sync::Arc, time::Duration};

use bytes::Bytes;
use quorumail_access::{
    auth::{self, Authenticator, Purpose},
    mailbox::{self, FolderKey, MailboxError, Mailboxes},
};
use quorumail_imap::{
    Backend, Body, Changes, CommandFuture, DIGEST_VERSION, Digest, Failure, FlagChange, Flags, Folder, Found,
    LoginFailure, Mailbox, Message, Millis, Octets, Selection, Since, SpecialUse, Stored, UidSet,
};
use quorumail_listener::pipelining::ReadScope;
use quorumail_memory::Budget;
use quorumail_opaque::async_impl;
use quorumail_store::{Flag, FoundMessage, MessageMeta, ModSeq, StoreFlags, Timestamp, Uid};
use tokio_util::sync::CancellationToken;

/// What is computed from a message once and kept with it, by whichever node has it.
pub struct ImapDigests;

impl quorumail_store::Digests for ImapDigests {
    fn version(&self) -> u8 {
        DIGEST_VERSION
    }

    /// Version 3 only reads more charsets, addresses and file names.
    fn oldest_version(&self) -> u8 {
        2
    }

    fn thread_id(&self) -> Option<u8> {
        Some(Digest::ThreadId.number())
    }

    fn header(&self) -> Option<u8> {
        Some(Digest::Header.number())
    }

    fn needs_only_header(&self, kind: u8) -> bool {
        matches!(Digest::of_number(kind), Some(Digest::Envelope | Digest::SortKeys | Digest::ThreadKeys))
    }

    fn listing_kinds(&self) -> Vec<u8> {
        // The first reads the whole message, which then serves the others.
        let kinds =
            [Digest::BodyStructure, Digest::Envelope, Digest::Preview, Digest::SortKeys, Digest::ThreadKeys];
        kinds.map(Digest::number).to_vec()
    }

    fn all_kinds(&self) -> Vec<u8> {
        let imap = (0..=u8::MAX).filter(|kind| Digest::of_number(*kind).is_some());
        std::iter::once(quorumail_jmap::parts::STRUCTURE_DIGEST).chain(imap).collect()
    }

    fn prefix(&self, kind: u8) -> Option<u32> {
        Digest::of_number(kind)?.prefix()
    }

    fn digest(&self, kind: u8, octets: &[u8], whole: bool) -> Option<Vec<u8>> {
        if kind == quorumail_jmap::parts::STRUCTURE_DIGEST {
            return whole.then(|| quorumail_jmap::parts::structure_digest(octets));
        }
        Digest::of_number(kind)?.compute(octets, whole)
    }

    fn family(&self, kind: u8) -> u8 {
        Digest::of_number(kind).map_or(0, Digest::family)
    }

    fn companion(&self, kind: u8, len: u32) -> Option<u8> {
        Digest::of_number(kind)?.companion(len).map(Digest::number)
    }
}

/// Serves IMAP sessions.
pub struct ImapAdapter {
    /// Checks passwords.
    pub auth: Arc<Authenticator>,
    /// Opens mailboxes.
    pub mailboxes: Mailboxes,
}

#[async_impl]
impl Backend for ImapAdapter {
    async fn login(
        &self,
        user: &str,
        password: &str,
        remote: IpAddr,
    ) -> Result<Arc<dyn Mailbox>, LoginFailure> {
        let (account, revoked) =
            self.auth.open_session(user, password, remote, Purpose::Read).await.map_err(login_failure)?;
        let mailbox = self.mailboxes.open(&account).await.map_err(|_| LoginFailure::Unavailable)?;
        Ok(Arc::new(OpenMailbox(mailbox, revoked)))
    }

    fn token_discovery_url(&self) -> Option<&str> {
        Some(self.auth.provider()?.discovery_url())
    }

    async fn token_login(
        &self,
        user: Option<&str>,
        token: &str,
        remote: IpAddr,
    ) -> Result<Arc<dyn Mailbox>, LoginFailure> {
        let login =
            self.auth.token_login(auth::Service::Imap, user, token, remote).await.map_err(login_failure)?;
        let mailbox =
            self.mailboxes.open(&login.credential.record).await.map_err(|_| LoginFailure::Unavailable)?;
        Ok(Arc::new(OpenMailbox(mailbox, login.revoked)))
    }

    fn memory(&self) -> Arc<Budget> {
        Arc::clone(self.mailboxes.groups.memory())
    }
}

struct OpenBody(mailbox::Body);

#[async_impl]
impl Body for OpenBody {
    async fn read(&self, range: Range<u32>) -> Result<Option<Bytes>, Failure> {
        self.0.read(range).await.map_err(failure)
    }
}

/// With the token that revokes its session.
struct OpenMailbox(mailbox::Mailbox, CancellationToken);

impl OpenMailbox {
    async fn stored_messages(
        &self,
        folder: u64,
        uids: &[u32],
        octets: Octets,
        digests: &[Digest],
    ) -> Result<Vec<Option<Found>>, Failure> {
        let octets = match octets {
            Octets::Nothing => quorumail_store::Octets::Nothing,
            Octets::Prefix(most) => quorumail_store::Octets::Prefix(most),
            Octets::Whole => quorumail_store::Octets::Whole,
        };
        let digests = digests.iter().map(|digest| digest.number()).collect();
        let found = self.0.messages(FolderKey(folder), &uids_in(uids), octets, digests).await;
        Ok(found.map_err(failure)?.into_iter().map(|found| found.map(found_out)).collect())
    }
}

#[async_impl]
impl Mailbox for OpenMailbox {
    async fn folders(&self) -> Result<Vec<Folder>, Failure> {
        Ok(self.0.folders().await.map_err(failure)?.into_iter().map(folder_out).collect())
    }

    async fn folder(&self, name: &str) -> Result<Folder, Failure> {
        self.0.folder(name).await.map(folder_out).map_err(failure)
    }

    async fn select(&self, name: &str) -> Result<Selection, Failure> {
        self.0.select(name).await.map(selection_out).map_err(failure)
    }

    fn folder_state(&self) -> Option<&dyn quorumail_imap::FolderState> {
        Some(self)
    }

    async fn changes(&self, folder: u64, since: Since) -> Result<Changes, Failure> {
        let since = mailbox::Since {
            mod_seq: ModSeq(since.mod_seq),
            after: (ModSeq(since.after.0), Uid(since.after.1)),
            uid_next: Uid(since.uid_next),
        };
        let changes = self.0.changes(FolderKey(folder), since).await.map_err(failure)?;
        Ok(Changes {
            uids: pairs_out(changes.uids),
            folder: folder_out(changes.folder),
            vanished: changes.vanished.map(uids_out),
            changed: changes.changed.into_iter().map(message_out).collect(),
            more: changes.more.map(|(mod_seq, uid)| (mod_seq.0, uid.0)),
        })
    }

    async fn messages(
        &self,
        folder: u64,
        uids: &[u32],
        octets: Octets,
        digests: &[Digest],
    ) -> Result<Vec<Option<Found>>, Failure> {
        match self.0.has_data_level() {
            true => self.stored_messages(folder, uids, octets, digests).await,
            false => self.messages_while_upgrading(folder, uids, octets, digests).await,
        }
    }

    async fn save_dates(&self, folder: u64, uids: &[u32]) -> Result<Vec<Option<Millis>>, Failure> {
        let dates = self.0.save_dates(FolderKey(folder), &uids_in(uids)).await.map_err(failure)?;
        Ok(dates.into_iter().map(|date| date.map(|date| date.0)).collect())
    }

    fn scope<'a>(&self, command: CommandFuture<'a>) -> CommandFuture<'a> {
        Box::pin(quorumail_access::read_scope::run(command))
    }

    fn read_scope(&self) -> Option<Arc<dyn ReadScope>> {
        Some(crate::read_scope::begin())
    }

    fn caches_layout(&self) -> bool {
        self.0.has_data_level()
    }

    fn flag_ranges(&self) -> Option<&dyn quorumail_imap::FlagRanges> {
        if self.0.has_data_level() { Some(self) } else { None }
    }

    fn digest_rows(&self) -> Option<&dyn quorumail_imap::DigestRows> {
        if self.0.has_data_level() { Some(self) } else { None }
    }

    fn object_id(&self, folder: &Folder) -> Result<String, Failure> {
        self.0.object_id(&folder.name, quorumail_store::UidValidity(folder.uid_validity)).map_err(failure)
    }

    async fn body(&self, folder: u64, uid: u32) -> Result<Option<Arc<dyn Body>>, Failure> {
        let body = self.0.body(FolderKey(folder), Uid(uid)).await.map_err(failure)?;
        Ok(body.map(|body| Arc::new(OpenBody(body)) as Arc<dyn Body>))
    }

    async fn append(
        &self,
        folder: &str,
        flags: Flags,
        date: Option<Millis>,
        body: Bytes,
    ) -> Result<(u32, u32), Failure> {
        let appended = self.0.append(folder, flags_in(flags), date.map(Timestamp), body).await;
        appended.map(|(uid_validity, uid)| (uid_validity.0, uid.0)).map_err(failure)
    }

    fn appending(&self) -> Option<&dyn quorumail_imap::Appending> {
        Some(self)
    }

    fn quotas(&self) -> Option<&dyn quorumail_imap::Quotas> {
        Some(self)
    }

    fn metadata(&self) -> Option<&dyn quorumail_imap::Metadata> {
        Some(self)
    }

    fn notifications(&self) -> Option<&dyn quorumail_imap::Notifications> {
        Some(self)
    }

    async fn create(&self, folder: &str, special_use: Option<SpecialUse>) -> Result<(), Failure> {
        self.0.create(folder, special_use.map(special_use_in)).await.map_err(failure)
    }

    async fn delete(&self, folder: &str) -> Result<(), Failure> {
        self.0.delete(folder).await.map_err(failure)
    }

    async fn rename(&self, from: &str, to: &str) -> Result<(), Failure> {
        self.0.rename(from, to).await.map_err(failure)
    }

    async fn subscribe(&self, folder: &str, subscribed: bool) -> Result<(), Failure> {
        self.0.subscribe(folder, subscribed).await.map_err(failure)
    }

    async fn store(
        &self,
        folder: u64,
        uids: &[u32],
        change: FlagChange,
        flags: Flags,
        unchanged_since: Option<u64>,
    ) -> Result<Stored, Failure> {
        let mode = mode_in(change);
        let (uids, unchanged_since) = (uids_in(uids), unchanged_since.map(ModSeq));
        let stored = self.0.store(FolderKey(folder), &uids, mode, flags_in(flags), unchanged_since).await;
        let mailbox::Stored { mod_seq, messages, modified } = stored.map_err(failure)?;
        let messages = messages.into_iter().map(|(uid, mod_seq, flags)| (uid.0, mod_seq.0, flags_out(flags)));
        Ok(Stored {
            mod_seq: mod_seq.map(|mod_seq| mod_seq.0),
            messages: messages.collect(),
            modified: uids_out(modified),
        })
    }

    async fn copy(
        &self,
        folder: u64,
        uids: &[u32],
        to: &str,
        remove: bool,
    ) -> Result<(u32, Vec<(u32, u32)>), Failure> {
        let copied = self.0.copy(FolderKey(folder), &uids_in(uids), to, remove).await;
        copied.map(|(uid_validity, pairs)| (uid_validity.0, pairs_out(pairs))).map_err(failure)
    }

    async fn expunge(&self, folder: u64, uids: Option<&[u32]>) -> Result<Vec<u32>, Failure> {
        let uids = uids.map(uids_in);
        self.0.expunge(FolderKey(folder), uids.as_deref()).await.map(uids_out).map_err(failure)
    }

    async fn wait(&self, folder: u64, since: u64, at_most: Duration) {
        self.0.wait(FolderKey(folder), ModSeq(since), at_most).await;
    }

    async fn isolated(&self) {
        self.0.isolated().await;
    }

    fn text_search(&self) -> Option<&dyn quorumail_imap::TextSearch> {
        Some(self)
    }

    fn acl(&self) -> Option<&dyn quorumail_imap::Acl> {
        Some(self)
    }

    fn revocation(&self) -> Option<CancellationToken> {
        Some(self.1.clone())
    }
}

fn login_failure(failure: auth::Failure) -> LoginFailure {
    match failure {
        auth::Failure::Denied => LoginFailure::Denied,
        auth::Failure::Throttled => LoginFailure::Throttled,
        auth::Failure::Unavailable => LoginFailure::Unavailable,
    }
}

fn failure(error: MailboxError) -> Failure {
    match error {
        MailboxError::NonExistent => Failure::NonExistent,
        MailboxError::AlreadyExists => Failure::AlreadyExists,
        MailboxError::OverQuota => Failure::OverQuota,
        MailboxError::ReadOnly => Failure::ReadOnly,
        MailboxError::Cannot(reason) => Failure::Cannot(reason),
        MailboxError::Unavailable => Failure::Unavailable,
        MailboxError::Unreadable => Failure::Unreadable,
    }
}

fn selection_out(selection: mailbox::Selection) -> Selection {
    Selection {
        uids: UidSet::from_ranges(pairs_out(selection.uids)),
        keywords: selection.keywords.into_iter().collect(),
        folder: folder_out(selection.folder),
    }
}

fn found_out(found: FoundMessage) -> Found {
    Found { message: message_out(found.meta), octets: found.octets, digests: found.digests }
}

fn pairs_out(pairs: Vec<(Uid, Uid)>) -> Vec<(u32, u32)> {
    pairs.into_iter().map(|(a, b)| (a.0, b.0)).collect()
}

fn uids_out(uids: Vec<Uid>) -> Vec<u32> {
    uids.into_iter().map(|uid| uid.0).collect()
}

fn folder_out(folder: mailbox::Folder) -> Folder {
    Folder {
        id: folder.id.0,
        name: folder.name,
        special_use: folder.special_use.map(special_use_out),
        subscribed: folder.subscribed,
        read_only: folder.read_only,
        uid_validity: folder.uid_validity.0,
        uid_next: folder.uid_next.0,
        highest_mod_seq: folder.highest_mod_seq.0,
        messages: folder.messages,
        unseen: folder.unseen,
        bytes: folder.bytes,
    }
}

fn message_out(message: MessageMeta) -> Message {
    Message {
        uid: message.uid.0,
        mod_seq: message.mod_seq.0,
        flags: flags_out(message.flags),
        internal_date: message.internal_date.0,
        size: message.size,
    }
}

fn flags_out(flags: quorumail_store::Flags) -> Flags {
    flags.into_iter().map(|flag| flag.0).collect()
}

fn mode_in(change: FlagChange) -> StoreFlags {
    match change {
        FlagChange::Replace => StoreFlags::Replace,
        FlagChange::Add => StoreFlags::Add,
        FlagChange::Remove => StoreFlags::Remove,
    }
}

fn flags_in(flags: Flags) -> quorumail_store::Flags {
    flags.into_iter().map(Flag).collect()
}

fn uids_in(uids: &[u32]) -> Vec<Uid> {
    uids.iter().copied().map(Uid).collect()
}

fn special_use_out(special_use: quorumail_store::SpecialUse) -> SpecialUse {
    match special_use {
        quorumail_store::SpecialUse::Archive => SpecialUse::Archive,
        quorumail_store::SpecialUse::Drafts => SpecialUse::Drafts,
        quorumail_store::SpecialUse::Junk => SpecialUse::Junk,
        quorumail_store::SpecialUse::Sent => SpecialUse::Sent,
        quorumail_store::SpecialUse::Trash => SpecialUse::Trash,
    }
}

fn special_use_in(special_use: SpecialUse) -> quorumail_store::SpecialUse {
    match special_use {
        SpecialUse::Archive => quorumail_store::SpecialUse::Archive,
        SpecialUse::Drafts => quorumail_store::SpecialUse::Drafts,
        SpecialUse::Junk => quorumail_store::SpecialUse::Junk,
        SpecialUse::Sent => quorumail_store::SpecialUse::Sent,
        SpecialUse::Trash => quorumail_store::SpecialUse::Trash,
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn sessions_announce_the_namespace_that_shared_folders_are_in() {
        assert_eq!(quorumail_imap::SHARED_NAMESPACE, quorumail_access::mailbox::SHARED_NAMESPACE);
    }
}
