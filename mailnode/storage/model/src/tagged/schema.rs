//! The tags of all commands and directory records.
//!
//! These numbers are stored in journals and backups: never change or reuse one. To add a field, give it the next tag of
//! its message and follow "How to add a field" in `docs/reference/formats.md`.

use bytes::Bytes;
use quorumail_message::{MailParameters, Notify, RecipientParameters, Returned, TlsOption};

use super::{
    Message,
    field::{Field, Value},
    macros::{ascending, enums, messages, newtypes, oneofs},
    wire::{Fields, WireType, write_field},
};
use crate::history::{BodyHash, HashedBody, HistoryStep, ReservedId};
use crate::list_digests::DigestStep;
use crate::lists::PostControl;
use crate::passkeys::{Passkey, PasskeyChange, StoredPasskeys};
use crate::queue_origin::{OriginField, OriginKind, QueueOrigin};
use crate::recall::{Criteria, RecallBlock, RecallMove, RecallStep};
use crate::removals::RemovalStep;
use crate::reports::Replaces;
use crate::takeover::TakeOverStep;
use crate::{
    AccountSecurity, AclChange, AclEntry, AppPassword, AutoReply, BodyId, BrowserSession, Command,
    CommandError, CommandId, ContentHash, DeclaredSetting, DkimAlgorithm, DkimKey, DomainRecord,
    FilterPolicy, Flag, FolderId, FolderSource, Forwarding, Founding, ListId, ListMember, ListPost,
    ListRecord, ListRole, ListSecret, LoginHistory, MailSettings, MailboxId, MailboxRecord, MessageEdit,
    MessageKey, ModSeq, MoveChange, MoveId, MovePhase, MoveRecord, MoveStep, MovedRecord, Op, Operation,
    PartitionId, PasswordChange, PasswordOverride, Permissions, PostState, Posting, Precondition, Proposal,
    QuarantineChange, QuarantineKey, QuarantineReason, QuarantinedMessage, QueueClass, QueueEntry, QueueId,
    QueueRecipient, Quota, RecordCommit, RecordCondition, RecordWrite, ReplyLink, RestorePlace, Retention,
    Rights, SecretHash, SecurityChange, Share, SharedBody, SpecialUse, StagedMessage, StoreFlags, StoredAcl,
    StoredKeys, StoredMailbox, StoredReport, StoredRetiredList, StoredSessions, StsMode, SubscriberChange,
    Subscription, Timestamp, Totp, Uid, UidRange, UidValidity, UploadId, UploadedMessage,
};

// Fields of a command's head.
const ID: u32 = 1;
const AT: u32 = 2;
pub(super) const OP: u32 = 3;
/// Replaces [`OP`] for all operations but [`Operation::Base`].
const OPERATION: u32 = 4;
const REPLIES: u32 = 5;
const PROPOSER: u32 = 6;
const PLAIN_LEN: u32 = 7;

// Fields of operations that `RecordSource` extracts. The value of a tuple variant such as `PutDomain` has tag 1 as
// well.
pub(super) const RECORD: u32 = 1;
pub(super) const KEYS: u32 = 2;
pub(super) const FORWARDING: u32 = 3;

/// The last field of an encoded domain, mailbox or list, which its struct does not have.
pub(super) const EXTENSION: u32 = 64;

