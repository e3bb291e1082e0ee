//! Replaced by [`SmtpAdapter`] and [`Pipeline`].

use std::{net::IpAddr, sync::Arc};

use bytes::Bytes;
use quorumail_access::{auth::Authenticator, disk::Disk, groups::Groups, signer::Signer};
use quorumail_lists::Lists;
use quorumail_message::{Address, Domain};
use quorumail_opaque::async_impl;
pub use quorumail_pipeline::Checks;
use quorumail_pipeline::Pipeline;
use quorumail_smtp::{AuthFailure, Backend, Envelope, Identity, Refusal, Reject, Service};

use crate::{metrics::Metrics, smtp::SmtpAdapter};

/// The parts of an [`SmtpAdapter`], to which it delegates each call.
pub struct SmtpBackend {
    /// See [`SmtpAdapter::auth`].
    pub auth: Arc<Authenticator>,
    /// See [`Pipeline::groups`].
    pub groups: Arc<Groups>,
    /// See [`Pipeline::hostname`].
    pub hostname: Domain,
    /// See [`Pipeline::disk`].
    pub disk: Arc<Disk>,
    /// See [`Pipeline::checks`].
    pub checks: Option<Checks>,
    /// See [`Pipeline::signer`].
    pub signer: Arc<Signer>,
    /// See [`Pipeline::lists`].
    pub lists: Arc<Lists>,
    /// See [`Pipeline::metrics`].
    pub metrics: Arc<Metrics>,
}

impl SmtpBackend {
    fn adapter(&self) -> SmtpAdapter {
        let pipeline = Pipeline {
            groups: Arc::clone(&self.groups),
            hostname: self.hostname.clone(),
            disk: Arc::clone(&self.disk),
            checks: self.checks.clone(),
            limits: Arc::new(quorumail_pipeline::Limits::none(self.metrics.limits.clone())),
            filters: Arc::default(),
            signer: Arc::clone(&self.signer),
            lists: Arc::clone(&self.lists),
            reports: Default::default(),
            verdicts: Arc::new(quorumail_pipeline::Verdicts::new(
                &Default::default(),
                self.metrics.verdicts.clone(),
            )),
            metrics: self.metrics.authentication.clone(),
        };
        SmtpAdapter { auth: Arc::clone(&self.auth), pipeline: Arc::new(pipeline) }
    }
}

#[async_impl]
impl Backend for SmtpBackend {
    async fn authenticate(
        &self,
        user: &str,
        password: &str,
        remote: IpAddr,
    ) -> Result<Identity, AuthFailure> {
        self.adapter().authenticate(user, password, remote).await
    }

    async fn sender(
        &self,
        sender: Option<&Address>,
        identity: Option<&Identity>,
        service: Service,
    ) -> Result<(), Reject> {
        self.adapter().sender(sender, identity, service).await
    }

    async fn recipient(&self, recipient: &Address, identity: Option<&Identity>) -> Result<(), Reject> {
        self.adapter().recipient(recipient, identity).await
    }

    async fn accept(&self, envelope: Envelope, body: Bytes) -> Result<String, Reject> {
        self.adapter().accept(envelope, body).await
    }

    fn refused(&self, refusal: Refusal) {
        self.adapter().refused(refusal);
    }
}
