//! Message flags (RFC 9051 2.3.2).

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// A system flag or keyword in its normal form: `\Seen`, `\Answered`, `\Flagged`, `\Deleted`, `\Draft` as written
/// here, keywords as the first client wrote them but compared without case.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Flag(pub String);

/// The flags of a message, in a fixed order.
pub type Flags = BTreeSet<Flag>;
