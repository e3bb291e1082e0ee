//! Chooses one of several fences without relying on conditional writes, which some stores ignore.
//!
//! This is Disk Paxos (Gafni and Lamport, 2003) with one disk. A proposer writes a ballot, and adopts the fence of the
//! highest earlier proposal. It then writes its own proposal, which is chosen if no higher ballot has appeared. It
//! needs only listings that show every completed write. No object is overwritten or deleted, and a proposer that dies
//! blocks nobody.
//!
//! A proposal expires like a lease, so that an abandoned promotion does not decide a later one.

use std::time::Duration;

use bytes::Bytes;

use crate::{
    Fence, LEASE, Repository, RepositoryError,
    format::{decode, encode, escape},
    lease::LeaseTime,
    objects::Listed,
    seal::Kind,
};

/// Ballots that one call tries.
const MAX_BALLOTS: u32 = 8;
/// The longest pause after the first lost ballot. It doubles with each.
const BACKOFF: Duration = Duration::from_millis(100);
/// Follows the ballot's name in the name of its proposal.
const PROPOSAL: &str = "-fence";
const ROUND_DIGITS: usize = 10;

impl Repository {
    /// Returns the fence that may be written, or the one that exists.
    pub(crate) async fn choose_fence(&self, own: &Fence) -> Result<Fence, RepositoryError> {
        for attempt in 0..MAX_BALLOTS {
            if let Some(chosen) = self.try_ballot(own).await? {
                return Ok(chosen);
            }
            tokio::time::sleep((BACKOFF * (1 << attempt)).mul_f64(rand::random())).await;
        }
        Err(RepositoryError::Busy { holder: "another promotion".to_owned(), seconds: LEASE.as_secs() })
    }

    /// Returns `None` if a higher ballot has interfered.
    async fn try_ballot(&self, own: &Fence) -> Result<Option<Fence>, RepositoryError> {
        let (objects, begun) = (&self.0.objects, LeaseTime::now());
        let prefix = format!("ballots/{}/", escape(&own.cluster_uid));
        let round = self.ballots(&prefix).await?.last().and_then(|last| round_of(&prefix, last)).unwrap_or(0);
        let ballot = format!("{prefix}{:0ROUND_DIGITS$}-{:016x}", round + 1, rand::random::<u64>());
        objects.put(&ballot, Bytes::from_static(b"ballot\n")).await?;

        let earlier = self.ballots(&prefix).await?;
        // After the listing: an expired proposal that was chosen has become the fence by then.
        if let Some(fence) = self.fence(&own.cluster_uid).await? {
            return Ok(Some(fence));
        }
        let Some(now) = earlier.last().filter(|last| last.name == ballot).map(|last| last.modified) else {
            return Ok(None);
        };
        let is_current = |listed: &&Listed| listed.name.ends_with(PROPOSAL) && listed.age(now) < LEASE;
        let fence = match earlier.iter().rfind(is_current) {
            Some(Listed { name, .. }) => {
                decode(name, &self.0.keys.open_object(name, Kind::Fence, &objects.get(name).await?)?)?
            }
            None => own.clone(),
        };

        let proposal = format!("{ballot}{PROPOSAL}");
        objects
            .put(&proposal, self.0.keys.seal_object(&proposal, Kind::Fence, &encode(&fence)).into())
            .await?;
        let is_highest = self.ballots(&prefix).await?.last().is_some_and(|last| last.name == proposal);
        Ok((is_highest && begun.is_fresh()).then_some(fence))
    }

    /// Ballots and proposals, in ascending order.
    async fn ballots(&self, prefix: &str) -> Result<Vec<Listed>, RepositoryError> {
        let mut found = self.0.objects.list(prefix).await?;
        found.retain(|listed| round_of(prefix, listed).is_some());
        Ok(found)
    }
}

fn round_of(prefix: &str, listed: &Listed) -> Option<u64> {
    let (round, _) = listed.name.strip_prefix(prefix)?.split_once('-')?;
    round.parse().ok().filter(|_| round.len() == ROUND_DIGITS)
}
