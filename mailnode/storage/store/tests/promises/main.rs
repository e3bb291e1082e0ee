//! The store's promises, tested from outside on real indexes.

#![allow(missing_docs, unreachable_pub, clippy::unwrap_used)]

mod backups;
mod compaction;
mod concurrency;
mod crashes;
mod credentials;
mod damage;
mod desk;
mod determinism;
mod digests;
mod directory;
mod edits;
mod email_model;
mod emails;
mod flag_ranges;
mod formats;
mod levels;
mod limits;
mod lists;
mod mail_settings;
mod mailbox_data;
mod mailboxes;
mod model;
mod move_model;
mod move_world;
mod moves;
mod multiappend;
mod quarantine;
mod queue;
mod queue_parameters;
mod renames;
mod repair;
mod reports;
mod restores;
mod save_dates;
mod search;
mod security;
mod shared_bodies;
mod snapshots;
mod tagged_formats;
mod threads;
mod unknown_fields;
mod uploads;
mod vault;
mod world;
