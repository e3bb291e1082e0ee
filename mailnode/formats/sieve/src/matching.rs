//! Comparators (RFC 4790) and match types (RFC 5228 2.7, RFC 5231).

use std::{borrow::Cow, cmp::Ordering, ops::Range};

use crate::{
    limits::{Budget, MAX_CAPTURE, MAX_VARIABLE_BYTES},
    posix_regex::RegexCache,
};

/// The work of one comparison, besides that for its bytes.
const COMPARISON_WORK: usize = 64;
/// Bytes that a substring search handles for one unit of work.
const SEARCHED_BYTES_PER_WORK: usize = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Comparator {
    Octet,
    AsciiCasemap,
    AsciiNumeric,
    UnicodeCasemap,
}

impl Comparator {
    pub(crate) fn ignores_case(self) -> bool {
        self != Self::Octet
    }

    fn normalize<'a>(self, text: &'a str, budget: &mut Budget) -> Result<Cow<'a, str>, String> {
        let is_slow = self == Self::UnicodeCasemap && !text.is_ascii();
        if self != Self::Octet {
            budget.spend(if is_slow { text.len() * 8 } else { text.len() / SEARCHED_BYTES_PER_WORK })?;
        }
        Ok(match self {
            Self::Octet | Self::AsciiNumeric => text.into(),
            Self::AsciiCasemap => text.to_ascii_uppercase().into(),
            Self::UnicodeCasemap => quorumail_text::fold(text).into(),
        })
    }

    /// The texts in a form in which [`Comparator::Octet`] compares them as this one does, unless this one is numeric.
    pub(crate) fn fold_all(self, texts: &[String], budget: &mut Budget) -> Result<Vec<String>, String> {
        texts.iter().map(|text| self.normalize(text, budget).map(Cow::into_owned)).collect()
    }

    /// Orders normalized strings.
    fn order(self, value: &str, key: &str) -> Ordering {
        if self == Self::AsciiNumeric { number(value).cmp(&number(key)) } else { value.cmp(key) }
    }
}

/// Sorts like the leading number. RFC 4790 9.1.1: text without one is positive infinity.
fn number(text: &str) -> (usize, &str) {
    match &text[..text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len())] {
        "" => (usize::MAX, ""),
        digits => (digits.trim_start_matches('0').len(), digits.trim_start_matches('0')),
    }
}

/// The orderings of a value and a key that satisfy a relational operator.
pub(crate) type Relation = &'static [Ordering];

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum MatchType {
    Is,
    Contains,
    /// Like `Contains`, but not within a word. Only in an organisation's rule.
    Words,
    Matches,
    Regex,
    Value(Relation),
    Count(Relation),
}

/// Compares each value with each key. `None` if no pair matches; otherwise the match variables, which are empty for
/// a match type that sets none.
pub(crate) fn find_match(
    (comparator, match_type): (Comparator, MatchType),
    values: &[String],
    keys: &[String],
    regexes: &mut RegexCache,
    budget: &mut Budget,
) -> Result<Option<Vec<String>>, String> {
    let values = match match_type {
        MatchType::Regex => return find_regex(comparator, values, keys, regexes, budget),
        MatchType::Count(_) => &[values.len().to_string()][..],
        _ => values,
    };
    let keys = keys.iter().map(|key| comparator.normalize(key, budget)).collect::<Result<Vec<_>, _>>()?;
    for original in values {
        let value = comparator.normalize(original, budget)?;
        for key in &keys {
            budget.spend(COMPARISON_WORK + key.len() + value.len() / SEARCHED_BYTES_PER_WORK)?;
            let matches = match match_type {
                MatchType::Contains => memchr::memmem::find(value.as_bytes(), key.as_bytes()).is_some(),
                MatchType::Words => contains_words(&value, key, budget)?,
                MatchType::Value(relation) | MatchType::Count(relation) => {
                    relation.contains(&comparator.order(&value, key))
                }
                MatchType::Matches => {
                    let Some(ranges) = wildcards(value.as_bytes(), key.as_bytes(), budget)? else { continue };
                    // Unicode folding moves the offsets.
                    let moved = comparator == Comparator::UnicodeCasemap && !original.is_ascii();
                    return Ok(Some(captures(if moved { &value } else { original }, ranges)));
                }
                MatchType::Is | MatchType::Regex => comparator.order(&value, key).is_eq(),
            };
            if matches {
                return Ok(Some(Vec::new()));
            }
        }
    }
    Ok(None)
}

