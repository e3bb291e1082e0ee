//! Mails the deadline for enrolling a required second factor, which users of mail programs see nowhere else.
//!
//! Only a mailbox that has had a login is reminded, for the same reason as it is [welcomed](crate::welcome) then.

use std::{collections::HashSet, sync::Arc, time::Duration};

use quorumail_access::locale;
use quorumail_access::{
    auth::{Authenticator, PasswordState},
    groups::{self, Groups},
};
use quorumail_compose::{Message, Part};
use quorumail_config::Config;
use quorumail_locale::{Locale, translate};
use quorumail_store::{MailboxRecord, Timestamp};
use tokio_util::sync::CancellationToken;

use crate::notice::{Notice, derive_id};

/// In the mailbox's data: the occasion of its last reminder.
const SENT_KEY: &str = "state/login/reminded";
const HOUR_MILLIS: i64 = 3_600_000;
/// Between two checks, which may read every mailbox's record.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Reminds the mailboxes of the partitions that this node leads, until cancelled.
pub async fn run(
    groups: Arc<Groups>,
    auth: Arc<Authenticator>,
    config: Arc<Config>,
    stop: CancellationToken,
) {
    let rounds = async {
        let mut done = HashSet::new();
        loop {
            tokio::time::sleep(groups.scan_pause(CHECK_INTERVAL)).await;
            let (directory, now, earlier) =
                (groups.directory(), groups::due_time(), std::mem::take(&mut done));
            if directory.next_enrolment_deadline(now).is_none() {
                continue;
            }
            for record in directory.mailboxes() {
                let PasswordState::Enrolling(deadline) = auth.policy().state(record.id) else { continue };
                let Some(number) = due_reminder(deadline, now).filter(|_| is_reminded_here(&groups, &record))
                else {
                    continue;
                };
                let occasion = format!("{} {} {number}", record.id.0, deadline.0);
                if !earlier.contains(&occasion)
                    && let locale = locale::of_mailbox(&groups, &record).await
                    && let Err(error) = reminder(&locale, &config, &record, deadline, &occasion)
                        .deliver(&groups, &record)
                        .await
                {
                    tracing::warn!(mailbox = %record.address, %error, "failed to send a reminder to enrol; will retry");
                } else {
                    done.insert(occasion);
                }
            }
        }
    };
    stop.run_until_cancelled(rounds).await;
}

/// The first is due at once, and the second three days before the deadline. None would help in the last hour.
fn due_reminder(deadline: Timestamp, now: Timestamp) -> Option<u8> {
    match (deadline.0 - now.0) / HOUR_MILLIS {
        72.. => Some(1),
        1.. => Some(2),
        _ => None,
    }
}

fn is_reminded_here(groups: &Groups, record: &MailboxRecord) -> bool {
    let directory = groups.directory();
    record.permissions.login
        && !record.suspended
        && (!record.password_hash.is_empty() || directory.password(record.id).is_some())
        && directory.logins(record.id).is_some_and(|logins| logins.last.is_some())
        && groups.consensus.leads(Groups::group(record.partition))
}

fn reminder(
    locale: &Locale,
    config: &Config,
    record: &MailboxRecord,
    deadline: Timestamp,
    occasion: &str,
) -> Notice {
    let (address, origin) = (&record.address, config.web_origin());
    let text = translate!(
        locale,
        "Your organisation requires two-step verification for {address}.\n\n\
         Turn it on by {deadline}.\n\
         After that, your password stops working in mail programs and on your phone.\n\n\
         Sign in to webmail as you usually do, and open Security in your account:\n{link}\n\n\
         There you also create an app password for each of your mail programs.\n\n\
         Nobody who runs this service will ever ask for your password.\n",
        address,
        deadline = locale.time(deadline.0),
        link = format!("{origin}/account/security"),
    );
    let id = derive_id("quorumail.io enrolment reminder v1", occasion);
    let header = Message::notice(
        &locale::sender_name(translate!(locale, "Mail account")),
        &config.hostname,
        address,
        id,
    )
    .subject(translate!(locale, "Turn on two-step verification"));
    let message =
        header.finish(groups::now().0, Part::encoded_text("text/plain", &locale.marked(&text))).into();
    Notice { id, mark: (SENT_KEY, occasion.to_owned().into()), cause: "password", message }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_is_reminded_at_once_and_three_days_before_the_deadline() {
        let due =
            [336, 72, 71, 1, 0].map(|hours| due_reminder(Timestamp(hours * HOUR_MILLIS + 1), Timestamp(0)));
        assert_eq!(due, [Some(1), Some(1), Some(2), Some(2), None]);
    }
}
