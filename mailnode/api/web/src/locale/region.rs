//! How a region writes a date and a time. Webmail chooses the region in the same way, in `app/texts/region.js`.

/// Layouts for `strftime`, after CLDR, by language tag in lower case. Only English has names of months. No layout has
/// ". ", which would end a sentence for the translation.
const LAYOUTS: &[(&[&str], &str)] = &[
    (&["en-us", "en-ca", "en-ph"], "%b %-d, %Y, %-I:%M %p %Z"),
    (&["en-au", "en-in", "en-nz", "en-sg"], "%-d %b %Y, %-I:%M %P %Z"),
    (&["en", "*", ""], "%-d %b %Y, %H:%M %Z"),
    (&["es-co", "es-mx", "es-us", "hi"], "%d/%m/%Y, %-I:%M %P %Z"),
    (&["fr-ca", "lt", "sv"], "%Y-%m-%d %H:%M %Z"),
    (&["ja", "zh"], "%Y/%m/%d %H:%M %Z"),
    (&["hu", "ko"], "%Y.%m.%d %H:%M %Z"),
    (&["nl-be"], OTHER_LAYOUT),
    (&["nl"], "%d-%m-%Y, %H:%M %Z"),
    (
        &[
            "bg", "cs", "da", "de", "et", "fi", "fr-ch", "hr", "is", "it-ch", "lv", "nb", "nn", "no", "pl",
            "ro", "ru", "sk", "sl", "sr", "tr", "uk",
        ],
        "%d.%m.%Y, %H:%M %Z",
    ),
];
const OTHER_LAYOUT: &str = "%d/%m/%Y, %H:%M %Z";

/// The language of a tag.
pub(super) fn primary(tag: &str) -> &str {
    tag.split_once('-').map_or(tag, |(language, _)| language)
}

/// The layout for a browser's languages, in lower case, and the language that the user has set.
pub(super) fn time_layout(accepted: &[String], chosen: Option<&str>) -> &'static str {
    let mut accepted = accepted.iter().map(String::as_str);
    // English is read everywhere, so choosing it says nothing about the region. Choosing another language does.
    let tag = match chosen.filter(|language| *language != "en") {
        Some(language) => accepted.find(|tag| primary(tag) == language).unwrap_or(language),
        None => accepted.next().unwrap_or_default(),
    };
    let find = |wanted: &str| LAYOUTS.iter().find(|(tags, _)| tags.contains(&wanted));
    find(tag).or_else(|| find(primary(tag))).map_or(OTHER_LAYOUT, |(_, layout)| layout)
}

#[cfg(test)]
mod tests {
    use jiff::{Timestamp, tz::TimeZone};

    use super::*;

    #[test]
    fn times_follow_the_region_also_where_its_language_is_missing() {
        let at = "2027-02-03T14:05:00Z".parse::<Timestamp>().unwrap().to_zoned(TimeZone::UTC);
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
            ("%Q-;;", None, "03/02/2027, 14:05 UTC"),
        ] {
            let layout = time_layout(&super::super::accepted_tags(header), chosen);
            assert_eq!(at.strftime(layout).to_string(), text, "{header}");
        }
    }
}
