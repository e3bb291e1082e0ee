//! Sends a new mailbox a welcome message after its first login.
//!
//! Not at its creation: an import or a restore keeps the UIDs of its source only in a folder that is still empty.
//!
//! A partition's leader follows the logins that the directory records.

use std::{collections::HashSet, sync::Arc, time::Duration};

use bytes::Bytes;
use quorumail_access::groups::{self, Groups};
use quorumail_access::locale;
use quorumail_compose::{Message, Part};
use quorumail_config::Config;
use quorumail_locale::{Locale, translate};
use quorumail_message::Domain;
use quorumail_polling::coarse_sleep;
use quorumail_store::{LoginHistory, MAILBOX_DATA_LEVEL, MailboxFeed, MailboxRecord, QueueId, Timestamp};
use tokio_util::sync::CancellationToken;

use crate::notice::{Error, Notice, derive_id};

/// In the data of a mailbox that got the message. Backups restore it.
const SENT_KEY: &str = "account/welcomed";
/// The revision of the operator's probe mailboxes.
pub(crate) const PROBE_REVISION: &str = "probe";
/// A mailbox is new for this long.
const NEW_MILLIS: i64 = 30 * 24 * 3600 * 1000;
/// A login is acted on for this long, which covers a change of leader.
const RECENT_MILLIS: i64 = 3600 * 1000;
/// The wait after a login, in which the user's browser stores its language.
const SETTLE_MILLIS: i64 = 3000;
const CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// Runs until cancelled. Does nothing unless the configuration has a `welcome` section.
pub async fn run(groups: Arc<Groups>, config: Arc<Config>, stop: CancellationToken) {
    let Some(welcome) = &config.welcome else { return };
    let letter = Letter { host: &config.hostname, origin: &config.web_origin(), text: &welcome.text };
    let rounds = async {
        let (mut feed, mut postponed) = (MailboxFeed::new(groups.directory()), HashSet::new());
        loop {
            coarse_sleep(CHECK_INTERVAL).await;
            if groups.consensus.level() < MAILBOX_DATA_LEVEL {
                continue;
            }
            let mut changed = feed.advance(groups.led_partitions());
            changed.extend(postponed.drain());
            for record in changed.into_iter().filter_map(|id| feed.mailbox(id)) {
                let Some(due) = welcome_time(&groups, &record) else { continue };
                if groups::now() < due {
                    postponed.insert(record.id);
                } else if let Err(error) = send(&groups, &record, &letter).await {
                    tracing::warn!(mailbox = %record.address, %error, "failed to send a welcome message; will retry");
                    postponed.insert(record.id);
                }
            }
        }
    };
    stop.run_until_cancelled(rounds).await;
}

/// When to send the message, if the mailbox is new and has a recent login.
fn welcome_time(groups: &Groups, record: &MailboxRecord) -> Option<Timestamp> {
    let logins = groups.directory().logins(record.id).filter(|_| record.revision != PROBE_REVISION)?;
    Some(logins.last.filter(|_| is_due(logins, groups::now()))?.plus_millis(SETTLE_MILLIS))
}

fn is_due(logins: LoginHistory, now: Timestamp) -> bool {
    now < logins.since.plus_millis(NEW_MILLIS)
        && logins.last.is_some_and(|last| now < last.plus_millis(RECENT_MILLIS))
}

async fn send(groups: &Arc<Groups>, record: &MailboxRecord, letter: &Letter<'_>) -> Result<(), Error> {
    let id = derive_id("quorumail.io welcome message v1", &format!("{} {}", record.id.0, record.address));
    let locale = locale::of_mailbox(groups, record).await;
    let message = letter.compose(&locale, &record.address.to_string(), id, groups::now());
    let mark = (SENT_KEY, Bytes::from_static(b"true"));
    Notice { id, mark, cause: "welcome", message }.deliver(groups, record).await
}

/// What all welcome messages of a cluster have in common.
struct Letter<'a> {
    host: &'a Domain,
    origin: &'a str,
    text: &'a str,
}

impl Letter<'_> {
    fn compose(&self, locale: &Locale, to: &str, id: QueueId, now: Timestamp) -> Bytes {
        let Self { host, origin, text } = self;
        let own = if text.trim().is_empty() { String::new() } else { format!("{}\n\n", text.trim()) };
        let greeting = translate!(locale, "Welcome. Your mail address is {to}.", to);
        let links = translate!(
            locale,
            "Read your mail in any browser:\n{origin}/mail/\n\n\
             Set up your phone or mail program:\n{origin}/help/\n\n\
             Change your password, and turn on two-step verification:\n{origin}/account/\n\n\
             Learn to spot forged mail:\n{origin}/help/phishing\n\n\
             Nobody who runs this service will ever ask for your password.\n",
            origin
        );
        let header = Message::notice(&locale::system_name(locale), host, to, id)
            .subject(translate!(locale, "Welcome to your mailbox"));
        let body = locale.marked(&format!("{greeting}\n\n{own}{links}"));
        header.finish(now.0, Part::encoded_text("text/plain", &body)).into()
    }
}

#[cfg(test)]
mod tests {
    use quorumail_store::MailboxId;

    use super::*;

    #[test]
    fn only_a_new_mailbox_with_a_recent_login_is_due() {
        let logins = |last: Option<i64>| LoginHistory {
            mailbox: MailboxId(1),
            since: Timestamp(0),
            last: last.map(Timestamp),
        };
        assert!(is_due(logins(Some(5)), Timestamp(6)));
        assert!(!is_due(logins(None), Timestamp(6)));
        assert!(!is_due(logins(Some(5)), Timestamp(5 + RECENT_MILLIS)));
        assert!(!is_due(logins(Some(NEW_MILLIS)), Timestamp(NEW_MILLIS)));
    }
}
