//! `quorumail list`.

use std::collections::HashMap;

use clap::Subcommand;
use jiff::Timestamp;
use quorumail_proto::admin::{
    ActOnListRequest, ListState, MailingListEntry,
    act_on_list_request::Action,
    list_member::Role,
    mailing_list_entry::{Kind, Origin},
};
use serde::Serialize;

use crate::{
    Failure,
    connect::Target,
    output::{self, Format},
};

#[derive(Debug, Subcommand)]
pub(super) enum ListCommand {
    /// Show mailing lists with their member and pending counts.
    #[command(visible_alias = "list")]
    Status {
        /// Show only these lists.
        addresses: Vec<String>,
    },
    /// List the members, including those who subscribed or unsubscribed by mail and those whose mail bounces.
    Members {
        /// Address of the list.
        list: String,
    },
    /// List posts and subscription requests awaiting moderation.
    Held {
        /// Address of the list.
        list: String,
    },
    /// Show a held post as members would receive it.
    Show {
        /// Address of the list.
        list: String,
        /// ID, as shown by `held`.
        id: String,
    },
    /// Approve held posts and subscription requests.
    Approve {
        /// Address of the list.
        list: String,
        /// IDs or addresses, as shown by `held`.
        #[arg(required = true)]
        what: Vec<String>,
    },
    /// Discard held posts and subscription requests, without notifying anyone.
    #[command(visible_alias = "reject")]
    Refuse {
        /// Address of the list.
        list: String,
        /// IDs or addresses, as shown by `held`.
        #[arg(required = true)]
        what: Vec<String>,
    },
    /// Reinstate members who were suspended for bounces, or who unsubscribed but are still in the resource.
    Resume {
        /// Address of the list.
        list: String,
        /// Addresses of the members.
        #[arg(required = true)]
        members: Vec<String>,
    },
    /// Remove members as if they had unsubscribed by mail, without notifying anyone.
    Remove {
        /// Address of the list.
        list: String,
        /// Addresses of the members.
        #[arg(required = true)]
        members: Vec<String>,
    },
    /// Set whether members get each post, a daily digest or no mail, without notifying anyone.
    SetDelivery(crate::list_delivery::SetDeliveryArgs),
    /// Print a MailingList for a list that is exported from Mailman.
    FromMailman(crate::from_csv::mailman::FromMailmanArgs),
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct State {
    address: String,
    members: u32,
    held: usize,
    asking: usize,
    expanding: u32,
    bouncing: Vec<String>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Member {
    address: String,
    role: &'static str,
    joined: bool,
    left: bool,
    bounces: u32,
    suspended: bool,
    delivery: &'static str,
    /// `None` for a member whom only the resource declares.
    origin: Option<&'static str>,
    added_by: Option<String>,
    added_at: Option<Timestamp>,
    #[serde(skip)]
    origin_text: String,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Held {
    id: String,
    from: String,
    subject: String,
    arrived_at: Option<Timestamp>,
    size: u64,
    reason: String,
}

pub(super) async fn run(target: &Target, format: Format, command: &ListCommand) -> Result<(), Failure> {
    match command {
        ListCommand::Status { addresses } => {
            let states = target.connect().await?.lists(addresses.clone(), false).await?;
            let states: Vec<State> = states.into_iter().map(State::from).collect();
            output::print(format, &states, |states| states_table(states))
        }
        ListCommand::Members { list } => {
            let members = members(target, list).await?;
            output::print(format, &members, |members| members_table(members))
        }
        ListCommand::Held { list } => {
            let held = held(one(target, list).await?);
            output::print(format, &held, |held| held_table(held, Timestamp::now()))
        }
        ListCommand::Show { list, id } => {
            let found = target.connect().await?.held_post(list, id).await?;
            output::line(&String::from_utf8_lossy(&found.body))
        }
        ListCommand::Approve { list, what } => act(target, list, Action::Approve, what).await,
        ListCommand::Refuse { list, what } => act(target, list, Action::Refuse, what).await,
        ListCommand::Resume { list, members } => act(target, list, Action::Resume, members).await,
        ListCommand::Remove { list, members } => act(target, list, Action::Remove, members).await,
        ListCommand::SetDelivery(args) => crate::list_delivery::run(target, args).await,
        ListCommand::FromMailman(args) => crate::from_csv::mailman::run(target, format, args).await,
    }
}

async fn members(target: &Target, list: &str) -> Result<Vec<Member>, Failure> {
    let client = target.connect().await?;
    let state = client.lists(vec![list.to_owned()], true).await?.pop().ok_or_else(|| missing(list))?;
    let chosen = client.member_deliveries(list).await?;
    let digest = chosen.digest.into_iter().map(|member| (member, "digest"));
    let chosen: HashMap<String, &'static str> =
        digest.chain(chosen.nothing.into_iter().map(|member| (member, "nothing"))).collect();
    let mut members: Vec<Member> = state.all.into_iter().map(Member::from).collect();
    let entries = client.list_entries(list).await?.into_iter().filter(|entry| entry.kind() == Kind::Member);
    let mut entries: HashMap<String, MailingListEntry> =
        entries.map(|entry| (entry.address.clone(), entry)).collect();
    for member in &mut members {
        if member.joined {
            member.set_origin(entries.remove(&member.address.to_lowercase()).unwrap_or_default());
        }
        member.delivery = chosen.get(&member.address.to_lowercase()).copied().unwrap_or(member.delivery);
    }
    Ok(members)
}

fn missing(list: &str) -> Failure {
    Failure::Failed(format!("mailing list {list} does not exist"))
}

async fn one(target: &Target, list: &str) -> Result<ListState, Failure> {
    let found = target.connect().await?.lists(vec![list.to_owned()], false).await?;
    found.into_iter().next().ok_or_else(|| missing(list))
}

async fn act(target: &Target, list: &str, action: Action, subjects: &[String]) -> Result<(), Failure> {
    let request =
        ActOnListRequest { list: list.to_owned(), action: action.into(), subjects: subjects.to_vec() };
    let changed = target.connect().await?.act_on_list(request).await? as usize;
    output::line(&format!("{changed} changed"))?;
    // What was mistyped must not look like success.
    if changed < subjects.len() {
        let missing = subjects.len() - changed;
        return Err(Failure::Failed(format!("{missing} of {} not found", subjects.len())));
    }
    Ok(())
}

impl From<ListState> for State {
    fn from(state: ListState) -> Self {
        Self {
            address: state.address,
            members: state.members,
            held: state.held.len(),
            asking: state.asking.len(),
            expanding: state.expanding,
            bouncing: state.bouncing,
        }
    }
}

impl From<quorumail_proto::admin::ListMemberState> for Member {
    fn from(member: quorumail_proto::admin::ListMemberState) -> Self {
        let role = match member.role() {
            Role::Owner => "owner",
            Role::Moderator => "moderator",
            Role::Member | Role::Unspecified => "member",
        };
        Self {
            address: member.address,
            role,
            joined: member.joined,
            left: member.left,
            bounces: member.bounces,
            suspended: member.suspended,
            delivery: "posts",
            origin: None,
            added_by: None,
            added_at: None,
            origin_text: String::new(),
        }
    }
}

impl Member {
    fn set_origin(&mut self, entry: MailingListEntry) {
        self.origin = Some(match entry.origin() {
            Origin::Mail => "mail",
            Origin::AccountPage => "accountPage",
            Origin::Owner => "owner",
            Origin::Moderator => "moderator",
            Origin::Administrator => "administrator",
            _ => "unknown",
        });
        (self.origin_text, self.added_at) = (entry.origin_text(), output::instant(entry.at));
        self.added_by = Some(entry.by).filter(|by| !by.is_empty());
    }
}

fn held(state: ListState) -> Vec<Held> {
    let posts = state.held.into_iter().map(|post| Held {
        id: post.id,
        from: post.author,
        subject: post.subject,
        arrived_at: output::instant(post.arrived_at),
        size: post.size,
        reason: post.reason,
    });
    let asking = state.asking.into_iter().map(|address| Held {
        id: address.clone(),
        from: address,
        subject: String::new(),
        arrived_at: None,
        size: 0,
        reason: "subscription request".to_owned(),
    });
    posts.chain(asking).collect()
}

fn states_table(states: &[State]) -> String {
    if states.is_empty() {
        return "no mailing lists\n".to_owned();
    }
    let rows = states.iter().map(|state| {
        [
            state.address.clone(),
            state.members.to_string(),
            state.held.to_string(),
            state.asking.to_string(),
            state.expanding.to_string(),
            state.bouncing.len().to_string(),
        ]
    });
    output::table(["LIST", "MEMBERS", "HELD", "REQUESTS", "EXPANDING", "BOUNCING"], rows)
}

fn members_table(members: &[Member]) -> String {
    let rows = members.iter().map(|member| {
        let state = match (member.left, member.suspended, member.joined) {
            (true, _, _) => "left",
            (_, true, _) => "suspended",
            (_, _, true) => "joined",
            _ => "",
        };
        [
            member.address.clone(),
            member.role.to_owned(),
            state.to_owned(),
            member.bounces.to_string(),
            member.delivery.to_owned(),
            member.added_at.map(|at| format!("{at:.0}")).unwrap_or_default(),
            member.origin_text.clone(),
        ]
    });
    output::table(["MEMBER", "ROLE", "STATE", "BOUNCES", "DELIVERY", "ADDED", "ORIGIN"], rows)
}

fn held_table(held: &[Held], now: Timestamp) -> String {
    if held.is_empty() {
        return "nothing is awaiting moderation\n".to_owned();
    }
    let rows = held.iter().map(|held| {
        let age = held.arrived_at.map(|at| output::span(now.duration_since(at).as_secs()));
        [
            held.id.clone(),
            age.unwrap_or_else(|| "-".to_owned()),
            output::bytes(held.size),
            held.from.clone(),
            held.subject.clone(),
            held.reason.clone(),
        ]
    });
    output::table(["ID", "AGE", "SIZE", "FROM", "SUBJECT", "REASON"], rows)
}
