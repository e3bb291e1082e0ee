//! Turns the bodies of a message into one HTML document in which nothing runs and nothing loads unasked.
//!
//! HTML passes two stages. `outline` bounds its size and nesting and takes out its style sheets; ammonia then parses it as
//! a browser would and applies the allow-lists of `policy`. All CSS is rebuilt from an allow-list by `css`. The document
//! is meant for a sandboxed frame under [`content_security_policy`], which would stop whatever these stages missed.
//!
//! [`Visible`] and [`plain_text`] give the text of the same HTML, for searches and previews.
//!
//! Pure functions on text. MIME and charsets are left to the caller.

mod css;
mod images;
mod links;
mod outline;
mod policy;
mod readable;
mod references;
mod text;
mod tokens;
mod visible;

use std::{
    collections::HashMap,
    sync::{Arc, atomic::Ordering},
};

use crate::policy::Context;
pub use crate::{
    links::Link,
    readable::readable,
    text::{TextFormat, join_split_words},
    visible::{Visible, plain_text},
};

/// Most that one document may cost: bytes of output, plus [`ELEMENT_COST`] for each element. The rest is left out.
const MAX_COST: usize = 10 * 1024 * 1024;
/// The memory of an element in the parser's tree, roughly.
const ELEMENT_COST: usize = 256;
/// Most bytes of style sheets that one document may have.
const MAX_STYLE_SHEETS: usize = 256 * 1024;

const BASE_STYLE: &str = include_str!("base.css");
/// Starts a collapsed quotation. The client translates the title.
const QUOTE_START: &str = "<details class=\"qm-quote\"><summary title=\"Quoted text\">•••</summary>";
const QUOTE_END: &str = "</details>";

/// How a message is displayed.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// Whether images on other servers are kept.
    pub remote_images: bool,
    /// The URL of each image that the message contains, by its Content-ID without angle brackets (RFC 2392).
    pub inline_images: HashMap<String, String>,
    /// Whether a quotation at the end is collapsed, as suits a reply.
    pub collapse_quotes: bool,
}

/// A document under construction.
pub struct Document {
    context: Arc<Context>,
    collapse_quotes: bool,
    budget: Budget,
    style: String,
    style_left: usize,
    body: String,
    links: Vec<Link>,
}

/// A finished document.
#[derive(Debug, Clone)]
pub struct Rendered {
    /// A complete HTML document.
    pub html: String,
    /// Whether the message refers to images on other servers, kept or not.
    pub has_remote_images: bool,
    /// Whether the end of the message was left out because of its size.
    pub is_truncated: bool,
    /// The first links of its HTML parts.
    pub links: Vec<Link>,
}

impl Document {
    /// An empty document.
    pub fn new(options: Options) -> Self {
        Self {
            context: Arc::new(Context::new(options.remote_images, options.inline_images)),
            collapse_quotes: options.collapse_quotes,
            budget: Budget { left: MAX_COST, is_exhausted: false },
            style: String::new(),
            style_left: MAX_STYLE_SHEETS,
            body: String::new(),
            links: Vec::new(),
        }
    }

    /// Appends a text/html part.
    pub fn push_html(&mut self, html: &str) {
        let outline = outline::outline(html, self.collapse_quotes, &mut self.budget);
        for sheet in outline.style_sheets {
            let sheet = &sheet[..sheet.floor_char_boundary(self.style_left)];
            self.style_left -= sheet.len();
            self.style.push_str(&css::style_sheet(sheet, &self.context));
        }
        let clean = policy::clean(&outline.html, Arc::clone(&self.context));
        links::collect(&clean, &mut self.links);
        self.body.extend(["<div class=\"qm-mail\" dir=\"auto\">", &clean, "</div>"]);
    }

    /// Appends a text/plain part.
    pub fn push_text(&mut self, text: &str, format: TextFormat) {
        self.body.push_str(&text::to_html(text, format, self.collapse_quotes, &mut self.budget));
    }

    /// Appends an image that is a part of the message. `url` comes from the caller, not from the message.
    pub fn push_image(&mut self, url: &str, name: &str) {
        let image = format!("<p><img src=\"{}\" alt=\"{}\"></p>", escape(url), escape(name));
        if self.budget.spend(image.len() + 2 * ELEMENT_COST) {
            self.body.push_str(&image);
        }
    }

    /// Appends a link to a part that cannot be displayed. `url` comes from the caller, not from the message.
    pub fn push_download(&mut self, url: &str, name: &str) {
        let link = format!(
            "<p><a href=\"{}\" target=\"_blank\" rel=\"noopener\">{}</a></p>",
            escape(url),
            escape(name)
        );
        if self.budget.spend(link.len() + 2 * ELEMENT_COST) {
            self.body.push_str(&link);
        }
    }

    /// Whether the HTML so far shows the image with this Content-ID.
    pub fn shows_image(&self, content_id: &str) -> bool {
        self.context.images.is_used(content_id)
    }

    /// Completes the document.
    pub fn finish(self) -> Rendered {
        // Colours were chosen for a white page, so only a message without any can follow a dark theme.
        let theme = if self.context.has_colors.load(Ordering::Relaxed) { "qm-paper" } else { "qm-themed" };
        let Self { style, body, .. } = &self;
        let html = format!(
            "<!doctype html><html class=\"{theme}\"><head><meta charset=\"utf-8\">\
             <meta name=\"referrer\" content=\"no-referrer\">\
             <meta http-equiv=\"x-dns-prefetch-control\" content=\"off\"><title>Message</title>\
             <style>{BASE_STYLE}{style}</style></head><body>{body}</body></html>"
        );
        Rendered {
            html,
            has_remote_images: self.context.images.has_remote(),
            is_truncated: self.budget.is_exhausted,
            links: self.links,
        }
    }
}

/// The Content-Security-Policy to serve a document with. The frame keeps its origin so that the page around it can
/// measure it; that is safe because no script may run in it.
pub fn content_security_policy(remote_images: bool) -> String {
    let remote = if remote_images { " https: http:" } else { "" };
    format!(
        "default-src 'none'; style-src 'unsafe-inline'; img-src 'self' data:{remote}; base-uri 'none'; \
         form-action 'none'; frame-ancestors 'self'; \
         sandbox allow-same-origin allow-popups allow-popups-to-escape-sandbox"
    )
}

/// The remainder of [`MAX_COST`].
struct Budget {
    left: usize,
    is_exhausted: bool,
}

impl Budget {
    /// Whether `cost` is affordable. After the first refusal nothing is, so that a document has no gaps.
    fn spend(&mut self, cost: usize) -> bool {
        self.is_exhausted |= cost > self.left;
        self.left = if self.is_exhausted { 0 } else { self.left - cost };
        !self.is_exhausted
    }

    /// Pays for as much of `text` as is affordable, and returns that.
    fn take<'a>(&mut self, text: &'a str) -> &'a str {
        let mut cost = 0;
        let end = text.bytes().position(|byte| {
            cost += escaped_size(byte);
            cost > self.left
        });
        self.spend(cost);
        &text[..text.floor_char_boundary(end.unwrap_or(text.len()))]
    }
}

/// The most that a byte can grow to in the output. 0xA0 ends a no-break space, and NUL becomes U+FFFD.
fn escaped_size(byte: u8) -> usize {
    if matches!(byte, b'&' | b'<' | b'>' | b'"' | 0xA0 | 0) { "&quot;".len() } else { 1 }
}

/// Escapes text for an element or a quoted attribute.
fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}
