//! The runbooks, and the pages of the documentation that they link to.
//!
//! They are public and need no desk: nobody can log in while all mailnodes are down, and they say nothing about this
//! installation.

mod markdown;

use std::{collections::BTreeMap, sync::LazyLock};

use askama::Template;

use self::markdown::Article;
use crate::{Access, Page, PageError, PageResult, Route, render};

const INDEX: &str = "/runbooks/";
/// The path within docs/ and the text of each page.
const SOURCES: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/docs.rs"));

/// The rendered pages, by URL path.
static ARTICLES: LazyLock<BTreeMap<String, Article>> = LazyLock::new(|| {
    SOURCES
        .iter()
        .filter_map(|(path, text)| Some((url_of(path)?, Article::new(path, text, url_of))))
        .collect()
});

pub(crate) fn routes() -> Vec<Route> {
    vec![
        Route::get(INDEX, Access::Public, list).without_desk(),
        Route::get("/runbooks/{*page}", Access::Public, show).without_desk(),
    ]
}

/// Where a path within docs/ is served, if it is.
fn url_of(path: &str) -> Option<String> {
    if path.trim_end_matches('/') == "runbooks" {
        return Some(INDEX.to_owned());
    }
    let is_embedded = SOURCES.iter().any(|(known, _)| *known == path);
    is_embedded.then(|| format!("{INDEX}{}", path.trim_start_matches("runbooks/")))
}

#[derive(Template)]
#[template(path = "runbooks/list.html")]
struct ListPage {
    page: Page,
    /// Title and URL path.
    runbooks: Vec<(&'static str, &'static str)>,
}

async fn list(page: Page) -> PageResult {
    let urls =
        SOURCES.iter().filter(|(path, _)| path.starts_with("runbooks/")).filter_map(|(path, _)| url_of(path));
    let articles = urls.filter_map(|url| ARTICLES.get_key_value(&url));
    let mut runbooks: Vec<_> =
        articles.map(|(url, article)| (article.title.as_str(), url.as_str())).collect();
    runbooks.sort_by_key(|(title, _)| title.to_lowercase());
    render(ListPage { page: page.titled("Runbooks"), runbooks })
}

#[derive(Template)]
#[template(path = "runbooks/show.html")]
struct ArticlePage {
    page: Page,
    html: &'static str,
}

async fn show(page: Page) -> PageResult {
    let article =
        ARTICLES.get(page.path()).ok_or_else(|| PageError::not_found("There is no such runbook."))?;
    render(ArticlePage { page: page.titled(&article.title), html: &article.html })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_link_leads_to_a_page_and_a_heading_that_are_served() {
        for (url, article) in ARTICLES.iter() {
            assert!(!article.title.is_empty(), "{url} has no title");
            let links = article.html.split("<a href=\"").skip(1).filter_map(|rest| rest.split('"').next());
            for link in links.filter(|link| !link.contains(':') && *link != INDEX) {
                let (path, id) = link.split_once('#').unwrap_or((link, ""));
                let has_heading =
                    |target: &Article| id.is_empty() || target.html.contains(&format!(" id=\"{id}\""));
                assert!(ARTICLES.get(path).is_some_and(has_heading), "{url} links to {link}");
            }
        }
    }

    #[test]
    fn runbooks_keep_all_their_links() {
        for (path, text) in SOURCES.iter().filter(|(path, _)| path.starts_with("runbooks/")) {
            let html = &ARTICLES[&format!("/{path}")].html;
            assert_eq!(html.matches("<a href").count(), text.matches("](").count(), "{path}");
        }
    }
}
