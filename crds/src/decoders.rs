//! Compiles each kind's deserializer for JSON values once, for all crates.
//!
//! Generic code is compiled where it is used, but below optimisation level 2 a crate reuses the instances that its
//! dependencies contain. Without this table, `dev`, `runtime` and many test programs would each compile their own.

use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::{
    BackupPolicy, MailCluster, MailDirectory, MailDomain, MailIncident, MailMigration, MailPolicy, Mailbox,
    MailingList, SupportDesk, extension::Extended,
};

/// Never called. An [`Extended`] kind includes its released type, whatever format it is read from.
#[used]
static DECODERS: [fn(Value) -> bool; 10] = [
    decodes::<Extended<BackupPolicy>>,
    decodes::<Extended<MailCluster>>,
    decodes::<Extended<MailDomain>>,
    decodes::<Extended<Mailbox>>,
    decodes::<Extended<MailingList>>,
    decodes::<Extended<SupportDesk>>,
    decodes::<MailDirectory>,
    decodes::<MailIncident>,
    decodes::<MailMigration>,
    decodes::<MailPolicy>,
];

fn decodes<K: DeserializeOwned>(object: Value) -> bool {
    serde_json::from_value::<K>(object).is_ok()
}
