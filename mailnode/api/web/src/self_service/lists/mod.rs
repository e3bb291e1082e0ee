//! The user's mailing lists and groups, and the pages on which moderators and owners run them
//! (docs/how-to/run-a-list.md).

mod adding;
mod export;
mod held;
mod members;
mod outside;
mod pasted;
mod senders;
mod table;

use std::{collections::HashMap, time::Duration};

use askama::Template;
use axum::{extract::Path, http::StatusCode, response::Response};
use quorumail_access::groups;
use quorumail_lists::{Lists, owners::Membership};
use quorumail_message::{Address, list::uri};
use quorumail_store::{ListRecord, ListRole, MemberDelivery, Subscription};

pub(super) use self::held::held_post;
use self::{
    held::Waiting,
    members::{Members, View},
    senders::Sender,
};
use super::forms::{Choice, Fields, choices};
use crate::portal::{
    Layout, PageError, PageResult, Submitted, Visit, done, format, render, render_with_status,
};

pub(super) const PATH: &str = "/account/lists";
/// For the counts of held posts, which a page can do without.
const COUNT_TIMEOUT: Duration = Duration::from_secs(2);
/// The fields that name the action of a form. The value is the post, the address or the choice concerned.
const ACTIONS: [&str; 16] = [
    "join", "leave", "delivery", "decide", "approve", "reject", "discard", "admit", "refuse", "add",
    "import", "remove", "resume", "export", "rule", "clear",
];
/// With the value in the form, and the label.
const DELIVERIES: [(MemberDelivery, &str, &str); 3] = [
    (MemberDelivery::Posts, "posts", "Each post"),
    (MemberDelivery::Digest, "digest", "A daily digest"),
    (MemberDelivery::Nothing, "nothing", "No mail"),
];

#[derive(Template)]
#[template(path = "self_service/lists.html")]
struct Overview {
    layout: Layout,
    own: Vec<Row>,
    open: Vec<Row>,
}

struct Row {
    address: String,
    path: String,
    badges: Vec<&'static str>,
    /// Posts that wait for the user.
    held: usize,
}

#[derive(Template)]
#[template(path = "self_service/list.html")]
struct Page {
    layout: Layout,
    own: Membership,
    path: String,
    /// Where forms go: the path with the search and the page of members.
    here: String,
    join_label: &'static str,
    /// Empty if the user has no choice.
    deliveries: Vec<Choice>,
    /// For moderators and owners.
    waiting: Option<Waiting>,
    /// For owners.
    members: Option<Members>,
    /// For owners.
    senders: Vec<Sender>,
    /// Of a form that was refused: the new members, the sender and the reason for a rejection.
    typed: String,
    sender: String,
    reason: String,
}

/// What an action leads to.
enum Outcome {
    /// A change, with its confirmation.
    Done(String),
    /// A preview or a download.
    Shown(Response),
}

/// Records an action of the user in the audit trail. Call it first, and do not act if it fails.
async fn audit(
    visit: &Visit,
    list: &ListRecord,
    action: &str,
    subjects: Vec<String>,
) -> Result<(), PageError> {
    let (user, client) = (&visit.user.account.address, &visit.user.client);
    lists(visit).audit(list, &user.key(), action, &subjects).await?;
    let subject = subjects.join(", ");
    tracing::info!(list = %list.address, %user, %client, action, subject, "a user changed a list");
    Ok(())
}

/// The held posts of each list that the user moderates; empty unless they can be read soon.
pub(super) async fn held_counts(visit: &Visit) -> HashMap<String, usize> {
    let counts = tokio::time::timeout(COUNT_TIMEOUT, lists(visit).held_counts(&visit.user.account)).await;
    counts.ok().and_then(Result::ok).unwrap_or_default()
}

fn lists(visit: &Visit) -> &Lists {
    &visit.portal.pipeline.lists
}

fn path_of(list: &ListRecord) -> String {
    format!("{PATH}/{}", uri(&list.address))
}

