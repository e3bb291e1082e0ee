//! What repeated passes read from a server: the state of folders, flags, identifying headers, and settings.

use std::collections::{BTreeMap, BTreeSet};

use quorumail_imap_client::{ImapError, Response, syntax};

use super::{Failure, Server, TRIES, name_out};
use crate::import::{Candidate, ImportError, Source as _, gmail};

/// The header fields that identify a message.
pub(crate) const IDENTIFYING: [&str; 4] = ["Message-ID", "Date", "From", "Subject"];
/// Messages of one folder.
const MAX_MESSAGES: usize = 5_000_000;
/// Google allows 2,500 MB a day, which the user's own clients share.
const GMAIL_DAILY_BYTES: u64 = 2_000_000_000;

impl Server {
    fn offers(&self, capability: &str) -> bool {
        self.capabilities.iter().any(|known| known == capability)
    }

    pub(crate) fn daily_limit(&self) -> Option<u64> {
        self.offers(gmail::CAPABILITY).then_some(GMAIL_DAILY_BYTES)
    }

    /// The user and the host.
    pub(crate) fn account_name(&self) -> String {
        format!("{} {}", self.account.user, self.account.host).to_lowercase()
    }

    /// Runs a command, again if the connection breaks.
    async fn ask(
        &mut self,
        command: &str,
        take: &mut (dyn FnMut(Response) -> Result<(), ImapError> + Send),
    ) -> Result<(), ImportError> {
        let mut tries = 0;
        loop {
            let Err(error) = self.selected().await?.each(command, take).await else { return Ok(()) };
            let error = self.recover(Failure::Imap(error))?;
            tries += 1;
            if !error.is_broken() || tries == TRIES {
                return Err(self.unreadable(&error));
            }
        }
    }

    /// The last response to a command about a folder that `read` understands.
    async fn about<T: Send>(
        &mut self,
        command: &str,
        folder: usize,
        arguments: &str,
        read: fn(&Response) -> Option<T>,
    ) -> Result<T, ImportError> {
        self.open = None;
        let (line, mut found) = (format!("{command} {}{arguments}", name_out(&self.wire(folder).0)?), None);
        self.ask(&line, &mut |response| {
            found = read(&response).or(found.take());
            Ok(())
        })
        .await?;
        found.ok_or_else(|| ImportError::Folder(format!("the server did not answer {command}")))
    }

    /// A folder's UIDVALIDITY and, with CONDSTORE (RFC 7162), numbers that change whenever the folder does.
    pub(crate) async fn state(&mut self, folder: usize) -> Result<(u32, Option<[u64; 3]>), ImportError> {
        let items = if self.offers("CONDSTORE") {
            " (UIDVALIDITY MESSAGES UIDNEXT HIGHESTMODSEQ)"
        } else {
            " (UIDVALIDITY)"
        };
        self.about("STATUS", folder, items, |response| {
            let item = |name| syntax::status_item(response, name);
            let state = || {
                Some([
                    item("MESSAGES")?,
                    item("UIDNEXT")?,
                    item("HIGHESTMODSEQ").filter(|number| *number > 0)?,
                ])
            };
            Some((item("UIDVALIDITY")?.try_into().ok()?, state()))
        })
        .await
    }

    /// Opens a folder that must keep this UIDVALIDITY, and returns its number of messages.
    pub(crate) async fn open_same(&mut self, folder: usize, uid_validity: u32) -> Result<u32, ImportError> {
        self.open(folder).await?;
        let open = self.open.as_mut().filter(|open| open.uid_validity == uid_validity);
        let open = open.ok_or_else(|| ImportError::Folder("it was recreated just now".to_owned()))?;
        open.last = u32::MAX;
        Ok(open.exists)
    }

