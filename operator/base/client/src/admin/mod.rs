//! The admin API of the mailnodes, as seen from the operator, the CLI and `quorumail dev`.
//!
//! Any node answers for the whole cluster, so a call goes to the node that answered last and, when that one cannot be
//! reached, to the others in turn. Every attempt has a deadline. Servers are verified as
//! [`NODE_NAME`](crate::pki::NODE_NAME), whatever address they are reached at.

mod access;
mod accounts;
mod backup;
mod desk;
mod extension;
mod growth;
mod import;
mod inspect;
mod keep;
mod list_digests;
mod list_entries;
mod locales;
mod mailbox_data;
mod mailbox_policies;
mod migration;
mod moves;
mod node_recovery;
mod outcomes;
mod partial;
mod passkeys;
mod problems;
mod quarantine;
mod queue_sweep;
mod recall;
mod references;
mod removals;
mod renames;
mod reports;
mod retained;
mod review;
mod salvage;
mod search_index;
mod sharing;
mod sign_in;
mod skips;
mod sso;
mod standby;
mod takeover;
mod trace;
mod verification;

use std::{
    collections::{BTreeMap, BTreeSet},
    future::Future,
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};

use futures::stream::FuturesUnordered;
use jiff::Timestamp;
use quorumail_opaque::boxed;
use quorumail_proto::admin::{
    self, ActOnListRequest, DirectoryChange, DirectoryResult, ExpectAccountsRequest, ExtendedChange,
    GetClusterStatusRequest, GetHeldPostRequest, GetHeldPostResponse, GetListsRequest, GetNodeStatusRequest,
    GetUsageRequest, HandOverRequest, ListDirectoryRequest, admin_client::AdminClient as Grpc,
    directory_entry::Entry,
};
use tokio_stream::StreamExt as _;
use tonic::{
    Code, Request, Status,
    transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity},
};

use crate::{
    pki::{CertifiedPem, NODE_NAME},
    probe_mailbox::is_probe,
};

pub use self::accounts::{Login, OneTimePassword};
pub use self::backup::GroupFailure;
pub use self::partial::Partial;
pub use self::problems::NodeProblems;
pub use self::quarantine::hold_reason;
pub use self::verification::PendingDigest;
pub use self::{
    backup::streaming_failure,
    import::{ImportFailure, source_of},
};

/// Time for TCP and TLS to one node.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Deadline of one attempt of a call that reads.
const READ_DEADLINE: Duration = Duration::from_secs(10);
/// For a mailnode to answer another while a person waits for the status of all: with one that is lost it takes less than a second, the way to
/// the others included.
const SOON: Duration = Duration::from_millis(500);
/// After which time the next mailnode is asked as well while a person waits.
const NEXT_AFTER: Duration = Duration::from_millis(100);
/// Deadline of one attempt of a call that writes: elections may come in between.
const WRITE_DEADLINE: Duration = Duration::from_secs(30);
/// How long accounts are expected when nobody says that all are there, in seconds: as long as others go on trying to send at least
/// (RFC 5321 4.5.4.1).
const EXPECTED_FOR: u64 = 4 * 24 * 3600;
/// Largest answer that is taken: a queue listing of a few thousand entries.
const MAX_ANSWER: usize = 32 << 20;
/// Entries that a directory listing may have; ten times what one cluster is meant to carry as resources.
const MAX_DIRECTORY: usize = 1_000_000;

/// Why a call failed.
#[derive(Debug, thiserror::Error)]
pub enum AdminError {
    /// An address or certificate that cannot be used.
    #[error("failed to set up the connection to mailnode {node}: {message}")]
    Setup {
        /// Address as configured.
        node: String,
        /// What is wrong with it.
        message: String,
    },
    /// Every node was tried, and was either out of reach or temporarily unable, as without a partition.
    #[error("no mailnode could serve the request: {0}")]
    Unreachable(String),
    /// A node answered with an error.
    #[error("mailnode {node} returned {code:?}: {message}")]
    Refused {
        /// Which node.
        node: String,
        /// gRPC code.
        code: Code,
        /// Its words.
        message: String,
    },
    /// A node answered something that the contract does not allow.
    #[error("mailnode {node} returned an invalid response: {message}")]
    Contract {
        /// Which node.
        node: String,
        /// What is wrong.
        message: String,
    },
}

