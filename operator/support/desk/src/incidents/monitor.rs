//! Watches the components, keeps their uptime history, and opens one incident for each outage.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use jiff::{SignedDuration, Timestamp};
use parking_lot::Mutex;
use quorumail_crds::{
    MailIncidentSpec,
    mailincident::{Component, MAX_TEXT, Source},
};

use super::{
    Incident,
    checks::{Fault, Round},
    create_once, desk_name, digest,
    incident::{labels, shorten, time},
    list, steps, update,
};
use crate::{
    Desk, DeskError,
    platform::Version,
    uptime::{History, SAVE_INTERVAL, State},
};

/// Between rounds while everything works. After a failure, every tick has a round.
const HEALTHY_INTERVAL: SignedDuration = SignedDuration::from_secs(9);
/// Seconds between two writes of the history while something fails.
const OUTAGE_SAVE_INTERVAL: i64 = 10;
/// Time limit of a round.
const ROUND_TIMEOUT: Duration = Duration::from_secs(5);
/// Consecutive failed rounds after which a component is down.
const ROUNDS_TO_FAIL: u32 = 3;
/// The same for mail probes, which run less often.
const PROBES_TO_FAIL: u32 = 2;
/// The memory of a desk that has had no round for so long is dropped.
const IDLE_TIMEOUT: SignedDuration = SignedDuration::from_mins(10);

/// The monitors by the namespace and name of their desk. A running tick holds its own.
static MONITORS: Mutex<BTreeMap<(String, String), Monitor>> = Mutex::new(BTreeMap::new());

/// What is kept between rounds. The history is saved when a component changes, and every few minutes.
#[derive(Debug, Default)]
pub(super) struct Monitor {
    pub(super) history: History,
    version: Option<Version>,
    /// When the history was last saved; `None` if it must be saved now.
    saved: Option<Timestamp>,
    last_round: Timestamp,
    /// For each failing component: since when, and for how many rounds a port or the quorum has failed.
    failing: BTreeMap<Component, (Timestamp, u32)>,
}

pub(crate) async fn tick(desk: &Desk, now: Timestamp) -> Result<(), DeskError> {
    let key = (desk.namespace().to_owned(), desk_name(desk).to_owned());
    let remembered = {
        let mut monitors = MONITORS.lock();
        monitors.retain(|_, monitor| now.duration_since(monitor.last_round).abs() < IDLE_TIMEOUT);
        monitors.remove(&key)
    };
    let mut monitor = match remembered {
        Some(monitor) => monitor,
        None => {
            let (history, version) = History::load_versioned(desk).await?;
            Monitor { history, version, ..Default::default() }
        }
    };
    let result = monitor.tick(desk, now).await;
    // After a conflict, the next tick reads the history again.
    if !matches!(result, Err(DeskError::Conflict(_))) {
        MONITORS.lock().insert(key, monitor);
    }
    result
}

impl Monitor {
    async fn tick(&mut self, desk: &Desk, now: Timestamp) -> Result<(), DeskError> {
        let is_healthy = self.history.has_started() && self.failing.is_empty();
        if is_healthy && now.duration_since(self.last_round).abs() < HEALTHY_INTERVAL {
            return Ok(());
        }
        self.last_round = now;
        let round = Round::run(desk, ROUND_TIMEOUT).await;
        let has_problems = !round.problems(&self.history.reached).is_empty();
        let incidents =
            if has_problems || !self.history.down.is_empty() { list(desk).await? } else { Vec::new() };
        let outage = self.observe(&round, &incidents, now);
        let reported = self.report(desk, &round, &incidents, &outage, now).await;
        let interval = if self.failing.is_empty() { SAVE_INTERVAL } else { OUTAGE_SAVE_INTERVAL };
        let is_due = self.saved.is_none_or(|saved| now.duration_since(saved).as_secs().abs() >= interval);
        if is_due && self.history.has_started() {
            self.version = self.history.save(desk, self.version.clone()).await?;
            self.saved = Some(now);
        }
        reported
    }

