//! The list of requests, the page of one, and the staff's actions on it.

use askama::Template;
use axum::{Form, extract::Path};
use jiff::Timestamp;
use quorumail_core::accounts::awaited_desk;
use quorumail_crds::condition::{find, kind};
use quorumail_desk::{
    Desk, DeskError, Scope,
    approvals::{self, Action, Approval, Event, Filter, ProposedChange, State, Topic},
};
use serde::Deserialize;

use crate::{Page, PageResult, Pager, Staff, refused, render};

const PER_PAGE: usize = 50;

/// The tone and the text of a request's badge.
fn badge(request: &Approval) -> (&'static str, &'static str) {
    match request.state {
        State::Pending if request.has_expired(Timestamp::now()) => ("bad", "Link expired"),
        State::Pending => ("warn", "Waiting"),
        State::Approved => ("info", "Approved"),
        State::Applied => ("ok", "In force"),
        State::Rejected => ("bad", "Rejected"),
        State::Withdrawn => ("muted", "Withdrawn"),
        State::Obsolete => ("muted", "Obsolete"),
        State::Failed => ("bad", "Failed"),
    }
}

/// The approvers of a topic, for a sentence; `None` if there are none.
pub(super) fn approvers(desk: &Desk, topic: Topic) -> Option<String> {
    Some(topic.approvers(&desk.spec().approvers).join(", ")).filter(|all| !all.is_empty())
}

#[derive(Template)]
#[template(path = "approvals/list.html")]
struct List {
    page: Page,
    shows_all: bool,
    requests: Vec<Approval>,
    pager: Pager,
    approvers: [(&'static str, Option<String>); 3],
    is_tenant: bool,
    lacks_url: bool,
}

pub(super) async fn list(staff: Staff) -> PageResult {
    let Staff { desk, page, .. } = &staff;
    let shows_all = page.query("show").is_some_and(|show| show == "all");
    let filter = if shows_all { Filter::All } else { Filter::Waiting };
    let after = page.query("after").filter(|id| id.len() <= 16);
    let mut requests = Approval::list(desk, filter, after.as_deref(), PER_PAGE + 1).await?;
    let has_more = requests.len() > PER_PAGE;
    requests.truncate(PER_PAGE);
    let pager = Pager::cursor(page, requests.last().filter(|_| has_more).map(|last| last.id.clone()));
    let topics = [
        ("New mailboxes", Topic::Mailboxes),
        ("New lists", Topic::Lists),
        ("Changes of rights", Topic::Permissions),
    ];
    let approvers = topics.map(|(label, topic)| (label, approvers(desk, topic)));
    let lacks_url = !approvals::has_url(desk) && approvers.iter().any(|(_, named)| named.is_some());
    let is_tenant = desk.scope != Scope::Cluster;
    render(List {
        page: page.titled("Approvals"),
        shows_all,
        requests,
        pager,
        approvers,
        is_tenant,
        lacks_url,
    })
}

#[derive(Template)]
#[template(path = "approvals/show.html")]
struct Show {
    page: Page,
    request: Approval,
    approvers: Option<String>,
    awaits_commit: bool,
    /// Only for Agents: it may hold identity facts.
    yaml: Option<String>,
    /// Why the resource of an approved request is not ready.
    obstacle: Option<String>,
    error: Option<String>,
    comment: String,
}

impl Show {
    async fn new(staff: &Staff, id: &str) -> Result<Self, DeskError> {
        let Staff { desk, page, .. } = staff;
        let request = Approval::get(desk, id).await?;
        Ok(Self {
            page: page.titled(request.title()),
            approvers: approvers(desk, request.topic()),
            awaits_commit: request.awaits_commit(desk),
            yaml: if page.is_agent() { request.yaml(desk).await? } else { None },
            obstacle: obstacle(desk, &request).await,
            request,
            error: None,
            comment: String::new(),
        })
    }

    fn needs_password(&self) -> bool {
        self.request.state == State::Applied
            && matches!(self.request.proposal.change, ProposedChange::NewMailbox { .. })
    }

    fn tone(event: &Event) -> &'static str {
        match event.action {
            Action::Approved | Action::Applied => "ok",
            Action::Rejected | Action::Failed => "bad",
            _ => "muted",
        }
    }
}

async fn obstacle(desk: &Desk, request: &Approval) -> Option<String> {
    if request.state != State::Approved {
        return None;
    }
    let resources = desk.platform.desk_resources().await.ok()?;
    let conditions = match resources.mailbox(request.address()) {
        Some(mailbox) => &mailbox.status.as_ref()?.conditions,
        None => &resources.list(request.address())?.status.as_ref()?.conditions,
    };
    // For a moment after its approval, a resource still says that it waits for it.
    let is_outdated = |message: &str| {
        awaited_desk::of(message).is_some_and(|awaited| awaited.eq_ignore_ascii_case(desk.address()))
    };
    let ready =
        find(conditions, kind::READY).filter(|ready| ready.status == "False" && !is_outdated(&ready.message));
    ready.map(|ready| ready.message.clone())
}

pub(super) async fn show(staff: Staff, Path(id): Path<String>) -> PageResult {
    render(Show::new(&staff, &id).await?)
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Withdrawal {
    comment: String,
}

/// Redirects after an action, or shows the request again with the reason why it was refused.
async fn conclude(
    staff: &Staff,
    id: &str,
    result: Result<Approval, DeskError>,
    done: &str,
    comment: String,
) -> PageResult {
    match result {
        Ok(request) => Ok(staff.page.redirect(format!("/approvals/{}", request.id), done)),
        Err(DeskError::Invalid(error)) => {
            refused(Show { error: Some(error), comment, ..Show::new(staff, id).await? })
        }
        Err(error) => Err(error.into()),
    }
}

pub(super) async fn resend(staff: Staff, Path(id): Path<String>) -> PageResult {
    let result = Approval::resend(&staff.desk, &staff.address, &id).await;
    conclude(
        &staff,
        &id,
        result,
        "The approvers will get a new link. The earlier links no longer work.",
        String::new(),
    )
    .await
}

pub(super) async fn withdraw(
    staff: Staff,
    Path(id): Path<String>,
    Form(form): Form<Withdrawal>,
) -> PageResult {
    let result = Approval::withdraw(&staff.desk, &staff.address, &id, &form.comment).await;
    conclude(&staff, &id, result, "The request was withdrawn.", form.comment).await
}
