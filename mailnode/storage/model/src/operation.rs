//! The operations of every format level, and the command that carries one. ADR 37.
//!
//! [`Op`] is released as an exhaustive enum and cannot grow, so later operations are variants of [`Operation`].

use bytes::Bytes;
use quorumail_message::{Address, Domain};

use crate::{
    ACCOUNTS_LEVEL, COMPRESSION_LEVEL, Command, CommandError, CommandId, FolderId, HISTORY_LEVEL,
    HistoryStep, MailboxId, MessageEdit, Op, Precondition, Quota, ReplyLink, Timestamp, Uid, UidValidity,
    UploadId, command, compression, recall::RecallStep, tagged,
};

/// What a [`Proposal`] does. The target, the format level and the body of each variant are in `operation_table.rs`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Operation {
    /// An operation of format levels 1 to 3.
    Base(Op),
    /// Stores the key of a mailbox's second factor in encrypted form. ADR 42.
    SealTotp {
        /// The mailbox, which may be deleted.
        mailbox: MailboxId,
        /// Applied first: the operation that turns the second factor on or restores it.
        after: Option<Box<Op>>,
        /// The BLAKE3 hash of the stored [`Totp::secret`](crate::Totp::secret). If that differs, nothing is sealed.
        replaces: [u8; 32],
        /// The [placeholder](crate::Totp::placeholder) that takes the secret's place.
        placeholder: [u8; 20],
        /// The encrypted key.
        sealed: Bytes,
    },
    /// Like [`Op::WithUpload`], for an operation that [takes a body](Operation::takes_body).
    WithUpload {
        /// The upload that holds the body.
        upload: UploadId,
        /// The number of its chunks.
        chunks: u32,
        /// What to do with the body.
        operation: Box<Operation>,
    },
    /// Applies an operation on a mailbox only if all conditions hold.
    Guarded {
        /// Checked in order, in the operation's mailbox.
        conditions: Vec<Precondition>,
        /// What to do.
        operation: Box<Operation>,
    },
    /// Applies all edits in order, or none. Returns [`Applied::Copied`](crate::Applied::Copied) with the pairs of all
    /// copies in that order, and 0 as UIDVALIDITY.
    EditMessages {
        /// The mailbox.
        mailbox: MailboxId,
        /// Of at most [`MAX_EDITED`](crate::MAX_EDITED) messages.
        edits: Vec<MessageEdit>,
        /// Limits the net growth.
        quota: Quota,
    },
    /// Like [`Op::Expunge`], whatever the flags of the messages.
    RemoveMessages {
        /// The mailbox.
        mailbox: MailboxId,
        /// The folder.
        folder: FolderId,
        /// Under which the UIDs were read. With another one, the folder counts as not found.
        uid_validity: UidValidity,
        /// At most [`MAX_EDITED`](crate::MAX_EDITED).
        uids: Vec<Uid>,
    },
    /// Changes the special use of a folder other than the INBOX. Refused if another folder has it.
    SetSpecialUse {
        /// The mailbox.
        mailbox: MailboxId,
        /// The folder.
        folder: FolderId,
        /// `None` removes it.
        special_use: Option<crate::SpecialUse>,
    },
    /// Gives a mailbox that is restored from a backup the references of the deleted account that it was.
    RestoreReferences {
        /// The live mailbox.
        mailbox: MailboxId,
        /// Its id in the backup. Nothing changes if that account is live.
        previous: MailboxId,
    },
    /// Ends a reference that had lapsed in the cluster whose backup is restored. It may be declared only later.
    LapseReference {
        /// What names the address.
        setting: DeclaredSetting,
        /// The address.
        address: crate::Address,
        /// When its previous holder left it.
        vacated: Timestamp,
    },
    /// Binds a mailbox to a user of the identity provider. Refused if it is bound to another user of the same one.
    BindSignOn {
        /// A live mailbox.
        mailbox: MailboxId,
        /// 16 bytes for the provider, then 16 for the user.
        binding: [u8; 32],
    },
    /// Records how the user of a binding last signed in. Does nothing if the mailbox no longer has that binding. Needs
    /// [`GROUPS_LEVEL`](crate::GROUPS_LEVEL).
    RecordSignOn {
        /// The mailbox.
        mailbox: MailboxId,
        /// As in [`Operation::BindSignOn`].
        binding: [u8; 32],
        /// Whether the provider checked a second factor; `None` if it did not report that.
        has_second_factor: Option<bool>,
    },
    /// Changes a mailbox's passkeys. Needs [`PASSKEYS_LEVEL`](crate::PASSKEYS_LEVEL).
    ChangePasskeys {
        /// A live mailbox.
        mailbox: MailboxId,
        /// The browser session that asks for it. The change is refused if that has ended.
        by: Option<crate::SecretHash>,
        /// What to do.
        change: crate::PasskeyChange,
    },
    /// Records which addresses have a role at a support desk, so that each role stays with its account.
    SetStaff {
        /// A name that identifies the desk.
        desk: String,
        /// Its staff members and approvers.
        staff: Vec<crate::Address>,
    },
    /// Advances the base of any group: the pinned backup whose bodies its replicas may lack. An earlier backup than the
    /// current base changes nothing.
    SetBase {
        /// The id of the repository.
        repository: String,
        /// The id of the backup.
        backup: String,
        /// The group's log index in the backup.
        index: u64,
        /// The time of the backup.
        at: Timestamp,
    },
    /// Prepares the state of another cluster for service. Any group takes it.
    TakeOver {
        /// The identity of the new cluster.
        successor: crate::Founding,
        /// What to do.
        step: crate::TakeOverStep,
    },
    /// Seals any group, so that it refuses changes, or removes the seal.
    Demote {
        /// Nothing changes unless it is higher than that of the group's last demotion.
        version: u64,
        /// False cancels the demotion.
        is_sealed: bool,
        /// The UID of the cluster that has taken over, which makes the seal permanent.
        successor: Option<String>,
    },
    /// Copies a mailbox's legal hold from the directory to its partition. ADR 47.
    SetLegalHold {
        /// The mailbox, which may be deleted.
        mailbox: MailboxId,
        /// False lifts the hold.
        is_held: bool,
    },
    /// Changes a mailbox's keep period in the directory, but not to less than the settings of a live mailbox require.
    /// Needs [`HISTORY_LEVEL`], like the next two.
    SetKeepPeriod {
        /// The mailbox, which may be deleted.
        mailbox: MailboxId,
        /// The new period.
        years: u32,
        /// The period is shortened only if it has this many years.
        replaces: u32,
    },
    /// Copies a keep period from the directory to the mailbox's partition.
    CopyKeepPeriod {
        /// The mailbox, which may be deleted.
        mailbox: MailboxId,
        /// The new period.
        years: u32,
        /// The period is shortened only if it has this many years.
        replaces: u32,
    },
    /// Adds the body to a mailbox's vault as a kept copy.
    KeepMessage {
        /// The mailbox.
        mailbox: MailboxId,
        /// Its folder below [`KEPT_FOLDER`](crate::KEPT_FOLDER).
        kind: String,
    },
    /// Replaces the body of a deleted draft with the command's, which lacks attachments that a later deleted draft has.
    /// Needs [`GROUPS_LEVEL`](crate::GROUPS_LEVEL).
    TrimDraft {
        /// The mailbox.
        mailbox: MailboxId,
        /// The draft's number in the vault.
        number: u64,
        /// `NotFound` unless the draft has this body.
        replaces: crate::BodyId,
    },
    /// Adds a deleted mailbox of another cluster's backup to the directory.
    RestoreDeletedMailbox {
        /// A repetition with the same value returns the same mailbox.
        identity: u128,
        /// The store chooses its id and partition.
        record: crate::MailboxRecord,
        /// See [`Command::encode_extended`].
        extension: Bytes,
        /// The number of partitions to choose from.
        partitions: u32,
        /// When it left its address.
        deleted_at: Timestamp,
        /// When its mail may be purged.
        purge_at: Timestamp,
    },
    /// Adds the body to a mailbox's recoverable messages.
    RestoreDeletedMessage {
        /// A repetition with the same value is refused.
        identity: u128,
        /// The mailbox, which may be deleted.
        mailbox: MailboxId,
        /// Its number in the backup. It gets a new one.
        number: u64,
        /// When it was deleted.
        deleted_at: Timestamp,
        /// The full name of the folder that it was deleted from.
        folder: String,
        /// Its UID in that folder.
        uid: Uid,
        /// RFC 9051 2.3.3.
        internal_date: Timestamp,
        /// Its flags.
        flags: crate::Flags,
    },
    /// Applies `op`, and sets the origin of its queue entry.
    WithOrigin {
        /// The account behind the entry.
        origin: crate::QueueOrigin,
        /// [`Op::Enqueue`], also within [`Op::BringBack`], or [`Op::UpdateQueue`].
        op: Op,
    },
    /// Like [`Op::CountRecipients`], with a separate count for the redirects of Sieve scripts.
    CountRedirects {
        /// The mailbox that redirects.
        mailbox: MailboxId,
        /// The recipients of this redirect.
        recipients: u32,
        /// Most recipients in an hour.
        limit: u32,
    },
    /// Stops or resumes the distribution of a post. Needs [`GROUPS_LEVEL`](crate::GROUPS_LEVEL).
    ControlPost {
        /// The list.
        list: crate::ListId,
        /// `NotFound` unless it is being expanded.
        post: crate::QueueId,
        /// What to do. Copies that are already queued stay as they are.
        control: crate::PostControl,
    },
    /// Changes a quarantine and queues the body, in one step.
    ForwardFromQuarantine {
        /// The mailbox that forwards.
        mailbox: MailboxId,
        /// A release, a deletion that must find its message, or a digest, which is not appended to the INBOX.
        change: crate::QuarantineChange,
        /// For the targets of the forwarding.
        entry: crate::QueueEntry,
        /// The origin of the entry.
        origin: crate::QueueOrigin,
    },
    /// Gives a mailbox another address; the old one becomes an alias. If `from` is already an alias of the mailbox
    /// `to`, it is only recorded as a previous address.
    RenameMailbox {
        /// The current address.
        from: Address,
        /// A free address of the same tenant, or one of the mailbox's aliases.
        to: Address,
    },
    /// The same for a domain, with all addresses in it.
    RenameDomain {
        /// The current name.
        from: Domain,
        /// A free name, or one of the domain's aliases.
        to: Domain,
    },
    /// Needs [`HISTORY_LEVEL`].
    History(HistoryStep),
    /// Needs [`HISTORY_LEVEL`].
    Recall(RecallStep),
    /// Needs [`GROUPS_LEVEL`](crate::GROUPS_LEVEL).
    Digest(crate::DigestStep),
    /// Moves the start of a mailbox's period for enrolling a second factor back, if it has one. Needs [`HISTORY_LEVEL`].
    RestoreEnrolment {
        /// The mailbox.
        mailbox: MailboxId,
        /// The start in a backup.
        since: Timestamp,
    },
    /// Replaces the extension of a record, for the settings of MailPolicies. Its revision gets a `-`, so that the
    /// operator puts the record again when it can. Needs [`HISTORY_LEVEL`].
    ReplaceExtension {
        /// The domain, or that of the mailbox.
        domain: Domain,
        /// A live mailbox; `None` for the domain's own record.
        mailbox: Option<MailboxId>,
        /// `Conflict` if the record has another extension.
        replaces: Bytes,
        /// The new one.
        extension: Bytes,
    },
    /// Stores a report of our own about the outgoing mail of a domain. Its day, domain, kind and id identify it. Needs
    /// [`OUTCOMES_LEVEL`](crate::OUTCOMES_LEVEL).
    PutOutcomes {
        /// Its summary has at most [`MAX_OUTCOME_BYTES`](crate::MAX_OUTCOME_BYTES).
        report: crate::StoredReport,
        /// The earlier version that it may replace.
        replaces: crate::Replaces,
    },
    /// Changes the record of removed names. Needs [`REMOVALS_LEVEL`](crate::REMOVALS_LEVEL).
    Removal(crate::RemovalStep),
}

