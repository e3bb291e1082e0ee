//! The passkeys of staff members, for the console.

use std::{net::IpAddr, sync::Arc};

use quorumail_access::{
    auth::{Authenticator, Failure, Service},
    credential::Credential,
    groups::Groups,
    passkeys::{self, PasskeyError},
    password_change::Passwords,
};
use quorumail_opaque::async_impl;
use quorumail_proto::{
    admin::{
        AddPasskeyRequest, AddPasskeyResponse, GetSecondStepRequest, GetSecondStepResponse,
        ListPasskeysRequest, ListPasskeysResponse, PasskeySummary, RemovePasskeyRequest,
        RemovePasskeyResponse,
        passkeys_server::{Passkeys, PasskeysServer},
    },
    message,
};
use tonic::{Request, Response, Status};

use crate::{parse_address, unreadable};

/// The service of `passkeys.proto`.
pub struct PasskeyService {
    groups: Arc<Groups>,
    auth: Arc<Authenticator>,
    passwords: Arc<Passwords>,
}

impl PasskeyService {
    /// The tonic service.
    pub fn server(
        groups: Arc<Groups>,
        auth: Arc<Authenticator>,
        passwords: Arc<Passwords>,
    ) -> PasskeysServer<Self> {
        PasskeysServer::new(Self { groups, auth, passwords })
    }

    async fn user(&self, address: &str) -> Result<Credential, Status> {
        self.groups.directory_is_current().await.map_err(unreadable)?;
        let found = self.auth.credential(Some(&parse_address(address)?));
        found.ok_or_else(|| Status::not_found(format!("there is no mailbox {address}")))
    }
}

fn client(ip: &str) -> Result<IpAddr, Status> {
    ip.parse().map_err(|_| Status::invalid_argument("client_ip is not an IP address"))
}

fn refused(error: PasskeyError) -> Status {
    Status::failed_precondition(error.to_string())
}

#[async_impl]
impl Passkeys for PasskeyService {
    async fn get_second_step(
        &self,
        request: Request<GetSecondStepRequest>,
    ) -> Result<Response<GetSecondStepResponse>, Status> {
        let GetSecondStepRequest { challenge, origin, .. } = request.get_ref();
        let passkeys::SecondStep { prompt, has_only_passkeys, .. } =
            self.auth.second_step(Service::Console, challenge, origin);
        Ok(Response::new(message!(GetSecondStepResponse { prompt, has_only_passkeys })))
    }

    async fn list_passkeys(
        &self,
        request: Request<ListPasskeysRequest>,
    ) -> Result<Response<ListPasskeysResponse>, Status> {
        let request = request.into_inner();
        let user = self.user(&request.address).await?;
        let stored = self.groups.directory().passkeys(user.record.id);
        let summaries = stored.passkeys.iter().map(|passkey| {
            message!(PasskeySummary {
                number: passkey.number,
                name: passkey.name.clone(),
                site: passkey.site.clone(),
                created: passkey.created.0,
                last_used: passkey.last_used.map_or(0, |at| at.0),
            })
        });
        let prompt = passkeys::registration(&self.groups, &user, &request.origin);
        Ok(Response::new(message!(ListPasskeysResponse {
            passkeys: summaries.collect(),
            obstacle: prompt.as_ref().err().map(ToString::to_string).unwrap_or_default(),
            prompt: prompt.ok(),
            has_second_factor: user.totp().is_some(),
        })))
    }

    async fn add_passkey(
        &self,
        request: Request<AddPasskeyRequest>,
    ) -> Result<Response<AddPasskeyResponse>, Status> {
        let AddPasskeyRequest { address, password, client_ip, name, answer, .. } = request.into_inner();
        let client = client(&client_ip)?;
        self.groups.directory_is_current().await.map_err(unreadable)?;
        let user = match self.auth.account_login(&address, &password, client).await {
            Ok(user) if user.is_usable() => user,
            Ok(_) | Err(Failure::Denied) => {
                return Err(Status::failed_precondition("The password is wrong."));
            }
            Err(Failure::Throttled) => {
                return Err(Status::failed_precondition(
                    "There were too many wrong passwords. Wait a few minutes.",
                ));
            }
            Err(Failure::Unavailable) => {
                return Err(Status::unavailable("logins cannot be checked right now"));
            }
        };
        let recovery_codes =
            self.passwords.add_passkey(&user, None, client, &name, &answer).await.map_err(refused)?;
        Ok(Response::new(message!(AddPasskeyResponse { recovery_codes })))
    }

    async fn remove_passkey(
        &self,
        request: Request<RemovePasskeyRequest>,
    ) -> Result<Response<RemovePasskeyResponse>, Status> {
        let request = request.into_inner();
        let (client, user) = (client(&request.client_ip)?, self.user(&request.address).await?);
        let name =
            self.passwords.remove_passkey(&user, None, client, request.number).await.map_err(refused)?;
        Ok(Response::new(message!(RemovePasskeyResponse { name })))
    }
}
