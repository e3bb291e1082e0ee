//! Reads a table as spreadsheets save it: in any of their encodings and delimiters, with a title above its header.

use std::borrow::Cow;

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};

/// Rows among which the header is looked for.
const HEADER_ROWS: usize = 30;

/// The text, and whether its encoding had to be guessed.
pub(super) fn decode(bytes: &[u8]) -> Result<(String, bool), String> {
    let encoding = match (Encoding::for_bom(bytes), bytes) {
        (Some((encoding, _)), _) => encoding,
        (_, [b'P', b'K', 3, 4, ..] | [0xd0, 0xcf, 0x11, 0xe0, ..]) => {
            return Err("it is a workbook or an archive; save the sheet as CSV".to_owned());
        }
        (_, [_, 0, ..]) => UTF_16LE,
        (_, [0, ..]) => UTF_16BE,
        _ if std::str::from_utf8(bytes).is_ok() => UTF_8,
        _ => WINDOWS_1252,
    };
    let (text, is_damaged): (Cow<'_, str>, _) = encoding.decode_with_bom_removal(bytes);
    if is_damaged || text.contains('\0') {
        return Err(format!("it is not text in {}; save it as CSV in UTF-8", encoding.name()));
    }
    let text = text.trim_end_matches('\x1a').replace("\r\n", "\n").replace('\r', "\n");
    Ok((text, encoding == WINDOWS_1252))
}

/// A row that is not empty.
pub(super) struct Row {
    pub(super) line: usize,
    pub(super) cells: Vec<String>,
}

/// The rows from the header on, with the delimiter that gives the header the highest `score`. Other rows score zero.
pub(super) fn table(text: &str, score: impl Fn(&Row) -> usize) -> Option<impl Iterator<Item = Row>> {
    let candidates = b"|\t;,".iter().flat_map(|&delimiter| {
        let first = rows(text, delimiter).take(HEADER_ROWS).enumerate();
        first.map(move |(position, row)| (delimiter, position, row))
    });
    let (delimiter, position, _) = candidates
        .filter(|(.., row)| score(row) > 0)
        .max_by_key(|(_, position, row)| (score(row), std::cmp::Reverse(*position)))?;
    Some(rows(text, delimiter).skip(position))
}

fn rows(text: &str, delimiter: u8) -> impl Iterator<Item = Row> {
    let reader = csv::ReaderBuilder::new()
        .delimiter(delimiter)
        .has_headers(false)
        .flexible(true)
        .from_reader(text.as_bytes());
    let is_blank = |c: char| c.is_whitespace() || matches!(c, '\u{200b}' | '\u{feff}');
    // A flexible reader of valid text has no errors.
    let rows = reader.into_records().flatten().map(move |record| {
        // A record's position is that of the empty lines before it.
        let start = |at: &csv::Position| {
            at.line() as usize
                + text.bytes().skip(at.byte() as usize).take_while(|byte| *byte == b'\n').count()
        };
        let cells = record.iter().map(|cell| cell.trim_matches(is_blank).to_owned()).collect();
        Row { line: record.position().map_or(0, start), cells }
    });
    rows.filter(|row| row.cells.iter().any(|cell| !cell.is_empty()))
}
