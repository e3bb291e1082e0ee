//! Tests that span several operator crates.
#![allow(clippy::unwrap_used)]

mod public_paths;
mod volume_command;
