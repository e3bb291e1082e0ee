//! Writes Maildirs: folders as in Maildir++ (`.Projects.2026` next to `cur`), flags in the file names, keywords in
//! Dovecot's `dovecot-keywords`, and the internal date as the modification time. An existing message is left alone,
//! whatever its flags.
//!
//! A message stays under `tmp` until it is synced, and is then renamed. A file with its final name is therefore
//! complete even after a crash, and need not be written again.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    fs::{self, File},
    io::{self, Write as _},
    os::unix::fs::MetadataExt as _,
    panic::resume_unwind,
    path::{Path, PathBuf},
    sync::{
        Arc,
        mpsc::{Receiver, SyncSender, sync_channel},
    },
    thread::{self, JoinHandle},
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use parking_lot::Mutex;
use quorumail_store::{MessageMeta, Uid, UidValidity};

use super::{
    RestoreError,
    files::{Writer, failed, maildir_name},
};

/// The file that lists a folder's keywords, each with its number.
const KEYWORDS: &str = "dovecot-keywords";
/// Letters in the name of a file, in their order there: those of flags, then those of keywords.
const LETTERS: &str = "DFRSTabcdefghijklmnopqrstuvwxyz";
/// The index in [`LETTERS`] of the first keyword.
const FIRST_KEYWORD: usize = 5;
/// Most keywords that a folder's file names may carry: one for each of the letters a to z.
const MAX_KEYWORDS: usize = LETTERS.len() - FIRST_KEYWORD;
/// A sync is worthwhile for this many messages or bytes. Those that are written meanwhile form the next batch.
const NAMED_AT_ONCE: usize = 1000;
const NAMED_BYTES: u64 = 32 << 20;
/// Written messages that may wait for their rename. Further writers block.
const MAX_UNNAMED: usize = 1 << 13;
/// How many of a folder's existing messages are held in memory, at about 40 bytes each. The folder is read again for
/// the next ones.
const KNOWN_AT_ONCE: usize = 250_000;

/// A Maildir folder that is open for writing.
pub(super) struct Folder {
    place: Arc<Place>,
    /// The messages that it already had.
    existing: Existing,
    keywords: Vec<String>,
    /// Whether `keywords` has entries that the file lacks.
    has_new_keywords: bool,
}

struct Place {
    path: PathBuf,
    uid_validity: u32,
}

/// A message that a folder lacks.
pub(super) struct Entry {
    folder: Arc<Place>,
    /// Unix seconds.
    date: i64,
    uid: u32,
    letters: Letters,
}

/// A bit set of [`LETTERS`]; the lowest bit is the first letter.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Letters(u32);

impl fmt::Display for Letters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut set = LETTERS.chars().enumerate().filter(|(bit, _)| (self.0 >> bit) & 1 == 1);
        set.try_for_each(|(_, letter)| write!(f, "{letter}"))
    }
}

/// The UIDs and timestamps of the existing messages in one range of UIDs.
#[derive(Debug, Default)]
struct Existing {
    known: BTreeSet<(u32, i64)>,
    /// The exclusive end of the range; `None` for the last range.
    next: Option<u32>,
}

impl Existing {
    /// Reads up to `most` entries, starting at UID `from`. There may be more if all of them have that UID.
    fn read(place: &Place, from: u32, most: usize) -> Result<Self, RestoreError> {
        let mut existing = Self::default();
        for part in ["cur", "new"] {
            let part = place.path.join(part);
            for entry in fs::read_dir(&part).map_err(failed("read", &part))? {
                let name = entry.map_err(failed("read", &part))?.file_name();
                let found = name.to_str().and_then(|name| named(name, place.uid_validity));
                let is_next =
                    |(uid, _): &(u32, i64)| *uid >= from && existing.next.is_none_or(|next| *uid < next);
                existing.known.extend(found.filter(is_next));
                if existing.known.len() > most
                    && let Some((last, _)) = existing.known.last().copied()
                    && last > from
                {
                    // Entries with the same UID stay together.
                    drop(existing.known.split_off(&(last, i64::MIN)));
                    existing.next = Some(last);
                }
            }
        }
        Ok(existing)
    }
}

