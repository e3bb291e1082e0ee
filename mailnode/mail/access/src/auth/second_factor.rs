//! Logins in a browser, which ask for a code after the password while two-step verification is on.
//!
//! Between the steps the browser holds a signed challenge, so any node can take the code. Each code is proposed to the
//! directory, which accepts it once and counts wrong ones for the whole cluster. Only the console accepts a code
//! without a quorum, because staff need it most during an outage. The answer of a [passkey](passkeys) counts as a code.

use std::{collections::HashMap, net::IpAddr, time::Duration};

use parking_lot::Mutex;
use quorumail_opaque::boxed;
use quorumail_store::{MailboxId, Refusal, SecretHash, SecurityChange, Timestamp, Totp};

use super::{Authenticator, Cause, Failure, LogOnDrop, QUEUE_TIMEOUT, Service, refusal};
use crate::{
    credential::{Credential, Proof},
    generated::RECOVERY_CODE,
    groups::{self, CommandFailure},
    passkeys::{self, PasskeyError, SecondStep},
    sealing, security,
    throttle::Throttle,
};

/// How long the user has to enter the code.
const CHALLENGE_LIFETIME: Duration = Duration::from_secs(10 * 60);

/// What the right password leads to.
pub enum PasswordStep {
    /// The user is logged in, but may only enrol if the password is [overdue](super::PasswordState::Overdue).
    Done(Credential),
    /// [`Authenticator::code_login`] must follow with this challenge.
    CodeRequired(String),
    /// It is a one-time password, which must be replaced first. Only at [`Service::Web`].
    MustChange,
}

/// Why a code was refused. The messages are for the user.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CodeError {
    /// No code was entered.
    #[error("Enter the code from your authenticator app, or a recovery code.")]
    Missing,
    /// It is neither the current code nor an unused recovery code.
    #[error("The code is wrong. Check that the clock of your phone is right, and try again.")]
    Wrong,
    /// RFC 6238 5.2: a code works once.
    #[error("This code was already used. Wait for the next one.")]
    Used,
    /// Too many were wrong.
    #[error("There were too many wrong codes. Wait a few minutes, or use a recovery code.")]
    Throttled,
    /// The challenge is invalid or too old, or the account was changed since the password was checked.
    #[error("That took too long. Enter your password again.")]
    Expired,
    /// The directory is unavailable, or the key cannot be decrypted.
    #[error(
        "Codes cannot be checked right now. Try again in a few minutes. If this lasts, use a recovery code."
    )]
    Unavailable,
}

impl CodeError {
    /// The message for a user who sent `code`, which may be the answer of a passkey.
    pub fn message(self, code: &str) -> String {
        match self {
            Self::Wrong | Self::Used if quorumail_passkey::is_answer(code) => {
                PasskeyError::Refused.to_string()
            }
            _ => self.to_string(),
        }
    }
}

/// What a node remembers of codes.
#[derive(Default)]
pub(super) struct Codes {
    /// Bounds the writes for wrong codes, and the guesses while there is no quorum.
    throttle: Throttle,
    /// The last step that was accepted without a quorum; at most one entry for each mailbox.
    used_locally: Mutex<HashMap<MailboxId, u64>>,
    /// The same for passkeys: when the last such ceremony began.
    began_locally: Mutex<HashMap<MailboxId, Timestamp>>,
}

impl Authenticator {
    /// Checks the main password for [`Service::Web`] or [`Service::Console`]. App passwords open neither. For the
    /// console, this node's copy of the directory decides while there is no quorum.
    pub async fn browser_login(
        &self,
        service: Service,
        user: &str,
        password: &str,
        remote: IpAddr,
    ) -> Result<PasswordStep, Failure> {
        let (credential, _) = self.login_to(service, user, password, remote).await?;
        if credential.one_time_until().is_some() {
            return Ok(PasswordStep::MustChange);
        }
        let expires = groups::now().plus_millis(CHALLENGE_LIFETIME.as_millis() as i64);
        Ok(match signature(&credential, service, expires) {
            Some(signature) => {
                PasswordStep::CodeRequired(format!("{}.{}.{signature}", credential.record.id.0, expires.0))
            }
            None => PasswordStep::Done(credential),
        })
    }

    /// What the page at `origin` can offer to the holder of a challenge.
    pub fn second_step(&self, service: Service, challenge: &str, origin: &str) -> SecondStep {
        self.redeem(service, challenge)
            .map(|user| SecondStep::new(&self.groups, &user, origin))
            .unwrap_or_default()
    }

