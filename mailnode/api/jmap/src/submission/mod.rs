//! EmailSubmission: sends an Email through the pipeline of SMTP submission, at once or after a delay in which it can be
//! cancelled. RFC 8621 7, RFC 4865.

mod envelope;
mod history;
pub(crate) mod query;
mod send;

use std::collections::{BTreeMap, HashMap};

use quorumail_store::{RecordCommit, Timestamp, mailbox_data};
use serde::Deserialize;

use self::history::{History, Record, Stage};
use crate::{
    args::{Args, ChangesArgs, GetArgs, MethodResult, Object, SetArgs, or_default},
    call::Call,
    email,
    error::{MethodError, SetError, Validation},
};

/// `maxDelayedSend`.
pub(crate) const MAX_DELAY_SECONDS: u32 = 30 * 24 * 60 * 60;

const PROPERTIES: [&str; 10] = [
    "id",
    "identityId",
    "emailId",
    "threadId",
    "envelope",
    "sendAt",
    "undoStatus",
    "deliveryStatus",
    "dsnBlobIds",
    "mdnBlobIds",
];

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SubmissionSetArgs {
    #[serde(flatten)]
    set: SetArgs,
    #[serde(default, deserialize_with = "or_default")]
    on_success_update_email: BTreeMap<String, Object>,
    #[serde(default, deserialize_with = "or_default")]
    on_success_destroy_email: Vec<String>,
}

pub(crate) async fn get(call: &mut Call<'_>, args: Args) -> MethodResult {
    let args: GetArgs = args.parse()?;
    let history = read(call, &args.account_id).await?;
    let all = history.visible().map(|record| describe(call, record, history.now())).collect();
    args.select(call, &history.state(), &PROPERTIES, all)
}

pub(crate) async fn changes(call: &mut Call<'_>, args: Args) -> MethodResult {
    let args: ChangesArgs = args.parse()?;
    let (history, limit) = (read(call, &args.account_id).await?, args.max_changes()?);
    let changes = history
        .changes(&args.since_state)
        .filter(|changes| changes.created.len() + changes.updated.len() + changes.destroyed.len() <= limit);
    Ok(args.response(&changes.ok_or_else(MethodError::cannot_calculate_changes)?))
}

pub(crate) async fn set(call: &mut Call<'_>, args: Args) -> MethodResult {
    let SubmissionSetArgs { set: args, on_success_update_email, on_success_destroy_email } = args.parse()?;
    let (state, since) =
        read(call, &args.account_id).await.map(|history| (history.state(), history.version()))?;
    let mut response = args.begin(&state)?;
    let has_changes = !(args.create.is_empty() && args.update.is_empty() && args.destroy.is_empty());
    if args.if_in_state.is_some()
        && has_changes
        && call.mailbox.has_atomic_edits()
        && !History::claim(&call.mailbox.data(), &state).await?
    {
        return Err(MethodError::new("stateMismatch"));
    }
    let account = call.account(&args.account_id).await?;
    // The email of each submission that was created, updated or destroyed.
    let mut emails = HashMap::new();
    for (creation_id, object) in &args.create {
        let outcome = send::send(call, &account, object, since).await.map(|record| {
            call.created(creation_id, &record.id);
            let mut created = describe(call, &record, quorumail_access::groups::now());
            if let Some(created) = created.as_object_mut() {
                created.retain(|name, _| object.get(name).is_none_or(|given| given.is_null()));
            }
            emails.insert(record.id, record.email_id);
            created
        });
        response.create(creation_id, outcome);
    }
    for (id, patch) in &args.update {
        let id = call.resolve(id);
        let outcome = update(call, &id, patch).await;
        response.update(&id, outcome.map(|email_id| drop(emails.insert(id.clone(), email_id))));
    }
    for id in &args.destroy {
        let id = call.resolve(id);
        let outcome = destroy(call, &id).await;
        response.destroy(&id, outcome.map(|email_id| drop(emails.insert(id.clone(), email_id))));
    }

    let email_of = |id: &str| emails.get(&call.resolve(id)).cloned();
    let follow_up = SetArgs {
        account_id: args.account_id.clone(),
        if_in_state: None,
        create: BTreeMap::new(),
        update: on_success_update_email
            .into_iter()
            .filter_map(|(id, patch)| Some((email_of(&id)?, patch)))
            .collect(),
        destroy: on_success_destroy_email.iter().filter_map(|id| email_of(id)).collect(),
    };
    if !follow_up.update.is_empty() || !follow_up.destroy.is_empty() {
        let result = email::set::apply(call, follow_up).await;
        call.also_respond("Email/set", result);
    }
    let state = History::read(&call.mailbox.data()).await.ok().map(|history| history.state());
    Ok(response.finish(state.as_deref()))
}

