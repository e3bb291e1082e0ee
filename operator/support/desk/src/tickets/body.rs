//! The text and the files of a message (RFC 2045, RFC 2046, RFC 2183).

use std::ops::ControlFlow;

use quorumail_message::mime::Content;
use quorumail_text::{Piece, plain_text, read_pieces};

use super::{Attachment, MAX_TEXT_CHARS, text};

/// Files listed for one message. The original message has all of them.
const MAX_FILES: usize = 50;
/// Bytes of a part that are converted to text, and of a header that are parsed.
pub(super) const MAX_READ: usize = 1 << 20;
pub(super) const SHORTENED: &str = "\n\n[Shortened. Download the original to see the rest.]";

/// The content of a message.
pub(super) struct Body<'a> {
    raw: &'a [u8],
    /// Clean text of limited length.
    pub(super) text: String,
    files: Vec<Attachment>,
}

impl<'a> Body<'a> {
    pub(super) fn of(raw: &'a [u8]) -> Self {
        let (mut texts, mut files) = (Vec::new(), Vec::new());
        // RFC 2046 5.1.4: the plainest alternative comes first, and only the first with text is taken. Each
        // alternative is noted with the end of the last one.
        let (mut alternatives, mut skipped) = (Vec::new(), Vec::<std::ops::Range<usize>>::new());
        read_pieces(raw, |piece| {
            let start = piece.part.header.start;
            if let Some(name) = file_name(piece) {
                files
                    .extend((files.len() < MAX_FILES).then(|| Attachment::new(&name, piece.content().len())));
            } else if let Content::Multipart(parts) = &piece.part.content
                && piece.part.content_type.is("multipart", "alternative")
                && !(piece.is_forwarded || piece.is_unwrapped || parts.is_empty())
            {
                alternatives
                    .extend(parts.iter().map(|part| (part.header.start..part.body.end, piece.part.body.end)));
            } else if piece.is_body()
                && !piece.is_forwarded
                && (piece.is_unwrapped || !skipped.iter().any(|range| range.contains(&start)))
                && let Some(text) = text_of(piece)
            {
                let own = alternatives.iter().filter(|(own, _)| !piece.is_unwrapped && own.contains(&start));
                skipped.extend(own.map(|(own, end)| own.end..*end));
                texts.push(text);
            }
            ControlFlow::<()>::Continue(())
        });
        let mut text = texts.join("\n\n");
        if let Some((end, _)) = text.char_indices().nth(MAX_TEXT_CHARS) {
            text.replace_range(end.., SHORTENED);
        }
        Self { raw, text, files }
    }

    pub(super) fn attachments(&self) -> Vec<Attachment> {
        self.files.clone()
    }

    /// The bytes of the file that [`Self::attachments`] lists at `index`.
    pub(super) fn file(&self, index: usize) -> Option<Vec<u8>> {
        let mut positions = 0..MAX_FILES;
        read_pieces(self.raw, |piece| match file_name(piece).and_then(|_| positions.next()) {
            Some(position) if position == index => ControlFlow::Break(piece.content().into_owned()),
            _ => ControlFlow::Continue(()),
        })
    }
}

/// The name of a part that is listed as a file; may be empty. Tickets store positions in this list, so an attached
/// message and a wrapper each stay one file.
fn file_name(piece: &Piece<'_>) -> Option<String> {
    let is_message = matches!(piece.part.content, Content::Message(_));
    if piece.is_forwarded || piece.is_unwrapped || !(piece.is_leaf() || is_message) {
        return None;
    }
    // A pasted screenshot often has no name.
    let unnamed = [
        ("message", "rfc822", "message.eml"),
        ("image", "png", "image.png"),
        ("image", "jpeg", "image.jpg"),
        ("image", "gif", "image.gif"),
        ("image", "webp", "image.webp"),
    ];
    let unnamed = unnamed.iter().find(|(kind, subtype, _)| piece.part.content_type.is(kind, subtype));
    let unnamed = unnamed.map_or("", |(.., name)| name);
    piece.file_name().or_else(|| (!piece.is_body()).then(|| unnamed.to_owned()))
}

fn text_of(piece: &Piece<'_>) -> Option<String> {
    let text = if piece.is_html() {
        plain_text(&piece.source_text(MAX_READ)?)
    } else {
        piece.visible(MAX_READ)?.text
    };
    Some(text::paragraphs(&text)).filter(|text| !text.is_empty())
}
