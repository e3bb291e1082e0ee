//! Calls for the reports that other mail systems sent about a domain.

use quorumail_opaque::boxed;
use quorumail_proto::admin::{
    DomainReports, GetDomainReportsRequest, RestoreReportRequest, reports_client::ReportsClient,
};
use tonic::transport::Channel;

use super::{AdminClient, AdminError, Node, READ_DEADLINE, WRITE_DEADLINE, timed};

/// A response whose texts all have their greatest length is below this.
const MAX_RESPONSE_BYTES: usize = 32 << 20;

fn reports(node: &Node) -> ReportsClient<Channel> {
    ReportsClient::new(node.channel.clone()).max_decoding_message_size(MAX_RESPONSE_BYTES)
}

impl AdminClient {
    /// The sum of the reports about a domain.
    #[boxed]
    pub async fn domain_reports(
        &self,
        request: GetDomainReportsRequest,
    ) -> Result<DomainReports, AdminError> {
        let (_, answer) = self
            .any_node(READ_DEADLINE, |node, deadline| {
                let (mut node, request) = (reports(node), timed(request.clone(), deadline));
                async move { node.get_domain_reports(request).await }
            })
            .await?;
        Ok(answer)
    }

    /// Puts a report of a backup back; whether it was added.
    pub async fn restore_report(&self, request: RestoreReportRequest) -> Result<bool, AdminError> {
        let (_, answer) = self
            .any_node(WRITE_DEADLINE, |node, deadline| {
                let (mut node, request) = (reports(node), timed(request.clone(), deadline));
                async move { node.restore_report(request).await }
            })
            .await?;
        Ok(answer.added)
    }
}
