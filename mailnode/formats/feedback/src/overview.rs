//! Adds up the reports about one domain.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use crate::{Complaint, Content, Report, Source, TlsFailure, limits::MAX_OVERVIEW_ROWS, report::add};

/// Reporters that are named in one row.
const MAX_ROW_REPORTERS: usize = 10;

/// The sum of many reports. Its totals are exact; its tables hold at most [`MAX_OVERVIEW_ROWS`] rows.
#[derive(Debug, Default)]
pub struct Overview {
    /// Messages that passed DMARC.
    pub passed_messages: u64,
    /// Messages that failed DMARC.
    pub failed_messages: u64,
    /// TLS sessions that succeeded.
    pub successful_sessions: u64,
    /// TLS sessions that failed.
    pub failed_sessions: u64,
    /// Complaints of all feedback types.
    pub complaint_count: u64,
    /// Reports by reporter.
    pub reporters: BTreeMap<String, ReporterTotals>,
    sources: BTreeMap<Source, Row>,
    tls_failures: BTreeMap<TlsFailure, Row>,
    complaints: Vec<(Complaint, Row)>,
}

/// What one reporter sent.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReporterTotals {
    /// Reports, indexed by [`Kind`](crate::Kind).
    pub reports: [u64; 3],
    /// When the last one arrived, in Unix milliseconds.
    pub last_received: i64,
}

/// How often something was reported, and by whom.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Row {
    /// Messages, sessions or complaints.
    pub count: u64,
    /// At most ten.
    pub reporters: BTreeSet<String>,
    /// When the last report arrived, in Unix milliseconds.
    pub last_received: i64,
}

impl Row {
    fn add(&mut self, count: u64, reporter: &str, received: i64) {
        add(&mut self.count, count);
        if self.reporters.len() < MAX_ROW_REPORTERS {
            self.reporters.insert(reporter.to_owned());
        }
        self.last_received = self.last_received.max(received);
    }
}

/// The row for `key`; in a full table, the row that `fold` names.
fn row<K: Ord, V: Default>(table: &mut BTreeMap<K, V>, key: K, fold: impl FnOnce(&K) -> K) -> &mut V {
    let fits = table.len() < MAX_OVERVIEW_ROWS || table.contains_key(&key);
    table.entry(if fits { key } else { fold(&key) }).or_default()
}

impl Overview {
    /// Adds a report that arrived at `received` (Unix milliseconds). Add the newest first: a full table takes no new
    /// rows.
    pub fn add(&mut self, report: Report, received: i64) {
        let reporter = &report.reporter;
        let totals = row(&mut self.reporters, reporter.clone(), |_| String::new());
        totals.reports[report.kind() as usize] += 1;
        totals.last_received = totals.last_received.max(received);
        match report.content {
            Content::Dmarc(sources) => {
                for (source, count) in sources {
                    let total =
                        if source.passes() { &mut self.passed_messages } else { &mut self.failed_messages };
                    add(total, count);
                    row(&mut self.sources, source, Source::anonymous).add(count, reporter, received);
                }
            }
            Content::Tls { successful, failed, failures } => {
                add(&mut self.successful_sessions, successful);
                add(&mut self.failed_sessions, failed);
                for (failure, count) in failures {
                    row(&mut self.tls_failures, failure, |_| TlsFailure::default())
                        .add(count, reporter, received);
                }
            }
            Content::Complaint(complaint) => {
                self.complaint_count += 1;
                if self.complaints.len() < MAX_OVERVIEW_ROWS {
                    let reporters = BTreeSet::from([report.reporter]);
                    self.complaints.push((complaint, Row { count: 1, reporters, last_received: received }));
                }
            }
        }
    }

    /// Sources of mail: those that fail DMARC first, then by volume.
    pub fn sources(&self) -> Vec<(&Source, &Row)> {
        let mut rows: Vec<_> = self.sources.iter().collect();
        rows.sort_by_key(|(source, row)| (source.passes(), Reverse(row.count)));
        rows
    }

    /// TLS failures, the most frequent first.
    pub fn tls_failures(&self) -> Vec<(&TlsFailure, &Row)> {
        let mut rows: Vec<_> = self.tls_failures.iter().collect();
        rows.sort_by_key(|(_, row)| Reverse(row.count));
        rows
    }

    /// Complaints, the newest first.
    pub fn complaints(&self) -> Vec<(&Complaint, &Row)> {
        let mut rows: Vec<_> = self.complaints.iter().map(|(complaint, row)| (complaint, row)).collect();
        rows.sort_by_key(|(_, row)| Reverse(row.last_received));
        rows
    }
}
