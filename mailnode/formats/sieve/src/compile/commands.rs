//! Compiles the commands that have no block.

use super::{Compiler, arguments::Arguments};
use crate::{
    addresses, editheader,
    error::quoted,
    flags,
    limits::{DAY_SECONDS, DEFAULT_TRACKING_SECONDS, MAX_INCLUDED_SCRIPTS, MAX_TRACKING_SECONDS},
    notify,
    script::{CommandKind, DeleteHeader, FlagChange, Include, NotifyCommand, Store, VacationCommand},
    strings::{Modifier, Text, Variable},
    syntax::Node,
};

/// In the order in which they apply; one of each group. RFC 5229 4.1.
const MODIFIERS: [&[(&str, Modifier)]; 5] = [
    &[("lower", Modifier::Lower), ("upper", Modifier::Upper)],
    &[("lowerfirst", Modifier::LowerFirst), ("upperfirst", Modifier::UpperFirst)],
    &[("quotewildcard", Modifier::QuoteWildcard), ("quoteregex", Modifier::QuoteRegex)],
    &[("encodeurl", Modifier::EncodeUrl)],
    &[("length", Modifier::Length)],
];

pub(super) fn modifiers(arguments: &mut Arguments) -> Result<Vec<Modifier>, String> {
    MODIFIERS.iter().filter_map(|group| arguments.choice(group).transpose()).collect()
}

/// RFC 8579 3: a backslash and an atom.
pub(super) fn check_special_use(attribute: &str) -> Result<(), String> {
    if attribute.strip_prefix('\\').is_some_and(flags::is_keyword) {
        return Ok(());
    }
    Err(format!("{} is not a special-use attribute such as \"\\\\Junk\"", quoted(attribute)))
}

impl Compiler {
    /// `None` for a declaration.
    pub(super) fn command(&mut self, node: Node) -> Result<Option<CommandKind>, String> {
        if self.is_rule && !matches!(node.name.as_str(), "stop" | "set" | "require" | "break" | "extracttext")
        {
            return self.rule_command(node).map(Some);
        }
        let name = node.name.as_str();
        let mut arguments = self.arguments(name, node.arguments)?;
        let kind = match name {
            "stop" => CommandKind::Stop,
            "return" => CommandKind::Return,
            "break" => self.break_loop(&mut arguments)?,
            "error" => CommandKind::Error(self.text(arguments.string("a message")?)?),
            "extracttext" => self.extract_text(&mut arguments)?,
            "discard" => CommandKind::Discard,
            "keep" => {
                CommandKind::Store(Store { flags: self.tagged_flags(&mut arguments)?, ..Store::default() })
            }
            "fileinto" => CommandKind::Store(self.file_into(&mut arguments)?),
            "redirect" => CommandKind::Redirect {
                copy: arguments.flag("copy"),
                address: self.checked(arguments.string("an address")?, addresses::parse_one)?,
            },
            "reject" | "ereject" => CommandKind::Reject {
                reason: self.text(arguments.string("a reason")?)?,
                as_ascii: name == "ereject",
            },
            "vacation" => CommandKind::Vacation(Box::new(self.vacation(&mut arguments)?)),
            "notify" => CommandKind::Notify(Box::new(self.notify(&mut arguments)?)),
            "addheader" => CommandKind::AddHeader {
                last: arguments.flag("last"),
                name: self.checked(arguments.string("a field name")?, editheader::check_name)?,
                value: self.text(arguments.string("a value")?)?,
            },
            "deleteheader" => CommandKind::DeleteHeader(Box::new(self.delete_header(&mut arguments)?)),
            "set" => self.set(&mut arguments)?,
            "setflag" => self.change_flags(FlagChange::Set, &mut arguments)?,
            "addflag" => self.change_flags(FlagChange::Add, &mut arguments)?,
            "removeflag" => self.change_flags(FlagChange::Remove, &mut arguments)?,
            "include" => CommandKind::Include(self.include(&mut arguments)?),
            "global" if node.block.is_none() => {
                arguments.list("variable names")?.iter().try_for_each(|name| self.declare_global(name))?;
                return arguments.finish().map(|()| None);
            }
            "require" => return Err("require must come before all other commands".to_owned()),
            _ => return Err(format!("unknown command '{name}'")),
        };
        if node.block.is_some() {
            return Err(format!("{name} takes no block; end it with ';'"));
        }
        self.script.redirects |= matches!(kind, CommandKind::Redirect { .. } | CommandKind::Notify(_));
        arguments.finish().map(|()| Some(kind))
    }

