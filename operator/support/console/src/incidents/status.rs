//! The public status page and its Atom feed (RFC 4287).
//!
//! Everybody loads the page at once during an outage, so both are rendered at most every few seconds for each desk and
//! locale. If that fails, the last rendering is served, with its time.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use askama::Template;
use axum::{body::Bytes, http::header, response::IntoResponse};
use jiff::{Timestamp, civil::Date};
use parking_lot::Mutex;
use quorumail_desk::{
    incidents::public::{self, ComponentStatus, Condition, Event, Stage, Status},
    uptime::Availability,
};
use quorumail_locale::translate;

use crate::{Page, PageError, PageResult, Visitor, render};

/// How long a rendering is reused.
const MAX_AGE: Duration = Duration::from_secs(3);
/// How long a request waits for the platform.
const LOAD_TIMEOUT: Duration = Duration::from_secs(3);
/// A rendering that is older is not served.
const EXPIRY: Duration = Duration::from_secs(3600);
/// A day with less uptime is shown as an outage, not as a brief failure.
const BAD_DAY: f64 = 0.99;

/// The ID of a desk, a language, and a layout of times. There are few of each.
type Audience = (String, &'static str, String);

static CACHE: Mutex<BTreeMap<Audience, Arc<Slot>>> = Mutex::new(BTreeMap::new());

#[derive(Default)]
struct Slot {
    latest: Mutex<Option<Arc<Rendering>>>,
    /// When the last attempt to render ended. Locked during an attempt.
    attempted: tokio::sync::Mutex<Option<Instant>>,
}

struct Rendering {
    at: Instant,
    html: String,
    feed: Bytes,
}

async fn rendering(visitor: &Visitor) -> Result<Arc<Rendering>, PageError> {
    let slot = {
        let mut cache = CACHE.lock();
        let id = (visitor.desk.id(), visitor.page.locale.language(), visitor.page.locale.time_layout());
        if !cache.contains_key(&id) {
            cache.retain(|_, slot| slot.latest.lock().as_ref().is_none_or(|one| one.at.elapsed() < EXPIRY));
        }
        cache.entry(id).or_default().clone()
    };
    let latest = || slot.latest.lock().clone().filter(|latest| latest.at.elapsed() < EXPIRY);
    let mut attempted = match (slot.attempted.try_lock(), latest()) {
        (Ok(guard), _) => guard,
        (Err(_), Some(latest)) => return Ok(latest),
        (Err(_), None) => slot.attempted.lock().await,
    };
    if attempted.is_none_or(|at| at.elapsed() >= MAX_AGE) {
        match load(visitor).await {
            Ok(fresh) => *slot.latest.lock() = Some(Arc::new(fresh)),
            Err(error) => tracing::warn!(%error, "failed to update the status page"),
        }
        *attempted = Some(Instant::now());
    }
    latest().ok_or_else(|| PageError::unavailable("the status is not available"))
}

async fn load(Visitor { desk, page, .. }: &Visitor) -> Result<Rendering, PageError> {
    let now = Timestamp::now();
    let status = tokio::time::timeout(LOAD_TIMEOUT, public::status_in(&page.locale, desk, now)).await;
    let status = &status.map_err(|_| PageError::unavailable("timed out"))??;
    let (url, feed_url) = (desk.url("/status/"), desk.url("/status/feed.atom"));
    // The ID of a feed must not change with its address.
    let id = format!("urn:quorumail:status:{}", page.encode(desk.id()));
    let updated = status.events.iter().map(|event| event.updated).max().unwrap_or(Timestamp::UNIX_EPOCH);
    let feed = Feed { page, status, id, url, feed_url, updated }.render()?;
    // XML 1.0 2.2 forbids these, and a manifest may contain them.
    let is_forbidden =
        |c: char| matches!(c, '\0'..='\x08' | '\x0b' | '\x0c' | '\x0e'..='\x1f' | '\u{fffe}' | '\u{ffff}');
    let feed = feed.replace(is_forbidden, "").into();
    Ok(Rendering { at: Instant::now(), html: Content { page, status, now }.render()?, feed })
}

#[derive(Template)]
#[template(path = "incidents/status.html")]
struct StatusPage<'a> {
    page: Page,
    content: &'a str,
    feed_url: String,
}

