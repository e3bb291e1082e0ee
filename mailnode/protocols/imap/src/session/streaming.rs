//! Messages that are not held in memory while the client reads them: large ones, and others when memory is scarce.
//!
//! A literal cannot be taken back once it is announced. So everything that a response will contain is read, and thereby
//! verified, before the response begins. Short sections are kept. Of the others only the positions are, and their
//! octets are read again piece by piece.

use std::{ops::Range, sync::Arc};

use bytes::{Bytes, BytesMut};
use quorumail_memory::{ALLOWANCE, Exhausted, Reservation, SMALL_MESSAGE};

use super::{Session, Shared, ask};
use crate::{
    Body, Closed, Failure,
    binary::{self, Decoding, UnknownEncoding},
    command::{BodySection, FetchItem, SectionText},
    fetch,
    layout::Layout,
    response::{self, put},
};

/// Copies of a message or header that parsing it takes: itself, and its structure or its filtered fields.
const PARSE_COPIES: usize = 2;
/// A section up to this length is kept when it has been read, if there is memory.
const SHORT_SECTION: usize = 256 * 1024;
/// Octets that are decoded in one step.
const DECODED_AT_ONCE: usize = 256 * 1024;

/// The body of a message in the store.
pub(super) struct StoredBody {
    pub(super) shared: Arc<Shared>,
    pub(super) body: Arc<dyn Body>,
    pub(super) size: usize,
}

/// The value of an item that has a section.
enum Value {
    /// There is no such part.
    Nil,
    Octets(Bytes),
    /// To be read again.
    Range(Range<usize>),
    /// To be read and decoded again.
    Decoded {
        decoding: Decoding,
        len: usize,
        has_nul: bool,
    },
    Binary(Bytes),
    Size(usize),
}

/// The sections of one message, ready to be sent.
pub(super) struct Streamed {
    body: StoredBody,
    /// One for each item with a section, in reverse order.
    values: Vec<Value>,
    /// Whether an item asks to decode a part that cannot be decoded; the message cannot be answered then.
    pub(super) has_unknown_encoding: bool,
    /// Covers the filtered header fields among the values.
    _memory: Reservation,
}

impl Streamed {
    /// Whether the sections of the items depend on the structure of a message.
    pub(super) fn needs_layout(items: &[FetchItem]) -> bool {
        items.iter().any(|item| match item {
            FetchItem::Section(section) => !section.path.is_empty() || section.text != SectionText::Whole,
            item => fetch::section_of(item).is_some(),
        })
    }
}

/// The short sections that a batch keeps.
#[derive(Default)]
pub(super) struct Held {
    bytes: usize,
    _memory: Reservation,
}

impl Held {
    /// Whether a section of this length may be kept too.
    fn try_add(&mut self, shared: &Shared, len: usize) -> bool {
        let bytes = self.bytes + len;
        if len > SHORT_SECTION || bytes > SMALL_MESSAGE {
            return false;
        }
        shared.backend.memory().try_send(bytes).map(|memory| *self = Self { bytes, _memory: memory }).is_ok()
    }
}

impl From<Exhausted> for Failure {
    fn from(_: Exhausted) -> Self {
        Self::Unavailable
    }
}

/// The start of `range`, up to the end of the store's chunk that it lies in.
fn first_piece(range: &Range<usize>) -> Range<usize> {
    range.start..range.end.min((range.start / SMALL_MESSAGE + 1) * SMALL_MESSAGE)
}

impl StoredBody {
    /// Reads a piece for which the caller has reserved memory.
    async fn read(&self, piece: Range<usize>) -> Result<Bytes, Failure> {
        // The size of a message is a u32.
        let bytes = ask(&self.shared, self.body.read(piece.start as u32..piece.end as u32)).await?;
        bytes.filter(|bytes| bytes.len() == piece.len()).ok_or(Failure::Unreadable)
    }

    /// Reads a piece once there is memory for the read.
    async fn read_in_turn(&self, piece: Range<usize>) -> Result<Bytes, Failure> {
        let _memory = self.shared.backend.memory().read().await?;
        self.read(piece).await
    }

    /// Reads the whole message once there is memory for `copies` of it.
    pub(super) async fn load(&self, copies: usize) -> Result<(Bytes, Reservation), Failure> {
        self.load_range(0..self.size, copies).await
    }

    async fn load_range(&self, range: Range<usize>, copies: usize) -> Result<(Bytes, Reservation), Failure> {
        let memory = self.shared.backend.memory().load(range.len(), copies).await?;
        let mut whole = BytesMut::with_capacity(range.len());
        while whole.len() < range.len() {
            whole.extend_from_slice(&self.read(first_piece(&(range.start + whole.len()..range.end))).await?);
        }
        Ok((whole.freeze(), memory))
    }

    /// Finds and verifies the sections among `items`. Without a `layout`, the message is parsed if they need one.
    pub(super) async fn prepare(
        self,
        items: &[FetchItem],
        mut layout: Option<Layout>,
        held: &mut Held,
    ) -> Result<Streamed, Failure> {
        if layout.is_none() && Streamed::needs_layout(items) {
            let (octets, _loaded) = self.load(PARSE_COPIES).await?;
            layout = Some(Layout::of(&octets));
        }
        let (mut values, mut memory, mut filtered) = (Vec::new(), Reservation::default(), 0);
        for item in items.iter().rev() {
            let Some(section) = fetch::section_of(item) else { continue };
            let value = match (item, &layout) {
                (FetchItem::Section(_), Some(layout)) => {
                    self.section(section, layout.range(section), held).await?
                }
                (_, None) => self.section(section, Some(0..self.size), held).await?,
                (_, Some(layout)) => match (Decoding::new(layout, section), item) {
                    (Err(UnknownEncoding), _) => {
                        return Ok(Streamed {
                            body: self,
                            values,
                            has_unknown_encoding: true,
                            _memory: memory,
                        });
                    }
                    (Ok(decoding), FetchItem::BinarySize(_)) => {
                        Value::Size(self.measure(decoding.unwrap_or_default()).await?.0)
                    }
                    (Ok(Some(decoding)), _) => self.binary(decoding, held).await?,
                    (Ok(None), _) => Value::Nil,
                },
            };
            if let (Value::Octets(fields), SectionText::Fields { .. }) = (&value, &section.text) {
                filtered += fields.len();
                drop(memory);
                memory = self.shared.backend.memory().try_send(filtered)?;
            }
            values.push(value);
        }
        Ok(Streamed { body: self, values, has_unknown_encoding: false, _memory: memory })
    }

