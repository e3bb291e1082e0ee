//! The text of a quota warning.

use bytes::Bytes;
use quorumail_access::locale::system_name;
use quorumail_compose::{Message, Part};
use quorumail_locale::{Locale, translate};
use quorumail_message::{Address, Domain};
use quorumail_store::{QueueId, Quota, Timestamp, Usage};

use super::level::{Limit, fullness};

fn advice(locale: &Locale) -> String {
    translate!(
        locale,
        "\
To make room:

  1. Empty your Trash and Junk folders. Mail in them still counts.
  2. Delete mail that you no longer need, then empty Trash again.
     Sorting a folder by size shows the largest messages first.
     Remember the Sent folder.
  3. Move mail that you want to keep to a folder on your own computer.

If you need more room, ask your mail administrator.

This message was sent automatically. It contains no links, and your mail
administrator does not need your password to give you more room.
"
    )
}

/// A plain-text message, marked as automatic (RFC 3834 5).
pub(super) fn compose(
    locale: &Locale,
    to: &Address,
    usage: Usage,
    quota: Quota,
    host: &Domain,
    id: QueueId,
    now: Timestamp,
) -> Bytes {
    let (percent, limit) = fullness(usage, quota);
    let used = match limit {
        Limit::Bytes => translate!(
            locale,
            "It uses {used} of {limit}.",
            used = locale.decimal(&size(usage.bytes)),
            limit = locale.decimal(&size(quota.bytes))
        ),
        Limit::Messages => translate!(
            locale,
            "It holds {used} messages, and the limit is {limit}.",
            used = usage.messages,
            limit = quota.messages
        ),
    };
    let (subject, state) = match percent {
        100.. => (
            translate!(locale, "Your mailbox is full"),
            translate!(
                locale,
                "Your mailbox {to} is full.\n{used}\n\n\
                 You cannot receive new mail or save sent mail until you make room.",
                to,
                used
            ),
        ),
        _ => (
            translate!(locale, "Your mailbox is {percent}% full", percent),
            translate!(
                locale,
                "Your mailbox {to} is {percent}% full.\n{used}\n\n\
                 Once it is full, you cannot receive new mail or save sent mail.",
                to,
                percent,
                used
            ),
        ),
    };
    let text = locale.marked(&format!("{state}\n\n{}", advice(locale)));
    Message::notice(&system_name(locale), host, to, id)
        .subject(subject)
        .finish(now.0, Part::text(&text))
        .into()
}

/// In the units that mail clients show: 1 KB is 1,024 bytes.
fn size(bytes: u64) -> String {
    let units = [("TB", 1_u64 << 40), ("GB", 1 << 30), ("MB", 1 << 20)];
    let (unit, factor) = units.into_iter().find(|(_, factor)| bytes >= *factor).unwrap_or(("KB", 1 << 10));
    let number = format!("{:.2}", bytes as f64 / factor as f64);
    format!("{} {unit}", number.trim_end_matches('0').trim_end_matches('.'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_warning_names_the_limit_in_familiar_units() {
        let (to, host) = ("alice@example.org".parse().unwrap(), "mail.example.org".parse().unwrap());
        let text = |bytes, messages| {
            let (usage, quota) = (Usage { bytes, messages }, Quota { bytes: 10 << 30, messages: 100 });
            String::from_utf8(
                compose(&Locale::default(), &to, usage, quota, &host, QueueId(1), Timestamp(0)).to_vec(),
            )
            .unwrap()
        };
        let large = text(17 << 29, 1);
        assert!(large.contains("Subject: Your mailbox is 85% full\r\n"), "{large}");
        assert!(large.contains("It uses 8.5 GB of 10 GB."), "{large}");
        let many = text(1, 100);
        assert!(
            many.contains("Subject: Your mailbox is full\r\n") && many.contains("holds 100 messages"),
            "{many}"
        );
    }
}