pub(super) async fn page(visitor: Visitor) -> PageResult {
    let rendering = rendering(&visitor).await?;
    let feed_url = visitor.desk.url("/status/feed.atom");
    render(StatusPage {
        page: visitor.page.titled("Mail service status"),
        content: &rendering.html,
        feed_url,
    })
}

pub(super) async fn feed(visitor: Visitor) -> PageResult {
    let headers = [
        (header::CONTENT_TYPE, "application/atom+xml; charset=utf-8"),
        (header::CACHE_CONTROL, "max-age=30"),
    ];
    Ok((headers, rendering(&visitor).await?.feed.clone()).into_response())
}

#[derive(Template)]
#[template(path = "incidents/feed.xml")]
struct Feed<'a> {
    page: &'a Page,
    status: &'a Status,
    id: String,
    url: String,
    feed_url: String,
    updated: Timestamp,
}

/// The part of the page that is the same for every visitor.
#[derive(Template)]
#[template(path = "incidents/status_content.html")]
struct Content<'a> {
    page: &'a Page,
    status: &'a Status,
    now: Timestamp,
}

/// One day of a component.
struct Bar {
    x: usize,
    tone: &'static str,
    title: String,
}

impl Content<'_> {
    /// The tone and the text of the banner.
    fn banner(&self) -> (&'static str, &'static str) {
        let is_in = |stage| self.status.events.iter().any(|event| event.stage == stage);
        match self.status.components.iter().map(|one| one.condition).max() {
            Some(Condition::Down) => ("bad", "There is an outage"),
            _ if is_in(Stage::Ongoing) => ("warn", "There are problems"),
            _ if is_in(Stage::InProgress) => ("info", "Planned maintenance is under way"),
            Some(Condition::Working) => ("ok", "Everything is working"),
            _ => ("muted", "The current status is not known"),
        }
    }

    fn condition(&self, component: &ComponentStatus) -> (&'static str, &'static str) {
        match component.condition {
            Condition::Working => ("ok", "Working"),
            Condition::Unknown => ("muted", "Unknown"),
            Condition::Maintenance => ("info", "Maintenance"),
            Condition::Disrupted => ("warn", "Problems"),
            Condition::Down => ("bad", "Outage"),
        }
    }

    fn tone(&self, event: &Event) -> &'static str {
        match event.stage {
            Stage::Ongoing => "bad",
            Stage::Monitoring => "warn",
            Stage::Scheduled | Stage::InProgress => "info",
            Stage::Resolved | Stage::Completed => "ok",
            Stage::Cancelled => "muted",
        }
    }

    fn events(&self, stages: &[Stage]) -> Vec<&Event> {
        self.status.events.iter().filter(|event| stages.contains(&event.stage)).collect()
    }

    fn current(&self) -> Vec<&Event> {
        self.events(&[Stage::Ongoing, Stage::Monitoring, Stage::InProgress])
    }

    fn scheduled(&self) -> Vec<&Event> {
        self.events(&[Stage::Scheduled]).into_iter().rev().collect()
    }

    fn past(&self) -> Vec<&Event> {
        self.events(&[Stage::Resolved, Stage::Completed, Stage::Cancelled])
    }

    fn uptime(&self, component: &ComponentStatus) -> String {
        component
            .total
            .percent()
            .map_or_else(|| "No data yet".to_owned(), |percent| format!("{percent} uptime"))
    }

    fn bars(&self, component: &ComponentStatus) -> Vec<Bar> {
        let (locale, duration) = (&self.page.locale, |seconds| self.page.duration(seconds));
        let bar = |(index, (date, day)): (usize, &(Date, Availability))| {
            let (tone, mut text) = match day.ratio() {
                Some(ratio) if day.down > 0 => (
                    if ratio < BAD_DAY { "bad" } else { "warn" },
                    translate!(locale, "down for {time}", time = duration(day.down)),
                ),
                _ if day.maintenance > 0 => {
                    ("info", translate!(locale, "maintenance for {time}", time = duration(day.maintenance)))
                }
                Some(_) => ("ok", translate!(locale, "no downtime")),
                None => ("muted", translate!(locale, "no data")),
            };
            if tone != "muted" && day.unknown >= 3600 {
                text = translate!(locale, "{text}; no data for {time}", text, time = duration(day.unknown));
            }
            Bar { x: index * 4, tone, title: format!("{}: {text}", date.strftime(locale.date_layout())) }
        };
        component.days.iter().enumerate().map(bar).collect()
    }
}
