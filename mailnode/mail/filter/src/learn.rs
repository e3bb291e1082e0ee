//! Trains the statistical classifiers of rspamd and SpamAssassin.

use bytes::Bytes;

use crate::{
    Error, Filters,
    filter::{Client, Filter},
};

/// A filter did not learn a message.
#[derive(Debug, thiserror::Error)]
#[error("failed to train {filter}: {error}")]
pub struct LearnError {
    /// The filter's name.
    pub filter: String,
    /// The cause.
    pub error: Error,
}

impl Filters {
    /// Whether any filter is configured for training.
    pub fn learns(&self) -> bool {
        self.filters.iter().any(is_trained)
    }

    /// Reports a message as spam or as wanted mail to each filter that is configured for training, within its timeout.
    /// Returns the first error after trying all. A message that a filter already knows is not an error.
    pub async fn learn(&self, is_spam: bool, message: Bytes) -> Result<(), LearnError> {
        let mut first_error = None;
        for filter in self.filters.iter().filter(|filter| is_trained(filter)) {
            let call = async {
                match &filter.client {
                    Client::Rspamd(rspamd) => rspamd.learn(is_spam, &message).await,
                    Client::Spamd(spamd) => spamd.learn(is_spam, &message).await,
                    Client::Clamd(_) | Client::Milter(_) => Ok(()),
                }
            };
            let result = filter.limited(filter.timeout, call).await;
            self.metrics.trained(&filter.name, is_spam, result.is_ok());
            if let Err(error) = result {
                first_error.get_or_insert(LearnError { filter: filter.name.clone(), error });
            }
        }
        first_error.map_or(Ok(()), Err)
    }
}

fn is_trained(filter: &Filter) -> bool {
    match &filter.client {
        Client::Rspamd(rspamd) => rspamd.learns(),
        Client::Spamd(spamd) => spamd.learns,
        Client::Clamd(_) | Client::Milter(_) => false,
    }
}
