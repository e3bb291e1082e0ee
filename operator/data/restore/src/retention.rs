//! The grace period before unreferenced objects are pruned from a repository.

use std::time::Duration;

use quorumail_backup::{Listing, PRUNE_GRACE};

/// The grace period before the first backup exists. That backup may take many attempts, each of which reuses the
/// earlier uploads.
const FIRST_GRACE: Duration = Duration::from_secs(7 * 24 * 3600);

/// How old an unreferenced object must be before it is deleted.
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