struct Node {
    address: String,
    channel: Channel,
}

/// A client for the admin API of one cluster.
pub struct AdminClient {
    nodes: Vec<Node>,
    /// Index of the node that answered last.
    preferred: AtomicUsize,
}

/// What the directory holds.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Listing {
    /// By domain. Changed by [`put_domain`](Self::put_domain) and [`remove_domain`](Self::remove_domain).
    pub domains: BTreeMap<String, admin::DomainEntry>,
    /// Aliases of domains, and the domain that each is of. [`AdminClient::list_directory_with_deleted`] adds those of
    /// mailing lists, which are addresses.
    pub aliases: BTreeMap<String, String>,
    /// By address.
    pub mailboxes: BTreeMap<String, admin::MailboxEntry>,
    /// Mailing lists, by address.
    pub lists: BTreeMap<String, admin::ListEntry>,
    /// Addresses of the mailboxes that probes made: nobody's, and in none of the others.
    pub probes: BTreeSet<String>,
    /// Revisions of deleted mailboxes and mailing lists that are still kept, by address, where they were asked for.
    pub deleted: BTreeMap<String, String>,
}

/// The format level below which a change would do harm and is not sent, with the start of a message about it.
fn least_level(change: &ExtendedChange) -> Option<(u32, &'static str)> {
    match change.released()? {
        // An older node would drop the holder, and revive the previous holder's mailbox.
        admin::directory_change::Change::PutMailbox(put) if !put.holder.is_empty() => {
            Some((4, "a mailbox with a holder is created"))
        }
        // The list would take the mail that is meant for the legacy server.
        admin::directory_change::Change::PutList(_)
            if admin::ListExtension::from_extension(&change.extension).legacy_delivery =>
        {
            Some((5, "a list with delivery: Legacy is applied"))
        }
        _ => None,
    }
}

impl Listing {
    /// Takes in a domain as it is now, with its aliases.
    pub fn put_domain(&mut self, entry: admin::DomainEntry) {
        let domain = entry.domain.to_lowercase();
        self.remove_domain(&domain);
        self.aliases.extend(entry.aliases.iter().map(|alias| (alias.to_lowercase(), domain.clone())));
        self.domains.insert(domain, entry);
    }

    /// Replaces the aliases of the mailing list with this address.
    pub fn set_list_aliases(&mut self, list: &str, aliases: &[String]) {
        self.aliases.retain(|_, owner| owner.as_str() != list);
        self.aliases.extend(aliases.iter().map(|alias| (alias.to_lowercase(), list.to_owned())));
    }

    /// Takes out a domain, with its aliases.
    pub fn remove_domain(&mut self, domain: &str) {
        let gone = self.domains.remove(domain);
        for alias in gone.iter().flat_map(|gone| &gone.aliases) {
            self.aliases.remove(&alias.to_lowercase());
        }
    }
}

impl AdminClient {
    /// A client for nodes at `addresses` (`host:port`, position is the node's number). Nothing is connected yet.
    /// `identity` is a certificate under the authority `ca` (PEM).
    pub fn new(addresses: &[String], ca: &str, identity: &CertifiedPem) -> Result<Self, AdminError> {
        let tls = ClientTlsConfig::new()
            .domain_name(NODE_NAME)
            .ca_certificate(Certificate::from_pem(ca))
            .identity(Identity::from_pem(&identity.cert, &identity.key));
        let connect = |address: &String| {
            let setup =
                |e: tonic::transport::Error| AdminError::Setup { node: address.clone(), message: detail(&e) };
            let endpoint = Endpoint::from_shared(format!("https://{address}")).map_err(setup)?;
            let endpoint = endpoint
                .tls_config(tls.clone())
                .map_err(setup)?
                .connect_timeout(CONNECT_TIMEOUT)
                .http2_keep_alive_interval(Duration::from_secs(10))
                .keep_alive_timeout(Duration::from_secs(5));
            Ok(Node { address: address.clone(), channel: endpoint.connect_lazy() })
        };
        let nodes = addresses.iter().map(connect).collect::<Result<Vec<_>, AdminError>>()?;
        Ok(Self { nodes, preferred: AtomicUsize::new(0) })
    }

    /// Number of nodes.
    pub fn nodes(&self) -> usize {
        self.nodes.len()
    }

