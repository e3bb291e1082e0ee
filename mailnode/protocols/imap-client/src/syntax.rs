//! What responses say, and how flags and dates are written. Tolerant: what is not known is passed over, and what cannot be read is
//! none.

use jiff::{Timestamp, fmt::strtime, tz::TimeZone};
use quorumail_message::mutf7;

use super::{LITERAL, Response, namespaces::Owner};

/// Levels of parentheses that are passed over.
const MAX_DEPTH: usize = 100;
/// RFC 9051 9, date-time.
const DATE: &str = "%d-%b-%Y %H:%M:%S %z";

/// A part of a response.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Token<'r> {
    Open,
    Close,
    /// Not quoted; `NIL` is one.
    Atom(&'r str),
    Text(String),
    /// Number of the literal in the response.
    Literal(usize),
}

/// Cuts a response into tokens.
struct Tokens<'r> {
    rest: &'r str,
    literals: usize,
}

impl<'r> Tokens<'r> {
    fn new(text: &'r str) -> Self {
        Self { rest: text, literals: 0 }
    }

    fn quoted(&mut self) -> Option<Token<'r>> {
        let mut text = String::new();
        let mut chars = self.rest.char_indices().skip(1);
        while let Some((at, c)) = chars.next() {
            match c {
                '"' => {
                    self.rest = &self.rest[at + 1..];
                    return Some(Token::Text(text));
                }
                '\\' => text.push(chars.next()?.1),
                c => text.push(c),
            }
        }
        None
    }

    /// An atom; what stands in brackets is a part of it, as in `BODY[HEADER.FIELDS (DATE)]`.
    fn atom(&mut self) -> Token<'r> {
        let mut brackets = 0usize;
        let end = self.rest.find(|c| {
            match c {
                '[' => brackets += 1,
                ']' => brackets = brackets.saturating_sub(1),
                _ => {}
            }
            brackets == 0 && matches!(c, ' ' | '(' | ')' | '"' | LITERAL)
        });
        let (atom, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        self.rest = rest;
        Token::Atom(atom)
    }

    /// Passes over one value, whatever it is.
    fn pass(&mut self) -> Option<()> {
        let mut depth = 0;
        loop {
            match self.next()? {
                Token::Open => depth += 1,
                Token::Close => depth = usize::checked_sub(depth, 1)?,
                _ => {}
            }
            match depth {
                0 => return Some(()),
                MAX_DEPTH => return None,
                _ => {}
            }
        }
    }

    /// The atoms of a list, as flags are.
    fn atoms(&mut self) -> Option<Vec<String>> {
        if self.next()? != Token::Open {
            return None;
        }
        let mut found = Vec::new();
        loop {
            match self.next()? {
                Token::Close => return Some(found),
                Token::Atom(atom) => found.push(atom.to_owned()),
                Token::Text(text) => found.push(text),
                Token::Open | Token::Literal(_) => return None,
            }
        }
    }

    fn atom_value(&mut self) -> Option<&'r str> {
        match self.next()? {
            Token::Atom(atom) => Some(atom),
            _ => None,
        }
    }

    /// A string in any form.
    fn string(&mut self, response: &Response) -> Option<String> {
        match self.next()? {
            Token::Atom(atom) => Some(atom.to_owned()),
            Token::Text(text) => Some(text),
            Token::Literal(number) => {
                Some(String::from_utf8_lossy(response.literals.get(number)?).into_owned())
            }
            Token::Open | Token::Close => None,
        }
    }
}

impl<'r> Iterator for Tokens<'r> {
    type Item = Token<'r>;

    fn next(&mut self) -> Option<Token<'r>> {
        self.rest = self.rest.trim_start_matches(' ');
        match self.rest.chars().next()? {
            '(' => {
                self.rest = &self.rest[1..];
                Some(Token::Open)
            }
            ')' => {
                self.rest = &self.rest[1..];
                Some(Token::Close)
            }
            LITERAL => {
                self.rest = &self.rest[1..];
                self.literals += 1;
                Some(Token::Literal(self.literals - 1))
            }
            '"' => self.quoted(),
            _ => Some(self.atom()),
        }
    }
}

/// What follows a word at the start of an untagged response.
pub(crate) fn after<'r>(response: &'r Response, word: &str) -> Option<&'r str> {
    let (first, rest) = response.text.strip_prefix("* ")?.split_once(' ')?;
    first.eq_ignore_ascii_case(word).then_some(rest)
}

