//! Delivery status notifications: multipart/report (RFC 6522) with a delivery status (RFC 3464, RFC 6533) and the header
//! section of the message. A failure report returns the whole message if the sender asked for it, or if a mailbox
//! forwarded it.
//!
//! The report's own reverse-path is null (RFC 5321 6.1); that is an affair of its envelope, not of what is here.

use std::borrow::Cow;

use bytes::Bytes;
use quorumail_compose::{Message, Part};
use quorumail_locale::{Locale, translate};

use crate::{
    Address, Domain, MailParameters, Returned, TlsOption,
    date::rfc5322_date,
    headers::{self, fields},
    parameters::{decode_xtext, escape_unicode},
    status::EnhancedStatus,
};

/// How much of the original header section a report carries; whole fields only.
pub const MAX_RETURNED_HEADERS: usize = 64 * 1024;
/// Of a larger message only the header is returned, in spite of `RET=FULL` (RFC 3461 4.3).
pub const MAX_RETURNED_MESSAGE: usize = 1024 * 1024;
/// Longest diagnostic text, in characters.
const MAX_DIAGNOSTIC: usize = 1000;
/// Lines of our own are folded before they are longer. RFC 5322 2.1.1.
const FOLD_AT: usize = 76;

/// The event that a report is about. RFC 3464 2.3.3.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// Delivery failed permanently.
    Failed,
    /// Delivery has not succeeded yet.
    Delayed {
        /// When the attempts end, in milliseconds since 1970.
        until_millis: i64,
    },
    /// The message is in the mailbox, or with the list.
    Delivered,
    /// A server that sends no success reports has accepted the message.
    Relayed,
}

impl Action {
    /// The value of the Action field.
    pub fn name(self) -> &'static str {
        match self {
            Self::Failed => "failed",
            Self::Delayed { .. } => "delayed",
            Self::Delivered => "delivered",
            Self::Relayed => "relayed",
        }
    }
}

/// A recipient in a report. Only in a failure report has it failed.
#[derive(Debug, Clone)]
pub struct FailedRecipient {
    /// Who.
    pub address: Address,
    /// Class 2 (delivered or relayed), 4 (delayed or given up) or 5.
    pub status: EnhancedStatus,
    /// The host that refused or accepted it.
    pub remote_mta: Option<String>,
    /// What that host said, or what happened here. Anything that a header field cannot hold is replaced.
    pub diagnostic: String,
    /// Whether `diagnostic` is an SMTP reply.
    pub is_reply: bool,
}

impl FailedRecipient {
    /// A local reason that is not ASCII, such as that of a Sieve script. Only the text part can hold it.
    fn unicode_reason(&self) -> Option<String> {
        let printable = |c: char| if c.is_control() { ' ' } else { c };
        (!self.is_reply && !self.diagnostic.is_ascii())
            .then(|| self.diagnostic.chars().take(MAX_DIAGNOSTIC).map(printable).collect())
    }
}

/// What a report tells.
#[derive(Debug, Clone)]
pub struct Report<'a> {
    /// This host.
    pub reporting_mta: &'a Domain,
    /// Unique; letters and digits. Becomes the Message-ID.
    pub id: &'a str,
    /// The reverse-path of the message.
    pub to: &'a Address,
    /// When the message was accepted, in milliseconds since 1970.
    pub arrived_millis: i64,
    /// When the report is made, in milliseconds since 1970.
    pub now_millis: i64,
    /// At least one.
    pub recipients: &'a [FailedRecipient],
    /// The message that the report is about.
    pub original: &'a [u8],
}

/// How one report is written.
#[derive(Clone, Copy)]
struct Form<'a> {
    /// Of the subject and the first part.
    locale: &'a Locale,
    action: Action,
    parameters: &'a MailParameters,
    /// Whether the body of the original is returned.
    is_whole: bool,
    /// Whether it needs the media types for UTF-8 addresses and header fields. RFC 6533 4.
    is_global: bool,
}

