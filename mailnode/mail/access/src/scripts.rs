//! A user's Sieve scripts, of which at most one is active. The rules are those of ManageSieve (RFC 5804).
//!
//! Scripts are kept in the mailbox's [data](crate::data). Each change is conditional on one version for all of them,
//! so concurrent sessions cannot exceed the limits or leave a deleted script active.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorumail_message::Address;
use quorumail_sieve::{CompileError, MAX_SCRIPT_BYTES};
use quorumail_store::{
    RecordCondition, RecordWrite, StoredRecord,
    mailbox_data::{ACTIVE_SCRIPT_KEY, SCRIPT_PREFIX},
};

use crate::{
    data::MailboxData,
    mailbox::{Mailbox, MailboxError},
};

/// Scripts of one mailbox.
pub const MAX_SCRIPTS: usize = 64;
/// Characters of a script's name. RFC 5804 1.6 asks for 128.
const MAX_NAME_CHARS: usize = 128;
/// Bytes of a script's name, which is part of a key.
const MAX_NAME_BYTES: usize = 480;
/// The key that each change of the scripts rewrites, a restore included.
pub const VERSION_KEY: &str = "state/sieve/version";
/// How often a change is tried while other sessions change the scripts too.
const MAX_ATTEMPTS: usize = 16;

/// Why an operation on scripts failed. The text is for the user.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ScriptError {
    /// No script has this name.
    #[error("there is no script of this name")]
    NotFound,
    /// The new name is taken.
    #[error("a script of this name already exists")]
    AlreadyExists,
    /// The active script cannot be deleted.
    #[error("the script is active; deactivate it first")]
    Active,
    /// The name is not allowed, for this reason.
    #[error("{0}")]
    InvalidName(String),
    /// The script does not compile, or needs a higher format level.
    #[error(transparent)]
    Invalid(#[from] CompileError),
    /// The script exceeds [`MAX_SCRIPT_BYTES`].
    #[error("a script may have at most {MAX_SCRIPT_BYTES} bytes")]
    TooLarge,
    /// The mailbox has [`MAX_SCRIPTS`] already.
    #[error("a mailbox may have at most {MAX_SCRIPTS} scripts")]
    TooMany,
    /// No majority answered in time, or the cluster is being upgraded. A change may or may not have been applied.
    #[error("temporarily unavailable")]
    Unavailable,
}

impl From<MailboxError> for ScriptError {
    fn from(_: MailboxError) -> Self {
        Self::Unavailable
    }
}

/// The scripts of one mailbox.
#[derive(Clone)]
pub struct Scripts {
    data: MailboxData,
}

struct Catalogue {
    /// Texts by name.
    scripts: BTreeMap<String, String>,
    active: Option<String>,
    version: u64,
}

impl Catalogue {
    fn script(&self, name: &str) -> Result<&str, ScriptError> {
        self.scripts.get(name).map(String::as_str).ok_or(ScriptError::NotFound)
    }

    fn is_active(&self, name: &str) -> bool {
        self.active.as_deref() == Some(name)
    }

    fn require_room_for(&self, name: &str) -> Result<(), ScriptError> {
        let has_room = self.scripts.len() < MAX_SCRIPTS || self.scripts.contains_key(name);
        if has_room { Ok(()) } else { Err(ScriptError::TooMany) }
    }
}

impl Mailbox {
    /// The user's Sieve scripts.
    pub fn scripts(&self) -> Scripts {
        Scripts::new(self.data())
    }
}

impl Scripts {
    /// The scripts of any mailbox. The caller checks rights.
    pub fn new(data: MailboxData) -> Self {
        Self { data }
    }

    /// The names in order, each with whether the script is active.
    pub async fn list(&self) -> Result<Vec<(String, bool)>, ScriptError> {
        let catalogue = self.catalogue().await?;
        Ok(catalogue.scripts.keys().map(|name| (name.clone(), catalogue.is_active(name))).collect())
    }

    /// The text of a script, as it was put.
    pub async fn get(&self, name: &str) -> Result<String, ScriptError> {
        self.data.get(&[&script_key(name)]).await?.first().map(text).ok_or(ScriptError::NotFound)
    }

    /// Checks that a script of this name and size could be put.
    pub async fn have_space(&self, name: &str, size: u64) -> Result<(), ScriptError> {
        check_name(name)?;
        check_size(size)?;
        self.catalogue().await?.require_room_for(name)
    }

    /// Adds or replaces a script, if it compiles.
    pub async fn put(&self, name: &str, script: &str) -> Result<(), ScriptError> {
        check(name, script, self.data.level()).await?;
        self.change(|catalogue| {
            catalogue.require_room_for(name)?;
            Ok(vec![write(script_key(name), Some(script))])
        })
        .await
    }

    /// Puts a script if its text is still `expected` (`None`: absent), and returns whether it was. The script becomes
    /// active unless another one is.
    pub async fn put_if_unchanged(
        &self,
        name: &str,
        expected: Option<&str>,
        script: &str,
    ) -> Result<bool, ScriptError> {
        check(name, script, self.data.level()).await?;
        let changed = self.change(|catalogue| {
            if catalogue.script(name).ok() != expected {
                return Err(ScriptError::AlreadyExists);
            }
            catalogue.require_room_for(name)?;
            let mut writes = vec![write(script_key(name), Some(script))];
            writes
                .extend(catalogue.active.is_none().then(|| write(ACTIVE_SCRIPT_KEY.to_owned(), Some(name))));
            Ok(writes)
        });
        match changed.await {
            Err(ScriptError::AlreadyExists) => Ok(false),
            changed => changed.map(|()| true),
        }
    }