impl Folder {
    /// Opens a folder of the Maildir at `mailbox`, and creates it if necessary.
    pub(super) fn open(
        mailbox: &Path,
        name: &str,
        uid_validity: UidValidity,
        naming: &Naming,
    ) -> Result<Self, RestoreError> {
        let path = match name {
            "INBOX" => mailbox.to_owned(),
            _ => mailbox.join(format!(".{}", maildir_name(name))),
        };
        for part in ["cur", "new", "tmp"] {
            let part = path.join(part);
            fs::create_dir_all(&part).map_err(failed("create", &part))?;
        }
        naming.covers(&path)?;
        if path != mailbox {
            let mark = path.join("maildirfolder");
            fs::write(&mark, b"").map_err(failed("write", &mark))?;
        }
        let known = fs::read_to_string(path.join(KEYWORDS)).unwrap_or_default();
        let keywords = known.lines().filter_map(|line| line.split_once(' ')).map(|(_, word)| word.to_owned());
        let keywords = keywords.collect();
        let place = Arc::new(Place { path, uid_validity: uid_validity.0 });
        let existing = Existing::read(&place, 0, KNOWN_AT_ONCE)?;
        Ok(Self { place, existing, keywords, has_new_keywords: false })
    }

    /// Whether the loaded range of existing messages covers this UID.
    pub(super) fn knows(&self, uid: Uid) -> bool {
        self.existing.next.is_none_or(|next| uid.0 < next)
    }

    /// Loads the existing messages from this UID on. Call it when [`Folder::knows`] returns false; lower UIDs must not
    /// be queried afterwards.
    pub(super) fn look_from(&mut self, uid: Uid) -> Result<(), RestoreError> {
        self.existing = Existing::read(&self.place, uid.0, KNOWN_AT_ONCE)?;
        Ok(())
    }

    /// The entry to write for a message that it [`knows`](Folder::knows), or `None` if the message exists.
    pub(super) fn lacks(&mut self, meta: &MessageMeta) -> Option<Entry> {
        let mut entry = Entry {
            folder: Arc::clone(&self.place),
            date: meta.internal_date.0.div_euclid(1000),
            uid: meta.uid.0,
            letters: Letters::default(),
        };
        if self.existing.known.contains(&(entry.uid, entry.date)) {
            return None;
        }
        for flag in &meta.flags {
            let place = match flag.0.as_str() {
                "\\Draft" => Some(0),
                "\\Flagged" => Some(1),
                "\\Answered" => Some(2),
                "\\Seen" => Some(3),
                "\\Deleted" => Some(4),
                keyword => self.keyword(keyword).map(|number| FIRST_KEYWORD + number),
            };
            entry.letters.0 |= place.map_or(0, |place| 1 << place);
        }
        Some(entry)
    }

    /// The keyword's number; `None` if the folder has more keywords than there are letters.
    fn keyword(&mut self, keyword: &str) -> Option<usize> {
        let known = self.keywords.iter().position(|known| known.eq_ignore_ascii_case(keyword));
        if known.is_none() && self.keywords.len() < MAX_KEYWORDS {
            self.keywords.push(keyword.to_owned());
            self.has_new_keywords = true;
            return Some(self.keywords.len() - 1);
        }
        known.filter(|number| *number < MAX_KEYWORDS)
    }

