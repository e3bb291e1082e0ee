//! Object names and records, as `docs/reference/backup-format.md` describes them. Decoding is bounded: any input yields
//! a value or an error.

use std::{fmt, str::FromStr};

use jiff::tz::TimeZone;
use quorumail_store::{BodyHash, STATE_FORMAT, Timestamp};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::RepositoryError;

/// The format of repositories, packs, manifests and archive runs. This version reads all up to it.
pub const FORMAT: u8 = 1;
/// The format of the objects that older versions do not know, such as pins and fences.
pub(crate) const BASE_FORMAT: u8 = 2;
/// [`STATE_FORMAT`] of the records in backups of format 1, 2 and so on. Existing entries must never change.
const STATE_FORMATS: [u32; FORMAT as usize] = [5];
const _: () = assert!(
    STATE_FORMATS[FORMAT as usize - 1] == STATE_FORMAT,
    "backups hold records of the store, and these have a new format: give backups a new FORMAT, add STATE_FORMAT to STATE_FORMATS, have \
     backups of the older formats read, and keep a sample of the new one (docs/reference/formats.md)"
);

/// Keyed BLAKE3 of plaintext.
pub(crate) type Hash = [u8; 32];

/// Names a pack: 128 random bits.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PackId(pub [u8; 16]);

impl PackId {
    pub(crate) fn random() -> Self {
        Self(rand::random())
    }

    /// Parses an object name.
    pub(crate) fn from_object(name: &str) -> Option<Self> {
        let (folder, hex) = name.strip_prefix("packs/")?.split_once('/')?;
        let id = u128::from_str_radix(hex, 16).ok()?;
        let id = Self(id.to_be_bytes());
        (hex.len() == 32 && hex.starts_with(folder) && id.object() == name).then_some(id)
    }

    /// The name of its object.
    pub(crate) fn object(&self) -> String {
        let hex = self.to_string();
        format!("packs/{}/{hex}", &hex[..2])
    }
}

impl fmt::Display for PackId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

impl fmt::Debug for PackId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A blob's location and hash.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct BlobRef {
    /// Keyed BLAKE3 of the plaintext.
    pub hash: [u8; 32],
    /// The pack that holds it.
    pub pack: PackId,
    /// Its offset in the pack, in bytes.
    pub offset: u32,
    /// Its encrypted length, in bytes.
    pub len: u32,
}

impl BlobRef {
    /// The location of its redundant copy, if it has one. Earlier versions wrote none.
    pub(crate) fn copy(self) -> Self {
        Self { offset: self.offset.saturating_add(self.len), ..self }
    }
}

/// Names a backup; sorts by the time of its start. `20261125T174800Z-1a2b3c`.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct BackupId(String);

/// Random bits among the 24 that follow the time in a name. The others are milliseconds.
const RANDOM_BITS: u32 = 14;

impl BackupId {
    /// A new id for a backup that started at this instant.
    pub fn new(started: Timestamp) -> Self {
        let time = zoned(started).strftime("%Y%m%dT%H%M%SZ").to_string();
        // Backups within one second must sort by their start, because the newest is the parent of the next.
        let millis = u32::try_from(started.0.rem_euclid(1000)).expect("it is less than 1000");
        Self(format!("{time}-{:06x}", millis << RANDOM_BITS | rand::random::<u32>() >> (32 - RANDOM_BITS)))
    }

    /// When it started, to the second.
    pub fn instant(&self) -> Timestamp {
        let time = jiff::civil::DateTime::strptime("%Y%m%dT%H%M%SZ", &self.0[..16]);
        let zoned = time.and_then(|time| time.to_zoned(TimeZone::UTC));
        Timestamp(zoned.map_or(0, |time| time.timestamp().as_millisecond()))
    }

    /// The name of its manifest.
    pub(crate) fn object(&self) -> String {
        format!("backups/{self}")
    }
}

impl FromStr for BackupId {
    type Err = RepositoryError;

    fn from_str(text: &str) -> Result<Self, RepositoryError> {
        let is_id = text.len() == 23
            && text.is_ascii()
            && jiff::civil::DateTime::strptime("%Y%m%dT%H%M%SZ", &text[..16]).is_ok()
            && text.as_bytes()[16] == b'-'
            && text[17..].bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'));
        if is_id {
            return Ok(Self(text.to_owned()));
        }
        let shown: String = text.chars().take(64).collect();
        Err(RepositoryError::BadConfiguration(format!(
            "`{shown}` is not a valid backup name; names look like 20261125T174800Z-1a2b3c"
        )))
    }
}

