//! Adds, removes and checks passkeys (docs/how-to/passkeys.md).
//!
//! A passkey's answer is accepted wherever a code is. The directory accepts each ceremony once: a registration by the
//! number of the new passkey, and a sign-in by the time at which it began.

use std::{net::IpAddr, time::Duration};

use bytes::Bytes;
use quorumail_locale::{Locale, translate};
use quorumail_passkey::{Answer, Ceremony};
use quorumail_store::{
    MAX_PASSKEYS, MailboxId, Operation, PASSKEYS_LEVEL, Passkey, PasskeyChange, Refusal, SecretHash,
    Timestamp, Totp,
};

use crate::{
    credential::Credential,
    groups::{self, CommandFailure, DIRECTORY, Groups},
    locale,
    password_change::Passwords,
    security::{self, MAX_NAME_LENGTH, SecurityError},
};

const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
const REGISTRATION: &str = "quorumail passkey registration 1";
const SIGN_IN: &str = "quorumail passkey sign-in 1";

/// Why a passkey was not added or removed. The messages are for the user.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PasskeyError {
    /// The cluster is below [`PASSKEYS_LEVEL`].
    #[error("Passkeys are available once the update of the mail servers is finished.")]
    NotYet,
    /// The page was opened by IP address.
    #[error("Passkeys need a host name. Open this page by its name, not by an IP address.")]
    NoHostName,
    /// The mailbox has [`MAX_PASSKEYS`].
    #[error("You have {MAX_PASSKEYS} passkeys, which is the limit. Remove one first.")]
    TooMany,
    /// The name is empty, too long or not one line.
    #[error("Give the passkey a name of at most {MAX_NAME_LENGTH} characters.")]
    InvalidName,
    /// The name or the credential is taken.
    #[error("You already have this passkey, or one with this name.")]
    Exists,
    /// The answer is invalid, used or too old.
    #[error("The passkey was not accepted. Please try again.")]
    Refused,
    /// Nothing else would complete a sign-in.
    #[error("This passkey is your only second step. Add another one or an authenticator app first.")]
    OnlyFactor,
    /// As for other changes.
    #[error(transparent)]
    Security(#[from] SecurityError),
}

/// What a page that asks for a code can offer instead.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct SecondStep {
    /// For the page's script, if the user has a passkey for its origin.
    pub prompt: Option<String>,
    /// Whether the user has no authenticator app.
    pub has_only_passkeys: bool,
}

impl SecondStep {
    /// For a user whose password or session has been checked.
    pub fn new(groups: &Groups, user: &Credential, origin: &str) -> Self {
        let known = at_site(groups, user, &quorumail_passkey::site(origin).unwrap_or_default());
        // Later than every use, even if another node's clock is ahead.
        let began =
            known.iter().filter_map(|passkey| Some(passkey.last_used?.0 + 1)).fold(groups::now().0, i64::max);
        let (key, serial) = (ticket_key(SIGN_IN, user), began.cast_unsigned());
        Self {
            prompt: Ceremony { key, origin, serial, known: credentials(&known) }.authenticate(),
            has_only_passkeys: user.totp().is_some_and(|totp| !totp.has_key()),
        }
    }
}

/// The prompt with which a signed-in user creates a passkey at `origin`.
pub fn registration(groups: &Groups, user: &Credential, origin: &str) -> Result<String, PasskeyError> {
    let stored = groups.directory().passkeys(user.record.id);
    if groups.consensus.level() < PASSKEYS_LEVEL {
        return Err(PasskeyError::NotYet);
    }
    if stored.passkeys.len() >= MAX_PASSKEYS {
        return Err(PasskeyError::TooMany);
    }
    let known = credentials(&at_site(groups, user, &quorumail_passkey::site(origin).unwrap_or_default()));
    let address = user.record.address.key();
    // An authenticator keeps one passkey for each handle, and one console may serve clusters that use the same ids.
    let handle = blake3::hash(format!("{} {address}", user.record.id.0).as_bytes());
    Ceremony { key: ticket_key(REGISTRATION, user), origin, serial: stored.last_number + 1, known }
        .register(std::array::from_fn(|at| handle.as_bytes()[at]), &address)
        .ok_or(PasskeyError::NoHostName)
}

/// Verifies the answer of a sign-in. Returns when its ceremony began, and the change that uses it up.
pub(crate) fn verify(
    groups: &Groups,
    user: &Credential,
    answer: &str,
) -> Result<(Timestamp, PasskeyChange), quorumail_passkey::Error> {
    let answer = Answer::open(&ticket_key(SIGN_IN, user), answer).ok_or("the ticket is invalid")?;
    let (known, began) = (at_site(groups, user, &answer.site()), Timestamp(answer.serial().cast_signed()));
    let (index, counter) = answer.authenticate(&credentials(&known))?;
    if Some(began) <= known[index].last_used {
        return Err("the ceremony was already used".into());
    }
    Ok((began, PasskeyChange::Use { number: known[index].number, began, counter }))
}

