//! The SASL mechanism PLAIN (RFC 4616).

/// The user and password in a decoded response. `None` if it is malformed, or asks to act as another user.
pub fn plain(response: &[u8]) -> Option<(&str, &str)> {
    // RFC 4616 2: authorization identity, user and password, separated by NUL.
    let mut parts = std::str::from_utf8(response).ok()?.split('\0');
    let (acting, user, password) = (parts.next()?, parts.next()?, parts.next()?);
    let is_valid = parts.next().is_none() && !user.is_empty() && (acting.is_empty() || acting == user);
    is_valid.then_some((user, password))
}

#[cfg(test)]
mod tests {
    use super::plain;

    #[test]
    fn only_valid_responses_are_accepted() {
        assert_eq!(plain(b"\0alice\0secret"), Some(("alice", "secret")));
        assert_eq!(plain(b"alice\0alice\0"), Some(("alice", "")));
        for wrong in [&b"bob\0alice\0secret"[..], b"alice\0secret", b"\0\0x", b"\0a\0b\0c", b"\0\xff\0b", b""]
        {
            assert_eq!(plain(wrong), None, "{wrong:?}");
        }
    }
}
