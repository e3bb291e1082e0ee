//! The latest DNS block list lookup (RFC 5782) of each MailCluster.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    net::IpAddr,
    sync::Arc,
    time::Instant,
};

use kube::ResourceExt as _;
use parking_lot::Mutex;
use quorumail_core::names::hostname;
use quorumail_crds::{
    MailCluster,
    condition::{Observed, kind, reason},
    is_paused,
    mailcluster::BlockLists,
};

/// The most listings that a condition names.
const MAX_NAMED: usize = 3;

/// A block list's answer for an address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// The address is not listed.
    Clear,
    /// The address is listed, with the list's reason, which may be empty.
    Listed(String),
    /// There is no reliable answer, for this reason.
    Unknown(String),
}

/// The latest lookup for one cluster.
#[derive(Debug, Clone)]
pub struct BlockListLookup {
    /// The lists and addresses that the spec named.
    pub asked: BlockLists,
    /// The cluster's host name.
    pub host: String,
    /// By list and address.
    pub verdicts: BTreeMap<(String, IpAddr), Verdict>,
    /// Why no address could be determined; empty otherwise.
    pub problem: String,
    /// When the next lookup is due.
    pub next: Instant,
}

impl BlockListLookup {
    /// The condition `BlockListed`.
    pub fn condition(&self) -> Observed {
        if !self.problem.is_empty() {
            return Observed::unknown(kind::BLOCK_LISTED, reason::NOT_LOOKED_UP, self.problem.clone());
        }
        let listed: Vec<String> = self.verdicts.iter().filter_map(listed).collect();
        if !listed.is_empty() {
            let more = listed.len().saturating_sub(MAX_NAMED);
            let more = if more > 0 { format!(", and {more} more") } else { String::new() };
            let named = listed.into_iter().take(MAX_NAMED).collect::<Vec<_>>().join(", ");
            return Observed::yes(kind::BLOCK_LISTED, reason::LISTED, format!("{named}{more}"));
        }
        let unknown: std::collections::BTreeSet<&String> = self
            .verdicts
            .iter()
            .filter(|(_, verdict)| matches!(verdict, Verdict::Unknown(_)))
            .map(|((list, _), _)| list)
            .collect();
        if unknown.is_empty() {
            let text = format!(
                "none of {} block lists includes an address of this MailCluster",
                self.asked.lists.len()
            );
            return Observed::no(kind::BLOCK_LISTED, reason::NOT_LISTED, text);
        }
        // The reasons are left out: they vary between lookups, and each change would write the status.
        let names = unknown.into_iter().map(String::as_str).collect::<Vec<_>>().join(", ");
        let text = format!("no reliable answer from {names}");
        Observed::unknown(kind::BLOCK_LISTED, reason::NOT_LOOKED_UP, text)
    }
}

fn listed(((list, address), verdict): (&(String, IpAddr), &Verdict)) -> Option<String> {
    match verdict {
        Verdict::Listed(why) if why.is_empty() => Some(format!("{address} is listed by {list}")),
        Verdict::Listed(why) => Some(format!("{address} is listed by {list} ({why})")),
        _ => None,
    }
}

/// The number of a cluster's addresses, by block list and state.
pub type Figures = BTreeMap<(String, &'static str), i64>;

/// The latest lookups, by the uid of the MailCluster.
#[derive(Default)]
#[non_exhaustive]
pub struct Listings(pub Mutex<HashMap<String, BlockListLookup>>);

impl Listings {
    /// The condition `BlockListed` of a cluster that names block lists; `None` before its first lookup.
    pub fn condition(&self, cluster: &MailCluster) -> Option<Observed> {
        asked(cluster)?;
        self.0.lock().get(cluster.uid()?.as_str()).map(BlockListLookup::condition)
    }

    /// For metrics: by list, and `listed`, `clear` or `unknown`.
    pub fn figures(&self, cluster: &MailCluster) -> Figures {
        let mut figures = Figures::new();
        let seen = self.0.lock();
        let Some(seen) = cluster.metadata.uid.as_ref().and_then(|uid| seen.get(uid)) else { return figures };
        for ((list, _), verdict) in &seen.verdicts {
            for (state, is_so) in [
                ("listed", matches!(verdict, Verdict::Listed(_))),
                ("clear", *verdict == Verdict::Clear),
                ("unknown", matches!(verdict, Verdict::Unknown(_))),
            ] {
                *figures.entry((list.clone(), state)).or_default() += i64::from(is_so);
            }
        }
        figures
    }

    /// The clusters whose lookup is due. Forgets those that are deleted or no longer name a list.
    pub fn due(&self, clusters: &[Arc<MailCluster>]) -> Vec<Arc<MailCluster>> {
        let mut seen = self.0.lock();
        let wanted: HashSet<String> =
            clusters.iter().filter(|c| asked(c).is_some()).filter_map(|c| c.uid()).collect();
        seen.retain(|uid, _| wanted.contains(uid));
        let is_due = |cluster: &&Arc<MailCluster>| {
            let (Some(asked), Some(uid)) = (asked(cluster), cluster.uid()) else { return false };
            let known = seen.get(&uid);
            !is_paused(&***cluster)
                && known.is_none_or(|known| {
                    known.asked != *asked || known.host != hostname(cluster) || Instant::now() >= known.next
                })
        };
        clusters.iter().filter(is_due).cloned().collect()
    }
}

/// The lists that a cluster names.
pub fn asked(cluster: &MailCluster) -> Option<&BlockLists> {
    cluster.spec.monitoring.as_ref()?.block_lists.as_ref()
}
