//! Runs rules, and combines their actions.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use quorumail_access::groups;
use quorumail_events::Filtered;
use quorumail_message::{Address, headers};
use quorumail_screening::attachments::BlockedTypes;
use quorumail_sieve::{RuleAction, RuleRunner};
use quorumail_store::{HoldCause, QueueId, RuleHold};
use quorumail_text::Footers;

use super::{
    copies,
    sets::{Case, Rule},
};
use crate::{Rejection, decision::Decision, metrics::VerdictMetrics, rejection::reject};

/// Typed rules run on the async thread up to this product of message size and recipients.
const MAX_INLINE_BYTES: usize = 64 << 10;
/// For the rules of one policy and one message. Those that have not run by then fail.
const POLICY_TIMEOUT: Duration = Duration::from_secs(20);
/// Recipients that one event names.
const NAMED_RECIPIENTS: usize = 3;

type Finding = Result<Vec<RuleAction>, String>;

/// What the rules of one direction decide for one recipient.
#[derive(Debug)]
pub(crate) struct Ruling {
    pub(super) case: Case,
    /// One for each rule that ran; the remaining rules were skipped.
    findings: Vec<Finding>,
}

/// Why a message does not reach a recipient, the mildest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stop<'a> {
    Quarantine,
    Failure(&'a str),
    Refusal(&'a str),
}

pub(super) async fn evaluate(
    cases: Vec<Case>,
    sender: Option<&Address>,
    message: &Bytes,
) -> Result<Vec<Ruling>, String> {
    if cases.is_empty() {
        return Ok(Vec::new());
    }
    let sender = sender.map(Address::to_string).unwrap_or_default();
    if message.len() * cases.len() <= MAX_INLINE_BYTES
        && cases.iter().flat_map(|case| &case.rules).all(|rule| rule.is_typed)
    {
        return Ok(run(cases, &sender, message));
    }
    let message = message.clone();
    let rulings = tokio::task::spawn_blocking(move || run(cases, &sender, &message)).await;
    rulings.map_err(|error| format!("failed to run the mail rules: {error}"))
}

fn run(cases: Vec<Case>, sender: &str, message: &[u8]) -> Vec<Ruling> {
    let find_attachment = |types: &[String]| {
        let (types, extensions): (Vec<_>, Vec<_>) =
            types.iter().cloned().partition(|name| name.contains('/'));
        BlockedTypes::new(&extensions, &types).find(message).is_some()
    };
    let mut runner = RuleRunner::new(message, sender, groups::now().0, &find_attachment);
    let (mut all, mut spent) = (Vec::new(), HashMap::<_, Duration>::new());
    for case in &cases {
        let (mut findings, mut is_stopped_by_cluster) = (Vec::with_capacity(case.rules.len()), false);
        runner.set_other_senders(&case.senders);
        runner.set_added_fields(&case.marks);
        for rule in &case.rules {
            // A tenant's copy would get around the quarantine.
            if is_stopped_by_cluster && !rule.is_cluster {
                break;
            }
            let (spent, begun) =
                (spent.entry((rule.policy.as_str(), rule.only_logs)).or_default(), Instant::now());
            let finding = match &rule.script {
                _ if *spent > POLICY_TIMEOUT => Err("the rules of this policy take too long".to_owned()),
                Err(error) => Err(error.to_string()),
                Ok(script) if script.chooses_relay() && !rule.is_cluster => {
                    Err("a tenant may not choose a relay".to_owned())
                }
                Ok(script) => match runner.run(script, &case.names, case.is_external) {
                    Ok(mut actions) => {
                        actions
                            .retain(|action| !matches!(action, RuleAction::Copy(to) if rule.has_lapsed(to)));
                        Ok(copies::without_loops(actions, message))
                    }
                    Err(error) => Err(format!("line {}: {}", error.line, error.message)),
                },
            };
            *spent += begun.elapsed();
            is_stopped_by_cluster |= rule.is_cluster && !rule.only_logs && stop_of(&finding).is_some();
            findings.push(finding);
        }
        all.push(findings);
    }
    drop((runner, spent));
    cases.into_iter().zip(all).map(|(case, findings)| Ruling { case, findings }).collect()
}

fn stop_of(finding: &Finding) -> Option<Stop<'_>> {
    let actions = match finding {
        Ok(actions) => actions.iter(),
        Err(error) => return Some(Stop::Failure(error)),
    };
    let stops = actions.filter_map(|action| match action {
        RuleAction::Refuse(text) => Some(Stop::Refusal(text)),
        RuleAction::Quarantine => Some(Stop::Quarantine),
        _ => None,
    });
    stops.max()
}

