//! Reads the message after DATA: finds its end, removes dot-stuffing (RFC 5321 4.5.2) and repairs line ends.
//!
//! Only CRLF.CRLF ends the data (RFC 5321 4.1.1.4), so no other sequence can turn text into commands (SMTP smuggling).
//! The result has only CRLF line ends: a bare LF becomes CRLF, extra CRs before a LF are dropped, and any other CR
//! becomes a space, as in Postfix. A lone dot next to a bare LF stays in the text, and is stuffed when it is relayed.
//! The chunks of BDAT get the same repairs and limits, but their dots are text.

use std::sync::Arc;

use quorumail_memory::{Budget, Incoming};

/// A text that is refused is still read up to its end, but not more than this beyond the largest message.
const DRAIN_SLACK: usize = 64 * 1024;

/// Most octets of one message that are read, whether it is refused or not.
pub(crate) fn drain_limit(max_size: usize) -> usize {
    max_size.saturating_mul(2).saturating_add(DRAIN_SLACK)
}

/// Why a text is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    Nul,
    LineTooLong,
    TooLarge,
    Memory,
}

/// What has come to an end.
#[derive(Debug)]
pub(crate) enum End {
    /// The text, at its end.
    Complete,
    /// The text is refused and too long to be read to its end.
    Endless,
}

/// What the current line holds so far, apart from pending CRs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum At {
    LineStart,
    /// One dot, which is not in the body yet.
    Dot,
    Text,
}

/// Reads one text.
#[derive(Debug)]
pub(crate) struct Scanner {
    at: At,
    is_dot_stuffed: bool,
    /// CRs that were just read and are not in the body yet.
    crs: usize,
    /// Whether the previous line ended with CRLF.
    after_crlf: bool,
    repaired: bool,
    line: usize,
    seen: usize,
    body: Incoming,
    max_size: usize,
    max_line: usize,
    fault: Option<Fault>,
    eight_bit: bool,
}

impl Scanner {
    pub(crate) fn new(max_size: usize, max_line: usize, memory: Arc<Budget>) -> Self {
        Self {
            at: At::LineStart,
            is_dot_stuffed: true,
            crs: 0,
            after_crlf: true,
            repaired: false,
            line: 0,
            seen: 0,
            body: Incoming::new(memory),
            max_size,
            max_line,
            fault: None,
            eight_bit: false,
        }
    }

    /// For BDAT, where no octet ends the text.
    pub(crate) fn without_dot_stuffing(self) -> Self {
        Self { is_dot_stuffed: false, ..self }
    }

    /// Adds a line end to the last chunk if it has none. Returns whether it had one.
    pub(crate) fn end_last_line(&mut self) -> bool {
        let is_ended = self.at == At::LineStart && self.crs == 0;
        if !is_ended {
            self.end_line();
        }
        is_ended
    }

    pub(crate) fn is_refused(&self) -> bool {
        self.fault.is_some()
    }

    /// Consumes octets. Returns how many, and the end if it was among them.
    pub(crate) fn feed(&mut self, input: &[u8]) -> (usize, Option<End>) {
        self.body.expect_about(input.len());
        let mut used = 0;
        while let Some(&octet) = input.get(used) {
            let rest = &input[used..];
            let run = match octet {
                b'\r' | b'\n' | 0 => 0,
                _ => memchr::memchr3(b'\r', b'\n', 0, rest).unwrap_or(rest.len()),
            };
            used += run.max(1);
            self.seen += run.max(1);
            match octet {
                b'\r' => self.crs += 1,
                b'\n' if self.at == At::Dot && self.after_crlf && self.crs == 1 => {
                    return (used, Some(End::Complete));
                }
                b'\n' => self.end_line(),
                0 => {
                    self.refuse(Fault::Nul);
                    (self.at, self.crs) = (At::Text, 0);
                }
                _ => self.run(&rest[..run]),
            }
            if self.seen > drain_limit(self.max_size) {
                return (used, Some(End::Endless));
            }
        }
        (used, None)
    }

    /// Whether the text had a bare CR or LF.
    pub(crate) fn repaired(&self) -> bool {
        self.repaired
    }

    /// See [`Incoming::spill`].
    pub(crate) async fn spill(&mut self) {
        self.body.spill().await;
    }

    /// The body with whether it has octets above 127, or why it is refused.
    pub(crate) fn finish(self) -> Result<(Incoming, bool), Fault> {
        match self.fault {
            Some(fault) => Err(fault),
            None => Ok((self.body, self.eight_bit)),
        }
    }

    fn end_line(&mut self) {
        if self.at == At::Dot {
            self.text(b".");
        }
        self.push(b"\r\n");
        self.repaired |= self.crs != 1;
        self.after_crlf = self.crs > 0;
        (self.at, self.crs, self.line) = (At::LineStart, 0, 0);
    }

