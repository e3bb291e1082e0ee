//! Mail that a rule holds: which of it a desk may decide on, and the notices to its Admins.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use jiff::{SignedDuration, Timestamp};
use quorumail_client::admin::hold_reason;
use quorumail_proto::admin::{ListQuarantinedRequest, ListRuleHeldResponse, QuarantineReason, RuleHeldEntry};
use quorumail_types::{HoldCause, HoldReason, RuleHold, WaitReason};
use serde::{Deserialize, Serialize};

use crate::{
    Desk, DeskError, Role, Scope, access, holders,
    outbox::{self, Mail},
    records::Batch,
};

/// The console's page with all mail that rules hold.
pub const PATH: &str = "/quarantine/?reason=rule";

const NOTIFIED: &str = "review/notified";
/// Notices within [`WINDOW`]. Further held mail waits for the next one.
const MAX_NOTICES: usize = 10;
const WINDOW: SignedDuration = SignedDuration::from_hours(1);
/// After this time without a notice, the Admins are reminded of what still waits.
const REMINDER_INTERVAL: SignedDuration = SignedDuration::from_hours(24);
/// Quarantined messages that are remembered, the newest first, and pages of 1,000 in which they are looked for.
const MAX_QUARANTINED: usize = 2000;
const MAX_PAGES: usize = 100;
/// After a listing, the job pauses for this multiple of its duration, so that a flood does not keep the nodes busy.
const PAUSE_FACTOR: u32 = 10;
const MAX_PAUSE: Duration = Duration::from_secs(60);

/// The queued mail that rules hold within the desk's scope. A tenant sees what its accounts send, and what only its own
/// rules hold.
pub async fn queued(desk: &Desk) -> Result<ListRuleHeldResponse, DeskError> {
    let mut listed = desk.admin.list_rule_held().await?;
    listed.entries.retain(|entry| {
        desk.scope == Scope::Cluster
            || desk.covers(&entry.account)
            || reasons(entry).all(|reason| reason.rule().is_some_and(|rule| is_own(&desk.scope, rule)))
    });
    Ok(listed)
}

/// Whether this desk's Admins may release the entry. A tenant must not get around the cluster's rules and limits, so
/// the only reason must be a `quarantine` action of its own.
pub fn may_release(scope: &Scope, entry: &RuleHeldEntry) -> bool {
    let is_own_quarantine = |reason: WaitReason<'_>| matches!(reason.holds(), [HoldCause::Rule(rule, RuleHold::Quarantine)] if is_own(scope, rule));
    *scope == Scope::Cluster || reasons(entry).all(is_own_quarantine)
}

fn reasons(entry: &RuleHeldEntry) -> impl Iterator<Item = WaitReason<'_>> {
    entry.reasons.iter().map(|reason| WaitReason::decode(reason))
}

/// Whether the rule with this name is a tenant's own.
fn is_own(scope: &Scope, rule: &str) -> bool {
    matches!((scope, rule.split_once('/')), (Scope::Tenant(own), Some((namespace, _))) if own == namespace)
}

/// Whether a rule may hold queued mail of this account or envelope sender.
pub async fn holds_mail_of(desk: &Desk, sender: &str) -> Result<bool, DeskError> {
    let listed = queued(desk).await?;
    if listed.entries.is_empty() {
        return Ok(false);
    }
    let account = access::holders(desk, sender).await?.owner;
    Ok(listed.entries.iter().any(|entry| {
        entry.account.eq_ignore_ascii_case(&account) || entry.reverse_path.eq_ignore_ascii_case(sender)
    }))
}

/// What the Admins know.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Notified {
    /// The mailnodes' hold counter before the last listing.
    counter: u64,
    /// The ids in that listing.
    known: BTreeSet<String>,
    /// When notices were sent, within [`WINDOW`].
    sent: Vec<Timestamp>,
    /// When the next reminder is due.
    reminder: Timestamp,
}

impl Notified {
    fn needs_listing(&mut self, counter: u64, now: Timestamp) -> bool {
        self.sent.retain(|sent| now.duration_since(*sent) < WINDOW);
        (counter != self.counter || now >= self.reminder) && self.sent.len() < MAX_NOTICES
    }

    /// Remembers a listing. If a notice is due, returns the number of new messages.
    fn update(&mut self, counter: u64, waiting: BTreeSet<String>, now: Timestamp) -> Option<usize> {
        let new = waiting.difference(&self.known).count();
        (self.counter, self.known) = (counter, waiting);
        if new == 0 && now < self.reminder {
            return None;
        }
        self.reminder = now + REMINDER_INTERVAL;
        if self.known.is_empty() {
            return None;
        }
        self.sent.push(now);
        Some(new)
    }
}

