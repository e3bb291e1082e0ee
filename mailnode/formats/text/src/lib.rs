//! The text of messages as people read it: decoded headers and bodies, previews, subjects, footers and stable ids.
//!
//! Pure functions on bytes. Decoding is lenient and never fails, because stored mail is often slightly malformed.
//! RFC 2045 (transfer encodings), RFC 2047 (encoded words), RFC 2231 (parameters), RFC 8474 (ids), RFC 8970 (previews).

mod addresses;
mod body;
mod charset;
mod fold;
mod footer;
mod footer_copies;
mod header;
mod ids;
mod indicators;
mod legacy_charsets;
mod people;
mod plain_view;
mod reading;
mod search_form;
mod searchable;
mod subject;
mod summary;
mod text_key;
mod threading;
mod transfer;
mod wrappers;

pub use addresses::{ListedAddress, MAX_ADDRESSES, address_list, merged_address_list};
pub use body::{MAX_PREVIEW_CHARS, body_text, labelled_part_text, part_text, preview};
pub use charset::{decode_charset, decode_content, is_known_charset};
pub use fold::{fold, without_accents};
pub use footer::Footers;
pub use header::{decode_header, decode_parameter, header_in_utf8};
pub use ids::{content_hash, email_id, email_id_of, folder_id, reply_ids, thread_id, thread_references};
pub use indicators::Indicators;
pub use people::{People, Person, people};
pub use plain_view::{PREVIEW_BYTES, Preview};
pub use quorumail_sanitize::{Visible, plain_text};
pub use reading::{Piece, read_pieces};
pub use search_form::{is_typographic, search_form, unwrapped};
pub use searchable::{Searchable, searchable_field, squeeze};
pub use subject::{BaseSubject, base_subject, sort_key};
pub use summary::Summary;
pub use text_key::{INDEXED_FIELDS, Scope, TextHits, TextKey};
pub use threading::{Forest, Links, Post};
pub use transfer::decode_transfer;
pub use wrappers::{rtf_text, unwrap_message};
