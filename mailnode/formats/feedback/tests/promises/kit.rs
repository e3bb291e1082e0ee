//! Sample reports, and ways to pack them.

use std::io::{Cursor, Write as _};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use flate2::{Compression, write::GzEncoder};
use zip::{ZipWriter, write::SimpleFileOptions};

pub(crate) const DMARC: &str = include_str!("../samples/dmarc.xml");
pub(crate) const TLS: &str = include_str!("../samples/tls.json");
pub(crate) const COMPLAINT: &str = include_str!("../samples/complaint.eml");
pub(crate) const HEADER: &str =
    "From: Reports <noreply@Receiver.example>\r\nSubject: Report Domain: example.org\r\n";

pub(crate) fn gzip(bytes: impl AsRef<[u8]>) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(bytes.as_ref()).unwrap();
    encoder.finish().unwrap()
}

pub(crate) fn zip(files: &[&[u8]]) -> Vec<u8> {
    let mut writer = ZipWriter::new(Cursor::new(Vec::new()));
    for (number, file) in files.iter().enumerate() {
        writer.start_file(format!("{number}.xml"), SimpleFileOptions::default()).unwrap();
        writer.write_all(file).unwrap();
    }
    writer.finish().unwrap().into_inner()
}

/// A MIME entity in base64.
pub(crate) fn part(content_type: &str, file: &[u8]) -> String {
    let encoded = BASE64_STANDARD.encode(file);
    let lines: Vec<&str> = encoded.as_bytes().chunks(76).map(|line| str::from_utf8(line).unwrap()).collect();
    format!(
        "Content-Type: {content_type}\r\nContent-Transfer-Encoding: base64\r\n\r\n{}\r\n",
        lines.join("\r\n")
    )
}

/// A message with an HTML text and one attachment.
pub(crate) fn message(content_type: &str, file: &[u8]) -> Vec<u8> {
    let html = part("text/html", b"<html><p>A report is attached.<br></html>");
    let file = part(content_type, file);
    format!("{HEADER}Content-Type: multipart/mixed; boundary=b\r\n\r\n--b\r\n{html}--b\r\n{file}--b--\r\n")
        .into()
}

/// A DMARC report with these records.
pub(crate) fn with_records(records: impl Iterator<Item = String>) -> String {
    format!("{}{}</feedback>", DMARC.split("<record>").next().unwrap(), records.collect::<String>())
}

pub(crate) fn record(number: u32, count: u64, dkim: &str) -> String {
    format!(
        "<record><row><source_ip>2001:db8::{:x}:{:x}</source_ip><count>{count}</count>\
         <policy_evaluated><dkim>{dkim}</dkim></policy_evaluated></row></record>",
        number >> 16,
        number & 0xffff
    )
}