    /// Applies changes in order; answers one result for each.
    pub async fn apply_directory(
        &self,
        changes: Vec<DirectoryChange>,
    ) -> Result<Vec<DirectoryResult>, AdminError> {
        self.apply_extended(changes.into_iter().map(Into::into).collect()).await
    }

    /// As [`Self::apply_directory`], with additional settings. A put that is applied without some of them, because of
    /// an older mailnode, returns `NotYet`.
    pub async fn apply_extended(
        &self,
        changes: Vec<ExtendedChange>,
    ) -> Result<Vec<DirectoryResult>, AdminError> {
        if changes.iter().all(|change| least_level(change).is_none()) {
            return self.send_changes(changes).await;
        }
        let level = self.format_level().await?;
        let waits = |change: &ExtendedChange| least_level(change).filter(|(least, _)| level < *least);
        let others = changes.iter().filter(|change| waits(change).is_none()).cloned().collect();
        let mut results = self.send_changes(others).await?;
        for (index, change) in changes.iter().enumerate() {
            let Some((_, subject)) = waits(change) else { continue };
            let message = format!("{subject} only after every mailnode runs this version");
            let code = admin::directory_result::Code::Unavailable.into();
            results.insert(index, DirectoryResult { code, message, partition: 0 });
        }
        Ok(results)
    }

    #[boxed]
    async fn format_level(&self) -> Result<u32, AdminError> {
        let (_, status) = self
            .any(READ_DEADLINE, |mut node, deadline| async move {
                node.get_node_status(timed(GetNodeStatusRequest {}, deadline)).await
            })
            .await?;
        Ok(status.level)
    }

    async fn send_changes(&self, changes: Vec<ExtendedChange>) -> Result<Vec<DirectoryResult>, AdminError> {
        let wanted = changes.len();
        let (node, answer) = self.send_extended(changes).await?;
        if answer.results.len() != wanted {
            let message = format!("{} results for {wanted} changes", answer.results.len());
            return Err(AdminError::Contract { node: self.nodes[node].address.clone(), message });
        }
        Ok(answer.results)
    }

    /// Says whether accounts are on their way that the cluster had before it was lost. Mail for them is put off meanwhile, but not by
    /// mailnodes of an older version: they refuse as ever.
    #[boxed]
    pub async fn expect_accounts(&self, expected: bool) -> Result<(), AdminError> {
        let seconds = if expected { EXPECTED_FOR } else { 0 };
        let told = self
            .any(WRITE_DEADLINE, |mut node, deadline| async move {
                node.expect_accounts(timed(ExpectAccountsRequest { seconds }, deadline)).await
            })
            .await;
        match told {
            Err(AdminError::Refused { code: Code::Unimplemented, .. }) => Ok(()),
            told => told.map(drop),
        }
    }

    /// Everything the directory holds.
    #[boxed]
    pub async fn list_directory(&self) -> Result<Listing, AdminError> {
        let (_, listing) = self
            .any(WRITE_DEADLINE, |mut node, deadline| async move {
                let mut stream =
                    node.list_directory(timed(ListDirectoryRequest {}, deadline)).await?.into_inner();
                let mut listing = Listing::default();
                while let Some(entry) = stream.next().await.transpose()? {
                    match entry.entry {
                        Some(Entry::Domain(d)) => listing.put_domain(d),
                        Some(Entry::Mailbox(m)) if is_probe(&m) => {
                            listing.probes.insert(m.address.to_lowercase());
                        }
                        Some(Entry::Mailbox(m)) => {
                            drop(listing.mailboxes.insert(m.address.to_lowercase(), m))
                        }
                        Some(Entry::List(l)) => drop(listing.lists.insert(l.address.to_lowercase(), l)),
                        None => {}
                    }
                    let count = listing.domains.len()
                        + listing.aliases.len()
                        + listing.mailboxes.len()
                        + listing.probes.len()
                        + listing.lists.len();
                    if count > MAX_DIRECTORY {
                        return Err(Status::out_of_range(format!(
                            "more than {MAX_DIRECTORY} directory entries"
                        )));
                    }
                }
                Ok(tonic::Response::new(listing))
            })
            .await?;
        Ok(listing)
    }

