//! Who takes part in a ticket besides its requester.

use std::collections::BTreeMap;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::{Event, EventKind, edit::Edit, input, keys};
use crate::{Desk, DeskError, holders, records::retry, syntax};

pub(super) const MAX_PARTICIPANTS: usize = 30;

/// The participants of a ticket, and the ticket that continues it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct Parties {
    /// The addresses that get replies too, and since when.
    pub participants: BTreeMap<String, Timestamp>,
    /// The ticket that this one was merged into.
    pub merged_into: Option<u64>,
    /// The language tags that came with the request, for a requester who has no mailbox here.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(super) requester_languages: String,
}

impl Parties {
    /// The participants, separated by commas.
    pub fn listed(&self) -> String {
        self.participants.keys().cloned().collect::<Vec<_>>().join(", ")
    }
}

/// The parties of the ticket with this number.
pub async fn parties(desk: &Desk, number: u64) -> Result<Parties, DeskError> {
    Ok(desk.records().get(&keys::parties(number)).await?.map(|stored| stored.value).unwrap_or_default())
}

impl Edit<'_> {
    /// Removes the participants whose address has passed to another person.
    pub(super) async fn drop_former_participants(&mut self) -> Result<(), DeskError> {
        for (address, since) in self.parties.participants.clone() {
            if holders::has_changed_since(self.desk, &address, since).await? {
                self.parties.participants.remove(&address);
            }
        }
        Ok(())
    }

    /// The recipients of a reply.
    pub(super) fn audience(&self) -> Vec<String> {
        std::iter::once(&self.ticket.requester).chain(self.parties.participants.keys()).cloned().collect()
    }
}

/// Replaces the participants, which the actor has `seen` as [`Parties::listed`].
pub async fn set_participants(
    desk: &Desk,
    actor: &str,
    number: u64,
    seen: &str,
    text: &str,
) -> Result<(), DeskError> {
    let named = |error| DeskError::Invalid(format!("Participants: {error}"));
    let wanted = syntax::typed_addresses(text)
        .iter()
        .map(|one| input::requester(desk, one).map_err(named))
        .collect::<Result<Vec<_>, _>>()?;
    if wanted.len() > MAX_PARTICIPANTS {
        return input::invalid(format!("Participants: enter at most {MAX_PARTICIPANTS} addresses."));
    }
    retry(|| async {
        let mut edit = Edit::load(desk, number).await?;
        let before = edit.parties.listed();
        let since = |address: &String| edit.parties.participants.get(address).copied().unwrap_or(edit.now);
        edit.parties.participants = wanted.iter().map(|address| (address.clone(), since(address))).collect();
        let after = edit.parties.listed();
        if after == before {
            return Ok(());
        }
        if before != seen {
            return input::invalid(format!(
                "The participants have just been changed to \"{before}\". Save again to replace them."
            ));
        }
        let detail =
            format!("Changed the participants to {}.", if after.is_empty() { "none" } else { &after });
        edit.audit(actor, "change", &detail);
        edit.log(Event { detail, ..Event::new(EventKind::Change, actor, "") });
        edit.commit().await.map(drop)
    })
    .await
}
