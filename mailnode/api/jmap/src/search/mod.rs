//! The methods that the email index answers: queries and changes of emails, and threads. RFC 8621 3, 4.3 to 4.5.

mod criteria;

pub(crate) use criteria::SORT_PROPERTIES;

use quorumail_access::emails::{Emails, EmailsError, Kind, ObjectId, Window};
use serde::Deserialize;
use serde_json::json;

use crate::{
    account::Account,
    args::{Args, Changes, ChangesArgs, GetArgs, MethodResult, QueryArgs, QueryChangesArgs, or_default},
    call::Call,
    error::MethodError,
    limits::{MAX_OBJECTS_IN_GET, MAX_RESULTS},
    snooze,
};

/// What an id takes in a response, in bytes.
const ID_BYTES: usize = 36;

/// The arguments of a standard method, and the one that RFC 8621 4.4 and 4.5 add.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Collapsing<T> {
    #[serde(flatten)]
    args: T,
    #[serde(default, deserialize_with = "or_default")]
    collapse_threads: bool,
}

impl From<EmailsError> for MethodError {
    fn from(error: EmailsError) -> Self {
        match error {
            EmailsError::CannotCalculateChanges => Self::cannot_calculate_changes(),
            EmailsError::TooManyChanges => Self::new("tooManyChanges"),
            EmailsError::AnchorNotFound => Self::new("anchorNotFound"),
            EmailsError::Mailbox(error) => error.into(),
        }
    }
}

/// Email/query.
pub(crate) async fn email_query(call: &mut Call<'_>, args: Args) -> MethodResult {
    let Collapsing::<QueryArgs> { args, collapse_threads } = args.parse()?;
    let account = call.account(&args.account_id).await?;
    let emails = emails_of(&account).await?;
    let (mut search, texts) =
        criteria::parse(call, &account, &emails, &args.filter, &args.sort, collapse_threads)?;
    search.filter = snooze::with_first_dates(&account, search.filter).await?;
    let anchor = args
        .anchor
        .as_ref()
        .map(|id| Kind::Email.parse(&call.resolve(id)).ok_or(EmailsError::AnchorNotFound));
    let anchor = anchor.transpose()?;
    let position = if anchor.is_some() { args.anchor_offset } else { args.position };
    let window = Window { position, anchor, limit: args.limit() as u32 };
    let (state, page, gaps) = emails.query_with_gaps(search, &texts, window).await?;
    let ids = format_all(Kind::Email, page.ids);
    let mut response = args.response(&state, true, page.position as usize, &ids, page.total as usize);
    if gaps != quorumail_store::SearchGaps::default() {
        response["incomplete"] = json!({"pendingAttachments": gaps.unread, "outdatedIndex": gaps.outdated});
    }
    Ok(response)
}

/// Email/queryChanges.
pub(crate) async fn email_query_changes(call: &mut Call<'_>, args: Args) -> MethodResult {
    let Collapsing::<QueryChangesArgs> { args, collapse_threads } = args.parse()?;
    let account = call.account(&args.account_id).await?;
    let emails = emails_of(&account).await?;
    let (mut search, texts) =
        criteria::parse(call, &account, &emails, &args.filter, &args.sort, collapse_threads)?;
    search.filter = snooze::with_first_dates(&account, search.filter).await?;
    let wanted = args.max_changes.filter(|max| *max <= MAX_RESULTS as u64);
    let max = wanted.unwrap_or(MAX_RESULTS as u64) as u32;
    let (state, changes) = match emails.query_changes(search, &texts, &args.since_query_state, max).await {
        // RFC 8620 5.6 has `tooManyChanges` only for the client's own limit.
        Err(EmailsError::TooManyChanges) if wanted.is_none() => {
            return Err(MethodError::cannot_calculate_changes());
        }
        other => other?,
    };
    let added: Vec<_> =
        changes.added.into_iter().map(|(index, id)| (Kind::Email.format(id), index as usize)).collect();
    args.response(&state, &format_all(Kind::Email, changes.removed), &added, changes.total as usize)
}

/// Email/changes.
pub(crate) async fn email_changes(call: &mut Call<'_>, args: Args) -> MethodResult {
    changes(call, args, Kind::Email).await
}

/// Thread/changes.
pub(crate) async fn thread_changes(call: &mut Call<'_>, args: Args) -> MethodResult {
    changes(call, args, Kind::Thread).await
}

/// Thread/get.
pub(crate) async fn thread_get(call: &mut Call<'_>, args: Args) -> MethodResult {
    let args: GetArgs = args.parse()?;
    let ids = args.ids(call)?;
    let account = call.account(&args.account_id).await?;
    let emails = emails_of(&account).await?;
    let ids = match ids {
        Some(ids) => ids,
        None => all_threads(&emails).await?,
    };
    let (state, threads) = emails.threads(&ids).await?;
    call.check_response_size(threads.iter().flatten().map(Vec::len).sum::<usize>() * ID_BYTES)?;
    let found = ids
        .iter()
        .zip(threads)
        .filter_map(|(id, emails)| emails.map(|emails| json!({"id": id, "emailIds": emails})));
    args.select(call, &state, &["id", "emailIds"], found.collect())
}

async fn all_threads(emails: &Emails<'_>) -> Result<Vec<String>, MethodError> {
    let newest = emails.newest(MAX_OBJECTS_IN_GET + 1, true).await?;
    if newest.len() > MAX_OBJECTS_IN_GET {
        return Err(MethodError::too_large(format!(
            "there are more than {MAX_OBJECTS_IN_GET} threads; name their ids"
        )));
    }
    let (_, found) = emails.locate(&newest).await?;
    Ok(found.into_iter().flatten().map(|email| email.thread_id).collect())
}

async fn changes(call: &Call<'_>, args: Args, kind: Kind) -> MethodResult {
    let args: ChangesArgs = args.parse()?;
    let max = args.max_changes()? as u32;
    let account = call.account(&args.account_id).await?;
    let emails = emails_of(&account).await?;
    let (new_state, changes) = emails.changes(kind, &args.since_state, max).await?;
    Ok(args.response(&Changes {
        new_state,
        has_more_changes: changes.has_more,
        created: format_all(kind, changes.created),
        updated: format_all(kind, changes.updated),
        destroyed: format_all(kind, changes.destroyed),
    }))
}

async fn emails_of(account: &Account) -> Result<Emails<'_>, MethodError> {
    Ok(account.emails().await?)
}

fn format_all(kind: Kind, ids: Vec<ObjectId>) -> Vec<String> {
    ids.into_iter().map(|id| kind.format(id)).collect()
}
