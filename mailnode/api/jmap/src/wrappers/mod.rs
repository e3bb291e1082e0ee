//! Turns attachments that wrap a message into MIME, so that they are read like an attached message.

mod rtf;
mod signed;
mod tnef;

/// `None` if the content is no known wrapper, or is corrupt.
pub(crate) fn unpack(content: &[u8]) -> Option<Vec<u8>> {
    tnef::to_mime(content).or_else(|| signed::content(content))
}
