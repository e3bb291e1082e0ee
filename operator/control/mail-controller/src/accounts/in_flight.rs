//! Tracks unanswered changes, which may still be committed. A resource keeps its finalizer until a listing is certain
//! to show their outcome.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

/// How long an unanswered change may still be committed. The mailnodes abandon a proposal after 10 s.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(12);

/// The times from which a listing shows the outcome of unanswered changes.
pub(super) struct Unanswered {
    /// For all names, because the previous operator may have been killed during a request.
    all: Option<Instant>,
    /// By name, so that other names do not wait for a partition without a leader.
    names: HashMap<String, Instant>,
}

impl Unanswered {
    /// For an operator that starts now.
    pub(super) fn new(now: Instant) -> Self {
        Self { all: Some(now + COMMIT_TIMEOUT), names: HashMap::new() }
    }

    /// Records the names of changes that got no response.
    pub(super) fn add(&mut self, names: impl IntoIterator<Item = String>, now: Instant) {
        self.names.extend(names.into_iter().map(|name| (name, now + COMMIT_TIMEOUT)));
    }

    /// The time from which a listing is conclusive for a name; `None` if the last one was.
    pub(super) fn until(&self, name: &str) -> Option<Instant> {
        self.all.max(self.names.get(name).copied())
    }

    /// Forgets the changes for which a listing that was requested at `listed` is conclusive.
    pub(super) fn forget(&mut self, listed: Instant) {
        self.all = self.all.filter(|then| *then > listed);
        self.names.retain(|_, then| *then > listed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_waits_for_its_own_changes_and_for_those_of_the_operator_before() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut unanswered = Unanswered::new(start);
        assert_eq!(unanswered.until("a@x.org"), Some(at(12)));
        unanswered.forget(at(11));
        assert_eq!(unanswered.until("a@x.org"), Some(at(12)));
        unanswered.forget(at(12));
        assert_eq!(unanswered.until("a@x.org"), None);
        unanswered.add(["a@x.org".to_owned()], at(20));
        unanswered.forget(at(31));
        assert_eq!(unanswered.until("a@x.org"), Some(at(32)));
        assert_eq!(unanswered.until("b@x.org"), None, "it has nothing to do with it");
        unanswered.forget(at(32));
        assert!(unanswered.names.is_empty() && unanswered.until("a@x.org").is_none());
    }
}
