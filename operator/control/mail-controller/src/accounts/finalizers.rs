//! Finalizers: what the mailnodes are to hold has one before they hear of it, so that it does not go before its mail does.

use std::{collections::HashSet, sync::Arc};

use futures::StreamExt as _;
use jiff::Timestamp;
use kube::{Client, ResourceExt as _};
use quorumail_core::{
    accounts::{Members, plan::age},
    tenancy::Tenancy,
};
use quorumail_crds::{
    MailDomain, Mailbox, MailingList,
    condition::{Observed, kind},
};

use super::{CONCURRENCY, is_reconciled};
use crate::runtime::status::{Ours, has_finalizer, or_told, set_finalizer};

/// What became of finalizers since the last full listing: the watch may not have brought it back yet.
#[derive(Default)]
pub(super) struct Marks {
    /// What was given its finalizer, by uid.
    given: HashSet<String>,
    /// What the API server lets nobody give one, by uid.
    refused: HashSet<String>,
}

/// What has no finalizer after some were given.
pub(super) struct Unmarked {
    /// The names that the mailnodes know it by.
    pub(super) names: HashSet<String>,
    /// Of these, what the API server has refused now, and why.
    pub(super) refused: Vec<(String, Observed)>,
    /// The next round can give some of it one.
    pub(super) has_more: bool,
}

impl Marks {
    /// Gives a finalizer to what has none yet, the oldest first and at most so many.
    pub(super) async fn add(
        &mut self,
        client: &Client,
        members: &Members,
        most: usize,
    ) -> Result<Unmarked, kube::Error> {
        let add = async |object: Missing| {
            let added = match &object {
                Missing::Domain(domain) => set_finalizer(client, &**domain, true).await,
                Missing::Mailbox(mailbox) => set_finalizer(client, &**mailbox, true).await,
                Missing::List(list) => set_finalizer(client, &**list, true).await,
            };
            (object, added)
        };
        let tenancy = &members.tenancy;
        let domains = lacking(&members.domains, tenancy).map(Missing::Domain);
        let mailboxes = lacking(&members.mailboxes, tenancy).map(Missing::Mailbox);
        let lists = lacking(&members.lists, tenancy).map(Missing::List);
        let all = domains.chain(mailboxes).chain(lists);
        let all = all.filter(|object| !self.given.contains(&object.uid()));
        let (refused, mut all): (Vec<_>, Vec<_>) =
            all.partition(|object| self.refused.contains(&object.uid()));
        all.sort_by_cached_key(Missing::age);
        let later = all.split_off(all.len().min(most));
        let mut unmarked = Unmarked {
            names: later.iter().chain(&refused).map(Missing::subject).collect(),
            refused: Vec::new(),
            has_more: !later.is_empty(),
        };
        let mut all = futures::stream::iter(all).map(add).buffer_unordered(CONCURRENCY);
        while let Some((object, added)) = all.next().await {
            match or_told(added.map(Ok), kind::READY, "add a finalizer") {
                Ok(Ok(())) => {
                    self.given.insert(object.uid());
                }
                Ok(Err(observed)) => {
                    unmarked.names.insert(object.subject());
                    self.refused.insert(object.uid());
                    unmarked.refused.push((object.subject(), observed));
                }
                // Somebody wrote or deleted it in between; the watch tells what is there now. Until then nothing else of that name goes
                // either: what the mailnodes hold would be left to an object that is gone.
                Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => {
                    unmarked.names.insert(object.subject());
                    unmarked.has_more = true;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(unmarked)
    }
}

fn lacking<K: Ours>(all: &[Arc<K>], tenancy: &Tenancy) -> impl Iterator<Item = Arc<K>> {
    all.iter().filter(|object| is_reconciled(&***object, tenancy) && !has_finalizer(&***object)).cloned()
}

/// What has no finalizer yet.
enum Missing {
    Domain(Arc<MailDomain>),
    Mailbox(Arc<Mailbox>),
    List(Arc<MailingList>),
}

impl Missing {
    /// The name that the mailnodes know it by.
    fn subject(&self) -> String {
        match self {
            Self::Domain(domain) => domain.spec.domain.to_lowercase(),
            Self::Mailbox(mailbox) => mailbox.spec.address.to_lowercase(),
            Self::List(list) => list.spec.address.to_lowercase(),
        }
    }

    fn uid(&self) -> String {
        let uid = match self {
            Self::Domain(domain) => domain.uid(),
            Self::Mailbox(mailbox) => mailbox.uid(),
            Self::List(list) => list.uid(),
        };
        uid.unwrap_or_default()
    }

    fn age(&self) -> (Timestamp, String, String) {
        match self {
            Self::Domain(domain) => age(&**domain),
            Self::Mailbox(mailbox) => age(&**mailbox),
            Self::List(list) => age(&**list),
        }
    }
}