// Directory records. Replicas store them with their unknown fields.
messages! {
    DomainRecord { 1 => domain, 2 => aliases, 3 => catch_all, 4 => revision, 5 => filters }
    DkimKey { 1 => selector, 2 => algorithm, 3 => private }
    MailboxRecord {
        1 => id,
        2 => address,
        3 => partition,
        4 => display_name,
        5 => aliases,
        6 => password_hash,
        7 => quota,
        8 => suspended,
        9 => permissions,
        10 => revision,
        11 => send_as,
        12 => filters,
        13 => recipients_per_hour,
        30 => shares,
        35 => sieve,
        36 => auto_reply,
        40 => retention,
        48 => user_forwarding,
    }
    AutoReply { 1 => subject, 2 => text, 3 => start, 4 => end }
    FilterPolicy { 1 => junk, 2 => quarantine, 3 => reject, 4 => allow, 5 => deny }
    Retention { 1 => trash_seconds, 2 => junk_seconds, 3 => archive_seconds }
    Share { 1 => grantee, 2 => folder, 3 => rights, 4 => send_as, 5 => selected }
    Quota { 1 => bytes, 2 => messages }
    Permissions { 1 => send, 2 => receive, 3 => login }
    Forwarding { 1 => to, 2 => keep_copy }
    ListRecord {
        1 => id,
        2 => address,
        3 => partition,
        4 => members,
        5 => posting,
        6 => subject_prefix,
        7 => reply_to_list,
        8 => subscription,
        9 => max_bytes,
        10 => secret,
        11 => revision,
    }
    ListMember { 1 => address, 2 => role }
}

// The values of the index that wrap directory records.
messages! {
    StoredMailbox { 1 => record, 2 => purge_at }
    StoredRetiredList { 1 => record, 2 => purge_at }
    StoredKeys { 1 => keys }
}

// Directory entries beside a mailbox's record. Replicas skip their unknown fields.
messages! {
    PasswordOverride { 1 => hash, 2 => set_at, 3 => expires, 4 => restored_over }
    LoginHistory { 1 => mailbox, 2 => since, 3 => last }
    MailSettings { 1 => version, 2 => forwarding, 3 => allow, 4 => deny }
    AccountSecurity { 1 => totp, 2 => app_passwords, 3 => restored_over }
    Totp { 1 => secret, 2 => enabled_at, 3 => last_step, 4 => recovery_codes, 5 => failures, 6 => failed_at }
    AppPassword { 1 => hash, 2 => name, 3 => created }
    // Continues the tags of `AccountSecurity`, because a restore sends both as one message.
    StoredPasskeys { 4 => passkeys, 5 => last_number }
    Passkey { 1 => number, 2 => name, 3 => site, 4 => id, 5 => key, 6 => counter, 7 => created, 8 => last_used }
    StoredSessions { 1 => sessions }
    BrowserSession {
        1 => hash,
        2 => created,
        3 => last_used,
        4 => persistent,
        5 => single_sign_on,
        6 => client,
        7 => browser,
    }
    MoveRecord {
        1 => mailbox,
        2 => id,
        3 => from,
        4 => to,
        5 => phase,
        6 => attempt,
        7 => requested,
        8 => changed,
        9 => reason,
        10 => home,
    }
    StoredAcl { 1 => entries }
    AclEntry { 1 => folder, 2 => grantee, 3 => rights }
}

// Arguments of partition commands. Replicas skip their unknown fields.
messages! {
    QueueEntry {
        1 => id,
        2 => reverse_path,
        3 => recipients,
        4 => arrived,
        5 => size,
        6 => eight_bit,
        7 => parameters,
    }
    MailParameters {
        1 => returned,
        2 => envelope_id,
        3 => smtputf8,
        4 => tls,
        5 => recipients,
        6 => verified_sender,
        7 => delay_warned,
        8 => submitter,
    }
    OriginField { 64 => origin }
    QueueOrigin { 1 => kind, 2 => account, 3 => address, 4 => is_approved, 5 => relays }
    RecipientParameters { 1 => address, 2 => notify, 3 => original }
    Notify { 1 => success, 2 => failure, 3 => delay }
    QueueRecipient { 1 => address, 2 => class, 3 => attempts, 4 => next_attempt, 5 => last_error }
    ListPost {
        1 => id,
        2 => list,
        3 => state,
        4 => author,
        5 => subject,
        6 => arrived,
        7 => size,
        8 => eight_bit,
    }
    Criteria { 1 => sender, 2 => subject, 3 => message_id, 4 => link, 5 => attachment }
    RecallBlock { 1 => recall, 2 => criteria, 3 => namespace, 4 => exempt, 5 => expires }
    QuarantinedMessage {
        1 => mailbox,
        2 => number,
        3 => identity,
        4 => queue_id,
        5 => received,
        6 => reason,
        7 => detail,
        8 => score,
        9 => from,
        10 => subject,
        11 => size,
    }
    StoredReport { 1 => domain, 2 => kind, 3 => id, 4 => received, 5 => summary }
    RecordCommit { 1 => space, 2 => conditions, 3 => writes }
    RecordCondition { 1 => key, 2 => version }
    RecordWrite { 1 => key, 2 => value, 3 => version }
    StagedMessage { 1 => upload, 2 => flags, 3 => internal_date }
    MovedRecord { 1 => key, 2 => value }
    UidRange { 1 => first, 2 => last }
    MessageKey { 1 => folder, 2 => uid }
    HashedBody { 1 => id, 2 => hash }
    ReservedId { 1 => address, 2 => id }
    ReplyLink { 1 => own, 2 => ancestor, 3 => references, 4 => is_first }
    SharedBody { 1 => hash, 2 => len, 3 => upload, 4 => chunks }
    UploadedMessage { 1 => upload, 2 => source, 3 => flags, 4 => internal_date }
    FolderSource { 1 => uid_validity, 2 => uid_next, 3 => highest_mod_seq, 4 => keep }
}