/// The number in `* 12 EXISTS` and the like.
pub fn number_of(response: &Response, word: &str) -> Option<u32> {
    let (number, name) = response.text.strip_prefix("* ")?.split_once(' ')?;
    if name.split(' ').next()?.eq_ignore_ascii_case(word) { number.parse().ok() } else { None }
}

/// The number of a response code, as in `* OK [UIDVALIDITY 12] ...`.
pub fn code_of(response: &Response, code: &str) -> Option<u32> {
    let (_, rest) = response.text.split_once('[')?;
    let (name, number) = rest.split_once(']')?.0.split_once(' ')?;
    if name.eq_ignore_ascii_case(code) { number.parse().ok() } else { None }
}

/// A message as FETCH tells of it (RFC 9051 7.5.2): what it told.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Fetched {
    /// `UID`.
    pub uid: Option<u32>,
    /// `FLAGS`.
    pub flags: Option<Vec<String>>,
    /// Unix milliseconds.
    pub internal_date: Option<i64>,
    /// `RFC822.SIZE`.
    pub size: Option<u64>,
    /// `BODY[]`.
    pub body: Option<Vec<u8>>,
    /// `BODY[HEADER.FIELDS (...)]`.
    pub header: Option<String>,
}

/// Reads a FETCH response; none for another one.
pub fn fetched(response: &mut Response) -> Option<Fetched> {
    number_of(response, "FETCH")?;
    let (_, list) = response.text.split_once('(')?;
    let mut tokens = Tokens::new(list);
    let mut fetched = Fetched::default();
    let mut body = None;
    loop {
        let name = match tokens.next()? {
            Token::Atom(name) => name.to_ascii_uppercase(),
            Token::Close => break,
            _ => return None,
        };
        match name.as_str() {
            "UID" => fetched.uid = tokens.atom_value()?.parse().ok(),
            "RFC822.SIZE" => fetched.size = tokens.atom_value()?.parse().ok(),
            "FLAGS" => fetched.flags = Some(tokens.atoms()?),
            "INTERNALDATE" => fetched.internal_date = date(&tokens.string(response)?),
            "BODY[]" => match tokens.next()? {
                Token::Literal(number) => body = Some(number),
                Token::Text(text) => fetched.body = Some(text.into_bytes()),
                // NIL: the server has lost it.
                Token::Atom(_) => {}
                Token::Open | Token::Close => return None,
            },
            fields if fields.starts_with("BODY[HEADER.FIELDS") => {
                fetched.header = Some(tokens.string(response)?);
            }
            _ => tokens.pass()?,
        }
    }
    if let Some(literal) = body.and_then(|number| response.literals.get_mut(number)) {
        fetched.body = Some(std::mem::take(literal));
    }
    Some(fetched)
}

/// The `X-GM-LABELS` of a FETCH response from Gmail.
pub fn gmail_labels(response: &Response) -> Option<Vec<String>> {
    let mut tokens = Tokens::new(response.text.split_once('(')?.1);
    while !tokens.atom_value()?.eq_ignore_ascii_case("X-GM-LABELS") {
        tokens.pass()?;
    }
    (tokens.next()? == Token::Open).then(|| std::iter::from_fn(|| tokens.string(response)).collect())
}

/// The day may have a space in front. In Unix milliseconds.
fn date(text: &str) -> Option<i64> {
    let parsed = strtime::parse(DATE, text.trim()).ok()?;
    Some(parsed.to_timestamp().ok()?.as_millisecond())
}

/// Unix milliseconds as APPEND takes them; none for what no calendar has.
pub fn date_out(millis: i64) -> Option<String> {
    let date = Timestamp::from_millisecond(millis).ok()?.to_zoned(TimeZone::UTC);
    Some(format!("\"{}\"", date.strftime(DATE)))
}

/// Flags that messages keep for good, as in `* OK [PERMANENTFLAGS (\Seen \*)] ...` (RFC 9051 7.1); none for another response.
pub fn permanent_flags(response: &Response) -> Option<Vec<String>> {
    let (name, list) = response.text.split_once('[')?.1.split_once(' ')?;
    if name.eq_ignore_ascii_case("PERMANENTFLAGS") { Tokens::new(list).atoms() } else { None }
}

