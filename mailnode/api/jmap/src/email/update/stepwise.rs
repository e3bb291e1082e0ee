//! Changes emails with the commands of format level 3, during a rolling update.
//!
//! Each round locates the emails, takes the next step for each, and merges equal steps into one command. It ends when
//! every email is as requested, so a message that another client has moved in the meantime is found again. A copy is
//! expunged only in a round that has seen the email in all its new mailboxes.
//!
//! Unless the email is destroyed, a copy is first flagged `\Deleted`, which hides it, and expunged only if the next
//! round still finds another copy. Of two requests that remove each other's remaining copy, at least one finds none
//! and takes its flag back.

use std::collections::BTreeMap;

use futures::StreamExt as _;
use quorumail_access::mailbox::{
    FolderKey, Mailbox, MailboxError, Rights,
    emails::{Email, Place},
};
use quorumail_store::{Flag, Flags, StoreFlags, Uid};

use super::Change;
use crate::{
    account::Account,
    email::{keywords, stored},
    error::SetError,
};

/// Copy, move, keywords, hide, expunge and the final check, and as many again for changes by other clients.
const MAX_ROUNDS: usize = 12;
/// Commands in flight. Raft commits concurrent ones together.
const COMMANDS_AT_ONCE: usize = 32;
/// Messages of one command.
const MESSAGES_AT_ONCE: usize = 1000;

/// One copy of an email.
type Message = (FolderKey, Uid);

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Action {
    Copy(FolderKey),
    Move(FolderKey),
    AddFlags(Flags),
    RemoveFlags(Flags),
    Expunge,
}

impl Change {
    /// The actions of this round; none once the email is as requested.
    fn advance(
        &mut self,
        email: Option<&Email>,
        rights: impl Fn(FolderKey) -> Rights,
    ) -> Result<Vec<(Message, Action)>, SetError> {
        let hidden = std::mem::take(&mut self.hidden);
        if !hidden.is_empty() {
            let is_other = |place: &Place| !hidden.contains(&(place.folder, place.uid));
            let has_other = email.is_some_and(|email| email.places.iter().any(is_other));
            let action = if has_other { Action::Expunge } else { Action::RemoveFlags(deleted()) };
            return Ok(hidden.into_iter().map(|message| (message, action.clone())).collect());
        }
        let Some(email) = email else {
            return if self.destroys { Ok(Vec::new()) } else { Err(SetError::not_found()) };
        };
        let mut step = Vec::new();
        for (place, mut action) in self.next_step(email, rights)? {
            let message = (place.folder, place.uid);
            if action == Action::Expunge && !self.destroys {
                self.hidden.push(message);
                action = Action::AddFlags(deleted());
            }
            step.push((message, action));
        }
        Ok(step)
    }

    /// The next actions that bring the email closer to the request.
    fn next_step<'e>(
        &self,
        email: &'e Email,
        rights: impl Fn(FolderKey) -> Rights,
    ) -> Result<Vec<(&'e Place, Action)>, SetError> {
        let (current, wanted) = self.folder_sets(email)?;
        let (staying, leaving): (Vec<&Place>, Vec<&Place>) =
            email.places.iter().partition(|place| wanted.contains(&place.folder));
        let mut joining: Vec<FolderKey> = wanted.difference(&current).copied().collect();
        let moved = leaving.first().and_then(|source| Some((*source, Action::Move(joining.pop()?))));
        // Copies come first, because only they can exceed the quota.
        if let Some(source) = leaving.first().or(staying.first()).filter(|_| !joining.is_empty()) {
            return Ok(joining.into_iter().map(|to| (*source, Action::Copy(to))).collect());
        }
        let mut step = Vec::from_iter(moved);
        if !step.is_empty() {
            return Ok(step);
        }
        for place in staying {
            let before = keywords::normalised(&place.flags);
            let (after, rights) = (self.keywords.applied_to(&before), rights(place.folder));
            let (add, remove) = (rights.permitted(&after - &before), rights.permitted(&before - &after));
            step.extend((!add.is_empty()).then_some((place, Action::AddFlags(add))));
            step.extend((!remove.is_empty()).then_some((place, Action::RemoveFlags(remove))));
        }
        if step.is_empty() {
            step.extend(leaving.into_iter().map(|place| (place, Action::Expunge)));
        }
        Ok(step)
    }
}

/// Carries out changes, and returns the outcome for each email id.
pub(super) async fn run(
    account: &Account,
    mut open: Vec<(String, Change)>,
) -> Vec<(String, Result<(), SetError>)> {
    let mut outcomes = Vec::new();
    for round in 0..MAX_ROUNDS {
        if open.is_empty() {
            break;
        }
        let ids: Vec<String> = open.iter().map(|(id, _)| id.clone()).collect();
        let Ok((_, emails)) = stored::locate(account, &ids).await else { break };
        // The messages of each command, with the position of their email in `next`.
        let mut commands = BTreeMap::<(FolderKey, Action), BTreeMap<Uid, usize>>::new();
        let mut next = Vec::new();
        for ((id, mut change), email) in open.into_iter().zip(emails) {
            match plan(account, &mut change, email.as_ref(), round == 0) {
                Ok(step) if !step.is_empty() => {
                    for ((folder, uid), action) in step {
                        commands.entry((folder, action)).or_default().insert(uid, next.len());
                    }
                    next.push((id, change));
                }
                done => outcomes.push((id, done.map(drop))),
            }
        }
        let mut failures = execute_all(account, commands).await;
        open = Vec::new();
        for (position, (id, change)) in next.into_iter().enumerate() {
            match failures.remove(&position) {
                Some(error) => outcomes.push((id, Err(error.into()))),
                None => open.push((id, change)),
            }
        }
    }
    outcomes.extend(open.into_iter().map(|(id, _)| (id, Err(MailboxError::Unavailable.into()))));
    outcomes
}

