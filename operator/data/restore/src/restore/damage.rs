//! Describes damage in a backup: the object, and the data that is missing as a result. No I/O.

use std::collections::BTreeSet;

use quorumail_backup::{ArchiveEnd, LoadedBackup, Reached};
use quorumail_store::Timestamp;

/// The unreadable parts of the state and the archive. All blobs of a missing pack yield one message.
pub(super) fn problems(loaded: &LoadedBackup, until: Option<Timestamp>) -> BTreeSet<String> {
    let mut problems = BTreeSet::new();
    for damage in loaded.damage() {
        for touched in &damage.touches {
            let reached = loaded.reached().get(&touched.group);
            problems.insert(problem(&damage.what, touched.group, reached, until));
        }
    }
    problems.extend(loaded.cut_short().iter().map(|group| {
        format!(
            "group {group} has changes from a fast clock, which hide later changes from before that instant; \
             `--until latest` restores all of them"
        )
    }));
    problems
}

/// The gaps that a salvage cannot pass. It reads each group to its own end, so one that ends early hides nothing.
pub(super) fn salvage_gaps(end: &ArchiveEnd) -> Vec<String> {
    let advice = "put the missing objects back, or back up the old cluster to another repository and use --final-backup";
    let proven = end.gaps.iter().filter(|gap| gap.last.is_some());
    proven.map(|gap| format!("{gap}, and its mail after that gap is not salvaged; {advice}")).collect()
}

/// `what` names the object, and `reached` is the group's position.
fn problem(what: &str, group: u32, reached: Option<&Reached>, until: Option<Timestamp>) -> String {
    let missing = match group {
        0 => "domains, mailboxes or mailing lists are missing".to_owned(),
        group => format!("mail of partition {group} is missing"),
    };
    let ended = reached.map(|reached| reached.at).filter(|at| until.is_some_and(|until| *at < until));
    let since = ended.and_then(|at| jiff::Timestamp::from_millisecond(at.0).ok());
    let since =
        since.map(|at| format!(", including everything received or changed since {at}")).unwrap_or_default();
    format!("{what}; {missing}{since}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damage_says_what_is_missing_and_from_when_on() {
        let what = "packs/ab/abc is damaged: its seal is broken";
        let reached = Reached { log_index: 7, at: Timestamp(5000) };
        let until = |at| Some(Timestamp(at));
        for (group, reached, until, missing) in [
            (0, None, None, "domains, mailboxes or mailing lists are missing"),
            (3, None, until(9000), "mail of partition 3 is missing"),
            (3, Some(&reached), None, "mail of partition 3 is missing"),
            (3, Some(&reached), until(5000), "mail of partition 3 is missing"),
            (
                3,
                Some(&reached),
                until(9000),
                "mail of partition 3 is missing, including everything received or changed since 1970-01-01T00:00:05Z",
            ),
        ] {
            assert_eq!(problem(what, group, reached, until), format!("{what}; {missing}"));
        }
    }
}
