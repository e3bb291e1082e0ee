//! How fast one destination is served: a state machine without I/O.
//!
//! A destination gets one delivery at a time until one of its hosts greets. When it asks for less mail, its concurrency
//! is halved and it pauses; the [`Throttle`] decides when it speeds up again. When no host can be reached, it is
//! suspended. A reply that may concern only its recipients counts once for them, so their retries do not slow
//! other mail.

mod throttle;

use std::time::Duration;

use quorumail_feedback::{Cause, Fault, Hop, classify};
use quorumail_message::{Address, EnhancedStatus};
use tokio::time::Instant;

use self::throttle::Throttle;
use crate::{Limits, RecipientResult, expiring::Expiring};

/// A destination is stalled if it has not greeted, or will pause, for this long.
const GREETING_STALL: Duration = Duration::from_secs(5);
/// A destination that has greeted is stalled if none of its deliveries has advanced for this long.
const TRANSACTION_STALL: Duration = Duration::from_secs(30);
/// After this time without deliveries, a greeting no longer shows that the destination is up.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Policy deferrals in a row, each for another recipient, that are taken to concern the whole destination.
const DEFERRALS_IN_A_ROW: usize = 5;
/// The deferred recipients that are remembered, and for how long: several of the longest waits between attempts.
const MAX_DEFERRED: usize = 200;
const DEFERRED_LIFETIME: Duration = Duration::from_secs(3 * 3600);

/// Whether a delivery may start.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    Start,
    /// No host could be reached a moment ago, for this reason.
    Suspended(String),
    /// Ask again after a change, or at `until`.
    Wait {
        until: Option<Instant>,
        is_stalled: bool,
    },
}

/// What a transaction says about the load that the destination accepts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Signal {
    Accepted,
    /// It asks for less mail, with this reply.
    SlowDown(String),
    /// It ended a transaction with 421 or named a rate limit, which may concern only these recipients.
    TurnedAway(Vec<Address>, String),
    /// The same if it deferred all recipients for policy reasons.
    PolicyDeferral(Vec<Address>, String),
    Neutral,
}

impl Signal {
    pub(crate) fn of(recipients: &[Address], results: &[RecipientResult]) -> Self {
        if results.iter().any(|result| matches!(result, RecipientResult::Delivered { .. })) {
            return Self::Accepted;
        }
        let mut policy_deferrals = Vec::new();
        for result in results {
            let (RecipientResult::Deferred { code: code @ 400.., text }
            | RecipientResult::Failed { code: code @ 400.., text }) = result
            else {
                continue;
            };
            let reply = format!("{code} {text}");
            let found = classify(&reply, Hop::Receiver);
            let is_rate_limit = found.cause == Cause::RateLimit;
            let status = EnhancedStatus::find(text).map(|status| (status.subject, status.detail));
            match (code, status) {
                _ if found.fault == Fault::Recipient
                    && matches!(found.cause, Cause::Greylisting | Cause::MailboxFull | Cause::RateLimit) => {}
                // These name a limit on the client: 432 at Microsoft 365, 454 at Amazon SES, and RFC 7372's 4.7.28.
                (432 | 454, _) | (..500, Some((7, 28))) if is_rate_limit => return Self::SlowDown(reply),
                // RFC 5321 3.8.
                (421, _) => return Self::TurnedAway(recipients.to_vec(), reply),
                (..500, Some((7, _))) => policy_deferrals.push(reply),
                _ if is_rate_limit => return Self::TurnedAway(recipients.to_vec(), reply),
                _ => {}
            }
        }
        match (policy_deferrals.len() == results.len(), policy_deferrals.pop()) {
            (true, Some(reply)) => Self::PolicyDeferral(recipients.to_vec(), reply),
            _ => Self::Neutral,
        }
    }
}

