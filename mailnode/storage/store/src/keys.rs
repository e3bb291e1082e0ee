//! Keys of the index. All groups share one keyspace, so that one journal of the index orders all batches; each group
//! lives in a *space*, a number in front of its keys. Space 0 maps groups to spaces: a snapshot is installed into a
//! fresh space and takes over by changing one key.
//!
//! Numbers are big endian, so that keys sort in numeric order.

use crate::{BodyId, CommandId, FolderId, ListId, MailboxId, ModSeq, QueueId, Uid, UploadId};

/// The space of this table of spaces.
pub(crate) const ROOT: u32 = 0;
/// First tag of keys in [`ROOT`] that map a group to its space.
pub(crate) const ROOT_GROUP: u8 = 1;
/// Key in [`ROOT`] of the format number.
pub(crate) const ROOT_FORMAT: u8 = 2;
/// Key in [`ROOT`] of the number of the last checkpoint.
pub(crate) const ROOT_CHECKPOINT: u8 = 3;
/// First tag of keys in [`ROOT`] that describe a segment of the full-text index (`search/`).
pub(crate) const ROOT_SEGMENT: u8 = 4;
/// First tag of keys in [`ROOT`] that hold a page of such a segment.
pub(crate) const ROOT_SEGMENT_PAGE: u8 = 5;
/// First tag of keys in [`ROOT`] that locate a body of an unfinished snapshot, by group and id (`received.rs`).
pub(crate) const ROOT_RECEIVED: u8 = 9;
/// First tag of keys in [`ROOT`] that hold, by group, a space and the id below which all its bodies have a hash.
pub(crate) const ROOT_HASHED: u8 = 10;
/// Key in [`ROOT`] of the highest kept segment that a table has referred to (`presence.rs`).
pub(crate) const ROOT_LAST_KEPT: u8 = 11;

pub(crate) const POSITION: u8 = 1;
/// Slot of the ring of remembered commands: index, id and, from level 3 on, the mailbox if the command has one.
pub(crate) const RECENT: u8 = 2;
/// Remembered command: index and outcome.
pub(crate) const REMEMBERED: u8 = 3;

pub(crate) const COUNTERS: u8 = 10;
pub(crate) const DOMAIN: u8 = 11;
/// Name of a domain, its own or an alias: the domain.
pub(crate) const DOMAIN_NAME: u8 = 12;
/// Domain: number of addresses of live mailboxes in it.
pub(crate) const DOMAIN_USE: u8 = 13;
pub(crate) const MAILBOX: u8 = 14;
/// Address of a live mailbox, its own or an alias: the mailbox.
pub(crate) const ADDRESS: u8 = 15;
/// Address: the mailbox that had it last, deleted and not forgotten.
pub(crate) const DELETED: u8 = 16;
/// Partition: number of mailboxes that live in it.
pub(crate) const PARTITION: u8 = 17;
/// Domain: its DKIM keys; absent if it has none.
pub(crate) const DKIM_KEYS: u8 = 18;
/// Mailing list, by id.
pub(crate) const LIST: u8 = 19;
/// Address of a mailing list: its id.
pub(crate) const LIST_ADDRESS: u8 = 20;
/// Domain: its MTA-STS mode; absent if it has no policy.
pub(crate) const STS_MODE: u8 = 21;
/// Mailing list that has an archive.
pub(crate) const LIST_ARCHIVE: u8 = 22;
/// The value that distinguishes the cluster from others that had its name.
pub(crate) const FOUNDING: u8 = 23;
/// Live mailbox: its forwarding; absent if it has none.
pub(crate) const FORWARDING: u8 = 24;
/// The time until which accounts of a lost cluster may still be restored; absent once all are there.
pub(crate) const EXPECTED: u8 = 25;
/// Address and number of a mailing list that is deleted and not forgotten.
pub(crate) const DELETED_LIST: u8 = 26;
/// Prefix of the key of a directory record that has tagged fields (`entries.rs`).
pub(crate) const TAGGED: u8 = 27;

