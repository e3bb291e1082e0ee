//! Gets a body back that the disk here has lost, from the other replicas of its group or its base. See ADR 12.

use std::time::Duration;

use bytes::Bytes;
use quorumail_consensus::{BodyAnswer, Consensus, GroupId, NodeId, offload};
use quorumail_store::{JournalBodies, LostBody, Store};

/// How long a replica may take to answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(3);

/// How a repair ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Mended {
    /// The body lies well on the disk here, and came from that node.
    Repaired(Bytes, NodeId),
    /// It does anyway: somebody else was quicker, it can be read again, or it came from the base.
    Well(Bytes),
    /// It came, and could not be kept.
    NotKept(Bytes, String),
    /// Nothing refers to it any more.
    Gone,
    /// Why nobody could give it.
    Lost(String),
}

/// The result of [`Mender::attempt`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RepairOutcome {
    /// How it ended.
    pub mended: Mended,
    /// The body's segment, if the logs must [leave it behind](crate::leave_behind), because a start would read it.
    pub corrupt_log_segment: Option<u64>,
    /// Whether every other replica has responded without the body, and no base has it.
    pub is_lost_everywhere: bool,
}

impl From<Mended> for RepairOutcome {
    fn from(mended: Mended) -> Self {
        Self { mended, corrupt_log_segment: None, is_lost_everywhere: false }
    }
}

/// Mends the bodies of one node.
#[derive(Clone)]
pub struct Mender {
    /// Who refers to what.
    pub store: Store,
    /// Who knows the other replicas.
    pub consensus: Consensus,
    /// Where bodies lie.
    pub bodies: JournalBodies,
}

impl Mender {
    /// [`Mender::attempt`], which returns `mended` and `corrupt_log_segment`.
    pub async fn repair(&self, lost: LostBody) -> (Mended, Option<u64>) {
        let outcome = self.attempt(lost).await;
        (outcome.mended, outcome.corrupt_log_segment)
    }

    /// Repairs one body.
    pub async fn attempt(&self, lost: LostBody) -> RepairOutcome {
        match self.blocking(move |this| this.look(lost)).await {
            Ok(Ok((lost, is_log))) => RepairOutcome {
                corrupt_log_segment: is_log.then_some(lost.place.record.segment),
                ..self.fetch(lost).await
            },
            Ok(Err(mended)) => mended.into(),
            Err(reason) => Mended::Lost(reason).into(),
        }
    }

    /// Asks the other replicas, one after the other, and keeps what fits. Where it cannot be told whether it fits, the word of
    /// a replica counts, as it does in a snapshot, unless another one says something else.
    async fn fetch(&self, lost: LostBody) -> RepairOutcome {
        let group = GroupId(lost.group);
        let (mut reasons, mut is_lost_everywhere) = (Vec::new(), true);
        let mut doubtful: Vec<(Bytes, NodeId)> = Vec::new();
        for node in self.consensus.other_replicas(group) {
            let body = match self.consensus.ask_for_body(node, group, lost.body.0, ANSWER_WITHIN).await {
                Ok(BodyAnswer::Found(body)) => body,
                Ok(BodyAnswer::Unreadable(reason)) => {
                    reasons.push(format!("node {node}: {reason}"));
                    continue;
                }
                Ok(_) => {
                    reasons.push(format!("node {node} does not have it"));
                    continue;
                }
                Err(reason) => {
                    is_lost_everywhere = false;
                    reasons.push(format!("node {node}: {reason}"));
                    continue;
                }
            };
            match self.fits(&lost, &body).await {
                Ok(true) => return self.keep(lost, body, Some(node)).await.into(),
                Ok(false) => doubtful.push((body, node)),
                Err(reason) => reasons.push(format!("node {node}: {reason}")),
            }
        }
        if doubtful.iter().any(|(body, _)| *body != doubtful[0].0) {
            is_lost_everywhere = false;
            reasons.push("the other replicas disagree, and the correct copy cannot be determined".to_owned());
        } else if let Some((body, node)) = doubtful.pop() {
            return self.keep(lost, body, Some(node)).await.into();
        }
        match self.fetch_from_base(lost).await {
            Ok(Some(body)) => return self.keep(lost, body, None).await.into(),
            Ok(None) => {}
            Err(reason) => {
                is_lost_everywhere = false;
                reasons.push(reason);
            }
        }
        let reasons =
            if reasons.is_empty() { "there is no other replica".to_owned() } else { reasons.join("; ") };
        RepairOutcome { is_lost_everywhere, ..Mended::Lost(reasons).into() }
    }

    /// The other replicas may have left the body to the base. `None` if no base holds it.
    async fn fetch_from_base(&self, lost: LostBody) -> Result<Option<Bytes>, String> {
        let base = self.blocking(move |this| this.store.base(lost.group)).await?;
        let base = base.map_err(|error| error.to_string())?;
        let Some(base) = base.filter(|base| lost.body.0 <= base.index) else { return Ok(None) };
        let body = self.store.fetch_one(lost.group, base, (lost.body, lost.place.len)).await;
        let body = body.map_err(|error| error.to_string())?;
        tracing::warn!(
            group = lost.group,
            body = lost.body.0,
            "repairing a corrupt body from the base backup"
        );
        Ok(Some(body))
    }

    async fn keep(&self, lost: LostBody, body: Bytes, from: Option<NodeId>) -> Mended {
        let bytes = body.clone();
        match self.blocking(move |this| this.store.restore(&lost, bytes)).await {
            Ok(Ok(())) => match from {
                Some(node) => Mended::Repaired(body, node),
                None => Mended::Well(body),
            },
            Ok(Err(error)) => Mended::NotKept(body, error.to_string()),
            Err(reason) => Mended::NotKept(body, reason),
        }
    }

    /// Where the body is lost now, and whether the logs need that segment; unless it is not lost any more.
    fn look(&self, lost: LostBody) -> Result<(LostBody, bool), Mended> {
        match self.store.place_of(lost.group, lost.body) {
            Ok(Some(place)) => match place.read_from(&self.bodies, None) {
                // The record is intact, so the log may keep its segment.
                Ok(bytes)
                    if matches!(self.store.matches_hash(lost.group, lost.body, &bytes), Ok(Some(false))) =>
                {
                    Ok((LostBody { place, ..lost }, false))
                }
                Ok(bytes) => Err(Mended::Well(bytes)),
                Err(_) => Ok((LostBody { place, ..lost }, self.bodies.leave(place.record.segment))),
            },
            Ok(None) => Err(Mended::Gone),
            Err(error) => Err(Mended::Lost(error.to_string())),
        }
    }

    /// Whether that is the body; false when it cannot be told, an error when it cannot be it.
    async fn fits(&self, lost: &LostBody, body: &Bytes) -> Result<bool, String> {
        if body.len() != lost.place.len as usize {
            return Err(format!("it sent {} bytes instead of {}", body.len(), lost.place.len));
        }
        let (lost, body) = (*lost, body.clone());
        let check = move |this: Self| {
            let by_hash = this.store.matches_hash(lost.group, lost.body, &body);
            by_hash.map(|known| known.or_else(|| this.bodies.would_mend(&lost, &body)))
        };
        match self.blocking(check).await?.map_err(|error| error.to_string())? {
            Some(false) => Err("the data it sent does not match the checksum of the lost body".to_owned()),
            Some(true) => Ok(true),
            None => Ok(false),
        }
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(Self) -> T + Send + 'static,
    ) -> Result<T, String> {
        let this = self.clone();
        offload(move || work(this)).await.map_err(|error| error.to_string())
    }
}
