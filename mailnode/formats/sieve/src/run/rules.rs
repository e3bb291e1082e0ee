//! Runs an organisation's rules. They share the decoded message, and none sees the actions of another.

use std::{
    collections::{HashMap, HashSet},
    sync::LazyLock,
};

use quorumail_compose::one_line;
use quorumail_message::Address;

use super::{Input, Run, conditions::index_fields};
use crate::{
    RunError, Script, TrackingKey, addresses, ascii_reason, editheader,
    limits::{Budget, MAX_VARIABLE_BYTES},
    matching::{Comparator, MatchType},
    script::RuleCommand,
    strings::truncated,
};

/// Of one rule for one recipient.
const MAX_ACTIONS: usize = 32;
/// Of a refusal, which must fit into an SMTP reply (RFC 5321 4.5.3.1.5), and of the value of an added field.
const MAX_LINE_BYTES: usize = 400;

/// What a rule asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum RuleAction {
    /// With one line of ASCII, which may be empty.
    Refuse(String),
    /// Keep the message for an administrator.
    Quarantine,
    /// Send a copy there.
    Copy(Address),
    /// The name, and the whole encoded field.
    AddHeader(String, String),
    /// As plain text, and optionally as HTML.
    Footer(String, Option<String>),
    /// `host` or `host:port`, in lower case.
    Relay(String),
}

/// Whether the message has an attachment with one of these extensions or content types.
type FindAttachment<'a> = &'a dyn Fn(&[String]) -> bool;

#[derive(Default)]
pub(super) struct RuleState<'a> {
    /// `None` in a user's script.
    pub(super) find_attachment: Option<FindAttachment<'a>>,
    attachments: HashMap<Vec<String>, bool>,
    /// The results of `body :text` tests with constant keys.
    pub(super) searches: HashMap<(Comparator, MatchType, Vec<String>), bool>,
    /// See [`RuleRunner::set_added_fields`].
    added_fields: &'a str,
    pub(super) is_external: bool,
    /// Further values of `envelope "to"`.
    pub(super) other_recipients: &'a [String],
    pub(super) other_senders: &'a [String],
    actions: Vec<RuleAction>,
}

impl RuleState<'_> {
    pub(super) fn has_attachment(&mut self, types: &[String]) -> bool {
        let find = self.find_attachment;
        *self.attachments.entry(types.to_vec()).or_insert_with(|| find.is_some_and(|find| find(types)))
    }
}

/// Runs scripts from [`compile_rule`](crate::compile_rule) on one message.
pub struct RuleRunner<'a>(Run<'a>);

impl<'a> RuleRunner<'a> {
    /// The arguments are as in [`Input`]. `find_attachment` gets extensions and content types.
    pub fn new(
        message: &'a [u8],
        sender: &'a str,
        now_millis: i64,
        find_attachment: FindAttachment<'a>,
    ) -> Self {
        static INCLUDED: LazyLock<HashMap<String, Script>> = LazyLock::new(HashMap::new);
        static DUPLICATES: LazyLock<HashSet<TrackingKey>> = LazyLock::new(HashSet::new);
        let (included, duplicates) = (&*INCLUDED, &*DUPLICATES);
        let input = Input { message, sender, recipient: "", now_millis, folders: &[], included, duplicates };
        let mut run = Run::new(input, None);
        run.rule.find_attachment = Some(find_attachment);
        Self(run)
    }

    /// Sets further values of `envelope "from"` for the following runs.
    pub fn set_other_senders(&mut self, addresses: &'a [String]) {
        self.0.rule.other_senders = addresses;
    }

    /// Sets whole header fields that the following runs see. The message must have no fields of these names.
    pub fn set_added_fields(&mut self, fields: &'a str) {
        let previous = std::mem::replace(&mut self.0.rule.added_fields, fields);
        for name in index_fields(previous.as_bytes()).into_keys() {
            self.0.fields.remove(&name);
        }
        self.0.fields.extend(index_fields(fields.as_bytes()));
    }

    /// The actions of a rule for the recipient that has these addresses. Each call has the limits of a whole script.
    ///
    /// # Errors
    /// If the rule exceeds a limit or uses an invalid value.
    pub fn run(
        &mut self,
        rule: &'a Script,
        recipient: &'a [String],
        is_external: bool,
    ) -> Result<Vec<RuleAction>, RunError> {
        let run = &mut self.0;
        run.input.recipient = recipient.first().map_or("", String::as_str);
        run.rule.other_recipients = recipient.get(1..).unwrap_or_default();
        run.rule.is_external = is_external;
        run.rule.actions.clear();
        run.budget = Budget::for_rule();
        run.script("", rule)?;
        Ok(std::mem::take(&mut run.rule.actions))
    }
}

