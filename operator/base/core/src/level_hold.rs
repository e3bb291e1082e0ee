//! Decides how long a cluster keeps its format level after an upgrade, so that the upgrade can be rolled back. Pure.
//!
//! The mailnodes enforce a limit that they read from a file beside their configuration. It is in place before an update
//! begins, and only a decision made here lifts it. A restarted or absent operator can therefore only prolong a hold.
//! The same file holds the state of that decision, because an older CRD would drop it from the status. ADR 10.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt as _;
use quorumail_crds::{
    MailCluster, Span,
    extension::Extended,
    mailcluster::update::{CONFIRM_UPGRADE_ANNOTATION, KEEP_ROLLBACK_ANNOTATION, RollbackStatus},
};
use quorumail_proto::admin::ClusterStatus;
use serde::{Deserialize, Serialize};

/// The name of the file, and its key in the ConfigMap.
pub const FILE: &str = "format-level.json";

/// The level of a new cluster, until its first raise a moment later.
const FIRST_LEVEL: u32 = 1;

/// What users get with each format level.
const FEATURES: [(u32, &str); 16] = [
    (3, "Sieve, sharing, sendAs, second factors, the quarantine, support desks and sending limits"),
    (3, "added partitions and moves of mailboxes"),
    (4, "renames and legal holds"),
    (4, "standbys and cold storage"),
    (5, "verification of copies"),
    (5, "hashes of stored mail, without which each backup reads all local mail"),
    (5, "continuing after volumes were rolled back"),
    (5, "keeping JMAP account ids in a full restore"),
    (5, "compression of stored mail"),
    (5, "searching all mailboxes and recalling mail"),
    (6, "mailing lists of the type Group"),
    (6, "digests, footers, rewriteFrom, and allowed and banned senders of mailing lists"),
    (7, "keeping new mailboxes and lists out of stopped or full partitions"),
    (7, "the Sieve extensions extracttext, foreverypart, ihave and mime"),
    (7, "the origins of list members, and senders that list owners allow or ban"),
    (7, "compression of the index"),
];

/// The format levels that the mailnodes report.
#[derive(Debug, Clone, Copy)]
struct Levels {
    in_use: u32,
    /// The highest level that all responding nodes support.
    common: u32,
    /// The highest level that any of them supports.
    newest: u32,
    all_respond: bool,
}

impl Levels {
    /// `None` if no node of a founded cluster responds.
    fn of(reported: &ClusterStatus) -> Option<Self> {
        let nodes = || reported.nodes.iter().filter_map(|node| node.status.as_ref());
        Some(Self {
            in_use: nodes().map(|node| node.level).max().filter(|level| *level > FIRST_LEVEL)?,
            common: nodes().map(|node| node.max_level).min()?,
            newest: nodes().map(|node| node.max_level).max()?,
            all_respond: nodes().count() == reported.nodes.len(),
        })
    }
}

/// An update after which all mailnodes support a level above the one in use.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct FinishedUpdate {
    level: u32,
    /// Unix seconds.
    at: i64,
}

/// The content of [`FILE`]. The default holds nothing back.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct LevelHold {
    /// The highest level that the mailnodes may rise to; 0 keeps the current one. They read only this key.
    #[serde(skip_serializing_if = "Option::is_none")]
    limit: Option<u32>,
    /// The requested duration. A hold with an invalid one lasts until it is corrected or confirmed.
    #[serde(skip_serializing_if = "Option::is_none")]
    keep_rollback: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    finished: Option<FinishedUpdate>,
}

impl LevelHold {
    /// Parses the file, if there is one. An unreadable one keeps the level, as it does for the mailnodes.
    pub fn read(text: Option<&str>) -> Self {
        let damaged = || Self { limit: Some(0), keep_rollback: Some(String::new()), finished: None };
        text.map(|text| serde_json::from_str(text).unwrap_or_else(|_| damaged())).unwrap_or_default()
    }

    /// The file's text.
    pub fn to_text(&self) -> String {
        serde_json::to_string(self).expect("a hold consists of text and numbers")
    }

    /// The hold to write now. `is_settled` says that all mailnodes run the desired program, and no update is under way.
    #[must_use]
    pub fn advanced(
        &self,
        cluster: Option<&Extended<MailCluster>>,
        reported: Option<&ClusterStatus>,
        is_settled: bool,
        now: Timestamp,
    ) -> Self {
        let levels = reported.and_then(Levels::of);
        let settled = levels.filter(|levels| is_settled && levels.all_respond);
        // A rollback of the chart removes the field from the CRD, and with it from the resource. That must not raise
        // the level, so the setting outlasts its field until there is nothing to hold back.
        let is_idle = settled.is_some_and(|levels| levels.newest <= levels.in_use);
        let keep_rollback =
            cluster.and_then(requested).or_else(|| self.keep_rollback.clone().filter(|_| !is_idle));
        if keep_rollback.is_none() {
            return Self::default();
        }
        let mut next = Self { keep_rollback, ..self.clone() };
        // The level has been raised, or a node runs the previous version again.
        if levels.is_some_and(|levels| levels.common <= levels.in_use) {
            (next.limit, next.finished) = (None, None);
        } else if let Some(levels) = settled {
            let before = self.finished.filter(|finished| finished.level == levels.common);
            next.finished = before.or(Some(FinishedUpdate { level: levels.common, at: now.as_second() }));
        }
        let has_expired = next.end().is_some_and(|end| end <= now);
        let expired = settled.filter(|_| has_expired).map(|levels| levels.common);
        let confirmed = cluster
            .and_then(|cluster| cluster.annotations().get(CONFIRM_UPGRADE_ANNOTATION))
            .and_then(|level| level.parse::<u32>().ok());
        next.limit = next.limit.max(expired).max(confirmed).or(Some(0));
        next
    }

