//! The state of a standby or a recovery as a whole, from the statuses of its nodes.

use jiff::Timestamp;
use quorumail_crds::MailClusterSpec;
use quorumail_proto::admin::{StandbyPhase, StandbyStatus};

/// Messages round the lag up to a multiple of this, so that a status is not rewritten every second.
const LAG_STEP_SECONDS: u64 = 10;

/// The combined status of the nodes that responded.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StandbySummary {
    /// `Active` as soon as one node is, which takes a majority of each group; before that, the earliest phase.
    pub phase: StandbyPhase,
    /// Whether every node is active, so that `standby.yaml` can be removed and the cluster scaled.
    pub is_finished: bool,
    /// The nodes that did not respond, or are starting.
    pub missing: Vec<usize>,
    /// The UID of the source; empty if the nodes have never loaded one.
    pub source: String,
    /// Mail is complete up to this instant. After the promotion, it is the cut.
    pub complete_until: Option<Timestamp>,
    /// When the first node finished the takeover.
    pub promoted_at: Option<Timestamp>,
    /// Whether it was a planned switch.
    pub is_lossless: bool,
    /// Progress of the current load, counting each replica.
    pub messages_loaded: u64,
    /// The end of that progress.
    pub messages_total: u64,
    /// The reason and the message of a node that is stalled.
    pub problem: Option<(String, String)>,
}

impl StandbySummary {
    /// Combines the responses, which are in the order of the nodes. Returns `None` if no node has a status.
    pub fn of<E>(responses: &[Result<StandbyStatus, E>]) -> Option<Self> {
        let (mut nodes, mut missing) = (Vec::new(), Vec::new());
        for (number, response) in responses.iter().enumerate() {
            match response {
                Ok(node) if node.phase() != StandbyPhase::Unspecified => nodes.push(node),
                _ => missing.push(number),
            }
        }
        // The node that the others wait for has the cause.
        let stalled = nodes.iter().filter(|node| !node.reason.is_empty());
        let problem = stalled
            .min_by_key(|node| node.reason == "WaitingForNodes")
            .map(|node| (node.reason.clone(), format!("node {}: {}", node.node, node.message)));
        let active = nodes.iter().filter(|node| node.phase() == StandbyPhase::Active).count();
        nodes.retain(|node| active == 0 || node.phase() == StandbyPhase::Active);
        let earliest = |instant: fn(&StandbyStatus) -> i64| {
            let known = nodes.iter().copied().map(instant).filter(|millis| *millis > 0);
            Timestamp::from_millisecond(known.min()?).ok()
        };
        Some(Self {
            phase: nodes.iter().map(|node| node.phase()).min()?,
            is_finished: active == responses.len(),
            missing,
            source: nodes.iter().map(|node| node.source.clone()).max()?,
            complete_until: earliest(|node| node.complete_until),
            promoted_at: earliest(|node| node.promoted_at),
            is_lossless: nodes.iter().any(|node| node.lossless),
            messages_loaded: nodes.iter().map(|node| node.messages_loaded).sum(),
            messages_total: nodes.iter().map(|node| node.messages_total).sum(),
            problem,
        })
    }

    /// The phase and its progress, without the problem.
    pub fn message(&self, now: Timestamp) -> String {
        let source = &self.source;
        let complete =
            self.complete_until.map(|at| format!("; mail is complete up to {at:.0}")).unwrap_or_default();
        match self.phase {
            StandbyPhase::Unspecified | StandbyPhase::Loading => {
                let percent = self.messages_loaded.saturating_mul(100) / self.messages_total.max(1);
                format!("loading the backup ({} %), then the archive", percent.min(100))
            }
            StandbyPhase::Following => {
                let lag = self.complete_until.map_or(0, |at| now.duration_since(at).as_secs());
                let bound = (lag.max(0).unsigned_abs() + 1).next_multiple_of(LAG_STEP_SECONDS);
                format!("following {source} with a lag of less than {bound} s{complete}")
            }
            StandbyPhase::Promoting => format!("replaying the end of the archive of {source}"),
            StandbyPhase::TakingOver => format!("taking over from {source}{complete}"),
            StandbyPhase::Active if source.is_empty() => {
                "nothing was loaded: the volumes already hold a cluster".to_owned()
            }
            StandbyPhase::Active if self.is_lossless => {
                format!("took over from {source} in a planned switch; nothing was lost")
            }
            StandbyPhase::Active => format!("took over from {source}{complete}"),
        }
    }
}