oneofs! {
    Precondition {
        1 => EmailState { 1 => viewer, 2 => state },
        2 => Folders(hash),
        3 => Records { 1 => prefix, 2 => count, 3 => version },
        4 => Messages { 1 => viewer, 2 => state, 3 => present, 4 => unchanged },
        5 => SameFolder { 1 => name, 2 => uid_validity },
        6 => EmptyFolder(name),
    }
    MessageEdit {
        1 => Append { 1 => folder, 2 => flags, 3 => internal_date },
        2 => Copy { 1 => folder, 2 => uids, 3 => to, 4 => is_move, 5 => add, 6 => remove, 7 => rights },
        3 => Flag { 1 => folder, 2 => uids, 3 => add, 4 => remove },
        4 => Remove { 1 => folder, 2 => uids },
        5 => Supersede { 1 => folder, 2 => uids },
    }
    DeclaredSetting {
        1 => SendAs(mailbox),
        2 => Forwarding(mailbox),
        3 => Shares(mailbox),
        4 => Members(list),
        5 => Staff(desk),
    }
    Operation {
        1 => Base(op),
        2 => WithUpload { 1 => upload, 2 => chunks, 3 => operation },
        83 => Recall(step),
        112 => RestoreEnrolment { 1 => mailbox, 2 => since },
        113 => ReplaceExtension { 1 => domain, 2 => mailbox, 3 => replaces, 4 => extension },
        174 => ChangePasskeys { 1 => mailbox, 2 => by, 3 => change },
        190 => Guarded { 1 => conditions, 2 => operation },
        191 => EditMessages { 1 => mailbox, 2 => edits, 3 => quota },
        192 => RemoveMessages { 1 => mailbox, 2 => folder, 3 => uid_validity, 4 => uids },
        193 => SetSpecialUse { 1 => mailbox, 2 => folder, 3 => special_use },
        195 => SetStaff { 1 => desk, 2 => staff },
        196 => RestoreReferences { 1 => mailbox, 2 => previous },
        197 => LapseReference { 1 => setting, 2 => address, 3 => vacated },
        205 => RenameMailbox { 1 => from, 2 => to },
        206 => RenameDomain { 1 => from, 2 => to },
        210 => WithOrigin { 1 => origin, 2 => op },
        211 => CountRedirects { 1 => mailbox, 2 => recipients, 3 => limit },
        212 => ForwardFromQuarantine { 1 => mailbox, 2 => change, 3 => entry, 4 => origin },
        215 => Digest(step),
        226 => ControlPost { 1 => list, 2 => post, 3 => control },
        228 => BindSignOn { 1 => mailbox, 2 => binding },
        229 => SealTotp { 1 => mailbox, 2 => after, 3 => replaces, 4 => placeholder, 5 => sealed },
        230 => SetBase { 1 => repository, 2 => backup, 3 => index, 4 => at },
        234 => TakeOver { 1 => successor, 2 => step },
        235 => Demote { 1 => version, 2 => is_sealed, 3 => successor },
        242 => SetLegalHold { 1 => mailbox, 2 => is_held },
        243 => RestoreDeletedMailbox {
            1 => identity,
            2 => record,
            3 => extension,
            4 => partitions,
            5 => deleted_at,
            6 => purge_at,
        },
        244 => RestoreDeletedMessage {
            1 => identity,
            2 => mailbox,
            3 => number,
            4 => deleted_at,
            5 => folder,
            6 => uid,
            7 => internal_date,
            8 => flags,
        },
        245 => SetKeepPeriod { 1 => mailbox, 2 => years, 3 => replaces },
        246 => CopyKeepPeriod { 1 => mailbox, 2 => years, 3 => replaces },
        247 => KeepMessage { 1 => mailbox, 2 => kind },
        250 => History(step),
        265 => TrimDraft { 1 => mailbox, 2 => number, 3 => replaces },
        268 => RecordSignOn { 1 => mailbox, 2 => binding, 3 => has_second_factor },
        270 => PutOutcomes { 1 => report, 2 => replaces },
        275 => Removal(step),
    }
    RemovalStep {
        1 => Announce { 1 => namespace, 2 => names, 3 => defer_until, 4 => purge_after, 5 => is_mass },
        2 => Confirm { 1 => namespace, 2 => accounts },
        3 => Dismiss(names),
        4 => BeginPurge { 1 => address, 2 => mailbox },
        5 => Expire(names),
    }
    Replaces {
        1 => Anything,
        2 => Nothing,
        3 => Summary(hash),
    }
    DigestStep {
        1 => Collect { 1 => list, 2 => post },
        2 => Send { 1 => list, 2 => posts, 3 => after, 4 => entries, 5 => next },
        3 => Restore(post),
    }
    RecallStep {
        1 => Block(block),
        2 => Move { 1 => mailbox, 2 => recall, 3 => moves, 4 => key },
    }
    RecallMove {
        1 => Take { 1 => folder, 2 => uid_validity, 3 => uid, 4 => identity, 5 => from, 6 => subject },
        2 => Lock(number),
        3 => Undo(number),
        4 => HideDeleted { 1 => number, 2 => is_hidden },
    }
    HistoryStep {
        1 => Mark { 1 => id },
        2 => HashBodies { 1 => bodies },
        3 => Begin { 1 => successor, 2 => generation, 3 => has_sibling, 4 => holds_queue },
        4 => Fork { 1 => predecessor, 2 => successor, 3 => generation, 4 => cut },
        5 => Renew { 1 => mailbox, 2 => successor, 3 => generations },
        6 => Renewed { 1 => successor },
        7 => ReserveIds { 1 => accounts },
    }
    Op {
        1 => PutDomain(record),
        2 => DeleteDomain(domain),
        3 => PutMailbox { RECORD => record, 2 => partitions },
        4 => DeleteMailbox { 1 => address, 2 => purge_at },
        5 => ForgetMailbox(mailbox),
        6 => OpenMailbox(mailbox),
        7 => PurgeMailbox(mailbox),
        8 => Append { 1 => mailbox, 2 => folder, 3 => flags, 4 => internal_date, 5 => quota },
        9 => CreateFolder { 1 => mailbox, 2 => folder, 3 => special_use },
        10 => DeleteFolder { 1 => mailbox, 2 => folder },
        11 => RenameFolder { 1 => mailbox, 2 => from, 3 => to },
        12 => Subscribe { 1 => mailbox, 2 => folder, 3 => subscribed },
        13 => StoreFlags {
            1 => mailbox,
            2 => folder,
            3 => uids,
            4 => mode,
            5 => flags,
            6 => unchanged_since,
        },
        14 => Copy { 1 => mailbox, 2 => folder, 3 => uids, 4 => to, 5 => remove, 6 => quota },
        15 => Expunge { 1 => mailbox, 2 => folder, 3 => uids },
        16 => Enqueue(entry),
        17 => UpdateQueue { 1 => id, 2 => done, 3 => changed },
        18 => Chunk { 1 => upload, 2 => number },
        19 => WithUpload { 1 => upload, 2 => chunks, 3 => op },
        20 => DropChunks(before),
        21 => RestoreFolder { 1 => mailbox, 2 => folder, 3 => special_use, 4 => subscribed, 5 => source },
        22 => RestoreMessage {
            1 => mailbox,
            2 => folder,
            3 => place,
            4 => flags,
            5 => internal_date,
            6 => quota,
        },
        23 => Undelete { 1 => mailbox, 2 => numbers, 3 => below, 4 => quota },
        24 => DropDeleted { 1 => mailbox, 2 => before },
        25 => PutSigningDomain { RECORD => record, KEYS => keys, 3 => sts },
        26 => PutList { RECORD => record, 2 => partitions },
        27 => DeleteList(address),
        28 => PostToList(post),
        29 => ExpandPost { 1 => list, 2 => post, 3 => after, 4 => entries, 5 => next },
        30 => DecidePost { 1 => list, 2 => post, 3 => approve },
        31 => ChangeSubscriber { 1 => list, 2 => address, 3 => change },
        32 => ForgetList(list),
        33 => PutArchivedList { RECORD => record, 2 => partitions, 3 => archive },
        34 => OpenArchive(list),
        35 => ArchivePost { 1 => list, 2 => post },
        36 => Found(founding),
        37 => PutForwardingMailbox { RECORD => record, 2 => partitions, FORWARDING => forwarding },
        38 => RestoreMessages { 1 => mailbox, 2 => folder, 3 => messages, 4 => quota },
        39 => ReclaimFolder { 1 => mailbox, 2 => folder, 3 => special_use, 4 => subscribed, 5 => source },
        40 => BringBack(op),
        41 => ExpectAccounts(until),
        42 => RetireList { 1 => address, 2 => purge_at },
        43 => ForgetRetiredList { 1 => address, 2 => list },
        60 => Quarantine { 1 => mailbox, 2 => change },
        70 => Greylist { 1 => key, 2 => passed, 3 => expires },
        71 => CountRecipients { 1 => mailbox, 2 => recipients, 3 => limit },
        80 => AddReport(report),
        81 => DropReports,
        90 => WarnOfDelay { 1 => id, 2 => warning },
        100 => CommitRecords(commit),
        110 => SetPassword { 1 => mailbox, 2 => password, 3 => change },
        111 => RecordLogins(histories),
        120 => WithSharedBody { 1 => shared, 2 => op },
        130 => ChangeAcl { 1 => mailbox, 2 => change },
        150 => StoreFlagRanges {
            1 => mailbox,
            2 => folder,
            3 => ranges,
            4 => mode,
            5 => flags,
            6 => unchanged_since,
        },
        160 => AppendMessages { 1 => mailbox, 2 => folder, 3 => messages, 4 => replaces, 5 => quota },
        161 => DropUploads(uploads),
        170 => Unfiltered { 1 => mailbox, 2 => op },
        200 => TrackEmails { 1 => mailbox, 2 => secret },
        210 => ChangeSecurity { 1 => mailbox, 2 => by, 3 => change },
        220 => SetMailSettings { 1 => mailbox, 2 => settings, 3 => restore },
        230 => KeepUpload { 1 => upload, 2 => until },
        235 => PostponeQueued { 1 => id, 2 => due, 3 => until },
        236 => CancelQueued { 1 => id, 2 => due, 3 => commit },
        240 => ChangeMove { 1 => mailbox, 2 => change },
        241 => StepMove { 1 => mailbox, 2 => id, 3 => step },
    }
    TakeOverStep {
        1 => SettleMove { 1 => mailbox, 2 => id, 3 => holder },
        2 => Partition { 1 => new_uid_validity },
        3 => Directory { 1 => is_lossless },
    }
    MoveChange {
        1 => Request { 1 => to, 2 => partitions },
        2 => Start(id),
        3 => Retry { 1 => id, 2 => attempt },
        4 => Switch { 1 => id, 2 => attempt },
        5 => Cancel { 1 => id, 2 => reason },
        6 => Finish(id),
    }
    MoveStep {
        1 => Track,
        2 => Freeze { 1 => attempt, 2 => max_changes },
        3 => Thaw { 1 => attempt },
        4 => Release { 1 => to },
        5 => Resume,
        6 => Prepare,
        7 => Body(body),
        8 => Records { 1 => from, 2 => next, 3 => records, 4 => is_last },
        9 => Open,
        10 => Discard { 1 => to },
        11 => Clean,
    }
    PasskeyChange {
        1 => Add { 1 => passkey, 2 => turn_on, 3 => password_hash },
        2 => Remove(number),
        3 => Use { 1 => number, 2 => began, 3 => counter },
        4 => Restore { 1 => stored, 2 => enabled_at },
    }
    SecurityChange {
        1 => EnableTotp(totp),
        2 => DisableTotp,
        3 => SetRecoveryCodes(codes),
        4 => UseCode(step),
        5 => FailCode,
        6 => UseRecoveryCode(code),
        7 => AddAppPassword(password),
        8 => RevokeAppPassword(hash),
        9 => StartSession { 1 => session, 2 => password_hash },
        10 => TouchSession(hash),
        11 => EndSessions(hashes),
        12 => Restore(security),
    }
    AclChange {
        1 => Set { 1 => folder, 2 => grantee, 3 => remove, 4 => add },
        2 => Inherit { 1 => from, 2 => to },
        3 => Forget(folders),
        4 => Restore(entries),
    }
    PasswordChange {
        1 => Reset,
        2 => Replace(hash),
        3 => Restore,
    }
    QuarantineChange {
        1 => Hold { 1 => message, 2 => key },
        2 => Release { 1 => number, 2 => force, 3 => quota },
        3 => Delete { 1 => numbers },
        4 => Digest { 1 => after, 2 => through, 3 => quota },
    }
    RestorePlace {
        1 => Uid { 1 => source, 2 => uid },
        2 => Next { 1 => source },
    }
    PostState {
        1 => Held(reason),
        2 => Expanding(cursor),
    }
    SubscriberChange {
        1 => Join { 1 => listed },
        2 => Leave { 1 => listed },
        3 => Ask,
        4 => Refuse,
        5 => Bounce,
        6 => Resume,
    }
}