pub(crate) const HEAD: u8 = 30;
pub(crate) const FOLDER: u8 = 31;
pub(crate) const FOLDER_NAME: u8 = 32;
pub(crate) const MESSAGE: u8 = 33;
/// Message by MODSEQ of its last change.
pub(crate) const CHANGED: u8 = 34;
/// Expunged UID by MODSEQ.
pub(crate) const VANISHED: u8 = 35;
/// Expunged UIDs by block (`uids.rs`).
pub(crate) const HOLES: u8 = 36;
/// UID of a message with `\Deleted`, so that EXPUNGE need not look for them.
pub(crate) const MARKED: u8 = 37;
/// Keywords that messages of a folder have or had.
pub(crate) const KEYWORDS: u8 = 38;
/// Digests of a message (`digests.rs`). Local to the replica.
pub(crate) const DIGESTS: u8 = 39;
/// The restore state of a folder (`restore.rs`).
pub(crate) const RESTORE: u8 = 40;
/// UIDs reserved for the messages of a restore's source, by block (`uids.rs`); all are also holes.
pub(crate) const RESERVED: u8 = 41;
/// Source of a message that was imported: the UID that it got.
pub(crate) const IMPORTED: u8 = 42;
/// The counters of a mailbox's deleted mail (`vault.rs`).
pub(crate) const VAULT: u8 = 43;
/// Deleted message that is kept, by mailbox and number.
pub(crate) const KEPT: u8 = 44;
/// The total of the deleted mail that is kept for all mailboxes.
pub(crate) const VAULT_TOTAL: u8 = 45;

/// The tags of a folder's keys besides its own record and its messages. All these keys start with mailbox and folder.
pub(crate) const OF_FOLDER: [u8; 12] = [
    DIGESTED,
    FLAG_BLOCK,
    DIGEST_FAMILY,
    CHANGED,
    VANISHED,
    HOLES,
    MARKED,
    KEYWORDS,
    DIGESTS,
    RESTORE,
    RESERVED,
    IMPORTED,
];

pub(crate) const QUEUE: u8 = 50;
/// Marks a queue entry or list post as restored from a backup. It outlives the entry, which is thus restored only once.
pub(crate) const BROUGHT_BACK: u8 = 51;
/// Queue entry: its parameters, if it has any (`queue_parameters.rs`).
pub(crate) const QUEUE_PARAMETERS: u8 = 95;

/// Body: number of references and length, then where this replica keeps it, unless it is remote.
pub(crate) const BODY: u8 = 60;
/// Chunk of an upload that waits to be claimed.
pub(crate) const CHUNK: u8 = 61;
/// Number of such chunks.
pub(crate) const CHUNKS: u8 = 62;

/// Counts of a mailing list in its home (`lists.rs`).
pub(crate) const LIST_HEAD: u8 = 70;
/// Post of a list that is being expanded, with its body.
pub(crate) const LIST_POST: u8 = 71;
/// The record of an address of a list.
pub(crate) const LIST_MEMBER: u8 = 72;
/// Post of a list that waits for a moderator, with its body.
pub(crate) const LIST_HELD: u8 = 73;
/// Mailing list whose archive was opened here: its mailbox has the number of the list.
pub(crate) const LIST_OPENED: u8 = 74;
/// Post of a list that waits for a digest, with its body (`list_digests.rs`).
pub(crate) const LIST_DIGEST: u8 = 215;

/// Counters and link key of a mailbox's quarantine (`quarantine.rs`).
pub(crate) const QUARANTINE: u8 = 80;
/// Quarantined message, by mailbox and number.
pub(crate) const QUARANTINED: u8 = 81;
/// Identity of a quarantined message, by mailbox, so that a restore does not add it a second time.
pub(crate) const QUARANTINED_IDENTITY: u8 = 82;
/// Directory: the blocks of all recalls (`recall.rs`).
pub(crate) const RECALL_BLOCKS: u8 = 83;

/// A bucket of the greylist (`greylist.rs`).
pub(crate) const GREYLIST: u8 = 85;
/// Mailbox: the recipients that it submitted recently (`sending.rs`).
pub(crate) const SENT: u8 = 86;
/// Mailbox: the recipients of its recent Sieve redirects (`sending.rs`).
pub(crate) const REDIRECTED: u8 = 210;

/// Report about a domain, by day of arrival (`reports.rs`).
pub(crate) const REPORT: u8 = 90;

/// Record of a support desk, by space and key (`desk.rs`).
pub(crate) const DESK_RECORD: u8 = 100;
/// Record space: the highest version that it has assigned.
pub(crate) const DESK_SPACE: u8 = 101;

