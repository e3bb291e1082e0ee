//! Carries over subscriptions, ACLs and Sieve scripts. The ledger has the value that each had at the source last time.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use quorumail_client::admin::AdminError;
use quorumail_inventory::{Item, Kind as Group};
use quorumail_proto::admin::{MergeSettingRequest, merge_setting_request::Kind};
use quorumail_types::LastingLoss;
use tonic::Code;

use super::{Current, Pass, Shared};
use crate::import::{ImportError, identity::hash};

const PREFIX: &str = "setting/";
/// The ledger's key for the groups of settings that had a loss. They are tried again after a cut-over too.
const UNMERGED: &str = "unmerged";
const GROUPS: [Group; 3] = [Group::Script, Group::Setting, Group::Right];
/// Bytes of a value as JSON.
const MAX_VALUE: usize = 250 << 10;
/// Stands for the scripts of an account that were not listed.
const ALL_SCRIPTS: &str = "*";
const HIDDEN_RIGHTS_RULE: &str =
    "the user who reads the public folders may not list them; the Mailbox's shares decide who has access";
const INACTIVE_RULE: &str =
    "it is stored but not active, because the user has chosen another script or none here";

/// The kind, the folder here, and the name.
type Key = (i32, u32, String);
type Settings = BTreeMap<Key, String>;

/// The settings of one pass.
struct Merge {
    /// As the ledger has them.
    known: Settings,
    /// As the source has them. What is not read stays as it is known.
    current: Settings,
    failed: BTreeSet<Group>,
}

impl Merge {
    fn replace(&mut self, kind: Kind, folder: u32, values: Vec<(String, String)>) {
        let same = self
            .current
            .range_mut((kind as i32, folder, String::new())..)
            .take_while(|(key, _)| (key.0, key.1) == (kind as i32, folder));
        same.for_each(|(_, value)| value.clear());
        self.current.extend(values.into_iter().map(|(name, value)| ((kind as i32, folder, name), value)));
    }

    /// The text with which a script was copied.
    fn script(&self, name: &str) -> Option<&String> {
        self.known.get(&(Kind::Script as i32, 0, name.to_owned())).filter(|text| !text.is_empty())
    }
}

