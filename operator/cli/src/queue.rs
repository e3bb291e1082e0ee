//! `quorumail queue`.

mod sweep;

use clap::{Args, Subcommand, ValueEnum};
use jiff::Timestamp;
use quorumail_client::admin::AdminClient;
use quorumail_proto::{
    admin::{
        ActOnQueueRequest, ListQueueRequest, QueueClass, QueueEntry, SweepQueueRequest,
        act_on_queue_request::Action,
    },
    message,
};
use serde::Serialize;

use crate::{
    Failure,
    connect::Target,
    output::{self, Format},
};

#[derive(Debug, Subcommand)]
pub(super) enum QueueCommand {
    /// List queue entries, oldest first.
    List {
        /// List only entries with a recipient in this queue.
        #[arg(long, value_enum)]
        class: Option<Class>,
        /// List mailings instead, largest first. A mailing is a message, or a post with all its copies.
        #[arg(long, conflicts_with = "class")]
        mailings: bool,
        /// Maximum number of entries or mailings.
        #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=10_000))]
        limit: u32,
    },
    /// Show an entry with its recipients and their last errors.
    Show {
        /// Entry ID, as shown by `list`.
        id: String,
    },
    /// Retry delivery now instead of at the next scheduled attempt.
    Retry(Which),
    /// Hold entries: suspend delivery until they are released.
    Hold(Which),
    /// Release held entries.
    Release(Which),
    /// Delete entries without notifying the sender.
    Delete(Which),
    /// Cancel delivery and send a bounce to the sender.
    Bounce(Which),
}

/// The options that take the place of IDs.
const SELECTORS: [&str; 4] = ["all", "sender", "mailing", "domain"];

