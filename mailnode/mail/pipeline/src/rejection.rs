//! Why a sender, a recipient or a message is not accepted.

/// A permanent or temporary refusal. Mail status codes serve every protocol: they also appear in DSNs and in JMAP.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{code} {enhanced} {text}")]
pub struct Rejection {
    /// 4yz (temporary) or 5yz (permanent), RFC 5321 4.2.
    pub code: u16,
    /// Enhanced status code (RFC 3463), such as `5.1.1`.
    pub enhanced: &'static str,
    /// One line, without CR or LF.
    pub text: String,
}

pub(crate) fn reject(code: u16, enhanced: &'static str, text: &str) -> Rejection {
    Rejection { code, enhanced, text: text.to_owned() }
}

/// RFC 3463 3.4: other or undefined mail system status, for now.
pub(crate) fn unavailable() -> Rejection {
    reject(451, "4.3.0", "temporarily unavailable, try again later")
}