    /// The flags of all messages of a folder, by UID. Fails rather than return a part.
    pub(crate) async fn flags<T: Send>(
        &mut self,
        folder: usize,
        uid_validity: u32,
        mut keep: impl FnMut(Vec<String>) -> T + Send,
    ) -> Result<BTreeMap<u32, T>, ImportError> {
        let (mut expected, mut found, mut others) =
            (self.open_same(folder, uid_validity).await?, BTreeMap::new(), BTreeSet::new());
        if expected == 0 {
            return Ok(found);
        }
        let archived = self.archived.clone().filter(|_| self.wire(folder).1);
        let labels = if archived.is_some() { " X-GM-LABELS" } else { "" };
        self.ask(&format!("UID FETCH 1:* (UID FLAGS{labels})"), &mut |mut response| {
            expected = expected.saturating_sub(syntax::number_of(&response, "EXPUNGE").is_some().into());
            if let Some((uid, flags)) =
                syntax::fetched(&mut response).and_then(|message| message.uid.zip(message.flags))
            {
                if archived.as_ref().is_none_or(|part| {
                    syntax::gmail_labels(&response).is_some_and(|labels| part.includes(&labels))
                }) {
                    found.insert(uid, keep(flags));
                } else {
                    others.insert(uid);
                }
            }
            if found.len() + others.len() > MAX_MESSAGES {
                Err(ImapError::Malformed("too many messages"))
            } else {
                Ok(())
            }
        })
        .await?;
        match found.len() + others.len() {
            listed if listed < expected as usize => Err(ImportError::Folder(format!(
                "the server listed only {listed} of its {expected} messages"
            ))),
            _ => Ok(found),
        }
    }

    /// Messages of the open folder with their [`IDENTIFYING`] fields, by UID. `uids` ascend.
    pub(crate) async fn describe(
        &mut self,
        uids: &[u32],
    ) -> Result<BTreeMap<u32, (Candidate, String)>, ImportError> {
        let list: Vec<String> = uids.iter().map(u32::to_string).collect();
        let command = format!(
            "UID FETCH {} (UID FLAGS INTERNALDATE RFC822.SIZE BODY.PEEK[HEADER.FIELDS ({})])",
            list.join(","),
            IDENTIFYING.join(" ")
        );
        let mut found = BTreeMap::new();
        self.ask(&command, &mut |mut response| {
            if let Some(mut message) = syntax::fetched(&mut response)
                && let Some((uid, header)) = message.uid.zip(message.header.take())
                && uids.binary_search(&uid).is_ok()
            {
                found.insert(uid, (message, header));
            }
            Ok(())
        })
        .await?;
        Ok(found
            .into_iter()
            .filter_map(|(uid, (message, header))| Some((uid, (self.candidate(message)?, header))))
            .collect())
    }

    /// The numbers of the folders that are not subscribed; none if the user's clients do not subscribe at all.
    pub(crate) async fn unsubscribed(&mut self) -> Result<BTreeSet<usize>, ImportError> {
        let mut left: BTreeMap<String, usize> =
            self.folders.iter().map(|folder| folder.wire.clone()).zip(0..).collect();
        self.open = None;
        self.ask("LSUB \"\" \"*\"", &mut |response| {
            syntax::subscribed(&response).and_then(|name| left.remove(&name));
            Ok(())
        })
        .await?;
        let is_used = left.len() < self.folders.len();
        Ok(left.into_values().filter(|number| is_used && self.folders[*number].name != "INBOX").collect())
    }

    /// The rights of other users on a folder, without those that are denied to them (RFC 4314 2).
    pub(crate) async fn acl(&mut self, folder: usize) -> Result<Vec<(String, String)>, ImportError> {
        if !self.offers("ACL") {
            return Ok(Vec::new());
        }
        let (denied, mut granted): (Vec<_>, Vec<_>) = self
            .about("GETACL", folder, "", syntax::acl)
            .await?
            .into_iter()
            .partition(|(name, _)| name.starts_with('-'));
        granted.retain_mut(|(name, rights)| {
            let is_denied =
                |right| denied.iter().any(|(other, rights)| other[1..] == *name && rights.contains(right));
            rights.retain(|right| "lrswipkxtea".contains(right) && !is_denied(right));
            name != "owner" && *name != self.account.user && self.administrator.as_ref() != Some(name)
        });
        Ok(granted)
    }

    /// The name and text of each Sieve script, and whether it is active; `None` if they are not copied.
    pub(crate) async fn scripts(&self) -> Result<Option<Vec<(String, String, bool)>>, ImportError> {
        let Some((administrator, port)) = self.administrator.as_ref().zip(self.sieve_port) else {
            return Ok(None);
        };
        let scripts = self.account.scripts(administrator, port).await;
        scripts
            .map(Some)
            .map_err(|error| ImportError::Folder(format!("ManageSieve at {}: {error}", self.account.host)))
    }
}
