//! The call of `locales.proto`.

use quorumail_proto::{
    admin::{GetLocalePreferencesRequest, LocalePreferences, locales_client::LocalesClient},
    message,
};

use super::{AdminClient, AdminError, READ_DEADLINE, timed};

impl AdminClient {
    /// What is known of the language, region and time zone of the mailbox with this address.
    pub async fn locale_preferences(&self, address: &str) -> Result<LocalePreferences, AdminError> {
        let request = message!(GetLocalePreferencesRequest { address: address.to_owned() });
        let call = self.any_node(READ_DEADLINE, |node, deadline| {
            let (mut node, request) =
                (LocalesClient::new(node.channel.clone()), timed(request.clone(), deadline));
            async move { node.get_locale_preferences(request).await }
        });
        Ok(Box::pin(call).await?.1)
    }
}
