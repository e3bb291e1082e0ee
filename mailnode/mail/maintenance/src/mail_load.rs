//! Whether mail comes in at the moment: what can wait gives way to it.

use std::{
    convert::Infallible,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use quorumail_backup::GivesWay;
use quorumail_journal::Journal;

/// What the journal takes in a second while mail is written in earnest. A quiet office, and the marks of idle groups, are far below it.
const IN_EARNEST: f64 = (256 << 10) as f64;
/// Over so long it is looked at; also how late it is seen that mail comes in.
const SPAN: Duration = Duration::from_millis(200);
/// For so long after that more is expected: mail comes unevenly, and who went on in each gap would be in the way of what comes next.
const GAP: Duration = Duration::from_secs(2);

/// Looks at what this node's journal takes, which is the mail of others' clients as well.
pub struct MailLoad {
    journal: Journal,
    seen: Mutex<WriteRate>,
    /// Read by the least urgent of threads: they must hold no lock that the journal needs.
    is_busy: Arc<AtomicBool>,
    gives_way: GivesWay,
}

impl MailLoad {
    /// Of the node with this journal.
    pub fn new(journal: Journal) -> Self {
        let is_busy = Arc::new(AtomicBool::new(true));
        let gives_way = GivesWay::new({
            let is_busy = Arc::clone(&is_busy);
            move || is_busy.load(Relaxed)
        });
        Self { journal, seen: Mutex::default(), is_busy, gives_way }
    }

    /// For what gives way to mail. It is told the truth as long as somebody [watches](Self::watch).
    pub fn gives_way(&self) -> GivesWay {
        self.gives_way.clone()
    }

    /// Looks again and again, until it is dropped.
    pub async fn watch(&self) -> Infallible {
        let mut every = tokio::time::interval(SPAN);
        every.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            every.tick().await;
            let bytes = self.journal.stats().appended_bytes;
            self.is_busy.store(self.seen.lock().look(Instant::now(), bytes), Relaxed);
        }
    }
}

/// What was seen last.
#[derive(Default)]
struct WriteRate {
    last: Option<(Instant, u64)>,
    busy_until: Option<Instant>,
}

impl WriteRate {
    /// Whether mail comes in, by the bytes that the journal has taken so far. It is taken for granted where nobody has looked for a while.
    fn look(&mut self, now: Instant, bytes: u64) -> bool {
        let last = self.last.filter(|(at, _)| now.saturating_duration_since(*at) < GAP);
        let Some((at, before)) = last else {
            (self.last, self.busy_until) = (Some((now, bytes)), Some(now + SPAN));
            return true;
        };
        let since = now.saturating_duration_since(at);
        // Two may watch.
        if since >= SPAN / 2 {
            if bytes.saturating_sub(before) as f64 >= IN_EARNEST * since.as_secs_f64() {
                self.busy_until = Some(now + GAP);
            }
            self.last = Some((now, bytes));
        }
        self.busy_until.is_some_and(|until| now < until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_busy_while_much_is_written_and_through_the_gaps_between() {
        let begun = Instant::now();
        let at = |spans: u32| begun + SPAN * spans;
        let mut seen = WriteRate::default();
        assert!(seen.look(begun, 5 << 20), "nobody knows yet");
        assert!(!seen.look(at(1), (5 << 20) + 1000), "an idle cluster writes a little");
        assert!(seen.look(at(2), 6 << 20));
        assert!(seen.look(at(3), 6 << 20), "the next message is on its way");
        assert!(!seen.look(at(2) + GAP, 6 << 20));
        assert!(seen.look(at(200), 6 << 20), "nobody has looked for a while");
        assert!(!seen.look(at(201), 6 << 20));
    }
}
