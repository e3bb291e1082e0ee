//! Adds emails to an account: from properties (`Email/set`), from a blob (`Email/import`) and from another account
//! (`Email/copy`). RFC 8621 4.6 to 4.8.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use quorumail_access::{
    groups,
    mailbox::{Edit, FolderKey, MailboxError, Rights, emails::Email},
};
use quorumail_memory::Reservation;
use quorumail_message::headers::header_section;
use quorumail_store::{Flags, Timestamp, Uid, thread_link};
use quorumail_text::{content_hash, email_id_of, thread_id};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    draft::{self, Segment},
    headers, keywords, set,
    stored::{self, blocking},
    update,
};
use crate::{
    account::{Account, AccountFolder},
    args::{Args, MethodResult, Object, SetArgs, SetResponse, or_default},
    blobs,
    call::Call,
    conditional, dates,
    error::{MethodError, SetError, Validation},
};

/// Room for the fields that delivery adds, so that received mail can be copied and imported. As for IMAP APPEND.
const DELIVERY_HEADER_BYTES: usize = 256 << 10;
/// Seconds by which the date of a new draft may be moved so that it gets an id of its own.
const MAX_DATE_SHIFT: i64 = 30;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ImportArgs {
    account_id: String,
    if_in_state: Option<String>,
    emails: BTreeMap<String, Object>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct CopyArgs {
    from_account_id: String,
    if_from_in_state: Option<String>,
    account_id: String,
    if_in_state: Option<String>,
    create: BTreeMap<String, Object>,
    #[serde(default, deserialize_with = "or_default")]
    on_success_destroy_original: bool,
    destroy_from_if_in_state: Option<String>,
}

/// Where a new email goes, and its metadata.
struct Target<'a> {
    account: &'a Account,
    /// At least one.
    folders: Vec<&'a AccountFolder>,
    flags: Option<Flags>,
    received: Option<Timestamp>,
    replaced: Vec<(FolderKey, Uid, Edit)>,
}

/// Creates one email of an `Email/set`, in place of those of the `replaced` emails that are still drafts.
pub(super) async fn create(
    call: &Call<'_>,
    account: &Account,
    object: Object,
    replaced: &[String],
) -> Result<Value, SetError> {
    let (errors, object) = blocking(move || (draft::errors(&object), object)).await?;
    let mut validation = Validation::default();
    for invalid in errors {
        validation.require(false, &invalid.property, &invalid.reason);
    }
    let mut target = Target::new(call, account, &object, validation)?;
    target.replaced = super::versions::removals(account, replaced).await?;
    let (domain, now, limit) =
        (account.user.address.domain().to_string(), groups::now(), account.jmap.max_message_size);
    let segments = blocking(move || draft::build(&object, &domain, now.0, limit)).await?;
    let segments = segments.map_err(|invalid| SetError::invalid(&invalid.property, invalid.reason))?;
    let (raw, _memory) = assemble(account, segments.ok_or_else(|| too_large(limit))?).await?;
    // A client that saves an unchanged draft also destroys the old one, so the two must not have the same id.
    let dates = match target.received {
        Some(given) => vec![given],
        None => (0..MAX_DATE_SHIFT).map(|seconds| now.plus_millis(seconds * 1000)).collect(),
    };
    target.add(raw, dates).await
}

pub(crate) async fn import(call: &mut Call<'_>, args: Args) -> MethodResult {
    let ImportArgs { account_id, if_in_state, emails } = args.parse()?;
    let account = call.account(&account_id).await?;
    let state = stored::state(&account).await?;
    let mut response = SetResponse::begin(&account_id, emails.len(), if_in_state.as_deref(), &state)?;
    let conditions = account.mailbox.if_email_state(account.mailbox_id, if_in_state.as_deref());
    let changes = async {
        for (creation_id, object) in &emails {
            response.create(creation_id, import_one(call, &account, object).await);
        }
        only_creations(response.finish(stored::state(&account).await.ok().as_deref()))
    };
    conditional::run(conditions, Box::pin(changes)).await
}

