//! Operations: the changes that a [`Command`](crate::Command) can ask for.

use quorumail_message::{Address, Domain};
use serde::{Deserialize, Serialize};

#[cfg(doc)]
use crate::{Applied, Refusal};
use crate::{
    DkimKey, DomainRecord, Flags, FolderId, Forwarding, Founding, ListId, ListPost, ListRecord, MailboxId,
    MailboxRecord, ModSeq, QueueEntry, QueueId, QueueRecipient, Quota, SpecialUse, StoreFlags, StsMode,
    SubscriberChange, Timestamp, Uid, UidValidity, UploadId,
};

/// What to do. Directory operations go to group 0, all others to the partition they name or live in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Op {
    // ---- directory ----
    /// Makes or changes a domain. Refused with [`Refusal::Conflict`] when a name belongs to another domain.
    PutDomain(DomainRecord),
    /// Removes a domain; refused while mailboxes use it.
    DeleteDomain(Domain),
    /// Makes or changes a mailbox. `id` and `partition` of the record are ignored: a new mailbox gets the next id and
    /// the partition (1..=`partitions`) with the fewest mailboxes; an address deleted less than its grace period ago
    /// gets its old id, partition and so its mail back. From [`PLACEMENT_LEVEL`](crate::PLACEMENT_LEVEL) on, a new
    /// mailbox gets the record's `partition` if that is among 1..=`partitions`.
    PutMailbox {
        /// What it should be.
        record: MailboxRecord,
        /// Number of partitions of the cluster.
        partitions: u32,
    },
    /// Removes a mailbox from the directory. Its mail is kept until `purge_at` (see [`Op::PurgeMailbox`]).
    DeleteMailbox {
        /// Its address.
        address: Address,
        /// When its mail may be purged.
        purge_at: Timestamp,
    },
    /// Forgets a deleted mailbox whose mail has been purged.
    ForgetMailbox(MailboxId),

    // ---- mailboxes of a partition ----
    /// Makes the mailbox's INBOX and special-use folders (Archive, Drafts, Junk, Sent, Trash) where they are missing.
    OpenMailbox(MailboxId),
    /// Removes everything the mailbox holds.
    PurgeMailbox(MailboxId),
    /// Adds the body to a folder (INBOX for mail that arrives; APPEND otherwise). Makes the mailbox when it is new.
    Append {
        /// Target mailbox.
        mailbox: MailboxId,
        /// Full folder name.
        folder: String,
        /// Initial flags.
        flags: Flags,
        /// RFC 9051 2.3.3.
        internal_date: Timestamp,
        /// Refused with [`Refusal::OverQuota`] when the mailbox would exceed it.
        quota: Quota,
    },
    /// Makes a folder and the missing levels above it.
    CreateFolder {
        /// Target mailbox.
        mailbox: MailboxId,
        /// Full folder name.
        folder: String,
        /// RFC 6154.
        special_use: Option<SpecialUse>,
    },
    /// Deletes a folder with all its messages. INBOX is refused.
    DeleteFolder {
        /// Target mailbox.
        mailbox: MailboxId,
        /// Full folder name.
        folder: String,
    },
    /// Renames a folder and all below it; renaming INBOX moves its messages (RFC 9051 6.3.6).
    RenameFolder {
        /// Target mailbox.
        mailbox: MailboxId,
        /// Full folder name.
        from: String,
        /// Full folder name.
        to: String,
    },
    /// Sets whether LSUB shows a folder. A name that does not exist may be unsubscribed.
    Subscribe {
        /// Target mailbox.
        mailbox: MailboxId,
        /// Full folder name.
        folder: String,
        /// Whether it is shown.
        subscribed: bool,
    },
    /// RFC 9051 6.4.6.
    StoreFlags {
        /// Target mailbox.
        mailbox: MailboxId,
        /// Which folder.
        folder: FolderId,
        /// Messages; unknown UIDs are skipped.
        uids: Vec<Uid>,
        /// How.
        mode: StoreFlags,
        /// Flags to set, add or remove.
        flags: Flags,
        /// RFC 7162 3.1.3: messages changed after this are left alone and reported.
        unchanged_since: Option<ModSeq>,
    },
    /// RFC 9051 6.4.7 and RFC 6851 (all or nothing).
    Copy {
        /// Target mailbox.
        mailbox: MailboxId,
        /// From.
        folder: FolderId,
        /// Messages; unknown UIDs are skipped.
        uids: Vec<Uid>,
        /// Full name of the target folder.
        to: String,
        /// Whether the originals are expunged in the same step.
        remove: bool,
        /// Refused with [`Refusal::OverQuota`] when a copy would exceed it; not looked at for a move.
        quota: Quota,
    },
    /// Expunges the messages with `\Deleted`, the first 1,000 of them; with `uids`, only those among them (RFC 4315 2.1).
    Expunge {
        /// Target mailbox.
        mailbox: MailboxId,
        /// Which folder.
        folder: FolderId,
        /// Limits it to these.
        uids: Option<Vec<Uid>>,
    },

    // ---- queue of a partition ----
    /// Adds the entry with the body.
    Enqueue(QueueEntry),
    /// Takes `done` off the entry and replaces `changed` recipients (compared by address). When no recipient is left
    /// the entry goes, and with it the body.
    UpdateQueue {
        /// Which entry.
        id: QueueId,
        /// Recipients that need no more work.
        done: Vec<Address>,
        /// New state of others.
        changed: Vec<QueueRecipient>,
    },

    // ---- bodies that are too large for one command ----
    /// The next part of such a body. Kept until a command takes the upload.
    Chunk {
        /// Of which upload.
        upload: UploadId,
        /// Its place in the body, from 0.
        number: u32,
    },
    /// An [`Op::Append`], [`Op::Enqueue`], [`Op::RestoreMessage`], [`Op::PostToList`] or [`Op::BringBack`] whose body came in chunks to the
    /// same group before. Refused with [`Refusal::Incomplete`] when one is missing.
    WithUpload {
        /// Which upload.
        upload: UploadId,
        /// Number of its chunks.
        chunks: u32,
        /// What to do with the body.
        op: Box<Op>,
    },
    /// Drops chunks that came before this instant and were not taken, as many as one command may.
    DropChunks(Timestamp),

    // ---- mail that comes back, or from elsewhere ----
    /// Makes a folder, and the levels above it, where it is missing. With a source, one that was never used is made ready
    /// for the source's messages; one that is ready for them, or is the source itself, is left as it is; any other
    /// is refused with [`Refusal::Conflict`].
    RestoreFolder {
        /// Target mailbox.
        mailbox: MailboxId,
        /// Full folder name.
        folder: String,
        /// What it is for, unless another folder of the mailbox is. Of a folder that is made.
        special_use: Option<SpecialUse>,
        /// Whether LSUB shows it. Of a folder that is made.
        subscribed: bool,
        /// The folder that it is restored from; none when its messages get new UIDs.
        source: Option<FolderSource>,
    },
    /// Adds the body to a folder as a message that was elsewhere before; once, however often it is repeated and however
    /// long after, in any order with others.
    RestoreMessage {
        /// Target mailbox.
        mailbox: MailboxId,
        /// Full name of a folder that is there.
        folder: String,
        /// Which UID it gets, and what it is known again by.
        place: RestorePlace,
        /// Its flags.
        flags: Flags,
        /// RFC 9051 2.3.3.
        internal_date: Timestamp,
        /// Refused with [`Refusal::OverQuota`] when the mailbox would exceed it.
        quota: Quota,
    },

    // ---- mail that was deleted ----
    /// Brings deleted messages that are still kept back into their folders, which are made where they are missing. They get
    /// new UIDs. Numbers that are not kept, or not any more, are passed over: so it may be repeated.
    Undelete {
        /// Target mailbox.
        mailbox: MailboxId,
        /// Which, by [`DeletedMessage::number`](crate::DeletedMessage::number); at most
        /// [`MAX_UNDELETED`](crate::MAX_UNDELETED).
        numbers: Vec<u64>,
        /// The folder below which their folders are made; empty: none.
        below: String,
        /// Refused with [`Refusal::OverQuota`] when the mailbox would exceed it.
        quota: Quota,
    },
    /// Drops what was deleted before this instant for good. [`Applied::More`] when not all is gone yet.
    DropDeleted {
        /// Target mailbox.
        mailbox: MailboxId,
        /// Deleted messages from this instant on are kept.
        before: Timestamp,
    },

    // ---- directory, with keys ----
    /// As [`Op::PutDomain`], and the domain's mail is signed with these keys from now on; the older kind leaves the keys and
    /// the MTA-STS mode as they are.
    PutSigningDomain {
        /// What it should be.
        record: DomainRecord,
        /// At most [`MAX_DKIM_KEYS`](crate::MAX_DKIM_KEYS); none: its mail is not signed.
        keys: Vec<DkimKey>,
        /// Whether it has an MTA-STS policy, and which.
        sts: Option<StsMode>,
    },

    // ---- mailing lists: directory ----
    /// Makes or changes a mailing list. `id`, `partition` and `secret` of the record count for a new list only, as in
    /// [`Op::PutMailbox`] (the secret is taken as it is); one that is there, or was [retired](Op::RetireList) and is still kept, has
    /// its own. [`Applied::Mailbox`] with the number of the list.
    PutList {
        /// What it should be.
        record: ListRecord,
        /// Number of partitions of the cluster.
        partitions: u32,
    },
    /// Removes a mailing list from the directory for good. What its home holds goes with [`Op::ForgetList`].
    DeleteList(Address),

    // ---- mailing lists: the partition that a list has its home in ----
    /// Keeps a post with the body, to be expanded or held. Refused with [`Refusal::Conflict`] when too many wait.
    PostToList(ListPost),
    /// The next step of an expansion. Does nothing when the post is not at `after`.
    ExpandPost {
        /// Which list.
        list: ListId,
        /// Which post.
        post: QueueId,
        /// Where its cursor is.
        after: Option<String>,
        /// One for each member served, all with the post's body; at most [`MAX_EXPANDED`](crate::MAX_EXPANDED).
        entries: Vec<QueueEntry>,
        /// Where its cursor goes; none: all members are served, and the post goes.
        next: Option<String>,
    },
    /// What a moderator said of a held post: it goes to the members, or away.
    DecidePost {
        /// Which list.
        list: ListId,
        /// Which post.
        post: QueueId,
        /// Whether it goes to the members.
        approve: bool,
    },
    /// Changes what is remembered of an address.
    ChangeSubscriber {
        /// Which list.
        list: ListId,
        /// Address of the subscriber.
        address: Address,
        /// What happened.
        change: SubscriberChange,
    },
    /// Removes what is here of a list that is no more. [`Applied::More`] when not all is gone yet.
    ForgetList(ListId),

    // ---- archives of mailing lists ----
    /// To the directory: as [`Op::PutList`], and whether the list has an archive; the older kind leaves that as it is. What an
    /// archive holds stays when the list has it no more.
    PutArchivedList {
        /// What it should be.
        record: ListRecord,
        /// Number of partitions of the cluster.
        partitions: u32,
        /// Whether what goes to the members is kept.
        archive: bool,
    },
    /// To the list's home: makes the mailbox of its archive where it is missing.
    OpenArchive(ListId),
    /// To the list's home: puts a post that nobody got yet into the archive and moves its cursor to before the first member.
    /// Does nothing when the post is elsewhere.
    ArchivePost {
        /// Which list.
        list: ListId,
        /// Which post.
        post: QueueId,
    },

    // ---- directory, before anything else ----
    /// Gives the cluster what tells it from others of its name, unless it has that. One that holds something already was
    /// founded before there was this command, and gets [`Founding`] 0.
    Found(Founding),

    // ---- directory, with forwarding ----
    /// As [`Op::PutMailbox`], and its mail is sent on from now on; the older kind ends that.
    PutForwardingMailbox {
        /// What it should be.
        record: MailboxRecord,
        /// Number of partitions of the cluster.
        partitions: u32,
        /// Where its mail goes.
        forwarding: Forwarding,
    },

    // ---- mail from elsewhere, many messages at a time ----
    /// As [`Op::RestoreMessage`] with [`RestorePlace::Next`] for each of these, in their order. Refused as a whole with
    /// [`Refusal::Incomplete`] when one has no body; what is refused of a single one is told in [`Applied::RestoredMessages`].
    RestoreMessages {
        /// Target mailbox.
        mailbox: MailboxId,
        /// Full name of a folder that is there.
        folder: String,
        /// At most [`MAX_RESTORED`](crate::MAX_RESTORED).
        messages: Vec<UploadedMessage>,
        /// One that would exceed it is refused with [`Refusal::OverQuota`].
        quota: Quota,
    },

    // ---- a cluster that was lost ----
    /// As [`Op::RestoreFolder`], and a folder that holds other mail is made ready as well where the identity of the source is kept
    /// and nothing was restored or imported into it: what it holds gets UIDs behind those of the source. [`Applied::More`] when not
    /// all of it has yet.
    ReclaimFolder {
        /// Target mailbox.
        mailbox: MailboxId,
        /// Full folder name.
        folder: String,
        /// As in [`Op::RestoreFolder`].
        special_use: Option<SpecialUse>,
        /// As in [`Op::RestoreFolder`].
        subscribed: bool,
        /// The folder that it is restored from.
        source: FolderSource,
    },
    /// An [`Op::Enqueue`] or [`Op::PostToList`] out of a backup: it has an effect once, however often it is repeated and however long
    /// after. Refused with [`Refusal::AlreadyExists`] also when what it brought is gone since. A support desk
    /// submits its mail in the same way.
    BringBack(Box<Op>),
    /// To the directory: until this instant accounts may come that the cluster had before it was lost. None: all are there.
    ExpectAccounts(Option<Timestamp>),

    // ---- mailing lists that are kept for a time: directory ----
    /// Removes a mailing list from the directory. One that is put at its address before `purge_at` has its number, home and secret, and
    /// so all that its home holds.
    RetireList {
        /// Its address.
        address: Address,
        /// When what its home holds may be purged.
        purge_at: Timestamp,
    },
    /// Forgets a list that was retired, unless its time is not over. What its home holds goes with [`Op::ForgetList`].
    ForgetRetiredList {
        /// Its address; others may have had it before or after.
        address: Address,
        /// Which list.
        list: ListId,
    },

    // ---- the quarantine of a mailbox ----
    /// Changes the quarantine. A hold may be wrapped in [`Op::WithUpload`] and in [`Op::BringBack`].
    Quarantine {
        /// Target mailbox.
        mailbox: MailboxId,
        /// What to do.
        change: crate::QuarantineChange,
    },

    /// Queues the delay warning for a queue entry and notes that in the entry, in one step. The body is the warning. Refused
    /// with [`Refusal::AlreadyExists`] if the entry has had one, and with [`Refusal::NotFound`] if it is gone. From level 3.
    WarnOfDelay {
        /// The delayed entry.
        id: QueueId,
        /// The entry of the warning.
        warning: QueueEntry,
    },

    // ---- greylisting and sending limits, from format level 3 on ----
    /// Records a [`GreylistEntry`](crate::GreylistEntry). An attempt that is already waiting keeps its entry; a new one
    /// is refused with [`Refusal::Conflict`] if there is no room. A client that has passed is always recorded.
    Greylist {
        /// A hash of the attempt or the client.
        key: u128,
        /// Whether it has passed.
        passed: bool,
        /// When the entry expires.
        expires: Timestamp,
    },
    /// Adds to the recipients that an account submitted in the last hour. Refused with [`Refusal::OverQuota`] if they
    /// would exceed the limit.
    CountRecipients {
        /// The account.
        mailbox: MailboxId,
        /// Recipients of the new message.
        recipients: u32,
        /// Recipients per hour.
        limit: u32,
    },

    // ---- reports about domains, from level 3 ----
    /// Stores a report. Refused with [`Refusal::AlreadyExists`] if it is there, with [`Refusal::OverQuota`] beyond the
    /// limits of its day, and with [`Refusal::Invalid`] if it has expired.
    AddReport(crate::StoredReport),
    /// Drops expired reports. [`Applied::More`] if some may be left.
    DropReports,

    // ---- records of support desks, from level 3 ----
    /// Writes records. Refused with [`Refusal::Conflict`], whose text is the key, if a condition does not hold.
    CommitRecords(crate::RecordCommit),

    // ---- passwords and logins, in the directory, from level 3 ----
    /// Sets a password in place of the one that the mailbox was put with.
    SetPassword {
        /// Target mailbox.
        mailbox: MailboxId,
        /// The new password.
        password: crate::PasswordOverride,
        /// What it may replace.
        change: crate::PasswordChange,
    },
    /// Merges these histories into the stored ones. Unknown mailboxes are skipped.
    RecordLogins(Vec<crate::LoginHistory>),

    // ---- Sieve, from level 3 ----
    /// A delivery that did not run a script of the user. If the mailbox has an active one, it is refused with
    /// [`has_active_script`](crate::mailbox_data::has_active_script), and that refusal is not remembered. Delivery
    /// therefore needs no quorum read for a mailbox without a script. May be wrapped in [`Op::WithUpload`].
    Unfiltered {
        /// Target mailbox.
        mailbox: MailboxId,
        /// The delivery.
        op: Box<Op>,
    },

    // ---- MULTIAPPEND and REPLACE, from level 3 ----
    /// Adds all messages to a folder, under consecutive UIDs, or none. [`Applied::Appended`] with the first UID.
    AppendMessages {
        /// Target mailbox.
        mailbox: MailboxId,
        /// Full folder name.
        folder: String,
        /// At most [`MAX_APPENDED`](crate::MAX_APPENDED).
        messages: Vec<StagedMessage>,
        /// A message that is expunged in the same step. Refused with [`Refusal::Conflict`] if it is gone.
        replaces: Option<MessageKey>,
        /// Refused with [`Refusal::OverQuota`] when the mailbox would grow beyond it.
        quota: Quota,
    },
    /// Drops uploads that no command will take.
    DropUploads(Vec<UploadId>),

    // ---- messages with several recipients, from level 3 ----
    /// An [`Op::Append`] or a quarantine hold, possibly [`Op::Unfiltered`], whose message is this command's body followed
    /// by bytes that the partition stores once. Refused with [`Refusal::Incomplete`] if the partition does not have
    /// them and `op` would have succeeded.
    WithSharedBody {
        /// The end of the message.
        shared: crate::SharedBody,
        /// What to do with the message.
        op: Box<Op>,
    },

    // ---- flags of many messages, from level 3 ----
    /// Like [`Op::StoreFlags`], for the first messages in UID ranges: up to 16,384, fewer if they have keywords or
    /// `\Deleted`. [`Applied::StoredRanges`].
    StoreFlagRanges {
        /// Target mailbox.
        mailbox: MailboxId,
        /// Which folder.
        folder: FolderId,
        /// Ascending and disjoint, at most [`MAX_UID_RANGES`](crate::MAX_UID_RANGES).
        ranges: Vec<crate::UidRange>,
        /// How.
        mode: StoreFlags,
        /// Flags to set, add or remove.
        flags: Flags,
        /// RFC 7162 3.1.3: messages changed after this are left alone and reported.
        unchanged_since: Option<ModSeq>,
    },

    // ---- sharing, in the directory, from level 3 ----
    /// Changes the ACL entries of a mailbox's folders. Refused with [`Refusal::Invalid`] beyond their limits.
    ChangeAcl {
        /// Target mailbox.
        mailbox: MailboxId,
        /// What to do.
        change: crate::AclChange,
    },

    // ---- account security, in the directory, from level 3 ----
    /// Changes a mailbox's second factor, app passwords or browser sessions.
    ChangeSecurity {
        /// Target mailbox.
        mailbox: MailboxId,
        /// The browser session that asks for it. Refused with [`Refusal::NotFound`] if that has ended.
        by: Option<crate::SecretHash>,
        /// What to do.
        change: crate::SecurityChange,
    },

    // ---- delayed sending, from level 3 ----
    /// Moves the first attempt of a queue entry to `until`, unless it is later. Refused with [`Refusal::Conflict`] if a
    /// recipient has been attempted or is due before `due`.
    PostponeQueued {
        /// Which entry.
        id: QueueId,
        /// The time for which it was queued.
        due: Timestamp,
        /// Its new time.
        until: Timestamp,
    },
    /// Removes a queue entry and writes records, or does neither. Refused as [`Op::PostponeQueued`] and
    /// [`Op::CommitRecords`] are.
    CancelQueued {
        /// Which entry.
        id: QueueId,
        /// The time for which it was queued.
        due: Timestamp,
        /// Records that note the cancellation. Without writes it is ignored, and its mailbox may be elsewhere.
        commit: crate::RecordCommit,
    },

    // ---- users' settings, in the directory, from level 3 ----
    /// Replaces a mailbox's [`MailSettings`](crate::MailSettings). Refused with [`Refusal::Conflict`] unless their
    /// version is that of the stored ones.
    SetMailSettings {
        /// Target mailbox.
        mailbox: MailboxId,
        /// The new settings.
        settings: crate::MailSettings,
        /// From a backup: the version is ignored, and nothing happens if the mailbox has ever had settings.
        restore: bool,
    },

    // ---- users' uploads, from level 3 ----
    /// Keeps the one [`Op::Chunk`] of an upload for reading: [`Op::DropChunks`] treats it as if it had come at `until`,
    /// and it no longer counts among the chunks that wait. Refused with [`Refusal::Incomplete`] if it is missing.
    KeepUpload {
        /// Which upload.
        upload: UploadId,
        /// The end of its use.
        until: Timestamp,
    },

    // ---- JMAP, from level 3 ----
    /// Starts the history from which JMAP's changes are calculated, and has the replicas index the mailbox's emails. Does
    /// nothing if the mailbox is tracked already.
    TrackEmails {
        /// Target mailbox.
        mailbox: MailboxId,
        /// Random; authenticates the mailbox's state strings.
        secret: u128,
    },

    // ---- moving a mailbox between partitions, from level 3 ----
    /// To the directory: changes the record of a mailbox's move.
    ChangeMove {
        /// Target mailbox.
        mailbox: MailboxId,
        /// What to do.
        change: crate::MoveChange,
    },
    /// To the source or the target of a move: takes a step.
    StepMove {
        /// Target mailbox.
        mailbox: MailboxId,
        /// Which move.
        id: crate::MoveId,
        /// What to do.
        step: crate::MoveStep,
    },
}

