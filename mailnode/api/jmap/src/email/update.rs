//! Changes the keywords and mailboxes of many emails, and destroys emails. RFC 8621 4.6.

mod atomic;
pub(super) mod stepwise;

use std::collections::BTreeSet;

use quorumail_access::mailbox::{FolderKey, MailboxError, Rights, emails::Email};
use quorumail_store::{Flag, Flags, Uid};
use serde_json::Value;

use super::{MAX_MAILBOXES_PER_EMAIL, keywords, stored};
use crate::{
    account::{Account, AccountFolder},
    args::Object,
    call::Call,
    error::{SetError, Validation},
    patch::unescape,
};

/// The change of a set: a replacement, or additions and removals.
#[derive(Debug, Clone)]
struct Edit<T> {
    whole: Option<BTreeSet<T>>,
    add: BTreeSet<T>,
    remove: BTreeSet<T>,
}

/// What a client wants of one email.
#[derive(Debug, Clone, Default)]
pub(super) struct Change {
    keywords: Edit<Flag>,
    folders: Edit<FolderKey>,
    /// Other properties, which must equal the current ones (RFC 8620 5.3).
    immutable: Object,
    destroys: bool,
    /// The copies that the previous round of [`stepwise`] has flagged `\Deleted`.
    hidden: Vec<(FolderKey, Uid)>,
}

impl<T> Default for Edit<T> {
    fn default() -> Self {
        Self { whole: None, add: BTreeSet::new(), remove: BTreeSet::new() }
    }
}

impl<T: Ord + Clone> Edit<T> {
    fn applied_to(&self, current: &BTreeSet<T>) -> BTreeSet<T> {
        let kept = self.whole.as_ref().unwrap_or(current).difference(&self.remove);
        kept.chain(&self.add).cloned().collect()
    }

    /// Takes one entry of a patch, whose value is `true` or `null`.
    fn patch(&mut self, property: &str, member: T, value: &Value) -> Result<(), SetError> {
        match value {
            Value::Bool(true) => self.add.insert(member),
            Value::Null => self.remove.insert(member),
            _ => return Err(SetError::invalid(property, "a member is set with true and removed with null")),
        };
        Ok(())
    }
}

impl Change {
    pub(super) fn destruction() -> Self {
        Self {
            folders: Edit { whole: Some(BTreeSet::new()), ..Edit::default() },
            destroys: true,
            ..Self::default()
        }
    }

    pub(super) fn of_patch(call: &Call<'_>, account: &Account, patch: &Object) -> Result<Self, SetError> {
        let mut change = Self::default();
        let mut validation = Validation::default();

        for (path, value) in patch {
            let (property, member) =
                path.split_once('/').map_or((path.as_str(), None), |(a, b)| (a, Some(b)));
            if member.is_some_and(|member| member.contains('/') || patch.contains_key(property)) {
                return Err(
                    SetError::new("invalidPatch").describe(format!("{path:?} is too deep or overlaps"))
                );
            }
            validation.check(change.add(call, account, path, (property, member), value));
        }
        for name in change.immutable.keys() {
            validation.require(
                super::render::METADATA.contains(&name.as_str()) || name == "hasAttachment",
                name,
                "only keywords and mailboxIds can be changed",
            );
        }
        validation.finish().map(|()| change)
    }

    fn add(
        &mut self,
        call: &Call<'_>,
        account: &Account,
        path: &str,
        (property, member): (&str, Option<&str>),
        value: &Value,
    ) -> Result<(), SetError> {
        match (property, member.map(unescape)) {
            ("keywords", None) if value.is_null() => self.keywords.whole = Some(Flags::new()),
            ("keywords", None) => self.keywords.whole = Some(keywords::to_flags(value)?),
            ("keywords", Some(keyword)) => {
                self.keywords.patch(property, keywords::to_flag(&keyword)?, value)?
            }
            ("mailboxIds", None) => {
                self.folders.whole =
                    Some(folders(call, account, value)?.iter().map(|one| one.folder.id).collect());
            }
            ("mailboxIds", Some(id)) => match account.folder(&call.resolve(&id)) {
                Some(folder) => self.folders.patch(property, folder.folder.id, value)?,
                None if value.is_null() => {}
                None => return Err(no_such_mailbox()),
            },
            _ => drop(self.immutable.insert(path.to_owned(), value.clone())),
        }
        Ok(())
    }