/// A field of a resource that names accounts by address.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum DeclaredSetting {
    /// The `sendAs` of a mailbox.
    SendAs(MailboxId),
    /// The forwarding of a mailbox.
    Forwarding(MailboxId),
    /// The shares of a mailbox.
    Shares(MailboxId),
    /// The members of a list.
    Members(crate::ListId),
    /// The staff and approvers of the desk with this name.
    Staff(String),
}

impl Operation {
    /// The same operation with a body that was uploaded before.
    #[must_use]
    pub fn with_upload(self, upload: UploadId, chunks: u32) -> Self {
        match self {
            Self::Base(op) => Self::Base(Op::WithUpload { upload, chunks, op: Box::new(op) }),
            other => Self::WithUpload { upload, chunks, operation: Box::new(other) },
        }
    }
}

impl From<Op> for Operation {
    fn from(op: Op) -> Self {
        Self::Base(op)
    }
}

/// A [`Command`] with an operation of any format level.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Proposal {
    /// See [`Command::id`].
    pub id: CommandId,
    /// The proposer's clock.
    pub at: Timestamp,
    /// What to do.
    pub operation: Operation,
    /// The message, for the operations that carry one; empty otherwise.
    pub body: Bytes,
    /// The replies among the messages that it adds to its mailbox. Not encoded below [`ACCOUNTS_LEVEL`].
    pub replies: Vec<ReplyLink>,
    /// A random number of the proposing process; 0 if unknown. Not encoded below [`HISTORY_LEVEL`].
    pub proposer: u64,
}

