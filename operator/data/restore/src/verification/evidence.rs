//! Collects what is found about one copy, and turns it into its result.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Display,
};

use jiff::Timestamp;
use quorumail_client::proofs::{CopyKind, CopyProof, Verdict};
use quorumail_store::StateDifference;

use super::{Run, group_name};

/// A result is one record of the store, which has a limited size.
const MAX_FINDINGS: usize = 50;
const MAX_FINDING_CHARS: usize = 600;
const MAX_MAILBOXES: usize = 400;
/// Precedes the findings of a verification that could not tell whether an earlier difference is gone.
const NOT_COMPARED_AGAIN: &str = "not compared again: ";

#[derive(Clone)]
pub(super) struct Evidence {
    copy: CopyKind,
    verdict: Verdict,
    /// Each text with the groups to which it applies; none for the whole copy.
    findings: Vec<(String, Vec<u32>)>,
    pub(super) mailboxes: BTreeSet<u64>,
    /// The groups that were compared and are equal.
    pub(super) equal: BTreeSet<u32>,
    /// The instant that an equal result proves; by default the start of the verification.
    pub(super) until: Option<Timestamp>,
    /// See [`CopyProof::fully_read_at`]; `None` if bodies were left unread.
    pub(super) fully_read_at: Option<Timestamp>,
    pub(super) packs_read_until: Option<Timestamp>,
    /// See [`CopyProof::progress`].
    pub(super) progress: u64,
    is_expected: bool,
    /// The groups with bodies that stay corrupt.
    pub(super) corrupt_groups: BTreeSet<u32>,
}

impl Evidence {
    pub(super) fn new(copy: CopyKind) -> Self {
        Self {
            copy,
            verdict: Verdict::Equal,
            findings: Vec::new(),
            mailboxes: BTreeSet::new(),
            equal: BTreeSet::new(),
            until: None,
            fully_read_at: None,
            packs_read_until: None,
            progress: 0,
            is_expected: false,
            corrupt_groups: BTreeSet::new(),
        }
    }

    pub(super) fn of_running_archive() -> Self {
        Self { is_expected: true, ..Self::new(CopyKind::Archive) }
    }

    /// Adds a finding about a group, or about the whole copy.
    pub(super) fn add(&mut self, verdict: Verdict, group: Option<u32>, text: impl Display) {
        self.verdict = self.verdict.max(verdict);
        // Errors of the repository advise a verification, which is what has found them.
        let text = text.to_string().replace("; run a verification to see what is affected", "");
        let text: String = text.chars().take(MAX_FINDING_CHARS).collect();
        match self.findings.iter_mut().find(|(known, _)| *known == text) {
            Some((_, groups)) => groups.extend(group.filter(|group| !groups.contains(group))),
            None => self.findings.push((text, Vec::from_iter(group))),
        }
    }

    /// Whether nothing is known to be wrong or open.
    pub(super) fn is_clean(&self) -> bool {
        self.verdict == Verdict::Equal
    }

    pub(super) fn unknown(&mut self, text: impl Display) {
        self.add(Verdict::Unknown, None, text);
    }

    /// `subject` differs from the cluster in a group. `advice` says what to do.
    pub(super) fn differs(&mut self, group: u32, subject: &str, difference: &StateDifference, advice: &str) {
        let kinds = Vec::from_iter(difference.kinds.iter().copied()).join("; ");
        self.add(Verdict::Differs, Some(group), format!("{subject} differs in: {kinds}. {advice}"));
        self.mailboxes.extend(difference.mailboxes.iter().map(|mailbox| mailbox.0));
    }

    pub(super) fn conclude(
        self,
        run: &Run<'_>,
        repository: &str,
        names: &BTreeMap<u64, String>,
        previous: &[CopyProof],
    ) -> CopyProof {
        let repository = if self.copy == CopyKind::Replicas { "" } else { repository };
        let proof = CopyProof::new(self.copy, &run.cluster, repository, run.started);
        let previous = previous.iter().find(|old| old.copy == self.copy && run.options.backup.is_none());
        self.fill(proof, run.partitions, names, previous)
    }

