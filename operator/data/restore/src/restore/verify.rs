//! Reads back what was restored, and compares it with what the backup holds.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    hash::{DefaultHasher, Hash as _, Hasher as _},
    mem,
    ops::ControlFlow,
    time::Duration,
};

use quorumail_client::admin::{AdminClient, streaming_failure};
use quorumail_proto::admin::{
    ExportMailboxRequest, ExportedBefore, MailFolder, MailMessage, export_item::Item,
};
use quorumail_store::{MessageMeta, Store};
use tokio::time::timeout;
use tonic::Status;

use super::{
    RestoreError, RestoreRequest, Tally,
    missing::{Mark, Sought, folders_now, look_for},
    retry::RetryBudget,
    scope::Part,
};

/// A node that sends nothing for this long counts as failed.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// The expected messages of a mailbox, by folder. Each takes 32 bytes.
#[derive(Debug, Default)]
pub(super) struct Expected(BTreeMap<String, OfFolder>);

#[derive(Debug, Default)]
struct OfFolder {
    uid_validity: u32,
    messages: Vec<Message>,
}

/// An expected message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Message {
    /// Its UID in the target folder.
    pub(super) uid: u32,
    /// Hash of its flags.
    pub(super) flags: u32,
    pub(super) print: Print,
}

/// A message's fingerprint.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Print {
    /// Equal only for equal bodies; [`Print::UNREAD`] if unknown.
    pub(super) content: u64,
    pub(super) mark: Mark,
}

impl Print {
    pub(super) const UNREAD: u64 = 0;

    pub(super) fn of(meta: &MessageMeta, body: &[u8]) -> Self {
        Self { content: start(&blake3::hash(body)), mark: Mark::of(meta) }
    }
}

/// Hashes a set of flags, which must be sorted.
pub(super) fn flags_hash<'f>(flags: impl Iterator<Item = &'f str>) -> u32 {
    let mut hasher = DefaultHasher::new();
    flags.for_each(|flag| flag.hash(&mut hasher));
    hasher.finish() as u32
}

impl Expected {
    /// Registers a target folder.
    pub(super) fn open(&mut self, folder: String, uid_validity: u32) {
        self.0.entry(folder).or_default().uid_validity = uid_validity;
    }

    /// Expects a message in a folder.
    pub(super) fn add(&mut self, folder: String, message: Message) {
        self.0.entry(folder).or_default().messages.push(message);
    }

    /// Takes the messages that are expected so far. The folders stay registered.
    pub(super) fn take(&mut self) -> Self {
        let take = |(name, folder): (&String, &mut OfFolder)| {
            let OfFolder { uid_validity, messages } = folder;
            (name.clone(), OfFolder { uid_validity: *uid_validity, messages: mem::take(messages) })
        };
        Self(self.0.iter_mut().map(take).collect())
    }

    /// Sorts by UID and drops duplicates, because one message may stand for several in the backup. Drops empty folders.
    fn sort(&mut self) {
        self.0.retain(|_, folder| !folder.messages.is_empty());
        for OfFolder { messages, .. } in self.0.values_mut() {
            messages.sort_by_key(|message| message.uid);
            messages.dedup_by_key(|message| message.uid);
        }
    }

    /// The names of the expected folders that are not in `there`.
    fn without(&self, there: &[MailFolder]) -> HashSet<String> {
        let there: HashSet<&str> = there.iter().map(|folder| folder.name.as_str()).collect();
        self.0.keys().filter(|name| !there.contains(name.as_str())).cloned().collect()
    }
}

fn start(hash: &blake3::Hash) -> u64 {
    let mut start = [0; 8];
    start.copy_from_slice(&hash.as_bytes()[..8]);
    u64::from_be_bytes(start)
}

/// Compares a mailbox's messages with the expected ones, including their flags if `with_flags`. Reports each difference
/// as a problem, and returns the messages that were not found.
pub(super) async fn verify(
    admin: &AdminClient,
    address: &str,
    with_flags: bool,
    mut expected: Expected,
    tally: &Tally<'_>,
) -> Result<Sought, RestoreError> {
    expected.sort();
    let mut retries = RetryBudget::new();
    // Folders that cannot be requested, because a user has renamed or deleted them meanwhile.
    let mut gone = HashSet::new();
    let found = loop {
        match read_back(admin, retries.turn(), address, &expected, &gone, with_flags).await {
            Ok(found) => break found,
            Err((true, reason)) => retries.again(address, &reason).await?,
            Err((false, text)) => {
                let there = folders_now(admin, address, Vec::new()).await?;
                let lacking = there.map(|there| expected.without(&there)).unwrap_or_default();
                if lacking.len() <= gone.len() {
                    tally.problem(format!("{address} could not be read back: {text}"));
                    return Ok(Sought::default());
                }
                gone = lacking;
            }
        }
    };
    tally.verified(found.equal);
    found.problems.into_iter().for_each(|problem| tally.problem(problem));
    Ok(found.missing)
}

