//! AUTH with a bearer token: OAUTHBEARER (RFC 7628) and XOAUTH2.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use quorumail_listener::bearer::Mechanism;

use super::{Call, Machine, Pending, Phase, Step, auth::Exchange};
use crate::{AuthFailure, Identity, ProtocolError, reply::Reply};

impl Machine {
    /// Sets whether tokens are accepted; see [`Backend::token_discovery_url`](crate::Backend::token_discovery_url).
    pub(crate) fn offer_tokens(&mut self, discovery_url: Option<&str>) {
        self.token_discovery_url = discovery_url.map(ToOwned::to_owned);
    }

    /// RFC 7628 3: only under TLS.
    pub(super) fn offers_tokens(&self) -> bool {
        self.token_discovery_url.is_some() && self.tls && self.may_authenticate() && self.identity.is_none()
    }

    pub(super) fn check_token(&mut self, mechanism: Mechanism, response: &str) -> Step {
        let Some(bearer) = mechanism.parse(response.as_bytes()) else {
            return self
                .refuse((ProtocolError::Syntax, Reply::new(501, "5.5.2", "Invalid bearer token response")));
        };
        self.phase = Phase::Calling(Pending::Token(mechanism));
        Step::Call(Call::Token(bearer))
    }

    pub(super) fn token_checked(&mut self, mechanism: Mechanism, result: Result<Identity, AuthFailure>) {
        if !matches!(result, Err(AuthFailure::Denied)) {
            return self.authenticated(result);
        }
        // RFC 7628 3.2.2: the reason comes as a challenge, and the failure after the client's dummy response.
        let challenge = mechanism.error_challenge(self.token_discovery_url.as_deref().unwrap_or_default());
        self.phase = Phase::Auth(Exchange::TokenRefused);
        self.say(334, "", STANDARD.encode(challenge));
    }
}

#[cfg(test)]
mod tests {
    use super::{super::tests::Play, *};
    use crate::Service;

    fn play(service: Service, discovery_url: Option<&str>, tls: bool) -> Play {
        let mut play = Play::new(service);
        play.machine.offer_tokens(discovery_url);
        play.machine.tls = tls;
        play.send(b"EHLO client\r\n");
        play
    }

    fn offered() -> Play {
        play(Service::Submission, Some("https://id.example.org/"), true)
    }

    fn response(token: &str) -> String {
        STANDARD.encode(format!("n,a=alice@example.org,\x01auth=Bearer {token}\x01\x01"))
    }

    fn reply(play: &mut Play, line: &str) -> String {
        play.transcript.clear();
        play.send(format!("{line}\r\n").as_bytes());
        play.transcript.trim_end().to_owned()
    }

    #[test]
    fn tokens_are_offered_only_for_submission_under_tls_with_an_issuer() {
        assert!(offered().transcript.ends_with("250 AUTH PLAIN LOGIN OAUTHBEARER XOAUTH2\r\n"));
        for (service, url, tls) in [
            (Service::Submission, None, true),
            (Service::Submission, Some("x"), false),
            (Service::Mx, Some("x"), true),
        ] {
            let mut play = play(service, url, tls);
            assert!(!play.transcript.contains("OAUTH"), "{}", play.transcript);
            assert!(reply(&mut play, &format!("AUTH OAUTHBEARER {}", response("valid"))).starts_with("50"));
        }
    }

    #[test]
    fn a_long_token_fits_with_and_without_an_initial_response() {
        let long = response(&format!("valid{}", "x".repeat(16_000)));
        assert!(reply(&mut offered(), &format!("auth OAUTHBEARER {long}")).starts_with("235 "));
        let mut play = offered();
        assert!(reply(&mut play, &format!("NOOP {long}")).starts_with("500 "));
        assert!(reply(&mut play, &format!("AUTH OAUTHBEARER {long}{long}")).starts_with("500 "));
        assert_eq!(reply(&mut play, "AUTH OAUTHBEARER"), "334");
        assert!(reply(&mut play, &long).starts_with("235 "));
    }

    #[test]
    fn a_refused_token_gets_an_error_challenge_and_counts_as_a_failure() {
        let mut play = offered();
        for dummy in ["AQ==", "", "*"] {
            let challenge = reply(&mut play, &format!("AUTH OAUTHBEARER {}", response("forged")));
            let json = STANDARD.decode(challenge.strip_prefix("334 ").unwrap()).unwrap();
            assert!(json.starts_with(br#"{"status":"invalid_token""#));
            assert!(reply(&mut play, dummy).starts_with("535 5.7.8"));
        }
        assert!(play.closed.is_some());
    }
}