    fn fill(
        mut self,
        mut proof: CopyProof,
        partitions: u32,
        names: &BTreeMap<u64, String>,
        previous: Option<&CopyProof>,
    ) -> CopyProof {
        // A group for which nothing was found has not been compared.
        if self.verdict == Verdict::Equal {
            for group in 0..=partitions {
                if !self.equal.contains(&group) {
                    self.add(Verdict::Unknown, Some(group), "not compared");
                }
            }
        }
        (proof.result, proof.is_expected) = (self.verdict, self.is_expected);
        proof.progress = self.progress.max(previous.map_or(0, |old| old.progress));
        if let Some(old) = previous.filter(|_| self.verdict != Verdict::Equal) {
            self.corrupt_groups.extend(&old.corrupt_groups);
        }
        proof.corrupt_groups = self.corrupt_groups.into_iter().collect();
        if let Some(old) = previous.filter(|_| self.verdict != Verdict::Differs) {
            (proof.proven_until, proof.fully_read_at) = (old.proven_until, old.fully_read_at);
            proof.packs_read_until = old.packs_read_until;
        }
        if self.verdict == Verdict::Equal {
            proof.proven_until = self.until.or(Some(proof.checked_at));
            proof.fully_read_at = self.fully_read_at.or(proof.fully_read_at);
            proof.packs_read_until = self.packs_read_until;
        }
        let findings = self.findings.into_iter().map(|(text, groups)| match groups[..] {
            [] => text,
            [group] => format!("{}: {text}", group_name(group)),
            [group, ref others @ ..] => format!("{} and {} more: {text}", group_name(group), others.len()),
        });
        proof.findings = limited(findings.collect(), MAX_FINDINGS);
        let name =
            |id: &u64| names.get(id).cloned().unwrap_or_else(|| format!("the deleted mailbox with id {id}"));
        proof.mailboxes = limited(self.mailboxes.iter().map(name).collect(), MAX_MAILBOXES);
        if let Some(old) =
            previous.filter(|old| (old.result, proof.result) == (Verdict::Differs, Verdict::Unknown))
        {
            let known = old.findings.iter().filter(|finding| !finding.starts_with(NOT_COMPARED_AGAIN));
            let new = proof.findings.first().map(|finding| format!("{NOT_COMPARED_AGAIN}{finding}"));
            proof.findings = known.cloned().chain(new).collect();
            (proof.result, proof.mailboxes) = (Verdict::Differs, old.mailboxes.clone());
        }
        proof
    }
}

fn limited(mut items: Vec<String>, limit: usize) -> Vec<String> {
    if items.len() > limit {
        let more = items.split_off(limit).len();
        items.push(format!("and {more} more"));
    }
    items
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    fn conclude(equal: &[u32], finding: Option<Verdict>) -> CopyProof {
        let mut previous = CopyProof::new(CopyKind::Backup, "c", "r", at(1));
        previous.proven_until = Some(at(1));
        let mut evidence = Evidence::new(CopyKind::Backup);
        evidence.equal.extend(equal);
        if let Some(verdict) = finding {
            evidence.add(verdict, Some(1), "a finding");
        }
        evidence.fill(CopyProof::new(CopyKind::Backup, "c", "r", at(2)), 1, &BTreeMap::new(), Some(&previous))
    }

    #[test]
    fn a_difference_stays_until_a_comparison_finds_the_copy_equal() {
        let mut proof = conclude(&[0], Some(Verdict::Differs));
        let mut again = |equal: &[u32]| {
            let mut evidence = Evidence::new(CopyKind::Backup);
            evidence.equal.extend(equal);
            let new = CopyProof::new(CopyKind::Backup, "c", "r", at(3));
            proof = evidence.fill(new, 1, &BTreeMap::new(), Some(&proof));
            (proof.result, proof.findings.len())
        };
        assert_eq!([again(&[]), again(&[0])], [(Verdict::Differs, 2); 2]);
        assert_eq!(again(&[0, 1]), (Verdict::Equal, 0));
    }

    #[test]
    fn only_a_comparison_of_every_group_advances_the_proven_instant() {
        for (equal, finding, result, until) in [
            (&[0, 1][..], None, Verdict::Equal, Some(at(2))),
            (&[0], None, Verdict::Unknown, Some(at(1))),
            (&[0, 1], Some(Verdict::Unknown), Verdict::Unknown, Some(at(1))),
            (&[0], Some(Verdict::Differs), Verdict::Differs, None),
        ] {
            let proof = conclude(equal, finding);
            assert_eq!((proof.result, proof.proven_until), (result, until), "{equal:?} {finding:?}");
            assert_eq!(proof.findings.is_empty(), result == Verdict::Equal);
        }
    }
}