/// Accounts for the restored messages that verification did not find.
pub(super) async fn report_not_found(
    admin: &AdminClient,
    store: &Store,
    part: &Part,
    request: &RestoreRequest,
    unmet: Sought,
    tally: &Tally<'_>,
) -> Result<(), RestoreError> {
    if unmet.is_empty() {
        return Ok(());
    }
    let (address, messages) = (&part.to, unmet.len() as u64);
    if request.locked {
        // No user can have moved or deleted them.
        tally.problem(format!("{address}: {messages} messages were not found during verification"));
        return Ok(());
    }
    // Users are active meanwhile: moved messages stay where they are, and deleted ones stay deleted.
    match look_for(admin, store, part, request, unmet).await? {
        Ok(present) => tally.add(|restored| {
            restored.elsewhere += present.elsewhere;
            restored.deleted_since += messages - present.there - present.elsewhere;
        }),
        Err(reason) => tally.problem(format!("{address}: {reason}")),
    }
    Ok(())
}

#[derive(Debug, Default)]
struct Comparison {
    equal: u64,
    problems: Vec<String>,
    /// The messages that were not found.
    missing: Sought,
}

async fn read_back(
    admin: &AdminClient,
    turn: usize,
    address: &str,
    expected: &Expected,
    gone: &HashSet<String>,
    with_flags: bool,
) -> Result<Comparison, (bool, String)> {
    let wanted = || expected.0.iter().filter(|(name, _)| !gone.contains(*name));
    let mut check = Check::new(address, expected, with_flags);
    // How many of the folders are still to come.
    let mut coming = wanted().count();
    if coming == 0 {
        return Ok(check.end());
    }
    let known_before = |(name, folder): (&String, &OfFolder)| ExportedBefore {
        folder: name.clone(),
        uid_validity: folder.uid_validity,
        uid: folder.messages.first().map_or(0, |first| first.uid.saturating_sub(1)),
    };
    let request = ExportMailboxRequest {
        address: address.to_owned(),
        folders: wanted().map(|(name, _)| name.clone()).collect(),
        before: wanted().map(known_before).collect(),
        ..Default::default()
    };
    read_mailbox(admin, turn, request, &mut |item| {
        match item {
            Item::Folder(folder) => {
                check.close();
                check.open(&folder.name);
                coming = coming.saturating_sub(1);
            }
            Item::Message(message) => {
                check.close();
                if coming == 0 && check.is_past(message.uid) {
                    return ControlFlow::Break(());
                }
                check.reading = Some((message, blake3::Hasher::new()));
            }
            Item::Body(piece) => {
                if let Some((_, hasher)) = &mut check.reading {
                    hasher.update(&piece);
                }
            }
            Item::Totals(_) => {}
        }
        ControlFlow::Continue(())
    })
    .await?;
    check.close();
    Ok(check.end())
}

/// Exports a mailbox from the `turn`th mailnode, and passes each item to `take` until that breaks. An error holds
/// whether another node may succeed, and the reason.
pub(super) async fn read_mailbox(
    admin: &AdminClient,
    turn: usize,
    request: ExportMailboxRequest,
    take: &mut (dyn FnMut(Item) -> ControlFlow<()> + Send),
) -> Result<(), (bool, String)> {
    let (node, mut client) = admin.streaming(turn).ok_or((true, "no mailnode is available".to_owned()))?;
    let failed = |status: Status| streaming_failure(node, &status);
    let silent = |_| (true, format!("{node}: no response for {IDLE_TIMEOUT:?}"));
    let begun = timeout(IDLE_TIMEOUT, client.export_mailbox(request)).await.map_err(silent)?;
    let mut items = begun.map_err(failed)?.into_inner();
    let mut due = 0u64;
    while let Some(item) = timeout(IDLE_TIMEOUT, items.message()).await.map_err(silent)?.map_err(failed)? {
        let Some(item) = item.item else { continue };
        match &item {
            Item::Totals(totals) => due = totals.messages,
            Item::Message(_) => due = due.saturating_sub(1),
            Item::Folder(_) | Item::Body(_) => {}
        }
        if take(item).is_break() {
            return Ok(());
        }
    }
    match due {
        0 => Ok(()),
        // A node that aborts cannot report it, and the messages that did not arrive would count as deleted.
        due => Err((true, format!("{node}: {due} messages were not received"))),
    }
}

/// Compares message by message.
struct Check<'e> {
    address: &'e str,
    expected: &'e Expected,
    /// Whether flags are compared, which requires that no user can have changed them.
    with_flags: bool,
    /// Which messages were found, by folder.
    met: HashMap<&'e str, Vec<bool>>,
    /// The current folder, if any message is expected in it.
    folder: Option<(&'e str, &'e [Message])>,
    reading: Option<(MailMessage, blake3::Hasher)>,
    found: Comparison,
}

