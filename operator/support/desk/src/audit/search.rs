//! Searching the audit trail, newest first, with bounded work for each call.

use jiff::Timestamp;

use super::{Entry, PREFIX, position};
use crate::{Desk, DeskError, records::Scan};

/// Entries that one call examines.
const MAX_EXAMINED: usize = 20_000;
/// Entries that one request to the cluster reads.
const MAX_READ: usize = 1000;

/// Which entries to find. Texts match any part of their field, in any case; an empty one matches everything.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    /// Part of the actor.
    pub actor: String,
    /// Part of the action.
    pub action: String,
    /// Part of the target or of the detail.
    pub target: String,
    /// The earliest time.
    pub since: Option<Timestamp>,
    /// The first time that is excluded.
    pub until: Option<Timestamp>,
}

impl Filter {
    fn matches(&self, entry: &Entry) -> bool {
        let has = |field: &str, part: &str| {
            part.is_empty() || field.to_lowercase().contains(&part.trim().to_lowercase())
        };
        has(&entry.actor, &self.actor)
            && has(&entry.action, &self.action)
            && (has(&entry.target, &self.target) || has(&entry.detail, &self.target))
    }
}

/// A page of a search.
#[derive(Clone, Debug, Default)]
pub struct Results {
    /// Newest first.
    pub entries: Vec<Entry>,
    /// The last entry that was examined, if there are older ones. Its id continues the search.
    pub stopped_at: Option<Entry>,
}

/// Returns up to `limit` entries that are older than the one with the id `after`. If few entries match, it stops early
/// and returns fewer, so only [`Results::stopped_at`] says whether the search is complete.
pub async fn search(
    desk: &Desk,
    filter: &Filter,
    after: Option<&str>,
    limit: usize,
) -> Result<Results, DeskError> {
    if after.is_some_and(|id| id.len() > 64) {
        return Err(DeskError::Invalid("this is not a position in the audit trail".to_owned()));
    }
    let start = after.map(str::to_owned).into_iter().chain(filter.until.map(position)).min();
    let (mut entries, mut last, mut examined) = (Vec::new(), None::<Entry>, 0);
    // Without a filter, the first read is enough.
    let mut read = limit.saturating_add(1).min(MAX_READ);
    loop {
        let after = last.as_ref().map(|entry| &entry.id).or(start.as_ref()).map(|id| format!("{PREFIX}{id}"));
        let scan = Scan { prefix: PREFIX.to_owned(), after, limit: read, reverse: true };
        let records = desk.records().scan::<Entry>(scan).await?;
        let is_end = records.len() < read;
        for entry in records.into_iter().map(|(_, record)| record.value) {
            if filter.since.is_some_and(|since| entry.at < since) {
                return Ok(Results { entries, stopped_at: None });
            }
            let matches = filter.matches(&entry);
            if examined >= MAX_EXAMINED || (matches && entries.len() >= limit) {
                return Ok(Results { entries, stopped_at: last });
            }
            if matches {
                entries.push(entry.clone());
            }
            (last, examined) = (Some(entry), examined + 1);
        }
        if is_end {
            return Ok(Results { entries, stopped_at: None });
        }
        read = MAX_READ;
    }
}
