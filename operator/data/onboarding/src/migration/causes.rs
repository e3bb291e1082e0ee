//! The losses of all mailboxes of a migration, grouped by cause, and the causes that an administrator has accepted.
//!
//! One record holds all accepted causes. A mailbox's losses are summed up on the condition that it has not changed.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use quorumail_inventory::{Finding, Inventory, Kind};
use quorumail_platform::{
    DeskError,
    records::{Batch, retry},
};
use quorumail_types::LastingLoss;
use serde::{Deserialize, Serialize};

use super::{Acceptance, Board, Row};

/// They fit into one record.
const MAX_ACCEPTED_CAUSES: usize = 200;
/// Losses that are accepted with one commit.
const ACCEPTED_AT_ONCE: usize = 250;

/// Gets the number of mailboxes that were read, and their total.
type OnProgress<'a> = &'a (dyn Fn(u64, u64) + Send + Sync);

/// By the id of the cause.
pub(super) type AcceptedCauses = BTreeMap<String, AcceptedCause>;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct AcceptedCause {
    kind: Kind,
    reason: String,
    pub(super) acceptance: Acceptance,
}

/// The losses of a migration that have one cause.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Cause {
    /// The same in each mailbox and pass.
    pub id: String,
    /// The type of the lost items.
    pub kind: Kind,
    /// Without the numbers, addresses and names of single items.
    pub reason: String,
    /// The mailboxes with such a loss.
    pub mailboxes: u64,
    /// Those of them in which such a loss is not accepted.
    pub unaccepted: u64,
    /// The number of lost items.
    pub items: u64,
    /// One of the losses, with its mailbox; empty if there is none any more.
    pub example: String,
    /// Whether accepting it also accepts the losses that are found later.
    pub covers_later_losses: bool,
    /// Set while later losses are accepted too.
    pub accepted: Option<Acceptance>,
}

impl Cause {
    fn new(id: String, kind: Kind, reason: String) -> Self {
        Self {
            id,
            kind,
            reason,
            mailboxes: 0,
            unaccepted: 0,
            items: 0,
            example: String::new(),
            covers_later_losses: false,
            accepted: None,
        }
    }

    /// `missing` or `accepted`, as in a mailbox's report.
    pub fn state(&self) -> &'static str {
        if self.unaccepted > 0 { "missing" } else { "accepted" }
    }
}

/// Whether a loss, or its cause, may stand for any amount of a user's data. It is never accepted in advance, because an
/// outage of the source would otherwise make mailboxes Done. That includes each reason that is not known to be lasting.
pub(super) fn is_unbounded(loss: &Finding) -> bool {
    matches!(loss.kind, Kind::Folder | Kind::Calendar | Kind::AddressBook)
        || (loss.kind == Kind::Message && loss.place.is_empty())
        || LastingLoss::decode(&loss.reason).is_none()
}

/// Adds the losses of one mailbox to their causes.
fn add_losses(
    causes: &mut BTreeMap<String, Cause>,
    address: &str,
    inventory: &Inventory,
    accepted: &BTreeMap<String, Acceptance>,
) {
    let (mut affected, mut unaccepted) = (BTreeSet::new(), BTreeSet::new());
    for loss in inventory.losses() {
        let id = loss.cause_id();
        let cause =
            causes.entry(id.clone()).or_insert_with(|| Cause::new(id.clone(), loss.kind, loss.cause()));
        cause.items = cause.items.saturating_add(loss.count);
        cause.covers_later_losses |= !is_unbounded(loss);
        cause.unaccepted += u64::from(!accepted.contains_key(&loss.id) && unaccepted.insert(id.clone()));
        cause.mailboxes += u64::from(affected.insert(id));
        if cause.example.is_empty() {
            let mut parts = vec![address, loss.place.as_str(), loss.name.as_str()];
            parts.retain(|part| !part.is_empty());
            cause.example = parts.join(": ");
        }
    }
}

impl Board {
    pub(super) fn causes_key(&self) -> String {
        self.path("accepted-causes")
    }

    /// Also returns the version of their record.
    pub(super) async fn accepted_causes(&self) -> Result<(AcceptedCauses, Option<u64>), DeskError> {
        let stored = self.records.get::<AcceptedCauses>(&self.causes_key()).await?;
        Ok(stored.map(|stored| (stored.value, Some(stored.version))).unwrap_or_default())
    }

