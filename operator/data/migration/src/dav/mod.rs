//! The calendars and contacts of a migration's pass.
//!
//! As for mail, it compares the source with a ledger, so it never undoes what the user has done here. ADR 51.

mod client;

use std::collections::BTreeMap;

use quorumail_client::admin::{AdminClient, AdminError};
use quorumail_ical::fingerprint;
use quorumail_message::percent;
use quorumail_onboarding::migration::{Credentials, JobConfig};
use quorumail_proto::admin::{
    ItemChange, ItemCollection, LedgerRecord, ReadLedgerRequest, WriteLedgerRequest,
};
use quorumail_transfer::collection;
use reqwest::RequestBuilder;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use self::client::{Server, Source, path_of};
use crate::tokens::Tokens;

const GOOGLE_SCOPES: &str =
    "https://www.googleapis.com/auth/calendar https://www.googleapis.com/auth/carddav";
/// By a hash of a source's path: the id of its collection here.
const COLLECTIONS: &str = "dav/collection/";
const FETCHED_AT_ONCE: usize = 50;
const MAX_PROBLEMS: usize = 100;
/// Above this, a pass deletes at most half of a collection: the old account may have been emptied.
const MAX_UNQUESTIONED_DELETIONS: usize = 100;

/// An item that has been copied. All fields are empty once the source no longer has it.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Copied {
    source_etag: String,
    /// Of the copy. Empty if the user had another version of it.
    name: String,
    etag: String,
}

struct Pass<'a> {
    admin: &'a AdminClient,
    mailbox: &'a str,
    lease: String,
    only_adds: bool,
    problems: Vec<String>,
}

/// Copies what has changed at all `davUrls`, and returns what could not be copied.
pub(crate) async fn pass(
    admin: &AdminClient,
    config: &JobConfig,
    (user, mailbox): (&str, &str),
    only_adds: bool,
) -> Vec<String> {
    let mut pass = Pass {
        admin,
        mailbox,
        lease: format!("{:x}", rand::random::<u128>()),
        only_adds,
        problems: Vec::new(),
    };
    for url in &config.dav_urls {
        let url = url.replace("{user}", &percent::encode(user).replace("%40", "@"));
        if let Err(reason) = pass.copy_all(config, user, &url).await {
            pass.problems.insert(0, format!("calendars and contacts at {url}: {reason:.300}"));
        }
    }
    pass.problems.truncate(MAX_PROBLEMS);
    pass.problems.into_iter().map(|problem| problem.replace(char::is_control, " ")).collect()
}

fn record(key: String, value: &impl Serialize) -> LedgerRecord {
    LedgerRecord { key, value: serde_json::to_vec(value).expect("records are serializable") }
}

fn text(error: AdminError) -> String {
    error.to_string()
}

