//! Converts a mailbox's retention between the admin API and the directory.

use quorumail_model::Retention;
use quorumail_proto::admin;

pub(crate) fn from_proto(retention: Option<admin::Retention>) -> Retention {
    let admin::Retention { trash_seconds, junk_seconds, archive_seconds } = retention.unwrap_or_default();
    Retention { trash_seconds, junk_seconds, archive_seconds }
}

pub(crate) fn to_proto(retention: Retention) -> Option<admin::Retention> {
    let Retention { trash_seconds, junk_seconds, archive_seconds } = retention;
    (!retention.is_off()).then_some(admin::Retention { trash_seconds, junk_seconds, archive_seconds })
}