pub(crate) async fn copy(call: &mut Call<'_>, args: Args) -> MethodResult {
    let args: CopyArgs = args.parse()?;
    if args.from_account_id == args.account_id {
        return Err(MethodError::invalid_arguments("fromAccountId and accountId must differ"));
    }
    let account = call.account(&args.account_id).await?;
    let from = call.account(&args.from_account_id).await.map_err(|error| match error.kind {
        "accountNotFound" => MethodError::new("fromAccountNotFound"),
        _ => error,
    })?;
    let state = stored::state(&account).await?;
    let mut response =
        SetResponse::begin(&args.account_id, args.create.len(), args.if_in_state.as_deref(), &state)?;
    let ids: Vec<String> = args
        .create
        .values()
        .map(|object| call.resolve(object.get("id").and_then(Value::as_str).unwrap_or_default()))
        .collect();
    let (from_state, found) = stored::locate(&from, &ids).await?;
    if args.if_from_in_state.as_ref().is_some_and(|expected| *expected != from_state) {
        return Err(MethodError::new("stateMismatch"));
    }
    let conditions = account.mailbox.if_email_state(account.mailbox_id, args.if_in_state.as_deref());
    let mut originals = Vec::new();
    let changes = async {
        for (((creation_id, object), id), original) in args.create.iter().zip(ids).zip(found) {
            let outcome = copy_one(call, (&from, original), &account, object).await;
            originals.extend(outcome.is_ok().then_some(id));
            response.create(creation_id, outcome);
        }
        only_creations(response.finish(stored::state(&account).await.ok().as_deref()))
    };
    let mut response = conditional::run(conditions, Box::pin(changes)).await?;
    response["fromAccountId"] = args.from_account_id.as_str().into();
    if args.on_success_destroy_original {
        let destroy = SetArgs {
            account_id: args.from_account_id,
            if_in_state: args.destroy_from_if_in_state,
            create: BTreeMap::new(),
            update: BTreeMap::new(),
            destroy: originals,
        };
        let result = set::apply(call, destroy).await;
        call.also_respond("Email/set", result);
    }
    Ok(response)
}

async fn import_one(call: &Call<'_>, account: &Account, object: &Object) -> Result<Value, SetError> {
    let target = Target::new(call, account, object, only_metadata_and("blobId", object))?;
    let missing = || SetError::invalid("blobId", "there is no such blob");
    let blob_id = object.get("blobId").and_then(Value::as_str).ok_or_else(missing)?;
    let blob = blobs::find(account, blob_id).await?.ok_or_else(missing)?;
    let _memory = account.jmap.memory().replicate(blob.stored_size(), 2).await?;
    let raw = blob.load().await?.ok_or_else(missing)?;
    if !stored::is_message(&raw) {
        return Err(SetError::new("invalidEmail").describe("the blob does not start with a header field"));
    }
    let in_header = || headers::received_at(header_section(&raw)).map(|seconds| Timestamp(seconds * 1000));
    let received = target.received.or_else(in_header).unwrap_or_else(groups::now);
    target.add(raw, vec![received]).await
}

async fn copy_one(
    call: &Call<'_>,
    (from, original): (&Account, Option<Email>),
    account: &Account,
    object: &Object,
) -> Result<Value, SetError> {
    let mut target = Target::new(call, account, object, only_metadata_and("id", object))?;
    let original = original.ok_or_else(SetError::not_found)?;
    let size = original.size as usize;
    let _memory = account.jmap.memory().replicate(size, 2).await?;
    let raw = stored::read(from, &original, 0..size).await?.ok_or_else(SetError::not_found)?;
    target.flags.get_or_insert_with(|| stored::flags(&original));
    target.add(raw, vec![target.received.unwrap_or(original.received)]).await
}

/// Fills in the blobs. They are read one at a time, under a single reservation that also covers the result.
async fn assemble(account: &Account, segments: Vec<Segment>) -> Result<(Bytes, Reservation), SetError> {
    let limit = account.jmap.max_message_size;
    let (mut found, mut missing, mut estimate, mut largest) = (HashMap::new(), Vec::new(), 0usize, 0usize);
    for segment in &segments {
        match segment {
            Segment::Literal(bytes) => estimate += bytes.len(),
            Segment::Blob { id, .. } => match blobs::find(account, id).await? {
                Some(blob) => {
                    estimate += blob.stored_size() / 5 * 7;
                    largest = largest.max(blob.stored_size());
                    found.insert(id.clone(), blob);
                }
                None => missing.push(id.clone()),
            },
        }
    }
    if !missing.is_empty() {
        return Err(blobs_not_found(missing));
    }
    let memory = account.jmap.memory().replicate(estimate.min(limit) + 2 * largest, 1).await?;
    let mut raw: Vec<u8> = Vec::with_capacity(estimate.min(limit));
    for segment in segments {
        match segment {
            Segment::Literal(bytes) => raw.extend(bytes),
            Segment::Blob { id, is_message } => {
                let Some(content) = found[&id].load().await? else {
                    missing.push(id);
                    continue;
                };
                let encoded = if is_message { content.len() } else { content.len() / 3 * 4 };
                if raw.len() + encoded > limit {
                    return Err(too_large(limit));
                }
                raw = blocking(move || {
                    draft::append_blob(&mut raw, &content, is_message);
                    raw
                })
                .await?;
            }
        }
        if raw.len() > limit {
            return Err(too_large(limit));
        }
    }
    if missing.is_empty() { Ok((raw.into(), memory)) } else { Err(blobs_not_found(missing)) }
}

