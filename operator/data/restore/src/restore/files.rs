//! Writes mail to files: for a restore with only the bucket and the key, and for the export of a live mailbox.
//!
//! The formats are Maildir, with a directory for each address, and mboxrd, with a file for each folder. Existing data
//! is never overwritten.

use std::{
    fs::{self, File},
    io::{self, BufReader, BufWriter, Read as _, Write as _},
    path::{Path, PathBuf},
    time::Instant,
};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use jiff::{Timestamp as Date, tz::TimeZone};
use quorumail_backup::RepositoryConfig;
use quorumail_message::mutf7;
use quorumail_store::{MessageMeta, UidValidity};

use super::{
    MAILBOXES_AT_ONCE, Opened, RestoreError, RestoreProgress, RestoreRequest, Restored, Tally,
    maildir::Maildir,
    pack_order,
    scope::{self, Parts},
    walk::{self, Ahead, Item, joined},
};

/// RFC 4155: the time in the first line of a message.
const MBOX_TIME: &str = "%a %b %e %H:%M:%S %Y";
/// Longest file name in bytes, without a Maildir folder's leading `.` or the `.mbox` suffix. File systems allow 255.
const MAX_NAME: usize = 250;
/// Digits of the hash in a name that was too long.
const HASH_DIGITS: usize = 32;

/// The output format and path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Files {
    /// A Maildir for each address in this directory.
    Maildir(PathBuf),
    /// One file, where one folder is restored; a directory with a file for each folder of each address otherwise.
    Mbox(PathBuf),
}

impl Files {
    /// Returns a writer for one mailbox. For an mbox with `one_folder`, the path names the file itself.
    pub fn writer(&self, address: &str, one_folder: bool) -> Box<dyn Writer> {
        match self {
            Self::Maildir(dir) => Box::new(Maildir::new(dir.join(file_name(address)))),
            Self::Mbox(path) => Box::new(Mbox::new(path, address, one_folder)),
        }
    }
}

/// Restores a backup into Maildirs or mboxes, without a cluster.
///
/// # Errors
/// When the restore cannot continue. Single lost messages are reported as problems in the result.
pub async fn restore_to_files(
    repository: &RepositoryConfig,
    request: &RestoreRequest,
    files: &Files,
    progress: &(dyn Fn(RestoreProgress) + Send + Sync),
) -> Result<Restored, RestoreError> {
    let begun = Instant::now();
    request.scope.check(request)?;
    let directory = Opened::new(repository, request).await?;
    let mut parts = directory.parts(request)?;
    let tally = Tally::new(progress, &parts);
    directory.report_damage(&tally);
    directory.leave_out_missing(&mut parts, &tally);
    let groups = parts.groups(None);
    if groups.is_empty() {
        return Ok(tally.finish(&directory, begun, false));
    }
    let opened = directory.with_partitions(&groups, &mut parts, &request.scope, &tally).await?;
    // Frees its caches.
    drop(directory);
    opened.count(&parts, &request.scope, &tally).await?;
    match files {
        Files::Maildir(dir) => pack_order::restore(&opened, parts.mailboxes, request, dir, &tally).await?,
        Files::Mbox(_) => restore_in_order(&opened, &parts, request, files, &tally).await?,
    }
    Ok(tally.finish(&opened, begun, false))
}

/// Restores several mailboxes concurrently, each message by message.
async fn restore_in_order(
    opened: &Opened,
    parts: &Parts,
    request: &RestoreRequest,
    files: &Files,
    tally: &Tally<'_>,
) -> Result<(), RestoreError> {
    let ahead = Ahead::new(&opened.loaded);
    let write_one = async |part: &scope::Part| {
        let address = part.to.to_lowercase();
        let one_folder = matches!(request.scope, scope::Scope::Folder { .. });
        let mut writer = files.writer(&address, one_folder);
        let mut items = walk::walk(opened.store(), part, request, &ahead, None);
        let mut folders = 0;
        while let Some(item) = items.recv().await {
            let (next, is_folder) = write(writer, item?, tally, &address).await?;
            writer = next;
            folders += u64::from(is_folder);
        }
        joined(tokio::task::spawn_blocking(move || writer.end()).await)?;
        tally.mailbox_done();
        Ok::<_, RestoreError>(folders)
    };
    let written = stream::iter(&parts.mailboxes).map(write_one).buffer_unordered(MAILBOXES_AT_ONCE);
    let folders = written.try_fold(0, async |all, folders| Ok(all + folders)).await?;
    tally.add(|restored| restored.folders = folders);
    Ok(())
}