impl Form<'_> {
    fn status_type(self) -> &'static str {
        if self.is_global { "global-delivery-status" } else { "delivery-status" }
    }
}

impl Report<'_> {
    /// The failure report for a message without parameters, with CRLF lines.
    pub fn to_message(&self) -> Bytes {
        self.to_message_with(Action::Failed, &MailParameters::default())
    }

    /// The report as a message with CRLF lines. `parameters` are those of the original.
    pub fn to_message_with(&self, action: Action, parameters: &MailParameters) -> Bytes {
        self.to_message_in(&Locale::default(), action, parameters)
    }

    /// The same, with the subject and the explanation in a user's language. What programs read stays as it is.
    pub fn to_message_in(&self, locale: &Locale, action: Action, parameters: &MailParameters) -> Bytes {
        let is_whole = action == Action::Failed && (self.was_forwarded() || self.returns_body(parameters));
        let is_global = parameters.smtputf8
            && !(headers::header_section(self.original).is_ascii()
                && self.recipients.iter().all(|recipient| recipient.address.local().is_ascii()));
        let form = Form { locale, action, parameters, is_whole, is_global };
        let returned: Cow<'_, [u8]> =
            if is_whole { self.original.into() } else { returned_headers(self.original).into() };
        let kind = match (is_whole, is_global) {
            (true, false) => "message/rfc822",
            (true, true) => "message/global",
            (false, false) => "text/rfc822-headers",
            (false, true) => "message/global-headers",
        };
        let (mut text, mut status) = (String::new(), String::new());
        self.write_text(&mut text, form);
        self.write_status(&mut status, form);
        let parts = [
            Part::text(&locale.marked(&text)),
            Part::verbatim(&format!("message/{}", form.status_type()), status.as_bytes()),
            Part::verbatim(kind, returned),
        ];
        let body = Part::multipart(&format!("report; report-type={}", form.status_type()), parts);
        self.header(form).finish(self.now_millis, body).into()
    }

    /// RFC 8689 5: REQUIRETLS overrides `RET=FULL`.
    fn returns_body(&self, parameters: &MailParameters) -> bool {
        parameters.returned == Returned::Full
            && parameters.verified_sender
            && parameters.tls != TlsOption::Required
            && self.original.len() <= MAX_RETURNED_MESSAGE
    }

    /// Whether it is for a mailbox that has sent the message on. That may have kept no copy, and the author is not told. Nobody else
    /// can make a message seem so: what comes in gets a Received field on top.
    fn was_forwarded(&self) -> bool {
        self.original.starts_with(headers::delivered_to(self.to).as_bytes())
    }

    fn header(&self, form: Form<'_>) -> Message {
        let host = self.reporting_mta;
        let id: String = self.id.chars().filter(char::is_ascii_alphanumeric).collect();
        let locale = form.locale;
        let subject = match (form.action, self.was_forwarded()) {
            (Action::Failed, false) => translate!(locale, "Your message could not be delivered"),
            (Action::Delayed { .. }, false) => translate!(locale, "Your message is delayed"),
            (Action::Delivered, false) => translate!(locale, "Your message was delivered"),
            (Action::Relayed, false) => translate!(locale, "Your message was relayed"),
            (Action::Failed, true) => translate!(locale, "A forwarded message could not be delivered"),
            (Action::Delayed { .. }, true) => translate!(locale, "A forwarded message is delayed"),
            (Action::Delivered, true) => translate!(locale, "A forwarded message was delivered"),
            (Action::Relayed, true) => translate!(locale, "A forwarded message was relayed"),
        };
        let mut header = Message::default()
            .field("From", format!("Mail Delivery System <MAILER-DAEMON@{host}>"))
            .to([self.to])
            .subject(subject)
            .message_id(format!("{id}@{host}"));
        if let Some(original) = self.original_message_id() {
            header = header.field("References", original);
        }
        // RFC 3834 5: keeps vacation responders and list servers from answering.
        header.field("Auto-Submitted", "auto-replied").field("Content-Transfer-Encoding", "8bit")
    }

    /// The Message-ID of the original, when it is short and harmless enough to be repeated.
    fn original_message_id(&self) -> Option<String> {
        const LONGEST: usize = 250;
        let field = fields(self.original).find(|field| field.is("Message-ID"))?;
        let value = field.raw.splitn(2, |b| *b == b':').nth(1)?.trim_ascii();
        let fits = (3..=LONGEST).contains(&value.len())
            && value.starts_with(b"<")
            && value.ends_with(b">")
            && value.iter().all(u8::is_ascii_graphic);
        fits.then(|| String::from_utf8_lossy(value).into_owned())
    }

    fn write_text(&self, out: &mut String, form: Form<'_>) {
        let locale = form.locale;
        let explanation = match form.action {
            Action::Failed if self.was_forwarded() => translate!(
                locale,
                "A message that your mailbox forwards could not be delivered to the recipients\n\
                 below. No further attempts will be made. The message is attached."
            ),
            Action::Failed if form.is_whole => translate!(
                locale,
                "Your message could not be delivered to the recipients below. No further\n\
                 attempts will be made. Your message is attached."
            ),
            Action::Failed => translate!(
                locale,
                "Your message could not be delivered to the recipients below. No further\n\
                 attempts will be made. The headers of your message are attached."
            ),
            Action::Delayed { until_millis } => translate!(
                locale,
                "Your message has not been delivered to the recipients below yet. This is\n\
                 only a warning: you do not need to send it again. Delivery will be retried\n\
                 until {time}.",
                time = locale.time(until_millis)
            ),
            Action::Delivered => translate!(locale, "Your message was delivered to the recipients below."),
            Action::Relayed => translate!(
                locale,
                "Your message was passed to the next mail server for the recipients below.\n\
                 That server does not confirm deliveries, but may still report a failure."
            ),
        };
        let host = self.reporting_mta;
        line(
            out,
            &translate!(locale, "This is the mail system at {host}.\n\n{explanation}", host, explanation),
        );
        for recipient in self.recipients {
            line(out, "");
            line(out, &format!("<{}>:", recipient.address));
            if form.action == Action::Failed && recipient.status.class == 4 {
                line(
                    out,
                    &translate!(locale, "    Delivery failed after repeated attempts. The last error was:"),
                );
            }
            if let Some(host) = &recipient.remote_mta {
                line(out, &translate!(locale, "    The host {host} said:", host = plain(host)));
            }
            let diagnostic = recipient.unicode_reason().unwrap_or_else(|| plain(&recipient.diagnostic));
            folded(out, "    ", &diagnostic, "    ");
        }
    }

    fn write_status(&self, out: &mut String, form: Form<'_>) {
        if let Some(id) = decode_xtext(&form.parameters.envelope_id).filter(|id| !id.is_empty()) {
            line(out, &format!("Original-Envelope-Id: {id}"));
        }
        line(out, &format!("Reporting-MTA: dns; {}", self.reporting_mta));
        line(out, &format!("Arrival-Date: {}", rfc5322_date(self.arrived_millis)));
        for recipient in self.recipients {
            line(out, "");
            let given = form.parameters.recipient(&recipient.address);
            if let Some(original) = given.and_then(|given| original_recipient(&given.original)) {
                line(out, &format!("Original-Recipient: {original}"));
            }
            let address = match &recipient.address {
                address if form.is_global && !address.local().is_ascii() => format!("utf-8; {address}"),
                address => typed_address(address),
            };
            line(out, &format!("Final-Recipient: {address}"));
            line(out, &format!("Action: {}", form.action.name()));
            line(out, &format!("Status: {}", recipient.status));
            if let Some(host) = &recipient.remote_mta {
                line(out, &format!("Remote-MTA: dns; {}", plain(host)));
            }
            // RFC 3464 2.3.6: the type says whose words these are.
            let kind = if recipient.is_reply { "smtp" } else { "x-quorumail" };
            let diagnostic = match recipient.unicode_reason() {
                Some(_) => format!("{} the reason is in the first part of this report", recipient.status),
                None => plain(&recipient.diagnostic),
            };
            folded(out, &format!("Diagnostic-Code: {kind}; "), &diagnostic, "\t");
            if let Action::Delayed { until_millis } = form.action {
                line(out, &format!("Will-Retry-Until: {}", rfc5322_date(until_millis)));
            }
        }
    }
}

