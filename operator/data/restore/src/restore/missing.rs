//! Handles the messages that cannot keep their UIDs: those deleted or moved since the backup, and those whose folder
//! now holds other mail. They get new UIDs, because that of an expunged message must not be reused (RFC 9051 2.3.1.1).
//! Messages that are still in the mailbox, because a client moved them or an earlier restore added them, stay where
//! they are.

use std::{
    collections::{BTreeMap, HashMap},
    hash::{DefaultHasher, Hash, Hasher as _},
    mem,
    ops::{ControlFlow, Range},
};

use quorumail_client::admin::{AdminClient, source_of};
use quorumail_proto::admin::{
    ExportMailboxRequest, ExportedBefore, MailFolder, MailMessage, export_item::Item,
};
use quorumail_store::{ExportedMessage, MessageMeta, Store, StoreError, Uid, UidValidity};
use roaring::RoaringBitmap;

use super::{
    RestoreError, RestoreRequest,
    retry::RetryBudget,
    scope::{Part, target_name},
    verify::{Print, read_mailbox},
    walk::joined,
};

/// The special use of the folder whose messages count as deleted.
const TRASH: &str = "Trash";

/// The attributes of a message that survive a move.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Mark {
    /// Unix milliseconds.
    pub(super) date: i64,
    pub(super) size: u64,
}

impl Mark {
    pub(super) fn of(meta: &MessageMeta) -> Self {
        Self { date: meta.internal_date.0, size: meta.size.into() }
    }
}

/// Messages that are searched for at a time, at about 50 bytes each. Those with the same date and size are always
/// searched for together.
const SEARCH_BATCH: u64 = 250_000;

/// The missing messages, by target folder and original UID. A mailbox may have millions: each takes two bytes at most,
/// and one bit in a dense range.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Missing(BTreeMap<String, Lacking>);

#[derive(Debug, Clone, Default, PartialEq)]
struct Lacking {
    /// The folder did not take the UIDs of the backup.
    refused: bool,
    uids: RoaringBitmap,
}

impl Missing {
    /// Records that a folder accepts no message under its original UID.
    pub(super) fn refuse(&mut self, folder: &str) {
        self.0.entry(folder.to_owned()).or_default().refused = true;
    }

    pub(super) fn is_refused(&self, folder: &str) -> bool {
        self.0.get(folder).is_some_and(|lacking| lacking.refused)
    }

    pub(super) fn add(&mut self, folder: &str, uid: u32) {
        self.0.entry(folder.to_owned()).or_default().uids.insert(uid);
    }

    pub(super) fn remove(&mut self, folder: &str, uid: u32) {
        if let Some(lacking) = self.0.get_mut(folder) {
            lacking.uids.remove(uid);
        }
    }

    /// Whether a folder must be opened. A refused folder must be, even if it lacks no message.
    pub(super) fn has_folder(&self, folder: &str) -> bool {
        self.0.get(folder).is_some_and(|lacking| lacking.refused || !lacking.uids.is_empty())
    }

    pub(super) fn has(&self, folder: &str, uid: u32) -> bool {
        self.0.get(folder).is_some_and(|lacking| lacking.uids.contains(uid))
    }

    pub(super) fn is_empty(&self) -> bool {
        !self.0.keys().any(|folder| self.has_folder(folder))
    }

    /// Number of folders.
    pub(super) fn folders(&self) -> u64 {
        self.0.len() as u64
    }

    /// Number of messages.
    fn len(&self) -> u64 {
        self.0.values().map(|lacking| lacking.uids.len()).sum()
    }
}

/// One hash bucket of the missing messages.
#[derive(Debug, Clone, Copy)]
struct Share {
    number: u64,
    of: u64,
}

impl Share {
    /// Whether messages of this date and size are in it.
    fn has(self, mark: Mark) -> bool {
        let mut hasher = DefaultHasher::new();
        mark.hash(&mut hasher);
        hasher.finish() % self.of == self.number
    }
}

/// Messages to search for in a mailbox, with their target folders.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Sought {
    folders: Vec<SoughtIn>,
    messages: Vec<SoughtMessage>,
}

