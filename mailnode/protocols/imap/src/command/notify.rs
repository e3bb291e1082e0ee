//! The arguments of NOTIFY SET. RFC 5465 3.1, 5, 6.

use super::FetchItem;

/// NOTIFY SET.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NotifySet {
    /// Whether the watched folders get a STATUS response at once.
    pub status: bool,
    /// The message events of the selected folder.
    pub selected: NotifyEvents,
    /// SELECTED-DELAYED: expunges wait for a command that allows them.
    pub delayed: bool,
    /// Fetched for each new message of the selected folder.
    pub fetch: Vec<FetchItem>,
    /// The other event groups.
    pub groups: Vec<(NotifyFilter, NotifyEvents)>,
    /// Whether an event was named that is not supported.
    pub unsupported: bool,
}

/// Which folders an event group applies to. RFC 5465 6.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NotifyFilter {
    /// Also INBOXES: Sieve can deliver to any personal folder (RFC 5465 6.3).
    Personal,
    /// The folders that are subscribed when the event happens.
    Subscribed,
    /// These folders and those below them.
    Subtree(Vec<String>),
    /// Exactly these folders.
    Folders(Vec<String>),
}

/// A set of events. RFC 5465 5.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct NotifyEvents {
    /// MessageNew and MessageExpunge, which come only together.
    pub messages: bool,
    /// FlagChange.
    pub flags: bool,
    /// MailboxName.
    pub names: bool,
    /// SubscriptionChange.
    pub subscriptions: bool,
    /// MailboxMetadataChange.
    pub folder_metadata: bool,
    /// ServerMetadataChange.
    pub server_metadata: bool,
}