    /// The same with the deleted mailboxes and lists that are still kept, and the aliases of lists: all that tells
    /// whose a name is.
    pub async fn list_directory_with_deleted(&self) -> Result<Listing, AdminError> {
        let mut listing = self.list_directory().await?;
        let now = Timestamp::now().as_millisecond();
        let deleted = self.list_deleted_mailboxes().await?.into_iter();
        let kept = deleted.filter(|mailbox| mailbox.purge_at > now);
        listing.deleted = kept.map(|mailbox| (mailbox.address.to_lowercase(), mailbox.revision)).collect();
        if !listing.lists.is_empty() {
            for (list, extension) in self.list_extensions().await? {
                listing
                    .aliases
                    .extend(extension.aliases.iter().map(|alias| (alias.to_lowercase(), list.clone())));
            }
        }
        Ok(listing)
    }

    /// Mailing lists: all of them when none is named; with their members when asked for.
    #[boxed]
    pub async fn lists(
        &self,
        addresses: Vec<String>,
        members: bool,
    ) -> Result<Vec<admin::ListState>, AdminError> {
        let request = GetListsRequest { addresses, members };
        let (_, answer) = self
            .any(READ_DEADLINE, |mut node, deadline| {
                let request = timed(request.clone(), deadline);
                async move { node.get_lists(request).await }
            })
            .await?;
        Ok(answer.lists)
    }

    /// A message to a list that waits for a moderator.
    #[boxed]
    pub async fn held_post(&self, list: &str, id: &str) -> Result<GetHeldPostResponse, AdminError> {
        let request = GetHeldPostRequest { list: list.to_owned(), id: id.to_owned() };
        let (_, answer) = self
            .any(READ_DEADLINE, |mut node, deadline| {
                let request = timed(request.clone(), deadline);
                async move { node.get_held_post(request).await }
            })
            .await?;
        Ok(answer)
    }

    /// Decides on what waits, or changes members; answers how many were changed.
    #[boxed]
    pub async fn act_on_list(&self, request: ActOnListRequest) -> Result<u32, AdminError> {
        let (_, answer) = self
            .any(WRITE_DEADLINE, |mut node, deadline| {
                let request = timed(request.clone(), deadline);
                async move { node.act_on_list(request).await }
            })
            .await?;
        Ok(answer.changed)
    }

    /// Storage used by mailboxes; unknown addresses are left out.
    #[boxed]
    pub async fn usage(&self, addresses: Vec<String>) -> Result<Vec<admin::Usage>, AdminError> {
        let request = GetUsageRequest { addresses };
        let (_, answer) = self
            .any(READ_DEADLINE, |mut node, deadline| {
                let request = timed(request.clone(), deadline);
                async move { node.get_usage(request).await }
            })
            .await?;
        Ok(answer.usage)
    }

    /// The whole cluster, as one node sees it: a ready one, if there is any.
    #[boxed]
    pub async fn cluster_status(&self) -> Result<admin::ClusterStatus, AdminError> {
        let (node, answer) = self
            .any(READ_DEADLINE, |mut node, deadline| async move {
                node.get_cluster_status(timed(GetClusterStatusRequest::default(), deadline)).await
            })
            .await?;
        Ok(self.second_opinion(node, answer, GetClusterStatusRequest::default()).await)
    }

    /// The same for a person who waits: nodes are asked side by side, each a moment after the one before, and the first answer counts. A node
    /// that takes longer than moments to answer another is told as one that does not.
    #[boxed]
    pub async fn cluster_status_soon(&self) -> Result<admin::ClusterStatus, AdminError> {
        let within = u32::try_from(SOON.as_millis()).unwrap_or(u32::MAX);
        let ask = async |node: usize| {
            tokio::time::sleep(NEXT_AFTER * u32::try_from(node).unwrap_or(u32::MAX)).await;
            self.one(node, READ_DEADLINE, |mut node, deadline| async move {
                let request = GetClusterStatusRequest { within_milliseconds: within };
                node.get_cluster_status(timed(request, deadline)).await
            })
            .await
            .map(|status| (node, status))
        };
        let mut answers: FuturesUnordered<_> = (0..self.nodes.len()).map(ask).collect();
        let mut failures = Vec::new();
        while let Some(answer) = answers.next().await {
            match answer {
                Err(AdminError::Unreachable(why)) => failures.push(why),
                Err(error) => return Err(error),
                Ok((node, status)) => {
                    let request = GetClusterStatusRequest { within_milliseconds: within };
                    return Ok(self.second_opinion(node, status, request).await);
                }
            }
        }
        Err(AdminError::Unreachable(failures.join("; ")))
    }

