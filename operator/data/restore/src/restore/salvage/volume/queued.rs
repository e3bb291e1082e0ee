//! Salvages queue entries and posts to mailing lists. They return held, because the old nodes may have sent them.

use std::{collections::BTreeMap, ops::ControlFlow, sync::Arc};

use quorumail_client::admin::AdminError;
use quorumail_proto::{
    admin::{FindQueuedRequest, Presence},
    message,
};
use quorumail_store::{ListId, Provenance, QueueClass, QueueEntry, QueueId, QueueOrigin, Store};

use super::{
    Label, Run, SOUGHT_AT_ONCE,
    accounts::{self, Match},
    read,
};
use crate::restore::{RestoreError, cut::Cut, lists, queue, retry::with_retries};

impl Run<'_, '_> {
    pub(super) async fn queue(&self, group: u32) -> Result<(), RestoreError> {
        let (store, divergence) = (&self.volume.store, self.volume.divergences[&group].clone());
        let mut entries = queue::read(store, group, &Cut::default(), move |export, found| {
            export.queue(&mut |(entry, body)| match divergence.provenance(body.id()) {
                Provenance::Common => Ok(ControlFlow::Continue(())),
                provenance => Ok(found((export.queue_origin(entry.id)?, entry, provenance), body)),
            })
        });
        while let Some(read) = entries.recv().await {
            let ((mut origin, mut entry, provenance), body) = read?;
            let (id, name) = (entry.id, entry.id.to_string());
            let sender = entry.reverse_path.as_ref().map_or_else(|| "<>".to_owned(), ToString::to_string);
            let label = Label { owner: &sender, kind: "queued messages, held", example: &name };
            let presence = self.find_queued(group, &[id]).await?[0];
            if presence == Presence::Lacking
                && let Some(obstacle) = self.readdress(&mut entry, &mut origin).await?
            {
                self.pass_over(&label, &obstacle);
                continue;
            }
            if !self.is_wanted(&label, provenance, presence) {
                continue;
            }
            let (eight_bit, entry) = (entry.eight_bit, queue::to_wire(group, entry, origin));
            let failure = match body {
                Ok(body) => {
                    match with_retries(&name, || {
                        self.admin.restore_queue_entry(entry.clone(), &body, eight_bit)
                    })
                    .await
                    {
                        Ok(_) => None,
                        Err(AdminError::Refused { message, .. }) => Some(message),
                        Err(error) => return Err(error.into()),
                    }
                }
                Err(reason) => Some(reason),
            };
            failure
                .into_iter()
                .for_each(|reason| self.tally.problem(format!("queue entry {name}: {reason}")));
            self.confirm(&label, self.find_queued(group, &[id]).await?[0]);
        }
        Ok(())
    }

    /// The queue names accounts by address, so this gives the sender and the local recipients their current ones, and
    /// drops purged recipients. Returns what has become of an account that keeps the entry from being added.
    async fn readdress(
        &self,
        entry: &mut QueueEntry,
        origin: &mut Option<QueueOrigin>,
    ) -> Result<Option<Match>, RestoreError> {
        if let Some(origin) = origin
            && let Some(id) = origin.account
        {
            match self.account(id.0).await? {
                Match::Found(account) => {
                    origin.address = account.address.parse().unwrap_or(origin.address.clone())
                }
                other => return Ok(Some(other)),
            }
            origin.is_approved = false;
        }
        let directory = self.volume.store.directory();
        for mut recipient in std::mem::take(&mut entry.recipients) {
            if let Some(old) =
                directory.owner(&recipient.address).filter(|_| recipient.class != QueueClass::Remote)
            {
                match self.account(old.id.0).await? {
                    Match::Found(account) if account.address == old.address.key() => {}
                    Match::Found(account) => {
                        recipient.address = account.address.parse().unwrap_or(recipient.address)
                    }
                    Match::Purged | Match::Probe => continue,
                    other => return Ok(Some(other)),
                }
            }
            if entry.recipients.iter().all(|earlier| earlier.address != recipient.address) {
                entry.recipients.push(recipient);
            }
        }
        Ok(entry.recipients.is_empty().then_some(Match::Purged))
    }

    pub(super) async fn posts(&self, group: u32) -> Result<(), RestoreError> {
        let (store, divergence) = (&self.volume.store, self.volume.divergences[&group].clone());
        let select = move |store: &Store| {
            let mut found = BTreeMap::<ListId, Vec<_>>::new();
            let Some(export) = store.export(group)? else { return Ok(found) };
            export.posts(&mut |(post, body)| {
                let provenance = divergence.provenance(body.id());
                if provenance != Provenance::Common {
                    found.entry(post.list).or_default().push((post.id, body.id(), provenance));
                }
                Ok(ControlFlow::Continue(()))
            })?;
            Ok(found)
        };
        for (list, mut posts) in read(store, select).await? {
            let owner = accounts::name(&store.directory(), list.0);
            let label = Label { owner: &owner, kind: "posts, held", example: "" };
            let (account, mut record) = match (self.account(list.0).await?, store.directory().kept_list(list))
            {
                (Match::Found(account), Some(record)) => (account, record),
                (other, _) => {
                    posts.iter().for_each(|_| self.pass_over(&label, &other));
                    continue;
                }
            };
            let ids = |posts: &[(QueueId, _, _)]| posts.iter().map(|post| post.0).collect::<Vec<_>>();
            let mut presences = self.find_queued(account.partition, &ids(&posts)).await?.into_iter();
            posts.retain(|post| presences.next().is_some_and(|found| self.is_wanted(&label, post.2, found)));
            if posts.is_empty() {
                continue;
            }
            Arc::make_mut(&mut record).address = account.address.parse().unwrap_or(record.address.clone());
            let cut = Cut::only(group, posts.iter().map(|post| post.1));
            lists::restore_all_posts(self.admin, store, &[record], &cut, false, &self.tally).await?;
            for presence in self.find_queued(account.partition, &ids(&posts)).await? {
                self.confirm(&label, presence);
            }
        }
        Ok(())
    }

    async fn find_queued(&self, partition: u32, ids: &[QueueId]) -> Result<Vec<Presence>, RestoreError> {
        let mut presences = Vec::new();
        for some in ids.chunks(SOUGHT_AT_ONCE) {
            let request = message!(FindQueuedRequest {
                partition,
                ids: some.iter().map(ToString::to_string).collect()
            });
            presences.extend(with_retries("the queue", || self.admin.find_queued(&request)).await?);
        }
        Ok(presences)
    }
}
