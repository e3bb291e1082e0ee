//! The interpreter: control flow, includes and variables. RFC 5228 2.10, RFC 5229, RFC 6609.

mod actions;
mod conditions;
mod header;
mod mime;
mod rules;

use std::{
    collections::{HashMap, HashSet},
    rc::Rc,
};

use quorumail_compose::one_line;

pub use self::rules::{RuleAction, RuleRunner};
use crate::{
    HeaderEdits,
    error::{RunError, quoted},
    flags,
    limits::{Budget, MAX_INCLUDE_DEPTH, MAX_SCRIPT_BYTES, MAX_VARIABLE_BYTES, MAX_WORK},
    outcome::{Effects, FileInto, Outcome, TrackingKey},
    posix_regex::RegexCache,
    script::{Command, CommandKind, Include, Script},
    strings::{Piece, Text, Variable, truncated},
};

/// Of the message of `error`.
const MAX_ERROR_BYTES: usize = 400;

/// A message, and everything else that scripts can examine.
#[derive(Debug, Clone, Copy)]
pub struct Input<'a> {
    /// With CRLF line ends.
    pub message: &'a [u8],
    /// The reverse-path; empty for `<>`.
    pub sender: &'a str,
    /// The envelope recipient that led to this mailbox.
    pub recipient: &'a str,
    /// Unix milliseconds.
    pub now_millis: i64,
    /// The user's folders, if a script [tests them](Script::tests_folders).
    pub folders: &'a [Folder],
    /// The scripts that are [included](Script::includes) and exist, by name.
    pub included: &'a HashMap<String, Script>,
    /// The ids that earlier messages had. A caller may start with none, look up [`Outcome::duplicate_checks`], and run
    /// the scripts again if it finds any.
    pub duplicates: &'a HashSet<TrackingKey>,
}

/// A folder of the user.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Folder {
    /// With `/` between levels.
    pub name: String,
    /// An attribute such as `\Junk` (RFC 6154).
    pub special_use: Option<&'static str>,
}

impl Folder {
    /// Whether a script means this folder by that name. Only INBOX is compared without case.
    pub fn is_named(&self, name: &str) -> bool {
        match (self.name.strip_prefix("INBOX"), name.split_at_checked(5)) {
            (Some(rest), Some((first, other))) if rest.is_empty() || rest.starts_with('/') => {
                first.eq_ignore_ascii_case("INBOX") && rest == other
            }
            _ => self.name == name,
        }
    }

    /// The folder that a script means. If none has exactly this name, the name is read as on Dovecot, Courier and Cyrus
    /// servers, which may have `.` between levels and all folders below INBOX.
    pub fn find<'a>(folders: &'a [Self], name: &str) -> Option<&'a Self> {
        let named = |name: &str| folders.iter().find(|folder| folder.is_named(name));
        named(name).or_else(|| {
            let with_slashes = name.replace('.', "/");
            named(&with_slashes)
                .or_else(|| named(below_inbox(name)?))
                .or_else(|| named(below_inbox(&with_slashes)?))
        })
    }

    /// Whether [`Folder::find`] may return a folder with another name.
    pub fn is_ambiguous(name: &str) -> bool {
        name.contains('.') || below_inbox(name).is_some()
    }

    /// Whether it has this special-use attribute.
    pub fn has_use(&self, attribute: &str) -> bool {
        self.special_use.is_some_and(|own| own.eq_ignore_ascii_case(attribute))
    }
}

fn below_inbox(name: &str) -> Option<&str> {
    let (first, rest) = name.split_once(['.', '/'])?;
    first.eq_ignore_ascii_case("INBOX").then_some(rest)
}

/// Runs scripts, given with their names, for one message. Each further script runs only if those before it have neither
/// stopped nor cancelled the implicit keep. The first script's `vacation` wins.
///
/// # Errors
/// If a script exceeds a limit, combines actions that exclude each other, or uses an invalid value.
pub fn run<'a>(scripts: &[(&'a str, &'a Script)], input: Input<'a>) -> Result<Outcome, RunError> {
    run_with_effects(scripts, input, None).map(|(outcome, _)| outcome)
}

