//! The error of every operation of a platform, a desk or onboarding.

use quorumail_client::admin::AdminError;

/// Why an operation failed. The text is shown to the user.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DeskError {
    /// The input is wrong.
    #[error("{0}")]
    Invalid(String),
    /// The object does not exist, or is outside the desk's scope.
    #[error("{0}")]
    NotFound(String),
    /// The user may not do this.
    #[error("{0}")]
    Forbidden(String),
    /// The object already exists, or was changed concurrently.
    #[error("{0}")]
    Conflict(String),
    /// A temporary failure: the same request may succeed later.
    #[error("{0}")]
    Unavailable(String),
    /// Any other failure.
    #[error("{0}")]
    Failed(String),
}

impl From<AdminError> for DeskError {
    fn from(error: AdminError) -> Self {
        use tonic::Code;
        let text = error.to_string();
        match error {
            AdminError::Unreachable(_) => Self::Unavailable(text),
            AdminError::Setup { .. } | AdminError::Contract { .. } => Self::Failed(text),
            AdminError::Refused { code, message, .. } => match code {
                Code::InvalidArgument | Code::OutOfRange | Code::FailedPrecondition => Self::Invalid(message),
                Code::NotFound => Self::NotFound(message),
                Code::AlreadyExists | Code::Aborted => Self::Conflict(message),
                // Unimplemented: the mailnodes have not been upgraded yet.
                Code::Unavailable
                | Code::DeadlineExceeded
                | Code::Cancelled
                | Code::ResourceExhausted
                | Code::Unimplemented => Self::Unavailable(text),
                _ => Self::Failed(text),
            },
        }
    }
}
