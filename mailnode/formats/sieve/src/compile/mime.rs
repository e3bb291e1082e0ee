//! Compiles the loops over MIME parts, and the tags that test them. RFC 5703.

use super::{Compiler, arguments::Arguments, commands::modifiers};
use crate::{
    error::{CompileError, quoted},
    script::{CommandKind, MimeOption, Scope},
    syntax::Node,
};

impl Compiler {
    pub(super) fn for_every_part(&mut self, node: Node) -> Result<CommandKind, CompileError> {
        let at_line = |message| CompileError::new(node.line, message);
        let mut arguments = self.arguments(&node.name, node.arguments).map_err(at_line)?;
        let name = arguments.tagged_string("name").map_err(at_line)?;
        arguments.finish().map_err(at_line)?;
        let block = node.block.ok_or_else(|| at_line("foreverypart takes a block".to_owned()))?;
        self.loops.push(name);
        let commands = self.block(block)?;
        self.loops.pop();
        Ok(CommandKind::ForEveryPart(commands))
    }

    /// RFC 5703 3: the closest loop, or the closest of this name.
    pub(super) fn break_loop(&self, arguments: &mut Arguments) -> Result<CommandKind, String> {
        let name = arguments.tagged_string("name")?;
        let outward = self.loops.iter().rev().position(|other| name.is_none() || *other == name);
        outward.map(|inner_loops| CommandKind::Break { inner_loops }).ok_or_else(|| {
            let named = name.map(|name| format!(" named {}", quoted(&name))).unwrap_or_default();
            format!("break must be inside a foreverypart loop{named}")
        })
    }

    /// RFC 5703 7.
    pub(super) fn extract_text(&mut self, arguments: &mut Arguments) -> Result<CommandKind, String> {
        if self.loops.is_empty() {
            return Err("extracttext must be inside a foreverypart loop".to_owned());
        }
        let first = arguments.tagged_number("first")?.and_then(|first| usize::try_from(first).ok());
        Ok(CommandKind::ExtractText {
            variable: self.variable(&arguments.string("a variable name")?)?,
            modifiers: modifiers(arguments)?,
            max_chars: first.unwrap_or(usize::MAX),
        })
    }

    /// Takes `:mime` and `:anychild`. RFC 5703 4.
    pub(super) fn scope(&self, arguments: &mut Arguments) -> Result<Scope, String> {
        let scope = match (arguments.flag("mime"), arguments.flag("anychild")) {
            (false, false) => return Ok(Scope::Message),
            (false, true) => return Err(":anychild needs :mime".to_owned()),
            (true, false) => Scope::Part,
            (true, true) => Scope::PartAndDescendants,
        };
        // Not in `extension_of`, because vacation has a :mime of its own.
        self.needs("mime", ":mime").map(|()| scope)
    }

    /// RFC 5703 4.1.
    pub(super) fn mime_option(
        &mut self,
        scope: Scope,
        arguments: &mut Arguments,
    ) -> Result<Option<MimeOption>, String> {
        Ok(match arguments.one_of(&["type", "subtype", "contenttype", "param"])? {
            Some(tag) if scope == Scope::Message => return Err(format!(":{tag} needs :mime")),
            _ if arguments.flag("type") => Some(MimeOption::Type),
            _ if arguments.flag("subtype") => Some(MimeOption::Subtype),
            _ if arguments.flag("contenttype") => Some(MimeOption::ContentType),
            _ => arguments
                .tagged_list("param")?
                .map(|names| self.texts(names))
                .transpose()?
                .map(MimeOption::Parameters),
        })
    }
}
