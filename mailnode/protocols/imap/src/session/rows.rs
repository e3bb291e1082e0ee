//! Reads one stored digest of many messages, where the backend offers [`DigestRows`](crate::DigestRows).

use std::sync::Arc;

use super::{Shared, ask, fetching::Wanted};
use crate::{Digest, Failure, Mailbox, Millis, view::View};

/// Messages that are asked for at once.
const ROWS_AT_ONCE: usize = 8192;
/// Messages that are left to the caller where the backend has no row.
const SKIPPED_AT_ONCE: usize = 250;

pub(super) struct Row<'a> {
    pub(super) message: Wanted,
    pub(super) internal_date: Millis,
    pub(super) size: u32,
    pub(super) digest: &'a [u8],
}

/// Passes rows to `take` until one is missing, and returns the next messages, which the caller must read in another way.
/// `numbers` advances past both.
pub(super) async fn read<'n>(
    shared: &Arc<Shared>,
    mailbox: &Arc<dyn Mailbox>,
    view: &View,
    numbers: &mut &'n [u32],
    digest: Option<Digest>,
    mut take: impl FnMut(Row<'_>) -> Result<(), Failure> + Send,
) -> Result<&'n [u32], Failure> {
    let Some(backend) = mailbox.digest_rows() else { return Ok(std::mem::take(numbers)) };
    let mut at_once = SKIPPED_AT_ONCE;
    while !numbers.is_empty() {
        let uids: Vec<u32> = numbers.iter().take(at_once).map(|number| view.uid_of(*number)).collect();
        let _memory = shared.backend.memory().read().await?;
        let (rows, mut count) = (ask(shared, backend.rows(view.folder.id, &uids, digest)).await?, 0);
        for ((internal_date, size, digest), &uid) in rows.iter().zip(&uids) {
            take(Row { message: Wanted { number: numbers[count], uid }, internal_date, size, digest })?;
            count += 1;
        }
        if count == 0 {
            break;
        }
        *numbers = &numbers[count..];
        at_once = if count == uids.len() { ROWS_AT_ONCE } else { ROWS_AT_ONCE.min(2 * count) };
    }
    let skipped;
    (skipped, *numbers) = numbers.split_at(numbers.len().min(SKIPPED_AT_ONCE));
    Ok(skipped)
}