/// Whether a reply names a limit on the mail or the connections from us.
pub(crate) fn is_rate_limit(reply: &str) -> bool {
    let found = classify(reply, Hop::Receiver);
    (found.cause, found.fault) == (Cause::RateLimit, Fault::Ours)
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Health {
    Unknown,
    Up,
    /// Why no host could be reached, and when.
    Down(String, Instant),
}

/// The state of one destination.
#[derive(Debug)]
pub(crate) struct Pace {
    limits: Limits,
    health: Health,
    /// Deliveries in progress.
    active: usize,
    throttle: Throttle,
    last_accepted: Option<Instant>,
    /// When a delivery last advanced; `None` while none has had its turn among all destinations.
    progress: Option<Instant>,
    idle_since: Instant,
    /// The length of the last pause, its end, and the reply that caused it.
    pause: Duration,
    paused_until: Instant,
    cause: String,
    /// Counts slowdowns. Deliveries that started before the last one say nothing about the present pace.
    epoch: u32,
    deferred: Expiring<Address, ()>,
    policy_deferrals: usize,
}

impl Pace {
    pub(crate) fn new(limits: Limits, now: Instant) -> Self {
        let per_destination = limits.per_destination.min(limits.total).max(1);
        let limits = Limits { per_destination, ..limits };
        Self {
            limits,
            health: Health::Unknown,
            active: 0,
            throttle: Throttle::new(limits, now),
            last_accepted: None,
            progress: None,
            idle_since: now,
            pause: Duration::ZERO,
            paused_until: now,
            cause: String::new(),
            epoch: 0,
            deferred: Expiring::new(MAX_DEFERRED),
            policy_deferrals: 0,
        }
    }

    /// After [`Admission::Start`], [`Pace::finished`] must follow. `retry_due` is when a retry became due.
    pub(crate) fn admit(&mut self, retry_due: Option<Instant>, now: Instant) -> Admission {
        let admission = self.admission(retry_due, now);
        if admission == Admission::Start {
            self.active += 1;
            self.paused_until = now + self.throttle.speed().interval;
        }
        admission
    }

    /// What [`Pace::admit`] would return.
    pub(crate) fn admission(&mut self, retry_due: Option<Instant>, now: Instant) -> Admission {
        self.throttle.expire(now);
        match &self.health {
            // An administrator may have asked for this retry after a repair, so an older failure does not answer it.
            // Such retries share one attempt every 3 seconds, with the default limits.
            Health::Down(_, since) if retry_due.is_some_and(|due| due > *since) => {
                let until = *since + self.limits.rest / 10;
                if until > now {
                    return Admission::Wait { until: Some(until), is_stalled: false };
                }
            }
            Health::Down(why, since) if *since + self.limits.rest > now => {
                return Admission::Suspended(why.clone());
            }
            Health::Up if self.active == 0 && now >= self.idle_since + IDLE_TIMEOUT => {
                self.health = Health::Unknown
            }
            _ => {}
        }
        if self.paused_until > now {
            let is_stalled = self.paused_until > now + GREETING_STALL;
            return Admission::Wait { until: Some(self.paused_until), is_stalled };
        }
        let (window, patience) = match self.health {
            Health::Up => (self.throttle.speed().connections, TRANSACTION_STALL),
            Health::Unknown | Health::Down(..) => (1, GREETING_STALL),
        };
        if self.active < window {
            return Admission::Start;
        }
        let stalls_at = self.progress.map(|progress| progress + patience);
        let is_stalled = stalls_at.is_some_and(|at| at <= now);
        Admission::Wait { until: stalls_at.filter(|_| !is_stalled), is_stalled }
    }

    pub(crate) fn epoch(&self) -> u32 {
        self.epoch
    }

    pub(crate) fn is_down(&self) -> bool {
        matches!(self.health, Health::Down(..))
    }

    /// Whether a new state would treat the destination differently from this one.
    pub(crate) fn is_worth_keeping(&self, now: Instant) -> bool {
        self.is_down() || self.paused_until > now || self.throttle.is_slowed()
    }

    pub(crate) fn idle_since(&self) -> Instant {
        self.idle_since
    }

    /// The error for mail that does not wait for its turn.
    pub(crate) fn stall_reason(&self) -> String {
        match &self.health {
            Health::Down(why, _) => why.clone(),
            _ if !self.pause.is_zero() || !self.throttle.speed().interval.is_zero() => {
                format!("4.4.5 delivery is slowed down after the reply: {}", self.cause)
            }
            _ => "4.4.5 not attempted: earlier deliveries to this destination get no response".to_owned(),
        }
    }

    /// A delivery has got its turn.
    pub(crate) fn started(&mut self, now: Instant) {
        self.progress.get_or_insert(now);
    }

    /// A host has greeted.
    pub(crate) fn connected(&mut self, now: Instant) {
        self.health = Health::Up;
        self.progress = Some(now);
    }

    pub(crate) fn finished(&mut self, now: Instant) {
        self.active -= 1;
        self.progress = (self.active > 0).then_some(now);
        self.idle_since = now;
    }

    pub(crate) fn unreachable(&mut self, why: &str, now: Instant) {
        self.health = Health::Down(why.to_owned(), now);
    }

    /// Whether a delivery with this signal is likely to succeed at the reduced speed, because the destination takes
    /// other mail. Ask before [`Pace::signal`].
    pub(crate) fn is_worth_repeating(&self, signal: &Signal, now: Instant) -> bool {
        let is_excess = match signal {
            Signal::SlowDown(_) => true,
            Signal::TurnedAway(recipients, _) => {
                self.throttle.is_confirmed() || !self.was_deferred(recipients)
            }
            _ => false,
        };
        is_excess && (self.active > 1 || self.last_accepted.is_some_and(|at| now < at + self.limits.rest))
    }

    /// Takes the signal of a delivery that started in `epoch`. Returns the new concurrency and pause after a slowdown.
    pub(crate) fn signal(&mut self, signal: Signal, epoch: u32, now: Instant) -> Option<(usize, Duration)> {
        if let Signal::TurnedAway(recipients, _) | Signal::PolicyDeferral(recipients, _) = &signal
            && self.remember(recipients, now)
        {
            return None;
        }
        match signal {
            Signal::Accepted => self.last_accepted = Some(now),
            Signal::SlowDown(_) => self.throttle.note_refusal(true, now),
            Signal::TurnedAway(..) => self.throttle.note_refusal(false, now),
            Signal::PolicyDeferral(..) | Signal::Neutral => {}
        }
        if epoch != self.epoch {
            return None;
        }
        self.cause = match signal {
            Signal::Neutral => return None,
            Signal::Accepted => {
                self.throttle.accepted(self.active, now);
                self.pause = Duration::ZERO;
                self.policy_deferrals = 0;
                return None;
            }
            Signal::PolicyDeferral(_, reply) => {
                self.policy_deferrals += 1;
                let reply = (self.policy_deferrals >= DEFERRALS_IN_A_ROW).then_some(reply)?;
                self.throttle.note_refusal(true, now);
                reply
            }
            Signal::SlowDown(reply) | Signal::TurnedAway(_, reply) => reply,
        };
        if !self.throttle.slow_down(is_rate_limit(&self.cause), now) {
            // From one second to one minute, with the default limits.
            self.pause = (self.pause * 2).clamp(self.limits.rest / 30, self.limits.rest * 2);
        }
        let speed = self.throttle.speed();
        let pause = self.pause.max(speed.interval);
        self.paused_until = now + pause;
        self.epoch = self.epoch.wrapping_add(1);
        self.policy_deferrals = 0;
        if self.is_down() {
            self.health = Health::Unknown;
        }
        Some((speed.connections, pause))
    }

    fn was_deferred(&self, recipients: &[Address]) -> bool {
        recipients.iter().any(|recipient| self.deferred.get(recipient).is_some())
    }

    /// Returns whether one of the recipients was deferred before.
    fn remember(&mut self, recipients: &[Address], now: Instant) -> bool {
        let is_known = self.was_deferred(recipients);
        for recipient in recipients {
            self.deferred.insert(recipient.clone(), (), 1, now + DEFERRED_LIFETIME);
        }
        is_known
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn up(now: Instant) -> Pace {
        let mut pace = Pace::new(Limits::default(), now);
        pace.connected(now);
        pace
    }

    fn reply(user: usize, code: u16, text: &str) -> Signal {
        let recipient = Address::parse_foreign(&format!("u{user}@x.org")).unwrap();
        Signal::of(&[recipient], &[RecipientResult::Deferred { code, text: text.into() }])
    }

    /// How many deliveries could start together.
    fn concurrency(pace: &mut Pace, now: Instant) -> usize {
        let count =
            std::iter::repeat_with(|| pace.admit(None, now)).take_while(|it| *it == Admission::Start).count();
        (0..count).for_each(|_| pace.finished(now));
        count
    }

    #[test]
    fn a_421_halves_concurrency_and_pauses() {
        let now = Instant::now();
        let mut pace = up(now);
        assert_eq!(pace.signal(reply(0, 421, "busy"), 0, now), Some((5, SECOND)));
        assert_eq!(pace.signal(reply(0, 421, "busy"), 0, now), None, "it started before the slowdown");
        assert_eq!((concurrency(&mut pace, now), concurrency(&mut pace, now + SECOND)), (0, 5));
        let more: Vec<_> =
            (1..8).filter_map(|epoch| pace.signal(reply(0, 450, "4.7.28 flood"), epoch, now)).collect();
        assert_eq!((more[0], more[6]), ((2, 2 * SECOND), (1, 60 * SECOND)));
    }

    #[test]
    fn successes_undo_a_421_for_a_single_recipient() {
        let now = Instant::now();
        let mut pace = up(now);
        pace.signal(reply(0, 421, "4.7.0 too many messages from you"), 0, now);
        assert!(!pace.is_worth_repeating(&reply(0, 421, "later"), now));
        for expected in [6, 7, 8, 9, 10, 10] {
            pace.signal(Signal::Accepted, pace.epoch(), now);
            assert_eq!(concurrency(&mut pace, now + SECOND), expected);
        }
    }

    /// Offers a backlog every tenth of a second to a host that accepts what `accepts` allows of the deliveries that
    /// start together. Returns the numbers of accepted and of refused deliveries.
    fn offer(
        pace: &mut Pace,
        now: &mut Instant,
        seconds: u32,
        mut accepts: impl FnMut(usize, Instant) -> bool,
    ) -> [usize; 2] {
        let mut counts = [0; 2];
        for _ in 0..seconds * 10 {
            *now += SECOND / 10;
            let (now, epoch) = (*now, pace.epoch());
            pace.connected(now);
            let starts = std::iter::repeat_with(|| pace.admit(None, now));
            for n in (0..starts.take_while(|it| *it == Admission::Start).count()).rev() {
                let is_accepted = accepts(n, now);
                let signal = if is_accepted { Signal::Accepted } else { reply(n, 432, "4.3.2 limit") };
                pace.signal(signal, epoch, now);
                pace.finished(now);
                counts[usize::from(!is_accepted)] += 1;
            }
        }
        counts
    }

    #[test]
    fn a_limit_on_connections_is_kept_while_it_lasts_and_no_longer() {
        let mut now = Instant::now();
        let mut pace = up(now);
        let [accepted, refused] = offer(&mut pace, &mut now, 7200, |n, _| n < 3);
        assert!(accepted > 215_000 && refused < 25, "{accepted} accepted, {refused} refused");
        offer(&mut pace, &mut now, 18 * 60, |_, _| true);
        assert_eq!(concurrency(&mut pace, now), 10);
    }

    #[test]
    fn a_limit_on_the_rate_spaces_deliveries_and_is_forgotten_after_a_quiet_hour() {
        let mut now = Instant::now();
        let (mut pace, mut next) = (up(now), now);
        let [accepted, refused] = offer(&mut pace, &mut now, 3600, |_, now| {
            let is_accepted = now >= next;
            next = if is_accepted { now + 2 * SECOND } else { next };
            is_accepted
        });
        assert!(accepted > 1700 && refused < 35, "{accepted} accepted, {refused} refused");
        now += 3600 * SECOND;
        assert_eq!(concurrency(&mut pace, now), 1, "it has not greeted for long");
        pace.connected(now);
        assert_eq!(concurrency(&mut pace, now), 10);
    }

    #[test]
    fn a_retry_is_not_answered_with_a_failure_from_before_it_was_due() {
        let now = Instant::now();
        let (mut pace, due) = (up(now), Some(now + SECOND));
        pace.unreachable("down", now);
        let wait = Admission::Wait { until: Some(now + 3 * SECOND), is_stalled: false };
        assert_eq!(pace.admit(due, now + SECOND), wait);
        assert_eq!(pace.admit(due, now + 3 * SECOND), Admission::Start);
        pace.unreachable("still down", now + 3 * SECOND);
        pace.finished(now + 3 * SECOND);
        assert_eq!(pace.admit(due, now + 3 * SECOND), Admission::Suspended("still down".into()));
    }

    #[test]
    fn deferrals_that_concern_recipients_do_not_slow_the_domain() {
        let now = Instant::now();
        let mut pace = up(now);
        for user in 0..20 {
            for signal in [
                reply(user, 452, "4.2.2 mailbox full"),
                reply(user, 451, "4.7.1 Greylisted, try later"),
                reply(user, 421, "4.2.1 this user receives mail too quickly"),
                reply(user, 432, "4.3.2 STOREDRV.Deliver; recipient thread limit exceeded"),
                reply(user, 0, "4.7.0 our own finding"),
                reply(0, 450, "4.7.1 try later"),
            ] {
                assert_eq!(pace.signal(signal, 0, now), None);
            }
        }
        let slowed =
            (1..5).map(|user| pace.signal(reply(user, 451, "4.7.650 rate limited"), 0, now).is_some());
        assert_eq!(slowed.collect::<Vec<_>>(), [false, false, false, true], "five recipients in a row");
    }

    #[test]
    fn a_421_counts_once_for_each_recipient() {
        let now = Instant::now();
        let mut pace = up(now);
        let pause = |user| pace.signal(reply(user, 421, "4.7.0 later"), pace.epoch(), now).map(|it| it.1);
        let expected = [Some(SECOND), None, None, Some(2 * SECOND), None, None];
        assert_eq!([0, 0, 0, 1, 0, 1].map(pause), expected);
    }

    #[test]
    fn a_destination_gets_one_connection_until_it_greets() {
        let now = Instant::now();
        let mut pace = Pace::new(Limits::default(), now);
        assert_eq!(pace.admit(None, now), Admission::Start);
        pace.started(now);
        assert_eq!(
            pace.admit(None, now),
            Admission::Wait { until: Some(now + GREETING_STALL), is_stalled: false }
        );
        assert_eq!(pace.admit(None, now + GREETING_STALL), Admission::Wait { until: None, is_stalled: true });
        pace.unreachable("down", now);
        pace.finished(now);
        assert_eq!(pace.admit(None, now), Admission::Suspended("down".into()));
        assert_eq!(concurrency(&mut pace, now + 30 * SECOND), 1);
        pace.connected(now);
        assert_eq!(concurrency(&mut pace, now + 30 * SECOND), 10);
    }
}
