//! Maildirs: one file for each message, with the flags in its name and keywords as Dovecot stores them.

mod file_name;
mod layout;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use async_trait::async_trait;
use quorumail_client::admin::source_of;
use tokio::sync::mpsc;

use self::{
    file_name::{FileName, former_unique},
    layout::Directory,
};
use super::{
    Candidate, FormerImport, ImportError, Read, Source, SourceFolder, blocking,
    entries::{Entries, Entry, Location},
    message_file::{MessageFile, modified},
    tree::{self, Child, skipped},
};

/// How long after the time in its name a file may still be written, in milliseconds.
const DELIVERY_TIME: i64 = 60_000;
const DAY: i64 = 86_400_000;

/// A Maildir with its folders.
pub struct Maildir {
    root: PathBuf,
    folders: Vec<Vec<Directory>>,
    entries: Entries,
    problems: Vec<String>,
}

impl Maildir {
    /// Nothing is read yet.
    pub fn new(root: PathBuf) -> Self {
        Self { root, folders: Vec::new(), entries: Entries::default(), problems: Vec::new() }
    }
}

#[async_trait]
impl Source for Maildir {
    async fn folders(&mut self) -> Result<Vec<SourceFolder>, ImportError> {
        let root = self.root.clone();
        let summaries;
        (summaries, self.folders, self.problems) = blocking(move || {
            let (folders, problems) = layout::folders(&root)?;
            let summaries = folders.iter().map(|(name, directories)| summary(name, directories)).collect();
            Ok((summaries, folders.into_values().collect(), problems))
        })
        .await?;
        Ok(summaries)
    }

    async fn open(&mut self, folder: usize) -> Result<(), ImportError> {
        let directories = self.folders[folder].clone();
        let (entries, problems) = blocking(move || Ok(index(&directories))).await?;
        self.entries = Entries::new(entries);
        self.problems.extend(problems);
        Ok(())
    }

    async fn page(&mut self) -> Result<Vec<Candidate>, ImportError> {
        Ok(self.entries.page())
    }

    async fn read(&mut self, wanted: &[Candidate], out: mpsc::Sender<Read>) -> Result<(), ImportError> {
        self.entries.read(wanted, out).await
    }

    fn take_problems(&mut self) -> Vec<String> {
        std::mem::take(&mut self.problems)
    }

    fn former_import(&self, candidate: &Candidate) -> Option<FormerImport> {
        self.entries.former(candidate)
    }
}

fn summary(name: &str, directories: &[Directory]) -> SourceFolder {
    // Problems are reported when the folder is opened.
    let files = directories.iter().flat_map(|directory| files(&directory.path, &mut Vec::new()));
    let (messages, bytes) =
        files.fold((0, 0), |(count, bytes), file| (count + 1, bytes + file.metadata.len()));
    SourceFolder {
        name: name.to_owned(),
        messages: Some(messages),
        bytes: Some(bytes),
        ..SourceFolder::default()
    }
}

/// The message files in `cur` and `new`.
fn files(dir: &Path, problems: &mut Vec<String>) -> Vec<Child> {
    let mut files = Vec::new();
    for part in layout::message_directories(dir) {
        let children = tree::list(&part, problems).map_err(|error| problems.push(error.to_string()));
        for child in children.unwrap_or_default() {
            let is_hidden = child.name.starts_with('.');
            // The name of a message ends in a host name, which can look like any extension.
            let is_numbered = child.name.starts_with(|c: char| c.is_ascii_digit());
            if child.metadata.is_dir() {
                problems.push(skipped(&child.path, "it is a directory among message files"));
            } else if (child.is_metadata() && !is_numbered) || (is_hidden && child.metadata.len() == 0) {
                continue;
            } else if is_hidden {
                problems
                    .push(skipped(&child.path, "it is hidden; if it is a message, remove the leading dot"));
            } else {
                files.push(child);
            }
        }
    }
    files
}

