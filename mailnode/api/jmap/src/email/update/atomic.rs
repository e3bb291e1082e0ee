//! Changes a batch of emails with one command, which the store refuses if another client has changed one of them since
//! they were located. A refused batch is halved and planned again, so that each email gets its own outcome.

use quorumail_access::mailbox::{
    Edit, Edits, FolderKey, MailboxError, Rights,
    emails::{Email, PROVISIONAL_PREFIX, Place},
};
use quorumail_store::Uid;

use super::Change;
use crate::{
    account::Account,
    email::{keywords, stored},
    error::SetError,
};

/// Attempts for one email while other clients keep changing it.
const MAX_ATTEMPTS: usize = 32;
/// A command takes no further email once it has this many messages.
const MESSAGES_AT_ONCE: usize = 1000;

type Batch = Vec<(String, Change)>;

pub(super) async fn run(account: &Account, changes: Batch) -> Vec<(String, Result<(), SetError>)> {
    let (mut outcomes, mut open) = (Vec::new(), vec![(changes, 1)]);
    let mut is_available = true;
    while let Some((batch, attempt)) = open.pop() {
        let ids: Vec<String> = batch.iter().map(|(id, _)| id.clone()).collect();
        if ids.is_empty() {
            continue;
        }
        let located = if is_available { stored::locate(account, &ids).await.ok() } else { None };
        let Some((state, emails)) = located else {
            is_available = false;
            outcomes.extend(ids.into_iter().map(|id| (id, Err(SetError::from(MailboxError::Unavailable)))));
            continue;
        };
        let state = state.trim_start_matches(PROVISIONAL_PREFIX).to_owned();
        let (mut edits, mut planned, mut later) = (Edits::new(state), Batch::new(), Batch::new());
        for ((id, change), email) in batch.into_iter().zip(emails) {
            if edits.size() >= MESSAGES_AT_ONCE {
                later.push((id, change));
                continue;
            }
            match plan(account, change.clone(), email, &mut edits) {
                Ok(true) => planned.push((id, change)),
                done => outcomes.push((id, done.map(drop))),
            }
        }
        open.push((later, attempt));
        let result = account.mailbox.edit(edits).await;
        is_available = result != Err(MailboxError::Unavailable);
        let result = match result {
            Err(_) if planned.len() > 1 => {
                let second = planned.split_off(planned.len() / 2);
                open.extend([(second, attempt), (planned, attempt)]);
                continue;
            }
            Err(error) if error.is_conflict() && attempt < MAX_ATTEMPTS => {
                open.push((planned, attempt + 1));
                continue;
            }
            Err(error) if error.is_conflict() => Err(MailboxError::Unavailable),
            result => result,
        };
        outcomes.extend(planned.into_iter().map(|(id, _)| (id, result.clone().map_err(SetError::from))));
    }
    outcomes
}

/// Adds the edits of one email, and returns whether it needs any.
fn plan(
    account: &Account,
    mut change: Change,
    email: Option<Email>,
    all: &mut Edits,
) -> Result<bool, SetError> {
    let email = email.ok_or_else(SetError::not_found)?;
    change.prepare(account, &email)?;
    let edits = edits_of(account, &change, &email)?;
    if edits.is_empty() {
        return Ok(false);
    }
    // Setting or clearing one keyword of one message has the same result whatever happened to its other flags.
    let patch = &change.keywords;
    let depends_on_flags =
        patch.whole.is_some() || patch.add.len() + patch.remove.len() > 1 || email.places.len() > 1;
    all.add(&email, depends_on_flags && !change.destroys, edits);
    Ok(true)
}

fn edits_of(
    account: &Account,
    change: &Change,
    email: &Email,
) -> Result<Vec<(FolderKey, Uid, Edit)>, SetError> {
    let (current, wanted) = change.folder_sets(email)?;
    let (staying, leaving): (Vec<&Place>, Vec<&Place>) =
        email.places.iter().partition(|place| wanted.contains(&place.folder));
    let difference = |place: &Place| {
        let before = keywords::normalised(&place.flags);
        let after = change.keywords.applied_to(&before);
        (&after - &before, &before - &after)
    };
    let source = *leaving.first().or(staying.first()).ok_or_else(SetError::not_found)?;
    let (mut edits, mut moved) = (Vec::new(), 0);
    for &to in wanted.difference(&current) {
        let ((add, remove), is_move) = (difference(source), moved == 0 && !leaving.is_empty());
        moved += usize::from(is_move);
        edits.push((source.folder, source.uid, Edit::Copy { is_move, to, add, remove }));
    }
    for place in staying {
        let rights = account.folder_by_key(place.folder).map_or(Rights::NONE, |folder| folder.rights);
        let (add, remove) = difference(place);
        let (add, remove) = (rights.permitted(add), rights.permitted(remove));
        if !add.is_empty() || !remove.is_empty() {
            edits.push((place.folder, place.uid, Edit::Flag { add, remove }));
        }
    }
    edits.extend(leaving.into_iter().skip(moved).map(|place| (place.folder, place.uid, Edit::Remove)));
    Ok(edits)
}
