//! Contacts as CSV. Reads the English columns of Outlook and of Google's old and new exports, and writes Outlook's.

use std::collections::BTreeMap;

use crate::{Component, Invalid, Property, card, invalid};

/// Google joins several values of one label with this.
const SEPARATOR: &str = " ::: ";
/// What Outlook writes into columns that the user has never set.
const DEFAULTS: [&str; 6] = ["0/0/00", "0.0.00", "unspecified", "normal", "false", "* mycontacts"];
const MAX_COLUMNS: usize = 1000;
const MAX_ROWS: usize = 100_000;
const MAX_TITLE_LINES: usize = 10;
const EMAILS: [&str; 3] = ["E-mail Address", "E-mail 2 Address", "E-mail 3 Address"];
/// Outlook's columns, and the types of their numbers.
const PHONES: [(&str, &str); 10] = [
    ("Mobile Phone", "CELL"),
    ("Business Fax", "WORK,FAX"),
    ("Home Fax", "HOME,FAX"),
    ("Business Phone", "WORK"),
    ("Business Phone 2", "WORK"),
    ("Home Phone", "HOME"),
    ("Home Phone 2", "HOME"),
    ("Pager", "PAGER"),
    ("Other Phone", ""),
    ("Primary Phone", ""),
];
const PLACES: [(&str, &str); 3] = [("Business", "WORK"), ("Home", "HOME"), ("Other", "")];
/// The fields of `ADR` in Outlook and in Google.
const ADDRESS: [(&str, &str); 7] = [
    ("Address PO Box", "PO Box"),
    ("Street 2", "Extended Address"),
    ("Street", "Street"),
    ("City", "City"),
    ("State", "Region"),
    ("Postal Code", "Postal Code"),
    ("Country/Region", "Country"),
];
/// The fields of `N`. Here and below, Outlook's column comes first.
const NAME: [&[&str]; 5] = [
    &["Last Name", "Family Name"],
    &["First Name", "Given Name"],
    &["Middle Name", "Additional Name"],
    &["Title", "Name Prefix"],
    &["Suffix", "Name Suffix"],
];
const COMPANY: [&[&str]; 2] = [
    &["Company", "Organization Name", "Organization 1 - Name", "Organization"],
    &["Department", "Organization Department", "Organization 1 - Department"],
];
const TEXTS: [(&str, &[&str]); 5] = [
    ("TITLE", &["Job Title", "Organization Title", "Organization 1 - Title"]),
    ("NICKNAME", &["Nickname"]),
    ("URL", &["Web Page", "Website 1 - Value"]),
    ("BDAY", &["Birthday"]),
    ("NOTE", &["Notes"]),
];

/// Compares column names without case, spaces and punctuation.
fn plain(name: &str) -> String {
    name.to_lowercase().replace(|c: char| !c.is_alphanumeric(), "")
}

/// The cells of a row that are not used yet, with the names of their columns.
struct Row(BTreeMap<String, (String, String)>);

impl Row {
    fn take(&mut self, names: &[&str]) -> String {
        names.iter().find_map(|name| self.0.remove(&plain(name))).map(|(_, cell)| cell).unwrap_or_default()
    }

    /// The vCard type for one of Google's labels.
    fn label(&mut self, column: &str) -> &'static str {
        let label = self.take(&[&format!("{column} - Label"), &format!("{column} - Type")]).to_lowercase();
        let types = [
            ("work fax", "WORK,FAX"),
            ("home fax", "HOME,FAX"),
            ("mobile", "CELL"),
            ("work", "WORK"),
            ("home", "HOME"),
        ];
        types.into_iter().find(|(word, _)| label.contains(word)).map_or("", |(_, kind)| kind)
    }
}

