//! The ManageSieve adapter: converts between `quorumail-managesieve` and the script API of `quorumail-access`.

use std::{net::IpAddr, sync::Arc};

use quorumail_access::{
    auth::Reader,
    mailbox::Mailbox,
    scripts::{self, ScriptError},
};
use quorumail_listener::session::LoginFailure;
use quorumail_managesieve::{Backend, Config, Failure, Scripts, Server};
use quorumail_memory::Budget;
use quorumail_opaque::async_impl;
use quorumail_sieve::{EXTENSIONS, Folder, MAX_REDIRECTS, MAX_SCRIPT_BYTES};
use quorumail_store::{Directory, MailboxId};
use tokio_util::sync::CancellationToken;

use super::Services;

pub(super) fn server(services: Arc<Services>) -> Server {
    let config =
        Config { extensions: EXTENSIONS, max_script_bytes: MAX_SCRIPT_BYTES, max_redirects: MAX_REDIRECTS };
    Server::new(config, services)
}

#[async_impl]
impl Backend for Services {
    async fn login(
        &self,
        user: &str,
        password: &str,
        remote: IpAddr,
    ) -> Result<(Box<dyn Scripts>, CancellationToken), LoginFailure> {
        let (account, revocation) = self.log_in(Reader::ManageSieve, user, password, remote).await?;
        let mailbox = self.mailboxes.open(&account).await.map_err(|_| LoginFailure::Unavailable)?;
        let scripts = UserScripts {
            owner: account.address.to_string(),
            id: account.id,
            directory: self.mailboxes.groups.directory(),
            scripts: mailbox.scripts(),
            mailbox,
        };
        Ok((Box::new(scripts), revocation))
    }

    fn memory(&self) -> Arc<Budget> {
        Arc::clone(self.mailboxes.groups.memory())
    }
}

struct UserScripts {
    owner: String,
    id: MailboxId,
    directory: Directory,
    scripts: scripts::Scripts,
    mailbox: Mailbox,
}

impl UserScripts {
    /// Fails once the account is deleted or suspended, or may no longer log in: a script can redirect its mail.
    fn scripts(&self) -> Result<&scripts::Scripts, Failure> {
        match self.directory.mailbox(self.id) {
            Some(account) if !account.suspended && account.permissions.login => Ok(&self.scripts),
            _ => Err(Failure::Invalid("the account is disabled".to_owned())),
        }
    }
}

#[async_impl]
impl Scripts for UserScripts {
    fn owner(&self) -> &str {
        &self.owner
    }

    async fn list(&self) -> Result<Vec<(String, bool)>, Failure> {
        self.scripts()?.list().await.map_err(failure)
    }

    async fn get(&self, name: &str) -> Result<String, Failure> {
        self.scripts()?.get(name).await.map_err(failure)
    }

    async fn check(&self, text: &str) -> Result<(), Failure> {
        let text = text.to_owned();
        let compiled =
            tokio::task::spawn_blocking(move || quorumail_sieve::compile_upload(&text).map(drop)).await;
        compiled
            .map_err(|_| failure(ScriptError::Unavailable))?
            .map_err(|error| failure(ScriptError::Invalid(error)))
    }

    async fn put(&self, name: &str, text: &str) -> Result<(), Failure> {
        self.scripts()?.put(name, text).await.map_err(failure)
    }

    async fn warning(&self, text: &str) -> Option<String> {
        let (_, own) = self.mailbox.folders_of(self.id).await.ok()?;
        let folders: Vec<_> =
            own.into_iter().map(|folder| Folder { name: folder.path, special_use: None }).collect();
        let text = text.to_owned();
        let missing = tokio::task::spawn_blocking(move || {
            quorumail_sieve::compile(&text)
                .ok()?
                .missing_folder(&quorumail_pipeline::with_other_spellings(&folders))
        });
        Some(missing.await.ok()??.to_string())
    }

    async fn activate(&self, name: Option<&str>) -> Result<(), Failure> {
        self.scripts()?.activate(name).await.map_err(failure)
    }

    async fn delete(&self, name: &str) -> Result<(), Failure> {
        self.scripts()?.delete(name).await.map_err(failure)
    }

    async fn rename(&self, from: &str, to: &str) -> Result<(), Failure> {
        self.scripts()?.rename(from, to).await.map_err(failure)
    }

    async fn have_space(&self, name: &str, size: u64) -> Result<(), Failure> {
        self.scripts()?.have_space(name, size).await.map_err(failure)
    }
}

fn failure(error: ScriptError) -> Failure {
    let text = error.to_string();
    match error {
        ScriptError::NotFound => Failure::NonExistent(text),
        ScriptError::AlreadyExists => Failure::AlreadyExists(text),
        ScriptError::Active => Failure::Active(text),
        ScriptError::TooLarge => Failure::TooLarge(text),
        ScriptError::TooMany => Failure::TooMany(text),
        ScriptError::Unavailable => Failure::TryLater(text),
        ScriptError::InvalidName(_) | ScriptError::Invalid(_) => Failure::Invalid(text),
    }
}