    /// Checks the whole change before its first step.
    fn prepare(&mut self, account: &Account, email: &Email) -> Result<(), SetError> {
        if !self.immutable.is_empty() {
            let metadata = stored::metadata(account, email);
            let mut validation = Validation::default();
            for (name, value) in &self.immutable {
                validation.require(
                    metadata.get(name) == Some(value),
                    name,
                    "only keywords and mailboxIds can be changed",
                );
            }
            validation.finish()?;
        }
        let (current, wanted) = self.folder_sets(email)?;
        if wanted.len() > MAX_MAILBOXES_PER_EMAIL.max(current.len()) {
            return Err(too_many_mailboxes());
        }
        let folder = |key: &FolderKey| account.folder_by_key(*key).ok_or(MailboxError::Unavailable);
        for key in wanted.difference(&current) {
            require(folder(key)?, Rights::INSERT | Rights::READ, "add mail to")?;
        }
        for key in current.difference(&wanted) {
            require(folder(key)?, Rights::DELETE_MESSAGES | Rights::EXPUNGE, "remove mail from")?;
        }
        let before = stored::flags(email);
        let after = self.keywords.applied_to(&before);
        if after.len() > before.len() {
            keywords::check_count(&after)?;
        }
        for key in &wanted {
            let folder = folder(key)?;
            if !before.symmetric_difference(&after).all(|flag| folder.rights.may_change(flag)) {
                return Err(SetError::forbidden(format!(
                    "you may not change this keyword in {}",
                    folder.path
                )));
            }
        }
        // A keyword must not disappear with the only copy that has it.
        if email.places.len() > 1 && !current.is_subset(&wanted) {
            self.keywords.add.extend(after);
        }
        Ok(())
    }

    /// The folders that the email is in, and those that it is to be in.
    fn folder_sets(&self, email: &Email) -> Result<(BTreeSet<FolderKey>, BTreeSet<FolderKey>), SetError> {
        let current: BTreeSet<FolderKey> = email.places.iter().map(|place| place.folder).collect();
        let wanted = self.folders.applied_to(&current);
        if wanted.is_empty() && !self.destroys { Err(no_mailbox()) } else { Ok((current, wanted)) }
    }
}

/// Carries out changes, and returns the outcome for each email id.
pub(super) async fn run(
    account: &Account,
    changes: Vec<(String, Change)>,
) -> Vec<(String, Result<(), SetError>)> {
    if account.mailbox.has_atomic_edits() {
        atomic::run(account, changes).await
    } else {
        stepwise::run(account, changes).await
    }
}

/// Reads the property `mailboxIds`.
pub(super) fn folders<'a>(
    call: &Call<'_>,
    account: &'a Account,
    value: &Value,
) -> Result<Vec<&'a AccountFolder>, SetError> {
    let set = value.as_object().filter(|set| !set.is_empty() && set.values().all(|value| *value == true));
    let set = set.ok_or_else(no_mailbox)?;
    if set.len() > MAX_MAILBOXES_PER_EMAIL {
        return Err(too_many_mailboxes());
    }
    let ids: BTreeSet<String> = set.keys().map(|id| call.resolve(id)).collect();
    ids.iter().map(|id| account.folder(id).ok_or_else(no_such_mailbox)).collect()
}

pub(super) fn require(folder: &AccountFolder, rights: Rights, verb: &str) -> Result<(), SetError> {
    if folder.rights.contains(rights) {
        return Ok(());
    }
    Err(SetError::forbidden(format!("you may not {verb} {}", folder.path)))
}

fn no_mailbox() -> SetError {
    SetError::invalid("mailboxIds", "an email must be in at least one mailbox")
}

fn no_such_mailbox() -> SetError {
    SetError::invalid("mailboxIds", "there is no such mailbox")
}

fn too_many_mailboxes() -> SetError {
    SetError::new("tooManyMailboxes").describe(format!("maxMailboxesPerEmail is {MAX_MAILBOXES_PER_EMAIL}"))
}
