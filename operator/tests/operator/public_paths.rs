//! Every public item of release 0.1.0 is still reachable at its path. The test passes if this file compiles.
#![allow(unused_imports)]

mod accounts {
    use quorumail_operator::accounts::{CONCURRENCY, DEBOUNCE, run};
}

mod accounts_clients {
    use quorumail_operator::accounts::clients::{ClientError, Clients, Connection};
}

mod accounts_dkim_secrets {
    use quorumail_operator::accounts::dkim_secrets::dkim_secret_name;
}

mod accounts_plan {
    use quorumail_operator::accounts::plan::{DomainKeys, Plan, Verdict, plan};
}

mod accounts_secrets {
    use quorumail_operator::accounts::secrets::Secrets;
}

mod accounts_worker {
    use quorumail_operator::accounts::worker::{SyncError, Worker};
}

mod admin {
    use quorumail_operator::admin::{AdminClient, AdminError, GroupFailure, Listing};
}

mod archiving {
    use quorumail_operator::archiving::{
        Found, Report, Seen, Stored, in_steps, kept_since, not_there_yet, report,
    };
}

mod backup {
    use quorumail_operator::backup::{
        Place, RestoreError, RestoreProgress, RestoreRequest, Restored, Scope, TakeError, TakeOptions,
        TakeProgress, Taken, Until, Which, choose, repository_config, restore, take,
    };
}

mod backup_archive {
    use quorumail_operator::backup::archive::{Archiving, Wish, archive};
}

mod backup_location {
    use quorumail_operator::backup::location::{Access, BadPlace, Place, repository_config};
}

mod backup_plan {
    use quorumail_operator::backup::plan::{MAX_ATTEMPTS, NoReplica, PER_NODE, Replicas, Schedule, replicas};
}

mod backup_resources {
    use quorumail_operator::backup::resources::{
        Accounts, Found, KINDS, List, Members, RUNS, TooLarge, Wanted, part_of, read,
    };
}

mod backup_restore {
    use quorumail_operator::backup::restore::{
        Chosen, RestoreError, RestoreProgress, RestoreRequest, Restored, Scope, Until, Which, choose, restore,
    };
}

mod backup_restore_files {
    use quorumail_operator::backup::restore::files::{Files, restore_to_files};
}

mod backup_take {
    use quorumail_operator::backup::take::{TakeError, TakeOptions, TakeProgress, Taken, take};
}

mod backuppolicy {
    use quorumail_operator::backuppolicy::{
        Plan, Seen, Stock, is_active, is_pruned, last_due, last_ended, last_successful, paused, phase, plan,
    };
}

mod block_lists {
    use quorumail_operator::block_lists::{Figures, Listings, Verdict, asked, run};
}

mod cli {
    use quorumail_operator::cli::{Cli, Failure, main};
}

mod cli_connect {
    use quorumail_operator::cli::connect::{Kubernetes, Target};
}

mod dev {
    use quorumail_operator::dev::{DevError, Options, run};
}

mod dev_apply {
    use quorumail_operator::dev::apply::{Applier, ApplyError, Outcome};
}

mod dev_check {
    use quorumail_operator::dev::check::{cluster, domain, list, mailbox, schema};
}

mod dev_fleet {
    use quorumail_operator::dev::fleet::Fleet;
}

mod dev_layout {
    use quorumail_operator::dev::layout::{Announcement, Endpoints, LayoutError, MAX_NODES, Place, lay_out};
}

mod dev_nodes {
    use quorumail_operator::dev::nodes::{Node, say, stopped};
}

mod dev_resources {
    use quorumail_operator::dev::resources::{DEFAULT_NAMESPACE, Key, Origin, Resources, is_resource_file};
}

mod dev_state {
    use quorumail_operator::dev::state::{
        CREDENTIALS, Certificates, Cluster, State, StateError, cluster, credentials, dkim_keys, dns_records,
        pki_dir, save_credentials, save_dkim_keys, save_dns_records, write,
    };
}

mod directory {
    use quorumail_operator::directory::{
        BATCH, Credential, CredentialError, Desired, DesiredDomain, DesiredList, DesiredMailbox, DkimKey,
        FingerprintKey, HASHERS, Hasher, Hidden, Listing, MAX_CREDENTIAL, Orphans, Step, batches, diff,
        domain_of, rest, with_hasher,
    };
}

mod dkim {
    use quorumail_operator::dkim::{
        KeysError, Plan, StoredKey, adopt, carry_out, plan, read, signing, write,
    };
}