impl Proposal {
    /// A proposal from its parts.
    pub fn new(id: CommandId, at: Timestamp, operation: Operation, body: Bytes) -> Self {
        Self { id, at, operation, body, replies: Vec::new(), proposer: 0 }
    }

    /// The bytes to propose to a cluster at this format level. `None` if the operation needs a higher one.
    pub fn encode_at(&self, level: u32) -> Option<Bytes> {
        if level < self.operation.level() {
            return None;
        }
        if level >= ACCOUNTS_LEVEL {
            let mut head = tagged::encode_proposal(self, level);
            if level >= HISTORY_LEVEL {
                tagged::append_proposer(&mut head, self.proposer);
            }
            return Some(command::frame(command::tagged_format(level), &head, &self.body));
        }
        let Operation::Base(op) = &self.operation else { return None };
        Some(Command { id: self.id, at: self.at, op: op.clone(), body: self.body.clone() }.encode_at(level))
    }

    /// Like [`Proposal::encode_at`], with the body [compressed](compression) if the level allows it and it shrinks.
    /// That takes a few milliseconds for each MiB.
    pub fn encode_compressed(&self, level: u32) -> Option<Bytes> {
        let stored = (level >= COMPRESSION_LEVEL).then(|| compression::compress(&self.body)).flatten();
        let Some(stored) = stored else { return self.encode_at(level) };
        let mut head = tagged::encode_proposal(self, level);
        tagged::append_proposer(&mut head, self.proposer);
        tagged::append_plain_len(&mut head, u32::try_from(self.body.len()).ok()?);
        Some(command::frame(command::tagged_format(level), &head, &stored))
    }

