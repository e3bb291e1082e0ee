//! Brings over who joined or left a mailing list by mail after the cut.

use std::{collections::HashMap, sync::Arc};

use quorumail_client::admin::AdminClient;
use quorumail_store::{ListRecord, Store, Subscriber};

use super::{history::History, left_behind::Remainder};
use crate::restore::{RestoreError, Tally, lists, retry::with_retries};

/// Whether an address has joined, has left, and waits for a moderator. Each cluster counts bounces for itself.
fn standing(subscriber: &Subscriber) -> [bool; 3] {
    [subscriber.joined, subscriber.left, subscriber.asked].map(|since| since.is_some())
}

/// The successor takes only addresses that it knows nothing of. Its members are read back, and differences reported.
pub(super) async fn salvage(
    admin: &AdminClient,
    history: &History,
    list: &Arc<ListRecord>,
    remainder: &Remainder,
    tally: &Tally<'_>,
) -> Result<(), RestoreError> {
    let (group, id, address) = (list.partition.0, list.id, list.address.to_string());
    let read =
        move |store: &Store| store.export(group)?.map_or(Ok(Vec::new()), |export| export.subscribers(id));
    let (before, after) =
        history.read(move |history| Ok((read(&history.before)?, read(&history.after)?))).await?;
    let mut before: HashMap<String, [bool; 3]> =
        before.iter().map(|one| (one.address.key(), standing(one))).collect();
    let mut changed = after;
    changed.retain(|one| before.remove(&one.address.key()).unwrap_or_default() != standing(one));
    before.retain(|_, standing| *standing != [false; 3]);
    if changed.is_empty() && before.is_empty() {
        return Ok(());
    }
    lists::send_members(admin, list, &changed, tally).await?;

    let state =
        with_retries(&address, || admin.lists(vec![address.clone()], true)).await?.pop().unwrap_or_default();
    let mut now: HashMap<String, [bool; 3]> =
        state.all.iter().map(|one| (one.address.to_lowercase(), [one.joined, one.left, false])).collect();
    state.asking.iter().for_each(|asking| now.entry(asking.to_lowercase()).or_default()[2] = true);
    let forgotten = before.into_keys().map(|member| (member, [false; 3]));
    for (member, [joined, left, asked]) in
        changed.iter().map(|one| (one.address.key(), standing(one))).chain(forgotten)
    {
        // An address that has left is listed only if the list's record names it.
        let is_same = now.get(&member).map_or(!joined && !asked, |now| *now == [joined, left, asked]);
        remainder.add(&address, "list members", (!is_same).into(), &member);
    }
    Ok(())
}
