//! Message handling: addresses, headers, MIME structure, delivery status notifications, and folder name encoding.
//!
//! Pure functions on bytes; no I/O and no clock. RFC 5322 (format), RFC 5321 4.4 (trace), RFC 3464 (DSN), RFC 2369 and 2919
//! (mailing lists).

pub mod address;
pub mod date;
pub mod dsn;
pub mod headers;
pub mod international;
pub mod list;
pub mod mime;
pub mod mutf7;
pub mod parameters;
pub mod percent;
pub mod received;
pub mod status;
pub mod transcode;
pub mod transfer;

pub use address::{Address, AddressError, Domain};
pub use date::rfc5322_date;
pub use dsn::{Action, FailedRecipient, Report};
pub use headers::{MAX_RECEIVED, count_received};
pub use parameters::{MailParameters, Notify, RecipientParameters, Returned, TlsOption};
pub use received::{Received, return_path};
pub use status::EnhancedStatus;
