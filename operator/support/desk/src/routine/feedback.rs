//! What users wrote in the feedback form of the guides. The mailnodes store one answer for each user and month (UTC).

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::{figures::Month, samples::Share};
use crate::{Desk, DeskError, records::Scan};

/// The lowest score that counts as satisfied.
const SATISFIED: u8 = 4;
/// Comments that a report quotes.
const MAX_COMMENTS: usize = 50;

/// One user's answer.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Answer {
    /// When it was given.
    pub at: Timestamp,
    /// From 1 to 5.
    pub score: u8,
    /// May be empty.
    pub comment: String,
}

/// The feedback of a month.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Feedback {
    /// Answers with a score of 4 or 5.
    pub satisfied: Share,
    /// The latest answers that have a comment, newest first.
    pub comments: Vec<Answer>,
}

pub(super) async fn gather(desk: &Desk, month: Month) -> Result<Feedback, DeskError> {
    let (mut feedback, mut scan) = (Feedback::default(), Scan::prefix(format!("feedback/{month}/")));
    loop {
        let page = desk.records().scan::<Answer>(scan.clone()).await?;
        let next = page.last().filter(|_| page.len() == scan.limit).map(|(key, _)| key.clone());
        feedback.add(page.into_iter().map(|(_, answer)| answer.value));
        match next {
            Some(key) => scan = scan.after(key),
            None => return Ok(feedback),
        }
    }
}

impl Feedback {
    fn add(&mut self, answers: impl IntoIterator<Item = Answer>) {
        for answer in answers {
            self.satisfied.count(answer.score >= SATISFIED);
            self.comments.extend((!answer.comment.is_empty()).then_some(answer));
        }
        self.comments.sort_by_key(|answer| std::cmp::Reverse(answer.at));
        self.comments.truncate(MAX_COMMENTS);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_answer_counts_and_the_latest_comments_are_kept() {
        let mut feedback = Feedback::default();
        feedback.add((0..200).map(|second| Answer {
            at: Timestamp::from_second(second).unwrap(),
            score: (second % 5 + 1) as u8,
            comment: if second % 2 == 0 { second.to_string() } else { String::new() },
        }));
        assert_eq!(feedback.satisfied, Share { good: 80, total: 200 });
        assert_eq!(feedback.comments.len(), MAX_COMMENTS);
        assert_eq!(feedback.comments[0].comment, "198");
    }
}
