//! The gRPC service that starts, cancels and reports moves of mailboxes (moves.proto).
//!
//! It checks requests and records them in the directory. The mover of `quorumail-maintenance` carries them out.

mod load;
mod usage;

use std::{sync::Arc, time::Duration};

use quorumail_access::{auth::Authenticator, disk::Disk, groups::Groups};
use quorumail_maintenance::mover;
use quorumail_net::tls::InternalTls;
use quorumail_opaque::async_impl;
use quorumail_proto::admin::{
    CancelMoveRequest, GetMoveRequest, GetMoveResponse, GetNodeLoadRequest, ListMovesRequest,
    ListMovesResponse, ListPartitionUsageRequest, ListPartitionUsageResponse, MailboxMove, NodeLoad,
    StartMoveRequest,
    mailbox_move::Phase,
    mailbox_moves_server::{MailboxMoves, MailboxMovesServer},
};
use quorumail_store::{
    MAILBOX_DATA_LEVEL, MailboxId, MailboxRecord, MovePhase, MoveRecord, PartitionId, Query, Reply,
};
use tonic::{Request, Response, Status};

use self::load::LoadMeter;
use crate::{AdminService, TIMEOUT, failed, mailbox, unreadable};

/// For the progress of one move. Without it, the move is still reported.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(2);

/// Serves `moves.proto`.
pub struct MoveService {
    node: u64,
    groups: Arc<Groups>,
    auth: Arc<Authenticator>,
    tls: Arc<InternalTls>,
    disk: Arc<Disk>,
    load: Arc<LoadMeter>,
}

impl MoveService {
    /// The tonic service. Starts to measure the load of mailboxes, until the admin service stops.
    pub fn server(admin: &AdminService) -> MailboxMovesServer<Self> {
        MailboxMovesServer::new(Self {
            node: admin.node,
            groups: Arc::clone(&admin.groups),
            auth: Arc::clone(&admin.auth),
            tls: Arc::clone(&admin.tls),
            disk: Arc::clone(&admin.disk),
            load: LoadMeter::start(Arc::clone(&admin.groups), admin.stop.clone()),
        })
    }

    /// A mailbox and its latest move, with everything that was acknowledged before the call.
    async fn current(&self, address: &str) -> Result<(Arc<MailboxRecord>, Option<MoveRecord>), Status> {
        self.groups.directory_is_current().await.map_err(unreadable)?;
        let record = mailbox::record(&self.groups, address).await?;
        let latest = self.groups.directory().mailbox_move(record.id);
        Ok((record, latest))
    }

    /// The mailbox, and the requested move if it has been started already.
    async fn check(
        &self,
        request: &StartMoveRequest,
    ) -> Result<(Arc<MailboxRecord>, Option<MoveRecord>), Status> {
        let (record, latest) = self.current(&request.address).await?;
        let cluster =
            Cluster { level: self.groups.consensus.level(), partitions: self.groups.partition_count() };
        let started = check_start(request, record.partition, latest, cluster)?;
        Ok((record, started))
    }

    /// Bytes of a mailbox's messages, including the deleted ones that are still kept.
    async fn size(&self, partition: PartitionId, mailbox: MailboxId) -> Result<u64, Status> {
        let group = Groups::group(partition);
        let (usage, deleted) =
            (Query::Usage(vec![mailbox]), Query::Deleted { mailbox, after: 0, limit: 1, prefix: 0 });
        let replies = futures::try_join!(
            self.groups.query(group, &usage, TIMEOUT),
            self.groups.query(group, &deleted, TIMEOUT)
        );
        match replies.map_err(unreadable)? {
            (Reply::Usage(usage), Reply::Deleted(_, deleted)) => {
                Ok(usage.iter().map(|usage| usage.bytes).sum::<u64>() + deleted.bytes)
            }
            _ => Err(Status::unavailable("the mailbox has just been moved; try again")),
        }
    }

    async fn with_progress(&self, address: String, record: &MoveRecord) -> MailboxMove {
        let mut described = describe(address, record);
        if record.phase == MovePhase::Copying {
            let (copied, total) = futures::join!(
                tokio::time::timeout(PROGRESS_TIMEOUT, mover::progress(&self.groups, record)),
                tokio::time::timeout(PROGRESS_TIMEOUT, self.size(record.from, record.mailbox)),
            );
            described.copied_bytes = copied.ok().flatten().map(|copied| copied.bytes);
            described.total_bytes = total.ok().and_then(Result::ok);
        }
        described
    }
}

