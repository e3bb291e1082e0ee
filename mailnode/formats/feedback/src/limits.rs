//! The limits within which reports are read. Anyone can send a report, so each bounds time or memory.

/// Bytes of a message that are read. Of a longer message only a complaint can be used, which needs no more than the
/// header of the attached original.
pub const MAX_MESSAGE_BYTES: usize = 2 << 20;
/// Bytes that all files of one message may unpack to.
pub const MAX_UNPACKED_BYTES: usize = 16 << 20;
/// Rows of one report.
pub const MAX_ROWS: usize = 50_000;
/// Rows that are kept of one report, failures first. The others are added up without their addresses.
pub const MAX_KEPT_ROWS: usize = 500;
/// Bytes that the kept rows may take when they are stored.
pub const MAX_KEPT_BYTES: usize = 128 << 10;
/// Reports in one message, and files in one archive.
pub const MAX_REPORTS: usize = 20;
/// Characters that are kept of any text.
pub const MAX_TEXT_CHARS: usize = 253;
/// DKIM results that are kept of one row.
pub const MAX_SIGNATURES: usize = 3;
/// Rows of each table of an [`Overview`](crate::Overview).
pub const MAX_OVERVIEW_ROWS: usize = 10_000;

/// Lines of a message; each may become a header field.
pub(crate) const MAX_LINES: usize = 60_000;
/// MIME parts of a message.
pub(crate) const MAX_PARTS: usize = 200;
/// Archives within archives. Some reporters compress twice.
pub(crate) const MAX_ARCHIVE_DEPTH: usize = 2;
/// Nesting of XML elements.
pub(crate) const MAX_XML_DEPTH: usize = 16;

/// An estimate of the memory that [`parse`](crate::parse) needs for a message of this size, in bytes.
pub fn memory_needed(message_bytes: usize) -> usize {
    // RFC 1951: deflate expands at most 1,032 times.
    message_bytes.saturating_mul(1032).min(MAX_UNPACKED_BYTES) + 4 * message_bytes.min(MAX_MESSAGE_BYTES)
}
