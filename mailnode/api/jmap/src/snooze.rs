//! `Snooze/get` and `Snooze/set`: the times at which emails return from the folder `Snoozed` to the INBOX.
//!
//! The client moves them there. An email that has left that folder by its time stays where it is.
//!
//! An email returns with a new date, so that clients list it first. A record keeps its first date for searches.

use std::{
    collections::{BTreeMap, HashSet},
    time::Duration,
};

use quorumail_access::{
    emails::{Email, Filter, keyword_flag},
    groups::{self, INBOX},
    mailbox::{Edit, FolderKey, MailboxError},
};
use quorumail_store::{Timestamp, Uid, mailbox_data::SNOOZED_KEY};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::{
    account::Account,
    args::{Args, MethodResult},
    call::Call,
    dates,
    email::stored,
    error::MethodError,
    limits::MAX_OBJECTS_IN_SET,
    records,
    settings::Get,
};

const FOLDER: &str = "Snoozed";
const MAX_SNOOZED: usize = 2000;
/// The key of the list of [`Returned`] emails, oldest first.
const RETURNED_KEY: &str = "jmap/returned";
const MAX_RETURNED: usize = 1000;
/// Tests for returned emails that are added to one filter.
const MAX_ADDED_TESTS: usize = 2 * MAX_RETURNED;

/// By email id.
type Times = BTreeMap<String, Timestamp>;

/// An email that got a new date. Filters cannot name an id, so that date and the size identify it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Returned {
    at: Timestamp,
    size: u32,
    /// When it first arrived.
    first: Timestamp,
}

impl Returned {
    fn is(&self, email: &Email) -> bool {
        self.size == email.size && self.at.0.div_euclid(1000) == email.received.0.div_euclid(1000)
    }