    /// One node, as it sees itself.
    #[boxed]
    pub async fn node_status(&self, node: usize) -> Result<admin::NodeStatus, AdminError> {
        self.one(node, READ_DEADLINE, |mut node, deadline| async move {
            node.get_node_status(timed(GetNodeStatusRequest {}, deadline)).await
        })
        .await
    }

    /// Tells one node what to ship to a continuous archive, and asks how far it is.
    #[boxed]
    pub async fn archive(
        &self,
        node: usize,
        request: admin::ArchiveRequest,
    ) -> Result<admin::ArchiveStatus, AdminError> {
        self.one(node, READ_DEADLINE, |mut node, deadline| async move {
            node.archive(timed(request, deadline)).await
        })
        .await
    }

    /// Moves the leaderships of one node away; answers how many it still has.
    #[boxed]
    pub async fn hand_over(&self, node: usize, timeout: Duration) -> Result<u32, AdminError> {
        let request =
            HandOverRequest { timeout_seconds: u32::try_from(timeout.as_secs()).unwrap_or(u32::MAX) };
        let answer = self
            .one(node, timeout + READ_DEADLINE, |mut node, deadline| async move {
                node.hand_over(timed(request, deadline)).await
            })
            .await?;
        Ok(answer.remaining)
    }

    /// Changes which nodes there are to be; answers the generation in use then.
    pub async fn reconfigure(&self, topology: admin::Topology) -> Result<u64, AdminError> {
        let request = admin::ReconfigureRequest { topology: Some(topology) };
        let (_, answer) = self
            .any(READ_DEADLINE, |mut node, deadline| {
                let request = timed(request.clone(), deadline);
                async move { node.reconfigure(request).await }
            })
            .await?;
        Ok(answer.generation)
    }

    /// A page of the deleted messages of a mailbox that are still kept.
    #[boxed]
    pub async fn list_deleted(
        &self,
        request: admin::ListDeletedRequest,
    ) -> Result<admin::ListDeletedResponse, AdminError> {
        let (_, answer) = self
            .any(READ_DEADLINE, |mut node, deadline| {
                let request = timed(request.clone(), deadline);
                async move { node.list_deleted(request).await }
            })
            .await?;
        Ok(answer)
    }

    /// Brings deleted messages back; answers how many were still kept.
    #[boxed]
    pub async fn undelete(&self, request: admin::UndeleteRequest) -> Result<u64, AdminError> {
        let (_, answer) = self
            .any(WRITE_DEADLINE, |mut node, deadline| {
                let request = timed(request.clone(), deadline);
                async move { node.undelete(request).await }
            })
            .await?;
        Ok(answer.messages)
    }

    /// Deleted mailboxes and mailing lists that are still kept, the next to be purged first.
    pub async fn list_deleted_mailboxes(&self) -> Result<Vec<admin::DeletedMailbox>, AdminError> {
        self.deleted_mailboxes("").await
    }

    /// The newest deleted mailbox that had this address and is still kept. One under a legal hold takes precedence.
    pub async fn deleted_mailbox(&self, address: &str) -> Result<Option<admin::DeletedMailbox>, AdminError> {
        let now = Timestamp::now().as_millisecond();
        // Mailnodes of older versions tell all.
        let is_it = |one: &admin::DeletedMailbox| {
            !one.list && one.purge_at > now && one.address.eq_ignore_ascii_case(address)
        };
        let kept = self.deleted_mailboxes(address).await?.into_iter().filter(is_it);
        Ok(kept.max_by_key(admin::DeletedMailbox::is_kept_indefinitely))
    }

    #[boxed]
    async fn deleted_mailboxes(&self, address: &str) -> Result<Vec<admin::DeletedMailbox>, AdminError> {
        let request = admin::ListDeletedMailboxesRequest { address: address.to_owned() };
        let (_, answer) = self
            .any(READ_DEADLINE, |mut node, deadline| {
                let request = timed(request.clone(), deadline);
                async move { node.list_deleted_mailboxes(request).await }
            })
            .await?;
        Ok(answer.mailboxes)
    }

