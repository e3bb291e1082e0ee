//! Incidents: the pages of staff, the public status page, and Alertmanager's webhook. None of them needs a quorum.

mod detail;
mod forms;
mod status;

use askama::Template;
use axum::{
    Json,
    body::Bytes,
    http::{HeaderMap, StatusCode, header},
    response::IntoResponse,
};
use jiff::Timestamp;
use quorumail_desk::{
    DeskError, Role,
    incidents::{self, Incident, NewIncident, Phase, alerts},
};

use self::forms::Fields;
use crate::{Access, Page, PageResult, Pager, Route, Staff, Visitor, refused, render};

pub(crate) fn routes() -> Vec<Route> {
    let (viewer, agent) = (Access::Staff(Role::Viewer), Access::Staff(Role::Agent));
    vec![
        Route::get("/incidents/", viewer, list),
        Route::get("/incidents/new/outage", agent, |staff| new_form(staff, false)),
        Route::post("/incidents/new/outage", agent, |staff, form| create(staff, false, form)),
        Route::get("/incidents/new/maintenance", agent, |staff| new_form(staff, true)),
        Route::post("/incidents/new/maintenance", agent, |staff, form| create(staff, true, form)),
        Route::get("/incidents/{name}", viewer, detail::show),
        Route::post("/incidents/{name}", agent, detail::act),
        Route::post("/incidents/{name}/mail", agent, detail::mail_all),
        Route::get("/status/", Access::Public, status::page).localised(),
        Route::get("/status/feed.atom", Access::Public, status::feed),
        Route::post("/alertmanager", Access::Token, alertmanager),
    ]
}

/// The CSS class for the phase of an incident.
fn tone(incident: &Incident) -> &'static str {
    match incident.status.phase {
        _ if incident.is_ongoing() => "bad",
        _ if incident.is_open() => "warn",
        _ if incident.is_planned() => "info",
        Phase::Closed | Phase::Completed => "ok",
        _ => "muted",
    }
}

#[derive(Template)]
#[template(path = "incidents/list.html")]
struct ListPage {
    page: Page,
    /// Heading and rows of each table.
    sections: [(&'static str, Vec<Incident>); 3],
    pager: Pager,
    now: Timestamp,
}

async fn list(staff: Staff) -> PageResult {
    let (open, rest): (Vec<_>, Vec<_>) =
        incidents::list(&staff.desk).await?.into_iter().partition(Incident::is_open);
    let (mut planned, past): (Vec<_>, Vec<_>) = rest.into_iter().partition(Incident::is_planned);
    planned.reverse();
    let (past, pager) = Pager::slice(&staff.page, past, 25);
    let sections = [("Open", open), ("Planned maintenance", planned), ("Past", past)];
    render(ListPage { page: staff.page.titled("Incidents"), sections, pager, now: Timestamp::now() })
}

#[derive(Template)]
#[template(path = "incidents/new.html")]
struct NewPage {
    page: Page,
    is_maintenance: bool,
    form: Fields,
    error: Option<String>,
}

impl NewPage {
    fn new(staff: &Staff, is_maintenance: bool, form: Fields, error: Option<String>) -> Self {
        let title = if is_maintenance { "Plan maintenance" } else { "Open an incident" };
        Self { page: staff.page.titled(title), is_maintenance, form, error }
    }
}

async fn new_form(staff: Staff, is_maintenance: bool) -> PageResult {
    let mut form = Fields::default();
    form.set_components(&incidents::Component::ALL);
    render(NewPage::new(&staff, is_maintenance, form, None))
}

async fn create(staff: Staff, is_maintenance: bool, axum::Form(form): axum::Form<Fields>) -> PageResult {
    let opened = async {
        let zone = staff.desk.time_zone();
        let new = NewIncident {
            title: form.get("title").to_owned(),
            description: form.get("description").to_owned(),
            components: form.components(),
            start: form.time("start", &zone)?,
            end: form.time("end", &zone)?.filter(|_| is_maintenance),
        };
        if is_maintenance && (new.start.is_none() || new.end.is_none()) {
            return Err(DeskError::Invalid("Enter the start and the end of the maintenance.".to_owned()));
        }
        if new.components.is_empty() {
            return Err(DeskError::Invalid("Choose at least one affected component.".to_owned()));
        }
        incidents::open(&staff.desk, &staff.address, &new).await
    };
    match opened.await {
        Ok(incident) => {
            let message =
                if is_maintenance { "The maintenance is announced." } else { "The incident is open." };
            Ok(staff.page.redirect(format!("/incidents/{}", incident.name), message))
        }
        Err(error) => refused(NewPage::new(&staff, is_maintenance, form, Some(error.to_string()))),
    }
}

async fn alertmanager(visitor: Visitor, headers: HeaderMap, body: Bytes) -> PageResult {
    let credentials =
        headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok()?.split_once(' '));
    let token = credentials
        .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"))
        .map_or("", |(_, token)| token);
    if !alerts::authorize(&visitor.desk, token).await? {
        let challenge = [(header::WWW_AUTHENTICATE, "Bearer")];
        return Ok(
            (StatusCode::UNAUTHORIZED, challenge, "the bearer token is missing or wrong\n").into_response()
        );
    }
    let incident = alerts::receive(&visitor.desk, &body).await.map_err(|error| match error {
        // Alertmanager repeats a notification only after a status of 500 or above.
        DeskError::Conflict(message) => DeskError::Unavailable(message),
        error => error,
    })?;
    Ok(Json(serde_json::json!({"incident": incident})).into_response())
}
