//! Starts the admin gRPC API, which the operator and the other nodes call.

use std::sync::Arc;

use quorumail_access::watch::Watchers;
use quorumail_admin::{
    AdminService, QueueSweepService, ReviewService,
    access::AccessService,
    accounts::AccountService,
    changes::{self, ChangeService},
    collections::CollectionService,
    deliverability::DeliverabilityService,
    desk::DeskService,
    extension::ExtensionService,
    growth::GrowthService,
    inspect::InspectService,
    keep::KeepService,
    list_digests::ListDigestService,
    list_entries::ListEntryService,
    locales::LocaleService,
    mailbox_data::MailboxDataService,
    mailbox_policies::MailboxPolicyService,
    migration::{MigrationService, UserSettingsService},
    moves::MoveService,
    passkeys::PasskeyService,
    problems::ProblemService,
    quarantine::QuarantineService,
    recall::RecallService,
    references::ReferenceService,
    remote::RemoteService,
    removals::RemovalService,
    renames::RenameService,
    reports::ReportService,
    retained::RetainedMailService,
    rules::RulesService,
    salvage::SalvageService,
    search_index::SearchIndexService,
    sharing::SharingService,
    sign_in::SignInService,
    skips::SkipService,
    sso::SignOnService,
    takeover::TakeoverService,
    trace::TraceService,
    verification::VerificationService,
};
use quorumail_maintenance::{mounted::Mounted, remote::RemoteBodies};
use quorumail_net::{channels, identity::Role};
use tokio::net::TcpListener;
use tonic::transport::server::Router;

use super::{Shared, mail::MailServices, maintenance::Maintenance, spawn};
use crate::{recovery::RecoveryService, standby::StandbyService};

/// Serves the API. Returns the watchers of mailboxes, which also receive the changes that other nodes report.
pub(super) fn start(
    shared: &Shared,
    socket: TcpListener,
    services: &MailServices,
    maintenance: &Maintenance,
    remote: RemoteBodies,
    trace: &TraceService,
) -> Arc<Watchers> {
    let (tls, rest, groups) = (&shared.internal_tls, &shared.rest, &services.groups);
    let callers = channels::incoming(socket, Arc::clone(tls), &[Role::Node, Role::Operator], rest.clone());
    let router = router(admin_service(shared, services, maintenance), shared, services, remote, trace);
    let watchers = Watchers::start(&groups.store, rest.clone());
    tokio::spawn(changes::receive(Arc::clone(groups), Arc::clone(&watchers), Arc::clone(tls), rest.clone()));
    spawn("admin", router.serve_with_incoming_shutdown(callers, rest.clone().cancelled_owned()));
    watchers
}

fn admin_service(shared: &Shared, services: &MailServices, maintenance: &Maintenance) -> AdminService {
    AdminService {
        lists: Arc::clone(&services.lists),
        groups: Arc::clone(&services.groups),
        auth: Arc::clone(&services.auth),
        ready: shared.is_ready.clone(),
        node: shared.config.node(),
        tls: Arc::clone(&shared.internal_tls),
        disk: Arc::clone(&services.disk),
        hostname: shared.config.hostname.clone(),
        signer: Arc::clone(&services.signer),
        cluster: shared.config.cluster.clone(),
        archiver: maintenance.archiver.clone(),
        backups: Arc::clone(&maintenance.backups),
        public_tls: Arc::clone(&shared.public_tls),
        repairer: Arc::clone(&maintenance.repairer),
        scrub: Arc::clone(&maintenance.scrub),
        metrics: Arc::clone(&shared.metrics.delivery),
        verdicts: shared.metrics.verdicts.clone(),
        filters: Arc::clone(&services.filters),
        stop: shared.rest.clone(),
    }
}

fn router(
    admin: AdminService,
    shared: &Shared,
    services: &MailServices,
    remote: RemoteBodies,
    trace: &TraceService,
) -> Router {
    let (groups, auth) = (|| Arc::clone(&services.groups), || Arc::clone(&services.auth));
    let (passwords, pipeline) = (|| Arc::clone(&services.passwords), || Arc::clone(&services.pipeline));
    let (trace, failures) = trace.servers();
    channels::server()
        .add_service(AccessService::server(&admin, passwords()))
        .add_service(TakeoverService::server(&admin))
        .add_service(MoveService::server(&admin))
        .add_service(VerificationService::with_mounted(&admin, Mounted::new(&shared.config.file)))
        .add_service(QueueSweepService::server(&admin))
        .add_service(ReviewService::server(&admin))
        .add_service(SalvageService::server(&admin))
        .add_service(admin.into_server())
        .add_service(trace)
        .add_service(failures)
        .add_service(DeliverabilityService::server(groups()))
        .add_service(PasskeyService::server(groups(), auth(), passwords()))
        .add_service(AccountService::server(groups(), auth(), passwords()))
        .add_service(RemoteService::server(remote))
        .add_service(StandbyService::server(&shared.standby))
        .add_service(RecoveryService::server(&shared.recovery))
        .add_service(InspectService::server(groups(), auth()))
        .add_service(RecallService::server(groups(), Arc::clone(&services.quarantine)))
        .add_service(QuarantineService::server(groups(), Arc::clone(&services.quarantine)))
        .add_service(MailboxDataService::server(groups()))
        .add_service(CollectionService::server(groups()))
        .add_service(MigrationService::server(groups()))
        .add_service(SharingService::server(groups()))
        .add_service(SignInService::server(groups(), auth()))
        .add_service(MailboxPolicyService::server(groups(), auth()))
        .add_service(SignOnService::server(groups(), auth()))
        .add_service(ReferenceService::server(groups()))
        .add_service(RetainedMailService::server(groups(), Arc::clone(&services.disk)))
        .add_service(KeepService::server(groups()))
        .add_service(RemovalService::server(groups()))
        .add_service(ListDigestService::server(Arc::clone(&services.lists)))
        .add_service(ListEntryService::server(Arc::clone(&services.lists)))
        .add_service(ProblemService::server(shared.config.node(), groups(), Arc::clone(&shared.internal_tls)))
        .add_service(GrowthService::server(groups()))
        .add_service(SearchIndexService::server(groups().store.clone()))
        .add_service(LocaleService::server(groups()))
        .add_service(SkipService::server(groups()))
        .add_service(RenameService::server(groups()))
        .add_service(ExtensionService::server(groups()))
        .add_service(ReportService::server(groups()))
        .add_service(ChangeService::server(groups(), shared.rest.clone()))
        .add_service(DeskService::server(groups(), pipeline()))
        .add_service(UserSettingsService::server(groups(), pipeline()))
        .add_service(RulesService::server(pipeline()))
}
