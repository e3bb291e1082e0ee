//! The parameters of MAIL and RCPT. RFC 1870 (SIZE), RFC 6152 (BODY), RFC 4954 (AUTH), RFC 3461 (RET, ENVID, NOTIFY,
//! ORCPT), RFC 6531 (SMTPUTF8), RFC 8689 (REQUIRETLS).

use quorumail_message::{
    MailParameters, Notify, Returned, TlsOption,
    parameters::{parse_envelope_id, parse_original_recipient},
};

use crate::command::{Fault, Syntax, number, syntax};

fn pairs(text: &str) -> impl Iterator<Item = (String, &str)> {
    text.split_ascii_whitespace().map(|parameter| {
        let (key, value) = parameter.split_once('=').unwrap_or((parameter, ""));
        (key.to_ascii_uppercase(), value)
    })
}

fn invalid(text: &'static str) -> Fault {
    syntax(501, "5.5.4", text)
}

/// Returns SIZE (0 if absent) and the parameters that stay with the message.
pub(crate) fn of_mail(text: &str, allowed: Syntax) -> Result<(u64, MailParameters), Fault> {
    let (mut size, mut parameters) = (0, MailParameters::default());
    let unsupported = || syntax(555, "5.5.4", "Unsupported MAIL parameter");
    for (key, value) in pairs(text) {
        match key.as_str() {
            "SIZE" => size = number(value).ok_or_else(|| invalid("SIZE= must be a number"))?,
            "BODY" if ["7BIT", "8BITMIME"].iter().any(|body| value.eq_ignore_ascii_case(body)) => {}
            "BODY" => return Err(invalid("BODY= must be 7BIT or 8BITMIME")),
            // RFC 4954 5: who submitted the message elsewhere. No client is trusted with that.
            "AUTH" if !value.is_empty() => {}
            _ if !allowed.parameters => return Err(unsupported()),
            "RET" => {
                parameters.returned = match (parameters.returned, value.to_ascii_uppercase().as_str()) {
                    (Returned::Unspecified, "FULL") => Returned::Full,
                    (Returned::Unspecified, "HDRS") => Returned::Headers,
                    _ => return Err(invalid("RET= must be FULL or HDRS, and given once")),
                }
            }
            "ENVID" => {
                let id = parse_envelope_id(value).filter(|_| parameters.envelope_id.is_empty());
                parameters.envelope_id = id.ok_or_else(|| {
                    invalid("ENVID= must be xtext of at most 100 characters, and given once")
                })?;
            }
            "SMTPUTF8" | "REQUIRETLS" if !value.is_empty() => {
                return Err(invalid("SMTPUTF8 and REQUIRETLS take no value"));
            }
            "SMTPUTF8" => parameters.smtputf8 = true,
            "REQUIRETLS" if allowed.tls => parameters.tls = TlsOption::Required,
            "REQUIRETLS" => return Err(syntax(530, "5.7.10", "REQUIRETLS needs a session with TLS")),
            _ => return Err(unsupported()),
        }
    }
    Ok((size, parameters))
}

/// Returns NOTIFY and ORCPT (empty if absent).
pub(crate) fn of_rcpt(text: &str, allowed: Syntax) -> Result<(Option<Notify>, String), Fault> {
    let (mut notify, mut original) = (None, String::new());
    for (key, value) in pairs(text) {
        match key.as_str() {
            "NOTIFY" if allowed.parameters => {
                let events = Notify::parse(value).filter(|_| notify.is_none());
                let text = "NOTIFY= must be NEVER or a list of SUCCESS, FAILURE and DELAY, and given once";
                notify = Some(events.ok_or_else(|| invalid(text))?);
            }
            "ORCPT" if allowed.parameters => {
                let address = parse_original_recipient(value).filter(|_| original.is_empty());
                let text = "ORCPT= must be type;xtext of at most 500 characters, and given once";
                original = address.ok_or_else(|| invalid(text))?;
            }
            _ => return Err(syntax(555, "5.5.4", "Unsupported RCPT parameter")),
        }
    }
    Ok((notify, original))
}
