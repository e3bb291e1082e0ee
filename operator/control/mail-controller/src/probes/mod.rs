//! Every minute messages are sent and read back in each domain: what people would notice is noticed first, and uptime is what
//! these probes say.
//!
//! A probe takes the ways that mail comes in at the Service of the MailCluster, submission and port 25 (unless the operator is told to leave
//! that out), and passes when IMAP has the messages of both. Bounded: so many at a time, each with a time limit, spread over the minute. This
//! module schedules the probes; [`quorumail_reconcile::probes`] runs them.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, ResourceExt as _};
use parking_lot::Mutex;
use quorumail_core::{
    maildomain::is_served,
    names::{Key, client_host, hostname, key, public_secret},
    secret_keys::{CA_KEY, CERT_KEY, text},
};
use quorumail_crds::{
    MailCluster, MailDomain,
    condition::{find, kind, reason},
    is_paused,
    mailcluster::PublicPort,
};
use quorumail_probe::{Outcome, Service, trusted};
use quorumail_reconcile::probes::{ProbeMailbox, Route, desk_result};
use rustls::RootCertStore;
use tokio::{
    task::JoinSet,
    time::{Instant, MissedTickBehavior},
};

use crate::runtime::{context::Context, metrics::probes::Labels, stores::Changed};

/// Between two probes of a domain.
pub const PROBE_INTERVAL: Duration = Duration::from_secs(60);
/// How often it is looked which domains are due.
const TICK: Duration = Duration::from_millis(250);
/// Probes at a time, whatever there is to probe, and the most. With more domains than end within [`PROBE_INTERVAL`] each is probed less often.
const AT_ONCE: std::ops::RangeInclusive<usize> = 8..=64;
/// A probe takes some two seconds: with one at a time for so many domains each has its turn well within the ten minutes after which an
/// alert misses it.
const DOMAINS_EACH: usize = 120;
/// For all of a probe: less than [`PROBE_INTERVAL`], so that a domain has one at a time.
const PROBE_TIMEOUT: Duration = Duration::from_secs(50);
/// For the message to be found once it was taken.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);

/// A domain that is probed.
struct Target {
    labels: Labels,
    next: Instant,
    /// When the probe began that is under way.
    begun: Option<Instant>,
    /// Away while a probe is under way.
    mailbox: ProbeMailbox,
}

/// What is probed: uid of the MailDomain, that itself, and whose mailnodes serve it.
type Due = (String, Arc<MailDomain>, Arc<MailCluster>);

/// A probe that ended.
struct Ended {
    uid: String,
    mailbox: ProbeMailbox,
    outcome: Outcome,
}

#[derive(Default)]
struct Prober {
    targets: HashMap<String, Target>,
    jobs: JoinSet<Ended>,
    roots: Arc<Roots>,
}

/// Runs until it is dropped.
pub async fn run(context: Arc<Context>) {
    if context.settings.no_probes {
        return std::future::pending().await;
    }
    let mut prober = Prober::default();
    // Not after each that ends: there may be thousands of domains to look through.
    let mut looks = tokio::time::interval(TICK);
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            Some(ended) = prober.jobs.join_next() => match ended {
                Ok(ended) => prober.end(&context, ended),
                Err(error) => tracing::error!(%error, "a probe aborted"),
            },
            _ = looks.tick() => prober.begin(&context),
        }
    }
}

/// Whether mail of the domain is to go its way: the mailnodes said that they serve it, and nobody refused it since. A change that waits for
/// mailnodes that do not answer takes nothing back, or an outage would end for uptime when somebody edits the MailDomain. `is_target`: it was
/// probed until now.
fn is_expected(domain: &MailDomain, is_target: bool) -> bool {
    let conditions = domain.status.as_ref().map_or(&[][..], |status| &status.conditions);
    // An operator that takes over in the middle of it knows by what was told of probes.
    let was_probed = || find(conditions, kind::PROBED).is_some_and(|probed| probed.status != "Unknown");
    domain.metadata.deletion_timestamp.is_none()
        && !is_paused(domain)
        && match find(conditions, kind::READY) {
            _ if is_served(domain) => true,
            Some(ready) if ready.reason != reason::PENDING => false,
            _ => is_target || was_probed(),
        }
}

