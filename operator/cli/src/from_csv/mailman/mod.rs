//! `quorumail list from-mailman`: the manifest of a list that is exported from Mailman, and its members' choices.

mod roster;
mod settings;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use clap::Args;
use quorumail_crds::mailinglist::ListRole;
use quorumail_message::list::MAX_LIST_LOCAL;
use serde_json::{Map, Value, json};

use super::{SHOWN_ERRORS, columns, name_of, read, sheet, yaml};
use crate::{
    Failure,
    connect::Target,
    list_delivery::{self, Delivery},
    output::{self, Format},
};

/// The limits of a MailingList.
const MAX_MEMBERS: usize = 10_000;
const MAX_SENDERS: usize = 1_000;

#[derive(Debug, Args)]
pub(crate) struct FromMailmanArgs {
    /// Address of the list.
    list: String,
    /// The configuration, rosters, bans, header filters and addresses as JSON from the REST API, or members with one
    /// address on each line, in any order; `-` reads standard input.
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// The output of `mailman members --role owner`.
    #[arg(long, value_name = "FILE")]
    owners: Option<PathBuf>,
    /// The output of `mailman members --role moderator`.
    #[arg(long, value_name = "FILE")]
    moderators: Option<PathBuf>,
    /// The output of `mailman members --digest any`.
    #[arg(long, value_name = "FILE")]
    digest: Option<PathBuf>,
    /// The output of `mailman members --nomail any`.
    #[arg(long, value_name = "FILE")]
    nomail: Option<PathBuf>,
    /// The text of the list's footer template.
    #[arg(long, value_name = "FILE")]
    footer: Option<PathBuf>,
    /// Instead of printing the manifest, set who gets a digest or no mail. The list must exist.
    #[arg(long)]
    set_delivery: bool,
}

/// What a file without roles lists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Listing {
    Role(ListRole),
    Choice(Delivery),
}

/// What Mailman does with a sender.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Rule {
    Accept,
    Ban,
    /// It rejects or discards the posts of non-members only.
    Filter,
}

/// Everything that the files say about one list.
#[derive(Debug, Default)]
struct Export {
    /// The highest role of each address.
    roles: BTreeMap<String, ListRole>,
    /// Who gets posts in Mailman. An owner or a moderator need not.
    subscribers: BTreeSet<String>,
    digest: BTreeSet<String>,
    nomail: BTreeSet<String>,
    /// Mailman's `moderation_action` of single members and other senders.
    actions: BTreeMap<String, String>,
    /// That of the entries in the roster of non-members, which Mailman keeps after they have joined.
    nonmembers: BTreeMap<String, String>,
    /// The member that each of Mailman's users is, by the user's link.
    users: BTreeMap<String, String>,
    /// The site's addresses, each with its user and whether it is verified. `None` if they were not given.
    linked: Option<BTreeMap<String, (String, bool)>>,
    has_header_filters: bool,
    allowed: BTreeSet<String>,
    banned: BTreeSet<String>,
    /// The senders with [`Rule::Filter`].
    filtered: BTreeSet<String>,
    config: Option<Map<String, Value>>,
    footer: Option<String>,
    /// Mailman's ids of the lists that the files are about.
    list_ids: BTreeSet<String>,
    notes: Vec<String>,
    /// The notes that also concern `--set-delivery`.
    delivery_notes: Vec<String>,
    errors: Vec<String>,
}

impl Export {
    /// The members who do not get each post.
    fn choices(&self) -> Vec<(String, Delivery)> {
        let choice = |member: &String| {
            if self.nomail.contains(member) || !self.subscribers.contains(member) {
                return Some((member.clone(), Delivery::Nothing));
            }
            self.digest.contains(member).then(|| (member.clone(), Delivery::Digest))
        };
        self.roles.keys().filter_map(choice).collect()
    }

