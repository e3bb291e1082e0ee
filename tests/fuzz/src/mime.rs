//! A stored message: its MIME structure, and everything that FETCH and SEARCH derive from it.

use std::ops::Range;

use quorumail_imap::Digest;
use quorumail_message::mime::{self, Content, Part};

/// Parts lie in order within their parents, and a digest of a prefix equals that of the whole message. A message is valid
/// if it has a header field.
pub(crate) fn message(input: &[u8]) -> bool {
    let root = mime::walk(input);
    assert_eq!((root.header.start, root.body.end), (0, input.len()));
    check(&root, 0..input.len(), 0);
    for digest in (0..=u8::MAX).filter_map(Digest::of_number) {
        let whole = digest.compute(input, true);
        assert!(whole.is_some(), "{digest:?}");
        let early = digest.compute(&input[..input.len() / 2], false);
        assert!(early.is_none() || early == whole, "{digest:?}");
    }
    assert!(quorumail_text::preview(input).chars().count() <= quorumail_text::MAX_PREVIEW_CHARS);
    quorumail_text::body_text(input);
    let fields: Vec<String> = mime::fields(&input[root.header])
        .map(|(_, field)| quorumail_text::decode_header(&mime::value(field)))
        .collect();
    !fields.is_empty()
}

fn check(part: &Part, mut within: Range<usize>, depth: usize) {
    assert!(depth <= mime::MAX_DEPTH);
    assert!(within.start <= part.header.start && part.header.start <= part.header.end, "{part:?}");
    assert!(part.header.end == part.body.start && part.body.start <= part.body.end, "{part:?}");
    assert!(part.body.end <= within.end, "{part:?}");
    within = part.body.clone();
    match &part.content {
        Content::Leaf => {}
        Content::Message(inner) => check(inner, within, depth + 1),
        Content::Multipart(parts) => {
            for child in parts {
                check(child, within.clone(), depth + 1);
                within.start = child.body.end;
            }
        }
    }
}