/// Returns the messages of a folder in the order of their arrival, and the problems.
fn index(directories: &[Directory]) -> (Vec<Entry>, Vec<String>) {
    let (mut entries, mut problems) = (Vec::new(), Vec::new());
    let mut first_by_name: HashMap<String, PathBuf> = HashMap::new();
    for directory in directories {
        let mut keywords = Keywords::read(&directory.path);
        let mut files = files(&directory.path, &mut problems);
        // Of files with the same name, the oldest keeps the source that earlier versions recorded for it.
        files.sort_by(|a, b| (modified(&a.metadata), &a.path).cmp(&(modified(&b.metadata), &b.path)));
        for file in files {
            let name = FileName::parse(&file.name);
            let mut source = source_of("maildir", &[name.unique.as_bytes()]);
            let mut former = Some(FormerImport {
                folder: directory.former_name.clone(),
                source: source_of("maildir", &[former_unique(&file.name).as_bytes()]),
            });
            // A repeated rsync leaves a message under its old and its new flags. Different messages must both arrive.
            let first = first_by_name.entry(name.unique.to_owned()).or_insert_with(|| file.path.clone());
            if *first != file.path {
                let hash = content_hash(&file.path);
                if hash != content_hash(first) {
                    (source, former) =
                        (source_of("maildir", &[name.unique.as_bytes(), hash.as_bytes()]), None);
                }
            }
            let mut flags = keywords.flags(name.letters);
            // Thunderbird keeps flags in the header.
            if file.name.ends_with(".eml") {
                flags.extend(MessageFile::read(&file.path).map(|file| file.flags()).unwrap_or_default());
            }
            let candidate = Candidate {
                source,
                label: file.path.display().to_string(),
                place: 0,
                flags,
                internal_date: arrival(&file, name.time()),
                size: file.metadata.len(),
            };
            entries.push(Entry { candidate, location: Location::File(file.path), former });
        }
        problems.extend(keywords.problem(&directory.path));
    }
    entries.sort_by_key(|entry| entry.candidate.internal_date);
    (entries, problems)
}

fn content_hash(path: &Path) -> blake3::Hash {
    blake3::hash(&MessageFile::read(path).map_or_else(String::into_bytes, |file| file.message))
}

/// The arrival time of a message in Unix milliseconds: the modification time of its file, unless copying reset that.
fn arrival(file: &Child, named: Option<i64>) -> i64 {
    let modified = modified(&file.metadata);
    // A copy that preserves times sets the modification time back, but cannot do so with the inode change time.
    let is_time_of_copy = file.metadata.ctime().saturating_mul(1000).abs_diff(modified) < DAY.unsigned_abs();
    let in_header = || MessageFile::read(&file.path).ok()?.date();
    match named {
        // A file can be older than its name: APPEND and COPY give old mail a new one.
        Some(named) if modified <= named + DELIVERY_TIME => modified,
        Some(named) if is_time_of_copy || in_header().is_some_and(|date| (date - named).abs() < DAY) => named,
        None if is_time_of_copy => in_header().filter(|date| *date < modified - DAY).unwrap_or(modified),
        _ => modified,
    }
}

/// The keywords of a directory. Each line of `dovecot-keywords` has the number of a letter and its keyword.
struct Keywords {
    by_letter: BTreeMap<char, String>,
    /// Letters that occur in file names but have no keyword.
    undefined: BTreeSet<char>,
}

impl Keywords {
    fn read(dir: &Path) -> Self {
        let text = fs::read(dir.join("dovecot-keywords")).unwrap_or_default();
        let parse = |line: &str| {
            let (number, word) = line.trim_start_matches('\u{feff}').split_once(' ')?;
            let letter = ('a'..='z').nth(number.parse().ok()?)?;
            Some((letter, word.trim().to_owned()))
        };
        let by_letter = String::from_utf8_lossy(&text).lines().filter_map(parse).collect();
        Self { by_letter, undefined: BTreeSet::new() }
    }

    fn flags(&mut self, letters: &str) -> Vec<String> {
        let is_undefined =
            |letter: &char| letter.is_ascii_lowercase() && !self.by_letter.contains_key(letter);
        self.undefined.extend(letters.chars().filter(is_undefined));
        let flag = |letter: char| match letter {
            'D' => Some("\\Draft"),
            'F' => Some("\\Flagged"),
            'R' => Some("\\Answered"),
            'S' => Some("\\Seen"),
            'T' => Some("\\Deleted"),
            'P' => Some("$Forwarded"),
            other => self.by_letter.get(&other).map(String::as_str),
        };
        letters.chars().filter_map(flag).map(str::to_owned).collect()
    }

    fn problem(&self, dir: &Path) -> Option<String> {
        let letters: String = self.undefined.iter().collect();
        let file = dir.join("dovecot-keywords");
        let reason = "messages are imported without those keywords";
        (!letters.is_empty())
            .then(|| format!("{} does not define the letters {letters:?}; {reason}", file.display()))
    }
}
