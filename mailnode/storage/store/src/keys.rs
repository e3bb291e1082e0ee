//! Keys of the index. All groups share one keyspace, so that one journal of the index orders all batches; each group
//! lives in a *space*, a number in front of its keys. Space 0 maps groups to spaces: a snapshot is installed into a
//! fresh space and takes over by changing one key.
//!
//! Numbers are big endian, so that keys sort in numeric order. The first byte of a group's key is one of
//! [`crate::key_tags`].

pub(crate) use crate::key_tags::*;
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
/// Key in [`ROOT`] that exists while the full-text index of cold mail is rebuilt (`search/rebuild.rs`).
pub(crate) const ROOT_SEARCH_REBUILD: u8 = 12;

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

    #[test]
    fn uid_and_mod_seq_are_read_back_from_a_log_key() {
        let key = log(VANISHED, MailboxId(3), FolderId(4), ModSeq(5), Uid(6));
        assert_eq!((log_mod_seq(&key), last_uid(&key)), (Some(ModSeq(5)), Some(Uid(6))));
    }
}
