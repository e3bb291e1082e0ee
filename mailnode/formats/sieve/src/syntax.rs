//! The grammar that all commands and tests share. RFC 5228 8.2.

use crate::{
    error::CompileError,
    lexer::{Token, tokenize},
    limits::MAX_NESTING,
};

/// A command or a test.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) name: String,
    pub(crate) line: u32,
    pub(crate) arguments: Vec<Argument>,
    pub(crate) tests: Vec<Node>,
    /// Whether the tests are in parentheses.
    pub(crate) has_test_list: bool,
    pub(crate) block: Option<Vec<Node>>,
}

impl Node {
    /// Whether it is a `require` that names this extension.
    pub(crate) fn requires(&self, extension: &str) -> bool {
        self.name == "require"
            && match self.arguments.first() {
                Some(Argument::String(name)) => name == extension,
                Some(Argument::List(names)) => names.iter().any(|name| name == extension),
                _ => false,
            }
    }
}

#[derive(Debug)]
pub(crate) enum Argument {
    Tag(String),
    Number(u64),
    String(String),
    List(Vec<String>),
}

pub(crate) fn parse(source: &str) -> Result<Vec<Node>, CompileError> {
    let mut tokens = tokenize(source)?.into_iter();
    let (token, line) = tokens.next().unwrap_or((Token::End, 1));
    let mut parser = Parser { tokens, token, line, previous_line: 1, has_ihave: false };
    let commands = parser.commands(0)?;
    if parser.token == Token::End { Ok(commands) } else { Err(parser.expected("a command")) }
}

struct Parser {
    tokens: std::vec::IntoIter<(Token, u32)>,
    /// The next token, and its line.
    token: Token,
    line: u32,
    previous_line: u32,
    /// Whether the script may have commands and tests of unknown extensions, any of which may take tests.
    has_ihave: bool,
}

impl Parser {
    fn advance(&mut self) {
        self.previous_line = self.line;
        (self.token, self.line) = self.tokens.next().unwrap_or((Token::End, self.line));
    }

    fn accept(&mut self, mark: char) -> bool {
        let found = self.token == Token::Punctuation(mark);
        if found {
            self.advance();
        }
        found
    }

    fn expected(&self, what: &str) -> CompileError {
        CompileError::new(self.line, format!("expected {what}, found {}", self.token.describe()))
    }

    fn commands(&mut self, depth: usize) -> Result<Vec<Node>, CompileError> {
        let mut commands = Vec::new();
        while matches!(self.token, Token::Identifier(_)) {
            let mut command = self.node(depth)?;
            if self.accept('{') {
                command.block = Some(self.commands(depth + 1)?);
                if !self.accept('}') {
                    return Err(self.expected(&format!("'}}' to close the block of line {}", command.line)));
                }
            } else if !self.accept(';') {
                let mark = if takes_tests(&command.name) || command.name == "else" { '{' } else { ';' };
                let error = self.expected(&format!("'{mark}' after {}", command.name));
                return Err(CompileError { line: self.previous_line, ..error });
            }
            self.has_ihave |= command.requires("ihave");
            commands.push(command);
        }
        Ok(commands)
    }

    fn node(&mut self, depth: usize) -> Result<Node, CompileError> {
        let line = self.line;
        if depth > MAX_NESTING {
            return Err(CompileError::new(
                line,
                format!("blocks and tests nest more than {MAX_NESTING} deep"),
            ));
        }
        let Token::Identifier(name) = self.token.clone() else { return Err(self.expected("a test")) };
        self.advance();
        let arguments = self.arguments()?;
        let mut node = Node { name, line, arguments, tests: Vec::new(), has_test_list: false, block: None };
        // Elsewhere an identifier is the next command after a missing semicolon.
        let may_be_test = matches!(self.token, Token::Identifier(_) | Token::Punctuation('('));
        if takes_tests(&node.name) || (self.has_ihave && may_be_test) {
            node.has_test_list = self.accept('(');
            node.tests.push(self.node(depth + 1)?);
            while node.has_test_list && !self.accept(')') {
                if !self.accept(',') {
                    return Err(self.expected("',' or ')'"));
                }
                node.tests.push(self.node(depth + 1)?);
            }
        }
        Ok(node)
    }

    fn arguments(&mut self) -> Result<Vec<Argument>, CompileError> {
        let mut arguments = Vec::new();
        loop {
            let argument = match &mut self.token {
                Token::Tag(name) => Argument::Tag(std::mem::take(name)),
                Token::Number(number) => Argument::Number(*number),
                Token::String(text) => Argument::String(std::mem::take(text)),
                Token::Punctuation('[') => Argument::List(self.list()?),
                _ => return Ok(arguments),
            };
            self.advance();
            arguments.push(argument);
        }
    }

    /// Starts at the opening bracket and stops at the closing one.
    fn list(&mut self) -> Result<Vec<String>, CompileError> {
        let mut strings = Vec::new();
        loop {
            self.advance();
            let Token::String(text) = &mut self.token else { return Err(self.expected("a string")) };
            strings.push(std::mem::take(text));
            self.advance();
            match self.token {
                Token::Punctuation(']') => return Ok(strings),
                Token::Punctuation(',') => {}
                _ => return Err(self.expected("',' or ']'")),
            }
        }
    }
}

fn takes_tests(name: &str) -> bool {
    matches!(name, "if" | "elsif" | "not" | "allof" | "anyof")
}
