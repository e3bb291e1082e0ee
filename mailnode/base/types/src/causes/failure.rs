//! Why the last attempt to deliver to a recipient failed.

use std::net::IpAddr;

/// Separates the current error from a reply of an earlier attempt.
const EARLIER: &str = "; earlier: ";

/// The failure of an attempt: an SMTP reply, a failed connection to a host, or an error of our own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct AttemptFailure<'a> {
    /// The whole text. It begins with the reply or the enhanced status code, if there is one.
    pub text: &'a str,
    /// The host that did not accept a connection. The refusal of one message names no host.
    pub host: Option<&'a str>,
    /// What the other side said.
    pub reply: Option<&'a str>,
    /// The last failure with a reply, if this one has none.
    pub earlier: Option<&'a str>,
}

impl<'a> AttemptFailure<'a> {
    /// Reads any text.
    pub fn decode(text: &'a str) -> Self {
        let (host, detail) = split_host(text).map_or((None, text), |(host, detail)| (Some(host), detail));
        let reply = Some(detail).filter(|detail| Self::is_reply(detail));
        // A reply may contain the separator, and is never followed by an earlier one.
        let earlier = detail.split_once(EARLIER).filter(|_| reply.is_none()).map(|(_, earlier)| earlier);
        Self { text, host, reply, earlier }
    }

    /// The text for a host that did not accept a connection. `detail` is its reply, or our own finding.
    pub fn at_host(status: &str, host: &str, address: IpAddr, detail: &str) -> String {
        format!("{status} {host} ({address}): {detail}")
    }

    /// The text for the next attempt's failure. If that has no reply, the last reply is appended.
    pub fn followed_by(self, next: String) -> String {
        let earlier = self.earlier.unwrap_or(self.text);
        if AttemptFailure::decode(&next).reply.is_none() && Self::decode(earlier).reply.is_some() {
            format!("{next}{EARLIER}{earlier}")
        } else {
            next
        }
    }

    /// Whether a text begins with a negative reply code (RFC 5321 4.2.1).
    pub fn is_reply(text: &str) -> bool {
        matches!(text.as_bytes(), [b'4' | b'5', b'0'..=b'9', b'0'..=b'9', b' ', ..])
    }
}

/// The host and the detail of a text from [`AttemptFailure::at_host`].
fn split_host(text: &str) -> Option<(&str, &str)> {
    let (status, rest) = text.split_once(' ')?;
    let (host, rest) = rest.split_once(' ')?;
    let (address, detail) = rest.strip_prefix('(')?.split_once("): ")?;
    (status.contains('.') && address.parse::<IpAddr>().is_ok()).then_some((host, detail))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_host_and_the_reply_are_read_back() {
        for address in ["192.0.2.1", "2001:db8::1"] {
            for (detail, is_reply) in [("554 5.7.1 no (spam): go away", true), ("cannot connect", false)] {
                let text = AttemptFailure::at_host("4.4.1", "mx.test", address.parse().unwrap(), detail);
                let failure = AttemptFailure::decode(&text);
                assert_eq!((failure.host, failure.reply), (Some("mx.test"), is_reply.then_some(detail)));
            }
        }
    }

    #[test]
    fn a_reply_cannot_name_a_host_or_an_earlier_reply() {
        for text in ["451 relay.test (192.0.2.1): busy", "451 4.3.0 busy; earlier: 554 blocked"] {
            let expected = AttemptFailure { text, host: None, reply: Some(text), earlier: None };
            assert_eq!(AttemptFailure::decode(text), expected);
        }
    }

    #[test]
    fn a_reply_outlasts_attempts_that_get_none() {
        let after = |last: &str, next: &str| AttemptFailure::decode(last).followed_by(next.to_owned());
        let (blocked, refused) = ("5.7.1 mx (192.0.2.1): 554 blocked", "4.4.1 mx (192.0.2.1): refused");
        let second = after(blocked, refused);
        assert_eq!(second, format!("{refused}; earlier: {blocked}"));
        let failure = AttemptFailure::decode(&second);
        assert_eq!((failure.host, failure.reply, failure.earlier), (Some("mx"), None, Some(blocked)));
        assert_eq!(after(&second, refused), second);
        assert_eq!(after(&second, "421 busy"), "421 busy");
        assert_eq!(after("4.4.2 timed out", refused), refused);
    }
}
