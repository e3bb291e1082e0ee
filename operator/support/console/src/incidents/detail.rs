//! The page of one incident: the form of the step that is due, its notices and its log.

use std::time::Duration;

use askama::Template;
use axum::{Form, extract::Path};
use jiff::Timestamp;
use quorumail_desk::{
    Desk, DeskError, Role,
    incidents::{self, Delivery, DeliveryState, Incident, Notice, NoticeKind, Phase, STEPS, Verification},
};

use super::forms::Fields;
use crate::{Page, PageError, PageResult, Staff, refused, render};

/// How long the page waits for the facts of the step Verify.
const VERIFY_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Template)]
#[template(path = "incidents/detail.html")]
struct DetailPage {
    page: Page,
    incident: Incident,
    form: Fields,
    error: Option<String>,
    /// What the user typed into a step that somebody else has completed meanwhile.
    unsaved: String,
    verification: Option<Verification>,
    has_confirmed: bool,
    /// Whether all users get its notices by mail.
    is_mailed: bool,
    now: Timestamp,
}

impl DetailPage {
    async fn new(staff: &Staff, incident: Incident, mut form: Fields, error: Option<String>) -> Self {
        let is_stale = form.action().is_some_and(|(action, _)| !action.is_due(&incident));
        let unsaved = if is_stale { form.typed() } else { String::new() };
        if staff.role >= Role::Agent {
            prefill(&staff.desk, &staff.page, &incident, &mut form).await;
        }
        let verification = match incident.status.phase {
            Phase::Verify => Some(incidents::verify(&staff.desk, &incident, VERIFY_TIMEOUT).await),
            _ => None,
        };
        let is_mailed = crate::operations::extra(incidents::users::is_mailed(&staff.desk, &incident.name))
            .await
            == Some(true);
        let has_confirmed = incident.status.confirmations.iter().any(|one| one.by == staff.address);
        let page = staff.page.titled(&incident.spec.title);
        Self {
            page,
            incident,
            form,
            error,
            unsaved,
            verification,
            has_confirmed,
            is_mailed,
            now: Timestamp::now(),
        }
    }

    /// The label of each step, whether it is done, and whether it is due.
    fn steps(&self) -> [(&'static str, bool, bool); 7] {
        let phase = self.incident.status.phase;
        STEPS.map(|step| (incidents::phase_label(step), step < phase, step == phase))
    }

    fn can_update(&self) -> bool {
        (Phase::Troubleshoot..=Phase::Verify).contains(&self.incident.status.phase)
    }

    fn notice_label(&self, notice: &Notice) -> &'static str {
        match notice.kind {
            NoticeKind::Opened => "Automatic notice, not public",
            NoticeKind::Update => "Notice",
            NoticeKind::Summary => "Summary",
            NoticeKind::Maintenance => "Announcement",
        }
    }

    /// The tone and the text of a delivery's badge.
    fn delivery_state(&self, delivery: &Delivery) -> (&'static str, &'static str) {
        match delivery.state {
            DeliveryState::Sent => ("ok", "Sent"),
            DeliveryState::Failed => ("bad", "Failed"),
            DeliveryState::Pending if delivery.error.is_some() => ("warn", "Retrying"),
            DeliveryState::Pending => ("warn", "Waiting"),
        }
    }
}

/// Drafts the step that is due. Public texts are drafted from public facts only.
async fn prefill(desk: &Desk, page: &Page, incident: &Incident, form: &mut Fields) {
    let components = incident.component_labels();
    match incident.status.phase {
        Phase::Assess if !form.is("action", "assess") => {
            let draft = incidents::suggest_assessment(desk, incident).await;
            form.suggest("affected", if draft.everybody { "everybody" } else { "some" });
            form.set_components(&draft.components);
            form.suggest("findings", draft.findings);
        }
        Phase::Notify => {
            let everybody = incident.status.assessment.as_ref().is_some_and(|one| one.everybody);
            let who = if everybody { "All users" } else { "Some users" };
            form.suggest(
                "message",
                format!("{who} currently have problems with {components}. We are working on it."),
            );
        }
        Phase::Troubleshoot if !form.is("action", "troubleshoot") => {
            let draft = incidents::suggest_troubleshooting(desk, incident).await;
            form.suggest("server", draft.server);
            form.suggest("network", draft.network);
            form.suggest("changes", draft.changes);
        }
        Phase::Summarize => {
            let lasted = page.duration(incident.seconds(Timestamp::now()));
            form.suggest(
                "summary",
                format!("The problems with {components} are resolved. They lasted {lasted}."),
            );
        }
        Phase::Review => {
            let after = |at: Timestamp| page.duration(at.duration_since(incident.started()).as_secs());
            let times = [
                ("Staff responded", incident.status.responded.as_ref().map(|time| time.0)),
                ("Users were notified", incident.published().next().map(|notice| notice.time.0)),
                ("The service was back", incident.ended()),
            ];
            let sentences = times.map(|(what, at)| at.map(|at| format!("{what} after {}.", after(at))));
            form.suggest("response", sentences.into_iter().flatten().collect::<Vec<_>>().join(" "));
        }
        _ => {}
    }
    let headline = incident.published().next_back().map(|notice| notice.headline.clone());
    form.suggest("headline", headline.unwrap_or_else(|| format!("Problems with {components}")));
    form.suggest("minutes", "60");
}

pub(super) async fn show(staff: Staff, Path(name): Path<String>) -> PageResult {
    let incident = incidents::get(&staff.desk, &name).await?;
    render(DetailPage::new(&staff, incident, Fields::default(), None).await)
}

pub(super) async fn act(staff: Staff, Path(name): Path<String>, Form(form): Form<Fields>) -> PageResult {
    let incident = incidents::get(&staff.desk, &name).await?;
    let (action, message) = form.action().ok_or_else(|| PageError::invalid("The form names no action."))?;
    match incidents::act(&staff.desk, &staff.address, &name, &action).await {
        Ok(_) => Ok(staff.page.redirect(format!("/incidents/{name}"), message)),
        Err(error @ DeskError::NotFound(_)) => Err(error.into()),
        Err(error) => refused(DetailPage::new(&staff, incident, form, Some(error.to_string())).await),
    }
}

pub(super) async fn mail_all(staff: Staff, Path(name): Path<String>) -> PageResult {
    incidents::users::mail_all(&staff.desk, &staff.address, &name).await?;
    Ok(staff.page.redirect(
        format!("/incidents/{name}"),
        "All users are mailed as soon as the mail service accepts it.",
    ))
}
