//! Runs a mailbox's scripts for the quarantine, which follows only their redirects.

use std::{num::NonZeroU32, sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use quorumail_access::{
    data::MailboxData,
    groups::{self, CommandFailure, Groups},
};
use quorumail_message::{Address, headers};
use quorumail_quarantine::Redirects;
use quorumail_sieve::Outcome;
use quorumail_store::{CommandId, Forwarding, MailboxRecord, QueueEntry, QueueId, QueueOrigin};

use super::{
    derive,
    evaluate::{Failure, evaluate, redirects},
};
use crate::{decision::Decision, local::LocalDelivery, sending_limits};

const QUERY_TIMEOUT: Duration = Duration::from_secs(10);

/// The Sieve redirects of released messages and digests.
pub struct SieveRedirects {
    groups: Arc<Groups>,
    recipients_per_hour: Option<NonZeroU32>,
}

impl SieveRedirects {
    /// `recipients_per_hour` is the cluster's sending limit.
    pub fn new(groups: Arc<Groups>, recipients_per_hour: Option<NonZeroU32>) -> Self {
        Self { groups, recipients_per_hour }
    }
}

#[async_trait]
impl Redirects for SieveRedirects {
    async fn exist(&self, mailbox: &MailboxRecord) -> Result<bool, CommandFailure> {
        let data = MailboxData::new(Arc::clone(&self.groups), mailbox);
        Ok(!redirects(&self.groups, &data, mailbox).await?.is_empty())
    }

    async fn evaluate(&self, mailbox: &MailboxRecord, message: &[u8]) -> Result<Forwarding, CommandFailure> {
        let (sender, recipient) = (address_in(message, "Return-Path"), address_in(message, "X-Original-To"));
        let delivery = LocalDelivery {
            id: groups::random_queue_id(),
            mailbox,
            reverse_path: sender.as_ref(),
            recipient: recipient.as_ref().unwrap_or(&mailbox.address),
            message: without_spam_fields(message),
            decision: Decision::default(),
            received: groups::now(),
            command: groups::random_command(),
            is_shared: false,
        };
        let data = MailboxData::new(Arc::clone(&self.groups), mailbox);
        let outcome = match evaluate(&self.groups, &data, &delivery, QUERY_TIMEOUT).await {
            Ok((outcome, _)) => outcome,
            Err(Failure::Script(_)) => Outcome::keep(),
            Err(Failure::Temporary(failure)) => return Err(failure),
        };
        let keep_copy = !outcome.copies.is_empty() || outcome.has_denied_redirect;
        Ok(Forwarding { to: outcome.redirects, keep_copy })
    }

    async fn refused_targets(
        &self,
        mailbox: &MailboxRecord,
        to: &[Address],
        id: Option<QueueId>,
        message: &Bytes,
    ) -> Result<Vec<Address>, CommandFailure> {
        crate::rules::refused_targets(&self.groups, None, id, (mailbox, Some(&mailbox.address)), to, message)
            .await
            .map_err(CommandFailure::Unavailable)
    }

    async fn apply_rules(
        &self,
        entry: &mut QueueEntry,
        origin: &mut QueueOrigin,
        message: &mut Bytes,
    ) -> Result<(), CommandFailure> {
        crate::rules::on_forward(&self.groups, None, entry, origin, message)
            .await
            .map_err(CommandFailure::Unavailable)
    }

    async fn count(
        &self,
        mailbox: &MailboxRecord,
        targets: usize,
        release: CommandId,
    ) -> Result<Option<String>, CommandFailure> {
        let Some(limit) = sending_limits::limit_of(&self.groups, mailbox, self.recipients_per_hour) else {
            return Ok(None);
        };
        let count =
            sending_limits::count(&self.groups, mailbox, targets, limit, derive(release, "count"), true);
        Ok(count.await?.map(|cause| cause.to_string()))
    }
}

/// The envelope address that final delivery recorded in the first field of this name.
fn address_in(message: &[u8], name: &str) -> Option<Address> {
    let field = headers::fields(message).find(|field| field.is(name))?;
    let (_, value) = std::str::from_utf8(field.raw).ok()?.split_once(':')?;
    Address::parse_foreign(value.trim().trim_matches(['<', '>'])).ok()
}

/// A release overrules the verdict, so a rule for spam must not match.
fn without_spam_fields(message: &[u8]) -> Bytes {
    let header: usize = headers::fields(message).map(|field| field.raw.len()).sum();
    let kept = headers::fields(message).filter(|field| !field.name.starts_with(b"X-Spam-"));
    let mut parts: Vec<&[u8]> = kept.map(|field| field.raw).collect();
    parts.push(&message[header..]);
    parts.concat().into()
}
