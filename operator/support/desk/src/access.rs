//! Who has access to an account, and securing a stolen one (docs/how-to/stolen-account.md).

use std::collections::BTreeSet;

use jiff::Timestamp;
use quorumail_client::admin::{AdminClient, AdminError, OneTimePassword};
use quorumail_proto::admin;
use serde::Serialize;

pub use crate::reset::protection::require_unprotected;
use crate::{
    Desk, DeskError,
    audit::{self, Entry},
    list_additions::{self, ListAdditions},
    reset,
};

/// Who can read the mail for an address or send as it, besides its own login.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct AccountAccess {
    /// The primary address.
    pub address: String,
    /// False if a limit cut the entries short.
    pub complete: bool,
    /// Direct access first.
    pub entries: Vec<AccessEntry>,
}

/// One holder's access by one way.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct AccessEntry {
    /// `None` if a script computes the address.
    pub who: Option<String>,
    /// One of the names that `access.proto` lists.
    pub way: String,
    /// Whether the holder can read some of the mail.
    pub reads: bool,
    /// Whether the holder can send as the account.
    pub sends: bool,
    /// Whether the mail may leave the cluster.
    pub outside: bool,
    /// The mailbox or list that passes the mail on.
    pub through: Option<String>,
    /// The way, in words.
    pub detail: String,
    /// Whether a user set it, and no resource.
    pub set_by_user: bool,
}

impl AccessEntry {
    fn new(entry: admin::AccessEntry) -> Self {
        let admin::AccessEntry { who, way, reads, sends, outside, through, detail, set_by_user } = entry;
        let [who, through] = [who, through].map(|address| (!address.is_empty()).then_some(address));
        Self { who, way, reads, sends, outside, through, detail, set_by_user }
    }

    /// The holder, in words.
    pub fn holder(&self) -> &str {
        self.who.as_deref().unwrap_or("An address that the script computes")
    }

    /// The holder's rights, in words.
    pub fn ability(&self) -> &'static str {
        match (self.reads, self.sends) {
            (true, true) => "Read and send",
            (true, false) => "Read",
            (false, _) => "Send",
        }
    }
}

impl AccountAccess {
    /// Whether there is access that the user has set and that a password reset does not end.
    pub fn outlasts_reset(&self) -> bool {
        self.entries.iter().any(|entry| {
            entry.set_by_user
                && entry.through.is_none()
                && !["appPassword", "passkey"].contains(&entry.way.as_str())
        })
    }
}

/// The access to any address. A tenant's `desk` does not see how other namespaces pass the mail on.
pub async fn lookup(
    admin: &AdminClient,
    desk: Option<&Desk>,
    address: &str,
) -> Result<AccountAccess, DeskError> {
    let admin::GetAccessResponse { address, mut entries, complete } = admin.access(address).await?;
    entries.retain(|entry| entry.through.is_empty() || desk.is_none_or(|desk| desk.covers(&entry.through)));
    Ok(AccountAccess { address, complete, entries: entries.into_iter().map(AccessEntry::new).collect() })
}

/// The primary addresses that have access to one address.
#[derive(Default)]
pub(crate) struct Holders {
    pub(crate) owner: String,
    /// Includes the owner.
    pub(crate) readers: BTreeSet<String>,
    pub(crate) senders: BTreeSet<String>,
    /// Whether there may be more.
    pub(crate) is_partial: bool,
}

/// The access to an address, for a decision.
pub(crate) async fn holders(desk: &Desk, address: &str) -> Result<Holders, DeskError> {
    let mut holders = Holders { owner: address.to_lowercase(), ..Holders::default() };
    match desk.admin.access(address).await {
        Ok(access) => {
            (holders.owner, holders.is_partial) = (access.address, !access.complete);
            for entry in access.entries.into_iter().filter(|entry| !entry.outside) {
                holders.senders.extend(entry.sends.then(|| entry.who.clone()));
                holders.readers.extend(entry.reads.then_some(entry.who));
            }
        }
        // During an update from 0.2.0, whose mailnodes report only forwarding and lists.
        Err(AdminError::Refused { code: tonic::Code::Unimplemented, .. }) => {
            holders.readers.extend(desk.admin.resolve_recipients(vec![address.to_owned()]).await?);
        }
        // No mail reaches an invalid address.
        Err(AdminError::Refused { code: tonic::Code::InvalidArgument, .. }) => {}
        Err(error) => return Err(error.into()),
    }
    holders.readers.insert(holders.owner.clone());
    Ok(holders)
}

/// The result of [`secure`].
#[non_exhaustive]
pub struct Secured {
    /// The new password.
    pub issued: OneTimePassword,
    /// The settings that were switched off, in words.
    pub stopped: Vec<String>,
    /// The number of queued messages that were held.
    pub held: u32,
    /// The steps that failed. Unless it is empty, the account must be secured again.
    pub failures: Vec<String>,
    /// The access that is left; `None` if it cannot be read.
    pub remaining: Option<AccountAccess>,
    /// What the account has added to mailing lists, which stays in force; `None` if it cannot be read.
    pub list_additions: Option<ListAdditions>,
}

/// Resets the password, switches off the ways out that the user has set, and holds the outgoing mail. The caller has
/// checked that `actor` may. Fails only if the reset does.
pub async fn secure(
    admin: &AdminClient,
    desk: Option<&Desk>,
    actor: &str,
    address: &str,
    turn_off_totp: bool,
) -> Result<Secured, DeskError> {
    let expires = Timestamp::now() + reset::VALIDITY;
    let issued = match desk {
        Some(desk) => {
            reset::issue(desk, actor, address, "To secure the account", expires, turn_off_totp).await?
        }
        None => admin.reset_password(address, expires, None, turn_off_totp).await?,
    };
    let (stopped, held, failures) = match admin.secure_account(address).await {
        Ok(report) => (report.stopped, report.held, report.failures),
        Err(error) => (Vec::new(), 0, vec![format!("failed to switch off the user's settings: {error}")]),
    };
    if let Some(desk) = desk {
        let state = if failures.is_empty() { "" } else { "Incomplete. " };
        let settings = if stopped.is_empty() { "nothing".to_owned() } else { stopped.join("; ") };
        let detail = format!("{state}Messages held: {held}. Switched off: {settings}");
        audit::log_or_defer(desk, Entry::new(actor, "mailbox.secure", address).detail(detail)).await;
    }
    let remaining = lookup(admin, desk, address).await.ok();
    let list_additions = list_additions::lookup(admin, desk, address).await.ok();
    Ok(Secured { issued, stopped, held, failures, remaining, list_additions })
}