/// As [`run()`]. `spam_percent` is what `spamtest` sees; `None` if nothing has judged the message.
///
/// # Errors
/// As for [`run()`].
pub fn run_with_effects<'a>(
    scripts: &[(&'a str, &'a Script)],
    input: Input<'a>,
    spam_percent: Option<u8>,
) -> Result<(Outcome, Effects), RunError> {
    let mut run = Run::new(input, spam_percent);
    for &(name, script) in scripts {
        let earlier = run.outcome.vacation.take();
        let flow = run.script(name, script)?;
        if earlier.is_some() && run.outcome.reject.is_none() {
            run.outcome.vacation = earlier;
        }
        if flow == Flow::Stop || !run.implicit_keep {
            break;
        }
    }
    if run.implicit_keep {
        run.outcome.copies.push(FileInto { flags: flags::parse([&run.flags]), ..FileInto::default() });
        run.effects.copy_edits.push(run.edits);
    }
    Ok((run.outcome, run.effects))
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Flow {
    Next,
    Break { inner_loops: usize },
    Return,
    Stop,
}

/// The state of one script; an included one has its own.
#[derive(Default)]
struct Frame<'a> {
    name: &'a str,
    has_variables: bool,
    denies_redirects: bool,
    variables: HashMap<String, String>,
    captures: Vec<String>,
}

struct Run<'a> {
    input: Input<'a>,
    budget: Budget,
    frame: Frame<'a>,
    globals: HashMap<String, String>,
    /// The internal variable of RFC 5232.
    flags: String,
    /// The scripts that are running, the outermost first.
    callers: Vec<&'a str>,
    included: HashSet<&'a str>,
    fields: conditions::FieldIndex<'a>,
    bodies: conditions::BodyCache,
    regexes: RegexCache,
    /// Empty until a loop or a test needs them.
    parts: Rc<[mime::ListedPart]>,
    /// The position in `parts` of the innermost loop. Included scripts share it.
    current_part: Option<usize>,
    implicit_keep: bool,
    outcome: Outcome,
    effects: Effects,
    edits: HeaderEdits,
    spam_percent: Option<u8>,
    rule: rules::RuleState<'a>,
}

impl<'a> Run<'a> {
    fn new(input: Input<'a>, spam_percent: Option<u8>) -> Self {
        Self {
            input,
            spam_percent,
            edits: HeaderEdits::default(),
            effects: Effects::default(),
            budget: Budget::new(MAX_WORK),
            frame: Frame::default(),
            globals: HashMap::new(),
            flags: String::new(),
            callers: Vec::new(),
            included: HashSet::new(),
            fields: conditions::index_fields(input.message),
            bodies: HashMap::new(),
            regexes: RegexCache::default(),
            parts: Rc::default(),
            current_part: None,
            implicit_keep: true,
            outcome: Outcome::default(),
            rule: rules::RuleState::default(),
        }
    }

    fn script(&mut self, name: &'a str, script: &'a Script) -> Result<Flow, RunError> {
        let frame = Frame {
            name,
            has_variables: script.has_variables,
            denies_redirects: script.denies_redirects,
            ..Frame::default()
        };
        let caller = std::mem::replace(&mut self.frame, frame);
        self.callers.push(name);
        self.included.insert(name);
        let flow = self.block(&script.commands)?;
        self.callers.pop();
        self.frame = caller;
        Ok(if flow == Flow::Stop { Flow::Stop } else { Flow::Next })
    }

    fn error(&self, line: u32, message: String) -> RunError {
        RunError { script: self.frame.name.to_owned(), line, message }
    }

    fn block(&mut self, commands: &'a [Command]) -> Result<Flow, RunError> {
        for command in commands {
            match self.command(command)? {
                Flow::Next => {}
                flow => return Ok(flow),
            }
        }
        Ok(Flow::Next)
    }

