//! Compares what a caller says with the facts in `Mailbox.spec.identity`.

use quorumail_crds::{mailbox::Identity, supportdesk::IdentityFact};

/// Fewest digits of a national number that may stand for an international one.
const MIN_NATIONAL_DIGITS: usize = 6;

/// One of the recorded facts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fact {
    /// `postalAddress`.
    PostalAddress,
    /// `phone`.
    Phone,
    /// `memberNumber`.
    MemberNumber,
}

impl Fact {
    pub(super) const ALL: [Self; 3] = [Self::PostalAddress, Self::Phone, Self::MemberNumber];

    /// Its name for staff.
    pub fn label(self) -> &'static str {
        match self {
            Self::PostalAddress => "Postal address",
            Self::Phone => "Phone number",
            Self::MemberNumber => "Member number",
        }
    }

    /// Its field in the resource.
    pub fn key(self) -> &'static str {
        match self {
            Self::PostalAddress => "postalAddress",
            Self::Phone => "phone",
            Self::MemberNumber => "memberNumber",
        }
    }

    /// Its value. One with nothing to compare, such as `-`, counts as missing.
    pub fn of(self, identity: &Identity) -> Option<&str> {
        match self {
            Self::PostalAddress => identity.postal_address.as_deref().filter(|text| !plain(text).is_empty()),
            Self::Phone => identity.phone.as_deref().filter(|text| !Phone::parse(text).digits.is_empty()),
            Self::MemberNumber => identity.member_number.as_deref().filter(|text| !plain(text).is_empty()),
        }
    }

    fn matches(self, recorded: &Identity, stated: &Identity) -> bool {
        let (Some(recorded), Some(stated)) = (self.of(recorded), self.of(stated)) else { return false };
        match self {
            Self::Phone => Phone::parse(recorded).matches(&Phone::parse(stated)),
            Self::PostalAddress | Self::MemberNumber => plain(recorded) == plain(stated),
        }
    }
}

/// The sets of facts that verify this caller: those of the `chosen` that are recorded in full. By default, all recorded
/// facts, unless that is only a phone number, which proves nothing.
pub(super) fn alternatives(chosen: &[Vec<IdentityFact>], recorded: &Identity) -> Vec<Vec<Fact>> {
    let known: Vec<_> = Fact::ALL.into_iter().filter(|fact| fact.of(recorded).is_some()).collect();
    let find =
        |wanted: &IdentityFact| known.iter().copied().find(|fact| serde_json::json!(wanted) == fact.key());
    let mut sets: Vec<Vec<Fact>> = chosen.iter().filter_map(|set| set.iter().map(find).collect()).collect();
    if chosen.is_empty() && known != [Fact::Phone] {
        sets.push(known);
    }
    sets.retain(|set| !set.is_empty());
    sets
}

/// The first set that the caller has stated correctly.
pub(super) fn matching<'a>(
    sets: &'a [Vec<Fact>],
    recorded: &Identity,
    stated: &Identity,
) -> Option<&'a Vec<Fact>> {
    sets.iter().find(|set| set.iter().all(|fact| fact.matches(recorded, stated)))
}

/// Letters and digits only. Upper case, because that also makes `ß` and `ss` equal.
fn plain(text: &str) -> String {
    text.chars().filter(|c| c.is_alphanumeric()).flat_map(char::to_uppercase).collect()
}

struct Phone {
    /// Without leading zeros.
    digits: String,
    is_international: bool,
}

impl Phone {
    fn parse(text: &str) -> Self {
        let digits: String = text.replace("(0)", "").chars().filter(char::is_ascii_digit).collect();
        let is_international = text.contains('+') || digits.starts_with("00");
        Self { digits: digits.trim_start_matches('0').to_owned(), is_international }
    }

    fn matches(&self, other: &Self) -> bool {
        self.digits == other.digits || self.is_national_form_of(other) || other.is_national_form_of(self)
    }

    /// ITU-T E.164: a country code has one to three digits.
    fn is_national_form_of(&self, full: &Self) -> bool {
        full.is_international
            && !self.is_international
            && self.digits.len() >= MIN_NATIONAL_DIGITS
            && full.digits.strip_suffix(&self.digits).is_some_and(|country| country.len() <= 3)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn questions(recorded: &Identity) -> Vec<Fact> {
        alternatives(&[], recorded).concat()
    }

    fn all_match(recorded: &Identity, stated: &Identity) -> bool {
        matching(&alternatives(&[], recorded), recorded, stated).is_some()
    }

    fn identity(postal_address: &str, phone: &str, member_number: &str) -> Identity {
        let [postal_address, phone, member_number] =
            [postal_address, phone, member_number].map(|text| Some(text.to_owned()));
        Identity { postal_address, phone, member_number }
    }

    #[test]
    fn spacing_case_and_punctuation_do_not_count_but_every_fact_does() {
        let recorded = identity("Große Straße 12,\n10115 Berlin", "+49 30 5550123", "M-0042");
        for (stated, expected) in [
            (identity("grosse strasse 12 10115 berlin", "030/555 01 23", "m 0042"), true),
            (identity("Große Straße 13, 10115 Berlin", "030/555 01 23", "M-0042"), false),
            (identity("Große Straße 12", "030/555 01 23", "M-0042"), false),
            (identity("Große Straße 12, 10115 Berlin", "030/555 01 23", "M-0043"), false),
            (identity("Große Straße 12, 10115 Berlin", "", "M-0042"), false),
            (Identity::default(), false),
        ] {
            assert_eq!(all_match(&recorded, &stated), expected, "{stated:?}");
        }
    }

    #[test]
    fn a_phone_number_may_be_stated_with_or_without_its_country_code() {
        for (a, b, expected) in [
            ("+44 (0)20 7946 0958", "020 7946 0958", true),
            ("+44 20 7946 0958", "0044-20-79460958", true),
            ("+1 (202) 555-0143", "202.555.0143", true),
            ("+44 20 7946 0958", "+49 20 7946 0958", false),
            ("+44 20 7946 0958", "7946 0958", false),
            ("020 7946 0958", "7946 0958", false),
            ("+44 20 7946 0958", "020 7946 0959", false),
        ] {
            let (x, y) = (Phone::parse(a), Phone::parse(b));
            assert_eq!((x.matches(&y), y.matches(&x)), (expected, expected), "{a} and {b}");
        }
    }

    #[test]
    fn placeholders_and_a_phone_number_alone_verify_nobody() {
        for recorded in [Identity::default(), identity("-", "n/a", " "), identity("", "+1 202 555 0143", "")]
        {
            assert!(questions(&recorded).is_empty() && !all_match(&recorded, &recorded), "{recorded:?}");
        }
        assert_eq!(questions(&identity("", "", "42")), [Fact::MemberNumber]);
    }
}
