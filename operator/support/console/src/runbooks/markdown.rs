//! Renders a page of the documentation as HTML that the console's Content-Security-Policy allows.

use pulldown_cmark::{Event, HeadingLevel, LinkType, Options, Parser, Tag, TagEnd, html::push_html};
use url::{Position, Url};

/// A rendered page.
pub(super) struct Article {
    /// The top heading, which is not part of `html`.
    pub(super) title: String,
    pub(super) html: String,
}

impl Article {
    /// Renders the page at `path` within docs/. `url_of` returns where such a path is served. A link to a file that is
    /// not served becomes text that names the file. Images and comments are left out.
    pub(super) fn new(path: &str, text: &str, url_of: impl Fn(&str) -> Option<String>) -> Self {
        let (mut title, mut unserved) = (String::new(), None::<String>);
        let mut events: Vec<Event<'_>> = Vec::new();
        let mut parser = Parser::new_ext(text, Options::ENABLE_TABLES);
        let mut heading_start = 0;
        while let Some(mut event) = parser.next() {
            match &mut event {
                Event::Start(Tag::Heading { .. }) => heading_start = events.len(),
                Event::End(TagEnd::Heading(HeadingLevel::H1)) => {
                    title = plain_text(&events.split_off(heading_start));
                    continue;
                }
                Event::End(TagEnd::Heading(_)) => {
                    let anchor = anchor(&plain_text(&events[heading_start..]));
                    if let Event::Start(Tag::Heading { id, .. }) = &mut events[heading_start] {
                        *id = Some(anchor.into());
                    }
                }
                Event::Start(Tag::Link { link_type: LinkType::Email, .. }) => {}
                Event::Start(Tag::Link { dest_url, .. }) => {
                    if let Some(file) = local_target(path, dest_url) {
                        let Some(url) = file.path().strip_prefix("/docs/").and_then(&url_of) else {
                            unserved = Some(format!(" ({})", file.path().trim_start_matches('/')));
                            continue;
                        };
                        *dest_url = format!("{url}{}", &file[Position::AfterPath..]).into();
                    }
                }
                Event::End(TagEnd::Link) => {
                    event = unserved.take().map_or(event, |file| Event::Text(file.into()))
                }
                Event::Start(Tag::Image { .. }) => {
                    let _ = parser.find(|event| *event == Event::End(TagEnd::Image));
                    continue;
                }
                Event::Start(Tag::Table(alignments)) => {
                    // They would become style attributes.
                    alignments.clear();
                    events.push(Event::Html("<div class=\"table\" tabindex=\"0\">".into()));
                }
                Event::End(TagEnd::Table) => {
                    events.extend([event, Event::Html("</div>".into())]);
                    continue;
                }
                Event::Html(html) if html.starts_with("<!--") => continue,
                Event::Html(html) | Event::InlineHtml(html) => event = Event::Text(html.clone()),
                _ => {}
            }
            events.push(event);
        }
        let mut html = String::new();
        push_html(&mut html, events.into_iter());
        Self { title, html }
    }
}

/// The target of a link, with its path from the root of the repository; `None` for a link to another site.
fn local_target(page: &str, link: &str) -> Option<Url> {
    Url::parse(&format!("file:///docs/{page}")).ok()?.join(link).ok().filter(|url| url.scheme() == "file")
}

fn plain_text(events: &[Event<'_>]) -> String {
    let texts = events.iter().filter_map(|event| match event {
        Event::Text(text) | Event::Code(text) => Some(&**text),
        _ => None,
    });
    texts.collect()
}

/// The id that GitHub gives a heading, which the links in the documentation rely on.
fn anchor(heading: &str) -> String {
    heading.to_lowercase().replace(|c: char| !c.is_alphanumeric() && !" -_".contains(c), "").replace(' ', "-")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_has_no_dead_links_and_no_markup_of_its_own() {
        for (markdown, html) in [
            ("## Any `spec.x`, too", "<h2 id=\"any-specx-too\">Any <code>spec.x</code>, too</h2>"),
            ("[a](../how-to/a.md#b)", "<p><a href=\"/a#b\">a</a></p>"),
            ("[a](https://example.org/)", "<p><a href=\"https://example.org/\">a</a></p>"),
            ("[b](b.md#c), [c](../../c.yaml)", "<p>b (docs/how-to/b.md), c (c.yaml)</p>"),
            ("<!-- a -->\n\nb <i>![c](c.png)", "<p>b &lt;i&gt;</p>"),
            ("| a |\n|--:|\n| 1 |", "<td>1</td>"),
        ] {
            let url_of = |path: &str| (path == "how-to/a.md").then(|| "/a".to_owned());
            let article = Article::new("how-to/a.md", &format!("# Title\n\n{markdown}"), url_of);
            assert_eq!(article.title, "Title");
            assert!(article.html.contains(html) && !article.html.contains("!--"), "{}", article.html);
        }
    }
}
