//! Fixtures for the tests of file sources.

use std::{collections::BTreeMap, fs};

use tempfile::TempDir;
use tokio::sync::mpsc;

use super::{Candidate, FormerImport, Source};

/// [`uncompressed`] as saved by Dovecot 2.3 with each value of `zlib_save`, and by `xz`, which only older versions use.
pub(super) const COMPRESSED: [&[u8]; 5] = [
    include_bytes!("testdata/message.gz"),
    include_bytes!("testdata/message.bz2"),
    include_bytes!("testdata/message.zstd"),
    include_bytes!("testdata/message.lz4"),
    include_bytes!("testdata/message.xz"),
];

/// Longer than one LZ4 block.
pub(super) fn uncompressed() -> String {
    format!("From: ann@example.net\nSubject: compressed\n\n{}", "a line of text\n".repeat(5000))
}

/// A directory with these files.
pub(super) fn tree(files: &[(&str, &str)]) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    for (path, text) in files {
        let path = dir.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    dir
}

pub(super) struct Message {
    pub(super) candidate: Candidate,
    pub(super) former: Option<FormerImport>,
    pub(super) body: String,
}

/// Everything that a source yields.
pub(super) struct Mail {
    pub(super) folders: BTreeMap<String, Vec<Message>>,
    pub(super) problems: Vec<String>,
}

impl Mail {
    pub(super) fn names(&self) -> Vec<&str> {
        self.folders.keys().map(String::as_str).collect()
    }

    pub(super) fn bodies(&self, folder: &str) -> Vec<String> {
        self.folders[folder].iter().map(|message| message.body.clone()).collect()
    }

    /// Asserts that there is one problem for each of these parts of a text, and no other.
    #[track_caller]
    pub(super) fn assert_problems(&self, expected: &[&str]) {
        let occurs = |part: &&str| self.problems.iter().any(|problem| problem.contains(part));
        assert!(self.problems.len() == expected.len() && expected.iter().all(occurs), "{:#?}", self.problems);
    }
}

pub(super) async fn read_all(mut source: impl Source) -> Mail {
    let mut mail = Mail { folders: BTreeMap::new(), problems: Vec::new() };
    for (number, folder) in source.folders().await.unwrap().into_iter().enumerate() {
        source.open(number).await.unwrap();
        let page = source.page().await.unwrap();
        let (out, mut read) = mpsc::channel(page.len() + 1);
        source.read(&page, out).await.unwrap();
        let messages = mail.folders.entry(folder.name).or_default();
        for candidate in page {
            match read.recv().await.unwrap().body {
                Ok(body) => {
                    let (former, body) =
                        (source.former_import(&candidate), String::from_utf8_lossy(&body).into());
                    messages.push(Message { candidate, former, body });
                }
                Err(reason) => mail.problems.push(format!("{}: {reason}", candidate.label)),
            }
        }
    }
    mail.problems.extend(source.take_problems());
    mail
}