    /// Call this before writing messages with new keywords, whose letters would otherwise be meaningless. The file is
    /// replaced atomically, because the existing messages depend on it.
    pub(super) fn save_keywords(&mut self) -> Result<(), RestoreError> {
        if !self.has_new_keywords {
            return Ok(());
        }
        let path = self.place.path.join(KEYWORDS);
        let lines: String =
            self.keywords.iter().enumerate().map(|(number, word)| format!("{number} {word}\n")).collect();
        let temporary = self.place.path.join("tmp").join(KEYWORDS);
        let write = || -> io::Result<()> {
            let mut file = File::create(&temporary)?;
            file.write_all(lines.as_bytes())?;
            // Skip the sync for new folders: there may be many, and none has messages that depend on the file yet.
            if path.exists() {
                file.sync_all()?;
            }
            fs::rename(&temporary, &path)
        };
        write().map_err(failed("write", &path))?;
        self.has_new_keywords = false;
        Ok(())
    }
}

/// The name of a message's file, without its flags.
fn message_name(seconds: i64, uid_validity: u32, uid: u32) -> String {
    format!("{seconds}.V{uid_validity}U{uid}.quorumail")
}

/// Parses the UID and the timestamp from a file name, if it is that of a restored message of this folder.
fn named(file: &str, uid_validity: u32) -> Option<(u32, i64)> {
    let name = file.split(':').next()?;
    let (seconds, rest) = name.split_once(".V")?;
    let uid = rest.strip_suffix(".quorumail")?.split_once('U')?.1;
    let (seconds, uid) = (seconds.parse().ok()?, uid.parse().ok()?);
    (message_name(seconds, uid_validity, uid) == name).then_some((uid, seconds))
}

impl Entry {
    pub(super) fn uid(&self) -> u32 {
        self.uid
    }

    /// Creates the temporary file.
    pub(super) fn begin(&self) -> Result<Draft, RestoreError> {
        let name = message_name(self.date, self.folder.uid_validity, self.uid);
        let temporary = self.folder.path.join("tmp").join(&name);
        let path = self.folder.path.join("cur").join(format!("{name}:2,{}", self.letters));
        let file = File::create(&temporary).map_err(failed("write", &path))?;
        let date = SystemTime::UNIX_EPOCH + Duration::from_secs(u64::try_from(self.date).unwrap_or(0));
        Ok(Draft { file, date, written: Written { temporary, path, bytes: 0 } })
    }
}

/// A message that is being written.
pub(super) struct Draft {
    file: File,
    date: SystemTime,
    written: Written,
}

/// A written message that has not been renamed yet.
pub(super) struct Written {
    temporary: PathBuf,
    path: PathBuf,
    bytes: u64,
}

impl Draft {
    pub(super) fn add(&mut self, piece: &[u8]) -> Result<(), RestoreError> {
        self.written.bytes += piece.len() as u64;
        self.file.write_all(piece).map_err(failed("write", &self.written.path))
    }

    /// Completes the file by setting its modification time.
    pub(super) fn end(self) -> Result<Written, RestoreError> {
        self.file.set_modified(self.date).map_err(failed("write", &self.written.path))?;
        Ok(self.written)
    }

    /// Discards a message whose body cannot be read completely.
    pub(super) fn give_up(self) {
        // A file left under `tmp` is not a message, and only wastes space.
        let _ = fs::remove_file(&self.written.temporary);
    }
}

/// One directory for each target file system, by device number. It is opened before any write, so that syncing it
/// reports all write errors.
type Disks = Mutex<BTreeMap<u64, Arc<File>>>;

/// Syncs and renames messages in batches, while others are being written.
pub(super) struct Naming {
    written: SyncSender<Written>,
    disks: Arc<Disks>,
    thread: JoinHandle<Result<(), RestoreError>>,
}

impl Naming {
    /// # Panics
    /// If no thread can be spawned.
    pub(super) fn new() -> Self {
        let (send, written) = sync_channel(MAX_UNNAMED);
        let disks = Arc::new(Disks::default());
        let known = Arc::clone(&disks);
        let run = move || name_all(&written, &known);
        let thread =
            thread::Builder::new().name("maildir".to_owned()).spawn(run).expect("a thread can be made");
        Self { written: send, disks, thread }
    }

