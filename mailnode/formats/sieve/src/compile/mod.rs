//! Checks a script's commands, tests and arguments, and builds a [`Script`].

mod arguments;
mod commands;
mod conditions;
mod ihave;
mod mime;
mod rules;

use std::collections::HashSet;

use self::arguments::Arguments;
use crate::{
    EXTENSIONS,
    error::{CompileError, quoted},
    lexer::is_identifier,
    limits::{Budget, MAX_CAPTURE, MAX_SCRIPT_BYTES, MAX_VARIABLE_NAME, MAX_VARIABLES, MAX_WORK},
    script::{Branch, Command, CommandKind, Script, Test},
    strings::{Piece, Text, Variable, decode_characters, is_number},
    syntax::{self, Node},
};

/// The extension that defines a command, a test or a tag. Others belong to RFC 5228 itself, or to their command.
fn extension_of(word: &str) -> Option<&'static str> {
    Some(match word {
        "addflag" | "removeflag" | "setflag" | "hasflag" | ":flags" => "imap4flags",
        "body" => "body",
        ":copy" => "copy",
        "date" | "currentdate" => "date",
        "duplicate" => "duplicate",
        "envelope" => "envelope",
        "environment" => "environment",
        "addheader" | "deleteheader" => "editheader",
        "notify" | "valid_notify_method" | "notify_method_capability" | ":encodeurl" => "enotify",
        "spamtest" => "spamtest",
        ":percent" => "spamtestplus",
        "ereject" => "ereject",
        "extracttext" => "extracttext",
        "fileinto" => "fileinto",
        "foreverypart" | "break" => "foreverypart",
        "ihave" | "error" => "ihave",
        "include" | "return" | "global" => "include",
        ":index" => "index",
        "mailboxexists" | ":create" => "mailbox",
        ":regex" | ":quoteregex" => "regex",
        "reject" => "reject",
        ":value" | ":count" => "relational",
        "specialuse_exists" | ":specialuse" => "special-use",
        ":user" | ":detail" => "subaddress",
        "vacation" => "vacation",
        "set" | "string" => "variables",
        _ => return None,
    })
}

/// Compiles a script. It may begin with a byte order mark, and its lines may end with CRLF or LF.
///
/// # Errors
/// The first error in the script. An included script need not exist.
pub fn compile(source: &str) -> Result<Script, CompileError> {
    compile_as(source, false)
}

/// Compiles an organisation's rule for a [`RuleRunner`](crate::RuleRunner). `docs/reference/mail-rules.md` lists its
/// commands.
///
/// # Errors
/// The first error in the script.
pub fn compile_rule(source: &str) -> Result<Script, CompileError> {
    compile_as(source, true)
}

fn compile_as(source: &str, is_rule: bool) -> Result<Script, CompileError> {
    if source.len() > MAX_SCRIPT_BYTES {
        return Err(CompileError::new(1, format!("a script may have at most {MAX_SCRIPT_BYTES} bytes")));
    }
    let mut compiler = Compiler {
        is_rule,
        required: HashSet::new(),
        variables: HashSet::new(),
        globals: HashSet::new(),
        loops: Vec::new(),
        // A run compiles the regular expressions again, and needs some of its budget to apply them.
        budget: Budget::new(MAX_WORK / 2),
        script: Script::default(),
    };
    let mut nodes = syntax::parse(source)?.into_iter().peekable();
    while let Some(node) =
        nodes.next_if(|node| node.name == "require" && node.block.is_none() && node.tests.is_empty())
    {
        let line = node.line;
        compiler.require(node).map_err(|message| CompileError::new(line, message))?;
    }
    let commands = compiler.block(nodes.collect())?;
    Ok(Script { commands, has_variables: compiler.required.contains("variables"), ..compiler.script })
}

struct Compiler {
    is_rule: bool,
    required: HashSet<&'static str>,
    variables: HashSet<Variable>,
    /// The names that `global` has declared.
    globals: HashSet<String>,
    /// The names of the enclosing loops, the outermost first.
    loops: Vec<Option<String>>,
    budget: Budget,
    script: Script,
}

impl Compiler {
    fn require(&mut self, node: Node) -> Result<(), String> {
        let mut arguments = Arguments::new("require", node.arguments)?;
        for name in arguments.list("the extensions")? {
            let known = self.extension(&name);
            self.enable(known.ok_or_else(|| format!("the extension {} is not supported", quoted(&name)))?);
        }
        arguments.finish()
    }

