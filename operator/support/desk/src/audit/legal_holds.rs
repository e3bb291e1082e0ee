//! Copies the directory's log of legal holds into the audit trail, so that no change is missed while the desk is down.

use jiff::Timestamp;
use quorumail_client::ownership::Owner;
use quorumail_proto::admin::LegalHoldChange;

use super::{Entry, position, record};
use crate::{Desk, DeskError, Scope, records::Batch};

/// The number of the last change that was copied.
const CURSOR: &str = "legal-hold/audited";

pub(crate) async fn tick(desk: &Desk, _: Timestamp) -> Result<(), DeskError> {
    let cursor = desk.records().get::<u64>(CURSOR).await?.map_or(0, |cursor| cursor.value);
    let changes = desk.admin.legal_hold_changes(cursor).await?;
    let Some(last) = changes.last() else { return Ok(()) };
    let mut batch = Batch::new();
    batch.put(CURSOR, &last.number);
    for entry in changes.iter().filter_map(|change| entry_for(&desk.scope, change)) {
        record(&mut batch, entry);
    }
    desk.records().commit(batch).await
}

/// `None` for another tenant's mailbox. The id depends only on the change, so copying it twice adds one entry.
fn entry_for(scope: &Scope, change: &LegalHoldChange) -> Option<Entry> {
    if let Scope::Tenant(namespace) = scope
        && Owner::read(&change.revision) != Some(Owner::new(Some(namespace.clone())))
    {
        return None;
    }
    let (action, detail) = match (change.held, change.deleted) {
        (true, false) => ("legal-hold.place", ""),
        (true, true) => ("legal-hold.block-purge", "The mailbox was deleted, and its mail is kept"),
        (false, _) => ("legal-hold.lift", ""),
    };
    let at = Timestamp::from_microsecond(change.number.cast_signed()).unwrap_or_default();
    let entry = Entry::new("operator", action, &change.address).detail(detail);
    Some(Entry { id: format!("{}-00000000", position(at)), at, ..entry })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hold_is_hidden_from_other_tenants_and_from_the_account_page() {
        let (address, revision) = ("bob@x.org".to_owned(), "r1-1@a".to_owned());
        let change = LegalHoldChange { number: 7_000_000, address, revision, held: true, deleted: false };
        let seen_by = |tenant: &str| entry_for(&Scope::Tenant(tenant.to_owned()), &change);
        assert_eq!(seen_by("b"), None);
        let (entry, mut batch) = (seen_by("a").unwrap(), Batch::new());
        assert_eq!((entry.at.as_second(), Some(entry.clone())), (7, seen_by("a")));
        record(&mut batch, entry);
        assert_eq!(batch.len(), 1);
    }
}
