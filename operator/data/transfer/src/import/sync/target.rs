//! The mailbox that a pass changes.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use quorumail_client::admin::{AdminClient, AdminError, streaming_failure};
use quorumail_proto::{
    admin::{
        ChangeTargetMessagesRequest, ExportMailboxRequest, ExportedBefore, MailFolder,
        MergeUserSettingsRequest, OpenTargetRequest, TargetHeader, TargetMessages, UserSettingChange,
        change_target_messages_request::Action, export_item::Item, user_setting_change,
    },
    message,
};
use tokio::time::timeout;
use tonic::{Code, Status};

use super::ledger::Flags;
use crate::{
    export::IDLE_TIMEOUT,
    import::{
        ImportError, PAGE,
        folder_name::is_reserved,
        identity::{Digest, Fingerprint, Pool, digest},
        stream::Place,
    },
    migration::{ATTEMPTS, PAUSE},
};

/// Bytes of unwanted messages in a row, above which a new export that begins after them is cheaper.
const MAX_SKIPPED_BYTES: u64 = 4 << 20;

pub(super) struct Target<'a> {
    pub(super) admin: &'a AdminClient,
    pub(super) mailbox: String,
    pub(super) folders: Vec<MailFolder>,
}

/// Changes of messages, grouped into requests: by action, folder and flags.
#[derive(Default)]
pub(super) struct Changes(BTreeMap<(Action, u32, Vec<String>), Vec<u32>>);

impl Changes {
    pub(super) fn add(&mut self, action: Action, (folder, uid): Place, flags: Vec<String>) {
        if uid != 0 {
            self.0.entry((action, folder, flags)).or_default().push(uid);
        }
    }

    /// Only the difference is applied, so other flags stay as the user has set them.
    pub(super) fn flags(&mut self, place: Place, old: &Flags, new: &Flags) {
        for (action, flags) in
            [(Action::AddFlags, without(new, old)), (Action::RemoveFlags, without(old, new))]
        {
            if !flags.is_empty() {
                self.add(action, place, flags);
            }
        }
    }
}

pub(super) fn without(flags: &str, others: &str) -> Vec<String> {
    flags
        .split_whitespace()
        .filter(|flag| !others.split(' ').any(|other| other.eq_ignore_ascii_case(flag)))
        .map(str::to_owned)
        .collect()
}

pub(super) fn fingerprint(found: &TargetHeader) -> Fingerprint {
    Fingerprint::new(&String::from_utf8_lossy(&found.header), found.size, found.internal_date)
}

