//! Reads bodies that only the group's [`Base`] holds. ADR 43.
//!
//! Queries run under node-wide locks, so they never wait for the repository. A read that misses the cache fails with
//! [`StoreError::remote_miss`]. Within [`Store::attempt`] it also records the bodies that it wants; the caller fetches
//! them and tries again. The next attempt holds them itself, so it advances however small or busy the cache is.

use std::{
    collections::BTreeMap,
    pin::Pin,
    sync::{Arc, OnceLock, atomic::AtomicU64},
};

use bytes::Bytes;
use parking_lot::Mutex;
use quorumail_opaque::Opaque;
use tokio::runtime::Handle;

use crate::{
    Base, BodyId, Store, StoreError,
    body_store::{
        body_hashes,
        body_table::{self, Piece},
        repair::Reads,
    },
    cold_storage::{
        base,
        remote_cache::{Key, RemoteCache},
    },
    database::txn::View,
    query_kind::QueryKind,
};

/// First byte of a query for which the replica may fetch; the query itself follows.
const FORMAT: u8 = QueryKind::MayFetch as u8;
/// Most messages that are read ahead of a miss.
pub(crate) const AHEAD_MESSAGES: usize = 512;
/// Bytes that are read ahead for a client, which may take only the first of them.
pub(crate) const AHEAD_BYTES: u64 = 2 << 20;
/// Bytes that are read ahead for an index.
pub(crate) const AHEAD_INDEX_BYTES: u64 = 6 << 20;

/// Wraps an encoded query, so that the replica which answers it fetches the remote bodies that it needs.
pub fn fetching_query(query: &[u8]) -> Bytes {
    [&[FORMAT], query].concat().into()
}

/// The query within a [`fetching_query`].
pub fn unwrap_fetching_query(query: &Bytes) -> Option<Bytes> {
    (query.first() == Some(&FORMAT)).then(|| query.slice(1..))
}

/// Bodies to fetch.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct WantedBodies {
    /// Their group.
    pub group: u32,
    /// The backup that holds them.
    pub base: Base,
    /// Their ids and lengths.
    pub bodies: Vec<(BodyId, u32)>,
    /// How many of the first are needed. The others are read ahead.
    pub needed: usize,
}

impl WantedBodies {
    /// All of them are needed.
    pub fn new(group: u32, base: Base, bodies: Vec<(BodyId, u32)>) -> Self {
        Self { group, base, needed: bodies.len(), bodies }
    }
}

/// The result of a fetch.
#[derive(Default)]
pub struct FetchedBodies {
    bodies: BTreeMap<Key, Result<Bytes, String>>,
    _reservation: Option<Box<dyn Send + Sync>>,
}

impl FetchedBodies {
    /// `bodies` are the first of those wanted, at least the needed ones. An error means that the repository is
    /// available but has lost that body. `reservation` is dropped with the result.
    pub fn new(
        wanted: &WantedBodies,
        bodies: Vec<Result<Bytes, String>>,
        reservation: impl Send + Sync + 'static,
    ) -> Self {
        let checked = wanted.bodies.iter().zip(bodies).map(|(&(id, len), body)| {
            let body = body.and_then(|bytes| match bytes.len() {
                found if found == len as usize => Ok(bytes),
                found => Err(format!("body {id} has {found} bytes instead of {len}")),
            });
            ((wanted.group, id), body)
        });
        Self { bodies: checked.collect(), _reservation: Some(Box::new(reservation)) }
    }

    /// Each body, or why the base lacks it. They have not been checked against their hashes.
    pub fn into_bodies(self) -> Vec<(BodyId, Result<Bytes, String>)> {
        self.bodies.into_iter().map(|((_, id), body)| (id, body)).collect()
    }
}

/// A fetch in progress. The error says why the repository is unavailable.
pub type Fetching<'a> = Pin<Box<dyn Future<Output = Result<FetchedBodies, String>> + Send + 'a>>;

/// Fetches bodies from bases, in bounded time and memory.
pub trait BaseSource: Send + Sync {
    /// Fetches the needed bodies, and as many of the others as is cheap.
    fn fetch(&self, wanted: WantedBodies) -> Fetching<'_>;
}

#[derive(Default)]
pub(crate) struct RemoteState {
    source: OnceLock<Arc<dyn BaseSource>>,
    cache: Mutex<RemoteCache>,
    /// See [`Store::replaced_states`].
    pub(crate) replaced: AtomicU64,
}

/// What one handle of the store does about a miss, other than just to fail.
pub(crate) enum OnMiss {
    Record { fetched: FetchedBodies, wanted: Mutex<Option<WantedBodies>> },
    Wait(Handle),
}

impl Store {
    /// Sets the source of remote bodies, once, and the size of their cache.
    pub fn fetch_with(&self, source: Arc<dyn BaseSource>, cache_bytes: usize) {
        if self.0.remote.source.set(source).is_ok() {
            self.0.remote.cache.lock().capacity = cache_bytes;
        }
    }

    /// Runs `work` on a handle that also reads the `fetched` bodies. If it fails because it missed others, returns
    /// them too.
    pub fn attempt<T>(
        &self,
        fetched: FetchedBodies,
        work: impl FnOnce(&Store) -> Result<T, StoreError>,
    ) -> (Result<T, StoreError>, Option<WantedBodies>) {
        let store =
            Self(self.0.clone(), Some(Opaque::new(OnMiss::Record { fetched, wanted: Mutex::default() })));
        let result = work(&store);
        let has_missed = result.as_ref().is_err_and(StoreError::is_remote_miss);
        let wanted = store.wanted().filter(|_| has_missed).and_then(|wanted| wanted.lock().take());
        (result, wanted)
    }