    /// Registers a directory that messages may be written to.
    fn covers(&self, path: &Path) -> Result<(), RestoreError> {
        let open = || -> io::Result<(u64, File)> {
            let dir = File::open(path)?;
            Ok((dir.metadata()?.dev(), dir))
        };
        let (disk, dir) = open().map_err(failed("open", path))?;
        self.disks.lock().entry(disk).or_insert_with(|| Arc::new(dir));
        Ok(())
    }

    /// Queues a message. Returns false if the thread has failed; [`Naming::end`] returns the error.
    pub(super) fn add(&self, message: Written) -> bool {
        self.written.send(message).is_ok()
    }

    /// Blocks until all messages are renamed, and the renames are synced.
    pub(super) fn end(self) -> Result<(), RestoreError> {
        drop(self.written);
        self.thread.join().unwrap_or_else(|panic| resume_unwind(panic))
    }
}

fn name_all(written: &Receiver<Written>, disks: &Disks) -> Result<(), RestoreError> {
    let mut named: Vec<Written> = Vec::new();
    loop {
        let next = take_written(written);
        let names = named.iter().filter_map(|message| message.path.parent());
        sync(disks, next.iter().map(|message| message.temporary.as_path()).chain(names))?;
        if next.is_empty() {
            return Ok(());
        }
        for Written { temporary, path, .. } in &next {
            fs::rename(temporary, path).map_err(failed("rename to", path))?;
        }
        named = next;
    }
}

/// The next batch to rename; empty at the end.
fn take_written(written: &Receiver<Written>) -> Vec<Written> {
    let (mut taken, mut bytes) = (Vec::new(), 0);
    while taken.len() < NAMED_AT_ONCE && bytes < NAMED_BYTES {
        let Ok(message) = written.recv() else { return taken };
        bytes += message.bytes;
        taken.push(message);
    }
    taken.extend(written.try_iter().take(MAX_UNNAMED));
    taken
}

/// Syncs files and directories, with one call per file system where the operating system supports that.
fn sync<'p>(disks: &Disks, changed: impl Iterator<Item = &'p Path>) -> Result<(), RestoreError> {
    let disks: Vec<Arc<File>> = disks.lock().values().cloned().collect();
    quorumail_os::sync_batch(&disks, changed)
        .map_err(|source| RestoreError::Io { action: "flush messages to disk".to_owned(), source })
}

/// Writes one mailbox, message by message.
pub(super) struct Maildir {
    root: PathBuf,
    naming: Option<Naming>,
    folder: Option<Folder>,
}

impl Maildir {
    pub(super) fn new(root: PathBuf) -> Self {
        Self { root, naming: None, folder: None }
    }
}

impl Writer for Maildir {
    fn folder(&mut self, uid_validity: UidValidity, name: &str) -> Result<(), RestoreError> {
        let naming = self.naming.get_or_insert_with(Naming::new);
        self.folder = Some(Folder::open(&self.root, name, uid_validity, naming)?);
        Ok(())
    }

    fn message(&mut self, meta: &MessageMeta, body: &Bytes) -> Result<bool, RestoreError> {
        let (Some(folder), Some(naming)) = (&mut self.folder, &self.naming) else { return Ok(false) };
        if !folder.knows(meta.uid) {
            folder.look_from(meta.uid)?;
        }
        let Some(entry) = folder.lacks(meta) else { return Ok(false) };
        folder.save_keywords()?;
        let mut draft = entry.begin()?;
        draft.add(body)?;
        if !naming.add(draft.end()?) {
            self.naming.take().map_or(Ok(()), Naming::end)?;
        }
        Ok(true)
    }

    fn end(self: Box<Self>) -> Result<(), RestoreError> {
        self.naming.map_or(Ok(()), Naming::end)
    }
}

#[cfg(test)]
mod tests {
    use quorumail_store::{Flag, ModSeq, Timestamp, Uid};

    use super::*;

