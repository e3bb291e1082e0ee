//! The requesters' pages: the request form, and the pages behind mailed links.

use askama::Template;
use axum::extract::Path;
use quorumail_desk::{
    DeskError,
    tickets::{self, Channel, Linked, NewTicket, SCORES},
};

use super::form::Fields;
use crate::{Page, PageResult, Visitor, render};

/// The actor of a request from the form in the audit trail.
const ACTOR: &str = "web form";

#[derive(Template)]
#[template(path = "tickets/request.html")]
struct RequestPage<'a> {
    page: Page,
    visitor: &'a Visitor,
    form: Fields,
}

#[derive(Template)]
#[template(path = "tickets/done.html")]
struct DonePage<'a> {
    page: Page,
    text: &'static str,
    address: &'a str,
}

#[derive(Template)]
#[template(path = "tickets/rate.html")]
struct RatePage {
    page: Page,
    form: Fields,
}

#[derive(Template)]
#[template(path = "tickets/accept.html")]
struct AcceptPage {
    page: Page,
    offer: Linked,
    form: Fields,
}

fn request_page(visitor: &Visitor, form: Fields) -> RequestPage<'_> {
    RequestPage { page: visitor.page.titled("Ask for help"), visitor, form }
}

pub(super) async fn request_form(visitor: Visitor) -> PageResult {
    render(request_page(&visitor, Fields::default()))
}

pub(super) async fn request(visitor: Visitor, form: Fields) -> PageResult {
    let field = |name| form.get(name).to_owned();
    let new = NewTicket {
        requester: field("requester"),
        name: field("name"),
        subject: field("subject"),
        text: field("text"),
        category: field("category"),
        token: field("token"),
        channel: Channel::Web,
        actor: format!("{ACTOR} ({})", visitor.client),
        acknowledge: true,
        ..NewTicket::default()
    };
    match tickets::open_from_browser(&visitor.desk, new, &visitor.page.browser.clone().unwrap_or_default())
        .await
    {
        Ok(ticket) => {
            Ok(visitor.page.redirect("/request/sent", format!("Your request is number #{}.", ticket.number)))
        }
        Err(error) => form.refuse(error, |form| request_page(&visitor, form)),
    }
}

pub(super) async fn request_sent(visitor: Visitor) -> PageResult {
    let text =
        "We have your request and will answer by mail. To add details or files, reply to our confirmation.";
    render(DonePage { page: visitor.page.titled("Request received"), text, address: visitor.desk.address() })
}

pub(super) async fn thanks(visitor: Visitor) -> PageResult {
    let text = "You can close this page.";
    render(DonePage { page: visitor.page.titled("Thank you"), text, address: visitor.desk.address() })
}

pub(super) async fn rating_form(visitor: Visitor, Path(token): Path<String>) -> PageResult {
    let Linked { ticket, .. } = tickets::rating_request(&visitor.desk, &token).await?;
    let form = Fields::with(&[("request", &format!("#{} {}", ticket.number, ticket.subject))]);
    render(RatePage { page: visitor.page.titled("How did we do?"), form })
}

pub(super) async fn rate(visitor: Visitor, Path(token): Path<String>, form: Fields) -> PageResult {
    let score = form.get("score").parse().unwrap_or_default();
    match tickets::rate(&visitor.desk, &token, score, form.get("comment")).await {
        Ok(()) => Ok(visitor.page.redirect("/request/thanks", "Your rating has been recorded.")),
        Err(error) => {
            // An altered or expired link is not a mistake in the form.
            if matches!(error, DeskError::Invalid(_)) {
                tickets::rating_request(&visitor.desk, &token).await?;
            }
            form.refuse(error, |form| RatePage { page: visitor.page.titled("How did we do?"), form })
        }
    }
}

fn accept_page(visitor: &Visitor, offer: Linked, form: Fields) -> AcceptPage {
    AcceptPage { page: visitor.page.titled("Accept extra work?"), offer, form }
}

pub(super) async fn offer_form(visitor: Visitor, Path(token): Path<String>) -> PageResult {
    render(accept_page(&visitor, tickets::offer(&visitor.desk, &token).await?, Fields::default()))
}

pub(super) async fn answer_offer(visitor: Visitor, Path(token): Path<String>, form: Fields) -> PageResult {
    let offer = tickets::offer(&visitor.desk, &token).await?;
    let accepts = form.is("answer", "accept");
    let result = if accepts || form.is("answer", "decline") {
        tickets::answer_offer(&visitor.desk, &token, accepts, form.get("name"), visitor.client).await
    } else {
        Err(DeskError::Invalid("Choose whether you accept or decline.".to_owned()))
    };
    let answer = if accepts { "accepted" } else { "declined" };
    match result {
        Ok(()) => Ok(visitor
            .page
            .redirect("/request/thanks", format!("You have {answer}. We will mail you a copy."))),
        Err(error) => form.refuse(error, |form| accept_page(&visitor, offer, form)),
    }
}
