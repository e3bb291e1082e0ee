//! A mailbox of another server, read by IMAP (RFC 3501 as RFC 9051 keeps it). Nothing is changed there, not even a flag.

pub(super) mod damage;
mod exposure;
pub(super) mod state;
mod survey;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use async_trait::async_trait;
use bytes::Bytes;
use quorumail_client::admin::source_of;
use quorumail_imap_client::{
    ImapError,
    account::Session,
    folders::Folders,
    namespaces::Owner,
    quoted,
    syntax::{self, Fetched, Listed},
};
use quorumail_inventory::Inventory;
use tokio::sync::mpsc;

use super::{
    Candidate, Census, FormerImport, ImportError, PAGE, Read, Source, SourceFolder, exchange,
    gmail::{self, Archived},
    too_large,
};
use crate::migration::{ATTEMPTS, MAX_MESSAGE, PAUSE, Planned};

pub use self::survey::Shared;
pub use quorumail_imap_client::account::{Account, Login, Security};

/// Messages that are fetched with one command.
const BATCH: usize = 100;
/// Bytes of them, unless a single one is longer.
const BATCH_BYTES: u64 = 8 << 20;
/// Bytes of a SEARCH response for the largest folder.
const MAX_LINE: usize = 64 << 20;
/// Times that one message is tried by itself.
const TRIES: usize = 3;
/// Ends the text of an error that [`ImportError::is_over_limit`].
const OVER_LIMIT: &str = "; a later run resumes here";

/// The names of the categories of each message that has any, by the path of its folder and its Message-ID.
pub type Categories = BTreeMap<(String, String), Vec<String>>;

/// The folder that is read.
struct Open {
    wire: String,
    uid_validity: u32,
    /// The next message by its number in the folder.
    next: u32,
    exists: u32,
    /// The highest UID that was told.
    last: u32,
    /// Whether only the [`Archived`] mail of the folder is read.
    only_archived: bool,
}

/// Reads a mailbox of another server.
pub struct Server {
    account: Account,
    session: Option<Session>,
    folders: Vec<Listed>,
    /// How the server names its folders.
    naming: Folders,
    open: Option<Open>,
    /// Whether the session has the folder selected.
    is_selected: bool,
    problems: Vec<String>,
    /// The folder after all of `folders`.
    archived: Option<Archived>,
    renewal: Option<Arc<dyn Renewal>>,
    administrator: Option<String>,
    sieve_port: Option<u16>,
    capabilities: Vec<String>,
    shared: Shared,
    /// See [`Self::with_shares`].
    shares: Vec<(String, String)>,
    /// The number of messages that the provider's API reports.
    total: Option<u64>,
    /// See [`Self::set_folder_totals`].
    folder_totals: BTreeMap<String, u64>,
    categories: Option<Categories>,
    is_exchange: bool,
    observed: Observed,
}

/// What was learned since the folders were last listed. Folders are named as the server writes them.
#[derive(Default)]
struct Observed {
    /// The number of messages in each folder, by STATUS.
    messages: HashMap<String, u64>,
    /// The UIDVALIDITY and UIDNEXT of each folder when it was first opened.
    opened: HashMap<String, (u32, u32)>,
    /// Exchange's calendars, contacts and tasks.
    not_mail: BTreeSet<String>,
    /// The names that earlier versions gave to folders, where they differ.
    former_names: HashMap<String, String>,
    /// The UIDs of Gmail's "All Mail" that are not [`Archived`].
    labelled: BTreeSet<u32>,
}

/// Supplies the secret for each connection, because tokens expire.
#[async_trait]
pub trait Renewal: Send + Sync {
    /// The current secret for a user, or why there is none.
    async fn login(&self, user: &str) -> Result<Login, String>;
}

impl ImportError {
    /// The error that [`ImportError::is_over_limit`]. The released enum cannot gain a variant for it.
    pub(super) fn over_limit(text: &str) -> Self {
        Self::Source(format!("{text}{OVER_LIMIT}"))
    }