    /// Queue entries, oldest first.
    #[boxed]
    pub async fn list_queue(
        &self,
        request: admin::ListQueueRequest,
    ) -> Result<Vec<admin::QueueEntry>, AdminError> {
        let (_, answer) = self
            .any(READ_DEADLINE, |mut node, deadline| {
                let request = timed(request.clone(), deadline);
                async move { node.list_queue(request).await }
            })
            .await?;
        Ok(answer.entries)
    }

    /// Acts on queue entries; answers how many were changed.
    #[boxed]
    pub async fn act_on_queue(&self, request: admin::ActOnQueueRequest) -> Result<u32, AdminError> {
        let (_, answer) = self
            .any(WRITE_DEADLINE, |mut node, deadline| {
                let request = timed(request.clone(), deadline);
                async move { node.act_on_queue(request).await }
            })
            .await?;
        Ok(answer.changed)
    }

    /// Calls one node.
    async fn one<T, F, C>(&self, node: usize, deadline: Duration, call: C) -> Result<T, AdminError>
    where
        C: FnOnce(Grpc<Channel>, Duration) -> F,
        F: Future<Output = Result<tonic::Response<T>, Status>>,
    {
        let Some(node) = self.nodes.get(node) else {
            return Err(AdminError::Unreachable(format!("mailnode {node} does not exist")));
        };
        let answer = tokio::time::timeout(deadline, call(grpc(node), deadline)).await;
        match answer.unwrap_or_else(|_| Err(Status::deadline_exceeded("timed out"))) {
            Ok(response) => Ok(response.into_inner()),
            Err(status) if is_elsewhere(&status) => {
                Err(AdminError::Unreachable(format!("{}: {}", node.address, words(&status))))
            }
            Err(status) => Err(refused(node, &status)),
        }
    }

    /// Calls the preferred node, then the others, until one answers; answers which one.
    async fn any<T, F, C>(&self, deadline: Duration, call: C) -> Result<(usize, T), AdminError>
    where
        C: Fn(Grpc<Channel>, Duration) -> F,
        F: Future<Output = Result<tonic::Response<T>, Status>>,
    {
        self.any_node(deadline, move |node, deadline| call(grpc(node), deadline)).await
    }

    /// As [`Self::any`], for any service on the admin port.
    async fn any_node<T, F, C>(&self, deadline: Duration, call: C) -> Result<(usize, T), AdminError>
    where
        C: Fn(&Node, Duration) -> F,
        F: Future<Output = Result<tonic::Response<T>, Status>>,
    {
        let first = self.preferred.load(Ordering::Relaxed);
        let mut failures = Vec::new();
        for step in 0..self.nodes.len() {
            let index = (first + step) % self.nodes.len();
            let node = &self.nodes[index];
            let answer = tokio::time::timeout(deadline, call(node, deadline)).await;
            match answer.unwrap_or_else(|_| Err(Status::deadline_exceeded("timed out"))) {
                Ok(response) => {
                    self.preferred.store(index, Ordering::Relaxed);
                    return Ok((index, response.into_inner()));
                }
                Err(status) if is_elsewhere(&status) => {
                    failures.push(format!("{}: {}", node.address, words(&status)))
                }
                Err(status) => return Err(refused(node, &status)),
            }
        }
        Err(AdminError::Unreachable(failures.join("; ")))
    }
}

fn grpc(node: &Node) -> Grpc<Channel> {
    Grpc::new(node.channel.clone()).max_decoding_message_size(MAX_ANSWER)
}

fn timed<T>(message: T, deadline: Duration) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(deadline);
    request
}

/// Whether another node may do better.
fn is_elsewhere(status: &Status) -> bool {
    matches!(
        status.code(),
        Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled | Code::Aborted | Code::Unknown
    )
}

fn refused(node: &Node, status: &Status) -> AdminError {
    let message = match (status.code(), status.message()) {
        (Code::Unimplemented, "") => "it runs an older version, which lacks this call; upgrade it",
        (_, message) => message,
    };
    AdminError::Refused { node: node.address.clone(), code: status.code(), message: message.to_owned() }
}

/// A status and what caused it, which for transport errors is where the reason is.
fn words(status: &Status) -> String {
    match std::error::Error::source(status) {
        Some(source) => detail(source),
        None => status.message().to_owned(),
    }
}

fn detail(error: &(dyn std::error::Error + 'static)) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        text = format!("{text}: {cause}");
        source = cause.source();
    }
    text
}