#[derive(Debug, PartialEq)]
struct SoughtIn {
    name: String,
    /// It did not take the UIDs of the backup.
    refused: bool,
}

#[derive(Debug, Clone, Copy, PartialEq)]
struct SoughtMessage {
    print: Print,
    /// The index of its folder.
    folder: u32,
    /// Its original UID.
    uid: u32,
}

impl Sought {
    /// Starts the target folder of the following messages, which may have `refused` their original UIDs.
    pub(super) fn open(&mut self, name: String, refused: bool) {
        self.folders.push(SoughtIn { name, refused });
    }

    /// Appends more messages of the same mailbox.
    pub(super) fn extend(&mut self, other: Self) {
        let number = |folder: SoughtIn| {
            let known = self.folders.iter().position(|known| known.name == folder.name);
            known.unwrap_or_else(|| {
                self.folders.push(folder);
                self.folders.len() - 1
            }) as u32
        };
        let numbers: Vec<u32> = other.folders.into_iter().map(number).collect();
        let messages = other.messages.into_iter();
        self.messages
            .extend(messages.map(|one| SoughtMessage { folder: numbers[one.folder as usize], ..one }));
    }

    /// # Panics
    /// When no folder is open.
    pub(super) fn add(&mut self, uid: u32, print: Print) {
        let folder = self.folders.len().checked_sub(1).expect("a folder is open") as u32;
        self.messages.push(SoughtMessage { print, folder, uid });
    }

    pub(super) fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.messages.len()
    }
}

/// Selects all requested messages, for a restore into another mailbox. UIDs prove nothing there, because folders of two
/// mailboxes may have the same UIDVALIDITY.
pub(super) async fn everything(
    store: &Store,
    part: &Part,
    request: &RestoreRequest,
) -> Result<Missing, RestoreError> {
    let (store, group, mailbox) = (store.clone(), part.partition.0, part.mailbox);
    let (scope, prefix) = (request.scope.clone(), request.prefix.clone());
    let read = move || {
        let mut missing = Missing::default();
        let Some(export) = store.export(group)? else { return Ok(missing) };
        for folder in export.folders(mailbox)?.into_iter().filter(|folder| scope.has_folder(&folder.name)) {
            let name = target_name(prefix.as_deref(), &folder.name);
            missing.refuse(&name);
            export.messages(mailbox, folder.id, Uid(1), &mut |message| {
                missing.add(&name, message.meta.uid.0);
                Ok(ControlFlow::Continue(()))
            })?;
        }
        Ok::<_, StoreError>(missing)
    };
    Ok(joined(tokio::task::spawn_blocking(read).await)?)
}

/// The idempotency key of a message that gets a new UID: it is stored once, however often one `run` sends it.
pub(super) fn source(run: &[u8; 16], uid_validity: UidValidity, meta: &MessageMeta) -> [u8; 16] {
    let (uid, date) = (meta.uid.0.to_be_bytes(), meta.internal_date.0.to_be_bytes());
    source_of("restore", &[run, &uid_validity.0.to_be_bytes(), &uid, &date, &meta.size.to_be_bytes()])
}

/// A folder as it was in the backup.
#[derive(Debug, Clone, Copy)]
struct Before {
    uid_validity: u32,
    uid_next: u32,
    /// Whether it is in the scope of the restore.
    is_in_scope: bool,
}

/// Counts the messages that are still in the mailbox.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Present {
    /// In their target folder.
    pub(super) there: u64,
    /// In another folder.
    pub(super) elsewhere: u64,
}

/// Messages that are not in the mailbox, and their bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Left {
    pub(super) messages: u64,
    pub(super) bytes: u64,
}

