//! Paces login attempts that the [`throttle`](crate::throttle) does not admit.
//!
//! A guesser and the real user can differ in nothing but the password, so refusing attempts unchecked would lock the
//! user out, and checking them freely would allow unlimited guessing. Here every attempt waits for its turn *before*
//! its password is looked at. The rate of guesses is therefore bounded however many connections the guesser opens and
//! however early it hangs up.
//!
//! Attempts for one user from one network go one at a time, in order of arrival. Each such pair thus takes only one
//! place in the queues of its user and its network, and cannot crowd out other pairs.

use std::{
    collections::HashMap,
    net::IpAddr,
    sync::{Arc, Weak},
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{
    sync::{Mutex as Queue, OwnedMutexGuard},
    time::{Instant, sleep_until, timeout},
};

use crate::throttle::{UserKey, network, user_key};

/// Time between attempts for one user from one network.
const PAIR_INTERVAL: Duration = Duration::from_millis(500);
/// Time between failures for one user from all unfamiliar networks.
const USER_INTERVAL: Duration = Duration::from_secs(1);
/// Time between failures from one network for all users to whom it is unfamiliar.
const NETWORK_INTERVAL: Duration = Duration::from_millis(200);
/// Longest wait behind the same pair, and again behind the user and the network. IMAP allows a login 60 s in all.
const MAX_WAIT: Duration = Duration::from_secs(20);
/// Entries in each table. Every live entry belongs to a waiting connection, or did within the last second.
const MAX_ENTRIES: usize = 100_000;

#[derive(Default)]
pub(crate) struct SlowLane(Mutex<Tables>);

#[derive(Default)]
struct Tables {
    pairs: HashMap<(IpAddr, UserKey), Weak<Queue<()>>>,
    /// When the next turn is free.
    next: HashMap<Shared, Instant>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Shared {
    User(UserKey),
    Network(IpAddr),
}

/// Permission to check one password. Counts as a failure unless it ends with [`Turn::forgive`].
#[must_use]
pub(crate) struct Turn<'a> {
    lane: &'a SlowLane,
    reserved: Option<[Shared; 2]>,
    _pair: OwnedMutexGuard<()>,
}

impl SlowLane {
    /// Waits for a turn; `None` if too many attempts are ahead. `familiar`: the user has logged in from this network,
    /// and so waits neither for guesses from other networks nor for guesses at other users.
    pub(crate) async fn turn(&self, client: IpAddr, user: &str, familiar: bool) -> Option<Turn<'_>> {
        let (network, user) = (network(client), user_key(user));
        let queue = self.0.lock().pair(network, user)?;
        let pair = timeout(MAX_WAIT, queue.lock_owned()).await.ok()?;
        let now = Instant::now();
        let reserved = (!familiar).then_some([Shared::User(user), Shared::Network(network)]);
        let start = match reserved {
            Some(queues) => self.0.lock().reserve(queues, now)?,
            None => now,
        };
        sleep_until(start.max(now + PAIR_INTERVAL)).await;
        Some(Turn { lane: self, reserved, _pair: pair })
    }
}

impl Turn<'_> {
    /// The password was right: later attempts need not wait for this one.
    pub(crate) fn forgive(self) {
        let mut tables = self.lane.0.lock();
        for queue in self.reserved.into_iter().flatten() {
            if let Some(next) = tables.next.get_mut(&queue) {
                *next = next.checked_sub(queue.interval()).unwrap_or(*next);
            }
        }
    }
}

impl Shared {
    fn interval(self) -> Duration {
        match self {
            Self::User(_) => USER_INTERVAL,
            Self::Network(_) => NETWORK_INTERVAL,
        }
    }
}

impl Tables {
    fn pair(&mut self, network: IpAddr, user: UserKey) -> Option<Arc<Queue<()>>> {
        if let Some(queue) = self.pairs.get(&(network, user)).and_then(Weak::upgrade) {
            return Some(queue);
        }
        // Drop stale entries whenever the table would otherwise grow.
        if self.pairs.len() >= self.pairs.capacity().min(MAX_ENTRIES) {
            self.pairs.retain(|_, queue| queue.strong_count() > 0);
        }
        (self.pairs.len() < MAX_ENTRIES).then(|| {
            let queue = Arc::default();
            self.pairs.insert((network, user), Arc::downgrade(&queue));
            queue
        })
    }

