//! The mail queues and the actions on their entries.

use askama::Template;
use axum::Form;
use futures::{StreamExt as _, TryStreamExt as _};
use jiff::Timestamp;
use quorumail_desk::{Desk, Role, Scope, audit, review, tenant_view, units};
use quorumail_message::Address;
use quorumail_proto::admin::{
    ActOnQueueRequest, ListQueueRequest, QueueClass, QueueEntry, QueueRecipient, act_on_queue_request::Action,
};

use super::{
    PAGE_ROWS,
    badge::Badge,
    confirm::{Confirm, Fields, is_confirmed, selected_ids},
    counted, entry, outcome, parameter, read, relative,
};
use crate::{
    Page, PageError, PageResult, Pager, Staff, render,
    shell::table::{Column, Order},
};

const COLUMNS: [Column; 4] =
    [Column::Text("From"), Column::Text("To"), Column::Text("Arrived"), Column::Number("Size")];
/// The most entries that the admin API lists.
const LISTED: u32 = 1000;
/// Recipients that a row names.
const SHOWN_RECIPIENTS: usize = 3;
/// Entries that are looked up at a time. Each lookup reads the message.
const LOOKUPS: usize = 4;
/// Calls for the held mail of one sender; each changes up to 100 entries per partition.
const SENDER_ROUNDS: usize = 50;

const NEEDS_ADMIN: &str =
    "Only an Admin can release or refuse mail that a rule holds, on the Quarantine page.";

/// The value of `?class=`, the class, and the name of its tab.
const CLASSES: [(&str, QueueClass, &str); 5] = [
    ("", QueueClass::Unspecified, "All"),
    ("local", QueueClass::Local, "Incoming"),
    ("remote", QueueClass::Remote, "Outgoing"),
    ("held", QueueClass::Held, "Held"),
    ("bad", QueueClass::Bad, "Undeliverable"),
];

#[derive(Template)]
#[template(path = "operations/queues.html")]
struct List {
    page: Page,
    classes: [(&'static str, QueueClass, &'static str); 5],
    class: &'static str,
    search: String,
    truncated: bool,
    order: Order<4>,
    rows: Vec<Row>,
    pager: Pager,
}

struct Row {
    id: String,
    from: String,
    arrived: String,
    size: String,
    recipients: Vec<Recipient>,
    more_recipients: usize,
    is_owned: bool,
}

struct Recipient {
    address: String,
    badge: Badge,
    /// The attempts so far, and the next one.
    progress: String,
    error: String,
}

/// What staff can do to an entry.
struct Operation {
    key: &'static str,
    action: Action,
    done: &'static str,
    /// The button and the text of the confirmation.
    warning: Option<(&'static str, &'static str)>,
}

const OPERATIONS: [Operation; 5] = [
    Operation { key: "retry", action: Action::Retry, done: "scheduled for another attempt", warning: None },
    Operation { key: "hold", action: Action::Hold, done: "held", warning: None },
    Operation { key: "release", action: Action::Release, done: "released", warning: None },
    Operation {
        key: "bounce",
        action: Action::Bounce,
        done: "returned to the sender",
        warning: Some(("Return", "Delivery is cancelled, and the sender gets a failure notice.")),
    },
    Operation {
        key: "delete",
        action: Action::Delete,
        done: "deleted",
        warning: Some((
            "Delete",
            "The mail is lost permanently. Neither sender nor recipients are notified.",
        )),
    },
];

pub(super) async fn list(staff: Staff) -> PageResult {
    let (desk, page) = (&staff.desk, staff.page.titled("Queues"));
    let (asked, search) = (parameter(&page, "class"), parameter(&page, "q").to_lowercase());
    let (class, selected, _) = CLASSES.into_iter().find(|(key, ..)| *key == asked).unwrap_or(CLASSES[0]);
    let request = ListQueueRequest { class: selected.into(), limit: LISTED, id: String::new() };
    let entries = read(desk.admin.list_queue(request)).await?;
    let truncated = entries.len() >= LISTED as usize;
    let visible = entries.into_iter().filter_map(|entry| {
        let is_owned = tenant_view::owns(&entry, |address| desk.covers(address));
        Some((tenant_view::queue_entry(entry, |address| desk.covers(address))?, is_owned))
    });
    let mut found: Vec<_> = visible.filter(|(entry, _)| matches(entry, &search)).collect();
    let order = Order::new(&page, COLUMNS);
    order.sort(&mut found, |(entry, _)| {
        let first = entry.recipients.first().map(|recipient| recipient.address.as_str());
        [sender(entry).into(), first.into(), units::instant(entry.arrived_at).into(), entry.size.into()]
    });
    let (shown, pager) = Pager::slice(&page, found, PAGE_ROWS);
    let rows = shown.into_iter().map(|(entry, is_owned)| Row::new(&page, entry, is_owned)).collect();
    render(List { page, classes: CLASSES, class, search, truncated, order, rows, pager })
}

