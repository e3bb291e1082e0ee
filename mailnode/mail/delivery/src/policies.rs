//! Chooses the TLS policy for each MX host: DANE (RFC 7672), else MTA-STS (RFC 8461), else opportunistic TLS.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use quorumail_message::Domain;
use quorumail_smtp_client::{CertificateCheck, Problem, Security, TlsProblem};
use tokio::time::{Instant, timeout};

use crate::{
    ConnectFailure, Host, PolicyKind, Resolver, TlsFailure, TlsObserver, TlsPolicy, TlsRequirement,
    TlsSession, TlsaRecords,
    mta_sts::{Mode, MtaSts, Policy},
};

/// How often the resolver is tested for DNSSEC validation, and how soon after a test without an answer.
const PROBE_INTERVAL: Duration = Duration::from_secs(300);
const PROBE_RETRY_INTERVAL: Duration = Duration::from_secs(30);
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// The TLS policies that this node honours, and the observers of their results.
#[derive(Default)]
pub(crate) struct Policies {
    pub(crate) mta_sts: Option<MtaSts>,
    pub(crate) dane: Option<DaneProbe>,
    pub(crate) observers: Vec<Arc<dyn TlsObserver>>,
}

/// Whether the resolver validates DNSSEC.
#[derive(Default)]
pub(crate) struct DaneProbe {
    /// The last result, and when to test again.
    result: Mutex<Option<(bool, Instant)>>,
    running: tokio::sync::Mutex<()>,
}

/// The policies of one recipient domain for one message.
pub(crate) struct DomainPolicy<'a> {
    policies: &'a Policies,
    domain: &'a Domain,
    requirement: TlsRequirement,
    sts: Option<Arc<Policy>>,
    /// Whether TLSA records are looked up.
    uses_dane: bool,
    /// Whether DNSSEC vouches for the MX hosts, or the domain is its own host.
    is_mx_secure: bool,
}

/// How one host is to be reached.
pub(crate) struct HostPolicy {
    pub(crate) security: Security,
    /// The policy's name in the mail log.
    pub(crate) name: &'static str,
    /// Why TLS is mandatory, for error messages.
    pub(crate) demanded_by: &'static str,
    reported: TlsPolicy,
    /// The host is missing from an MTA-STS policy in testing mode.
    is_unlisted: bool,
}

impl Policies {
    /// Tests the resolver when a test is due. A test without an answer does not turn DANE off.
    pub(crate) async fn is_dane_active(&self, resolver: &dyn Resolver) -> bool {
        let Some(probe) = &self.dane else { return false };
        let current =
            || probe.result.lock().filter(|(_, next)| *next > Instant::now()).map(|(active, _)| active);
        if let Some(is_active) = current() {
            return is_active;
        }
        // Only the first test keeps other deliveries waiting.
        let last = *probe.result.lock();
        let _alone = match (probe.running.try_lock(), last) {
            (Ok(alone), _) => alone,
            (Err(_), Some((is_active, _))) => return is_active,
            (Err(_), None) => probe.running.lock().await,
        };
        if let Some(is_active) = current() {
            return is_active;
        }
        let before = probe.result.lock().map(|(is_active, _)| is_active);
        let (is_active, interval) = match timeout(PROBE_TIMEOUT, resolver.validates()).await {
            Ok(Ok(validates)) => (validates, PROBE_INTERVAL),
            Ok(Err(_)) | Err(_) => (before.unwrap_or(false), PROBE_RETRY_INTERVAL),
        };
        *probe.result.lock() = Some((is_active, Instant::now() + interval));
        match (before, is_active) {
            (None | Some(false), true) => tracing::info!("DANE is active: the DNS resolver validates DNSSEC"),
            (None, false) => tracing::info!("DANE is inactive: the DNS resolver does not validate DNSSEC"),
            (Some(true), false) => {
                tracing::warn!("DANE is inactive: the DNS resolver no longer validates DNSSEC")
            }
            _ => {}
        }
        self.observers.iter().for_each(|observer| observer.dane_active(is_active));
        is_active
    }