/// A list of flags as APPEND takes it: of those given the ones that can be written, and that are kept. `\*` keeps all keywords;
/// without `kept` the server has not said what it keeps, and keeps everything (RFC 9051 6.3.2).
pub fn flags_out(flags: &[String], kept: Option<&[String]>) -> String {
    let is_kept = |flag: &str| {
        let has =
            |wanted: &str| kept.is_none_or(|kept| kept.iter().any(|one| one.eq_ignore_ascii_case(wanted)));
        has(flag) || (!flag.starts_with('\\') && has("\\*"))
    };
    // RFC 9051 9: an atom, behind a backslash where it is no keyword.
    let is_atom = |flag: &str| {
        let word = flag.strip_prefix('\\').unwrap_or(flag);
        !word.is_empty() && word.chars().all(|c| c.is_ascii_graphic() && !"(){%*\"\\]".contains(c))
    };
    let flags = flags.iter().map(String::as_str).filter(|flag| is_atom(flag) && is_kept(flag));
    format!("({})", flags.collect::<Vec<_>>().join(" "))
}

/// A folder as LIST tells of it (RFC 9051 7.3.1).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listed {
    /// In lower case.
    pub attributes: Vec<String>,
    /// The hierarchy delimiter; `None` for a flat name.
    pub delimiter: Option<char>,
    /// As the server writes it.
    pub wire: String,
    /// As people read it.
    pub name: String,
}

/// Reads a LIST response; none for another one.
pub fn listed(response: &Response) -> Option<Listed> {
    let mut tokens = Tokens::new(after(response, "LIST")?);
    let attributes = tokens.atoms()?.iter().map(|attribute| attribute.to_ascii_lowercase()).collect();
    let delimiter = match tokens.next()? {
        Token::Text(text) => text.chars().next(),
        Token::Atom(_) => None,
        _ => return None,
    };
    let wire = tokens.string(response)?;
    let name = mutf7::decode(&wire).unwrap_or_else(|| wire.clone());
    Some(Listed { attributes, delimiter, wire, name })
}

/// The owner and prefix of each namespace in a NAMESPACE response (RFC 2342 5); none for another response.
pub(crate) fn namespaces(response: &Response) -> Option<Vec<(Owner, String)>> {
    let mut tokens = Tokens::new(after(response, "NAMESPACE")?);
    let mut found = Vec::new();
    for owner in [Owner::User, Owner::Others, Owner::Public] {
        let (mut depth, mut first) = (0, false);
        loop {
            match tokens.next()? {
                Token::Open => {
                    depth += 1;
                    first = depth == 2;
                }
                Token::Close => depth = usize::checked_sub(depth, 1)?,
                Token::Text(prefix) if first => {
                    first = false;
                    found.push((owner, prefix));
                }
                Token::Literal(number) if first => {
                    first = false;
                    found.push((owner, String::from_utf8_lossy(response.literals.get(number)?).into_owned()));
                }
                _ => first = false,
            }
            match depth {
                0 => break,
                MAX_DEPTH => return None,
                _ => {}
            }
        }
    }
    Some(found)
}

/// The first `limit` numbers of a SEARCH or ESEARCH response (RFC 3501 7.2.5, RFC 9051 7.3.4); none for another one.
pub fn searched(response: &Response, limit: usize) -> Option<Vec<u32>> {
    let mut words = response.text.strip_prefix("* ")?.split_ascii_whitespace();
    match words.next()?.to_ascii_uppercase().as_str() {
        "SEARCH" => Some(words.map_while(|number| number.parse::<u32>().ok()).take(limit).collect()),
        "ESEARCH" => {
            let set = words.skip_while(|word| !word.eq_ignore_ascii_case("ALL")).nth(1).unwrap_or_default();
            let ranges = set.split(',').filter_map(|range| {
                let (first, last) = range.split_once(':').unwrap_or((range, range));
                let (first, last) = (first.parse::<u32>().ok()?, last.parse::<u32>().ok()?);
                Some(first.min(last)..=first.max(last))
            });
            Some(ranges.flatten().take(limit).collect())
        }
        _ => None,
    }
}

/// The numbers of a STATUS response (RFC 9051 7.3.4): messages, and their size where the server tells it (RFC 8438).
pub fn status(response: &Response) -> Option<(u64, Option<u64>)> {
    Some((status_item(response, "MESSAGES")?, status_item(response, "SIZE")))
}