    async fn rows_with_losses(&self) -> Result<Vec<Row>, DeskError> {
        let mut rows = self.overview().await?.mailboxes;
        rows.retain(|row| row.outstanding.total() > 0);
        Ok(rows)
    }

    /// The causes of all losses, and the accepted ones without a loss. Those that hold up most mailboxes come first.
    /// `progress` gets the number of mailboxes that were read, and their total.
    pub async fn causes(&self, progress: OnProgress<'_>) -> Result<Vec<Cause>, DeskError> {
        let mut causes = BTreeMap::new();
        for (id, AcceptedCause { kind, reason, acceptance }) in self.accepted_causes().await?.0 {
            let cause = Cause::new(id.clone(), kind, reason);
            causes.insert(id, Cause { covers_later_losses: true, accepted: Some(acceptance), ..cause });
        }
        let rows = self.rows_with_losses().await?;
        for (done, Row { assignment, .. }) in rows.iter().enumerate() {
            progress(done as u64, rows.len() as u64);
            let inventory = self.inventory(&assignment.user).await?;
            let accepted = self.accepted_losses(&assignment.user, &inventory).await?;
            add_losses(&mut causes, &assignment.address, &inventory, &accepted);
        }
        let mut causes: Vec<Cause> = causes.into_values().collect();
        causes.sort_by_key(|cause| std::cmp::Reverse((cause.unaccepted, cause.mailboxes)));
        Ok(causes)
    }

    /// Accepts the losses with these causes in all mailboxes, in the name of `by`. Unless each id is one of
    /// [`Self::causes`], it accepts none. It may be repeated after an error.
    pub async fn accept_causes(
        &self,
        ids: &[String],
        by: &str,
        progress: OnProgress<'_>,
    ) -> Result<(), DeskError> {
        let (causes, mut added) = (self.causes(progress).await?, AcceptedCauses::new());
        let acceptance = Acceptance { by: by.to_owned(), at: Timestamp::now() };
        for id in ids {
            let cause = causes.iter().find(|cause| cause.id == *id).ok_or_else(|| {
                DeskError::NotFound(format!("nothing was accepted: no loss has the cause {id:?}"))
            })?;
            if cause.covers_later_losses && cause.accepted.is_none() {
                let (reason, acceptance) = (cause.reason.clone(), acceptance.clone());
                added.insert(id.clone(), AcceptedCause { kind: cause.kind, reason, acceptance });
            }
        }
        retry(|| self.change_causes(&added, &[])).await?;
        self.recount_all(progress).await?;
        self.accept_unbounded(ids, by).await
    }

    /// Takes back the acceptance of causes. Losses that were accepted by their own ids stay so.
    pub async fn withdraw_causes(&self, ids: &[String], progress: OnProgress<'_>) -> Result<(), DeskError> {
        let causes = self.causes(progress).await?;
        for id in ids {
            if !causes.iter().any(|cause| cause.id == *id && cause.covers_later_losses) {
                let text = format!("nothing was changed: {id:?} is no cause whose acceptance can be undone");
                return Err(DeskError::NotFound(text));
            }
        }
        let none = AcceptedCauses::new();
        retry(|| self.change_causes(&none, ids)).await?;
        self.recount_all(progress).await
    }

    async fn change_causes(&self, added: &AcceptedCauses, removed: &[String]) -> Result<(), DeskError> {
        let (mut causes, version) = self.accepted_causes().await?;
        causes.retain(|id, _| !removed.contains(id));
        causes.extend(added.clone());
        if causes.len() > MAX_ACCEPTED_CAUSES {
            return Err(DeskError::Invalid(format!(
                "nothing was accepted: a migration has at most {MAX_ACCEPTED_CAUSES} accepted causes"
            )));
        }
        let mut batch = Batch::new();
        batch.expect(self.causes_key(), version).put(self.causes_key(), &causes);
        self.records.commit(batch).await
    }

    async fn recount_all(&self, progress: OnProgress<'_>) -> Result<(), DeskError> {
        let rows = self.rows_with_losses().await?;
        for (done, row) in rows.iter().enumerate() {
            progress(done as u64, rows.len() as u64);
            retry(|| self.recount(&row.assignment.user)).await?;
        }
        Ok(())
    }