    /// The extension of this name, if the script may use it.
    fn extension(&self, name: &str) -> Option<&'static str> {
        if self.is_rule {
            rules::extension(name)
        } else {
            EXTENSIONS.iter().copied().find(|known| *known == name)
        }
    }

    fn enable(&mut self, extension: &'static str) {
        self.required.insert(extension);
        // RFC 5235 3.2, RFC 6131 2.
        self.required.extend(match extension {
            "spamtestplus" => Some("spamtest"),
            "vacation-seconds" => Some("vacation"),
            _ => None,
        });
    }

    fn needs(&self, extension: &str, user: &str) -> Result<(), String> {
        if self.required.contains(extension) {
            return Ok(());
        }
        Err(format!("{user} needs 'require \"{extension}\";' at the start of the script"))
    }

    /// The arguments of a node, if the script requires the extensions of its name and its tags.
    fn arguments(&self, name: &str, arguments: Vec<syntax::Argument>) -> Result<Arguments, String> {
        let tags = arguments.iter().filter_map(|argument| match argument {
            // RFC 5293 5 has an :index of its own.
            syntax::Argument::Tag(tag) if name == "deleteheader" && tag == "index" => None,
            syntax::Argument::Tag(tag) => Some(format!(":{tag}")),
            _ => None,
        });
        for word in std::iter::once(name.to_owned()).chain(tags) {
            if let Some(extension) = extension_of(&word) {
                self.needs(extension, &word)?;
            }
        }
        Arguments::new(name, arguments)
    }

    fn block(&mut self, nodes: Vec<Node>) -> Result<Vec<Command>, CompileError> {
        let (mut commands, mut is_if_open) = (Vec::<Command>::new(), false);
        // Whether a branch of the open `if` is always taken.
        let mut is_decided = false;
        for node in nodes {
            let (line, name) = (node.line, node.name.clone());
            match (name.as_str(), commands.last_mut()) {
                ("if", _) => {
                    is_decided = false;
                    commands.push(Command {
                        line,
                        kind: CommandKind::If(vec![self.branch(node, &mut is_decided)?]),
                    });
                }
                ("elsif" | "else", Some(Command { kind: CommandKind::If(branches), .. })) if is_if_open => {
                    branches.push(self.branch(node, &mut is_decided)?);
                }
                ("elsif" | "else", _) => {
                    return Err(CompileError::new(line, format!("{name} must follow if or elsif")));
                }
                _ if !node.tests.is_empty() => {
                    return Err(CompileError::new(line, format!("expected ';' after {name}")));
                }
                ("foreverypart", _) => commands.push(Command { line, kind: self.for_every_part(node)? }),
                _ => {
                    let kind = self.command(node).map_err(|message| CompileError::new(line, message))?;
                    commands.extend(kind.map(|kind| Command { line, kind }));
                }
            }
            is_if_open = name == "if" || name == "elsif";
        }
        Ok(commands)
    }

    fn branch(&mut self, node: Node, is_decided: &mut bool) -> Result<Branch, CompileError> {
        let Node { name, line, arguments, mut tests, has_test_list, block } = node;
        let is_valid = arguments.is_empty() && !has_test_list && tests.is_empty() == (name == "else");
        let Some(block) = block.filter(|_| is_valid) else {
            let form = if name == "else" { "a block" } else { "one test without parentheses, and a block" };
            return Err(CompileError::new(line, format!("{name} takes {form}")));
        };
        let test = match tests.pop() {
            _ if *is_decided => Test::Constant(false),
            Some(test) => self.test(test)?,
            None => Test::Constant(true),
        };
        *is_decided |= self.is_always(true, &test);
        let block = if self.is_always(false, &test) { self.skipped_block(block) } else { self.block(block)? };
        Ok(Branch { line, test, block })
    }

    fn text(&mut self, text: String) -> Result<Text, String> {
        let text = if self.required.contains("encoded-character") { decode_characters(&text)? } else { text };
        if !self.required.contains("variables") {
            return Ok(Text::literal(text));
        }
        Text::with_references(&text, |name| {
            if !is_number(name) {
                return self.variable(name).map(Piece::Variable);
            }
            let number = name.parse().ok().filter(|number: &usize| *number <= MAX_CAPTURE);
            number
                .map(Piece::Capture)
                .ok_or_else(|| format!("the highest match variable is ${{{MAX_CAPTURE}}}"))
        })
    }

    fn texts(&mut self, texts: Vec<String>) -> Result<Vec<Text>, String> {
        texts.into_iter().map(|text| self.text(text)).collect()
    }

    /// A text whose value `check` accepts. If it has variables, the run checks it.
    fn checked<T>(
        &mut self,
        text: String,
        check: impl Fn(&str) -> Result<T, String>,
    ) -> Result<Text, String> {
        let text = self.text(text)?;
        text.constant().map(check).transpose()?;
        Ok(text)
    }

    fn variable(&mut self, name: &str) -> Result<Variable, String> {
        self.needs("variables", "a variable")?;
        let lower = name.to_ascii_lowercase();
        let (plain, global) = match lower.strip_prefix("global.") {
            Some(plain) if self.required.contains("include") => (plain, true),
            _ => (lower.as_str(), self.globals.contains(&lower)),
        };
        if !is_identifier(plain) || plain.len() > MAX_VARIABLE_NAME {
            return Err(format!("{} is not a valid variable name", quoted(name)));
        }
        let variable = Variable { name: plain.to_owned(), global };
        self.variables.insert(variable.clone());
        if self.variables.len() > MAX_VARIABLES {
            return Err(format!("a script may have at most {MAX_VARIABLES} variables"));
        }
        Ok(variable)
    }
}
