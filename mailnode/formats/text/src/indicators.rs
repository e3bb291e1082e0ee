//! The properties by which copies of a harmful message are recognised: its sender, links and attachments.

use std::{ops::ControlFlow, sync::OnceLock};

use mail_parser::{MessageParser, decoders::html::add_html_token};
use quorumail_message::mime;
use ring::digest::{SHA256, digest};

use crate::{Piece, Visible, body::is_text, fold, labelled_part_text, part_text, people, read_pieces};

/// Longest character reference that is decoded, in bytes.
const MAX_REFERENCE: usize = 40;
/// The fields that name recipients (RFC 5322 3.6.3, 3.6.6), and the envelope of a delivered or a kept copy.
const RECIPIENT_FIELDS: &[&str] = &[
    "to",
    "cc",
    "bcc",
    "resent-to",
    "resent-cc",
    "resent-bcc",
    "x-original-to",
    "delivered-to",
    "x-quorumail-envelope-to",
];

/// A message whose body is decoded at most once, and only on demand.
pub struct Indicators<'a> {
    message: &'a [u8],
    text: OnceLock<String>,
    hashes: OnceLock<Vec<String>>,
}

impl<'a> Indicators<'a> {
    /// Reads nothing yet.
    pub fn of(message: &'a [u8]) -> Self {
        Self { message, text: OnceLock::new(), hashes: OnceLock::new() }
    }

    /// The raw header.
    pub fn header(&self) -> &'a [u8] {
        &self.message[..mime::header_end(self.message).unwrap_or(self.message.len())]
    }

    /// The addresses in all From fields, in lower case and without display names.
    pub fn senders(&self) -> Vec<String> {
        self.addresses(&["from"])
    }

    fn addresses(&self, names: &[&str]) -> Vec<String> {
        let mut addresses = Vec::new();
        let is_wanted = |name: &[u8]| names.iter().any(|wanted| name.eq_ignore_ascii_case(wanted.as_bytes()));
        for (_, whole) in mime::fields(self.header()).filter(|(name, _)| is_wanted(name)) {
            let field = [b"From: ".as_slice(), &mime::value(whole), b"\r\n\r\n"].concat();
            let parsed = MessageParser::default().parse_headers(field.as_slice());
            if let Some(from) = parsed.as_ref().and_then(|parsed| parsed.from()) {
                addresses.extend(from.mailboxes().filter_map(|one| one.address()).map(normal_address));
            }
        }
        // Readers of malformed fields differ, so those that webmail shows count as well.
        let shown =
            names.iter().flat_map(|name| people(self.header(), name)).flat_map(|people| people.members);
        let known: std::collections::HashSet<String> = addresses.iter().cloned().collect();
        let shown =
            shown.filter(|person| !person.address.is_empty()).map(|person| normal_address(&person.address));
        addresses.extend(shown.filter(|address| !known.contains(address)));
        addresses
    }

    /// Whether it is from this address, or from this `@domain`, both in lower case.
    pub fn has_sender(&self, wanted: &str) -> bool {
        includes(&self.senders(), wanted)
    }

    /// Whether it was sent to this address, or to this `@domain`, both in lower case.
    pub fn has_recipient(&self, wanted: &str) -> bool {
        includes(&self.addresses(RECIPIENT_FIELDS), wanted)
    }

    /// Whether its text or HTML contains this link, or this part of one.
    pub fn has_link(&self, link: &str) -> bool {
        self.text.get_or_init(|| link_text(self.message)).contains(&*fold(link))
    }

    /// Whether a decoded part has this SHA-256 hash, in lower-case hexadecimal.
    pub fn has_attachment(&self, hash: &str) -> bool {
        self.hashes.get_or_init(|| part_hashes(self.message)).iter().any(|found| found == hash)
    }
}

fn includes(addresses: &[String], wanted: &str) -> bool {
    addresses.iter().any(|one| one == wanted || (wanted.starts_with('@') && one.ends_with(wanted)))
}

/// In lower case, with its domain in ASCII.
fn normal_address(address: &str) -> String {
    let parts = address
        .rsplit_once('@')
        .and_then(|(local, domain)| Some((local, quorumail_message::international::parse_domain(domain)?)));
    parts.map_or_else(|| address.to_owned(), |(local, domain)| format!("{local}@{domain}")).to_lowercase()
}

