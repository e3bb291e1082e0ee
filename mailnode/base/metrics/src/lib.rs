//! Building blocks for the Prometheus metrics of a mailnode. It defines no metric: each crate declares its own in a
//! `metrics` module, and the server collects them.
//!
//! [`Registrar`] is for metrics that are updated as events happen, [`Exposition`] for values that are sampled at each
//! scrape. Labels must have a bounded set of values: no addresses, no message ids.

pub mod exposition;
mod registrar;

pub use exposition::Exposition;
pub use registrar::Registrar;
