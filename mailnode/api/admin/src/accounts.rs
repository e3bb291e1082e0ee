//! Logins and passwords of mailboxes, for the operator, the console and the CLI.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    sync::Arc,
};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _};
use quorumail_access::{
    auth::{Authenticator, CodeError, Failure, PasswordStep, Service},
    credential::Credential,
    groups::{self, DIRECTORY, Groups},
    password_change::{ChangeError, Passwords, Reset},
};
use quorumail_message::Address;
use quorumail_opaque::async_impl;
use quorumail_proto::admin::{
    Account, GetCredentialFingerprintRequest, GetCredentialFingerprintResponse, GetDeclaredHashesRequest,
    GetDeclaredHashesResponse, ListAccountsRequest, ListAccountsResponse, ResetPasswordRequest,
    ResetPasswordResponse, ResolveRecipientsRequest, ResolveRecipientsResponse, RestoreAccountsRequest,
    RestoreAccountsResponse, RestoredAccount, VerifyLoginRequest, VerifyLoginResponse,
    accounts_server::{Accounts, AccountsServer},
    verify_login_response::Outcome,
};
use quorumail_store::{
    AccountSecurity, Directory, LoginHistory, MailboxId, MailboxRecord, Op, PASSKEYS_LEVEL, PasskeyChange,
    PasswordChange, PasswordOverride, Resolution, SecurityChange, StoredPasskeys, TAGGED_LEVEL, Timestamp,
    tagged::Message,
};
use tonic::{Request, Response, Status};

use crate::{TIMEOUT, failed, parse_address, unreadable};

/// Commands of a restore that are proposed at a time.
pub(crate) const CONCURRENT_RESTORES: usize = 64;
const MUST_ENROL: &str =
    "Your organisation requires two-step verification. Sign in to webmail to turn it on, then log in here.";

/// The service of `accounts.proto`.
pub struct AccountService {
    groups: Arc<Groups>,
    auth: Arc<Authenticator>,
    passwords: Arc<Passwords>,
}

impl AccountService {
    /// The tonic service.
    pub fn server(
        groups: Arc<Groups>,
        auth: Arc<Authenticator>,
        passwords: Arc<Passwords>,
    ) -> AccountsServer<Self> {
        AccountsServer::new(Self { groups, auth, passwords })
    }

