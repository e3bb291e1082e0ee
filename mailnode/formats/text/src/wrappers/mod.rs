//! Turns attachments that wrap a message into MIME, so that they are read like an attached message.

mod rtf;
mod signed;
mod tnef;

pub use rtf::text as rtf_text;

/// The message in `winmail.dat` or in an opaque signature. `None` if the content is neither, or is corrupt.
pub fn unwrap_message(content: &[u8]) -> Option<Vec<u8>> {
    tnef::to_mime(content).or_else(|| signed::content(content))
}
