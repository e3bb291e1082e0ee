//! Reports and changes the record of removed names.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use quorumail_access::groups::{self, DIRECTORY, Groups};
use quorumail_opaque::async_impl;
use quorumail_proto::{
    admin::{
        AnnounceRemovalsRequest, ChangeRemovalsResponse, ConfirmRemovalsRequest, DismissRemovalsRequest,
        GetRemovalsRequest, NamespaceRemovals, RemovalReport, RemovedName,
        removals_server::{Removals, RemovalsServer},
        removed_name::Kind,
    },
    message,
};
use quorumail_store::{Operation, REMOVALS_LEVEL, Removal, RemovalStep, RemovedKind, Resolution, Timestamp};
use tonic::{Request, Response, Status};

use crate::{TIMEOUT, failed, unreadable};

/// Names in one response.
const MAX_NAMES: u32 = 10_000;
/// Addresses that illustrate a mass removal.
const MAX_EXAMPLES: usize = 3;

type Changed = Result<Response<ChangeRemovalsResponse>, Status>;

/// The service of `removals.proto`.
pub struct RemovalService {
    groups: Arc<Groups>,
}

impl RemovalService {
    /// The tonic service.
    pub fn server(groups: Arc<Groups>) -> RemovalsServer<Self> {
        RemovalsServer::new(Self { groups })
    }

    /// The level is read afterwards, because a node that has just started may not know it yet.
    async fn catch_up(&self) -> Result<(), Status> {
        self.groups.directory_is_current().await.map_err(unreadable)?;
        if self.groups.consensus.level() < REMOVALS_LEVEL {
            return Err(Status::unimplemented(format!(
                "removals are recorded from format level {REMOVALS_LEVEL} on"
            )));
        }
        Ok(())
    }

    async fn change(&self, step: RemovalStep) -> Changed {
        self.catch_up().await?;
        let (id, operation) = (groups::random_command(), Operation::Removal(step));
        self.groups.execute(DIRECTORY, id, operation, Bytes::new(), TIMEOUT).await.map_err(failed)?;
        Ok(Response::new(ChangeRemovalsResponse::default()))
    }
}

#[async_impl]
impl Removals for RemovalService {
    async fn get_removals(
        &self,
        request: Request<GetRemovalsRequest>,
    ) -> Result<Response<RemovalReport>, Status> {
        self.catch_up().await?;
        let directory = self.groups.directory();
        let is_caught = |name: &str| {
            name.parse().is_ok_and(|address| {
                matches!(directory.resolve(&address), Resolution::Mailbox(..) | Resolution::List(..))
            })
        };
        let mut report = report(&directory.removals(), request.get_ref(), groups::now());
        // A catch-all gets the mail for a single removed address, so nothing is deferred.
        report.names.retain(|one| one.is_unconfirmed || !is_caught(&one.name));
        Ok(Response::new(report))
    }

    async fn announce_removals(&self, request: Request<AnnounceRemovalsRequest>) -> Changed {
        let AnnounceRemovalsRequest { namespace, names, defer_seconds, purge_delay_seconds, is_mass, .. } =
            request.into_inner();
        let now = groups::now();
        let after =
            |seconds: u64| now.plus_millis(i64::try_from(seconds.saturating_mul(1000)).unwrap_or(i64::MAX));
        let (defer_until, purge_after) = (after(defer_seconds), after(purge_delay_seconds));
        self.change(RemovalStep::Announce { namespace, names, defer_until, purge_after, is_mass }).await
    }

    async fn confirm_removals(&self, request: Request<ConfirmRemovalsRequest>) -> Changed {
        let ConfirmRemovalsRequest { namespace, accounts, .. } = request.into_inner();
        self.change(RemovalStep::Confirm { namespace, accounts }).await
    }

    async fn dismiss_removals(&self, request: Request<DismissRemovalsRequest>) -> Changed {
        self.change(RemovalStep::Dismiss(request.into_inner().names)).await
    }
}

fn report(removals: &[Arc<Removal>], request: &GetRemovalsRequest, now: Timestamp) -> RemovalReport {
    let (mut report, mut namespaces) = (RemovalReport::default(), BTreeMap::new());
    for removal in removals {
        if removal.is_deleted_account() && (removal.is_recent(now) || removal.is_unconfirmed()) {
            let new = || message!(NamespaceRemovals { namespace: removal.namespace.clone() });
            let totals = namespaces.entry(&removal.namespace).or_insert_with(new);
            totals.recent_accounts += u32::from(removal.is_recent(now));
            totals.unconfirmed_accounts += u32::from(removal.is_unconfirmed());
            if removal.is_unconfirmed() && totals.examples.len() < MAX_EXAMPLES {
                totals.examples.push(removal.name.clone());
            }
        }
        let is_selected = request.name.is_empty() || request.name == removal.name;
        if !is_selected || !(removal.defers() || removal.is_unconfirmed()) {
            continue;
        }
        if report.names.len() < request.limit.min(MAX_NAMES) as usize {
            report.names.push(describe(removal));
        } else {
            report.omitted_names += 1;
        }
    }
    report.namespaces = namespaces.into_values().collect();
    report
}

fn describe(removal: &Removal) -> RemovedName {
    let kind = match removal.kind {
        RemovedKind::Mailbox => Kind::Mailbox,
        RemovedKind::List => Kind::MailingList,
        RemovedKind::Alias => Kind::Alias,
        RemovedKind::Domain => Kind::Domain,
        _ => Kind::Unspecified,
    };
    message!(RemovedName {
        name: removal.name.clone(),
        kind: kind.into(),
        namespace: removal.namespace.clone(),
        removed_at: removal.at.0,
        defer_until: removal.defer_until.0,
        is_unconfirmed: removal.is_unconfirmed(),
    })
}