/// RFC 3464 2.3.2; RFC 6533 3 for addresses beyond ASCII.
fn typed_address(address: &Address) -> String {
    let text = address.to_string();
    if text.is_ascii() {
        return format!("rfc822; {text}");
    }
    format!("utf-8; {}", escape_unicode(&text))
}

/// The value of Original-Recipient for the value of ORCPT. RFC 3464 2.3.1.
fn original_recipient(parameter: &str) -> Option<String> {
    let (kind, address) = parameter.split_once(';')?;
    // RFC 6533 3: the type `utf-8` has its own escapes, which stay.
    let decoded = decode_xtext(address).filter(|_| !kind.eq_ignore_ascii_case("utf-8"));
    Some(plain(&format!("{kind}; {}", decoded.as_deref().unwrap_or(address))))
}

/// Printable ASCII without line ends, never empty, at most [`MAX_DIAGNOSTIC`] characters.
fn plain(text: &str) -> String {
    let printable = |c: char| match c {
        ' '..='~' => c,
        c if c.is_whitespace() || c.is_control() => ' ',
        _ => '?',
    };
    let kept: String = text.trim().chars().take(MAX_DIAGNOSTIC).map(printable).collect();
    if kept.trim().is_empty() { "no reason was given".to_owned() } else { kept }
}

