//! Reads addresses as people paste or import them: from the To field of a message, a text file or a spreadsheet.

use quorumail_message::Address;

use super::table::{self, Row, SEPARATORS};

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
        let (text, name) = (text.strip_prefix("mailto:").unwrap_or(text), unquoted_name(name));
        Self { text: text.to_owned(), name: if name == text { String::new() } else { name } }
    }

    pub(super) fn address(&self) -> Option<Address> {
        self.text.parse().ok()
    }
}

fn unquoted(text: &str) -> &str {
    let text = text.trim_matches(|c: char| c.is_whitespace() || "\"'\u{200b}\u{feff}".contains(c));
    text.strip_prefix('(').and_then(|inner| inner.strip_suffix(')')).unwrap_or(text)
}

/// Quotes are removed only in pairs, because a name such as `'t Hart` begins with one. RFC 5322 3.2.4.
fn unquoted_name(text: &str) -> String {
    let mut name = text.trim_matches(|c: char| c.is_whitespace() || "\u{200b}\u{feff}".contains(c));
    for (open, close) in [('"', '"'), ('\'', '\''), ('(', ')')] {
        name = name.strip_prefix(open).and_then(|inner| inner.strip_suffix(close)).unwrap_or(name).trim();
    }
    name.replace("\\\"", "\"")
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
    let text = text.trim_start_matches('\u{feff}');
    table::rows(text).map_or_else(|| of_lines(text), |rows| rows.into_iter().flat_map(of_row).collect())
}

fn of_lines(text: &str) -> Vec<Item> {
    text.split(['\r', '\n']).flat_map(of_line).collect()
}

fn of_row(row: Row) -> Vec<Item> {
    match row {
        Row::Member { addresses, name } => {
            let named = |item: Item| if item.name.is_empty() { Item::new(&item.text, &name) } else { item };
            of_lines(&addresses).into_iter().map(named).collect()
        }
        Row::WithoutAddress(text) => vec![Item::new(&text, "")],
    }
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

/// Whether a text without `@` can be a name, and is no mistyped address such as `jo.example.org`.
fn is_name(text: &str) -> bool {
    !text.contains('@') && !text.split_whitespace().any(|word| word.trim_end_matches('.').contains('.'))
}

fn of_line(line: &str) -> Vec<Item> {
    // Outlook separates with semicolons, and does not quote the comma of `Bloggs, Jo <jo@example.org>`.
    if line.matches('<').count() > 1
        && let people @ [_, _, ..] = &cells(line, &[';'])[..]
    {
        return people.iter().flat_map(|person| of_line(person)).collect();
    }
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
        // A cell with a digit is a member's number, or the street, after which the name has ended.
        let has_digit = |word: &&&str| word.contains(|c: char| c.is_ascii_digit());
        let names = words.iter().skip_while(has_digit).take_while(|word| !has_digit(word));
        let names = names.map(|word| unquoted_name(word)).chain([only.name.clone()]);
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
    fn the_tables_of_clubs_and_address_books_give_each_member_with_a_name() {
        for table in [
            "Name,Address,Email\nJan de Wit,Kerkstraat 1,jan@a.test",
            "sep=;\r\nLeden 2027;;\r\nNaam;Mail;E-mailadres;E-mail ouder\r\nJan de Wit;ja;jan@a.test;ma@a.test\r\n",
            "Voornaam\tTussenvoegsel\tAchternaam\tE-mailadres\tTelefoon\nJan\tde\tWit\tjan@a.test\t06-123",
            "Vorname;Name;Mailadresse\rJan;de Wit;jan@a.test\r",
            "\"Vorname\",\"Nachname\",\"Straße\",\"E-Mail-Adresse\",\"E-Mail 2: Adresse\"\n\
             \"Jan\",\"de Wit\",\"Hauptstr. 1\nHinterhaus\",\"jan@a.test\",\"jan2@a.test\"",
            "1;Jan;de Wit;Kerkstraat 1;Sneek;jan@a.test",
        ] {
            assert_eq!(read(table), ["jan@a.test Jan de Wit"], "{table}");
        }
        assert_eq!(read("Name;Email\n\"Jo;jo@a.test\nAl;al@a.test"), ["jo@a.test \"Jo", "al@a.test Al"]);
    }

    #[test]
    fn names_keep_their_parts_and_their_own_quotes() {
        let outlook = "Smit, Jan <jan@a.test>; Berg, A. van der (Anna) <anna@a.test>; 't Hart <t@a.test>";
        assert_eq!(
            read(outlook),
            ["jan@a.test Smit Jan", "anna@a.test Berg A. van der (Anna)", "t@a.test 't Hart"]
        );
        assert_eq!(read(r#""Jan \"de Roeier\" Smit" <jan@a.test>"#), [r#"jan@a.test Jan "de Roeier" Smit"#]);
    }

    #[test]
    fn only_one_plain_address_needs_no_preview() {
        assert!(is_single("jo@a.test") && is_single("Jo Bloggs <jo@a.test>"));
        for text in ["jo bloggs@a.test", "al; jo@a.test", "a@a.test <b@a.test>", "a@a.test\nb@a.test"] {
            assert!(!is_single(text), "{text}");
        }
    }
}