impl Target<'_> {
    pub(super) async fn refresh(&mut self) -> Result<(), ImportError> {
        self.folders =
            self.admin.open_target(OpenTargetRequest { address: self.mailbox.clone() }).await?.folders;
        Ok(())
    }

    pub(super) fn folder(&self, uid_validity: u32) -> Option<&MailFolder> {
        self.folders.iter().find(|folder| folder.uid_validity == uid_validity)
    }

    /// Whether a folder has a reserved name, as version 0.3.0 could give it.
    pub(super) fn is_unreachable(&self, uid_validity: u32) -> bool {
        self.folder(uid_validity).is_some_and(|folder| is_reserved(&folder.name))
    }

    /// The folder that an import into `name` fills.
    pub(super) fn named(&self, name: &str) -> Option<&MailFolder> {
        let below_inbox = name.split_once('/').filter(|(first, _)| first.eq_ignore_ascii_case("INBOX"));
        let name = below_inbox.map_or_else(|| name.to_owned(), |(_, rest)| format!("INBOX/{rest}"));
        self.folders.iter().find(|here| here.name == name)
    }

    pub(super) fn messages(&self, folder: u32, uids: &[u32]) -> TargetMessages {
        TargetMessages { mailbox: self.mailbox.clone(), folder, uids: uids.to_vec() }
    }

    pub(super) async fn uids(&self, folder: u32) -> Result<BTreeSet<u32>, ImportError> {
        let listed = self.admin.list_target_uids(self.messages(folder, &[])).await?;
        Ok(listed.bounds.as_chunks().0.iter().flat_map(|&[first, last]| first..=last).collect())
    }

    /// The fingerprint and UID of each message.
    pub(super) async fn fingerprints(&self, folder: u32, uids: BTreeSet<u32>) -> Result<Pool, ImportError> {
        let (uids, mut all) = (Vec::from_iter(uids), Pool::default());
        let mut take = |found: TargetHeader| {
            all.0.insert((fingerprint(&found).value, found.uid));
        };
        self.headers(folder, &uids, &mut take).await?;
        Ok(all)
    }

    /// Reads the headers of those of `uids` that still exist.
    pub(super) async fn headers(
        &self,
        folder: u32,
        mut uids: &[u32],
        take: &mut (dyn FnMut(TargetHeader) + Send),
    ) -> Result<(), ImportError> {
        while !uids.is_empty() {
            let found = self
                .admin
                .read_target_headers(self.messages(folder, &uids[..uids.len().min(PAGE)]))
                .await?
                .messages;
            uids = &uids[found.len().clamp(1, uids.len())..];
            found.into_iter().filter(|found| found.uid != 0).for_each(&mut *take);
        }
        Ok(())
    }

    /// Adds the digests of those of `uids` that still exist to `found`.
    pub(super) async fn digests(
        &self,
        folder: u32,
        mut uids: BTreeSet<u32>,
        found: &mut HashMap<Place, Digest>,
    ) -> Result<(), ImportError> {
        let Some(here) = self.folder(folder) else { return Ok(()) };
        let mut failures = 0;
        while !uids.is_empty() {
            match self.read_digests(here, failures, &mut uids, found).await {
                Ok(()) => {}
                Err((true, _)) if failures + 1 < ATTEMPTS => {
                    failures += 1;
                    tokio::time::sleep(PAUSE).await;
                }
                Err((_, reason)) => {
                    return Err(ImportError::Folder(format!(
                        "failed to compare its mail with the copies: {reason}"
                    )));
                }
            }
        }
        Ok(())
    }

    /// Exports a folder from the first of `uids` on, and removes at least that one. The error says whether to retry.
    async fn read_digests(
        &self,
        here: &MailFolder,
        turn: usize,
        uids: &mut BTreeSet<u32>,
        found: &mut HashMap<Place, Digest>,
    ) -> Result<(), (bool, String)> {
        let (node, mut client) =
            self.admin.streaming(turn).ok_or_else(|| (true, "no mailnode is available".to_owned()))?;
        let failed = |status: Status| streaming_failure(node, &status);
        let silent = |_| (true, format!("{node}: no response for {IDLE_TIMEOUT:?}"));
        let uid = uids.first().map_or(0, |first| first.saturating_sub(1));
        let request = ExportMailboxRequest {
            address: self.mailbox.clone(),
            folders: vec![here.name.clone()],
            before: vec![ExportedBefore { folder: here.name.clone(), uid_validity: here.uid_validity, uid }],
            ..ExportMailboxRequest::default()
        };
        let begun = timeout(IDLE_TIMEOUT, client.export_mailbox(request)).await.map_err(silent)?;
        let mut items = begun.map_err(failed)?.into_inner();
        // The UID and size of a wanted message, and its bytes so far.
        let mut message: Option<(u32, u64, Vec<u8>)> = None;
        let mut skipped = 0;
        while !uids.is_empty() {
            let Some(item) = timeout(IDLE_TIMEOUT, items.message()).await.map_err(silent)?.map_err(failed)?
            else {
                uids.clear();
                break;
            };
            match item.item {
                Some(Item::Folder(folder)) if folder.uid_validity != here.uid_validity => {
                    return Err((false, format!("folder {} was replaced just now", here.name)));
                }
                Some(Item::Message(meta)) => {
                    *uids = uids.split_off(&meta.uid);
                    message = uids.contains(&meta.uid).then(|| (meta.uid, meta.size, Vec::new()));
                    skipped = if message.is_some() { 0 } else { skipped + meta.size };
                    if skipped > MAX_SKIPPED_BYTES {
                        break;
                    }
                }
                Some(Item::Body(piece)) => {
                    if let Some((.., body)) = &mut message {
                        body.extend_from_slice(&piece);
                    }
                }
                _ => {}
            }
            if let Some((uid, _, body)) = message.take_if(|(_, size, body)| body.len() as u64 >= *size) {
                found.insert((here.uid_validity, uid), digest(&body));
                uids.remove(&uid);
            }
        }
        Ok(())
    }

    /// The text of a Sieve script, which is empty if there is none, and whether it is the active one.
    pub(super) async fn script(&self, name: &str) -> Result<(String, bool), ImportError> {
        // A change without a base and a value only reads.
        let kind = user_setting_change::Kind::Script as i32;
        let change = message!(UserSettingChange { kind, name: name.to_owned() });
        let request =
            message!(MergeUserSettingsRequest { mailbox: self.mailbox.clone(), changes: vec![change] });
        let reason =
            match self.admin.merge_user_settings(request).await.map(|mut merged| merged.results.pop()) {
                Ok(Some(found)) if found.problem.is_empty() => {
                    return Ok((found.value.concat(), !found.value.is_empty() && !found.is_inactive));
                }
                Ok(Some(found)) => found.problem,
                Ok(None) | Err(AdminError::Refused { code: Code::Unimplemented, .. }) => {
                    "scripts are compared only after every mailnode runs this version".to_owned()
                }
                Err(error) => return Err(error.into()),
            };
        Err(ImportError::Folder(reason))
    }

    /// `to` is the folder of moves. Returns their new places by the old ones, and the number of deleted messages.
    pub(super) async fn apply(
        &self,
        changes: Changes,
        to: u32,
    ) -> Result<(HashMap<Place, Place>, u64), ImportError> {
        let (mut moved, mut deleted) = (HashMap::new(), 0);
        for ((action, folder, flags), uids) in changes.0 {
            for uids in uids.chunks(PAGE) {
                let messages = Some(self.messages(folder, uids));
                let request =
                    ChangeTargetMessagesRequest { messages, action: action.into(), flags: flags.clone(), to };
                let done = self.admin.change_target_messages(request).await?;
                moved.extend(done.moved.into_iter().map(|(old, new)| ((folder, old), (to, new))));
                deleted += u64::from(done.deleted);
            }
        }
        Ok((moved, deleted))
    }
}