    fn notify(&mut self, arguments: &mut Arguments) -> Result<NotifyCommand, String> {
        // RFC 5436 2.5: mailto has none.
        arguments.tagged_list("options")?;
        let importance = arguments.tagged_string("importance")?.unwrap_or_else(|| "2".to_owned());
        Ok(NotifyCommand {
            from: arguments
                .tagged_string("from")?
                .map(|from| self.checked(from, addresses::parse_one))
                .transpose()?,
            importance: self.checked(importance, notify::parse_importance)?,
            message: arguments.tagged_string("message")?.map(|text| self.text(text)).transpose()?,
            method: self.checked(arguments.string("a mailto: URI")?, notify::parse_method)?,
        })
    }

    fn delete_header(&mut self, arguments: &mut Arguments) -> Result<DeleteHeader, String> {
        let name = self.checked(arguments.string("a field name")?, editheader::check_name)?;
        let patterns =
            if arguments.remaining() > 0 { self.texts(arguments.list("patterns")?)? } else { Vec::new() };
        Ok(DeleteHeader {
            name,
            index: super::conditions::index(arguments)?,
            matching: self.matching(arguments)?,
            patterns,
        })
    }

    fn tagged_flags(&mut self, arguments: &mut Arguments) -> Result<Option<Vec<Text>>, String> {
        arguments.tagged_list("flags")?.map(|flags| self.texts(flags)).transpose()
    }

    fn file_into(&mut self, arguments: &mut Arguments) -> Result<Store, String> {
        let special_use = arguments.tagged_string("specialuse")?;
        Ok(Store {
            flags: self.tagged_flags(arguments)?,
            special_use: special_use
                .map(|attribute| self.checked(attribute, check_special_use))
                .transpose()?,
            create: arguments.flag("create"),
            copy: arguments.flag("copy"),
            folder: Some(self.text(arguments.string("a folder")?)?),
        })
    }

    fn vacation(&mut self, arguments: &mut Arguments) -> Result<VacationCommand, String> {
        if arguments.one_of(&["days", "seconds"])? == Some("seconds") {
            self.needs("vacation-seconds", "vacation :seconds")?;
        }
        let days = arguments.tagged_number("days")?.map(|days| days.max(1).saturating_mul(DAY_SECONDS));
        let seconds = arguments.tagged_number("seconds")?.or(days).unwrap_or(DEFAULT_TRACKING_SECONDS);
        let (subject, from) = (arguments.tagged_string("subject")?, arguments.tagged_string("from")?);
        let (mime, reason) = (arguments.flag("mime"), arguments.string("the text of the reply")?);
        // RFC 5230 4.2: the default handle is made of the arguments before variables are expanded.
        let handle = match arguments.tagged_string("handle")? {
            Some(handle) => self.text(handle)?,
            None => {
                let [subject, from] = [&subject, &from].map(|text| text.as_deref().unwrap_or_default());
                Text::literal(format!("{subject}\0{from}\0{mime}\0{reason}"))
            }
        };
        Ok(VacationCommand {
            seconds: seconds.min(MAX_TRACKING_SECONDS),
            subject: subject.map(|subject| self.text(subject)).transpose()?,
            from: from.map(|from| self.checked(from, addresses::parse_one)).transpose()?,
            addresses: self.texts(arguments.tagged_list("addresses")?.unwrap_or_default())?,
            mime,
            handle,
            reason: self.text(reason)?,
        })
    }

    fn set(&mut self, arguments: &mut Arguments) -> Result<CommandKind, String> {
        let modifiers = modifiers(arguments)?;
        let variable = self.variable(&arguments.string("a variable name")?)?;
        Ok(CommandKind::Set { variable, modifiers, value: self.text(arguments.string("a value")?)? })
    }

    fn change_flags(&mut self, change: FlagChange, arguments: &mut Arguments) -> Result<CommandKind, String> {
        let name = (arguments.remaining() > 1).then(|| arguments.string("a variable name")).transpose()?;
        let variable = name.map(|name| self.variable(&name)).transpose()?;
        Ok(CommandKind::Flags { change, variable, flags: self.texts(arguments.list("flags")?)? })
    }

    fn include(&mut self, arguments: &mut Arguments) -> Result<Include, String> {
        let global = arguments.choice(&[("personal", false), ("global", true)])?.unwrap_or(false);
        let name = self.text(arguments.string("a script name")?)?;
        // RFC 6609 3.2.
        let name =
            name.constant().ok_or("the name of an included script must not contain variables")?.to_owned();
        if !global {
            self.script.includes.insert(name.clone());
        }
        if self.script.includes.len() > MAX_INCLUDED_SCRIPTS {
            return Err(format!("at most {MAX_INCLUDED_SCRIPTS} scripts may be included"));
        }
        Ok(Include { name, global, once: arguments.flag("once"), optional: arguments.flag("optional") })
    }

    fn declare_global(&mut self, name: &str) -> Result<(), String> {
        let name = self.variable(&format!("global.{name}"))?.name;
        if self.variables.contains(&Variable { name: name.clone(), global: false }) {
            return Err(format!("the variable {} is used before it is declared global", quoted(&name)));
        }
        self.globals.insert(name);
        Ok(())
    }
}
