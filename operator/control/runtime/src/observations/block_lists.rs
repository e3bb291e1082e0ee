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

/// Entries that are named in a condition.
const NAMED: usize = 3;

/// What a list says of an address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// It is not there.
    Clear,
    /// It is, for this reason; may be empty.
    Listed(String),
    /// Nothing that could be believed, and why.
    Unknown(String),
}

/// What is known of a cluster.
#[derive(Debug, Clone)]
pub struct BlockListLookup {
    /// The lists and addresses that the spec named.
    pub asked: BlockLists,
    /// The cluster's host name.
    pub host: String,
    /// By list and address.
    pub verdicts: BTreeMap<(String, IpAddr), Verdict>,
    /// Why there are no addresses; empty: there are.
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
            let more = listed.len().saturating_sub(NAMED);
            let more = if more > 0 { format!(", and {more} more") } else { String::new() };
            let named = listed.into_iter().take(NAMED).collect::<Vec<_>>().join(", ");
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
        // Why they do not answer may differ from time to time, and would be a write each time.
        let names = unknown.into_iter().map(String::as_str).collect::<Vec<_>>().join(", ");
        let text = format!("no reliable answer from {names}");
        Observed::unknown(kind::BLOCK_LISTED, reason::NOT_LOOKED_UP, text)
    }
}

fn listed(((list, address), verdict): (&(String, IpAddr), &Verdict)) -> Option<String> {
    match verdict {
        Verdict::Listed(said) if said.is_empty() => Some(format!("{address} is listed by {list}")),
        Verdict::Listed(said) => Some(format!("{address} is listed by {list} ({said})")),
        _ => None,
    }
}

/// How many addresses of a cluster a list has an answer of each kind for.
pub type Figures = BTreeMap<(String, &'static str), i64>;

/// What was found, by the uid of the MailCluster.
#[derive(Default)]
#[non_exhaustive]
pub struct Listings(pub Mutex<HashMap<String, BlockListLookup>>);

impl Listings {
    /// What is known of a cluster that names block lists; none while nothing is.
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

    /// Clusters to look at now. Forgets those that are gone, or name no lists any more.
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