    /// Whether the source takes no more requests for now.
    pub fn is_over_limit(&self) -> bool {
        matches!(self, Self::Source(text) if text.ends_with(OVER_LIMIT))
    }
}

impl Server {
    /// Nothing is connected yet.
    pub fn new(account: Account) -> Self {
        Self {
            account,
            session: None,
            folders: Vec::new(),
            naming: Folders::default(),
            open: None,
            is_selected: false,
            problems: Vec::new(),
            archived: None,
            renewal: None,
            administrator: None,
            sieve_port: None,
            capabilities: Vec::new(),
            shared: Shared::default(),
            shares: Vec::new(),
            total: None,
            folder_totals: BTreeMap::new(),
            categories: None,
            is_exchange: false,
            observed: Observed::default(),
        }
    }

    /// Replaces the account's secret before each connection.
    #[must_use]
    pub fn with_renewal(self, renewal: Option<Arc<dyn Renewal>>) -> Self {
        Self { renewal, ..self }
    }

    /// Logs in as an administrator, whose password the account has. `sieve_port` is that of ManageSieve.
    #[must_use]
    pub fn with_administrator(self, name: String, sieve_port: Option<u16>) -> Self {
        Self { administrator: Some(name), sieve_port, ..self }
    }

    /// Takes the number of messages that the provider's API reports. If IMAP shows fewer, the rest is missing.
    /// Without one, Gmail's folder size limit is recognized by the size of All Mail.
    pub fn set_total(&mut self, total: Option<u64>) {
        self.total = total;
    }

    /// Takes the same for each folder, by its path with slashes. Each folder is then compared by itself, so that one
    /// that only IMAP shows does not make up for hidden mail.
    pub fn set_folder_totals(&mut self, totals: BTreeMap<String, u64>) {
        self.folder_totals = totals;
    }

    /// Takes the categories that the next pass copies as keywords. `None` leaves those of earlier passes as they are.
    pub fn set_categories(&mut self, categories: Option<Categories>) {
        self.categories = categories;
    }

    pub(super) fn take_categories(&mut self) -> Option<Categories> {
        self.categories.take()
    }

    /// Sets what a plan or an import does with public folders. A pass takes that from its mode.
    #[must_use]
    pub fn with_shared(self, shared: Shared) -> Self {
        Self { shared, ..self }
    }

    fn failed(&self, error: &ImapError) -> ImportError {
        let text = format!("IMAP at {}: {error}", self.account.host);
        if error.is_over_limit() { ImportError::over_limit(&text) } else { ImportError::Source(text) }
    }

    fn unreadable(&self, error: &ImapError) -> ImportError {
        if error.is_over_limit() {
            return self.failed(error);
        }
        ImportError::Folder(format!("IMAP at {}: {error}", self.account.host))
    }

    /// A session. A broken connection is made again; what is refused is not.
    async fn connected(&mut self) -> Result<&mut Session, ImportError> {
        if self.session.is_none() {
            if let Some(renewal) = &self.renewal {
                self.account.login = renewal.login(&self.account.user).await.map_err(ImportError::Source)?;
            }
            let attempts = if self.open.is_some() { ATTEMPTS } else { 1 };
            let session = self.account.session_by(self.administrator.as_deref(), attempts).await;
            let mut session = session.map_err(|error| self.failed(&error))?;
            session.allow_literals(usize::try_from(MAX_MESSAGE).unwrap_or(usize::MAX));
            session.allow_lines(MAX_LINE);
            self.is_exchange = exchange::is_greeting(session.greeting());
            self.session = Some(session);
            self.is_selected = false;
        }
        Ok(self.session.as_mut().expect("it was made"))
    }

