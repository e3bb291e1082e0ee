//! Relative IMAP URLs that name a message or a part of one, as CATENATE uses them. RFC 5092, RFC 4469 3.

use bytes::Bytes;

use crate::{
    command::{BodySection, Command, FetchItem},
    parse,
};

/// `/folder;UIDVALIDITY=1/;UID=2/;SECTION=1.MIME/;PARTIAL=0.100`
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MessageUrl {
    /// `None`: the selected folder.
    pub(crate) folder: Option<String>,
    pub(crate) uid_validity: Option<u32>,
    pub(crate) uid: u32,
    pub(crate) section: BodySection,
}

impl MessageUrl {
    /// `None` if the URL is malformed, names a server, or has other parameters, such as those of URLAUTH.
    pub(crate) fn parse(url: &[u8]) -> Option<Self> {
        let mut pieces = std::str::from_utf8(url).ok()?.split(';');
        let path = pieces.next().filter(|path| !path.contains("//"))?;
        let folder = Some(decode(path.trim_matches('/'))?).filter(|name| !name.is_empty());
        let (mut uid_validity, mut uid, mut section, mut partial) = (None, None, String::new(), None);
        for piece in pieces {
            let (name, value) = piece.strip_suffix('/').unwrap_or(piece).split_once('=')?;
            match name.to_ascii_uppercase().as_str() {
                "UIDVALIDITY" => uid_validity = Some(value.parse().ok()?),
                "UID" => uid = Some(value.parse().ok()?),
                "SECTION" => section = decode(value)?,
                "PARTIAL" => {
                    partial = Some(match value.split_once('.') {
                        Some((offset, length)) => (offset.parse().ok()?, length.parse().ok()?),
                        None => (value.parse().ok()?, u32::MAX),
                    })
                }
                _ => return None,
            }
        }
        let section = BodySection { partial, ..body_section(&section)? };
        Some(Self { folder, uid_validity, uid: uid?, section })
    }
}

/// A URL's section has the syntax of FETCH.
fn body_section(text: &str) -> Option<BodySection> {
    let command = parse::parse(&Bytes::from(format!("t FETCH 1 BODY.PEEK[{text}]"))).ok()?.command;
    let Command::Fetch(mut fetch) = command else { return None };
    match fetch.items.pop()? {
        FetchItem::Section(section) => Some(section),
        _ => None,
    }
}

/// Decodes percent-encoded UTF-8.
fn decode(text: &str) -> Option<String> {
    quorumail_message::percent::decode(text).filter(|text| !text.contains(char::is_control))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::SectionText;

    #[test]
    fn a_url_names_folder_message_section_and_range() {
        let url =
            MessageUrl::parse(b"/Entw%C3%BCrfe/a%3Bb;uidvalidity=7/;uid=20/;section=1.2.MIME/;partial=5")
                .unwrap();
        assert_eq!((url.folder.as_deref(), url.uid_validity, url.uid), (Some("Entwürfe/a;b"), Some(7), 20));
        let BodySection { path, text, partial, .. } = url.section;
        assert_eq!((path, text, partial), (vec![1, 2], SectionText::Mime, Some((5, u32::MAX))));
        assert_eq!(MessageUrl::parse(b";UID=3").unwrap().folder, None);
    }

    #[test]
    fn other_urls_are_rejected() {
        for url in [
            "/INBOX",
            "/INBOX/;UID=x",
            "/INBOX/;UID=1/;SECTION=NOPE",
            "/INBOX/;UID=1;URLAUTH=anonymous:internal:00",
            "/a%0/;UID=1",
            "/a%0D%0A/;UID=1",
            "imap://bob@mail.test/INBOX/;UID=1",
            "//mail.test/INBOX/;UID=1",
        ] {
            assert_eq!(MessageUrl::parse(url.as_bytes()), None, "{url}");
        }
    }
}
