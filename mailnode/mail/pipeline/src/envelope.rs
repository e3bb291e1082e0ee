//! The envelope of an incoming message, and what became of the message.

use std::net::IpAddr;

use quorumail_message::{Address, Domain, Received};
use quorumail_store::{QueueId, Uid};

/// How a message enters the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// From another mail system, without a login.
    Mx,
    /// From a user who has logged in (RFC 6409).
    Submission,
}

/// Sender and recipients of a message (RFC 5321 2.3.1), with the facts about the client that go into its Received
/// field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Envelope {
    /// The client's IP address.
    pub remote: IpAddr,
    /// The name that the client gave for itself; printable ASCII without spaces, or empty.
    pub helo: String,
    /// Whether the Received field says `with ESMTP` (RFC 5321 4.4).
    pub esmtp: bool,
    /// Whether the connection uses TLS.
    pub tls: bool,
    /// How the message enters the cluster.
    pub origin: Origin,
    /// Address of the mailbox that logged in; always present for [`Origin::Submission`].
    pub user: Option<Address>,
    /// `None` is the null reverse-path `<>`.
    pub reverse_path: Option<Address>,
    /// At least one, without duplicates.
    pub recipients: Vec<Address>,
    /// Whether the body has octets above 127, so that relaying it needs 8BITMIME (RFC 6152).
    pub eight_bit: bool,
}

impl Envelope {
    /// Sets the client's address and HELO name, and returns the previous ones.
    pub(crate) fn replace_client(&mut self, (remote, helo): (IpAddr, String)) -> (IpAddr, String) {
        (std::mem::replace(&mut self.remote, remote), std::mem::replace(&mut self.helo, helo))
    }

    /// The Received field for this client, without a recipient (RFC 5321 4.4).
    pub(crate) fn received<'a>(&'a self, by: &'a Domain, id: &'a str, at_millis: i64) -> Received<'a> {
        Received {
            helo: &self.helo,
            remote: self.remote,
            by,
            esmtp: self.esmtp,
            tls: self.tls,
            authenticated: self.user.is_some(),
            id,
            recipient: None,
            at_millis,
        }
    }
}

/// Where an accepted message is. Unless it is discarded, a majority has it on disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Accepted {
    /// In the mailbox of its only recipient.
    Stored {
        /// The id in its Received field.
        id: QueueId,
        /// Its UID, if the partition reported one.
        uid: Option<Uid>,
    },
    /// In the queue.
    Queued(QueueId),
    /// With mailing lists, which were its only recipients.
    Listed(QueueId),
    /// Nowhere: a filter asked to acknowledge and drop it.
    Discarded(QueueId),
}
