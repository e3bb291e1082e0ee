//! The organisation's mail rules (`MailPolicy.spec.rules`).
//!
//! Rules run once for each recipient. Outgoing ones run when a message is submitted or forwarded, before it is signed.
//! Incoming ones run at acceptance, where they can refuse it, and again at each delivery from the queue, which covers
//! lists and forwarding. They change only that mailbox's copy, so no recipient sees the rules of another.

mod acceptance;
mod copies;
mod explain;
mod marks;
mod queued;
mod ruling;
mod sets;

pub use self::sets::covering_rules;
pub(crate) use self::{
    acceptance::Applied,
    copies::is_copy,
    queued::{on_delivery, on_forward, refused_targets, was_accepted_as},
    ruling::Ruling,
    sets::{copy_targets, has_further_policies},
};
