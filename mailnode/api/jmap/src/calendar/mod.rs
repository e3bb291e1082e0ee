//! Webmail's methods for calendars and contacts; `docs/reference/jmap.md` describes them. Times are Unix seconds.

pub(crate) mod cards;
pub(crate) mod collections;
pub(crate) mod events;
pub(crate) mod feeds;
pub(crate) mod invitations;
pub(crate) mod search;
pub(crate) mod trash;

use quorumail_calendars::{Account, Collection, Error, Item, Kind};
use quorumail_ical::Zone;
use quorumail_store::MailboxId;
use serde::de::DeserializeOwned;

use crate::{args::Args, call::Call, error::MethodError};

impl From<Error> for MethodError {
    fn from(error: Error) -> Self {
        let kind = match error {
            Error::NotFound => "notFound",
            Error::Forbidden(_) => "forbidden",
            Error::Modified => "stateMismatch",
            Error::TooLarge => "requestTooLarge",
            Error::Full(_) => "overQuota",
            Error::Unavailable => "serverUnavailable",
            _ => "invalidArguments",
        };
        Self::new(kind).describe(error.to_string())
    }
}

/// The user, and the arguments besides `accountId`, which must be the user's own.
async fn begin<T: DeserializeOwned>(call: &Call<'_>, mut args: Args) -> Result<(Account, T), MethodError> {
    let id = args.0.remove("accountId").and_then(|id| id.as_str().map(str::to_owned));
    call.require_own_account(&id.ok_or_else(|| MethodError::invalid_arguments("accountId is missing"))?)
        .await?;
    Ok((Account::new(&call.jmap.groups, call.user.account.clone())?, args.parse()?))
}

fn require_space(call: &Call<'_>) -> Result<(), Error> {
    if call.jmap.has_room_for(&call.user.account) { Ok(()) } else { Err(Error::Unavailable) }
}

/// `OWNER/KIND/ID`, with the id of the owner's account.
fn id_of(collection: &Collection) -> String {
    format!("{}/{}", collection.owner.id.0, collection.path())
}

async fn open(
    call: &Call<'_>,
    account: &Account,
    id: &str,
    wanted: Option<Kind>,
) -> Result<Collection, Error> {
    let parts = id
        .split_once('/')
        .and_then(|(owner, path)| Some((MailboxId(owner.parse().ok()?), Kind::split(path)?)));
    let (owner, (kind, id)) =
        parts.filter(|(_, (kind, _))| wanted.is_none_or(|wanted| wanted == *kind)).ok_or(Error::NotFound)?;
    account.open(&call.jmap.groups.directory().mailbox(owner).ok_or(Error::NotFound)?, kind, id).await
}

/// The item to change, unless somebody has edited it since the user saw the revision `etag`.
fn current<'a>(stored: Option<&'a Item>, etag: Option<&String>) -> Result<&'a Item, Error> {
    let stored = stored.ok_or(Error::NotFound)?;
    if etag.is_none_or(|etag| etag == stored.entry.revision()) { Ok(stored) } else { Err(Error::Modified) }
}

fn zone(name: &str) -> Zone {
    Zone::named(name).unwrap_or(Zone::UTC)
}

/// For a new item or collection.
fn random_id() -> String {
    format!("{:032x}", quorumail_access::groups::random_command().0)
}