/// A message whose body came before, as the one [`Op::Chunk`] of an upload.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UploadedMessage {
    /// Which upload.
    pub upload: UploadId,
    /// As in [`RestorePlace::Next`].
    pub source: u128,
    /// Its flags.
    pub flags: Flags,
    /// RFC 9051 2.3.3.
    pub internal_date: Timestamp,
}

/// A message of an [`Op::AppendMessages`]. Its body came before, as the one [`Op::Chunk`] of an upload; for a large body,
/// that chunk is wrapped in [`Op::WithUpload`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StagedMessage {
    /// Which upload.
    pub upload: UploadId,
    /// Initial flags.
    pub flags: Flags,
    /// RFC 9051 2.3.3.
    pub internal_date: Timestamp,
}

/// Identifies a message within its mailbox.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct MessageKey {
    /// Its folder.
    pub folder: FolderId,
    /// Its UID there.
    pub uid: Uid,
}

/// The folder that another is restored from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct FolderSource {
    /// Its UIDVALIDITY.
    pub uid_validity: UidValidity,
    /// The UIDs below, up to 2^26, are kept for its messages; what arrives meanwhile gets this one and those after it. Above
    /// the UIDNEXT of the source, by as much as may have been given there after it was copied: where the identity is kept,
    /// those who saw these UIDs must not find other messages under them.
    pub uid_next: Uid,
    /// Later MODSEQs are higher than this, up to 2^62, where the identity is kept. Above that of the source in the same way.
    pub highest_mod_seq: ModSeq,
    /// Whether the folder gets the UIDVALIDITY of the source: clients then know its messages again.
    pub keep: bool,
}

