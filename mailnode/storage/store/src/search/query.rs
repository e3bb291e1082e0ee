//! The query for a text search, and its reply.
//!
//! It travels between nodes like a [`Query`](crate::Query), under a format byte of its own. A node that does not know
//! the format replies with something else, and the node that asked then reads the messages itself.

use bytes::Bytes;
use quorumail_text::{TextHits, TextKey};
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use crate::{FolderId, MailboxId, query_kind::QueryKind};

/// First byte of the query and of its reply; far above the formats of `Query` and `Reply`.
const FORMAT: u8 = QueryKind::Search as u8;

/// Asks for one bounded step of a search in a folder.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SearchQuery {
    /// The mailbox that holds the folder.
    pub mailbox: MailboxId,
    /// The folder.
    pub folder: FolderId,
    /// Each is searched for on its own.
    pub keys: Vec<TextKey>,
    /// The messages to search. UIDs that are not in use match nothing.
    #[serde(with = "bitmap")]
    pub uids: RoaringBitmap,
}

#[derive(Serialize, Deserialize)]
struct Uids(#[serde(with = "bitmap")] RoaringBitmap);

impl SearchQuery {
    /// The bytes for [`Store::query_bytes`](crate::Store::query_bytes).
    pub fn encode(&self) -> Bytes {
        // A node of an older release does not read the last part, and so compares accents.
        let ignores_accents: Vec<bool> =
            self.keys.iter().map(|key| key.unaccented_needle().is_some()).collect();
        crate::database::records::encode(&(FORMAT, self, ignores_accents)).into()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (mut query, rest): (Self, _) = postcard::take_from_bytes(bytes.strip_prefix(&[FORMAT])?).ok()?;
        let ignores_accents: Vec<bool> = postcard::from_bytes(rest).unwrap_or_default();
        for (key, _) in query.keys.iter_mut().zip(ignores_accents).filter(|(_, ignores)| *ignores) {
            *key = key.clone().ignoring_accents();
        }
        Some(query)
    }

    pub(crate) fn encode_reply(TextHits { matching, undecided, remaining }: TextHits) -> Bytes {
        let matching: Vec<Uids> = matching.into_iter().map(Uids).collect();
        crate::database::records::encode(&(FORMAT, matching, Uids(undecided), Uids(remaining))).into()
    }

    /// Reads the reply. If the node that replied does not support the query, all messages are undecided.
    pub fn into_hits(self, reply: &[u8]) -> TextHits {
        let decoded: Option<(Vec<Uids>, Uids, Uids)> =
            reply.strip_prefix(&[FORMAT]).and_then(|reply| postcard::from_bytes(reply).ok());
        match decoded {
            Some((matching, Uids(undecided), Uids(remaining))) => {
                TextHits { matching: matching.into_iter().map(|uids| uids.0).collect(), undecided, remaining }
            }
            None => TextHits::all_undecided(self.keys.len(), self.uids),
        }
    }
}

/// A bitmap in the portable format of Roaring.
pub(crate) mod bitmap {
    use roaring::RoaringBitmap;
    use serde::{Deserialize, Deserializer, Serializer, de, ser};

    pub(crate) fn serialize<S: Serializer>(bitmap: &RoaringBitmap, serializer: S) -> Result<S::Ok, S::Error> {
        let mut bytes = Vec::with_capacity(bitmap.serialized_size());
        bitmap.serialize_into(&mut bytes).map_err(<S::Error as ser::Error>::custom)?;
        serializer.serialize_bytes(&bytes)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<RoaringBitmap, D::Error> {
        RoaringBitmap::deserialize_from(<&[u8]>::deserialize(deserializer)?).map_err(de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use quorumail_text::Scope;

    use super::*;
    use crate::{Query, Reply};

    #[test]
    fn a_query_that_ignores_accents_is_an_ordinary_one_for_an_older_node() {
        let of = |keys| SearchQuery {
            mailbox: MailboxId(1),
            folder: FolderId(2),
            keys,
            uids: RoaringBitmap::from([3]),
        };
        let key = TextKey::new(Scope::Text, "é");
        let (exact, query) =
            (of(vec![key.clone(), key.clone()]), of(vec![key.clone(), key.ignoring_accents()]));
        let older = crate::database::records::encode(&(FORMAT, &exact));
        assert!(query.encode().starts_with(&older));
        assert_eq!(SearchQuery::decode(&older), Some(exact));
        assert_eq!(SearchQuery::decode(&query.encode()), Some(query));
    }

    #[test]
    fn a_node_without_the_index_leaves_all_messages_to_the_caller() {
        let (keys, uids) = (vec![TextKey::new(Scope::Text, "x")], RoaringBitmap::from([3, 9]));
        let query = SearchQuery { mailbox: MailboxId(1), folder: FolderId(2), keys, uids: uids.clone() };
        assert_eq!(SearchQuery::decode(&query.encode()).as_ref(), Some(&query));
        let refusal = Reply::Unreadable(Query::decode(&query.encode()).unwrap_err().to_string());
        assert_eq!(query.into_hits(&refusal.encode()), TextHits::all_undecided(1, uids));
    }
}