impl TryFrom<String> for BackupId {
    type Error = RepositoryError;
    fn try_from(text: String) -> Result<Self, RepositoryError> {
        text.parse()
    }
}

impl From<BackupId> for String {
    fn from(id: BackupId) -> Self {
        id.0
    }
}

impl fmt::Display for BackupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// An entry in the pack table of a group's root.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PackBytes {
    pub(crate) id: PackId,
    /// Length of the whole object.
    pub(crate) bytes: u64,
}

/// A blob's location, with the pack given as an index into a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Place {
    pub(crate) pack: u32,
    pub(crate) offset: u32,
    pub(crate) len: u32,
}

/// The root of a group's backup, which refers to all of its data.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct GroupRoot {
    /// Packs that this root and its runs refer to, in order of first use.
    pub(crate) packs: Vec<PackBytes>,
    pub(crate) chunks: Vec<ChunkEntry>,
    pub(crate) runs: Vec<RunEntry>,
}

/// A part of the state: pairs in ascending order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ChunkEntry {
    pub(crate) first_key: Vec<u8>,
    pub(crate) hash: Hash,
    pub(crate) at: Place,
    /// The number of messages in it, for reporting the impact of its loss.
    pub(crate) messages: u32,
}

/// The bodies of one range of body ids, [`RUN_BODIES`] ids each.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RunEntry {
    /// Number of the range.
    pub(crate) range: u64,
    pub(crate) hash: Hash,
    pub(crate) at: Place,
    /// BLAKE3 of the ids, lengths and checked hashes in it. If it equals the parent's, the run need not be read.
    pub(crate) ids: Hash,
    pub(crate) bodies: u32,
    /// Sum of the bodies' lengths.
    pub(crate) bytes: u64,
    /// For each pack that this run refers to: its index in the root's table, and the encrypted bytes in use.
    pub(crate) uses: Vec<(u32, u64)>,
}

impl RunEntry {
    /// The `ids` of a run that lists fewer than `bodies`. No hash equals it, so the next backup tries them again.
    pub(crate) const INCOMPLETE: Hash = [0; 32];

    pub(crate) fn is_incomplete(&self) -> bool {
        self.ids == Self::INCOMPLETE
    }
}

/// Body ids in the range of a run.
pub(crate) const RUN_BODIES: u64 = 8192;

/// The locations of the bodies of one range, ascending by id.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BodyRun {
    /// In order of first use.
    pub(crate) packs: Vec<PackId>,
    pub(crate) bodies: Vec<RunBody>,
}

/// A body in a run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RunBody {
    pub(crate) id: u64,
    pub(crate) hash: Hash,
    /// The pack number indexes the run's own table.
    pub(crate) at: Place,
    /// Plaintext length in bytes.
    pub(crate) len: u32,
    /// The store's hash of the body, if its bytes were checked against one. A list of these follows the run's record.
    #[serde(skip)]
    pub(crate) checked: Option<BodyHash>,
}

impl BodyRun {
    /// A run without any checked hash has no list, so that older versions can read it.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let hashes: Vec<_> = self.bodies.iter().map(|body| body.checked).collect();
        if hashes.iter().all(Option::is_none) { encode(self) } else { encode(&(self, hashes)) }
    }

    pub(crate) fn decode(object: &str, bytes: &[u8]) -> Result<Self, RepositoryError> {
        let invalid = || RepositoryError::damaged(object, "its record cannot be decoded");
        let (mut run, rest) = postcard::take_from_bytes::<Self>(bytes).map_err(|_| invalid())?;
        if !rest.is_empty() {
            let hashes: Vec<Option<BodyHash>> = decode(object, rest)?;
            if hashes.len() != run.bodies.len() {
                return Err(invalid());
            }
            run.bodies.iter_mut().zip(hashes).for_each(|(body, hash)| body.checked = hash);
        }
        Ok(run)
    }

    pub(crate) fn find(&self, id: u64) -> Option<&RunBody> {
        self.bodies.get(self.bodies.binary_search_by_key(&id, |body| body.id).ok()?)
    }

    /// The location of one of its bodies.
    pub(crate) fn blob(&self, body: &RunBody) -> Option<BlobRef> {
        let pack = *self.packs.get(body.at.pack as usize)?;
        Some(BlobRef { hash: body.hash, pack, offset: body.at.offset, len: body.at.len })
    }
}

