//! The conditions of a standby, a recovery, remote bodies and a demoted primary. Pure.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use quorumail_core::standby::accounts_paused;
use quorumail_crds::{
    MailCluster, MailClusterStatus,
    condition::{Observed, WAITING, kind, merge, reason},
};
use quorumail_proto::admin::StandbyPhase;
use quorumail_types::NotReady;

use super::{
    standby::{ObservedStandby, opened},
    status::{Observation, reported, unready},
};

/// Reasons of mailnodes that need no intervention.
const TRANSIENT: [&str; 2] = ["Busy", "WaitingForNodes"];

/// Amends the status that an ordinary cluster would have.
pub(super) fn amend(
    status: &mut MailClusterStatus,
    cluster: &MailCluster,
    observation: &Observation,
    standby: &ObservedStandby,
    now: Timestamp,
) {
    let mut editor = StatusEditor { status, cluster, now };
    if standby.is_closed {
        editor.closed(observation, standby);
    } else {
        editor.taken_over(standby);
        editor.remote_bodies(standby);
        editor.demoted(observation);
    }
    if let Some(why) = accounts_paused(&cluster.spec) {
        editor.set(kind::ACCOUNTS_PAUSED, Some(true), reason::NOT_CONFIRMED, &why);
    }
}

/// Changes single conditions of a computed status.
pub(super) struct StatusEditor<'a> {
    pub(super) status: &'a mut MailClusterStatus,
    pub(super) cluster: &'a MailCluster,
    pub(super) now: Timestamp,
}