    fn meta(uid: u32, flags: &[&str]) -> MessageMeta {
        MessageMeta {
            uid: Uid(uid),
            mod_seq: ModSeq(1),
            flags: flags.iter().map(|flag| Flag((*flag).to_owned())).collect(),
            internal_date: Timestamp(1_600_000_000_000),
            size: 1,
        }
    }

    fn names(dir: &Path) -> Vec<String> {
        let mut names: Vec<String> = fs::read_dir(dir)
            .unwrap()
            .map(|e| e.unwrap().file_name().to_string_lossy().into_owned())
            .collect();
        names.sort();
        names
    }

    #[test]
    fn a_maildir_has_flags_keywords_and_dates_and_is_not_filled_twice() {
        let dir = tempfile::tempdir().unwrap();
        let body = Bytes::from_static(b"Subject: x\r\n\r\ny\r\n");
        let fill = || {
            let mut maildir = Maildir::new(dir.path().to_owned());
            maildir.folder(UidValidity(7), "INBOX").unwrap();
            let first = maildir.message(&meta(1, &["\\Seen", "\\Flagged", "$Forwarded"]), &body).unwrap();
            maildir.folder(UidValidity(7), "A.b/2026").unwrap();
            maildir.message(&meta(2, &[]), &body).unwrap();
            Box::new(maildir).end().unwrap();
            first
        };
        assert!(fill());
        let cur = dir.path().join("cur");
        assert_eq!(names(&cur), ["1600000000.V7U1.quorumail:2,FSa"]);
        let path = cur.join("1600000000.V7U1.quorumail:2,FSa");
        assert_eq!(fs::read(&path).unwrap(), body);
        let modified = fs::metadata(&path).unwrap().modified().unwrap();
        assert_eq!(modified.duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs(), 1_600_000_000);
        assert_eq!(fs::read_to_string(dir.path().join(KEYWORDS)).unwrap(), "0 $Forwarded\n");
        assert_eq!(names(&dir.path().join(".A%2Eb.2026/cur")), ["1600000000.V7U2.quorumail:2,"]);

        // A client has read the message since, and it is left unchanged.
        fs::rename(&path, cur.join("1600000000.V7U1.quorumail:2,S")).unwrap();
        assert!(!fill());
        assert_eq!(names(&cur), ["1600000000.V7U1.quorumail:2,S"]);
    }

    #[test]
    fn only_what_a_restore_of_the_folder_wrote_counts_as_there() {
        assert_eq!(named("1600000000.V7U12.quorumail:2,FS", 7), Some((12, 1_600_000_000)));
        assert_eq!(named(&message_name(-5, 7, 12), 7), Some((12, -5)));
        for other in [
            "1600000000.V8U12.quorumail:2,S",
            "01600000000.V7U12.quorumail",
            "1600000000.V7U+12.quorumail",
            "1600000000.V7U12.quorumail.old",
            "1600000000.M1P2.host",
            "",
        ] {
            assert_eq!(named(other, 7), None, "{other}");
        }
    }

    #[test]
    fn of_a_large_folder_a_part_is_known_at_a_time() {
        let dir = tempfile::tempdir().unwrap();
        let place = Place { path: dir.path().to_owned(), uid_validity: 7 };
        for part in ["cur", "new"] {
            fs::create_dir(dir.path().join(part)).unwrap();
        }
        let mut all = BTreeSet::new();
        for uid in 1..=20 {
            // Two files with one UID: the folder was once lost, and its UIDs restarted.
            for seconds in [5, 6].into_iter().take(if uid % 3 == 0 { 2 } else { 1 }) {
                let part = if uid % 2 == 0 { "cur" } else { "new" };
                fs::write(dir.path().join(part).join(message_name(seconds, 7, uid)), b"").unwrap();
                all.insert((uid, seconds));
            }
        }
        let (mut found, mut from) = (BTreeSet::new(), Some(0));
        while let Some(first) = from {
            let existing = Existing::read(&place, first, 5).unwrap();
            assert!((1..=5).contains(&existing.known.len()), "{existing:?}");
            found.extend(existing.known);
            from = existing.next;
        }
        assert_eq!(found, all);
    }

