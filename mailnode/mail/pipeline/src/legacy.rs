//! Checks of recipients whose mail goes to the legacy server of their domain.

use std::{net::IpAddr, sync::Arc};

use quorumail_delivery::legacy::loops;
use quorumail_message::Address;
use quorumail_store::{LegacyRoute, Resolution};

use crate::{Envelope, Pipeline, Rejection, rejection::reject};

impl Pipeline {
    /// Asks the server, because a later refusal would cause a DSN to a sender who may be forged. Without an answer,
    /// mail waits in the queue if it `may_wait`.
    pub(crate) async fn verify_legacy(
        &self,
        route: &Arc<LegacyRoute>,
        recipient: &Address,
        may_wait: bool,
    ) -> Result<(), Rejection> {
        let accepts = match &self.limits.legacy {
            Some(verifier) => Box::pin(verifier.accepts(route, recipient)).await,
            None => None,
        };
        match accepts {
            Some(false) => Err(reject(550, "5.1.1", "there is no such mailbox")),
            None if !may_wait => {
                Err(reject(451, "4.4.1", "the recipient cannot be verified, try again later"))
            }
            _ => Ok(()),
        }
    }

    /// Whether the client is the server of this route, which has then found the recipient not to be its own.
    pub(crate) async fn is_legacy_server(&self, route: &LegacyRoute, client: Option<IpAddr>) -> bool {
        match (&self.limits.legacy, client.filter(|client| self.limits.is_gateway(*client))) {
            (Some(verifier), Some(client)) => Box::pin(verifier.is_server(route, client)).await,
            _ => false,
        }
    }

    /// Whether each system passes the message to the other, because neither has its recipients.
    pub(crate) fn is_unclaimed(&self, envelope: &Envelope, message: &[u8]) -> bool {
        let directory = self.groups.directory();
        envelope.recipients.iter().all(|recipient| {
            directory.legacy_route(recipient).is_some()
                && directory.resolve(recipient) == Resolution::NoSuchUser
        }) && loops(message, &self.hostname)
    }
}
