//! The feedback form. Each user has one answer a month among the desk's records, which the monthly report reads.

use askama::Template;
use axum::http::StatusCode;
use quorumail_access::support::{self, SupportDesk};
use quorumail_store::RecordWrite;
use serde::Deserialize;

use crate::portal::{Layout, PageError, PageResult, Submitted, Visit, done, render, render_with_status};

const MAX_COMMENT: usize = 1000;
const SCORES: [(u8, &str); 5] =
    [(5, "Very satisfied"), (4, "Satisfied"), (3, "Neither"), (2, "Dissatisfied"), (1, "Very dissatisfied")];

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Answer {
    score: u8,
    comment: String,
}

#[derive(Template)]
#[template(path = "help/feedback.html")]
struct Page {
    layout: Layout,
    answer: Answer,
}

impl Page {
    fn new(visit: &Visit, answer: Answer) -> Self {
        Self { layout: visit.layout("Give feedback", super::PATH), answer }
    }

    /// Each score with its label, and whether it is chosen.
    fn scores(&self) -> [(u8, &'static str, bool); 5] {
        SCORES.map(|(score, label)| (score, label, score == self.answer.score))
    }
}

async fn desk(visit: &Visit) -> Result<SupportDesk, PageError> {
    let desk = support::desk(&visit.portal.groups, &visit.user.account).await?;
    desk.ok_or_else(|| {
        PageError::not_found("This service has no support desk. Write to your mail administrator.")
    })
}

pub(super) async fn show(visit: Visit) -> PageResult {
    desk(&visit).await?;
    Ok(render(&Page::new(&visit, Answer::default())))
}

pub(super) async fn submit(Submitted(visit, answer): Submitted<Answer>) -> PageResult {
    let comment = answer.comment.trim().replace("\r\n", "\n");
    let problem = if !(1..=5).contains(&answer.score) {
        Some("Choose how satisfied you are.".to_owned())
    } else {
        (comment.chars().count() > MAX_COMMENT)
            .then(|| format!("Shorten the comment to {MAX_COMMENT} characters."))
    };
    if let Some(problem) = problem {
        let page = Page::new(&visit, answer);
        let page = Page { layout: page.layout.with_error(problem), ..page };
        return Ok(render_with_status(StatusCode::UNPROCESSABLE_ENTITY, &page));
    }
    let now = jiff::Timestamp::now();
    let key = format!("feedback/{}/{}", now.strftime("%Y-%m"), visit.user.account.id.0);
    let value = serde_json::json!({ "at": now.to_string(), "score": answer.score, "comment": comment });
    let write = RecordWrite { key, value: Some(value.to_string().into()), version: 0 };
    desk(&visit).await?.records.commit(Vec::new(), vec![write]).await?;
    Ok(done(super::PATH, "Thank you. Your feedback goes into this month's report."))
}