enums! {
    DkimAlgorithm { 0 => Rsa, 1 => Ed25519 }
    ListRole { 0 => Member, 1 => Moderator, 2 => Owner }
    MovePhase { 0 => Queued, 1 => Copying, 2 => Switched, 3 => Undoing, 4 => Done, 5 => Undone }
    OriginKind { 0 => Submitted, 1 => Automatic, 2 => ForwardedCopy, 3 => Forwarded }
    PostControl { 0 => Hold, 1 => Release, 2 => Delete }
    Posting { 0 => Members, 1 => Moderated, 2 => Anyone, 3 => Owners }
    QuarantineReason { 0 => Spam, 1 => Policy, 2 => Malware, 3 => BlockedAttachment }
    QueueClass { 0 => Local, 1 => Remote, 2 => Bad, 3 => Held }
    Returned { 0 => Unspecified, 1 => Headers, 2 => Full }
    SpecialUse { 0 => Archive, 1 => Drafts, 2 => Junk, 3 => Sent, 4 => Trash }
    StoreFlags { 0 => Replace, 1 => Add, 2 => Remove }
    StsMode { 0 => Testing, 1 => Enforce }
    Subscription { 0 => Open, 1 => Confirm, 2 => Approve, 3 => Closed }
    TlsOption { 0 => Unspecified, 1 => Required, 2 => Optional }
}