pub(crate) fn read(text: &str) -> Result<Vec<Component>, Invalid> {
    let known =
        ["firstname", "lastname", "givenname", "name", "displayname", "email", "emailaddress", "email1value"];
    let is_header =
        |line: &&str| line.split([',', ';', '\t']).any(|name| known.contains(&plain(name).as_str()));
    // A spreadsheet may have a title, or `sep=;`, above its columns.
    let lines: Vec<&str> = text.split_inclusive('\n').take(MAX_TITLE_LINES).collect();
    let Some(skipped) = lines.iter().position(is_header) else {
        return invalid(
            "this is not iCalendar, vCard or a contact CSV with English column names such as First Name",
        );
    };
    let (first, text) = (lines[skipped], &text[lines[..skipped].concat().len()..]);
    let delimiter = (*b"\t;,").into_iter().max_by_key(|byte| first.matches(char::from(*byte)).count());
    let mut reader = csv::ReaderBuilder::new()
        .delimiter(delimiter.unwrap_or(b','))
        .flexible(true)
        .from_reader(text.as_bytes());
    let failed = |error: csv::Error| Invalid(format!("the CSV is invalid: {error}"));
    let header = reader.headers().map_err(failed)?.clone();
    if header.len() > MAX_COLUMNS {
        return invalid(format!("the CSV has more than {MAX_COLUMNS} columns"));
    }
    let records = reader.records().take(MAX_ROWS + 1).collect::<Result<Vec<_>, _>>().map_err(failed)?;
    if records.len() > MAX_ROWS {
        return invalid(format!("the CSV has more than {MAX_ROWS} rows; split it"));
    }
    let column = header.iter().position(|name| plain(name) == "birthday");
    let is_day_first = is_day_first(records.iter().filter_map(|record| record.get(column?)));
    let mut cards = Vec::new();
    for record in records {
        if record.iter().skip(header.len()).any(|cell| !cell.trim().is_empty()) {
            let line = record.position().map_or(0, csv::Position::line) + skipped as u64;
            return invalid(format!(
                "line {line} has more cells than there are columns; a value may lack its quotes"
            ));
        }
        let cells = header.iter().zip(&record).map(|(name, cell)| (name.trim(), unguarded(cell.trim())));
        let row = cells
            .filter(|(_, cell)| !cell.is_empty())
            .map(|(name, cell)| (plain(name), (name.to_owned(), cell.to_owned())));
        let card = contact(Row(row.collect()), is_day_first);
        cards.extend((!card::display_name(&card).is_empty()).then_some(card));
    }
    Ok(cards)
}

fn typed(mut property: Property, kind: &str) -> Property {
    property.parameters.extend((!kind.is_empty()).then(|| ("TYPE".to_owned(), kind.to_owned())));
    property
}

fn contact(mut row: Row, is_day_first: Option<bool>) -> Component {
    let mut card = card::new("");
    card.set_text("FN", &row.take(&["Name", "Display Name"]));
    let name = NAME.map(|columns| row.take(columns));
    card.set(Property::of_fields("N", &name.each_ref().map(String::as_str)));
    let company = COMPANY.map(|columns| row.take(columns));
    if company.iter().any(|name| !name.is_empty()) {
        card.set(Property::of_fields("ORG", &company.each_ref().map(String::as_str)));
    }
    for (name, columns) in TEXTS {
        let text = row.take(columns);
        match (name, birthday(&text, is_day_first)) {
            ("BDAY", None) => drop(row.0.insert(plain(name), ("Birthday".to_owned(), text))),
            ("BDAY", Some(date)) => card.set_text(name, &date),
            _ => card.set_text(name, &text),
        }
    }
    let mut add = |name: &str, values: String, kind: &str| {
        let values = values.split(SEPARATOR).filter(|value| !value.is_empty());
        card.properties.extend(values.map(|value| typed(Property::of_text(name, value), kind)));
    };
    EMAILS.into_iter().chain(["Email"]).for_each(|column| add("EMAIL", row.take(&[column]), ""));
    PHONES
        .into_iter()
        .chain([("Phone", "")])
        .for_each(|(column, kind)| add("TEL", row.take(&[column]), kind));
    let mut addresses = PLACES
        .map(|(place, kind)| (ADDRESS.map(|(field, _)| row.take(&[&format!("{place} {field}")])), kind))
        .to_vec();
    for number in 1..=9 {
        for (name, column) in [("EMAIL", "E-mail"), ("TEL", "Phone")] {
            add(
                name,
                row.take(&[&format!("{column} {number} - Value")]),
                row.label(&format!("{column} {number}")),
            );
        }
        let mut fields = ADDRESS.map(|(_, field)| row.take(&[&format!("Address {number} - {field}")]));
        let formatted = row.take(&[&format!("Address {number} - Formatted")]);
        if fields.iter().all(String::is_empty) {
            fields[2] = formatted;
        }
        addresses.push((fields, row.label(&format!("Address {number}"))));
    }
    for (fields, kind) in addresses.iter().filter(|(fields, _)| fields.iter().any(|field| !field.is_empty()))
    {
        card.properties.push(typed(Property::of_fields("ADR", &fields.each_ref().map(String::as_str)), kind));
    }
    // Nothing is dropped: other columns become lines of the note.
    let is_kept = |(name, cell): &(String, String)| {
        let is_derived = ["Type", "Display Name", "Label", "Initials"].iter().any(|end| name.ends_with(end));
        !cell.is_empty() && !is_derived && !DEFAULTS.contains(&cell.to_lowercase().as_str())
    };
    let others = row.0.into_values().filter(is_kept).map(|(name, cell)| format!("\n{name}: {cell}"));
    let note: String = [card.text("NOTE")].into_iter().chain(others).collect();
    card.set_text("NOTE", note.trim_start());
    card
}

