//! The audit trail: search and export.

use askama::Template;
use axum::{Form, body::Body, extract::Query};
use futures::{StreamExt, stream};
use jiff::{Timestamp, civil::Date, tz::TimeZone};
use quorumail_desk::{
    DeskError, Role,
    audit::{self, Entry, Filter, Results},
};
use serde::Deserialize;

use crate::{Access, Page, PageResult, Pager, Route, Staff, download, refused, render};

const PER_PAGE: usize = 50;
/// Entries of an export that are in memory at a time.
const EXPORT_CHUNK: usize = 1000;

pub(crate) fn routes() -> Vec<Route> {
    vec![
        Route::get("/audit/", Access::Staff(Role::Viewer), list),
        // A POST, because an export is itself recorded.
        Route::post("/audit/export", Access::Staff(Role::Admin), export),
    ]
}

/// The search form, as typed.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Search {
    actor: String,
    action: String,
    target: String,
    from: String,
    to: String,
}

impl Search {
    fn fields(&self) -> [(&'static str, &str); 5] {
        [
            ("actor", &self.actor),
            ("action", &self.action),
            ("target", &self.target),
            ("from", &self.from),
            ("to", &self.to),
        ]
    }

    fn is_empty(&self) -> bool {
        self.fields().iter().all(|(_, value)| value.is_empty())
    }

    /// Both days are included, in the desk's time zone.
    fn filter(&self, zone: &TimeZone) -> Result<Filter, String> {
        let midnight = |text: &str, days_later: i64| -> Result<Option<Timestamp>, String> {
            if text.is_empty() {
                return Ok(None);
            }
            let day = text
                .trim()
                .parse::<Date>()
                .and_then(|day| day.checked_add(jiff::Span::new().days(days_later)));
            let start = day.and_then(|day| day.to_zoned(zone.clone()));
            start
                .map(|start| Some(start.timestamp()))
                .map_err(|_| format!("{text:?} is not a date such as 2026-12-24."))
        };
        let (since, until) = (midnight(&self.from, 0)?, midnight(&self.to, 1)?);
        if since.zip(until).is_some_and(|(since, until)| since >= until) {
            return Err("The first day is after the last day.".to_owned());
        }
        Ok(Filter {
            actor: self.actor.clone(),
            action: self.action.clone(),
            target: self.target.clone(),
            since,
            until,
        })
    }
}

#[derive(Template)]
#[template(path = "audit/list.html")]
struct ListPage {
    page: Page,
    search: Search,
    entries: Vec<Entry>,
    /// How far back the search got, if it stopped before it had filled the page.
    searched_to: Option<Timestamp>,
    pager: Pager,
    error: Option<String>,
}

async fn list(staff: Staff, Query(search): Query<Search>) -> PageResult {
    let page = staff.page.titled("Audit trail");
    let (Results { entries, stopped_at }, error) = match search.filter(&staff.desk.time_zone()) {
        Ok(filter) => {
            (audit::search(&staff.desk, &filter, page.query("after").as_deref(), PER_PAGE).await?, None)
        }
        Err(error) => (Results::default(), Some(error)),
    };
    let searched_to = stopped_at.as_ref().filter(|_| entries.len() < PER_PAGE).map(|entry| entry.at);
    let pager = Pager::cursor(&page, stopped_at.map(|entry| entry.id));
    let page = ListPage { page, search, entries, searched_to, pager, error };
    if page.error.is_some() { refused(page) } else { render(page) }
}

/// Streams all matching entries. If the cluster fails on the way, the download fails instead of ending early.
async fn export(staff: Staff, Form(search): Form<Search>) -> PageResult {
    let desk = staff.desk;
    let filter = search.filter(&desk.time_zone()).map_err(DeskError::Invalid)?;
    let terms = search.fields().into_iter().filter(|(_, value)| !value.is_empty());
    let terms: Vec<String> = terms.map(|(name, value)| format!("{name}: {value}")).collect();
    audit::log(&desk, Entry::new(staff.address, "audit.export", "audit trail").detail(terms.join(", ")))
        .await?;

    // The byte order mark makes Excel read UTF-8.
    let header = stream::iter([Ok(format!("\u{feff}{}", audit::CSV_HEADER).into_bytes())]);
    let rows = stream::try_unfold(Some(None::<String>), move |position| {
        let (desk, filter) = (desk.clone(), filter.clone());
        async move {
            let Some(after) = position else { return Ok::<_, DeskError>(None) };
            let results = audit::search(&desk, &filter, after.as_deref(), EXPORT_CHUNK).await?;
            Ok(Some((audit::csv_rows(&results.entries)?, results.stopped_at.map(|entry| Some(entry.id)))))
        }
    });
    let name = staff.page.strftime(Timestamp::now(), "audit-%Y-%m-%d.csv");
    Ok(download(&name, "text/csv; charset=utf-8", Body::from_stream(header.chain(rows))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_day_is_a_whole_day_of_the_desk_even_when_the_clocks_change() {
        let search = Search { from: "2026-03-29".into(), to: "2026-03-29".into(), ..Search::default() };
        let filter = search.filter(&TimeZone::get("Europe/Berlin").unwrap()).unwrap();
        assert_eq!(filter.since, "2026-03-28T23:00:00Z".parse().ok());
        assert_eq!(filter.until, "2026-03-29T22:00:00Z".parse().ok());
    }
}