/// Mails the Admins when rules hold further mail, and daily while any waits.
pub(crate) async fn tick(desk: &Desk, now: Timestamp) -> Result<(), DeskError> {
    let Some(counter) = desk.admin.hold_counter().await else { return Ok(()) };
    let stored = desk.records().get::<Notified>(NOTIFIED).await?;
    let version = stored.as_ref().map(|stored| stored.version);
    let mut state = stored.map(|stored| stored.value).unwrap_or_default();
    if !state.needs_listing(counter, now) {
        return Ok(());
    }
    let begun = Instant::now();
    let mut waiting = quarantined(desk).await?;
    for entry in queued(desk).await?.entries {
        waiting.insert(entry.id);
    }
    let (pause, mut batch) = ((begun.elapsed() * PAUSE_FACTOR).min(MAX_PAUSE), Batch::new());
    if let Some(new) = state.update(counter, waiting, now) {
        for admin in holders::staff(desk, Role::Admin).await? {
            outbox::enqueue(&mut batch, desk, notice(desk, admin, new, state.known.len()));
        }
    }
    batch.expect(NOTIFIED, version).put(NOTIFIED, &state);
    desk.records().commit(batch).await?;
    tokio::time::sleep(pause).await;
    Ok(())
}

/// The ids of the newest quarantined messages that rules hold within the desk's scope.
async fn quarantined(desk: &Desk) -> Result<BTreeSet<String>, DeskError> {
    let reason = QuarantineReason::BlockedAttachment.into();
    let mut request = ListQuarantinedRequest { reason, ..ListQuarantinedRequest::default() };
    let mut newest = BTreeSet::new();
    for _ in 0..MAX_PAGES {
        let page = desk.admin.list_quarantined(&request).await?;
        for message in page.messages {
            request.after.clone_from(&message.id);
            if desk.covers(&message.mailbox) && hold_reason(&message) == Some(HoldReason::Rule) {
                newest.insert((message.received_at, message.id));
            }
            if newest.len() > MAX_QUARANTINED {
                newest.pop_first();
            }
        }
        if !page.more {
            break;
        }
    }
    Ok(newest.into_iter().map(|(_, id)| id).collect())
}

/// It quotes nothing of the held mail, because reading that is audited.
fn notice(desk: &Desk, admin: String, new: usize, waiting: usize) -> Mail {
    let text = format!(
        "Mail rules hold mail until an Admin releases or refuses it.\n\n\
         Messages waiting: {waiting}\nNew since the last notice: {new}\n\n{}\n",
        desk.url(PATH)
    );
    let headers = vec![(HoldReason::REVIEW_NOTICE_FIELD.to_owned(), "notice".to_owned())];
    Mail { headers, ..Mail::automatic(admin, "Held mail is waiting for your review", text) }
}

#[cfg(test)]
mod tests {
    use quorumail_proto::message;

    use super::*;

    fn ids(count: usize) -> BTreeSet<String> {
        (0..count).map(|id| id.to_string()).collect()
    }

    #[test]
    fn a_tenant_releases_only_what_nothing_but_its_own_quarantine_rule_holds() {
        for (reasons, is_allowed) in [
            (vec!["rule club/own/review"], true),
            (vec!["rule club/own/review", "rule mail/all/secrets"], false),
            (vec!["rule club/own/review; sending limit exceeded by a@club.example"], false),
            (vec!["rule club/own/leak copies to an address outside its namespace"], false),
            (vec!["rule club/own/review;rule"], false),
            (vec!["rule clubhouse/own/review"], false),
        ] {
            let entry = message!(RuleHeldEntry { reasons: reasons.into_iter().map(String::from).collect() });
            assert_eq!(may_release(&Scope::Tenant("club".to_owned()), &entry), is_allowed, "{entry:?}");
            assert!(may_release(&Scope::Cluster, &entry));
        }
    }

    #[test]
    fn admins_hear_of_each_message_once_and_daily_while_it_waits() {
        let (mut state, now) = (Notified::default(), Timestamp::UNIX_EPOCH + WINDOW);
        assert_eq!(state.update(1, ids(0), now), None);
        assert!(!state.needs_listing(1, now) && state.needs_listing(2, now));
        assert_eq!(state.update(2, ids(2), now), Some(2));
        assert_eq!(state.update(3, ids(1), now), None);
        let tomorrow = now + REMINDER_INTERVAL;
        assert!(state.needs_listing(3, tomorrow));
        assert_eq!(state.update(3, ids(1), tomorrow), Some(0));
    }

    #[test]
    fn a_flood_causes_few_notices_and_the_rest_is_announced_later() {
        let (mut state, now) = (Notified::default(), Timestamp::UNIX_EPOCH + WINDOW);
        for count in 1..=MAX_NOTICES {
            assert_eq!(state.update(count as u64, ids(count), now), Some(1));
        }
        assert!(!state.needs_listing(99, now));
        assert!(state.needs_listing(99, now + WINDOW));
    }
}
