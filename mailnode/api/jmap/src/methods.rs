//! The table of capabilities and their methods.

use futures::future::BoxFuture;
use serde_json::Value;

use crate::{
    args::{Args, MethodResult},
    call::Call,
};

pub(crate) const CORE: &str = "urn:ietf:params:jmap:core";
pub(crate) const MAIL: &str = "urn:ietf:params:jmap:mail";
pub(crate) const SUBMISSION: &str = "urn:ietf:params:jmap:submission";
pub(crate) const VACATION: &str = "urn:ietf:params:jmap:vacationresponse";
pub(crate) const QUOTA: &str = "urn:ietf:params:jmap:quota";
pub(crate) const VAPID: &str = "urn:ietf:params:jmap:webpush-vapid";
/// Our extensions; see `docs/reference/jmap.md`.
pub(crate) const WEBMAIL: &str = "https://quorumail.io/jmap/webmail";
pub(crate) const CAPABILITIES: [&str; 7] = [CORE, VAPID, MAIL, SUBMISSION, VACATION, QUOTA, WEBMAIL];

type Handler = for<'c, 'a> fn(&'c mut Call<'a>, Args) -> BoxFuture<'c, MethodResult>;

pub(crate) struct Method {
    pub(crate) name: &'static str,
    /// A request must name it in `using`.
    pub(crate) capability: &'static str,
    pub(crate) run: Handler,
}

/// Each function is an `async fn(&mut Call<'_>, Args) -> MethodResult`.
macro_rules! methods {
    ($($capability:ident $name:literal => $function:path,)*) => {
        &[$(Method { name: $name, capability: $capability, run: |call, args| Box::pin($function(call, args)) },)*]
    };
}

static METHODS: &[Method] = methods! {
    CORE "Core/echo" => echo,
    CORE "Blob/copy" => crate::blobs::copy::copy,
    CORE "PushSubscription/get" => crate::push::subscriptions::get,
    CORE "PushSubscription/set" => crate::push::subscriptions::set,
    MAIL "Mailbox/get" => crate::mailbox::get,
    MAIL "Mailbox/changes" => crate::mailbox::changes,
    MAIL "Mailbox/query" => crate::mailbox::query::query,
    MAIL "Mailbox/queryChanges" => crate::mailbox::query::query_changes,
    MAIL "Mailbox/set" => crate::mailbox::set::set,
    MAIL "Email/get" => crate::email::get::get,
    MAIL "Email/parse" => crate::email::get::parse,
    MAIL "Email/set" => crate::email::set::set,
    MAIL "Email/import" => crate::email::create::import,
    MAIL "Email/copy" => crate::email::create::copy,
    MAIL "SearchSnippet/get" => crate::email::snippet::get,
    SUBMISSION "Identity/get" => crate::identity::get,
    SUBMISSION "Identity/changes" => crate::identity::changes,
    SUBMISSION "Identity/set" => crate::identity::set,
    SUBMISSION "EmailSubmission/get" => crate::submission::get,
    SUBMISSION "EmailSubmission/changes" => crate::submission::changes,
    SUBMISSION "EmailSubmission/query" => crate::submission::query::query,
    SUBMISSION "EmailSubmission/queryChanges" => crate::submission::query::query_changes,
    SUBMISSION "EmailSubmission/set" => crate::submission::set,
    VACATION "VacationResponse/get" => crate::vacation::get,
    VACATION "VacationResponse/set" => crate::vacation::set,
    MAIL "Thread/get" => crate::search::thread_get,
    MAIL "Thread/changes" => crate::search::thread_changes,
    MAIL "Email/changes" => crate::search::email_changes,
    MAIL "Email/query" => crate::search::email_query,
    MAIL "Email/queryChanges" => crate::search::email_query_changes,
    QUOTA "Quota/get" => crate::quota::get,
    QUOTA "Quota/changes" => crate::quota::changes,
    QUOTA "Quota/query" => crate::quota::query,
    QUOTA "Quota/queryChanges" => crate::quota::query_changes,
    WEBMAIL "Contact/suggest" => crate::contacts::suggest,
    WEBMAIL "Notice/get" => crate::notices::get,
    WEBMAIL "Snooze/get" => crate::snooze::get,
    WEBMAIL "Snooze/set" => crate::snooze::set,
    WEBMAIL "Settings/get" => crate::settings::get,
    WEBMAIL "Settings/set" => crate::settings::set,
    WEBMAIL "SenderList/set" => crate::senders::set,
    WEBMAIL "Collection/get" => crate::calendar::collections::get,
    WEBMAIL "Collection/set" => crate::calendar::collections::set,
    WEBMAIL "Collection/refresh" => crate::calendar::feeds::refresh,
    WEBMAIL "Collection/import" => crate::calendar::collections::import,
    WEBMAIL "Reminder/get" => crate::push::reminders::get,
    WEBMAIL "Reminder/set" => crate::calendar::collections::set_reminders,
    WEBMAIL "Room/get" => crate::calendar::collections::rooms,
    WEBMAIL "Event/query" => crate::calendar::events::query,
    WEBMAIL "Event/get" => crate::calendar::events::get,
    WEBMAIL "Event/set" => crate::calendar::events::set,
    WEBMAIL "Event/search" => crate::calendar::search::search,
    WEBMAIL "Trash/get" => crate::calendar::trash::get,
    WEBMAIL "Trash/set" => crate::calendar::trash::set,
    WEBMAIL "Availability/get" => crate::calendar::events::availability,
    WEBMAIL "Invitation/get" => crate::calendar::invitations::get,
    WEBMAIL "Invitation/set" => crate::calendar::invitations::set,
    WEBMAIL "Card/query" => crate::calendar::cards::query,
    WEBMAIL "Card/get" => crate::calendar::cards::get,
    WEBMAIL "Card/set" => crate::calendar::cards::set,
};

pub(crate) fn find(name: &str) -> Option<&'static Method> {
    METHODS.iter().find(|method| method.name == name)
}

impl Method {
    /// Whether it may change data. The response of such a method is never withheld.
    pub(crate) fn writes(&self) -> bool {
        ["/set", "/copy", "/import"].iter().any(|suffix| self.name.ends_with(suffix))
    }
}

/// RFC 8620 4.
async fn echo(_: &mut Call<'_>, args: Args) -> MethodResult {
    Ok(Value::Object(args.0))
}