    /// Takes in a round, and returns the components that are down outside planned maintenance.
    pub(super) fn observe(
        &mut self,
        round: &Round,
        incidents: &[Incident],
        now: Timestamp,
    ) -> BTreeSet<Component> {
        // A new cluster's failures are not an outage.
        let works =
            || round.quorum == Some(true) && round.has_leaders && round.probes.iter().all(|one| one.passed());
        if !self.history.has_started() && !works() {
            return BTreeSet::new();
        }
        let before = (self.history.reached.clone(), self.history.down.clone());
        let answered = round.ports.iter().filter(|(_, result)| result.is_ok());
        self.history.reached.extend(answered.map(|(component, _)| *component));
        let is_excused = |component| incidents.iter().any(|incident| incident.excuses(component, now));
        let mut states = BTreeMap::new();
        for component in Component::ALL {
            let Some(faults) = round.faults(component, &self.history.reached) else {
                // A service that was switched off must not keep an outage open.
                if component == Component::Web && !round.ports.is_empty() {
                    self.judge(component, &[], now);
                }
                continue;
            };
            self.judge(component, &faults, now);
            let failed = if is_excused(component) { State::Maintenance } else { State::Down };
            states.insert(component, if faults.is_empty() { State::Up } else { failed });
        }
        self.history.record(&states, now);
        if (&before.0, &before.1) != (&self.history.reached, &self.history.down) {
            self.saved = None;
        }
        self.history.down.iter().copied().filter(|component| !is_excused(*component)).collect()
    }

    fn judge(&mut self, component: Component, faults: &[Fault], now: Timestamp) {
        if faults.is_empty() {
            self.failing.remove(&component);
            self.history.down.remove(&component);
            return;
        }
        let (_, rounds) = self.failing.entry(component).or_insert((now, 0));
        let is_fresh = faults.iter().any(|fault| fault.probe_failures.is_none());
        *rounds = if is_fresh { rounds.saturating_add(1) } else { 0 };
        if *rounds >= ROUNDS_TO_FAIL
            || faults.iter().any(|fault| fault.probe_failures >= Some(PROBES_TO_FAIL))
        {
            self.history.down.insert(component);
        }
    }

    /// Opens an incident when an outage begins, and notes its end there.
    async fn report(
        &mut self,
        desk: &Desk,
        round: &Round,
        incidents: &[Incident],
        outage: &BTreeSet<Component>,
        now: Timestamp,
    ) -> Result<(), DeskError> {
        match self.history.outage.clone() {
            None if !outage.is_empty() => {
                let problems = round.problems(&self.history.reached).join("\n");
                let ongoing = incidents.iter().find(|one| {
                    one.spec.source == Source::Probes && one.is_ongoing() && steps::can_announce(one)
                });
                self.history.outage = Some(match ongoing {
                    Some(incident) => relapse(desk, &incident.name, &problems, now).await?,
                    None => self.open(desk, outage, &problems, now).await?,
                });
            }
            Some(name) if self.history.down.is_empty() => {
                let recover = |incident: &mut Incident| {
                    if incident.is_ongoing() && incident.status.recovered.is_none() {
                        incident.status.recovered = Some(time(now));
                        incident.note("The probes pass again.", now);
                    }
                    Ok(())
                };
                match update(desk, &name, recover).await {
                    Ok(_) | Err(DeskError::NotFound(_)) => self.history.outage = None,
                    Err(error) => return Err(error),
                }
            }
            _ => return Ok(()),
        }
        self.saved = None;
        Ok(())
    }

    async fn open(
        &self,
        desk: &Desk,
        outage: &BTreeSet<Component>,
        problems: &str,
        now: Timestamp,
    ) -> Result<String, DeskError> {
        let since = outage.iter().filter_map(|one| Some(self.failing.get(one)?.0)).min().unwrap_or(now);
        let name = format!("outage-{}-{}", since.strftime("%Y%m%d-%H%M%S"), &digest(&[desk_name(desk)])[..4]);
        // Components that have only begun to fail are most likely part of the same outage.
        let components: BTreeSet<_> = outage.iter().chain(self.failing.keys()).copied().collect();
        let spec = MailIncidentSpec {
            title: format!("Probes fail for {}", labels(components.iter().copied())),
            description: shorten(problems, MAX_TEXT),
            components: components.into_iter().collect(),
            started: Some(time(since)),
            source: Source::Probes,
            ..Default::default()
        };
        tracing::warn!(incident = name, title = spec.title, "opening an incident");
        create_once(desk, &name, spec).await?;
        Ok(name)
    }
}

/// The service fails again before its incident was resolved: earlier confirmations no longer hold.
async fn relapse(desk: &Desk, name: &str, problems: &str, now: Timestamp) -> Result<String, DeskError> {
    let change = |incident: &mut Incident| {
        if incident.is_ongoing() && incident.status.recovered.take().is_some() {
            steps::relapse(incident, desk.spec(), now);
            incident.note(&format!("The probes fail again.\n{problems}"), now);
        }
        Ok(())
    };
    Ok(update(desk, name, change).await?.name)
}
