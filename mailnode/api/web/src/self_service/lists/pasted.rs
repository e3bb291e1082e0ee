//! Reads addresses as people paste or import them: from the To field of a message, a text file or a spreadsheet.

use quorumail_message::Address;

const SEPARATORS: [char; 3] = [',', ';', '\t'];
/// Headings of a table's columns, in lower case and without punctuation.
const ADDRESS_HEADINGS: [&str; 9] = [
    "address",
    "email",
    "emailaddress",
    "mail",
    "mailaddress",
    "adresse",
    "emailadresse",
    "courriel",
    "correo",
];
const NAME_HEADINGS: [&str; 5] = ["name", "displayname", "fullname", "nom", "nombre"];

/// What was meant as one address.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Item {
    /// It may be invalid.
    pub(super) text: String,
    /// May be empty.
    pub(super) name: String,
}

impl Item {
    pub(super) fn new(text: &str, name: &str) -> Self {
        let text = unquoted(text).trim_end_matches('.');
        let (text, name) = (text.strip_prefix("mailto:").unwrap_or(text), unquoted(name));
        Self { text: text.to_owned(), name: if name == text { String::new() } else { name.to_owned() } }
    }

    pub(super) fn address(&self) -> Option<Address> {
        self.text.parse().ok()
    }
}

fn unquoted(text: &str) -> &str {
    let text = text.trim_matches(|c: char| c.is_whitespace() || "\"'\u{200b}\u{feff}".contains(c));
    text.strip_prefix('(').and_then(|inner| inner.strip_suffix(')')).unwrap_or(text)
}

/// Whether the text can only mean one address, so that it needs no preview.
pub(super) fn is_single(text: &str) -> bool {
    let has_one_word = !text.contains(char::is_whitespace);
    !text.contains(SEPARATORS)
        && !text.contains('\n')
        && (has_one_word || text.ends_with('>'))
        && items(text).len() == 1
}

/// Every part of the text is an item, or the name of one. Only the other columns of a table are left out.
pub(super) fn items(text: &str) -> Vec<Item> {
    let lines: Vec<&str> = text.split(['\r', '\n']).filter(|line| !unquoted(line).is_empty()).collect();
    of_table(&lines).unwrap_or_else(|| lines.iter().flat_map(|line| of_line(line)).collect())
}

/// Splits at separators outside of quotes (RFC 4180 2, RFC 5322 3.2.4).
fn cells<'a>(line: &'a str, separators: &[char]) -> Vec<&'a str> {
    // A stray quote must not join the rest of the line.
    let (has_quotes, mut is_quoted) = (line.matches('"').count().is_multiple_of(2), false);
    let is_boundary = |c: char| {
        is_quoted ^= has_quotes && c == '"';
        !is_quoted && separators.contains(&c)
    };
    line.split(is_boundary).collect()
}

/// `None` unless the first line has the heading of a column of addresses.
fn of_table(lines: &[&str]) -> Option<Vec<Item>> {
    let (header, rows) =
        lines.split_first().filter(|(header, rows)| !header.contains('@') && !rows.is_empty())?;
    let separator = [SEPARATORS.into_iter().max_by_key(|separator| cells(header, &[*separator]).len())?];
    let column = |headings: &[&str]| {
        cells(header, &separator).into_iter().position(|cell| {
            headings.contains(&cell.to_lowercase().replace(|c: char| !c.is_alphanumeric(), "").as_str())
        })
    };
    let (address, name) = (column(&ADDRESS_HEADINGS)?, column(&NAME_HEADINGS));
    let mut items = Vec::new();
    for row in rows {
        let cells = cells(row, &separator);
        let name = name.and_then(|name| cells.get(name)).map(|name| unquoted(name).replace("\"\"", "\""));
        match cells.get(address).filter(|cell| cell.contains('@')).map(|cell| of_line(unquoted(cell))) {
            Some(found) => items.extend(found.into_iter().map(|item| match &name {
                Some(name) if item.name.is_empty() => Item::new(&item.text, name),
                _ => item,
            })),
            None if cells.iter().all(|cell| unquoted(cell).is_empty()) => {}
            None => items.push(Item::new(row, "")),
        }
    }
    Some(items)
}

/// Whether a text without `@` can be a name, and is no mistyped address such as `jo.example.org`.
fn is_name(text: &str) -> bool {
    !text.contains('@') && !text.split_whitespace().any(|word| word.trim_end_matches('.').contains('.'))
}

