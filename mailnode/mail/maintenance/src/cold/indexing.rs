//! Indexes the mailboxes of one replica ahead: the large ones for listing or, with cold storage, all completely.

use std::{collections::HashMap, time::Duration};

use bytes::Bytes;
use quorumail_access::groups;
use quorumail_consensus::GroupId;
use quorumail_replica::with_remote_bodies;
use quorumail_store::{FolderAddress, FolderId, IndexScope, IndexStep, MailboxId, Op, Store};

use super::{
    Context, Failure, REQUEST_TIMEOUT, is_due,
    throttle::{Pauses, Throttle},
};

/// Messages from which a mailbox is indexed for listing. A smaller one is quickly indexed on first use.
const LARGE_MAILBOX: u64 = 1000;
/// Between two scans for large mailboxes that have changed.
const LISTING_INTERVAL: Duration = Duration::from_secs(10);
const LISTING_PAUSES: Pauses = Pauses { busy: 32, idle: 2 };
/// Cold storage must keep up with incoming mail, or the volume fills.
pub(super) const COLD_PAUSES: Pauses = Pauses { busy: 4, idle: 1 };

#[derive(Default)]
pub(super) struct Indexing {
    scope: Option<IndexScope>,
    /// The MODSEQ at which each mailbox was indexed in that scope.
    indexed: HashMap<MailboxId, u64>,
    scanned: Option<tokio::time::Instant>,
}

impl Indexing {
    /// Whether a run in [`IndexScope::Listing`] would scan the mailboxes now.
    pub(super) fn is_listing_due(&self) -> bool {
        self.scope != Some(IndexScope::Listing) || is_due(self.scanned, LISTING_INTERVAL)
    }

    /// Returns whether it has indexed every mailbox. One that fails does not hold up the others.
    pub(super) async fn run(
        &mut self,
        context: &Context,
        group: u32,
        scope: IndexScope,
        throttle: &mut Throttle,
    ) -> Result<bool, Failure> {
        if self.scope != Some(scope) {
            *self = Self { scope: Some(scope), ..Self::default() };
        }
        let is_listing = scope == IndexScope::Listing;
        if is_listing && !self.is_listing_due() {
            return Ok(false);
        }
        self.scanned = Some(tokio::time::Instant::now());
        let mut mailboxes = context.store(move |store| store.mailbox_summaries(group)).await?;
        mailboxes.retain(|mailbox| !is_listing || mailbox.messages >= LARGE_MAILBOX);
        let (before, mut result) = (std::mem::take(&mut self.indexed), Ok(true));
        for mailbox in mailboxes {
            let indexed = match before.get(&mailbox.id) == Some(&mailbox.mod_seq) {
                true => Ok(true),
                false => index_mailbox(context, group, mailbox.id, scope, throttle).await,
            };
            if matches!(indexed, Ok(true)) {
                self.indexed.insert(mailbox.id, mailbox.mod_seq);
            } else if result.is_ok() {
                result = indexed;
            }
        }
        result
    }
}

async fn index_mailbox(
    context: &Context,
    group: u32,
    mailbox: MailboxId,
    scope: IndexScope,
    throttle: &mut Throttle,
) -> Result<bool, Failure> {
    if !track(context, group, mailbox).await? {
        return Ok(false);
    }
    let mut from = FolderAddress { group, mailbox, folder: FolderId(0) };
    loop {
        let work = move |store: &Store| store.index_ahead(from, scope);
        let (step, pauses) = if scope == IndexScope::Listing {
            let local = context.store(move |store| match work(store) {
                // Copy-back is about to bring the body.
                Err(error) if error.is_remote_miss() => Ok(IndexStep::Postponed),
                step => step,
            });
            (local.await, LISTING_PAUSES)
        } else {
            (with_remote_bodies(&context.groups.store, work).await.map_err(Failure::from), COLD_PAUSES)
        };
        throttle.pause(pauses).await;
        match step? {
            IndexStep::Continue(folder) => from.folder = folder,
            end => return Ok(end == IndexStep::Done),
        }
    }
}

/// Starts the mailbox's email history. Returns false until this replica has applied that.
async fn track(context: &Context, group: u32, mailbox: MailboxId) -> Result<bool, Failure> {
    let is_untracked = move |store: &Store| store.is_untracked(group, mailbox);
    // The command would recreate a deleted mailbox that is purged meanwhile.
    if context.groups.directory().mailbox(mailbox).is_none() || !context.store(is_untracked).await? {
        return Ok(true);
    }
    context.groups.directory_is_current().await?;
    if context.groups.directory().mailbox(mailbox).is_some() {
        let op = Op::TrackEmails { mailbox, secret: rand::random() };
        context
            .groups
            .propose(GroupId(group), groups::random_command(), op, Bytes::new(), REQUEST_TIMEOUT)
            .await?;
        context.groups.consensus.catch_up(GroupId(group), REQUEST_TIMEOUT).await?;
    }
    Ok(!context.store(is_untracked).await?)
}
