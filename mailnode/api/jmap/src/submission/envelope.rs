//! The envelope of a submission: as the client gives it or as the header implies, and its SMTP parameters. RFC 8621 7.

use std::collections::{BTreeMap, HashSet};

use quorumail_message::{
    Address, MailParameters, Notify, RecipientParameters, Returned, TlsOption,
    parameters::{parse_envelope_id, parse_original_recipient},
};
use quorumail_store::Timestamp;
use serde::{Deserialize, Serialize};

use super::MAX_DELAY_SECONDS;
use crate::{dates, email::headers, error::SetError};

/// As for SMTP.
const MAX_RECIPIENTS: usize = 1000;
/// Bytes of an envelope in JSON, so that it fits into a record.
const MAX_ENVELOPE_BYTES: usize = 200 << 10;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct EnvelopeSpec {
    pub(super) mail_from: AddressSpec,
    pub(super) rcpt_to: Vec<AddressSpec>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct AddressSpec {
    pub(super) email: String,
    #[serde(default)]
    parameters: Option<BTreeMap<String, Option<String>>>,
}

/// An envelope with valid syntax.
#[derive(Debug)]
pub(super) struct Parsed {
    pub(super) reverse_path: Option<Address>,
    /// Without duplicates, each with the text that the client gave for it.
    pub(super) recipients: Vec<(Address, String)>,
    pub(super) parameters: MailParameters,
    /// In the future.
    pub(super) release: Option<Timestamp>,
}

impl AddressSpec {
    fn new(email: String) -> Self {
        Self { email, parameters: None }
    }

    fn parameters(&self) -> impl Iterator<Item = (String, &str)> {
        let all = self.parameters.iter().flatten();
        all.map(|(name, value)| (name.to_ascii_uppercase(), value.as_deref().unwrap_or_default()))
    }
}

impl EnvelopeSpec {
    /// To all recipients in To, Cc and Bcc.
    pub(super) fn of_header(sender: &Address, header: &[u8]) -> Self {
        let recipients = ["To", "Cc", "Bcc"].into_iter().flat_map(|field| headers::addresses(header, field));
        let mut seen = HashSet::new();
        let rcpt_to = recipients
            .filter(|recipient| seen.insert(recipient.email.to_lowercase()))
            .map(|recipient| AddressSpec::new(recipient.email));
        Self { mail_from: AddressSpec::new(sender.to_string()), rcpt_to: rcpt_to.collect() }
    }

    pub(super) fn parse(&self, now: Timestamp) -> Result<Parsed, SetError> {
        if self.rcpt_to.is_empty() {
            return Err(SetError::new("noRecipients").describe("the message has no recipients"));
        }
        if self.rcpt_to.len() > MAX_RECIPIENTS {
            let text = format!("a message may have at most {MAX_RECIPIENTS} recipients");
            return Err(SetError::new("tooManyRecipients")
                .describe(text)
                .with("maxRecipients", MAX_RECIPIENTS));
        }
        if serde_json::to_vec(self).is_ok_and(|json| json.len() > MAX_ENVELOPE_BYTES) {
            return Err(invalid(format!("an envelope may have at most {MAX_ENVELOPE_BYTES} bytes")));
        }
        let reverse_path = match self.mail_from.email.as_str() {
            "" => None,
            text => {
                Some(Address::parse_foreign(text).map_err(|error| invalid(format!("mailFrom: {error}")))?)
            }
        };
        let mut parsed = Parsed {
            reverse_path,
            recipients: Vec::new(),
            parameters: MailParameters::default(),
            release: None,
        };
        for (name, value) in self.mail_from.parameters() {
            parsed.mail_parameter(&name, value, now).ok_or_else(|| unsupported(&name))?;
        }
        let (mut seen, mut malformed) = (HashSet::new(), Vec::new());
        for recipient in &self.rcpt_to {
            match Address::parse_foreign(&recipient.email) {
                Ok(address) if seen.insert(address.key()) => parsed.add_recipient(address, recipient)?,
                Ok(_) => {}
                Err(_) => malformed.push((recipient.email.clone(), "not a mail address".to_owned())),
            }
        }
        if malformed.is_empty() { Ok(parsed) } else { Err(invalid_recipients(malformed)) }
    }
}

impl Parsed {
    /// `None` if the parameter is unknown or its value is invalid.
    fn mail_parameter(&mut self, name: &str, value: &str, now: Timestamp) -> Option<()> {
        let parameters = &mut self.parameters;
        match name {
            // The server determines these from the message.
            "SIZE" | "BODY" | "SMTPUTF8" => {}
            "REQUIRETLS" => parameters.tls = TlsOption::Required,
            "RET" if value.eq_ignore_ascii_case("FULL") => parameters.returned = Returned::Full,
            "RET" if value.eq_ignore_ascii_case("HDRS") => parameters.returned = Returned::Headers,
            "ENVID" => parameters.envelope_id = parse_envelope_id(&xtext(value))?,
            // RFC 4865 3.
            "HOLDFOR" => self.hold(now.plus_millis(i64::from(value.parse::<u32>().ok()?) * 1000), now)?,
            "HOLDUNTIL" => self.hold(dates::parse(value)?, now)?,
            _ => return None,
        }
        Some(())
    }

    fn hold(&mut self, until: Timestamp, now: Timestamp) -> Option<()> {
        let is_valid =
            self.release.is_none() && until <= now.plus_millis(i64::from(MAX_DELAY_SECONDS) * 1000);
        self.release = Some(until).filter(|until| *until > now);
        is_valid.then_some(())
    }

    fn add_recipient(&mut self, address: Address, spec: &AddressSpec) -> Result<(), SetError> {
        let mut given =
            RecipientParameters { address: address.clone(), notify: None, original: String::new() };
        for (name, value) in spec.parameters() {
            match name.as_str() {
                "NOTIFY" => given.notify = Some(Notify::parse(value).ok_or_else(|| unsupported(&name))?),
                "ORCPT" => {
                    given.original =
                        parse_original_recipient(&xtext(value)).ok_or_else(|| unsupported(&name))?
                }
                _ => return Err(unsupported(&name)),
            }
        }
        if given.notify.is_some() || !given.original.is_empty() {
            self.parameters.recipients.push(given);
        }
        self.recipients.push((address, spec.email.clone()));
        Ok(())
    }
}

/// The error for recipients, each with the reason.
pub(super) fn invalid_recipients(refused: Vec<(String, String)>) -> SetError {
    let reasons: Vec<String> =
        refused.iter().take(10).map(|(email, reason)| format!("{email}: {reason}")).collect();
    let emails: Vec<String> = refused.into_iter().map(|(email, _)| email).collect();
    SetError::new("invalidRecipients").describe(reasons.join("; ")).with("invalidRecipients", emails)
}

fn invalid(description: String) -> SetError {
    SetError::invalid("envelope", description)
}

fn unsupported(parameter: &str) -> SetError {
    invalid(match parameter {
        "HOLDFOR" | "HOLDUNTIL" => format!("give one delay, of at most {MAX_DELAY_SECONDS} seconds"),
        _ => format!("the parameter {parameter} is unsupported or has an invalid value"),
    })
}

/// RFC 8621 7: clients give parameters without the encoding of RFC 3461 4.
fn xtext(text: &str) -> String {
    let encode = |byte: u8| match byte {
        b'!'..=b'~' if byte != b'+' && byte != b'=' => char::from(byte).to_string(),
        _ => format!("+{byte:02X}"),
    };
    text.bytes().map(encode).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn parsed(parameters: &Value, recipients: &[&str]) -> Result<Parsed, SetError> {
        let rcpt_to: Vec<Value> = recipients.iter().map(|email| json!({"email": email})).collect();
        let spec = json!({"mailFrom": {"email": "a@x.org", "parameters": parameters}, "rcptTo": rcpt_to});
        serde_json::from_value::<EnvelopeSpec>(spec).unwrap().parse(Timestamp(0))
    }

    #[test]
    fn parameters_are_read_without_case_and_recipients_count_once() {
        let envelope = parsed(&json!({"holdfor": "10", "ENVID": "a=b"}), &["b@x.org", "B@x.org"]).unwrap();
        assert_eq!((envelope.release, envelope.recipients.len()), (Some(Timestamp(10_000)), 1));
        assert_eq!(envelope.parameters.envelope_id, "a+3Db");
        assert_eq!(parsed(&json!({"HOLDFOR": "0"}), &["b@x.org"]).unwrap().release, None);
    }

    #[test]
    fn a_bad_envelope_gets_the_error_of_the_rfc() {
        for (parameters, recipients, kind) in [
            (json!(null), &[][..], "noRecipients"),
            (json!(null), &["b@x.org"; MAX_RECIPIENTS + 1][..], "tooManyRecipients"),
            (json!(null), &["b@x.org>\r\nDATA"][..], "invalidRecipients"),
            (json!({"HOLDFOR": "999999999"}), &["b@x.org"][..], "invalidProperties"),
            (json!({"HOLDFOR": "-1"}), &["b@x.org"][..], "invalidProperties"),
            (json!({"XYZ": null}), &["b@x.org"][..], "invalidProperties"),
        ] {
            assert_eq!(parsed(&parameters, recipients).unwrap_err().kind, kind, "{parameters}");
        }
    }
}