    /// Accepts the present losses one by one, where the acceptance of their cause does not cover them.
    async fn accept_unbounded(&self, causes: &[String], by: &str) -> Result<(), DeskError> {
        let mut rows = self.rows_with_losses().await?;
        rows.retain(|row| row.outstanding.losses > 0);
        for row in rows {
            let inventory = self.inventory(&row.assignment.user).await?;
            let ids: Vec<String> = inventory
                .losses()
                .filter(|loss| is_unbounded(loss) && causes.contains(&loss.cause_id()))
                .map(|loss| loss.id.clone())
                .collect();
            for ids in ids.chunks(ACCEPTED_AT_ONCE) {
                self.accept(&row.assignment.user, ids, by).await.map_err(|error| match error {
                    DeskError::NotFound(_) => DeskError::Conflict(format!(
                        "the losses of {} have just changed; try again",
                        row.assignment.address
                    )),
                    error => error,
                })?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use quorumail_inventory::Item;

    use super::{super::losses::with_causes, *};

    const REASON: &str = "it is larger than 1000 bytes";

    fn losing(items: &[Item<'_>]) -> Inventory {
        let mut inventory = Inventory::default();
        items.iter().for_each(|item| inventory.miss(*item, REASON));
        inventory
    }

    #[test]
    fn a_cause_counts_each_mailbox_once_and_all_its_items() {
        let (mut causes, event) =
            (BTreeMap::new(), |name: &'static str| Item::new(Kind::Event, "Work", name));
        add_losses(&mut causes, "ann@x.org", &losing(&[event("a"), event("b").times(3)]), &BTreeMap::new());
        let (bobs, at) = (losing(&[event("c")]), Timestamp::UNIX_EPOCH);
        let accepted = BTreeMap::from([(bobs.findings[0].id.clone(), Acceptance { by: String::new(), at })]);
        add_losses(&mut causes, "bob@x.org", &bobs, &accepted);
        let counts: Vec<_> = causes.values().map(|one| (one.mailboxes, one.unaccepted, one.items)).collect();
        assert_eq!(counts, [(2, 1, 5)]);
    }

    #[test]
    fn an_accepted_cause_covers_later_items_but_never_a_whole_folder_or_account() {
        for (item, is_covered) in [
            (Item::new(Kind::Event, "Work", "a"), true),
            (Item::new(Kind::Message, "Trash", "UID 1").times(30), true),
            (Item::new(Kind::Message, "", "older mail"), false),
            (Item::new(Kind::Folder, "", "Work"), false),
            (Item::new(Kind::Calendar, "", "Work"), false),
        ] {
            assert_eq!(is_covered_by_its_cause(&losing(&[item])), is_covered, "{item:?}");
        }
    }

    #[test]
    fn a_failure_or_an_unknown_reason_is_never_accepted_in_advance() {
        for reason in [
            "IMAP at old.example:993: the connection failed: unexpected end of file",
            "the API returned 429 Too Many Requests",
            "the API returned 500 Internal Server Error: it is too large",
            "the server truncated it to 5 of 10 bytes",
            "they were not copied; see the other losses",
            "something new",
        ] {
            let (mut inventory, mut causes) = (Inventory::default(), BTreeMap::new());
            inventory.miss(Item::new(Kind::Message, "INBOX", "UID 1"), reason);
            add_losses(&mut causes, "ann@x.org", &inventory, &BTreeMap::new());
            assert!(!causes[&inventory.findings[0].cause_id()].covers_later_losses, "{reason}");
            assert!(!is_covered_by_its_cause(&inventory), "{reason}");
        }
    }

    #[test]
    fn a_lasting_cause_keeps_the_id_under_which_it_was_accepted() {
        for (reason, id) in [
            (LastingLoss::MessageOverLimit.naming(1000), "ffd912ce7a59"),
            (LastingLoss::UnsupportedAction.naming("archive"), "c0a6bbccdfaf"),
            (LastingLoss::NoValidTime.text().to_owned(), "b04a1a81c415"),
        ] {
            let mut inventory = Inventory::default();
            inventory.miss(Item::new(Kind::Event, "Work", "a"), &reason);
            assert_eq!(inventory.findings[0].cause_id(), id);
            assert!(is_covered_by_its_cause(&inventory), "{reason}");
        }
    }

    fn is_covered_by_its_cause(inventory: &Inventory) -> bool {
        let loss = &inventory.findings[0];
        let acceptance = Acceptance { by: String::new(), at: Timestamp::UNIX_EPOCH };
        let cause = AcceptedCause { kind: loss.kind, reason: loss.cause(), acceptance };
        with_causes(BTreeMap::new(), inventory, &BTreeMap::from([(loss.cause_id(), cause)]))
            .contains_key(&loss.id)
    }
}
