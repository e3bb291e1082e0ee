//! The desk's outgoing mail. A message is a record of the batch that causes it, so it leaves only if that batch commits.
//!
//! The worker submits each message under the id of its record, and the cluster accepts each id once. The record is
//! deleted afterwards, so a crash in between neither loses nor doubles the message. Bounces go to the desk's mailbox.

mod compose;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use futures::{StreamExt as _, TryStreamExt as _};
use jiff::{SignedDuration, Timestamp};
use quorumail_proto::admin::SubmitDeskMailRequest;
use serde::{Deserialize, Serialize};

pub use self::compose::{Attachment, Kind, Mail, compose, is_address};
use crate::{
    Desk, DeskError,
    mailbox::MessageRef,
    records::{Batch, Scan, Versioned},
};

/// [`Pending`] messages, by the time of their next attempt. A restore leaves out everything under `outbox/`.
const DUE: &str = "outbox/due/";
/// The content of pending messages, in base64.
const PARTS: &str = "outbox/part/";
/// [`Unsent`] messages, by the time at which they were given up.
const UNSENT: &str = "outbox/unsent/";
/// The number of a ticket whose mail was given up, and the reason, until that is noted on the ticket.
pub(crate) const UNSENT_REPLIES: &str = "outbox/unsent-reply/";
/// Bytes of a message in one record.
const PART_BYTES: usize = 180 << 10;
/// Messages that one pass reads.
const PAGE: usize = 100;
/// Passes of one tick.
const MAX_PASSES: usize = 10;
/// Messages that are submitted at a time.
const CONCURRENCY: usize = 4;
/// The pause after the first failure; it doubles up to [`MAX_PAUSE`].
const FIRST_PAUSE: SignedDuration = SignedDuration::from_secs(2);
const MAX_PAUSE: SignedDuration = SignedDuration::from_mins(5);
/// RFC 5321 4.5.4.1: the give-up time is at least 4 to 5 days.
const GIVE_UP: SignedDuration = SignedDuration::from_hours(5 * 24);
/// Records of unsent messages that are kept.
const MAX_UNSENT: usize = 200;

/// A message that waits to be submitted.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Pending {
    id: [u8; 16],
    to: Vec<String>,
    subject: String,
    content: Content,
    queued: Timestamp,
    due: Timestamp,
    attempts: u32,
    /// The ticket whose requester it is for.
    #[serde(default)]
    ticket: Option<u64>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
enum Content {
    /// In this many records under [`PARTS`].
    Parts(usize),
    /// In the desk's mailbox.
    Stored(MessageRef),
}

/// A message that the cluster refused to send.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Unsent {
    /// When it was given up.
    pub at: Timestamp,
    /// Its recipients.
    pub to: Vec<String>,
    /// Empty for a message of the desk's mailbox.
    pub subject: String,
    /// The last refusal.
    pub reason: String,
}

impl Pending {
    fn new(to: Vec<String>, subject: String, content: Content, ticket: Option<u64>) -> Self {
        let now = Timestamp::now();
        Self { id: rand::random(), to, subject, content, queued: now, due: now, attempts: 0, ticket }
    }

    /// As the message trace shows it.
    fn queue_id(&self) -> String {
        format!("{:032x}", u128::from_be_bytes(self.id))
    }

    fn key(&self, prefix: &str, at: Timestamp) -> String {
        format!("{prefix}{:016}/{}", at.as_microsecond(), self.queue_id())
    }

    fn part_keys(&self) -> Vec<String> {
        let count = if let Content::Parts(count) = self.content { count } else { 0 };
        (0..count).map(|number| format!("{PARTS}{}/{number}", self.queue_id())).collect()
    }
}

/// Adds a message of up to about 5 MiB to the batch, and returns its Message-ID without angle brackets. If the message
/// is invalid, the commit fails with `Invalid`.
pub fn enqueue(batch: &mut Batch, desk: &Desk, mail: Mail) -> String {
    enqueue_to(batch, desk, &mail, &mail.to, None)
}

/// As [`enqueue`], with the envelope's recipients, and the ticket that learns of a failure.
pub(crate) fn enqueue_to(
    batch: &mut Batch,
    desk: &Desk,
    mail: &Mail,
    to: &[String],
    ticket: Option<u64>,
) -> String {
    let composed = compose::recipients(to).and_then(|to| Ok((to, compose(desk, mail)?)));
    let (to, (message_id, bytes)) = match composed {
        Ok(composed) => composed,
        Err(error) => {
            batch.fail(error);
            return String::new();
        }
    };
    let parts = bytes.chunks(PART_BYTES);
    let pending = Pending::new(to, compose::line_words(&mail.subject), Content::Parts(parts.len()), ticket);
    for (key, part) in pending.part_keys().into_iter().zip(parts) {
        batch.put(key, &STANDARD.encode(part));
    }
    batch.put(pending.key(DUE, pending.due), &pending);
    message_id
}

/// Adds a message of any size that was [composed](compose) and appended to the desk's mailbox.
pub fn enqueue_stored(batch: &mut Batch, to: Vec<String>, message: &MessageRef) {
    enqueue_stored_to(batch, &to, message, None);
}