    /// Selects the open folder. One that cannot be opened, for whatever reason, is none of the others' business: some servers say
    /// no, and some end the connection over a folder that is damaged.
    async fn selected(&mut self) -> Result<&mut Session, ImportError> {
        let mut tries = 0;
        loop {
            self.connected().await?;
            if self.is_selected || self.open.is_none() {
                break;
            }
            match self.select().await {
                Ok(()) => self.is_selected = true,
                Err(Failure::Imap(error)) => {
                    tries += 1;
                    let is_broken = error.is_broken();
                    if is_broken {
                        self.session = None;
                    }
                    if !is_broken || tries == TRIES {
                        return Err(self.unreadable(&error));
                    }
                }
                Err(Failure::Import(error)) => return Err(error),
            }
        }
        Ok(self.session.as_mut().expect("it was made"))
    }

    async fn select(&mut self) -> Result<(), Failure> {
        let (Some(session), Some(open)) = (&mut self.session, &mut self.open) else { return Ok(()) };
        let command = format!("EXAMINE {}", name_out(&open.wire)?);
        let responses = session.command(&command, &[]).await?;
        let uid_validity = responses.iter().find_map(|response| syntax::code_of(response, "UIDVALIDITY"));
        open.exists = responses
            .iter()
            .filter_map(|response| syntax::number_of(response, "EXISTS"))
            .next_back()
            .unwrap_or(0);
        // What was told before is told apart by its UID.
        open.next = 1;
        let uid_validity = uid_validity.unwrap_or(0);
        if open.last > 0 && open.uid_validity != uid_validity {
            let text = "it was recreated during the import; run the import again";
            return Err(ImportError::Folder(text.to_owned()).into());
        }
        open.uid_validity = uid_validity;
        let uid_next = responses.iter().find_map(|response| syntax::code_of(response, "UIDNEXT"));
        self.observed.opened.entry(open.wire.clone()).or_insert((uid_validity, uid_next.unwrap_or(u32::MAX)));
        Ok(())
    }

    /// One page by numbers in the folder; none: there are no more.
    async fn numbers(&mut self) -> Result<Option<Vec<Fetched>>, Failure> {
        self.selected().await?;
        let (Some(session), Some(open)) = (&mut self.session, &mut self.open) else { return Ok(None) };
        if open.next > open.exists {
            return Ok(None);
        }
        let to = open.exists.min(open.next.saturating_add(PAGE as u32 - 1));
        let archived = self.archived.as_ref().filter(|_| open.only_archived);
        let labels = if archived.is_some() { " X-GM-LABELS" } else { "" };
        let command = format!("FETCH {}:{to} (UID FLAGS INTERNALDATE RFC822.SIZE{labels})", open.next);
        let (mut found, mut gone, mut exists, last) = (BTreeMap::new(), 0u32, open.exists, open.last);
        let labelled = &mut self.observed.labelled;
        let mut take = |mut response| {
            if let Some(number) = syntax::number_of(&response, "EXISTS") {
                exists = number;
            } else if syntax::number_of(&response, "EXPUNGE").is_some() {
                gone += 1;
                exists = exists.saturating_sub(1);
            } else if let Some(fetched) = syntax::fetched(&mut response)
                && found.len() < 2 * PAGE
                && fetched.size.is_some()
                && let Some(uid) = fetched.uid.filter(|uid| *uid > last)
            {
                if archived
                    .is_none_or(|part| part.includes(&syntax::gmail_labels(&response).unwrap_or_default()))
                {
                    found.insert(uid, fetched);
                } else if labelled.len() < state::MAX_MESSAGES {
                    labelled.insert(uid);
                }
            }
            Ok(())
        };
        session.each(&command, &mut take).await?;
        open.exists = exists;
        // What was expunged meanwhile has moved the others to the front.
        open.next = (to + 1).saturating_sub(gone).max(1);
        let found: Vec<_> = found.into_values().collect();
        open.last = found.last().and_then(|fetched| fetched.uid).unwrap_or(open.last).max(open.last);
        Ok(Some(found))
    }

