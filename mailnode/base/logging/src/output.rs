//! Writes log lines to standard error, and lets a thread combine several of them into one system call.

use std::{
    cell::RefCell,
    io::{self, Write},
};

/// Most bytes of combined lines. Linux does not interleave a write of up to `PIPE_BUF` to a pipe with others.
const MAX_HELD_BYTES: usize = 4096;

thread_local! {
    /// The lines that this thread has not written yet; `None` outside [`in_one_write`].
    static HELD: RefCell<Option<Vec<u8>>> = const { RefCell::new(None) };
}

/// Runs `log`, and writes the lines that it logs together. All are written when this returns or unwinds.
pub fn in_one_write(log: impl FnOnce()) {
    let _holding = Holding::begin(io::stderr());
    log();
}

/// Holds this thread's lines back until it is dropped.
struct Holding<W: Write>(W);

impl<W: Write> Holding<W> {
    fn begin(out: W) -> Self {
        HELD.with_borrow_mut(|held| {
            held.get_or_insert_with(|| Vec::with_capacity(MAX_HELD_BYTES));
        });
        Self(out)
    }
}

impl<W: Write> Drop for Holding<W> {
    fn drop(&mut self) {
        // There is nowhere to report that the log cannot be written.
        let _ = self.0.write_all(&HELD.take().unwrap_or_default());
    }
}

/// The subscriber's writer, which gets one whole line in each call.
pub(crate) struct Output<W>(pub(crate) W);

impl<W: Write> Write for Output<W> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let is_held = HELD.try_with(|held| -> io::Result<bool> {
            let mut held = held.borrow_mut();
            let Some(lines) = held.as_mut() else { return Ok(false) };
            if lines.len() + line.len() > MAX_HELD_BYTES {
                self.0.write_all(&std::mem::take(lines))?;
            }
            lines.extend_from_slice(line);
            Ok(true)
        });
        // A thread that is ending may have lost its local variables.
        if !is_held.unwrap_or(Ok(false))? {
            self.0.write_all(line)?;
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Records the bytes of each call.
    #[derive(Clone, Copy)]
    struct Calls<'a>(&'a RefCell<Vec<String>>);

    impl Write for Calls<'_> {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.borrow_mut().push(String::from_utf8(bytes.to_vec()).unwrap());
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn held_lines_are_written_together_in_order_and_never_split() {
        let (calls, long) = (RefCell::new(Vec::new()), "x".repeat(MAX_HELD_BYTES) + "\n");
        let log = |line: &str| Output(Calls(&calls)).write_all(line.as_bytes()).unwrap();

        log("before\n");
        let holding = Holding::begin(Calls(&calls));
        for line in ["one\n", "two\n", long.as_str(), "three\n", "four\n"] {
            log(line);
        }
        drop(holding);
        log("after\n");

        assert_eq!(calls.take(), ["before\n", "one\ntwo\n", long.as_str(), "three\nfour\n", "after\n"]);
    }
}
