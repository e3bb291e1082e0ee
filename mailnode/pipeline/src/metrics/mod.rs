//! Metrics of sender authentication and of delivery.

mod authentication;
mod delivery;

pub use authentication::AuthenticationMetrics;
pub use delivery::{DeliveryMetrics, Outgoing};
