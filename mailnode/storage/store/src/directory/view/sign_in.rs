//! Lookups for signing in: login names, passwords, second factors, sessions and login histories.

use std::sync::Arc;

use super::Directory;
use crate::{
    AccountSecurity, Address, BrowserSession, LoginHistory, MailboxId, MailboxRecord, PasswordOverride,
    SecretHash, SessionEpochs, Timestamp, directory::sign_in::SignInRules,
};

impl Directory {
    /// The mailbox that logs in with this name: its address, at its domain or an alias of it. Aliases of a mailbox are
    /// not login names. Whether it may log in is for the caller to check.
    pub fn login(&self, name: &Address) -> Option<Arc<MailboxRecord>> {
        self.0.read().login(name)
    }

    /// Like [`Self::login`], with the password override from the same state.
    pub fn login_with_password(
        &self,
        name: &Address,
    ) -> Option<(Arc<MailboxRecord>, Option<Arc<PasswordOverride>>)> {
        let maps = self.0.read();
        let mailbox = maps.login(name)?;
        let password = maps.passwords.get(&mailbox.id).cloned();
        Some((mailbox, password))
    }

    /// The password that a user or the support desk set, if it is in force.
    pub fn password(&self, mailbox: MailboxId) -> Option<Arc<PasswordOverride>> {
        self.0.read().passwords.get(&mailbox).cloned()
    }

    /// A mailbox's second factor and app passwords; `None` if it never had any.
    pub fn security(&self, mailbox: MailboxId) -> Option<Arc<AccountSecurity>> {
        self.0.read().security.accounts.get(&mailbox).cloned()
    }

    /// What policies demand of the sign-ins to a mailbox; `None` if they demand nothing.
    pub fn sign_in_rules(&self, mailbox: MailboxId) -> Option<SignInRules> {
        self.0.read().sign_in_rules.get(&mailbox).copied()
    }

    /// The first end of an enrolment period after `now`.
    pub fn next_enrolment_deadline(&self, now: Timestamp) -> Option<Timestamp> {
        self.0.read().sign_in_rules.values().filter_map(SignInRules::deadline).filter(|at| *at > now).min()
    }

    /// A mailbox's passkeys.
    pub fn passkeys(&self, mailbox: MailboxId) -> Arc<crate::StoredPasskeys> {
        self.0.read().security.passkeys.get(&mailbox).cloned().unwrap_or_default()
    }

    /// The encrypted key of a mailbox's second factor.
    pub fn sealed_totp(&self, mailbox: MailboxId) -> Option<Arc<[u8]>> {
        self.0.read().security.sealed_totp.get(&mailbox).cloned()
    }

    /// The [binding](crate::Operation::BindSignOn) of a mailbox to a user of the identity provider.
    pub fn sign_on(&self, mailbox: MailboxId) -> Option<[u8; 32]> {
        self.0.read().security.sign_ons.get(&mailbox).map(|sign_on| sign_on.binding)
    }

    /// Whether that user's [last sign-in](crate::Operation::RecordSignOn) had a second factor; `None` if not known.
    pub fn sign_on_has_second_factor(&self, mailbox: MailboxId) -> Option<bool> {
        self.0.read().security.sign_ons.get(&mailbox)?.has_second_factor
    }

    /// The mailboxes that have an authenticator app, including deleted ones.
    pub fn mailboxes_with_totp(&self) -> Vec<MailboxId> {
        let maps = self.0.read();
        maps.security
            .accounts
            .iter()
            .filter(|(_, security)| security.totp.as_ref().is_some_and(crate::Totp::has_key))
            .map(|(id, _)| *id)
            .collect()
    }

    /// The live mailbox that has this app password.
    pub fn app_password_owner(&self, hash: SecretHash) -> Option<Arc<MailboxRecord>> {
        let maps = self.0.read();
        maps.security.owners(hash).find_map(|id| maps.mailboxes.get(&id).cloned())
    }

    /// A mailbox's browser sessions, including expired ones.
    pub fn browser_sessions(&self, mailbox: MailboxId) -> Arc<[BrowserSession]> {
        self.0.read().security.sessions.get(&mailbox).cloned().unwrap_or_default()
    }

    /// How often a mailbox's sessions were ended.
    pub fn session_epochs(&self, mailbox: MailboxId) -> SessionEpochs {
        self.0.read().epochs.get(&mailbox).copied().unwrap_or_default()
    }

    /// Completes once any [`Self::password`] or [`Self::security`] may have changed, or sessions ended, after this
    /// call.
    pub fn passwords_changed(&self) -> impl Future<Output = ()> + Send + '_ {
        self.1.notified()
    }

    /// A mailbox's login history.
    pub fn logins(&self, mailbox: MailboxId) -> Option<LoginHistory> {
        self.0.read().logins.get(&mailbox).copied()
    }

    /// Up to `limit` mailboxes that have no login history yet.
    pub fn mailboxes_without_logins(&self, limit: usize) -> Vec<MailboxId> {
        self.0.read().without_logins.iter().copied().take(limit).collect()
    }
}
