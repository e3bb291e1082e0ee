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
mod secret;
mod settings;

pub use settings::MailboxSettings;

/// A struct literal for a `#[non_exhaustive]` message. Fields that are not named have their defaults.
#[macro_export]
macro_rules! message {
    (@value $field:ident) => { $field };
    (@value $field:ident $value:expr) => { $value };
    ($type:ident { $($field:ident $(: $value:expr)?),+ $(,)? }) => {{
        let mut message = $type::default();
        $(message.$field = $crate::message!(@value $field $($value)?);)+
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
    pub const REFUSED_VOLUME: &str = "refused_volume";

    /// Whether it is of that kind.
    pub fn is_refused_volume(&self) -> bool {
        self.kind == Self::REFUSED_VOLUME
    }
}