    /// A handle whose reads block until a remote body has arrived. Only for an [`Export`](crate::Export), which holds
    /// no lock, on a blocking thread.
    #[must_use]
    pub fn waiting_for_remote(&self, runtime: Handle) -> Self {
        Self(self.0.clone(), Some(Opaque::new(OnMiss::Wait(runtime))))
    }

    /// Fetches bodies for the next [`Store::attempt`], and caches them.
    pub async fn fetch(&self, wanted: WantedBodies) -> Result<FetchedBodies, StoreError> {
        let source = self.0.remote.source.get().cloned();
        let source = source.ok_or_else(|| StoreError::remote_miss("this node has not opened it yet"))?;
        let fetched = source.fetch(wanted).await.map_err(StoreError::remote_miss)?;
        let mut cache = self.0.remote.cache.lock();
        for (key, body) in &fetched.bodies {
            if let Ok(body) = body {
                cache.insert(*key, body);
            }
        }
        Ok(fetched)
    }

    /// Fetches one body, given by id and length.
    pub async fn fetch_one(&self, group: u32, base: Base, body: (BodyId, u32)) -> Result<Bytes, StoreError> {
        let mut fetched = self.fetch(WantedBodies::new(group, base, vec![body])).await?;
        let found = fetched.bodies.remove(&(group, body.0)).ok_or_else(not_fetched)?;
        found.map_err(StoreError::remote_miss)
    }

    /// Where this handle records its last miss, if it does.
    pub(crate) fn wanted(&self) -> Option<&Mutex<Option<WantedBodies>>> {
        match self.1.as_deref()? {
            OnMiss::Record { wanted, .. } => Some(wanted),
            OnMiss::Wait(_) => None,
        }
    }

    /// After a remote miss: whether the base has lost the body, so that fetching it again would not help.
    pub(crate) fn missed_lost_body(&self) -> bool {
        self.wanted().is_some_and(|wanted| wanted.lock().is_none())
    }

    fn cached(&self, key: Key) -> Option<Bytes> {
        self.0.remote.cache.lock().get(key)
    }
}

fn not_fetched() -> StoreError {
    StoreError::remote_miss("it has not been fetched yet")
}

fn remote_among(pieces: &[Piece]) -> impl Iterator<Item = (BodyId, u32)> {
    pieces.iter().filter(|piece| piece.place.is_none()).map(|piece| (piece.id, piece.len))
}

impl Reads<'_> {
    /// The range of a remote piece, which is one of `all` that the reader needs. The inner error is only returned with
    /// [`Reads::skips_lost`].
    pub(crate) fn read_remote(
        &self,
        view: &impl View,
        piece: &Piece,
        all: &[Piece],
    ) -> Result<Result<Bytes, String>, StoreError> {
        let key = (self.group, piece.id);
        let base = || base::get(view)?.ok_or_else(|| StoreError::remote_miss("the group has no base"));
        let whole = match (self.store.cached(key), self.store.1.as_deref()) {
            (Some(whole), _) => whole,
            (None, None) => return Err(not_fetched()),
            (None, Some(OnMiss::Wait(runtime))) => {
                runtime.block_on(self.store.fetch_one(self.group, base()?, (piece.id, piece.len)))?
            }
            (None, Some(OnMiss::Record { fetched, wanted })) => match fetched.bodies.get(&key) {
                Some(Ok(whole)) => whole.clone(),
                Some(Err(reason)) if self.skips_lost => return Ok(Err(reason.clone())),
                Some(Err(reason)) => {
                    *wanted.lock() = None;
                    return Err(StoreError::remote_miss(reason));
                }
                None => {
                    // Also the cached ones, which may be evicted before the next attempt.
                    *wanted.lock() =
                        Some(WantedBodies::new(self.group, base()?, remote_among(all).collect()));
                    return Err(not_fetched());
                }
            },
        };
        if let Err(reason) = body_hashes::check(piece.id, piece.hash, &whole) {
            if self.skips_lost {
                return Ok(Err(reason));
            }
            if let Some(wanted) = self.store.wanted() {
                *wanted.lock() = None;
            }
            return Err(StoreError::remote_miss(reason));
        }
        let range = whole.get(piece.range.start as usize..piece.range.end as usize);
        let range = range.ok_or(StoreError::Damaged("the length of a body has changed"))?;
        Ok(Ok(whole.slice_ref(range)))
    }

    /// Adds the bodies that the reader would miss next, or their first `prefix` bytes, to the miss that just occurred.
    pub(crate) fn read_ahead(
        &self,
        view: &impl View,
        next: impl Iterator<Item = BodyId>,
        prefix: u32,
        max_bytes: u64,
    ) -> Result<(), StoreError> {
        let Some(mut wanted) = self.store.wanted().map(|wanted| wanted.lock()) else { return Ok(()) };
        let Some(WantedBodies { bodies, .. }) = wanted.as_mut() else { return Ok(()) };
        let mut bytes: u64 = bodies.iter().map(|(_, len)| u64::from(*len)).sum();
        for id in next.take(AHEAD_MESSAGES) {
            let pieces = body_table::pieces(view, id, body_table::named(view, id)?, 0..prefix)?;
            for body in remote_among(&pieces) {
                if bodies.contains(&body) || self.store.cached((self.group, body.0)).is_some() {
                    continue;
                }
                bytes += u64::from(body.1);
                if bytes > max_bytes {
                    return Ok(());
                }
                bodies.push(body);
            }
        }
        Ok(())
    }
}
