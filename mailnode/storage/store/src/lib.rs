//! The replicated state machine: directory, mailboxes, messages, queue.
//!
//! Deterministic: no clock, no randomness, no I/O but its index (fjall). Time and ids arrive inside commands, so
//! replicas that applied the same log hold the same state. Group 0 holds the directory; every other group holds the
//! mailboxes and queue entries of one partition. Message bodies stay in the journal: the index keeps where they lie.
//! It knows neither Raft nor a socket.
//!
//! Identifiers, records, commands and queries are defined in [`quorumail_model`] and re-exported here.

mod accounts;
mod answers;
mod apply;
#[cfg(feature = "simulation")]
mod audit;
mod backup;
mod backup_moves;
mod base;
mod bodies;
mod body_hashes;
mod body_query;
mod body_table;
mod capture;
mod chunks;
mod cold;
mod columns;
mod compaction;
mod credentials;
mod data_cleanup;
mod delayed_sending;
mod demotion;
mod derived;
mod desk;
mod digest_rows;
mod digests;
mod directory;
mod display_names;
mod edits;
mod email_history;
pub mod emails;
mod entries;
mod epochs;
mod error;
mod export;
mod flag_blocks;
mod flag_ranges;
mod flags;
mod folder_marks;
mod folder_name;
mod folders;
mod gather;
mod generations;
mod grants;
mod greylist;
mod history;
mod index;
mod index_ahead;
mod index_cache;
mod keys;
mod lapsed;
mod legal_hold;
mod lifecycle;
mod lists;
mod live;
mod mail_settings;
#[cfg(feature = "simulation")]
mod memory;
mod message_reader;
mod messages;
mod moves;
mod multiappend;
mod operations;
mod preconditions;
mod quarantine;
mod queue;
mod queue_origin;
mod queue_parameters;
mod records;
mod recovery;
mod references;
mod remote;
mod remote_cache;
mod remote_places;
mod renames;
mod repair;
mod replay;
mod reports;
mod reserved_ids;
mod restore;
mod save_date;
mod scrub;
mod search;
mod security;
mod sending;
mod shared_bodies;
mod sharing;
mod sign_on;
mod snapshot;
mod state_digest;
mod store;
mod takeover;
mod tenancy;
mod threads;
mod txn;
mod vault;
mod write_back;

// Named by the types of this crate; imported once for all modules.
use quorumail_message::{Address, Domain};

pub use apply::REMEMBERED_COMMANDS;
pub use backup::{BackupReader, PairKind, StateLoader, StatePair, StoredBody};
pub use backup_moves::MovePair;
pub use base::Base;
pub use bodies::{Bodies, BodyRef, CommandIndex, JournalBodies, KEPT_BODIES};
pub use body_hashes::{BodyCheck, HashPage, hash_body};
pub use body_query::{BodyQuery, BodyReply};
pub use capture::{Capture, MarkWatch};
pub use cold::{DroppedBodies, LocalPage};
pub use compaction::{
    BodyRecord, Compacted, CompactionPolicy, Compactor, Segment, Segments, Space, WRITE_BUDGET,
};
pub use demotion::Demotion;
pub use derived::{DerivedImport, DerivedRecord};
pub use digest_rows::{DigestRows, DigestRowsQuery};
pub use digests::Digests;
pub use directory::{DeletedList, DeletedMailbox, Directory, Resolution};
pub use epochs::SessionEpochs;
pub use export::{Export, ExportVisit, ExportedBody, ExportedMessage};
pub use flags::max_keywords;
pub use folders::INBOX_NUMBER;
pub use generations::Fork;
pub use grants::Grants;
pub use history::{Ancestry, GroupHistory, HistoryPoint};
pub use index_ahead::{IndexScope, IndexStep, MailboxSummary};
pub use legal_hold::LegalHoldChange;
pub use live::RECORD_OVERHEAD;
#[cfg(feature = "simulation")]
pub use memory::MemoryIndex;
pub use moves::{MovePage, MoveQuery, MoveReply};
pub use preconditions::folders_hash;
pub use queue_origin::{EntryWithOrigin, OriginQuery};
pub use quorumail_model::*;
pub use recovery::DEFAULT_INDEX_CACHE;
pub use references::Referrer;
pub use remote::{BaseSource, FetchedBodies, Fetching, WantedBodies, fetching_query, unwrap_fetching_query};
pub use remote_places::RemotePage;
pub use repair::{LostBody, Repair};
pub use restore::MAX_SOURCE_UID;
pub use scrub::{Findings, Scrubbed};
pub use search::{FolderAddress, SearchQuery, SearchTotals};
pub use snapshot::{SNAPSHOT_FORMAT, SnapshotReader, SnapshotWriter};
pub use state_digest::{StateDifference, StateDigest};
pub use store::{Change, LogCommand, STATE_FORMAT, Store};
pub use takeover::{Succession, TakeoverState};
pub use threads::reply_link;
pub use vault::MAX_KEPT_MESSAGES;