impl Stop<'_> {
    /// The reply names no rule, because outsiders read it.
    pub(super) fn rejection(self) -> Option<Rejection> {
        match self {
            Self::Quarantine => None,
            Self::Failure(_) => Some(reject(451, "4.3.5", "a mail rule failed, try again later")),
            Self::Refusal("") => Some(reject(550, "5.7.1", "refused by a mail rule")),
            Self::Refusal(text) => Some(reject(550, "5.7.1", text)),
        }
    }
}

impl Ruling {
    fn enforced(&self) -> impl Iterator<Item = (&Arc<Rule>, &Finding)> {
        self.case.rules.iter().zip(&self.findings).filter(|(rule, _)| !rule.only_logs)
    }

    pub(super) fn actions(&self) -> impl Iterator<Item = (&Arc<Rule>, &RuleAction)> {
        self.enforced().flat_map(|(rule, finding)| finding.iter().flatten().map(move |action| (rule, action)))
    }

    pub(super) fn stop(&self) -> Option<Stop<'_>> {
        self.enforced().filter_map(|(_, finding)| stop_of(finding)).max()
    }

    pub(super) fn has_failed(&self) -> bool {
        matches!(self.stop(), Some(Stop::Failure(_)))
    }

    /// The [`Ruling::stop`] with the name of its rule, for the queue and the quarantine.
    pub(super) fn reason(&self) -> Option<HoldCause> {
        let (stop, name) =
            self.enforced().filter_map(|(rule, finding)| Some((stop_of(finding)?, &rule.name))).max()?;
        let hold = match stop {
            Stop::Quarantine => RuleHold::Quarantine,
            Stop::Failure(error) => RuleHold::Failure(error.to_owned()),
            Stop::Refusal(text) => RuleHold::Refusal(text.to_owned()),
        };
        Some(HoldCause::Rule(name.clone(), hold))
    }

    /// The first relay that a rule chooses.
    pub(super) fn relay(&self) -> Option<&str> {
        self.actions().find_map(|(_, action)| match action {
            RuleAction::Relay(relay) => Some(relay.as_str()),
            _ => None,
        })
    }

    /// Quarantines the message if a rule stops it.
    pub(crate) fn tighten(&self, decision: &mut Decision) {
        if let Some(reason) = self.reason() {
            decision.hold_by_rule(reason.to_string());
        }
    }

    /// The copy of a message that the recipient's mailbox stores.
    pub(crate) fn edited(&self, id: QueueId, message: Bytes, metrics: &VerdictMetrics) -> Bytes {
        let rulings = std::slice::from_ref(self);
        let (message, skipped) = with_footers(rulings, with_fields(rulings, message));
        record_skipped(id, skipped, metrics);
        message
    }

    /// Each rule with its result and details.
    pub(super) fn results(&self) -> impl Iterator<Item = (&Arc<Rule>, &'static str, String)> {
        self.case.rules.iter().enumerate().map(|(index, rule)| match self.findings.get(index) {
            None => (rule, "skipped", "a rule of the cluster stops the message".to_owned()),
            Some(Err(error)) => (rule, "error", error.clone()),
            Some(Ok(actions)) if actions.is_empty() => (rule, "unmatched", String::new()),
            Some(Ok(actions)) => {
                let actions: Vec<_> = actions.iter().map(describe).collect();
                (rule, if rule.only_logs { "logged" } else { "matched" }, actions.join(", "))
            }
        })
    }
}

fn describe(action: &RuleAction) -> String {
    match action {
        RuleAction::Refuse(_) => "refuse".to_owned(),
        RuleAction::Copy(to) => format!("copy to {to}"),
        RuleAction::AddHeader(name, _) => format!("add {name}"),
        RuleAction::Footer(..) => "add a footer".to_owned(),
        RuleAction::Relay(relay) => format!("relay through {relay}"),
        _ => "quarantine".to_owned(),
    }
}

