//! Prefetches the bodies of a loaded backup in a known order. Bodies that are close together share one request.

use std::{
    ops::Range,
    sync::Arc,
    time::{Duration, Instant},
    vec,
};

use bytes::{Bytes, BytesMut};
use futures::{StreamExt, stream};
use quorumail_journal::Position;
use quorumail_store::BodyRef;
use tokio::sync::mpsc;

use crate::{
    PackId, RepositoryError,
    blocks::{Origin, Reading, RepositoryBodies},
    load::feed,
};

/// Longest part of a pack that is fetched with one request, in bytes, unless a single body is longer.
pub const SPAN_BYTES: u64 = 2 << 20;
/// Up to this many unwanted bytes between two bodies are fetched too, which costs less than another request.
pub(crate) const GAP_BYTES: u64 = 64 << 10;
/// Concurrent requests for one reader.
pub(crate) const SPANS_AT_ONCE: usize = 3;
/// An unreadable body counts as damaged, and reading continues. If the read took this long to fail, the repository has
/// stopped responding, and the next reads would fail too.
const STALL_TIMEOUT: Duration = Duration::from_secs(20);

/// Why a body could not be read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Unread {
    /// This body is unreadable, for this reason. Others may still be readable.
    Lost(String),
    /// The repository has stopped answering.
    Stopped(String),
}

/// The bodies of a loaded backup, for bulk reads. Cheap to clone.
#[derive(Clone)]
pub struct LoadedBodies(pub(crate) Arc<RepositoryBodies>);

impl LoadedBodies {
    /// Reads bodies in this order. Storage order needs the fewest requests.
    pub fn read_ahead(&self, places: Vec<BodyRef>) -> ReadAhead {
        let (send, fetched) = mpsc::channel(1);
        if let Some(runtime) = &self.0.runtime {
            let (spans, reading) = (spans(&places), Arc::clone(&self.0.shared));
            let fetch = move |span: Span| {
                let reading = Arc::clone(&reading);
                async move { span.fetch(&reading).await }
            };
            runtime.spawn(feed(stream::iter(spans).map(fetch).buffered(SPANS_AT_ONCE), send));
        }
        let span = Fetched { bodies: 0, found: SpanData::Nothing };
        ReadAhead { bodies: Arc::clone(&self.0), places: places.into_iter(), fetched, span }
    }
}

/// Yields bodies in the requested order, and may block the calling thread. Dropping it stops the prefetching. It holds
/// at most six times [`SPAN_BYTES`] in memory.
pub struct ReadAhead {
    bodies: Arc<RepositoryBodies>,
    places: vec::IntoIter<BodyRef>,
    fetched: mpsc::Receiver<Fetched>,
    /// The span that holds the next body.
    span: Fetched,
}

/// The result of one request.
struct Fetched {
    /// How many of the next bodies it covers.
    bodies: usize,
    found: SpanData,
}

enum SpanData {
    /// A part of a pack, and its offset in the pack.
    Part(PackId, u64, Bytes),
    /// Each body must be read separately.
    Nothing,
    Stopped(String),
}

impl ReadAhead {
    /// Concatenates the next `pieces` bodies, which are the parts of one large message.
    ///
    /// # Errors
    /// When one of them cannot be read. All of them are consumed regardless.
    pub fn whole(&mut self, pieces: usize) -> Result<Bytes, Unread> {
        if pieces == 1
            && let Some(only) = self.next()
        {
            return only;
        }
        let len: usize = self.places.as_slice().iter().take(pieces).map(|place| place.len as usize).sum();
        let (mut whole, mut unread) = (BytesMut::with_capacity(len), None);
        for piece in self.take(pieces) {
            match piece {
                Ok(piece) => whole.extend_from_slice(&piece),
                Err(error) => unread = unread.or(Some(error)),
            }
        }
        unread.map_or(Ok(whole.freeze()), Err)
    }

    fn read_single(&self, place: BodyRef) -> Result<Bytes, Unread> {
        let begun = Instant::now();
        place.read_from(&*self.bodies, None).map_err(|reason| match begun.elapsed() >= STALL_TIMEOUT {
            true => Unread::Stopped(reason),
            false => Unread::Lost(reason),
        })
    }
}

impl Iterator for ReadAhead {
    type Item = Result<Bytes, Unread>;

    fn next(&mut self) -> Option<Self::Item> {
        let place = self.places.next()?;
        if self.span.bodies == 0 {
            // The channel ends only when the backup is closed, and then nothing can be read.
            let closed = Fetched { bodies: 1, found: SpanData::Nothing };
            self.span = self.fetched.blocking_recv().unwrap_or(closed);
        }
        self.span.bodies -= 1;
        Some(match &self.span.found {
            SpanData::Part(pack, start, part) => {
                let sealed = slice(part, *start, place.record);
                let cut_off = || RepositoryError::damaged(pack.object(), "it is truncated");
                let body = sealed.ok_or_else(cut_off);
                let body = body.and_then(|sealed| self.bodies.shared.open(*pack, place, sealed));
                body.map_err(|error| Unread::Lost(error.to_string()))
            }
            SpanData::Nothing => self.read_single(place),
            SpanData::Stopped(reason) => Err(Unread::Stopped(reason.clone())),
        })
    }
}

