//! The gRPC contracts of a mailnode: [`admin`] (operator, CLI and `quorumail dev` to mailnode) and [`peer`]
//! (mailnode to mailnode). The `.proto` files document the calls.
#![allow(missing_docs, unreachable_pub, clippy::all)]

/// Operator, CLI and `quorumail dev` to mailnode; port 9443.
pub mod admin {
    tonic::include_proto!("quorumail.admin.v1");
}

/// Mailnode to mailnode; port 9444.
pub mod peer {
    tonic::include_proto!("quorumail.peer.v1");
}

/// The message trace; port 9443.
pub mod trace {
    tonic::include_proto!("quorumail.trace.v1");
}

pub mod extension;
mod list_entry;
mod secret;
mod settings;

use quorumail_types::{NotReady, ProblemKind, WaitReason};

pub use settings::MailboxSettings;

/// A struct literal for a `#[non_exhaustive]` message. Fields that are not named have their defaults.
#[macro_export]
macro_rules! message {
    (@value $field:ident) => { $field };
    (@value $field:ident $value:expr) => { $value };
    ($type:ident { $($field:ident $(: $value:expr)?),+ $(,)? }) => {{
        let mut message = $type::default();
        $(
            // Like a struct expression, it may set an encoded field.
            #[allow(clippy::disallowed_fields)]
            let field = &mut message.$field;
            *field = $crate::message!(@value $field $($value)?);
        )+
        message
    }};
}

impl admin::ExportMailboxRequest {
    /// The entry of `folders` that adds the recoverable messages. No folder can have this name.
    pub const DELETED: &str = "/deleted";
}

impl admin::DeletedMailbox {
    /// Whether it has no purge date, as under a legal hold.
    pub fn is_kept_indefinitely(&self) -> bool {
        self.purge_at == i64::MAX
    }
}

impl admin::NodeProblem {
    /// The kind of problem that a mailnode reports while its volume is refused.
    pub const REFUSED_VOLUME: &str = ProblemKind::RefusedVolume.name();

    /// Whether it is of that kind.
    pub fn is_refused_volume(&self) -> bool {
        self.problem_kind() == ProblemKind::RefusedVolume
    }

    /// Its `kind`, decoded.
    #[expect(clippy::disallowed_fields, reason = "the accessor of the encoded field")]
    pub fn problem_kind(&self) -> ProblemKind {
        ProblemKind::decode(&self.kind)
    }

    /// The name of its kind, also if that is of a later version.
    #[expect(clippy::disallowed_fields, reason = "the accessor of the encoded field")]
    pub fn kind_name(&self) -> &str {
        &self.kind
    }

    /// Whether groups are down because volumes were lost. The node then gives the same reason for not being ready.
    pub fn is_outage_by_loss(&self) -> bool {
        self.problem_kind() == ProblemKind::LostVolumes && NotReady::decode(&self.message).is_loss()
    }
}

impl admin::NodeStatus {
    /// Its `reason`, decoded. The text is empty while the node is ready.
    #[expect(clippy::disallowed_fields, reason = "the accessor of the encoded field")]
    pub fn not_ready(&self) -> NotReady<'_> {
        NotReady::decode(&self.reason)
    }
}

impl admin::QueueRecipient {
    /// Its `last_error`, decoded.
    #[expect(clippy::disallowed_fields, reason = "the accessor of the encoded field")]
    pub fn wait_reason(&self) -> WaitReason<'_> {
        WaitReason::decode(&self.last_error)
    }

    /// Why it waits, for people.
    pub fn explanation(&self) -> String {
        self.wait_reason().explain(self.class() == admin::QueueClass::Held)
    }
}
