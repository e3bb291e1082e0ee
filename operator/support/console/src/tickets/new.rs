//! The form in which staff enter a request after a call.

use askama::Template;
use quorumail_desk::{
    DeskError,
    tickets::{self, Channel, NewTicket, Priority, Ticket},
};

use super::form::Fields;
use crate::{Page, PageResult, Staff, render};

#[derive(Template)]
#[template(path = "tickets/new.html")]
struct NewPage<'a> {
    page: Page,
    staff: &'a Staff,
    form: Fields,
}

fn page(staff: &Staff, form: Fields) -> NewPage<'_> {
    NewPage { page: staff.page.titled("New ticket"), staff, form }
}

pub(super) async fn form(staff: Staff) -> PageResult {
    let initial = [
        ("owner", staff.address.as_str()),
        ("priority", "normal"),
        ("answered", "on"),
        ("acknowledge", "on"),
    ];
    render(page(&staff, Fields::with(&initial)))
}

pub(super) async fn submit(staff: Staff, form: Fields) -> PageResult {
    match open(&staff, &form).await {
        Ok(Ticket { number, .. }) => {
            Ok(staff.page.redirect(format!("/desk/{number}"), format!("Ticket #{number} opened.")))
        }
        Err(error) => form.refuse(error, |form| page(&staff, form)),
    }
}

async fn open(staff: &Staff, form: &Fields) -> Result<Ticket, DeskError> {
    let field = |name| form.get(name).to_owned();
    let new = NewTicket {
        requester: field("requester"),
        name: field("name"),
        subject: field("subject"),
        text: field("text"),
        channel: Channel::Phone,
        actor: staff.address.clone(),
        owner: field("owner"),
        category: field("category"),
        priority: if form.has("priority") { form.get("priority").parse()? } else { Priority::default() },
        answered: form.has("answered"),
        minutes: form.minutes()?,
        acknowledge: form.has("acknowledge"),
        token: field("token"),
    };
    tickets::open(&staff.desk, new).await
}
