//! Dot-stuffing of outgoing messages. RFC 5321 4.5.2 (transparency) and 2.3.8 (line ends).

/// Puts dots before dots at the start of lines and makes every line end a CRLF, block by block.
///
/// A bare CR or LF must never go out (RFC 5321 2.3.8): to a laxer server it could hide the end of the message.
#[derive(Debug)]
pub struct Stuffing {
    line_start: bool,
    cr: bool,
}

impl Default for Stuffing {
    fn default() -> Self {
        Self::new()
    }
}

impl Stuffing {
    /// An encoder at the start of a message.
    pub fn new() -> Self {
        Self { line_start: true, cr: false }
    }

    /// Appends a block of the message.
    pub fn block(&mut self, block: &[u8], out: &mut Vec<u8>) {
        for &octet in block {
            if octet == b'\n' {
                self.end_line(out);
                self.cr = false;
                continue;
            }
            if self.cr {
                // A CR without LF is a line end of its own.
                self.end_line(out);
                self.cr = false;
            }
            if octet == b'\r' {
                self.cr = true;
                continue;
            }
            if self.line_start && octet == b'.' {
                out.push(b'.');
            }
            self.line_start = false;
            out.push(octet);
        }
    }

    /// Appends the end of the text.
    pub fn finish(mut self, out: &mut Vec<u8>) {
        if self.cr || !self.line_start {
            self.end_line(out);
        }
        out.extend_from_slice(b".\r\n");
    }

    fn end_line(&mut self, out: &mut Vec<u8>) {
        out.extend_from_slice(b"\r\n");
        self.line_start = true;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stuff(blocks: &[&[u8]]) -> Vec<u8> {
        let (mut stuffing, mut out) = (Stuffing::new(), Vec::new());
        blocks.iter().for_each(|block| stuffing.block(block, &mut out));
        stuffing.finish(&mut out);
        out
    }

    #[test]
    fn dots_are_doubled_and_line_ends_made_crlf() {
        assert_eq!(stuff(&[b".a\r\n..b\r\n"]), b"..a\r\n...b\r\n.\r\n");
        assert_eq!(stuff(&[b"a\n.\nb\r.\rc"]), b"a\r\n..\r\nb\r\n..\r\nc\r\n.\r\n");
        assert_eq!(stuff(&[b"a\r", b"\n.", b"b"]), b"a\r\n..b\r\n.\r\n");
        assert_eq!(stuff(&[]), b".\r\n");
    }
}
