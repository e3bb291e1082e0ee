//! One mail transaction: MAIL, RCPT and DATA (RFC 5321 3.3).

use std::time::Duration;

use quorumail_message::{Address, MailParameters, transfer::transfer_form};

use crate::{
    Outcome, Outgoing,
    parameters::{self, is_international},
    peer::{Peer, Trouble},
    stuffing::Stuffing,
};

/// Recipients sent before their replies are read (RFC 2920): few enough to fit in any socket's buffers, so that
/// neither side waits for the other to read.
const PIPELINED: usize = 50;
/// Octets of a message written at once.
const BLOCK: usize = 32 * 1024;

/// The progress of a transaction.
pub(super) struct Transaction<'a> {
    outgoing: Outgoing<'a>,
    parameters: &'a MailParameters,
    smtputf8: bool,
    /// For each recipient, its refusal.
    refusals: Vec<Option<Outcome>>,
    end_of_data_sent: bool,
}

impl<'a> Transaction<'a> {
    pub(super) fn new(
        peer: &Peer,
        outgoing: Outgoing<'a>,
        parameters: &'a MailParameters,
        body: &[u8],
    ) -> Self {
        let all_need_smtputf8 = parameters::needs_smtputf8(outgoing, parameters, body);
        let needs_smtputf8 = |recipient: &Address| all_need_smtputf8 || is_international(recipient);
        let (offered, batch) = (peer.offers("SMTPUTF8"), parameters::batch_len(peer, outgoing.recipients));
        let refusal = |(n, recipient): (usize, &Address)| {
            let trouble = if needs_smtputf8(recipient) && !offered {
                // RFC 6531 3.2.
                Trouble::ours(
                    "5.6.7",
                    "an address or a header field requires SMTPUTF8, which the server does not support",
                )
            } else if n >= batch {
                Trouble::ours("4.5.3", "more recipients than the server accepts in one transaction")
            } else {
                return None;
            };
            Some(trouble.into_outcome())
        };
        Self {
            outgoing,
            parameters,
            smtputf8: offered && outgoing.recipients[..batch].iter().any(needs_smtputf8),
            refusals: outgoing.recipients.iter().enumerate().map(refusal).collect(),
            end_of_data_sent: false,
        }
    }

    /// Gives every recipient this outcome, so that nothing is sent.
    pub(super) fn refuse_all(&mut self, outcome: &Outcome) {
        self.refusals.fill(Some(outcome.clone()));
    }

    /// Whether the end of the data may have reached the server.
    pub(super) fn may_be_accepted(&self) -> bool {
        self.end_of_data_sent
    }

    /// The outcome for each recipient: its refusal, or else the outcome of the message.
    pub(super) fn outcomes(self, message: Outcome) -> Vec<Outcome> {
        self.refusals.into_iter().map(|refusal| refusal.unwrap_or_else(|| message.clone())).collect()
    }

    /// Returns the outcome of the message. After an error the connection cannot be used any more.
    pub(super) async fn run(
        &mut self,
        peer: &mut Peer,
        body: &[u8],
        mail_timeout: Duration,
    ) -> Result<Outcome, Trouble> {
        let body = transfer_form(body);
        self.envelope(peer, body.len(), mail_timeout).await?;
        if let Some(Some(refusal)) = self.refusals.first()
            && self.refusals.iter().all(Option::is_some)
        {
            return Ok(refusal.clone());
        }
        let reply = peer.command("DATA\r\n", peer.timeouts.data_start).await?;
        if reply.code != 354 {
            return Err(Trouble::Reply(reply));
        }
        self.data(peer, &body).await?;
        Ok(peer.reply(peer.timeouts.data_end).await?.outcome())
    }

    /// Sends MAIL and RCPT, and notes the recipients that the server refuses.
    pub(super) async fn envelope(
        &mut self,
        peer: &mut Peer,
        size: usize,
        mail_timeout: Duration,
    ) -> Result<(), Trouble> {
        let open: Vec<usize> = (0..self.refusals.len()).filter(|&n| self.refusals[n].is_none()).collect();
        let pipelining = peer.offers("PIPELINING");
        let mut mail = Some(self.mail_command(peer, size));
        for group in open.chunks(if pipelining { PIPELINED } else { 1 }) {
            let rcpt = |&n: &usize| {
                let address = &self.outgoing.recipients[n];
                format!("RCPT TO:<{address}>{}\r\n", parameters::of_rcpt(peer, self.parameters, address))
            };
            let mut commands: String = group.iter().map(rcpt).collect();
            if let Some(mut mail) = mail.take() {
                if pipelining {
                    mail.push_str(&std::mem::take(&mut commands));
                }
                let reply = peer.command(&mail, mail_timeout).await?;
                if !reply.positive() {
                    return Err(Trouble::Reply(reply));
                }
            }
            peer.write(commands.as_bytes(), peer.timeouts.rcpt).await?;
            for &n in group {
                let reply = peer.reply(peer.timeouts.rcpt).await?;
                if reply.code == 421 {
                    // RFC 5321 3.8: the server is about to close the connection.
                    return Err(Trouble::Reply(reply));
                }
                self.refusals[n] =
                    Some(reply.outcome()).filter(|outcome| !matches!(outcome, Outcome::Delivered(_)));
            }
        }
        Ok(())
    }

    fn mail_command(&self, peer: &Peer, size: usize) -> String {
        let mut mail = match self.outgoing.reverse_path {
            Some(path) => format!("MAIL FROM:<{path}>"),
            None => "MAIL FROM:<>".to_owned(),
        };
        if peer.offers("SIZE") {
            mail.push_str(&format!(" SIZE={size}"));
        }
        // A server without 8BITMIME gets the octets unchanged. RFC 6152 3 asks for a conversion or a bounce, but such
        // servers are 8-bit clean in practice, and a conversion would invalidate every DKIM signature.
        if self.outgoing.eight_bit && peer.offers("8BITMIME") {
            mail.push_str(" BODY=8BITMIME");
        }
        mail + &parameters::of_mail(peer, self.parameters, self.smtputf8) + "\r\n"
    }

    async fn data(&mut self, peer: &mut Peer, body: &[u8]) -> Result<(), Trouble> {
        let mut stuffing = Stuffing::new();
        let mut out = Vec::new();
        for block in body.chunks(BLOCK) {
            // The last block is written together with the final dot.
            peer.write(&out, peer.timeouts.data_block).await?;
            out.clear();
            stuffing.block(block, &mut out);
        }
        stuffing.finish(&mut out);
        self.end_of_data_sent = true;
        peer.write(&out, peer.timeouts.data_block).await
    }
}