mod dns {
    use quorumail_operator::dns::{
        NO_HOSTNAME, SETTINGS_HOST, STS_HOST, TTL, dkim_ready, host_of, is_key_seen, is_within, judge,
        judge_alias, kind_of, no_address, records, sts_policy, verified, zone_line,
    };
}

mod dns_endpoint {
    use quorumail_operator::dns_endpoint::{endpoint, leave_behind, publish};
}

mod dns_watch {
    use quorumail_operator::dns_watch::{Lookups, look_up, run};
}

mod events {
    use quorumail_operator::events::Events;
}

mod export {
    use quorumail_operator::export::{Destination, ExportError, export, plan};
}

mod export_files {
    use quorumail_operator::export::files::Written;
}

mod export_server {
    use quorumail_operator::export::server::Server;
}

mod http {
    use quorumail_operator::http::{Probes, serve};
}

mod import {
    use quorumail_operator::import::{
        Candidate, Found, ImportError, ImportProgress, ImportRequest, Read, Source, import, plan,
    };
}

mod import_maildir {
    use quorumail_operator::import::maildir::Maildir;
}

mod import_mbox {
    use quorumail_operator::import::mbox::Mbox;
}

mod import_server {
    use quorumail_operator::import::server::{Account, Login, Security, Server};
}

mod lease {
    use quorumail_operator::lease::{
        Candidate, Decision, Election, LEASE_DURATION, RENEW_DEADLINE, RENEW_INTERVAL, name,
    };
}

mod mailbackup {
    use quorumail_operator::mailbackup::{BackingUp, Figures, Own, Told, left_out, status};
}

mod mailbox {
    use quorumail_operator::mailbox::{
        ADDRESS_KEY, Facts, PASSWORD_KEY, credentials, credentials_name, is_generated, new_password, status,
        tells_usage,
    };
}

mod mailcluster {
    use quorumail_operator::mailcluster::{Context, Error, run};
}

mod mailcluster_apart {
    use quorumail_operator::mailcluster::apart::{Apart, Crowd, Places, condition, crowd, lasts, places};
}

mod mailcluster_applied {
    use quorumail_operator::mailcluster::applied::Applied;
}

mod mailcluster_certificates {
    use quorumail_operator::mailcluster::certificates::{
        CA_KEY, CERT_KEY, Certificates, KEY_KEY, Stored, current, data, text, unusable,
    };
}

mod mailcluster_disruption {
    use quorumail_operator::mailcluster::disruption::{Drains, budget};
}

mod mailcluster_hosts {
    use quorumail_operator::mailcluster::hosts::{lost, silent, take_pods};
}

mod mailcluster_issuance {
    use quorumail_operator::mailcluster::issuance::{
        Issuance, MAX_NAMES, bring_about, certificate, is_as_wanted, observed, web_hosts,
    };
}

mod mailcluster_network {
    use quorumail_operator::mailcluster::network::{name_for_volumes, policy, policy_for_volumes};
}

mod mailcluster_objects {
    use quorumail_operator::mailcluster::objects::{
        CLUSTER_LABEL, CONFIG_DIR, CONFIG_FILE, INTERNAL_TLS_DIR, Names, Objects, PUBLIC_TLS_DIR, RELAY_DIR,
        REPLICAS, Surroundings, addresses, build, config, config_file, hostname, invalid_retry, mailnodes,
        metadata, public_names, public_secret, selector, service_host, service_names, shape_of, topology,
        zones_of,
    };
}

mod mailcluster_pod {
    use quorumail_operator::mailcluster::pod::{CONFIG_HASH, hash, image_pull_secrets, stateful_set};
}

mod mailcluster_rollout {
    use quorumail_operator::mailcluster::rollout::{Rollout, template_hash, waits_for};
}

mod mailcluster_status {
    use quorumail_operator::mailcluster::status::{Observation, groups, outage, paused, status};
}

mod mailcluster_update {
    use quorumail_operator::mailcluster::update::{
        Failed, NOTES, Notes, PROGRESS_DEADLINE, PodSeen, REVISION_LABEL, Replacing, Replication, Seen,
        Stable, Step, deadline, next, noted, passed, paused, shortened, timed,
    };
}

mod mailcluster_volumes {
    use quorumail_operator::mailcluster::volumes::{
        Before, Claim, Claims, Volumes, is_outgrown, keep_size, note_nodes,
    };
}

mod mailcluster_zones {
    use quorumail_operator::mailcluster::zones::{
        ZONE_LABEL, label, of_hosts, of_mailnodes, told, with_hosts,
    };
}