impl<'a> Target<'a> {
    fn new(
        call: &Call<'_>,
        account: &'a Account,
        object: &Object,
        mut validation: Validation,
    ) -> Result<Self, SetError> {
        let given = |name: &str| object.get(name).filter(|value| !value.is_null());
        let folders =
            validation.check(update::folders(call, account, given("mailboxIds").unwrap_or(&Value::Null)));
        let flags = validation.check(given("keywords").map(keywords::to_flags).transpose());
        let received = validation.check(dates::property("receivedAt", given("receivedAt")));
        validation.finish()?;
        for folder in &folders {
            update::require(folder, Rights::INSERT, "add mail to")?;
        }
        Ok(Self { account, folders, flags, received, replaced: Vec::new() })
    }

    /// Stores the message in all folders or none, with the first of `dates` that gives it an unused id.
    async fn add(&self, raw: Bytes, dates: Vec<Timestamp>) -> Result<Value, SetError> {
        let (account, limit) = (self.account, self.account.jmap.max_message_size);
        if raw.len() > limit + DELIVERY_HEADER_BYTES {
            return Err(too_large(limit));
        }
        let content = raw.clone();
        let (hash, mut thread) = blocking(move || (content_hash(&content), thread_id(&content))).await?;
        let ids: Vec<String> = dates.iter().map(|date| email_id_of(hash, date.0)).collect();
        let Some(unused) = stored::locate(account, &ids).await?.1.iter().position(Option::is_none) else {
            return Err(SetError::new("alreadyExists").with("existingId", json!(ids.first())));
        };
        let flags = self.flags.clone().unwrap_or_default();
        if account.mailbox.has_atomic_edits() {
            let folders = self.folders.iter().map(|folder| folder.folder.id).collect();
            let added = account
                .mailbox
                .append_replacing(self.replaced.clone(), folders, flags, dates[unused], raw.clone())
                .await;
            added.map_err(|error| if error.is_conflict() { MailboxError::Unavailable } else { error })?;
        } else {
            self.add_stepwise(&raw, flags, dates[unused]).await?;
        }
        // The store may have joined a reply to another thread than its header names.
        if thread_link(&raw).is_some_and(|link| !link.is_first)
            && let Ok(Some(email)) = stored::find(account, &ids[unused]).await
        {
            thread = email.thread_id;
        }
        Ok(json!({"id": ids[unused], "blobId": ids[unused], "threadId": thread, "size": raw.len()}))
    }

    /// With the commands of format level 3, during a rolling update.
    async fn add_stepwise(&self, raw: &Bytes, flags: Flags, date: Timestamp) -> Result<(), SetError> {
        let (account, mailbox, date) = (self.account, &self.account.mailbox, Some(date));
        let mut added = Vec::new();
        for folder in &self.folders {
            let name = &folder.folder.name;
            let result = match added.first() {
                // The body is then stored once.
                Some(&(from, uid)) if account.is_own() => mailbox
                    .copy(from, &[uid], name, false)
                    .await
                    .map(|(_, pairs)| pairs.first().map(|pair| pair.1)),
                _ => mailbox.append(name, flags.clone(), date, raw.clone()).await.map(|(_, uid)| Some(uid)),
            };
            match result {
                Ok(uid) => added.extend(uid.map(|uid| (folder.folder.id, uid))),
                Err(error) => {
                    for (folder, uid) in added {
                        drop(update::stepwise::expunge(mailbox, folder, &[uid]).await);
                    }
                    return Err(error.into());
                }
            }
        }
        Ok(())
    }
}

fn only_metadata_and(property: &str, object: &Object) -> Validation {
    let mut validation = Validation::default();
    validation.only(&[property, "mailboxIds", "keywords", "receivedAt"], object);
    validation.require(object.get(property).is_some_and(Value::is_string), property, "it must be an id");
    validation
}

fn only_creations(mut response: Value) -> Value {
    if let Some(members) = response.as_object_mut() {
        members.retain(|name, _| {
            !["updated", "destroyed", "notUpdated", "notDestroyed"].contains(&name.as_str())
        });
    }
    response
}

fn too_large(limit: usize) -> SetError {
    SetError::new("tooLarge")
        .describe(format!("a message may have at most {limit} bytes, with its attachments encoded"))
}

fn blobs_not_found(ids: Vec<String>) -> SetError {
    SetError::new("blobNotFound")
        .describe("an attachment has expired or does not exist")
        .with("notFound", ids)
}
