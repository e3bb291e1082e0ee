//! Passes a message through all filters: the scanners concurrently, then the milters in their order.

use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::{FutureExt as _, future::join_all};

use crate::{
    Action, Error, Finding, OnFailure, Session,
    clamd::Clamd,
    filter::{Client, Filter},
    metrics::FilterMetrics,
    milter::{Draft, Milter},
    rspamd::Rspamd,
    spamd::Spamd,
    verdict_fields::without_verdicts,
};

/// For all filters together. The SMTP server allows 120 seconds for a message, which must also be checked and stored.
const TOTAL_TIMEOUT: Duration = Duration::from_secs(80);

/// The content filters of a node. The default has none.
#[derive(Default)]
pub struct Filters {
    pub(crate) filters: Vec<Filter>,
    pub(crate) metrics: FilterMetrics,
}

/// Which filters see a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Selection {
    /// All that are configured for its kind of mail.
    All,
    /// Of those, the ones whose failure defers mail.
    Required,
}

/// The result of one filter for one message.
#[derive(Debug)]
pub struct Outcome {
    /// `rspamd`, `clamav`, `spamassassin` or `milter/NAME`.
    pub filter: String,
    /// The filter's failure policy.
    pub on_failure: OnFailure,
    /// Its finding, or why there is none.
    pub result: Result<Finding, Error>,
}

impl Outcome {
    /// The result in a word, for the mail log and for metrics.
    pub fn verdict(&self) -> &'static str {
        match &self.result {
            Ok(finding) => finding.action.as_str(),
            Err(Error::TooLarge(_)) => "too_large",
            Err(_) => "error",
        }
    }

    /// Whether the message will not be stored, so that later filters need not run.
    fn is_final(&self) -> bool {
        match &self.result {
            Ok(finding) => matches!(finding.action, Action::Reply(_) | Action::Discard),
            Err(_) => self.on_failure == OnFailure::Defer,
        }
    }
}

/// The results of all filters for one message.
#[derive(Debug)]
pub struct Report {
    /// One for each filter that ran.
    pub outcomes: Vec<Outcome>,
    /// With the milters' changes. If any filter ran, without the verdict fields that the sender supplied.
    pub message: Bytes,
}

impl Filters {
    /// Connects to nothing yet. Fails only if the HTTP client cannot be created.
    pub fn new(config: &quorumail_config::Filters, metrics: FilterMetrics) -> Result<Self, Error> {
        let mut filters = Vec::new();
        if let Some(config) = &config.clamav {
            let client = Client::Clamd(Clamd { address: config.address.clone() });
            filters.push(Filter::new("clamav", client, config.timeout, config.on_failure));
        }
        if let Some(config) = &config.rspamd {
            let client = Client::Rspamd(Rspamd::new(config)?);
            filters.push(Filter::new("rspamd", client, config.timeout, config.on_failure));
        }
        if let Some(config) = &config.spamassassin {
            let client = Client::Spamd(Spamd { address: config.address.clone(), learns: config.learn });
            filters.push(Filter::new("spamassassin", client, config.timeout, config.on_failure));
        }
        for config in &config.milters {
            let client = Client::Milter(Milter { address: config.address.clone(), mail: config.mail });
            let name = format!("milter/{}", config.name);
            filters.push(Filter::new(&name, client, config.timeout, config.on_failure));
        }
        for filter in &filters {
            metrics.declare(&filter.name, filter.on_failure);
        }
        Ok(Self { filters, metrics })
    }

    /// Whether no filter is configured.
    pub fn is_empty(&self) -> bool {
        self.filters.is_empty()
    }

    /// Filters a message with CRLF line ends.
    ///
    /// Forged verdict fields are removed last, because a filter may verify a DKIM signature that covers them.
    pub async fn run(&self, session: &Session, message: &Bytes, selection: Selection) -> Report {
        self.run_from(session, None, message, selection).await
    }

    /// As [`Filters::run`], with the client's forward-confirmed host name.
    pub async fn run_from(
        &self,
        session: &Session,
        client_name: Option<&str>,
        message: &Bytes,
        selection: Selection,
    ) -> Report {
        let deadline = Instant::now() + TOTAL_TIMEOUT;
        let (mut scans, mut milters) = (Vec::new(), Vec::new());
        for filter in &self.filters {
            let scan = match &filter.client {
                _ if selection == Selection::Required && filter.on_failure != OnFailure::Defer => continue,
                Client::Rspamd(rspamd) => rspamd.scan(session, client_name, message).boxed(),
                Client::Clamd(clamd) => clamd.scan(message).boxed(),
                Client::Spamd(spamd) => spamd.scan(session, message).boxed(),
                Client::Milter(milter) => {
                    milters.extend(milter.applies_to(session).then_some((filter, milter)));
                    continue;
                }
            };
            scans.push(self.outcome(filter, deadline, scan));
        }
        let mut outcomes = join_all(scans).await;
        let mut draft = None;
        for (filter, milter) in milters {
            if outcomes.iter().any(Outcome::is_final) {
                break;
            }
            let call = async {
                let draft = match &mut draft {
                    Some(draft) => draft,
                    empty => empty.insert(Draft::new(message)?),
                };
                milter.filter(session, client_name, draft).await
            };
            outcomes.push(self.outcome(filter, deadline, call.boxed()).await);
        }
        let message = match draft {
            Some(draft) => draft.finish(),
            None if outcomes.is_empty() => message.clone(),
            None => without_verdicts(message),
        };
        Report { outcomes, message }
    }

    async fn outcome(
        &self,
        filter: &Filter,
        deadline: Instant,
        call: impl Future<Output = Result<Finding, Error>>,
    ) -> Outcome {
        let begun = Instant::now();
        let result =
            filter.limited(filter.timeout.min(deadline.saturating_duration_since(begun)), call).await;
        let outcome = Outcome { filter: filter.name.clone(), on_failure: filter.on_failure, result };
        self.metrics.scanned(&outcome, begun.elapsed());
        if outcome.result.is_err() {
            filter.scan_failed.notify_waiters();
        }
        outcome
    }
}