impl Pass<'_> {
    pub(super) async fn merge_settings(&mut self, folders: &[Current]) -> Result<(), ImportError> {
        let unmerged = self.ledger.all::<BTreeSet<Group>>(UNMERGED).await?.pop();
        let wanted =
            unmerged.clone().filter(|_| self.mode.only_adds).unwrap_or_else(|| BTreeSet::from(GROUPS));
        let known: Settings = self.ledger.all::<(Key, String)>(PREFIX).await?.into_iter().collect();
        let mut merge = Merge { current: known.clone(), known, failed: BTreeSet::new() };
        if wanted.contains(&Group::Setting) && self.mode.shared != Shared::Only {
            self.read_subscriptions(folders, &mut merge).await?;
        }
        if wanted.contains(&Group::Right) {
            self.read_rights(folders, &mut merge).await?;
        }
        if wanted.contains(&Group::Script) {
            self.read_scripts(folders, &mut merge).await?;
        }
        let mut changed = Vec::from_iter(std::mem::take(&mut merge.current));
        changed.retain(|(key, value)| merge.known.get(key).map_or("", String::as_str) != value);
        changed.retain(|(_, value)| !(self.mode.only_adds && value.is_empty()));
        // A script can be deleted only once it is inactive.
        changed.sort_by_key(|((kind, ..), value)| *kind == Kind::Script as i32 && value.is_empty());
        for (key, value) in changed {
            self.merge_setting(folders, key, value, &mut merge).await?;
        }
        if unmerged.as_ref() != Some(&merge.failed) {
            self.ledger.put(UNMERGED.to_owned(), &merge.failed);
            self.ledger.save().await?;
        }
        if self.mode.compares {
            self.compare_scripts(&merge).await?;
        }
        Ok(())
    }

    async fn merge_setting(
        &mut self,
        folders: &[Current],
        key: Key,
        value: String,
        merge: &mut Merge,
    ) -> Result<(), ImportError> {
        let ((kind, folder, name), base) = (key.clone(), merge.known.get(&key).cloned().unwrap_or_default());
        let id = hash(&[&kind.to_be_bytes(), &folder.to_be_bytes(), name.as_bytes()]);
        let request = MergeSettingRequest {
            mailbox: self.target.mailbox.clone(),
            kind,
            folder,
            name,
            base,
            value: value.clone(),
        };
        let (group, name) = match request.kind() {
            Kind::Script => (Group::Script, format!("{:?}", request.name)),
            Kind::ActiveScript => (Group::Script, format!("{value:?} as the active one")),
            Kind::Unsubscribed => (Group::Setting, "subscription".to_owned()),
            Kind::Rights => (Group::Right, format!("rights of {}", request.name)),
        };
        let reason = if let Some(reason) = self.obstacle(&request, merge).await? {
            reason
        } else {
            match self.target.admin.merge_setting(request).await {
                Ok(_) => {
                    self.ledger.put(format!("{PREFIX}{id:x}"), &(&key, &value));
                    merge.known.insert(key, value);
                    return self.ledger.save().await;
                }
                Err(AdminError::Refused {
                    code: Code::InvalidArgument | Code::FailedPrecondition,
                    message,
                    ..
                }) => message,
                Err(error) => return Err(error.into()),
            }
        };
        let source =
            folders.iter().find(|source| folder != 0 && self.ledger.folders[&source.id].here == folder);
        let place = source.map_or("", |source| source.planned.from.as_str());
        self.outcome.miss(Item::new(group, place, &name), &reason);
        merge.failed.insert(group);
        Ok(())
    }

    /// Why a setting must not be sent. The mailnode would keep the user's own script, and still report success.
    async fn obstacle(
        &mut self,
        request: &MergeSettingRequest,
        merge: &Merge,
    ) -> Result<Option<String>, ImportError> {
        let MergeSettingRequest { name, base, value, .. } = request;
        if serde_json::json!(value).to_string().len() > MAX_VALUE {
            return Ok(Some(LastingLoss::TooLarge.text().to_owned()));
        }
        let reason = match request.kind() {
            Kind::Script if base.is_empty() => match self.target.script(name).await {
                Ok((here, _)) if here.is_empty() || here == *value => return Ok(None),
                Ok(_) => "the user has another script of this name here; rename one of them".to_owned(),
                Err(ImportError::Folder(reason)) => reason,
                Err(error) => return Err(error),
            },
            Kind::ActiveScript if !value.is_empty() && merge.script(value).is_none() => {
                "the script was not copied".to_owned()
            }
            _ => return Ok(None),
        };
        Ok(Some(reason))
    }

    async fn read_subscriptions(
        &mut self,
        folders: &[Current],
        merge: &mut Merge,
    ) -> Result<(), ImportError> {
        let numbers = self.source.unsubscribed().await;
        let Some(numbers) = self.or_loss(numbers, Item::new(Group::Setting, "", "subscriptions"))? else {
            merge.failed.insert(Group::Setting);
            return Ok(());
        };
        for folder in folders {
            let value = numbers.get(&folder.planned.number).map(|_| (String::new(), "yes".to_owned()));
            merge.replace(Kind::Unsubscribed, self.ledger.folder(folder.id).here, Vec::from_iter(value));
        }
        Ok(())
    }

    async fn read_rights(&mut self, folders: &[Current], merge: &mut Merge) -> Result<(), ImportError> {
        for folder in folders {
            let item = Item::new(Group::Right, &folder.planned.from, "rights");
            // If this question fails, so does GETACL, which names the loss.
            if self.mode.shared == Shared::Only
                && matches!(self.source.hides_acl(folder.planned.number).await, Ok(true))
            {
                self.outcome.inventory.exclude(item, HIDDEN_RIGHTS_RULE);
                continue;
            }
            let acl = self.source.acl(folder.planned.number).await;
            match self.or_loss(acl, item)? {
                Some(acl) => merge.replace(Kind::Rights, self.ledger.folder(folder.id).here, acl),
                None => merge.failed.extend([Group::Right]),
            }
        }
        Ok(())
    }

    async fn read_scripts(&mut self, folders: &[Current], merge: &mut Merge) -> Result<(), ImportError> {
        let scripts = self.source.scripts().await;
        let Some(scripts) = self.or_loss(scripts, Item::new(Group::Script, "", ALL_SCRIPTS))? else {
            merge.failed.insert(Group::Script);
            return Ok(());
        };
        let Some(scripts) = scripts else { return Ok(()) };
        let names = self.names_here(folders);
        let (mut texts, mut active) = (Vec::new(), Vec::new());
        for (name, text, is_active) in scripts {
            if text.is_empty() {
                continue;
            }
            active.extend(is_active.then(|| (String::new(), name.clone())));
            texts.push((name, quorumail_sieve::rename_folders(&text, &|folder| names.get(folder).cloned())));
        }
        merge.replace(Kind::ActiveScript, 0, active);
        merge.replace(Kind::Script, 0, texts);
        Ok(())
    }

    /// The names of the folders here, by each name that a script of the source can have for them.
    fn names_here(&self, folders: &[Current]) -> HashMap<String, String> {
        let mut names = HashMap::new();
        for folder in folders {
            let here = self.target.folder(self.ledger.folders[&folder.id].here);
            let name = here.map_or(&folder.planned.to, |here| &here.name);
            names.entry(folder.planned.from.clone()).or_insert_with(|| name.clone());
            for spelling in self.source.spellings(folder.planned.number) {
                names.insert(spelling, name.clone());
            }
        }
        names
    }

    /// Compares a second listing of the scripts with the ledger, and the ledger with the mailbox.
    async fn compare_scripts(&mut self, merge: &Merge) -> Result<(), ImportError> {
        let (all, is_reported) =
            (Item::new(Group::Script, "", ALL_SCRIPTS), merge.failed.contains(&Group::Script));
        let scripts = match self.source.scripts().await {
            Ok(None) if self.source.may_have_scripts() => {
                self.outcome
                    .inventory
                    .exclude(all, "scripts are copied only by a MailMigration with sievePort");
                None
            }
            Err(ImportError::Folder(_)) if is_reported => None,
            scripts => self.or_loss(scripts, all)?.flatten(),
        };
        let Some(scripts) = scripts else { return Ok(()) };
        let (source, mut copied) = (scripts.len() as u64, 0);
        for (name, text, is_active) in scripts {
            let label = format!("{name:?}");
            let item = Item::new(Group::Script, "", &label);
            if text.is_empty() {
                self.outcome.inventory.exclude(item, "it is empty");
            } else if let Some(known) = merge.script(&name) {
                copied += 1;
                let here = self.target.script(&name).await;
                match self.or_loss(here, item)? {
                    Some((here, _)) if here != *known => {
                        self.outcome.inventory.exclude(item, "the user has changed or deleted it here");
                    }
                    Some((_, false)) if is_active => self.outcome.inventory.exclude(item, INACTIVE_RULE),
                    _ => {}
                }
            } else if self.mode.only_adds && !is_reported {
                self.outcome.inventory.exclude(item, "it was created after the cut-over");
            } else if !is_reported {
                self.outcome.miss(item, "the server left it out of the listing for the copy");
            }
        }
        self.outcome.inventory.count(Group::Script, "", source, copied);
        Ok(())
    }

    fn or_loss<T>(
        &mut self,
        result: Result<T, ImportError>,
        item: Item<'_>,
    ) -> Result<Option<T>, ImportError> {
        let Err(ImportError::Folder(reason)) = result else { return result.map(Some) };
        self.outcome.miss(item, &reason);
        Ok(None)
    }
}
