//! How a quarantined message is shown to people. Its sender chose most of the text.

use quorumail_locale::{Locale, translate};
use quorumail_store::{HoldReason, MailboxRecord, QuarantinedMessage, Timestamp};

/// A message as its recipient sees it in a digest and on a release page. Plain text; templates escape it.
#[derive(Debug, Clone)]
pub struct Summary {
    /// The address of the mailbox.
    pub mailbox: String,
    /// The address in its From field.
    pub from: String,
    /// Its subject.
    pub subject: String,
    /// When it arrived.
    pub received: String,
    /// When it is deleted.
    pub expires: String,
    /// Why it is held, in English.
    pub reason: String,
}

impl Summary {
    pub(crate) fn new(
        locale: &Locale,
        mailbox: &MailboxRecord,
        message: &QuarantinedMessage,
        expiry: Timestamp,
    ) -> Self {
        let or = |text: &str, missing: String| if text.is_empty() { missing } else { defanged(text) };
        let reason = match (message.hold_reason(), crate::score(message)) {
            (HoldReason::Recalled(_), _) => "Recalled by an administrator".to_owned(),
            (HoldReason::Spam, Some(score)) => format!("Probably spam (score {score:.1})"),
            (HoldReason::Spam, None) => "Probably spam".to_owned(),
            (HoldReason::Malware, _) => "Contains malware".to_owned(),
            (HoldReason::BlockedAttachment, _) => "Has a blocked attachment".to_owned(),
            (HoldReason::Rule, _) => "Held by a mail rule".to_owned(),
            _ => "Held by a filter or a deny list".to_owned(),
        };
        Self {
            mailbox: mailbox.address.to_string(),
            from: or(&message.from, translate!(locale, "(no sender)")),
            subject: or(&message.subject, translate!(locale, "(no subject)")),
            received: locale.time(message.received.0),
            expires: locale.time(expiry.0),
            reason,
        }
    }
}

/// Breaks up URLs. Mail clients would turn them into links, next to ours, in a message that the user trusts.
pub(crate) fn defanged(text: &str) -> String {
    text.replace("://", "[:]//").replace("www.", "www[.]")
}

/// At most `max_chars` characters on one line, without terminal escapes and without characters that reorder or hide
/// text (Unicode UAX 9).
pub fn one_line(text: &str, max_chars: usize) -> String {
    let is_invisible = |c: &char| matches!(c, '\u{61c}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    let visible: String = text.trim().chars().filter(|c| !is_invisible(c)).take(max_chars).collect();
    quorumail_compose::one_line(&visible).replace(['\u{2028}', '\u{2029}'], " ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_line_breaks_and_reordering_are_removed() {
        assert_eq!(one_line("a\x1b[2Jb\r\nc\u{9b}d\u{202e}exe.\u{fc}", 100), "a [2Jb  c dexe.\u{fc}");
        assert_eq!(one_line("\u{fc}\u{fc}\u{fc}", 2), "\u{fc}\u{fc}");
    }
}
