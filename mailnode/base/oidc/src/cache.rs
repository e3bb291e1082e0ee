//! Keeps the provider's metadata. One fetch runs at a time, with a pause after each, whatever tokens clients present.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

use crate::{
    Error, Settings,
    discovery::{self, Metadata},
};

#[derive(Debug, Clone, Copy)]
pub(crate) struct Timing {
    /// Older metadata is fetched again, so that a withdrawn key stops working.
    pub(crate) refresh_interval: Duration,
    /// While fetches fail, metadata is used up to this age.
    pub(crate) max_age: Duration,
    /// Between two fetches.
    pub(crate) pause: Duration,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            refresh_interval: Duration::from_secs(15 * 60),
            max_age: Duration::from_secs(24 * 3600),
            pause: Duration::from_secs(5),
        }
    }
}

#[derive(Clone, Default)]
struct State {
    /// The last successful fetch.
    fetched: Option<(Instant, Arc<Metadata>)>,
    /// Why the last fetch failed, if it did.
    error: Option<String>,
}

pub(crate) struct Cache {
    settings: Arc<Settings>,
    timing: Timing,
    state: Mutex<State>,
    /// Held during a fetch. Holds the time when the last one ended.
    fetching: Arc<tokio::sync::Mutex<Option<Instant>>>,
}

type FetchGuard = tokio::sync::OwnedMutexGuard<Option<Instant>>;

impl Cache {
    pub(crate) fn new(settings: Arc<Settings>, timing: Timing) -> Self {
        Self { settings, timing, state: Mutex::default(), fetching: Arc::default() }
    }

    /// Metadata that is fresh, or as fresh as the provider allows.
    pub(crate) async fn get(self: &Arc<Self>) -> Result<Arc<Metadata>, Error> {
        let State { fetched, error } = self.state.lock().clone();
        let Some((at, metadata)) = fetched.filter(|(at, _)| at.elapsed() < self.timing.max_age) else {
            return self.refresh().await;
        };
        if at.elapsed() < self.timing.refresh_interval {
            return Ok(metadata);
        }
        if error.is_none() {
            return Ok(self.refresh().await.unwrap_or(metadata));
        }
        // Logins do not wait for a provider that is known to be down.
        if let Ok(guard) = Arc::clone(&self.fetching).try_lock_owned()
            && self.is_due(*guard)
        {
            tokio::spawn(Arc::clone(self).fetch(guard));
        }
        Ok(metadata)
    }

    /// The result of a new fetch, or of one that has just ended.
    pub(crate) async fn refresh(self: &Arc<Self>) -> Result<Arc<Metadata>, Error> {
        let guard = Arc::clone(&self.fetching).lock_owned().await;
        if self.is_due(*guard) {
            // In a task of its own, so that a client that disconnects does not cancel it for the others.
            let _ = tokio::spawn(Arc::clone(self).fetch(guard)).await;
        }
        let state = self.state.lock().clone();
        match state {
            State { fetched: Some((_, metadata)), error: None } => Ok(metadata),
            State { error, .. } => Err(Error::Unavailable(error.unwrap_or_default())),
        }
    }

    fn is_due(&self, last_fetch: Option<Instant>) -> bool {
        last_fetch.is_none_or(|ended| ended.elapsed() >= self.timing.pause)
    }

    async fn fetch(self: Arc<Self>, mut guard: FetchGuard) {
        let result = discovery::fetch(&self.settings).await;
        let (mut state, issuer) = (self.state.lock(), self.settings.issuer.as_str());
        match result {
            Ok(metadata) => {
                if state.fetched.is_none() || state.error.is_some() {
                    tracing::info!(
                        issuer,
                        keys = metadata.keys.len(),
                        "fetched the single sign-on provider's keys"
                    );
                }
                *state = State { fetched: Some((Instant::now(), Arc::new(metadata))), error: None };
            }
            Err(error) => {
                if state.error.as_ref() != Some(&error) {
                    tracing::warn!(issuer, error, "failed to fetch the single sign-on provider's keys");
                }
                state.error = Some(error);
            }
        }
        *guard = Some(Instant::now());
    }
}