fn for_each_leaf(message: &[u8], mut visit: impl FnMut(&Piece<'_>)) {
    read_pieces(message, |piece| {
        if piece.is_leaf() {
            visit(piece);
        }
        ControlFlow::<()>::Continue(())
    });
}

/// The folded text of all parts that a client or a browser may show: as written, with character references decoded, and
/// as displayed.
fn link_text(message: &[u8]) -> String {
    let mut all = String::new();
    for_each_leaf(message, |piece| {
        let part = piece.part;
        if !is_text(part)
            && !part.content_type.is("application", "octet-stream")
            && !part.content_type.subtype.ends_with(b"+xml")
        {
            return;
        }
        let (mut text, labelled) =
            (part_text(piece.source, part).into_owned(), labelled_part_text(piece.source, part));
        if labelled != text {
            text.extend(["\n", &labelled]);
        }
        // RFC 3676 4.2: such a line may break within a word.
        if part.content_type.parameter("delsp").is_some_and(|value| value.eq_ignore_ascii_case(b"yes")) {
            text = text.replace(" \r\n", "").replace(" \n", "");
        }
        text.push('\n');
        all.push_str(&fold(&text));
        if text.contains('&') {
            all.push_str(&fold(&without_references(&text)));
        }
        if piece.is_html() {
            let visible = Visible::of(&text);
            all.extend([fold(&visible.text), fold(&visible.extras)]);
        }
    });
    all
}

fn without_references(text: &str) -> String {
    let mut pieces = text.split('&');
    let mut plain = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let end = piece.bytes().take(MAX_REFERENCE).position(|byte| byte == b';').map_or(0, |at| at + 1);
        add_html_token(&mut plain, format!("&{}", &piece[..end]).as_bytes(), false);
        plain.push_str(&piece[end..]);
    }
    plain
}

fn part_hashes(message: &[u8]) -> Vec<String> {
    let mut hashes: Vec<String> = Vec::new();
    for_each_leaf(message, |piece| {
        let hash = digest(&SHA256, &piece.content());
        hashes.push(hash.as_ref().iter().map(|byte| format!("{byte:02x}")).collect());
    });
    hashes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sender_is_a_whole_address_or_domain_and_never_a_display_name() {
        let message = Indicators::of(b"From: \"boss@x.org\" <Joann@Evil.example>\r\n\r\n");
        assert!(message.has_sender("joann@evil.example") && message.has_sender("@evil.example"));
        for other in ["boss@x.org", "ann@evil.example", "@example", "@evil.ex"] {
            assert!(!message.has_sender(other), "{other}");
        }
    }

    #[test]
    fn a_recipient_is_an_address_in_the_header_or_in_the_recorded_envelope() {
        let message = Indicators::of(
            b"X-Quorumail-Envelope-To: blind@y.org\r\nFrom: me@x.org\r\nTo: \"boss@x.org\" <Joann@x.org>\r\n\
              Cc: Team: one@z.org,\r\n two@z.org;\r\n\r\nTo: body@x.org\r\n",
        );
        for recipient in ["blind@y.org", "joann@x.org", "two@z.org", "@y.org"] {
            assert!(message.has_recipient(recipient), "{recipient}");
        }
        for other in ["me@x.org", "boss@x.org", "ann@x.org", "body@x.org"] {
            assert!(!message.has_recipient(other), "{other}");
        }
    }

    #[test]
    fn links_and_attachments_are_recognised_in_any_encoding() {
        let message = Indicators::of(
            b"Content-Type: multipart/mixed; boundary=b\r\n\r\n--b\r\nContent-Type: text/html\r\n\
              Content-Transfer-Encoding: quoted-printable\r\n\r\n<a href=3D'https://EVIL.exa=\r\nmple/?a&amp;b'>\r\n\
              --b\r\nContent-Type: application/pdf\r\nContent-Transfer-Encoding: base64\r\n\r\nYWJj\r\n--b--\r\n",
        );
        assert!(message.has_link("https://evil.example/?a&b") && !message.has_link("good.example"));
        assert!(message.has_attachment("ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"));
    }
}