    fn spec(&mut self, address: &str) -> Value {
        let member = |(address, role): (&String, &ListRole)| match role {
            ListRole::Member => json!({"address": address}),
            _ => json!({"address": address, "role": role}),
        };
        let members: Vec<Value> = self.roles.iter().map(member).collect();
        let mut spec = json!({"address": address, "members": members, "rewriteFrom": "WhereDmarcRequires"});
        self.add_settings(address, &mut spec);
        if self.roles.values().all(|role| *role == ListRole::Member) {
            self.notes
                .push("no owner or moderator was given, so posts that need one are rejected".to_owned());
        }
        if self.list_ids.len() > 1 {
            self.errors.push(format!("the files are about several lists: {}", joined(&self.list_ids)));
        }
        for (what, count, limit) in [
            ("members", self.roles.len(), MAX_MEMBERS),
            ("allowed senders", self.allowed.len(), MAX_SENDERS),
            ("banned senders", self.banned.len(), MAX_SENDERS),
        ] {
            if count > limit {
                self.errors.push(format!("there are {count} {what}, and a list can have {limit}"));
            }
        }
        spec
    }
}

fn joined<'a>(texts: impl IntoIterator<Item = &'a String>) -> String {
    texts.into_iter().map(String::as_str).collect::<Vec<_>>().join(", ")
}

fn text_of(file: &Path) -> Result<String, Failure> {
    let text = read(file).map_err(|error| error.to_string()).and_then(|bytes| sheet::decode(&bytes));
    text.map(|(text, _)| text).map_err(|reason| Failure::Failed(format!("{}: {reason}", file.display())))
}

impl FromMailmanArgs {
    fn export(&self) -> Result<Export, Failure> {
        let mut export = Export::default();
        let options = [
            (&self.owners, Listing::Role(ListRole::Owner)),
            (&self.moderators, Listing::Role(ListRole::Moderator)),
            (&self.digest, Listing::Choice(Delivery::Digest)),
            (&self.nomail, Listing::Choice(Delivery::Nothing)),
        ];
        let options = options.into_iter().filter_map(|(file, listing)| Some((file.as_ref()?, listing)));
        let files = self.files.iter().map(|file| (file, Listing::Role(ListRole::Member)));
        for (file, listing) in files.chain(options) {
            export.read(&file.display().to_string(), &text_of(file)?, listing);
        }
        export.footer = self.footer.as_deref().map(text_of).transpose()?;
        // Without them, every owner would be set to no mail.
        if export.subscribers.is_empty() {
            export.errors.push("the files list no members".to_owned());
        }
        Ok(export)
    }
}

pub(crate) async fn run(target: &Target, format: Format, args: &FromMailmanArgs) -> Result<(), Failure> {
    let address = columns::address(&args.list).map_err(Failure::Failed)?;
    if address.find('@').is_some_and(|length| length > MAX_LIST_LOCAL) {
        let text = format!("the local part of a list's address may have at most {MAX_LIST_LOCAL} characters");
        return Err(Failure::Failed(text));
    }
    let mut export = args.export()?;
    let (mut spec, choices) = (export.spec(&address), export.choices());
    if !export.errors.is_empty() {
        export.errors.iter().take(SHOWN_ERRORS).for_each(|error| eprintln!("{error}"));
        return Err(Failure::Failed(format!(
            "nothing was written; errors to correct: {}",
            export.errors.len()
        )));
    }
    export.delivery_notes.iter().for_each(|note| eprintln!("note: {note}"));
    if args.set_delivery {
        return list_delivery::set(target, &address, choices).await;
    }
    export.notes.iter().for_each(|note| eprintln!("note: {note}"));
    if args.nomail.is_none() {
        eprintln!("note: without --nomail, members whose delivery is disabled will get posts again");
    }
    if !choices.is_empty() {
        eprintln!(
            "note: members who get a digest or no mail: {}; once the list exists, repeat this with --set-delivery",
            choices.len()
        );
    }
    let mut metadata = json!({"name": name_of(&address)});
    if let Some(namespace) = &target.namespace {
        metadata["namespace"] = json!(namespace);
    }
    if let Some(cluster) = &target.cluster {
        spec["clusterRef"] = json!({"name": cluster});
    }
    let version = format!("{}/{}", quorumail_crds::GROUP, quorumail_crds::VERSION);
    let manifest = json!({"apiVersion": version, "kind": "MailingList", "metadata": metadata, "spec": spec});
    if matches!(format, Format::Json) {
        return output::print(format, &manifest, |_| String::new());
    }
    output::line(&format!("---{}", yaml(&manifest, "")))
}
