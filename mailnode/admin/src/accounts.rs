//! Logins and passwords of mailboxes, for the console and the CLI.

use std::sync::Arc;

use quorumail_access::{
    auth::{Authenticator, Failure},
    groups::Groups,
};
use quorumail_proto::admin::{
    GetCredentialFingerprintRequest, GetCredentialFingerprintResponse, VerifyLoginRequest,
    VerifyLoginResponse,
    accounts_server::{Accounts, AccountsServer},
    verify_login_response::Outcome,
};
use tonic::{Request, Response, Status};

/// The service of `accounts.proto`.
pub struct AccountService {
    groups: Arc<Groups>,
    auth: Arc<Authenticator>,
}

impl AccountService {
    /// The tonic service.
    pub fn server(groups: Arc<Groups>, auth: Arc<Authenticator>) -> AccountsServer<Self> {
        AccountsServer::new(Self { groups, auth })
    }

    /// A node that starts with an empty disk must not be taken to know that a mailbox does not exist.
    fn require_directory(&self) -> Result<(), Status> {
        let directory = self.groups.directory();
        if directory.founding().is_none() && directory.domains().is_empty() {
            return Err(Status::unavailable("this node has no copy of the directory yet"));
        }
        Ok(())
    }
}

#[tonic::async_trait]
impl Accounts for AccountService {
    async fn verify_login(
        &self,
        request: Request<VerifyLoginRequest>,
    ) -> Result<Response<VerifyLoginResponse>, Status> {
        self.require_directory()?;
        let VerifyLoginRequest { address, password, client_ip } = request.into_inner();
        let client =
            client_ip.parse().map_err(|_| Status::invalid_argument("client_ip is not an IP address"))?;
        let refused =
            |outcome: Outcome| VerifyLoginResponse { outcome: outcome.into(), ..Default::default() };
        Ok(Response::new(match self.auth.console_login(&address, &password, client).await {
            Ok(login) => VerifyLoginResponse {
                outcome: Outcome::Accepted.into(),
                address: login.record.address.key(),
                fingerprint: login.fingerprint(),
            },
            Err(Failure::Denied) => refused(Outcome::Refused),
            Err(Failure::Throttled) => refused(Outcome::Throttled),
            Err(Failure::Unavailable) => {
                return Err(Status::unavailable("logins cannot be checked right now"));
            }
        }))
    }

    async fn get_credential_fingerprint(
        &self,
        request: Request<GetCredentialFingerprintRequest>,
    ) -> Result<Response<GetCredentialFingerprintResponse>, Status> {
        self.require_directory()?;
        let address = request.into_inner().address.parse().ok();
        let credential = self.auth.credential(address.as_ref()).filter(|credential| credential.is_usable());
        let fingerprint = credential.map(|credential| credential.fingerprint()).unwrap_or_default();
        Ok(Response::new(GetCredentialFingerprintResponse { fingerprint }))
    }
}
