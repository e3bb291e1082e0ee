//! One atomic change of a ticket, with its history, indexes, counters, mail and audit entry.

use std::collections::BTreeSet;

use jiff::Timestamp;
use quorumail_locale::{Locale, Preferences};
use quorumail_types::support;

use super::{Event, Parties, Ticket, index, keys, notices::News, totals::Totals};
use crate::{
    Desk, DeskError, audit,
    outbox::{self, Mail},
    records::{Batch, Scan},
};

/// A ticket being changed. Committing fails with `Conflict` if someone else changed it meanwhile.
pub(super) struct Edit<'a> {
    pub(super) desk: &'a Desk,
    pub(super) now: Timestamp,
    pub(super) ticket: Ticket,
    pub(super) batch: Batch,
    pub(super) parties: Parties,
    /// Of mail to the requester; see [`read_locale`](Self::read_locale).
    pub(super) locale: Locale,
    old: Option<Ticket>,
    old_parties: Parties,
    /// Who caused the latest entry.
    actor: String,
}

impl<'a> Edit<'a> {
    pub(super) async fn load(desk: &'a Desk, number: u64) -> Result<Self, DeskError> {
        let stored =
            desk.records().get::<Ticket>(&keys::ticket(number)).await?.ok_or_else(|| not_found(number))?;
        let mut batch = Batch::new();
        batch.expect(keys::ticket(number), Some(stored.version));
        // They change only together with the ticket.
        let parties = super::parties(desk, number).await?;
        Ok(Self {
            desk,
            now: now(),
            ticket: stored.value.clone(),
            batch,
            locale: desk.locale(Preferences::default()),
            old: Some(stored.value),
            old_parties: parties.clone(),
            parties,
            actor: String::new(),
        })
    }

    /// As [`load`](Self::load), but of the ticket that this one was merged into.
    pub(super) async fn load_merged(desk: &'a Desk, number: u64) -> Result<Self, DeskError> {
        const MAX_MERGES: usize = 20;
        let mut edit = Self::load(desk, number).await?;
        for _ in 0..MAX_MERGES {
            let Some(target) = edit.parties.merged_into else { break };
            edit = Self::load(desk, target).await?;
        }
        Ok(edit)
    }

    /// Gives a new ticket its number.
    pub(super) async fn create(desk: &'a Desk, ticket: Ticket) -> Result<Self, DeskError> {
        let mut batch = Batch::new();
        let number = next_number(desk, &mut batch).await?;
        batch.expect(keys::ticket(number), None);
        Ok(Self {
            desk,
            now: now(),
            ticket: Ticket { number, ..ticket },
            batch,
            locale: desk.locale(Preferences::default()),
            old: None,
            parties: Parties::default(),
            old_parties: Parties::default(),
            actor: String::new(),
        })
    }

    /// Replaces the desk's locale by the requester's. Call it before writing to the requester.
    pub(super) async fn read_locale(&mut self) {
        let own = self.desk.preferences_of(&self.ticket.requester).await;
        self.locale = self.desk.locale(own.or(&Preferences::of_browser(&self.parties.requester_languages)));
    }

    /// Appends to the history and returns the entry's ID.
    pub(super) fn log(&mut self, event: Event) -> u32 {
        self.log_at(self.now, event)
    }

    pub(super) fn log_at(&mut self, at: Timestamp, event: Event) -> u32 {
        let ticket = &mut self.ticket;
        ticket.events += 1;
        ticket.updated_at = self.now;
        ticket.minutes_spent += u64::from(event.minutes);
        self.actor.clone_from(&event.actor);
        let key = keys::event(ticket.number, ticket.events);
        self.batch.put(format!("{}{key}", keys::UNINDEXED), &true);
        self.batch.put(key, &Event { id: ticket.events, at, ..event });
        ticket.events
    }

    /// Queues mail to the requester.
    pub(super) fn send(&mut self, mail: Mail) {
        let message_id =
            outbox::enqueue_to(&mut self.batch, self.desk, &mail, &mail.to, Some(self.ticket.number));
        self.sent(message_id);
    }

    /// Lets answers to a message, and its bounces, find the ticket.
    pub(super) fn sent(&mut self, message_id: String) {
        self.batch.put(keys::sent(&message_id), &self.ticket.number);
        self.ticket.extend_thread(message_id);
    }

