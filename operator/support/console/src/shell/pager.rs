//! Links between the pages of a long list.

use std::fmt;

use super::{format::escape_html, page::Page};

/// The navigation under a list. It displays as HTML, and as nothing if the list has only one page.
#[derive(Clone, Debug, Default)]
pub struct Pager {
    /// Label and URL.
    back: Option<(&'static str, String)>,
    next: Option<String>,
    position: String,
}

impl Pager {
    /// The part of `items` that the parameter `page` selects, counted from 1. A number past the end selects the last page.
    pub fn slice<T>(page: &Page, items: Vec<T>, per_page: usize) -> (Vec<T>, Self) {
        let (total, per_page) = (items.len(), per_page.max(1));
        let last = total.div_ceil(per_page).max(1);
        let number =
            page.query("page").and_then(|number| number.parse().ok()).unwrap_or(1usize).clamp(1, last);
        let skipped = (number - 1) * per_page;
        let shown: Vec<T> = items.into_iter().skip(skipped).take(per_page).collect();
        let (from, to) = (page.count(skipped + 1), page.count(skipped + shown.len()));
        let pager = Self {
            back: (number > 1).then(|| ("Previous", page.with_query("page", number - 1))),
            next: (number < last).then(|| page.with_query("page", number + 1)),
            position: format!("{from}–{to} of {}", page.count(total)),
        };
        (shown, pager)
    }

    /// For lists that are read from a cursor in the parameter `after`. `next` is the cursor of the next page.
    pub fn cursor(page: &Page, next: Option<String>) -> Self {
        Self {
            back: page.query("after").map(|_| ("First page", page.with_query("after", ""))),
            next: next.map(|cursor| page.with_query("after", cursor)),
            position: String::new(),
        }
    }
}

impl fmt::Display for Pager {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.back.is_none() && self.next.is_none() {
            return Ok(());
        }
        write!(f, r#"<nav class="pager" aria-label="Pages"><span>{}</span>"#, self.position)?;
        if let Some((label, url)) = &self.back {
            write!(f, r#"<a class="button small" href="{}">{label}</a>"#, escape_html(url))?;
        }
        if let Some(url) = &self.next {
            write!(f, r#"<a class="button small" rel="next" href="{}">Next</a>"#, escape_html(url))?;
        }
        f.write_str("</nav>")
    }
}

#[cfg(test)]
mod tests {
    use axum::http::Uri;

    use super::*;

    #[test]
    fn any_page_number_selects_an_existing_page() {
        for (uri, expected) in [
            ("/?page=2", vec![3, 4]),
            ("/?page=99", vec![5]),
            ("/?page=0", vec![1, 2]),
            ("/?page=x", vec![1, 2]),
        ] {
            let (shown, _) = Pager::slice(&Page::new(Uri::from_static(uri)), vec![1, 2, 3, 4, 5], 2);
            assert_eq!(shown, expected, "{uri}");
        }
    }
}
