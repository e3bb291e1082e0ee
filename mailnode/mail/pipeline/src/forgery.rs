//! What follows from the authentication of inbound mail: refusing it, or accepting it without sending it on.
//!
//! A forwarded message gets our return path, and a list post our DKIM signature. Either would make a forgery look
//! authentic to the next receiver, so suspect mail is marked at acceptance (`authentication::suspect`).

use quorumail_authentication::{
    Outcome, Policy, Verdict,
    from::{self, FromError},
};
use quorumail_message::{Address, Domain};
use quorumail_store::Directory;

use crate::{Rejection, rejection::reject};

/// The reply for a message that DMARC enforcement does not accept. RFC 7372 3.3 defines the status code X.7.26.
pub(crate) fn refusal(verdict: &Verdict, message: &[u8]) -> Option<Rejection> {
    let domain = &verdict.dmarc.domain;
    if verdict.is_to_be_deferred() {
        let text = format!(
            "mail from {domain} cannot be authenticated because a DNS lookup failed, try again later"
        );
        return Some(reject(451, "4.7.26", &text));
    }
    verdict.is_to_be_refused().then(|| {
        let text = match from::author_domain(message) {
            Ok(_) => format!("unauthenticated mail from {domain} is rejected by its DMARC policy"),
            Err(error) => format!("DMARC cannot be checked: {error}"),
        };
        reject(550, "5.7.26", &text)
    })
}

/// Whether DMARC speaks against the From address, so that a list must not take its author for a member.
pub(crate) fn doubts_author(verdict: &Verdict) -> bool {
    match verdict.dmarc.outcome {
        Outcome::Fail | Outcome::PermError => true,
        Outcome::TempError => verdict.dmarc.policy != Policy::None,
        _ => false,
    }
}

/// Whether the message fails DMARC, and its domain asks that it be treated as suspicious (RFC 9989 4.7).
pub(crate) fn asks_for_quarantine(verdict: &Verdict) -> bool {
    verdict.dmarc.outcome == Outcome::Fail && verdict.dmarc.policy == Policy::Quarantine
}

/// Whether SPF or DKIM proves the domain of the From address.
pub(crate) fn proves_author(verdict: &Verdict, message: &[u8]) -> bool {
    from::author_domain(message).is_ok_and(|domain| is_authenticated(verdict, &domain))
}

/// Why the message must not be forwarded or distributed; `None` if it may be.
pub(crate) fn suspicion(
    directory: &Directory,
    recipients: &[Address],
    verdict: &Verdict,
    message: &[u8],
) -> Option<String> {
    let domain = match from::author_domain(message) {
        Ok(domain) => domain,
        // No domain is claimed that we could vouch for.
        Err(FromError::Missing | FromError::NoDomain) => return None,
        Err(error) => return Some(error.to_string()),
    };
    if verdict.dmarc.outcome == Outcome::Fail && verdict.dmarc.policy != Policy::None {
        return Some(format!("the message fails the DMARC policy of {domain}"));
    }
    // Our return path would align with such a domain (RFC 9989 4.4), whatever its policy is.
    let is_hosted = |name: Domain| directory.domain(&name).is_some() && !directory.is_unverified(&name);
    let is_ours = ancestors(&domain).filter_map(|name| name.parse().ok()).any(is_hosted)
        || recipients.iter().any(|recipient| are_related(recipient.domain().as_str(), &domain));
    (is_ours && !is_authenticated(verdict, &domain))
        .then(|| format!("the message claims the local domain {domain} and is not authenticated"))
}

/// Whether DMARC passes, or would pass if the domain had a record.
fn is_authenticated(verdict: &Verdict, domain: &str) -> bool {
    let spf = std::iter::once((verdict.spf().outcome, &verdict.spf().domain));
    let mut results = spf.chain(verdict.dkim.iter().map(|dkim| (dkim.outcome, &dkim.domain)));
    match verdict.dmarc.outcome {
        Outcome::Pass => true,
        Outcome::Fail => false,
        _ => results.any(|(outcome, name)| {
            outcome == Outcome::Pass && are_related(&name.to_ascii_lowercase(), domain)
        }),
    }
}

/// The name and its parents.
pub(crate) fn ancestors(name: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(name), |name| Some(name.split_once('.')?.1))
}

/// Whether the names are equal, or one is a subdomain of the other.
fn are_related(one: &str, other: &str) -> bool {
    ancestors(one).any(|name| name == other) || ancestors(other).any(|name| name == one)
}
