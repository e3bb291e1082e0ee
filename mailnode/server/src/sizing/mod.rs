//! Derives a node's cache sizes, connection limits and background rates from its memory, its volume and its limit on
//! open files. [`Sizing::new`] is a pure function; [`runtime`] observes its inputs and applies the result.
//!
//! No value of a [`Sizing`] is below its crate's default, and up to 2 GiB of memory and 512 GiB of disk all equal it.

pub(crate) mod journal_space;
pub(crate) mod runtime;
#[cfg(test)]
mod tests;

use quorumail_access::auth::DEFAULT_CACHED_LOGINS;
use quorumail_config::{Compaction, ConfiguredRates, Limits, Scrub, Snapshots};
use quorumail_memory::{DEFAULT_LIMIT, Plan};
use quorumail_store::DEFAULT_INDEX_CACHE;
use quorumail_web::listener::Limits as HttpLimits;

const MIB: u64 = 1 << 20;
const HOUR: u64 = 3600;

/// Connection limits and the smaller caches grow in proportion to the memory, up to this much of it.
const MAX_SCALED_MEMORY: u64 = 8 * DEFAULT_LIMIT;
/// The index cache gets this fraction of the memory beyond [`DEFAULT_LIMIT`].
const INDEX_CACHE_DIVISOR: u64 = 4;
const MAX_DERIVED_INDEX_CACHE: u64 = 8192 * MIB;

/// Listeners to which the SMTP limit applies: MX, submission and submissions.
const SMTP_LISTENERS: u64 = 3;
/// Listeners to which the IMAP limit applies: IMAP, IMAPS, POP3S and ManageSieve.
const IMAP_LISTENERS: u64 = 4;
/// File descriptors for the index (900), the journal, peers, outbound mail, filters, the spool and plain HTTP.
const RESERVED_FILES: u64 = 4096;

/// A full volume is scrubbed in a week, refilled by one sender in 8 hours, and compacted in a day. The caps leave most
/// of an SSD's bandwidth to mail.
const SCRUB: Pass = Pass { seconds: 7 * 24 * HOUR, max_rate: 64 * MIB };
const REFILL: Pass = Pass { seconds: 8 * HOUR, max_rate: 256 * MIB };
const COMPACTION: Pass = Pass { seconds: 24 * HOUR, max_rate: 128 * MIB };

/// The receiver syncs a snapshot chunk by chunk, so a higher rate needs more of them at once: one for each of these.
const RATE_PER_SNAPSHOT: u64 = 64 * MIB;
/// A snapshot takes about 8 MiB while it is sent. One is allowed for each of these bytes of the memory limit.
const MEMORY_PER_SNAPSHOT: u64 = 256 * MIB;
const MAX_SNAPSHOTS: u64 = 8;

/// What a node has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Resources {
    /// The memory limit, in bytes.
    pub(crate) memory: u64,
    /// Size of the file system that holds the data, in bytes; 0 if unknown.
    pub(crate) volume: u64,
    /// The limit on open file descriptors.
    pub(crate) open_files: u64,
}

/// The values in effect. Rates are in bytes per second.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Sizing {
    /// Bytes of cached index blocks.
    pub(crate) index_cache: u64,
    /// Mailboxes whose verified password is remembered.
    pub(crate) cached_logins: usize,
    /// Journal segments that stay open for reading.
    pub(crate) open_segments: usize,
    /// Bytes of journal records whose block checksums are cached.
    pub(crate) checksummed_bytes: u64,
    pub(crate) smtp: Connections,
    /// Also for POP3 and ManageSieve.
    pub(crate) imap: Connections,
    pub(crate) https: Connections,
    /// 0: no scrubbing.
    pub(crate) scrub_rate: u64,
    pub(crate) compaction_rate: u64,
    /// Of all snapshots that this node sends.
    pub(crate) refill_rate: u64,
    pub(crate) snapshots_at_once: usize,
}

/// The connection limits of one listener.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Connections {
    pub(crate) total: usize,
    pub(crate) per_address: usize,
}

/// Background work that goes through the whole volume.
struct Pass {
    /// How long it should take.
    seconds: u64,
    max_rate: u64,
}

