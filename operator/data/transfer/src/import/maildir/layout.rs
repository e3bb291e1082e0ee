//! Finds the folders of a Maildir: Maildir++ (`.Projects.2026` beside `cur`) and nested directories.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use quorumail_message::mutf7;

use crate::import::{
    ImportError, MAX_FOLDERS, folder_name,
    tree::{self, Child, Walk, skipped},
};

/// Maildirs that are listed when the root is not one.
const SHOWN: usize = 10;

/// A directory with `cur` or `new`.
#[derive(Debug, Clone)]
pub(super) struct Directory {
    pub(super) path: PathBuf,
    /// The folder name that earlier versions gave it.
    pub(super) former_name: String,
}

/// By folder name. Several directories can have the same one, such as `.Team` and `Team`.
pub(super) type Folders = BTreeMap<String, Vec<Directory>>;

/// Returns the folders and the problems.
pub(super) fn folders(root: &Path) -> Result<(Folders, Vec<String>), ImportError> {
    let mut search = Search { walk: Walk::new(root)?, folders: Folders::new() };
    let children = tree::list(root, &mut search.walk.problems)?;
    search.visit(root, Path::new(""), children)?;
    // Archives omit empty directories, so an account without mail in its INBOX may have only `.Folder` directories. A
    // directory of several users' Maildirs, or a home directory, must not become the folders of one mailbox.
    let is_subfolder = |dir: &Directory| {
        let name = dir.path.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
        dir.path.parent() == Some(root) && name.starts_with('.') && name != ".maildir"
    };
    let Search { walk, folders } = search;
    if folders.contains_key("INBOX") || (!folders.is_empty() && folders.values().flatten().all(is_subfolder))
    {
        return Ok((folders, walk.problems));
    }
    let maildirs: Vec<_> = folders.keys().take(SHOWN).map(String::as_str).collect();
    Err(ImportError::Request(match maildirs.as_slice() {
        [] => format!("{} is not a Maildir: it has no directory `cur` or `new`", root.display()),
        some => {
            format!("{} is not a Maildir, but contains these Maildirs: {}", root.display(), some.join(", "))
        }
    }))
}

/// Those of `cur` and `new` that exist.
pub(super) fn message_directories(dir: &Path) -> Vec<PathBuf> {
    // In nested directories, `new` can also be the name of a folder.
    let holds_messages = |path: &PathBuf| path.is_dir() && !path.join("cur").is_dir();
    [dir.join("cur"), dir.join("new")].into_iter().filter(holds_messages).collect()
}

struct Search {
    walk: Walk,
    folders: Folders,
}

impl Search {
    fn visit(&mut self, dir: &Path, relative: &Path, children: Vec<Child>) -> Result<(), ImportError> {
        let names = tree::components(relative);
        let parts = message_directories(dir);
        if !parts.is_empty() && self.walk.check_name(dir, relative) {
            if self.folders.len() == MAX_FOLDERS {
                return Err(ImportError::Request(format!("there are more than {MAX_FOLDERS} folders")));
            }
            let directory = Directory { path: dir.to_owned(), former_name: former_name(&names) };
            self.folders.entry(name(&names)).or_default().push(directory);
        }
        for child in children {
            if child.metadata.is_file() {
                if child.metadata.len() > 0 && !child.is_metadata() {
                    let reason = "it is not in a directory `cur` or `new`; if it holds mail, use --from-mbox";
                    self.walk.problems.push(skipped(&child.path, reason));
                }
                continue;
            }
            // `tmp` holds deliveries that were never completed.
            let is_tmp = child.name == "tmp" && message_directories(&child.path).is_empty();
            if !is_tmp
                && !parts.contains(&child.path)
                && let Some(children) = self.walk.enter(&child.path, names.len() + 1)
            {
                self.visit(&child.path, &relative.join(&child.name), children)?;
            }
        }
        Ok(())
    }
}

fn name(directories: &[String]) -> String {
    let mut levels = Vec::new();
    for directory in directories {
        match directory.strip_prefix('.') {
            // KMail keeps the subfolders of `Work` in `.Work.directory`, and Thunderbird in `Work.sbd`.
            Some(rest) => {
                match rest.strip_suffix(".directory").filter(|_| directories.last() != Some(directory)) {
                    Some(parent) => levels.push(parent),
                    None => levels.extend(rest.split('.')),
                }
            }
            None => levels.push(directory.strip_suffix(".sbd").unwrap_or(directory)),
        }
    }
    folder_name::join(levels.into_iter().map(|level| folder_name::unescape(&folder_name::decode(level))))
}

fn former_name(directories: &[String]) -> String {
    let levels = directories.iter().flat_map(|directory| match directory.strip_prefix('.') {
        Some(rest) => rest.split('.').collect(),
        None => vec![directory.as_str()],
    });
    folder_name::join(
        levels.map(|level| folder_name::unescape(mutf7::decode(level).as_deref().unwrap_or(level))),
    )
}
