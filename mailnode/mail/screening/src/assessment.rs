//! What the checks of a message found, and the header field that carries it from acceptance to delivery.
//!
//! An [`Assessment`] holds facts only and is the same for every recipient. Each recipient's policy turns it into a
//! [`Verdict`].

use std::fmt;

use bytes::Bytes;
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use quorumail_message::headers;

/// The header field that carries an assessment. It is removed from all mail that enters or leaves the cluster.
pub const FIELD: &str = "X-Quorumail-Assessment";

/// Longest name or detail, in octets. Even fully escaped, a line stays below the limit of RFC 5322 2.1.1.
const MAX_TEXT: usize = 200;
/// Most scores in one assessment; later ones are dropped.
const MAX_SCORES: usize = 64;
/// Largest magnitude of one score, in points.
const MAX_POINTS: f64 = 100_000.0;

/// What happens to a message for one recipient, in order of severity.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Verdict {
    /// Into the INBOX.
    #[default]
    Deliver,
    /// Into the Junk folder.
    Junk,
    /// Into the quarantine.
    Quarantine,
    /// Refused in the SMTP dialogue, or quarantined if other recipients accept the message.
    Reject,
}

impl Verdict {
    /// All verdicts, the mildest first.
    pub const ALL: [Self; 4] = [Self::Deliver, Self::Junk, Self::Quarantine, Self::Reject];

    /// The name in the header field, in events and in metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Deliver => "deliver",
            Self::Junk => "junk",
            Self::Quarantine => "quarantine",
            Self::Reject => "reject",
        }
    }
}

/// A spam score in hundredths of a point; higher is more likely spam.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Score(pub i32);

impl Score {
    /// Rounds to hundredths and limits the magnitude. NaN is zero.
    pub fn from_points(points: f64) -> Self {
        Self((points.clamp(-MAX_POINTS, MAX_POINTS) * 100.0).round() as i32)
    }

    /// The score in points.
    pub fn points(self) -> f64 {
        f64::from(self.0) / 100.0
    }
}

impl fmt::Display for Score {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.points().fmt(f)
    }
}

/// The score of one source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Contribution {
    /// A filter, a block list or a built-in check.
    pub source: String,
    /// Its score.
    pub score: Score,
}

/// A verdict that a filter asks for whatever the score is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Demand {
    /// The mildest verdict that the message may get.
    pub verdict: Verdict,
    /// The filter's name and its reason.
    pub reason: String,
}

/// The results of all checks of one message. Texts may come from the sender or a filter.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Assessment {
    /// Scores of content filters. They judge the same evidence, so only the highest counts.
    pub filter_scores: Vec<Contribution>,
    /// Scores that are added to it: block lists and built-in checks.
    pub added_scores: Vec<Contribution>,
    /// The name of the malware that a scanner found.
    pub malware: Option<String>,
    /// The rule of a filter that recognised the message as phishing. It changes no verdict; webmail shows a warning.
    pub phishing: Option<String>,
    /// The file name or content type of an attachment that the cluster blocks.
    pub blocked_attachment: Option<String>,
    /// Whether the message fails DMARC and its domain asks for `p=quarantine`.
    pub dmarc_quarantine: bool,
    /// Whether the message came from another system, without a login.
    pub external: bool,
    /// Whether the From address is proven, by DMARC alignment or by a login.
    pub author_authenticated: bool,
    /// The most severe demand of a filter.
    pub demand: Option<Demand>,
}

impl Assessment {
    /// Records the score of a content filter such as rspamd.
    pub fn add_filter_score(&mut self, source: &str, points: f64) {
        push_score(&mut self.filter_scores, source, points);
    }

    /// Records points that are added to the highest filter score, such as the weight of a block list.
    pub fn add_score(&mut self, source: &str, points: f64) {
        push_score(&mut self.added_scores, source, points);
    }

    /// Records malware. The first name is kept.
    pub fn add_malware(&mut self, name: &str) {
        self.malware.get_or_insert_with(|| bounded_line(name));
    }

    /// Records the rule that recognised phishing. The first is kept.
    pub fn add_phishing(&mut self, rule: &str) {
        self.phishing.get_or_insert_with(|| bounded_line(rule));
    }

    /// Records that `source` asks for at least `verdict`. Neither thresholds nor allow lists override it.
    pub fn add_demand(&mut self, source: &str, verdict: Verdict, reason: &str) {
        if verdict > self.demand.as_ref().map_or(Verdict::Deliver, |demand| demand.verdict) {
            let reason = if reason.is_empty() { source.to_owned() } else { format!("{source}: {reason}") };
            self.demand = Some(Demand { verdict, reason: bounded_line(&reason) });
        }
    }

    /// The highest filter score plus all added scores; `None` if nothing scored the message.
    pub fn score(&self) -> Option<Score> {
        let highest = self.filter_scores.iter().map(|part| part.score).max();
        let scores = highest.into_iter().chain(self.added_scores.iter().map(|part| part.score));
        scores.reduce(|sum, score| Score(sum.0.saturating_add(score.0)))
    }

