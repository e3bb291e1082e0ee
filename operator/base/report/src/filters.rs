//! The content filters in the weekly check.

use serde::Serialize;

use crate::{Ask, count, document::Tick, prometheus::PrometheusError, span};

/// Virus signatures count as outdated above this age in seconds, as in the alert VirusSignaturesOld.
pub const MAX_SIGNATURE_AGE: i64 = 3 * 86_400;

/// The content filters at the end of the period.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct FilterFigures {
    /// Filters that pass their probe on every node.
    pub passing: Vec<String>,
    /// Filters that fail it on some node.
    pub failing: Vec<String>,
    /// Age of the oldest virus signatures, in seconds.
    pub signature_age_seconds: Option<f64>,
}

/// Sends two queries. `labels` selects the MailCluster.
pub(crate) async fn gather(ask: &Ask<'_>, labels: &str) -> Result<FilterFigures, PrometheusError> {
    let mut figures = FilterFigures::default();
    for (name, up) in ask.by("filter", &format!("min by (filter) (quorumail_filter_up{{{labels}}})")).await? {
        let list = if up > 0.5 { &mut figures.passing } else { &mut figures.failing };
        list.push(name);
    }
    let age = format!("time() - min(quorumail_filter_signatures_timestamp_seconds{{{labels}}})");
    figures.signature_age_seconds = ask.one(&age).await?;
    Ok(figures)
}

/// Lines of the weekly check; none without filters.
pub(crate) fn ticks(figures: &FilterFigures) -> Vec<(Tick, String, String)> {
    let mut ticks = Vec::new();
    let what = "filters pass their probes".to_owned();
    if !figures.failing.is_empty() {
        ticks.push((Tick::No, what, format!("failing: {}", figures.failing.join(", "))));
    } else if !figures.passing.is_empty() {
        ticks.push((Tick::Yes, what, figures.passing.join(", ")));
    }
    let what = format!("virus signatures under {} days old", count(MAX_SIGNATURE_AGE as f64 / 86_400.0));
    if let Some(age) = figures.signature_age_seconds {
        let tick = if age > MAX_SIGNATURE_AGE as f64 { Tick::No } else { Tick::Yes };
        ticks.push((tick, what, format!("{} old", span(age.max(0.0)))));
    } else if figures.passing.iter().chain(&figures.failing).any(|name| name == "clamav") {
        ticks.push((Tick::Unknown, what, "clamd reports no signature date".to_owned()));
    }
    ticks
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_are_checked_only_where_there_are_any() {
        let marks =
            |figures: &FilterFigures| ticks(figures).into_iter().map(|line| line.0).collect::<Vec<_>>();
        assert_eq!(marks(&FilterFigures::default()), []);
        let mut figures = FilterFigures { passing: vec!["clamav".to_owned()], ..FilterFigures::default() };
        assert_eq!(marks(&figures), [Tick::Yes, Tick::Unknown]);
        figures.signature_age_seconds = Some(3600.0);
        assert_eq!(marks(&figures), [Tick::Yes, Tick::Yes]);
        (figures.failing, figures.signature_age_seconds) = (vec!["rspamd".to_owned()], Some(4.0 * 86_400.0));
        assert_eq!(marks(&figures), [Tick::No, Tick::No]);
    }
}