fn role_label(role: ListRole) -> Option<&'static str> {
    match role {
        ListRole::Owner => Some("Owner"),
        ListRole::Moderator => Some("Moderator"),
        ListRole::Member => None,
    }
}

/// What the user is to a list now. A list that is none of their business looks like one that does not exist.
async fn open(visit: &Visit, list: &str) -> Result<Membership, PageError> {
    visit.portal.groups.directory_is_current().await?;
    let directory = visit.portal.groups.directory();
    let missing = || PageError::not_found("This list does not exist, or you are not a member.");
    let record = list.parse::<Address>().ok().and_then(|address| directory.list_named(&address));
    let (record, account) = record.zip(directory.mailbox(visit.user.account.id)).ok_or_else(missing)?;
    lists(visit).membership(record, &account).await?.ok_or_else(missing)
}

fn require(is_allowed: bool) -> Result<(), PageError> {
    if is_allowed { Ok(()) } else { Err(forbidden()) }
}

fn forbidden() -> PageError {
    PageError::new(StatusCode::FORBIDDEN, "You may not do this on this list.")
}

pub(super) async fn overview(visit: Visit) -> PageResult {
    visit.portal.groups.directory_is_current().await?;
    let mut page =
        Overview { layout: visit.layout("Lists and groups", PATH), own: Vec::new(), open: Vec::new() };
    let counts = held_counts(&visit).await;
    for own in lists(&visit).memberships(&visit.user.account).await? {
        let badges = [
            own.is_group.then_some("Group"),
            role_label(own.role),
            own.is_asking.then_some("Awaits approval"),
            own.member.as_ref().is_some_and(|member| member.is_suspended).then_some("Suspended"),
        ];
        let rows = if own.may_join && own.role == ListRole::Member { &mut page.open } else { &mut page.own };
        let (address, path) = (own.list.address.to_string(), path_of(&own.list));
        let held = counts.get(&own.list.address.key()).copied().unwrap_or(0);
        rows.push(Row { address, path, held, badges: badges.into_iter().flatten().collect() });
    }
    Ok(render(&page))
}

async fn page(visit: &Visit, own: Membership, view: &View) -> Result<Page, PageError> {
    let (mut deliveries, mut waiting, mut members, mut senders) = (Vec::new(), None, None, Vec::new());
    if let Some(member) = own.member.as_ref().filter(|_| !own.is_group) {
        let chosen =
            lists(visit).deliveries(&own.list).await?.remove(&member.address.key()).unwrap_or_default();
        let value =
            DELIVERIES.iter().find(|(delivery, ..)| *delivery == chosen).map_or("", |(_, value, _)| *value);
        deliveries = choices(DELIVERIES.map(|(_, value, label)| (value, label)), value);
    }
    if own.role >= ListRole::Moderator {
        let roster = lists(visit).roster(&own.list).await?;
        waiting = Some(Waiting::read(visit, &own.list, roster.asking).await?);
        if own.role == ListRole::Owner {
            let entries = lists(visit).entries(&own.list).await?;
            let rows = members::rows(visit, &own.list, roster.members, &entries);
            members =
                Some(Members::new(&own.list, rows, view, lists(visit).pending_members(&own.list).await?));
            senders = senders::all(visit, &own.list, &entries);
        }
    }
    Ok(Page {
        layout: visit.layout(&own.list.address.to_string(), PATH),
        path: path_of(&own.list),
        here: view.url(&own.list, view.page),
        join_label: if own.list.subscription == Subscription::Approve { "Ask to join" } else { "Join" },
        own,
        deliveries,
        waiting,
        members,
        senders,
        typed: String::new(),
        sender: String::new(),
        reason: String::new(),
    })
}

pub(super) async fn show(visit: Visit, Path(list): Path<String>, query: Fields) -> PageResult {
    let own = open(&visit, &list).await?;
    Ok(render(&page(&visit, own, &View::of(&query)).await?))
}