/// Removes from `missing` the messages that are still in the mailbox, and counts them and the rest. The inner error
/// says why the mailbox cannot be read.
pub(super) async fn take_out_present(
    admin: &AdminClient,
    store: &Store,
    part: &Part,
    request: &RestoreRequest,
    missing: &mut Missing,
) -> Result<Result<(Present, Left), String>, RestoreError> {
    let (mut present, mut left) = (Present::default(), Left::default());
    let shares = missing.len().div_ceil(SEARCH_BATCH);
    for number in 0..shares {
        let mut sought = read_sought(store, part, request, missing, Share { number, of: shares }).await?;
        let found = match search(admin, store, part, request, &mut sought).await? {
            Ok(found) => found,
            Err(reason) => return Ok(Err(reason)),
        };
        present.there += found.present.there;
        present.elsewhere += found.present.elsewhere;
        left.messages += sought.messages.len() as u64;
        left.bytes += sought.messages.iter().map(|one| one.print.mark.size).sum::<u64>();
        for place in found.places {
            let SoughtMessage { print, folder, uid } = sought.messages[place];
            left.messages -= 1;
            left.bytes -= print.mark.size;
            if let Some(lacking) = missing.0.get_mut(&sought.folders[folder as usize].name) {
                lacking.uids.remove(uid);
            }
        }
    }
    Ok(Ok((present, left)))
}

/// Reads the fingerprints of one share of the missing messages.
async fn read_sought(
    store: &Store,
    part: &Part,
    request: &RestoreRequest,
    missing: &Missing,
    share: Share,
) -> Result<Sought, RestoreError> {
    let (store, part, missing) = (store.clone(), part.clone(), missing.clone());
    let prefix = request.prefix.clone();
    let read = move || {
        let mut sought = Sought::default();
        let Some(export) = store.export(part.partition.0)? else { return Ok(sought) };
        for folder in export.folders(part.mailbox)? {
            let name = part.target_name(prefix.as_deref(), &folder.name);
            let Some(Lacking { refused, uids }) = missing.0.get(&name) else { continue };
            sought.open(name, *refused);
            let Some(first) = uids.min() else { continue };
            export.messages(part.mailbox, folder.id, Uid(first), &mut |message| {
                let (uid, mark) = (message.meta.uid.0, Mark::of(&message.meta));
                if uids.contains(uid) && share.has(mark) {
                    sought.add(uid, Print { content: content(&message)?, mark });
                }
                Ok(ControlFlow::Continue(()))
            })?;
        }
        Ok::<_, StoreError>(sought)
    };
    Ok(joined(tokio::task::spawn_blocking(read).await)?)
}

/// Identifies a body by its storage location. Equal bodies in two locations count as different, which at worst restores
/// a message twice.
fn content(message: &ExportedMessage<'_>) -> Result<u64, StoreError> {
    match message.body.places() {
        Ok(places) => {
            let mut hasher = DefaultHasher::new();
            places.hash(&mut hasher);
            Ok(hasher.finish())
        }
        Err(StoreError::Bodies(_)) => Ok(Print::UNREAD),
        Err(other) => Err(other),
    }
}

/// Counts those of the messages that are still in the mailbox. The inner error says why the mailbox cannot be read.
pub(super) async fn look_for(
    admin: &AdminClient,
    store: &Store,
    part: &Part,
    request: &RestoreRequest,
    mut sought: Sought,
) -> Result<Result<Present, String>, RestoreError> {
    Ok(search(admin, store, part, request, &mut sought).await?.map(|found| found.present))
}

/// Sorts the messages, and searches the mailbox for them. The inner error says why it cannot be read.
async fn search(
    admin: &AdminClient,
    store: &Store,
    part: &Part,
    request: &RestoreRequest,
    sought: &mut Sought,
) -> Result<Result<SearchResult, String>, RestoreError> {
    sought.messages.sort_unstable_by_key(|one| (one.print.mark, one.folder, one.uid));
    let before = match part.is_another() {
        true => HashMap::new(),
        false => folders_before(store, part, request).await?,
    };
    let wanted = ExportMailboxRequest {
        address: part.to.clone(),
        without_bodies: true,
        ..ExportMailboxRequest::default()
    };
    let mut retries = RetryBudget::new();
    loop {
        let mut search = Search::new(sought, &before, request.prefix.is_some());
        let read = read_mailbox(admin, retries.turn(), wanted.clone(), &mut |item| {
            match item {
                Item::Folder(folder) => search.open(folder),
                Item::Message(message) => search.meet(&message),
                Item::Totals(_) | Item::Body(_) => {}
            }
            ControlFlow::Continue(())
        })
        .await;
        match read {
            Ok(()) => return Ok(Ok(search.end())),
            Err((true, reason)) => retries.again(&part.to, &reason).await?,
            Err((false, reason)) => return Ok(Err(reason)),
        }
    }
}

