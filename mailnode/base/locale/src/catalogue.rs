//! The translations in `translations/`, by their English text. They are machine-translated.
//!
//! `mail` has paragraphs, whose named placeholders may be in any order. `pages` has sentences.
//! In both texts of such an entry, `{}` stands for a value, `{#}` for a number, `{+}` for a text that is translated in turn, and
//! brackets enclose a link or an emphasis. Each kind must keep its number and order.

use std::{collections::HashMap, sync::OnceLock};

use serde::Deserialize;

use super::html::{CLOSE, OPEN, normalise};

const SOURCES: [(&str, &str); 7] = [
    ("de", include_str!("../translations/de.json")),
    ("es", include_str!("../translations/es.json")),
    ("fr", include_str!("../translations/fr.json")),
    ("it", include_str!("../translations/it.json")),
    ("ja", include_str!("../translations/ja.json")),
    ("nl", include_str!("../translations/nl.json")),
    ("pt", include_str!("../translations/pt.json")),
];
const MAX_NESTING: usize = 24;

/// The content of a file.
#[derive(Deserialize)]
struct Source {
    pages: HashMap<String, String>,
    mail: HashMap<String, String>,
}

pub(super) struct Catalogue {
    paragraphs: HashMap<String, String>,
    plain: HashMap<String, String>,
    /// Those with placeholders, the longest first.
    patterns: Vec<(String, String)>,
}

impl Catalogue {
    /// All but English.
    pub(super) fn languages() -> impl Iterator<Item = &'static str> {
        SOURCES.iter().map(|(name, _)| *name)
    }

    /// `None` for English.
    pub(super) fn of(language: &str) -> Option<&'static Self> {
        static ALL: [OnceLock<Catalogue>; SOURCES.len()] = [const { OnceLock::new() }; SOURCES.len()];
        let at = Self::languages().position(|name| name == language)?;
        Some(ALL[at].get_or_init(|| Self::parse(SOURCES[at].1)))
    }

    fn parse(json: &str) -> Self {
        let Source { pages, mail } = serde_json::from_str(json).expect("a test reads each translation file");
        let marked =
            |text: String| normalise(&text.replace('"', "&#34;")).replace('[', OPEN).replace(']', CLOSE);
        let (mut patterns, plain): (Vec<_>, Vec<_>) = pages
            .into_iter()
            .map(|(from, to)| (marked(from), marked(to)))
            .partition(|(from, _)| from.contains('{'));
        patterns.sort_by(|(a, _), (b, _)| (b.len(), b).cmp(&(a.len(), a)));
        Self { paragraphs: mail, plain: plain.into_iter().collect(), patterns }
    }

    pub(super) fn paragraph(&self, english: &str) -> Option<&str> {
        self.paragraphs.get(english).map(String::as_str)
    }

    pub(super) fn translate(&self, sentence: &str) -> Option<String> {
        self.find(sentence, 0)
    }

    fn find(&self, text: &str, depth: usize) -> Option<String> {
        if let Some(translated) = self.plain.get(text) {
            return Some(translated.clone());
        }
        let (values, translated) =
            self.patterns.iter().find_map(|(from, to)| Some((values_of(from, text)?, to)))?;
        let mut literals = translated.split(['{', '}']).step_by(2);
        let mut out = literals.next()?.to_owned();
        for ((kind, value), literal) in values.into_iter().zip(literals) {
            let nested = (kind == "+" && depth < MAX_NESTING).then(|| self.find(value, depth + 1)).flatten();
            out.extend([nested.as_deref().unwrap_or(value), literal]);
        }
        Some(out)
    }
}