impl Pass {
    /// In whole MiB per second, so that it is stable on a file system whose reported size fluctuates.
    fn rate(&self, volume: u64, min_rate: u64) -> u64 {
        (volume / self.seconds).next_multiple_of(MIB).clamp(min_rate, self.max_rate)
    }
}

impl Sizing {
    /// Configured values win, except for an index cache that does not fit the memory budget.
    pub(crate) fn new(resources: Resources, limits: &Limits, rates: ConfiguredRates) -> Self {
        let Resources { memory, volume, .. } = resources;
        let (journal, snapshots) = (quorumail_journal::ReadCaches::default(), Snapshots::default());
        let [smtp, imap, https] = connections(resources, limits);
        let refill_rate = rates.snapshots.unwrap_or(REFILL.rate(volume, snapshots.bytes_per_second));
        let at_once =
            refill_rate.div_ceil(RATE_PER_SNAPSHOT).min(memory / MEMORY_PER_SNAPSHOT).min(MAX_SNAPSHOTS);
        Self {
            index_cache: index_cache(memory, limits.index_cache),
            cached_logins: scaled(DEFAULT_CACHED_LOGINS as u64, memory) as usize,
            open_segments: scaled(journal.open_segments as u64, memory) as usize,
            checksummed_bytes: scaled(journal.checksummed_bytes / MIB, memory) * MIB,
            smtp,
            imap,
            https,
            scrub_rate: rates.scrub.unwrap_or(SCRUB.rate(volume, Scrub::default().bytes_per_second)),
            compaction_rate: rates
                .compaction
                .unwrap_or(COMPACTION.rate(volume, Compaction::default().bytes_per_second)),
            refill_rate,
            snapshots_at_once: rates.snapshots_at_once.unwrap_or(snapshots.at_once.max(at_once as usize)),
        }
    }

    /// File descriptors that the node needs to fill its largest listener.
    pub(crate) fn min_open_files(&self) -> u64 {
        RESERVED_FILES.saturating_add(self.smtp.total.max(self.imap.total).max(self.https.total) as u64)
    }
}

/// A default for [`DEFAULT_LIMIT`], grown in proportion to `memory`.
fn scaled(default: u64, memory: u64) -> u64 {
    default * memory.clamp(DEFAULT_LIMIT, MAX_SCALED_MEMORY) / DEFAULT_LIMIT
}

/// The default cache is part of the budget's base. A larger one may take half of what the buffers leave over.
fn index_cache(memory: u64, configured: Option<u64>) -> u64 {
    let derived = DEFAULT_INDEX_CACHE + memory.saturating_sub(DEFAULT_LIMIT) / INDEX_CACHE_DIVISOR;
    let wanted = configured.unwrap_or(derived.min(MAX_DERIVED_INDEX_CACHE));
    wanted.min(DEFAULT_INDEX_CACHE + Plan::new(memory).unassigned() / 2)
}

/// The limits of SMTP, IMAP and HTTPS. They grow only as far as all listeners could be full at once without running out
/// of file descriptors. What one address may open does not depend on the size of the node.
fn connections(resources: Resources, limits: &Limits) -> [Connections; 3] {
    let (smtp, imap) = (quorumail_smtp::Limits::default(), quorumail_imap::Limits::default());
    let https = HttpLimits::WEBMAIL;
    let all = SMTP_LISTENERS * smtp.connections as u64
        + IMAP_LISTENERS * imap.connections as u64
        + https.connections as u64;
    let files = resources.open_files.saturating_sub(RESERVED_FILES);
    let memory = resources.memory.min(files.saturating_mul(DEFAULT_LIMIT) / all);
    let total = |configured: Option<usize>, default: usize| {
        configured.unwrap_or(scaled(default as u64, memory) as usize)
    };
    [
        Connections {
            total: total(limits.smtp_connections, smtp.connections),
            per_address: limits.smtp_connections_per_address.unwrap_or(smtp.connections_per_address),
        },
        Connections {
            total: total(limits.imap_connections, imap.connections),
            per_address: limits.imap_connections_per_address.unwrap_or(imap.connections_per_address),
        },
        Connections {
            total: total(limits.https_connections, https.connections),
            per_address: limits.https_connections_per_address.unwrap_or(https.connections_per_address),
        },
    ]
}