impl Pass<'_> {
    async fn read<T: DeserializeOwned>(&self, prefix: &str) -> Result<BTreeMap<String, T>, String> {
        let (mut all, mut after, mut more) = (BTreeMap::new(), None, true);
        while more {
            let request =
                ReadLedgerRequest { mailbox: self.mailbox.to_owned(), prefix: prefix.to_owned(), after };
            let page = self.admin.read_ledger(request).await.map_err(text)?;
            (after, more) = (page.records.last().map(|last| last.key.clone()), page.more);
            all.extend(
                page.records
                    .into_iter()
                    .filter_map(|record| Some((record.key, serde_json::from_slice(&record.value).ok()?))),
            );
        }
        Ok(all)
    }

    /// Without records, this takes the lease.
    async fn write(&self, records: Vec<LedgerRecord>) -> Result<(), String> {
        let request =
            WriteLedgerRequest { mailbox: self.mailbox.to_owned(), lease: self.lease.clone(), records };
        self.admin.write_ledger(request).await.map(drop).map_err(text)
    }

    async fn copy_all(&mut self, config: &JobConfig, user: &str, url: &str) -> Result<(), String> {
        let secret = Tokens(config.credentials.clone()).secret(user, GOOGLE_SCOPES).await?;
        let login = |request: RequestBuilder| match &config.credentials {
            // Cyrus takes the user from this field. Other servers must let the administrator read all users' URLs.
            Credentials::Administrator { user: administrator, .. } => {
                request.basic_auth(administrator, Some(&secret)).header("authorize-as", user)
            }
            _ => request.bearer_auth(&secret),
        };
        let server = Server::new(url, config.ca.as_deref(), &login)?;
        let sources = server.discover().await?;
        if config.dry_run {
            return Ok(());
        }
        self.write(Vec::new()).await?;
        let mut ids = self.read::<String>(COLLECTIONS).await?;
        for source in sources {
            let kind = if source.is_address_book { "contacts" } else { "calendar" };
            let hash = fingerprint(&path_of(&source.url));
            let key = format!("{COLLECTIONS}{kind}/{hash}");
            if !ids.contains_key(&key) {
                // The first of each kind fills the default collection, which would otherwise stay empty.
                let is_first = !ids.keys().any(|known| known.starts_with(&format!("{COLLECTIONS}{kind}/")));
                let id = if is_first { String::new() } else { hash.clone() };
                self.write(vec![record(key.clone(), &id)]).await?;
                ids.insert(key.clone(), id);
            }
            let Source { is_address_book, name, color, .. } = &source;
            let target = ItemCollection {
                is_address_book: *is_address_book,
                id: ids[&key].clone(),
                name: name.clone(),
                color: color.clone(),
                ..ItemCollection::default()
            };
            if let Err(reason) = self.copy(&server, &source, &target, &format!("dav/item/{hash}/")).await {
                self.problems.insert(0, format!("{}: {reason:.300}", source.url.path()));
            }
        }
        Ok(())
    }

    async fn copy(
        &mut self,
        server: &Server<'_>,
        source: &Source,
        target: &ItemCollection,
        prefix: &str,
    ) -> Result<(), String> {
        let key_of = |url: &url::Url| format!("{prefix}{}", fingerprint(&path_of(url)));
        let mut ledger = self.read::<Copied>(prefix).await?;
        ledger.retain(|_, copied| !copied.source_etag.is_empty() || !copied.name.is_empty());
        let (mut items, mut vanished) = (server.list(source).await?, ledger.clone());
        items.iter().for_each(|(url, _)| drop(vanished.remove(&key_of(url))));
        // Before additions, because an item that was renamed there has the same UID.
        if vanished.len() > MAX_UNQUESTIONED_DELETIONS.max(ledger.len() / 2) && !self.only_adds {
            self.problems.push(format!(
                "{}: {} items are gone there, and were kept here",
                source.url.path(),
                vanished.len()
            ));
        } else if !self.only_adds {
            for batch in vanished.into_iter().collect::<Vec<_>>().chunks(FETCHED_AT_ONCE) {
                let copies =
                    batch.iter().map(|(_, copied)| copied.clone()).filter(|copied| !copied.name.is_empty());
                let deletions: Vec<_> = copies
                    .map(|Copied { name, etag, .. }| ItemChange { name, etag, content: String::new() })
                    .collect();
                collection::send(self.admin, self.mailbox, target, &deletions).await.map_err(text)?;
                self.write(batch.iter().map(|(key, _)| record(key.clone(), &Copied::default())).collect())
                    .await?;
            }
        }
        items.retain(|(url, etag)| {
            ledger
                .get(&key_of(url))
                .is_none_or(|copied| !self.only_adds && (copied.source_etag != *etag || etag.is_empty()))
        });
        for batch in items.chunks(FETCHED_AT_ONCE) {
            let (mut contents, mut changes, mut fetched) =
                (server.fetch(source, batch).await?, Vec::new(), Vec::new());
            for (url, source_etag) in batch {
                let Copied { name, etag, .. } = ledger.get(&key_of(url)).cloned().unwrap_or_default();
                match contents.remove(&path_of(url)) {
                    Some(content) => changes.push(ItemChange { content, name, etag }),
                    None => {
                        self.problems.push(format!("{:.300}: the server did not return it", url.path()));
                        continue;
                    }
                }
                fetched.push((url, source_etag));
            }
            let (results, mut records) = (
                collection::send(self.admin, self.mailbox, target, &changes).await.map_err(text)?,
                Vec::new(),
            );
            for ((result, change), (url, source_etag)) in results.into_iter().zip(changes).zip(fetched) {
                // A copy that the user has changed keeps its old ETag in the ledger, and so is never replaced.
                let (name, etag) = if result.name.is_empty() {
                    (change.name, change.etag)
                } else {
                    (result.name, result.etag)
                };
                match result.problem.as_str() {
                    "" => records
                        .push(record(key_of(url), &Copied { source_etag: source_etag.clone(), name, etag })),
                    problem => self.problems.push(format!("{:.300}: {problem}", url.path())),
                }
            }
            if !records.is_empty() {
                self.write(records).await?;
            }
        }
        Ok(())
    }
}
