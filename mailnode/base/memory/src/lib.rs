//! The memory budget of a mailnode.
//!
//! A [`Plan`] divides the node's limit ([`cgroup_limit`]) among its buffers. The [`Budget`] enforces the shares that
//! hold messages, by two rules:
//!
//! - Memory that is held at a client's pace (a half-received message, a response being written) is never waited for.
//!   Without it an [`Incoming`] message goes to a spool file, and a response is sent in smaller pieces.
//! - Memory that is waited for is held only at the node's own pace: while a message is replicated, read or searched.
//!
//! So a slow client delays nobody else, and half-received messages cannot deadlock.

mod budget;
mod incoming;
mod loan;
mod plan;
mod pool;
mod spool;

pub use budget::{Budget, Usage};
pub use incoming::Incoming;
pub use loan::Loan;
pub use plan::{DEFAULT_LIMIT, Plan};
pub use pool::Reservation;
pub use quorumail_os::cgroup_limit;

/// Bytes that a connection may buffer without a reservation. Short messages never wait for the budget.
pub const ALLOWANCE: usize = 32 * 1024;
/// Messages up to this size in bytes are small: they do not queue behind larger ones. Also the size of one read from
/// the store.
pub const SMALL_MESSAGE: usize = 1024 * 1024;

/// The node has no memory or spool space for a message at the moment. The client should try again later.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("insufficient memory or spool space, try again later")]
pub struct Exhausted;