/// One number of a STATUS response.
pub fn status_item(response: &Response, name: &str) -> Option<u64> {
    let mut tokens = Tokens::new(after(response, "STATUS")?);
    tokens.string(response)?;
    tokens.atoms()?.as_chunks::<2>().0.iter().find(|pair| pair[0].eq_ignore_ascii_case(name))?[1].parse().ok()
}

/// The folder of an LSUB response, as the server writes it.
pub fn subscribed(response: &Response) -> Option<String> {
    let mut tokens = Tokens::new(after(response, "LSUB")?);
    tokens.pass()?;
    tokens.pass()?;
    tokens.string(response)
}

/// The identifiers and rights of an ACL response (RFC 4314 3.6).
pub fn acl(response: &Response) -> Option<Vec<(String, String)>> {
    let mut tokens = Tokens::new(after(response, "ACL")?);
    tokens.string(response)?;
    Some(std::iter::from_fn(|| tokens.string(response).zip(tokens.string(response))).collect())
}

/// The strings that a response begins with.
pub(crate) fn strings(response: &Response) -> Vec<String> {
    let mut tokens = Tokens::new(&response.text);
    std::iter::from_fn(|| tokens.string(response)).collect()
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    fn response(text: &str, literals: &[&[u8]]) -> Response {
        Response {
            text: text.to_owned(),
            literals: literals.iter().map(|literal| literal.to_vec()).collect(),
        }
    }

    #[test]
    fn what_fetch_tells_is_read_whatever_stands_between() {
        let text = "* 12 FETCH (FLAGS (\\Seen $Forwarded) X-GM-LABELS (\"a b\" (c \0)) UID 7 INTERNALDATE \" 1-Jan-2020 10:00:00 \
                    +0100\" BODY[HEADER.FIELDS (DATE)] \0 RFC822.SIZE 5 MODSEQ (9) BODY[] \0)";
        let mut given = response(text, &[b"label", b"Date: x", b"a\r\nb"]);
        let expected = Fetched {
            uid: Some(7),
            flags: Some(vec!["\\Seen".into(), "$Forwarded".into()]),
            internal_date: Some(1_577_869_200_000),
            size: Some(5),
            body: Some(b"a\r\nb".to_vec()),
            header: Some("Date: x".into()),
        };
        assert_eq!(fetched(&mut given), Some(expected));
        assert_eq!(fetched(&mut response("* 3 EXISTS", &[])), None);
        let quoted = fetched(&mut response("* 1 fetch (UID 3 BODY[] \"a\\\"b\")", &[])).unwrap();
        assert_eq!(quoted.body.as_deref(), Some(b"a\"b".as_slice()));
        assert_eq!(fetched(&mut response("* 1 FETCH (BODY[] NIL UID 3)", &[])).unwrap().body, None);
    }

    #[test]
    fn folders_are_read_in_all_forms() {
        let listed = |text: &str, literals: &[&[u8]]| listed(&response(text, literals)).unwrap();
        let sent = listed("* LIST (\\HasNoChildren \\Sent) \".\" \"INBOX.Gesendete Objekte\"", &[]);
        assert_eq!(sent.attributes, ["\\hasnochildren", "\\sent"]);
        assert_eq!((sent.delimiter, sent.name.as_str()), (Some('.'), "INBOX.Gesendete Objekte"));
        let entwurf = listed("* LIST () \"/\" Entw&APw-rfe", &[]);
        assert_eq!((entwurf.wire.as_str(), entwurf.name.as_str()), ("Entw&APw-rfe", "Entwürfe"));
        let odd = listed("* LIST () NIL \0", &[b"R&D"]);
        assert_eq!((odd.delimiter, odd.name.as_str()), (None, "R&D"));
        let slash = listed("* LIST () \"\\\\\" \"a\\\\b\"", &[]);
        assert_eq!((slash.delimiter, slash.name.as_str()), (Some('\\'), "a\\b"));
    }

    #[test]
    fn numbers_codes_and_namespaces_are_read() {
        assert_eq!(number_of(&response("* 23 EXISTS", &[]), "exists"), Some(23));
        assert_eq!(number_of(&response("* FLAGS (a)", &[]), "EXISTS"), None);
        assert_eq!(code_of(&response("* OK [UIDVALIDITY 12] UIDs valid", &[]), "UIDVALIDITY"), Some(12));
        assert_eq!(code_of(&response("* OK [READ-WRITE] x", &[]), "UIDVALIDITY"), None);
        let told = response(
            "* NAMESPACE ((\"INBOX.\" \".\")) ((\"user.\" \".\")) ((\"shared.\" \".\" \"X\" (\"Y\")))",
            &[],
        );
        let expected = [(Owner::User, "INBOX."), (Owner::Others, "user."), (Owner::Public, "shared.")];
        assert_eq!(namespaces(&told).unwrap(), expected.map(|(owner, prefix)| (owner, prefix.to_owned())));
        let own = response("* NAMESPACE ((\"\" \"/\")(\0 \"/\")) NIL NIL", &[b"Old/"]);
        assert_eq!(
            namespaces(&own).unwrap(),
            [(Owner::User, String::new()), (Owner::User, "Old/".to_owned())]
        );
        let told = response("* STATUS \"Sent Items\" (MESSAGES 231 SIZE 44421)", &[]);
        assert_eq!(status(&told), Some((231, Some(44421))));
        assert_eq!(status(&response("* STATUS a (UIDNEXT 4 MESSAGES 2)", &[])), Some((2, None)));
    }

    #[test]
    fn search_results_are_read_in_both_forms_and_bounded() {
        let found = |text: &str| searched(&response(text, &[]), 4);
        assert_eq!(found("* SEARCH 4 9 (MODSEQ 7)"), Some(vec![4, 9]));
        assert_eq!(found("* SEARCH"), Some(Vec::new()));
        assert_eq!(found("* ESEARCH (TAG \"p1\") UID ALL 3,5:4294967295"), Some(vec![3, 5, 6, 7]));
        assert_eq!(found("* ESEARCH (TAG \"p1\") UID"), Some(Vec::new()));
        assert_eq!(found("* 3 EXISTS"), None);
    }

    #[test]
    fn flags_are_those_that_the_other_server_keeps() {
        let told = response("* OK [PERMANENTFLAGS (\\Answered \\seen \\*)] Limited", &[]);
        let kept = permanent_flags(&told).unwrap();
        assert_eq!(kept, ["\\Answered", "\\seen", "\\*"]);
        assert_eq!(permanent_flags(&response("* OK [UIDVALIDITY 12] x", &[])), None);
        let flags =
            ["\\Seen", "\\Flagged", "$Forwarded", "wörk", "a b", "x\r\n", "", "\\", "(a)"].map(str::to_owned);
        assert_eq!(flags_out(&flags, Some(&kept)), "(\\Seen $Forwarded)");
        assert_eq!(flags_out(&flags, Some(&kept[..2])), "(\\Seen)");
        assert_eq!(flags_out(&flags, None), "(\\Seen \\Flagged $Forwarded)");
        assert_eq!(flags_out(&[], None), "()");
    }

    #[test]
    fn dates_are_written_as_they_are_read() {
        assert_eq!(date_out(1_577_869_200_000).unwrap(), "\"01-Jan-2020 09:00:00 +0000\"");
        for millis in [0, -1_000, 1_577_869_200_000, 32_503_680_000_000] {
            assert_eq!(date(date_out(millis).unwrap().trim_matches('"')), Some(millis));
        }
        assert_eq!(date_out(i64::MAX), None);
    }

    proptest! {
        #[test]
        fn nothing_that_a_server_says_breaks_anything(
            word in prop::sample::select(vec!["LIST", "1 FETCH", "NAMESPACE", "STATUS", "2 EXISTS"]),
            parts in vec(prop_oneof![
                prop::sample::select(vec!["(", ")", "\"", "\\", "[", "]", " ", "\0", "NIL", "UID ", "FLAGS (", "BODY[] ", "&"])
                    .prop_map(str::to_owned),
                "\\PC{0,4}",
            ], 0..40),
        ) {
            let mut given = response(&format!("* {word} {}", parts.concat()), &[b"x", b""]);
            let _ = (listed(&given), namespaces(&given), status(&given), number_of(&given, "EXISTS"));
            let _ = (code_of(&given, "UIDVALIDITY"), permanent_flags(&given), fetched(&mut given));
        }
    }
}