/// Probes at a time of so many domains.
fn at_once(domains: usize) -> usize {
    (domains / DOMAINS_EACH).clamp(*AT_ONCE.start(), *AT_ONCE.end())
}

/// Which of those that are due there is room for: first of the MailCluster with the fewest probes under way, and of these what has been due
/// for longest. The probes of one that is down take most of a minute each; those of the others would wait for them, and seem to fail.
fn in_turn<T>(mut due: Vec<(Key, Instant, T)>, mut under_way: HashMap<Key, usize>, room: usize) -> Vec<T> {
    let mut chosen = Vec::new();
    while chosen.len() < room {
        let rank = |(cluster, next, _): &(Key, Instant, T)| (under_way.get(cluster).copied(), *next);
        let Some(place) = (0..due.len()).min_by_key(|place| rank(&due[*place])) else { break };
        let (cluster, _, found) = due.swap_remove(place);
        *under_way.entry(cluster).or_default() += 1;
        chosen.push(found);
    }
    chosen
}

impl Prober {
    /// Begins what is due, and forgets what is not there any more.
    fn begin(&mut self, context: &Arc<Context>) {
        let is_target = |domain: &MailDomain| {
            domain.metadata.uid.as_ref().is_some_and(|uid| self.targets.contains_key(uid))
        };
        let domains = context.stores.domains.state_filter(|domain| is_expected(domain, is_target(domain)));
        // A renamed domain starts again under its new name.
        let there: HashSet<(String, String)> = domains
            .iter()
            .filter_map(|domain| Some((domain.uid()?, domain.served_domain().to_lowercase())))
            .collect();
        self.targets.retain(|uid, target| {
            let stays = there.contains(&(uid.clone(), target.labels.domain.clone()));
            if !stays {
                context.metrics.probes.forget(&target.labels);
                context.probing.0.lock().remove(uid);
                context.stores.registry.probes.lock().remove(uid);
            }
            stays
        });
        let now = Instant::now();
        let due = domains.iter().filter_map(|domain| self.due(context, domain, now)).collect();
        let mut under_way: HashMap<Key, usize> = HashMap::new();
        // One that broke off does not say so, and none takes longer.
        let is_under_way = |target: &&Target| target.begun.is_some_and(|begun| now - begun < PROBE_TIMEOUT);
        for Target { labels, .. } in self.targets.values().filter(is_under_way) {
            *under_way.entry((labels.namespace.clone(), labels.mailcluster.clone())).or_default() += 1;
        }
        let room = at_once(domains.len()).saturating_sub(self.jobs.len());
        for (uid, domain, cluster) in in_turn(due, under_way, room) {
            let Some(target) = self.targets.get_mut(&uid) else { continue };
            target.begun = Some(now);
            target.next = (target.next + PROBE_INTERVAL).max(now + PROBE_INTERVAL / 2);
            let mut mailbox = std::mem::take(&mut target.mailbox);
            let (context, roots) = (context.clone(), self.roots.clone());
            self.jobs.spawn(async move {
                let name = domain.served_domain().to_lowercase();
                let route = route(&context, &roots, &cluster);
                let connect =
                    async { context.clients.get(&cluster).await.map_err(|error| error.to_string()) };
                let outcome = mailbox.probe(&name, PROBE_TIMEOUT, route, connect).await;
                Ended { uid, mailbox, outcome }
            });
        }
    }

    /// Whether a domain is due, and which MailCluster serves it.
    fn due(
        &mut self,
        context: &Context,
        domain: &Arc<MailDomain>,
        now: Instant,
    ) -> Option<(Key, Instant, Due)> {
        let (uid, namespace) = (domain.uid()?, domain.namespace()?);
        let cluster = context.stores.cluster_of(&namespace, domain.spec.cluster_ref.as_ref()).ok()?;
        let target = self.targets.entry(uid.clone()).or_insert_with(|| {
            let labels = Labels {
                namespace: cluster.namespace().unwrap_or_default(),
                mailcluster: cluster.name_any(),
                domain: domain.served_domain().to_lowercase(),
            };
            context.metrics.probes.expect(&labels);
            // Spread, so that those of many domains are not made at the same instant for ever.
            let next = now + PROBE_INTERVAL.mul_f64(rand::random_range(0.05..1.0));
            Target { labels, next, begun: None, mailbox: ProbeMailbox::default() }
        });
        (target.next <= now).then(|| (key(&*cluster), target.next, (uid, domain.clone(), cluster)))
    }

