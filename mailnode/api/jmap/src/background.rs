//! Work for users who are not connected: returns snoozed mail, and sends push messages.
//!
//! The leader of a partition runs one task for each mailbox that has such work. All progress is in the mailbox's data, so
//! the next leader goes on from there.

use std::{collections::HashMap, sync::Arc, time::Duration};

use quorumail_access::{groups::Groups, mailbox::AccountWatch};
use quorumail_store::{ACCOUNTS_LEVEL, MailboxId, MailboxRecord, RecordQuery, mailbox_data};
use tokio::time::{sleep, timeout};

use crate::{
    Jmap,
    account::{Account, account_id},
    error::MethodError,
    push::sender::Sender,
    snooze,
};

/// Between two searches for mailboxes with work: this, and [`PAUSE_PER_MAILBOX`] for each one that was examined.
const SCAN_INTERVAL: Duration = Duration::from_secs(2);
const PAUSE_PER_MAILBOX: Duration = Duration::from_millis(3);
/// Between two passes over a mailbox, so that a burst of changes becomes one push.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
const MAX_INTERVAL: Duration = Duration::from_secs(600);
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// Runs until [`Jmap::stop`] is cancelled.
pub fn start(jmap: Arc<Jmap>) {
    tokio::spawn(jmap.stop.clone().run_until_cancelled_owned(async move {
        let (mut tasks, mut examined) = (HashMap::new(), 0);
        loop {
            sleep(SCAN_INTERVAL + PAUSE_PER_MAILBOX * examined).await;
            let groups = Arc::clone(&jmap.groups);
            let Ok((count, busy)) = tokio::task::spawn_blocking(move || scan(&groups)).await else {
                continue;
            };
            let spawn = |id| {
                let stop = jmap.stop.child_token();
                tokio::spawn(stop.clone().run_until_cancelled_owned(serve(Arc::clone(&jmap), id)));
                stop.drop_guard()
            };
            tasks = busy.into_iter().map(|id| (id, tasks.remove(&id).unwrap_or_else(|| spawn(id)))).collect();
            examined = count;
        }
    }));
}

/// The number of mailboxes that this node is responsible for, and those that have work.
fn scan(groups: &Groups) -> (u32, Vec<MailboxId>) {
    if groups.consensus.level() < ACCOUNTS_LEVEL {
        return (0, Vec::new());
    }
    let query =
        RecordQuery::Get([mailbox_data::SNOOZED_KEY, mailbox_data::PUSH_KEY].map(str::to_owned).into());
    let has_work = |record: &MailboxRecord| {
        groups
            .store
            .read_records(record.partition.0, &mailbox_data::space(record.id), &query)
            .is_ok_and(|page| !page.records.is_empty())
    };
    let mut led = groups.directory().mailboxes();
    led.retain(|record| groups.consensus.leads(Groups::group(record.partition)));
    (led.len() as u32, led.iter().filter(|record| has_work(record)).map(|record| record.id).collect())
}

async fn serve(jmap: Arc<Jmap>, id: MailboxId) {
    let mut sender = Sender::default();
    loop {
        // Boxed, so that a waiting task does not keep its space.
        match Box::pin(pass(&jmap, id, &mut sender)).await {
            Ok((mut watch, pause)) => {
                let _ = tokio::join!(sleep(MIN_INTERVAL), timeout(pause, watch.changed()));
            }
            Err(error) => {
                tracing::debug!(
                    mailbox = id.0,
                    ?error,
                    "failed to push or to return snoozed mail; will retry"
                );
                sleep(RETRY_INTERVAL).await;
            }
        }
    }
}

/// Returns a watch that began before the pass, and the time until more is due.
async fn pass(
    jmap: &Arc<Jmap>,
    id: MailboxId,
    sender: &mut Sender,
) -> Result<(AccountWatch, Duration), MethodError> {
    let user = jmap.groups.directory().mailbox(id).ok_or_else(MethodError::unavailable)?;
    let mailbox = Arc::new(jmap.mailboxes.open(&user).await?);
    let watch = mailbox.watch(&[]);
    let account = Account::read(jmap, &user, &mailbox, &account_id(&user)).await?;
    let due = snooze::wake(&account).await;
    let retry = sender.run(&account).await?;
    Ok((watch, due?.into_iter().chain(retry).fold(MAX_INTERVAL, Duration::min)))
}