    /// Whether a node is about to reach a higher level: the cluster is new, or nothing holds it back.
    pub fn expects_raise(&self, reported: &ClusterStatus) -> bool {
        let nodes = || reported.nodes.iter().filter_map(|node| node.status.as_ref());
        let levels = nodes().map(|node| node.level).min().zip(nodes().map(|node| node.max_level).min());
        let Some((lowest, common)) = levels else { return false };
        let is_held = self.limit.is_some_and(|limit| limit <= lowest) && lowest > FIRST_LEVEL;
        lowest < common && !is_held && nodes().count() == reported.nodes.len()
    }

    fn duration(&self) -> Option<Span> {
        self.keep_rollback.as_ref()?.parse().ok()
    }

    fn end(&self) -> Option<Timestamp> {
        let seconds = i64::try_from(self.duration()?.duration().as_secs()).ok()?;
        Timestamp::from_second(self.finished?.at.checked_add(seconds)?).ok()
    }

    /// What to report; `None` if no mailnode reports a level.
    pub fn status(&self, reported: &ClusterStatus) -> Option<RollbackStatus> {
        let Levels { in_use, common, newest, .. } = Levels::of(reported)?;
        let mut status = RollbackStatus::default();
        status.format_level = in_use;
        if newest <= in_use {
            status.message = format!("only versions that support format level {in_use} can run");
            return Some(status);
        }
        status.pending_format_level = Some(newest);
        let waiting = FEATURES.iter().filter(|(level, _)| (in_use + 1..=newest).contains(level));
        status.waiting_features = waiting.map(|(_, feature)| (*feature).to_owned()).collect();
        let is_held = self.limit.is_some_and(|limit| limit <= in_use);
        status.possible = is_held || common <= in_use;
        status.until = self.end().filter(|_| is_held).map(Time);
        let confirmation = format!("the MailCluster is annotated with {CONFIRM_UPGRADE_ANNOTATION}={newest}");
        status.message = match (is_held, self.end(), self.duration()) {
            (false, ..) if status.possible => {
                "a rollback is possible until the last mailnode is updated".to_owned()
            }
            (false, ..) => {
                format!("a rollback is no longer safe: format level {newest} is about to be enabled")
            }
            (true, Some(end), _) => format!("a rollback is possible until {end}, or until {confirmation}"),
            (true, None, Some(duration)) => format!(
                "a rollback is possible until {duration} after the update has finished, or until {confirmation}"
            ),
            (true, None, None) => format!(
                "a rollback is possible until {confirmation}; {KEEP_ROLLBACK_ANNOTATION} is not a duration such as 3d"
            ),
        };
        Some(status)
    }
}

fn requested(cluster: &Extended<MailCluster>) -> Option<String> {
    let field = cluster.spec_extension.update.as_ref().and_then(|update| update.keep_rollback.clone());
    field.map(String::from).or_else(|| cluster.annotations().get(KEEP_ROLLBACK_ANNOTATION).cloned())
}

#[cfg(test)]
mod tests {
    use quorumail_proto::admin::{NodeReport, NodeStatus};

    use super::*;

    const HOUR: i64 = 3600;