fn line(out: &mut String, text: &str) {
    out.push_str(text);
    out.push_str("\r\n");
}

/// `text` behind `first`, on as many lines as it needs; the further ones begin with `next`.
fn folded(out: &mut String, first: &str, text: &str, next: &str) {
    let mut current = first.to_owned();
    let mut empty = true;
    for word in text.split_ascii_whitespace() {
        if !empty && current.len() + 1 + word.len() > FOLD_AT {
            line(out, &current);
            current = next.to_owned();
            empty = true;
        }
        if !empty {
            current.push(' ');
        }
        current.push_str(word);
        empty = false;
    }
    line(out, &current);
}

/// Whole fields of the original up to the limit, with CRLF lines and without NUL.
fn returned_headers(original: &[u8]) -> Vec<u8> {
    let section = headers::header_section(original);
    let mut kept = Vec::with_capacity(section.len().min(MAX_RETURNED_HEADERS));
    for field in fields(section) {
        let mut clean = Vec::with_capacity(field.raw.len() + 2);
        for text in field.raw.split_inclusive(|b| *b == b'\n') {
            clean.extend(text.iter().filter(|b| !matches!(**b, b'\r' | b'\n' | 0)));
            clean.extend_from_slice(b"\r\n");
        }
        if kept.len() + clean.len() > MAX_RETURNED_HEADERS {
            break;
        }
        kept.append(&mut clean);
    }
    kept
}

#[cfg(test)]
mod tests {
    use mail_parser::MessageParser;
    use proptest::prelude::*;

    use super::*;

    fn failed(address: &str, status: EnhancedStatus, diagnostic: &str) -> FailedRecipient {
        FailedRecipient {
            address: address.parse().unwrap(),
            status,
            remote_mta: Some("mx.example.com".into()),
            diagnostic: diagnostic.into(),
            is_reply: true,
        }
    }

    fn report(recipients: &[FailedRecipient], original: &[u8]) -> Bytes {
        Report {
            reporting_mta: &"mail.example.org".parse().unwrap(),
            id: "0123abc",
            to: &"alice@example.org".parse().unwrap(),
            arrived_millis: 0,
            now_millis: 86_400_000,
            recipients,
            original,
        }
        .to_message()
    }

