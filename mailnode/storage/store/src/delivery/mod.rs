//! A partition's state for mail in transit: the queue, sending limits, the greylist, mailing list posts and reports
//! about domains. The store only records this state; other crates send and receive the mail.

pub(crate) mod delayed_sending;
mod due_order;
pub(crate) mod greylist;
pub(crate) mod list_choices;
pub(crate) mod list_digests;
pub(crate) mod lists;
pub(crate) mod outcomes;
pub(crate) mod paged_set;
pub(crate) mod post_controls;
pub(crate) mod queue;
pub(crate) mod queue_origin;
pub(crate) mod queue_parameters;
pub(crate) mod reports;
pub(crate) mod sending;