impl StatusEditor<'_> {
    /// Adds or replaces a condition. Unlike that of an [`Observed`], its reason may come from a mailnode.
    pub(super) fn set(&mut self, kind: &'static str, status: Option<bool>, reason: &str, message: &str) {
        let old = self.cluster.status.as_ref().map_or(&[][..], |status| &status.conditions);
        let observed = Observed { kind, status, reason: "", message: message.to_owned() };
        let merged = merge(old, &[observed], self.cluster.metadata.generation, self.now).swap_remove(0);
        let condition = Condition { reason: reason.to_owned(), ..merged };
        match self.status.conditions.iter_mut().find(|existing| existing.type_ == kind) {
            Some(existing) => *existing = condition,
            None => self.status.conditions.push(condition),
        }
    }

    /// Adds to the message of a condition.
    pub(super) fn append(&mut self, kind: &str, text: &str) {
        if let Some(existing) = self.status.conditions.iter_mut().find(|existing| existing.type_ == kind) {
            existing.message = format!("{}; {text}", existing.message);
        }
    }

    fn closed(&mut self, observation: &Observation, standby: &ObservedStandby) {
        let phase = match standby.phase() {
            None => reason::PENDING,
            Some(StandbyPhase::Loading) => reason::LOADING,
            Some(StandbyPhase::Following) => reason::FOLLOWING,
            Some(_) => reason::PROMOTING,
        };
        let summary = standby.summary.as_ref();
        let progress = summary.map_or_else(|| "no mailnode responds".to_owned(), |all| all.message(self.now));
        self.set(kind::STANDBY, Some(true), phase, &progress);
        if let Some(summary) = summary {
            let running = observation.shape.map_or(0, |shape| shape.running);
            let responding = running.saturating_sub(summary.missing.len() as u64);
            self.status.ready_nodes = u32::try_from(responding).unwrap_or(u32::MAX);
            for (number, node) in self.status.nodes.iter_mut().enumerate() {
                node.ready = (number as u64) < running && standby.responds(number);
            }
            let is_standby = self.cluster.spec.is_standby();
            let purpose = if is_standby { reason::STANDBY } else { reason::RECOVERING };
            self.set(kind::READY, Some(false), purpose, &progress);
            let is_updated = u64::from(self.status.updated_nodes) >= running;
            let is_settled = is_standby && phase == reason::FOLLOWING && is_updated;
            let text =
                format!("{} of {running} pods are updated; see condition Standby", self.status.updated_nodes);
            self.set(
                kind::PROGRESSING,
                Some(!is_settled),
                if is_updated { phase } else { reason::ROLLING_OUT },
                &text,
            );
            if observation.held_up.is_none() {
                let lacks = responding < running;
                let text = format!("{responding} of {running} mailnodes respond{}", unready(observation));
                self.set(
                    kind::DEGRADED,
                    Some(lacks),
                    if lacks { reason::NODES_NOT_READY } else { reason::ALL_HEALTHY },
                    &text,
                );
            }
        }
        let of_mount = standby.mount.as_ref().and_then(|mount| mount.problem.as_ref());
        if let Some((reason, message)) = of_mount.or(summary.and_then(|summary| summary.problem.as_ref())) {
            self.set(kind::READY, Some(false), reason, message);
            if !TRANSIENT.contains(&reason.as_str()) && !WAITING.contains(&reason.as_str()) {
                self.set(kind::STALLED, Some(true), reason, message);
            }
        }
    }

    fn taken_over(&mut self, standby: &ObservedStandby) {
        if let Some(summary) =
            standby.summary.as_ref().filter(|summary| summary.phase == StandbyPhase::Active)
        {
            let reason = match summary.is_finished {
                false => reason::NODES_NOT_READY,
                true if summary.source.is_empty() => reason::NOT_LOADED,
                true => reason::PROMOTED,
            };
            let problem = summary.problem.as_ref().map(|(_, text)| format!("; {text}")).unwrap_or_default();
            self.set(kind::STANDBY, Some(false), reason, &(summary.message(self.now) + &problem));
        } else if let Some(known) = opened(self.cluster) {
            self.set(kind::STANDBY, Some(false), &known.reason, &known.message);
        } else if standby.is_unfinished {
            let text = "the mailnodes have loaded nothing: their volumes already hold a cluster, or their image is too old";
            self.set(kind::STANDBY, None, reason::NOT_LOADED, text);
        }
    }

    fn remote_bodies(&mut self, standby: &ObservedStandby) {
        let Some(remote) = &standby.remote else { return };
        let (reason, message) = if remote.pending_bytes > 0 {
            (
                reason::COPYING_BACK,
                format!("{} of all replicas are still to be copied back", about(remote.pending_bytes)),
            )
        } else if !remote.is_counted {
            (reason::PENDING, "not all mailnodes have counted their remote bodies".to_owned())
        } else if remote.remote_bytes > 0 {
            (
                reason::COLD_STORAGE,
                format!("cold storage saves {} on the volumes", about(remote.remote_bytes)),
            )
        } else {
            (reason::ALL_LOCAL, "all mail is on the volumes".to_owned())
        };
        let has_any = (remote.is_counted || remote.remote_bytes > 0).then_some(remote.remote_bytes > 0);
        self.set(kind::REMOTE_BODIES, has_any, reason, &message);
        let of_mount = standby.mount.as_ref().and_then(|mount| mount.problem.as_ref());
        if let Some((reason, message)) = remote.problem.as_ref().or(of_mount) {
            self.set(kind::REMOTE_BODIES, has_any, reason, message);
            if self.status.conditions.iter().any(|one| one.type_ == kind::DEGRADED && one.status == "False") {
                self.set(kind::DEGRADED, Some(true), reason, message);
            }
        }
    }

    fn demoted(&mut self, observation: &Observation) {
        let Some(cluster) = reported(observation) else { return };
        let causes = cluster.nodes.iter().filter_map(|node| match node.status.as_ref()?.not_ready() {
            NotReady::Demoted(why) => Some((reason::DEMOTED, why)),
            NotReady::Fenced(why) => Some((reason::FENCED, why)),
            _ => None,
        });
        if let Some((reason, why)) = causes.min_by_key(|(reason, _)| *reason != reason::FENCED) {
            let text = format!("the cluster serves no mail: {why}");
            self.set(kind::READY, Some(false), reason, &text);
            self.set(kind::STALLED, Some(true), reason, &text);
        }
    }
}

/// Two significant digits: each change of the status triggers another reconciliation.
fn about(bytes: u64) -> String {
    let step = 10u64.pow(bytes.max(10).ilog10() - 1);
    format!("about {}", quorumail_desk::units::bytes(bytes - bytes % step))
}

#[cfg(test)]
#[path = "standby_tests.rs"]
mod tests;