mod maildomain {
    use quorumail_operator::maildomain::{Facts, is_served, status, waiting};
}

mod mailinglist {
    use quorumail_operator::mailinglist::{Facts, status};
}

mod mailnode_config {
    use quorumail_operator::mailnode_config::{
        AuthenticationConfig, DATA_DIR, DeletedMailConfig, InternalTls, Listen, MailnodeConfig, Peer,
        PublicTls, RelayConfig, RetryConfig, SmtpConfig, TlsFiles,
    };
}

mod mailnode_config_port {
    use quorumail_operator::mailnode_config::port::{
        ADMIN, HTTP, HTTPS, IMAP, IMAPS, PEER, SMTP, SUBMISSION, SUBMISSIONS, WEB,
    };
}

mod mailrestore {
    use quorumail_operator::mailrestore::{
        MAX_PROBLEMS, Outcome, Own, Restoring, Told, incomplete, problems, status,
    };
}

mod metrics {
    use quorumail_operator::metrics::Metrics;
}

mod moving {
    use quorumail_operator::moving::{Moved, Planned};
}

mod pki {
    use quorumail_operator::pki::{
        AUTHORITY_LIFE, CertificateFacts, CertifiedPem, LEAF_LIFE, NODE_NAME, OPERATOR_NAME, PUBLIC_LIFE,
        PkiError, Role, inspect, issue, issue_server, needs_renewal, new_authority, renew_at,
        renew_authority, self_signed,
    };
}

mod probe {
    use quorumail_operator::probe::{
        Failed, ImapError, Passed, Probe, ProbeError, Service, Way, probe, roots,
    };
}

mod probing {
    use quorumail_operator::probing::{EVERY, Outcome, Probing, run, trusted};
}

mod probing_account {
    use quorumail_operator::probing::account::{Account, AccountError, is_probe, make, remove, was_probe};
}

mod probing_metrics {
    use quorumail_operator::probing::metrics::{Labels, ProbeMetrics};
}

mod rehearsal {
    use quorumail_operator::rehearsal::{Figures, Plan, Seen, Turn, cluster_name, plan, throw_away};
}

mod report {
    use quorumail_operator::report::{
        Figures, Incident, Moment, Policy, QUESTIONS, Scope, document, gather, glance, runbook,
    };
}

mod report_document {
    use quorumail_operator::report::document::{Block, Chart, Document, Section, Tick, html, markdown};
}

mod report_prometheus {
    use quorumail_operator::report::prometheus::{Prometheus, PrometheusError, Series};
}

mod resource_metrics {
    use quorumail_operator::resource_metrics::{ResourceMetrics, run};
}

mod retention {
    use quorumail_operator::retention::{Plan, Seen, Turn, grace, plan};
}

mod run {
    use quorumail_operator::run::{
        Course, Failure, Head, MAX_ATTEMPTS, RunStatus, Step, Told, in_words, left, status, step, under_way,
    };
}

mod runs {
    use quorumail_operator::runs::run;
}

mod runs_jobs {
    use quorumail_operator::runs::jobs::{Backup, Made, Progress, Restore, Source, back_up, bring_back};
}

mod runs_metrics {
    use quorumail_operator::runs::metrics::BackupMetrics;
}

mod runs_target {
    use quorumail_operator::runs::target::{
        ACCESS_KEY, CA, SECRET_KEY, Wanted, bucket_of, missing, open, place, place_of,
    };
}

mod schedule {
    use quorumail_operator::schedule::{Schedule, ScheduleError};
}

mod settings {
    use quorumail_operator::settings::{CONTROLLER, FIELD_MANAGER, Settings};
}

mod shape {
    use quorumail_operator::shape::{Shape, Stage};
}

mod status {
    use quorumail_operator::status::{
        Ours, has_finalizer, lacks_webhook, or_told, refusal, refused, set_finalizer, write,
    };
}

mod stores {
    use quorumail_operator::stores::{Changed, Key, Stores, WatchBackoff, account, api, key};
}

mod sts {
    use quorumail_operator::sts::{connector, problem};
}

mod tenancy {
    use quorumail_operator::tenancy::{Owner, Tenancy, admitted, out_of_sight, taken};
}

mod unreadable {
    use quorumail_operator::unreadable::{Sieve, Unreadable};
}

mod volume {
    use quorumail_operator::volume::{
        APP, Objects, PORT, bucket, build, claim_name, is_ours, name, not_ready, pod_selector, rival, secret,
    };
}