    /// Takes in what came of a probe.
    fn end(&mut self, context: &Context, ended: Ended) {
        let Ended { uid, mailbox, outcome } = ended;
        // It may have been deleted meanwhile, and a probe that failed because of that says nothing.
        let Some(target) = self.targets.get_mut(&uid) else { return };
        (target.mailbox, target.begun) = (mailbox, None);
        let Labels { namespace, mailcluster, domain } = &target.labels;
        match &outcome {
            Outcome::Passed(passed) => tracing::debug!(domain, ?passed, "a probe passed"),
            Outcome::Unknown(why) => tracing::warn!(domain, mailcluster, why, "a domain could not be probed"),
            Outcome::NotSetUp(why) | Outcome::NotSent(_, why) | Outcome::NotRead(_, why) => {
                tracing::warn!(domain, mailcluster, why, "a probe failed");
            }
        }
        context.metrics.probes.ended(&target.labels, &outcome, Timestamp::now().as_duration().as_secs_f64());
        let mut results = context.stores.registry.probes.lock();
        if let Some(result) = desk_result(domain, &outcome, results.get(&uid)) {
            results.insert(uid.clone(), result);
        }
        drop(results);
        if context.probing.take(&uid, &outcome) {
            context.stores.tell(Changed::Account(namespace.clone(), Some(mailcluster.clone())));
        }
    }
}

/// The route through the cluster's Service.
async fn route(context: &Context, roots: &Roots, cluster: &MailCluster) -> Result<Route, String> {
    let roots = roots.of(context, cluster).await?;
    let service = |port: PublicPort| Service {
        name: hostname(cluster),
        host: client_host(cluster, port),
        port: port.number(),
    };
    Ok(Route {
        submission: service(PublicPort::Submission),
        smtp: (!context.settings.no_incoming_probes).then(|| service(PublicPort::Smtp)),
        imaps: service(PublicPort::Imaps),
        roots,
        delivery_timeout: DELIVERY_TIMEOUT,
    })
}

/// What certificates are trusted, by MailCluster, and the version of the Secret that tells them.
#[derive(Default)]
struct Roots(Mutex<HashMap<Key, (String, RootCertStore)>>);

impl Roots {
    /// The authorities of this system, and what the Secret of the public certificate has: it may be signed by itself.
    async fn of(&self, context: &Context, cluster: &MailCluster) -> Result<RootCertStore, String> {
        let name = public_secret(cluster);
        let (namespace, _) = key(cluster);
        let version = context.stores.secret_version(&(namespace.clone(), name.clone())).unwrap_or_default();
        if let Some((known, roots)) = self.0.lock().get(&key(cluster))
            && *known == version
        {
            return Ok(roots.clone());
        }
        let secrets: Api<Secret> = Api::namespaced(context.client.clone(), &namespace);
        let secret =
            secrets.get(&name).await.map_err(|error| format!("failed to read Secret {name}: {error}"))?;
        let certificate =
            text(&secret, CERT_KEY).ok_or_else(|| format!("Secret {name} has no key `{CERT_KEY}`"))?;
        let roots = trusted(&certificate, text(&secret, CA_KEY).as_deref())?;
        let mut known = self.0.lock();
        // A MailCluster that is gone leaves its entry; a few of them cost nothing, and many are not kept.
        if known.len() > MAX_ROOTS {
            known.clear();
        }
        known.insert(key(cluster), (version, roots.clone()));
        Ok(roots)
    }
}

/// MailClusters whose certificates are remembered.
const MAX_ROOTS: usize = 256;

#[cfg(test)]
mod tests;
