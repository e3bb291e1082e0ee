//! The check of an incoming message: SPF, DKIM and DMARC.
//!
//! The three run concurrently, and every DNS lookup has its own time limit. A lookup that fails affects only the result
//! that needs it, and checks share no state but the DNS cache.

use std::{
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use bytes::Bytes;
use hickory_resolver::TokioResolver;
use quorumail_opaque::Opaque;

use crate::{
    dkim,
    dmarc::{AuthorPolicy, Identifier},
    dns::{self, SetUpError},
    from::{FromError, author_domain},
    lookup::{TimedResolver, normalize},
    results::{Dkim, Dmarc, Outcome, Policy, Spf, Verdict, domain_of},
    spf,
};

/// Signatures of a message that are verified; RFC 6376 8.4 leaves the limit to the verifier. The others are ignored.
pub const MAX_SIGNATURES: usize = 10;
/// No signature in a longer header section is verified.
pub const MAX_HEADER: usize = 256 * 1024;

/// A message as it came in.
#[derive(Debug, Clone)]
pub struct Incoming {
    /// The client's network address.
    pub remote: IpAddr,
    /// What it said in EHLO or HELO.
    pub helo: String,
    /// The reverse-path; none: the null one.
    pub mail_from: Option<String>,
    /// As received, without what this host adds.
    pub message: Bytes,
}

/// Checks messages. Cheap to clone.
#[derive(Clone)]
pub struct Checker {
    resolver: Opaque<TokioResolver>,
    timeout: Duration,
}

impl Checker {
    /// Queries `servers`, or those of /etc/resolv.conf when there are none. `within` limits the lookups of SPF, DKIM
    /// and the DMARC policy; a single lookup gets half of it. The host name is not used: SPF needs it only in
    /// explanations.
    pub fn new(servers: &[SocketAddr], _host: &str, within: Duration) -> Result<Self, SetUpError> {
        Ok(Self { resolver: Opaque::new(dns::resolver(servers, true)?), timeout: within })
    }

    /// Checks a message. Takes at most the time limit, plus one lookup if a subdomain has to be aligned.
    pub async fn check(&self, incoming: Incoming) -> Verdict {
        let temporary = Verdict::temporary(&incoming.helo, incoming.mail_from.as_deref());
        let checker = self.clone();
        // In a task of its own, so that a panic does not end the session.
        tokio::spawn(async move { checker.evaluate(&incoming).await }).await.unwrap_or_else(|error| {
            tracing::error!(%error, "message authentication check failed");
            temporary
        })
    }

    /// Checks SPF alone, before the message is transferred: for the reverse-path, or for the HELO name if there is none.
    pub async fn spf(&self, remote: IpAddr, helo: &str, mail_from: Option<&str>) -> Spf {
        let dns = self.timed_resolver();
        let outcome = spf::check(&dns, remote, helo, mail_from).await;
        Spf { outcome, domain: mail_from.map_or(helo, domain_of).to_owned() }
    }

    /// A resolver whose time limit starts now.
    pub(crate) fn timed_resolver(&self) -> TimedResolver {
        TimedResolver::new(&self.resolver, self.timeout)
    }

    async fn evaluate(&self, incoming: &Incoming) -> Verdict {
        let dns = self.timed_resolver();
        let Incoming { remote, helo, mail_from, message } = incoming;
        let author = author_domain(message);
        let helo_spf =
            async { Spf { outcome: spf::check(&dns, *remote, helo, None).await, domain: helo.clone() } };
        let sender_spf = async {
            let sender = mail_from.as_deref()?;
            let outcome = spf::check(&dns, *remote, helo, Some(sender)).await;
            Some(Spf { outcome, domain: domain_of(sender).to_owned() })
        };
        let policy = async {
            match &author {
                Ok(domain) => Ok(AuthorPolicy::discover(&dns, domain).await),
                Err(error) => Err(*error),
            }
        };
        let (helo, sender, dkim, policy) =
            tokio::join!(helo_spf, sender_spf, signatures(&dns, message), policy);

        let without_author = |outcome, policy| Dmarc { outcome, policy, domain: String::new() };
        let dmarc = match policy {
            Ok(policy) => {
                let identifier =
                    |domain: &str, outcome, is_spf| Identifier { domain: normalize(domain), outcome, is_spf };
                let spf = sender.as_ref().unwrap_or(&helo);
                let mut identifiers = vec![identifier(&spf.domain, spf.outcome, true)];
                identifiers.extend(dkim.iter().map(|dkim| identifier(&dkim.domain, dkim.outcome, false)));
                // With a new time limit: the sender's name servers may have used up the first.
                policy.judge(&self.timed_resolver(), &identifiers).await
            }
            // Some servers send bounces from a bare MAILER-DAEMON, which impersonates no domain.
            Err(FromError::NoDomain) if mail_from.is_none() => without_author(Outcome::None, Policy::None),
            // RFC 9989 11.5: otherwise a second or malformed From would evade every policy.
            Err(_) => without_author(Outcome::PermError, Policy::Reject),
        };
        Verdict { helo, mail_from: sender, dkim, dmarc }
    }
}

/// Verifies the signatures in a task of their own: one that causes a panic must not spare the message its DMARC check.
async fn signatures(dns: &TimedResolver, message: &Bytes) -> Vec<Dkim> {
    let (dns, message) = (dns.clone(), message.clone());
    tokio::spawn(async move { dkim::verify(&dns, &message).await }).await.unwrap_or_else(|error| {
        tracing::error!(%error, "DKIM verification failed");
        vec![dkim::unidentified((Outcome::PermError, "malformed"))]
    })
}
