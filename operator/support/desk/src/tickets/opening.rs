//! New tickets and their acknowledgements.

use jiff::{SignedDuration, Timestamp};
use quorumail_locale::Preferences;

use super::{
    Channel, Event, EventKind, MAX_NAME_CHARS, MAX_SUBJECT_CHARS, Priority, Ticket, clock,
    edit::{self, Edit},
    input, keys, letters,
};
use crate::{
    Desk, DeskError, outbox,
    records::{Batch, retry},
};

/// Acknowledgements to one address within [`ACKNOWLEDGEMENT_WINDOW`]. This ends a loop with a responder that does not
/// mark its mail as automatic (RFC 3834 2).
const MAX_ACKNOWLEDGEMENTS: usize = 10;
/// The same for requests that anybody could have made in the name of that address.
const MAX_UNCONFIRMED_ACKNOWLEDGEMENTS: usize = 3;
const ACKNOWLEDGEMENT_WINDOW: SignedDuration = SignedDuration::from_hours(24);

/// A request that did not arrive by mail.
#[derive(Debug, Clone, Default)]
pub struct NewTicket {
    /// The requester's address. Only staff may leave it empty.
    pub requester: String,
    /// The requester's name.
    pub name: String,
    /// One line.
    pub subject: String,
    /// The request.
    pub text: String,
    /// How it arrived.
    pub channel: Channel,
    /// Who enters it, for the history and the audit trail.
    pub actor: String,
    /// An Agent or Admin, or empty.
    pub owner: String,
    /// One of the desk's categories, or empty.
    pub category: String,
    /// How much it matters.
    pub priority: Priority,
    /// Whether the requester already got a first response, as in a call.
    pub answered: bool,
    /// Time spent so far.
    pub minutes: u32,
    /// Whether to mail the requester the ticket's number.
    pub acknowledge: bool,
    /// The [`token`] of the form. The same request with the same token opens one ticket. May be empty.
    pub token: String,
}

/// A random value that identifies one showing of a form.
pub fn token() -> String {
    format!("{:032x}", rand::random::<u128>())
}

/// Opens a ticket.
pub async fn open(desk: &Desk, new: NewTicket) -> Result<Ticket, DeskError> {
    open_from_browser(desk, new, &Preferences::default()).await
}

/// Opens a ticket whose mail is in the language of the requester's browser, unless their mailbox has another.
pub async fn open_from_browser(
    desk: &Desk,
    mut new: NewTicket,
    browser: &Preferences,
) -> Result<Ticket, DeskError> {
    let requester = input::requester(desk, &new.requester)?;
    let name = input::line("name", &new.name, MAX_NAME_CHARS)?;
    if requester.is_empty() && new.channel == Channel::Web {
        return input::invalid("Enter your mail address, so that we can answer.");
    }
    let mut ticket = Ticket {
        subject: input::required(
            input::line("subject", &new.subject, MAX_SUBJECT_CHARS)?,
            "Enter a subject.",
        )?,
        name,
        unconfirmed: new.channel == Channel::Web,
        owner: input::owner(desk, &new.owner)?,
        category: input::category(desk, &new.category)?,
        priority: new.priority,
        ..blank(desk, requester, new.channel, edit::now())
    };
    if new.answered {
        ticket.respond(ticket.received_at);
    }
    let text = input::required(input::message(&new.text)?, "Describe the request.")?;
    let author = if new.channel == Channel::Web { &ticket.requester } else { &new.actor };
    let request =
        Event { minutes: input::minutes(new.minutes)?, ..Event::new(EventKind::Message, author, &text) };
    if new.token.is_empty() {
        new.token = token();
    }
    let once = keys::applied(&[&new.token, &ticket.requester, &ticket.subject, &text]);
    retry(|| async {
        if let Some(ticket) = edit::already_applied(desk, &once).await? {
            return Ok(ticket);
        }
        let mut edit = Edit::create(desk, ticket.clone()).await?;
        edit.once(&once);
        edit.parties.requester_languages.clone_from(&browser.browser_languages);
        let detail = if new.acknowledge { acknowledge(&mut edit).await? } else { "" };
        edit.ticket.last_inbound = edit.log(Event { detail: detail.to_owned(), ..request.clone() });
        edit.audit(&new.actor, "open", new.channel.label());
        edit.commit().await
    })
    .await
}

/// A ticket with its requester's tier and deadlines.
pub(super) fn blank(desk: &Desk, requester: String, channel: Channel, received_at: Timestamp) -> Ticket {
    let tier = clock::tier_of(desk.spec(), &requester);
    let (response_due, resolution_due) = clock::deadlines(&desk.spec().business_hours, &tier, received_at);
    Ticket {
        requester,
        channel,
        tier: tier.name,
        received_at,
        response_due,
        resolution_due,
        ..Ticket::default()
    }
}

/// Mails the requester the ticket's number, unless they got too many such messages. Returns a remark for the history.
pub(super) async fn acknowledge(edit: &mut Edit<'_>) -> Result<&'static str, DeskError> {
    let ticket = &edit.ticket;
    if !outbox::is_address(&ticket.requester) {
        return Ok("");
    }
    let key = keys::acknowledgements(&without_subaddress(&ticket.requester), !ticket.unconfirmed);
    let limit = if ticket.unconfirmed { MAX_UNCONFIRMED_ACKNOWLEDGEMENTS } else { MAX_ACKNOWLEDGEMENTS };
    if !take_turn(edit.desk, &mut edit.batch, &key, limit, ACKNOWLEDGEMENT_WINDOW, edit.now).await? {
        return Ok("Not acknowledged: this address got too many acknowledgements in 24 hours.");
    }
    edit.read_locale().await;
    edit.send(letters::acknowledgement(edit));
    Ok("Acknowledged by mail.")
}

/// Counts a message in the record `key`, unless there were `limit` within `window`.
pub(super) async fn take_turn(
    desk: &Desk,
    batch: &mut Batch,
    key: &str,
    limit: usize,
    window: SignedDuration,
    now: Timestamp,
) -> Result<bool, DeskError> {
    let stored = desk.records().get::<Vec<Timestamp>>(key).await?;
    let version = stored.as_ref().map(|stored| stored.version);
    let mut times = stored.map(|stored| stored.value).unwrap_or_default();
    times.retain(|at| now.duration_since(*at) < window);
    if times.len() >= limit {
        return Ok(false);
    }
    times.push(now);
    batch.expect(key, version).put(key, &times);
    Ok(true)
}

/// `bob+1@` and `bob+2@` reach the same person (RFC 5233).
pub(super) fn without_subaddress(address: &str) -> String {
    let (local, domain) = address.rsplit_once('@').unwrap_or((address, ""));
    format!("{}@{domain}", local.split('+').next().unwrap_or(local))
}
