//! How a region writes a date and a time. Webmail chooses the region in the same way, in `app/texts/region.js`.

/// Patterns for `strftime`. None has ". ", which would end a sentence for the translation.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Layout {
    pub(super) date: &'static str,
    pub(super) separator: &'static str,
    pub(super) clock: &'static str,
}

impl Layout {
    const fn new(date: &'static str, separator: &'static str, clock: &'static str) -> Self {
        Self { date, separator, clock }
    }

    /// Whether it has the English names of the months.
    pub(super) fn has_names(&self) -> bool {
        self.date.contains("%b")
    }
}

/// After CLDR, by language tag in lower case. Only English has names of months.
const LAYOUTS: &[(&[&str], Layout)] = &[
    (&["en-us", "en-ca", "en-ph"], Layout::new("%b %-d, %Y", ", ", "%-I:%M %p")),
    (&["en-au", "en-in", "en-nz", "en-sg"], Layout::new("%-d %b %Y", ", ", "%-I:%M %P")),
    (&["en", ""], Layout::new("%-d %b %Y", ", ", "%H:%M")),
    (&["es-co", "es-mx", "es-us", "hi"], Layout::new("%d/%m/%Y", ", ", "%-I:%M %P")),
    (&["fr-ca", "lt", "sv"], Layout::new("%Y-%m-%d", " ", "%H:%M")),
    (&["ja", "zh"], Layout::new("%Y/%m/%d", " ", "%H:%M")),
    (&["hu", "ko"], Layout::new("%Y.%m.%d", " ", "%H:%M")),
    (&["nl-be"], OTHER_LAYOUT),
    (&["nl"], Layout::new("%d-%m-%Y", ", ", "%H:%M")),
    (
        &[
            "bg", "cs", "da", "de", "et", "fi", "fr-ch", "hr", "is", "it-ch", "lv", "nb", "nn", "no", "pl",
            "ro", "ru", "sk", "sl", "sr", "tr", "uk",
        ],
        Layout::new("%d.%m.%Y", ", ", "%H:%M"),
    ),
];
const OTHER_LAYOUT: Layout = Layout::new("%d/%m/%Y", ", ", "%H:%M");

/// The language of a tag.
pub(super) fn primary(tag: &str) -> &str {
    tag.split_once('-').map_or(tag, |(language, _)| language)
}

/// The layout for a browser's languages, in lower case, and the language that the user has set.
pub(super) fn layout(accepted: &[String], chosen: Option<&str>) -> &'static Layout {
    let mut accepted = accepted.iter().map(String::as_str);
    // English is read everywhere, so choosing it says nothing about the region. Choosing another language does.
    let tag = match chosen.filter(|language| *language != "en") {
        Some(language) => accepted.find(|tag| primary(tag) == language).unwrap_or(language),
        None => accepted.next().unwrap_or_default(),
    };
    let find = |wanted: &str| LAYOUTS.iter().find(|(tags, _)| tags.contains(&wanted));
    find(tag).or_else(|| find(primary(tag))).map_or(&OTHER_LAYOUT, |(_, layout)| layout)
}

#[cfg(test)]
mod tests {
    use crate::{Locale, Preferences};

    #[test]
    fn times_follow_the_region_also_where_its_language_is_missing() {
        let at = "2027-02-03T14:05:00Z".parse::<jiff::Timestamp>().unwrap().as_millisecond();
        for (header, chosen, text) in [
            ("", None, "3 Feb 2027, 14:05 UTC"),
            ("en-GB,en;q=0.9", None, "3 Feb 2027, 14:05 UTC"),
            ("en-US,en;q=0.9", None, "Feb 3, 2027, 2:05 PM UTC"),
            ("sv-SE, en-US;q=0.8", None, "2027-02-03 14:05 UTC"),
            ("ja;q=1", None, "2027/02/03 14:05 UTC"),
            ("nl-BE", None, "03/02/2027, 14:05 UTC"),
            ("nl-NL,en-US", Some("en"), "03-02-2027, 14:05 UTC"),
            ("en-US", Some("de"), "03.02.2027, 14:05 UTC"),
            ("en-US,fr-CA", Some("fr"), "2027-02-03 14:05 UTC"),
            ("xx;;", None, "03/02/2027, 14:05 UTC"),
            ("%Q-;;,*", None, "3 Feb 2027, 14:05 UTC"),
        ] {
            let language = chosen.unwrap_or_default().to_owned();
            let locale = Locale::new(&Preferences { language, ..Preferences::of_browser(header) });
            assert_eq!(locale.time(at), text, "{header}");
        }
    }
}
