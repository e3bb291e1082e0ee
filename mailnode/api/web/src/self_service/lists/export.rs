//! The members of a list as CSV (RFC 4180), for spreadsheets.

use axum::{http::header, response::IntoResponse};
use quorumail_pages::response::{self, Policy};
use quorumail_store::ListRecord;

use super::{audit, lists, members};
use crate::portal::{PageResult, Visit};

const HEADER: [&str; 6] = ["address", "name", "role", "state", "origin", "added"];

pub(super) async fn members(visit: &Visit, list: &ListRecord) -> PageResult {
    let (roster, entries) = (lists(visit).roster(list).await?, lists(visit).entries(list).await?);
    audit(visit, list, "list.export", Vec::new()).await?;
    // Without the byte order mark, Excel does not read UTF-8.
    let mut text = format!("\u{feff}{}", line(HEADER));
    for row in members::rows(visit, list, roster.members, &entries) {
        let state = match &row.member {
            member if member.has_left => "unsubscribed",
            member if member.is_suspended => "suspended",
            member if member.is_bouncing => "bouncing",
            _ => "active",
        };
        let at = row.entry.as_ref().filter(|entry| entry.at != 0).map(|entry| entry.at);
        let added = at.and_then(|at| jiff::Timestamp::from_millisecond(at).ok()).map(|at| format!("{at:.0}"));
        let (address, origin, added) =
            (row.member.address.to_string(), row.origin(), added.unwrap_or_default());
        text += &line([&address, &row.name, row.role().unwrap_or("Member"), state, &origin, &added]);
    }
    let headers = [
        (header::CONTENT_TYPE, "text/csv; charset=utf-8"),
        (header::CONTENT_DISPOSITION, "attachment; filename=\"members.csv\""),
    ];
    Ok(response::secure((headers, text).into_response(), Policy::INLINE_IMAGES))
}

fn line(cells: [&str; 6]) -> String {
    cells.map(|cell| format!("\"{}\"", inert(cell).replace('"', "\"\""))).join(",") + "\r\n"
}

/// Puts an apostrophe before what a spreadsheet would evaluate, and replaces control characters with spaces. Where the
/// list separator is a semicolon, spreadsheets ignore our quotes and start a cell after each one.
fn inert(cell: &str) -> String {
    let (mut text, mut at_cell_start) = (String::with_capacity(cell.len()), true);
    for c in cell.chars().map(|c| if c.is_control() { ' ' } else { c }) {
        if at_cell_start && "=+-@＝＋－＠".contains(c) {
            text.push('\'');
        }
        at_cell_start = c == ';' || (at_cell_start && (c.is_whitespace() || c == '"'));
        text.push(c);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::{super::pasted, *};

    #[test]
    fn an_export_has_no_formula_and_can_be_imported() {
        let row =
            line(["+jo@a.test", "=cmd|\"x\";@SUM(A1)\r\n", "Member", "active", "Added by olga@a.test", ""]);
        assert!(row.starts_with("\"'+jo@a.test\",\"'=cmd|\"\"x\"\";'@SUM(A1)  \",\"Member\","), "{row}");
        let read = pasted::items(&(line(HEADER) + &row));
        assert_eq!(read.iter().map(|item| item.text.as_str()).collect::<Vec<_>>(), ["+jo@a.test"]);
    }
}