    fn cluster(annotations: &str, update: &str) -> Extended<MailCluster> {
        let text = format!(
            "{{apiVersion: quorumail.io/v1alpha1, kind: MailCluster,
              metadata: {{name: mc, annotations: {{{annotations}}}}}, spec: {{update: {{{update}}}}}}}"
        );
        serde_yaml::from_str::<Extended<MailCluster>>(&text).unwrap()
    }

    fn keeping() -> Extended<MailCluster> {
        cluster("", "keepRollback: 1h")
    }

    /// Nodes at `level` that support these levels; 0 for one that does not respond.
    fn nodes(level: u32, supported: [u32; 3]) -> ClusterStatus {
        let node = |max_level: u32| NodeReport {
            status: (max_level > 0).then(|| NodeStatus { level, max_level, ..NodeStatus::default() }),
            ..NodeReport::default()
        };
        ClusterStatus { nodes: supported.map(node).into(), ..ClusterStatus::default() }
    }

    /// Each step passes through the file, as after a restart of the operator.
    fn step(
        hold: &LevelHold,
        mc: &Extended<MailCluster>,
        nodes: &ClusterStatus,
        is_settled: bool,
        now: i64,
    ) -> LevelHold {
        let now = Timestamp::from_second(now).unwrap();
        LevelHold::read(Some(&hold.advanced(Some(mc), Some(nodes), is_settled, now).to_text()))
    }

    /// After an update that finished at second 100.
    fn held() -> LevelHold {
        step(&LevelHold::default(), &keeping(), &nodes(4, [5; 3]), true, 100)
    }

    #[test]
    fn the_limit_precedes_the_update_and_is_lifted_once_the_time_after_it_has_passed() {
        let (mc, updated) = (keeping(), nodes(4, [5; 3]));
        let before = step(&LevelHold::default(), &mc, &nodes(4, [4; 3]), true, 0);
        assert_eq!(before.to_text(), r#"{"limit":0,"keepRollback":"1h"}"#);
        assert_eq!(step(&before, &mc, &updated, false, 50), before);
        assert_eq!(step(&before, &mc, &updated, true, 100), held());
        assert_eq!(step(&held(), &mc, &updated, true, 99 + HOUR), held());
        let status = held().status(&updated).unwrap();
        assert_eq!((status.possible, status.until.unwrap().0.as_second()), (true, 100 + HOUR));
        assert_eq!(status.waiting_features[0], "verification of copies");

        let lifted = step(&held(), &mc, &updated, true, 100 + HOUR);
        assert_eq!((lifted.limit, lifted.status(&updated).unwrap().possible), (Some(5), false));
        assert_eq!(
            step(&lifted, &mc, &nodes(5, [5; 3]), true, 2 * HOUR),
            before,
            "ready for the next upgrade"
        );
    }

    #[test]
    fn a_hold_does_not_expire_during_a_rollback_or_an_outage() {
        let late = 9 * HOUR;
        assert_eq!(step(&held(), &keeping(), &nodes(4, [5; 3]), false, late), held());
        assert_eq!(step(&held(), &keeping(), &nodes(4, [5, 5, 0]), true, late), held());
        let rolled_back = step(&held(), &keeping(), &nodes(4, [5, 5, 4]), false, late);
        let again = step(&rolled_back, &keeping(), &nodes(4, [5; 3]), true, late);
        assert_eq!((again.limit, again.end().unwrap().as_second()), (Some(0), late + HOUR));
    }

    #[test]
    fn a_raise_is_expected_unless_a_hold_or_a_node_prevents_it() {
        let free = LevelHold::default();
        assert!(free.expects_raise(&nodes(4, [5; 3])) && held().expects_raise(&nodes(1, [5; 3])));
        assert!(!held().expects_raise(&nodes(4, [5; 3])));
        for nodes in [nodes(5, [5; 3]), nodes(4, [5, 5, 4]), nodes(4, [5, 5, 0]), nodes(0, [0; 3])] {
            assert!(!free.expects_raise(&nodes), "{nodes:?}");
        }
    }

    #[test]
    fn a_hold_outlasts_its_field() {
        let pruned = cluster("", "");
        assert_eq!(step(&held(), &pruned, &nodes(4, [5; 3]), true, 200), held());
        assert_eq!(held().advanced(None, None, false, Timestamp::UNIX_EPOCH), held());
        assert_eq!(step(&held(), &pruned, &nodes(4, [4; 3]), true, 200).to_text(), "{}");
    }

    #[test]
    fn a_confirmation_covers_only_its_own_level() {
        let confirmed = cluster("quorumail.io/confirm-upgrade: '5'", "keepRollback: 1h");
        assert_eq!(step(&held(), &confirmed, &nodes(4, [5; 3]), true, 200).limit, Some(5));
        let next_upgrade = nodes(5, [6; 3]);
        assert!(step(&held(), &confirmed, &next_upgrade, true, 200).status(&next_upgrade).unwrap().possible);
    }

    #[test]
    fn the_annotation_stands_in_for_the_field_and_an_invalid_one_never_expires() {
        let updated = nodes(4, [5; 3]);
        let annotated = |value: &str| cluster(&format!("quorumail.io/keep-rollback: {value}"), "");
        assert_eq!(step(&LevelHold::default(), &annotated("1h"), &updated, true, 100), held());
        let invalid = step(&held(), &annotated("soon"), &updated, true, 9 * HOUR);
        assert!(invalid.status(&updated).unwrap().message.contains("is not a duration"));
    }

    #[test]
    fn without_a_hold_a_rollback_is_possible_only_during_the_update() {
        let possible =
            |nodes: ClusterStatus| LevelHold::default().status(&nodes).map(|status| status.possible);
        assert_eq!(possible(nodes(4, [4, 5, 5])), Some(true));
        assert_eq!([nodes(4, [5; 3]), nodes(5, [5; 3])].map(possible), [Some(false); 2]);
        assert_eq!(held().status(&nodes(1, [5; 3])), None, "a new cluster has no earlier version");
    }
}