/// Mailbox, in the directory: the password that a user or the support desk set (`credentials.rs`).
pub(crate) const PASSWORD: u8 = 110;
/// Mailbox, in the directory: its login history.
pub(crate) const LOGINS: u8 = 111;
/// Mailbox, in the directory: its sign-in rules and enrolment period (`sign_in.rs`).
pub(crate) const SIGN_IN_RULES: u8 = 112;
/// Mailbox, in the directory: its second factor and app passwords (`security.rs`).
pub(crate) const SECURITY: u8 = 170;
/// Mailbox, in the directory: its browser sessions.
pub(crate) const SESSIONS: u8 = 171;
/// Mailbox, in the directory: its passkeys (`passkeys.rs`).
pub(crate) const PASSKEYS: u8 = 174;
/// Mailbox, in the directory: the encrypted key of its second factor.
pub(crate) const SEALED_TOTP: u8 = 229;
/// Mailbox, in the directory: its user at the identity provider (`sign_on.rs`).
pub(crate) const SIGN_ON: u8 = 228;
/// Mailbox, in the directory: its user's forwarding and sender lists (`mail_settings.rs`).
pub(crate) const MAIL_SETTINGS: u8 = 175;

/// Mailbox, in the directory: the ACL entries of its folders (`sharing.rs`).
pub(crate) const ACL: u8 = 125;
/// Address that a share names, and the share's mailbox: the mailbox that the share is bound to.
pub(crate) const SHARE_BINDING: u8 = 126;

/// Mailbox, in the directory: how often its sessions were ended (`epochs.rs`).
pub(crate) const EPOCHS: u8 = 195;
/// Address, in the directory: its former holders, and the bindings of references to it (`references.rs`).
pub(crate) const ADDRESS_HISTORY: u8 = 196;
/// Name of a desk, in the directory: the addresses of its staff and approvers.
pub(crate) const STAFF: u8 = 197;

/// Mailbox, in the directory: the addresses that it was renamed from (`renames.rs`).
pub(crate) const PREVIOUS_ADDRESSES: u8 = 205;
/// Domain, in the directory: the names that it was renamed from.
pub(crate) const PREVIOUS_DOMAINS: u8 = 206;

/// Post that is being expanded, and whose copies are queued as held (`post_controls.rs`).
pub(crate) const POST_HOLD: u8 = 226;

/// In any group: the backup that holds its remote bodies (`base.rs`).
pub(crate) const BASE: u8 = 230;
/// In any group: its latest takeover from another cluster (`takeover.rs`).
pub(crate) const SUCCESSION: u8 = 234;
/// In any group: whether it is sealed (`demotion.rs`).
pub(crate) const DEMOTION: u8 = 235;

/// Address, in the directory: the id that its next mailbox gets (`reserved_ids.rs`).
pub(crate) const RESERVED_ID: u8 = 249;
/// In any group: the index and time of its last command (`history.rs`).
pub(crate) const LAST_COMMAND: u8 = 250;
/// In any group: the epochs of its history.
pub(crate) const HISTORY_EPOCHS: u8 = 251;
/// In any group: a process that has opened one of these epochs.
pub(crate) const PROPOSER: u8 = 252;
/// In any group: its generation (`generations.rs`).
pub(crate) const GENERATION: u8 = 253;
/// In the directory: the latest fork of the cluster's history.
pub(crate) const FORK: u8 = 254;

/// Mailbox: its legal hold, in its partition (`legal_hold.rs`).
pub(crate) const LEGAL_HOLD: u8 = 242;
/// Directory: the id of a deleted mailbox that was restored, by its identity (`lifecycle.rs`).
pub(crate) const RESTORED_MAILBOX: u8 = 243;
/// Directory: a change of a legal hold, by number.
pub(crate) const HOLD_CHANGE: u8 = 244;
/// Directory: the number of the last such change.
pub(crate) const LAST_HOLD_CHANGE: u8 = 245;
/// Mailbox: its keep period, in the directory and in its partition (`keep.rs`).
pub(crate) const KEEP_PERIOD: u8 = 246;
/// Mailbox: the number of kept copies in its vault (`vault.rs`).
pub(crate) const KEPT_COPIES: u8 = 247;

/// A slot of the table that finds shared chunks by their hash (`shared_bodies.rs`).
pub(crate) const SHARED_BODY: u8 = 120;

