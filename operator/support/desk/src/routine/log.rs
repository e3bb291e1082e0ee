//! The warnings and errors of all nodes. A copy in the desk's records outlasts a node's restart.

use std::{cmp::Reverse, collections::BTreeMap, time::Duration};

use futures::future::join_all;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::{
    Desk, DeskError, Scope,
    records::{Batch, Scan},
    units,
};

/// `check/log/START/NODE`: the lines of one run of a node.
const RUNS: &str = "check/log/";
/// Ended runs that are kept, and lines of one run.
const MAX_RUNS: usize = 30;
const MAX_LINES: usize = 60;
const READ_TIMEOUT: Duration = Duration::from_secs(3);

/// What one place in the code has logged during one run of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Line {
    /// The node's number.
    pub node: usize,
    /// Whether it is an error, and not a warning.
    pub is_error: bool,
    /// The latest message.
    pub message: String,
    /// Its fields.
    pub fields: String,
    /// How often it was logged in that run.
    pub count: u64,
    /// When it was last logged.
    pub last: Timestamp,
}

/// The log of the cluster. A tenant's is empty.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Log {
    /// Errors first, then the newest.
    pub lines: Vec<Line>,
    /// The sources that could not be read.
    pub gaps: Vec<String>,
}

type Runs = BTreeMap<String, Vec<Line>>;

fn sort(lines: &mut [Line]) {
    lines.sort_by_key(|line| Reverse((line.is_error, line.last)));
}

/// The current runs, and the nodes that did not answer.
async fn running(desk: &Desk) -> (Runs, Vec<String>) {
    let calls: Vec<_> =
        (0..desk.admin.nodes()).map(|node| timeout(READ_TIMEOUT, desk.admin.node_activity(node))).collect();
    let (mut runs, mut gaps) = (Runs::new(), Vec::new());
    for (node, answer) in join_all(calls).await.into_iter().enumerate() {
        let Ok(Ok(activity)) = answer else {
            gaps.push(format!("node {node}"));
            continue;
        };
        let mut lines: Vec<_> = activity
            .warnings
            .into_iter()
            .map(|one| Line {
                node,
                is_error: one.is_error,
                message: one.message,
                fields: one.fields,
                count: one.count,
                last: units::instant(one.last_at).unwrap_or_default(),
            })
            .collect();
        sort(&mut lines);
        lines.truncate(MAX_LINES);
        runs.insert(format!("{RUNS}{:013}/{node}", activity.started_at), lines);
    }
    (runs, gaps)
}

async fn stored(desk: &Desk) -> Result<Runs, DeskError> {
    Ok(desk
        .records()
        .scan(Scan::prefix(RUNS))
        .await?
        .into_iter()
        .map(|(key, run)| (key, run.value))
        .collect())
}

/// The lines that were last logged after `since`. Needs no quorum.
pub async fn read(desk: &Desk, since: Timestamp) -> Log {
    if desk.scope != Scope::Cluster {
        return Log::default();
    }
    let ((current, mut gaps), earlier) = tokio::join!(running(desk), timeout(READ_TIMEOUT, stored(desk)));
    let mut runs = earlier.ok().and_then(Result::ok).unwrap_or_else(|| {
        gaps.push("the time before the nodes' last start".to_owned());
        Runs::new()
    });
    runs.extend(current);
    let mut lines: Vec<_> = runs.into_values().flatten().filter(|line| line.last > since).collect();
    sort(&mut lines);
    Log { lines, gaps }
}

pub(crate) async fn tick(desk: &Desk, _: Timestamp) -> Result<(), DeskError> {
    if desk.scope != Scope::Cluster {
        return Ok(());
    }
    let (mut ended, mut batch) = (stored(desk).await?, Batch::new());
    for (key, lines) in running(desk).await.0 {
        if ended.remove(&key).unwrap_or_default() != lines {
            batch.put(key, &lines);
        }
    }
    for key in ended.keys().rev().skip(MAX_RUNS) {
        batch.delete(key);
    }
    desk.records().commit(batch).await
}
