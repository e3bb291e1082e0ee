//! Registers a desk with the mailnodes, whose pages offer it to users.

use std::sync::Arc;

use jiff::Timestamp;
use quorumail_types::support::{DESK_REGISTRY, DeskRegistration, registration_prefix};

use crate::{
    Desk, DeskError, Scope,
    records::{Batch, Records},
};

/// An unchanged registration is renewed after this time.
const RENEWAL_MILLIS: i64 = 3600 * 1000;

/// Writes the desk's registration if it is missing, outdated or due for renewal.
pub(crate) async fn tick(desk: &Desk, now: Timestamp) -> Result<(), DeskError> {
    let wanted = DeskRegistration {
        address: desk.address().to_owned(),
        name: desk.name().to_owned(),
        approves_forwarding: !desk.spec().approvers.permissions.is_empty(),
        renewed_at: now.as_millisecond(),
    };
    let stored = registry(desk).get::<DeskRegistration>(&key(desk)).await?.map(|stored| stored.value);
    let is_current = stored.is_some_and(|stored| {
        (0..RENEWAL_MILLIS).contains(&wanted.renewed_at.saturating_sub(stored.renewed_at))
            && DeskRegistration { renewed_at: wanted.renewed_at, ..stored } == wanted
    });
    if is_current {
        return Ok(());
    }
    let mut batch = Batch::new();
    batch.put(key(desk), &wanted);
    registry(desk).commit(batch).await
}

/// Removes the registration of a desk that is no longer in service. If that fails, the registration lapses.
pub(crate) async fn remove(desk: Desk) {
    let mut batch = Batch::new();
    batch.delete(key(&desk));
    if let Err(error) = registry(&desk).commit(batch).await {
        tracing::info!(desk = desk.address(), %error, "failed to remove the registration of a desk");
    }
}

fn registry(desk: &Desk) -> Records {
    Records::new(Arc::clone(&desk.admin), DESK_REGISTRY)
}

fn key(desk: &Desk) -> String {
    let namespace = match &desk.scope {
        Scope::Cluster => "",
        Scope::Tenant(namespace) => namespace.as_str(),
    };
    registration_prefix(namespace) + desk.resource.metadata.name.as_deref().unwrap_or_default()
}