/// Flags of the messages in a block of UIDs (`flag_blocks.rs`).
pub(crate) const FLAG_BLOCK: u8 = 135;
/// Digests of a message, by folder, family and UID, for families other than 0 (`digests.rs`). Local to the replica.
pub(crate) const DIGEST_FAMILY: u8 = 136;
/// Folder: the messages whose digests were computed ahead (`index_ahead.rs`). Local to the replica.
pub(crate) const DIGESTED: u8 = 238;
/// Present once the derived data of the base has been imported (`derived/`). Local to the replica.
pub(crate) const DERIVED_LOADED: u8 = 239;

/// Mailbox that is used through JMAP: the head of its history (`email_history.rs`).
pub(crate) const EMAIL_HISTORY: u8 = 160;
/// Event of that history, by mailbox, MODSEQ, folder and UID.
pub(crate) const EMAIL_EVENT: u8 = 161;
/// The email index of a mailbox (`emails/layout.rs`). Local to the replica.
pub(crate) const EMAIL_INDEX: u8 = 162;

/// Mailbox, in the directory: its latest move to another partition (`moves/`).
pub(crate) const MOVE: u8 = 180;
/// Number of unfinished moves, in the directory.
pub(crate) const UNFINISHED_MOVES: u8 = 181;
/// Mailbox that has moved or is moving: whether this partition serves it.
pub(crate) const RESIDENCE: u8 = 182;
/// Key that changed in the source of a move, by mailbox and number.
pub(crate) const MOVE_LOG: u8 = 183;
/// The target's copy of a body, by mailbox and the source's body id. Holds a reference.
pub(crate) const MOVED_BODY: u8 = 184;
/// Mailbox: the log index from which its keys of [`MOVED_OUTCOME`] are removed.
pub(crate) const MOVED_OUTCOMES_EXPIRY: u8 = 185;
/// Mailbox: the last key that the cleanup after its move has removed.
pub(crate) const MOVE_CLEANUP: u8 = 186;
/// Outcome of a command from before the end of a move, by mailbox and command id.
pub(crate) const MOVED_OUTCOME: u8 = 187;

/// Whether this version knows the tag. A later version may store others, whose meaning is unknown here.
pub(crate) fn is_known(tag: u8) -> bool {
    matches!(
        tag,
        POSITION..=REMEMBERED
            | COUNTERS..=TAGGED
            | HEAD..=VAULT_TOTAL
            | QUEUE..=BROUGHT_BACK
            | QUEUE_PARAMETERS
            | BODY..=CHUNKS
            | GREYLIST..=SENT
            | REDIRECTED
            | LIST_HEAD..=LIST_OPENED | LIST_DIGEST
            | QUARANTINE..=RECALL_BLOCKS
            | REPORT | POST_HOLD
            | BASE
            | SUCCESSION..=DEMOTION
            | RESERVED_ID..=FORK
            | LEGAL_HOLD..=KEPT_COPIES
            | PREVIOUS_ADDRESSES..=PREVIOUS_DOMAINS
            | SHARED_BODY
            | FLAG_BLOCK..=DIGEST_FAMILY
            | DIGESTED..=DERIVED_LOADED
            | EMAIL_HISTORY..=EMAIL_INDEX
            | PASSWORD..=SIGN_IN_RULES
            | SECURITY..=SESSIONS | PASSKEYS
            | SEALED_TOTP | SIGN_ON
            | MAIL_SETTINGS
            | MOVE..=MOVED_OUTCOME
            | ACL..=SHARE_BINDING | EPOCHS..=STAFF
            | DESK_RECORD..=DESK_SPACE
    )
}

/// Whether a key is local to this replica: not compared with other replicas, and not in snapshots.
pub(crate) fn is_local(key: &[u8]) -> bool {
    key == [POSITION]
        || matches!(key.first(), Some(&(DIGESTS | DIGEST_FAMILY | EMAIL_INDEX | DIGESTED | DERIVED_LOADED)))
}

/// The key with its space in front.
pub(crate) fn in_space(space: u32, key: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(4 + key.len());
    out.extend_from_slice(&space.to_be_bytes());
    out.extend_from_slice(key);
    out
}

/// Calls `read` with what [`in_space`] returns, without an allocation for a key of the usual length.
pub(crate) fn with_space<T>(space: u32, key: &[u8], read: impl FnOnce(&[u8]) -> T) -> T {
    let mut buffer = [0_u8; 64];
    let Some(whole) = buffer.get_mut(..4 + key.len()) else { return read(&in_space(space, key)) };
    whole[..4].copy_from_slice(&space.to_be_bytes());
    whole[4..].copy_from_slice(key);
    read(whole)
}

