//! The commands of METADATA. RFC 5464 4.

use bytes::Bytes;

/// GETMETADATA. RFC 5464 4.2.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GetMetadata {
    /// `None`: the server.
    pub folder: Option<String>,
    /// Entry names in lower case.
    pub entries: Vec<String>,
    /// How many levels below each entry are returned too.
    pub depth: usize,
    /// Longer values are left out.
    pub max_size: Option<u32>,
}

/// SETMETADATA. RFC 5464 4.3.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SetMetadata {
    /// `None`: the server.
    pub folder: Option<String>,
    /// Entry names in lower case, each with its value; `None` removes the entry.
    pub entries: Vec<(String, Option<Bytes>)>,
}