/// The relays for [`QueueOrigin::relays`](quorumail_store::QueueOrigin::relays).
pub(super) fn relays(rulings: &[Ruling]) -> Vec<String> {
    let chosen =
        rulings.iter().filter_map(|ruling| Some(format!("{} {}", ruling.relay()?, ruling.case.recipient)));
    chosen.collect::<BTreeSet<_>>().into_iter().collect()
}

/// The actions for all recipients, the cluster's first. Each rule counts with the first recipient for which it edits.
fn edits(rulings: &[Ruling]) -> Vec<(&Arc<Rule>, &RuleAction)> {
    let mut edits: Vec<(&Arc<Rule>, &RuleAction)> = Vec::new();
    for ruling in rulings {
        let earlier = edits.len();
        for (rule, action) in ruling.actions() {
            if matches!(action, RuleAction::AddHeader(..) | RuleAction::Footer(..))
                && edits[..earlier].iter().all(|(known, _)| !Arc::ptr_eq(known, rule))
                && edits.iter().all(|(_, known)| *known != action)
            {
                edits.push((rule, action));
            }
        }
    }
    edits.sort_by_key(|(rule, _)| !rule.is_cluster);
    edits
}

/// Adds the rules' fields below those of final delivery. Of several with one name, the first wins.
pub(super) fn with_fields(rulings: &[Ruling], message: Bytes) -> Bytes {
    let mut added = String::new();
    for (_, action) in edits(rulings) {
        if let RuleAction::AddHeader(name, field) = action
            && !headers::has_field(added.as_bytes(), name)
        {
            added.push_str(field);
        }
    }
    if added.is_empty() {
        return message;
    }
    let names = ["Return-Path", "X-Original-To", "Delivered-To"];
    let top = headers::fields(&message).take_while(|field| names.iter().any(|name| field.is(name)));
    match top.map(|field| field.raw.len()).sum::<usize>() {
        0 => headers::prepend(&added, &message),
        top => [&message[..top], added.as_bytes(), &message[top..]].concat().into(),
    }
}

/// The names of rules whose footer was left out, each with the reason.
pub(super) type SkippedFooters = Vec<(String, &'static str)>;

pub(super) fn with_footers(rulings: &[Ruling], message: Bytes) -> (Bytes, SkippedFooters) {
    let (mut footers, mut has_footer) = (Footers::default(), false);
    for (_, action) in edits(rulings) {
        if let RuleAction::Footer(text, html) = action {
            footers.push(text, html.as_deref());
            has_footer = true;
        }
    }
    if !has_footer {
        return (message, Vec::new());
    }
    match footers.add_to(&message) {
        Ok(edited) => (edited.into(), Vec::new()),
        Err(reason) => (message, skip_footers(rulings, reason)),
    }
}

pub(super) fn skip_footers(rulings: &[Ruling], reason: &'static str) -> SkippedFooters {
    let footers = edits(rulings).into_iter().filter(|(_, action)| matches!(action, RuleAction::Footer(..)));
    footers.map(|(rule, _)| (rule.name.clone(), reason)).collect()
}

/// Names in the trace each rule that matched or failed.
pub(super) fn record(id: QueueId, rulings: &[Ruling], metrics: Option<&VerdictMetrics>) {
    let mut events = BTreeMap::<_, Vec<&str>>::new();
    for ruling in rulings {
        for (rule, result, detail) in
            ruling.results().filter(|found| !matches!(found.1, "unmatched" | "skipped"))
        {
            events.entry((&rule.name, result, detail)).or_default().push(&ruling.case.names[0]);
        }
    }
    for ((rule, result, detail), to) in events {
        let (named, more) = to.split_at(to.len().min(NAMED_RECIPIENTS));
        let more = if more.is_empty() { String::new() } else { format!(" and {} more", more.len()) };
        record_event(id, rule, result, format!("{detail}; for {}{more}", named.join(", ")), metrics);
    }
}

pub(super) fn record_skipped(id: QueueId, skipped: SkippedFooters, metrics: &VerdictMetrics) {
    for (rule, reason) in skipped {
        record_event(id, &rule, "skipped", format!("no footer: {reason}"), Some(metrics));
    }
}

fn record_event(id: QueueId, rule: &str, result: &str, detail: String, metrics: Option<&VerdictMetrics>) {
    if let Some(metrics) = metrics {
        metrics.sieve.count_rule(result);
    }
    let (filter, verdict) = (format!("rule {rule}"), result.to_owned());
    Filtered { id: id.to_string(), filter, verdict, score: None, detail }.record();
}
