//! Finds events in one node's segments.

use std::{
    cmp::Reverse,
    collections::{HashMap, HashSet},
    fs::File,
    io,
    path::{Path, PathBuf},
};

use prost::Message as _;
use quorumail_proto::trace::{Event, LookupRequest, LookupResponse};

use crate::{
    index::{Hashes, Reader, Summary},
    keys, segment,
    series::INDEX,
    writer::{MAIL, PROBES, REFUSALS, Writer},
};

/// Events for one key of `any`: the copies of a post, or the attempts for a message's recipients.
const MAX_PER_KEY: usize = 1000;
/// Memory for the events of one response.
const MAX_RESPONSE: usize = 16 << 20;

/// The memory that an event takes.
pub(crate) fn weight(event: &Event) -> usize {
    size_of::<Event>() + event.encoded_len()
}

/// A segment to read.
struct Part {
    path: PathBuf,
    summary: Summary,
    /// Known already for an active segment.
    offsets: Option<Vec<u32>>,
}

/// A lookup that no longer needs the writer's lock.
pub(crate) struct Lookup<'a> {
    request: &'a LookupRequest,
    hashes: Hashes,
    since: i64,
    until: i64,
    parts: Vec<Part>,
    /// Events found for each key of `any`.
    counts: HashMap<&'a str, usize>,
    bytes: usize,
    response: LookupResponse,
}

impl<'a> Lookup<'a> {
    /// Chooses the segments, and searches what is in memory.
    pub(crate) fn plan(request: &'a LookupRequest, writer: &mut Writer, now: i64) -> io::Result<Self> {
        let mut lookup = Self {
            request,
            hashes: Hashes::new(&request.all, &request.any),
            since: request.since.max(writer.expiry(now)),
            until: if request.until == 0 { i64::MAX } else { request.until },
            parts: Vec::new(),
            counts: request.any.iter().map(|key| (key.as_str(), 0)).collect(),
            bytes: 0,
            response: LookupResponse {
                history_since: writer.since(MAIL, now),
                refusals_since: writer.since(REFUSALS, now),
                ..LookupResponse::default()
            },
        };
        for (number, series) in writer.series.iter_mut().enumerate() {
            if number == PROBES && request.without_probes {
                continue;
            }
            for sealed in &series.sealed {
                lookup.include(&sealed.path, sealed.summary, None);
            }
            if let Some(active) = &mut series.active {
                let offsets = active.index.select(&lookup.hashes)?;
                lookup.include(&active.path, active.index.summary, Some(offsets));
            }
        }
        writer.checking.values().flatten().for_each(|event| lookup.consider(event.clone()));
        Ok(lookup)
    }

    fn include(&mut self, path: &Path, summary: Summary, offsets: Option<Vec<u32>>) {
        if summary.last < self.since {
            return;
        }
        self.response.corrupt += summary.corrupt;
        if summary.dropped_at >= self.since {
            self.response.dropped += summary.dropped;
        }
        if summary.first <= self.until {
            self.parts.push(Part { path: path.to_owned(), summary, offsets });
        }
    }

    /// Reads the segments, newest first.
    pub(crate) fn run(mut self) -> LookupResponse {
        let mut parts = std::mem::take(&mut self.parts);
        parts.sort_by_key(|part| Reverse(part.summary.last));
        for part in parts {
            if self.has_enough(part.summary.last) {
                break;
            }
            match self.read(part) {
                // Evicted since the plan was made.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(_) => self.response.corrupt += 1,
                Ok(()) => {}
            }
        }
        self.keep_newest();
        let truncated = self.counts.iter().filter(|(_, count)| **count > MAX_PER_KEY);
        self.response.truncated_keys = truncated.map(|(key, _)| (*key).to_owned()).collect();
        self.response
    }

    /// Whether no event from `at` or earlier can enter the response.
    fn has_enough(&self, at: i64) -> bool {
        let is_displaced = self.response.events.last().is_some_and(|oldest| oldest.at > at);
        self.response.truncated && (self.request.newest == 0 || is_displaced)
    }

    fn read(&mut self, part: Part) -> io::Result<()> {
        let offsets = match part.offsets {
            Some(offsets) => offsets,
            None => Reader::open(&part.path.with_extension(INDEX))
                .and_then(|index| index.select(&self.hashes))
                .or_else(|_| {
                    let mut index = segment::scan(&part.path)?;
                    self.response.corrupt += index.summary.corrupt.saturating_sub(part.summary.corrupt);
                    index.select(&self.hashes)
                })?,
        };
        if offsets.is_empty() {
            return Ok(());
        }
        let file = File::open(&part.path)?;
        let newest = self.request.newest as usize;
        for offset in offsets.into_iter().rev() {
            match segment::read(&file, offset) {
                Some(event) => self.consider(event),
                None => self.response.corrupt += 1,
            }
            if newest > 0 && self.response.events.len() > 2 * newest {
                self.keep_newest();
            }
        }
        if newest > 0 {
            self.keep_newest();
        }
        Ok(())
    }

    /// Adds the event if it matches and fits.
    fn consider(&mut self, event: Event) {
        if !(self.since..=self.until).contains(&event.at) {
            return;
        }
        let (mut lacking, mut matched) = (self.request.all.iter().collect::<Vec<_>>(), Vec::new());
        keys::for_each(&event, |key| {
            lacking.retain(|wanted| *wanted != key);
            matched.extend(self.counts.get_key_value(key).map(|(key, _)| *key));
        });
        if !lacking.is_empty() {
            return;
        }
        let mut is_wanted = self.counts.is_empty();
        for key in matched {
            let count = self.counts.entry(key).or_default();
            *count += 1;
            // An id's first event is what a reader needs most, and it is read last.
            is_wanted |= *count <= MAX_PER_KEY || (keys::is_origin(&event) && key.starts_with(keys::ID));
        }
        if !is_wanted {
            return;
        }
        if self.bytes > MAX_RESPONSE {
            self.response.truncated = true;
        } else {
            self.bytes += weight(&event);
            self.response.events.push(event);
        }
    }

    /// Sorts the events, and applies the request's `newest`.
    fn keep_newest(&mut self) {
        let (events, newest) = (&mut self.response.events, self.request.newest as usize);
        events.sort_by_key(|event| Reverse(event.at));
        if newest > 0 {
            let mut ids = HashSet::new();
            events.retain(|event| event.id.is_empty() || ids.insert(event.id.clone()));
            self.response.truncated |= events.len() > newest;
            events.truncate(newest);
            self.bytes = events.iter().map(weight).sum();
        }
    }
}
