//! The sample office: its resources, and the mail that fills it once.
//!
//! Older mail is imported with its date. The rest is submitted by its authors, so that the group, the list, the
//! calendar and the desk handle it as they do real mail. All recipients are local.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use futures::future::{BoxFuture, try_join_all};
use jiff::{SignedDuration, Timestamp, ToSpan as _, Zoned, civil::Weekday};
use quorumail_client::admin::{AdminClient, ImportFailure, source_of};
use quorumail_compose::{Message, Part};
use quorumail_proto::admin::{
    ImportFolder, ImportItem, ImportResult, ImportStart, MailFolder, MailMessage, import_item::Item,
    import_result, message_imported::Outcome,
};
use serde::Deserialize;
use tokio::sync::mpsc;

use crate::{
    desk,
    layout::Place,
    resources::Manifests,
    state::{self, StateError},
    verbosity, welcome,
};

const RESOURCES: &str = include_str!("resources.yaml");
const MAIL: &str = include_str!("mail.yaml");
const FLOOR_PLAN: &[u8] = include_bytes!("floor-plan.pdf");
const BUDGET: &[u8] = include_bytes!("budget.csv");
const MEETING: &str = include_str!("meeting.ics");
const DOMAIN: &str = "example.org";
const SIGNATURE: &str = "-- \nA sample message from Quorumail's sample office";

/// In the state directory, until the office is filled.
const PLANNED: &str = "office-planned";

/// Backs the cluster up into a new repository in a directory, and writes its key to a file. This crate cannot depend on
/// the code that does it.
pub type SampleBackup = for<'a> fn(&'a AdminClient, &'a Path, &'a Path) -> BoxFuture<'a, Result<(), String>>;

/// An entry of mail.yaml. People are named by their local parts.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Mail {
    id: String,
    from: String,
    to: Vec<String>,
    subject: String,
    text: String,
    /// `None`: it is submitted now.
    minutes_ago: Option<i64>,
    /// The earlier messages of its conversation, oldest first.
    #[serde(default)]
    references: Vec<String>,
    attachment: Option<Attachment>,
    /// Those of the recipients' copies.
    #[serde(default)]
    flags: Vec<String>,
}

#[derive(Clone, Copy, Deserialize)]
enum Attachment {
    FloorPlan,
    Budget,
    Meeting,
}

/// Notes in the state directory `dir` that the office is to be filled, and returns its resources.
pub(crate) fn plan(dir: &Path) -> Result<&'static str, StateError> {
    state::write(&dir.join(PLANNED), b"")?;
    Ok(RESOURCES)
}

pub(crate) fn is_planned(dir: &Path) -> bool {
    dir.join(PLANNED).exists()
}

/// The repository of the office's backup, and the file with its key.
pub(crate) fn backup_paths(dir: &Path) -> (PathBuf, PathBuf) {
    (dir.join("backups"), dir.join("backup.key"))
}

/// Fills the office through the node at `place`. It is tried only once, so that no message arrives twice.
pub(crate) async fn fill(
    resources: &Manifests,
    admin: &AdminClient,
    place: Place,
    dir: &Path,
) -> Result<(), String> {
    state::remove(&dir.join(PLANNED)).map_err(|error| error.to_string())?;
    let all: Vec<Mail> = serde_yaml::from_str(MAIL).map_err(|error| error.to_string())?;
    let now = Zoned::now();
    let (old, new): (Vec<&Mail>, Vec<&Mail>) = all.iter().partition(|mail| mail.minutes_ago.is_some());
    let imports = import_items(&old, &now).into_values().map(|items| import(admin, items));
    let submissions = new.iter().map(|mail| submit(mail, &now, resources, place, dir));
    futures::try_join!(try_join_all(imports), try_join_all(submissions))?;
    Ok(())
}

/// Takes the office's backup through the nodes with these admin `addresses`.
pub(crate) async fn back_up(take: SampleBackup, dir: PathBuf, addresses: Vec<String>) {
    let (repository, key_file) = backup_paths(&dir);
    let taken = match desk::connect(&dir, &addresses) {
        Ok(admin) => take(&admin, &repository, &key_file).await,
        Err(error) => Err(error.to_string()),
    };
    match taken {
        Ok(()) if verbosity::is_brief() => {}
        Ok(()) => tell!("the sample office is backed up in {}", repository.display()),
        Err(reason) => tell!("failed to back up the sample office: {reason}"),
    }
}

fn address(person: &str) -> String {
    format!("{person}@{DOMAIN}")
}

impl Mail {
    fn date(&self, now: &Zoned) -> Timestamp {
        now.timestamp() - SignedDuration::from_mins(self.minutes_ago.unwrap_or(0))
    }