async fn folders_before(
    store: &Store,
    part: &Part,
    request: &RestoreRequest,
) -> Result<HashMap<String, Before>, RestoreError> {
    let (store, group, mailbox) = (store.clone(), part.partition.0, part.mailbox);
    let read = move || {
        store.export(group).and_then(|export| export.map_or(Ok(Vec::new()), |export| export.folders(mailbox)))
    };
    let folders = joined(tokio::task::spawn_blocking(read).await)?;
    let before = |folder: quorumail_store::FolderInfo| {
        let before = Before {
            uid_validity: folder.uid_validity.0,
            uid_next: folder.uid_next.0,
            is_in_scope: request.scope.has_folder(&folder.name),
        };
        (part.target_name(request.prefix.as_deref(), &folder.name), before)
    };
    Ok(folders.into_iter().map(before).collect())
}

/// The current folders of a mailbox. The messages of unchanged folders in `before` are skipped. The inner error says
/// why the mailbox cannot be read.
pub(super) async fn folders_now(
    admin: &AdminClient,
    address: &str,
    before: Vec<ExportedBefore>,
) -> Result<Result<Vec<MailFolder>, String>, RestoreError> {
    let wanted = ExportMailboxRequest {
        address: address.to_owned(),
        before,
        without_bodies: true,
        ..ExportMailboxRequest::default()
    };
    let mut retries = RetryBudget::new();
    loop {
        let mut folders = Vec::new();
        let read = read_mailbox(admin, retries.turn(), wanted.clone(), &mut |item| {
            if let Item::Folder(folder) = item {
                folders.push(folder);
            }
            ControlFlow::Continue(())
        })
        .await;
        match read {
            Ok(()) => return Ok(Ok(folders)),
            Err((true, reason)) => retries.again(address, &reason).await?,
            Err((false, reason)) => return Ok(Err(reason)),
        }
    }
}

/// The current names of the folders that have been renamed since the backup.
pub(super) async fn renamed(
    admin: &AdminClient,
    store: &Store,
    part: &Part,
    request: &RestoreRequest,
) -> Result<BTreeMap<String, String>, RestoreError> {
    let before = folders_before(store, part, request).await?;
    let known = before.iter().map(|(folder, before)| ExportedBefore {
        folder: folder.clone(),
        uid_validity: before.uid_validity,
        uid: u32::MAX,
    });
    let known = known.collect();
    // An unreadable mailbox is reported by the import.
    let now = folders_now(admin, &part.to, known).await?.unwrap_or_default();
    Ok(renames(&before, &now))
}

/// A renamed folder keeps its UIDVALIDITY, and its UIDs continue. Many clients delete a folder by moving it into the
/// Trash.
fn renames(before: &HashMap<String, Before>, now: &[MailFolder]) -> BTreeMap<String, String> {
    let trash = now.iter().find(|folder| folder.special_use == TRASH);
    let is_deleted = |folder: &MailFolder| trash.is_some_and(|trash| is_below(&folder.name, &trash.name));
    let was = unambiguous(before.iter().map(|(name, before)| (before.uid_validity, (name, before.uid_next))));
    let living = now.iter().filter(|folder| !is_deleted(folder));
    unambiguous(living.map(|folder| (folder.uid_validity, folder)))
        .into_iter()
        // A name that another folder had in the backup stays with that folder.
        .filter(|(_, folder)| !before.contains_key(&folder.name))
        .filter_map(|(uid_validity, folder)| {
            let (name, uid_next) = was.get(&uid_validity)?;
            (folder.uid_next >= *uid_next).then(|| ((*name).clone(), folder.name.clone()))
        })
        .collect()
}

