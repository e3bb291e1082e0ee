//! Finds the commands in an archive that got their time from a fast clock. No I/O.

use quorumail_store::Timestamp;

use crate::archive::{Point, RunInfo, chain};

/// The clocks of two mailnodes may differ by this much without being wrong.
const TOLERANCE_MILLIS: i64 = 1000;

/// The time in a group's archive goes back.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FastClock {
    /// The highest time in the archive.
    pub(crate) highest: Timestamp,
    /// The lowest time that follows.
    pub(crate) corrected: Timestamp,
}

/// `None` unless the time goes back after the first run that exceeds `until`. `runs` include the progress reports.
pub(crate) fn fast_clock(from: Point, runs: &[RunInfo], until: Timestamp) -> Option<FastClock> {
    let chain = chain(from, runs);
    let first = chain.iter().find(|run| run.last_at > until && !run.is_empty())?;
    // A run without commands has no time.
    let later = runs.iter().filter(|run| run.first > first.last && run.last_at.0 > 0);
    let corrected = later.map(|run| run.last_at).min()?;
    let highest = chain.iter().map(|run| run.last_at).max()?;
    (corrected.plus_millis(TOLERANCE_MILLIS) < first.last_at).then_some(FastClock { highest, corrected })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::archive::runs_below;

    /// One run for each time, in seconds.
    fn found(times: &[i64], until: i64) -> Option<(i64, i64)> {
        let run = |(index, second): (u64, &i64)| {
            let (below, at) = (runs_below("c", 1), second * 1000);
            RunInfo::from_object(&format!("{below}{index:020}-{index:020}-{at:013}-{at:013}-00000000"), 1)
                .unwrap()
        };
        let runs: Vec<RunInfo> = (1..).zip(times).map(run).collect();
        let fast = fast_clock(Point { log_index: 0, at: Timestamp(0) }, &runs, Timestamp(until * 1000))?;
        Some((fast.highest.0 / 1000, fast.corrected.0 / 1000))
    }

    #[test]
    fn only_a_time_that_goes_back_after_the_instant_shows_a_fast_clock() {
        assert_eq!(found(&[10, 600, 610, 20, 30], 30), Some((610, 20)));
        assert_eq!(found(&[10, 600, 20], 700), None, "the replay passes it anyway");
        assert_eq!(found(&[10, 20, 0, 30], 15), None);
        assert_eq!(found(&[10, 21, 20], 15), None);
    }
}
