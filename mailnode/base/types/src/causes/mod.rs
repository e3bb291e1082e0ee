//! Causes that are stored or sent as sentences, each with the one codec that writes and reads it.
//!
//! The sentences are part of the stored format and of the admin API, so they cannot be reworded. A text that fits no
//! cause keeps its bytes and grants nothing.

mod admin_refusal;
mod failure;
mod hold_cause;
mod hold_reason;
mod lasting_loss;
mod not_ready;
mod problem_kind;
mod wait_reason;

pub use admin_refusal::AdminRefusal;
pub use failure::AttemptFailure;
pub use hold_cause::{AccountHold, HoldCause, RuleHold};
pub use hold_reason::{HoldReason, Recall};
pub use lasting_loss::LastingLoss;
pub use not_ready::NotReady;
pub use problem_kind::ProblemKind;
pub use wait_reason::WaitReason;
