//! Lists the directories of a source, and records everything in them that is skipped although it might hold mail.

use std::{
    collections::HashSet,
    fmt::Display,
    fs::{self, Metadata},
    path::{Path, PathBuf},
};

use super::{ImportError, failed};

/// Directory levels below the root.
const MAX_DEPTH: usize = 32;
/// Indexes and settings of mail programs and file managers, in lower case. `*` at either end matches anything.
const METADATA_FILES: &[&str] = &[
    // Dovecot
    "dovecot.index*",
    "dovecot.list.index*",
    "dovecot.mailbox.log*",
    "dovecot-uid*",
    "dovecot-keywords*",
    "dovecot-acl*",
    "dovecot-attributes",
    "dovecot-quota",
    "dovecot-shared",
    "dovecot-virtual",
    ".dovecot*",
    "subscriptions",
    ".subscriptions",
    "*.sieve",
    "*.svbin",
    "*.sieve.log",
    "*.lock",
    // Courier, qmail, UW IMAP
    "maildirfolder",
    "maildirsize",
    "courierimap*",
    "courierpop3*",
    ".qmail*",
    ".mailboxlist",
    // mbsync, mu, KMail, Evolution
    ".uidvalidity",
    ".mbsyncstate*",
    ".isyncuidmap.db",
    ".noindex",
    "*.index",
    "*.index.ids",
    "*.index.data",
    "*.cmeta",
    "*.ev-summary*",
    // Thunderbird
    "*.msf",
    "msgfilterrules.dat",
    "popstate.dat",
    "filterlog.html",
    "junklog.html",
    "feeds.json",
    "feeditems.json",
    // Apple Mail, Google Takeout
    "table_of_contents",
    "*.plist",
    "archive_browser.html",
    // File managers
    ".ds_store",
    "._*",
    "thumbs.db",
    "desktop.ini",
    ".directory",
];
/// Directories with nothing but such files.
const METADATA_DIRECTORIES: &[&str] = &[
    ".git",
    "courierimapkeywords",
    "courierimaphieracl",
    "xapian-indexes",
    "fts-flatcurve",
    "lucene-indexes",
    ".notmuch",
    "*.mozmsgs",
    "__macosx",
];

/// A file or directory.
pub(super) struct Child {
    pub(super) name: String,
    pub(super) path: PathBuf,
    pub(super) metadata: Metadata,
}

impl Child {
    /// Whether the name of this file shows that it holds no mail.
    pub(super) fn is_metadata(&self) -> bool {
        matches_any(METADATA_FILES, &self.name)
    }
}

fn matches_any(patterns: &[&str], name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    patterns.iter().any(|pattern| match (pattern.strip_prefix('*'), pattern.strip_suffix('*')) {
        (Some(_), Some(_)) => name.contains(pattern.trim_matches('*')),
        (Some(end), None) => name.ends_with(end),
        (None, Some(start)) => name.starts_with(start),
        (None, None) => name == *pattern,
    })
}

/// The files and directories in `dir`, sorted by name. Entries that cannot be read are added to `problems`.
pub(super) fn list(dir: &Path, problems: &mut Vec<String>) -> Result<Vec<Child>, ImportError> {
    let mut children = Vec::new();
    for entry in fs::read_dir(dir).map_err(failed("read", dir))? {
        let entry = entry.map_err(failed("read", dir))?;
        let (name, path) = (entry.file_name().to_string_lossy().into_owned(), entry.path());
        match fs::metadata(&path) {
            Ok(metadata) if metadata.is_dir() && matches_any(METADATA_DIRECTORIES, &name) => {}
            Ok(metadata) if metadata.is_dir() || metadata.is_file() => {
                children.push(Child { name, path, metadata });
            }
            // Sockets and pipes store nothing.
            Ok(_) => {}
            Err(_) if matches_any(METADATA_FILES, &name) => {}
            Err(error) => problems.push(skipped(&path, format!("it cannot be read: {error}"))),
        }
    }
    children.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(children)
}

/// The problem text for a file or directory that is not imported.
pub(super) fn skipped(path: &Path, reason: impl Display) -> String {
    format!("skipped {}: {reason}", path.display())
}

/// Visits each directory below a root once.
pub(super) struct Walk {
    /// Without symbolic links.
    root: PathBuf,
    visited: HashSet<PathBuf>,
    pub(super) problems: Vec<String>,
}

impl Walk {
    pub(super) fn new(root: &Path) -> Result<Self, ImportError> {
        let root = fs::canonicalize(root).map_err(failed("read", root))?;
        Ok(Self { visited: HashSet::from([root.clone()]), root, problems: Vec::new() })
    }

    /// Lists a directory that is `depth` levels below the root; none if it is an alias or cannot be read.
    pub(super) fn enter(&mut self, dir: &Path, depth: usize) -> Option<Vec<Child>> {
        if depth > MAX_DEPTH {
            self.problems.push(skipped(dir, format!("it is more than {MAX_DEPTH} levels deep")));
            return None;
        }
        if let Ok(real) = fs::canonicalize(dir) {
            // A link to another folder, as Dovecot's mailbox_alias plugin creates: the target is imported.
            let is_alias = dir.is_symlink() && real.starts_with(&self.root);
            if is_alias || !self.visited.insert(real) {
                return None;
            }
        }
        list(dir, &mut self.problems).map_err(|error| self.problems.push(error.to_string())).ok()
    }

    /// Whether `path`, relative to the root, can name a folder. Guessing its encoding could merge two folders.
    pub(super) fn check_name(&mut self, path: &Path, relative: &Path) -> bool {
        let is_valid = relative.to_str().is_some();
        if !is_valid {
            self.problems.push(skipped(path, "its name is not UTF-8; rename it"));
        }
        is_valid
    }
}

/// The names in a relative path.
pub(super) fn components(relative: &Path) -> Vec<String> {
    relative.iter().map(|name| name.to_string_lossy().into_owned()).collect()
}
