//! The replicated state machine: directory, mailboxes, messages, queue.
//!
//! Deterministic: no clock, no randomness, no I/O but its index (fjall). Time and ids arrive inside commands, so
//! replicas that applied the same log hold the same state. Group 0 holds the directory; every other group holds the
//! mailboxes and queue entries of one partition. Message bodies stay in the journal: the index holds their locations.
//! It knows neither Raft nor a socket.
//!
//! Identifiers, records, commands and queries are defined in [`quorumail_model`] and re-exported here.

mod body_store;
mod cold_storage;
mod commands;
mod copies;
mod database;
mod delivery;
mod derived;
mod directory;
pub mod emails;
mod error;
#[doc(hidden)]
pub mod key_tags;
mod keys;
mod lineage;
mod mailboxes;
mod moves;
mod queries;
mod query_kind;
mod search;
mod store;
mod verification;

// Named by the types of this crate; imported once for all modules.
use quorumail_message::{Address, Domain};

pub use body_store::bodies::{Bodies, BodyRef, CommandIndex, JournalBodies, KEPT_BODIES};
pub use body_store::body_hashes::{BodyCheck, HashPage, hash_body};
pub use body_store::body_query::{BodyQuery, BodyReply};
pub use body_store::compaction::{
    BodyRecord, Compacted, CompactionPolicy, Compactor, Segment, Segments, Space, WRITE_BUDGET,
};
pub use body_store::live::RECORD_OVERHEAD;
pub use body_store::presence::PresenceCheck;
pub use body_store::repair::{LostBody, Repair, RepairFailure};
pub use body_store::scrub::{Findings, Scrubbed};
pub use cold_storage::base::Base;
pub use cold_storage::cold::{DroppedBodies, LocalPage};
pub use cold_storage::remote::{
    BaseSource, FetchedBodies, Fetching, WantedBodies, fetching_query, unwrap_fetching_query,
};
pub use cold_storage::remote_places::RemotePage;
pub use commands::apply::REMEMBERED_COMMANDS;
pub use commands::preconditions::folders_hash;
pub use copies::backup::{BackupReader, PairKind, StateLoader, StatePair, StoredBody};
pub use copies::backup_moves::MovePair;
pub use copies::backup_selection::StateSelection;
pub use copies::claims::BodyClaimer;
pub use copies::export::{Export, ExportVisit, ExportedBody, ExportedMessage};
pub use copies::snapshot::{SNAPSHOT_FORMAT, SnapshotReader, SnapshotWriter};
pub use database::counts::IndexOperations;
#[cfg(feature = "simulation")]
pub use database::memory::MemoryIndex;
pub use database::recovery::DEFAULT_INDEX_CACHE;
#[doc(hidden)]
pub use database::usage::{IndexUsage, measure_index};
pub use delivery::list_choices::DeliveryChoices;
pub use delivery::list_digests::DigestPost;
pub use delivery::outcomes::{OutcomePage, OutcomeQuery};
pub use delivery::post_controls::ExpandingPost;
pub use delivery::queue_origin::{EntryWithOrigin, OriginQuery};
pub use derived::digest_rows::{DigestRows, DigestRowsQuery};
pub use derived::digests::Digests;
pub use derived::index_ahead::{IndexScope, IndexStep, MailboxSummary};
pub use derived::{DerivedImport, DerivedRecord};
pub use directory::epochs::SessionEpochs;
pub use directory::grants::Grants;
pub use directory::legal_hold::LegalHoldChange;
pub use directory::references::Referrer;
pub use directory::removals::{Removal, RemovedKind};
pub use directory::sign_in::SignInRules;
pub use directory::view::{DeletedList, DeletedMailbox, Directory, MailboxFeed, Resolution};
pub use lineage::demotion::Demotion;
pub use lineage::divergence::{Divergence, LogDigest, Provenance};
pub use lineage::generations::Fork;
pub use lineage::history::{Ancestry, GroupHistory, HistoryPoint};
pub use lineage::takeover::{Succession, TakeoverState};
pub use mailboxes::flags::max_keywords;
pub use mailboxes::folders::INBOX_NUMBER;
pub use mailboxes::restore::MAX_SOURCE_UID;
pub use mailboxes::threads::{reply_link, thread_link};
pub use mailboxes::vault::MAX_KEPT_MESSAGES;
pub use moves::{MovePage, MoveQuery, MoveReply};
pub use quorumail_model::*;
pub use quorumail_text::Indicators;
pub use search::copies::{CopyPage, CopyPlace, CopyQuery, FoundCopy, meets_criteria};
pub use search::{
    FileHits, FileQuery, FileReader, FileText, FolderAddress, MAX_FILE_TEXT, SearchGaps, SearchQuery,
    SearchTotals,
};
pub use store::{Change, LogCommand, STATE_FORMAT, Store};
pub use verification::capture::{Capture, MarkWatch};
pub use verification::state_digest::{StateDifference, StateDigest};
