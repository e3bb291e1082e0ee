//! Mailing lists: posting, moderation, subscription by mail, bounce handling and expansion into the queue.
//!
//! A post is checked and rewritten on the node where it arrives, and stored in the list's home partition before it is
//! acknowledged. The leader of that partition then expands it ([`worker`]). Copies differ between members only in the
//! fields that [`Lists::personal`] prepends when they are sent. Accepting and delivering mail is left to
//! `quorumail-pipeline`. RFC 2369 (list fields), RFC 8058 (one-click unsubscription).

pub mod approvals;
mod audit;
pub mod author;
mod bounce;
mod choices;
mod complaints;
mod copies;
mod digests;
pub mod entries;
pub mod group;
mod held;
pub mod link;
pub mod metrics;
mod moderation;
pub mod nesting;
mod notices;
pub mod owners;
pub mod policy;
mod posting;
mod records;
mod requests;
pub mod senders;
mod subscription;
#[cfg(test)]
mod testkit;
pub mod token;
pub mod worker;

use std::{collections::HashMap, sync::Arc, time::Duration};

use bytes::Bytes;
use parking_lot::Mutex;
use quorumail_access::{
    groups::{CommandFailure, Groups},
    signer::Signer,
};
use quorumail_authentication::Checker;
use quorumail_message::{Address, Domain, list};
use quorumail_net::tls::PublicTls;
use quorumail_store::{ListPart, ListRecord, QueueId, Refusal};

pub use crate::choices::DeliveryChange;
pub use crate::moderation::Decision;
use crate::{metrics::ListMetrics, token::Asked};

/// For a command or a read.
const TIMEOUT: Duration = Duration::from_secs(20);

/// RFC 3463 3.5: routing loop detected.
pub const LOOP: &str = "5.4.6";

/// Why a list does not take a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ListFailure {
    /// For good: SMTP code, enhanced status code, and why.
    Refused(u16, &'static str, String),
    /// Too much waits already.
    Full(String),
    /// It is not known whether it was taken. The same message under the same id may be sent again.
    Unavailable(String),
}

/// Who wrote a message.
#[derive(Debug, Clone, Default)]
pub struct Author {
    /// As the message says; none when it does not name exactly one.
    pub address: Option<Address>,
    /// Whether it is shown to be they: they logged in, or nothing speaks against it for somebody from elsewhere.
    pub is_shown: bool,
    /// Whether they logged in here.
    pub is_ours: bool,
    /// Whether another list has let the message pass, and passes it on to its member: see [`token::passes`].
    pub has_passed: bool,
}

/// A message for an address of a list.
#[derive(Debug, Clone)]
pub struct Incoming<'a> {
    /// The same for the same message and list, however often it is tried.
    pub id: QueueId,
    /// Where reports go; none for reports.
    pub reverse_path: Option<&'a Address>,
    /// Who wrote it.
    pub author: Author,
    /// With the fields that it was given on its way in.
    pub body: Bytes,
    /// Whether the body needs 8BITMIME.
    pub eight_bit: bool,
}

/// All lists of the cluster.
pub struct Lists {
    groups: Arc<Groups>,
    signer: Arc<Signer>,
    /// Looks up the DMARC policies of authors.
    checker: Option<Checker>,
    hostname: Domain,
    public_tls: Arc<PublicTls>,
    metrics: ListMetrics,
    /// When an address was last asked to confirm something, by list, purpose and address.
    asked: Mutex<HashMap<String, std::time::Instant>>,
}

fn refused(code: u16, enhanced: &'static str, text: impl Into<String>) -> ListFailure {
    ListFailure::Refused(code, enhanced, text.into())
}

fn failed(failure: CommandFailure) -> ListFailure {
    match failure {
        CommandFailure::Refused(Refusal::Conflict(text)) => ListFailure::Full(text),
        CommandFailure::Refused(refusal) => ListFailure::Unavailable(refusal.to_string()),
        CommandFailure::Unavailable(text) => ListFailure::Unavailable(text),
    }
}

/// What is derived from something that happens only once.
fn derive(purpose: &str, of: QueueId, what: &str) -> u128 {
    let mut hasher = blake3::Hasher::new_derive_key("quorumail lists v1 ids");
    hasher.update(purpose.as_bytes()).update(&[0]).update(&of.0.to_be_bytes()).update(what.as_bytes());
    let mut id = [0; 16];
    hasher.finalize_xof().fill(&mut id);
    u128::from_be_bytes(id)
}

/// The queue entry of a mail that comes of something that went to this list, and perhaps to others.
fn entry_id(record: &ListRecord, purpose: &str, of: QueueId, who: &str) -> QueueId {
    QueueId(derive(purpose, of, &format!("{} {who}", record.id)))
}

impl Lists {
    /// `hostname` stands in Message-ID fields, and in links where `public_tls` has a certificate for it.
    /// `metrics` is a [`ListMetrics`] or a set of metrics that contains one.
    pub fn new(
        groups: Arc<Groups>,
        signer: Arc<Signer>,
        hostname: Domain,
        public_tls: Arc<PublicTls>,
        metrics: Arc<impl AsRef<ListMetrics>>,
    ) -> Self {
        let metrics = (*metrics).as_ref().clone();
        Self { groups, signer, checker: None, hostname, public_tls, metrics, asked: Mutex::default() }
    }

    /// Sets the DNS client for DMARC policies. Without one, every list rewrites From for all outside authors.
    #[must_use]
    pub fn with_checker(self, checker: Checker) -> Self {
        Self { checker: Some(checker), ..self }
    }

    /// All groups.
    pub fn groups(&self) -> &Arc<Groups> {
        &self.groups
    }

    /// Does what the address is for.
    pub async fn take(
        &self,
        record: &ListRecord,
        part: &ListPart,
        incoming: &Incoming<'_>,
    ) -> Result<(), ListFailure> {
        if !matches!(part, ListPart::Post | ListPart::Bounces(_) | ListPart::Owner)
            && (incoming.reverse_path.is_none() || list::is_automatic(&incoming.body))
            && !requests::is_unsubscribe_button(part, &incoming.body)
        {
            // Nobody meant it, and nobody is told.
            return Ok(());
        }
        if matches!(part, ListPart::Join | ListPart::Leave | ListPart::Confirm(_)) {
            self.check_subscribable(record)?;
        }
        match part {
            ListPart::Post => self.post(record, incoming).await,
            ListPart::Bounces(token) if self.groups.directory().is_group(record.id) => {
                self.bounced_to_group(record, token, incoming).await
            }
            ListPart::Bounces(token) => self.bounced(record, token, incoming).await,
            ListPart::Owner => self.to_owners(record, incoming).await,
            ListPart::Join => self.asked(record, Asked::Join, incoming).await,
            ListPart::Leave => self.asked(record, Asked::Leave, incoming).await,
            ListPart::Confirm(token) if token.is_empty() => self.requested(record, incoming).await,
            ListPart::Confirm(token) => self.confirmed(record, token, incoming).await,
            ListPart::Moderate(token) => self.moderated(record, token, incoming).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use quorumail_store::ListId;

    use super::*;

    #[test]
    fn two_lists_tell_of_one_message_each_for_itself() {
        let (one, other) = (testkit::list(), ListRecord { id: ListId(8), ..testkit::list() });
        let id = |list| entry_id(list, "held", QueueId(1), "");
        assert_eq!(id(&one), id(&one));
        assert_ne!(id(&one), id(&other));
    }
}