newtypes! {
    BodyHash([u8; 16]),
    BodyId(u64),
    CommandId(u128),
    ContentHash([u8; 32]),
    Flag(String),
    FolderId(u64),
    Founding(u64),
    ListId(u64),
    ListSecret([u8; 32]),
    MailboxId(u64),
    ModSeq(u64),
    MoveId(u64),
    PartitionId(u32),
    QuarantineKey([u8; 32]),
    QueueId(u128),
    Rights(u32),
    SecretHash([u8; 32]),
    Timestamp(i64),
    Uid(u32),
    UidValidity(u32),
    UploadId(u128),
}

impl Message for Box<Operation> {
    fn write_fields(&self, out: &mut Vec<u8>) {
        Operation::write_fields(self, out);
    }

    fn from_tagged(bytes: &[u8]) -> Result<Self, CommandError> {
        Operation::from_tagged(bytes).map(Box::new)
    }
}

impl Message for Box<Op> {
    fn write_fields(&self, out: &mut Vec<u8>) {
        Op::write_fields(self, out);
    }

    fn from_tagged(bytes: &[u8]) -> Result<Self, CommandError> {
        Op::from_tagged(bytes).map(Box::new)
    }
}

/// Encodes everything of a command except its body.
pub(crate) fn encode_head(Command { id, at, op, body: _ }: &Command) -> Vec<u8> {
    // Large enough for a delivery.
    let mut out = Vec::with_capacity(128);
    id.put(ID, &mut out);
    at.put(AT, &mut out);
    op.put(OP, &mut out);
    out
}

