//! Shows the number in an Excel cell roughly as its format does: as a date, an amount or a percentage. ECMA-376 18.8.30.

use std::{collections::HashMap, io::BufRead};

use jiff::{ToSpan as _, civil::date};
use quick_xml::{Reader, events::Event};

use crate::office::attribute;

/// The format code of each style of a workbook.
#[derive(Default)]
pub(crate) struct CellFormats(Vec<String>);

impl CellFormats {
    /// Reads `xl/styles.xml`.
    pub(crate) fn read(xml: impl BufRead) -> Self {
        let (mut reader, mut buffer) = (Reader::from_reader(xml), Vec::new());
        let (mut custom, mut styles, mut in_cells) = (HashMap::new(), Vec::new(), false);
        loop {
            buffer.clear();
            match reader.read_event_into(&mut buffer) {
                Ok(Event::Start(tag) | Event::Empty(tag)) => {
                    let id = attribute(&tag, "numFmtId").and_then(|id| id.parse::<u32>().ok()).unwrap_or(0);
                    match tag.local_name().as_ref() {
                        "numFmt" => {
                            drop(custom.insert(id, attribute(&tag, "formatCode").unwrap_or_default()))
                        }
                        "cellXfs" => in_cells = true,
                        "xf" if in_cells => {
                            styles.push(custom.get(&id).cloned().unwrap_or_else(|| built_in(id).into()))
                        }
                        _ => {}
                    }
                }
                Ok(Event::Eof) | Err(_) => return Self(styles),
                Ok(_) => {}
            }
        }
    }

    /// `None` unless the format changes how the value is found. The separators are English, because the file does not
    /// say which the reader sees.
    pub(crate) fn show(&self, style: usize, value: &str) -> Option<String> {
        let number: f64 = value.parse().ok()?;
        // Without quoted text, colours and currencies, and the formats of negative numbers.
        let pieces = self.0.get(style)?.split(';').next()?.split(['"', '[', ']']).step_by(2);
        let code = pieces.collect::<String>().replace(['\\', '@'], "").to_ascii_lowercase();
        if code.contains(['y', 'd']) {
            return show_date(&code, number);
        }
        let decimals =
            code.split_once('.').map_or(0, |(_, rest)| rest.bytes().take_while(|c| *c == b'0').count());
        let decimals = code.contains('0').then_some(decimals.min(9))?;
        if code.contains('%') {
            return Some(format!("{:.decimals$}%", number * 100.0));
        }
        let plain = format!("{number:.decimals$}");
        let (mut grouped, mut at) = (plain.clone(), plain.find('.').unwrap_or(plain.len()));
        while code.contains("#,#") && at > 3 + usize::from(plain.starts_with('-')) {
            at -= 3;
            grouped.insert(at, ',');
        }
        Some(if grouped == plain { plain } else { format!("{grouped} ({plain})") })
    }
}

/// The dates among these depend on the reader's region.
fn built_in(id: u32) -> &'static str {
    match id {
        2 => "0.00",
        3 | 5 | 6 | 37 | 38 | 41 | 42 => "#,##0",
        4 | 7 | 8 | 39 | 40 | 43 | 44 => "#,##0.00",
        9 => "0%",
        10 => "0.00%",
        14..=17 | 22 => "yyyy-mm-dd",
        _ => "",
    }
}

/// A date with the name of a month or a day is written as in ISO 8601.
fn show_date(code: &str, days: f64) -> Option<String> {
    let day = date(1899, 12, 30).checked_add((days.clamp(0.0, 2e6) as i64).days()).ok()?;
    let code = code.split([' ', 'h']).next()?;
    if code.contains("mmm") || code.contains("ddd") || !code.contains('m') {
        return Some(day.to_string());
    }
    let (year, month, day) = (day.year(), i16::from(day.month()), i16::from(day.day()));
    let tokens = [("yyyy", year), ("yy", year % 100), ("mm", month), ("m", month), ("dd", day), ("d", day)];
    let replace =
        |text: String, (token, value): (&str, i16)| text.replace(token, &format!("{value:00$}", token.len()));
    Some(tokens.into_iter().fold(code.to_owned(), replace))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_and_amounts_are_shown_by_their_format() {
        let xml = r#"<s><numFmt numFmtId="164" formatCode="dd\.mm\.yyyy"/>
            <numFmt numFmtId="165" formatCode="[$$-409]#,##0.00;[RED]-0"/><cellStyleXfs><xf/></cellStyleXfs>
            <cellXfs><xf/><xf numFmtId="14"/><xf numFmtId="164"/><xf numFmtId="165"/><xf numFmtId="9"/></cellXfs></s>"#;
        let formats = CellFormats::read(xml.as_bytes());
        let shown = [(0, "1"), (1, "46112"), (2, "46112.5"), (3, "9876.5"), (4, "0.19")]
            .map(|(style, value)| formats.show(style, value).unwrap_or_default());
        assert_eq!(shown, ["", "2026-03-31", "31.03.2026", "9,876.50 (9876.50)", "19%"]);
    }
}