    fn candidate(&self, message: Fetched) -> Option<Candidate> {
        let (open, uid) = (self.open.as_ref()?, message.uid?);
        let (user, host) = (self.account.user.to_lowercase(), self.account.host.to_lowercase());
        let (uid_validity, number) = (open.uid_validity.to_be_bytes(), uid.to_be_bytes());
        let parts = [user.as_bytes(), host.as_bytes(), open.wire.as_bytes(), &uid_validity, &number];
        Some(Candidate {
            source: source_of("imap", &parts),
            label: format!("UID {uid}"),
            place: uid.into(),
            flags: message.flags.unwrap_or_default(),
            internal_date: message.internal_date.unwrap_or(0),
            size: message.size.unwrap_or(0),
        })
    }

    /// The server's name for a folder, and whether only its [`Archived`] mail is meant.
    pub(super) fn wire(&self, folder: usize) -> (String, bool) {
        let archived = self.archived.as_ref().filter(|_| folder == self.folders.len());
        (
            archived.map_or_else(|| &self.folders[folder], |part| &part.all_mail).wire.clone(),
            archived.is_some(),
        )
    }

    /// The server's name for the folder into which an export writes a folder of here.
    pub(super) fn name_there(&self, name: &str) -> String {
        self.naming.name_there(name)
    }

    /// Fetches the octets of messages with one command.
    async fn octets(&mut self, uids: &[u32]) -> Result<HashMap<u32, Bytes>, Failure> {
        let session = self.selected().await?;
        let list: Vec<String> = uids.iter().map(u32::to_string).collect();
        let command = format!("UID FETCH {} (UID BODY.PEEK[])", list.join(","));
        let mut found = HashMap::new();
        let mut take = |mut response| {
            if let Some(Fetched { uid: Some(uid), body: Some(body), .. }) = syntax::fetched(&mut response)
                && uids.contains(&uid)
            {
                found.insert(uid, Bytes::from(body));
            }
            Ok(())
        };
        session.each(&command, &mut take).await?;
        Ok(found)
    }

    /// Reads messages, each given by its index, UID and stated size; of each its octets, or why there are none.
    async fn batch(&mut self, batch: &[(usize, u32, u64)]) -> Result<Vec<Read>, ImportError> {
        let uids: Vec<u32> = batch.iter().map(|(_, uid, _)| *uid).collect();
        let mut together = match self.octets(&uids).await {
            Ok(found) => Some(found),
            // One of them may be the cause.
            Err(failure) => self.recover(failure).map(|_| None)?,
        };
        let mut reads = Vec::new();
        for &(number, uid, size) in batch {
            let found = match &mut together {
                Some(found) => Ok(found.remove(&uid)),
                None => self.alone(uid).await?,
            };
            let body = found.and_then(|body| body.ok_or_else(|| "the server did not return it".to_owned()));
            let body = body.and_then(|body| damage::check(&body, size, self.is_exchange).map(|()| body));
            reads.push(Read { number, body });
        }
        Ok(reads)
    }

    /// One message, or the server's last reason.
    async fn alone(&mut self, uid: u32) -> Result<Result<Option<Bytes>, String>, ImportError> {
        let mut reason = String::new();
        for _ in 0..TRIES {
            match self.octets(&[uid]).await {
                Ok(mut found) => return Ok(Ok(found.remove(&uid))),
                Err(failure) => reason = format!("the server did not return it: {}", self.recover(failure)?),
            }
        }
        Ok(Err(reason))
    }

    /// Prepares another attempt and returns the error, unless the failure ends the import.
    fn recover(&mut self, failure: Failure) -> Result<ImapError, ImportError> {
        match failure {
            Failure::Imap(error) if error.is_over_limit() => Err(self.failed(&error)),
            Failure::Imap(error) => {
                if error.is_broken() {
                    tracing::warn!(host = self.account.host, %error, "import is reconnecting");
                    self.session = None;
                }
                Ok(error)
            }
            Failure::Import(error) => Err(error),
        }
    }

