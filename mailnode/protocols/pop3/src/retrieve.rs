//! RETR and TOP: streams a message within the node's memory budget.

use std::time::Duration;

use bytes::Bytes;
use quorumail_listener::session::{Closed, Connection};
use quorumail_memory::{ALLOWANCE, Budget, Reservation, SMALL_MESSAGE};
use tokio::time::timeout;

use crate::{Body, Maildrop, Message, Unavailable, session::Stop, stuffing::Stuffer};

/// Octets that are encoded between two checks of the output's size.
const ENCODE_BYTES: usize = 8 * 1024;

/// Sends the header of a message and at most `body_lines` lines of its body; all of them if `None`.
pub(crate) async fn send(
    connection: &mut Connection,
    budget: &Budget,
    maildrop: &dyn Maildrop,
    message: Message,
    body_lines: Option<u64>,
) -> Result<(), Stop> {
    let limit = connection.backend_timeout();
    let body = timeout(limit, maildrop.body(message.uid)).await.unwrap_or(Err(Unavailable))?;
    let body = body.ok_or(Stop::Refused("the message was removed by another client"))?;
    let mut reader = Reader { body, budget, limit, offset: 0, size: message.size as usize };
    // Most headers fit, so TOP reads little.
    let mut next = reader.next(if body_lines.is_some() { ALLOWANCE } else { SMALL_MESSAGE }).await?;
    match body_lines {
        None => connection.put_line(&format!("+OK {} octets", message.size)),
        Some(_) => connection.put_line("+OK top of message follows"),
    }
    let mut stuffer = Stuffer::new(body_lines.unwrap_or(u64::MAX));
    while let Some((piece, memory)) = next {
        for part in piece.chunks(ENCODE_BYTES) {
            stuffer.encode(part, connection.output());
            connection.flush_when_full().await?;
        }
        drop((piece, memory));
        if stuffer.is_done() {
            break;
        }
        next = reader.next(SMALL_MESSAGE).await.map_err(|Unavailable| {
            // POP3 cannot report an error inside a response. Without the final dot, the client discards the message.
            tracing::warn!("closing a POP3 connection: a message became unreadable while it was sent");
            Closed::Lost
        })?;
    }
    stuffer.finish(connection.output());
    Ok(())
}

struct Reader<'a> {
    body: Box<dyn Body>,
    budget: &'a Budget,
    limit: Duration,
    offset: usize,
    size: usize,
}

impl Reader<'_> {
    /// The next piece, of at most `wanted` octets, and the memory that covers it. Short while memory is scarce.
    async fn next(&mut self, wanted: usize) -> Result<Option<(Bytes, Reservation)>, Unavailable> {
        let start = self.offset;
        let wanted = (self.size - start).min(wanted).min(SMALL_MESSAGE - start % SMALL_MESSAGE);
        if wanted == 0 {
            return Ok(None);
        }
        let (length, memory) = match self.budget.try_send(wanted) {
            Ok(memory) => (wanted, memory),
            Err(_) => (wanted.min(ALLOWANCE), Reservation::default()),
        };
        let _reading = self.budget.read().await.map_err(|_| Unavailable)?;
        // The size of a message is a u32.
        let read = self.body.read(start as u32..(start + length) as u32);
        let piece = timeout(self.limit, read).await.unwrap_or(Err(Unavailable))?;
        if piece.len() != length {
            return Err(Unavailable);
        }
        self.offset += length;
        Ok(Some((piece, memory)))
    }
}