    /// Takes the next turn of both queues, or of neither; returns the later one.
    fn reserve(&mut self, queues: [Shared; 2], now: Instant) -> Option<Instant> {
        if self.next.len() + queues.len() > self.next.capacity().min(MAX_ENTRIES) {
            self.next.retain(|_, next| *next > now);
        }
        let turns = queues.map(|queue| self.next.get(&queue).map_or(now, |next| now.max(*next)));
        let start = turns[0].max(turns[1]);
        if start > now + MAX_WAIT || self.next.len() + queues.len() > MAX_ENTRIES {
            return None;
        }
        for (queue, turn) in queues.into_iter().zip(turns) {
            self.next.insert(queue, turn + queue.interval());
        }
        Some(start)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures::future::join_all;
    use tokio::time::sleep;

    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    /// The client's last octet, the user, and whether the network is familiar.
    type Attempt = (u8, String, bool);

    fn alice(client: u8, familiar: bool) -> Attempt {
        (client, "alice".to_owned(), familiar)
    }

    async fn turn<'a>(lane: &'a SlowLane, (client, user, familiar): &Attempt) -> Option<Turn<'a>> {
        lane.turn([192, 0, 2, *client].into(), user, *familiar).await
    }

    /// Guesses over parallel connections, and lets `user` try after ten minutes. Returns the guesses per second until
    /// then, and how long the user waited.
    async fn attack(
        connections: u8,
        guess: impl Fn(u8) -> Attempt,
        user: Attempt,
    ) -> (f64, Option<Duration>) {
        let (lane, guesses) = (SlowLane::default(), Cell::new(0));
        let guessers = join_all((0..connections).map(async |n| {
            loop {
                guesses.set(u32::from(turn(&lane, &guess(n)).await.is_some()) + guesses.get());
                sleep(Duration::from_millis(100)).await;
            }
        }));
        let login = async {
            sleep(10 * MINUTE).await;
            let (rate, start) = (f64::from(guesses.get()) / 600.0, Instant::now());
            (rate, turn(&lane, &user).await.map(|_| start.elapsed()))
        };
        tokio::select! {
            _ = guessers => unreachable!(),
            result = login => result,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_guesser_at_the_users_own_address_is_paced_and_the_user_gets_a_turn() {
        let (rate, waited) = attack(32, |_| alice(1, true), alice(1, true)).await;
        assert!(rate <= 2.0 && waited.is_some(), "{rate} {waited:?}");
        // After a restart, no address is familiar.
        let (rate, waited) = attack(16, |_| alice(1, false), alice(1, false)).await;
        assert!(rate <= 1.01 && waited.is_some(), "{rate} {waited:?}");
        let (rate, _) = attack(200, |_| alice(1, true), alice(1, true)).await;
        assert!((1.0..=2.0).contains(&rate), "{rate}");
    }

    #[tokio::test(start_paused = true)]
    async fn one_address_cannot_crowd_out_the_user_at_a_new_address() {
        let (rate, waited) = attack(200, |_| alice(1, false), alice(2, false)).await;
        assert!(rate <= 1.01 && waited.unwrap() <= 2 * USER_INTERVAL, "{rate} {waited:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn many_addresses_share_one_rate_and_do_not_delay_a_familiar_one() {
        let (rate, waited) = attack(200, |n| alice(n, false), alice(255, true)).await;
        assert!(rate <= 1.01 && waited == Some(PAIR_INTERVAL), "{rate} {waited:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn guesses_at_many_users_from_one_address_are_paced() {
        let (rate, waited) = attack(64, |n| (1, format!("user{n}"), false), alice(1, false)).await;
        assert!(rate <= 5.01 && waited.is_some(), "{rate} {waited:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn successes_leave_no_queue_and_the_tables_do_not_grow() {
        let (lane, start) = (SlowLane::default(), Instant::now());
        for _ in 0..100 {
            turn(&lane, &alice(1, false)).await.unwrap().forgive();
        }
        assert_eq!(start.elapsed(), 100 * PAIR_INTERVAL);
        for n in 0..1000 {
            drop(turn(&lane, &(1, format!("user{n}"), false)).await.unwrap());
        }
        let tables = lane.0.lock();
        assert!(tables.pairs.len() < 100 && tables.next.len() < 100);
    }
}
