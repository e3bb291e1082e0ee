//! How a [`MailingListEntry`] is stored in its list's record space, and how its origin is put into words.

use bytes::Bytes;
use prost::Message as _;

use crate::admin::{
    MailingListEntry,
    mailing_list_entry::{Kind, Origin},
};

impl Kind {
    /// What the keys of such entries start with. An address is either allowed or banned, so both have one prefix.
    pub fn prefix(self) -> &'static str {
        match self {
            Self::Unspecified | Self::Member => "state/list/member/",
            Self::AllowedSender | Self::BannedSender => "state/list/sender/",
            Self::Request | Self::VoidRequest => "state/list/request/",
        }
    }

    /// The key of the entry for an address in lower case.
    pub fn key(self, address: &str) -> String {
        format!("{}{address}", self.prefix())
    }

    /// Whether it allows or bans a sender.
    pub fn is_sender(self) -> bool {
        matches!(self, Self::AllowedSender | Self::BannedSender)
    }
}

impl MailingListEntry {
    /// What the keys of all entries start with.
    pub const PREFIX: &str = "state/list/";

    /// The key of its record.
    pub fn key(&self) -> String {
        self.kind().key(&self.address)
    }

    /// The value of its record.
    pub fn to_stored(&self) -> Bytes {
        Self { list: String::new(), outside: false, ..self.clone() }.encode_to_vec().into()
    }

    /// `None` if the value is not an entry.
    pub fn from_stored(value: &[u8]) -> Option<Self> {
        Self::decode(value).ok()
    }

    /// Whether any owner or moderator of the list may have added it.
    pub fn is_unattributed(&self) -> bool {
        self.origin() == Origin::Unknown || (self.origin() == Origin::Moderator && self.by.is_empty())
    }

    /// Its origin, for people.
    pub fn origin_text(&self) -> String {
        let by = if self.by_is_deleted { format!("{} (deleted account)", self.by) } else { self.by.clone() };
        match self.origin() {
            Origin::Unknown => "Origin not recorded".to_owned(),
            Origin::Mail => "Subscribed by mail".to_owned(),
            Origin::AccountPage => "Joined on the account page".to_owned(),
            Origin::Owner if self.approver.is_empty() => format!("Added by {by}"),
            Origin::Owner => format!("Added by {by}, approved by {}", self.approver),
            Origin::Moderator if self.by.is_empty() => "Admitted by an unverified reply".to_owned(),
            Origin::Moderator => format!("Admitted by {by}"),
            Origin::Administrator => "Admitted by an administrator".to_owned(),
        }
    }
}
