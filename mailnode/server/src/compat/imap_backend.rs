//! Replaced by [`ImapAdapter`] and [`Mailboxes`].

use std::{net::IpAddr, sync::Arc};

use quorumail_access::{
    auth::Authenticator, disk::Disk, groups::Groups, mailbox::Mailboxes, watch::Watchers,
};
use quorumail_imap::{Backend, LoginFailure, Mailbox};
use quorumail_opaque::async_impl;

use crate::imap::ImapAdapter;
pub use crate::imap::ImapDigests;

/// The parts of an [`ImapAdapter`], to which it delegates each login.
pub struct ImapBackend {
    /// See [`ImapAdapter::auth`].
    pub auth: Arc<Authenticator>,
    /// See [`Mailboxes::groups`].
    pub groups: Arc<Groups>,
    /// See [`Mailboxes::watchers`].
    pub watchers: Arc<Watchers>,
    /// See [`Mailboxes::disk`].
    pub disk: Arc<Disk>,
}

#[async_impl]
impl Backend for ImapBackend {
    async fn login(
        &self,
        user: &str,
        password: &str,
        remote: IpAddr,
    ) -> Result<Arc<dyn Mailbox>, LoginFailure> {
        let mailboxes = Mailboxes {
            groups: Arc::clone(&self.groups),
            watchers: Arc::clone(&self.watchers),
            disk: Arc::clone(&self.disk),
            copy_observer: None,
        };
        ImapAdapter { auth: Arc::clone(&self.auth), mailboxes }.login(user, password, remote).await
    }

    fn memory(&self) -> Arc<quorumail_memory::Budget> {
        Arc::clone(self.groups.memory())
    }
}