    fn command(&mut self, command: &'a Command) -> Result<Flow, RunError> {
        let done = match &command.kind {
            CommandKind::Stop => return Ok(Flow::Stop),
            CommandKind::Return => return Ok(Flow::Return),
            CommandKind::Break { inner_loops } => return Ok(Flow::Break { inner_loops: *inner_loops }),
            CommandKind::ForEveryPart(block) => return self.for_every_part(command.line, block),
            CommandKind::Error(message) => {
                self.expand(message).and_then(|message| Err(one_line(truncated(&message, MAX_ERROR_BYTES))))
            }
            CommandKind::If(branches) => {
                for branch in branches {
                    if self.test(&branch.test).map_err(|message| self.error(branch.line, message))? {
                        return self.block(&branch.block);
                    }
                }
                Ok(())
            }
            CommandKind::Include(include) => match self.included_script(include) {
                Ok(Some(script)) => return self.script(&include.name, script),
                other => other.map(drop),
            },
            CommandKind::Discard => {
                self.implicit_keep = false;
                Ok(())
            }
            CommandKind::Rule(command) => self.rule_action(command),
            CommandKind::Notify(command) => self.notify(command),
            CommandKind::AddHeader { name, value, last } => self.add_header(name, value, *last),
            CommandKind::DeleteHeader(command) => self.delete_header(command),
            CommandKind::Store(store) => self.store(store),
            CommandKind::Redirect { address, copy } => self.redirect(address, *copy),
            CommandKind::Reject { reason, as_ascii } => self.reject(reason, *as_ascii),
            CommandKind::Vacation(vacation) => self.vacation(vacation),
            CommandKind::Set { variable, modifiers, value } => self.set(variable, modifiers, value),
            CommandKind::ExtractText { variable, modifiers, max_chars } => {
                self.extract_text(variable, modifiers, *max_chars)
            }
            CommandKind::Flags { change, variable, flags } => {
                self.change_flags(*change, variable.as_ref(), flags)
            }
        };
        done.and_then(|()| self.budget.step()).map_err(|message| self.error(command.line, message))?;
        Ok(Flow::Next)
    }

    /// `None` if the include is skipped. There are no global scripts.
    fn included_script(&mut self, include: &Include) -> Result<Option<&'a Script>, String> {
        self.budget.step()?;
        let name = include.name.as_str();
        match self.input.included.get(name).filter(|_| !include.global) {
            None if include.optional => Ok(None),
            None => Err(format!("the included script {} does not exist", quoted(name))),
            Some(_) if include.once && self.included.contains(name) => Ok(None),
            Some(_) if self.callers.contains(&name) => {
                Err(format!("the script {} includes itself", quoted(name)))
            }
            Some(_) if self.callers.len() > MAX_INCLUDE_DEPTH => {
                Err(format!("includes nest more than {MAX_INCLUDE_DEPTH} deep"))
            }
            Some(script) => Ok(Some(script)),
        }
    }

    fn value(&self, variable: &Variable) -> &str {
        let scope = if variable.global { &self.globals } else { &self.frame.variables };
        scope.get(&variable.name).map_or("", String::as_str)
    }

    /// RFC 5229 6: a value that is too long is truncated, which is not an error.
    fn assign(&mut self, variable: &Variable, value: &str) {
        let scope = if variable.global { &mut self.globals } else { &mut self.frame.variables };
        scope.insert(variable.name.clone(), truncated(value, MAX_VARIABLE_BYTES).to_owned());
    }

    fn expand(&mut self, text: &Text) -> Result<String, String> {
        let mut expanded = String::new();
        for piece in &text.0 {
            let value = match piece {
                Piece::Literal(literal) => literal.as_str(),
                Piece::Variable(variable) => self.value(variable),
                Piece::Capture(number) => self.frame.captures.get(*number).map_or("", String::as_str),
            };
            expanded.push_str(truncated(value, MAX_SCRIPT_BYTES - expanded.len()));
        }
        // More than a unit for each byte, which bounds the memory of long lists.
        self.budget.spend(4 * expanded.len() + 32 * text.0.len())?;
        Ok(expanded)
    }

    fn expand_all(&mut self, texts: &[Text]) -> Result<Vec<String>, String> {
        texts.iter().map(|text| self.expand(text)).collect()
    }

    fn expand_optional(&mut self, text: Option<&Text>) -> Result<Option<String>, String> {
        text.map(|text| self.expand(text)).transpose()
    }
}