/// The first key after all that start with `prefix`.
pub(crate) fn after(prefix: &[u8]) -> Vec<u8> {
    let mut out = prefix.to_vec();
    while let Some(last) = out.pop() {
        if last < u8::MAX {
            out.push(last + 1);
            return out;
        }
    }
    // Only a prefix of all 0xff bytes gets here, and tags below 0xff never form one.
    vec![u8::MAX; 5]
}

fn join(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let mut out = Vec::with_capacity(1 + parts.iter().map(|part| part.len()).sum::<usize>());
    out.push(tag);
    for part in parts {
        out.extend_from_slice(part);
    }
    out
}

pub(crate) fn root_group(group: u32) -> Vec<u8> {
    join(ROOT_GROUP, &[&group.to_be_bytes()])
}

pub(crate) fn recent(slot: u64) -> Vec<u8> {
    join(RECENT, &[&slot.to_be_bytes()])
}

pub(crate) fn remembered(id: CommandId) -> Vec<u8> {
    join(REMEMBERED, &[&id.0.to_be_bytes()])
}

pub(crate) fn text(tag: u8, text: &str) -> Vec<u8> {
    join(tag, &[text.as_bytes()])
}

/// The key of a directory record when it has tagged fields.
pub(crate) fn tagged(key: &[u8]) -> Vec<u8> {
    join(TAGGED, &[key])
}

pub(crate) fn partition(partition: u32) -> Vec<u8> {
    join(PARTITION, &[&partition.to_be_bytes()])
}

/// The key for [`MAILBOX`], [`FORWARDING`], [`HEAD`] and [`VAULT`], and the prefix of all keys of a mailbox under one
/// tag.
pub(crate) fn mailbox(tag: u8, mailbox: MailboxId) -> Vec<u8> {
    join(tag, &[&mailbox.0.to_be_bytes()])
}

/// The key for [`FOLDER`], [`KEYWORDS`] and [`RESTORE`], and the prefix of all keys of a folder under one tag.
pub(crate) fn folder(tag: u8, mailbox: MailboxId, folder: FolderId) -> Vec<u8> {
    join(tag, &[&mailbox.0.to_be_bytes(), &folder.0.to_be_bytes()])
}

pub(crate) fn folder_name(mailbox: MailboxId, name: &str) -> Vec<u8> {
    join(FOLDER_NAME, &[&mailbox.0.to_be_bytes(), name.as_bytes()])
}

pub(crate) fn message(mailbox: MailboxId, folder: FolderId, uid: Uid) -> Vec<u8> {
    by_uid(MESSAGE, mailbox, folder, uid)
}

/// The key for [`MESSAGE`], [`MARKED`] and [`DIGESTS`].
pub(crate) fn by_uid(tag: u8, mailbox: MailboxId, folder: FolderId, uid: Uid) -> Vec<u8> {
    join(tag, &[&mailbox.0.to_be_bytes(), &folder.0.to_be_bytes(), &uid.0.to_be_bytes()])
}

/// The key for [`HOLES`].
pub(crate) fn holes(mailbox: MailboxId, folder: FolderId, block: u32) -> Vec<u8> {
    join(HOLES, &[&mailbox.0.to_be_bytes(), &folder.0.to_be_bytes(), &block.to_be_bytes()])
}

pub(crate) fn reserved(mailbox: MailboxId, folder: FolderId, block: u32) -> Vec<u8> {
    join(RESERVED, &[&mailbox.0.to_be_bytes(), &folder.0.to_be_bytes(), &block.to_be_bytes()])
}

pub(crate) fn imported(mailbox: MailboxId, folder: FolderId, source: u128) -> Vec<u8> {
    join(IMPORTED, &[&mailbox.0.to_be_bytes(), &folder.0.to_be_bytes(), &source.to_be_bytes()])
}

pub(crate) fn kept(mailbox: MailboxId, number: u64) -> Vec<u8> {
    join(KEPT, &[&mailbox.0.to_be_bytes(), &number.to_be_bytes()])
}

/// The key for [`CHANGED`] and [`VANISHED`].
pub(crate) fn log(tag: u8, mailbox: MailboxId, folder: FolderId, mod_seq: ModSeq, uid: Uid) -> Vec<u8> {
    join(
        tag,
        &[&mailbox.0.to_be_bytes(), &folder.0.to_be_bytes(), &mod_seq.0.to_be_bytes(), &uid.0.to_be_bytes()],
    )
}