pub(super) async fn act(staff: Staff, Form(fields): Form<Fields>) -> PageResult {
    let (desk, operation, asked) = (&staff.desk, operation(&fields)?, selected_ids(&fields)?);
    // A hold protects the reputation that all tenants share.
    if desk.scope != Scope::Cluster && matches!(operation.action, Action::Hold | Action::Release) {
        return Err(PageError::forbidden(
            "Only the staff of the whole mail service can hold and release mail.",
        ));
    }
    let entries = owned(desk, &asked).await?;
    if entries.is_empty() {
        return Err(PageError::not_found(
            "The selected mail is not in the queue. It may have been delivered.",
        ));
    }
    let decides = !matches!(operation.action, Action::Retry | Action::Hold);
    if decides && staff.role < Role::Admin && entries.iter().any(is_held_by_rule) {
        return Err(PageError::forbidden(NEEDS_ADMIN));
    }
    let back = match CLASSES.iter().find(|(key, ..)| !key.is_empty() && *key == fields.get("class")) {
        Some((key, ..)) => format!("/queues/?class={key}"),
        None => "/queues/".to_owned(),
    };
    if let Some((button, text)) = operation.warning.filter(|_| !is_confirmed(&fields)) {
        let confirm = Confirm {
            title: format!("{button} {}?", counted(entries.len(), "queued message")),
            text: text.to_owned(),
            items: entries.iter().map(describe).collect(),
            button,
            action: "/queues/".to_owned(),
            cancel: back,
            retype: None,
        };
        return confirm.ask(staff.page, &fields);
    }
    let name = format!("queue.{}", operation.key);
    let records = entries.iter().map(|one| entry(&staff, &name, &one.id).detail(describe(one))).collect();
    super::log_all(desk, records).await?;
    let ids = entries.into_iter().map(|entry| entry.id).collect();
    let request = ActOnQueueRequest { action: operation.action.into(), ids, ..ActOnQueueRequest::default() };
    let changed = desk.admin.act_on_queue(request).await?;
    Ok(staff.page.redirect(&back, outcome(changed as usize, asked.len(), operation.done)))
}

/// Retries all incoming and outgoing mail, as after the end of an outage.
pub(super) async fn retry_all(staff: Staff) -> PageResult {
    audit::log(&staff.desk, entry(&staff, "queue.retry", "all")).await?;
    let mut changed = 0;
    for class in [QueueClass::Local, QueueClass::Remote] {
        let request =
            ActOnQueueRequest { action: Action::Retry.into(), class: class.into(), ..Default::default() };
        changed += staff.desk.admin.act_on_queue(request).await? as usize;
    }
    Ok(staff.page.redirect("/queues/", outcome(changed, 0, OPERATIONS[0].done)))
}