    /// Lets the commit succeed only once for this [`keys::applied`].
    pub(super) fn once(&mut self, key: &str) {
        self.batch.expect(key, None).put(key, &self.ticket.number);
    }

    /// Viewers read the audit trail, so `detail` must not quote a message.
    pub(super) fn audit(&mut self, actor: &str, action: &str, detail: &str) {
        let entry = audit::Entry::new(actor, format!("ticket.{action}"), format!("#{}", self.ticket.number));
        audit::record(&mut self.batch, entry.detail(detail));
    }

    pub(super) async fn commit(self) -> Result<Ticket, DeskError> {
        self.commit_with(None).await
    }

    /// Commits the change of another ticket in the same batch.
    pub(super) async fn commit_with(mut self, mut other: Option<Self>) -> Result<Ticket, DeskError> {
        let (mut before, mut after, mut batch) = (Totals::default(), Totals::default(), Batch::new());
        for edit in [Some(&mut self), other.as_mut()].into_iter().flatten() {
            let ticket = &edit.ticket;
            edit.old.iter().for_each(|old| before.add(old));
            after.add(ticket);
            batch.append(std::mem::take(&mut edit.batch));
            write(&mut batch, edit.old.as_ref(), ticket);
            // Reopening undoes a merge.
            edit.parties.merged_into.take_if(|_| ticket.is_active());
            edit.parties.participants.remove(&ticket.requester);
            if edit.parties != edit.old_parties {
                batch.put(keys::parties(ticket.number), &edit.parties);
            }
            if let Some(news) = News::of(edit.old.as_ref(), ticket, &edit.actor) {
                batch.put(format!("{}{:010}", keys::NEWS, ticket.number), &news);
            }
        }
        after.replace(&before, self.desk, &mut batch).await?;
        self.desk.records().commit(batch).await?;
        Ok(self.ticket)
    }
}

/// Writes a ticket and the index keys that differ from those of its previous version.
pub(super) fn write(batch: &mut Batch, old: Option<&Ticket>, ticket: &Ticket) {
    let (before, after): (BTreeSet<_>, _) =
        (old.map(index::keys_of).unwrap_or_default(), index::keys_of(ticket));
    for key in before.difference(&after) {
        batch.delete(key);
    }
    for key in after.difference(&before) {
        batch.put(key, &ticket.number);
    }
    batch.put(keys::ticket(ticket.number), ticket);
}

/// One more than the highest number. A counter could fall behind the tickets that a restore brings back.
///
/// After a takeover or a fork, the numbers skip those that the abandoned history may have given. `batch` records that.
pub(super) async fn next_number(desk: &Desk, batch: &mut Batch) -> Result<u64, DeskError> {
    const BLOCK: u64 = 10_000;
    let keys = [support::SKIPPED_BLOCKS_KEY.to_owned(), keys::SKIPPED.to_owned()];
    let counts = desk.records().get_many::<u64>(&keys).await?;
    let [wanted, skipped] = [0, 1].map(|at| counts[at].as_ref().map_or(0, |count| count.value));
    if wanted > skipped {
        batch
            .expect(keys::SKIPPED, counts[1].as_ref().map(|count| count.version))
            .put(keys::SKIPPED, &wanted);
    }
    let last = desk.records().scan::<Ticket>(Scan::prefix(keys::TICKETS).limit(1).reverse()).await?;
    Ok(last.first().map_or(0, |(_, last)| last.value.number) + 1 + wanted.saturating_sub(skipped) * BLOCK)
}

/// The ticket that a message or form with this [`keys::applied`] was applied to.
pub(super) async fn already_applied(desk: &Desk, key: &str) -> Result<Option<Ticket>, DeskError> {
    match desk.records().get::<u64>(key).await? {
        Some(number) => super::get(desk, number.value).await.map(Some),
        None => Ok(None),
    }
}

pub(super) fn not_found(number: u64) -> DeskError {
    DeskError::NotFound(format!("There is no ticket #{number}."))
}

/// The current time in whole seconds.
pub(super) fn now() -> Timestamp {
    let now = Timestamp::now();
    Timestamp::from_second(now.as_second()).unwrap_or(now)
}
