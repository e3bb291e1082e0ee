//! ENVELOPE: the header fields that mail lists show, with addresses taken apart. RFC 9051 7.5.2, RFC 5322 3.4.
//! Encoded words stay encoded: the client decodes them.

pub use quorumail_text::MAX_ADDRESSES;
use quorumail_text::{ListedAddress, address_list, merged_address_list};

use crate::{
    mime,
    response::{Out, nil, nstring},
};

/// What stands in an address field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Address {
    /// `name <mailbox@host>`.
    Mailbox {
        /// Display name, unquoted; a comment after the address when there is none.
        name: Option<Vec<u8>>,
        /// Before the `@`.
        mailbox: Vec<u8>,
        /// After it; may be missing.
        host: Option<Vec<u8>>,
    },
    /// `name:`.
    GroupStart(Vec<u8>),
    /// `;`.
    GroupEnd,
}

/// Writes the envelope of a header. Repeated address fields are merged.
pub fn write(out: &mut Out, header: &[u8]) {
    const NAMES: [&str; 10] =
        ["Date", "Subject", "From", "Sender", "Reply-To", "To", "Cc", "Bcc", "In-Reply-To", "Message-ID"];
    let mut fields: [Vec<&[u8]>; NAMES.len()] = Default::default();
    for (name, whole) in mime::fields(header) {
        if let Some(at) = NAMES.iter().position(|n| n.as_bytes().eq_ignore_ascii_case(name)) {
            fields[at].push(whole);
        }
    }
    let [date, subject, addressed @ .., in_reply_to, message_id] = fields;
    let [date, subject, in_reply_to, message_id] =
        [date, subject, in_reply_to, message_id].map(|found| found.first().map(|whole| mime::value(whole)));
    let [from, sender, reply_to, to, cc, bcc] = addressed.map(merged_address_list);
    out.put(b"(");
    nstring(out, date.as_deref());
    out.put(b" ");
    nstring(out, subject.as_deref());
    // RFC 9051 7.5.2: Sender and Reply-To are From when they are missing or empty.
    let [sender, reply_to] = [&sender, &reply_to].map(|list| if list.is_empty() { &from } else { list });
    for field in [&from, sender, reply_to, &to, &cc, &bcc] {
        out.put(b" ");
        write_addresses(out, field);
    }
    for field in [in_reply_to, message_id] {
        out.put(b" ");
        nstring(out, field.as_deref());
    }
    out.put(b")");
}

fn write_addresses(out: &mut Out, list: &[ListedAddress]) {
    if list.is_empty() {
        return nil(out);
    }
    out.put(b"(");
    for address in list {
        let values = match address {
            // A missing host would mean a group, so an address without one gets an empty host.
            ListedAddress::Mailbox { name, route, local, host } => {
                [name.as_deref(), route.as_deref(), Some(local), Some(host.as_deref().unwrap_or_default())]
            }
            // RFC 9051 7.5.2: a group starts with its name as mailbox and ends with nothing at all, both without host.
            ListedAddress::GroupStart(name) => [None, None, Some(name.as_slice()), None],
            ListedAddress::GroupEnd => [None; 4],
        };
        for (value, before) in values.into_iter().zip([b"(", b" ", b" ", b" "]) {
            out.put(before);
            nstring(out, value);
        }
        out.put(b")");
    }
    out.put(b")");
}

/// Reads an unfolded address list, taking whatever real senders write.
pub fn addresses(value: &[u8]) -> Vec<Address> {
    let convert = |address| match address {
        ListedAddress::Mailbox { name, local, host, .. } => Address::Mailbox { name, mailbox: local, host },
        ListedAddress::GroupStart(name) => Address::GroupStart(name),
        ListedAddress::GroupEnd => Address::GroupEnd,
    };
    address_list(value).into_iter().map(convert).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn shown(value: &str) -> String {
        let mut out = Out::default();
        write_addresses(&mut out, &address_list(value.as_bytes()));
        String::from_utf8(out.into_bytes()).unwrap()
    }

    #[test]
    fn addresses_are_taken_apart() {
        assert_eq!(
            shown("Alice B. <alice@example.org>, bob@example.org"),
            r#"(("Alice B." NIL "alice" "example.org")(NIL NIL "bob" "example.org"))"#
        );
        assert_eq!(shown(r#""B, \"C\"" <"b c"@x.org>"#), r#"(("B, \"C\"" NIL "b c" "x.org"))"#);
        assert_eq!(shown("a@x.org (Ann (X))"), r#"(("Ann (X)" NIL "a" "x.org"))"#);
        assert_eq!(shown("=?utf-8?q?J=C3=BC?= <j@x>"), r#"(("=?utf-8?q?J=C3=BC?=" NIL "j" "x"))"#);
        assert_eq!(
            shown("team: a@x, b@y;, c@z"),
            r#"((NIL NIL "team" NIL)(NIL NIL "a" "x")(NIL NIL "b" "y")(NIL NIL NIL NIL)(NIL NIL "c" "z"))"#
        );
        assert_eq!(
            shown("undisclosed-recipients:;"),
            r#"((NIL NIL "undisclosed-recipients" NIL)(NIL NIL NIL NIL))"#
        );
        assert_eq!(shown("<@r1,@r2:a@x>"), r#"((NIL "@r1,@r2" "a" "x"))"#);
        assert_eq!(shown("root"), r#"((NIL NIL "root" ""))"#);
        assert_eq!(shown(" , "), "NIL");
    }

    #[test]
    fn a_missing_sender_is_the_author() {
        let mut out = Out::default();
        write(&mut out, b"From: a@x\r\nSubject: two\r\n lines\r\nMESSAGE-ID : <1@x>\r\n\r\n");
        let from = r#"((NIL NIL "a" "x"))"#;
        let want = format!(r#"(NIL "two lines" {from} {from} {from} NIL NIL NIL NIL "<1@x>")"#);
        assert_eq!(String::from_utf8(out.into_bytes()).unwrap(), want);
    }

    #[test]
    fn repeated_address_fields_are_merged() {
        let mut out = Out::default();
        write(&mut out, b"Cc: a@x\r\nCC: b@x\r\nCc: c@x\r\n\r\n");
        let cc = r#"((NIL NIL "a" "x")(NIL NIL "b" "x")(NIL NIL "c" "x"))"#;
        assert_eq!(
            String::from_utf8(out.into_bytes()).unwrap(),
            format!("(NIL NIL NIL NIL NIL NIL {cc} NIL NIL NIL)")
        );
    }

    proptest! {
        #[test]
        fn any_value_can_be_read(value in proptest::collection::vec(prop_oneof![
            Just(b'<'), Just(b'>'), Just(b'"'), Just(b'\\'), Just(b'('), Just(b')'), Just(b','), Just(b';'), Just(b':'),
            Just(b'@'), Just(b' '), Just(b'a'), any::<u8>()], 0..60)) {
            let mut out = Out::default();
            write_addresses(&mut out, &address_list(&value));
        }
    }
}