/// Folders by UIDVALIDITY, without those that share one. A restore may have recreated a folder that lived on under
/// another name, and then the match is ambiguous.
fn unambiguous<T>(folders: impl Iterator<Item = (u32, T)>) -> HashMap<u32, T> {
    let mut found = HashMap::new();
    for (uid_validity, folder) in folders {
        found.entry(uid_validity).and_modify(|other| *other = None).or_insert(Some(folder));
    }
    found.into_iter().filter_map(|(uid_validity, folder)| Some((uid_validity, folder?))).collect()
}

/// Whether a folder is a descendant of another.
fn is_below(folder: &str, above: &str) -> bool {
    folder.strip_prefix(above).is_some_and(|rest| rest.starts_with('/'))
}

/// A message in the mailbox that matches a sought one.
struct Match {
    /// The index of the sought message.
    place: u32,
    /// Whether it is in the target folder.
    is_there: bool,
}

/// The sought messages that are present.
struct SearchResult {
    /// Their indexes among the sought messages.
    places: Vec<usize>,
    present: Present,
}

/// Matches the messages of a mailbox against the sought ones.
struct Search<'m> {
    /// By mark, folder and UID.
    sought: &'m Sought,
    before: &'m HashMap<String, Before>,
    /// Set for a restore under a prefix, where only matches in the target folder count.
    is_beside: bool,
    /// Skip links over matched messages. For each index, and one past the last, all messages from it up to the linked
    /// index are matched.
    next: Vec<u32>,
    /// The folder that is being searched, and its index if it is a target folder.
    folder: MailFolder,
    here: Option<u32>,
    /// The name of the Trash, once the search has reached it.
    trash: Option<String>,
    met: Vec<Match>,
}

impl<'m> Search<'m> {
    fn new(sought: &'m Sought, before: &'m HashMap<String, Before>, is_beside: bool) -> Self {
        let next = (0..=sought.len() as u32).collect();
        let folder = MailFolder::default();
        Self { sought, before, is_beside, next, folder, here: None, trash: None, met: Vec::new() }
    }

    /// Starts the folder of the following messages. The Trash precedes its subfolders.
    fn open(&mut self, folder: MailFolder) {
        if folder.special_use == TRASH {
            self.trash = Some(folder.name.clone());
        }
        let mut folders = (0..).zip(&self.sought.folders);
        self.here = folders.find(|(_, sought)| sought.name == folder.name).map(|(here, _)| here);
        self.folder = folder;
    }

    fn is_in_trash(&self) -> bool {
        let name = &self.folder.name;
        self.trash.as_ref().is_some_and(|trash| name == trash || is_below(name, trash))
    }

    /// The indexes of the messages with this date and size, optionally in one folder only.
    fn alike(&self, mark: Mark, folder: Option<u32>) -> Range<usize> {
        let sought = &self.sought.messages;
        let from = |folder: u32| sought.partition_point(|one| (one.print.mark, one.folder) < (mark, folder));
        match folder {
            Some(folder) => from(folder)..from(folder + 1),
            None => from(0)..from(u32::MAX),
        }
    }

    /// The first unmatched index in a range.
    fn first_left(&mut self, among: Range<usize>) -> Option<usize> {
        let mut place = among.start;
        while self.next[place] as usize != place {
            // Path halving: the next lookup takes half as many steps.
            self.next[place] = self.next[self.next[place] as usize];
            place = self.next[place] as usize;
        }
        among.contains(&place).then_some(place)
    }

    fn meet(&mut self, message: &MailMessage) {
        if self.was_there(message.uid) {
            return;
        }
        let mark = Mark { date: message.internal_date, size: message.size };
        let here = self.here.and_then(|here| self.first_left(self.alike(mark, Some(here))));
        let elsewhere_too = !self.is_beside && !self.is_in_trash();
        let place = match here {
            None if elsewhere_too => self.first_left(self.alike(mark, None)),
            here => here,
        };
        if let Some(place) = place {
            self.next[place] = place as u32 + 1;
            self.met.push(Match { place: place as u32, is_there: here.is_some() });
        }
    }

