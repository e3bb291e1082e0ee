//! `quorumail mailbox deleted`, `undelete` and `purged`: what was deleted and is still kept on the mailnodes.
//! Mailboxes whose resource was deleted are brought back by [`undelete`](mod@crate::undelete).

use std::{
    collections::{HashMap, VecDeque},
    str::FromStr,
};

use clap::Args;
use jiff::Timestamp;
use quorumail_client::{
    admin::{AdminClient, AdminError},
    probe_mailbox::is_made_by_probe,
};
use quorumail_crds::Span;
use quorumail_desk::deleted_mail::{self, DeletedUsage};
use quorumail_proto::admin::{self, ListDeletedRequest, UndeleteRequest};
use serde::Serialize;
use serde_json::json;
use tonic::Code;

use crate::{
    Failure,
    connect::Target,
    output::{self, Format},
    progress::Bar,
    undelete,
};

#[derive(Debug, Args)]
pub(super) struct DeletedArgs {
    /// Address of the mailbox; omit it to list deleted mailboxes and mailing lists.
    address: Option<String>,
    #[command(flatten)]
    which: Which,
    /// Maximum number of messages, most recently deleted first.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    limit: u32,
}

#[derive(Debug, Args)]
pub(super) struct UndeleteArgs {
    /// Address of the mailbox.
    address: String,
    #[command(flatten)]
    which: Which,
    /// Restore all retained messages.
    #[arg(long, conflicts_with_all = ["ids", "folder", "since", "until"])]
    all: bool,
    /// For a deleted mailbox: print its resource instead of applying it, e.g. for GitOps.
    #[arg(long, conflicts_with_all = ["ids", "folder", "since", "until", "below"])]
    print: bool,
    /// Restore under this folder, into subfolders named after the original folders.
    #[arg(long, value_name = "FOLDER")]
    below: Option<String>,
}

/// Which messages are meant: those that all of it is true of.
#[derive(Debug, Args)]
struct Which {
    /// Select the message with this ID; may be repeated.
    #[arg(long = "id", value_name = "NUMBER")]
    ids: Vec<u64>,
    /// Select messages deleted from this folder or its subfolders.
    #[arg(long)]
    folder: Option<String>,
    /// Select messages deleted at or after this time: 2026-11-25T17:48:00Z, or 2h for two hours ago.
    #[arg(long, value_name = "TIME")]
    since: Option<When>,
    /// Select messages deleted before this time.
    #[arg(long, value_name = "TIME")]
    until: Option<When>,
}

/// An instant, or so long ago.
#[derive(Debug, Clone)]
pub(super) enum When {
    At(Timestamp),
    Ago(Span),
}

impl FromStr for When {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if let Ok(at) = text.parse() {
            return Ok(Self::At(at));
        }
        text.parse().map(Self::Ago).map_err(|_| {
            "expected a timestamp such as 2026-11-25T17:48:00Z, or an age such as 90s, 2h or 3d".to_owned()
        })
    }
}

impl When {
    pub(super) fn millis(&self, now: Timestamp) -> i64 {
        match self {
            Self::At(at) => at.as_millisecond(),
            Self::Ago(span) => {
                let millis = i64::try_from(span.duration().as_millis()).unwrap_or(i64::MAX);
                now.as_millisecond().saturating_sub(millis)
            }
        }
    }
}

impl Which {
    fn is_anything(&self) -> bool {
        self.ids.is_empty() && self.folder.is_none() && self.since.is_none() && self.until.is_none()
    }

