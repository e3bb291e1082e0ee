//! Creates an EmailSubmission: the checks of SMTP submission in the same order, with refusals as SetErrors. RFC 8621 7.5.

use std::borrow::Cow;

use bytes::Bytes;
use quorumail_access::groups;
use quorumail_events::{Client, Refused};
use quorumail_message::{Address, headers::header_section, transfer::transfer_form};
use quorumail_pipeline::{Accepted, Envelope, Origin, Rejection, Submission};
use serde::Deserialize;
use serde_json::Value;

use super::{
    envelope::{EnvelopeSpec, Parsed, invalid_recipients},
    history::{ADDED_KEY, History, MAX_ATTEMPTS, Record, Stage},
};
use crate::{
    account::Account,
    args::Object,
    call::Call,
    email::{
        headers,
        stored::{self, blocking},
    },
    error::{MethodError, SetError, Validation},
    identity, records,
};

/// Copies of a message while it is normalised, checked and signed.
const MESSAGE_COPIES: usize = 4;
/// Bytes of a message's header. Its addresses take many times as much when they are parsed.
const MAX_HEADER_BYTES: usize = 512 << 10;
/// Delayed submissions of one user.
const MAX_PENDING: usize = 100;

/// Sends the email, and returns the submission's record. `since` is the version of the history when the call began.
pub(super) async fn send(
    call: &Call<'_>,
    account: &Account,
    object: &Object,
    since: u64,
) -> Result<Record, SetError> {
    let mut validation = Validation::default();
    validation.only(&["identityId", "emailId", "envelope"], object);
    let id = |name: &str| call.resolve(object.get(name).and_then(Value::as_str).unwrap_or_default());
    let (identity_id, email_id) = (id("identityId"), id("emailId"));
    let identity = identity::address(call, &identity_id).await?;
    let identity = identity.ok_or_else(|| SetError::invalid("identityId", "there is no such identity"));
    let no_email = || SetError::invalid("emailId", "there is no such email");
    let email = stored::find(account, &email_id).await?.ok_or_else(no_email);
    validation.check(identity.clone().map(drop));
    validation.check(email.clone().map(drop));
    validation.finish()?;
    let (identity, email) = (identity?, email?);
    let (size, limit) = (email.size as usize, call.jmap.max_message_size);
    if size > limit {
        return Err(too_large(limit));
    }
    let _memory = call.jmap.memory().replicate(size, MESSAGE_COPIES).await?;
    let raw = stored::read(account, &email, 0..size).await?.ok_or_else(no_email)?;
    let body = blocking(move || match transfer_form(&raw) {
        Cow::Owned(repaired) => Bytes::from(repaired),
        Cow::Borrowed(_) => raw.clone(),
    })
    .await?;

    let spec = envelope(call, object, &identity, header_section(&body))?;
    // By a clock that has jumped ahead, tomorrow would be in the past, and the message would leave at once.
    let now = groups::now();
    let parsed = spec.parse(groups::due_time())?;
    check(call, &parsed, &body).await?;
    let record = Record {
        id: format!("S{}", groups::random_queue_id()),
        identity_id,
        email_id,
        thread_id: email.thread_id.clone(),
        envelope: spec,
        send_at: parsed.release.unwrap_or(now),
        is_delayed: parsed.release.is_some(),
        stage: Stage::Accepting,
        is_destroyed: false,
        first_version: None,
        version: 0,
    };
    let record = announce(call, record, since).await?;
    if record.stage == Stage::Accepting { submit(call, record, parsed, body).await } else { Ok(record) }
}

/// The given envelope, or the one that the header implies.
fn envelope(
    call: &Call<'_>,
    object: &Object,
    identity: &Address,
    header: &[u8],
) -> Result<EnvelopeSpec, SetError> {
    if header.len() > MAX_HEADER_BYTES {
        let text = format!("the header may have at most {MAX_HEADER_BYTES} bytes");
        return Err(SetError::new("invalidEmail").describe(text).with("properties", vec!["headers"]));
    }
    let authors = headers::addresses(header, "From");
    if authors.is_empty() {
        let error = SetError::new("invalidEmail").describe("the message has no From address");
        return Err(error.with("properties", vec!["from"]));
    }
    if let Some(given) = object.get("envelope").filter(|given| !given.is_null()) {
        return EnvelopeSpec::deserialize(given)
            .map_err(|error| SetError::invalid("envelope", error.to_string()));
    }
    let user = &call.user.account;
    let named = headers::addresses(header, "Sender").into_iter().chain(authors).next();
    let named = named.and_then(|named| named.email.parse::<Address>().ok());
    let fallback = if identity.local() == "*" { &user.address } else { identity };
    let sender = named.as_ref().filter(|named| call.jmap.pipeline.may_send_as(user, named));
    Ok(EnvelopeSpec::of_header(sender.unwrap_or(fallback), header))
}

