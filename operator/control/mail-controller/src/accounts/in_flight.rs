//! Changes that nobody answered may still reach the directory: what they are about must not go before a listing is sure to tell of them.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

/// So long after it was sent a change may still reach the directory when nobody was answered: the mailnodes give up a proposal after 10 s.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(12);

/// From when on a listing tells what became of them.
pub(super) struct Unanswered {
    /// Of all names, until a listing does: an operator before this one may have been killed in the middle.
    all: Option<Instant>,
    /// Of single names: no other must wait for a partition that has no leader.
    names: HashMap<String, Instant>,
}

impl Unanswered {
    /// Of an operator that starts now.
    pub(super) fn new(now: Instant) -> Self {
        Self { all: Some(now + COMMIT_TIMEOUT), names: HashMap::new() }
    }

    /// Takes in the names of changes that were not answered until now.
    pub(super) fn add(&mut self, names: impl IntoIterator<Item = String>, now: Instant) {
        self.names.extend(names.into_iter().map(|name| (name, now + COMMIT_TIMEOUT)));
    }

    /// From when on a listing tells all of a name; none where the last one does.
    pub(super) fn until(&self, name: &str) -> Option<Instant> {
        self.all.max(self.names.get(name).copied())
    }

    /// Forgets those that a listing of then tells of.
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