#[async_impl]
impl MailboxMoves for MoveService {
    async fn start_move(&self, request: Request<StartMoveRequest>) -> Result<Response<MailboxMove>, Status> {
        let request = request.into_inner();
        let (record, started) = self.check(&request).await?;
        if let Some(started) = started {
            return Ok(Response::new(describe(record.address.to_string(), &started)));
        }
        let (size, nodes) = futures::join!(self.size(record.partition, record.id), self.node_loads(true));
        nodes.check_room(request.target, size?)?;
        let requested = mover::request(&self.groups, record.id, PartitionId(request.target)).await;
        // Also after a failure: an earlier attempt of this call, or another move, may have come first.
        match (self.check(&request).await?.1, requested) {
            (Some(started), _) => Ok(Response::new(describe(record.address.to_string(), &started))),
            (None, Err(failure)) => Err(failed(failure)),
            (None, Ok(_)) => Err(Status::not_found(format!("{} was deleted meanwhile", record.address))),
        }
    }

    async fn cancel_move(
        &self,
        request: Request<CancelMoveRequest>,
    ) -> Result<Response<MailboxMove>, Status> {
        let request = request.into_inner();
        let (record, latest) = self.current(&request.address).await?;
        let mut latest = check_cancel(&request, latest)?;
        if matches!(latest.phase, MovePhase::Queued | MovePhase::Copying) {
            let cancelled = mover::cancel(&self.groups, record.id, &request.reason).await;
            // If the switch came first, this has the reason.
            latest = check_cancel(&request, self.current(&request.address).await?.1)?;
            cancelled.map_err(failed)?;
        }
        Ok(Response::new(describe(record.address.to_string(), &latest)))
    }

    async fn get_move(&self, request: Request<GetMoveRequest>) -> Result<Response<GetMoveResponse>, Status> {
        let (record, latest) = self.current(&request.get_ref().address).await?;
        let address = record.address.to_string();
        let latest = match &latest {
            Some(latest) => Some(self.with_progress(address.clone(), latest).await),
            None => None,
        };
        Ok(Response::new(GetMoveResponse { address, partition: record.partition.0, latest }))
    }

    async fn list_moves(&self, _: Request<ListMovesRequest>) -> Result<Response<ListMovesResponse>, Status> {
        self.groups.directory_is_current().await.map_err(unreadable)?;
        let directory = self.groups.directory();
        let mut records = directory.unfinished_moves();
        records.sort_by_key(|record| (record.requested, record.mailbox));
        let mut moves = Vec::with_capacity(records.len());
        for record in &records {
            let address = match directory.mailbox(record.mailbox) {
                Some(mailbox) => mailbox.address.to_string(),
                None => format!("(deleted mailbox {})", record.mailbox),
            };
            moves.push(self.with_progress(address, record).await);
        }
        Ok(Response::new(ListMovesResponse { moves }))
    }

    async fn list_partition_usage(
        &self,
        request: Request<ListPartitionUsageRequest>,
    ) -> Result<Response<ListPartitionUsageResponse>, Status> {
        self.partition_usage(request.get_ref().with_mailboxes).await.map(Response::new)
    }

    async fn get_node_load(
        &self,
        request: Request<GetNodeLoadRequest>,
    ) -> Result<Response<NodeLoad>, Status> {
        Ok(Response::new(self.own_load(request.get_ref().only_room)))
    }
}

/// What decides whether a cluster can move a mailbox to a partition.
#[derive(Clone, Copy)]
struct Cluster {
    level: u32,
    partitions: u32,
}

/// Refuses a request that does not fit the directory. Returns the move if the request has been carried out before.
fn check_start(
    request: &StartMoveRequest,
    partition: PartitionId,
    latest: Option<MoveRecord>,
    cluster: Cluster,
) -> Result<Option<MoveRecord>, Status> {
    let StartMoveRequest { address, target, number } = request;
    let refuse = |reason: String| Err(Status::failed_precondition(reason));
    let latest_number = latest.as_ref().map_or(0, |latest| latest.id.0);
    match latest {
        Some(latest) if latest_number == *number && latest.to.0 == *target => Ok(Some(latest)),
        _ if cluster.level < MAILBOX_DATA_LEVEL => refuse(format!(
            "moving a mailbox needs format level {MAILBOX_DATA_LEVEL}, and the cluster is at level {}; \
             `quorumail status` shows which mailnode must be upgraded",
            cluster.level
        )),
        _ if !(1..=cluster.partitions).contains(target) => Err(Status::not_found(format!(
            "there is no partition {target}; the cluster has partitions 1 to {}",
            cluster.partitions
        ))),
        Some(latest) if !latest.phase.is_finished() => refuse(format!(
            "{address} is already being moved from partition {} to {}; wait until `quorumail mailbox moves` no \
             longer lists it",
            latest.from, latest.to
        )),
        _ if partition.0 == *target => refuse(format!("{address} is already in partition {target}")),
        _ if number.checked_sub(1) != Some(latest_number) => {
            refuse(format!("another move of {address} came first; it is in partition {partition} now"))
        }
        _ => Ok(None),
    }
}