pub(crate) fn enqueue_stored_to(batch: &mut Batch, to: &[String], message: &MessageRef, ticket: Option<u64>) {
    match compose::recipients(to) {
        Ok(to) => {
            let pending = Pending::new(to, String::new(), Content::Stored(message.clone()), ticket);
            batch.put(pending.key(DUE, pending.due), &pending);
        }
        Err(error) => batch.fail(error),
    }
}

/// Submits the messages that are due now, without waiting for the worker.
pub async fn flush(desk: &Desk) -> Result<(), DeskError> {
    tick(desk, Timestamp::now()).await
}

/// The messages that were given up most recently, newest first.
pub async fn unsent(desk: &Desk) -> Result<Vec<Unsent>, DeskError> {
    let found = desk.records().scan(Scan::prefix(UNSENT).reverse().limit(MAX_UNSENT)).await?;
    Ok(found.into_iter().map(|(_, unsent)| unsent.value).collect())
}

/// The number of messages that wait.
pub async fn waiting(desk: &Desk) -> Result<u64, DeskError> {
    desk.records().count(DUE).await
}

/// Submits the messages that are due.
pub async fn tick(desk: &Desk, now: Timestamp) -> Result<(), DeskError> {
    for _ in 0..MAX_PASSES {
        let mut page = desk.records().scan::<Pending>(Scan::prefix(DUE).limit(PAGE)).await?;
        // A first attempt does not wait for a clock that is ahead.
        page.retain(|(_, pending)| pending.value.attempts == 0 || pending.value.due <= now);
        let is_full = page.len() == PAGE;
        let attempts = futures::stream::iter(page).map(|(key, pending)| attempt(desk, key, pending, now));
        attempts.buffer_unordered(CONCURRENCY).try_collect::<()>().await?;
        if !is_full {
            break;
        }
    }
    Ok(())
}

/// Why a message was not accepted.
struct Refusal {
    reason: String,
    permanent: bool,
}

impl From<DeskError> for Refusal {
    fn from(error: DeskError) -> Self {
        Self { reason: error.to_string(), permanent: false }
    }
}

/// Submits one message and records the result. A failure moves it behind the others.
async fn attempt(
    desk: &Desk,
    key: String,
    stored: Versioned<Pending>,
    now: Timestamp,
) -> Result<(), DeskError> {
    let mut pending = stored.value;
    let mut batch = Batch::new();
    batch.expect(key.clone(), Some(stored.version)).delete(key);
    let refusal = submit(desk, &pending).await.err();
    let is_final = refusal.as_ref().is_none_or(|it| it.permanent || now >= pending.queued + GIVE_UP);
    if is_final {
        for key in pending.part_keys() {
            batch.delete(key);
        }
    } else {
        pending.due = now + (FIRST_PAUSE * (1 << pending.attempts.min(16))).min(MAX_PAUSE);
        pending.attempts = pending.attempts.saturating_add(1);
        batch.put(pending.key(DUE, pending.due), &pending);
    }
    if is_final && let Some(Refusal { reason, .. }) = &refusal {
        let (to, subject) = (pending.to.clone(), pending.subject.clone());
        batch.put(pending.key(UNSENT, now), &Unsent { at: now, to, subject, reason: reason.clone() });
        if let Some(number) = pending.ticket {
            batch.put(pending.key(UNSENT_REPLIES, now), &(number, reason));
        }
        let older =
            desk.records().scan::<Unsent>(Scan::prefix(UNSENT).reverse().limit(2 * MAX_UNSENT)).await?;
        for (key, _) in older.into_iter().skip(MAX_UNSENT - 1) {
            batch.delete(key);
        }
    }
    match desk.records().commit(batch).await {
        // Another process has dealt with it.
        Err(DeskError::Conflict(_)) => return Ok(()),
        result => result?,
    }
    match refusal {
        Some(Refusal { reason, .. }) if is_final => {
            tracing::warn!(
                desk = desk.address(),
                id = pending.queue_id(),
                reason,
                "gave up sending a message"
            );
        }
        Some(Refusal { reason, .. }) => {
            tracing::info!(desk = desk.address(), id = pending.queue_id(), reason, "postponed a message");
        }
        None => {}
    }
    Ok(())
}

async fn submit(desk: &Desk, pending: &Pending) -> Result<(), Refusal> {
    let missing = || Refusal { reason: "the content of the message is missing".to_owned(), permanent: true };
    let content = match &pending.content {
        Content::Stored(message) => match desk.mailbox().fetch(message).await {
            Err(DeskError::NotFound(_)) => return Err(missing()),
            fetched => fetched?,
        },
        Content::Parts(_) => {
            let mut content = Vec::new();
            for part in desk.records().get_many::<String>(&pending.part_keys()).await? {
                STANDARD.decode_vec(part.ok_or_else(missing)?.value, &mut content).map_err(|_| missing())?;
            }
            content
        }
    };
    let request = SubmitDeskMailRequest {
        desk: desk.address().to_owned(),
        id: pending.id.to_vec(),
        recipients: pending.to.clone(),
        content,
    };
    let response = desk.admin.submit_desk_mail(request).await.map_err(DeskError::from)?;
    if response.refusal.is_empty() {
        return Ok(());
    }
    Err(Refusal { reason: response.refusal, permanent: response.permanent })
}
