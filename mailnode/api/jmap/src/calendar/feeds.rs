//! Fetches the feeds of subscribed calendars: for `Collection/refresh`, and when they are due.

use std::{sync::Arc, time::Duration};

use quorumail_calendars::{
    Account, Collection, Error, Kind, now,
    subscription::{self, Fetched, Subscription},
};
use quorumail_store::MailboxRecord;
use reqwest::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::{
    sync::Semaphore,
    time::{sleep, timeout},
};

use super::{begin, open};
use crate::{
    Jmap,
    args::{Args, MethodResult},
    call::Call,
    outbound,
};

const MAX_FEED_BYTES: usize = 8 << 20;
/// Memory for a refresh, as a multiple of the feed.
const FEED_COPIES: usize = 12;
const MAX_URL_BYTES: usize = 2048;
const MAX_VALIDATOR_BYTES: usize = 256;
/// For the whole download with its redirects, and also for the wait for one of the [`REFRESHES`].
const TIMEOUT: Duration = Duration::from_secs(20);
const SCAN_INTERVAL: Duration = Duration::from_secs(60);

/// Bounds the memory of the downloads, whose size is not known in advance.
static REFRESHES: Semaphore = Semaphore::const_new(4);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Target {
    id: String,
}

/// The URL to store for what a user has entered.
pub(super) fn url_of(entered: &str, hostname: &str) -> Result<String, Error> {
    let url = match entered.trim().split_once("://") {
        Some((scheme, rest)) if ["webcal", "webcals"].contains(&scheme.to_lowercase().as_str()) => {
            format!("https://{rest}")
        }
        _ => entered.to_owned(),
    };
    let url = outbound::check(&url, hostname).map(String::from).filter(|url| url.len() <= MAX_URL_BYTES);
    url.ok_or_else(|| {
        let rule = "enter an https or webcal address of another, public server, without a port or a password";
        Error::Invalid(rule.to_owned())
    })
}

pub(super) fn describe(subscription: &Subscription) -> Value {
    let Subscription { url, checked_at, succeeded_at, problem, .. } = subscription;
    let url = (!url.is_empty()).then_some(url);
    json!({"url": url, "checkedAt": checked_at, "succeededAt": succeeded_at, "problem": problem})
}

pub(crate) async fn refresh(call: &mut Call<'_>, args: Args) -> MethodResult {
    let (account, Target { id }) = begin(call, args).await?;
    let calendar = open(call, &account, &id, Some(Kind::Calendar)).await?;
    Box::pin(update(call.jmap, &calendar, false)).await?;
    let refreshed = open(call, &account, &id, Some(Kind::Calendar)).await?;
    Ok(json!({"id": id, "subscription": refreshed.subscription.as_deref().map(describe)}))
}

/// Refreshes the feeds that are due in the partitions that this node leads, until [`Jmap::stop`] is cancelled.
pub async fn refresh_feeds(jmap: Arc<Jmap>) {
    let stop = jmap.stop.clone();
    let work = async move {
        loop {
            sleep(jmap.groups.scan_pause(SCAN_INTERVAL)).await;
            let groups = Arc::clone(&jmap.groups);
            let owners = tokio::task::spawn_blocking(move || subscription::owners_due(&groups)).await;
            for owner in owners.unwrap_or_default() {
                if let Err(error) = Box::pin(update_due(&jmap, Arc::clone(&owner))).await {
                    tracing::debug!(mailbox = owner.id.0, %error, "failed to refresh feeds; will retry");
                }
            }
        }
    };
    let _: Option<()> = stop.run_until_cancelled(work).await;
}

async fn update_due(jmap: &Jmap, owner: Arc<MailboxRecord>) -> Result<(), Error> {
    let account = Account::new(&jmap.groups, owner)?;
    for calendar in account.collections_of(&account.user).await? {
        if calendar.subscription.as_ref().is_some_and(|subscription| subscription.is_due(now())) {
            update(jmap, &calendar, true).await?;
        }
    }
    Ok(())
}

/// A problem of the feed is no error: it is stored with the calendar.
async fn update(jmap: &Jmap, calendar: &Collection, only_if_due: bool) -> Result<(), Error> {
    if !jmap.has_room_for(&calendar.owner) {
        return Err(Error::Unavailable);
    }
    let _permit = timeout(TIMEOUT, REFRESHES.acquire()).await.map_err(|_| Error::Unavailable)?;
    let refresh = calendar.begin_refresh(only_if_due).await?;
    let fetched = timeout(TIMEOUT, fetch(&refresh.url, jmap.hostname.as_str(), &refresh.conditions)).await;
    let fetched = fetched
        .unwrap_or_else(|_| Err(format!("the server took more than {} seconds", TIMEOUT.as_secs())))
        .unwrap_or_else(Fetched::Failed);
    let size = if let Fetched::File(file, _) = &fetched { file.len() } else { 0 };
    let _reservation = jmap.memory().load(size, FEED_COPIES).await.map_err(|_| Error::Unavailable)?;
    if let Some(problem) = refresh.finish(fetched).await? {
        let mailbox = &calendar.owner.address;
        tracing::info!(%mailbox, calendar = ?calendar.id, ?problem, "a subscribed calendar has a problem");
    }
    Ok(())
}

/// The texts of reqwest's errors have the URL, so none is used.
async fn fetch(url: &str, hostname: &str, conditions: &[(String, String)]) -> Result<Fetched, String> {
    let mut response = outbound::get(url, hostname, conditions).await?;
    match response.status() {
        StatusCode::OK => {}
        StatusCode::NOT_MODIFIED if !conditions.is_empty() => return Ok(Fetched::Unchanged),
        status => return Err(format!("the server answered {status}")),
    }
    let mut next = Vec::new();
    for (validator, condition) in [("etag", "if-none-match"), ("last-modified", "if-modified-since")] {
        let value = response.headers().get(validator).and_then(|value| value.to_str().ok());
        let value = value.filter(|value| value.len() <= MAX_VALIDATOR_BYTES);
        next.extend(value.map(|value| (condition.to_owned(), value.to_owned())));
    }
    match quorumail_http::read_body(&mut response, MAX_FEED_BYTES).await {
        Ok(Some(file)) => Ok(Fetched::File(file, next)),
        Ok(None) => Err(format!("the feed is larger than {} MiB", MAX_FEED_BYTES >> 20)),
        Err(_) => Err("the download was cut off".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_webcal_address_becomes_https_and_meets_the_same_rules() {
        let stored = |entered: &str| url_of(entered, "mail.example.org").ok();
        for scheme in ["https", " webcal", "WEBCALS"] {
            let url = stored(&format!("{scheme}://example.net/a.ics?b=webcal://c "));
            assert_eq!(url.as_deref(), Some("https://example.net/a.ics?b=webcal://c"), "{scheme}");
        }
        let long = format!("https://example.net/{}", "a".repeat(MAX_URL_BYTES));
        for entered in [
            "",
            "example.net/a.ics",
            "http://example.net/a.ics",
            "webcal://127.0.0.1/a.ics",
            "webcal://example.net:8080/a.ics",
            "webcal://a:b@example.net/a.ics",
            "webcal://mail.example.org/dav/",
            long.as_str(),
        ] {
            assert_eq!(stored(entered), None, "{entered}");
        }
    }
}