    /// Takes octets that include no CR, LF or NUL.
    fn run(&mut self, mut run: &[u8]) {
        if self.crs > 0 {
            self.repaired = true;
            if self.at == At::Dot {
                self.text(b".");
            }
            for _ in 0..std::mem::take(&mut self.crs) {
                self.text(b" ");
            }
            self.at = At::Text;
        }
        if let (true, At::LineStart, [b'.', rest @ ..]) = (self.is_dot_stuffed, self.at, run) {
            self.at = At::Dot;
            run = rest;
        }
        let Some(&first) = run.first() else { return };
        // After a bare LF some clients stuff dots and some do not. One that does would have sent two.
        if self.at == At::Dot && !self.after_crlf && first != b'.' {
            self.text(b".");
        }
        self.at = At::Text;
        self.text(run);
    }

    fn text(&mut self, run: &[u8]) {
        // The CRLF counts as well (RFC 5321 4.5.3.1.6).
        let line_room = self.max_line.saturating_sub(self.line + 2);
        let body_room = self.max_size.saturating_sub(self.body.len());
        // Of both limits the one that is hit first, however the octets were cut up on the way.
        if run.len() > line_room && line_room <= body_room {
            self.refuse(Fault::LineTooLong);
        }
        self.line += run.len();
        self.eight_bit |= !run.is_ascii();
        self.push(run);
    }

    fn push(&mut self, octets: &[u8]) {
        if self.fault.is_some() {
            return;
        }
        let len = self.body.len() + octets.len();
        if len > self.max_size {
            return self.refuse(Fault::TooLarge);
        }
        self.body.extend(octets);
    }

    /// Keeps the first fault and no body.
    fn refuse(&mut self, fault: Fault) {
        self.fault.get_or_insert(fault);
        self.body.discard();
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection, num, prelude::*};

    use super::*;

    fn scan(input: &[u8]) -> (Option<End>, usize, Result<Vec<u8>, Fault>) {
        let mut scanner = Scanner::new(1000, 100, Budget::new(1 << 20));
        let (used, end) = scanner.feed(input);
        (end, used, scanner.finish().map(|(body, _)| body.buffered().to_vec()))
    }

    /// What is likely to matter, and the rest.
    fn octets() -> impl Strategy<Value = Vec<u8>> {
        let likely = prop_oneof![Just(b'\r'), Just(b'\n'), Just(b'.'), Just(0), Just(b'a'), Just(0xE4)];
        collection::vec(prop_oneof![8 => likely, 1 => num::u8::ANY], 0..120)
    }

    /// Lines as RFC 5321 wants them, without their ends.
    fn lines() -> impl Strategy<Value = Vec<Vec<u8>>> {
        let octet = prop_oneof![Just(b'.'), Just(b'a'), Just(0xFF), 1u8..=9, 11u8..=12];
        collection::vec(collection::vec(octet, 0..20), 0..20)
    }

    proptest! {
        #[test]
        fn how_the_octets_were_cut_up_on_the_way_makes_no_difference(text in octets(), pieces in collection::vec(1usize..9, 0..60)) {
            let whole = scan(&text);
            let mut scanner = Scanner::new(1000, 100, Budget::new(1 << 20));
            let (mut used, mut end) = (0, None);
            let mut sizes = pieces.into_iter();
            while used < text.len() && end.is_none() {
                let until = text.len().min(used + sizes.next().unwrap_or(1));
                let (more, ended) = scanner.feed(&text[used..until]);
                used += more;
                end = ended;
            }
            prop_assert_eq!(format!("{:?}", (end, used)), format!("{:?}", (&whole.0, whole.1)));
            prop_assert_eq!(scanner.finish().map(|(body, _)| body.buffered().to_vec()), whole.2);
        }

        #[test]
        fn what_a_client_sends_as_it_should_arrives_as_it_was(lines in lines(), after in octets()) {
            let mut sent = Vec::new();
            for line in &lines {
                if line.first() == Some(&b'.') {
                    sent.push(b'.');
                }
                sent.extend_from_slice(line);
                sent.extend_from_slice(b"\r\n");
            }
            sent.extend_from_slice(b".\r\n");
            let len = sent.len();
            sent.extend_from_slice(&after);
            let (end, used, body) = scan(&sent);
            prop_assert!(matches!(end, Some(End::Complete)));
            prop_assert_eq!(used, len);
            let expected: Vec<u8> = lines.iter().flat_map(|line| [&line[..], b"\r\n"].concat()).collect();
            prop_assert_eq!(body.unwrap(), expected);
        }

        #[test]
        fn only_crlf_dot_crlf_ends_a_text(text in octets()) {
            let (end, used, _) = scan(&text);
            let first = [b"\r\n", &text[..]].concat().windows(5).position(|window| window == b"\r\n.\r\n");
            prop_assert_eq!(end.map(|_| used), first.map(|at| at + 3));
        }

        #[test]
        fn an_accepted_text_has_only_crlf_line_ends(mut text in octets()) {
            text.retain(|octet| *octet != 0);
            text.extend_from_slice(b"\r\n.\r\n");
            if let (Some(End::Complete), _, Ok(body)) = scan(&text) {
                let ends = body.windows(2).filter(|pair| pair == b"\r\n").count();
                let (crs, lfs) = (*b"\r\n").map(|end| body.iter().filter(|octet| **octet == end).count()).into();
                prop_assert_eq!((crs, lfs), (ends, ends));
            }
        }
    }