    /// `range`: see [`Layout::range`].
    async fn section(
        &self,
        section: &BodySection,
        range: Option<Range<usize>>,
        held: &mut Held,
    ) -> Result<Value, Failure> {
        let Some(range) = range else { return Ok(Value::Nil) };
        if let SectionText::Fields { names, not } = &section.text {
            // However short the header is, the store may have to read a whole chunk for it.
            let (header, _loaded) = match range.len() <= SHORT_SECTION {
                true => (self.read_in_turn(range).await?, Reservation::default()),
                false => self.load_range(range, PARSE_COPIES).await?,
            };
            return Ok(Value::Octets(fetch::select_fields(&header, names, *not, section.partial)));
        }
        let range = fetch::narrow(range, section.partial);
        if !range.is_empty() && held.try_add(&self.shared, range.len()) {
            return Ok(Value::Octets(self.read_in_turn(range).await?));
        }
        self.verify(range.clone()).await?;
        Ok(Value::Range(range))
    }

    async fn binary(&self, decoding: Decoding, held: &mut Held) -> Result<Value, Failure> {
        let (len, has_nul, octets) = self.measure(decoding.clone()).await?;
        Ok(match octets.filter(|_| held.try_add(&self.shared, len)) {
            // Copied, because it may be a slice of more than is accounted for.
            Some(octets) => Value::Binary(Bytes::copy_from_slice(&octets)),
            None => Value::Decoded { decoding, len, has_nul },
        })
    }

    /// Decodes a section. Returns its length, whether it has a NUL, and its octets if one step produced them all.
    async fn measure(&self, mut decoding: Decoding) -> Result<(usize, bool, Option<Bytes>), Failure> {
        let (mut len, mut has_nul) = (0, false);
        while let Some(range) = decoding.next_range(DECODED_AT_ONCE) {
            tokio::task::yield_now().await;
            let octets = decoding.feed(&self.read_in_turn(range).await?);
            (len, has_nul) = (len + octets.len(), has_nul || octets.contains(&0));
            if len == octets.len() && decoding.next_range(1).is_none() {
                return Ok((len, has_nul, Some(octets)));
            }
        }
        Ok((len, has_nul, None))
    }

    async fn verify(&self, mut range: Range<usize>) -> Result<(), Failure> {
        while !range.is_empty() {
            range.start += self.read_in_turn(first_piece(&range)).await?.len();
        }
        Ok(())
    }
}

impl Session {
    /// Writes the value of the next section item.
    pub(super) async fn write_section(&mut self, streamed: &mut Streamed) -> Result<(), Closed> {
        let out = &mut self.connection.out;
        match streamed.values.pop().unwrap_or(Value::Nil) {
            Value::Nil => response::nil(out),
            Value::Octets(octets) => response::literal(out, octets),
            Value::Size(size) => put!(out, "{size}"),
            Value::Binary(octets) => {
                binary::announce(out, octets.len(), octets.contains(&0));
                out.slice(octets);
            }
            Value::Range(range) => {
                put!(out, "{{{}}}\r\n", range.len());
                self.write_range(&streamed.body, range).await?;
            }
            Value::Decoded { decoding, len, has_nul } => {
                binary::announce(out, len, has_nul);
                self.write_decoded(&streamed.body, decoding).await?;
            }
        }
        Ok(())
    }

    async fn write_decoded(&mut self, body: &StoredBody, mut decoding: Decoding) -> Result<(), Closed> {
        let budget = self.shared.backend.memory();
        loop {
            let memory = budget.try_send(DECODED_AT_ONCE);
            let most = if memory.is_ok() { DECODED_AT_ONCE } else { ALLOWANCE };
            let Some(range) = decoding.next_range(most) else { return Ok(()) };
            let octets = decoding.feed(&body.read_in_turn(range).await.map_err(unreadable_in_literal)?);
            self.connection.out.slice(octets);
            self.connection.flush().await?;
        }
    }

    async fn write_range(&mut self, body: &StoredBody, mut range: Range<usize>) -> Result<(), Closed> {
        let budget = self.shared.backend.memory();
        while !range.is_empty() {
            let mut piece = first_piece(&range);
            let memory = budget.try_send(piece.len());
            if memory.is_err() {
                piece.end = piece.start + ALLOWANCE;
            }
            range.start = piece.end;
            let bytes = body.read_in_turn(piece).await.map_err(unreadable_in_literal)?;
            self.connection.out.slice(bytes);
            self.connection.flush().await?;
        }
        Ok(())
    }
}

/// IMAP cannot report an error inside a literal. The client reconnects and fetches the message again.
fn unreadable_in_literal(error: Failure) -> Closed {
    tracing::warn!(%error, "closing an IMAP connection: a message became unreadable while it was sent");
    Closed::Ended
}
