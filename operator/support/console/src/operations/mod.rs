//! The pages for running the mail service: health, accounts, queues, trace, quarantine, held posts and restores.
//!
//! Accounts are listed from the resources, which are in memory, and the mailnodes are asked only about the rows of one
//! page, unless it sorts or filters by usage. The admin API knows no tenants, so each handler checks what it
//! shows or changes against the desk's scope.

mod backups;
mod badge;
mod chart;
mod confirm;
mod deleted;
mod deliverability;
mod domains;
mod held;
mod lists;
mod mailbox_actions;
mod mailboxes;
mod overview;
mod quarantine;
mod queues;
mod restore;
mod review;
mod secure;
mod trace;

use std::time::Duration;

use quorumail_crds::supportdesk::Role::{Admin, Agent, Viewer};
use quorumail_desk::{
    Desk, DeskError,
    audit::{self, Entry},
    records::Batch,
    units,
};

use crate::{
    Access::{ClusterStaff, Staff as AnyStaff},
    Page, Route, Staff,
};

/// Rows of a table on one page, and items that one action may name.
const PAGE_ROWS: usize = 50;
/// Time for a read that a page cannot do without. The client's own deadlines add up to minutes without a quorum.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for a read whose figures a page can leave out.
const EXTRA_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) fn routes() -> Vec<Route> {
    vec![
        Route::get("/", AnyStaff(Viewer), overview::show),
        Route::get("/mailboxes/", AnyStaff(Viewer), mailboxes::list),
        Route::get("/mailboxes/{address}", AnyStaff(Viewer), mailboxes::show),
        Route::post("/mailboxes/{address}/suspend", AnyStaff(Admin), mailbox_actions::suspend),
        Route::post("/mailboxes/{address}/resume", AnyStaff(Admin), mailbox_actions::resume),
        Route::post("/mailboxes/{address}/delete", AnyStaff(Admin), mailbox_actions::delete),
        Route::post("/mailboxes/{address}/secure", AnyStaff(Agent), secure::secure),
        Route::post("/mailboxes/{address}/list-additions", AnyStaff(Agent), secure::undo_additions),
        Route::get("/domains/", AnyStaff(Viewer), domains::list),
        Route::get("/domains/{domain}", AnyStaff(Viewer), domains::show),
        Route::get("/lists/", AnyStaff(Viewer), lists::list),
        Route::get("/lists/{address}", AnyStaff(Viewer), lists::show),
        Route::post("/lists/{address}/members", AnyStaff(Agent), lists::act),
        Route::post("/lists/{address}/senders", AnyStaff(Agent), lists::remove_senders),
        Route::get("/held/", AnyStaff(Viewer), held::list),
        Route::post("/held/{address}", AnyStaff(Agent), held::act),
        Route::get("/queues/", AnyStaff(Viewer), queues::list),
        Route::post("/queues/", AnyStaff(Agent), queues::act),
        Route::post("/queues/retry", ClusterStaff(Agent), queues::retry_all),
        Route::post("/queues/sender", ClusterStaff(Agent), queues::act_on_sender),
        Route::get("/deliverability/", AnyStaff(Viewer), deliverability::show),
        Route::get("/trace/", AnyStaff(Viewer), trace::search),
        Route::get("/quarantine/", AnyStaff(Viewer), quarantine::list),
        Route::post("/quarantine/", AnyStaff(Agent), quarantine::act),
        Route::post("/quarantine/read", AnyStaff(Agent), quarantine::read),
        Route::post("/quarantine/queued", AnyStaff(Admin), review::act),
        Route::post("/quarantine/queued/read", AnyStaff(Admin), review::read),
        Route::get("/backups/", ClusterStaff(Viewer), backups::show),
        Route::get("/restore/", AnyStaff(Viewer), restore::show),
        Route::get("/restore/backup", ClusterStaff(Admin), restore::form),
        Route::post("/restore/backup", ClusterStaff(Admin), restore::start),
        Route::get("/restore/messages", AnyStaff(Viewer), deleted::messages),
        Route::post("/restore/messages", AnyStaff(Agent), deleted::restore_messages),
        Route::post("/restore/mailbox", AnyStaff(Admin), deleted::restore_mailbox),
    ]
}

/// Bounds a read that the page needs.
async fn read<T, E: Into<DeskError>>(call: impl Future<Output = Result<T, E>>) -> Result<T, DeskError> {
    let late =
        || DeskError::Unavailable("The mail service did not answer in time. See the overview.".to_owned());
    tokio::time::timeout(READ_TIMEOUT, call).await.map_err(|_| late())?.map_err(Into::into)
}

/// The result of a read that the page can do without, if it comes soon.
pub(crate) async fn extra<T, E>(call: impl Future<Output = Result<T, E>>) -> Option<T> {
    tokio::time::timeout(EXTRA_TIMEOUT, call).await.ok()?.ok()
}

/// The audit entry for an action of the logged-in user.
fn entry(staff: &Staff, action: &str, target: &str) -> Entry {
    Entry::new(staff.address.as_str(), action, target)
}

/// Records that a page is about to show the subjects of users' mail in a `place`. An empty `owner` stands for all.
async fn log_subjects(staff: &Staff, owner: &str, place: &str) -> Result<(), DeskError> {
    let target = if owner.is_empty() { "cluster" } else { owner };
    audit::log(&staff.desk, entry(staff, "subjects.view", target).detail(place)).await
}

/// A query parameter without surrounding blanks; empty if it is absent.
fn parameter(page: &Page, name: &str) -> String {
    page.query(name).map(|value| value.trim().to_owned()).unwrap_or_default()
}

/// A time in Unix milliseconds relative to now; empty for zero.
fn relative(page: &Page, millis: i64) -> String {
    units::instant(millis).map(|at| page.relative(at)).unwrap_or_default()
}

/// A number with a noun whose plural ends in s.
fn counted(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// Reports an action on `asked` messages, of which `changed` were affected.
fn outcome(changed: usize, asked: usize, done: &str) -> String {
    let rest = match asked.saturating_sub(changed) {
        0 => String::new(),
        rest => format!(" For {rest} there was nothing to do."),
    };
    format!("{} {done}.{rest}", counted(changed, "message"))
}

/// Writes the audit entries of an action on several objects, in one batch.
async fn log_all(desk: &Desk, entries: Vec<Entry>) -> Result<(), DeskError> {
    let mut batch = Batch::new();
    entries.into_iter().for_each(|entry| audit::record(&mut batch, entry));
    desk.records().commit(batch).await
}
