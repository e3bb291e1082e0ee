//! Returns the language, region and time zone of a user (locales.proto).

use std::sync::Arc;

use quorumail_access::{groups::Groups, locale};
use quorumail_locale::Preferences;
use quorumail_message::Address;
use quorumail_opaque::async_impl;
use quorumail_proto::{
    admin::{
        GetLocalePreferencesRequest, LocalePreferences,
        locales_server::{Locales, LocalesServer},
    },
    message,
};
use tonic::{Request, Response, Status};

/// The service of `locales.proto`.
pub struct LocaleService(Arc<Groups>);

impl LocaleService {
    /// The tonic service.
    pub fn server(groups: Arc<Groups>) -> LocalesServer<Self> {
        LocalesServer::new(Self(groups))
    }
}

#[async_impl]
impl Locales for LocaleService {
    async fn get_locale_preferences(
        &self,
        request: Request<GetLocalePreferencesRequest>,
    ) -> Result<Response<LocalePreferences>, Status> {
        let address = Address::parse_foreign(&request.get_ref().address).ok();
        let found = match address.and_then(|address| self.0.directory().owner(&address)) {
            Some(mailbox) => locale::preferences(&self.0, &mailbox).await,
            None => None,
        };
        let Preferences { language, browser_languages, time_zone, .. } = found.unwrap_or_default();
        Ok(Response::new(message!(LocalePreferences { language, browser_languages, time_zone })))
    }
}
