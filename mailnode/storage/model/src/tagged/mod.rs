//! The tagged encoding of commands and directory records, used from [`TAGGED_LEVEL`](crate::TAGGED_LEVEL) on.
//!
//! The bytes are Protocol Buffers. `schema.rs` assigns a tag to each field of the model's own types, so there are no
//! generated structs to convert from. The encoding is canonical: tags ascend and zero values are omitted. A version
//! that knows more fields therefore writes the same bytes as long as those fields are unset, and [`Lossless`] carries
//! the ones that are set through a version that does not know them. See ADR 25.

mod field;
mod lossless;
mod macros;
mod schema;
mod wire;

pub(crate) use lossless::extend_head;
pub use lossless::{Lossless, RecordSource};
pub(crate) use schema::{
    append_plain_len, append_proposer, decode_head, decode_proposal, encode_head, encode_proposal, plain_len,
};

use crate::CommandError;

/// A type that is encoded as a Protocol Buffers message.
pub trait Message: Sized {
    /// Appends the fields to `out`.
    fn write_fields(&self, out: &mut Vec<u8>);

    /// Reads a message. Unknown fields are skipped, and missing ones have their zero value.
    ///
    /// # Errors
    /// When the bytes are corrupt, or hold an enum variant of a later version.
    fn from_tagged(bytes: &[u8]) -> Result<Self, CommandError>;

    /// The encoded message.
    fn to_tagged(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.write_fields(&mut out);
        out
    }
}
