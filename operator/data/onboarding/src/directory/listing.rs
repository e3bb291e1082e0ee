//! The content of a directory, whatever its protocol.

use std::collections::{BTreeMap, BTreeSet};

use quorumail_message::Address;
use quorumail_platform::syntax::is_address;

/// Users, and groups, of one directory.
pub(crate) const MAX_ENTRIES: usize = 100_000;

#[derive(Debug, Clone, Default)]
pub(crate) struct User {
    /// In LDAP the DN, and in SCIM the `userName`.
    pub(crate) name: String,
    pub(crate) display_name: Option<String>,
    /// As the directory has them, the primary one first.
    pub(crate) addresses: Vec<String>,
    pub(crate) is_active: bool,
    /// A contact can only be a member of lists.
    pub(crate) is_contact: bool,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Group {
    /// What a rule may call it, in the form of [`comparable`].
    pub(crate) names: Vec<String>,
    pub(crate) address: Option<String>,
    /// Ids of users and groups.
    pub(crate) members: Vec<String>,
}

/// Both by their stable ids.
#[derive(Debug, Default)]
pub(crate) struct Listing {
    pub(crate) users: BTreeMap<String, User>,
    pub(crate) groups: BTreeMap<String, Group>,
}

impl Listing {
    /// The ids of a group, and of all users and groups within it.
    pub(super) fn members<'a>(&'a self, group: &'a str) -> BTreeSet<&'a str> {
        let (mut found, mut open) = (BTreeSet::new(), vec![group]);
        while let Some(id) = open.pop() {
            if found.insert(id) {
                open.extend(
                    self.groups.get(id).into_iter().flat_map(|group| &group.members).map(String::as_str),
                );
            }
        }
        found
    }
}

/// A name or DN without differences of case, or of space around its commas.
pub(crate) fn comparable(name: &str) -> String {
    name.split(',').map(str::trim).collect::<Vec<_>>().join(",").to_lowercase()
}

/// An address as resources write it.
pub(super) fn address(text: &str) -> Option<String> {
    Some(text.trim().parse::<Address>().ok()?.key()).filter(|address| is_address(address))
}
