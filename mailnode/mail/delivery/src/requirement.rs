//! What the sender of a message asks of TLS (RFC 8689).

use quorumail_message::TlsOption;
use quorumail_model::QueueEntry;

/// The sender's demand on TLS for one message.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum TlsRequirement {
    /// The policy of the recipient's domain decides.
    #[default]
    Policy,
    /// REQUIRETLS (RFC 8689 4.2.1): an authenticated MX host with a verified certificate, or the message bounces.
    Required,
    /// `TLS-Required: No` (RFC 8689 4.2.2): MTA-STS and DANE are ignored.
    Optional,
}

impl TlsRequirement {
    /// The demand of a queued message.
    pub fn of(entry: &QueueEntry) -> Self {
        match entry.parameters.tls {
            TlsOption::Unspecified => Self::Policy,
            TlsOption::Required => Self::Required,
            TlsOption::Optional => Self::Optional,
        }
    }
}
