//! MTA-STS (RFC 8461): finds the policy of a recipient domain and caches it.

mod cache_file;
mod fetch;
mod policy;

use std::{
    collections::HashMap,
    path::PathBuf,
    sync::{Arc, Weak},
    time::{Duration, SystemTime},
};

use cache_file::{CacheFile, FetchedPolicy};
pub use fetch::{HttpsPolicySource, PolicyFailure, PolicySource};
use parking_lot::Mutex;
pub(crate) use policy::{Mode, Policy};
use quorumail_message::Domain;
use tokio::time::{Instant, timeout};

use crate::{Resolver, expiring::Expiring};

/// Approximate memory for policies, in bytes: about 20,000 of them.
const POLICY_BYTES: usize = 8 * 1024 * 1024;
/// Domains for which a recent failure is remembered.
const MAX_FAILURES: usize = 10_000;
/// RFC 8461 3.3: a policy id is not fetched again for five minutes after a failure.
const FETCH_RETRY_INTERVAL: Duration = Duration::from_secs(300);
/// A failed TXT lookup is not repeated for so long, so that it does not delay every message.
const DNS_RETRY_INTERVAL: Duration = Duration::from_secs(30);
const DNS_TIMEOUT: Duration = Duration::from_secs(10);
/// RFC 8461 3.3: a policy is refreshed before it expires, daily or at half its age.
const REFRESH_INTERVAL: Duration = Duration::from_secs(24 * 3600);

#[derive(Debug, Clone)]
struct Cached {
    fetched: FetchedPolicy,
    refresh: Instant,
}

/// The policies of recipient domains.
pub(crate) struct MtaSts {
    source: Arc<dyn PolicySource>,
    policies: Mutex<Expiring<Domain, Cached>>,
    file: Option<tokio::sync::Mutex<CacheFile>>,
    /// The id that could not be fetched. Apart from `policies`, so that failures evict none of them.
    failed_fetches: Mutex<Expiring<Domain, String>>,
    failed_lookups: Mutex<Expiring<Domain, ()>>,
    /// One lock for each domain whose policy is being fetched.
    fetching: Mutex<HashMap<Domain, Weak<tokio::sync::Mutex<()>>>>,
}

impl MtaSts {
    pub(crate) fn new(source: Arc<dyn PolicySource>) -> Self {
        Self {
            source,
            file: None,
            policies: Mutex::new(Expiring::new(POLICY_BYTES)),
            failed_fetches: Mutex::new(Expiring::new(MAX_FAILURES)),
            failed_lookups: Mutex::new(Expiring::new(MAX_FAILURES)),
            fetching: Mutex::default(),
        }
    }

    /// Loads the policies in a file, and saves further ones there.
    pub(crate) fn with_file(self, path: PathBuf) -> Self {
        let (file, policies) = CacheFile::open(path);
        for (domain, fetched) in policies {
            let age = fetched.at.elapsed().unwrap_or_default();
            self.cache(domain, fetched, age);
        }
        Self { file: Some(tokio::sync::Mutex::new(file)), ..self }
    }

    /// The policy that applies, and the failure of a fetch that this call made. RFC 8461 5.1: whatever fails, a cached
    /// policy applies until it expires; without one, the domain counts as having none.
    pub(crate) async fn policy(
        &self,
        domain: &Domain,
        resolver: &dyn Resolver,
    ) -> (Option<Arc<Policy>>, Option<PolicyFailure>) {
        let announced = self.announced_id(domain, resolver).await;
        let mut failure = None;
        if self.id_to_fetch(domain, announced.as_deref()).is_some() {
            let lock = self.fetch_lock(domain);
            let _alone = lock.lock().await;
            if let Some(id) = self.id_to_fetch(domain, announced.as_deref()) {
                failure = self.fetch(domain, id, resolver).await.err();
            }
        }
        let policy = self.policies.lock().get(domain).map(|cached| cached.fetched.policy.clone());
        // RFC 8461 3.3: failures to refresh a policy of mode none are not reported.
        let is_withdrawn = policy.as_ref().is_some_and(|policy| policy.mode == Mode::None);
        if is_withdrawn { (None, None) } else { (policy, failure) }
    }

    /// Whether the domain may have a policy that could not be obtained just now.
    pub(crate) fn is_failing(&self, domain: &Domain) -> bool {
        self.failed_lookups.lock().get(domain).is_some() || self.failed_fetches.lock().get(domain).is_some()
    }