/// Writes one item. Returns the writer, and whether the item was a folder.
async fn write(
    mut writer: Box<dyn Writer>,
    item: Item,
    tally: &Tally<'_>,
    address: &str,
) -> Result<(Box<dyn Writer>, bool), RestoreError> {
    match item {
        Item::Lost(uid, reason) => {
            tally.problem(lost(address, uid.0, &reason));
            tally.looked_at(1, 0);
            Ok((writer, false))
        }
        Item::Folder(info, name) => {
            let write = move || writer.folder(info.uid_validity, &name).map(|()| writer);
            Ok((joined(tokio::task::spawn_blocking(write).await)?, true))
        }
        Item::Message(meta, body, room) => {
            let size = u64::from(meta.size);
            let write = move || {
                let added = writer.message(&meta, &body)?;
                drop(room);
                Ok::<_, RestoreError>((writer, added))
            };
            let (writer, added) = joined(tokio::task::spawn_blocking(write).await)?;
            tally.add(|restored| match added {
                true => {
                    restored.messages += 1;
                    restored.bytes += size;
                }
                false => restored.already_there += 1,
            });
            tally.looked_at(1, size);
            Ok((writer, false))
        }
    }
}

/// Writes one mailbox, folder by folder.
pub trait Writer: Send {
    /// Starts the folder that the following messages belong to.
    fn folder(&mut self, uid_validity: UidValidity, name: &str) -> Result<(), RestoreError>;
    /// Writes a message, unless it exists already. Returns whether it was added.
    fn message(&mut self, meta: &MessageMeta, body: &Bytes) -> Result<bool, RestoreError>;
    /// Makes everything durable.
    fn end(self: Box<Self>) -> Result<(), RestoreError>;
}

/// The problem with a message whose body cannot be read.
pub(super) fn lost(address: &str, uid: u32, reason: &str) -> String {
    format!("{address}: the message with UID {uid}: {reason}")
}

