//! A compiled script.

use std::collections::BTreeSet;

use crate::{
    addresses::AddressPart,
    matching::{Comparator, MatchType},
    strings::{Modifier, Text, Variable},
};

/// A valid script, ready to [run](crate::run()).
#[derive(Debug, Clone, Default)]
pub struct Script {
    pub(crate) commands: Vec<Command>,
    pub(crate) includes: BTreeSet<String>,
    pub(crate) tests_folders: bool,
    pub(crate) redirects: bool,
    pub(crate) denies_redirects: bool,
    pub(crate) has_variables: bool,
    pub(crate) chooses_relay: bool,
}

impl Script {
    /// The names of the personal scripts that it includes directly.
    pub fn includes(&self) -> impl Iterator<Item = &str> {
        self.includes.iter().map(String::as_str)
    }

    /// Whether it needs [`Input::folders`](crate::Input::folders).
    pub fn tests_folders(&self) -> bool {
        self.tests_folders
    }

    /// Whether it has a `redirect` or `notify` command. Both can pass the content of mail on.
    pub fn redirects(&self) -> bool {
        self.redirects
    }

    /// Whether it is a rule with a `relay` command.
    pub fn chooses_relay(&self) -> bool {
        self.chooses_relay
    }

    /// Makes its `redirect` commands set [`Outcome::has_denied_redirect`](crate::Outcome::has_denied_redirect) and
    /// send nothing.
    pub fn deny_redirects(&mut self) {
        self.denies_redirects = true;
    }
}

#[derive(Debug, Clone)]
pub(crate) struct Command {
    pub(crate) line: u32,
    pub(crate) kind: CommandKind,
}

#[derive(Debug, Clone)]
pub(crate) enum CommandKind {
    /// `if` with its `elsif` and `else`, whose test is always true.
    If(Vec<Branch>),
    ForEveryPart(Vec<Command>),
    Break {
        /// The loops that it ends inside the one that it names.
        inner_loops: usize,
    },
    Error(Text),
    Stop,
    Return,
    Discard,
    /// `fileinto`, or `keep` without a folder.
    Store(Store),
    Redirect {
        address: Text,
        copy: bool,
    },
    Reject {
        reason: Text,
        /// `ereject`, which prefers an SMTP reply to the exact reason (RFC 5429 2.1).
        as_ascii: bool,
    },
    Vacation(Box<VacationCommand>),
    Set {
        variable: Variable,
        modifiers: Vec<Modifier>,
        value: Text,
    },
    ExtractText {
        variable: Variable,
        modifiers: Vec<Modifier>,
        max_chars: usize,
    },
    Flags {
        change: FlagChange,
        variable: Option<Variable>,
        flags: Vec<Text>,
    },
    Include(Include),
    Notify(Box<NotifyCommand>),
    AddHeader {
        name: Text,
        value: Text,
        last: bool,
    },
    DeleteHeader(Box<DeleteHeader>),
    Rule(RuleCommand),
}

/// A [`RuleAction`](crate::RuleAction) before its variables are expanded.
#[derive(Debug, Clone)]
pub(crate) enum RuleCommand {
    Refuse(Text),
    Quarantine,
    Copy(Text),
    AddHeader(String, Text),
    Footer(Text, Option<String>),
    Relay(String),
}

#[derive(Debug, Clone, Default)]
pub(crate) struct NotifyCommand {
    pub(crate) from: Option<Text>,
    pub(crate) importance: Text,
    pub(crate) message: Option<Text>,
    pub(crate) method: Text,
}

#[derive(Debug, Clone)]
pub(crate) struct DeleteHeader {
    pub(crate) name: Text,
    /// As [`Fields::index`].
    pub(crate) index: Option<(usize, bool)>,
    pub(crate) matching: (Comparator, MatchType),
    /// Without any, every value matches.
    pub(crate) patterns: Vec<Text>,
}

#[derive(Debug, Clone)]
pub(crate) struct Branch {
    pub(crate) line: u32,
    pub(crate) test: Test,
    pub(crate) block: Vec<Command>,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Store {
    pub(crate) folder: Option<Text>,
    pub(crate) flags: Option<Vec<Text>>,
    pub(crate) special_use: Option<Text>,
    pub(crate) create: bool,
    pub(crate) copy: bool,
}

#[derive(Debug, Clone)]
pub(crate) struct VacationCommand {
    pub(crate) seconds: u64,
    pub(crate) subject: Option<Text>,
    pub(crate) from: Option<Text>,
    pub(crate) addresses: Vec<Text>,
    pub(crate) mime: bool,
    pub(crate) handle: Text,
    pub(crate) reason: Text,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum FlagChange {
    Set,
    Add,
    Remove,
}

#[derive(Debug, Clone)]
pub(crate) struct Include {
    pub(crate) name: String,
    pub(crate) global: bool,
    pub(crate) once: bool,
    pub(crate) optional: bool,
}

#[derive(Debug, Clone)]
pub(crate) enum Test {
    Constant(bool),
    Not(Box<Test>),
    AllOf(Vec<Test>),
    AnyOf(Vec<Test>),
    SizeOver(u64),
    SizeUnder(u64),
    Exists(Fields),
    MailboxExists(Vec<Text>),
    ValidNotifyMethod(Vec<Text>),
    SpecialUseExists { folder: Option<Text>, uses: Vec<Text> },
    Duplicate { handle: Text, id: DuplicateId, seconds: u64, last: bool },
    Compare(Box<Comparison>),
    External,
    Attachment(Vec<String>),
}

#[derive(Debug, Clone)]
pub(crate) enum DuplicateId {
    Header(Text),
    Value(Text),
}

/// A test that compares values with keys.
#[derive(Debug, Clone)]
pub(crate) struct Comparison {
    pub(crate) source: Source,
    pub(crate) comparator: Comparator,
    pub(crate) match_type: MatchType,
    pub(crate) keys: Vec<Text>,
}

/// Where the values of a comparison come from.
#[derive(Debug, Clone)]
pub(crate) enum Source {
    Header(Fields),
    MimeOption(Fields, MimeOption),
    Address(Fields, AddressPart),
    Envelope(Vec<Text>, AddressPart),
    Body(BodyTransform),
    Strings(Vec<Text>),
    Environment(Text),
    Spam {
        percent: bool,
    },
    NotifyCapability {
        method: Text,
        name: Text,
    },
    /// Of the internal variable if the list is empty.
    Flags(Vec<Variable>),
    /// The current date without a field. No zone means the original one.
    Date {
        field: Option<Fields>,
        zone: Option<Text>,
        part: Text,
    },
}

#[derive(Debug, Clone)]
pub(crate) struct Fields {
    pub(crate) names: Vec<Text>,
    /// RFC 5260 6: the position from 1, and whether it is counted from the end.
    pub(crate) index: Option<(usize, bool)>,
    pub(crate) scope: Scope,
}

/// Whose header fields a test examines. RFC 5703 4.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    Message,
    /// The current part of a loop, or else the message.
    Part,
    PartAndDescendants,
}

/// The piece of a MIME field that `header` compares. RFC 5703 4.1.
#[derive(Debug, Clone)]
pub(crate) enum MimeOption {
    Type,
    Subtype,
    ContentType,
    Parameters(Vec<Text>),
}

#[derive(Debug, Clone)]
pub(crate) enum BodyTransform {
    Raw,
    Text,
    Content(Vec<Text>),
}