    /// [`Returned::is`] as a filter.
    fn filter(&self) -> Filter {
        let (second, size) = (Timestamp(self.at.0.div_euclid(1000) * 1000), u64::from(self.size));
        Filter::And(vec![
            Filter::Not(vec![Filter::Before(second), Filter::SmallerThan(size)]),
            Filter::Before(second.plus_millis(1000)),
            Filter::SmallerThan(size + 1),
        ])
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Set {
    account_id: String,
    email_ids: Vec<String>,
    until: String,
}

pub(crate) async fn get(call: &mut Call<'_>, args: Args) -> MethodResult {
    let Get { account_id } = args.parse()?;
    call.require_own_account(&account_id).await?;
    let (times, _) = records::read::<Times>(&call.mailbox.data(), SNOOZED_KEY).await?;
    let until: BTreeMap<_, _> = times.into_iter().map(|(id, at)| (id, dates::format(at))).collect();
    Ok(json!({"accountId": account_id, "until": until}))
}

pub(crate) async fn set(call: &mut Call<'_>, args: Args) -> MethodResult {
    let Set { account_id, email_ids, until } = args.parse()?;
    call.require_own_account(&account_id).await?;
    let until =
        dates::parse(&until).ok_or_else(|| MethodError::invalid_arguments("until must be a UTCDate"))?;
    if email_ids.len() > MAX_OBJECTS_IN_SET {
        return Err(MethodError::too_large(format!(
            "at most {MAX_OBJECTS_IN_SET} messages can be snoozed at once"
        )));
    }
    let (_, emails) = stored::locate(&call.account(&account_id).await?, &email_ids).await?;
    let add = |times: &mut Times| {
        if times.len() + emails.len() > MAX_SNOOZED {
            return Err(MethodError::too_large(format!("at most {MAX_SNOOZED} messages can be snoozed")));
        }
        times.extend(emails.iter().flatten().map(|email| (email.id.clone(), until)));
        Ok(json!({"accountId": account_id}))
    };
    records::update(&call.mailbox.data(), SNOOZED_KEY, add).await?
}

/// Returns the emails that are due to the INBOX. The result is the time until the next one is.
pub(crate) async fn wake(account: &Account) -> Result<Option<Duration>, MailboxError> {
    let (data, now) = (account.mailbox.data(), groups::due_time());
    let (times, _) = records::read::<Times>(&data, SNOOZED_KEY).await?;
    let due: Vec<String> = times
        .iter()
        .filter(|(_, at)| **at <= now)
        .map(|(id, _)| id.clone())
        .take(MAX_OBJECTS_IN_SET)
        .collect();
    if due.is_empty() {
        return Ok(times.values().min().map(|next| Duration::from_millis(next.0.abs_diff(now.0))));
    }
    let folder = account.folders.iter().find(|folder| folder.path == FOLDER).map(|folder| folder.folder.id);
    let mut emails: Vec<Email> = stored::locate(account, &due).await?.1.into_iter().flatten().collect();
    emails.sort_by_key(|email| std::cmp::Reverse(email.received));
    let mut threads = HashSet::new();
    for email in &emails {
        for place in email.places.iter().filter(|place| Some(place.folder) == folder) {
            let is_done = threads.insert(&email.thread_id)
                && match arrive_again(account, email, place.folder, place.uid).await {
                    Err(MailboxError::Unreadable | MailboxError::OverQuota) => false,
                    result => result.map(|()| true)?,
                };
            if !is_done {
                account.mailbox.copy(place.folder, &[place.uid], INBOX, true).await?;
            }
        }
    }
    records::update(&data, SNOOZED_KEY, |times: &mut Times| {
        times.retain(|id, at| *at > now || !due.contains(id))
    })
    .await?;
    Ok(Some(Duration::ZERO))
}

/// Replaces a message by an unread one with the current time, so that clients list it first.
async fn arrive_again(
    account: &Account,
    email: &Email,
    folder: FolderKey,
    uid: Uid,
) -> Result<(), MailboxError> {
    let (inbox, size) =
        (account.folder_by_role("inbox").ok_or(MailboxError::NonExistent)?, email.size as usize);
    let _memory = account.jmap.memory().replicate(size, 2).await.map_err(|_| MailboxError::Unavailable)?;
    let raw = stored::read(account, email, 0..size).await?.ok_or(MailboxError::NonExistent)?;
    let mut flags = stored::flags(email);
    flags.remove(&keyword_flag("$seen"));
    let at = groups::now();
    // First, so that no crash loses the date. An entry whose email was not stored matches nothing.
    records::update(&account.mailbox.data(), RETURNED_KEY, |all: &mut Vec<Returned>| {
        let first =
            all.iter().find(|earlier| earlier.is(email)).map_or(email.received, |earlier| earlier.first);
        all.push(Returned { at, size: email.size, first });
        if all.len() > MAX_RETURNED {
            all.remove(0);
        }
    })
    .await?;
    account
        .mailbox
        .append_replacing(vec![(folder, uid, Edit::Supersede)], [inbox.folder.id].into(), flags, at, raw)
        .await
}

/// Widens a filter, so that an email which has returned also matches by the date of its first arrival.
pub(crate) async fn with_first_dates(account: &Account, filter: Filter) -> Result<Filter, MailboxError> {
    if !account.is_own() || !tests_dates(&filter) {
        return Ok(filter);
    }
    let (returned, _) = records::read::<Vec<Returned>>(&account.mailbox.data(), RETURNED_KEY).await?;
    Ok(by_either_date(filter, &returned))
}

fn tests_dates(filter: &Filter) -> bool {
    match filter {
        Filter::And(terms) | Filter::Or(terms) | Filter::Not(terms) => terms.iter().any(tests_dates),
        other => matches!(other, Filter::Before(_)),
    }
}

fn by_either_date(filter: Filter, returned: &[Returned]) -> Filter {
    let (mut by_first, mut tests_left) = (filter.clone(), MAX_ADDED_TESTS);
    use_first_dates(&mut by_first, returned, &mut tests_left);
    if tests_left == MAX_ADDED_TESTS { filter } else { Filter::Or(vec![filter, by_first]) }
}

fn use_first_dates(filter: &mut Filter, returned: &[Returned], tests_left: &mut usize) {
    match filter {
        Filter::And(terms) | Filter::Or(terms) | Filter::Not(terms) => {
            for term in terms {
                use_first_dates(term, returned, tests_left);
            }
        }
        Filter::Before(time) => {
            let time = *time;
            let moved_past = returned.iter().rev().filter(|email| email.first < time && time <= email.at);
            let mut terms = vec![Filter::Before(time)];
            terms.extend(moved_past.take(*tests_left).map(Returned::filter));
            *tests_left -= terms.len() - 1;
            *filter = Filter::Or(terms);
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn accepts(filter: &Filter, received: i64, size: u64) -> bool {
        let test = |term: &Filter| accepts(term, received, size);
        match filter {
            Filter::And(terms) => terms.iter().all(test),
            Filter::Or(terms) => terms.iter().any(test),
            Filter::Not(terms) => !terms.iter().any(test),
            Filter::Before(time) => received < time.0,
            Filter::SmallerThan(limit) => size < *limit,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_returned_email_matches_by_both_of_its_dates_and_by_none_between() {
        let returned = [Returned { at: Timestamp(90_500), size: 7, first: Timestamp(10_000) }];
        let during = |start: i64| {
            let [start, end] = [start, start + 5000].map(|time| Filter::Before(Timestamp(time)));
            by_either_date(Filter::And(vec![Filter::Not(vec![start]), end]), &returned)
        };
        let found = [0, 10_000, 50_000, 90_000, 95_000].map(|start| accepts(&during(start), 90_500, 7));
        assert_eq!(found, [false, true, false, true, false]);
        for (received, size) in [(90_500, 6), (90_500, 8), (89_999, 7), (91_000, 7)] {
            assert!(!accepts(&during(10_000), received, size), "{received} {size}");
        }
    }
}