    async fn list(&mut self) -> Result<Vec<(Listed, Option<(u64, Option<u64>)>)>, ImapError> {
        let session = self.session.as_mut().ok_or(ImapError::Silent)?;
        let capabilities = session.capabilities().await?;
        self.capabilities.clone_from(&capabilities);
        let offers = |name: &str| capabilities.iter().any(|known| known == name);
        let owner = if self.shared == Shared::Only { Owner::Public } else { Owner::User };
        let folders = Folders::list_of(owner, session, &capabilities).await?;
        self.problems.extend(folders.failure.clone());
        let what = if offers("STATUS=SIZE") || offers("IMAP4REV2") { "MESSAGES SIZE" } else { "MESSAGES" };
        let mut found = Vec::new();
        for folder in &folders.listed {
            let name = match name_out(&folder.wire) {
                Ok(name) => name,
                Err(error) => {
                    self.problems.push(format!("folder {}: {error}", folder.name));
                    continue;
                }
            };
            let told = match session.command(&format!("STATUS {name} ({what})"), &[]).await {
                Ok(responses) => responses.iter().find_map(syntax::status),
                // It may not be opened; then that is said later.
                Err(ImapError::Refused { .. }) => None,
                Err(error) => return Err(error),
            };
            if let Some((messages, _)) = told {
                self.observed.messages.insert(folder.wire.clone(), messages);
            }
            if let Some(name) = folders.former_name(folder) {
                self.observed.former_names.insert(folder.wire.clone(), name);
            }
            found.push((Listed { name: folders.name_here(folder), ..folder.clone() }, told));
        }
        if self.is_exchange {
            let names: Vec<&str> = found.iter().map(|(folder, _)| folder.name.as_str()).collect();
            let not_mail = exchange::not_mail(&names);
            for (folder, _) in &found {
                if not_mail.iter().any(|top| folder.name.split('/').next() == Some(*top)) {
                    self.observed.not_mail.insert(folder.wire.clone());
                }
            }
        }
        if offers(gmail::CAPABILITY) && owner == Owner::User {
            self.archived = Archived::of(&found.iter().map(|(folder, _)| folder.clone()).collect::<Vec<_>>());
            if self.archived.is_none() {
                let text = "archived mail cannot be read: turn on \"Show in IMAP\" for All Mail in Gmail's label settings";
                self.problems.push(text.to_owned());
            }
        }
        self.naming = folders;
        Ok(found)
    }
}

/// What another attempt may mend, and what ends the import.
enum Failure {
    Imap(ImapError),
    Import(ImportError),
}

impl From<ImapError> for Failure {
    fn from(error: ImapError) -> Self {
        Self::Imap(error)
    }
}

impl From<ImportError> for Failure {
    fn from(error: ImportError) -> Self {
        Self::Import(error)
    }
}

/// A folder's name in a command.
fn name_out(wire: &str) -> Result<String, ImportError> {
    quoted(wire).ok_or_else(|| ImportError::Folder("its name cannot be sent over IMAP".to_owned()))
}

#[async_trait]
impl Source for Server {
    async fn folders(&mut self) -> Result<Vec<SourceFolder>, ImportError> {
        (self.open, self.archived, self.observed) = (None, None, Observed::default());
        self.selected().await?;
        let listed = self.list().await.map_err(|error| self.failed(&error))?;
        let mut found = Vec::new();
        self.folders.clear();
        for (folder, told) in listed {
            found.push(SourceFolder {
                name: folder.name.clone(),
                special_use: folder.special_use(),
                is_view: folder.is_view() || self.observed.not_mail.contains(&folder.wire),
                messages: told.map(|(messages, _)| messages),
                bytes: told.and_then(|(_, bytes)| bytes),
            });
            self.folders.push(folder);
        }
        found.extend(self.archived.as_ref().map(|archived| SourceFolder {
            name: format!("{} (archived)", archived.all_mail.name),
            special_use: Some("Archive"),
            ..SourceFolder::default()
        }));
        Ok(found)
    }

