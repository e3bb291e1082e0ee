//! Greylisting (RFC 6647): the first attempt of an unknown client is deferred, and its retry is accepted at any node.
//!
//! The state lives in the partitions. A first attempt and the first accepted retry each cost one small command, and all
//! else is a read. Whenever the state cannot be read or written, the mail is accepted.

use std::{
    net::SocketAddr,
    num::NonZeroU32,
    time::{Duration, Instant},
};

use bytes::Bytes;
use parking_lot::Mutex;
use quorumail_access::groups::{self, CommandFailure, Groups};
use quorumail_authentication::{Checker, Outcome, dns::SetUpError};
use quorumail_config::Greylisting;
use quorumail_consensus::GroupId;
use quorumail_message::Address;
use quorumail_screening::{
    greylist::Source,
    network::is_within,
    rate_limit::{NetworkRateLimit, RateLimit},
    recent::RecentMap,
};
use quorumail_store::{GreylistEntry, Op, Query, Reply, TAGGED_LEVEL, Timestamp};

use crate::{Inbound, Rejection, metrics::LimitsMetrics, rejection::reject};

/// For one read or write of the state.
const STATE_TIMEOUT: Duration = Duration::from_secs(3);
/// For the lookups of one SPF check.
const SPF_TIMEOUT: Duration = Duration::from_secs(4);
/// After the delay, a retry counts for this long (RFC 6647 5).
const RETRY_WINDOW: Duration = Duration::from_secs(24 * 3600);
/// The entry of a client that has passed is renewed at most this many times per `remember`.
const RENEWALS: u32 = 32;
/// Commands that one node proposes at once, and per [`WRITE_PERIOD`]: 20 a second.
const WRITES: NonZeroU32 = NonZeroU32::new(200).expect("it is not zero");
const WRITE_PERIOD: Duration = Duration::from_secs(10);
/// Attempts of one network that a node records separately per [`TRIPLET_PERIOD`]. Further ones share one entry.
const TRIPLETS: NonZeroU32 = NonZeroU32::new(100).expect("it is not zero");
const TRIPLET_PERIOD: Duration = Duration::from_secs(3600);
/// Sources that a node lets through without reading the state, and for how long.
const CACHED_SOURCES: usize = 20_000;
const CACHE_TIME: Duration = Duration::from_secs(60);

/// Why an attempt is accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Pass {
    Exempt,
    Known,
    Retried,
    /// The greylist is full, or this node has written too much.
    Overloaded,
    Unavailable,
}

impl Pass {
    fn as_str(self) -> &'static str {
        match self {
            Self::Exempt => "exempt",
            Self::Known => "known",
            Self::Retried => "retried",
            Self::Overloaded => "overloaded",
            Self::Unavailable => "unavailable",
        }
    }
}

pub(crate) struct Greylist {
    settings: Greylisting,
    spf: Checker,
    writes: RateLimit,
    triplets: NetworkRateLimit,
    /// By [`Source::key`]: why the source was last let through, and when.
    cache: Mutex<RecentMap<u128, (Pass, Instant)>>,
}

impl Greylist {
    pub(crate) fn new(settings: Greylisting, servers: &[SocketAddr]) -> Result<Self, SetUpError> {
        Ok(Self {
            settings,
            spf: Checker::new(servers, "", SPF_TIMEOUT)?,
            writes: RateLimit::new(WRITES, WRITE_PERIOD),
            triplets: NetworkRateLimit::new(TRIPLETS, TRIPLET_PERIOD),
            cache: Mutex::new(RecentMap::new(CACHED_SOURCES)),
        })
    }

    /// Accepts or defers a valid recipient.
    pub(crate) async fn check(
        &self,
        groups: &Groups,
        inbound: Inbound<'_>,
        recipient: &Address,
        metrics: &LimitsMetrics,
    ) -> Result<(), Rejection> {
        match self.wait(groups, inbound, recipient).await {
            Err(pass) => {
                metrics.greylisted(pass.as_str());
                Ok(())
            }
            Ok(wait) => {
                metrics.greylisted("deferred");
                let seconds = wait.as_millis().div_ceil(1000).max(1);
                Err(reject(450, "4.7.1", &format!("greylisted, try again in {seconds} s")))
            }
        }
    }

    /// How long the client has to wait; the error is the reason why it does not.
    async fn wait(
        &self,
        groups: &Groups,
        inbound: Inbound<'_>,
        recipient: &Address,
    ) -> Result<Duration, Pass> {
        if is_within(&self.settings.exempt_networks, inbound.remote) {
            return Err(Pass::Exempt);
        }
        if groups.consensus.level() < TAGGED_LEVEL {
            return Err(Pass::Unavailable);
        }
        let (sender, network) = (inbound.reverse_path, Source::network(inbound.remote));
        let mut source = network;
        let mut wait = self.look_up(groups, network, network.triplet(sender, recipient)).await?;
        let spf = self.spf.spf(inbound.remote, inbound.helo, sender.map(Address::to_string).as_deref()).await;
        if spf.outcome == Outcome::Pass {
            source = Source::spf_domain(&spf.domain);
            let of_domain = self.look_up(groups, source, source.triplet(sender, recipient)).await?;
            wait = wait.into_iter().chain(of_domain).min();
        }
        if let Some(wait) = wait {
            return Ok(wait);
        }
        let (source, key) = match self.triplets.allows(inbound.remote) {
            true => (source, source.triplet(sender, recipient)),
            false => (network, network.key()),
        };
        let lifetime = self.settings.delay.saturating_add(RETRY_WINDOW);
        self.record(groups, source, key, false, lifetime).await.map_err(|pass| self.cached(network, pass))?;
        Ok(self.settings.delay)
    }

