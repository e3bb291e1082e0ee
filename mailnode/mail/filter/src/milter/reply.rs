//! Parses the packets that a milter sends. Pure; any input gives a reply or an error.
//!
//! A packet is a 32-bit big-endian length, a command byte and data. Strings end with NUL.

use crate::{SmtpReply, finding::printable};

/// Longest packet, without its length. libmilter sends at most 64 KiB unless more is negotiated; others send more.
pub const MAX_PACKET: usize = 1024 * 1024;

/// One packet from a milter. The names of libmilter's constants are in parentheses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    /// The result of option negotiation (`SMFIC_OPTNEG`).
    Options {
        /// The protocol version.
        version: u32,
        /// The `SMFIP_*` flags that the milter selects.
        protocol: u32,
    },
    /// Go on with the next step (`SMFIR_CONTINUE`).
    Continue,
    /// Accept the message without further steps (`SMFIR_ACCEPT`).
    Accept,
    /// Refuse permanently (`SMFIR_REJECT`).
    Reject,
    /// Refuse temporarily (`SMFIR_TEMPFAIL`, `SMFIR_CONN_FAIL`, `SMFIR_SHUTDOWN`).
    TempFail,
    /// Refuse with this reply (`SMFIR_REPLYCODE`).
    Code(SmtpReply),
    /// Acknowledge the message and drop it (`SMFIR_DISCARD`).
    Discard,
    /// Send no more of the body (`SMFIR_SKIP`).
    Skip,
    /// The milter is still working (`SMFIR_PROGRESS`).
    Progress,
    /// Quarantine the message, for this reason (`SMFIR_QUARANTINE`).
    Quarantine(String),
    /// Change the message.
    Edit(Edit),
    /// Change the sender or the recipients (`SMFIR_CHGFROM`, `SMFIR_ADDRCPT`, `SMFIR_ADDRCPT_PAR`, `SMFIR_DELRCPT`).
    ChangeEnvelope,
}

/// A change to the message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Edit {
    /// Append a field (`SMFIR_ADDHEADER`).
    Add(Header),
    /// Insert a field at this position, from 0 (`SMFIR_INSHEADER`).
    Insert(u32, Header),
    /// Replace this occurrence of the field, from 1, or delete it if the value is empty (`SMFIR_CHGHEADER`).
    Change(u32, Header),
    /// The next part of a new body (`SMFIR_REPLBODY`).
    Body(Vec<u8>),
}

/// A header field from a milter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Header {
    /// A valid field name (RFC 5322 3.6.8).
    pub name: String,
    /// Any octets but NUL.
    pub value: Vec<u8>,
}

/// A packet that breaks the protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ParseError {
    /// Its length is zero or above [`MAX_PACKET`].
    #[error("a milter packet of {0} bytes")]
    Length(u32),
    /// Its command is not defined.
    #[error("unknown milter command {0:#04x}")]
    Command(u8),
    /// Its data does not fit its command.
    #[error("malformed milter packet '{0}'")]
    Malformed(char),
}

/// Parses the first packet of `input`, and returns it with the number of bytes it took. `None`: more input is needed.
pub fn parse(input: &[u8]) -> Result<Option<(Reply, usize)>, ParseError> {
    let Some((length, rest)) = number(input) else { return Ok(None) };
    if length as usize > MAX_PACKET {
        return Err(ParseError::Length(length));
    }
    let Some(packet) = rest.get(..length as usize) else { return Ok(None) };
    let (&command, data) = packet.split_first().ok_or(ParseError::Length(length))?;
    let indexed = || number(data).and_then(|(index, rest)| Some((index, header(rest)?)));
    let reply = match command {
        b'O' => options(data),
        b'c' => Some(Reply::Continue),
        b'a' => Some(Reply::Accept),
        b'r' => Some(Reply::Reject),
        b't' | b'f' | b'4' => Some(Reply::TempFail),
        b'y' => string(data).and_then(|(text, _)| smtp_reply(text)).map(Reply::Code),
        b'd' => Some(Reply::Discard),
        b's' => Some(Reply::Skip),
        b'p' => Some(Reply::Progress),
        b'q' => {
            string(data).map(|(reason, _)| Reply::Quarantine(printable(&String::from_utf8_lossy(reason))))
        }
        b'h' => header(data).map(|header| Reply::Edit(Edit::Add(header))),
        b'i' => indexed().map(|(index, header)| Reply::Edit(Edit::Insert(index, header))),
        b'm' => indexed().map(|(index, header)| Reply::Edit(Edit::Change(index, header))),
        b'b' => Some(Reply::Edit(Edit::Body(data.to_vec()))),
        b'e' | b'+' | b'2' | b'-' => Some(Reply::ChangeEnvelope),
        _ => return Err(ParseError::Command(command)),
    };
    Ok(Some((reply.ok_or(ParseError::Malformed(char::from(command)))?, 4 + packet.len())))
}

