//! Encodes a message as a multi-line response (RFC 1939 3), piece by piece.

/// Doubles leading dots and ends every line with CRLF, so that no content can end the response early.
pub(crate) struct Stuffer {
    /// Lines of the body that may still be sent.
    body_lines: u64,
    in_body: bool,
    /// Octets of the current line so far.
    line_length: usize,
    ends_with_cr: bool,
}

impl Stuffer {
    /// For the header, the empty line after it, and at most `body_lines` further lines.
    pub(crate) fn new(body_lines: u64) -> Self {
        Self { body_lines, in_body: false, line_length: 0, ends_with_cr: false }
    }

    /// Whether the rest of the message is not wanted.
    pub(crate) fn is_done(&self) -> bool {
        self.in_body && self.body_lines == 0
    }

    pub(crate) fn encode(&mut self, piece: &[u8], out: &mut Vec<u8>) {
        for fragment in piece.split_inclusive(|byte| *byte == b'\n') {
            if self.is_done() {
                return;
            }
            let text = fragment.strip_suffix(b"\n").unwrap_or(fragment);
            if self.line_length == 0 && text.starts_with(b".") {
                out.push(b'.');
            }
            out.extend_from_slice(text);
            self.line_length += text.len();
            self.ends_with_cr = text.last().map_or(self.ends_with_cr, |last| *last == b'\r');
            if text.len() < fragment.len() {
                self.end_line(out);
            }
        }
    }

    /// Ends an unterminated last line, and the response.
    pub(crate) fn finish(mut self, out: &mut Vec<u8>) {
        if self.line_length > 0 {
            self.end_line(out);
        }
        out.extend_from_slice(b".\r\n");
    }

    fn end_line(&mut self, out: &mut Vec<u8>) {
        if !self.ends_with_cr {
            out.push(b'\r');
        }
        out.push(b'\n');
        if self.in_body {
            self.body_lines -= 1;
        }
        self.in_body |= self.line_length == usize::from(self.ends_with_cr);
        (self.line_length, self.ends_with_cr) = (0, false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_response_does_not_depend_on_where_the_pieces_end() {
        let message = "A: b\r\n\r\n.\r\n..x\n.\nlast";
        for (message, lines, expected) in [
            (message, u64::MAX, "A: b\r\n\r\n..\r\n...x\r\n..\r\nlast\r\n.\r\n"),
            (message, 0, "A: b\r\n\r\n.\r\n"),
            (message, 2, "A: b\r\n\r\n..\r\n...x\r\n.\r\n"),
            ("A: b\n\nbody\n", 0, "A: b\r\n\r\n.\r\n"),
            ("A: b\r\nC: d\r", 0, "A: b\r\nC: d\r\n.\r\n"),
            ("", 0, ".\r\n"),
        ] {
            for length in 1..=message.len() + 1 {
                let (mut stuffer, mut out) = (Stuffer::new(lines), Vec::new());
                message.as_bytes().chunks(length).for_each(|piece| stuffer.encode(piece, &mut out));
                stuffer.finish(&mut out);
                assert_eq!(String::from_utf8(out).unwrap(), expected, "pieces of {length}");
            }
        }
    }
}