pub(super) async fn change(
    Path(list): Path<String>,
    query: Fields,
    Submitted(visit, form): Submitted<Fields>,
) -> PageResult {
    let (own, view) = (open(&visit, &list).await?, View::of(&query));
    let action = ACTIONS.into_iter().find(|action| form.has(action)).unwrap_or_default();
    match act(&visit, &own, action, &form).await {
        Ok(Outcome::Shown(response)) => Ok(response),
        Ok(Outcome::Done(notice)) => {
            // The list may be hidden from somebody who is no longer a member.
            let next = if action == "leave" { PATH.to_owned() } else { view.url(&own.list, view.page) };
            Ok(done(&next, &notice))
        }
        Err(error) if error.status == StatusCode::SERVICE_UNAVAILABLE => Err(error),
        Err(error) => {
            let mut refused = page(&visit, own, &view).await?;
            refused.layout = refused.layout.with_error(error.text);
            [refused.typed, refused.sender, refused.reason] =
                ["add", "sender", "reason"].map(|name| form.get(name).to_owned());
            Ok(render_with_status(error.status, &refused))
        }
    }
}

/// Checks the user's right to an action, and carries it out.
async fn act(visit: &Visit, own: &Membership, action: &str, form: &Fields) -> Result<Outcome, PageError> {
    let (list, subject) = (&*own.list, form.get(action));
    let notice = match action {
        "" => return Err(PageError::invalid("Nothing was selected.")),
        "join" | "leave" | "delivery" => change_own(visit, own, action, subject).await,
        _ if own.role < ListRole::Moderator => Err(forbidden()),
        "decide" => {
            // `all` has the posts that the page showed, so that none is decided unseen.
            let ids: Vec<&str> = form.all("post").chain(form.get("all").split_whitespace()).collect();
            held::decide(visit, list, subject, &ids, form.get("reason")).await
        }
        "approve" | "reject" | "discard" => {
            held::decide(visit, list, action, &[subject], form.get("reason")).await
        }
        "admit" | "refuse" => held::answer(visit, list, action == "admit", subject).await,
        _ if own.role != ListRole::Owner => Err(forbidden()),
        "add" => return adding::add(visit, list, form).await,
        "export" => return export::members(visit, list).await.map(Outcome::Shown),
        "import" => adding::confirm(visit, list, form).await,
        "rule" => senders::set(visit, list, subject, form.get("sender")).await,
        "clear" => senders::clear(visit, list, subject).await,
        _ => members::change(visit, list, action, subject).await,
    };
    notice.map(Outcome::Done)
}

/// Changes the user's own membership, and returns the confirmation.
async fn change_own(
    visit: &Visit,
    own: &Membership,
    action: &str,
    subject: &str,
) -> Result<String, PageError> {
    let (list, user, client) = (&*own.list, &visit.user.account.address, &visit.user.client);
    let subscribed = own.member.as_ref().filter(|_| !own.is_group);
    require(if action == "join" { own.may_join } else { subscribed.is_some() })?;
    let notice = match action {
        "join" if lists(visit).join(list, user).await? => "You are a member now.".to_owned(),
        "join" => "Your request waits for a moderator.".to_owned(),
        "leave" => {
            lists(visit).take_out(list, user, groups::random_queue_id()).await?;
            format!("You have left {}.", list.address)
        }
        _ => {
            let chosen = DELIVERIES.into_iter().find(|(_, value, _)| *value == subject);
            let ((delivery, ..), member) =
                chosen.zip(subscribed).ok_or_else(|| PageError::invalid("Nothing was selected."))?;
            lists(visit).set_delivery(list, &member.address, delivery).await?;
            "Saved.".to_owned()
        }
    };
    let subject = format::one_line(subject, members::MAX_CHARS);
    tracing::info!(list = %list.address, %user, %client, action, subject, "a user changed a list");
    Ok(notice)
}
