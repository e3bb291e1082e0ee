//! The digests that SORT and THREAD work on, and the comparison of messages. RFC 5256, RFC 5957.

use std::cmp::Ordering;

use quorumail_text::{Links, Post, base_subject, decode_header, sort_key};

use crate::{
    Millis,
    command::{SortCriterion, SortKey},
    envelope::{self, Address},
    mime,
};

/// Stands for a Date field that is missing or invalid.
const UNDATED: i64 = i64::MIN;
/// The texts of [`sort_digest`], in their order.
const TEXTS: [SortKey; 6] =
    [SortKey::Subject, SortKey::From, SortKey::To, SortKey::Cc, SortKey::DisplayFrom, SortKey::DisplayTo];

/// The time of sending, then each of [`TEXTS`].
pub(crate) fn sort_digest(header: &[u8]) -> Vec<u8> {
    let [from, to, cc] = ["From", "To", "Cc"].map(|name| first_address(header, name));
    let mut out = sent(header).to_be_bytes().to_vec();
    for text in
        [base_subject(&subject(header)).text, from.local, to.local, cc.local, from.display, to.display]
    {
        put_text(&mut out, &text);
    }
    out
}

/// The time of sending, the base subject, whether it is a reply and whether it has an id, and then its id and its
/// references.
pub(crate) fn thread_digest(header: &[u8]) -> Vec<u8> {
    let (subject, links) = (base_subject(&subject(header)), Links::of_header(header));
    let mut out = sent(header).to_be_bytes().to_vec();
    put_text(&mut out, &subject.text);
    out.extend([u8::from(subject.is_reply), u8::from(links.id.is_some())]);
    out.extend(links.id.iter().chain(&links.references).flat_map(|id| id.to_be_bytes()));
    out
}

/// Reads a [`thread_digest`].
pub(crate) fn post(digest: &[u8], arrival: Millis) -> Option<Post> {
    let (sent, rest) = take_sent(digest, arrival)?;
    let (subject, rest) = take_text(rest)?;
    let ([is_reply, has_id], ids) = rest.split_first_chunk::<2>()?;
    let mut ids = ids.as_chunks::<8>().0.iter().map(|id| u64::from_be_bytes(*id));
    let id = if *has_id == 1 { Some(ids.next()?) } else { None };
    let links = Links { id, references: ids.collect() };
    Some(Post { links, sent, subject: subject.into(), is_reply: *is_reply == 1 })
}

/// The messages of one SORT, each with one byte string for each criterion.
pub(crate) struct Table {
    order: Vec<SortCriterion>,
    numbers: Vec<u32>,
    /// The values of all messages, one after the other, and the offsets between them.
    values: Vec<u8>,
    offsets: Vec<usize>,
}

impl Table {
    pub(crate) fn new(order: Vec<SortCriterion>) -> Self {
        Self { order, numbers: Vec::new(), values: Vec::new(), offsets: vec![0] }
    }

    /// Whether [`Table::push`] needs the [`sort_digest`].
    pub(crate) fn needs_digest(&self) -> bool {
        self.order.iter().any(|criterion| !matches!(criterion.key, SortKey::Arrival | SortKey::Size))
    }

    /// Adds the message with the next higher number. `None` if the digest is malformed.
    pub(crate) fn push(&mut self, number: u32, arrival: Millis, size: u32, digest: &[u8]) -> Option<()> {
        // Bytes that compare as the signed number does.
        let time = |seconds: i64| (seconds ^ i64::MIN).to_be_bytes();
        for criterion in &self.order {
            match criterion.key {
                SortKey::Arrival => self.values.extend(time(arrival.div_euclid(1000))),
                SortKey::Size => self.values.extend(size.to_be_bytes()),
                SortKey::Date => self.values.extend(time(take_sent(digest, arrival)?.0)),
                key => {
                    let mut rest = take_sent(digest, arrival)?.1;
                    for _ in TEXTS.iter().take_while(|earlier| **earlier != key) {
                        rest = take_text(rest)?.1;
                    }
                    self.values.extend_from_slice(take_text(rest)?.0);
                }
            }
            self.offsets.push(self.values.len());
        }
        self.numbers.push(number);
        Some(())
    }

    /// The message numbers in order. Equal messages stay in the order of their numbers, also in reverse.
    pub(crate) fn sorted(&self) -> Vec<u32> {
        let value = |row: usize, column: usize| {
            let at = row * self.order.len() + column;
            &self.values[self.offsets[at]..self.offsets[at + 1]]
        };
        // Most comparisons are decided by the first bytes of the first value.
        let start = |row: usize| {
            let Some(first) = self.order.first() else { return 0 };
            let (value, mut bytes) = (value(row, 0), [0; 8]);
            let len = value.len().min(bytes.len());
            bytes[..len].copy_from_slice(&value[..len]);
            if first.reverse { !u64::from_be_bytes(bytes) } else { u64::from_be_bytes(bytes) }
        };
        let mut rows: Vec<(u64, usize)> = (0..self.numbers.len()).map(|row| (start(row), row)).collect();
        rows.sort_by_key(|(start, _)| *start);
        for tied in rows.chunk_by_mut(|a, b| a.0 == b.0) {
            tied.sort_by(|(_, a), (_, b)| {
                let compare = |(column, criterion): (usize, &SortCriterion)| {
                    let ordering = value(*a, column).cmp(value(*b, column));
                    if criterion.reverse { ordering.reverse() } else { ordering }
                };
                self.order
                    .iter()
                    .enumerate()
                    .map(compare)
                    .find(|found| found.is_ne())
                    .unwrap_or(Ordering::Equal)
            });
        }
        rows.into_iter().map(|(_, row)| self.numbers[row]).collect()
    }
}