    async fn current_directory(&self) -> Result<Directory, Status> {
        self.groups.directory_is_current().await.map_err(unreadable)?;
        Ok(self.groups.directory())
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

#[async_impl]
impl Accounts for AccountService {
    async fn verify_login(
        &self,
        request: Request<VerifyLoginRequest>,
    ) -> Result<Response<VerifyLoginResponse>, Status> {
        self.require_directory()?;
        let VerifyLoginRequest { address, password, client_ip, challenge, code } = request.into_inner();
        let client =
            client_ip.parse().map_err(|_| Status::invalid_argument("client_ip is not an IP address"))?;
        let outcome =
            |outcome: Outcome| VerifyLoginResponse { outcome: outcome.into(), ..Default::default() };
        let accepted = |login: Credential| VerifyLoginResponse {
            address: login.record.address.key(),
            fingerprint: self.auth.session_fingerprint(&login),
            ..outcome(Outcome::Accepted)
        };
        let ask = |challenge: String, code_error: String| VerifyLoginResponse {
            challenge,
            code_error,
            ..outcome(Outcome::CodeRequired)
        };
        if !challenge.is_empty() {
            let login = self.auth.code_login(Service::Console, &challenge, &code, client).await;
            return Ok(Response::new(match login {
                Ok(login) => accepted(login),
                Err(error @ CodeError::Expired) => ask(String::new(), error.to_string()),
                Err(error) => ask(challenge, error.message(&code)),
            }));
        }
        Ok(Response::new(
            match self.auth.browser_login(Service::Console, &address, &password, client).await {
                Ok(PasswordStep::Done(login)) if self.auth.policy().state_of(&login).is_blocked() => {
                    ask(String::new(), MUST_ENROL.to_owned())
                }
                Ok(PasswordStep::Done(login)) => accepted(login),
                Ok(PasswordStep::CodeRequired(challenge)) => ask(challenge, String::new()),
                Ok(PasswordStep::MustChange) | Err(Failure::Denied) => outcome(Outcome::Refused),
                Err(Failure::Throttled) => outcome(Outcome::Throttled),
                Err(Failure::Unavailable) => {
                    return Err(Status::unavailable("logins cannot be checked right now"));
                }
            },
        ))
    }

    async fn get_credential_fingerprint(
        &self,
        request: Request<GetCredentialFingerprintRequest>,
    ) -> Result<Response<GetCredentialFingerprintResponse>, Status> {
        self.require_directory()?;
        let address = request.into_inner().address.parse().ok();
        let credential = self
            .auth
            .credential(address.as_ref())
            .filter(|found| found.is_usable() && found.record.permissions.login)
            .filter(|found| !self.auth.policy().state_of(found).is_blocked());
        let fingerprint =
            credential.map(|credential| self.auth.session_fingerprint(&credential)).unwrap_or_default();
        Ok(Response::new(GetCredentialFingerprintResponse { fingerprint }))
    }

    async fn reset_password(
        &self,
        request: Request<ResetPasswordRequest>,
    ) -> Result<Response<ResetPasswordResponse>, Status> {
        let ResetPasswordRequest { address, password, expires, contact, id, turn_off_totp } =
            request.into_inner();
        let id = id.try_into().map_err(|_| Status::invalid_argument("the id must have 16 bytes"))?;
        let contact = (!contact.is_empty()).then(|| parse_address(&contact)).transpose()?;
        let reset = Reset {
            address: &parse_address(&address)?,
            password: &password,
            expires: Timestamp(expires),
            contact: contact.as_ref(),
            turn_off_totp,
            id: u128::from_be_bytes(id),
        };
        match self.passwords.reset(reset).await {
            Ok(notified) => Ok(Response::new(ResetPasswordResponse { notified })),
            Err(ChangeError::Denied) => Err(Status::not_found(format!("there is no mailbox {address}"))),
            Err(ChangeError::Weak(weakness)) => Err(Status::invalid_argument(weakness.to_string())),
            Err(error) => Err(Status::unavailable(error.to_string())),
        }
    }

    async fn get_declared_hashes(
        &self,
        request: Request<GetDeclaredHashesRequest>,
    ) -> Result<Response<GetDeclaredHashesResponse>, Status> {
        let directory = self.current_directory().await?;
        let deleted =
            directory.deleted().into_iter().map(|deleted| (deleted.record.address.key(), deleted.record));
        let deleted: HashMap<_, _> = deleted.collect();
        let hashes = request.into_inner().addresses.into_iter().filter_map(|text| {
            let address: Address = text.parse().ok()?;
            let record = directory.login(&address).or_else(|| deleted.get(&address.key()).cloned())?;
            Some((text, record.password_hash.clone()))
        });
        Ok(Response::new(GetDeclaredHashesResponse { hashes: hashes.collect() }))
    }

    async fn list_accounts(
        &self,
        request: Request<ListAccountsRequest>,
    ) -> Result<Response<ListAccountsResponse>, Status> {
        let directory = self.current_directory().await?;
        let records = match request.into_inner().addresses.as_slice() {
            [] => directory.mailboxes(),
            names => names.iter().filter_map(|name| directory.login(&name.parse().ok()?)).collect(),
        };
        let accounts = records.iter().map(|record| account(&directory, record)).collect();
        Ok(Response::new(ListAccountsResponse { accounts }))
    }

    async fn resolve_recipients(
        &self,
        request: Request<ResolveRecipientsRequest>,
    ) -> Result<Response<ResolveRecipientsResponse>, Status> {
        let directory = self.current_directory().await?;
        let addresses = request.get_ref().addresses.iter().filter_map(|text| text.parse().ok()).collect();
        let mailboxes = recipients(&directory, addresses).into_iter().collect();
        Ok(Response::new(ResolveRecipientsResponse { mailboxes }))
    }

    async fn restore_accounts(
        &self,
        request: Request<RestoreAccountsRequest>,
    ) -> Result<Response<RestoreAccountsResponse>, Status> {
        if self.groups.consensus.level() < TAGGED_LEVEL {
            return Err(Status::unimplemented(
                "passwords can be restored only after every mailnode runs this version",
            ));
        }
        let (ops, passkeys) = restore_ops(&self.current_directory().await?, request.into_inner().accounts);
        let propose = |op| {
            let operation = quorumail_access::sealing::sealed(&self.groups, op);
            self.groups.execute(DIRECTORY, groups::random_command(), operation, Bytes::new(), TIMEOUT)
        };
        let proposals: Vec<_> = ops.into_iter().map(propose).collect();
        let outcomes = futures::stream::iter(proposals).buffer_unordered(CONCURRENT_RESTORES);
        outcomes.try_collect::<Vec<_>>().await.map_err(failed)?;
        if !passkeys.is_empty() && self.groups.consensus.level() < PASSKEYS_LEVEL {
            return Err(Status::unimplemented(format!("passkeys need format level {PASSKEYS_LEVEL}")));
        }
        // After the second factors that they belong to.
        let restore =
            |(mailbox, change)| quorumail_access::passkeys::commit(&self.groups, mailbox, None, change);
        let proposals: Vec<_> = passkeys.into_iter().map(restore).collect();
        let outcomes = futures::stream::iter(proposals).buffer_unordered(CONCURRENT_RESTORES);
        outcomes.try_collect::<Vec<()>>().await.map_err(failed)?;
        Ok(Response::new(RestoreAccountsResponse {}))
    }
}

fn account(directory: &Directory, record: &MailboxRecord) -> Account {
    let (logins, password) = (directory.logins(record.id), directory.password(record.id));
    let millis = |time: Option<Timestamp>| time.map_or(0, |time| time.0);
    Account {
        address: record.address.key(),
        revision: record.revision.clone(),
        display_name: record.display_name.clone(),
        suspended: record.suspended,
        forwards: directory.forwarding(record.id).is_some() || directory.user_forwarding(record).is_some(),
        logins_since: millis(logins.map(|logins| logins.since)),
        last_login: millis(logins.and_then(|logins| logins.last)),
        has_totp: directory.security(record.id).is_some_and(|security| security.totp.is_some()),
        password_set: millis(password.as_ref().map(|password| password.set_at)),
        password_expires: millis(password.and_then(|password| password.expires)),
    }
}

/// Follows each mailbox and list once, so loops end.
fn recipients(directory: &Directory, mut pending: Vec<Address>) -> BTreeSet<String> {
    let (mut mailboxes, mut lists) = (BTreeSet::new(), HashSet::new());
    while let Some(address) = pending.pop() {
        match directory.resolve(&address) {
            Resolution::Mailbox(record) if mailboxes.insert(record.address.key()) => {
                pending.extend(
                    directory.forwarding(record.id).iter().flat_map(|forwarding| forwarding.to.clone()),
                );
                pending.extend(directory.user_forwarding(&record).into_iter().flat_map(|own| own.to));
            }
            Resolution::List(list, _) if lists.insert(list.id) => {
                pending.extend(list.members.iter().map(|member| member.address.clone()));
            }
            _ => {}
        }
    }
    mailboxes
}

fn restore_ops(
    directory: &Directory,
    accounts: Vec<RestoredAccount>,
) -> (Vec<Op>, Vec<(MailboxId, PasskeyChange)>) {
    let time = |millis: i64| (millis != 0).then_some(Timestamp(millis));
    let (mut ops, mut histories, mut passkeys) = (Vec::new(), Vec::new(), Vec::new());
    for account in accounts {
        let Some(record) = account.address.parse().ok().and_then(|address| directory.login(&address)) else {
            continue;
        };
        if !account.any_hash && account.declared_hash != record.password_hash {
            continue;
        }
        if !account.mail_settings.is_empty()
            && let Ok(settings) = Message::from_tagged(&account.mail_settings)
        {
            ops.push(Op::SetMailSettings { mailbox: record.id, settings, restore: true });
        }
        if !account.security.is_empty()
            && let Ok(security) = AccountSecurity::from_tagged(&account.security)
        {
            if let (Some(totp), Ok(stored)) = (&security.totp, StoredPasskeys::from_tagged(&account.security))
                && stored.last_number > 0
            {
                passkeys.push((record.id, PasskeyChange::Restore { stored, enabled_at: totp.enabled_at }));
            }
            let security = AccountSecurity { restored_over: Some(account.declared_hash.clone()), ..security };
            ops.push(Op::ChangeSecurity {
                mailbox: record.id,
                by: None,
                change: SecurityChange::Restore(security),
            });
        }
        if let Some(since) = time(account.logins_since) {
            histories.push(LoginHistory { mailbox: record.id, since, last: time(account.last_login) });
        }
        if !account.password_hash.is_empty() {
            let password = PasswordOverride {
                hash: account.password_hash,
                set_at: Timestamp(account.password_set),
                expires: time(account.password_expires),
                restored_over: Some(account.declared_hash),
            };
            ops.push(Op::SetPassword { mailbox: record.id, password, change: PasswordChange::Restore });
        }
    }
    if !histories.is_empty() {
        ops.push(Op::RecordLogins(histories));
    }
    (ops, passkeys)
}
