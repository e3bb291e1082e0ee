//! The head of a table whose columns sort, and usage bars.
//!
//! The parameter `sort` names a column, with a leading `-` for descending order. All rows are sorted before the list is
//! cut into pages. Without the parameter, or with an unknown column, the rows keep the page's own order.

use std::{cmp::Reverse, fmt};

use jiff::Timestamp;

use super::{format::escape_html, page::Page};

/// A bar has the colour of a warning from this percentage on.
pub(crate) const NEARLY_FULL_PERCENT: u64 = 90;

/// A column with its heading, which is a constant and so needs no escaping.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Column {
    /// Ascending at first.
    Text(&'static str),
    /// Aligned to the right, and descending at first.
    Number(&'static str),
}

impl Column {
    fn heading(self) -> &'static str {
        let (Self::Text(heading) | Self::Number(heading)) = self;
        heading
    }

    fn key(self) -> String {
        self.heading().to_lowercase().replace(' ', "-")
    }
}

/// What a cell is compared by. Unknown values come last in both directions.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SortKey {
    Number(i128),
    Text(String),
    Unknown,
}

impl From<&str> for SortKey {
    fn from(text: &str) -> Self {
        if text.is_empty() { Self::Unknown } else { Self::Text(text.to_lowercase()) }
    }
}

impl From<u64> for SortKey {
    fn from(number: u64) -> Self {
        Self::Number(number.into())
    }
}

impl From<Timestamp> for SortKey {
    fn from(time: Timestamp) -> Self {
        Self::Number(time.as_nanosecond())
    }
}

impl<T: Into<Self>> From<Option<T>> for SortKey {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Unknown, Into::into)
    }
}

/// The order of a table with `N` columns. It displays as the HTML of their header cells.
#[derive(Clone, Debug)]
pub(crate) struct Order<const N: usize> {
    columns: [Column; N],
    /// The position of the chosen column, and whether it descends.
    chosen: Option<(usize, bool)>,
    cells: String,
}

impl<const N: usize> Order<N> {
    pub(crate) fn new(page: &Page, columns: [Column; N]) -> Self {
        let chosen = chosen(page, &columns);
        Self { columns, chosen, cells: header_cells(page, &columns, chosen) }
    }

    /// The position of the chosen column.
    pub(crate) fn column(&self) -> Option<usize> {
        self.chosen.map(|(position, _)| position)
    }

    /// `keys` returns a row's key for each column. Equal rows keep their order.
    pub(crate) fn sort<T>(&self, rows: &mut [T], keys: impl Fn(&T) -> [SortKey; N]) {
        let Some((position, is_descending)) = self.chosen else { return };
        rows.sort_by_cached_key(|row| match keys(row).into_iter().nth(position) {
            None | Some(SortKey::Unknown) => (true, None, None),
            key if is_descending => (false, None, Some(Reverse(key))),
            key => (false, key, None),
        });
    }

    /// The hidden field that keeps the order when a filter is submitted, as HTML.
    pub(crate) fn field(&self) -> String {
        self.chosen.map_or_else(String::new, |(position, is_descending)| {
            let value = parameter(self.columns[position], is_descending);
            format!(r#"<input type="hidden" name="sort" value="{value}">"#)
        })
    }
}

impl<const N: usize> fmt::Display for Order<N> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.cells)
    }
}

fn parameter(column: Column, is_descending: bool) -> String {
    format!("{}{}", if is_descending { "-" } else { "" }, column.key())
}

fn chosen(page: &Page, columns: &[Column]) -> Option<(usize, bool)> {
    let value = page.query("sort")?;
    let key = value.strip_prefix('-').unwrap_or(&value);
    Some((columns.iter().position(|column| column.key() == key)?, key != value))
}

fn header_cells(page: &Page, columns: &[Column], chosen: Option<(usize, bool)>) -> String {
    let cell = |(position, &column): (usize, &Column)| {
        let is_number = matches!(column, Column::Number(_));
        let (state, descends_next) = match chosen {
            Some((at, true)) if at == position => (r#" aria-sort="descending""#, false),
            Some((at, false)) if at == position => (r#" aria-sort="ascending""#, true),
            _ => ("", is_number),
        };
        let url = escape_html(&page.with_query("sort", parameter(column, descends_next)));
        let (class, heading) = (if is_number { r#" class="num""# } else { "" }, column.heading());
        format!(r#"<th scope="col"{class}{state}><a class="sort" href="{url}">{heading}</a></th>"#)
    };
    columns.iter().enumerate().map(cell).collect()
}

/// The share of a limit that is in use. It displays as HTML; the label is a constant.
#[derive(Clone, Copy, Debug)]
pub(crate) struct UsageBar {
    pub(crate) percent: u64,
    pub(crate) label: &'static str,
}

impl fmt::Display for UsageBar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { percent, label } = *self;
        let tone = match percent {
            100.. => "bad",
            NEARLY_FULL_PERCENT.. => "warn",
            _ => "info",
        };
        write!(
            f,
            r#"<meter class="{tone}" min="0" max="100" value="{percent}" aria-label="{label}"></meter>"#
        )
    }
}

#[cfg(test)]
mod tests {
    use axum::http::Uri;

    use super::*;

    fn order(uri: &'static str) -> Order<2> {
        Order::new(&Page::new(Uri::from_static(uri)), [Column::Text("Full name"), Column::Number("Size")])
    }

    #[test]
    fn rows_sort_by_the_chosen_column_with_unknown_values_last() {
        for (uri, expected) in [
            ("/", ["b", "C", "a", "d"]),
            ("/?sort=%22%3Eother", ["b", "C", "a", "d"]),
            ("/?sort=full-name", ["a", "b", "C", "d"]),
            ("/?sort=-full-name", ["d", "C", "b", "a"]),
            ("/?sort=size", ["a", "b", "d", "C"]),
            ("/?sort=-size", ["b", "d", "a", "C"]),
        ] {
            let mut rows = [("b", Some(10_u64)), ("C", None), ("a", Some(9)), ("d", Some(10))];
            order(uri).sort(&mut rows, |&(name, size)| [name.into(), size.into()]);
            assert_eq!(rows.map(|(name, _)| name), expected, "{uri}");
        }
    }

    #[test]
    fn a_heading_reverses_its_order_keeps_the_filter_and_returns_to_the_first_page() {
        let order = order("/?q=a&sort=-size&page=2");
        let html = order.to_string();
        assert!(
            html.contains(r#"aria-sort="descending"><a class="sort" href="/?q=a&amp;sort=size">"#),
            "{html}"
        );
        assert!(
            html.contains(r#"<th scope="col"><a class="sort" href="/?q=a&amp;sort=full-name">"#),
            "{html}"
        );
        assert_eq!(order.field(), r#"<input type="hidden" name="sort" value="-size">"#);
    }
}