    #[test]
    fn a_report_has_its_three_parts() {
        let recipients = [
            failed("bob@example.com", EnhancedStatus::new(5, 1, 1), "550 5.1.1 no such user"),
            failed("eve@example.com", EnhancedStatus::EXPIRED, "connection refused"),
        ];
        let message =
            report(&recipients, b"Subject: gr\xfc\xdfe\r\nMessage-ID: <m1@x>\r\n\r\nsecret body\r\n");
        let parsed = MessageParser::default().parse(&message[..]).unwrap();
        assert_eq!(parsed.content_type().unwrap().subtype(), Some("report"));
        assert_eq!(parsed.headers().get("Auto-Submitted").unwrap().raw_value().trim_ascii(), b"auto-replied");
        assert_eq!(parsed.headers().get("References").unwrap().raw_value().trim_ascii(), b"<m1@x>");
        let parts: Vec<_> = parsed
            .root()
            .parts()
            .skip(1)
            .map(|part| part.content_type().unwrap().subtype().unwrap())
            .collect();
        assert_eq!(parts, ["plain", "delivery-status", "rfc822-headers"]);

        let text = String::from_utf8_lossy(&message).into_owned();
        for expected in [
            "From: Mail Delivery System <MAILER-DAEMON@mail.example.org>\r\n",
            "Reporting-MTA: dns; mail.example.org\r\nArrival-Date: Thu, 01 Jan 1970 00:00:00 +0000\r\n\r\n",
            "Final-Recipient: rfc822; bob@example.com\r\nAction: failed\r\nStatus: 5.1.1\r\n\
             Remote-MTA: dns; mx.example.com\r\nDiagnostic-Code: smtp; 550 5.1.1 no such user\r\n\r\n",
            "Final-Recipient: rfc822; eve@example.com\r\nAction: failed\r\nStatus: 4.4.7\r\n",
        ] {
            assert!(text.contains(expected), "{expected}\n--\n{text}");
        }
        assert!(!text.contains("secret body"));
        assert!(
            message.windows(7).any(|window| window == b"gr\xfc\xdfe\r\n"),
            "8-bit fields are kept as they are"
        );
    }

    #[test]
    fn what_a_mailbox_sent_on_comes_back_to_it_whole() {
        let recipients = [failed("bob@example.com", EnhancedStatus::new(5, 1, 1), "550 5.1.1 no such user")];
        let message = b"Delivered-To: alice@example.org\r\nSubject: hi\r\n\r\nthe text\r\n";
        let returned = report(&recipients, message);
        let parsed = MessageParser::default().parse(&returned[..]).unwrap();
        assert_eq!(parsed.part(3).unwrap().content_type().unwrap().subtype(), Some("rfc822"));
        assert!(returned.windows(message.len()).any(|window| window == message));
        let from_elsewhere = [&b"Received: from x\r\n"[..], message].concat();
        assert!(!report(&recipients, &from_elsewhere).windows(8).any(|window| window == b"the text"));
    }

    fn report_with(action: Action, parameters: &MailParameters, to: &str, original: &str) -> String {
        let report = Report {
            reporting_mta: &"mail.example.org".parse().unwrap(),
            id: "0123abc",
            to: &"alice@example.org".parse().unwrap(),
            arrived_millis: 0,
            now_millis: 0,
            recipients: &[failed(to, EnhancedStatus::new(4, 4, 1), "no answer")],
            original: original.as_bytes(),
        };
        String::from_utf8(report.to_message_with(action, parameters).to_vec()).unwrap()
    }

    #[test]
    fn a_report_repeats_the_envelope_id_and_the_original_recipient() {
        let (address, original) = ("b@x.org".parse().unwrap(), "rfc822;b+2B1@y.org".to_owned());
        let recipients = vec![crate::RecipientParameters { address, notify: None, original }];
        let parameters = MailParameters { envelope_id: "a+3Db".into(), recipients, ..Default::default() };
        let text = report_with(Action::Delayed { until_millis: 0 }, &parameters, "b@x.org", "Subject: x\r\n");
        for expected in [
            "\r\n\r\nOriginal-Envelope-Id: a=b\r\nReporting-MTA:",
            "Original-Recipient: rfc822; b+1@y.org\r\nFinal-Recipient: rfc822; b@x.org\r\nAction: delayed\r\n",
            "Will-Retry-Until: Thu, 01 Jan 1970 00:00:00 +0000\r\n",
        ] {
            assert!(text.contains(expected), "{expected}\n--\n{text}");
        }
    }

