use super::*;
use crate::runtime::run_state::Failure;

const RECOVERS: &str = "recoverFrom: {backupPolicy: p}";

/// A cluster that is `age` seconds old, with one BackupPolicy.
struct Case {
    spec: &'static str,
    annotations: &'static str,
    known: &'static str,
    age: i64,
    stage: Stage,
    found: ObservedPredecessors,
}

fn case(spec: &'static str, finding: Option<Finding>) -> Case {
    let found = ObservedPredecessors { findings: vec![("p".to_owned(), finding)], ..Default::default() };
    Case { spec, annotations: "", known: "null", age: 600, stage: Stage::New, found }
}

fn old(liveness: Liveness) -> Finding {
    Finding::Predecessor { uid: "old".to_owned(), backup: "b1".to_owned(), liveness }
}

fn unreachable() -> Finding {
    Finding::Failed(Failure::new("Unreachable", "no route"))
}

impl Case {
    fn start(&self) -> Start {
        let text = format!(
            "{{metadata: {{name: mc, namespace: ns, creationTimestamp: '1970-01-01T00:00:00Z', annotations: {{{}}}}},
              spec: {{{}}}, status: {{predecessor: {}}}}}",
            self.annotations, self.spec, self.known
        );
        let now = Timestamp::from_second(self.age).unwrap();
        Start::decide(&serde_yaml::from_str(&text).unwrap(), &self.found, self.stage, now)
    }

    /// The reason of Ready, and the state of the predecessor.
    fn outcome(&self) -> String {
        let Start { closed, predecessor } = self.start();
        let state = predecessor.map(|known| format!(" {:?}", known.state)).unwrap_or_default();
        format!("{}{state}", closed.map_or("open", |closed| closed.reason))
    }
}

#[test]
fn with_recover_from_only_a_repository_without_a_predecessor_starts_an_empty_cluster() {
    for (finding, expected) in [
        (None, "Pending"),
        (Some(unreachable()), "Unreachable"),
        (Some(Finding::Nothing), "open"),
        (Some(old(Liveness::Unknown)), "Pending Found"),
        (Some(old(Liveness::Running)), "PredecessorRunning Running"),
        (Some(old(Liveness::NeedsConfirmation("why".to_owned()))), "NotConfirmed Found"),
        (Some(old(Liveness::Lost)), "Pending Recovered"),
    ] {
        assert_eq!(case(RECOVERS, finding).outcome(), expected);
    }
    let mut missing = case(RECOVERS, None);
    (missing.found.lacks_policy, missing.found.is_restored) = (true, true);
    assert_eq!(missing.outcome(), "PolicyNotFound");
}

#[test]
fn a_predecessor_that_was_seen_to_run_is_recovered_only_after_a_confirmation() {
    let staging = |finding| Case { known: "{uid: old, state: Running}", ..case(RECOVERS, finding) };
    assert_eq!(staging(Some(old(Liveness::Lost))).outcome(), "PredecessorRunning Running");
    let of_successor = Case { known: "{uid: older, state: Running}", ..staging(Some(old(Liveness::Lost))) };
    assert_eq!(of_successor.outcome(), "PredecessorRunning Running");
    assert_eq!(staging(None).outcome(), "Pending Running");
    assert_eq!(staging(Some(Finding::Nothing)).outcome(), "open");
    let confirmed =
        |liveness| Case { annotations: "quorumail.io/confirm-recovery: old", ..staging(Some(old(liveness))) };
    assert_eq!(confirmed(Liveness::Running).outcome(), "PredecessorRunning Running");
    assert_eq!(confirmed(Liveness::Lost).start().predecessor.unwrap().backup.as_deref(), Some("b1"));
}

#[test]
fn the_decision_to_recover_stands_whatever_the_repository_says_later() {
    for stage in [Stage::New, Stage::Started] {
        let decided =
            Case { known: "{uid: old, state: Recovered}", stage, ..case(RECOVERS, Some(unreachable())) };
        assert_eq!(decided.outcome(), "open Recovered");
    }
}

#[test]
fn without_the_field_a_predecessor_closes_a_new_cluster_until_a_way_on_is_chosen() {
    let found = || case("", Some(old(Liveness::Unknown)));
    let message = found().start().closed.unwrap().message;
    for way in
        ["recoverFrom: {backupPolicy: p}", "MailRestore", "mailcluster mc quorumail.io/start-afresh=old`"]
    {
        assert!(message.contains(way), "{message}");
    }
    assert_eq!(found().outcome(), "VolumesEmpty Found");
    assert_eq!(Case { annotations: "quorumail.io/start-afresh: old", ..found() }.outcome(), "open");
    assert_eq!(
        Case { annotations: "quorumail.io/start-afresh: older", ..found() }.outcome(),
        "VolumesEmpty Found"
    );
    assert_eq!(Case { spec: "recovery: {source: {policyRef: {name: p}}}", ..found() }.outcome(), "open");
    let mut restored = found();
    restored.found.is_restored = true;
    assert_eq!(restored.outcome(), "open");
    let remembered = Case { known: "{uid: old, state: Found}", ..case("", Some(unreachable())) };
    assert_eq!(remembered.outcome(), "VolumesEmpty Found");
    assert_eq!(Case { stage: Stage::HasVolumes, ..remembered }.outcome(), "open");
}

#[test]
fn an_unreachable_bucket_only_delays_a_cluster_without_the_field_and_never_one_with_volumes() {
    assert_eq!(Case { age: 19, ..case("", Some(unreachable())) }.outcome(), "Pending");
    assert_eq!(Case { age: 20, ..case("", Some(unreachable())) }.outcome(), "open");
    assert_eq!(Case { age: 1, ..case("", Some(Finding::Nothing)) }.outcome(), "Pending");
    assert_eq!(Case { age: 2, ..case("", Some(Finding::Nothing)) }.outcome(), "open");
    assert_eq!(
        Case { age: 0, stage: Stage::Started, ..case(RECOVERS, Some(unreachable())) }.outcome(),
        "open"
    );
}

#[test]
fn a_cluster_that_has_opened_is_closed_only_while_it_is_known_to_have_no_mail() {
    for (spec, known, has_mail, expected) in [
        ("", "null", Some(false), "VolumesEmpty Found"),
        (RECOVERS, "null", Some(false), "VolumesEmpty Found"),
        ("", "null", None, "open"),
        (RECOVERS, "null", Some(true), "open"),
        ("", "{uid: old, state: Found}", None, "VolumesEmpty Found"),
        ("", "{uid: old, state: Found}", Some(true), "open"),
    ] {
        let mut late = Case { known, stage: Stage::Started, ..case(spec, Some(old(Liveness::Lost))) };
        late.found.has_mail = has_mail;
        assert_eq!(late.outcome(), expected, "{spec} {known} {has_mail:?}");
    }
}
