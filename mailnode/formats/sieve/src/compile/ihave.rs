//! Compiles `ihave`. RFC 5463.
//!
//! As in Dovecot, the compiler decides the test: an extension that it finds counts as required from there on, and what
//! can then never run is not checked.

use super::{Compiler, arguments::Arguments};
use crate::{
    script::{Command, CommandKind, NotifyCommand, Test},
    strings::Text,
    syntax::{Argument, Node},
};

/// RFC 5463 4: `ihave` is false for the extensions that change how a script is read.
const ONLY_BY_REQUIRE: [&str; 2] = ["encoded-character", "variables"];

impl Compiler {
    pub(super) fn ihave(&mut self, arguments: &mut Arguments) -> Result<Test, String> {
        let names = arguments.list("the extensions")?;
        let available = |name: &String| self.extension(name).filter(|name| !ONLY_BY_REQUIRE.contains(name));
        let Some(found) = names.iter().map(available).collect::<Option<Vec<_>>>() else {
            return Ok(Test::Constant(false));
        };
        found.into_iter().for_each(|extension| self.enable(extension));
        Ok(Test::Constant(true))
    }

    /// Whether the script uses `ihave`, and the test has this result for every message.
    pub(super) fn is_always(&self, result: bool, test: &Test) -> bool {
        let is_always = |test| self.is_always(result, test);
        match (test, result) {
            _ if !self.required.contains("ihave") => false,
            (Test::Constant(constant), _) => *constant == result,
            (Test::Not(test), _) => self.is_always(!result, test),
            (Test::AllOf(tests), true) | (Test::AnyOf(tests), false) => tests.iter().all(is_always),
            (Test::AllOf(tests), false) | (Test::AnyOf(tests), true) => tests.iter().any(is_always),
            _ => false,
        }
    }

    /// Of a block that never runs, only its `redirect` and `notify` commands, with no more than their targets. The
    /// checks of forwarding must see them, because a version with further extensions may run the block.
    pub(super) fn skipped_block(&mut self, mut nodes: Vec<Node>) -> Vec<Command> {
        let mut commands = Vec::new();
        while let Some(Node { name, line, mut arguments, block, .. }) = nodes.pop() {
            nodes.extend(block.into_iter().flatten());
            if name != "redirect" && name != "notify" {
                continue;
            }
            let target = match arguments.pop() {
                Some(Argument::String(target)) => self.text(target).unwrap_or_default(),
                _ => Text::default(),
            };
            let kind = if name == "redirect" {
                CommandKind::Redirect { address: target, copy: true }
            } else {
                CommandKind::Notify(Box::new(NotifyCommand { method: target, ..NotifyCommand::default() }))
            };
            self.script.redirects = true;
            commands.push(Command { line, kind });
        }
        commands
    }
}