pub(super) fn failed(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> RestoreError {
    move |source| RestoreError::Io { action: format!("{action} {}", path.display()), source }
}

/// A unique file name for a folder: its levels joined by `.`, as in Maildir++. A dot within a level is escaped.
fn dotted(name: &str) -> String {
    let levels: Vec<_> = name.split('/').map(|level| escaped(level).replace('.', "%2E")).collect();
    levels.join(".")
}

/// The name of a folder's mbox, in UTF-8.
fn mbox_name(name: &str) -> String {
    shortened(&dotted(name), str::to_owned)
}

/// The name of a Maildir folder, in modified UTF-7 (RFC 3501 5.1.3), the only form that servers open.
pub(super) fn maildir_name(name: &str) -> String {
    shortened(&dotted(name), mutf7::encode)
}

/// A unique file name for an address.
pub(super) fn file_name(address: &str) -> String {
    shortened(&escaped(address), str::to_owned)
}

/// Encodes a name with `written`. One that is too long is truncated, and gets `%~` and a hash of the whole. No other
/// name contains `%~`.
fn shortened(name: &str, written: fn(&str) -> String) -> String {
    let whole = written(name);
    if whole.len() <= MAX_NAME {
        return whole;
    }
    let room = MAX_NAME - HASH_DIGITS - "%~".len();
    let beginnings = name.char_indices().map(|(end, _)| written(&name[..end]));
    let beginning = beginnings.take_while(|beginning| beginning.len() <= room).last().unwrap_or_default();
    let hash = blake3::hash(name.as_bytes()).to_hex();
    format!("{beginning}%~{}", &hash[..HASH_DIGITS])
}

/// Percent-encodes the characters that are special in file names.
fn escaped(name: &str) -> String {
    let mut out = String::with_capacity(name.len());
    for c in name.chars() {
        match c {
            '/' | '%' | '\0'..='\x1f' | '\x7f' => out.push_str(&format!("%{:02X}", u32::from(c))),
            c => out.push(c),
        }
    }
    match out.as_str() {
        "." | ".." => out.replace('.', "%2E"),
        _ => out,
    }
}

struct Mbox {
    /// The file for all folders, if there is only one.
    one_file: Option<PathBuf>,
    dir: PathBuf,
    out: Option<MboxFile>,
}

/// An append-only mbox. Its existing content must be a prefix of the output, as after an interrupted run.
struct MboxFile {
    path: PathBuf,
    /// The existing content that remains to be compared.
    held: io::Take<BufReader<File>>,
    out: BufWriter<File>,
}

impl MboxFile {
    fn open(path: PathBuf) -> Result<Self, RestoreError> {
        let out = File::options().append(true).create(true).open(&path).map_err(failed("create", &path))?;
        let length = out.metadata().map_err(failed("read", &path))?.len();
        let held = BufReader::new(File::open(&path).map_err(failed("read", &path))?).take(length);
        Ok(Self { path, held, out: BufWriter::new(out) })
    }

    /// Returns whether any bytes of the message were missing.
    fn add(&mut self, meta: &MessageMeta, body: &[u8]) -> Result<bool, RestoreError> {
        if self.held.limit() == 0 {
            mbox_message(&mut self.out, meta, body).map_err(failed("write", &self.path))?;
            return Ok(true);
        }
        let (mut message, mut there) = (Vec::new(), Vec::new());
        mbox_message(&mut message, meta, body).map_err(failed("write", &self.path))?;
        let mut held = (&mut self.held).take(message.len() as u64);
        held.read_to_end(&mut there).map_err(failed("read", &self.path))?;
        let rest = message.strip_prefix(there.as_slice()).ok_or_else(|| self.holds_other_mail())?;
        self.out.write_all(rest).map_err(failed("write", &self.path))?;
        Ok(!rest.is_empty())
    }

    fn holds_other_mail(&self) -> RestoreError {
        let path = self.path.display();
        RestoreError::Target(format!(
            "{path} contains other mail and was left unchanged; choose another path, or remove it"
        ))
    }

    fn close(self) -> Result<(), RestoreError> {
        if self.held.limit() > 0 {
            return Err(self.holds_other_mail());
        }
        let file = self.out.into_inner().map_err(io::IntoInnerError::into_error);
        file.and_then(|file| file.sync_all()).map_err(failed("write", &self.path))
    }
}

impl Mbox {
    fn new(path: &Path, address: &str, one_folder: bool) -> Self {
        let one_file = one_folder.then(|| path.to_owned());
        Self { one_file, dir: path.join(file_name(address)), out: None }
    }

    fn close(&mut self) -> Result<(), RestoreError> {
        self.out.take().map_or(Ok(()), MboxFile::close)
    }
}

impl Writer for Mbox {
    fn folder(&mut self, _: UidValidity, name: &str) -> Result<(), RestoreError> {
        if self.one_file.is_some() && self.out.is_some() {
            return Ok(());
        }
        self.close()?;
        let path = match &self.one_file {
            Some(path) => path.clone(),
            None => {
                fs::create_dir_all(&self.dir).map_err(failed("create", &self.dir))?;
                self.dir.join(format!("{}.mbox", mbox_name(name)))
            }
        };
        self.out = Some(MboxFile::open(path)?);
        Ok(())
    }

    fn message(&mut self, meta: &MessageMeta, body: &Bytes) -> Result<bool, RestoreError> {
        self.out.as_mut().map_or(Ok(false), |out| out.add(meta, body))
    }

    fn end(mut self: Box<Self>) -> Result<(), RestoreError> {
        self.close()
    }
}

/// One message in the mboxrd form: lines end with LF, and one that looks like the start of a message gets a `>`.
pub fn mbox_message(out: &mut impl io::Write, meta: &MessageMeta, body: &[u8]) -> io::Result<()> {
    let date = Date::from_millisecond(meta.internal_date.0).unwrap_or(Date::UNIX_EPOCH);
    let date = date.to_zoned(TimeZone::UTC).strftime(MBOX_TIME).to_string();
    writeln!(out, "From MAILER-DAEMON {date}")?;
    let has = |flag: &str| meta.flags.iter().any(|known| known.0 == flag);
    let mut headers = format!("Status: {}O\n", if has("\\Seen") { "R" } else { "" });
    let marks: String = [("\\Answered", 'A'), ("\\Flagged", 'F'), ("\\Draft", 'T'), ("\\Deleted", 'D')]
        .into_iter()
        .filter(|(flag, _)| has(flag))
        .map(|(_, mark)| mark)
        .collect();
    if !marks.is_empty() {
        headers.push_str(&format!("X-Status: {marks}\n"));
    }
    let keywords: Vec<&str> =
        meta.flags.iter().map(|flag| flag.0.as_str()).filter(|flag| !flag.starts_with('\\')).collect();
    if !keywords.is_empty() {
        headers.push_str(&format!("X-Keywords: {}\n", keywords.join(" ")));
    }
    out.write_all(headers.as_bytes())?;
    for line in body.split_inclusive(|byte| *byte == b'\n') {
        let quoted = line.iter().position(|byte| *byte != b'>').unwrap_or(0);
        if line[quoted..].starts_with(b"From ") {
            out.write_all(b">")?;
        }
        match line.strip_suffix(b"\r\n") {
            Some(text) => {
                out.write_all(text)?;
                out.write_all(b"\n")?;
            }
            None => out.write_all(line)?,
        }
    }
    if !body.ends_with(b"\n") {
        out.write_all(b"\n")?;
    }
    out.write_all(b"\n")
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

    #[test]
    fn an_mbox_is_quoted_so_that_every_message_can_be_told() {
        let mut out = Vec::new();
        let body = b"Subject: x\r\n\r\nFrom here\r\n>From there\r\nFromage\r\nend";
        mbox_message(&mut out, &meta(1, &["\\Seen", "\\Answered", "label"]), body).unwrap();
        let text = String::from_utf8(out).unwrap();
        assert_eq!(
            text,
            "From MAILER-DAEMON Sun Sep 13 12:26:40 2020\nStatus: RO\nX-Status: A\nX-Keywords: label\n\
             Subject: x\n\n>From here\n>>From there\nFromage\nend\n\n"
        );
    }

    #[test]
    fn an_mbox_that_was_broken_off_is_completed_and_one_with_other_mail_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("sent.mbox");
        let write = |bodies: &[&'static str]| {
            let mut writer = Files::Mbox(path.clone()).writer("a@example.org", true);
            writer.folder(UidValidity(1), "Sent")?;
            let add = |body: &&'static str| writer.message(&meta(1, &[]), &Bytes::from(*body));
            let added = bodies.iter().map(add).collect::<Result<Vec<_>, _>>()?;
            writer.end().map(|()| added)
        };
        assert_eq!(write(&["one", "two"]).unwrap(), [true, true]);
        let whole = fs::read(&path).unwrap();
        for length in 0..=whole.len() {
            fs::write(&path, &whole[..length]).unwrap();
            assert_eq!(write(&["one", "two"]).unwrap(), [length < whole.len() / 2, length < whole.len()]);
            assert_eq!(fs::read(&path).unwrap(), whole, "broken off at {length}");
        }
        for other in [&["one", "2", "three"][..], &["one"], &[]] {
            let refusal = write(other).unwrap_err().to_string();
            assert!(refusal.contains("sent.mbox contains other mail"), "{refusal}");
            assert_eq!(fs::read(&path).unwrap(), whole);
        }
    }

    #[test]
    fn names_cannot_lead_out_of_the_directory() {
        for (name, file) in [("..", "%2E%2E"), ("a/b", "a%2Fb"), ("alice@example.org", "alice@example.org")] {
            assert_eq!(file_name(name), file);
        }
        for (name, file) in [
            ("../x", "%2E%2E.x"),
            ("a.b", "a%2Eb"),
            ("100%/2026", "100%25.2026"),
            ("bob@example.org/Sent", "bob@example%2Eorg.Sent"),
            ("Entwürfe", "Entwürfe"),
        ] {
            assert_eq!(mbox_name(name), file);
        }
        assert_eq!(maildir_name("Entwürfe.alt/R&D"), "Entw&APw-rfe%2Ealt.R&-D");
    }

    #[test]
    fn names_that_are_too_long_for_a_file_are_cut_and_stay_different() {
        // The longest name that IMAP allows, which escaping the dots makes longer still.
        let long = format!("{0}/{0}/{0}/{1}", "ä.".repeat(80), "x".repeat(200));
        let (one, other) = (mbox_name(&format!("{long}1")), mbox_name(&format!("{long}2")));
        assert!(one.len() <= MAX_NAME && one.starts_with("ä%2Eä") && one != other, "{one} {other}");
        let cut = maildir_name(&"ä".repeat(120));
        assert!(
            cut.len() <= MAX_NAME && mutf7::decode(&cut).is_some_and(|name| name.contains("ää%~")),
            "{cut}"
        );
        let address = format!("{}@example.org", "/".repeat(100));
        assert!(file_name(&address).len() <= MAX_NAME);
        let fits = "x".repeat(MAX_NAME);
        assert_eq!(mbox_name(&fits), fits);
    }
}
