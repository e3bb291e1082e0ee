//! Remembers in the cluster which backup a restore reads, so that repeating an interrupted command continues with it.
//!
//! A backup that was taken meanwhile lacks the mail that is still missing, and has what was restored already.

use jiff::{SignedDuration, Timestamp};
use quorumail_client::{admin::AdminClient, proofs::SPACE};
use quorumail_proto::admin::{
    commit_records_request::Write,
    read_records_request::{Query, Scan},
};
use quorumail_restore::restore::RestoreRequest;
use serde::{Deserialize, Serialize};

/// Sorts after the results of verifications, which are read from the start of the same space.
const PREFIX: &str = "unfinished_restore/";
/// Records that are read. Each restore removes the expired ones among them.
const MAX_RECORDS: u32 = 100;
/// After this time, the same command means a new restore.
const EXPIRY: SignedDuration = SignedDuration::from_hours(7 * 24);
const ADVICE: &str = "this run uses the newest backup, so add --backup ID to continue with another";

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Record {
    backup: String,
    began_at: Timestamp,
}

/// The record of one command. Failures are only warnings, because a restore must not depend on it.
pub(super) struct UnfinishedRestore<'a> {
    admin: &'a AdminClient,
    key: String,
}

impl<'a> UnfinishedRestore<'a> {
    /// Commands are the same if they put the same mail of one repository in the same place.
    pub(super) fn new(
        admin: &'a AdminClient,
        repository: &str,
        request: &RestoreRequest,
        in_place: bool,
    ) -> Self {
        let RestoreRequest { cluster, until, scope, into, prefix, .. } = request;
        let command = format!("{:?}", (repository, cluster, until, scope, into, prefix, in_place));
        Self { admin, key: format!("{PREFIX}{}", &blake3::hash(command.as_bytes()).to_hex()[..32]) }
    }

    /// The backup of an earlier run that did not end.
    pub(super) async fn backup(&self) -> Option<String> {
        let scan = Scan { prefix: PREFIX.to_owned(), limit: MAX_RECORDS, ..Scan::default() };
        let page = self.admin.read_records(SPACE, Query::Scan(scan)).await;
        let page = page.inspect_err(|error| {
            eprintln!("warning: failed to look for an interrupted restore: {error}; {ADVICE}")
        });
        let mut found = None;
        for stored in page.ok()?.records {
            let Ok(record) = serde_json::from_slice::<Record>(&stored.value) else {
                if stored.key == self.key {
                    eprintln!("warning: the record of an interrupted restore is unreadable; {ADVICE}");
                }
                continue;
            };
            if Timestamp::now().duration_since(record.began_at) >= EXPIRY {
                self.write(stored.key, None).await;
            } else if stored.key == self.key {
                found = Some(record.backup);
            }
        }
        found
    }

    pub(super) async fn begin(&self, backup: String) {
        let record = serde_json::to_vec(&Record { backup, began_at: Timestamp::now() });
        self.write(self.key.clone(), Some(record.expect("a record can always be encoded"))).await;
    }

    pub(super) async fn end(&self) {
        self.write(self.key.clone(), None).await;
    }

    async fn write(&self, key: String, value: Option<Vec<u8>>) {
        let write = Write { key, value, version: 0 };
        if let Err(error) = self.admin.commit_records(SPACE, Vec::new(), vec![write]).await {
            eprintln!("warning: failed to record the restore: {error}; if you repeat it, add --backup ID");
        }
    }
}
