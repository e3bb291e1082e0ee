//! The mail data model: records, commands, queries, their encodings, and the format levels.
//!
//! This crate does no I/O. `quorumail-store` applies the commands and answers the queries; a crate that only builds or
//! reads them depends on this one instead. `docs/reference/formats.md` describes the encodings and how to change them.

mod auto_reply;
mod command;
mod compat;
pub mod compression;
mod credentials;
mod desk;
mod edits;
mod entries;
mod error;
mod filter_policy;
mod flag_table;
mod folder_marks;
mod greylist;
mod held;
mod history;
mod keep;
pub mod legacy;
mod legacy_route;
mod levels;
mod limits;
mod list_digests;
mod list_settings;
mod lists;
mod mail_settings;
pub mod mailbox_data;
mod moves;
mod op;
mod operation;
mod operation_table;
mod outcome;
mod parameters;
mod passkeys;
mod quarantine;
mod query;
mod queue_flow;
mod queue_origin;
pub mod recall;
#[expect(clippy::disallowed_fields, reason = "the derived serialisation reads every field")]
mod records;
mod remote;
mod removals;
mod reports;
mod retention;
mod security;
mod shared_body;
mod sharing;
pub mod tagged;
mod takeover;
mod threads;
pub mod uids;

use quorumail_message::Address;
pub use quorumail_message::MailParameters;
pub use quorumail_types::{
    AccountHold, AdminRefusal, AttemptFailure, BodyId, CommandId, DkimAlgorithm, DkimKey, Flag, Flags,
    FolderId, Founding, HoldCause, HoldReason, LastingLoss, ListId, ListPart, MAX_SHARES, MailboxId, ModSeq,
    MoveId, NotReady, PartitionId, QueueId, Recall, Revision, Rights, RuleHold, Timestamp, Uid, UidValidity,
    UnknownRight, UploadId, WaitReason, support,
};

pub use auto_reply::AutoReply;
pub use command::{Command, CommandError, TAGGED_COMMAND_FORMAT};
pub use compat::{DEMOTED_REASON, FENCED_REASON, refused_copy_reason, sending_limit_reason};
pub use credentials::{LoginHistory, MAX_RECORDED_LOGINS, PasswordChange, PasswordOverride};
pub use desk::{
    MAX_COMMIT_BYTES, MAX_COMMIT_WRITES, MAX_PAGE_RECORDS, MAX_RECORD_BYTES, MAX_RECORD_KEY_BYTES,
    RecordCommit, RecordCondition, RecordPage, RecordQuery, RecordWrite, StoredRecord,
};
pub use edits::{CONCURRENT_CHANGE, MAX_EDITED, MessageEdit, Precondition, STATE_MISMATCH};
pub use entries::{StoredEntry, StoredKeys, StoredMailbox, StoredRetiredList};
pub use error::StoreError;
pub use filter_policy::FilterPolicy;
pub use flag_table::{FlagRun, FlagTable, MAX_UID_RANGES, StoredRanges, UidRange};
pub use folder_marks::{FolderCounts, FolderMarks};
pub use greylist::GreylistEntry;
pub use history::{BodyHash, HashedBody, HistoryStep, MAX_HASHED_BODIES, MAX_RESERVED_IDS, ReservedId};
pub use keep::{KEPT_FOLDER, keep_millis, kept_copy_kind};
pub use legacy::COMMAND_FORMAT;
pub use legacy_route::LegacyRoute;
pub use levels::{
    ACCOUNTS_LEVEL, COMPRESSED_INDEX_LEVEL, COMPRESSION_LEVEL, FORK_UIDS_LEVEL, FORWARDING_LEVEL,
    GROUPS_LEVEL, HISTORY_LEVEL, KNOWN_LEVELS, MAILBOX_DATA_LEVEL, OUTCOMES_LEVEL, PLACEMENT_LEVEL,
    REFERENCES_LEVEL, REMOVALS_LEVEL, RESTORING_LEVEL, RETIRING_LEVEL, TAGGED_LEVEL,
};
pub use limits::{
    BOUNCE_MEMORY_MILLIS, MAX_APPENDED, MAX_DKIM_KEYS, MAX_EXPANDED, MAX_EXPANDING_POSTS, MAX_FORWARDED_TO,
    MAX_HELD_POSTS, MAX_LIST_BYTES, MAX_LIST_MEMBERS, MAX_RESTORED, MAX_SUBSCRIBERS, MAX_UNDELETED,
    SUSPENDING_BOUNCES,
};
pub use list_digests::{DigestStep, MemberDelivery};
pub use list_settings::ListSettings;
pub use lists::{ListPost, PostControl, PostState, Subscriber, SubscriberChange};
pub use mail_settings::{MAX_USER_FORWARDED_TO, MAX_USER_SENDERS, MailSettings};
pub use moves::{
    MAX_MOVE_REASON_BYTES, MAX_UNFINISHED_MOVES, MoveChange, MovePhase, MoveRecord, MoveStep, MovedRecord,
    Residence, ResidenceState,
};
pub use op::{FolderSource, MessageKey, Op, RestorePlace, StagedMessage, UploadedMessage};
pub use operation::{DeclaredSetting, Operation, Proposal};
pub use outcome::{Applied, OUTCOME_FORMAT, Outcome, Refusal, RestoredAs, decode_outcome, encode_outcome};
pub use passkeys::{MAX_PASSKEY_BYTES, MAX_PASSKEYS, PASSKEYS_LEVEL, Passkey, PasskeyChange, StoredPasskeys};
pub use quarantine::{
    MAX_QUARANTINE_BATCH, MAX_QUARANTINED_BYTES, MAX_QUARANTINED_MESSAGES, QuarantineChange, QuarantineKey,
    QuarantineQuery, QuarantineReason, QuarantineReply, QuarantineState, QuarantinedMessage,
};
pub use query::{
    FolderChanges, FoundMessage, MessageError, Octets, QUERY_FORMAT, Query, REPLY_FORMAT, Reply, Selection,
};
pub use queue_flow::{QueueFlow, QueueWindow};
pub use queue_origin::{OriginKind, QueueOrigin};
pub use records::{
    DeletedMessage, DomainRecord, FolderInfo, Forwarding, ListMember, ListRecord, ListRole, ListSecret,
    MailboxRecord, MessageMeta, Permissions, Posting, QueueClass, QueueEntry, QueueRecipient, Quota,
    SpecialUse, StoreFlags, StsMode, Subscription, Usage,
};
pub use remote::RemoteMiss;
pub use removals::{MAX_REMOVED_NAMES, RemovalStep};
pub use reports::{
    MAX_DAILY_REPORT_BYTES, MAX_DAILY_REPORTS, MAX_OUTCOME_BYTES, OUTCOME_RETENTION_DAYS,
    REPORT_RETENTION_DAYS, Replaces, StoredReport,
};
pub use retention::Retention;
pub use security::{
    AccountSecurity, AppPassword, BrowserSession, FREE_CODE_ATTEMPTS, MAX_APP_PASSWORDS,
    MAX_BROWSER_SESSIONS, MAX_RECOVERY_CODES, MAX_SECURITY_LABEL_BYTES, SecretHash, SecurityChange,
    StoredSessions, Totp,
};
pub use shared_body::{ContentHash, SharedBody};
pub use sharing::{AclChange, AclEntry, MAX_ACL_ENTRIES, MAX_FOLDER_ACL_ENTRIES, Share, StoredAcl};
pub use takeover::TakeOverStep;
pub use threads::{MAX_REFERENCES, References, ReplyLink};
pub use uids::FolderUids;