    fn means(&self, message: &admin::DeletedMessage, now: Timestamp) -> bool {
        let below = |folder: &String| {
            let rest = message.folder.strip_prefix(folder.as_str());
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        (self.ids.is_empty() || self.ids.contains(&message.number))
            && self.folder.as_ref().is_none_or(below)
            && self.since.as_ref().is_none_or(|since| message.deleted_at >= since.millis(now))
            && self.until.as_ref().is_none_or(|until| message.deleted_at < until.millis(now))
    }
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Deleted {
    id: u64,
    deleted_at: Option<Timestamp>,
    folder: String,
    uid: u32,
    date: Option<Timestamp>,
    size: u32,
    flags: Vec<String>,
    from: String,
    subject: String,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct DeletedMailbox {
    /// Of its resource.
    kind: &'static str,
    address: String,
    partition: u32,
    purge_at: Option<Timestamp>,
}

#[derive(Debug, Serialize)]
struct Undeleted {
    address: String,
    /// Messages that came back.
    undeleted: u64,
}

/// Shows what is kept.
pub(super) async fn list(target: &Target, format: Format, args: &DeletedArgs) -> Result<(), Failure> {
    let client = target.connect().await?;
    let now = Timestamp::now();
    let Some(address) = &args.address else {
        if !args.which.is_anything() {
            return Err(Failure::Usage(
                "specify the address of the mailbox whose deleted messages to list".to_owned(),
            ));
        }
        let mailboxes = unpurged(&client).await?;
        let removed = client.removals("", 10_000).await?.unwrap_or_default().names.into_iter();
        let held: Vec<String> = removed.filter(|one| one.is_unconfirmed).map(|one| one.name).collect();
        return output::print(format, &mailboxes, |mailboxes| mailboxes_table(mailboxes, &held, now));
    };
    let mut found = VecDeque::new();
    let kept = each(&client, address, true, |message| {
        if args.which.means(&message, now) {
            found.push_back(message);
            if found.len() > args.limit as usize {
                found.pop_front();
            }
        }
    })
    .await?;
    let found: Vec<Deleted> = found.into_iter().rev().map(Deleted::from).collect();
    output::print(format, &found, |found| table(found, kept, now))
}

/// The deleted mailboxes and mailing lists that the mailnodes still have.
async fn unpurged(client: &AdminClient) -> Result<Vec<DeletedMailbox>, Failure> {
    let mut mailboxes = client.list_deleted_mailboxes().await?;
    mailboxes.retain(|mailbox| !is_made_by_probe(&mailbox.address, &mailbox.revision));
    // A keep period delays the purge.
    let periods = client.keep_periods().await?.into_iter();
    let delayed: HashMap<_, _> =
        periods.filter_map(|kept| Some(((kept.address, kept.grace_until?), kept.purge_at?))).collect();
    for mailbox in &mut mailboxes {
        let key = (mailbox.address.to_lowercase(), mailbox.purge_at);
        mailbox.purge_at = delayed.get(&key).copied().unwrap_or(mailbox.purge_at);
    }
    let mailboxes = mailboxes.into_iter().map(|mailbox| DeletedMailbox {
        kind: if mailbox.list { "MailingList" } else { "Mailbox" },
        address: mailbox.address,
        partition: mailbox.partition,
        purge_at: output::instant(mailbox.purge_at),
    });
    Ok(mailboxes.collect())
}

/// Succeeds only if the mailnodes have no mailbox with this address. The directory forgets one last in its purge.
pub(super) async fn purged(target: &Target, format: Format, address: &str) -> Result<(), Failure> {
    let client = target.connect().await?;
    // In this order, so that a mailbox that is deleted in between is still found.
    let exists = match client.list_deleted(existence_request(address)).await {
        Ok(_) => true,
        Err(AdminError::Refused { code: Code::NotFound, .. }) => false,
        Err(error) => return Err(error.into()),
    };
    let mut deleted = unpurged(&client).await?;
    deleted.retain(|mailbox| mailbox.address.eq_ignore_ascii_case(address));
    let removals = client.removals(address, u32::MAX).await?.unwrap_or_default();
    let held = removals.names.iter().find(|one| one.is_unconfirmed && !deleted.is_empty());
    let mass = held.and_then(|held| removals.namespaces.iter().find(|one| one.namespace == held.namespace));
    let obstacle = mass
        .and_then(quorumail_core::accounts::removals::describe)
        .or_else(|| purge_obstacle(exists, &deleted, Timestamp::now()));
    let result =
        json!({"address": address, "purged": obstacle.is_none(), "exists": exists, "deleted": deleted});
    output::print(format, &result, |_| match obstacle {
        Some(_) => format!("{address} is not purged"),
        None => format!("{address} is purged: the mailnodes have no mailbox with this address"),
    })?;
    obstacle.map_or(Ok(()), |text| Err(Failure::Failed(text)))
}

/// Why the mailnodes still have a mailbox with an address. `deleted` has its former holders.
fn purge_obstacle(exists: bool, deleted: &[DeletedMailbox], now: Timestamp) -> Option<String> {
    let times: Option<Vec<Timestamp>> = deleted.iter().map(|mailbox| mailbox.purge_at).collect();
    let Some(times) = times else { return Some("it is under a legal hold".to_owned()) };
    match times.into_iter().max() {
        Some(at) if at > now => Some(format!("its grace period or keep period lasts until {at:.0}")),
        Some(_) => {
            Some("its purge is due, begins within two minutes, and ends once its forwards and replies have left the queue".to_owned())
        }
        None => {
            exists.then(|| "a mailbox has this address; none that had it earlier awaits its purge".to_owned())
        }
    }
}

/// Fails with `NotFound` unless a live mailbox has the address.
fn existence_request(address: &str) -> ListDeletedRequest {
    ListDeletedRequest { address: address.to_owned(), limit: 1, without_headers: true, after: 0 }
}

/// Brings back what is meant.
pub(super) async fn undelete(target: &Target, format: Format, args: &UndeleteArgs) -> Result<(), Failure> {
    let client = target.connect().await?;
    if args.which.is_anything()
        && args.below.is_none()
        && let Some(deleted) = deleted_whole(&client, &args.address).await?
    {
        let extension = client.deleted_extension(&deleted).await?;
        return undelete::bring_back(target, format, &deleted, &extension, args.print).await;
    }
    if args.print {
        let text = format!("mailbox {} exists: --print applies only to a deleted mailbox", args.address);
        return Err(Failure::Usage(text));
    }
    if args.which.is_anything() && !args.all {
        let text = "specify which messages: --id, --folder, --since, --until, or --all";
        return Err(Failure::Usage(text.to_owned()));
    }
    let now = Timestamp::now();
    let mut wanted = Vec::new();
    each(&client, &args.address, false, |message| {
        if args.which.means(&message, now) {
            wanted.push((message.number, u64::from(message.size)));
        }
    })
    .await?;
    if let Some(missing) = args.which.ids.iter().find(|id| !wanted.iter().any(|(number, _)| number == *id)) {
        let text = format!("message {missing} is not among the recoverable messages; see `mailbox deleted`");
        return Err(Failure::Failed(text));
    }
    let (bar, total) = (Bar::new(), wanted.iter().map(|(_, bytes)| bytes).sum());
    let (mut done, mut undeleted) = (0, 0);
    for batch in wanted.chunks(deleted_mail::BATCH) {
        bar.set(done, total, args.address.clone());
        let numbers = batch.iter().map(|(number, _)| *number).collect();
        let (address, below) = (args.address.clone(), args.below.clone().unwrap_or_default());
        let request = UndeleteRequest { address, numbers, below };
        undeleted += client.undelete(request).await.inspect_err(|_| {
            bar.clear();
            if undeleted > 0 {
                eprintln!("{undeleted} messages were restored before the failure");
            }
        })?;
        done += batch.iter().map(|(_, bytes)| bytes).sum::<u64>();
    }
    bar.clear();
    let told = Undeleted { address: args.address.clone(), undeleted };
    output::print(format, &told, |told| format!("{} messages restored to {}\n", told.undeleted, told.address))
}

/// Calls with each deleted message that is kept, in the order of their deletion.
async fn each(
    client: &AdminClient,
    address: &str,
    headers: bool,
    visit: impl FnMut(admin::DeletedMessage),
) -> Result<DeletedUsage, Failure> {
    match deleted_mail::for_each(client, address, headers, visit).await {
        Err(AdminError::Refused { code: Code::NotFound, message, .. }) => {
            Err(not_there(client, address, message).await)
        }
        usage => Ok(usage?),
    }
}

/// The mailbox that had this address, where nobody has it now.
async fn deleted_whole(
    client: &AdminClient,
    address: &str,
) -> Result<Option<admin::DeletedMailbox>, Failure> {
    match client.list_deleted(existence_request(address)).await {
        Ok(_) => Ok(None),
        Err(AdminError::Refused { code: Code::NotFound, message, .. }) => {
            let deleted = client.deleted_mailbox(address).await?;
            deleted.map(Some).ok_or(Failure::Failed(message))
        }
        Err(error) => Err(error.into()),
    }
}

/// Why there is no mailbox: its resource may have been deleted, and the way back is that.
async fn not_there(client: &AdminClient, address: &str, message: String) -> Failure {
    let Ok(Some(mailbox)) = client.deleted_mailbox(address).await else { return Failure::Failed(message) };
    let until = output::instant(mailbox.purge_at).map(|at| format!(" until {at}")).unwrap_or_default();
    Failure::Failed(format!(
        "mailbox {0} was deleted, and its mail is retained{until}: `quorumail mailbox undelete {0}` \
         restores all of it",
        mailbox.address
    ))
}

impl From<admin::DeletedMessage> for Deleted {
    fn from(message: admin::DeletedMessage) -> Self {
        Self {
            id: message.number,
            deleted_at: output::instant(message.deleted_at),
            folder: message.folder,
            uid: message.uid,
            date: output::instant(message.internal_date),
            size: message.size,
            flags: message.flags,
            from: message.from,
            subject: message.subject,
        }
    }
}

fn table(found: &[Deleted], kept: DeletedUsage, now: Timestamp) -> String {
    if kept.messages == 0 {
        return "no recoverable messages\n".to_owned();
    }
    let rows = found.iter().map(|message| {
        let ago = |at: Timestamp| format!("{} ago", output::span(now.duration_since(at).as_secs()));
        [
            message.id.to_string(),
            message.deleted_at.map_or_else(|| "-".to_owned(), ago),
            message.folder.clone(),
            output::bytes(message.size.into()),
            message.date.map_or_else(|| "-".to_owned(), |at| at.strftime("%Y-%m-%d").to_string()),
            message.from.clone(),
            message.subject.clone(),
        ]
    });
    let text = output::table(["ID", "DELETED", "FOLDER", "SIZE", "DATE", "FROM", "SUBJECT"], rows);
    format!(
        "{text}\n{} of {} recoverable messages ({})\n",
        found.len(),
        kept.messages,
        output::bytes(kept.bytes)
    )
}

/// `held` are the addresses of an unconfirmed mass removal, in order.
fn mailboxes_table(mailboxes: &[DeletedMailbox], held: &[String], now: Timestamp) -> String {
    if mailboxes.is_empty() {
        return "no recoverable mailboxes or mailing lists\n".to_owned();
    }
    let rows = mailboxes.iter().map(|mailbox| {
        let left = mailbox.purge_at.map(|at| output::span(at.duration_since(now).as_secs().max(0)));
        let is_held = held.binary_search(&mailbox.address.to_lowercase()).is_ok();
        let left =
            left.map(|left| if is_held { "by its policy, after `removal confirm`".to_owned() } else { left });
        let left = left.unwrap_or_else(|| "never (legal hold)".to_owned());
        [mailbox.kind.to_owned(), mailbox.address.clone(), mailbox.partition.to_string(), left]
    });
    output::table(["KIND", "ADDRESS", "PARTITION", "PURGED IN"], rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn which(arguments: &[&str]) -> Which {
        #[derive(Debug, clap::Parser)]
        struct Only {
            #[command(flatten)]
            which: Which,
        }
        let arguments = std::iter::once("x").chain(arguments.iter().copied());
        <Only as clap::Parser>::try_parse_from(arguments).unwrap().which
    }

    fn message(number: u64, deleted_at: i64, folder: &str) -> admin::DeletedMessage {
        admin::DeletedMessage { number, deleted_at, folder: folder.to_owned(), ..Default::default() }
    }

    #[test]
    fn messages_are_chosen_by_number_folder_and_time() {
        let now = Timestamp::from_second(10_000).unwrap();
        let chosen = |arguments: &[&str]| -> Vec<u64> {
            let all = [
                message(1, 1_000_000, "Projects"),
                message(2, 5_000_000, "Projects/2026"),
                message(3, 9_999_000, "Projects old"),
                message(4, 10_000_000, "INBOX"),
            ];
            let which = which(arguments);
            all.iter().filter(|message| which.means(message, now)).map(|message| message.number).collect()
        };
        for (arguments, expected) in [
            (&[][..], vec![1, 2, 3, 4]),
            (&["--id", "4", "--id", "1"], vec![1, 4]),
            (&["--folder", "Projects"], vec![1, 2]),
            (&["--since", "1h"], vec![3, 4]),
            (&["--since", "1970-01-01T01:23:20Z", "--until", "1s"], vec![2]),
            (&["--until", "1970-01-01T02:46:40Z", "--folder", "INBOX"], vec![]),
        ] {
            assert_eq!(chosen(arguments), expected, "{arguments:?}");
        }
    }

    #[test]
    fn what_is_neither_an_instant_nor_a_length_of_time_is_refused_with_both_forms() {
        for text in ["", "yesterday", "-2h", "2026-11-25"] {
            let error = text.parse::<When>().unwrap_err();
            assert!(error.contains("2026-11-25T17:48:00Z") && error.contains("2h"), "{error}");
        }
    }

    #[test]
    fn a_mailbox_is_purged_only_when_no_holder_of_its_address_is_left() {
        let now = Timestamp::from_second(10_000).unwrap();
        let obstacle = |exists: bool, seconds: &[i64]| {
            let holder = |second: &i64| DeletedMailbox {
                kind: "Mailbox",
                address: "a@x.org".to_owned(),
                partition: 1,
                purge_at: Timestamp::from_second(*second).ok(),
            };
            purge_obstacle(exists, &seconds.iter().map(holder).collect::<Vec<_>>(), now)
        };
        assert_eq!(obstacle(false, &[]), None);
        assert!(obstacle(true, &[]).unwrap().contains("a mailbox has this address"));
        assert!(obstacle(false, &[1]).unwrap().contains("is due"));
        assert!(obstacle(true, &[1, 20_000]).unwrap().contains("until 1970-01-01T05:33:20Z"));
        assert!(obstacle(false, &[1, i64::MAX]).unwrap().contains("legal hold"));
    }

    #[test]
    fn what_is_kept_is_shown_for_people() {
        let now = Timestamp::from_second(10_000).unwrap();
        let mut found = message(7, 9_990_000, "INBOX");
        (found.size, found.subject) = (2048, "hello".to_owned());
        let kept = DeletedUsage { messages: 12, bytes: 3072 };
        let text = table(&[Deleted::from(found)], kept, now);
        for part in ["10s ago", "2.0 KiB", "hello", "1 of 12 recoverable messages (3.0 KiB)"] {
            assert!(text.contains(part), "{part} is not in\n{text}");
        }
        assert!(table(&[], DeletedUsage::default(), now).contains("no recoverable messages"));
        let purge_at = Timestamp::from_second(13_600).ok();
        let mailbox =
            DeletedMailbox { kind: "Mailbox", address: "a@x.org".to_owned(), partition: 3, purge_at };
        let mailboxes = [mailbox];
        assert!(mailboxes_table(&mailboxes, &[], now).contains("60m"));
        assert!(
            mailboxes_table(&mailboxes, &["a@x.org".to_owned()], now).contains("after `removal confirm`")
        );
    }
}
