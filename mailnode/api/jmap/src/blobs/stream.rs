//! Sends a blob in pieces, and decodes a message's part on the way, so that a slow client holds little memory.

use std::{ops::Range, sync::Arc};

use axum::body::Body;
use bytes::Bytes;
use quorumail_access::mailbox::MailboxError;
use quorumail_memory::{ALLOWANCE, Budget, Reservation};
use quorumail_store::Octets;
use quorumail_text::decode_transfer;

use super::Blob;
use crate::{
    account::Account,
    error::Problem,
    http::guarded,
    limits::Slot,
    parts::{Part, STRUCTURE_DIGEST, Structure},
};

/// Stored bytes in one piece, while the budget allows.
const PIECE_BYTES: usize = 256 << 10;

/// The size of a blob's content, and a response body that holds `slot` until it has been sent.
pub(super) async fn open(account: &Account, blob: Blob, slot: Slot) -> Result<(usize, Body), Problem> {
    let memory = Arc::clone(account.jmap.memory());
    let part = match (&blob.part, &blob.place) {
        (Some(id), Some(_)) if !id.contains('-') => {
            Some(part_of(account, &blob, id).await?.ok_or_else(Problem::not_found)?)
        }
        _ => None,
    };
    let (range, encoding, size) = match (&blob.part, part) {
        (None, _) => (0..blob.stored_size, String::new(), blob.stored_size()),
        (_, Some(part)) if !part.encoding.contains("uue") => {
            (part.body.start as u32..part.body.end as u32, part.encoding, part.size)
        }
        // The offsets of a part in an upload or in an attached message are not stored, and an older structure has the
        // encoded size of a uuencoded part.
        (Some(_), _) => {
            let _loading = memory.load(blob.stored_size(), 3).await?;
            let content = blob.load().await?.ok_or_else(Problem::not_found)?;
            let (size, sending) = (content.len(), memory.try_send(content.len())?);
            return Ok((size, Body::from(guarded(content, (sending, slot)))));
        }
    };
    let mut reader = Reader { blob, memory, range, encoding, bytes_left: size, _slot: slot };
    // The first piece is read before the status is sent, so that most failures get a status of their own.
    let first = reader.next().await?;
    let pieces = futures::stream::try_unfold((first, reader), |(first, mut reader)| async move {
        let piece = match first {
            Some(piece) => Some(piece),
            None => reader.next().await?,
        };
        Ok::<_, MailboxError>(piece.map(|piece| (piece, (None, reader))))
    });
    Ok((size, Body::from_stream(pieces)))
}

/// A part of a message, from its cached structure.
async fn part_of(account: &Account, blob: &Blob, id: &str) -> Result<Option<Part>, MailboxError> {
    let Some(place) = &blob.place else { return Ok(None) };
    let (uids, digests) = ([place.uid], vec![STRUCTURE_DIGEST]);
    let mut found = account.mailbox.messages(place.folder, &uids, Octets::Nothing, digests).await?;
    let Some(message) = found.pop().flatten() else { return Ok(None) };
    let structure =
        message.digests.first().and_then(|digest| serde_json::from_slice::<Structure>(digest).ok());
    Ok(structure.ok_or(MailboxError::Unreadable)?.part(id).cloned())
}

struct Reader {
    blob: Blob,
    memory: Arc<Budget>,
    /// The stored bytes that have not been sent.
    range: Range<u32>,
    encoding: String,
    /// Of the decoded content. What follows it, such as a footer after base64, is left out.
    bytes_left: usize,
    _slot: Slot,
}

impl Reader {
    async fn next(&mut self) -> Result<Option<Bytes>, MailboxError> {
        if self.bytes_left == 0 || self.range.is_empty() {
            return Ok(None);
        }
        let wanted = self.range.len().min(PIECE_BYTES);
        let (length, reservation) = match self.memory.try_send(wanted) {
            Ok(reservation) => (wanted, reservation),
            Err(_) => (ALLOWANCE, Reservation::default()),
        };
        let _reading = self.memory.read().await.map_err(|_| MailboxError::Unavailable)?;
        let end = self.range.start + length as u32;
        let stored = self.blob.body.read(self.range.start..end).await?;
        let stored = stored.filter(|stored| stored.len() == length).ok_or(MailboxError::NonExistent)?;
        let (used, mut piece) = decode_piece(&self.encoding, &stored, end == self.range.end);
        piece.truncate(self.bytes_left);
        self.range.start += used as u32;
        self.bytes_left -= piece.len();
        Ok(Some(guarded(piece, reservation)))
    }
}

/// Decodes as much of `stored` as does not depend on what follows, and returns how many bytes that took: at least one.
fn decode_piece(encoding: &str, stored: &[u8], is_last: bool) -> (usize, Vec<u8>) {
    let end = if is_last {
        None
    } else if encoding.contains("base64") {
        end_of_base64_group(stored)
    } else if encoding.contains("quoted-printable") {
        // Within a very long line: neither after white space, which a line's end loses, nor inside `=XX`.
        let is_boundary = |pair: &[u8]| !pair.contains(&b'=') && !pair[1].is_ascii_whitespace();
        let line_end = stored.iter().rposition(|byte| *byte == b'\n').map(|at| at + 1);
        line_end.or_else(|| stored.windows(2).rposition(is_boundary).map(|at| at + 2))
    } else {
        None
    };
    let used = &stored[..end.unwrap_or(stored.len())];
    (
        used.len(),
        decode_transfer(encoding, used).map_or_else(|| used.to_vec(), |decoded| decoded.into_owned()),
    )
}

/// The last offset at which no group of four characters is open.
fn end_of_base64_group(stored: &[u8]) -> Option<usize> {
    let (mut open, mut end) = (0, None);
    for (at, byte) in stored.iter().enumerate() {
        match byte {
            b'=' => open = 0,
            b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'+' | b'/' => open = (open + 1) % 4,
            _ => {}
        }
        if open == 0 {
            end = Some(at + 1);
        }
    }
    end
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decoding_in_pieces_equals_decoding_at_once() {
        let bodies: [(&str, &[u8]); 4] = [
            ("base64", b"SGVsbG8sIH\r\ndvcmxkIQ==\r\nSGVsbG8sIHdvcmxkIQ==\r\n"),
            ("quoted-printable", b"Gr=C3=BC=C3=9Fe aus der Ferne  \r\nand a soft=\r\n break =3D done\r\n"),
            ("8bit", b"as it is\r\n"),
            ("x-unknown", b"as it is\r\n"),
        ];
        for (encoding, body) in bodies {
            for length in 8..body.len() {
                let (mut rest, mut decoded) = (body, Vec::new());
                while !rest.is_empty() {
                    let stored = &rest[..length.min(rest.len())];
                    let (used, piece) = decode_piece(encoding, stored, stored.len() == rest.len());
                    decoded.extend(piece);
                    rest = &rest[used..];
                }
                assert_eq!(decoded, decode_piece(encoding, body, true).1, "{encoding} in pieces of {length}");
            }
        }
    }
}