    #[test]
    fn the_body_is_returned_only_with_a_failure_to_a_verified_sender_who_asked() {
        let full = MailParameters { returned: Returned::Full, verified_sender: true, ..Default::default() };
        let message = "Subject: x\r\n\r\nsecret\r\n";
        let returns = |action, parameters: &MailParameters, message: &str| {
            report_with(action, parameters, "b@x.org", message).contains("secret")
        };
        assert!(returns(Action::Failed, &full, message));
        assert!(!returns(Action::Delivered, &full, message));
        assert!(!returns(
            Action::Failed,
            &MailParameters { verified_sender: false, ..full.clone() },
            message
        ));
        assert!(!returns(
            Action::Failed,
            &MailParameters { tls: TlsOption::Required, ..full.clone() },
            message
        ));
        assert!(!returns(Action::Failed, &full, &format!("{message}{}", "x".repeat(MAX_RETURNED_MESSAGE))));
    }

    #[test]
    fn an_international_message_gets_the_global_media_types() {
        let parameters = MailParameters { smtputf8: true, ..Default::default() };
        let text = report_with(Action::Failed, &parameters, "büb@x.org", "Subject: x\r\n");
        for expected in ["message/global-delivery-status", "message/global-headers", "utf-8; büb@x.org"] {
            assert!(text.contains(expected), "{expected}\n--\n{text}");
        }
        assert!(!report_with(Action::Failed, &parameters, "b@x.org", "Subject: x\r\n").contains("global"));
    }

    #[test]
    fn returned_headers_are_bounded() {
        let original = b"X-Filler: ".iter().copied().chain(std::iter::repeat_n(b'x', 900)).chain(*b"\r\n");
        let original: Vec<u8> = original.collect::<Vec<u8>>().repeat(1000);
        let returned = returned_headers(&original);
        assert!(returned.len() <= MAX_RETURNED_HEADERS && returned.len() > MAX_RETURNED_HEADERS - 1000);
        assert!(returned.ends_with(b"x\r\n"));
    }

    #[test]
    fn no_field_of_the_original_can_end_its_part() {
        let message = report(
            &[failed("b@x.org", EnhancedStatus::FAILED, "no")],
            b"--=_report_0123abc--: x\r\nSubject: y\r\n\r\n",
        );
        let parsed = MessageParser::default().parse(&message[..]).unwrap();
        assert_eq!(parsed.root().parts().count(), 4);
        assert!(parsed.part(3).unwrap().text().unwrap().contains("Subject: y"));
    }

    #[test]
    fn an_address_beyond_ascii_is_escaped() {
        assert_eq!(typed_address(&"b\u{fc}b@x.org".parse().unwrap()), "utf-8; b\\x{FC}b@x.org");
    }

    proptest! {
        #[test]
        fn nothing_from_outside_breaks_a_report(
            diagnostic in ".*", host in ".*",
            original in proptest::collection::vec(
                prop_oneof![Just(b'\r'), Just(b'\n'), Just(b':'), Just(b'-'), Just(b'a'), any::<u8>()], 0..500),
        ) {
            let mut recipient = failed("b@x.org", EnhancedStatus::FAILED, &diagnostic);
            recipient.remote_mta = Some(host);
            let message = report(&[recipient], &original);
            let parsed = MessageParser::default().parse(&message[..]).unwrap();
            prop_assert_eq!(parsed.root().parts().count(), 4);
            let bare = message.split(|b| *b == b'\n').rev().skip(1).any(|line| !line.ends_with(b"\r"));
            prop_assert!(!bare);
            let text = String::from_utf8_lossy(&message).into_owned();
            prop_assert_eq!(text.matches("\r\nStatus: ").count(), 1);
        }
    }
}
