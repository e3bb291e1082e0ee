//! Decides which image URLs stay in a document.

use std::{
    collections::HashMap,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering},
};

use percent_encoding::percent_decode_str;
use url::Url;

/// Most references to the message's own images. Each becomes a URL that is longer than the reference.
const MAX_INLINE_REFERENCES: usize = 2000;
/// Longest URL of a remote image.
const MAX_URL: usize = 8 * 1024;
/// Raster formats only: SVG is a document format.
const DATA_TYPES: [&str; 6] = ["png", "gif", "jpeg", "jpg", "webp", "bmp"];

pub(crate) struct Images {
    allow_remote: bool,
    /// By Content-ID: the URL, and whether the document refers to it.
    inline: HashMap<String, (String, AtomicBool)>,
    inline_references: AtomicUsize,
    has_remote: AtomicBool,
}

impl Images {
    pub(crate) fn new(allow_remote: bool, inline: HashMap<String, String>) -> Self {
        Self {
            allow_remote,
            inline: inline.into_iter().map(|(id, url)| (id, (url, AtomicBool::new(false)))).collect(),
            inline_references: AtomicUsize::new(0),
            has_remote: AtomicBool::new(false),
        }
    }

    /// Whether [`Images::resolve`] has seen a remote URL.
    pub(crate) fn has_remote(&self) -> bool {
        self.has_remote.load(Ordering::Relaxed)
    }

    /// Whether [`Images::resolve`] has seen a reference to this Content-ID.
    pub(crate) fn is_used(&self, content_id: &str) -> bool {
        self.inline.get(content_id).is_some_and(|(_, is_used)| is_used.load(Ordering::Relaxed))
    }

    /// The URL to load in place of `source`, if any. It is safe in a quoted CSS string within `<style>`.
    pub(crate) fn resolve(&self, source: &str) -> Option<String> {
        let source = source.trim();
        let (scheme, rest) = source.split_once(':')?;
        let url = match scheme.to_ascii_lowercase().as_str() {
            "cid" => {
                // RFC 2392 2: a Content-ID is percent-encoded in its URL.
                let decoded = percent_decode_str(rest).decode_utf8_lossy();
                let (url, is_used) = self.inline.get(rest).or_else(|| self.inline.get(&*decoded))?;
                is_used.store(true, Ordering::Relaxed);
                let count = self.inline_references.fetch_add(1, Ordering::Relaxed);
                (count < MAX_INLINE_REFERENCES).then(|| url.clone())?
            }
            "data" => return data_url(rest),
            "http" | "https" if source.len() <= MAX_URL => {
                let url = Url::parse(source).ok()?;
                self.has_remote.store(true, Ordering::Relaxed);
                self.allow_remote.then(|| url.into())?
            }
            _ => return None,
        };
        Some(url.replace('\\', "%5C").replace('"', "%22").replace('<', "%3C"))
    }
}

/// RFC 2397.
fn data_url(content: &str) -> Option<String> {
    let (subtype, data) = content.strip_prefix("image/")?.split_once(";base64,")?;
    let data: String = data.split_ascii_whitespace().collect();
    let is_base64 = data.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+/=".contains(&byte));
    (is_base64 && DATA_TYPES.contains(&subtype)).then(|| format!("data:image/{subtype};base64,{data}"))
}
