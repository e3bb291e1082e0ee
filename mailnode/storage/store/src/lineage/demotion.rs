//! The seal of a demoted cluster. A sealed group refuses all changes, so a copy that contains the seal contains
//! everything that the group has acknowledged. ADR 45.

use serde::{Deserialize, Serialize};

use crate::{
    Applied, HistoryStep, Operation, StoreError, Timestamp,
    database::{
        records,
        txn::{Txn, View},
    },
    directory::{accounts, view::DirectoryChange},
    error::Stop,
    keys,
};

/// The last [`Operation::Demote`] that a group has applied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Demotion {
    /// Counts the changes of the directory's record, which the partitions copy.
    pub version: u64,
    /// False after a cancellation.
    pub is_sealed: bool,
    /// The UID of the cluster that has taken over, if that is known. The record is then final.
    pub successor: Option<String>,
    /// The time of the command.
    pub at: Timestamp,
}

pub(crate) fn get(view: &impl View) -> Result<Option<Demotion>, StoreError> {
    view.get(&[keys::DEMOTION])?.map(|value| records::decode(&value)).transpose()
}

/// Reads the index once for each batch.
pub(crate) fn is_sealed(txn: &mut Txn<'_>) -> Result<bool, StoreError> {
    if txn.is_sealed.is_none() {
        txn.is_sealed = Some(get(txn)?.is_some_and(|demotion| demotion.is_sealed));
    }
    Ok(txn.is_sealed == Some(true))
}

/// Whether a seal refuses the operation.
pub(crate) fn refuses(txn: &mut Txn<'_>, operation: &Operation) -> Result<bool, StoreError> {
    let is_exempt = matches!(
        operation,
        Operation::Demote { .. } | Operation::TakeOver { .. } | Operation::History(HistoryStep::Begin { .. })
    );
    Ok(!is_exempt && is_sealed(txn)?)
}

/// Applies [`Operation::Demote`].
pub(crate) fn apply(txn: &mut Txn<'_>, group: u32, new: Demotion) -> Result<Applied, Stop> {
    if get(txn)?.is_none_or(|old| old.version < new.version && old.successor.is_none()) {
        set(txn, group, Some(new));
    }
    Ok(Applied::Done)
}

pub(crate) fn set(txn: &mut Txn<'_>, group: u32, demotion: Option<Demotion>) {
    match &demotion {
        Some(demotion) => accounts::write(txn, vec![keys::DEMOTION], demotion),
        None => txn.remove(vec![keys::DEMOTION]),
    }
    txn.is_sealed = None;
    if group == 0 {
        accounts::publish_change(txn, DirectoryChange::Demotion(demotion));
    }
}
