//! Reports scheduled mail that the old cluster sent or cancelled after the cut. The successor sends it all the same.

use std::ops::ControlFlow;

use quorumail_store::{OriginQuery, StoreError, Timestamp};

use super::{history::History, left_behind::Remainder};

/// Other entries that have left the old cluster's queue need no report: a takeover holds them, or delivers them to
/// mailboxes. Blocks.
pub(super) fn compare(
    history: &History,
    groups: &[u32],
    cut: Option<Timestamp>,
    remainder: &Remainder,
) -> Result<(), StoreError> {
    for &group in groups {
        let Some(export) = history.before.export(group)? else { continue };
        export.queue(&mut |(entry, _)| {
            if let Some(submitter) = &entry.parameters.submitter
                && entry.scheduled() > cut
                && history.after.query_origins(group, &OriginQuery::Entries(vec![entry.id]))?.is_empty()
            {
                remainder.add(
                    &submitter.to_string(),
                    "scheduled mail sent or cancelled",
                    1,
                    &entry.id.to_string(),
                );
            }
            Ok(ControlFlow::Continue(()))
        })?;
    }
    Ok(())
}