/// The kind and the value of each placeholder, if the text matches.
fn values_of<'a>(pattern: &'a str, text: &'a str) -> Option<Vec<(&'a str, &'a str)>> {
    let mut pieces = pattern.split(['{', '}']).peekable();
    let (mut rest, mut values) = (text.strip_prefix(pieces.next()?)?, Vec::new());
    while let (Some(kind), Some(literal)) = (pieces.next(), pieces.next()) {
        let (value, after) = if pieces.peek().is_some() {
            rest.split_once(literal)?
        } else {
            (rest.strip_suffix(literal)?, "")
        };
        if kind == "#" && value.parse::<u64>().is_err() {
            return None;
        }
        values.push((kind, value));
        rest = after;
    }
    Some(values)
}

#[cfg(test)]
mod tests {
    use std::{
        collections::{BTreeMap, BTreeSet},
        fs,
    };

    use super::{super::html, *};

    fn entries() -> [(&'static str, BTreeMap<String, String>); SOURCES.len()] {
        SOURCES.map(|(language, json)| {
            (language, serde_json::from_str::<Source>(json).unwrap().pages.into_iter().collect())
        })
    }

    #[test]
    fn no_language_lacks_a_sentence_that_another_has() {
        let all = entries();
        let sentences: BTreeSet<&String> = all.iter().flat_map(|(_, entries)| entries.keys()).collect();
        let mut missing = Vec::new();
        for (language, entries) in &all {
            let lacking = sentences.iter().filter(|from| entries.get(**from).is_none_or(String::is_empty));
            missing.extend(lacking.map(|from| format!("{language}.json lacks: {from}")));
        }
        assert!(missing.is_empty(), "{}", missing.join("\n"));
    }

    #[test]
    fn translations_keep_their_marks() {
        for (language, entries) in entries() {
            for (from, to) in entries {
                for marks in [['{', '}'], ['[', ']'], ['<', '>']] {
                    assert!(from.matches(marks).eq(to.matches(marks)), "{language}: {to}");
                }
            }
        }
    }

    #[test]
    fn every_sentence_of_the_templates_has_a_translation() {
        let (german, mut missing) = (Catalogue::of("de").unwrap(), Vec::new());
        let without = |text: &str, start: &str, end: &str, by: &str| {
            Vec::from_iter(
                text.split(start).map(|piece| piece.split_once(end).map_or(piece, |(_, rest)| rest)),
            )
            .join(by)
        };
        let account = ["devices", "help", "password", "portal", "security", "self_service", "sign_in", "."]
            .into_iter()
            .flat_map(|directory| fs::read_dir(format!("../../api/web/templates/{directory}")).unwrap())
            .map(|entry| entry.unwrap().path())
            .filter(|file| file.extension().is_some_and(|extension| extension == "html"));
        let console = ["incidents/status", "incidents/status_content", "shell/public_footer"]
            .into_iter()
            .chain(["tickets/request", "tickets/done", "tickets/rate", "tickets/accept"])
            .map(|name| format!("../../../operator/support/console/templates/{name}.html").into());
        for file in account.chain(console).chain(["../../mail/quarantine/templates/digest.html".into()]) {
            let page = fs::read_to_string(file).unwrap().replace("{% endblock %}", "<p>");
            let page = without(&without(&without(&page, "{{", "}}", "7"), "{#", "#}", ""), "{%", "%}", " ");
            html::translate(&page, &mut |sentence| {
                if german.translate(sentence).is_none() {
                    missing.push(sentence.to_owned());
                }
                None
            });
        }
        assert!(missing.is_empty(), "{missing:#?}");
    }

    #[test]
    fn users_text_and_form_values_stay_as_they_are() {
        let kept = "<bdi>Save</bdi><textarea>Save</textarea><p translate=\"no\">Save\n\n&#60;b&#62;</p><input value=\"Save\">";
        let page = html::translate(
            &format!("{kept}<p>Deleted 2 messages.</p><a href=\"/\">Save</a>"),
            &mut |sentence| Catalogue::of("de")?.translate(sentence),
        );
        assert_eq!(page, format!("{kept}<p>2 Nachrichten gelöscht.</p><a href=\"/\">Speichern</a>"));
    }
}
