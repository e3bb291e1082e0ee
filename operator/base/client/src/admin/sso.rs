//! Calls for single sign-on in the console.

use std::{net::IpAddr, time::Duration};

use quorumail_proto::admin::{
    FinishSignOnRequest, GetSignOnFingerprintRequest, StartSignOnRequest, StartSignOnResponse,
    finish_sign_on_response::Outcome, single_sign_on_client::SingleSignOnClient,
};
use tonic::transport::Channel;

use super::{AdminClient, AdminError, Login, Node, accounts::MEMORY_DEADLINE, timed};

/// A node may have to fetch the provider's configuration and keys, within 8 s each.
const START_DEADLINE: Duration = Duration::from_secs(18);
/// It also redeems the code.
const FINISH_DEADLINE: Duration = Duration::from_secs(35);

fn sso(node: &Node) -> SingleSignOnClient<Channel> {
    SingleSignOnClient::new(node.channel.clone())
}

impl AdminClient {
    /// Starts a sign-in at the cluster's identity provider, which returns the browser to `redirect_uri`.
    pub async fn start_sign_on(&self, redirect_uri: &str) -> Result<StartSignOnResponse, AdminError> {
        let request = StartSignOnRequest { redirect_uri: redirect_uri.to_owned() };
        let (_, answer) = self
            .any_node(START_DEADLINE, |node, deadline| {
                let (mut node, request) = (sso(node), timed(request.clone(), deadline));
                async move { node.start_sign_on(request).await }
            })
            .await?;
        Ok(answer)
    }

    /// Finishes it, with the query string that the browser returned with. Any one live node can answer.
    pub async fn finish_sign_on(
        &self,
        redirect_uri: &str,
        flow: &str,
        query: &str,
        client_ip: IpAddr,
    ) -> Result<Login, AdminError> {
        let request = FinishSignOnRequest {
            redirect_uri: redirect_uri.to_owned(),
            flow: flow.to_owned(),
            query: query.to_owned(),
            client_ip: client_ip.to_string(),
        };
        let (_, answer) = self
            .any_node(FINISH_DEADLINE, |node, deadline| {
                let (mut node, request) = (sso(node), timed(request.clone(), deadline));
                async move { node.finish_sign_on(request).await }
            })
            .await?;
        match answer.outcome() {
            Outcome::Accepted => {
                Ok(Login::Accepted { address: answer.address, fingerprint: answer.fingerprint })
            }
            Outcome::Refused => Ok(Login::Refused),
            Outcome::Throttled => Ok(Login::Throttled),
            Outcome::Unavailable => Err(AdminError::Unreachable(
                "single sign-on failed temporarily; see the mailnodes' logs".to_owned(),
            )),
        }
    }

    /// As [`Self::credential_fingerprint`], for a session that began with single sign-on and so needs no password.
    pub async fn sign_on_fingerprint(&self, address: &str) -> Result<Option<String>, AdminError> {
        let request = GetSignOnFingerprintRequest { address: address.to_owned() };
        let (_, answer) = self
            .any_node(MEMORY_DEADLINE, |node, deadline| {
                let (mut node, request) = (sso(node), timed(request.clone(), deadline));
                async move { node.get_sign_on_fingerprint(request).await }
            })
            .await?;
        Ok(Some(answer.fingerprint).filter(|fingerprint| !fingerprint.is_empty()))
    }
}