/// What SMTP checks at MAIL and RCPT, and the From field. Unlike SMTP, one refused recipient stops the message.
async fn check(call: &Call<'_>, envelope: &Parsed, body: &[u8]) -> Result<(), SetError> {
    let (pipeline, user) = (&call.jmap.pipeline, &call.user.account.address);
    let log = |command: &'static str, to: Vec<String>, rejection: &Rejection| {
        let client = Client {
            address: call.user.client,
            helo: String::new(),
            tls: true,
            user: Some(user.to_string()),
        };
        let from = envelope.reverse_path.as_ref().map(Address::to_string).unwrap_or_default();
        Refused { client, command, from, to, reply: rejection.to_string() }.record();
    };
    if let Err(rejection) =
        pipeline.check_sender(envelope.reverse_path.as_ref(), Some(user), Origin::Submission)
    {
        log("MAIL", Vec::new(), &rejection);
        return Err(refusal(
            if rejection.code == 553 { "forbiddenMailFrom" } else { "forbiddenToSend" },
            &rejection,
        ));
    }
    let mut refused = Vec::new();
    for (address, given) in &envelope.recipients {
        let Err(rejection) = pipeline.check_recipient(address, Some(user)).await else { continue };
        log("RCPT", vec![address.to_string()], &rejection);
        if rejection.code < 500 {
            return Err(refusal("serverUnavailable", &rejection));
        }
        refused.push((given.clone(), rejection.text));
    }
    if !refused.is_empty() {
        return Err(invalid_recipients(refused));
    }
    pipeline.check_author(user, body).map_err(|rejection| {
        log("DATA", envelope.recipients.iter().map(|(address, _)| address.to_string()).collect(), &rejection);
        refusal("forbiddenFrom", &rejection)
    })
}

/// Writes the record, or returns that of an earlier request which this one repeats.
async fn announce(call: &Call<'_>, record: Record, since: u64) -> Result<Record, SetError> {
    let data = call.mailbox.data();
    for _ in 0..MAX_ATTEMPTS {
        // Before the history, which may take several reads.
        let added = data.get(&[ADDED_KEY]).await?.pop().map_or(0, |stored| stored.version);
        let history = History::read(&data).await?;
        if let Some(earlier) = history.same_request(&record.email_id, &record.envelope, since) {
            return Ok(earlier.clone());
        }
        if record.is_delayed && history.pending().count() >= MAX_PENDING {
            return Err(
                SetError::new("rateLimit").describe(format!("at most {MAX_PENDING} messages can be delayed"))
            );
        }
        let mut writes = history.pruning();
        writes.extend([record.put(), records::put(ADDED_KEY, &0)]);
        if data.commit(vec![records::unchanged(ADDED_KEY, added)], writes).await? {
            return Ok(record);
        }
    }
    Err(MethodError::unavailable().into())
}

async fn submit(
    call: &Call<'_>,
    mut record: Record,
    parsed: Parsed,
    body: Bytes,
) -> Result<Record, SetError> {
    let (jmap, user, data) = (call.jmap, &call.user.account, call.mailbox.data());
    let Parsed { reverse_path, recipients, mut parameters, .. } = parsed;
    let recipients: Vec<Address> = recipients.into_iter().map(|(address, _)| address).collect();
    parameters.smtputf8 = !header_section(&body).is_ascii()
        || recipients.iter().chain(&reverse_path).any(|address| !address.local().is_ascii());
    let envelope = Envelope {
        remote: call.user.client,
        helo: jmap.hostname.to_string(),
        esmtp: true,
        tls: true,
        origin: Origin::Submission,
        user: Some(user.address.clone()),
        reverse_path,
        recipients,
        eight_bit: !body.is_ascii(),
    };
    let id = record.queue_id().ok_or_else(MethodError::unavailable)?;
    let release = record.is_delayed.then_some(record.send_at);
    match jmap.pipeline.submit(user, Submission { id, envelope, parameters, release }, body).await {
        Ok(accepted) => {
            record.stage = Stage::Accepted;
            record.is_delayed &= matches!(accepted, Accepted::Queued(_));
            // The message is durable, so this is a success even if the record cannot say so. It cannot be cancelled then.
            let is_recorded = record.settle(&data, record.put()).await.is_ok();
            record.is_delayed &= is_recorded;
            Ok(record)
        }
        // The message may have been stored, so the record stays for the client's retry.
        Err(rejection) if rejection.code == 451 => Err(refusal("serverUnavailable", &rejection)),
        Err(rejection) => {
            drop(record.settle(&data, record.delete()).await);
            Err(match rejection.enhanced {
                "5.3.4" => too_large(jmap.max_message_size),
                "4.3.1" => refusal("serverUnavailable", &rejection),
                _ => refusal("forbiddenToSend", &rejection),
            })
        }
    }
}

fn refusal(kind: &'static str, rejection: &Rejection) -> SetError {
    SetError::new(kind).describe(rejection.text.as_str()).with("smtpReply", rejection.to_string())
}

fn too_large(limit: usize) -> SetError {
    SetError::new("tooLarge")
        .describe(format!("a message may have at most {limit} bytes"))
        .with("maxSize", limit)
}
