//! The IMAP framer and parser, on the input of a client that has logged in.

use quorumail_imap::{
    codec::{Framer, Input},
    command::Command,
    parse::{self, MAX_TAG},
    response::{self, Out},
};

/// Above the longest other literal, and small enough for the fuzzer to reach.
const MAX_MESSAGE_SIZE: u64 = 10_000;

/// Valid if there are commands and all of them parse.
pub(crate) fn commands(input: &[u8]) -> bool {
    let whole = frames(input, input.len().max(1));
    // Where an overlong line is noticed depends on how it arrives; the commands do not.
    if whole.iter().all(|frame| matches!(frame, Input::Command(_) | Input::Continue)) {
        assert_eq!(frames(input, 7), whole);
    }
    let mut valid = !whole.is_empty();
    for frame in whole {
        match frame {
            Input::Command(frame) => valid &= check(&frame, false) | check(&frame, true),
            Input::Continue => {}
            Input::Refused(_) | Input::Fatal(_) => valid = false,
        }
    }
    valid
}

fn frames(input: &[u8], at_once: usize) -> Vec<Input> {
    let mut framer = Framer::new(MAX_MESSAGE_SIZE);
    framer.authenticated();
    let mut frames = Vec::new();
    for piece in input.chunks(at_once) {
        framer.buffer().extend_from_slice(piece);
        while let Some(frame) = framer.next_input() {
            let is_fatal = matches!(frame, Input::Fatal(_));
            frames.push(frame);
            if is_fatal {
                return frames;
            }
        }
    }
    frames
}

/// What the server repeats of a command cannot start a line, and a folder name is read back as it was written.
fn check(frame: &bytes::Bytes, utf8: bool) -> bool {
    let parsed = parse::parse_with(frame, utf8);
    let tag = parsed.as_ref().map_or_else(|rejected| rejected.tag.as_ref(), |tagged| Some(&tagged.tag));
    assert!(tag.is_none_or(|tag| tag.len() <= MAX_TAG && tag.bytes().all(|byte| byte.is_ascii_graphic())));
    let Ok(tagged) = parsed else { return false };
    if let Command::Create { folder, .. } = tagged.command {
        let mut out = Out::default();
        if utf8 {
            out.use_utf8();
        }
        out.put(b"a DELETE ");
        response::folder(&mut out, &folder);
        let again = parse::parse_with(&out.into_bytes().into(), utf8);
        assert_eq!(again.map(|tagged| tagged.command), Ok(Command::Delete(folder)));
    }
    true
}