    /// Makes this script the active one, or none. It applies to all mail that arrives after the call.
    pub async fn activate(&self, name: Option<&str>) -> Result<(), ScriptError> {
        self.change(|catalogue| {
            name.map(|name| catalogue.script(name)).transpose()?;
            Ok(vec![write(ACTIVE_SCRIPT_KEY.to_owned(), name)])
        })
        .await
    }

    /// Deletes a script that is not active.
    pub async fn delete(&self, name: &str) -> Result<(), ScriptError> {
        self.change(|catalogue| {
            catalogue.script(name)?;
            if catalogue.is_active(name) {
                return Err(ScriptError::Active);
            }
            Ok(vec![write(script_key(name), None)])
        })
        .await
    }

    /// Renames a script. An active one stays active.
    pub async fn rename(&self, from: &str, to: &str) -> Result<(), ScriptError> {
        check_name(to)?;
        self.change(|catalogue| {
            let script = catalogue.script(from)?;
            if catalogue.scripts.contains_key(to) {
                return Err(ScriptError::AlreadyExists);
            }
            let mut writes = vec![write(script_key(from), None), write(script_key(to), Some(script))];
            writes.extend(catalogue.is_active(from).then(|| write(ACTIVE_SCRIPT_KEY.to_owned(), Some(to))));
            Ok(writes)
        })
        .await
    }

    async fn catalogue(&self) -> Result<Catalogue, ScriptError> {
        // The version first: it then covers the scan too.
        let records = self.data.get(&[VERSION_KEY, ACTIVE_SCRIPT_KEY]).await?;
        let record = |key: &str| records.iter().find(|record| record.key == key);
        let scripts = self.data.scan(SCRIPT_PREFIX).await?;
        Ok(Catalogue {
            scripts: scripts
                .iter()
                .map(|script| (script.key[SCRIPT_PREFIX.len()..].to_owned(), text(script)))
                .collect(),
            active: record(ACTIVE_SCRIPT_KEY).map(text),
            version: record(VERSION_KEY).map_or(0, |record| record.version),
        })
    }

    /// Commits the writes that `edit` derives from the current scripts.
    async fn change(
        &self,
        edit: impl Fn(&Catalogue) -> Result<Vec<RecordWrite>, ScriptError>,
    ) -> Result<(), ScriptError> {
        for _ in 0..MAX_ATTEMPTS {
            let catalogue = self.catalogue().await?;
            let mut writes = edit(&catalogue)?;
            writes.push(write(VERSION_KEY.to_owned(), Some("")));
            let unchanged = RecordCondition { key: VERSION_KEY.to_owned(), version: catalogue.version };
            if self.data.commit(vec![unchanged], writes).await? {
                return Ok(());
            }
        }
        Err(ScriptError::Unavailable)
    }
}

fn script_key(name: &str) -> String {
    format!("{SCRIPT_PREFIX}{name}")
}

fn text(record: &StoredRecord) -> String {
    String::from_utf8_lossy(&record.value).into_owned()
}

fn write(key: String, value: Option<&str>) -> RecordWrite {
    RecordWrite { key, value: value.map(|value| Bytes::copy_from_slice(value.as_bytes())), version: 0 }
}

async fn check(name: &str, script: &str, level: u32) -> Result<(), ScriptError> {
    check_name(name)?;
    check_size(script.len() as u64)?;
    let source = script.to_owned();
    let compile = move || {
        quorumail_sieve::compile_upload(&source).and_then(|_| quorumail_sieve::check_level(&source, level))
    };
    let compiled = tokio::task::spawn_blocking(compile).await;
    Ok(compiled.map_err(|_| ScriptError::Unavailable)??)
}

/// The addresses to which a script can pass mail on; `None` depends on variables. An invalid script has none.
pub async fn redirect_targets(script: &str) -> Result<BTreeSet<Option<Address>>, ScriptError> {
    let source = script.to_owned();
    let targets = move || {
        quorumail_sieve::compile_upload(&source).map(|script| script.redirect_targets()).unwrap_or_default()
    };
    tokio::task::spawn_blocking(targets).await.map_err(|_| ScriptError::Unavailable)
}

fn check_size(size: u64) -> Result<(), ScriptError> {
    if size > MAX_SCRIPT_BYTES as u64 { Err(ScriptError::TooLarge) } else { Ok(()) }
}

/// RFC 5804 1.6.
fn check_name(name: &str) -> Result<(), ScriptError> {
    let reason = if name.is_empty() || name.len() > MAX_NAME_BYTES || name.chars().count() > MAX_NAME_CHARS {
        format!("a script name must have 1 to {MAX_NAME_CHARS} characters and at most {MAX_NAME_BYTES} bytes")
    } else if name.contains(|c: char| c.is_control() || matches!(c, '\u{2028}' | '\u{2029}')) {
        "a script name must not contain control characters".to_owned()
    } else {
        return Ok(());
    };
    Err(ScriptError::InvalidName(reason))
}
