//! Calls for keep periods.

use quorumail_opaque::boxed;
use quorumail_proto::{
    admin::{
        KeepPeriod, ListKeepPeriodsRequest, SetKeepPeriodRequest, keep_periods_client::KeepPeriodsClient,
    },
    message,
};

use super::{AdminClient, AdminError, READ_DEADLINE, WRITE_DEADLINE, references::if_supported, timed};

impl AdminClient {
    /// The periods of all live and deleted mailboxes that have one. Older mailnodes have none.
    pub async fn keep_periods(&self) -> Result<Vec<KeepPeriod>, AdminError> {
        let mut all: Vec<KeepPeriod> = Vec::new();
        loop {
            let after = all.last().map_or(0, |last| last.id);
            let answer = self.any_node(READ_DEADLINE, |node, deadline| {
                let mut node = KeepPeriodsClient::new(node.channel.clone());
                let request = timed(message!(ListKeepPeriodsRequest { after }), deadline);
                async move { node.list_keep_periods(request).await }
            });
            match if_supported(answer.await)? {
                Some(page) if !page.periods.is_empty() => all.extend(page.periods),
                _ => return Ok(all),
            }
        }
    }

    /// Lengthens the period of a mailbox, or shortens the one that it `replaces`. Returns the years in force.
    #[boxed]
    pub async fn set_keep_period(&self, mailbox: &str, years: u32, replaces: u32) -> Result<u32, AdminError> {
        let request = message!(SetKeepPeriodRequest { mailbox: mailbox.to_owned(), years, replaces });
        let answer = self.any_node(WRITE_DEADLINE, |node, deadline| {
            let mut node = KeepPeriodsClient::new(node.channel.clone());
            let request = timed(request.clone(), deadline);
            async move { node.set_keep_period(request).await }
        });
        Ok(answer.await?.1.years)
    }
}