    /// Returns the messages that are present. Among different messages with the same date and size, some may be deleted
    /// and others moved, possibly away and back. That is ambiguous, and a duplicate is better than a lost message.
    fn end(mut self) -> SearchResult {
        let mut met = mem::take(&mut self.met);
        met.sort_unstable_by_key(|met| met.place);
        let (mut places, mut present) = (Vec::new(), Present::default());
        // The messages with the same mark as the previous one, and whether their contents may differ.
        let (mut alike, mut differ) = (0..0, false);
        for Match { place, is_there } in met {
            let SoughtMessage { print, folder, .. } = self.sought.messages[place as usize];
            if !alike.contains(&(place as usize)) {
                alike = self.alike(print.mark, None);
                let is_another =
                    |one: &SoughtMessage| one.print != print || one.print.content == Print::UNREAD;
                differ = self.sought.messages[alike.clone()].iter().any(is_another);
            }
            // An interrupted restore may not have reached the other folders.
            let may_be_it = if is_there { self.alike(print.mark, Some(folder)) } else { alike.clone() };
            if differ && self.first_left(may_be_it).is_some() {
                continue;
            }
            places.push(place as usize);
            *if is_there { &mut present.there } else { &mut present.elsewhere } += 1;
        }
        SearchResult { places, present }
    }

    /// Whether this folder did not take the UIDs of the backup.
    fn is_refused(&self) -> bool {
        self.here.is_some_and(|here| self.sought.folders[here as usize].refused)
    }