/// Releases or deletes all held mail of one sender, such as an account that has exceeded its sending limit.
pub(super) async fn act_on_sender(staff: Staff, Form(fields): Form<Fields>) -> PageResult {
    const BACK: &str = "/queues/?class=held";
    let (operation, sender) = (operation(&fields)?, fields.get("sender"));
    if !matches!(operation.action, Action::Release | Action::Delete) || sender.parse::<Address>().is_err() {
        return Err(PageError::invalid(
            "Enter the sender's full address, and choose Release all or Delete all.",
        ));
    }
    // The mailnodes leave such mail out of a release, but not out of a deletion.
    if operation.action == Action::Delete
        && staff.role < Role::Admin
        && read(review::holds_mail_of(&staff.desk, sender)).await?
    {
        return Err(PageError::forbidden(NEEDS_ADMIN));
    }
    if let Some((button, text)) = operation.warning.filter(|_| !is_confirmed(&fields)) {
        let confirm = Confirm {
            title: format!("{button} all held mail from {sender}?"),
            text: text.to_owned(),
            button,
            action: "/queues/sender".to_owned(),
            cancel: BACK.to_owned(),
            ..Confirm::default()
        };
        return confirm.ask(staff.page, &fields);
    }
    let record =
        entry(&staff, &format!("queue.{}", operation.key), sender).detail("all held mail of this sender");
    audit::log(&staff.desk, record).await?;
    let request = ActOnQueueRequest {
        action: operation.action.into(),
        sender: sender.to_owned(),
        ..Default::default()
    };
    let (mut changed, mut rest) = (0, " More may be left; repeat this.");
    for _ in 0..SENDER_ROUNDS {
        let round = staff.desk.admin.act_on_queue(request.clone()).await? as usize;
        if round == 0 {
            rest = "";
            break;
        }
        changed += round;
    }
    Ok(staff.page.redirect(BACK, outcome(changed, 0, operation.done) + rest))
}

fn operation(fields: &Fields) -> Result<&'static Operation, PageError> {
    let found = OPERATIONS.iter().find(|operation| operation.key == fields.get("action"));
    found.ok_or_else(|| PageError::invalid("Choose what to do with the selected mail."))
}

/// The entries with these ids that the desk may change. Another tenant's entry is like one that is gone.
async fn owned(desk: &Desk, ids: &[String]) -> Result<Vec<QueueEntry>, PageError> {
    let requests: Vec<_> =
        ids.iter().map(|id| ListQueueRequest { id: id.clone(), ..Default::default() }).collect();
    let lookups = futures::stream::iter(requests).map(|request| read(desk.admin.list_queue(request)));
    let mut entries = lookups.buffered(LOOKUPS).try_concat().await?;
    entries.retain(|entry| tenant_view::owns(entry, |address| desk.covers(address)));
    Ok(entries)
}

fn is_held_by_rule(entry: &QueueEntry) -> bool {
    entry.recipients.iter().any(|to| to.class() == QueueClass::Held && to.wait_reason().rule().is_some())
}

fn matches(entry: &QueueEntry, needle: &str) -> bool {
    let recipients = entry.recipients.iter().map(|recipient| &recipient.address);
    recipients.chain([&entry.reverse_path, &entry.id]).any(|text| text.to_lowercase().contains(needle))
}

/// RFC 5321 4.5.5: notices have the null reverse-path.
fn sender(entry: &QueueEntry) -> &str {
    if entry.reverse_path.is_empty() { "(automatic notice)" } else { &entry.reverse_path }
}

fn describe(entry: &QueueEntry) -> String {
    let first = entry.recipients.first().map_or("", |recipient| &recipient.address);
    match entry.recipients.len() {
        0 | 1 => format!("From {} to {first}", sender(entry)),
        all => format!("From {} to {first} and {} more", sender(entry), all - 1),
    }
}

impl Row {
    fn new(page: &Page, entry: QueueEntry, is_owned: bool) -> Self {
        Self {
            from: sender(&entry).to_owned(),
            arrived: relative(page, entry.arrived_at),
            size: page.bytes(entry.size),
            more_recipients: entry.recipients.len().saturating_sub(SHOWN_RECIPIENTS),
            recipients: entry
                .recipients
                .into_iter()
                .take(SHOWN_RECIPIENTS)
                .map(|one| Recipient::new(page, one))
                .collect(),
            id: entry.id,
            is_owned,
        }
    }
}

impl Recipient {
    fn new(page: &Page, recipient: QueueRecipient) -> Self {
        let next = match recipient.next_attempt_at {
            at if at <= Timestamp::now().as_millisecond() => ", next now".to_owned(),
            at => format!(", next {}", relative(page, at)),
        };
        let (badge, next) = match recipient.class() {
            QueueClass::Local => (Badge("info", "Incoming"), next),
            QueueClass::Remote | QueueClass::Unspecified => (Badge("info", "Outgoing"), next),
            QueueClass::Held => (Badge("warn", "Held"), String::new()),
            QueueClass::Bad => (Badge("bad", "Undeliverable"), String::new()),
        };
        let progress = counted(recipient.attempts as usize, "attempt") + &next;
        Self { error: recipient.explanation(), address: recipient.address, badge, progress }
    }
}
