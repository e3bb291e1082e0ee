//! The syntax of address fields, under IMAP and JMAP alike. RFC 5322 3.4, 4.4.

use quorumail_message::mime;

use crate::header::encoded_word_len;

/// Most addresses that are read of the fields of one name; a header with more is an attack or a mistake.
pub const MAX_ADDRESSES: usize = 2000;

/// What stands in an address field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ListedAddress {
    /// `name <route:local@host>`.
    Mailbox {
        /// Display name, unquoted; a comment after the address when there is none.
        name: Option<Vec<u8>>,
        /// The obsolete source route.
        route: Option<Vec<u8>>,
        /// Before the `@`, unquoted.
        local: Vec<u8>,
        /// After it; may be missing.
        host: Option<Vec<u8>>,
    },
    /// `name:`.
    GroupStart(Vec<u8>),
    /// `;`.
    GroupEnd,
}

/// The addresses of several whole fields, as if they were one.
pub fn merged_address_list<'a>(fields: impl IntoIterator<Item = &'a [u8]>) -> Vec<ListedAddress> {
    let mut merged = Vec::new();
    for whole in fields {
        read_into(&mime::value(whole), &mut merged);
    }
    merged
}

/// Reads an unfolded address list, taking whatever real senders write. Encoded words stay encoded.
pub fn address_list(value: &[u8]) -> Vec<ListedAddress> {
    let mut list = Vec::new();
    read_into(value, &mut list);
    list
}

fn read_into(value: &[u8], out: &mut Vec<ListedAddress>) {
    let mut reader = Reader { bytes: value, at: 0, last_quote: memchr::memrchr(b'"', value).unwrap_or(0) };
    let mut in_group = false;
    let mut pending = Pending::default();
    while out.len() < MAX_ADDRESSES {
        match reader.token() {
            None => break,
            Some(Token::Special(b',')) => pending.finish(out),
            Some(Token::Special(b';')) => {
                pending.finish(out);
                if std::mem::take(&mut in_group) {
                    out.push(ListedAddress::GroupEnd);
                }
            }
            Some(Token::Special(b':')) if !in_group && pending.angle.is_none() => {
                out.push(ListedAddress::GroupStart(std::mem::take(&mut pending).phrase()));
                in_group = true;
            }
            Some(Token::Angle(address)) => {
                // Some senders leave out the comma between addresses.
                if pending.angle.is_some() {
                    let name = pending.words.split_off(pending.words_before_angle);
                    pending.finish(out);
                    pending.words = name;
                }
                (pending.angle, pending.words_before_angle) = (Some(address), pending.words.len());
            }
            Some(Token::Comment(text)) => pending.comment = Some(text),
            Some(token) => pending.words.push(token),
        }
    }
    pending.finish(out);
    if in_group {
        out.push(ListedAddress::GroupEnd);
    }
}

#[derive(Debug)]
enum Token {
    /// An atom with dots in it.
    Atom {
        text: Vec<u8>,
        spaced: bool,
    },
    /// A quoted string, unquoted.
    Quoted {
        text: Vec<u8>,
        spaced: bool,
    },
    Comment(Vec<u8>),
    /// What stands between `<` and `>`.
    Angle(Vec<u8>),
    Special(u8),
}

/// The address being read.
#[derive(Default)]
struct Pending {
    words: Vec<Token>,
    angle: Option<Vec<u8>>,
    words_before_angle: usize,
    comment: Option<Vec<u8>>,
}

impl Pending {
    /// The words with single spaces where there was white space.
    fn phrase(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for word in &self.words {
            let (text, spaced) = match word {
                Token::Atom { text, spaced } | Token::Quoted { text, spaced } => (text.as_slice(), *spaced),
                Token::Special(b) => (std::slice::from_ref(b), false),
                Token::Comment(_) | Token::Angle(_) => continue,
            };
            if spaced && !out.is_empty() {
                out.push(b' ');
            }
            out.extend_from_slice(text);
        }
        out
    }

