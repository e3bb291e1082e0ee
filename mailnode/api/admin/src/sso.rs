//! Single sign-on for the console.

use std::sync::Arc;

use quorumail_access::{
    auth::{Authenticator, Failure, Service},
    groups::Groups,
};
use quorumail_opaque::async_impl;
use quorumail_proto::admin::{
    FinishSignOnRequest, FinishSignOnResponse, GetSignOnFingerprintRequest, GetSignOnFingerprintResponse,
    StartSignOnRequest, StartSignOnResponse,
    finish_sign_on_response::Outcome,
    single_sign_on_server::{SingleSignOn, SingleSignOnServer},
};
use tonic::{Request, Response, Status};

/// The service of `sso.proto`.
pub struct SignOnService {
    groups: Arc<Groups>,
    auth: Arc<Authenticator>,
}

impl SignOnService {
    /// The tonic service.
    pub fn server(groups: Arc<Groups>, auth: Arc<Authenticator>) -> SingleSignOnServer<Self> {
        SingleSignOnServer::new(Self { groups, auth })
    }

    /// A node that starts with an empty disk must not be taken to know that a mailbox does not exist.
    fn require_directory(&self) -> Result<(), Status> {
        match self.groups.directory().founding() {
            Some(_) => Ok(()),
            None if !self.groups.directory().domains().is_empty() => Ok(()),
            None => Err(Status::unavailable("this node has no copy of the directory yet")),
        }
    }
}

/// During a rolling update, another node may have one.
fn no_provider() -> Status {
    Status::unavailable("this node has no single sign-on provider")
}

#[async_impl]
impl SingleSignOn for SignOnService {
    async fn start_sign_on(
        &self,
        request: Request<StartSignOnRequest>,
    ) -> Result<Response<StartSignOnResponse>, Status> {
        let (provider, request) = (self.auth.provider().ok_or_else(no_provider)?, request.into_inner());
        let started = provider.start(&request.redirect_uri, false).await;
        let started = started.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(Response::new(StartSignOnResponse { url: started.url, flow: started.secret }))
    }

    async fn finish_sign_on(
        &self,
        request: Request<FinishSignOnRequest>,
    ) -> Result<Response<FinishSignOnResponse>, Status> {
        self.require_directory()?;
        self.auth.provider().ok_or_else(no_provider)?;
        let FinishSignOnRequest { redirect_uri, flow, query, client_ip } = request.into_inner();
        let client =
            client_ip.parse().map_err(|_| Status::invalid_argument("client_ip is not an IP address"))?;
        let login =
            match self.auth.finish_sign_on(Service::Console, &redirect_uri, &flow, &query, client).await {
                Ok(name) => self.auth.vouched_login(Service::Console, &name, client).await,
                Err(failure) => Err(failure),
            };
        // Not an error status: the code may be used up, so another node must not be asked.
        let refused =
            |outcome: Outcome| FinishSignOnResponse { outcome: outcome.into(), ..Default::default() };
        Ok(Response::new(match login {
            Ok(login) => FinishSignOnResponse {
                outcome: Outcome::Accepted.into(),
                address: login.credential.record.address.key(),
                fingerprint: self.auth.session_fingerprint(&login.credential),
            },
            Err(Failure::Denied) => refused(Outcome::Refused),
            Err(Failure::Throttled) => refused(Outcome::Throttled),
            Err(Failure::Unavailable) => refused(Outcome::Unavailable),
        }))
    }

    async fn get_sign_on_fingerprint(
        &self,
        request: Request<GetSignOnFingerprintRequest>,
    ) -> Result<Response<GetSignOnFingerprintResponse>, Status> {
        self.require_directory()?;
        let address = request.into_inner().address.parse().ok();
        let credential = self
            .auth
            .credential(address.as_ref())
            .filter(|found| !found.record.suspended && found.record.permissions.login);
        let fingerprint = credential.map(|found| self.auth.session_fingerprint(&found)).unwrap_or_default();
        Ok(Response::new(GetSignOnFingerprintResponse { fingerprint }))
    }
}