/// Why MailDomains, Mailboxes and MailingLists must not be applied; `None` if they may be.
pub fn accounts_paused(spec: &MailClusterSpec) -> Option<String> {
    let requirement = match (&spec.standby, &spec.recovery) {
        (Some(standby), _) if !(standby.promote && standby.reconcile_accounts) => {
            "spec.standby.promote and spec.standby.reconcileAccounts are"
        }
        (_, Some(recovery)) if !recovery.reconcile_accounts => "spec.recovery.reconcileAccounts is",
        _ => return None,
    };
    Some(format!(
        "accounts stay as the source cluster had them until the MailCluster's {requirement} true; first check that \
         the MailDomains, Mailboxes, MailingLists and their Secrets are up to date"
    ))
}

#[cfg(test)]
mod tests {
    use StandbyPhase::{Active, Following, Loading};

    use super::*;

    fn node(phase: StandbyPhase, second: i64, reason: &str) -> Result<StandbyStatus, ()> {
        let (source, reason) = ("mail/main".to_owned(), reason.to_owned());
        Ok(StandbyStatus {
            phase: phase.into(),
            complete_until: second * 1000,
            source,
            reason,
            ..Default::default()
        })
    }

    #[test]
    fn a_standby_is_as_far_as_its_slowest_node() {
        assert_eq!(StandbySummary::of(&[Err(()), node(StandbyPhase::Unspecified, 0, "")]), None);
        let summary = StandbySummary::of(&[node(Following, 9, ""), Err(()), node(Following, 5, "")]).unwrap();
        assert_eq!(summary.missing, [1]);
        assert_eq!(
            summary.message(Timestamp::from_second(17).unwrap()),
            "following mail/main with a lag of less than 20 s; mail is complete up to 1970-01-01T00:00:05Z"
        );
        let stalled =
            StandbySummary::of(&[node(Following, 9, "WaitingForNodes"), node(Loading, 0, "DiskFull")])
                .unwrap();
        assert_eq!((stalled.phase, stalled.problem.unwrap().0.as_str()), (Loading, "DiskFull"));
    }

    #[test]
    fn a_node_that_missed_the_promotion_does_not_move_the_cut() {
        let summary = StandbySummary::of(&[node(Active, 9, ""), node(Following, 5, "")]).unwrap();
        assert_eq!((summary.phase, summary.is_finished), (Active, false));
        assert_eq!(summary.complete_until.unwrap().as_second(), 9);
        assert!(!StandbySummary::of(&[node(Active, 9, ""), Err(())]).unwrap().is_finished);
        assert!(StandbySummary::of(&[node(Active, 9, "")]).unwrap().is_finished);
    }

    #[test]
    fn accounts_wait_for_the_promotion_and_the_confirmation() {
        for (spec, is_paused) in [
            ("{}", false),
            ("standby: {source: {}, reconcileAccounts: true}", true),
            ("standby: {source: {}, promote: true}", true),
            ("standby: {source: {}, promote: true, reconcileAccounts: true}", false),
            ("recovery: {source: {}}", true),
            ("recovery: {source: {}, reconcileAccounts: true}", false),
        ] {
            assert_eq!(accounts_paused(&serde_yaml::from_str(spec).unwrap()).is_some(), is_paused, "{spec}");
        }
    }
}
