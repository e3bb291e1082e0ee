//! `Mailbox.spec.retention` and `MailDomain.spec.defaultRetention`.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

use crate::Span;

/// How long mail stays in Trash, Junk and INBOX. Each time counts from when the message was put into that folder.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Retention {
    /// Delete messages that have been in Trash for this long. They can be recovered like any deleted mail.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = Rule::new("self.matches('[1-9]')").message("retention must be greater than zero, as in 30d; omit it to keep the mail"))]
    pub trash: Option<Span>,

    /// Delete messages that have been in Junk for this long. They can be recovered like any deleted mail.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = Rule::new("self.matches('[1-9]')").message("retention must be greater than zero, as in 30d; omit it to keep the mail"))]
    pub junk: Option<Span>,

    /// Move messages that have been in INBOX for this long to Archive. Flagged messages stay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = Rule::new("self.matches('[1-9]')").message("retention must be greater than zero, as in 30d; omit it to keep the mail"))]
    pub archive_after: Option<Span>,
}