/// Adds our property `senderAccountId` if the reverse-path belongs to another mailbox.
fn describe(call: &Call<'_>, record: &Record, now: Timestamp) -> serde_json::Value {
    let mut object = record.to_json(now);
    let sender = record
        .envelope
        .mail_from
        .email
        .parse()
        .ok()
        .and_then(|from| call.jmap.groups.directory().owner(&from));
    if let Some(sender) = sender.filter(|sender| sender.id != call.user.account.id) {
        object["senderAccountId"] = crate::account::account_id(&sender).into();
    }
    object
}

async fn read(call: &Call<'_>, account_id: &str) -> Result<History, MethodError> {
    call.require_own_account(account_id).await?;
    Ok(History::read(&call.mailbox.data()).await?)
}

/// Returns the id of the submission's email.
async fn update(call: &Call<'_>, id: &str, patch: &Object) -> Result<String, SetError> {
    let history = History::read(&call.mailbox.data()).await?;
    let record = history.find(id).ok_or_else(SetError::not_found)?;
    let current = describe(call, record, history.now());
    let mut cancels = false;
    let mut validation = Validation::default();

    for (name, value) in patch.iter().filter(|(name, value)| current.get(name.as_str()) != Some(*value)) {
        cancels = name == "undoStatus" && *value == "canceled";
        validation.require(cancels, name, "only undoStatus can be changed, and only to canceled");
    }
    validation.finish()?;
    if cancels {
        cancel(call, record).await?;
    }
    Ok(record.email_id.clone())
}

async fn cancel(call: &Call<'_>, record: &Record) -> Result<(), SetError> {
    let too_late = || SetError::new("cannotUnsend").describe("the message has been sent");
    let id = record.queue_id().filter(|_| record.is_delayed).ok_or_else(too_late)?;
    let user = &call.user.account;
    let commit = RecordCommit {
        space: mailbox_data::space(user.id),
        conditions: Vec::new(),
        writes: vec![Record { stage: Stage::Canceled, ..record.revised() }.put()],
    };
    match call.jmap.pipeline.cancel(user, id, record.send_at, commit).await {
        Ok(true) => Ok(()),
        Ok(false) => {
            // A concurrent request may have cancelled it.
            let history = History::read(&call.mailbox.data()).await?;
            history.find(&record.id).filter(|now| now.stage == Stage::Canceled).map(drop).ok_or_else(too_late)
        }
        Err(_) => Err(MethodError::unavailable().into()),
    }
}

/// Forgets a submission, which does not stop its message (RFC 8621 7.5). Returns the id of its email.
async fn destroy(call: &Call<'_>, id: &str) -> Result<String, SetError> {
    let data = call.mailbox.data();
    let history = History::read(&data).await?;
    let record = history.find(id).ok_or_else(SetError::not_found)?;
    let tombstone = Record { is_destroyed: true, envelope: Default::default(), ..record.revised() };
    if !data.commit(vec![record.unchanged()], vec![tombstone.put()]).await? {
        return Err(MethodError::unavailable().into());
    }
    Ok(record.email_id.clone())
}