    async fn announced_id(&self, domain: &Domain, resolver: &dyn Resolver) -> Option<String> {
        if self.failed_lookups.lock().get(domain).is_some() {
            return None;
        }
        match timeout(DNS_TIMEOUT, resolver.txt(&format!("_mta-sts.{domain}"))).await {
            Ok(Ok(records)) => policy::id(&records).map(str::to_owned),
            Ok(Err(crate::LookupFailure::Temporary(_))) | Err(_) => {
                self.failed_lookups.lock().insert(domain.clone(), (), 1, Instant::now() + DNS_RETRY_INTERVAL);
                None
            }
            Ok(Err(_)) => None,
        }
    }

    /// RFC 8461 10.2: a cached policy is refreshed even if the TXT record is gone, which an attacker can arrange.
    fn id_to_fetch(&self, domain: &Domain, announced: Option<&str>) -> Option<String> {
        let id = match (self.policies.lock().get(domain), announced) {
            (Some(cached), _) if announced.is_none_or(|id| id == cached.fetched.id) => {
                (cached.refresh <= Instant::now()).then(|| cached.fetched.id.clone())?
            }
            (_, announced) => announced?.to_owned(),
        };
        (self.failed_fetches.lock().get(domain) != Some(&id)).then_some(id)
    }

    fn fetch_lock(&self, domain: &Domain) -> Arc<tokio::sync::Mutex<()>> {
        let mut fetching = self.fetching.lock();
        fetching.retain(|_, lock| lock.strong_count() > 0);
        fetching.get(domain).and_then(Weak::upgrade).unwrap_or_else(|| {
            let lock = Arc::default();
            fetching.insert(domain.clone(), Arc::downgrade(&lock));
            lock
        })
    }

    async fn fetch(&self, domain: &Domain, id: String, resolver: &dyn Resolver) -> Result<(), PolicyFailure> {
        let fetched = self.source.fetch(domain, resolver).await;
        let now = Instant::now();
        let policy = match fetched.and_then(|text| Policy::parse(&text).map_err(PolicyFailure::invalid)) {
            Ok(policy) => policy,
            Err(failure) => {
                self.failed_fetches.lock().insert(domain.clone(), id, 1, now + FETCH_RETRY_INTERVAL);
                return Err(failure);
            }
        };
        let fetched = FetchedPolicy { id, policy: Arc::new(policy), at: SystemTime::now() };
        let line = fetched.to_line(domain);
        self.cache(domain.clone(), fetched, Duration::ZERO);
        if let Some(file) = &self.file
            && let Err(error) = file.lock().await.add(&line, || self.all_lines()).await
        {
            tracing::warn!(%error, "failed to save the MTA-STS cache");
        }
        Ok(())
    }

    fn cache(&self, domain: Domain, fetched: FetchedPolicy, age: Duration) {
        let weight = 256 + fetched.policy.mx.iter().map(|pattern| 32 + pattern.len()).sum::<usize>();
        // Even with max_age 0 the policy applies to the delivery that fetched it.
        let (max_age, now) = (fetched.policy.max_age.max(Duration::from_secs(1)), Instant::now());
        let refresh = now + REFRESH_INTERVAL.min(max_age / 2).saturating_sub(age);
        self.policies.lock().insert(
            domain,
            Cached { fetched, refresh },
            weight,
            now + max_age.saturating_sub(age),
        );
    }