#[derive(Debug, Args)]
#[group(skip)]
pub(super) struct Which {
    /// Entry IDs, as shown by `list`.
    #[arg(required_unless_present_any = SELECTORS, conflicts_with_all = SELECTORS)]
    ids: Vec<String>,
    /// Select the mail of this account, list or envelope sender. With release, delete and bounce, only held mail is
    /// selected. Delete returns incoming mail that the account forwards to its INBOX.
    #[arg(long, value_name = "ADDRESS", conflicts_with_all = ["all", "class"])]
    sender: Option<quorumail_message::Address>,
    /// Select a message, or a post with all its copies, by a name from `list --mailings` or the ID of one entry.
    #[arg(long, value_name = "NAME", value_parser = sweep::parse_mailing)]
    #[arg(conflicts_with_all = ["all", "class", "sender"])]
    mailing: Option<u64>,
    /// Select the queued recipients in this domain. Other recipients of the same entries are not affected.
    #[arg(long, conflicts_with_all = ["all", "class", "sender"])]
    domain: Option<quorumail_message::Domain>,
    /// Select every entry with a recipient in the queue given by --class.
    #[arg(long, requires = "class")]
    all: bool,
    /// The queue that --all applies to.
    #[arg(long, value_enum, requires = "all")]
    class: Option<Class>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Class {
    /// Mail for local mailboxes.
    Local,
    /// Mail for remote servers.
    Remote,
    /// Mail that could be neither delivered nor bounced.
    Bad,
    /// Mail held by an administrator or by a sending limit.
    Held,
}

impl From<Class> for QueueClass {
    fn from(class: Class) -> Self {
        match class {
            Class::Local => Self::Local,
            Class::Remote => Self::Remote,
            Class::Bad => Self::Bad,
            Class::Held => Self::Held,
        }
    }
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Entry {
    id: String,
    reverse_path: String,
    arrived_at: Option<Timestamp>,
    size: u64,
    partition: u32,
    recipients: Vec<Recipient>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Recipient {
    address: String,
    class: &'static str,
    attempts: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    next_attempt_at: Option<Timestamp>,
    #[serde(skip_serializing_if = "String::is_empty")]
    last_error: String,
    #[serde(skip)]
    explanation: String,
    /// The failure that the explanation of a hold leaves out.
    #[serde(skip)]
    before_hold: Option<String>,
}

impl Recipient {
    /// Why it waits. Only scheduled mail is not due before its first attempt.
    fn reason(&self, now: Timestamp) -> String {
        match self.next_attempt_at {
            Some(due) if due > now && self.attempts == 0 && self.explanation.is_empty() => {
                format!("scheduled for {due:.0}")
            }
            _ => self.explanation.clone(),
        }
    }
}

pub(super) async fn run(target: &Target, format: Format, command: &QueueCommand) -> Result<(), Failure> {
    let (action, which) = match command {
        QueueCommand::List { mailings: true, limit, .. } => {
            return sweep::list(&target.connect().await?, format, *limit).await;
        }
        QueueCommand::List { class, limit, .. } => {
            let class = class.map_or(QueueClass::Unspecified, QueueClass::from);
            let request = ListQueueRequest { class: class.into(), limit: *limit, id: String::new() };
            let (entries, missing) = list(target, request).await?;
            output::print(format, &entries, |entries| list_table(entries, class, Timestamp::now()))?;
            if entries.len() >= *limit as usize {
                eprintln!(
                    "note: these are the oldest {limit} entries, and there may be more; see --limit and --mailings"
                );
            }
            return crate::require_complete(missing);
        }
        QueueCommand::Show { id } => {
            let request = ListQueueRequest { id: id.clone(), limit: 1, ..ListQueueRequest::default() };
            let (entries, missing) = list(target, request).await?;
            let Some(entry) = entries.into_iter().find(|entry| entry.id == *id) else {
                crate::require_complete(missing)?;
                return Err(Failure::Failed(format!("queue entry {id} not found")));
            };
            return output::print(format, &entry, |entry| show_table(entry, Timestamp::now()));
        }
        QueueCommand::Retry(which) => (Action::Retry, which),
        QueueCommand::Hold(which) => (Action::Hold, which),
        QueueCommand::Release(which) => (Action::Release, which),
        QueueCommand::Delete(which) => (Action::Delete, which),
        QueueCommand::Bounce(which) => (Action::Bounce, which),
    };
    act(&target.connect().await?, action, which).await
}

async fn act(client: &AdminClient, action: Action, which: &Which) -> Result<(), Failure> {
    let sender = which.sender.as_ref().map(ToString::to_string).unwrap_or_default();
    let domain = which.domain.as_ref().map(ToString::to_string).unwrap_or_default();
    let selection = message!(SweepQueueRequest {
        action: action.into(),
        mailing: which.mailing,
        domain,
        sender: sender.clone(),
    });
    if which.mailing.is_some() || which.domain.is_some() {
        return sweep::act(client, &selection).await;
    }
    let mut totals = sweep::Totals::default();
    if which.sender.is_some() && matches!(action, Action::Hold | Action::Release | Action::Delete) {
        totals.change(client, &selection).await;
    }
    let class = which.class.map_or(QueueClass::Unspecified, QueueClass::from);
    let request =
        ActOnQueueRequest { action: action.into(), ids: which.ids.clone(), class: class.into(), sender };
    loop {
        let batch = match client.act_on_queue(request.clone()).await {
            Ok(batch) => batch,
            Err(error) if totals.entries == 0 => return Err(error.into()),
            Err(error) => return totals.report(&[]).and(Err(error.into())),
        };
        totals.entries += u64::from(batch);
        if batch == 0 || which.sender.is_none() || action == Action::Retry {
            break;
        }
    }
    if totals.is_unsupported {
        eprintln!("warning: the copies of list posts were not selected: {}", sweep::UNSUPPORTED);
    }
    totals.report(&[])?;
    if let Some(note) = note(client, action, which, totals.entries).await {
        eprintln!("{note}");
    }
    // An id that was mistyped must not look like success.
    let asked = which.ids.len() as u64;
    if totals.entries < asked {
        let unchanged = match action {
            Action::Hold => ", or held already",
            Action::Release => ", or not held",
            Action::Retry => ", or waiting for a release",
            _ => "",
        };
        return Err(Failure::Failed(format!("{} of {asked} not found{unchanged}", asked - totals.entries)));
    }
    Ok(())
}

/// What the number of `changed` entries alone would hide.
async fn note(client: &AdminClient, action: Action, which: &Which, changed: u64) -> Option<&'static str> {
    match action {
        Action::Delete | Action::Bounce if which.sender.is_some() && changed == 0 => {
            Some("--sender selects only held mail; run `quorumail queue hold --sender` first")
        }
        Action::Hold | Action::Delete if changed > 0 => Some("not stopped: mail that is being transmitted"),
        Action::Release if which.class == Some(Class::Held) => {
            let held = ListQueueRequest { class: QueueClass::Held.into(), limit: 1, id: String::new() };
            let is_left = !client.list_queue(held).await.ok()?.is_empty();
            is_left.then_some("some mail stays held; `quorumail queue list --class held` shows why")
        }
        _ => None,
    }
}

/// The entries, and the partitions that could not be read.
async fn list(target: &Target, request: ListQueueRequest) -> Result<(Vec<Entry>, Vec<u32>), Failure> {
    let listed = target.connect().await?.partial_queue(request).await?;
    Ok((listed.rows.into_iter().map(Entry::from).collect(), listed.missing))
}

impl From<QueueEntry> for Entry {
    fn from(entry: QueueEntry) -> Self {
        let recipients = entry.recipients.into_iter().map(|recipient| Recipient {
            class: class_name(recipient.class()),
            attempts: recipient.attempts,
            next_attempt_at: output::instant(recipient.next_attempt_at),
            last_error: recipient.wait_reason().to_string(),
            explanation: recipient.explanation(),
            before_hold: recipient
                .wait_reason()
                .failure()
                .filter(|_| recipient.class() == QueueClass::Held)
                .map(|failure| failure.text.to_owned()),
            address: recipient.address,
        });
        Self {
            recipients: recipients.collect(),
            arrived_at: output::instant(entry.arrived_at),
            id: entry.id,
            reverse_path: entry.reverse_path,
            size: entry.size,
            partition: entry.partition,
        }
    }
}

fn class_name(class: QueueClass) -> &'static str {
    match class {
        QueueClass::Local => "local",
        QueueClass::Remote => "remote",
        QueueClass::Bad => "bad",
        QueueClass::Held => "held",
        QueueClass::Unspecified => "unknown",
    }
}

/// How long from `from` to `to`; a dash where one is not known.
fn between(from: Option<Timestamp>, to: Option<Timestamp>) -> String {
    match (from, to) {
        (Some(from), Some(to)) => output::span(to.duration_since(from).as_secs().max(0)),
        _ => "-".to_owned(),
    }
}

fn sender(entry: &Entry) -> String {
    // RFC 5321 4.5.5: reports have the null reverse-path.
    if entry.reverse_path.is_empty() { "<>".to_owned() } else { entry.reverse_path.clone() }
}

/// Each row describes an entry's first recipient in the queue `class`, or else its first.
fn list_table(entries: &[Entry], class: QueueClass, now: Timestamp) -> String {
    if entries.is_empty() {
        return "no queue entries\n".to_owned();
    }
    let rows = entries.iter().map(|entry| {
        let first =
            entry.recipients.iter().find(|to| to.class == class_name(class)).or(entry.recipients.first());
        let more = entry.recipients.len().saturating_sub(1);
        let recipient = first.map_or("-", |recipient| recipient.address.as_str());
        let attempts = entry.recipients.iter().map(|recipient| recipient.attempts).max().unwrap_or(0);
        [
            entry.id.clone(),
            first.map_or("-", |recipient| recipient.class).to_owned(),
            between(entry.arrived_at, Some(now)),
            output::bytes(entry.size),
            sender(entry),
            if more == 0 { recipient.to_owned() } else { format!("{recipient} and {more} more") },
            attempts.to_string(),
            first.map(|recipient| recipient.reason(now)).unwrap_or_default(),
        ]
    });
    output::table(["ID", "QUEUE", "AGE", "SIZE", "FROM", "TO", "ATTEMPTS", "LAST ERROR"], rows)
}

fn show_table(entry: &Entry, now: Timestamp) -> String {
    let mut text = output::table(
        ["ID", "AGE", "SIZE", "FROM", "PARTITION"],
        [[
            entry.id.clone(),
            between(entry.arrived_at, Some(now)),
            output::bytes(entry.size),
            sender(entry),
            entry.partition.to_string(),
        ]],
    );
    text.push('\n');
    let rows = entry.recipients.iter().map(|recipient| {
        let is_idle = [QueueClass::Held, QueueClass::Bad].map(class_name).contains(&recipient.class);
        let next = recipient.next_attempt_at.filter(|_| !is_idle);
        let due = next.is_some_and(|at| at <= now);
        [
            recipient.address.clone(),
            recipient.class.to_owned(),
            recipient.attempts.to_string(),
            if due { "now".to_owned() } else { between(Some(now), next) },
            match &recipient.before_hold {
                Some(error) => format!("{}; last attempt: {error}", recipient.explanation),
                None => recipient.reason(now),
            },
        ]
    });
    text += &output::table(["TO", "QUEUE", "ATTEMPTS", "NEXT IN", "LAST ERROR"], rows);
    text
}

#[cfg(test)]
mod tests {
    use quorumail_proto::admin::QueueRecipient;

