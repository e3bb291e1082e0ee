//! Work for users who are not connected: returns snoozed mail, and sends push messages and reminders.
//!
//! The leader of a partition runs one task for each mailbox that has such work. All progress is in the mailbox's data, so
//! the next leader goes on from there. Reminders have a task only while they are due.

use std::{collections::HashMap, sync::Arc, time::Duration};

use quorumail_access::{groups::Groups, mailbox::AccountWatch};
use quorumail_calendars::upcoming;
use quorumail_polling::coarse_sleep;
use quorumail_store::{ACCOUNTS_LEVEL, MailboxId, RecordQuery, mailbox_data};
use tokio::{
    sync::Semaphore,
    task::JoinHandle,
    time::{sleep, timeout},
};

use crate::{
    Jmap,
    account::{Account, account_id},
    error::MethodError,
    push::{reminders, sender::Sender},
    snooze,
};

/// Between two searches for mailboxes with work: this, and [`PAUSE_PER_MAILBOX`] for each one that was examined.
const SCAN_INTERVAL: Duration = Duration::from_secs(2);
const PAUSE_PER_MAILBOX: Duration = Duration::from_millis(3);
/// Between two passes over a mailbox, so that a burst of changes becomes one push.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
const MAX_INTERVAL: Duration = Duration::from_secs(600);
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// Mailboxes whose calendars are read for reminders at a time.
const CALENDARS_AT_ONCE: usize = 8;

/// Runs until [`Jmap::stop`] is cancelled.
pub fn start(jmap: Arc<Jmap>) {
    tokio::spawn(jmap.stop.clone().run_until_cancelled_owned(async move {
        let (mut tasks, mut examined) = (HashMap::new(), 0);
        let mut reminding: HashMap<MailboxId, JoinHandle<Option<()>>> = HashMap::new();
        let turns = Arc::new(Semaphore::new(CALENDARS_AT_ONCE));
        loop {
            coarse_sleep(SCAN_INTERVAL + PAUSE_PER_MAILBOX * examined).await;
            let groups = Arc::clone(&jmap.groups);
            let Ok((count, busy, due)) = tokio::task::spawn_blocking(move || scan(&groups)).await else {
                continue;
            };
            let spawn = |id| {
                let stop = jmap.stop.child_token();
                tokio::spawn(stop.clone().run_until_cancelled_owned(serve(Arc::clone(&jmap), id)));
                stop.drop_guard()
            };
            tasks = busy.into_iter().map(|id| (id, tasks.remove(&id).unwrap_or_else(|| spawn(id)))).collect();
            examined = count;
            reminding.retain(|_, task| !task.is_finished());
            for id in due {
                reminding.entry(id).or_insert_with(|| {
                    let task = remind(Arc::clone(&jmap), id, Arc::clone(&turns));
                    tokio::spawn(jmap.stop.clone().run_until_cancelled_owned(task))
                });
            }
        }
    }));
}

/// The number of mailboxes that this node is responsible for, those that have work, and those with due reminders.
fn scan(groups: &Groups) -> (u32, Vec<MailboxId>, Vec<MailboxId>) {
    if groups.consensus.level() < ACCOUNTS_LEVEL {
        return (0, Vec::new(), Vec::new());
    }
    let keys = upcoming::KEYS.into_iter().chain([mailbox_data::SNOOZED_KEY, mailbox_data::PUSH_KEY]);
    let query = RecordQuery::Get(keys.map(str::to_owned).collect());
    let mut led = groups.directory().mailboxes();
    led.retain(|record| groups.consensus.leads(Groups::group(record.partition)));
    let (mut busy, mut due, now) = (Vec::new(), Vec::new(), reminders::due_time());
    for user in &led {
        let page = groups.store.read_records(user.partition.0, &mailbox_data::space(user.id), &query);
        let records = page.map(|page| page.records).unwrap_or_default();
        if records.iter().any(|record| !upcoming::KEYS.contains(&record.key.as_str())) {
            busy.push(user.id);
        }
        if records.iter().any(|record| upcoming::is_due(record, user, now)) {
            due.push(user.id);
        }
    }
    (led.len() as u32, busy, due)
}

async fn remind(jmap: Arc<Jmap>, id: MailboxId, turns: Arc<Semaphore>) {
    if let Err(error) = Box::pin(reminders::send(&jmap, id, &turns)).await {
        tracing::debug!(mailbox = id.0, ?error, "failed to send reminders; will retry");
        sleep(RETRY_INTERVAL).await;
    }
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