impl GroupRoot {
    /// The chunks of the replicated state. Those of derived data follow them.
    pub(crate) fn state_chunks(&self) -> &[ChunkEntry] {
        &self.chunks[..self.chunks.partition_point(|chunk| chunk.first_key.first() != Some(&u8::MAX))]
    }

    /// Resolves a location against the root's pack table.
    pub(crate) fn blob(&self, hash: Hash, at: Place) -> Option<BlobRef> {
        let pack = self.packs.get(at.pack as usize)?.id;
        Some(BlobRef { hash, pack, offset: at.offset, len: at.len })
    }
}

pub(crate) fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    postcard::to_vec(value).expect("records of the format hold no type that postcard refuses")
}

/// Reads a record that takes up all of `bytes`.
pub(crate) fn decode<T: DeserializeOwned>(object: &str, bytes: &[u8]) -> Result<T, RepositoryError> {
    match postcard::take_from_bytes(bytes) {
        Ok((value, [])) => Ok(value),
        _ => Err(RepositoryError::damaged(object, "its record cannot be decoded")),
    }
}

/// Encodes text as part of an object name: each byte other than a letter, a digit or `-` becomes `_` and two hex
/// digits.
pub(crate) fn escape(text: &str) -> String {
    let mut name = String::new();
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || byte == b'-' {
            name.push(byte.into());
        } else {
            name += &format!("_{byte:02x}");
        }
    }
    name
}

/// The inverse of [`escape`].
pub(crate) fn unescape(name: &str) -> Option<String> {
    let mut parts = name.split('_');
    let mut bytes = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (hex, rest) = part.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(hex, 16).ok()?);
        bytes.extend_from_slice(rest.as_bytes());
    }
    String::from_utf8(bytes).ok()
}

fn zoned(at: Timestamp) -> jiff::Zoned {
    jiff::Timestamp::from_millisecond(at.0).unwrap_or(jiff::Timestamp::UNIX_EPOCH).to_zoned(TimeZone::UTC)
}

/// Formats an instant for messages: `2026-11-25T17:48:00Z`.
pub(crate) fn instant(at: Timestamp) -> String {
    zoned(at).strftime("%Y-%m-%dT%H:%M:%SZ").to_string()
}

/// The wall clock.
pub(crate) fn now() -> Timestamp {
    Timestamp(jiff::Timestamp::now().as_millisecond())
}

/// Whether a listed name belongs to another program, such as `.DS_Store`, `Thumbs.db` or `@eaDir/x`. Listings leave
/// these out, so they are never read or deleted.
pub(crate) fn is_foreign(name: &str) -> bool {
    let (folders, file) = name.rsplit_once('/').unwrap_or(("", name));
    let is_ours = file == "repository.json"
        || file.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'));
    // The folder below `archive` is a cluster's uid, which may start with any character.
    let exempt = if name.starts_with("archive/") { 2 } else { 0 };
    !is_ours || folders.split('/').skip(exempt).any(|folder| folder.starts_with(['.', '@']))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_sort_by_the_instant_to_the_millisecond() {
        let ids: Vec<String> =
            (0..3000).map(|at| BackupId::new(Timestamp(1_795_600_000_000 + at)).to_string()).collect();
        assert!(ids.is_sorted());
        assert!(ids.iter().all(|id| id.parse::<BackupId>().is_ok_and(|read| read.to_string() == *id)));
    }

    #[test]
    fn ids_come_back_from_their_names() {
        let pack = PackId::random();
        assert_eq!(PackId::from_object(&pack.object()), Some(pack));
        for bad in ["packs/00/1", "packs/xx/00000000000000000000000000000000", "keys/a", "packs/+1/+1"] {
            assert_eq!(PackId::from_object(bad), None, "{bad}");
        }
        let started = Timestamp(1_795_628_880_000);
        let id = BackupId::new(started);
        assert!(id.to_string().starts_with("20261125T") && id.instant() == started, "{id}");
        assert_eq!(id.to_string().parse::<BackupId>().unwrap(), id);
        for bad in ["", "20261125T174800Z-1A2B3C", "20261325T174800Z-1a2b3c", "2026112ßT174800Z-1a2b3"] {
            assert!(bad.parse::<BackupId>().is_err(), "{bad}");
        }
    }
}
