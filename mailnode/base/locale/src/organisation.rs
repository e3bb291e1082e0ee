//! The name, logo, links and language of the organisation that runs the service: `spec.organisation` of its MailCluster.

use std::sync::LazyLock;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde::{Deserialize, Deserializer, Serialize};

use crate::Preferences;

/// The environment variable with `spec.organisation` in JSON. An older mailnode ignores it.
pub const ORGANISATION: &str = "QUORUMAIL_ORGANISATION";

/// Everything is empty unless it is set. Unknown fields are ignored, because a newer operator may send them.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Organisation {
    /// Its name.
    pub name: String,
    /// Its logo.
    #[serde(deserialize_with = "logo")]
    pub logo: Option<Logo>,
    /// Its legal notice, privacy policy and the like.
    pub links: Vec<Link>,
    /// A language tag, for recipients whose own language is not known.
    language: String,
}

/// A link at the foot of the pages.
#[derive(Debug, Deserialize, Serialize)]
#[non_exhaustive]
pub struct Link {
    /// Its text, which is not translated.
    pub label: String,
    /// The resource's schema allows only `https:`, `http:` and `mailto:`.
    pub url: String,
}

/// An image. An SVG may hold scripts, so it must be served in a sandbox.
#[derive(Debug)]
#[non_exhaustive]
pub struct Logo {
    /// According to its first bytes.
    pub media_type: &'static str,
    /// The file.
    pub content: Vec<u8>,
}

impl Organisation {
    /// That of a mailnode, from [`ORGANISATION`].
    pub fn of_node() -> &'static Self {
        static OWN: LazyLock<Organisation> = LazyLock::new(|| {
            std::env::var(ORGANISATION).map(|json| Organisation::parse(&json)).unwrap_or_default()
        });
        &OWN
    }

    /// A text that cannot be read is logged, and sets nothing.
    pub fn parse(json: &str) -> Self {
        serde_json::from_str(json)
            .inspect_err(|error| tracing::error!(%error, "ignoring spec.organisation"))
            .unwrap_or_default()
    }

    /// The last resort for a user's preferences.
    pub fn preferences(&self) -> Preferences {
        Preferences::of_browser(&self.language)
    }
}

/// Reads base64, which may be wrapped, or a `data:` URL with it.
fn logo<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Logo>, D::Error> {
    let text = String::deserialize(deserializer)?;
    let encoded: String = text.rsplit(',').next().unwrap_or_default().split_whitespace().collect();
    let content = STANDARD.decode(encoded).inspect_err(|error| {
        tracing::error!(%error, "ignoring spec.organisation.logo, which is not valid base64");
    });
    Ok(content.ok().map(|content| {
        let media_type = match content.as_slice() {
            [0x89, b'P', b'N', b'G', ..] => "image/png",
            [0xff, 0xd8, ..] => "image/jpeg",
            [b'R', b'I', b'F', b'F', ..] => "image/webp",
            _ => "image/svg+xml",
        };
        Logo { media_type, content }
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_logo_is_typed_by_its_content_and_a_broken_one_costs_only_itself() {
        for (logo, media_type) in [
            ("iVBORw0K\\nGgo=\\n", Some("image/png")),
            ("data:image/png;base64,/9j/4A==", Some("image/jpeg")),
            ("PHN2Zy8+", Some("image/svg+xml")),
            ("iVBORw0KGgoAA", None),
        ] {
            let organisation =
                Organisation::parse(&format!(r#"{{"name":"Acme","logo":"{logo}","later":1}}"#));
            assert_eq!(organisation.name, "Acme");
            assert_eq!(organisation.logo.map(|logo| logo.media_type), media_type, "{logo}");
        }
    }
}
