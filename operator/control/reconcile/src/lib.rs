//! The reconciliation that the operator and `quorumail dev` share.

pub mod accounts;
