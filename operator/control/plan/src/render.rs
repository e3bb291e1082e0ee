//! A plan as text for a terminal, and as Markdown for a pull request. Both have the same lines.

use std::collections::BTreeMap;

use quorumail_desk::{
    approvals::plain_line,
    units::{bytes, span},
};

use crate::report::{
    Access, Action, Baseline, Change, Finding, Outcome, Plan, Severity, StoppedAddress, Way,
};

/// GitHub refuses a comment of more than 65,536 characters. The rest is room for a workflow's own text.
const MAX_MARKDOWN_BYTES: usize = 60_000;
const MAX_LINE_CHARS: usize = 1_000;

impl Plan {
    /// For a terminal.
    pub fn text(&self) -> String {
        let mut text = String::new();
        for (title, lines) in self.sections() {
            text.extend([title, ":\n"]);
            lines.iter().for_each(|line| text.extend(["  ", line, "\n"]));
            text.push('\n');
        }
        text + &self.summary()
    }

    /// For a comment on GitHub or GitLab. Users' text stands only in code blocks, where it cannot link, mention or format.
    pub fn markdown(&self) -> String {
        let mut text = format!("### Quorumail plan\n\n**{}**\n", self.summary());
        let sections = self.sections();
        for (index, (title, lines)) in sections.iter().enumerate() {
            // No line can close the block: CommonMark 4.5 allows a closing fence no more than three spaces of indentation.
            text += &format!("\n#### {title}\n\n```text\n");
            let end = text.len() + MAX_MARKDOWN_BYTES.saturating_sub(text.len()) / (sections.len() - index);
            let mut lines = lines.iter().map(|line| {
                format!("{}{line}\n", if line.trim_start().starts_with("```") { "    " } else { "" })
            });
            let left_out = loop {
                match lines.next() {
                    Some(line) if text.len() + line.len() <= end => text += &line,
                    line => break lines.len() + usize::from(line.is_some()),
                }
            };
            if left_out > 0 {
                text +=
                    &format!("... and {left_out} more; run quorumail plan without --markdown to see all\n");
            }
            text += "```\n";
        }
        text
    }

    fn sections(&self) -> Vec<(&'static str, Vec<String>)> {
        let findings =
            |severity| self.findings.iter().filter(|one| one.severity == severity).map(finding).collect();
        let skipped: Vec<String> =
            self.skipped.iter().map(|(kind, count)| format!("{count} {kind}")).collect();
        let skipped =
            (!skipped.is_empty()).then(|| format!("Skipped objects of other kinds: {}.", skipped.join(", ")));
        let sections: [(_, Vec<String>); 7] = [
            ("Errors", findings(Severity::Error)),
            ("Warnings", findings(Severity::Warning)),
            ("Changes", self.changes.iter().map(change).collect()),
            ("Addresses that stop receiving", self.stopped_addresses.iter().map(stopped).collect()),
            ("New access to mail", self.access.iter().map(access).collect()),
            ("This plan sees only part of the resources", self.partial.clone()),
            ("Notes", self.notes.iter().cloned().chain(skipped).collect()),
        ];
        let inert = |line: &String| match line.char_indices().nth(MAX_LINE_CHARS) {
            Some((end, _)) => plain_line(&line[..end]) + "...",
            None => plain_line(line),
        };
        let sections = sections.into_iter().filter(|(_, lines)| !lines.is_empty());
        sections.map(|(title, lines)| (title, lines.iter().map(inert).collect())).collect()
    }

    /// It has no text of users.
    fn summary(&self) -> String {
        let (errors, warnings) = (self.errors(), self.findings.len() - self.errors());
        let checked = format!(
            "{}, {} and {}.",
            counted(self.resources as u64, "resource"),
            counted(errors as u64, "error"),
            counted(warnings as u64, "warning")
        );
        let mut totals = BTreeMap::<Action, (usize, Option<(u64, u64)>)>::new();
        for change in &self.changes {
            let (count, mail) = totals.entry(change.action).or_default();
            *count += 1;
            if let Some((messages, size)) =
                change.messages.zip(change.bytes).filter(|_| change.action <= Action::Remove)
            {
                let total = mail.get_or_insert_default();
                *total = (total.0.saturating_add(messages), total.1.saturating_add(size));
            }
        }
        let total = |(action, (count, mail)): (Action, (usize, Option<_>))| {
            format!(
                "{count} to {}{}",
                verb(action),
                mail.map(|mail| format!(" ({})", amount(mail))).unwrap_or_default()
            )
        };
        let mut parts: Vec<String> = totals.into_iter().map(total).collect();
        for (count, what) in
            [(self.stopped_addresses.len(), "to stop receiving"), (self.access.len(), "to gain access")]
        {
            parts.extend((count > 0).then(|| format!("{count} {what}")));
        }
        let changes = if parts.is_empty() { "no changes".to_owned() } else { parts.join(", ") };
        match self.compared_with {
            Baseline::Nothing => {
                format!("{checked} To see what changes, add --base PATH, -n NAMESPACE or --dev DIR.")
            }
            Baseline::Base => format!("{checked} Compared with the base: {changes}."),
            Baseline::Cluster => format!("{checked} Compared with the cluster: {changes}."),
        }
    }
}

fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

fn amount((messages, size): (u64, u64)) -> String {
    format!("{}, {}", counted(messages, "message"), bytes(size))
}

fn duration(seconds: u64) -> String {
    span(i64::try_from(seconds).unwrap_or(i64::MAX))
}

fn verb(action: Action) -> &'static str {
    match action {
        Action::Purge => "purge",
        Action::Remove => "remove",
        Action::Orphan => "orphan",
        Action::Suspend => "suspend",
        Action::Rename => "rename",
        Action::Resume => "resume",
        Action::Create => "create",
        Action::Update => "update",
    }
}

fn finding(finding: &Finding) -> String {
    let line = finding.line.map(|line| format!(":{line}")).unwrap_or_default();
    let parts = [
        finding.file.as_ref().map(|file| format!("{file}{line}")),
        finding.resource.clone(),
        Some(finding.message.clone()),
    ];
    let suggestion =
        finding.suggestion.as_ref().map(|name| format!(". Did you mean {name}?")).unwrap_or_default();
    Vec::from_iter(parts.into_iter().flatten()).join(": ") + &suggestion
}

fn change(change: &Change) -> String {
    let details = [
        change.messages.zip(change.bytes).map(amount),
        (!change.fields.is_empty()).then(|| change.fields.join(", ")),
        change
            .keep_seconds
            .filter(|seconds| *seconds > 0)
            .map(|seconds| format!("kept for {}", duration(seconds))),
        change.needs_confirmation.then(|| "not purged until the removal is confirmed".to_owned()),
        change.irreversible.then(|| "IRREVERSIBLE".to_owned()),
    ];
    let details = Vec::from_iter(details.into_iter().flatten()).join("; ");
    let details = if details.is_empty() { details } else { format!(" ({details})") };
    let previous = change.previous_name.as_ref().map(|name| format!("{name} -> ")).unwrap_or_default();
    format!("{:7} {} {previous}{}{details}", verb(change.action), change.kind, change.name)
}

fn stopped(StoppedAddress { address, outcome }: &StoppedAddress) -> String {
    match outcome {
        Outcome::Refused => format!("{address}: refused at once"),
        Outcome::RefusedOrDeferred => {
            format!("{address}: refused, or first deferred if the MailCluster sets removals.deferFor")
        }
        Outcome::Deferred { seconds } => {
            format!("{address}: deferred for {}, then refused", duration(*seconds))
        }
        Outcome::DeferredUntilConfirmed => format!("{address}: deferred until the removal is confirmed"),
        Outcome::CatchAll { to } => format!("{address}: goes to the catch-all {to}"),
        Outcome::LegacyRoute { to } => format!("{address}: goes to the legacy server {to}"),
        Outcome::Unreachable => format!("{address}: no server answers"),
    }
}

fn access(Access { whose, who, by, detail }: &Access) -> String {
    let detail = detail.as_ref().map(|detail| format!(" ({detail})")).unwrap_or_default();
    match by {
        Way::Share => format!("{who} gets a share of {whose}{detail}"),
        Way::Forwarding => format!("{who} gets the mail of {whose} by forwarding"),
        Way::Sieve => format!("{who} gets mail of {whose} by a Sieve script"),
        Way::SendAs => format!("{who} may send as {whose}"),
        Way::Membership => format!("{who} gets the posts of {whose}"),
        Way::CatchAll => format!("{who} gets the mail for unknown addresses of {whose}"),
        Way::Address => format!("{who} gets new mail for {whose}{detail}"),
        Way::Policy => format!("{who} gets copies by a rule of {whose}"),
    }
}
