//! Finds the reports in a file: gzip, zip, XML or JSON. Only the content decides, because reporters get names and
//! content types wrong.

use std::{
    borrow::Cow,
    io::{Cursor, Read},
};

use flate2::read::GzDecoder;
use zip::ZipArchive;

use crate::{
    ParseError, Report, dmarc,
    limits::{MAX_ARCHIVE_DEPTH, MAX_REPORTS, MAX_UNPACKED_BYTES},
    tls,
};

/// Reads the DMARC or TLS reports in one file, compressed or not.
///
/// # Errors
/// If the file holds no report, a malformed one, or exceeds the [`limits`](crate::limits).
pub fn parse_file(file: &[u8]) -> Result<Vec<Report>, ParseError> {
    ParseError::check(file.len(), MAX_UNPACKED_BYTES, "unpacked bytes")?;
    let mut unpacker = Unpacker::default();
    unpacker.file(file)?;
    unpacker.finish()
}

/// Collects the reports of several files within one set of limits.
#[derive(Default)]
pub(crate) struct Unpacker {
    unpacked: usize,
    depth: usize,
    reports: Vec<Report>,
    /// Returned unless another file holds a report.
    malformed: Option<ParseError>,
}

impl Unpacker {
    /// Fails only if a limit is exceeded.
    pub(crate) fn file(&mut self, bytes: &[u8]) -> Result<(), ParseError> {
        let result = match bytes {
            // Reads one member: some reporters append a line end to it.
            [0x1f, 0x8b, ..] => self.unpack(GzDecoder::new(bytes)),
            [b'P', b'K', 3, 4, ..] => self.zip(bytes),
            _ => self.document(bytes),
        };
        match result {
            Err(error @ ParseError::TooLarge { .. }) => return Err(error),
            Err(error @ ParseError::Malformed(_)) => self.malformed = Some(error),
            Err(ParseError::NotAReport) | Ok(()) => {}
        }
        ParseError::check(self.reports.len(), MAX_REPORTS, "reports")
    }

    pub(crate) fn finish(self) -> Result<Vec<Report>, ParseError> {
        if self.reports.is_empty() {
            return Err(self.malformed.unwrap_or(ParseError::NotAReport));
        }
        Ok(self.reports)
    }

    fn unpack(&mut self, decoder: impl Read) -> Result<(), ParseError> {
        ParseError::check(self.depth + 1, MAX_ARCHIVE_DEPTH, "nested archives")?;
        let mut bytes = Vec::new();
        // The size that an archive declares is not trusted.
        let left = MAX_UNPACKED_BYTES.saturating_sub(self.unpacked);
        let mut decoder = decoder.take(left as u64);
        let read = decoder.read_to_end(&mut bytes).and_then(|_| decoder.into_inner().read(&mut [0]));
        self.unpacked += bytes.len() + read.as_ref().map_or(0, |excess| *excess);
        ParseError::check(self.unpacked, MAX_UNPACKED_BYTES, "unpacked bytes")?;
        read.map_err(|error| ParseError::malformed(format!("failed to decompress: {error}")))?;
        self.depth += 1;
        let result = self.file(&bytes);
        self.depth -= 1;
        result
    }

    fn zip(&mut self, bytes: &[u8]) -> Result<(), ParseError> {
        // Before the directory is loaded: its entries, and the end records that would each be tried.
        for signature in [b"PK\x01\x02", b"PK\x05\x06"] {
            let count = bytes.windows(4).filter(|window| window == signature).count();
            ParseError::check(count, MAX_REPORTS, "files in an archive")?;
        }
        let mut archive = ZipArchive::new(Cursor::new(bytes)).map_err(ParseError::malformed)?;
        for index in 0..archive.len() {
            self.unpack(archive.by_index(index).map_err(ParseError::malformed)?)?;
        }
        Ok(())
    }

    fn document(&mut self, bytes: &[u8]) -> Result<(), ParseError> {
        let text = decode(bytes);
        let text = text.trim_start_matches(|c: char| c.is_whitespace() || c == '\u{feff}');
        match text.as_bytes().first() {
            Some(b'<') => self.reports.push(dmarc::parse(text)?),
            Some(b'{') => self.reports.extend(tls::parse(text)?),
            _ => {}
        }
        Ok(())
    }
}

/// UTF-16 or UTF-8, or else ISO 8859-1. The XML declaration is ignored, since it is often wrong.
fn decode(bytes: &[u8]) -> Cow<'_, str> {
    let utf16 = |unit: fn([u8; 2]) -> u16| {
        let units = bytes.as_chunks::<2>().0.iter().map(|pair| unit(*pair));
        char::decode_utf16(units).map(|c| c.unwrap_or('?')).collect()
    };
    match bytes {
        [0xff, 0xfe, ..] | [b'<' | b'{', 0, ..] => utf16(u16::from_le_bytes),
        [0xfe, 0xff, ..] | [0, b'<' | b'{', ..] => utf16(u16::from_be_bytes),
        _ => {
            let bytes = bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes);
            str::from_utf8(bytes)
                .map_or_else(|_| bytes.iter().copied().map(char::from).collect(), Cow::Borrowed)
        }
    }
}