/// Reads what [`encode_head`] wrote.
pub(crate) fn decode_head(head: &[u8], body: Bytes) -> Result<Command, CommandError> {
    let fields = Fields::parse(head)?;
    Ok(Command {
        id: Field::get(&fields, ID)?,
        at: Field::get(&fields, AT)?,
        op: Field::get(&fields, OP)?,
        body,
    })
}

/// Like [`encode_head`], and the same bytes for an [`Operation::Base`] without replies.
pub(crate) fn encode_proposal(
    Proposal { id, at, operation, body: _, replies, proposer: _ }: &Proposal,
    level: u32,
) -> Vec<u8> {
    let mut out = Vec::with_capacity(128);
    id.put(ID, &mut out);
    at.put(AT, &mut out);
    match operation {
        Operation::Base(op) => op.put(OP, &mut out),
        other => other.put(OPERATION, &mut out),
    }
    replies.iter().filter_map(|link| link.at_level(level)).collect::<Vec<_>>().put(REPLIES, &mut out);
    out
}

/// Adds the field that follows those of [`encode_proposal`].
pub(crate) fn append_proposer(head: &mut Vec<u8>, proposer: u64) {
    proposer.put(PROPOSER, head);
}

/// Adds the last field of a head: the length of a body that is compressed.
pub(crate) fn append_plain_len(head: &mut Vec<u8>, len: u32) {
    len.put(PLAIN_LEN, head);
}

/// Reads what [`append_plain_len`] wrote; 0 if the body is not compressed.
pub(crate) fn plain_len(head: &[u8]) -> Result<u32, CommandError> {
    Field::get(&Fields::parse(head)?, PLAIN_LEN)
}

/// Reads what [`encode_proposal`] wrote.
pub(crate) fn decode_proposal(head: &[u8], body: Bytes) -> Result<Proposal, CommandError> {
    let fields = Fields::parse(head)?;
    let operation = match <Option<Operation> as Field>::get(&fields, OPERATION)? {
        Some(operation) => operation,
        None => Operation::Base(Field::get(&fields, OP)?),
    };
    let (replies, proposer) = (Field::get(&fields, REPLIES)?, Field::get(&fields, PROPOSER)?);
    Ok(Proposal {
        id: Field::get(&fields, ID)?,
        at: Field::get(&fields, AT)?,
        operation,
        body,
        replies,
        proposer,
    })
}

/// The fields of the operation in a command's head.
pub(super) fn op_fields(head: &[u8]) -> Result<Fields<'_>, CommandError> {
    Ok(Fields::parse(head)?.nested(OP)?.variant()?.1)
}
