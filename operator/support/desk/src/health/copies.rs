//! Finds problems in the results of verifications. Pure.

use jiff::{SignedDuration, Timestamp};
use quorumail_client::proofs::{CopyKind, CopyProof, Proofs, Verdict};

use super::{Problem, Severity};

/// A repository is no longer in use if the cluster has been verified without it for this long.
const RETIRED_AFTER: SignedDuration = SignedDuration::from_hours(7 * 24);

/// Such as `the backup in s3://backups/main`.
pub fn name(proof: &CopyProof) -> String {
    match proof.copy {
        CopyKind::Replicas => "the replicas".to_owned(),
        CopyKind::Standby => format!("the standbys of {}", proof.repository),
        copy => format!("the {} in {}", copy.name(), proof.repository),
    }
}

/// The copies, without those in retired repositories.
pub fn in_use(copies: &[CopyProof]) -> impl Iterator<Item = &CopyProof> {
    let newest = copies.iter().map(|proof| proof.checked_at).max().unwrap_or_default();
    copies.iter().filter(move |proof| newest.duration_since(proof.checked_at) < RETIRED_AFTER)
}

/// A problem if the cluster has not been verified since a recent fork, which made all earlier proofs void.
pub fn of_fork(proofs: &Proofs, now: Timestamp) -> Option<Problem> {
    proofs.fork.as_ref().filter(|fork| fork.is_recent(now) && proofs.copies.is_empty())?;
    let text = "no copy has been proven since the history forked; take a backup, and run `quorumail verify`";
    Some(Problem { severity: Severity::Warning, text: text.to_owned(), runbook: Some("HistoryForked") })
}

/// One problem for each copy that the last verification did not find equal.
pub fn problems(copies: &[CopyProof]) -> Vec<Problem> {
    let problem = |proof: &CopyProof| {
        let (severity, finding) = match proof.result {
            Verdict::Equal => return None,
            Verdict::Differs => (Severity::Critical, "found a difference in"),
            _ => (Severity::Warning, "could not prove"),
        };
        let text = format!("the last verification {finding} {}: {}", name(proof), proof.summary());
        Some(Problem { severity, text, runbook: Some("CopyDiffers") })
    };
    in_use(copies).filter_map(problem).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_that_is_not_equal_is_a_problem_until_its_repository_is_retired() {
        let proof = |copy, day: i64, result| {
            let mut proof =
                CopyProof::new(copy, "c", "s3://b", Timestamp::from_second(day * 86_400).unwrap());
            (proof.result, proof.findings) = (result, vec!["A pack is missing.".to_owned()]);
            proof.mailboxes = vec!["ann@example.org".to_owned()];
            proof
        };
        let mut copies = [
            proof(CopyKind::Replicas, 2, Verdict::Equal),
            proof(CopyKind::Backup, 1, Verdict::Differs),
            proof(CopyKind::Archive, 1, Verdict::Unknown),
        ];
        let found = problems(&copies);
        let severities: Vec<_> = found.iter().map(|problem| problem.severity).collect();
        assert_eq!(severities, [Severity::Critical, Severity::Warning]);
        assert!(
            found[0].text.ends_with("the backup in s3://b: A pack is missing. Mailboxes: ann@example.org")
        );
        copies[0] = proof(CopyKind::Replicas, 9, Verdict::Equal);
        assert_eq!(problems(&copies), []);
    }
}