    use super::*;

    #[test]
    fn an_entry_is_shown_with_what_holds_it_up() {
        let now = Timestamp::from_second(1_000_000).unwrap();
        let recipient = |address: &str, next| QueueRecipient {
            address: address.into(),
            class: QueueClass::Remote.into(),
            attempts: 3,
            next_attempt_at: next,
            last_error: "451 4.3.0 later".into(),
        };
        let entry = Entry::from(QueueEntry {
            id: "1-42".into(),
            reverse_path: String::new(),
            arrived_at: 999_700_000,
            size: 2048,
            recipients: vec![recipient("a@x.example", 1_000_600_000), recipient("b@x.example", 1)],
            partition: 4,
            digest: Vec::new(),
            parameters: Vec::new(),
        });
        let listed = list_table(std::slice::from_ref(&entry), QueueClass::Unspecified, now);
        for part in ["1-42", "remote", "5m", "2.0 KiB", "<>", "a@x.example and 1 more", "451 4.3.0 later"] {
            assert!(listed.contains(part), "{part} is not in\n{listed}");
        }
        let shown = show_table(&entry, now);
        assert!(shown.contains("10m") && shown.contains("now"), "{shown}");
        let json = serde_json::to_value(&entry).unwrap();
        assert_eq!(json["recipients"][0]["nextAttemptAt"], "1970-01-12T13:56:40Z");
        assert_eq!(json["reversePath"], "");
    }

    #[test]
    fn scheduled_mail_says_when_it_is_due() {
        let recipients = vec![QueueRecipient { next_attempt_at: 60_000, ..QueueRecipient::default() }];
        let entries = [Entry::from(QueueEntry { recipients, ..QueueEntry::default() })];
        let listed =
            |second| list_table(&entries, QueueClass::Unspecified, Timestamp::from_second(second).unwrap());
        assert!(
            listed(1).contains("scheduled for 1970-01-01T00:01:00Z") && !listed(60).contains("scheduled")
        );
    }
}