impl<'e> Check<'e> {
    fn new(address: &'e str, expected: &'e Expected, with_flags: bool) -> Self {
        let (met, found) = (HashMap::new(), Comparison::default());
        Self { address, expected, with_flags, met, folder: None, reading: None, found }
    }

    /// Starts the folder of the following messages.
    fn open(&mut self, folder: &str) {
        let found = self.expected.0.get_key_value(folder);
        self.folder = found.map(|(name, folder)| (name.as_str(), &folder.messages[..]));
    }

    /// Whether nothing is expected in this folder from a UID on.
    fn is_past(&self, uid: u32) -> bool {
        let last = self.folder.and_then(|(_, messages)| messages.last());
        last.is_none_or(|last| last.uid < uid)
    }

    fn close(&mut self) {
        let Some((message, hasher)) = self.reading.take() else { return };
        // New mail in the folder is ignored.
        let Some((folder, messages)) = self.folder else { return };
        let Ok(place) = messages.binary_search_by_key(&message.uid, |message| message.uid) else { return };
        self.met.entry(folder).or_insert_with(|| vec![false; messages.len()])[place] = true;
        let Message { print, flags, .. } = messages[place];
        let mark = Mark { date: message.internal_date, size: message.size };
        let what = if start(&hasher.finalize()) != print.content {
            "content differs"
        } else if mark != print.mark {
            "date differs"
        } else if self.with_flags && flags_hash(message.flags.iter().map(String::as_str)) != flags {
            "flags differ"
        } else {
            self.found.equal += 1;
            return;
        };
        let text = format!("{}: {folder}, UID {}: its {what} from the backup", self.address, message.uid);
        self.found.problems.push(text);
    }

    fn end(mut self) -> Comparison {
        for (name, folder) in &self.expected.0 {
            let met = self.met.get(name.as_str());
            let is_missing = |(place, _): &(usize, &Message)| !met.is_some_and(|met| met[*place]);
            let mut missing = folder.messages.iter().enumerate().filter(is_missing).peekable();
            if missing.peek().is_some() {
                self.found.missing.open(name.clone(), false);
            }
            missing.for_each(|(_, message)| self.found.missing.add(message.uid, message.print));
        }
        self.found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEEN: &str = "\\Seen";

    /// Its body is its UID.
    fn message(uid: u32) -> Message {
        let content = start(&blake3::hash(&[uid as u8]));
        let print = Print { content, mark: Mark { date: 5, size: 1 } };
        Message { uid, flags: flags_hash([SEEN].into_iter()), print }
    }

    #[test]
    fn what_differs_or_is_missing_is_told() {
        let mut expected = Expected::default();
        for uid in [5, 4, 3, 2, 1, 1] {
            expected.add("INBOX".to_owned(), message(uid));
        }
        expected.sort();
        let check = |with_flags| {
            let mut check = Check::new("a", &expected, with_flags);
            check.open("INBOX");
            for (uid, date, body, flag) in [
                (1, 5, 1u8, SEEN),
                (2, 5, 99, SEEN),
                (3, 6, 3, SEEN),
                (5, 5, 5, "\\Deleted"),
                (9, 5, 9, SEEN),
            ] {
                let flags = vec![flag.to_owned()];
                let message = MailMessage { uid, internal_date: date, size: 1, flags, ..Default::default() };
                let mut hasher = blake3::Hasher::new();
                hasher.update(&[body]);
                check.reading = Some((message, hasher));
                check.close();
            }
            check.end()
        };
        let found = check(true);
        assert_eq!(found.equal, 1);
        assert_eq!(
            found.problems,
            [
                "a: INBOX, UID 2: its content differs from the backup",
                "a: INBOX, UID 3: its date differs from the backup",
                "a: INBOX, UID 5: its flags differ from the backup",
            ]
        );
        let mut lacking = Sought::default();
        lacking.open("INBOX".to_owned(), false);
        lacking.add(4, message(4).print);
        assert_eq!(found.missing, lacking);
        assert_eq!(check(false).equal, 2, "people may have changed flags");
    }

    #[test]
    fn folders_that_went_meanwhile_are_known() {
        let mut expected = Expected::default();
        for folder in ["INBOX", "Projects"] {
            expected.add(folder.to_owned(), message(1));
        }
        let folder = |name: &str| MailFolder { name: name.to_owned(), ..MailFolder::default() };
        assert_eq!(expected.without(&[folder("INBOX")]), HashSet::from(["Projects".to_owned()]));
        assert!(expected.without(&[folder("INBOX"), folder("Projects"), folder("New")]).is_empty());
        let found = Check::new("a", &expected, true).end();
        assert_eq!(found.missing.len(), 2, "also what was not asked for");
    }
}
