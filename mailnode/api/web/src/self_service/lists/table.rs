//! Finds the addresses and the names in a spreadsheet or in an exported address book.

pub(super) const SEPARATORS: [char; 3] = [',', ';', '\t'];
/// Rows that may stand above the headings, such as a title.
const MAX_LEADING_ROWS: usize = 5;
/// How the heading of a column that may hold addresses begins, unless it contains `email`.
/// All headings are in lower case, without punctuation.
const ADDRESS: [&str; 7] = ["mail", "address", "adres", "courriel", "correo", "indirizzo", "メール"];
const GIVEN_NAME: [&str; 9] =
    ["firstname", "givenname", "vorname", "voornaam", "prénom", "nombre", "nome", "primeironome", "名"];
const PARTICLE: [&str; 2] = ["tussenvoegsel", "tussenvoegsels"];
const FAMILY_NAME: [&str; 12] = [
    "lastname",
    "familyname",
    "surname",
    "nachname",
    "familienname",
    "achternaam",
    "nomdefamille",
    "apellido",
    "apellidos",
    "cognome",
    "sobrenome",
    "姓",
];
/// Beside a given name, these are the family name.
const NAME: [&str; 8] = ["name", "displayname", "fullname", "anzeigename", "naam", "nom", "氏名", "名前"];

/// A row that is not empty.
pub(super) enum Row {
    /// `addresses` is a cell with at least one `@`.
    Member { addresses: String, name: String },
    /// The whole row.
    WithoutAddress(String),
}

/// `None` unless a row above the first address has the heading of a column of addresses.
pub(super) fn rows(text: &str) -> Option<Vec<Row>> {
    let tables = SEPARATORS.into_iter().filter_map(|separator| Table::read(text, separator));
    Some(tables.max_by_key(|table| table.headings.len())?.members())
}

struct Table {
    separator: char,
    headings: Vec<String>,
    rows: Vec<Vec<String>>,
    /// The column of the addresses.
    address: usize,
}

impl Table {
    /// RFC 4180 2: a quoted cell may hold separators and line breaks.
    fn read(text: &str, separator: char) -> Option<Self> {
        let mut builder = csv::ReaderBuilder::new();
        // A stray quote must not join all following rows.
        builder.quoting(text.matches('"').count().is_multiple_of(2));
        builder.delimiter(u8::try_from(separator).ok()?).has_headers(false).flexible(true);
        let cells = |record: csv::StringRecord| record.iter().map(|cell| cell.trim().to_owned()).collect();
        let records = builder.from_reader(text.as_bytes()).into_records();
        let mut rows: Vec<Vec<String>> =
            records.map(|record| record.map(cells)).collect::<Result<_, _>>().ok()?;
        let plain = |cell: &String| cell.to_lowercase().replace(|c: char| !c.is_alphanumeric(), "");
        let is_address = |heading: &String| {
            heading.contains("email") || ADDRESS.iter().any(|start| heading.starts_with(start))
        };
        let (at, headings) = rows
            .iter()
            .take(MAX_LEADING_ROWS + 1)
            .take_while(|row| !row.iter().any(|cell| cell.contains('@')))
            .map(|row| row.iter().map(plain).collect::<Vec<_>>())
            .enumerate()
            .filter(|(_, headings)| headings.iter().any(is_address))
            .last()?;
        let rows = rows.split_off(at + 1);
        // "Address" may be the street, and "Mail" a consent. Of several with addresses, the first is the member's own.
        let has_addresses =
            |at: &usize| rows.iter().any(|row| row.get(*at).is_some_and(|cell| cell.contains('@')));
        let address = (0..headings.len()).filter(|at| is_address(&headings[*at])).find(has_addresses)?;
        Some(Self { separator, headings, rows, address })
    }

    fn members(&self) -> Vec<Row> {
        let column =
            |names: &[&str]| self.headings.iter().position(|heading| names.contains(&heading.as_str()));
        let name_columns = match (column(&GIVEN_NAME), column(&FAMILY_NAME), column(&NAME)) {
            (Some(given), family, name) => [Some(given), column(&PARTICLE), family.or(name)],
            (None, family, name) => [None, None, name.or(family)],
        };
        let mut members = Vec::new();
        for row in &self.rows {
            let parts = name_columns.iter().filter_map(|at| row.get((*at)?));
            let name = Vec::from_iter(parts.flat_map(|part| part.split_whitespace())).join(" ");
            match row.get(self.address).filter(|cell| cell.contains('@')) {
                Some(cell) => members.push(Row::Member { addresses: cell.clone(), name }),
                None if row.iter().all(String::is_empty) => {}
                None => members.push(Row::WithoutAddress(row.join(&self.separator.to_string()))),
            }
        }
        members
    }
}