fn plan(
    account: &Account,
    change: &mut Change,
    email: Option<&Email>,
    is_first: bool,
) -> Result<Vec<(Message, Action)>, SetError> {
    if is_first {
        change.prepare(account, email.ok_or_else(SetError::not_found)?)?;
    }
    change.advance(email, |key| account.folder_by_key(key).map_or(Rights::NONE, |folder| folder.rights))
}

/// Returns the failures by the positions of their emails.
async fn execute_all(
    account: &Account,
    commands: BTreeMap<(FolderKey, Action), BTreeMap<Uid, usize>>,
) -> BTreeMap<usize, MailboxError> {
    let mut running = Vec::new();
    for ((folder, action), messages) in commands {
        running.push(async move {
            let uids: Vec<Uid> = messages.keys().copied().collect();
            (execute(account, folder, &action, &uids).await, messages)
        });
    }
    let mut results = futures::stream::iter(running).buffer_unordered(COMMANDS_AT_ONCE);
    let mut failures = BTreeMap::new();
    while let Some((result, messages)) = results.next().await {
        if let Err(error) = result {
            failures.extend(messages.into_values().map(|position| (position, error.clone())));
        }
    }
    failures
}

async fn execute(
    account: &Account,
    folder: FolderKey,
    action: &Action,
    uids: &[Uid],
) -> Result<(), MailboxError> {
    let mailbox = &account.mailbox;
    for uids in uids.chunks(MESSAGES_AT_ONCE) {
        match action {
            Action::Copy(to) | Action::Move(to) => {
                let name = &account.folder_by_key(*to).ok_or(MailboxError::NonExistent)?.folder.name;
                mailbox.copy(folder, uids, name, matches!(action, Action::Move(_))).await?;
            }
            Action::AddFlags(flags) => {
                drop(mailbox.store(folder, uids, StoreFlags::Add, flags.clone(), None).await?)
            }
            Action::RemoveFlags(flags) => {
                mailbox.store(folder, uids, StoreFlags::Remove, flags.clone(), None).await?;
            }
            Action::Expunge => expunge(mailbox, folder, uids).await?,
        }
    }
    Ok(())
}

/// As an IMAP client does it, so the messages can be undeleted in the same way.
pub(crate) async fn expunge(mailbox: &Mailbox, folder: FolderKey, uids: &[Uid]) -> Result<(), MailboxError> {
    mailbox.store(folder, uids, StoreFlags::Add, deleted(), None).await?;
    mailbox.expunge(folder, Some(uids)).await.map(drop)
}

fn deleted() -> Flags {
    Flags::from([Flag("\\Deleted".to_owned())])
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use quorumail_store::Timestamp;

    use super::*;
    use crate::email::update::Edit;

    fn email_in(current: &[u64]) -> Email {
        let place = |folder: &u64| Place { folder: FolderKey(*folder), uid: Uid(1), flags: Flags::new() };
        Email {
            id: String::new(),
            thread_id: String::new(),
            received: Timestamp(0),
            size: 0,
            has_attachment: false,
            places: current.iter().map(place).collect(),
        }
    }

    /// The next actions for an email in the folders `current` that is to be in `wanted`, each with its source folder.
    fn step(current: &[u64], wanted: &[u64]) -> Result<Vec<(u64, Action)>, SetError> {
        let email = email_in(current);
        let folders =
            Edit { whole: Some(wanted.iter().copied().map(FolderKey).collect()), ..Edit::default() };
        let step = Change { folders, ..Change::default() }.next_step(&email, |_| Rights::ALL)?;
        Ok(step.into_iter().map(|(place, action)| (place.folder.0, action)).collect())
    }

    #[test]
    fn a_change_of_folders_is_a_move_and_never_expunges_the_last_copy() {
        assert_eq!(step(&[1], &[2]).unwrap(), [(1, Action::Move(FolderKey(2)))]);
        assert_eq!(step(&[1], &[1, 2]).unwrap(), [(1, Action::Copy(FolderKey(2)))]);
        assert_eq!(step(&[1], &[2, 3]).unwrap(), [(1, Action::Copy(FolderKey(2)))]);
        assert_eq!(step(&[1, 2], &[3]).unwrap(), [(1, Action::Move(FolderKey(3)))]);
        assert_eq!(step(&[2, 3], &[3]).unwrap(), [(2, Action::Expunge)]);
        assert!(step(&[3], &[3]).unwrap().is_empty());
        assert_eq!(step(&[1], &[]).unwrap_err().kind, "invalidProperties");
    }

    #[test]
    fn a_copy_is_expunged_only_if_another_is_left_after_it_was_hidden() {
        let first = (FolderKey(1), Uid(1));
        for (left, action) in
            [(Some(email_in(&[2])), Action::Expunge), (None, Action::RemoveFlags(deleted()))]
        {
            let folders = Edit { remove: BTreeSet::from([FolderKey(1)]), ..Edit::default() };
            let mut change = Change { folders, ..Change::default() };
            let step = change.advance(Some(&email_in(&[1, 2])), |_| Rights::ALL).unwrap();
            assert_eq!(step, [(first, Action::AddFlags(deleted()))]);
            assert_eq!(change.advance(left.as_ref(), |_| Rights::ALL).unwrap(), [(first, action)]);
        }
    }
}
