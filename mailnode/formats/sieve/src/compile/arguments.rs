//! The tagged and positional arguments of one command or test. RFC 5228 2.6.

use std::collections::VecDeque;

use crate::syntax::Argument;

/// The tags that are followed by a value.
const TAGS_WITH_VALUE: &[&str] = &[
    "addresses",
    "comparator",
    "content",
    "count",
    "days",
    "first",
    "flags",
    "from",
    "handle",
    "header",
    "importance",
    "index",
    "message",
    "name",
    "options",
    "over",
    "param",
    "seconds",
    "specialuse",
    "subject",
    "under",
    "uniqueid",
    "value",
    "zone",
];
/// More than any command takes.
const MAX_TAGS: usize = 16;

/// The arguments that have not been taken yet.
pub(super) struct Arguments {
    /// The command or test.
    owner: String,
    tags: Vec<(String, Option<Argument>)>,
    positional: VecDeque<Argument>,
}

impl Arguments {
    pub(super) fn new(owner: &str, arguments: Vec<Argument>) -> Result<Self, String> {
        let mut this = Self { owner: owner.to_owned(), tags: Vec::new(), positional: VecDeque::new() };
        let mut arguments = arguments.into_iter();
        while let Some(argument) = arguments.next() {
            let Argument::Tag(tag) = argument else {
                this.positional.push_back(argument);
                continue;
            };
            if !this.positional.is_empty() {
                return Err(format!(":{tag} must come before the other arguments of {owner}"));
            }
            if this.has(&tag) {
                return Err(format!("{owner} has :{tag} twice"));
            }
            if this.tags.len() == MAX_TAGS {
                return Err(format!("{owner} has too many tags"));
            }
            let value = if TAGS_WITH_VALUE.contains(&tag.as_str()) {
                Some(arguments.next().ok_or_else(|| format!(":{tag} needs a value"))?)
            } else {
                None
            };
            this.tags.push((tag, value));
        }
        Ok(this)
    }

    pub(super) fn has(&self, tag: &str) -> bool {
        self.tags.iter().any(|(name, _)| name == tag)
    }

    /// Which of these mutually exclusive tags is present. Does not take it.
    pub(super) fn one_of(&self, tags: &[&'static str]) -> Result<Option<&'static str>, String> {
        let mut present = tags.iter().copied().filter(|tag| self.has(tag));
        match (present.next(), present.next()) {
            (Some(first), Some(second)) => {
                Err(format!("{} takes :{first} or :{second}, not both", self.owner))
            }
            (first, _) => Ok(first),
        }
    }

    /// Takes one of these mutually exclusive tags without a value, and returns what the table has for it.
    pub(super) fn choice<T: Copy>(&mut self, table: &[(&'static str, T)]) -> Result<Option<T>, String> {
        self.one_of(&table.iter().map(|(tag, _)| *tag).collect::<Vec<_>>())?;
        Ok(table.iter().find(|(tag, _)| self.flag(tag)).map(|(_, choice)| *choice))
    }

    fn take(&mut self, tag: &str) -> Option<Option<Argument>> {
        let position = self.tags.iter().position(|(name, _)| name == tag)?;
        Some(self.tags.remove(position).1)
    }

    pub(super) fn flag(&mut self, tag: &str) -> bool {
        self.take(tag).is_some()
    }

    pub(super) fn tagged_number(&mut self, tag: &str) -> Result<Option<u64>, String> {
        match self.take(tag) {
            None => Ok(None),
            Some(Some(Argument::Number(number))) => Ok(Some(number)),
            Some(_) => Err(format!(":{tag} needs a number")),
        }
    }

    pub(super) fn tagged_string(&mut self, tag: &str) -> Result<Option<String>, String> {
        self.take(tag).map(|value| string(value).ok_or_else(|| format!(":{tag} needs a string"))).transpose()
    }

    pub(super) fn tagged_list(&mut self, tag: &str) -> Result<Option<Vec<String>>, String> {
        self.take(tag).map(|value| list(value).ok_or_else(|| format!(":{tag} needs strings"))).transpose()
    }

    /// The number of positional arguments that are left.
    pub(super) fn remaining(&self) -> usize {
        self.positional.len()
    }

    pub(super) fn string(&mut self, what: &str) -> Result<String, String> {
        string(self.positional.pop_front()).ok_or_else(|| format!("{} needs {what} as a string", self.owner))
    }

    pub(super) fn list(&mut self, what: &str) -> Result<Vec<String>, String> {
        let missing = || format!("{} needs {what} as a string or a list of strings", self.owner);
        list(self.positional.pop_front()).ok_or_else(missing)
    }

    /// Fails if an argument is left.
    pub(super) fn finish(self) -> Result<(), String> {
        match self.tags.first() {
            Some((tag, _)) => Err(format!("{} does not take :{tag}", self.owner)),
            None if self.positional.is_empty() => Ok(()),
            None => Err(format!("{} has too many arguments", self.owner)),
        }
    }
}

fn string(argument: Option<Argument>) -> Option<String> {
    match argument? {
        Argument::String(text) => Some(text),
        _ => None,
    }
}

fn list(argument: Option<Argument>) -> Option<Vec<String>> {
    match argument? {
        Argument::String(text) => Some(vec![text]),
        Argument::List(texts) => Some(texts),
        _ => None,
    }
}
