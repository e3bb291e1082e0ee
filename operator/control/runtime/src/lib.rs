//! What all controllers share: the [`context::Context`], watches, leader election, status updates, events and metrics.
//!
//! Nothing in this module imports a controller.

pub mod applied;
pub mod clients;
pub mod context;
pub mod events;
mod field_owners;
pub mod http;
pub mod lease;
pub mod metrics;
pub mod observations;
pub mod run_state;
pub mod settings;
pub mod status;
pub mod stores;
pub mod unreadable;
pub mod user_ids;
