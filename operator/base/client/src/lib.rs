//! The client side of the mailnodes' admin API, shared by the operator, the CLI and `quorumail dev`.
//!
//! [`admin`] is the gRPC client, and [`pki`] issues the certificates for its mutual TLS. This crate does not depend on
//! Kubernetes.

pub mod admin;
pub mod ownership;
pub mod pki;
pub mod probe_mailbox;
pub mod proofs;
pub mod readings;
pub mod trace;
