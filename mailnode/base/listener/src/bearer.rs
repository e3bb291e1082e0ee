//! The SASL mechanisms for bearer tokens: OAUTHBEARER (RFC 7628) and XOAUTH2, its predecessor at Google and Microsoft.

/// Longest line that carries a response, in octets: a token of 16 KiB with a user name, in base64.
pub const MAX_LINE: usize = 24 * 1024;
/// With a longer URL, the error challenge would not fit in an SMTP reply.
const MAX_DISCOVERY_URL: usize = 256;

/// How the client wraps its token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mechanism {
    /// RFC 7628.
    OAuthBearer,
    /// The same fields without a GS2 header.
    XOAuth2,
}

/// A client's response. Not `Debug`, so that the token cannot reach a log.
pub struct Bearer {
    /// Whom the client wants to log in as. It must be the token's own user.
    pub user: Option<String>,
    /// Empty if the client only wants to see the error challenge (RFC 7628 4.3).
    pub token: String,
}

impl Mechanism {
    /// The mechanism with this name in upper case.
    pub fn named(name: &str) -> Option<Self> {
        match name {
            "OAUTHBEARER" => Some(Self::OAuthBearer),
            "XOAUTH2" => Some(Self::XOAuth2),
            _ => None,
        }
    }

    /// Parses a decoded response. `None` if it is malformed.
    pub fn parse(self, response: &[u8]) -> Option<Bearer> {
        let mut fields = std::str::from_utf8(response).ok()?.split('\x01');
        let first = fields.next()?;
        let user = match self {
            Self::OAuthBearer => authorization_identity(first)?,
            Self::XOAuth2 => first.strip_prefix("user=")?.to_owned(),
        };
        // RFC 7628 3.1: unknown keys are ignored.
        let token = match fields.find_map(|field| field.strip_prefix("auth="))? {
            "" => "",
            value => value.split_once(' ').filter(|(scheme, _)| scheme.eq_ignore_ascii_case("Bearer"))?.1,
        };
        Some(Bearer { user: Some(user).filter(|user| !user.is_empty()), token: token.trim().to_owned() })
    }

    /// The JSON that refuses a token (RFC 7628 3.2.2). It is the same for every cause.
    pub fn error_challenge(self, discovery_url: &str) -> String {
        let fits = discovery_url.len() <= MAX_DISCOVERY_URL
            && discovery_url.bytes().all(|b| b.is_ascii_graphic() && !matches!(b, b'"' | b'\\'));
        match self {
            Self::OAuthBearer if fits => {
                format!(
                    r#"{{"status":"invalid_token","scope":"openid email","openid-configuration":"{discovery_url}"}}"#
                )
            }
            Self::OAuthBearer => r#"{"status":"invalid_token","scope":"openid email"}"#.to_owned(),
            Self::XOAuth2 => r#"{"status":"401","schemes":"bearer","scope":"openid email"}"#.to_owned(),
        }
    }
}

/// The identity in a GS2 header without channel binding (RFC 5801 4); empty if there is none.
fn authorization_identity(header: &str) -> Option<String> {
    let rest = header.strip_prefix("n,").or_else(|| header.strip_prefix("y,"))?;
    match rest.strip_suffix(',')? {
        "" => Some(String::new()),
        // Some clients copy `user=` from an example in RFC 7628 4.4.
        name => {
            let name = name.strip_prefix("a=").or_else(|| name.strip_prefix("user="))?;
            Some(name.replace("=2C", ",").replace("=3D", "="))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Mechanism::{OAuthBearer, XOAuth2};

    #[test]
    fn valid_responses_yield_the_user_and_the_token() {
        for (mechanism, response, user, token) in [
            (
                OAuthBearer,
                "n,a=a@x.org,\x01host=x.org\x01port=143\x01auth=Bearer t.t==\x01\x01",
                Some("a@x.org"),
                "t.t==",
            ),
            (OAuthBearer, "n,,\x01auth=bearer t\x01\x01", None, "t"),
            (OAuthBearer, "y,a=a=3D2Cb@x.org,\x01auth=\x01\x01", Some("a=2Cb@x.org"), ""),
            (XOAuth2, "user=a@x.org\x01auth=Bearer t\x01\x01", Some("a@x.org"), "t"),
        ] {
            let bearer = mechanism.parse(response.as_bytes()).unwrap();
            assert_eq!((bearer.user.as_deref(), bearer.token.as_str()), (user, token), "{response:?}");
        }
    }

    #[test]
    fn malformed_responses_are_refused() {
        for (mechanism, response) in [
            (OAuthBearer, &b""[..]),
            (OAuthBearer, b"\x01"),
            (OAuthBearer, b"p=tls-unique,,\x01auth=Bearer t\x01\x01"),
            (OAuthBearer, b"n,,\x01host=x.org\x01\x01"),
            (OAuthBearer, b"n,,\x01auth=Basic t\x01\x01"),
            (OAuthBearer, b"n,a=\xff,\x01auth=Bearer t\x01\x01"),
            (XOAuth2, b"auth=Bearer t\x01\x01"),
        ] {
            assert!(mechanism.parse(response).is_none(), "{response:?}");
        }
    }

    #[test]
    fn the_error_challenge_names_the_issuer_only_if_it_fits() {
        assert!(OAuthBearer.error_challenge("https://x.org/a").ends_with(r#":"https://x.org/a"}"#));
        for url in ["https://x.org/\"".to_owned(), "x".repeat(300)] {
            assert!(!OAuthBearer.error_challenge(&url).contains("openid-configuration"));
        }
    }
}
