//! Header fields in which filters report verdicts. Mail programs trust them, so a sender must not supply them.

use bytes::Bytes;
use quorumail_message::headers;

/// A name matches if it is one of these, or continues one with a hyphen.
const FAMILIES: [&str; 6] = ["x-spam", "x-spamd", "x-rspamd", "x-virus", "x-clamav", "x-amavis"];

/// Longest X-Spam-Level, as in SpamAssassin.
const MAX_STARS: usize = 50;

pub(crate) fn is_verdict(name: &[u8]) -> bool {
    FAMILIES.iter().any(|family| {
        name.split_at_checked(family.len()).is_some_and(|(start, rest)| {
            start.eq_ignore_ascii_case(family.as_bytes()) && matches!(rest.first(), None | Some(b'-'))
        })
    })
}

/// The message without verdict fields. All other octets are unchanged.
pub(crate) fn without_verdicts(message: &Bytes) -> Bytes {
    headers::without_fields(message, |field| is_verdict(field.name))
}

/// The fields with which SpamAssassin reports a score, and which mail programs' rules therefore expect.
pub fn spam_fields(points: f64, is_spam: bool) -> String {
    let (flag, status) = if is_spam { ("YES", "Yes") } else { ("NO", "No") };
    let stars = "*".repeat((points as usize).min(MAX_STARS));
    format!(
        "X-Spam-Flag: {flag}\r\nX-Spam-Score: {points}\r\nX-Spam-Level: {stars}\r\n\
         X-Spam-Status: {status}, score={points}\r\n"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_level_has_one_star_for_each_point_within_bounds() {
        let stars = |points| spam_fields(points, true).matches('*').count();
        assert_eq!([-3.0, 7.9, 1000.0].map(stars), [0, 7, 50]);
    }

    #[test]
    fn only_verdict_fields_are_removed() {
        let message =
            "x-spam-FLAG : NO\r\nX-Spamd-Result: a;\r\n b\r\nX-Spammer: c\r\nX-Spam: No\r\n\r\nX-Spam: d\r\n";
        assert_eq!(without_verdicts(&message.into()), "X-Spammer: c\r\n\r\nX-Spam: d\r\n");
    }
}