    async fn open(&mut self, folder: usize) -> Result<(), ImportError> {
        let (wire, only_archived) = self.wire(folder);
        self.open = Some(Open { wire, uid_validity: 0, next: 1, exists: 0, last: 0, only_archived });
        self.is_selected = false;
        self.selected().await.map(drop)
    }

    async fn page(&mut self) -> Result<Vec<Candidate>, ImportError> {
        let mut failures = 0;
        let fetched = loop {
            match self.numbers().await {
                Ok(None) => return Ok(Vec::new()),
                Ok(Some(found)) if found.is_empty() => {}
                Ok(Some(found)) => break found,
                Err(Failure::Imap(error)) if error.is_broken() && failures + 1 < ATTEMPTS => {
                    failures += 1;
                    self.recover(Failure::Imap(error))?;
                    tokio::time::sleep(PAUSE).await;
                }
                Err(Failure::Imap(error)) => return Err(self.unreadable(&error)),
                Err(Failure::Import(error)) => return Err(error),
            }
        };
        Ok(fetched.into_iter().filter_map(|message| self.candidate(message)).collect())
    }

    fn former_import(&self, candidate: &Candidate) -> Option<FormerImport> {
        let open = self.open.as_ref()?;
        let folder = match open.only_archived {
            true => &self.archived.as_ref()?.all_mail.name,
            false => self.observed.former_names.get(&open.wire)?,
        };
        Some(FormerImport { folder: folder.clone(), source: candidate.source })
    }

    async fn headers(&mut self, wanted: &[Candidate]) -> Result<Vec<Option<(String, u64)>>, ImportError> {
        let uids: Vec<u32> =
            wanted.iter().map(|candidate| u32::try_from(candidate.place).unwrap_or(0)).collect();
        let mut found = self.describe(&uids).await?;
        let header = |uid: &u32| found.remove(uid)?.ok().map(|(message, header)| (header, message.size));
        Ok(uids.iter().map(header).collect())
    }

    async fn survey(&mut self) -> Result<Inventory, ImportError> {
        self.survey_account().await
    }

    async fn census(&mut self, folder: &Planned) -> Result<Option<Census>, ImportError> {
        self.count_folder(folder.number).await.map(Some)
    }

    fn take_problems(&mut self) -> Vec<String> {
        std::mem::take(&mut self.problems)
    }

    async fn read(&mut self, wanted: &[Candidate], out: mpsc::Sender<Read>) -> Result<(), ImportError> {
        let mut ready: Vec<Read> = Vec::new();
        let mut rest = wanted.iter().enumerate().peekable();
        loop {
            let (mut batch, mut bytes, mut oversized) = (Vec::new(), 0, None);
            while let Some((number, candidate)) = rest.peek() {
                if candidate.size > MAX_MESSAGE {
                    oversized = Some(*number);
                    rest.next();
                    break;
                }
                bytes += candidate.size;
                if !batch.is_empty() && (batch.len() == BATCH || bytes > BATCH_BYTES) {
                    break;
                }
                batch.push((*number, u32::try_from(candidate.place).unwrap_or(0), candidate.size));
                rest.next();
            }
            let is_last = batch.is_empty() && oversized.is_none();
            // The next ones come while these are written.
            let sending = async {
                for read in ready.drain(..) {
                    if out.send(read).await.is_err() {
                        return false;
                    }
                }
                true
            };
            let fetching = async { if batch.is_empty() { Ok(Vec::new()) } else { self.batch(&batch).await } };
            let (is_heard, fetched) = tokio::join!(sending, fetching);
            ready = fetched?;
            let large = |number| Read { number, body: Err(too_large()) };
            ready.extend(oversized.map(large));
            if !is_heard || is_last {
                return Ok(());
            }
        }
    }
}
