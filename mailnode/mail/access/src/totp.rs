//! Time-based one-time codes (RFC 6238) with the parameters that every authenticator app supports: HMAC-SHA-1, six
//! digits and steps of 30 seconds.

use quorumail_message::{Address, Domain};
use quorumail_store::Timestamp;
use totp_rs::{Builder, Secret};

/// The key that the server and an authenticator app share.
#[derive(Clone, Copy)]
pub struct TotpKey(pub(crate) [u8; 20]);

impl TotpKey {
    /// A new key of the 160 bits that RFC 4226 4 recommends.
    pub fn generate() -> Self {
        Self(rand::random())
    }

    /// Reads what [`Self::to_base32`] returned.
    pub fn from_base32(text: &str) -> Option<Self> {
        Secret::try_from_base32(text).ok()?.as_bytes().try_into().ok().map(Self)
    }

    /// The form in which users type it into an app.
    pub fn to_base32(self) -> String {
        Secret::new_stack(self.0).to_base32()
    }

    /// The `otpauth:` URL for a QR code. The app lists the entry under the issuer and the account.
    pub fn url(self, issuer: &Domain, account: &Address) -> Option<String> {
        let builder = self.builder().with_issuer(Some(issuer.to_string()));
        builder.with_account_name(account.to_string().replace(':', "_")).build_noncompliant().to_url().ok()
    }

    /// The time step of a right code. RFC 6238 5.2: the steps before and after the current one count too.
    pub(crate) fn step_of(self, typed: &str, now: Timestamp) -> Option<u64> {
        let digits: String = typed.chars().filter(|c| !c.is_whitespace()).collect();
        self.builder().build_noncompliant().check(&digits, u64::try_from(now.0 / 1000).ok()?)
    }

    fn builder(self) -> Builder {
        Builder::new().with_secret(Secret::new_stack(self.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: TotpKey = TotpKey(*b"12345678901234567890");

    #[test]
    fn a_code_of_rfc_6238_is_right_in_its_step_and_the_adjacent_ones() {
        let at = |seconds: i64| Timestamp((1_111_111_109 + seconds) * 1000);
        let steps = [-60, -30, 0, 30, 60].map(|seconds| KEY.step_of("081 804", at(seconds)));
        assert_eq!(steps, [None, Some(0x0235_23EC), Some(0x0235_23EC), Some(0x0235_23EC), None]);
        for wrong in ["081805", "81804", "0818040", "", "٠٨١٨٠٤"] {
            assert_eq!(KEY.step_of(wrong, at(0)), None, "{wrong}");
        }
    }

    #[test]
    fn a_key_is_written_for_apps_and_read_back() {
        let text = KEY.to_base32();
        assert_eq!(TotpKey::from_base32(&text).map(|key| key.0), Some(KEY.0));
        assert!(TotpKey::from_base32(&text[..16]).is_none());
        let url =
            KEY.url(&"mail.example.org".parse().unwrap(), &"alice@example.org".parse().unwrap()).unwrap();
        assert!(url.starts_with("otpauth://totp/mail.example.org:alice%40example.org?"), "{url}");
        assert!(url.contains("secret=GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ"), "{url}");
    }
}
