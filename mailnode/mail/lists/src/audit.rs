//! Writes what owners and moderators do into the audit trails of the desks that serve a list.
//!
//! `quorumail-desk` defines the entries, and reads them. As for staff, an entry precedes its action.

use quorumail_access::{groups, support};
use quorumail_store::{ListRecord, RecordWrite, TAGGED_LEVEL};
use serde_json::json;

use crate::{ListFailure, Lists, entries::unavailable};

/// Bytes of a detail after which the next entry begins. With one more subject, it stays below the desk's 4 KiB.
const DETAIL_BYTES: usize = 3000;

/// As many details as it takes to name every subject, and at least one.
fn details(subjects: &[String]) -> Vec<String> {
    let mut details = vec![String::new()];
    for subject in subjects {
        match details.last_mut().filter(|detail| detail.len() < DETAIL_BYTES) {
            Some(detail) if detail.is_empty() => detail.push_str(subject),
            Some(detail) => detail.extend([", ", subject.as_str()]),
            None => details.push(subject.clone()),
        }
    }
    details
}

impl Lists {
    /// Records an action such as `list.add`. Do not carry it out if this fails.
    pub async fn audit(
        &self,
        record: &ListRecord,
        actor: &str,
        action: &str,
        subjects: &[String],
    ) -> Result<(), ListFailure> {
        if self.groups.consensus.level() < TAGGED_LEVEL {
            return Ok(());
        }
        let now = jiff::Timestamp::now();
        let entry = |detail: String| {
            let id = format!("{:021}-{:08x}", now.as_nanosecond().max(0), groups::random_queue_id().0 as u32);
            let (at, target) = (now.to_string(), record.address.key());
            let value = json!({
                "id": id, "at": at, "actor": actor, "action": action, "target": target, "detail": detail,
            });
            RecordWrite { key: format!("audit/{id}"), value: Some(value.to_string().into()), version: 0 }
        };
        let writes: Vec<RecordWrite> = details(subjects).into_iter().map(entry).collect();
        for desk in support::desks_of(&self.groups, record.address.domain()).await.map_err(unavailable)? {
            desk.records.commit(Vec::new(), writes.clone()).await.map_err(unavailable)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_address_of_a_bulk_change_is_cut_from_the_trail() {
        let added: Vec<String> = (0..500).map(|number| format!("member{number}@example.org")).collect();
        let found = details(&added);
        assert!(found.len() > 1 && found.iter().all(|detail| detail.len() < 4096));
        assert_eq!(found.join(", "), added.join(", "));
        assert_eq!(details(&[]), [""]);
    }
}
