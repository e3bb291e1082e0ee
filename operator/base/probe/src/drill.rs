//! The mail of a drill: numbered probe messages, and the comparison of their acknowledgements with the mailbox.
//!
//! No message is sent twice, so a second copy is the server's fault. One that was not acknowledged may be there or not
//! (RFC 5321 6.1). The caller causes the fault, and bounds the number of messages.

use std::{collections::BTreeMap, time::Duration};

use jiff::Timestamp;
use quorumail_imap_client::Response;
use quorumail_message::Address;
use tokio::time::{Instant, sleep};

use crate::{HEADER, ImapError, Probe, ProbeError, Way, log_in, message, send};

/// Between two readings of a mailbox that lacks a message.
const READ_INTERVAL: Duration = Duration::from_millis(500);

/// The messages that were sent. Their numbers start at 1.
#[derive(Debug)]
pub struct Ledger {
    token: String,
    date: Timestamp,
    /// When each message was acknowledged, if it was.
    acknowledgements: Vec<Option<Instant>>,
}

/// A ledger, compared with the mailbox.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Tally {
    /// Messages that were offered to the server.
    pub sent: usize,
    /// Those that it accepted.
    pub acknowledged: usize,
    /// The numbers of the acknowledged messages that are missing or damaged.
    pub lost: Vec<usize>,
    /// The numbers of the messages that are there more than once.
    pub doubled: Vec<usize>,
    /// The longest time between two acknowledgements.
    pub longest_pause: Duration,
}

impl Default for Ledger {
    fn default() -> Self {
        let token = format!("{:016x}", rand::random::<u64>());
        Self { token, date: Timestamp::now(), acknowledgements: Vec::new() }
    }
}

impl Ledger {
    /// Sends the next message to port 25, which needs no login and is exempt from sending limits.
    pub async fn send_next(&mut self, probe: &Probe) -> Result<(), ProbeError> {
        let service =
            probe.smtp.as_ref().ok_or_else(|| ProbeError::Setup("a drill needs port 25".to_owned()))?;
        let message = self.message(&probe.address, self.acknowledgements.len() + 1);
        let result = send(probe, Way::Incoming, service, &probe.address, &message).await;
        self.acknowledgements.push(result.is_ok().then(Instant::now));
        result
    }

    /// Reads the whole mailbox. A message that is missing may still be queued, and gets `probe.within` to arrive.
    pub async fn read_back(&self, probe: &Probe) -> Result<Tally, ProbeError> {
        let deadline = Instant::now() + probe.within;
        loop {
            let tally = self.read(probe).await.map(|found| self.tally(found));
            if tally.as_ref().is_ok_and(|tally| tally.lost.is_empty()) || Instant::now() >= deadline {
                return tally;
            }
            sleep(READ_INTERVAL).await;
        }
    }

    /// The number of each intact message of this ledger in the mailbox.
    async fn read(&self, probe: &Probe) -> Result<Vec<usize>, ProbeError> {
        let failed = |source: ImapError| ProbeError::Imap { host: probe.imaps.host.clone(), source };
        let mut imap = log_in(probe).await?;
        imap.select("INBOX").await.map_err(failed)?;
        // By sequence number, because the client repeats a throttled command.
        let mut found = BTreeMap::new();
        let mut take = |response: Response| {
            let position = response.text.split(' ').find_map(|word| word.parse::<u32>().ok());
            let number = response.literals.first().and_then(|stored| self.number_of(&probe.address, stored));
            found.extend(position.zip(number));
            Ok(())
        };
        imap.each("UID FETCH 1:* (BODY.PEEK[])", &mut take).await.map_err(failed)?;
        imap.log_out().await;
        Ok(found.into_values().collect())
    }

    fn message(&self, address: &Address, number: usize) -> Vec<u8> {
        message(Way::Incoming, address, &format!("{}-{number}", self.token), self.date)
    }

    /// `None` for another message, and for one that has changed apart from the trace fields in front (RFC 5321 4.4).
    fn number_of(&self, address: &Address, stored: &[u8]) -> Option<usize> {
        let (text, field) = (String::from_utf8_lossy(stored), format!("{HEADER}: {}-", self.token));
        let number = text.lines().find_map(|line| line.strip_prefix(&field))?.parse().ok()?;
        stored.ends_with(&self.message(address, number)).then_some(number)
    }

    fn tally(&self, found: impl IntoIterator<Item = usize>) -> Tally {
        let mut copies = BTreeMap::<usize, usize>::new();
        for number in found {
            *copies.entry(number).or_default() += 1;
        }
        let acknowledged: Vec<(usize, Instant)> =
            (1..).zip(&self.acknowledgements).filter_map(|(number, at)| Some((number, (*at)?))).collect();
        let numbers = acknowledged.iter().map(|(number, _)| *number);
        Tally {
            sent: self.acknowledgements.len(),
            acknowledged: acknowledged.len(),
            lost: numbers.filter(|number| !copies.contains_key(number)).collect(),
            doubled: copies.iter().filter(|(_, count)| **count > 1).map(|(number, _)| *number).collect(),
            longest_pause: acknowledged
                .windows(2)
                .map(|pair| pair[1].1 - pair[0].1)
                .max()
                .unwrap_or_default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Five messages, of which the third was not acknowledged.
    fn ledger() -> Ledger {
        let start = Instant::now();
        let times = [Some(0), Some(20), None, Some(320), Some(340)];
        let acknowledgements = times.map(|millis| Some(start + Duration::from_millis(millis?))).to_vec();
        Ledger { acknowledgements, ..Ledger::default() }
    }

    #[test]
    fn a_lost_and_a_doubled_message_are_named() {
        let tally = ledger().tally([1, 2, 2, 5]);
        assert_eq!((tally.lost, tally.doubled), (vec![4], vec![2]));
        assert_eq!(ledger().tally([]).lost, [1, 2, 4, 5]);
    }

    #[test]
    fn a_message_that_was_not_acknowledged_may_be_there_once_or_not_at_all() {
        let longest_pause = Duration::from_millis(300);
        let sound = Tally { sent: 5, acknowledged: 4, longest_pause, ..Tally::default() };
        assert_eq!(ledger().tally([1, 2, 4, 5]), sound);
        assert_eq!(ledger().tally([1, 2, 3, 4, 5]), sound);
        assert_eq!(ledger().tally([1, 2, 3, 3, 4, 5]).doubled, [3]);
    }

    #[test]
    fn only_an_intact_message_of_this_drill_counts() {
        let (ledger, address): (_, Address) = (ledger(), "probe@example.org".parse().unwrap());
        let stored =
            [b"Received: by mail.example.org\r\n".as_slice(), &ledger.message(&address, 12)].concat();
        assert_eq!(ledger.number_of(&address, &stored), Some(12));
        assert_eq!(ledger.number_of(&address, &stored[..stored.len() - 5]), None);
        assert_eq!(Ledger::default().number_of(&address, &stored), None);
    }
}