/// The move that a request names, if it can be undone or has been.
fn check_cancel(request: &CancelMoveRequest, latest: Option<MoveRecord>) -> Result<MoveRecord, Status> {
    let address = &request.address;
    match latest.filter(|latest| latest.id.0 == request.number) {
        None => Err(Status::failed_precondition(format!("that move of {address} is over"))),
        Some(latest) if matches!(latest.phase, MovePhase::Switched | MovePhase::Done) => {
            Err(Status::failed_precondition(format!(
                "it is too late to cancel: {address} is in partition {} now; move it back with --to {}",
                latest.to, latest.from
            )))
        }
        Some(latest) => Ok(latest),
    }
}

fn describe(address: String, record: &MoveRecord) -> MailboxMove {
    let phase = match record.phase {
        MovePhase::Queued => Phase::Queued,
        MovePhase::Copying => Phase::Copying,
        MovePhase::Switched => Phase::Switched,
        MovePhase::Undoing => Phase::Undoing,
        MovePhase::Done => Phase::Done,
        MovePhase::Undone => Phase::Undone,
    };
    MailboxMove {
        address,
        number: record.id.0,
        source: record.from.0,
        target: record.to.0,
        phase: phase.into(),
        requested_at: record.requested.0,
        reason: record.reason.clone(),
        copied_bytes: None,
        total_bytes: None,
    }
}

#[cfg(test)]
mod tests {
    use quorumail_store::{MoveId, Timestamp};

    use super::*;

    const CLUSTER: Cluster = Cluster { level: MAILBOX_DATA_LEVEL, partitions: 4 };

    /// The first move of a mailbox, from partition 1 to 2.
    fn first(phase: MovePhase) -> Option<MoveRecord> {
        Some(MoveRecord {
            mailbox: MailboxId(1),
            id: MoveId(1),
            from: PartitionId(1),
            to: PartitionId(2),
            phase,
            attempt: 0,
            requested: Timestamp(1),
            changed: Timestamp(1),
            reason: String::new(),
            home: PartitionId(1),
        })
    }

    fn request(target: u32, number: u64) -> StartMoveRequest {
        StartMoveRequest { address: "a@example.org".to_owned(), target, number }
    }

    #[test]
    fn a_request_that_does_not_fit_is_refused_with_the_reason() {
        let old = Cluster { level: MAILBOX_DATA_LEVEL - 1, ..CLUSTER };
        for (request, latest, cluster, reason) in [
            (request(2, 1), None, old, "needs format level 3"),
            (request(0, 1), None, CLUSTER, "there is no partition 0"),
            (request(5, 1), None, CLUSTER, "partitions 1 to 4"),
            (request(1, 1), None, CLUSTER, "already in partition 1"),
            (request(2, 2), first(MovePhase::Copying), CLUSTER, "already being moved"),
            (request(3, 1), first(MovePhase::Queued), CLUSTER, "already being moved"),
            (request(3, 2), first(MovePhase::Undoing), CLUSTER, "already being moved"),
            (request(3, 1), first(MovePhase::Undone), CLUSTER, "came first"),
        ] {
            let status = check_start(&request, PartitionId(1), latest, cluster).unwrap_err();
            assert!(status.message().contains(reason), "{request:?}: {status}");
        }
    }

    #[test]
    fn a_repeated_request_finds_its_move_and_a_new_one_starts_another() {
        let done = first(MovePhase::Done);
        assert_eq!(check_start(&request(2, 1), PartitionId(1), None, CLUSTER).unwrap(), None);
        assert_eq!(check_start(&request(2, 1), PartitionId(2), done.clone(), CLUSTER).unwrap(), done);
        assert_eq!(check_start(&request(1, 2), PartitionId(2), done, CLUSTER).unwrap(), None);
    }

    #[test]
    fn a_move_can_be_cancelled_until_the_switch() {
        let request = CancelMoveRequest { number: 1, ..Default::default() };
        let phases =
            [MovePhase::Queued, MovePhase::Copying, MovePhase::Undone, MovePhase::Switched, MovePhase::Done];
        let accepted = phases.map(|phase| check_cancel(&request, first(phase)).is_ok());
        assert_eq!(accepted, [true, true, true, false, false]);
        let earlier = CancelMoveRequest { number: 0, ..request };
        assert!(check_cancel(&earlier, first(MovePhase::Copying)).is_err());
    }
}