    fn finish(&mut self, out: &mut Vec<ListedAddress>) {
        let pending = std::mem::take(self);
        let phrase = pending.phrase();
        let is_address = |word: &[u8]| word.len() > 2 && word[1..word.len() - 1].contains(&b'@');
        let words = || phrase.split(|octet| *octet == b' ');
        let is_quoted = pending.words.iter().any(|word| matches!(word, Token::Quoted { .. }));
        match pending.angle {
            Some(address) => push(out, Some(phrase).filter(|p| !p.is_empty()).or(pending.comment), address),
            None if phrase.is_empty() => {}
            None if !is_quoted && words().all(is_address) => {
                words().for_each(|word| push(out, pending.comment.clone(), word.to_vec()));
            }
            // RFC 5322 4.4 allows white space around the `@`.
            None => push(out, pending.comment, phrase),
        }
    }
}

fn push(out: &mut Vec<ListedAddress>, name: Option<Vec<u8>>, mut local: Vec<u8>) {
    let colon = local.iter().position(|&b| b == b':').filter(|_| local.starts_with(b"@"));
    let route = colon.map(|colon| local.drain(..=colon).take(colon).collect());
    let host =
        local.iter().rposition(|&b| b == b'@').map(|at| local.split_off(at)[1..].trim_ascii().to_vec());
    local.truncate(local.trim_ascii_end().len());
    if (!local.is_empty() || host.is_some() || name.is_some()) && out.len() < MAX_ADDRESSES {
        out.push(ListedAddress::Mailbox { name, route, local, host });
    }
}

struct Reader<'a> {
    bytes: &'a [u8],
    at: usize,
    last_quote: usize,
}

impl Reader<'_> {
    fn peek(&self) -> Option<u8> {
        self.bytes.get(self.at).copied()
    }

    fn token(&mut self) -> Option<Token> {
        let start = self.at;
        while self.peek().is_some_and(|b| b.is_ascii_whitespace()) {
            self.at += 1;
        }
        let spaced = self.at > start;
        Some(match self.peek()? {
            // A quotation mark that is never closed would swallow all further addresses.
            b'"' if self.at == self.last_quote => {
                self.at += 1;
                Token::Atom { text: Vec::new(), spaced }
            }
            b'"' => Token::Quoted { text: self.quoted(), spaced },
            b'(' => Token::Comment(self.comment()),
            b'<' => Token::Angle(self.angle()),
            special @ (b',' | b';' | b':' | b'@' | b'>' | b')') => {
                self.at += 1;
                Token::Special(special)
            }
            _ => {
                let start = self.at;
                while self.peek().is_some_and(|b| !b.is_ascii_whitespace() && !b"\"(),;:<>@".contains(&b)) {
                    self.at += self.encoded_word().unwrap_or(1);
                }
                Token::Atom { text: self.bytes[start..self.at].to_vec(), spaced }
            }
        })
    }

    /// The length of an encoded word here. Senders leave commas and the like unencoded in one, but a word that would
    /// hide an address is not taken for one.
    fn encoded_word(&self) -> Option<usize> {
        let rest = &self.bytes[self.at..];
        encoded_word_len(rest).filter(|length| !rest[..*length].contains(&b'<'))
    }

    fn quoted(&mut self) -> Vec<u8> {
        self.at += 1;
        let mut out = Vec::new();
        while let Some(byte) = self.peek() {
            self.at += 1;
            match byte {
                b'"' => break,
                b'\\' => {
                    out.extend(self.peek());
                    self.at += 1;
                }
                byte => out.push(byte),
            }
        }
        out
    }

    fn comment(&mut self) -> Vec<u8> {
        let mut out = Vec::new();
        let mut depth = 0usize;
        while let Some(byte) = self.peek() {
            self.at += 1;
            match byte {
                b'(' if depth == 0 => depth = 1,
                b'(' => {
                    depth += 1;
                    out.push(byte);
                }
                b')' if depth == 1 => break,
                b')' => {
                    depth -= 1;
                    out.push(byte);
                }
                b'\\' => {
                    out.extend(self.peek());
                    self.at += 1;
                }
                byte => out.push(byte),
            }
        }
        out
    }

    /// The address between angle brackets, without white space and quotes.
    fn angle(&mut self) -> Vec<u8> {
        self.at += 1;
        let mut out = Vec::new();
        while let Some(byte) = self.peek() {
            match byte {
                b'>' => {
                    self.at += 1;
                    break;
                }
                // The bracket is not closed. Only a source route has commas.
                b',' if !out.starts_with(b"@") => break,
                b'"' => out.extend(self.quoted()),
                b'(' => drop(self.comment()),
                byte => {
                    self.at += 1;
                    if !byte.is_ascii_whitespace() {
                        out.push(byte);
                    }
                }
            }
        }
        out
    }
}
