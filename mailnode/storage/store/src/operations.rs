//! Dispatches an [`Operation`] to the module that applies it.

use bytes::Bytes;

use crate::{
    Applied, Operation, Refusal, Timestamp, apply, body_table::Arrived, chunks, error::Stop, txn::Txn,
};

/// Applies the operation of the command `encoded`. The caller rolls a refused one back.
pub(crate) fn execute(
    txn: &mut Txn<'_>,
    group: u32,
    at: Timestamp,
    encoded: &Bytes,
    operation: Operation,
    arrived: Arrived,
) -> Result<Applied, Stop> {
    apply::require_group(group, operation.is_directory())?;
    match operation {
        Operation::Base(op) => apply::execute(txn, group, at, encoded, op, arrived),
        Operation::WithUpload { upload, chunks, operation } => {
            if !operation.takes_body() {
                return Err(Refusal::Invalid("the command takes no body".to_owned()).into());
            }
            let arrived = chunks::take(txn, arrived.id, upload, chunks)?;
            execute(txn, group, at, encoded, *operation, arrived)
        }
        _ => unreachable!("the store applies every operation that the model decodes"),
    }
}