    /// Obtains the domain's MTA-STS policy, unless the message asks to ignore it (RFC 8689 4.2.2).
    pub(crate) async fn of<'a>(
        &'a self,
        domain: &'a Domain,
        requirement: TlsRequirement,
        is_dane_active: bool,
        is_mx_secure: bool,
        resolver: &dyn Resolver,
    ) -> DomainPolicy<'a> {
        let applies = requirement != TlsRequirement::Optional && domain.literal().is_none();
        let uses_dane = applies && is_dane_active && is_mx_secure;
        let mut found =
            DomainPolicy { policies: self, domain, requirement, sts: None, uses_dane, is_mx_secure };
        if let Some(mta_sts) = self.mta_sts.as_ref().filter(|_| applies) {
            let (policy, failure) = mta_sts.policy(domain, resolver).await;
            if let Some(failure) = failure {
                let (error, cached) = (&failure.detail, policy.is_some());
                tracing::warn!(%domain, error, cached, "the MTA-STS policy cannot be fetched");
                let unknown = || TlsPolicy { kind: PolicyKind::Sts, ..TlsPolicy::default() };
                let reported = policy.as_deref().map_or_else(unknown, Policy::describe);
                found.observe(reported, None, Some((failure.kind, failure.detail)));
            }
            found.sts = policy;
        }
        found
    }
}