/// How the first address of a field is sorted.
#[derive(Default)]
struct FirstAddress {
    /// RFC 5256 3: the part before the `@`.
    local: String,
    /// RFC 5957 3: the name, or else the address.
    display: String,
}

fn first_address(header: &[u8], field: &str) -> FirstAddress {
    let addresses = envelope::addresses(&mime::field(header, field).unwrap_or_default());
    let (name, local, host) = match addresses.into_iter().next() {
        Some(Address::Mailbox { name, mailbox, host }) => (name, mailbox, host),
        Some(Address::GroupStart(group)) => (None, group, None),
        Some(Address::GroupEnd) | None => return FirstAddress::default(),
    };
    let local = String::from_utf8_lossy(&local).into_owned();
    let display = match (decode_header(&name.unwrap_or_default()), host) {
        (name, _) if !name.is_empty() => name,
        (_, Some(host)) => format!("{local}@{}", String::from_utf8_lossy(&host)),
        (_, None) => local.clone(),
    };
    FirstAddress { local, display }
}

fn subject(header: &[u8]) -> String {
    decode_header(&mime::field(header, "Subject").unwrap_or_default())
}

/// The Date field in seconds, or [`UNDATED`].
fn sent(header: &[u8]) -> i64 {
    let value = mime::field(header, "Date").unwrap_or_default();
    let date = mail_parser::DateTime::parse_rfc822(&format!("{}\r\n", String::from_utf8_lossy(&value)));
    date.filter(mail_parser::DateTime::is_valid).map_or(UNDATED, |date| date.to_timestamp())
}

/// RFC 5256 2.2: a message without a date was sent when it arrived.
fn take_sent(digest: &[u8], arrival: Millis) -> Option<(i64, &[u8])> {
    let (sent, rest) = digest.split_first_chunk()?;
    let sent = i64::from_be_bytes(*sent);
    Some((if sent == UNDATED { arrival.div_euclid(1000) } else { sent }, rest))
}

/// Appends the first 255 bytes of a text's sort key, after their count.
fn put_text(out: &mut Vec<u8>, text: &str) {
    let key = sort_key(text);
    let length = u8::try_from(key.len()).unwrap_or(u8::MAX);
    out.push(length);
    out.extend_from_slice(&key.as_bytes()[..usize::from(length)]);
}

fn take_text(digest: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = digest.split_first()?;
    rest.split_at_checked(usize::from(*length))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sorted(headers: &[&str], order: &[(SortKey, bool)]) -> Vec<u32> {
        let order: Vec<_> = order.iter().map(|&(key, reverse)| SortCriterion { key, reverse }).collect();
        let mut table = Table::new(order);
        for (number, header) in (1..).zip(headers) {
            let digest = sort_digest(format!("{header}\r\n\r\n").as_bytes());
            table.push(number, 1_000_000_000_000, 0, &digest).unwrap();
        }
        table.sorted()
    }

    #[test]
    fn senders_sort_by_address_or_by_name() {
        let headers = [
            "From: Zoe <a@example.org>",
            "From: =?utf-8?q?=C3=89mile?= <z@example.org>",
            "From: m@example.org",
            "To: x",
        ];
        assert_eq!(sorted(&headers, &[(SortKey::From, false)]), [4, 1, 3, 2]);
        assert_eq!(sorted(&headers, &[(SortKey::DisplayFrom, false)]), [4, 2, 3, 1]);
    }

    #[test]
    fn dates_count_in_utc_and_equal_messages_keep_their_order_in_reverse() {
        let headers = [
            "Date: Mon, 1 Jun 2026 12:00:00 +0200",
            "Date: Mon, 1 Jun 2026 11:00:00 +0000",
            "Date: 1 Jun 2026 06:00 EDT",
            "Date: some day",
            "Date: 1 Jan 1999 00:00:00 +0000",
        ];
        assert_eq!(sorted(&headers, &[(SortKey::Date, true)]), [2, 1, 3, 4, 5]);
    }

    #[test]
    fn a_thread_digest_is_read_back() {
        let header = b"Subject: Re: Plan\r\nMessage-ID: <c@x>\r\nReferences: <a@x>\r\n <b@x>\r\n\r\n";
        let expected =
            Post { links: Links::of_header(header), sent: 7, subject: (*b"PLAN").into(), is_reply: true };
        assert_eq!(expected.links.references.len(), 2);
        assert_eq!(post(&thread_digest(header), 7_999), Some(expected));
    }
}