impl Run<'_> {
    pub(super) fn rule_action(&mut self, command: &RuleCommand) -> Result<(), String> {
        let action = match command {
            RuleCommand::Refuse(reason) => RuleAction::Refuse(one_line(truncated(
                ascii_reason(&self.expand(reason)?).trim(),
                MAX_LINE_BYTES,
            ))),
            RuleCommand::Quarantine => RuleAction::Quarantine,
            RuleCommand::Copy(address) => RuleAction::Copy(addresses::parse_one(&self.expand(address)?)?.1),
            RuleCommand::AddHeader(name, value) => {
                let field = editheader::field(name, truncated(&self.expand(value)?, MAX_LINE_BYTES));
                RuleAction::AddHeader(name.clone(), String::from_utf8_lossy(&field).into_owned())
            }
            RuleCommand::Footer(text, html) => RuleAction::Footer(
                truncated(&self.expand(text)?, MAX_VARIABLE_BYTES).to_owned(),
                html.clone(),
            ),
            RuleCommand::Relay(host) => RuleAction::Relay(host.clone()),
        };
        // Otherwise the number of a message's parts could make the rule fail.
        if self.current_part.is_some() && self.rule.actions.contains(&action) {
            return Ok(());
        }
        if self.rule.actions.len() == MAX_ACTIONS {
            return Err(format!("a rule may take at most {MAX_ACTIONS} actions"));
        }
        self.rule.actions.push(action);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{compile, compile_rule};

    #[test]
    fn a_rule_sees_wrapped_phrases_and_every_address_of_the_recipient() {
        let source = r#"require ["vnd.quorumail.rules", "body", "envelope"];
            if allof(external, attachment "exe", body :contains "top secret", envelope "to" "b@x.org") { quarantine; }"#;
        let (rule, to) = (compile_rule(source).unwrap(), ["alias@x.org".to_owned(), "b@x.org".to_owned()]);
        let find = |types: &[String]| types == ["exe"];
        let mut runner = RuleRunner::new(b"To: x\r\n\r\nTop\r\nsecret\r\n", "", 0, &find);
        assert_eq!(runner.run(&rule, &to, true).unwrap(), [RuleAction::Quarantine]);
        assert!(runner.run(&rule, &to, false).unwrap().is_empty());
        assert!(runner.run(&rule, &to[..1], true).unwrap().is_empty());
        assert!(compile(source).is_err(), "not in a user's script");
    }

    #[test]
    fn regular_expressions_search_a_large_attachment_for_many_recipients() {
        let source = r#"require ["vnd.quorumail.rules", "body", "regex"];
            if body :regex ["[0-9]{4}( [0-9]{4}){3}", "password.{0,40}=", "[0-9]{3}-[0-9]{2}-[0-9]{4}"]
                { quarantine; }"#;
        let (rule, rows) = (compile_rule(source).unwrap(), "article,warehouse,17\r\n".repeat(150_000));
        let find = |_: &[String]| false;
        for (last, actions) in [("none", 0), ("078-05-1120", 1)] {
            let message = format!("Content-Type: text/csv\r\n\r\n{rows}{last}\r\n");
            let mut runner = RuleRunner::new(message.as_bytes(), "", 0, &find);
            for _ in 0..1000 {
                assert_eq!(runner.run(&rule, &[], true).unwrap().len(), actions);
            }
        }
    }

    #[test]
    fn a_rule_sees_only_the_added_fields_of_its_recipient() {
        let rule =
            compile_rule(r#"require "vnd.quorumail.rules"; if exists "x-mark" { quarantine; }"#).unwrap();
        let find = |_: &[String]| false;
        let mut runner = RuleRunner::new(b"To: x\r\n\r\n", "", 0, &find);
        for (fields, actions) in [("X-Mark: yes\r\n", 1), ("", 0)] {
            runner.set_added_fields(fields);
            assert_eq!(runner.run(&rule, &[], true).unwrap().len(), actions);
        }
    }

    #[test]
    fn a_rule_can_neither_drop_mail_nor_undo_another() {
        for command in [
            "discard",
            "keep",
            r#"redirect "a@x.org""#,
            r#"deleteheader "X-A""#,
            r#"addheader "X-Quorumail-Copy" "a""#,
        ] {
            assert_eq!(compile_rule(&format!("require \"editheader\";\n{command};")).unwrap_err().line, 2);
        }
    }
}
