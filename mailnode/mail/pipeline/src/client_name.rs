//! The client's host name, for the Received field and the content filters.

use crate::{Envelope, Pipeline};

impl Pipeline {
    /// The forward-confirmed name of another mail system. Users do not wait for a lookup, and a node that neither
    /// authenticates nor filters mail may have no working DNS.
    pub(crate) async fn client_name(&self, envelope: &Envelope) -> Option<String> {
        if envelope.user.is_some() || (self.checks.is_none() && self.filters.is_empty()) {
            return None;
        }
        Box::pin(self.limits.reverse_dns.as_ref()?.name(envelope.remote)).await
    }
}
