//! `quorumail search-index`: the rebuild of the full-text index for mail in cold storage.

use clap::Subcommand;
use serde::Serialize;

use crate::{
    Failure,
    connect::Target,
    output::{self, Format},
};

#[derive(Debug, Subcommand)]
pub(super) enum SearchIndexCommand {
    /// Show how many messages on each node were indexed by an earlier release.
    Status,
    /// Index those messages again, including the ones in cold storage. Each node downloads them.
    Rebuild,
    /// Stop the rebuild. It keeps its progress.
    Stop,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Row {
    node: usize,
    rebuilding: Option<bool>,
    outdated_messages: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

pub(super) async fn run(
    target: &Target,
    format: Format,
    command: &SearchIndexCommand,
) -> Result<(), Failure> {
    let client = target.connect().await?;
    let rebuild = match command {
        SearchIndexCommand::Status => None,
        SearchIndexCommand::Rebuild => Some(true),
        SearchIndexCommand::Stop => Some(false),
    };
    let mut rows = Vec::new();
    for node in 0..client.nodes() {
        let status = client.search_index(node, rebuild).await;
        rows.push(Row {
            node,
            rebuilding: status.as_ref().ok().map(|status| status.is_rebuilding),
            outdated_messages: status.as_ref().ok().map(|status| status.outdated_messages),
            error: status.err().map(|error| error.to_string()),
        });
    }
    output::print(format, &rows, |rows| {
        output::table(["NODE", "OUTDATED MESSAGES", "REBUILD"], rows.iter().map(cells))
    })?;
    match rows.iter().filter(|row| row.error.is_some()).count() {
        0 => Ok(()),
        failed => Err(Failure::Failed(format!(
            "{failed} of {} nodes did not answer; run the command again",
            rows.len()
        ))),
    }
}

fn cells(row: &Row) -> [String; 3] {
    let state = match (row.rebuilding, row.outdated_messages) {
        (Some(true), _) => "running",
        (_, Some(0)) => "not needed",
        _ => row.error.as_deref().unwrap_or("not running"),
    };
    [
        row.node.to_string(),
        row.outdated_messages.map(|count| count.to_string()).unwrap_or_default(),
        state.to_owned(),
    ]
}