fn number(data: &[u8]) -> Option<(u32, &[u8])> {
    data.split_first_chunk().map(|(bytes, rest)| (u32::from_be_bytes(*bytes), rest))
}

fn string(data: &[u8]) -> Option<(&[u8], &[u8])> {
    let end = data.iter().position(|byte| *byte == 0)?;
    Some((&data[..end], &data[end + 1..]))
}

/// Lists of requested macros may follow. They are ignored, because all known macros are always sent.
fn options(data: &[u8]) -> Option<Reply> {
    let (version, rest) = number(data)?;
    let (_actions, rest) = number(rest)?;
    Some(Reply::Options { version, protocol: number(rest)?.0 })
}

fn header(data: &[u8]) -> Option<Header> {
    let (name, rest) = string(data)?;
    let (value, _) = string(rest)?;
    let is_valid = !name.is_empty() && name.iter().all(|byte| byte.is_ascii_graphic() && *byte != b':');
    is_valid.then(|| Header { name: String::from_utf8_lossy(name).into_owned(), value: value.to_vec() })
}

/// Parses `550 5.7.1 text`. The lines of a multiline reply are joined.
fn smtp_reply(data: &[u8]) -> Option<SmtpReply> {
    // Sendmail uses the text as a format string, so milters double each percent sign.
    let text = String::from_utf8_lossy(data).replace("%%", "%");
    let code = text.get(..3)?.parse().ok().filter(|code| (400..600).contains(code))?;
    let (mut status, mut lines) = (None, Vec::new());
    for line in text.lines() {
        let line = line.get(4..).unwrap_or_default();
        let (first, rest) = line.split_once(' ').unwrap_or((line, ""));
        let found = enhanced_status(first);
        status = status.or(found);
        lines.push(if found.is_some() { rest } else { line });
    }
    let reply = SmtpReply::policy(code, &lines.join(" "));
    Some(SmtpReply { status: status.unwrap_or(reply.status), ..reply })
}

fn enhanced_status(word: &str) -> Option<(u16, u16)> {
    let (subject, detail) = word.strip_prefix(['4', '5'])?.strip_prefix('.')?.split_once('.')?;
    Some((subject.parse().ok()?, detail.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn packet(content: &[u8]) -> Vec<u8> {
        [&(content.len() as u32).to_be_bytes(), content].concat()
    }

    #[test]
    fn a_reply_code_becomes_one_line() {
        let input = packet(b"y550-5.7.20 100%% spam\r\n550 5.7.20 go \x1b away\0");
        let reply = SmtpReply { code: 550, status: (7, 20), text: "100% spam go ? away".to_owned() };
        assert_eq!(parse(&input), Ok(Some((Reply::Code(reply), input.len()))));
    }

    #[test]
    fn invalid_packets_are_errors() {
        for content in
            [&b""[..], b"Z", b"y250 ok\0", b"y550", b"hA: b\0c\0", b"h\0c\0", b"hA\0b", b"i\0\0", b"O\0"]
        {
            assert!(parse(&packet(content)).is_err(), "{content:?}");
        }
        assert_eq!(parse(b"\xff\xff\xff\xff"), Err(ParseError::Length(u32::MAX)));
    }

    proptest! {
        #[test]
        fn a_packet_is_taken_whole_or_not_at_all(command in b' '..b'z', data in any::<Vec<u8>>()) {
            let input = packet(&[&[command], &data[..]].concat());
            prop_assert_eq!(parse(&input[..input.len() - 1]), Ok(None));
            if let Ok(parsed) = parse(&input) {
                prop_assert_eq!(parsed.map(|(_, length)| length), Some(input.len()));
            }
        }
    }
}