    fn all_lines(&self) -> String {
        self.policies.lock().iter().map(|(domain, cached)| cached.fetched.to_line(domain)).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::{
        net::IpAddr,
        sync::atomic::{AtomicUsize, Ordering::SeqCst},
    };

    use async_trait::async_trait;
    use tokio::time::advance;

    use super::*;
    use crate::{LookupFailure, MxRecord, TlsFailure};

    const DAY: Duration = Duration::from_secs(24 * 3600);

    /// A domain's DNS and web server; `None` makes them fail. Its policies last a week.
    #[derive(Default)]
    struct Site {
        published: Mutex<(Option<&'static str>, Option<&'static str>)>,
        fetches: AtomicUsize,
    }

    #[async_trait]
    impl Resolver for Site {
        async fn mx(&self, _: &Domain) -> Result<Vec<MxRecord>, LookupFailure> {
            Err(LookupFailure::NoRecords)
        }

        async fn addresses(&self, _: &str) -> Result<Vec<IpAddr>, LookupFailure> {
            Err(LookupFailure::NoRecords)
        }

        async fn txt(&self, _: &str) -> Result<Vec<String>, LookupFailure> {
            let id = self.published.lock().0.ok_or(LookupFailure::Temporary("SERVFAIL".into()))?;
            Ok(vec![format!("v=STSv1; id={id}")])
        }
    }

    #[async_trait]
    impl PolicySource for Site {
        async fn fetch(&self, _: &Domain, _: &dyn Resolver) -> Result<String, PolicyFailure> {
            self.fetches.fetch_add(1, SeqCst);
            tokio::task::yield_now().await;
            let down = PolicyFailure { kind: TlsFailure::StsPolicyFetchError, detail: "down".into() };
            let mode = self.published.lock().1.ok_or(down)?;
            Ok(format!("version: STSv1\nmode: {mode}\nmx: mx.x.org\nmax_age: 604800\n"))
        }
    }

    struct Sender(Arc<Site>, MtaSts);

    impl Sender {
        fn new() -> Self {
            let site = Arc::new(Site::default());
            Self(site.clone(), MtaSts::new(site))
        }

        fn with_file(path: &std::path::Path) -> Self {
            let Self(site, cache) = Self::new();
            Self(site, cache.with_file(path.to_owned()))
        }

        /// The mode that applies while the site publishes this, and the number of fetches so far.
        async fn sees(&self, id: Option<&'static str>, mode: Option<&'static str>) -> (Option<Mode>, usize) {
            *self.0.published.lock() = (id, mode);
            let (policy, _) = self.1.policy(&"x.org".parse().unwrap(), &*self.0).await;
            (policy.map(|policy| policy.mode), self.0.fetches.load(SeqCst))
        }
    }

    #[tokio::test]
    async fn the_latest_policy_outlasts_a_restart() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("cache");
        let sender = Sender::with_file(&path);
        for (id, mode, expected) in [("1", "enforce", Some(Mode::Enforce)), ("2", "none", None)] {
            sender.sees(Some(id), Some(mode)).await;
            assert_eq!(Sender::with_file(&path).sees(None, None).await, (expected, 0));
        }
    }

    #[tokio::test]
    async fn a_restart_does_not_prolong_a_policy_and_skips_damaged_lines() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("cache");
        for (days, expected) in [(6, (Some(Mode::Enforce), 1)), (8, (None, 0))] {
            let at = (SystemTime::UNIX_EPOCH.elapsed().unwrap() - DAY * days).as_secs();
            let torn = format!("x.org\t1\t{at}\tversion: STSv1\tmode: enforce\tmx: mx.x.org\tmax_age: 604");
            std::fs::write(&path, format!("garbage\n{torn}800\n{torn}")).unwrap();
            assert_eq!(Sender::with_file(&path).sees(None, None).await, expected);
        }
    }

    #[tokio::test]
    async fn a_policy_applies_even_if_it_cannot_be_saved() {
        let directory = tempfile::tempdir().unwrap();
        let sender = Sender::with_file(&directory.path().join("missing/cache"));
        assert_eq!(sender.sees(Some("1"), Some("enforce")).await, (Some(Mode::Enforce), 1));
    }

    #[tokio::test(start_paused = true)]
    async fn a_policy_is_fetched_once_for_each_id() {
        let sender = Sender::new();
        let together =
            futures::future::join_all((0..5).map(|_| sender.sees(Some("1"), Some("enforce")))).await;
        assert_eq!(together, [(Some(Mode::Enforce), 1); 5]);
        assert_eq!(sender.sees(Some("1"), Some("testing")).await, (Some(Mode::Enforce), 1));
        assert_eq!(sender.sees(Some("2"), Some("testing")).await, (Some(Mode::Testing), 2));
        assert_eq!(sender.sees(Some("3"), Some("none")).await, (None, 3));
    }

    #[tokio::test(start_paused = true)]
    async fn a_policy_outlasts_dns_and_http_failures_until_its_max_age() {
        let sender = Sender::new();
        sender.sees(Some("1"), Some("enforce")).await;
        assert_eq!(sender.sees(Some("2"), None).await, (Some(Mode::Enforce), 2));
        assert_eq!(
            sender.sees(Some("2"), None).await,
            (Some(Mode::Enforce), 2),
            "no fetch right after a failure"
        );
        assert_eq!(sender.sees(Some("3"), Some("garbage")).await, (Some(Mode::Enforce), 3));
        advance(6 * DAY).await;
        assert_eq!(sender.sees(None, None).await.0, Some(Mode::Enforce));
        advance(DAY).await;
        assert_eq!(sender.sees(None, None).await.0, None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_policy_in_use_is_refreshed_even_without_its_txt_record() {
        let sender = Sender::new();
        sender.sees(Some("1"), Some("enforce")).await;
        advance(6 * DAY).await;
        assert_eq!(sender.sees(None, Some("enforce")).await, (Some(Mode::Enforce), 2));
        advance(6 * DAY).await;
        assert_eq!(sender.sees(None, None).await.0, Some(Mode::Enforce));
    }
}