    /// Completes a [`Self::browser_login`] with a code or a recovery code.
    pub async fn code_login(
        &self,
        service: Service,
        challenge: &str,
        code: &str,
        remote: IpAddr,
    ) -> Result<Credential, CodeError> {
        let is_current = self.groups.directory_is_current().await.is_ok();
        if !is_current && service != Service::Console {
            return Err(CodeError::Unavailable);
        }
        let credential = self.redeem(service, challenge).ok_or(CodeError::Expired)?;
        if refusal(&self.policy(), service, &credential, Proof::Password).is_some() {
            return Err(CodeError::Expired);
        }
        self.verify_code(service, &credential, code, remote, is_current).await?;
        Ok(credential)
    }

    /// Checks and uses up a code or a recovery code with which a signed-in user confirms a sensitive change.
    pub async fn confirm_with_code(
        &self,
        mailbox: MailboxId,
        code: &str,
        remote: IpAddr,
    ) -> Result<(), CodeError> {
        let record = self.groups.directory().mailbox(mailbox).ok_or(CodeError::Expired)?;
        let credential = self.credential(Some(&record.address)).ok_or(CodeError::Expired)?;
        self.verify_code(Service::Account, &credential, code, remote, true).await
    }

    /// The credential that a valid challenge was issued for.
    fn redeem(&self, service: Service, challenge: &str) -> Option<Credential> {
        let (mailbox, rest) = challenge.split_once('.')?;
        let (expires, given) = rest.split_once('.')?;
        let expires = Timestamp(expires.parse().ok()?);
        let record = self.groups.directory().mailbox(MailboxId(mailbox.parse().ok()?))?;
        let credential = self.credential(Some(&record.address))?;
        // blake3::Hash compares in constant time.
        let is_genuine = signature(&credential, service, expires)? == blake3::Hash::from_hex(given).ok()?;
        (is_genuine && groups::now() < expires).then_some(credential)
    }

    /// Checks and uses up a code of a user whose password was right. Writes the attempt to the mail log.
    #[boxed]
    pub(crate) async fn verify_code(
        &self,
        service: Service,
        credential: &Credential,
        code: &str,
        remote: IpAddr,
        has_quorum: bool,
    ) -> Result<(), CodeError> {
        let totp = credential.totp().ok_or(CodeError::Expired)?;
        if code.trim().is_empty() {
            return Err(CodeError::Missing);
        }
        let mut log = LogOnDrop::new(service, remote, Some(&credential.record.address));
        let result = match RECOVERY_CODE.hash(code) {
            Some(hash) => self.use_recovery_code(credential, totp, hash, remote).await,
            None if quorumail_passkey::is_answer(code) => {
                Box::pin(self.use_passkey(service, credential, code, remote, has_quorum)).await
            }
            None if !totp.has_key() => Err(CodeError::Wrong),
            None => self.use_code(service, credential, totp, code, remote, has_quorum).await,
        };
        match result {
            Ok(()) => self.accept(&mut log, service, credential, Proof::Password, remote),
            Err(CodeError::Throttled) => log.refuse(Cause::Throttled),
            Err(CodeError::Unavailable) => log.refuse(Cause::Unavailable),
            Err(_) => log.refuse(Cause::WrongCode),
        }
        result
    }

    async fn use_passkey(
        &self,
        service: Service,
        credential: &Credential,
        answer: &str,
        remote: IpAddr,
        has_quorum: bool,
    ) -> Result<(), CodeError> {
        let (mailbox, key) = (credential.record.id, credential.record.address.key());
        let attempt = self.codes.throttle.familiar_attempt(remote, &key, QUEUE_TIMEOUT).await;
        let attempt = attempt.ok_or(CodeError::Throttled)?;
        let (began, change) = passkeys::verify(&self.groups, credential, answer).map_err(|error| {
            tracing::info!(mailbox = key, error = ?error.to_string(), "refused a passkey");
            CodeError::Wrong
        })?;
        if self.codes.began_locally.lock().get(&mailbox).is_some_and(|last| began <= *last) {
            return Err(CodeError::Used);
        }
        let committed = match has_quorum {
            true => passkeys::commit(&self.groups, mailbox, None, change).await,
            false => Err(CommandFailure::Unavailable(String::new())),
        };
        match committed {
            Ok(()) => {}
            Err(CommandFailure::Refused(_)) => return Err(CodeError::Used),
            Err(_) if service != Service::Console => return Err(CodeError::Unavailable),
            Err(_) => use_locally(&self.codes.began_locally, mailbox, began)?,
        }
        attempt.forgive();
        Ok(())
    }

