//! Makes a binary message safe for clients without BINARY, which must never receive a NUL. RFC 3516 4.4
//! lets the server change the transfer encoding as long as no data is lost.

use base64::{Engine as _, engine::general_purpose::STANDARD};

use crate::mime::{self, Content};

const ENCODING_FIELD: &str = "Content-Transfer-Encoding";
/// Octets that make one line of 76 characters. RFC 2045 6.8.
const LINE_OCTETS: usize = 57;

/// Encodes the parts that contain NUL as base64, and leaves the rest as it is. `None` if there is a NUL elsewhere: in a
/// header, between parts, or in a part that claims to be encoded already.
pub fn encode_nul_parts(message: &[u8]) -> Option<Vec<u8>> {
    let root = mime::walk(message);
    let (mut out, mut copied) = (Vec::with_capacity(message.len() / 5 * 7), 0);
    let mut parts = vec![&root];
    while let Some(part) = parts.pop() {
        let body = message.get(part.body.clone())?;
        match &part.content {
            Content::Multipart(children) => parts.extend(children.iter().rev()),
            Content::Message(inner) => parts.push(inner),
            Content::Leaf if body.contains(&0) => {
                out.extend_from_slice(message.get(copied..part.header.start)?);
                write_header(&mut out, message.get(part.header.clone())?)?;
                for line in body.chunks(LINE_OCTETS) {
                    out.extend_from_slice(STANDARD.encode(line).as_bytes());
                    out.extend_from_slice(b"\r\n");
                }
                copied = part.body.end;
            }
            Content::Leaf => {}
        }
    }
    out.extend_from_slice(message.get(copied..)?);
    (!out.contains(&0)).then_some(out)
}

/// Copies a header with base64 as its encoding. `None` if it names an encoding other than an identity.
fn write_header(out: &mut Vec<u8>, header: &[u8]) -> Option<()> {
    let encoding = mime::field(header, ENCODING_FIELD).unwrap_or_default().to_ascii_lowercase();
    if !matches!(encoding.trim_ascii(), b"" | b"7bit" | b"8bit" | b"binary") {
        return None;
    }
    let mut is_encoding = false;
    for line in header.split_inclusive(|byte| *byte == b'\n') {
        if matches!(line, b"\r\n" | b"\n") {
            break;
        }
        if !matches!(line.first(), Some(b' ' | b'\t')) {
            let name = line.split(|byte| *byte == b':').next().unwrap_or_default();
            is_encoding = name.trim_ascii().eq_ignore_ascii_case(ENCODING_FIELD.as_bytes());
        }
        if !is_encoding {
            out.extend_from_slice(line);
        }
    }
    out.extend_from_slice(format!("{ENCODING_FIELD}: base64\r\n\r\n").as_bytes());
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_parts_with_nul_are_encoded() {
        let message = |part: &str| {
            format!(
                "Content-Type: multipart/mixed; boundary=b\r\n\r\n--b\r\n\r\ntext\r\n--b\r\n{part}\r\n--b--\r\n"
            )
        };
        let binary = message("content-transfer-encoding:\r\n Binary\r\nX: 1\r\n\r\na\0b");
        let encoded = message("X: 1\r\nContent-Transfer-Encoding: base64\r\n\r\nYQBi\r\n");
        assert_eq!(encode_nul_parts(binary.as_bytes()), Some(encoded.into_bytes()));
    }

    #[test]
    fn a_nul_that_cannot_be_encoded_is_refused() {
        assert_eq!(encode_nul_parts(b"Subject: \0\r\n\r\nx"), None);
        assert_eq!(encode_nul_parts(b"Content-Transfer-Encoding: base64\r\n\r\n\0"), None);
    }
}
