//! Reports who complies with the sign-in rules, and restores enrolment periods.

use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _};
use quorumail_access::{
    auth::{Authenticator, PasswordState},
    credential::Credential,
    groups::{self, DIRECTORY, Groups},
};
use quorumail_opaque::async_impl;
use quorumail_proto::{
    admin::{
        AccountCompliance, ListComplianceRequest, ListComplianceResponse, RestoreEnrolmentsRequest,
        RestoreEnrolmentsResponse,
        account_compliance::Protection,
        sign_in_policy_server::{SignInPolicy, SignInPolicyServer},
    },
    message,
};
use quorumail_store::{Operation, Timestamp};
use tonic::{Request, Response, Status};

use crate::{TIMEOUT, accounts::CONCURRENT_RESTORES, failed, unreadable};

/// The revision of the temporary mailboxes of probes.
const PROBE_REVISION: &str = "probe";

/// The service of `sign_in.proto`.
pub struct SignInService {
    groups: Arc<Groups>,
    auth: Arc<Authenticator>,
}

impl SignInService {
    /// The tonic service.
    pub fn server(groups: Arc<Groups>, auth: Arc<Authenticator>) -> SignInPolicyServer<Self> {
        SignInPolicyServer::new(Self { groups, auth })
    }

    fn compliance(&self, account: &Credential) -> AccountCompliance {
        let (state, has_password) = (self.auth.policy().state_of(account), !account.hash().is_empty());
        let (protection, deadline) = match state {
            PasswordState::Disabled => (Protection::SingleSignOnOnly, 0),
            _ if !has_password => (Protection::NoPassword, 0),
            PasswordState::Enrolling(deadline) => (Protection::Enrolling, deadline.0),
            PasswordState::Overdue(deadline) => (Protection::Overdue, deadline.0),
            _ if account.totp().is_some() => (Protection::SecondFactor, 0),
            _ => (Protection::PasswordOnly, 0),
        };
        let rules = self.groups.directory().sign_in_rules(account.record.id);
        let should_be_disabled = has_password && rules.is_some_and(|rules| rules.passwords_disabled);
        message!(AccountCompliance {
            address: account.record.address.key(),
            protection: protection.into(),
            deadline,
            has_policy: rules.is_some(),
            lacks_single_sign_on: should_be_disabled && state != PasswordState::Disabled,
        })
    }
}

#[async_impl]
impl SignInPolicy for SignInService {
    async fn list_compliance(
        &self,
        _: Request<ListComplianceRequest>,
    ) -> Result<Response<ListComplianceResponse>, Status> {
        self.groups.directory_is_current().await.map_err(unreadable)?;
        let mut records = self.groups.directory().mailboxes();
        records.retain(|record| {
            let is_usable = !record.suspended && (record.permissions.login || record.permissions.send);
            is_usable && record.revision != PROBE_REVISION
        });
        let found = records.iter().filter_map(|record| self.auth.credential(Some(&record.address)));
        let accounts: Vec<_> = found.map(|account| self.compliance(&account)).collect();
        Ok(Response::new(message!(ListComplianceResponse { accounts })))
    }

    async fn restore_enrolments(
        &self,
        request: Request<RestoreEnrolmentsRequest>,
    ) -> Result<Response<RestoreEnrolmentsResponse>, Status> {
        self.groups.directory_is_current().await.map_err(unreadable)?;
        let (directory, mut proposals) = (self.groups.directory(), Vec::new());
        for (address, since) in request.into_inner().starts {
            let record = address.parse().ok().and_then(|address| directory.login(&address));
            if let Some(record) = record.filter(|record| directory.sign_in_rules(record.id).is_some()) {
                let operation = Operation::RestoreEnrolment { mailbox: record.id, since: Timestamp(since) };
                let id = groups::random_command();
                proposals.push(self.groups.execute(DIRECTORY, id, operation, Bytes::new(), TIMEOUT));
            }
        }
        let outcomes = futures::stream::iter(proposals).buffer_unordered(CONCURRENT_RESTORES);
        outcomes.try_collect::<Vec<_>>().await.map_err(failed)?;
        Ok(Response::new(RestoreEnrolmentsResponse::default()))
    }
}
