//! Keeps cached policies across restarts. RFC 8461 10.2: without its cache, a sender can be downgraded by whoever blocks
//! the discovery of a policy.
//!
//! Each fetch appends a line of tab-separated fields: the domain, the policy's id, the time of the fetch in seconds
//! since 1970, and the lines of the policy. A domain's last line counts.

use std::{
    io::{self, Read as _},
    path::PathBuf,
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use quorumail_message::Domain;
use tokio::{fs, io::AsyncWriteExt as _};

use super::{POLICY_BYTES, Policy};

/// After so many bytes were appended, the file is rewritten from the cache.
const MAX_APPENDED_BYTES: usize = 1 << 20;
/// More than a full cache and its appended lines.
const MAX_FILE_BYTES: u64 = 2 * POLICY_BYTES as u64;

/// A policy as it was fetched.
#[derive(Debug, Clone)]
pub(super) struct FetchedPolicy {
    pub(super) id: String,
    pub(super) policy: Arc<Policy>,
    pub(super) at: SystemTime,
}

impl FetchedPolicy {
    pub(super) fn to_line(&self, domain: &Domain) -> String {
        let at = self.at.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        format!("{domain}\t{}\t{at}\t{}\n", self.id, self.policy.describe().strings.join("\t"))
    }

    fn from_line(line: &str) -> Option<(Domain, Self)> {
        let mut fields = line.strip_suffix('\n')?.splitn(4, '\t');
        let (domain, id) = (fields.next()?.parse().ok()?, fields.next()?.to_owned());
        let at = UNIX_EPOCH.checked_add(Duration::from_secs(fields.next()?.parse().ok()?))?;
        let policy = Arc::new(Policy::parse(&fields.next()?.replace('\t', "\n")).ok()?);
        Some((domain, Self { id, policy, at }))
    }
}

pub(super) struct CacheFile {
    path: PathBuf,
    /// Bytes since the last rewrite; `None` if the file may end in a torn line.
    appended: Option<usize>,
}

impl CacheFile {
    /// Also returns the policies in the file, oldest first. Damaged lines are skipped.
    pub(super) fn open(path: PathBuf) -> (Self, Vec<(Domain, FetchedPolicy)>) {
        let mut bytes = Vec::new();
        let read =
            std::fs::File::open(&path).and_then(|file| file.take(MAX_FILE_BYTES).read_to_end(&mut bytes));
        if let Err(error) = read
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(%error, "failed to read the MTA-STS cache");
        }
        let policies = String::from_utf8_lossy(&bytes)
            .split_inclusive('\n')
            .filter_map(FetchedPolicy::from_line)
            .collect();
        (Self { path, appended: None }, policies)
    }

    /// Appends a line, or replaces the file with `all_lines`, which include it.
    pub(super) async fn add(&mut self, line: &str, all_lines: impl FnOnce() -> String) -> io::Result<()> {
        if let Some(appended) = self.appended.take().filter(|bytes| *bytes < MAX_APPENDED_BYTES) {
            let mut file = fs::OpenOptions::new().append(true).open(&self.path).await?;
            file.write_all(line.as_bytes()).await?;
            file.flush().await?;
            self.appended = Some(appended + line.len());
        } else {
            let new = self.path.with_extension("new");
            fs::write(&new, all_lines()).await?;
            fs::File::open(&new).await?.sync_all().await?;
            fs::rename(&new, &self.path).await?;
            self.appended = Some(0);
        }
        Ok(())
    }
}