pub(crate) fn queue_parameters(id: QueueId) -> Vec<u8> {
    join(QUEUE_PARAMETERS, &[&id.0.to_be_bytes()])
}

pub(crate) fn queue(id: QueueId) -> Vec<u8> {
    join(QUEUE, &[&id.0.to_be_bytes()])
}

pub(crate) fn brought_back(id: QueueId) -> Vec<u8> {
    join(BROUGHT_BACK, &[&id.0.to_be_bytes()])
}

/// The key for [`LIST`], [`LIST_ARCHIVE`], [`LIST_HEAD`] and [`LIST_OPENED`], and the prefix of all keys of a list
/// under one tag.
pub(crate) fn list(tag: u8, list: ListId) -> Vec<u8> {
    join(tag, &[&list.0.to_be_bytes()])
}

/// The key for [`LIST_POST`], [`LIST_HELD`], [`LIST_DIGEST`] and [`POST_HOLD`].
pub(crate) fn list_post(tag: u8, list: ListId, id: QueueId) -> Vec<u8> {
    join(tag, &[&list.0.to_be_bytes(), &id.0.to_be_bytes()])
}

/// Several lists may have had the address, one after the other.
pub(crate) fn deleted_list(address: &str, list: ListId) -> Vec<u8> {
    join(DELETED_LIST, &[address.as_bytes(), &list.0.to_be_bytes()])
}

pub(crate) fn list_member(list: ListId, address: &str) -> Vec<u8> {
    join(LIST_MEMBER, &[&list.0.to_be_bytes(), address.as_bytes()])
}

pub(crate) fn body(id: BodyId) -> Vec<u8> {
    join(BODY, &[&id.0.to_be_bytes()])
}

/// The body in a key of [`BODY`].
pub(crate) fn body_of(key: &[u8]) -> Option<BodyId> {
    let [BODY, id @ ..] = key else { return None };
    id.try_into().ok().map(u64::from_be_bytes).map(BodyId)
}

/// The prefix of all chunks of an upload.
pub(crate) fn upload(id: UploadId) -> Vec<u8> {
    join(CHUNK, &[&id.0.to_be_bytes()])
}

pub(crate) fn chunk(id: UploadId, number: u32) -> Vec<u8> {
    join(CHUNK, &[&id.0.to_be_bytes(), &number.to_be_bytes()])
}

/// The block at the end of a key of [`HOLES`].
pub(crate) fn last_block(key: &[u8]) -> Option<u32> {
    key.last_chunk::<4>().map(|bytes| u32::from_be_bytes(*bytes))
}

/// The UID at the end of a key of a message or of one of its related records.
pub(crate) fn last_uid(key: &[u8]) -> Option<Uid> {
    key.last_chunk::<4>().map(|bytes| Uid(u32::from_be_bytes(*bytes)))
}

/// The MODSEQ in a key of [`CHANGED`] or [`VANISHED`].
pub(crate) fn log_mod_seq(key: &[u8]) -> Option<ModSeq> {
    key.get(17..).and_then(|rest| rest.first_chunk::<8>()).map(|bytes| ModSeq(u64::from_be_bytes(*bytes)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_is_the_first_key_beyond_a_prefix() {
        assert_eq!(after(&[1, 2]), vec![1, 3]);
        assert_eq!(after(&[1, 0xff, 0xff]), vec![2]);
    }

    /// Reads the tags from this file, one per line. A tag that `is_known` lacks would make backups unloadable.
    #[test]
    fn every_tag_is_known_and_no_other() {
        let tag = |line: &str| {
            let (name, value) = line.strip_prefix("pub(crate) const ")?.split_once(": u8 = ")?;
            let value = value.trim_end_matches(';').parse::<u8>().ok()?;
            (!name.starts_with("ROOT_")).then_some(value)
        };
        let tags: Vec<u8> = include_str!("keys.rs").lines().filter_map(tag).collect();
        assert!(tags.len() > 40, "{tags:?}");
        for tag in 0..=u8::MAX {
            assert_eq!(is_known(tag), tags.contains(&tag), "{tag}");
        }
    }

    #[test]
    fn uid_and_mod_seq_are_read_back_from_a_log_key() {
        let key = log(VANISHED, MailboxId(3), FolderId(4), ModSeq(5), Uid(6));
        assert_eq!((log_mod_seq(&key), last_uid(&key)), (Some(ModSeq(5)), Some(Uid(6))));
    }
}