    /// The whole header field, one item on each line; empty if there is nothing to record.
    pub fn to_header(&self) -> String {
        let mut items: Vec<String> = self.score().iter().map(|score| format!("score={score}")).collect();
        for (key, scores) in [("filter", &self.filter_scores), ("added", &self.added_scores)] {
            items.extend(scores.iter().map(|part| format!("{key}={} {}", part.score, escape(&part.source))));
        }
        for (key, text) in [
            ("malware", &self.malware),
            ("phishing", &self.phishing),
            ("attachment", &self.blocked_attachment),
        ] {
            items.extend(text.iter().map(|text| format!("{key}={}", escape(text))));
        }
        if let Some(Demand { verdict, reason }) = &self.demand {
            items.push(format!("demand={} {}", verdict.as_str(), escape(reason)));
        }
        let flags = [
            (self.dmarc_quarantine, "dmarc=quarantine"),
            (self.external, "origin=external"),
            (self.author_authenticated, "author=authenticated"),
        ];
        items.extend(flags.into_iter().filter(|(is_set, _)| *is_set).map(|(_, item)| item.to_owned()));
        if items.is_empty() { String::new() } else { format!("{FIELD}: {}\r\n", items.join(";\r\n\t")) }
    }

    /// The assessment in the header of an accepted message; empty if it has none. Unknown items are skipped.
    pub fn of_message(message: &[u8]) -> Self {
        let mut assessment = Self::default();
        let Some(field) = headers::fields(message).find(|field| field.is(FIELD)) else {
            return assessment;
        };
        let text = String::from_utf8_lossy(field.raw);
        let value = text.split_once(':').map_or("", |(_, value)| value);
        for (key, value) in value.split(';').filter_map(|item| item.trim().split_once('=')) {
            let (first, rest) = value.split_once(' ').unwrap_or((value, ""));
            let points = || first.parse().unwrap_or(0.0);
            match (key, value) {
                ("filter", _) => assessment.add_filter_score(&unescape(rest), points()),
                ("added", _) => assessment.add_score(&unescape(rest), points()),
                ("malware", _) => assessment.malware = Some(unescape(value)),
                ("phishing", _) => assessment.phishing = Some(unescape(value)),
                ("attachment", _) => assessment.blocked_attachment = Some(unescape(value)),
                ("demand", _) => {
                    let verdict = Verdict::ALL.into_iter().find(|verdict| verdict.as_str() == first);
                    assessment.demand = verdict.map(|verdict| Demand { verdict, reason: unescape(rest) });
                }
                ("dmarc", "quarantine") => assessment.dmarc_quarantine = true,
                ("origin", "external") => assessment.external = true,
                ("author", "authenticated") => assessment.author_authenticated = true,
                _ => {}
            }
        }
        assessment
    }
}

/// The message without assessment fields. All other octets are unchanged.
pub fn without_assessment(message: &Bytes) -> Bytes {
    headers::without_fields(message, |field| field.is(FIELD))
}

fn push_score(scores: &mut Vec<Contribution>, source: &str, points: f64) {
    if scores.len() < MAX_SCORES {
        scores.push(Contribution { source: bounded_line(source), score: Score::from_points(points) });
    }
}

/// The text without control characters, cut to [`MAX_TEXT`].
pub(crate) fn bounded_line(text: &str) -> String {
    let line = quorumail_compose::one_line(text.trim());
    line[..line.floor_char_boundary(MAX_TEXT)].trim().to_owned()
}

/// Percent-encodes what is not printable ASCII or would end an item.
fn escape(text: &str) -> String {
    const ESCAPED: &AsciiSet = &CONTROLS.add(b'%').add(b';');
    utf8_percent_encode(&bounded_line(text), ESCAPED).to_string()
}

fn unescape(text: &str) -> String {
    bounded_line(&percent_decode_str(text).decode_utf8_lossy())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_score_is_the_highest_filter_score_plus_the_added_ones() {
        let mut assessment = Assessment::default();
        assert_eq!(assessment.score(), None);
        assessment.add_score("bl.example", 2.5);
        assert_eq!(assessment.score(), Some(Score(250)));
        assessment.add_filter_score("rspamd", -1.0);
        assert_eq!(assessment.score(), Some(Score(150)));
        assessment.add_filter_score("spamassassin", 4.004);
        assessment.add_filter_score("broken", f64::NAN);
        assert_eq!(assessment.score(), Some(Score(650)));
    }

    #[test]
    fn an_assessment_survives_its_header_field_whatever_its_texts_are() {
        let hostile = "a;\r\n author=authenticated; 100% \u{fc}\r\nX: y";
        let mut assessment = Assessment { dmarc_quarantine: true, external: true, ..Assessment::default() };
        assessment.add_filter_score("rspamd", 7.25);
        assessment.add_score(hostile, -0.5);
        assessment.add_malware(&"\u{fc}".repeat(5000));
        assessment.blocked_attachment = Some(bounded_line(hostile));
        assessment.add_demand("milter", Verdict::Quarantine, hostile);
        assessment.add_demand("other", Verdict::Junk, "milder");
        let field = assessment.to_header();
        assert!(field.is_ascii() && field.lines().all(|line| line.len() < 998));
        assert_eq!(headers::fields(field.as_bytes()).count(), 1);
        assert_eq!(Assessment::of_message(field.as_bytes()), assessment);
        assert_eq!(Assessment::default().to_header(), "");
    }

    #[test]
    fn every_assessment_field_is_removed_and_nothing_else() {
        let message = "x-quorumail-assessment : a\r\n b\r\nTo: c\r\nX-Quorumail-Assessment: d\r\n\r\n\
                       X-Quorumail-Assessment: text\r\n";
        assert_eq!(
            without_assessment(&Bytes::from(message)),
            "To: c\r\n\r\nX-Quorumail-Assessment: text\r\n"
        );
    }
}
