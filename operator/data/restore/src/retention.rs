//! The grace period before unreferenced objects are pruned from a repository.

use std::time::Duration;

use quorumail_backup::{Listing, PRUNE_GRACE};

/// What nothing refers to is left for so long where there is no backup yet: a first one may take many tries, each of which goes on from
/// what those before it sent.
const FIRST_GRACE: Duration = Duration::from_secs(7 * 24 * 3600);

/// How old something must be that nothing refers to, before it is removed.
pub fn grace(there: &Listing) -> Duration {
    let has_backup = !there.backups.is_empty() || !there.unreadable.is_empty();
    if has_backup { PRUNE_GRACE } else { FIRST_GRACE }
}

#[cfg(test)]
mod tests {
    use quorumail_backup::Unreadable;

    use super::*;

    #[test]
    fn what_tries_at_a_first_backup_sent_is_there_for_the_next_ones() {
        let mut there = Listing::default();
        assert_eq!(grace(&there), FIRST_GRACE);
        there.unreadable.push(Unreadable { id: "a".to_owned(), reason: String::new() });
        assert_eq!(grace(&there), PRUNE_GRACE);
    }
}
