//! Pushes the changes of a partition from its leader to the nodes without a replica (changes.proto).
//!
//! A node holds one stream for each partition in which a client waits, however many clients there are. The stream
//! carries only mailbox ids: those who wait read the changes themselves. While there is no stream they poll, and they
//! are woken whenever one starts or ends, so nothing is missed in between.

use std::{collections::BTreeSet, pin::Pin, sync::Arc, time::Duration};

use futures::{Stream, StreamExt as _, stream::FuturesUnordered};
use quorumail_access::{groups::Groups, watch::Watchers};
use quorumail_consensus::GroupId;
use quorumail_net::{channels, tls::InternalTls};
use quorumail_opaque::async_impl;
use quorumail_proto::admin::{
    ChangedMailboxes, WatchPartitionRequest,
    mailbox_changes_client::MailboxChangesClient,
    mailbox_changes_server::{MailboxChanges, MailboxChangesServer},
};
use quorumail_store::{Change, MailboxId};
use tokio::{
    sync::{
        Mutex,
        broadcast::{self, error::RecvError},
    },
    time::{Instant, sleep, sleep_until, timeout},
};
use tokio_util::sync::CancellationToken;
use tonic::{Code, Request, Response, Status, transport::Channel};

/// The longest time between two messages of a stream.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);
/// A stream that is silent for this long is given up.
const STREAM_TIMEOUT: Duration = Duration::from_secs(5);
/// Changes are collected for this long, so that a busy partition sends few messages.
const BATCH_DELAY: Duration = Duration::from_millis(10);
/// Before the next attempt to open a stream.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// The same if the leader runs a release without this service.
const UNSUPPORTED_RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// Serves the streams of the partitions that this node leads.
pub struct ChangeService {
    groups: Arc<Groups>,
    stop: CancellationToken,
}

impl ChangeService {
    /// The tonic service. Its streams end when `stop` is cancelled.
    pub fn server(groups: Arc<Groups>, stop: CancellationToken) -> MailboxChangesServer<Self> {
        MailboxChangesServer::new(Self { groups, stop })
    }
}

#[async_impl]
impl MailboxChanges for ChangeService {
    type WatchPartitionStream = Pin<Box<dyn Stream<Item = Result<ChangedMailboxes, Status>> + Send>>;

    async fn watch_partition(
        &self,
        request: Request<WatchPartitionRequest>,
    ) -> Result<Response<Self::WatchPartitionStream>, Status> {
        let (group, groups) = (GroupId(request.get_ref().group), Arc::clone(&self.groups));
        if !groups.consensus.leads(group) {
            return Err(Status::failed_precondition("this node does not lead the partition"));
        }
        let source = Source { changes: groups.store.subscribe(), groups, group, stop: self.stop.clone() };
        let later = futures::stream::unfold(source, |mut source| async move {
            let batch = source.next_batch().await?;
            Some((batch, source))
        });
        let batches = futures::stream::iter([ChangedMailboxes::default()]).chain(later);
        Ok(Response::new(Box::pin(batches.map(Ok))))
    }
}

/// The sending end of a stream.
struct Source {
    groups: Arc<Groups>,
    group: GroupId,
    changes: broadcast::Receiver<Change>,
    stop: CancellationToken,
}

impl Source {
    /// `None` once this node does not lead any more: it could be cut off, and would never learn of a change.
    async fn next_batch(&mut self) -> Option<ChangedMailboxes> {
        let (mut mailboxes, mut all) = (BTreeSet::new(), false);
        let mut deadline = Instant::now() + HEARTBEAT_INTERVAL;
        loop {
            let change = tokio::select! {
                biased;
                () = self.stop.cancelled() => return None,
                () = sleep_until(deadline) => break,
                change = self.changes.recv() => change,
            };
            match change {
                Ok(Change::Folder { group, mailbox, .. } | Change::FolderList { group, mailbox })
                    if group == self.group.0 =>
                {
                    mailboxes.insert(mailbox.0);
                }
                Ok(Change::Group { group }) if group == self.group.0 => all = true,
                Ok(_) => continue,
                Err(RecvError::Lagged(_)) => all = true,
                Err(RecvError::Closed) => return None,
            }
            deadline = deadline.min(Instant::now() + BATCH_DELAY);
        }
        let mailboxes = mailboxes.into_iter().collect();
        self.groups.consensus.leads(self.group).then_some(ChangedMailboxes { mailboxes, all })
    }
}

