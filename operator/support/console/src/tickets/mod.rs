//! The ticket pages of staff under `/desk/`, and the requesters' pages `/request/`, `/rate/` and `/accept/`.

mod form;
mod list;
mod new;
mod public;
mod replies;
mod screenshots;
mod ticket;
mod work;

use jiff::Timestamp;
use quorumail_crds::supportdesk::Role;
use quorumail_desk::tickets::{Priority, State, Ticket};

use crate::{Access, Route};

pub(crate) fn routes() -> Vec<Route> {
    let (viewer, agent) = (Access::Staff(Role::Viewer), Access::Staff(Role::Agent));
    vec![
        Route::get("/desk/", viewer, list::tickets),
        Route::get("/desk/ignored", viewer, list::ignored),
        Route::post("/desk/ignored", agent, list::open_ignored),
        Route::get("/desk/replies", agent, replies::show),
        Route::post("/desk/replies", agent, replies::save),
        Route::get("/desk/new", agent, new::form),
        Route::post("/desk/new", agent, new::submit),
        Route::get("/desk/{number}", viewer, ticket::show),
        Route::get("/desk/{number}/files/{entry}", agent, ticket::original),
        Route::get("/desk/{number}/files/{entry}/{file}", agent, ticket::attachment),
        Route::get("/desk/{number}/images/{entry}/{file}", agent, screenshots::show),
        Route::post("/desk/{number}/reply", agent, work::reply).upload(),
        Route::post("/desk/{number}/note", agent, work::note).upload(),
        Route::post("/desk/{number}/offer", agent, work::offer),
        Route::post("/desk/{number}/close", agent, work::close),
        Route::post("/desk/{number}/reopen", agent, work::reopen),
        Route::post("/desk/{number}/change", agent, work::change),
        Route::post("/desk/{number}/merge", agent, work::merge),
        Route::post("/desk/{number}/participants", agent, work::participants),
        Route::get("/request/", Access::Public, public::request_form).localised(),
        Route::post("/request/", Access::Public, public::request).localised(),
        Route::get("/request/sent", Access::Public, public::request_sent).localised(),
        Route::get("/rate/{token}", Access::Public, public::rating_form).localised(),
        Route::post("/rate/{token}", Access::Public, public::rate).localised(),
        Route::get("/accept/{token}", Access::Public, public::offer_form).localised(),
        Route::post("/accept/{token}", Access::Public, public::answer_offer).localised(),
        Route::get("/request/thanks", Access::Public, public::thanks).localised(),
    ]
}

/// The colours of a ticket's badges.
struct Tones {
    state: &'static str,
    priority: &'static str,
    due: &'static str,
}

impl Tones {
    fn of(ticket: &Ticket) -> Self {
        let has_passed = |time: Option<Timestamp>| time.is_some_and(|time| time < Timestamp::now());
        Self {
            state: match ticket.state {
                State::New | State::Open => "info",
                State::Waiting => "muted",
                State::Closed => "ok",
            },
            priority: match ticket.priority {
                Priority::Urgent => "bad",
                Priority::High => "warn",
                Priority::Normal | Priority::Low => "muted",
            },
            due: match (has_passed(ticket.due()), has_passed(ticket.due_soon_at())) {
                (true, _) => "bad",
                (_, true) => "warn",
                _ => "muted",
            },
        }
    }
}