/// Returns a record from a part that starts at `start`, or `None` if the part ends too early.
fn slice(part: &[u8], start: u64, record: Position) -> Option<&[u8]> {
    let from = usize::try_from(record.offset.checked_sub(start)?).ok()?;
    part.get(from..from.checked_add(record.len as usize)?)
}

/// A part of an origin that holds the next bodies.
#[derive(Debug, PartialEq, Eq)]
struct Span {
    origin: u64,
    range: Range<u64>,
    bodies: usize,
}

impl Span {
    /// Extends the span to a record that is close enough on either side: shared chunks are stored before the header
    /// fields that precede them in a message.
    fn take(&mut self, record: Position) -> bool {
        let (start, end) = (self.range.start.min(record.offset), self.range.end.max(end_of(record)));
        let gap =
            record.offset.saturating_sub(self.range.end).max(self.range.start.saturating_sub(end_of(record)));
        let fits = record.segment == self.origin && gap <= GAP_BYTES && end - start <= SPAN_BYTES;
        if fits {
            self.range = start..end;
            self.bodies += 1;
        }
        fits
    }

    async fn fetch(self, reading: &Reading) -> Fetched {
        let (begun, start) = (Instant::now(), self.range.start);
        let found = match reading.origin(self.origin) {
            Some(Origin::Pack(pack)) => {
                match reading.repository.0.objects.get_range(&pack.object(), self.range).await {
                    Ok(part) => SpanData::Part(pack, start, part),
                    Err(error) if begun.elapsed() >= STALL_TIMEOUT => SpanData::Stopped(error.to_string()),
                    // On a disk with bad sectors, the other bodies may still be readable.
                    Err(_) => SpanData::Nothing,
                }
            }
            _ => SpanData::Nothing,
        };
        Fetched { bodies: self.bodies, found }
    }
}

fn end_of(record: Position) -> u64 {
    record.offset.saturating_add(record.len.into())
}

/// Splits the requested bodies into spans, preserving their order.
fn spans(places: &[BodyRef]) -> Vec<Span> {
    let mut spans: Vec<Span> = Vec::new();
    for BodyRef { record, .. } in places {
        if !spans.last_mut().is_some_and(|span| span.take(*record)) {
            spans.push(Span { origin: record.segment, range: record.offset..end_of(*record), bodies: 1 });
        }
    }
    spans
}

#[cfg(test)]
mod tests {
    use super::*;

    fn place(segment: u64, offset: u64, len: u32) -> BodyRef {
        BodyRef { record: Position { segment, offset, len }, offset: 0, len }
    }

    fn cut(places: &[(u64, u64, u32)]) -> Vec<(u64, Range<u64>, usize)> {
        let places: Vec<_> =
            places.iter().map(|(segment, offset, len)| place(*segment, *offset, *len)).collect();
        spans(&places).into_iter().map(|Span { origin, range, bodies }| (origin, range, bodies)).collect()
    }

    #[test]
    fn neighbours_are_fetched_together_and_what_lies_far_apart_is_not() {
        let far = 200 + GAP_BYTES + 1;
        assert_eq!(
            // The second message is a copy of the first.
            cut(&[(1, 24, 76), (1, 24, 76), (1, 150, 50), (1, far, 10), (1, 24, 76), (2, 100, 5)]),
            [(1, 24..200, 3), (1, far..far + 10, 1), (1, 24..100, 1), (2, 100..105, 1)]
        );
    }

    #[test]
    fn shared_chunks_are_fetched_with_the_header_fields_behind_them() {
        let places = [(1, 200_000, 500), (1, 0, 200_000), (1, 400_500, 500), (1, 200_500, 200_000)];
        assert_eq!(cut(&places), [(1, 0..200_500, 2), (1, 200_500..401_000, 2)]);
    }

    #[test]
    fn no_request_is_longer_than_it_may_be_but_for_a_long_body() {
        let half = u32::try_from(SPAN_BYTES / 2).unwrap();
        let next = u64::from(half);
        assert_eq!(
            cut(&[(0, 0, half), (0, next, half), (0, 2 * next, 1), (0, 2 * next + 1, 3 * half)]),
            [(0, 0..2 * next, 2), (0, 2 * next..2 * next + 1, 1), (0, 2 * next + 1..5 * next + 1, 1)]
        );
        assert_eq!(cut(&[(0, u64::MAX, 7), (0, 0, 1)]).len(), 2);
    }

    #[test]
    fn a_record_is_found_in_its_part_or_not_at_all() {
        let part = [0, 1, 2, 3, 4];
        let find = |offset, len| slice(&part, 100, Position { segment: 0, offset, len });
        assert_eq!(find(101, 2), Some(&part[1..3]));
        assert_eq!(find(100, 5), Some(&part[..]));
        assert_eq!((find(99, 2), find(103, 3), find(u64::MAX, 1)), (None, None, None));
    }
}