/// Passes the changes of partitions without a replica here to `watchers`, until `stop` is cancelled.
pub async fn receive(
    groups: Arc<Groups>,
    watchers: Arc<Watchers>,
    tls: Arc<InternalTls>,
    stop: CancellationToken,
) {
    let receiver = Receiver { groups, watchers, tls, channels: Mutex::default() };
    let mut count = receiver.groups.consensus.watch_partitions();
    let mut followed = FuturesUnordered::new();
    loop {
        let partitions = *count.borrow_and_update();
        for partition in (1..=partitions).skip(followed.len()) {
            followed.push(receiver.follow(GroupId(partition)));
        }
        tokio::select! {
            () = stop.cancelled() => return,
            changed = count.changed() => if changed.is_err() { return },
            Some(()) = followed.next() => unreachable!("a partition is followed until the node stops"),
        }
    }
}

/// The receiving end of all streams.
struct Receiver {
    groups: Arc<Groups>,
    watchers: Arc<Watchers>,
    tls: Arc<InternalTls>,
    /// One for each node of the topology at most, with its admin address.
    channels: Mutex<Vec<(String, Channel)>>,
}

impl Receiver {
    /// Never returns.
    async fn follow(&self, group: GroupId) {
        loop {
            self.watchers.push_requested(group.0).await;
            let mut pause = RETRY_INTERVAL;
            if let Err(status) = self.stream(group).await {
                tracing::debug!(group = group.0, %status, "changes are not pushed to this node; clients poll");
                if status.code() == Code::Unimplemented {
                    pause = UNSUPPORTED_RETRY_INTERVAL;
                }
            }
            self.watchers.set_pushed(group.0, false);
            sleep(pause).await;
        }
    }

    /// Receives from the leader until the stream ends or is not needed any more.
    async fn stream(&self, group: GroupId) -> Result<(), Status> {
        let is_needed = || self.watchers.is_push_requested(group.0) && !self.groups.consensus.holds(group);
        if !is_needed() {
            return Ok(());
        }
        let mut client = MailboxChangesClient::new(self.channel_to_leader(group).await?);
        let silent = |_| Status::deadline_exceeded("the leader did not respond in time");
        let opening = client.watch_partition(WatchPartitionRequest { group: group.0 });
        let mut stream = timeout(STREAM_TIMEOUT, opening).await.map_err(silent)??.into_inner();
        while is_needed() {
            let Some(changed) = timeout(STREAM_TIMEOUT, stream.message()).await.map_err(silent)?? else {
                break;
            };
            self.watchers.set_pushed(group.0, true);
            if changed.all {
                self.watchers.wake_group(group.0);
            }
            for mailbox in changed.mailboxes {
                self.watchers.wake_mailbox(group.0, MailboxId(mailbox));
            }
        }
        Ok(())
    }

    /// The reads of the clients that poll keep the knowledge of the leader current.
    async fn channel_to_leader(&self, group: GroupId) -> Result<Channel, Status> {
        let (leader, topology) =
            (self.groups.consensus.leader(group), self.groups.consensus.watch_topology());
        let topology = Arc::clone(&topology.borrow());
        let peer = topology.nodes.iter().find(|peer| Some(peer.id) == leader);
        let address = &peer.ok_or_else(|| Status::unavailable("the leader is not known"))?.admin;
        let mut known = self.channels.lock().await;
        known.retain(|(address, _)| topology.nodes.iter().any(|peer| peer.admin == *address));
        if let Some((_, channel)) = known.iter().find(|(known, _)| known == address) {
            return Ok(channel.clone());
        }
        let channel =
            channels::channel(&self.tls, address).map_err(|error| Status::unavailable(error.to_string()))?;
        known.push((address.clone(), channel.clone()));
        Ok(channel)
    }
}
