//! The people in a message's address fields, decoded for display and for a reply.

use quorumail_message::mime;

use crate::{ListedAddress, decode_charset, decode_header, header_in_utf8, merged_address_list};

/// One entry of an address field.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Person {
    /// The decoded display name; may be empty.
    pub name: String,
    /// With the quotes that its local part needs. Empty if the entry is only a name.
    pub address: String,
}

/// A group, or people in a row who are in none.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct People {
    /// The name of the group.
    pub group: Option<String>,
    /// In the order of the field.
    pub members: Vec<Person>,
}

/// The people in all fields of this name.
pub fn people(header: &[u8], field: &str) -> Vec<People> {
    let header = header_in_utf8(header);
    let fields = mime::fields(&header).filter(|(name, _)| name.eq_ignore_ascii_case(field.as_bytes()));
    People::of_fields(fields.map(|(_, whole)| whole))
}

impl People {
    /// Reads whole fields as one.
    pub fn of_fields<'a>(fields: impl IntoIterator<Item = &'a [u8]>) -> Vec<Self> {
        // ISO-2022-JP has commas and quotation marks within its characters.
        let fields: Vec<_> = fields.into_iter().map(|whole| decode_charset(None, whole)).collect();
        let mut all = vec![Self::default()];
        for entry in merged_address_list(fields.iter().map(|whole| whole.as_bytes())) {
            match entry {
                ListedAddress::GroupStart(name) => {
                    all.push(Self { group: Some(decode_header(&name)), members: Vec::new() })
                }
                ListedAddress::GroupEnd => all.push(Self::default()),
                ListedAddress::Mailbox { name, local, host, .. } => {
                    let last = all.len() - 1;
                    all[last].members.push(Person::new(name, &local, host));
                }
            }
        }
        all.retain(|people| people.group.is_some() || !people.members.is_empty());
        all
    }
}

impl Person {
    fn new(name: Option<Vec<u8>>, local: &[u8], host: Option<Vec<u8>>) -> Self {
        let text = |octets: &[u8]| String::from_utf8_lossy(octets).replace(char::is_control, "");
        let (name, address) = match (name, host) {
            (name, Some(host)) => (name, format!("{}@{}", quoted_if_needed(text(local)), text(&host))),
            (None, None) => (Some(local.to_vec()), String::new()),
            (name, None) => (name, text(local)),
        };
        Self { name: decode_header(&name.unwrap_or_default()), address }
    }
}

/// RFC 5322 3.4.1: a local part is a dot-atom or a quoted string.
fn quoted_if_needed(local: String) -> String {
    let is_atom = |atom: &str| !atom.is_empty() && !atom.contains(|c| " ()<>[]:;@\\,\"".contains(c));
    if local.is_empty() || local.split('.').all(is_atom) {
        return local;
    }
    format!("\"{}\"", local.replace('\\', "\\\\").replace('"', "\\\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nobody_is_lost_or_garbled() {
        for (fields, expected) in [
            ("Cc: a@x\r\nTo: t@x\r\nCC: b@x, c@x", "|a@x, |b@x, |c@x"),
            ("Cc: Shop=?utf-8?Q?_M=C3=BCller?= <s@x>", "Shop Müller|s@x"),
            ("Cc: =?utf-8?Q?M=C3=BCller,_Hans?= <h@x>", "Müller, Hans|h@x"),
            ("Cc: \"=?utf-8?Q?J=C3=BC?=\" <j@x>", "Jü|j@x"),
            ("Cc: \"carol..c\"@far.test, C <\"c d\"@x>", "|\"carol..c\"@far.test, C|\"c d\"@x"),
            ("Cc: a@x b@x; A <c@x> B <d@x>", "|a@x, |b@x, A|c@x, B|d@x"),
            ("Cc: A <a@x, b@x, \"C <c@x>, d@x", "A|a@x, |b@x, C|c@x, |d@x"),
            ("Cc: Team: a @ x (Ann);, nobody", "Ann|a@x, nobody|"),
            ("Cc: \x1b$B;3ED$\"\x1b(B <y@x>", "山田あ|y@x"),
        ] {
            let members = people(fields.as_bytes(), "cc").into_iter().flat_map(|people| people.members);
            let shown: Vec<_> = members.map(|person| format!("{}|{}", person.name, person.address)).collect();
            assert_eq!(shown.join(", "), expected);
        }
    }
}