impl DomainPolicy<'_> {
    /// Fails if the host must not be used.
    pub(crate) async fn for_host(
        &self,
        host: &Host,
        resolver: &dyn Resolver,
    ) -> Result<HostPolicy, ConnectFailure> {
        let is_required = self.requirement == TlsRequirement::Required;
        let is_listed = self.sts.as_ref().is_some_and(|policy| policy.lists(&host.name));
        if is_required && !self.is_mx_secure && !is_listed {
            if self.policies.mta_sts.as_ref().is_some_and(|mta_sts| mta_sts.is_failing(self.domain)) {
                let text =
                    "REQUIRETLS: the MTA-STS policy that may authenticate this MX host cannot be fetched";
                return Err(ConnectFailure { status: "4.4.3".into(), text: text.into() });
            }
            // RFC 8689 4.2.1.
            let text = "REQUIRETLS: neither DNSSEC nor an MTA-STS policy authenticates this MX host";
            return Err(ConnectFailure { status: "4.7.10".into(), text: text.into() });
        }
        let is_enforced = self.sts.as_ref().is_some_and(|policy| policy.mode == Mode::Enforce);
        let tlsa = self.tlsa(host, resolver).await?;
        // RFC 8461 2: MTA-STS never overrides DANE. Unusable records authenticate nothing, so a stricter demand holds.
        match tlsa {
            Some(tlsa) if tlsa.records.iter().any(|record| record.is_usable()) => {
                return Ok(self.dane(host, tlsa));
            }
            // RFC 7672 2.2.
            Some(tlsa) if !is_enforced && !is_required => {
                let reported = describe(&tlsa);
                return Ok(HostPolicy {
                    reported,
                    ..HostPolicy::new("encrypted", "DANE", CertificateCheck::None, true)
                });
            }
            _ => {}
        }
        let reported = self.sts.as_deref().map(Policy::describe).unwrap_or_default();
        if is_enforced && !is_listed {
            let text = format!("the MTA-STS policy of {} does not list this MX host", self.domain);
            self.observe(reported, Some(host), Some((TlsFailure::CertificateHostMismatch, text.clone())));
            return Err(ConnectFailure { status: "4.7.5".into(), text });
        }
        let policy = match (is_enforced, is_required, &self.sts) {
            (true, ..) => HostPolicy::new("mta-sts", "the MTA-STS policy", CertificateCheck::WebPki, true),
            (_, true, _) => HostPolicy::new("verified", "REQUIRETLS", CertificateCheck::WebPki, true),
            (.., Some(_)) => HostPolicy::new("mta-sts-testing", "", CertificateCheck::WebPki, false),
            (.., None) => HostPolicy::new("opportunistic", "", CertificateCheck::None, false),
        };
        Ok(HostPolicy { reported, is_unlisted: self.sts.is_some() && !is_listed, ..policy })
    }

    /// RFC 7672 2.1.2: a host whose TLSA lookup fails is unreachable.
    async fn tlsa(
        &self,
        host: &Host,
        resolver: &dyn Resolver,
    ) -> Result<Option<TlsaRecords>, ConnectFailure> {
        if !self.uses_dane {
            return Ok(None);
        }
        resolver.tlsa(&host.name, host.addr.port()).await.map_err(|error| {
            let text = format!("the TLSA records for DANE cannot be looked up: {error}");
            let policy = TlsPolicy { kind: PolicyKind::Tlsa, ..TlsPolicy::default() };
            self.observe(policy, Some(host), Some((TlsFailure::DnssecInvalid, text.clone())));
            ConnectFailure { status: "4.4.3".into(), text }
        })
    }

    fn dane(&self, host: &Host, tlsa: TlsaRecords) -> HostPolicy {
        let reported = describe(&tlsa);
        // RFC 7672 3.2.2.
        let mut names = vec![tlsa.base_domain, host.name.clone(), self.domain.to_string()];
        names.dedup();
        let check = CertificateCheck::Dane { records: tlsa.records, names };
        HostPolicy { reported, ..HostPolicy::new("dane", "DANE", check, true) }
    }

    /// Reports the TLS result of a new connection.
    pub(crate) fn negotiated(&self, host: &Host, policy: &HostPolicy, problem: Option<&TlsProblem>) {
        // These sessions say nothing about the domain's policy, which they ignore.
        if self.requirement == TlsRequirement::Optional || self.domain.literal().is_some() {
            return;
        }
        let unlisted =
            || (TlsFailure::CertificateHostMismatch, "the policy does not list this MX host".to_owned());
        let failure = problem.map(|problem| (result_type(problem.kind), problem.text.clone()));
        self.observe(policy.reported.clone(), Some(host), policy.is_unlisted.then(unlisted).or(failure));
    }

    fn observe(&self, policy: TlsPolicy, host: Option<&Host>, failure: Option<(TlsFailure, String)>) {
        let (failure, detail) = failure.unzip();
        let session = TlsSession {
            domain: self.domain.clone(),
            policy,
            mx_host: host.map(|host| host.name.clone()),
            mx_address: host.map(|host| host.addr.ip()),
            failure,
            detail: detail.unwrap_or_default(),
        };
        self.policies.observers.iter().for_each(|observer| observer.session(&session));
    }
}

impl HostPolicy {
    fn new(name: &'static str, demanded_by: &'static str, check: CertificateCheck, enforce: bool) -> Self {
        let security = Security { check, enforce };
        Self { security, name, demanded_by, reported: TlsPolicy::default(), is_unlisted: false }
    }
}

fn describe(tlsa: &TlsaRecords) -> TlsPolicy {
    let strings = tlsa.records.iter().map(ToString::to_string).collect();
    TlsPolicy { kind: PolicyKind::Tlsa, strings, mx_patterns: Vec::new() }
}

fn result_type(problem: Problem) -> TlsFailure {
    match problem {
        Problem::NotOffered => TlsFailure::StarttlsNotSupported,
        Problem::Handshake => TlsFailure::ValidationFailure,
        Problem::WrongName => TlsFailure::CertificateHostMismatch,
        Problem::Expired => TlsFailure::CertificateExpired,
        Problem::Untrusted => TlsFailure::CertificateNotTrusted,
        Problem::NoTlsaMatch => TlsFailure::TlsaInvalid,
    }
}