    fn compose(&self, now: &Zoned) -> Vec<u8> {
        let (initial, rest) = self.from.split_at(1);
        let mut header = Message::default()
            .from(&format!("{}{rest} Sample", initial.to_uppercase()), address(&self.from))
            .to(self.to.iter().map(|person| address(person)))
            .subject(&self.subject)
            .message_id(format!("sample.{}@{DOMAIN}", self.id));
        let references: Vec<String> =
            self.references.iter().map(|id| format!("<sample.{id}@{DOMAIN}>")).collect();
        if let Some(parent) = references.last() {
            header = header.field("In-Reply-To", parent).field("References", references.join(" "));
        }
        let text = Part::encoded_text("text/plain", &format!("{}\n{SIGNATURE}", self.text));
        let attachment = self.attachment.map(|attachment| match attachment {
            Attachment::FloorPlan => {
                Part::binary("application/pdf", FLOOR_PLAN).attached_as("Floor plan.pdf")
            }
            Attachment::Budget => Part::binary("text/csv", BUDGET).attached_as("Budget.csv"),
            // RFC 6047 2.4
            Attachment::Meeting => {
                Part::verbatim("text/calendar; method=REQUEST; charset=utf-8", meeting(now).into_bytes())
            }
        });
        let body = match attachment {
            Some(attachment) => Part::multipart("mixed", [text, attachment]),
            None => text,
        };
        header.finish(self.date(now).as_millisecond(), body)
    }
}

/// The invitation, for ten o'clock on the next working day.
fn meeting(now: &Zoned) -> String {
    let is_working_day =
        |day: &jiff::civil::Date| !matches!(day.weekday(), Weekday::Saturday | Weekday::Sunday);
    let day = now.date().series(1.day()).skip(1).find(is_working_day).unwrap_or(now.date());
    let start = day.at(10, 0, 0, 0).to_zoned(now.time_zone().clone()).unwrap_or_else(|_| now.clone());
    let utc = |time: &Zoned| time.timestamp().strftime("%Y%m%dT%H%M%SZ").to_string();
    quorumail_compose::with_crlf(&MEETING.replace("{now}", &utc(now)).replace("{start}", &utc(&start)))
}

async fn submit(
    mail: &Mail,
    now: &Zoned,
    resources: &Manifests,
    place: Place,
    dir: &Path,
) -> Result<(), String> {
    let author = address(&mail.from);
    let mailbox = resources.mailboxes.iter().find(|mailbox| mailbox.spec.address == author);
    let login = mailbox.and_then(|mailbox| welcome::login(mailbox, resources, dir));
    let login = login.ok_or_else(|| format!("the password of {author} is unknown"))?;
    let recipients = mail.to.iter().map(|person| address(person).parse()).collect::<Result<Vec<_>, _>>();
    let recipients = recipients.map_err(|_| format!("{} has an invalid recipient", mail.id))?;
    welcome::deliver_through(place, Some(&login), &recipients, &mail.compose(now)).await
}

/// For each person, the import of what they have sent and received.
fn import_items<'a>(all: &[&'a Mail], now: &Zoned) -> BTreeMap<&'a str, Vec<Item>> {
    let mut streams = BTreeMap::<&str, Vec<Item>>::new();
    for (folder, special_use) in [("INBOX", ""), ("Sent", "Sent")] {
        let is_sent = !special_use.is_empty();
        let mut by_person = BTreeMap::<&str, Vec<Item>>::new();
        for &mail in all {
            let body = mail.compose(now);
            let message = MailMessage {
                flags: if is_sent { vec![r"\Seen".to_owned()] } else { mail.flags.clone() },
                internal_date: mail.date(now).as_millisecond(),
                size: body.len() as u64,
                source: source_of("sample", &[mail.id.as_bytes()]).to_vec(),
                ..MailMessage::default()
            };
            for person in if is_sent { std::slice::from_ref(&mail.from) } else { mail.to.as_slice() } {
                let items = [Item::Message(message.clone()), Item::Body(body.clone())];
                by_person.entry(person).or_default().extend(items);
            }
        }
        for (person, messages) in by_person {
            let (name, special_use) = (folder.to_owned(), special_use.to_owned());
            let folder = Some(MailFolder { name, special_use, subscribed: true, ..MailFolder::default() });
            let start = || vec![Item::Start(ImportStart { address: address(person) })];
            let stream = streams.entry(person).or_insert_with(start);
            stream.push(Item::Folder(ImportFolder { folder, ..ImportFolder::default() }));
            stream.extend(messages);
        }
    }
    streams
}

async fn import(admin: &AdminClient, items: Vec<Item>) -> Result<(), String> {
    let (sender, receiver) = mpsc::channel(items.len());
    for item in items {
        sender.try_send(ImportItem { item: Some(item) }).map_err(|error| error.to_string())?;
    }
    drop(sender);
    let check = |answer: ImportResult| match answer.result {
        Some(import_result::Result::Message(message)) if message.outcome() == Outcome::Refused => {
            Err(ImportFailure::Refused(message.reason))
        }
        _ => Ok(()),
    };
    let imported = admin.import_mailbox(0, receiver, || true, check).await;
    imported.map_err(|(ImportFailure::Again(reason) | ImportFailure::Refused(reason))| reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_office_is_valid_and_its_mail_stays_inside() {
        assert_eq!(Manifests::check_text(Path::new("office"), RESOURCES), Vec::<String>::new());
        for mail in serde_yaml::from_str::<Vec<Mail>>(MAIL).unwrap() {
            for person in mail.to.iter().chain([&mail.from]) {
                assert!(RESOURCES.contains(&format!("\n  address: {}\n", address(person))), "{person}");
            }
        }
    }

    #[test]
    fn the_meeting_is_on_the_next_working_day() {
        let friday: Zoned = "2027-01-08T16:00+01:00[+01:00]".parse().unwrap();
        assert!(meeting(&friday).contains("\r\nDTSTART:20270111T090000Z\r\n"));
    }
}
