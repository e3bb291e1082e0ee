//! What a message needs of a server, and the parameters of its MAIL and RCPT commands. RFC 3461 (DSN), RFC 6531
//! (SMTPUTF8), RFC 8689 (REQUIRETLS), RFC 9422 (LIMITS).

use std::collections::HashSet;

use quorumail_message::{Address, MailParameters, Returned, TlsOption, headers};

use crate::{Outgoing, peer::Peer};

/// Whether no recipient can get the message without SMTPUTF8. Domains never need it, because they are A-labels. Neither
/// does 8-bit text in the header of a message that arrived without SMTPUTF8: it is passed on as it came.
pub(crate) fn needs_smtputf8(outgoing: Outgoing<'_>, parameters: &MailParameters, body: &[u8]) -> bool {
    outgoing.reverse_path.is_some_and(is_international)
        || (parameters.smtputf8 && !headers::header_section(body).is_ascii())
}

pub(crate) fn is_international(address: &Address) -> bool {
    !address.local().is_ascii()
}

/// The parameters of MAIL that are passed on, each after a space.
pub(crate) fn of_mail(peer: &Peer, parameters: &MailParameters, smtputf8: bool) -> String {
    let mut text = String::new();
    if smtputf8 {
        text.push_str(" SMTPUTF8");
    }
    if parameters.tls == TlsOption::Required && peer.offers("REQUIRETLS") {
        text.push_str(" REQUIRETLS");
    }
    if peer.offers("DSN") {
        text.push_str(match parameters.returned {
            Returned::Unspecified => "",
            Returned::Headers => " RET=HDRS",
            Returned::Full => " RET=FULL",
        });
        push_value(&mut text, "ENVID", &parameters.envelope_id);
    }
    text
}

/// The parameters of RCPT that are passed on, each after a space.
pub(crate) fn of_rcpt(peer: &Peer, parameters: &MailParameters, address: &Address) -> String {
    let mut text = String::new();
    if let Some(recipient) = parameters.recipient(address).filter(|_| peer.offers("DSN")) {
        push_value(
            &mut text,
            "NOTIFY",
            &recipient.notify.map(|notify| notify.to_string()).unwrap_or_default(),
        );
        push_value(&mut text, "ORCPT", &recipient.original);
    }
    text
}

/// Leaves out an empty value, and one that would break the command.
fn push_value(text: &mut String, key: &str, value: &str) {
    if !value.is_empty() && value.bytes().all(|octet| octet.is_ascii_graphic()) {
        text.push_str(&format!(" {key}={value}"));
    }
}

/// How many of the first `recipients` the server takes in one transaction; at least one, if there is one.
pub(crate) fn batch_len(peer: &Peer, recipients: &[Address]) -> usize {
    let limit = |name| peer.limit(name).map_or(usize::MAX, |limit| limit as usize);
    let (max_domains, mut domains) = (limit("RCPTDOMAINMAX"), HashSet::new());
    let fits = |recipient: &&Address| {
        domains.insert(recipient.domain().clone());
        domains.len() <= max_domains
    };
    recipients.iter().take(limit("RCPTMAX")).take_while(fits).count()
}
