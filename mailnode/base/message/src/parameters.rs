//! The parameters of MAIL and RCPT that stay with a message until it is delivered: DSN (RFC 3461), SMTPUTF8 (RFC 6531)
//! and REQUIRETLS (RFC 8689).

use std::fmt;

use crate::{Address, headers};

/// Longest ENVID value. RFC 3461 4.4.
pub const MAX_ENVELOPE_ID: usize = 100;
/// Longest ORCPT value. RFC 3461 4.2.
pub const MAX_ORIGINAL_RECIPIENT: usize = 500;

/// What the sender asked for, and what this cluster has noted about it. The default asks for nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MailParameters {
    /// RET.
    pub returned: Returned,
    /// ENVID as xtext; empty if there is none.
    pub envelope_id: String,
    /// Whether MAIL had the SMTPUTF8 parameter, which allows UTF-8 in addresses and header fields.
    pub smtputf8: bool,
    /// The sender's demand on TLS.
    pub tls: TlsOption,
    /// Only the recipients that have a parameter.
    pub recipients: Vec<RecipientParameters>,
    /// The reverse-path is authenticated and the message is not spam. Other mail gets no success report, no delay
    /// warning and no returned body, all of which could be backscatter.
    pub verified_sender: bool,
    /// The delay warning has been queued.
    pub delay_warned: bool,
    /// The account that submitted a delayed message. Mailing lists judge its post as if it came from that login.
    pub submitter: Option<Address>,
}

/// The parameters of one RCPT command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecipientParameters {
    /// The recipient.
    pub address: Address,
    /// NOTIFY.
    pub notify: Option<Notify>,
    /// ORCPT as `type;xtext`, in ASCII; empty if there is none.
    pub original: String,
}

/// How much of the message a failure report returns. RFC 3461 4.3.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Returned {
    /// The sender did not say.
    #[default]
    Unspecified,
    /// `RET=HDRS`.
    Headers,
    /// `RET=FULL`.
    Full,
}

/// The sender's demand on TLS. RFC 8689.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum TlsOption {
    /// None: the policies of the recipient's domain apply.
    #[default]
    Unspecified,
    /// REQUIRETLS.
    Required,
    /// The header field `TLS-Required: No`.
    Optional,
}

/// The events that the sender wants reported; none of them for `NEVER`. RFC 3461 4.1.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Notify {
    /// `SUCCESS`.
    pub success: bool,
    /// `FAILURE`.
    pub failure: bool,
    /// `DELAY`.
    pub delay: bool,
}

impl Notify {
    /// Parses the value of NOTIFY.
    pub fn parse(value: &str) -> Option<Self> {
        let mut notify = Self::default();
        if value.eq_ignore_ascii_case("NEVER") {
            return Some(notify);
        }
        for keyword in value.split(',') {
            match keyword.to_ascii_uppercase().as_str() {
                "SUCCESS" => notify.success = true,
                "FAILURE" => notify.failure = true,
                "DELAY" => notify.delay = true,
                _ => return None,
            }
        }
        Some(notify)
    }
}

impl fmt::Display for Notify {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all = [(self.success, "SUCCESS"), (self.failure, "FAILURE"), (self.delay, "DELAY")];
        let wanted: Vec<_> =
            all.into_iter().filter_map(|(is_set, keyword)| is_set.then_some(keyword)).collect();
        if wanted.is_empty() { f.write_str("NEVER") } else { f.write_str(&wanted.join(",")) }
    }
}

impl MailParameters {
    /// Whether it equals the default.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The parameters of a recipient, if it has any.
    pub fn recipient(&self, address: &Address) -> Option<&RecipientParameters> {
        self.recipients.iter().find(|recipient| recipient.address == *address)
    }

    /// The events that are reported for a recipient. Without NOTIFY these are failure and delay (RFC 3461 4.1).
    pub fn reports(&self, address: &Address) -> Notify {
        let asked = self.recipient(address).and_then(|recipient| recipient.notify);
        let asked = asked.unwrap_or(Notify { success: false, failure: true, delay: true });
        Notify {
            success: asked.success && self.verified_sender,
            failure: asked.failure,
            delay: asked.delay && self.verified_sender,
        }
    }

    /// The parameters of a report about this message. RFC 8689 5: its header must be protected as the message was.
    pub fn of_report(&self) -> Self {
        Self { tls: self.tls, ..Self::default() }
    }

    /// The parameters of a forwarded copy. It has a new reverse-path, so the DSN parameters end here (RFC 3461 5.2.7.1).
    pub fn of_forward(&self) -> Self {
        Self { tls: self.tls, smtputf8: self.smtputf8, ..Self::default() }
    }
}