    /// What is left of the delay of an earlier attempt; `None` if there was none.
    async fn look_up(
        &self,
        groups: &Groups,
        source: Source,
        triplet: u128,
    ) -> Result<Option<Duration>, Pass> {
        let cached = self.cache.lock().get(&source.key()).copied();
        if let Some((pass, _)) =
            cached.filter(|(_, at)| at.elapsed() < CACHE_TIME.min(self.settings.remember))
        {
            return Err(pass);
        }
        let now = groups::now();
        let query = Query::Greylist { keys: vec![source.key(), triplet], now };
        let Ok(Reply::Greylist(entries)) = groups.query(group(groups, source), &query, STATE_TIMEOUT).await
        else {
            return Err(self.cached(source, Pass::Unavailable));
        };
        let (pass, renew) = match standing(&entries, now, &self.settings) {
            Standing::Unknown => return Ok(None),
            Standing::Early(wait) => return Ok(Some(wait)),
            Standing::Retried => (Pass::Retried, true),
            Standing::Known { renew } => (Pass::Known, renew),
        };
        // Before the write, so that concurrent sessions of the source do not repeat it.
        self.cached(source, Pass::Known);
        if renew {
            // If it fails, a later message repeats it.
            let _ = self.record(groups, source, source.key(), true, self.settings.remember).await;
        }
        Err(pass)
    }

    async fn record(
        &self,
        groups: &Groups,
        source: Source,
        key: u128,
        passed: bool,
        lifetime: Duration,
    ) -> Result<(), Pass> {
        if !self.writes.allows() {
            return Err(Pass::Overloaded);
        }
        let expires = groups::now().plus_millis(i64::try_from(lifetime.as_millis()).unwrap_or(i64::MAX));
        let (group, op) = (group(groups, source), Op::Greylist { key, passed, expires });
        match groups.propose(group, groups::random_command(), op, Bytes::new(), STATE_TIMEOUT).await {
            Ok(_) => Ok(()),
            Err(CommandFailure::Refused(_)) => Err(Pass::Overloaded),
            Err(CommandFailure::Unavailable(_)) => Err(Pass::Unavailable),
        }
    }

    /// Lets the source through for [`CACHE_TIME`], so that its other recipients do not wait for the state again.
    fn cached(&self, source: Source, pass: Pass) -> Pass {
        let entry = (pass, Instant::now());
        *self.cache.lock().get_or_insert_with(source.key(), || entry) = entry;
        pass
    }
}

fn group(groups: &Groups, source: Source) -> GroupId {
    GroupId(source.partition(groups.partitions))
}

/// What the state says about an attempt.
#[derive(Debug, PartialEq, Eq)]
enum Standing {
    Unknown,
    /// A retry before the delay is over, with the time that is left.
    Early(Duration),
    Retried,
    /// The source has passed before.
    Known {
        renew: bool,
    },
}

/// `entries` are those of the source and of its triplet.
fn standing(entries: &[GreylistEntry], now: Timestamp, settings: &Greylisting) -> Standing {
    let age = |entry: &GreylistEntry| {
        Duration::from_millis(u64::try_from(now.0.saturating_sub(entry.since.0)).unwrap_or(0))
    };
    if let Some(passed) = entries.iter().find(|entry| entry.passed) {
        return Standing::Known { renew: age(passed) >= settings.remember / RENEWALS };
    }
    match entries.iter().map(age).max() {
        None => Standing::Unknown,
        Some(waited) if waited < settings.delay => Standing::Early(settings.delay - waited),
        Some(_) => Standing::Retried,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_retry_passes_after_the_delay_and_a_known_client_is_renewed_rarely() {
        let seconds = Duration::from_secs;
        let settings =
            Greylisting { delay: seconds(60), remember: seconds(3200), exempt_networks: Vec::new() };
        let at = |second: i64, entries: &[(bool, i64)]| {
            let entry = |&(passed, since): &(bool, i64)| GreylistEntry {
                key: 1,
                passed,
                since: Timestamp(since * 1000),
                expires: Timestamp(i64::MAX),
            };
            standing(&entries.iter().map(entry).collect::<Vec<_>>(), Timestamp(second * 1000), &settings)
        };
        assert_eq!(at(0, &[]), Standing::Unknown);
        assert_eq!(at(59, &[(false, 0)]), Standing::Early(seconds(1)));
        // Recorded by a node whose clock is ahead.
        assert_eq!(at(0, &[(false, 5)]), Standing::Early(seconds(60)));
        assert_eq!(at(60, &[(false, 30), (false, 0)]), Standing::Retried);
        assert_eq!(at(99, &[(false, 98), (true, 0)]), Standing::Known { renew: false });
        assert_eq!(at(100, &[(true, 0)]), Standing::Known { renew: true });
    }
}