/// Proposes an [`Operation::ChangePasskeys`].
pub async fn commit(
    groups: &Groups,
    mailbox: MailboxId,
    by: Option<SecretHash>,
    change: PasskeyChange,
) -> Result<(), CommandFailure> {
    let operation = Operation::ChangePasskeys { mailbox, by, change };
    groups
        .execute(DIRECTORY, groups::random_command(), operation, Bytes::new(), WRITE_TIMEOUT)
        .await
        .map(drop)
}

/// Changes with the password and with the second factor, whose secret only the nodes know.
fn ticket_key(purpose: &str, user: &Credential) -> [u8; 32] {
    let mut hasher = blake3::Hasher::new_derive_key(purpose);
    hasher.update(&user.record.id.0.to_be_bytes()).update(&user.totp().map_or([0; 20], |totp| totp.secret));
    hasher.update(user.hash().as_bytes()).finalize().into()
}

fn at_site(groups: &Groups, user: &Credential, site: &str) -> Vec<Passkey> {
    let stored = groups.directory().passkeys(user.record.id);
    stored.passkeys.iter().filter(|passkey| passkey.site == site).cloned().collect()
}

fn credentials(passkeys: &[Passkey]) -> Vec<quorumail_passkey::Credential> {
    let convert = |Passkey { id, key, counter, .. }: &Passkey| quorumail_passkey::Credential {
        id: id.to_vec(),
        key: key.to_vec(),
        counter: *counter,
    };
    passkeys.iter().map(convert).collect()
}

impl Passwords {
    /// Adds a passkey; the caller has confirmed that it is the user. If that turns on two-step verification, it returns
    /// the recovery codes, and ends all sessions but `session`.
    pub async fn add_passkey(
        &self,
        user: &Credential,
        session: Option<SecretHash>,
        client: IpAddr,
        name: &str,
        answer: &str,
    ) -> Result<Vec<String>, PasskeyError> {
        let name = security::valid_name(name).ok_or(PasskeyError::InvalidName)?;
        self.throttle_change(&user.record, client).await?;
        let answer = Answer::open(&ticket_key(REGISTRATION, user), answer).ok_or(PasskeyError::Refused)?;
        let new = answer.register().map_err(|error| {
            tracing::info!(mailbox = %user.record.address, error = ?error.to_string(), "refused a new passkey");
            PasskeyError::Refused
        })?;
        let mut passkey = Passkey::default();
        (passkey.number, passkey.name, passkey.site) = (answer.serial(), name.to_owned(), answer.site());
        (passkey.id, passkey.key) = (Bytes::from(new.id), Bytes::from(new.key));
        (passkey.counter, passkey.created) = (new.counter, groups::now());
        let locale = locale::of_mailbox(&self.groups, &user.record).await;
        let mut consequence =
            translate!(locale, "Its name is \"{name}\", and it works at {site}.", name, site = passkey.site);
        let first = user.totp().is_none().then(|| security::new_factor(Totp::keyless(rand::random()), 0));
        let (codes, turn_on) = first.unzip();
        if turn_on.is_some() {
            consequence += &translate!(
                locale,
                "\nTwo-step verification is now on, so each of your mail programs needs an app password."
            );
        }
        let change = PasskeyChange::Add { passkey, turn_on, password_hash: user.hash().to_owned() };
        let committed = commit(&self.groups, user.record.id, session, change).await;
        committed.map_err(|failure| refused(failure, PasskeyError::Refused))?;
        let subject = |locale: &Locale| translate!(locale, "A passkey was added");
        self.announce(
            &user.record,
            client,
            session.is_none(),
            security::Announcement { locale, subject, consequence },
        )
        .await;
        Ok(codes.unwrap_or_default())
    }

    /// Removes a passkey and returns its name. Never throttled.
    pub async fn remove_passkey(
        &self,
        user: &Credential,
        session: Option<SecretHash>,
        client: IpAddr,
        number: u64,
    ) -> Result<String, PasskeyError> {
        let stored = self.groups.directory().passkeys(user.record.id);
        let passkey =
            stored.passkeys.iter().find(|each| each.number == number).ok_or(SecurityError::Outdated)?;
        let locale = locale::of_mailbox(&self.groups, &user.record).await;
        let committed = commit(&self.groups, user.record.id, session, PasskeyChange::Remove(number)).await;
        committed.map_err(|failure| refused(failure, PasskeyError::OnlyFactor))?;
        let consequence = translate!(
            locale,
            "\"{name}\" no longer works at {site}.",
            name = passkey.name,
            site = passkey.site
        );
        let subject = |locale: &Locale| translate!(locale, "A passkey was removed");
        self.announce(
            &user.record,
            client,
            session.is_none(),
            security::Announcement { locale, subject, consequence },
        )
        .await;
        Ok(passkey.name.clone())
    }
}

fn refused(failure: CommandFailure, if_invalid: PasskeyError) -> PasskeyError {
    match failure {
        CommandFailure::Refused(Refusal::AlreadyExists(_)) => PasskeyError::Exists,
        CommandFailure::Refused(Refusal::Invalid(_)) => if_invalid,
        other => security::refused(other, false).into(),
    }
}
