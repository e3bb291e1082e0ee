//! `quorumail policy test`: runs the rules as acceptance does, without any effect.

use bytes::Bytes;
use futures::future::BoxFuture;
use quorumail_message::Address;
use quorumail_proto::{
    admin::{RuleFinding, TestRulesResponse},
    message,
};
use quorumail_screening::Assessment;
use quorumail_store::{Directory, Resolution};

use super::{Applied, Ruling, copies, ruling};
use crate::Pipeline;

impl Pipeline {
    /// Explains what the rules do with a message. Unless it comes `from_outside`, the sender's mailbox submits it.
    pub fn test_rules(
        &self,
        sender: Option<Address>,
        mut recipients: Vec<Address>,
        mut body: Bytes,
        from_outside: bool,
    ) -> BoxFuture<'_, Result<TestRulesResponse, String>> {
        Box::pin(async move {
            let directory = self.groups.directory();
            self.replace_recipients(&directory, &mut recipients);
            let account = sender
                .as_ref()
                .and_then(|from| directory.owner(from).or_else(|| directory.subaddress_owner(from)));
            let user = account.as_ref().filter(|_| !from_outside).map(|account| &account.address);
            let is_submitted = user.is_some();
            let top = || trace_fields(is_submitted);
            let applied =
                self.run_rules(&directory, user, sender.as_ref(), &recipients, &mut body, &top).await?;
            let mut response = message!(TestRulesResponse { submitted: user.is_some() });
            for ruling in applied.all() {
                let (_, skipped) = ruling::with_footers(std::slice::from_ref(ruling), body.clone());
                for (rule, result, mut detail) in ruling.results() {
                    if let Some((_, reason)) = skipped.iter().find(|(name, _)| *name == rule.name) {
                        detail += &format!(" (no footer: {reason})");
                    }
                    response.findings.push(message!(RuleFinding {
                        rule: rule.name.clone(),
                        outgoing: rule.is_outgoing,
                        recipient: ruling.case.names[0].clone(),
                        result: result.to_owned(),
                        detail,
                    }));
                }
            }
            if let Some(rejection) = applied.rejection(recipients.len()) {
                response.reply = rejection.to_string();
                return Ok(response);
            }
            response.outcomes = recipients
                .iter()
                .map(|to| (to.to_string(), outcome(&directory, &applied, user, to)))
                .collect();
            for copy in copies::of(&directory, applied.all()) {
                let hold = copy.hold.map(|reason| format!(" (held: {reason})")).unwrap_or_default();
                response.copies.push(format!("{}{hold}", copy.to));
            }
            Ok(response)
        })
    }
}

/// The fields that acceptance would add. Only a login authenticates the author, because no check runs.
fn trace_fields(is_submitted: bool) -> String {
    let assessment =
        Assessment { external: !is_submitted, author_authenticated: is_submitted, ..Assessment::default() };
    let protocol = if is_submitted { "ESMTPA" } else { "ESMTP" };
    format!("{}Received: from test\r\n\tby test with {protocol} id 0\r\n", assessment.to_header())
}

fn outcome(directory: &Directory, applied: &Applied, user: Option<&Address>, to: &Address) -> String {
    let [outgoing, incoming] = [&applied.outgoing, &applied.mailboxes]
        .map(|all| all.iter().find(|ruling| ruling.case.recipient == *to));
    let reason = quorumail_store::WaitReason::held(applied.holds(to));
    if !reason.is_empty() {
        return format!("held in the queue: {reason}");
    }
    if let Some(reason) = incoming.and_then(Ruling::reason) {
        return format!(
            "{}: {reason}",
            if incoming.is_some_and(Ruling::has_failed) { "deferred" } else { "quarantined" }
        );
    }
    match (directory.resolve_from(to, user), outgoing.and_then(Ruling::relay)) {
        (Resolution::NoSuchUser, _) => "no such user".to_owned(),
        (Resolution::List(..), _) => "passes; the rules of its members run at delivery".to_owned(),
        (Resolution::NotLocal, Some(relay)) if directory.legacy_route(to).is_none() => {
            format!("passes, through the relay {relay}")
        }
        _ => "passes".to_owned(),
    }
}