/// Where a message that was elsewhere before is put.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestorePlace {
    /// Under the UID that it had, in a folder made ready by [`Op::RestoreFolder`].
    Uid {
        /// UIDVALIDITY of the folder that it comes from.
        source: UidValidity,
        /// The UID that it had there.
        uid: Uid,
    },
    /// Under the next UID, as mail that arrives.
    Next {
        /// Names it where it comes from; equal for what is the same. The folder remembers it for as long as it exists, also
        /// when the message is moved or expunged.
        source: u128,
    },
}

impl Op {
    /// Whether it is for the directory's group rather than a partition.
    pub fn is_directory(&self) -> bool {
        matches!(
            self,
            Self::PutDomain(_)
                | Self::PutSigningDomain { .. }
                | Self::DeleteDomain(_)
                | Self::PutMailbox { .. }
                | Self::DeleteMailbox { .. }
                | Self::ForgetMailbox(_)
                | Self::PutList { .. }
                | Self::PutArchivedList { .. }
                | Self::DeleteList(_)
                | Self::Found(_)
                | Self::PutForwardingMailbox { .. }
                | Self::ExpectAccounts(_)
                | Self::SetPassword { .. }
                | Self::RecordLogins(_)
                | Self::ChangeSecurity { .. }
                | Self::SetMailSettings { .. }
                | Self::ChangeAcl { .. }
                | Self::ChangeMove { .. }
                | Self::RetireList { .. }
                | Self::ForgetRetiredList { .. }
        )
    }

    /// The uploads that this operation consumes.
    pub fn uploads(&self) -> Vec<UploadId> {
        match self {
            Self::WithUpload { upload, .. } => vec![*upload],
            Self::WithSharedBody { shared, .. } => shared.upload.into_iter().collect(),
            Self::Unfiltered { op, .. } => op.uploads(),
            Self::RestoreMessages { messages, .. } => messages.iter().map(|message| message.upload).collect(),
            Self::AppendMessages { messages, .. } => messages.iter().map(|message| message.upload).collect(),
            Self::DropUploads(uploads) => uploads.clone(),
            _ => Vec::new(),
        }
    }
}