    /// Whether the message was in this folder at the time of the backup, so that it cannot be a moved one.
    fn was_there(&self, uid: u32) -> bool {
        self.before.get(&self.folder.name).is_some_and(|before| {
            let has_its_uids =
                before.uid_validity == self.folder.uid_validity || (before.is_in_scope && !self.is_refused());
            has_its_uids && uid < before.uid_next
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MARK: Mark = Mark { date: 5, size: 100 };
    const IT: Print = Print { content: 1, mark: MARK };

    fn before() -> HashMap<String, Before> {
        let folder = |is_in_scope| Before { uid_validity: 7, uid_next: 10, is_in_scope };
        [("INBOX", true), ("Projects", false), ("Trash", true)]
            .map(|(name, is_in_scope)| (name.to_owned(), folder(is_in_scope)))
            .into()
    }

    fn folder(name: &str, uid_validity: u32) -> MailFolder {
        let special_use = if name == TRASH { TRASH } else { "" }.to_owned();
        MailFolder { name: name.to_owned(), uid_validity, uid_next: 20, special_use, ..MailFolder::default() }
    }

    /// Messages that a folder lacks, by UID.
    fn sought(folder: &str, lacks: &[(u32, Print)]) -> Sought {
        let mut sought = Sought::default();
        sought.open(folder.to_owned(), false);
        lacks.iter().for_each(|(uid, print)| sought.add(*uid, *print));
        sought
    }

    /// The sought messages that count as present. `living` lists the mailbox's messages as folder, UIDVALIDITY and UID.
    fn found(sought: &Sought, is_beside: bool, living: &[(&str, u32, u32)]) -> Vec<(String, u32)> {
        let before = before();
        let mut search = Search::new(sought, &before, is_beside);
        for (name, uid_validity, uid) in living {
            search.open(folder(name, *uid_validity));
            let (internal_date, size) = (MARK.date, MARK.size);
            search.meet(&MailMessage { uid: *uid, internal_date, size, ..MailMessage::default() });
        }
        let found = search.end().places.into_iter().map(|place| sought.messages[place]);
        found.map(|one| (sought.folders[one.folder as usize].name.clone(), one.uid)).collect()
    }

    #[test]
    fn what_was_moved_or_restored_since_is_there_and_what_lies_in_the_trash_is_not() {
        let missing = sought("INBOX", &[(3, IT)]);
        let it = [("INBOX".to_owned(), 3)];
        for (living, is_there) in [
            (("Projects", 7, 12), true),
            (("INBOX", 7, 12), true),
            (("Made later", 8, 1), true),
            (("Trash", 7, 12), false),
            // Copies that already existed at the time of the backup.
            (("Projects", 7, 2), false),
            (("INBOX", 7, 2), false),
        ] {
            let found = found(&missing, false, &[living]);
            assert_eq!(found, if is_there { &it[..] } else { &[] }, "{living:?}");
        }
        assert_eq!(found(&missing, false, &[("Projects", 7, 12), ("Projects", 7, 13)]), it, "only once");
        // A folder that was deleted with it.
        assert!(found(&missing, false, &[("Trash", 7, 2), ("Trash/Old", 9, 1)]).is_empty());
        assert!(found(&missing, true, &[("Projects", 7, 12)]).is_empty());
        assert_eq!(found(&missing, true, &[("INBOX", 9, 12)]), it);
    }

    #[test]
    fn of_different_messages_that_look_alike_none_is_taken_for_another() {
        let mut missing = sought("INBOX", &[(3, IT), (4, Print { content: 2, mark: MARK })]);
        let moved = [("Projects", 7, 12), ("Projects", 7, 13)];
        assert!(found(&missing, false, &moved[..1]).is_empty(), "it may be either");
        assert_eq!(found(&missing, false, &moved).len(), 2);
        let back = [("INBOX", 7, 12), ("INBOX", 7, 13)];
        assert!(found(&missing, false, &back[..1]).is_empty(), "either may have been moved away and back");
        // An interrupted restore has added the messages of one folder, and not reached the next.
        missing.open("Work".to_owned(), false);
        missing.add(5, Print { content: 3, mark: MARK });
        let put = [("INBOX".to_owned(), 3), ("INBOX".to_owned(), 4)];
        assert_eq!(found(&missing, false, &back), put);
    }

    #[test]
    fn a_folder_is_known_under_the_name_that_it_got_since() {
        let before = |uid_validity| Before { uid_validity, uid_next: 10, is_in_scope: true };
        let before = HashMap::from([
            ("INBOX".to_owned(), before(1)),
            ("Trash".to_owned(), before(2)),
            ("Projects".to_owned(), before(3)),
            ("Projects/2026".to_owned(), before(4)),
        ]);
        let renamed = |now: &[(&str, u32)]| -> Vec<(String, String)> {
            let now: Vec<_> = now.iter().map(|(name, uid_validity)| folder(name, *uid_validity)).collect();
            renames(&before, &now).into_iter().collect()
        };
        let to = |was: &str, is: &str| (was.to_owned(), is.to_owned());
        let old = [("INBOX", 1), ("Old", 3), ("Old/2026", 4), ("Projects", 9), ("Trash", 2)];
        assert_eq!(renamed(&old), [to("Projects", "Old"), to("Projects/2026", "Old/2026")]);
        for others in [
            // The original folders, and a copy that an earlier restore made of a renamed one.
            &[("INBOX", 1), ("Old", 3), ("Projects", 3), ("Projects/2026", 4)][..],
            // Deleted by a move to the Trash, and deleted outright.
            &[("Trash", 2), ("Trash/Projects", 3), ("Trash/Projects/2026", 4)],
            &[("INBOX", 1), ("New", 9)],
            // It has taken the name of another folder in the backup, so the two would be confused.
            &[("Projects", 4)],
            // Such a copy, and the one that was there before, both renamed.
            &[("INBOX", 1), ("Old", 3), ("Older", 3)],
        ] {
            assert!(renamed(others).is_empty(), "{others:?}");
        }
    }

    #[test]
    fn a_folder_that_holds_other_mail_has_no_message_of_the_backup_by_its_uid() {
        let mut missing = Missing::default();
        missing.refuse("INBOX");
        assert!(missing.has_folder("INBOX") && !missing.is_empty());
        let mut sought = Sought::default();
        sought.open("INBOX".to_owned(), true);
        sought.add(3, IT);
        assert_eq!(found(&sought, false, &[("INBOX", 9, 3)]), [("INBOX".to_owned(), 3)]);
    }

    #[test]
    fn messages_that_look_alike_are_looked_for_together_and_every_one_once() {
        for of in 1..5 {
            for date in 0..100 {
                let shares =
                    (0..of).filter(|number| Share { number: *number, of }.has(Mark { date, size: 1 }));
                assert_eq!(shares.count(), 1, "{date} in {of} shares");
            }
        }
    }
}