fn of_line(line: &str) -> Vec<Item> {
    let parts: Vec<&str> = cells(line, &SEPARATORS)
        .into_iter()
        .flat_map(|cell| cell.split_inclusive('>'))
        .filter(|part| !unquoted(part).is_empty())
        .collect();
    let (words, rest): (Vec<&str>, Vec<&str>) = parts.iter().partition(|part| is_name(part));
    let mut items: Vec<Item> = rest.iter().flat_map(|part| of_part(part)).collect();
    // A row such as `Jo;Bloggs;jo@example.org`, or `Bloggs, Jo <jo@example.org>`.
    if let [only] = &mut items[..]
        && only.address().is_some()
    {
        let names = words.iter().map(|word| unquoted(word)).chain([only.name.as_str()]);
        only.name = names.collect::<Vec<_>>().join(" ").trim().to_owned();
        return items;
    }
    parts.iter().flat_map(|part| of_part(part)).collect()
}

/// A part has no separator, and at most one `<address>`, which ends it.
fn of_part(part: &str) -> Vec<Item> {
    if let Some((name, address)) = part.trim().strip_suffix('>').and_then(|rest| rest.rsplit_once('<')) {
        // A name with an `@` could be another address, which must not be dropped in silence.
        if name.contains('@') && unquoted(name) != address {
            let (mut items, last) = (of_words(name), Item::new(address, ""));
            items.push(last);
            return items;
        }
        return vec![Item::new(address, name)];
    }
    of_words(part)
}

fn of_words(part: &str) -> Vec<Item> {
    let (addresses, others): (Vec<&str>, Vec<&str>) =
        part.split_whitespace().partition(|word| word.contains('@'));
    match addresses[..] {
        [] => vec![Item::new(part, "")],
        [address] if is_name(&others.join(" ")) => vec![Item::new(address, &others.join(" "))],
        _ => part.split_whitespace().map(|word| Item::new(word, "")).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Invalid items have a `!`.
    fn read(text: &str) -> Vec<String> {
        let shown = |item: Item| match item.address() {
            Some(address) => format!("{address} {}", item.name).trim().to_owned(),
            None => format!("!{}", item.text),
        };
        items(text).into_iter().map(shown).collect()
    }

    #[test]
    fn addresses_are_read_with_their_names_between_any_separators() {
        let outlook =
            "\"Bloggs, Jo\" <jo@a.test>; Al Ng <al@a.test>, 'cy@a.test';\r\n\r\nmailto:di@a.test ed@a.test.";
        assert_eq!(
            read(outlook),
            ["jo@a.test Bloggs, Jo", "al@a.test Al Ng", "cy@a.test", "di@a.test", "ed@a.test"]
        );
        for text in
            ["Jo Bloggs jo@a.test", "jo@a.test (Jo Bloggs)", "Jo;Bloggs;jo@a.test", "Jo, Bloggs <jo@a.test>"]
        {
            assert_eq!(read(text), ["jo@a.test Jo Bloggs"], "{text}");
        }
        assert_eq!(read("jo@a.test <jo@a.test> A (HR) <a@a.test>"), ["jo@a.test", "a@a.test A (HR)"]);
    }

    #[test]
    fn no_mistake_is_dropped_in_silence() {
        assert_eq!(read("jo.a.test, al@a.test"), ["!jo.a.test", "al@a.test"]);
        assert_eq!(read("jo@a.test, Al, cy@@a.test\nDi Ng"), ["jo@a.test", "!Al", "!cy@@a.test", "!Di Ng"]);
        assert_eq!(read("jo@a.test B <b@a.test>"), ["jo@a.test B", "b@a.test"]);
        assert_eq!(read("\"jo@a.test; al@a.test"), ["jo@a.test", "al@a.test"]);
        assert!(read(" ;\n\u{feff}").is_empty());
    }

    #[test]
    fn only_the_column_of_addresses_of_a_table_is_read() {
        let table =
            "\u{feff}Name;E-Mail;Added by\r\n\"Ng; Al\";al@a.test;olga@a.test\r\n;;\r\nJo;;olga@a.test\r\n";
        assert_eq!(read(table), ["al@a.test Ng; Al", "!Jo;;olga@a.test"]);
    }

    #[test]
    fn only_one_plain_address_needs_no_preview() {
        assert!(is_single("jo@a.test") && is_single("Jo Bloggs <jo@a.test>"));
        for text in ["jo bloggs@a.test", "al; jo@a.test", "a@a.test <b@a.test>", "a@a.test\nb@a.test"] {
            assert!(!is_single(text), "{text}");
        }
    }
}
