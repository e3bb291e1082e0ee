//! The results of verifications, for Prometheus.

use jiff::Timestamp;
use prometheus::{GaugeVec, Opts, Registry};
use quorumail_core::names::Key;
use quorumail_crds::verification::CopyStatus;

const COPIES: [&str; 4] = ["replicas", "backup", "archive", "standby"];
const RESULTS: [&str; 3] = ["equal", "unknown", "differs"];

/// The label `policy` is empty for a MailCluster that has no BackupPolicy.
#[derive(Clone)]
pub struct VerificationMetrics {
    verified: GaugeVec,
    result: GaugeVec,
    fork: GaugeVec,
}

impl VerificationMetrics {
    pub(super) fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let gauge = |name: &str, help: &str, more: &[&str]| {
            let labels = [&["namespace", "mailcluster", "policy"], more].concat();
            let gauge = GaugeVec::new(Opts::new(name, help), &labels)?;
            registry.register(Box::new(gauge.clone())).map(|()| gauge)
        };
        Ok(Self {
            verified: gauge(
                "quorumail_verified_timestamp_seconds",
                "The instant up to which a copy of the mail is proven, in Unix seconds.",
                &["copy"],
            )?,
            result: gauge(
                "quorumail_verification_result",
                "1 for the current result of a copy (equal, unknown, differs), and 0 for the others.",
                &["copy", "result"],
            )?,
            fork: gauge(
                "quorumail_history_fork_timestamp_seconds",
                "When the cluster found that its volumes had been rolled back, in Unix seconds.",
                &[],
            )?,
        })
    }

    /// Replaces the series of a MailCluster and a policy. Without copies and a fork, it removes them.
    pub fn set(
        &self,
        (namespace, cluster): &Key,
        policy: &str,
        copies: &[CopyStatus],
        fork: Option<Timestamp>,
    ) {
        let set = |gauge: &GaugeVec, more: &[&str], value: Option<f64>| {
            let labels = [&[namespace.as_str(), cluster.as_str(), policy], more].concat();
            match value {
                Some(value) => gauge.with_label_values(&labels).set(value),
                None => drop(gauge.remove_label_values(&labels)),
            }
        };
        let seconds = |at: Timestamp| at.as_duration().as_secs_f64();
        set(&self.fork, &[], fork.map(seconds));
        for name in COPIES {
            let copy = copies.iter().find(|copy| copy.copy == name);
            set(&self.verified, &[name], copy.and_then(|copy| Some(seconds(copy.proven_until.as_ref()?.0))));
            for result in RESULTS {
                set(&self.result, &[name, result], copy.map(|copy| u8::from(copy.result == result).into()));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{super::Metrics, *};

    #[test]
    fn a_difference_removes_the_proven_instant() {
        let (metrics, cluster) = (Metrics::new().unwrap(), ("mail".to_owned(), "mc".to_owned()));
        let show = |copy: &str| {
            let copy: CopyStatus = serde_json::from_str(copy).unwrap();
            metrics.verifications.set(&cluster, "p", &[copy], None);
            metrics.render()
        };
        let labels = r#"copy="backup",mailcluster="mc",namespace="mail",policy="p""#;
        let text = show(r#"{"copy": "backup", "result": "equal", "provenUntil": "1970-01-01T00:01:00Z"}"#);
        assert!(text.contains(&format!("quorumail_verified_timestamp_seconds{{{labels}}} 60")), "{text}");
        let text = show(r#"{"copy": "backup", "result": "differs"}"#);
        assert!(!text.contains("quorumail_verified_timestamp_seconds{"), "{text}");
        assert!(text.contains(&format!(r#"quorumail_verification_result{{{labels},result="differs"}} 1"#)));
        metrics.verifications.set(&cluster, "p", &[], None);
        assert!(!metrics.render().contains(labels));
    }
}
