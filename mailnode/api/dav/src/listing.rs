//! Responses with many items, which are read, filtered and sent a page at a time.
//!
//! A failure after the first page ends the connection, so a client never takes a part for the whole.

use std::{collections::VecDeque, ops::Range};

use axum::{
    body::Body,
    http::{StatusCode, header},
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use quorumail_calendars::{Collection, Entry, Error, Kind, blocking};
use quorumail_ical::{
    Series, Zone,
    files::{Export, Format},
};
use quorumail_message::percent;

use crate::{
    Call, Failure,
    filter::Filter,
    properties::{self, Wanted},
    resource::{self, Container},
    xml,
};

/// A piece of the response ends with the item that brings it to this many bytes.
const PIECE_BYTES: usize = 256 << 10;
/// Memory for a piece, as a multiple of the items that are read for it.
const COPIES: usize = 4;
const NAMES_AT_ONCE: usize = 1000;

enum Source {
    All { after: Option<String> },
    Named(Vec<String>),
    Done,
}

enum Output {
    Multistatus(Wanted),
    File(Export),
}

pub(crate) struct Listing {
    call: Call,
    path: String,
    container: Container,
    output: Output,
    source: Source,
    /// Listed, but not yet sent.
    entries: VecDeque<Entry>,
    /// The start of the next piece.
    text: String,
    pub(crate) filter: Option<Filter>,
    /// The range in which recurrences are expanded.
    pub(crate) expand: Option<Range<i64>>,
    /// The zone of floating times.
    pub(crate) zone: Zone,
    /// Items that may still be sent.
    pub(crate) limit: usize,
    /// XML that follows the items.
    pub(crate) tail: String,
}

impl Listing {
    /// Of all items.
    pub(crate) fn new(call: Call, path: String, container: Container, wanted: Wanted) -> Self {
        Self::with_output(call, path, container, Output::Multistatus(wanted))
    }

    fn with_output(call: Call, path: String, container: Container, output: Output) -> Self {
        Self {
            call: Call { body: Bytes::new(), ..call },
            zone: container.writable().map_or(Zone::UTC, |collection| collection.properties.zone()),
            path,
            container,
            output,
            source: Source::All { after: None },
            entries: VecDeque::new(),
            text: String::new(),
            filter: None,
            expand: None,
            limit: usize::MAX,
            tail: String::new(),
        }
    }

    /// Of these items only. Those that do not exist get the status 404.
    pub(crate) fn named(self, names: Vec<String>) -> Self {
        Self { source: Source::Named(names), ..self }
    }

    /// A multistatus that starts with the resources in `head`.
    pub(crate) async fn respond(mut self, head: String) -> Result<Response, Failure> {
        self.text = xml::start("d:multistatus") + &head;
        self.tail += "</d:multistatus>";
        Ok(xml::response(StatusCode::MULTI_STATUS, self.into_body().await?))
    }

    async fn into_body(self) -> Result<Body, Error> {
        let (first, rest) = self.next_piece().await?;
        if rest.is_none() {
            return Ok(first.into());
        }
        let next = async |listing: Option<Self>| match listing {
            Some(listing) => Box::pin(listing.next_piece()).await.map(Some),
            None => Ok(None),
        };
        Ok(Body::from_stream(stream::iter([Ok(first)]).chain(stream::try_unfold(rest, next))))
    }

    fn item_path(&self, name: &str) -> String {
        format!("{}{}", self.path, resource::encode(name))
    }

    /// Lists items until there is something to send, or nothing is left.
    async fn list(&mut self) -> Result<(), Error> {
        while self.entries.is_empty() && self.text.len() < PIECE_BYTES {
            let mut entries = match std::mem::replace(&mut self.source, Source::Done) {
                Source::Done => break,
                Source::All { after } => {
                    let (entries, more) = self.container.entries(after.as_deref()).await?;
                    if more {
                        self.source = Source::All { after: entries.last().map(|last| last.name.clone()) };
                    }
                    entries
                }
                Source::Named(mut names) => {
                    if names.len() > NAMES_AT_ONCE {
                        self.source = Source::Named(names.split_off(NAMES_AT_ONCE));
                    }
                    let entries = self.container.entries_named(&names).await?;
                    // Both are in the same order.
                    let mut found = entries.iter().peekable();
                    for name in
                        names.iter().filter(|name| found.next_if(|entry| entry.name == **name).is_none())
                    {
                        self.text += &xml::resource_status(&self.item_path(name), StatusCode::NOT_FOUND);
                    }
                    entries
                }
            };
            entries.retain(|entry| self.decide(entry) != Some(false));
            self.entries = entries.into();
        }
        Ok(())
    }

    fn decide(&self, entry: &Entry) -> Option<bool> {
        self.filter.as_ref().map_or(Some(true), |filter| filter.decide(entry))
    }

    /// Returns the listing again if more follows.
    async fn next_piece(mut self) -> Result<(Bytes, Option<Self>), Error> {
        self.list().await?;
        let length = Collection::batch_length(self.entries.make_contiguous());
        let batch: Vec<Entry> = self.entries.drain(..length).collect();
        let needs_all = !matches!(&self.output, Output::Multistatus(wanted) if !wanted.needs_content());
        let (unread, listed): (Vec<_>, Vec<_>) =
            batch.into_iter().partition(|entry| needs_all || self.decide(entry).is_none());
        let memory = std::sync::Arc::clone(self.call.pipeline.groups.memory());
        let loading = memory
            .load(unread.iter().map(|entry| entry.size).sum(), COPIES)
            .await
            .map_err(|_| Error::Unavailable)?;
        let read =
            self.container.read(&unread).await?.into_iter().map(|item| (item.entry, Some(item.content)));
        let items: Vec<_> = read.chain(listed.into_iter().map(|entry| (entry, None))).collect();
        if !items.is_empty() {
            self = blocking(move || self.render_all(items).map(|()| self)).await?;
        }
        let is_done = self.entries.is_empty() && matches!(self.source, Source::Done);
        let text = std::mem::take(&mut self.text) + if is_done { &self.tail } else { "" };
        let reservation = memory.try_send(text.len()).unwrap_or(loading);
        Ok((quorumail_session::body::guarded(text, reservation), (!is_done).then_some(self)))
    }

    fn render_all(&mut self, items: Vec<(Entry, Option<String>)>) -> Result<(), Error> {
        let stored_bytes: usize = items.iter().map(|(entry, _)| entry.size).sum();
        for (entry, content) in items {
            // Expansions and long lists of properties are much larger than their items.
            if self.text.len() > PIECE_BYTES + 2 * stored_bytes {
                self.entries.push_front(entry);
            } else if !self.render(&entry, content)? {
                // RFC 6352 8.6.2.
                self.text += &xml::resource_status(&self.path, StatusCode::INSUFFICIENT_STORAGE);
                (self.source, self.entries) = (Source::Done, VecDeque::new());
                break;
            }
        }
        Ok(())
    }

    /// Returns false if the item is beyond the limit.
    fn render(&mut self, entry: &Entry, mut content: Option<String>) -> Result<bool, Error> {
        let decided = self.decide(entry);
        if let Some(text) = content.as_ref().filter(|_| decided != Some(true) || self.expand.is_some()) {
            let item = quorumail_ical::parse(text)?;
            if !decided.unwrap_or_else(|| self.filter.iter().all(|filter| filter.matches(&item, &self.zone)))
            {
                return Ok(true);
            }
            let expanded = self.expand.as_ref().map(|range| Series::new(&item).expanded(range, &self.zone));
            content = expanded
                .filter(|calendar| !calendar.children.is_empty())
                .map(|calendar| calendar.to_string())
                .or(content);
        }
        let Some(limit) = self.limit.checked_sub(1) else { return Ok(false) };
        let (path, content) = (self.item_path(&entry.name), content.as_deref());
        self.limit = limit;
        self.text += &match &mut self.output {
            Output::Multistatus(wanted) => wanted
                .render(&path, |name| properties::of_item(&self.call, &self.container, entry, content, name)),
            Output::File(export) => export.item(content.unwrap_or_default())?,
        };
        Ok(true)
    }
}

/// The whole collection as one file. The query `format=csv` selects CSV for contacts.
pub(crate) async fn export(
    call: Call,
    container: Container,
    query: Option<&str>,
) -> Result<Response, Failure> {
    let (kind, name) = (container.kind(), container.name());
    let (format, media_type, extension) = match kind {
        Kind::Contacts if query == Some("format=csv") => (Format::Csv, "text/csv; charset=utf-8", ".csv"),
        Kind::Contacts => (Format::Vcf, properties::media_type(kind), kind.extension()),
        Kind::Calendar => (Format::Ics, properties::media_type(kind), kind.extension()),
    };
    let (export, start) = Export::start(format, &name);
    let tail = export.end().to_owned();
    let listing = Listing {
        text: start,
        tail,
        ..Listing::with_output(call, String::new(), container, Output::File(export))
    };
    let disposition = format!("attachment; filename*=UTF-8''{}{extension}", percent::encode(&name));
    let headers = [(header::CONTENT_TYPE, media_type.to_owned()), (header::CONTENT_DISPOSITION, disposition)];
    Ok((headers, listing.into_body().await?).into_response())
}