    #[test]
    fn dots_are_taken_off_and_the_end_is_found() {
        let (end, used, body) = scan(b"a\r\n..b\r\n.c\r\n\r\n.\r\nQUIT\r\n");
        assert!(matches!(end, Some(End::Complete)));
        assert_eq!(used, 18 - 1);
        assert_eq!(body.unwrap(), b"a\r\n.b\r\nc\r\n\r\n");
        let (end, _, body) = scan(b".\r\n");
        assert!(matches!(end, Some(End::Complete)));
        assert_eq!(body.unwrap(), b"");
    }

    #[test]
    fn line_ends_are_repaired_and_no_dot_is_lost() {
        for (sent, stored) in [
            ("a\nb", "a\r\nb"),
            ("a\n", "a\r\n"),
            ("a\rb", "a b"),
            ("a\r\r\nb\r", "a\r\nb"),
            ("a\n..b\n.c", "a\r\n.b\r\n.c"),
            ("a\n.\nb", "a\r\n.\r\nb"),
            ("a\r\n.\nb", "a\r\n.\r\nb"),
            ("a\n.\r\nb", "a\r\n.\r\nb"),
            ("a\r\n.\r\r\nb", "a\r\n.\r\nb"),
            ("a\r.\rb", "a . b"),
            ("a\r\n.\rb", "a\r\n. b"),
            ("a\r.\r\nb", "a .\r\nb"),
        ] {
            let text = format!("{sent}\r\n.\r\n");
            let (end, used, body) = scan(text.as_bytes());
            assert!(matches!(end, Some(End::Complete)) && used == text.len(), "{sent:?}");
            assert_eq!(String::from_utf8(body.unwrap()).unwrap(), format!("{stored}\r\n"), "{sent:?}");
        }
    }

    #[test]
    fn bounds_are_kept() {
        let long = [b"x".repeat(99), b"\r\n.\r\n".to_vec()].concat();
        assert_eq!(scan(&long).2.unwrap_err(), Fault::LineTooLong);
        let fits = [b"x".repeat(98), b"\r\n.\r\n".to_vec()].concat();
        assert_eq!(scan(&fits).2.unwrap().len(), 100);
        let large = [b"x\r\n".repeat(400), b".\r\n".to_vec()].concat();
        assert_eq!(scan(&large).2.unwrap_err(), Fault::TooLarge);
        let endless = b"x\r\n".repeat(40_000);
        assert!(matches!(scan(&endless).0, Some(End::Endless)));
        assert_eq!(scan(b"a\0b\r\n.\r\n").2.unwrap_err(), Fault::Nul);
    }

    #[tokio::test]
    async fn memory_of_all_texts_is_bounded() {
        let memory = Budget::new(150_000);
        let mut scanners = [(); 2].map(|()| Scanner::new(1 << 20, 100, Arc::clone(&memory)));
        let text = b"xxxxxxxx\r\n".repeat(8000);
        for scanner in &mut scanners {
            scanner.feed(&text);
            scanner.spill().await;
            scanner.feed(b".\r\n");
        }
        let [first, second] = scanners.map(|scanner| scanner.finish().unwrap().0);
        assert!(second.finish(1).await.is_err());
        assert_eq!(first.finish(1).await.unwrap().0.len(), text.len());
        assert_eq!(memory.used(), 0);
    }

    fn stuff(blocks: &[&[u8]]) -> Vec<u8> {
        let (mut stuffing, mut out) = (quorumail_smtp_client::Stuffing::new(), Vec::new());
        blocks.iter().for_each(|block| stuffing.block(block, &mut out));
        stuffing.finish(&mut out);
        out
    }

    proptest! {
        #[test]
        fn a_message_from_our_client_ends_only_at_its_end(
            body in prop::collection::vec(prop_oneof![Just(b'.'), Just(b'\r'), Just(b'\n'), 1u8..=255], 0..200),
            cut in any::<prop::sample::Index>(),
        ) {
            let (a, b) = body.split_at(cut.index(body.len() + 1));
            let out = stuff(&[a, b]);
            prop_assert_eq!(&out, &stuff(&[&body]));
            let mut scanner = Scanner::new(10_000, 10_000, Budget::new(1 << 20));
            let (used, end) = scanner.feed(&out);
            prop_assert!(end.is_some());
            prop_assert_eq!(used, out.len());
            prop_assert!(!scanner.repaired() && scanner.finish().is_ok());
        }
    }
}