/// The order of a file's dates with slashes; `None` unless those with a day above 12 agree on one.
fn is_day_first<'a>(dates: impl Iterator<Item = &'a str>) -> Option<bool> {
    let mut orders = dates.filter_map(|date| {
        match date.trim().split('/').map_while(|part| part.parse().ok()).collect::<Vec<u8>>()[..] {
            [13..=31, _, ..] => Some(true),
            [_, 13..=31, ..] => Some(false),
            _ => None,
        }
    });
    orders.next().filter(|first| orders.all(|other| other == *first))
}

/// Reads `1990-01-31`, `--01-31`, `31.1.1990`, and a date with slashes if its order is known.
fn birthday(text: &str, is_day_first: Option<bool>) -> Option<String> {
    let numbers: Vec<u32> = text.split(['-', '/', '.']).filter_map(|part| part.parse().ok()).collect();
    let (year, month, day) = match numbers[..] {
        [_, _] if text.starts_with("--") => return Some(text.to_owned()),
        [year @ (1000..), month, day] => (year, month, day),
        [day, month, year @ (1000..)] if text.contains('.') || day == month || is_day_first == Some(true) => {
            (year, month, day)
        }
        [month, day, year @ (1000..)] if is_day_first == Some(false) => (year, month, day),
        [date @ (10_000_000..)] => (date / 10_000, date / 100 % 100, date % 100),
        _ => return None,
    };
    let date = format!("{year}-{month:02}-{day:02}");
    crate::time::parse(&date).map(|_| date)
}

/// Whether a spreadsheet would evaluate the cell. A telephone number is harmless.
fn is_formula(cell: &str) -> bool {
    cell.starts_with(['=', '+', '-', '@', '\t', '\r'])
        && !cell.chars().all(|c| c.is_ascii_digit() || " +-()./".contains(c))
}

fn unguarded(cell: &str) -> &str {
    cell.strip_prefix('\'').filter(|rest| is_formula(rest) || rest.starts_with('+')).unwrap_or(cell)
}

fn line(cells: impl IntoIterator<Item = String>) -> String {
    let mut writer = csv::WriterBuilder::new().terminator(csv::Terminator::CRLF).from_writer(Vec::new());
    let guarded = cells.into_iter().map(|cell| if is_formula(&cell) { format!("'{cell}") } else { cell });
    writer.write_record(guarded).expect("writing to memory cannot fail");
    String::from_utf8_lossy(&writer.into_inner().unwrap_or_default()).into_owned()
}

/// With a byte order mark, without which Excel does not read UTF-8.
pub(crate) fn header() -> String {
    format!("\u{feff}{}", line(columns(&Component::default()).into_iter().map(|(name, _)| name)))
}

pub(crate) fn row(card: &Component) -> String {
    line(columns(card).into_iter().map(|(_, cell)| cell))
}

/// Whether a property has all these types.
fn has_types(property: &Property, kinds: &str) -> bool {
    let all: String = property.parameters.iter().map(|(_, value)| value.to_ascii_uppercase()).collect();
    kinds.split(',').all(|kind| all.contains(kind))
}

fn columns(card: &Component) -> Vec<(String, String)> {
    let field = |property: Option<&Property>, at| {
        property.and_then(|one| one.fields().into_iter().nth(at)).unwrap_or_default()
    };
    let mut all: Vec<(String, String)> =
        [1, 2, 0, 3, 4].map(|at| (NAME[at][0].to_owned(), field(card.get("N"), at))).into();
    if all.iter().all(|(_, cell)| cell.is_empty()) {
        all[0].1 = card.text("FN");
    }
    all.extend([0, 1].map(|at| (COMPANY[at][0].to_owned(), field(card.get("ORG"), at))));
    all.extend(TEXTS.map(|(name, columns)| (columns[0].to_owned(), card.text(name))));
    let mut emails = card::list(card, "EMAIL").into_iter();
    let emails = [emails.next(), emails.next(), Some(emails.collect::<Vec<_>>().join(SEPARATOR))];
    all.extend(
        EMAILS.into_iter().zip(emails).map(|(column, email)| (column.to_owned(), email.unwrap_or_default())),
    );
    let (mut phones, mut addresses): (Vec<_>, Vec<_>) =
        (card.all("TEL").collect(), card.all("ADR").collect());
    for (number, (column, kinds)) in PHONES.into_iter().enumerate() {
        let at_most = if number + 1 == PHONES.len() { usize::MAX } else { 1 };
        let taken = phones.extract_if(.., |phone| has_types(phone, kinds)).take(at_most);
        all.push((
            column.to_owned(),
            taken.map(|phone| phone.text().replace("tel:", "")).collect::<Vec<_>>().join(SEPARATOR),
        ));
    }
    for (place, kinds) in PLACES {
        let address = addresses.extract_if(.., |address| has_types(address, kinds)).next();
        all.extend(
            ADDRESS
                .iter()
                .enumerate()
                .map(|(at, (column, _))| (format!("{place} {column}"), field(address, at))),
        );
    }
    all
}
