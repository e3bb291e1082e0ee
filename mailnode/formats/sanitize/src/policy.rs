//! The elements, attributes and URLs that a displayed message may have, enforced by ammonia.

use std::{
    borrow::Cow,
    collections::{HashMap, HashSet},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use ammonia::{Builder, UrlRelative};
use url::Url;

use crate::{css, images::Images};

/// Most characters of one text node or attribute value that [cause a rescan](causes_rescan). Without a limit,
/// serialising takes quadratic time.
pub(crate) const MAX_RESCANS: usize = 256;

/// Elements that the parser reopens when a block closes them. HTML standard 13.2.4.2.
pub(crate) const FORMATTING: &[&str] =
    &["a", "b", "big", "code", "em", "font", "i", "s", "small", "strike", "strong", "tt", "u"];
/// Elements that end a paragraph, and the parts of tables.
#[rustfmt::skip]
pub(crate) const BLOCKS: &[&str] = &[
    "address", "article", "aside", "blockquote", "caption", "center", "col", "colgroup", "dd", "details", "div", "dl",
    "dt", "figcaption", "figure", "footer", "h1", "h2", "h3", "h4", "h5", "h6", "header", "hr", "li", "main", "nav",
    "ol", "p", "pre", "section", "summary", "table", "tbody", "td", "tfoot", "th", "thead", "tr", "ul",
];
#[rustfmt::skip]
const PHRASING: &[&str] = &[
    "abbr", "acronym", "bdi", "bdo", "br", "cite", "del", "dfn", "img", "ins", "kbd", "mark", "q", "rp", "rt", "ruby",
    "samp", "span", "sub", "sup", "time", "var", "wbr",
];
/// `name` is missing on purpose: it would shadow properties of the document, which the page around the frame reads.
#[rustfmt::skip]
const ATTRIBUTES: &[&str] = &[
    "align", "alt", "aria-hidden", "aria-label", "background", "bgcolor", "border", "cellpadding", "cellspacing",
    "class", "clear", "color", "colspan", "dir", "face", "height", "hidden", "href", "hspace", "id", "lang", "nowrap",
    "open", "reversed", "role", "rowspan", "scope", "size", "span", "src", "start", "style", "title", "type", "valign",
    "value", "vspace", "width",
];
const LINK_SCHEMES: [&str; 4] = ["http", "https", "mailto", "tel"];

/// What the filters of one document share.
pub(crate) struct Context {
    pub(crate) images: Images,
    /// Whether the message sets a colour or a background.
    pub(crate) has_colors: AtomicBool,
}

impl Context {
    pub(crate) fn new(remote_images: bool, inline_images: HashMap<String, String>) -> Self {
        Self { images: Images::new(remote_images, inline_images), has_colors: AtomicBool::new(false) }
    }

    pub(crate) fn note_color(&self) {
        self.has_colors.store(true, Ordering::Relaxed);
    }
}

fn elements() -> impl Iterator<Item = &'static str> {
    [FORMATTING, BLOCKS, PHRASING].into_iter().flatten().copied()
}

/// The name, if the element is allowed.
pub(crate) fn element(name: &str) -> Option<&'static str> {
    elements().find(|allowed| *allowed == name)
}

pub(crate) fn is_attribute(name: &str) -> bool {
    ATTRIBUTES.contains(&name)
}

/// Whether html5ever's serialiser scans the rest of the text or value again at this character.
pub(crate) fn causes_rescan(character: char) -> bool {
    matches!(character, '&' | '\u{80}'..='\u{bf}')
}

/// Sanitises a fragment.
pub(crate) fn clean(html: &str, context: Arc<Context>) -> String {
    let mut builder = Builder::empty();
    builder
        .tags(elements().collect())
        .tag_attributes(HashMap::new())
        .generic_attributes(ATTRIBUTES.iter().copied().collect())
        .url_schemes(LINK_SCHEMES.into_iter().chain(["cid", "data"]).collect::<HashSet<_>>())
        // `filter` removes the message's relative URLs. `Deny` would also remove those that it writes for `cid:`.
        .url_relative(UrlRelative::PassThrough)
        .link_rel(Some("noopener noreferrer"))
        .set_tag_attribute_value("a", "target", "_blank")
        .attribute_filter(move |element, attribute, value| {
            filter(&context, element, attribute, value)
                .filter(|value| value.matches(causes_rescan).nth(MAX_RESCANS).is_none())
        });
    builder.clean(html).to_string()
}

fn filter<'a>(context: &Context, element: &str, attribute: &str, value: &'a str) -> Option<Cow<'a, str>> {
    match (element, attribute) {
        ("a", "href") => {
            let url = Url::parse(value).ok().filter(|url| LINK_SCHEMES.contains(&url.scheme()))?;
            Some(Cow::Owned(url.into()))
        }
        ("img", "src") => context.images.resolve(value).map(Cow::Owned),
        ("table" | "td" | "th", "background") => {
            context.note_color();
            context.images.resolve(value).map(Cow::Owned)
        }
        (_, "href" | "src" | "background") => None,
        (_, "style") => Some(css::declarations(value, context)).filter(|css| !css.is_empty()).map(Cow::Owned),
        (_, "bgcolor" | "color") => {
            context.note_color();
            Some(Cow::Borrowed(value))
        }
        (_, "role") => (value == "presentation").then_some(Cow::Borrowed(value)),
        (_, "id" | "dir") if value.is_empty() => None,
        _ => Some(Cow::Borrowed(value)),
    }
}
