//! Ids of messages, threads and folders (RFC 8474). They are derived from content, so they need no storage and survive
//! copy, move, backup and restore. Clients keep them: the derivation must never change.

use quorumail_message::mime;

/// A hash of all octets of a message.
pub fn content_hash(octets: &[u8]) -> [u8; 16] {
    let mut hash = [0; 16];
    hash.copy_from_slice(&blake3::hash(octets).as_bytes()[..16]);
    hash
}

/// The EMAILID of a message.
pub fn email_id(octets: &[u8], internal_date_millis: i64) -> String {
    email_id_of(content_hash(octets), internal_date_millis)
}

/// The EMAILID of a message with this [`content_hash`]. The date counts in whole seconds, as IMAP shows it.
pub fn email_id_of(hash: [u8; 16], internal_date_millis: i64) -> String {
    id('M', &[&hash, &internal_date_millis.div_euclid(1000).to_be_bytes()])
}

/// The THREADID of a message by its header alone, derived from the oldest ancestor that it names. `header` may be
/// followed by the body.
pub fn thread_id(header: &[u8]) -> String {
    let header = &header[..mime::header_end(header).unwrap_or(header.len())];
    let root = ["References", "In-Reply-To", "Message-ID"]
        .iter()
        .find_map(|name| first_message_id(&mime::field(header, name)?));
    id('T', &[root.as_deref().unwrap_or(header)])
}

/// For a reply: the [`thread_id`] of a message that names only this one, and its own. `None` for any other message, and
/// if the header does not end within `start`.
pub fn reply_ids(start: &[u8]) -> Option<(String, String)> {
    let header = &start[..mime::header_end(start)?];
    let mut found: [Option<&[u8]>; 3] = [None; 3];
    for (name, whole) in mime::fields(header) {
        let names: [&[u8]; 3] = [b"References", b"In-Reply-To", b"Message-ID"];
        if let Some(at) = names.iter().position(|wanted| name.eq_ignore_ascii_case(wanted)) {
            found[at] = found[at].or(Some(whole));
        }
    }
    let [references, in_reply_to, own] = found;
    let first = |whole: Option<&[u8]>| first_message_id(&mime::value(whole?));
    let ancestor = first(references).or_else(|| first(in_reply_to))?;
    Some((id('T', &[first(own).as_deref().unwrap_or(header)]), id('T', &[ancestor.as_slice()])))
}

/// The [`thread_id`] of a message that names only this one, and the same for each of the last `most` messages that it
/// refers to, oldest first. `None` without a Message-ID or a reference, and if the header does not end within `start`.
pub fn thread_references(start: &[u8], most: usize) -> Option<(String, Vec<String>)> {
    let header = &start[..mime::header_end(start)?];
    let value = |name| mime::field(header, name).unwrap_or_default();
    let values = [value("References"), value("In-Reply-To")];
    let mut references: Vec<Vec<u8>> = values.iter().flat_map(|value| loose_message_ids(value)).collect();
    references.dedup();
    let own =
        first_message_id(&value("Message-ID")).or_else(|| references.first().map(|_| header.to_vec()))?;
    let last = &references[references.len().saturating_sub(most)..];
    Some((id('T', &[&own]), last.iter().map(|reference| id('T', &[reference])).collect()))
}

/// The MAILBOXID of a folder.
pub fn folder_id(owner_address: &str, uid_validity: u32) -> String {
    id('F', &[&uid_validity.to_be_bytes(), owner_address.as_bytes()])
}

/// Some programs write ids in encoded words, or without their brackets.
fn loose_message_ids(value: &[u8]) -> Vec<Vec<u8>> {
    if value.contains(&b'<') {
        return message_ids(value).collect();
    }
    let decoded = crate::decode_header(value);
    let bare = decoded.split_ascii_whitespace().filter(|word| word.contains('@'));
    if decoded.contains('<') {
        message_ids(decoded.as_bytes()).collect()
    } else {
        bare.map(Vec::from).collect()
    }
}

fn first_message_id(value: &[u8]) -> Option<Vec<u8>> {
    message_ids(value).next()
}

fn message_ids(value: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    value.split(|&octet| octet == b'<').skip(1).filter_map(|rest| {
        let inner = &rest[..memchr::memchr(b'>', rest)?];
        let id: Vec<u8> = inner.iter().copied().filter(|octet| !octet.is_ascii_whitespace()).collect();
        (!id.is_empty()).then_some(id)
    })
}

/// RFC 8474 8.1: ids start with a letter, and do not differ by case alone.
fn id(kind: char, inputs: &[&[u8]]) -> String {
    let mut hasher = blake3::Hasher::new();
    for input in inputs {
        hasher.update(input);
    }
    format!("{kind}{}", &hasher.finalize().to_hex()[..32])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_share_the_thread_of_the_first_message() {
        let first = thread_id(b"Message-ID: <1@x>\r\n\r\nReferences: <body@x>\r\n");
        assert_eq!(
            thread_id(b"Message-ID: <2@x>\r\nIn-Reply-To: your mail <1@x>\r\nReferences:\r\n\r\n"),
            first
        );
        assert_eq!(thread_id(b"In-Reply-To: <2@x>\r\nReferences: <1@x>\r\n <2@x>\r\n\r\n"), first);
        assert_ne!(thread_id(b"Message-ID: <2@x>\r\n\r\n"), first);
        assert_ne!(thread_id(b"Subject: a\r\n\r\n"), thread_id(b"Subject: b\r\n\r\n"));
    }

    #[test]
    fn an_email_id_depends_on_the_content_and_the_second() {
        assert_eq!(email_id(b"a", 1000), email_id(b"a", 1999));
        assert_ne!(email_id(b"a", 1000), email_id(b"a", 2000));
        assert_ne!(email_id(b"a", 1000), email_id(b"b", 1000));
    }
}