    /// Adds a [proposer](Proposal::proposer) to an encoded [`Command`], if its level has one.
    pub fn with_proposer(command: Bytes, proposer: u64) -> Bytes {
        match command::head(&command) {
            Ok(head) if Command::level(&command) >= HISTORY_LEVEL => {
                let (mut extended, body) = (head.to_vec(), &command[command::PREFIX_BYTES + head.len()..]);
                tagged::append_proposer(&mut extended, proposer);
                command::frame(command[0], &extended, body)
            }
            _ => command,
        }
    }

    /// Like [`Command::decode`], for every operation.
    pub fn decode(bytes: &Bytes) -> Result<Self, CommandError> {
        if Command::level(bytes) < ACCOUNTS_LEVEL {
            let Command { id, at, op, body } = Command::decode(bytes)?;
            return Ok(Self::new(id, at, op.into(), body));
        }
        let head = command::head(bytes)?;
        tagged::decode_proposal(head, command::body(bytes, head)?)
    }

    /// The [time](Proposal::at) of an encoded command. Its body is not decompressed.
    pub fn time_of(bytes: &Bytes) -> Result<Timestamp, CommandError> {
        if Command::level(bytes) < COMPRESSION_LEVEL {
            return Ok(Self::decode(bytes)?.at);
        }
        Ok(tagged::decode_proposal(command::head(bytes)?, Bytes::new())?.at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{KNOWN_LEVELS, TAGGED_LEVEL};

    fn proposal(operation: Operation) -> Proposal {
        Proposal::new(CommandId(1), Timestamp(2), operation, Bytes::from_static(b"body"))
    }

    #[test]
    fn a_base_operation_has_the_bytes_of_its_command_at_every_level() {
        let proposal = proposal(Op::OpenMailbox(MailboxId(3)).into());
        for level in KNOWN_LEVELS {
            let bytes = proposal.encode_at(level).unwrap();
            assert_eq!(Command::decode(&bytes).unwrap().encode_at(level), bytes);
            assert_eq!(Proposal::decode(&bytes).unwrap(), proposal);
            assert_eq!(Command::level(&bytes), if level < TAGGED_LEVEL { 1 } else { level });
        }
    }

    #[test]
    fn references_and_first_messages_are_encoded_only_from_their_level_on() {
        let reply = ReplyLink { references: [3, 4].into_iter().collect(), ..ReplyLink::new(1, 2) };
        let replies = vec![reply, ReplyLink::first(5)];
        let linked = Proposal { replies, ..proposal(Op::OpenMailbox(MailboxId(3)).into()) };
        let at = |level| Proposal::decode(&linked.encode_at(level).unwrap()).unwrap().replies;
        assert_eq!(at(crate::REFERENCES_LEVEL), linked.replies);
        assert_eq!(at(crate::REFERENCES_LEVEL - 1), [ReplyLink::new(1, 2)]);
    }

    #[test]
    fn the_proposer_is_encoded_only_from_its_level_on() {
        let plain = proposal(Op::OpenMailbox(MailboxId(3)).into());
        let stamped = Proposal { proposer: 7, ..plain.clone() };
        for (level, proposer) in [(TAGGED_LEVEL, 0), (ACCOUNTS_LEVEL, 0), (HISTORY_LEVEL, 7)] {
            let bytes = stamped.encode_at(level).unwrap();
            assert_eq!(Proposal::decode(&bytes).unwrap().proposer, proposer);
            assert_eq!(Proposal::with_proposer(plain.encode_at(level).unwrap(), 7), bytes);
        }
        assert_eq!(proposal(Operation::History(HistoryStep::Mark { id: 1 })).encode_at(ACCOUNTS_LEVEL), None);
    }

    #[test]
    fn a_body_is_compressed_only_from_its_level_on() {
        let body = Bytes::from(b"All work and no play.\r\n".repeat(1000));
        let long = Proposal { body, ..proposal(Op::OpenMailbox(MailboxId(3)).into()) };
        for level in KNOWN_LEVELS {
            let bytes = long.encode_compressed(level).unwrap();
            assert_eq!(bytes == long.encode_at(level).unwrap(), level < COMPRESSION_LEVEL);
            assert_eq!(Command::stored_body_len(&bytes) == long.body.len(), level < COMPRESSION_LEVEL);
            assert_eq!(Proposal::decode(&bytes).unwrap(), long);
            assert_eq!(Command::decode(&bytes).unwrap().body, long.body);
            assert_eq!(Proposal::time_of(&bytes), Ok(long.at));
        }
    }

    #[test]
    fn a_later_operation_is_encoded_only_at_its_level() {
        let operation = Box::new(Op::DropReports.into());
        let proposal = proposal(Operation::WithUpload { upload: UploadId(4), chunks: 5, operation });
        assert_eq!(proposal.encode_at(TAGGED_LEVEL), None);
        let bytes = proposal.encode_at(ACCOUNTS_LEVEL).unwrap();
        assert_eq!(bytes[0], 17);
        assert_eq!(Proposal::decode(&bytes).unwrap(), proposal);
        assert!(Command::decode(&bytes).is_err());
    }
}
