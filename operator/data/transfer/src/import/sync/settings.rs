//! Carries over subscriptions, ACLs and Sieve scripts. The ledger has the value that each had at the source last time.

use std::collections::BTreeMap;

use quorumail_client::admin::AdminError;
use quorumail_proto::admin::{MergeSettingRequest, merge_setting_request::Kind};
use tonic::Code;

use super::{Current, Pass, ledger::hash};
use crate::import::ImportError;

const PREFIX: &str = "setting/";
/// Bytes of a value as JSON.
const MAX_VALUE: usize = 250 << 10;

/// Values by kind, folder here, and name.
type Settings = BTreeMap<(i32, u32, String), String>;

impl Pass<'_> {
    pub(super) async fn merge_settings(&mut self, folders: &[Current]) -> Result<(), ImportError> {
        let known: Settings = self.ledger.all(PREFIX).await?.into_iter().collect();
        let mut changed = Vec::from_iter(self.read_settings(folders, known.clone()).await?);
        changed.retain(|(key, value)| known.get(key).map_or("", String::as_str) != value);
        // A script can be deleted only once it is inactive.
        changed.sort_by_key(|((kind, ..), value)| *kind == Kind::Script as i32 && value.is_empty());
        for (key, value) in changed {
            let ((kind, folder, name), base) = (key.clone(), known.get(&key).cloned().unwrap_or_default());
            let id = hash(&[&kind.to_be_bytes(), &folder.to_be_bytes(), name.as_bytes()]);
            let request = MergeSettingRequest {
                mailbox: self.target.mailbox.clone(),
                kind,
                folder,
                name,
                base,
                value: value.clone(),
            };
            let folder = self.target.folder(folder).map_or("", |folder| &folder.name);
            let what = match request.kind() {
                Kind::Script => format!("Sieve script {:?}", request.name),
                Kind::ActiveScript => format!("activating Sieve script {value:?}"),
                Kind::Unsubscribed => format!("folder {folder}, subscription"),
                Kind::Rights => format!("folder {folder}, rights of {}", request.name),
            };
            if serde_json::json!(value).to_string().len() > MAX_VALUE {
                self.outcome.problem(format!("{what}: it is too large"));
                continue;
            }
            match self.target.admin.merge_setting(request).await {
                Ok(_) => {
                    self.ledger.put(format!("{PREFIX}{id:x}"), &(key, value));
                    self.ledger.save().await?;
                }
                Err(AdminError::Refused {
                    code: Code::InvalidArgument | Code::FailedPrecondition,
                    message,
                    ..
                }) => {
                    self.outcome.problem(format!("{what}: {message}"));
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// Updates `all` from the source. What cannot be read stays as it is.
    async fn read_settings(
        &mut self,
        folders: &[Current],
        mut all: Settings,
    ) -> Result<Settings, ImportError> {
        let mut replace = |kind: Kind, folder: u32, values: Vec<(String, String)>| {
            let same = all
                .range_mut((kind as i32, folder, String::new())..)
                .take_while(|(key, _)| (key.0, key.1) == (kind as i32, folder));
            same.for_each(|(_, value)| value.clear());
            all.extend(values.into_iter().map(|(name, value)| ((kind as i32, folder, name), value)));
        };
        let unsubscribed = self.source.unsubscribed().await;
        let unsubscribed = self.or_problem(unsubscribed)?;
        for folder in folders {
            let (here, number) = (self.ledger.folder(folder.id).here, folder.planned.number);
            if let Some(numbers) = &unsubscribed {
                replace(
                    Kind::Unsubscribed,
                    here,
                    Vec::from_iter(numbers.get(&number).map(|_| (String::new(), "yes".to_owned()))),
                );
            }
            let acl = self.source.acl(number).await;
            if let Some(acl) = self.or_problem(acl)? {
                replace(Kind::Rights, here, acl);
            }
        }
        let scripts = self.source.scripts().await;
        if let Some(mut scripts) = self.or_problem(scripts)?.flatten() {
            scripts.retain(|(_, text, _)| !text.is_empty());
            let active = scripts
                .iter()
                .filter(|(.., is_active)| *is_active)
                .map(|(name, ..)| (String::new(), name.clone()));
            replace(Kind::ActiveScript, 0, active.collect());
            replace(Kind::Script, 0, scripts.into_iter().map(|(name, text, _)| (name, text)).collect());
        }
        Ok(all)
    }

    fn or_problem<T>(&mut self, result: Result<T, ImportError>) -> Result<Option<T>, ImportError> {
        let Err(ImportError::Folder(reason)) = result else { return result.map(Some) };
        self.outcome.problem(reason);
        Ok(None)
    }
}
