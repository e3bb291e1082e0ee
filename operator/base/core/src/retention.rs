//! Converts retention between resources and the admin API.

use quorumail_crds::{Span, retention::Retention};
use quorumail_proto::admin;

/// `None` if nothing is cleaned up.
pub fn to_proto(retention: Option<&Retention>) -> Option<admin::Retention> {
    let Retention { trash, junk, archive_after } = retention?;
    let seconds = |span: &Option<Span>| span.as_ref().map_or(0, |span| span.duration().as_secs());
    let retention = admin::Retention {
        trash_seconds: seconds(trash),
        junk_seconds: seconds(junk),
        archive_seconds: seconds(archive_after),
    };
    (retention != admin::Retention::default()).then_some(retention)
}

/// The field of a resource that results in this retention.
pub fn from_proto(retention: &admin::Retention) -> Retention {
    Retention {
        trash: span(retention.trash_seconds),
        junk: span(retention.junk_seconds),
        archive_after: span(retention.archive_seconds),
    }
}

/// `None` for zero.
fn span(mut seconds: u64) -> Option<Span> {
    let mut text = String::new();
    for (unit, length) in [('d', 86_400), ('h', 3_600), ('m', 60), ('s', 1)] {
        if seconds >= length {
            text += &format!("{}{unit}", seconds / length);
        }
        seconds %= length;
    }
    text.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_retention_survives_the_admin_api_and_an_empty_one_is_off() {
        let retention: Retention = serde_yaml::from_str("{trash: 30d, archiveAfter: 1h30m}").unwrap();
        let sent = to_proto(Some(&retention)).unwrap();
        assert_eq!((sent.trash_seconds, sent.junk_seconds, sent.archive_seconds), (2_592_000, 0, 5_400));
        assert_eq!(from_proto(&sent), retention);
        assert_eq!(to_proto(Some(&Retention::default())), None);
    }
}
