//! Finds where a script can redirect mail to, without running it.

use std::collections::BTreeSet;

use quorumail_message::Address;

use crate::{
    Script, addresses,
    script::{CommandKind, RuleCommand},
};

impl Script {
    /// The targets of its `redirect` and `notify` commands, whatever their conditions. `None` depends on variables.
    pub fn redirect_targets(&self) -> BTreeSet<Option<Address>> {
        let (mut targets, mut blocks) = (BTreeSet::new(), vec![&self.commands]);
        while let Some(block) = blocks.pop() {
            for command in block {
                match &command.kind {
                    CommandKind::If(branches) => blocks.extend(branches.iter().map(|branch| &branch.block)),
                    CommandKind::ForEveryPart(block) => blocks.push(block),
                    CommandKind::Redirect { address, .. } | CommandKind::Rule(RuleCommand::Copy(address)) => {
                        let parsed = address.constant().and_then(|text| addresses::parse_one(text).ok());
                        targets.insert(parsed.map(|(_, address)| address));
                    }
                    CommandKind::Notify(command) => {
                        match command.method.constant().map(crate::notify::parse_method) {
                            Some(Ok(mailto)) => targets.extend(mailto.to.into_iter().map(Some)),
                            _ => targets.extend([None]),
                        }
                    }
                    _ => {}
                }
            }
        }
        targets
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn redirects_are_found_in_every_branch_and_encoding() {
        let script = r#"require ["variables", "encoded-character"];
            # redirect "comment@x.test";
            if false { if true { redirect "${hex:61}@x.test"; } } else { redirect "${to}"; }"#;
        let targets = crate::compile(script).unwrap().redirect_targets();
        assert_eq!(Vec::from_iter(targets), [None, Some("a@x.test".parse().unwrap())]);
    }
}
