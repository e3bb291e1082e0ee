//! Limits the messages and recipients of each client network on port 25. Each node counts for itself.

use std::net::IpAddr;

use ipnet::IpNet;
use quorumail_screening::{
    network::{client_network, is_within},
    rate_limit::NetworkRateLimit,
};

use crate::{Rejection, metrics::LimitsMetrics, rejection::reject};

pub(crate) struct RateLimits {
    messages: Option<NetworkRateLimit>,
    recipients: Option<NetworkRateLimit>,
    exempt: Vec<IpNet>,
}

impl RateLimits {
    pub(crate) fn new(settings: &quorumail_config::RateLimits) -> Self {
        let limit = |count| NetworkRateLimit::new(count, settings.period);
        Self {
            messages: settings.messages.map(limit),
            recipients: settings.recipients.map(limit),
            exempt: settings.exempt_networks.clone(),
        }
    }

    /// Counts a message, or defers it.
    pub(crate) fn message(&self, client: IpAddr, metrics: &LimitsMetrics) -> Result<(), Rejection> {
        self.check(self.messages.as_ref(), "messages", client, metrics)
    }

    /// Counts a recipient, or defers it.
    pub(crate) fn recipient(&self, client: IpAddr, metrics: &LimitsMetrics) -> Result<(), Rejection> {
        self.check(self.recipients.as_ref(), "recipients", client, metrics)
    }

    fn check(
        &self,
        limit: Option<&NetworkRateLimit>,
        name: &'static str,
        client: IpAddr,
        metrics: &LimitsMetrics,
    ) -> Result<(), Rejection> {
        if limit.is_none_or(|limit| is_within(&self.exempt, client) || limit.allows(client)) {
            return Ok(());
        }
        metrics.rate_limited(name);
        let text =
            format!("rate limit exceeded: too many {name} from {}, try again later", client_network(client));
        Err(reject(450, "4.7.1", &text))
    }
}