    #[test]
    fn what_is_only_half_written_is_no_message_and_keeps_the_meaning_of_its_letters() {
        let dir = tempfile::tempdir().unwrap();
        let open = |naming: &Naming| Folder::open(dir.path(), "INBOX", UidValidity(7), naming).unwrap();
        let naming = Naming::new();
        let mut folder = open(&naming);
        let first = folder.lacks(&meta(1, &["b", "a"])).unwrap();
        folder.save_keywords().unwrap();
        first.begin().unwrap().add(b"Subj").unwrap();
        // As if it had been killed.
        naming.end().unwrap();
        assert_eq!(names(&dir.path().join("cur")), [""; 0]);

        let naming = Naming::new();
        let mut folder = open(&naming);
        assert!(folder.lacks(&meta(1, &[])).is_some());
        let second = folder.lacks(&meta(2, &["a"])).unwrap();
        let mut draft = second.begin().unwrap();
        draft.add(b"Subject: ").unwrap();
        draft.add(b"x\r\n").unwrap();
        assert!(naming.add(draft.end().unwrap()));
        naming.end().unwrap();
        let keywords = fs::read_to_string(dir.path().join(KEYWORDS)).unwrap();
        let number = keywords.lines().position(|line| line.ends_with(" a")).unwrap();
        let letter = ["a", "b"][number];
        let name = format!("1600000000.V7U2.quorumail:2,{letter}");
        assert_eq!(names(&dir.path().join("cur")), [name.as_str()]);
        assert_eq!(fs::read(dir.path().join("cur").join(name)).unwrap(), b"Subject: x\r\n");
    }

    #[test]
    fn new_keywords_leave_the_old_ones_whole_until_they_take_their_place() {
        let (dir, naming) = (tempfile::tempdir().unwrap(), Naming::new());
        let mut folder = Folder::open(dir.path(), "INBOX", UidValidity(7), &naming).unwrap();
        let mut save = |keyword| {
            folder.lacks(&meta(1, &[keyword])).unwrap();
            folder.save_keywords().unwrap();
        };
        let path = dir.path().join(KEYWORDS);
        save("a");
        let before = dir.path().join("before");
        fs::hard_link(&path, &before).unwrap();
        save("b");
        assert_eq!(fs::read_to_string(&before).unwrap(), "0 a\n", "it is not written over");
        assert_eq!(fs::read_to_string(&path).unwrap(), "0 a\n1 b\n");
        naming.end().unwrap();
    }

    #[test]
    fn more_keywords_than_letters_are_left_out() {
        let (dir, naming) = (tempfile::tempdir().unwrap(), Naming::new());
        let mut folder = Folder::open(dir.path(), "INBOX", UidValidity(7), &naming).unwrap();
        for number in 0..30 {
            folder.lacks(&meta(number, &[&format!("k{number}")]));
        }
        let letters =
            |folder: &mut Folder, flags: &[&str]| folder.lacks(&meta(99, flags)).unwrap().letters.to_string();
        assert_eq!(letters(&mut folder, &["k25", "K0", "k26", "\\Deleted", "\\Draft"]), "DTaz");
        naming.end().unwrap();
    }

    #[test]
    fn a_message_that_cannot_get_its_name_is_an_error_at_the_latest_when_it_ends() {
        let dir = tempfile::tempdir().unwrap();
        let mut maildir = Maildir::new(dir.path().to_owned());
        maildir.folder(UidValidity(7), "INBOX").unwrap();
        maildir.message(&meta(1, &[]), &Bytes::from_static(b"x")).unwrap();
        fs::remove_dir(dir.path().join("cur")).unwrap();
        let error = Box::new(maildir).end().unwrap_err().to_string();
        assert!(error.starts_with("failed to rename to ") && error.contains("V7U1"), "{error}");
    }
}