/// Whether the header has `TLS-Required: No`. RFC 8689 3.
pub fn waives_tls(message: &[u8]) -> bool {
    headers::fields(message).filter(|field| field.is("TLS-Required")).any(|field| {
        let value = field.raw.splitn(2, |octet| *octet == b':').nth(1).unwrap_or_default();
        value.trim_ascii().eq_ignore_ascii_case(b"No")
    })
}

/// Decodes xtext (RFC 3461 4). `None` if it is malformed or encodes a control character.
pub fn decode_xtext(xtext: &str) -> Option<String> {
    let (mut decoded, mut octets) = (Vec::with_capacity(xtext.len()), xtext.bytes());
    while let Some(octet) = octets.next() {
        let mut digit = || char::from(octets.next()?).to_digit(16);
        decoded.push(match octet {
            b'+' => u8::try_from(digit()? * 16 + digit()?).ok()?,
            b'!'..=b'~' => octet,
            _ => return None,
        });
    }
    String::from_utf8(decoded).ok().filter(|text| !text.contains(char::is_control))
}

/// Checks the value of ENVID.
pub fn parse_envelope_id(value: &str) -> Option<String> {
    let is_valid = (1..=MAX_ENVELOPE_ID).contains(&value.len()) && decode_xtext(value)?.is_ascii();
    is_valid.then(|| value.to_owned())
}

/// Checks the value of ORCPT. UTF-8 in an address of type `utf-8` is escaped (RFC 6533 3), so that the value can be
/// passed on to a server without SMTPUTF8.
pub fn parse_original_recipient(value: &str) -> Option<String> {
    let (kind, address) = value.split_once(';')?;
    let is_atom =
        !kind.is_empty() && kind.bytes().all(|octet| octet.is_ascii_alphanumeric() || octet == b'-');
    let is_valid = if kind.eq_ignore_ascii_case("utf-8") {
        !address.contains(|c: char| c.is_control() || c.is_whitespace())
    } else {
        decode_xtext(address).is_some()
    };
    let value = escape_unicode(value);
    (is_atom && is_valid && !address.is_empty() && value.len() <= MAX_ORIGINAL_RECIPIENT).then_some(value)
}

/// Writes each character beyond ASCII as `\x{HEX}`. RFC 6533 3.
pub(crate) fn escape_unicode(text: &str) -> String {
    text.chars()
        .map(|c| if c.is_ascii() { c.to_string() } else { format!("\\x{{{:X}}}", u32::from(c)) })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notify_is_never_or_a_list_of_events() {
        for (value, canonical) in
            [("never", "NEVER"), ("delay,Success", "SUCCESS,DELAY"), ("FAILURE", "FAILURE")]
        {
            assert_eq!(Notify::parse(value).unwrap().to_string(), canonical);
        }
        for value in ["", "NEVER,DELAY", "SUCCESS,", "ALWAYS"] {
            assert_eq!(Notify::parse(value), None, "{value}");
        }
    }

    #[test]
    fn no_value_can_add_a_line_to_a_report_or_a_command() {
        assert_eq!(decode_xtext("a+2Bb+20c").as_deref(), Some("a+b c"));
        for value in ["", "a+0D+0Ab", "a+2", "a+zz", "a b", "+FF", "ü", &"x".repeat(101)] {
            assert_eq!(parse_envelope_id(value), None, "{value}");
        }
        let long = format!("utf-8;{}@x.org", "ü".repeat(100));
        for value in
            ["a@x.org", ";a@x.org", "rfc822;", "rfc822;a+0A@x.org", "rfc822;ü@x.org", "utf-8;a\u{85}", &long]
        {
            assert_eq!(parse_original_recipient(value), None, "{value}");
        }
        assert_eq!(parse_original_recipient("utf-8;ü@x.org").as_deref(), Some("utf-8;\\x{FC}@x.org"));
    }

    #[test]
    fn an_unverified_sender_gets_only_failure_reports() {
        let address: Address = "a@x.org".parse().unwrap();
        let notify = Notify::parse("SUCCESS,FAILURE,DELAY");
        let recipients =
            vec![RecipientParameters { address: address.clone(), notify, original: String::new() }];
        let mut parameters = MailParameters { recipients, ..MailParameters::default() };
        assert_eq!(parameters.reports(&address).to_string(), "FAILURE");
        parameters.verified_sender = true;
        assert_eq!(Some(parameters.reports(&address)), notify);
        assert_eq!(parameters.reports(&"b@x.org".parse().unwrap()).to_string(), "FAILURE,DELAY");
    }

    #[test]
    fn only_the_header_can_waive_tls() {
        assert!(waives_tls(b"Subject: x\r\ntls-required:  no\r\n\r\n"));
        assert!(!waives_tls(b"TLS-Required: Yes\r\n\r\nTLS-Required: No\r\n"));
    }
}