/// Whether the key occurs in the value without starting or ending inside a word.
fn contains_words(value: &str, key: &str, budget: &mut Budget) -> Result<bool, String> {
    let joins = |left: &str, right: &str| left.ends_with(is_in_word) && right.starts_with(is_in_word);
    let (finder, mut from) = (memchr::memmem::Finder::new(key), 0);
    while let Some(offset) = finder.find(&value.as_bytes()[from..]) {
        let start = from + offset;
        if !joins(&value[..start], key) && !joins(key, &value[start + key.len()..]) {
            return Ok(true);
        }
        budget.spend(key.len())?;
        // Occurrences may overlap.
        from = start + 1;
    }
    Ok(false)
}

/// Whether the character forms one word with adjacent letters and digits.
fn is_in_word(c: char) -> bool {
    match u32::from(c) {
        // Combining accents, which folding separates from their letters.
        0x300..=0x36f => true,
        // Thai, Lao, Tibetan, Myanmar, Khmer, Chinese, Japanese and Korean do not end every word with a space.
        0xe00..=0x109f
        | 0x1100..=0x11ff
        | 0x1780..=0x17ff
        | 0x2e80..=0x9fff
        | 0xac00..=0xd7ff
        | 0x20000.. => false,
        _ => c.is_alphanumeric(),
    }
}

fn find_regex(
    comparator: Comparator,
    values: &[String],
    keys: &[String],
    regexes: &mut RegexCache,
    budget: &mut Budget,
) -> Result<Option<Vec<String>>, String> {
    for key in keys.iter().filter(|_| !values.is_empty()) {
        let pattern = regexes.get(key, comparator.ignores_case(), budget)?;
        for value in values {
            budget.spend(COMPARISON_WORK)?;
            let worst_case = value.len().saturating_mul(pattern.weight);
            if let Some(groups) = budget.search(worst_case, || pattern.regex.captures(value))? {
                let ranges = groups.iter().map(|group| group.map_or(0..0, |group| group.range()));
                return Ok(Some(captures(value, ranges.collect())));
            }
        }
    }
    Ok(None)
}

fn captures(value: &str, ranges: Vec<Range<usize>>) -> Vec<String> {
    let text = |Range { start, end }: Range<usize>| {
        String::from_utf8_lossy(&value.as_bytes()[start..end.min(start + MAX_VARIABLE_BYTES)]).into_owned()
    };
    ranges.into_iter().take(MAX_CAPTURE + 1).map(text).collect()
}

/// The octets between two stars of a pattern; `None` is a question mark.
type Segment = Vec<Option<u8>>;

fn segments(pattern: &[u8]) -> Vec<Segment> {
    let (mut segments, mut current) = (Vec::new(), Segment::new());
    let mut octets = pattern.iter().copied();
    while let Some(octet) = octets.next() {
        match octet {
            b'*' => segments.push(std::mem::take(&mut current)),
            b'?' => current.push(None),
            b'\\' => current.push(octets.next().or(Some(octet))),
            _ => current.push(Some(octet)),
        }
    }
    segments.push(current);
    segments
}

/// Matches a pattern without backtracking. Returns the range of the whole value, then that of each wildcard. RFC 5229
/// 3.2: each star matches as little as it can.
fn wildcards(value: &[u8], pattern: &[u8], budget: &mut Budget) -> Result<Option<Vec<Range<usize>>>, String> {
    // Most values fail at the pattern's literal end, and that check needs no allocation.
    if pattern
        .rsplit(|octet| matches!(octet, b'*' | b'?' | b'\\'))
        .next()
        .is_some_and(|end| !value.ends_with(end))
    {
        return Ok(None);
    }
    let segments = segments(pattern);
    let mut ranges: Vec<_> = std::iter::once(0..value.len()).collect();
    let mut at = 0;
    for (number, segment) in segments.iter().enumerate() {
        let Some(latest) = value.len().checked_sub(segment.len()).filter(|latest| *latest >= at) else {
            return Ok(None);
        };
        let fits = |start: &usize| {
            segment
                .iter()
                .zip(&value[*start..])
                .all(|(wanted, octet)| wanted.is_none_or(|wanted| wanted == *octet))
        };
        let start = if number == 0 {
            Some(0).filter(fits)
        } else if number + 1 == segments.len() {
            Some(latest).filter(fits)
        } else if let Some(literal) = segment.iter().copied().collect::<Option<Vec<u8>>>() {
            budget.spend(COMPARISON_WORK)?;
            memchr::memmem::find(&value[at..], &literal).map(|offset| at + offset)
        } else {
            budget.spend((latest - at).saturating_mul(segment.len()) / 2)?;
            (at..=latest).find(fits)
        };
        let Some(start) = start else { return Ok(None) };
        if number > 0 {
            ranges.push(at..start);
        }
        let marks = (start..).zip(segment).filter(|(_, wanted)| wanted.is_none());
        ranges.extend(marks.map(|(offset, _)| offset..offset + 1));
        at = start + segment.len();
    }
    Ok((at == value.len()).then_some(ranges))
}