    async fn use_recovery_code(
        &self,
        credential: &Credential,
        totp: &Totp,
        hash: SecretHash,
        remote: IpAddr,
    ) -> Result<(), CodeError> {
        // Counted for each network, so that whoever guesses codes elsewhere cannot lock the user out.
        let key = credential.record.address.key();
        let attempt = self.codes.throttle.familiar_attempt(remote, &key, QUEUE_TIMEOUT).await;
        let attempt = attempt.ok_or(CodeError::Throttled)?;
        if !totp.recovery_codes.contains(&hash) {
            return Err(CodeError::Wrong);
        }
        attempt.forgive();
        let change = SecurityChange::UseRecoveryCode(hash);
        security::commit(&self.groups, credential.record.id, None, change).await.map_err(|failure| {
            match failure {
                CommandFailure::Refused(_) => CodeError::Wrong,
                CommandFailure::Unavailable(_) => CodeError::Unavailable,
            }
        })
    }

    async fn use_code(
        &self,
        service: Service,
        credential: &Credential,
        totp: &Totp,
        code: &str,
        remote: IpAddr,
        has_quorum: bool,
    ) -> Result<(), CodeError> {
        let (mailbox, key, now) = (credential.record.id, credential.record.address.key(), groups::now());
        if totp.is_locked(now) {
            return Err(CodeError::Throttled);
        }
        let Some(totp_key) = sealing::open(&self.groups, mailbox, totp) else {
            tracing::error!(mailbox = %credential.record.address, "a TOTP key cannot be decrypted: its sealing key is missing");
            return Err(CodeError::Unavailable);
        };
        let attempt = self.codes.throttle.attempt(remote, &key, QUEUE_TIMEOUT).await;
        let attempt = attempt.ok_or(CodeError::Throttled)?;
        let step = totp_key.step_of(code, now);
        let last_step = self.codes.used_locally.lock().get(&mailbox).copied().unwrap_or(0);
        if step.is_some_and(|step| step <= last_step.max(totp.last_step)) {
            return Err(CodeError::Used);
        }
        let change = step.map_or(SecurityChange::FailCode, SecurityChange::UseCode);
        let committed = match has_quorum {
            true => security::commit(&self.groups, mailbox, None, change).await,
            false => Err(CommandFailure::Unavailable(String::new())),
        };
        match (committed, step) {
            (Err(CommandFailure::Refused(Refusal::Conflict(_))), _) => return Err(CodeError::Throttled),
            (Err(CommandFailure::Refused(Refusal::AlreadyExists(_))), _) => return Err(CodeError::Used),
            (Err(CommandFailure::Refused(_)), _) => return Err(CodeError::Expired),
            (Err(_), _) if service != Service::Console => return Err(CodeError::Unavailable),
            (_, None) => return Err(CodeError::Wrong),
            (Err(_), Some(step)) => use_locally(&self.codes.used_locally, mailbox, step)?,
            (Ok(()), Some(_)) => {}
        }
        attempt.forgive();
        Ok(())
    }
}

/// Accepts only ascending values for a mailbox.
fn use_locally<T: PartialOrd>(
    used: &Mutex<HashMap<MailboxId, T>>,
    mailbox: MailboxId,
    value: T,
) -> Result<(), CodeError> {
    let mut used = used.lock();
    if used.get(&mailbox).is_some_and(|last| value <= *last) {
        return Err(CodeError::Used);
    }
    used.insert(mailbox, value);
    Ok(())
}

/// Signs a challenge with a key that only the nodes know and that changes with the password and the second factor.
/// `None` without a second factor.
fn signature(credential: &Credential, service: Service, expires: Timestamp) -> Option<blake3::Hash> {
    let mut hasher = blake3::Hasher::new_derive_key("quorumail login challenge 1");
    hasher.update(&credential.totp()?.secret).update(&credential.record.id.0.to_be_bytes());
    hasher.update(&expires.0.to_be_bytes()).update(service.name().as_bytes()).update(b"\0");
    Some(hasher.update(credential.hash().as_bytes()).finalize())
}
