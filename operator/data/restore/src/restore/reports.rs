//! The DMARC reports, TLS reports and complaints of a backup. Restored again, they still count once.

use futures::{StreamExt as _, TryStreamExt as _};
use quorumail_client::admin::{AdminClient, AdminError};
use quorumail_proto::admin::RestoreReportRequest;
use quorumail_store::{Store, StoredReport};

use super::{RestoreError, Tally, retry::with_retries};

/// Calls in flight.
const CONCURRENCY: usize = 16;

/// Puts the reports of these groups back.
pub(super) async fn restore(
    client: &AdminClient,
    store: &Store,
    groups: &[u32],
    tally: &Tally<'_>,
) -> Result<(), RestoreError> {
    for &group in groups {
        let mut last = None;
        loop {
            let store = store.clone();
            let page = tokio::task::spawn_blocking(move || store.reports_after(group, last.as_ref()));
            let page = page.await.expect("a read does not panic")?;
            last = page.last().cloned();
            if last.is_none() {
                break;
            }
            let calls = futures::stream::iter(page).map(|report| restore_one(client, report));
            match calls.buffer_unordered(CONCURRENCY).try_collect::<()>().await {
                Ok(()) => {}
                Err(AdminError::Refused { message, .. }) => {
                    tally.problem(format!("domain reports: {message}"));
                    return Ok(());
                }
                Err(error) => return Err(error.into()),
            }
        }
    }
    Ok(())
}

async fn restore_one(client: &AdminClient, report: StoredReport) -> Result<(), AdminError> {
    let request = RestoreReportRequest {
        domain: report.domain.to_string(),
        kind: report.kind,
        id: report.id.to_be_bytes().to_vec(),
        received_at: report.received.0,
        summary: report.summary.into(),
    };
    with_retries("domain reports", || client.restore_report(request.clone())).await.map(drop)
}
