//! Mail that a tenant submits from a domain that it has not proven to own.
//!
//! Submitted mail is not checked like mail from other systems, so its recipients would take it for authentic. Towards
//! other namespaces it counts as failing DMARC instead.

use quorumail_authentication::{from, suspect};
use quorumail_message::Address;

use crate::{Envelope, Pipeline, Rejection, rejection::reject};

impl Pipeline {
    /// The header fields that mark a message that `user` submits; empty if its sender domains are verified.
    pub(crate) fn check_submitted(
        &self,
        envelope: &Envelope,
        user: &Address,
        body: &[u8],
    ) -> Result<String, Rejection> {
        let directory = self.groups.directory();
        // An account can send only as addresses of its own namespace.
        if !directory.is_tenant(user.domain()) {
            return Ok(String::new());
        }
        let authors = from::authors(body).unwrap_or_default();
        let authors: Vec<Address> = authors.iter().filter_map(|author| author.parse().ok()).collect();
        let mut senders = authors
            .iter()
            .chain(&envelope.reverse_path)
            .chain(authors.is_empty().then_some(user))
            .map(Address::domain);
        let Some(domain) = senders.find(|domain| directory.is_unverified(domain)) else {
            return Ok(String::new());
        };
        let crosses_namespaces = envelope.recipients.iter().any(|recipient| {
            directory.is_hosted_for(recipient, user) && !directory.share_namespace(recipient.domain(), domain)
        });
        if crosses_namespaces && self.checks.as_ref().is_some_and(|checks| checks.enforce_dmarc) {
            let text = format!("ownership of {domain} is not verified; it cannot send to other tenants");
            return Err(reject(550, "5.7.26", &text));
        }
        let result = if crosses_namespaces { "fail" } else { "none" };
        // RFC 8601 2.2.
        let mut fields = format!(
            "Authentication-Results: {};\r\n\tdmarc={result} reason=\"domain ownership not verified\" \
             header.from={domain}\r\n",
            self.hostname
        );
        if crosses_namespaces {
            fields
                .push_str(&suspect::field(&format!("the sender has not verified the ownership of {domain}")));
        }
        Ok(fields)
    }
}
