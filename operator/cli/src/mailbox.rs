//! `quorumail mailbox`.
//!
//! The resource is the truth about a mailbox. So `passwd` and `suspend` change resources, never the mailnodes: the
//! operator would put back what it finds different. An account without a resource is the exception.

use std::{
    collections::BTreeSet,
    io::{self, BufRead as _, IsTerminal as _},
};

use clap::Subcommand;
use jiff::Timestamp;
use k8s_openapi::{ByteString, api::core::v1::Secret};
use kube::{
    Api, ResourceExt as _,
    api::{Patch, PatchParams},
};
use quorumail_core::{
    directory::Credential,
    mailbox::{PASSWORD_KEY, new_password},
    secret_keys::strip_bom,
};
use quorumail_crds::{
    Mailbox,
    condition::{find, kind},
};
use quorumail_dev::state;
use serde::Serialize;
use serde_json::json;

use crate::{
    Failure, access,
    connect::Target,
    deleted, export, import,
    members::{Realm, Which},
    moves,
    output::{self, Format},
    password_reset, shares, unmanaged, unused,
};

/// Addresses asked about in one call.
const USAGE_BATCH: usize = 1_000;

#[derive(Debug, Subcommand)]
pub(super) enum MailboxCommand {
    /// List the mailboxes with their size, message count and last login.
    #[command(visible_alias = "list")]
    Usage {
        /// Addresses [default: all mailboxes].
        addresses: Vec<String>,
    },
    /// Show a mailbox's addresses, state, forwarding, usage and last login.
    #[command(visible_alias = "describe")]
    Show {
        /// Address or alias of the mailbox.
        address: String,
    },
    /// Print a Mailbox to apply. Changes nothing.
    #[command(visible_alias = "add")]
    Create(crate::create::MailboxArgs),
    /// Set a new password in the mailbox's Secret: generate and print one, or read it from standard input.
    #[command(visible_alias = "password")]
    Passwd {
        /// Address of the mailbox.
        address: String,
        /// Read the password, or its hash, from standard input.
        #[arg(long)]
        stdin: bool,
    },
    /// Block a mailbox from logging in and sending; it still receives mail.
    Suspend {
        /// Address of the mailbox.
        address: String,
        /// Lift the suspension.
        #[arg(long)]
        undo: bool,
    },
    /// List the mailboxes and mailing lists that are served although they have no resource.
    Unmanaged,
    /// Print resources for mailboxes and mailing lists that have none. Changes nothing.
    Adopt {
        /// Addresses, as shown by `unmanaged`.
        #[arg(required = true)]
        addresses: Vec<String>,
    },
    /// Remove mailboxes and mailing lists that have no resource. Their data is kept for 30 days.
    Remove {
        /// Addresses, as shown by `unmanaged`.
        #[arg(required = true)]
        addresses: Vec<String>,
    },
    /// Replace a forgotten password with a one-time password, which lets the user choose a new one.
    Reset(password_reset::ResetArgs),
    /// Show who can read a mailbox's mail and who can send as it, by any way.
    Access(access::AccessArgs),
    /// Secure a stolen account: reset its password, switch off its user's forwarding, filters and sharing, and hold
    /// its outgoing mail.
    Secure(access::SecureArgs),
    /// List mailboxes that nobody has logged in to for a long time.
    Unused(unused::UnusedArgs),
    /// Suspend a mailbox, then export it to files. Deletes nothing.
    Archive(unused::ArchiveArgs),
    /// Show who has rights on a mailbox, and which rights it has on others.
    Shares(shares::SharesArgs),
    /// Give a mailbox another address. It keeps its mail, settings and rights.
    Rename(crate::rename::RenameArgs),
    /// Move a mailbox to another partition while it is in use, or cancel its move.
    Move(moves::MoveArgs),
    /// List the moves in progress.
    Moves,
    /// Export a mailbox to files or a remote IMAP server, for migration or as a copy. Safe to repeat.
    Export(Box<export::ExportArgs>),
    /// Import mail from a Maildir, mbox files or a remote IMAP server. Safe to repeat: only new messages are added.
    Import(Box<import::ImportArgs>),
    /// Print Mailboxes and MailingLists for the users, groups and rights in CSV files. Changes nothing.
    FromCsv(crate::from_csv::FromCsvArgs),
    /// List the recoverable messages of a mailbox or, without an address, deleted mailboxes and mailing lists.
    Deleted(deleted::DeletedArgs),
    /// Restore deleted messages to their original folders, with new UIDs.
    Undelete(deleted::UndeleteArgs),
    /// Check that a deleted mailbox has been purged from the mailnodes. Exits with 1 until then.
    Purged {
        /// Address of the deleted mailbox.
        address: String,
    },
    /// Show for how many years mailboxes keep their mail, or confirm a shorter period.
    #[command(subcommand)]
    Keep(crate::keep::KeepCommand),
    /// Give the address of a deleted mailbox to a new person, who inherits nothing.
    Reuse {
        /// Address of the deleted mailbox.
        address: String,
        /// Print the Mailbox instead of creating it.
        #[arg(long)]
        dry_run: bool,
    },
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Usage {
    address: String,
    bytes: u64,
    messages: u64,
    partition: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    last_login: Option<Timestamp>,
}

pub(super) async fn run(target: &Target, format: Format, command: &MailboxCommand) -> Result<(), Failure> {
    match command {
        MailboxCommand::Reset(args) => password_reset::run(target, format, args).await,
        MailboxCommand::Access(args) => access::show(target, format, args).await,
        MailboxCommand::Secure(args) => access::secure(target, format, args).await,
        MailboxCommand::Shares(args) => shares::list(target, format, args).await,
        MailboxCommand::Unused(args) => unused::list(target, format, args).await,
        MailboxCommand::Archive(args) => unused::archive(target, format, args).await,
        MailboxCommand::Move(args) => moves::run(target, format, args).await,
        MailboxCommand::Rename(args) => crate::rename::mailbox(target, format, args).await,
        MailboxCommand::Moves => moves::list(target, format).await,
        MailboxCommand::Export(args) => export::run(target, format, args).await,
        MailboxCommand::Import(args) => import::run(target, format, args).await,
        MailboxCommand::FromCsv(args) => crate::from_csv::run(target, format, args).await,
        MailboxCommand::Keep(command) => crate::keep::run(target, format, command).await,
        MailboxCommand::Deleted(args) => deleted::list(target, format, args).await,
        MailboxCommand::Undelete(args) => deleted::undelete(target, format, args).await,
        MailboxCommand::Purged { address } => deleted::purged(target, format, &address.to_lowercase()).await,
        MailboxCommand::Reuse { address, dry_run } => {
            crate::undelete::reuse(target, format, &address.to_lowercase(), *dry_run).await
        }
        MailboxCommand::Unmanaged => unmanaged::list(target, format).await,
        MailboxCommand::Adopt { addresses } => crate::adopt::run(target, addresses).await,
        MailboxCommand::Remove { addresses } => unmanaged::remove(target, addresses).await,
        MailboxCommand::Show { address } => crate::mailbox_details::show(target, format, address).await,
        MailboxCommand::Create(args) => crate::create::mailbox(target, format, args),
        MailboxCommand::Usage { addresses } => usage(target, format, addresses).await,
        MailboxCommand::Passwd { address, stdin } => passwd(target, &address.to_lowercase(), *stdin).await,
        MailboxCommand::Suspend { address, undo } => suspend(target, &address.to_lowercase(), !undo).await,
    }
}

async fn usage(target: &Target, format: Format, addresses: &[String]) -> Result<(), Failure> {
    let client = target.connect().await?;
    let wanted: Vec<String> = match addresses {
        [] => client.list_directory().await?.mailboxes.into_keys().collect(),
        some => some.iter().map(|address| address.to_lowercase()).collect(),
    };
    let (mut found, mut missing) = (Vec::new(), BTreeSet::<u32>::new());
    for batch in wanted.chunks(USAGE_BATCH) {
        let listed = client.partial_usage(batch.to_vec()).await?;
        missing.extend(listed.missing);
        found.extend(listed.rows.into_iter().map(|usage| Usage {
            address: usage.address,
            bytes: usage.bytes,
            messages: usage.messages,
            partition: usage.partition,
            last_login: output::instant(usage.last_login.saturating_mul(1_000)),
        }));
    }
    found.sort_by(|a, b| a.address.cmp(&b.address));
    output::print(format, &found, |found| usage_table(found, Timestamp::now()))?;
    crate::require_complete(missing)?;
    match first_unknown(addresses, &found) {
        Some(unknown) => Err(Failure::Failed(format!("there is no mailbox {unknown}"))),
        None => Ok(()),
    }
}

/// The first of the addresses that a user has named which `found` lacks. `found` is sorted by address.
fn first_unknown(named: &[String], found: &[Usage]) -> Option<String> {
    let is_unknown = |address: &String| found.binary_search_by(|usage| usage.address.cmp(address)).is_err();
    named.iter().map(|address| address.to_lowercase()).find(is_unknown)
}

fn usage_table(found: &[Usage], now: Timestamp) -> String {
    let rows = found.iter().map(|usage| {
        let login =
            usage.last_login.map(|at| format!("{} ago", output::span(now.duration_since(at).as_secs())));
        [
            usage.address.clone(),
            output::bytes(usage.bytes),
            usage.messages.to_string(),
            usage.partition.to_string(),
            login.unwrap_or_else(|| "-".to_owned()),
        ]
    });
    output::table(["ADDRESS", "SIZE", "MESSAGES", "PARTITION", "LAST LOGIN"], rows)
}

async fn passwd(target: &Target, address: &str, stdin: bool) -> Result<(), Failure> {
    if target.tls_dir.is_some() {
        return Err(Failure::Usage(
            "passwords are set through resources: omit --admin, or use --dev".to_owned(),
        ));
    }
    let password = if stdin { read_password()? } else { new_password() };
    Credential::from_secret(password.as_bytes())
        .map_err(|error| Failure::Usage(format!("the password {error}")))?;
    let place = match &target.dev {
        Some(dir) => passwd_in_dev(dir, address, &password)?,
        None => passwd_in_kubernetes(&target.realm().await?, address, &password).await?,
    };
    eprintln!("{address}: new password in {place}; it takes effect within seconds");
    if stdin { Ok(()) } else { output::line(&password) }
}

fn read_password() -> Result<String, Failure> {
    let stdin = io::stdin();
    if stdin.is_terminal() {
        eprintln!("password (visible as you type):");
    }
    let mut line = String::new();
    stdin.lock().read_line(&mut line).map_err(|error| Failure::Failed(format!("failed to read: {error}")))?;
    Ok(strip_bom(&line).trim_end_matches(['\r', '\n']).to_owned())
}

fn passwd_in_dev(dir: &std::path::Path, address: &str, password: &str) -> Result<String, Failure> {
    let failed = |error: state::StateError| Failure::Failed(error.to_string());
    let mut credentials = state::credentials(dir).map_err(failed)?;
    let Some(kept) = credentials.get_mut(address) else {
        return Err(Failure::Failed(format!(
            "no password was generated for {address}; if it has a passwordSecretRef, change the Secret in its file"
        )));
    };
    password.clone_into(kept);
    state::save_credentials(dir, &credentials).map_err(failed)?;
    Ok(dir.join(state::CREDENTIALS).display().to_string())
}

async fn passwd_in_kubernetes(realm: &Realm, address: &str, password: &str) -> Result<String, Failure> {
    let mailbox = realm.mailbox(address).await?;
    let (name, key) = match (&mailbox.spec.password_secret_ref, &mailbox.status) {
        (Some(reference), _) => (reference.name.clone(), reference.key.clone()),
        (None, Some(status)) if status.credentials_secret.is_some() => {
            (status.credentials_secret.clone().unwrap_or_default(), PASSWORD_KEY.to_owned())
        }
        (None, _) if quorumail_core::mailbox::directory_credential(&mailbox).is_some() => {
            return Err(Failure::Failed(format!(
                "{address} has the password of its directory; change it there"
            )));
        }
        (None, _) => {
            let what = "has no Secret yet; wait for the operator to create it";
            return Err(Failure::Failed(format!("Mailbox {} {what}", realm.name_of(&mailbox))));
        }
    };
    let namespace = mailbox.namespace().unwrap_or_default();
    let secrets: Api<Secret> = Api::namespaced(realm.client.clone(), &namespace);
    let data = json!({ "data": { key: ByteString(password.as_bytes().to_vec()) } });
    secrets.patch(&name, &PatchParams::default(), &Patch::Merge(data)).await?;
    Ok(match namespace == realm.home {
        true => format!("Secret {name}"),
        false => format!("Secret {namespace}/{name}"),
    })
}

async fn suspend(target: &Target, address: &str, suspended: bool) -> Result<(), Failure> {
    let through_resource = match &target.dev {
        Some(dir) => {
            let what = format!("set `suspended: {suspended}` in the spec of {address} in its file");
            Err(Failure::Usage(format!(
                "{}: the resource files are the source of truth; {what}",
                dir.display()
            )))
        }
        None => set_suspended(target, address, suspended).await.map(drop),
    };
    if through_resource.is_err() && !unmanaged::set_suspended(target, address, suspended).await? {
        return through_resource;
    }
    let state = if suspended { "suspended" } else { "no longer suspended" };
    output::line(&format!("{address} is {state}"))
}

/// Sets `spec.suspended` in Kubernetes, and returns the Mailbox.
pub(super) async fn set_suspended(
    target: &Target,
    address: &str,
    suspended: bool,
) -> Result<Mailbox, Failure> {
    if target.tls_dir.is_some() {
        return Err(Failure::Usage("suspension is set through a resource: omit --admin".to_owned()));
    }
    let realm = target.realm().await?;
    let mailbox = realm.mailbox(address).await?;
    let api: Api<Mailbox> = Api::namespaced(realm.client.clone(), &mailbox.namespace().unwrap_or_default());
    let patch = Patch::Merge(json!({ "spec": { "suspended": suspended } }));
    Ok(api.patch(&mailbox.name_any(), &PatchParams::default(), &patch).await?)
}

impl Realm {
    /// The resource of an address.
    async fn mailbox(&self, address: &str) -> Result<Mailbox, Failure> {
        let mut found =
            self.members(Which::All, |mailbox: &Mailbox| mailbox.spec.cluster_ref.as_ref()).await?;
        found.objects.retain(|mailbox| mailbox.served_address().eq_ignore_ascii_case(address));
        match the_one(std::mem::take(&mut found.objects)) {
            Ok(one) => Ok(one),
            Err(many) if many.is_empty() => {
                found.warn();
                Err(Failure::Failed(format!("no Mailbox has address {address}; use --namespace")))
            }
            Err(many) => {
                let names: Vec<_> = many.iter().map(|mailbox| self.name_of(mailbox)).collect();
                let names = names.join(", ");
                Err(Failure::Failed(format!("several Mailboxes claim {address}, and none owns it: {names}")))
            }
        }
    }
}

/// Of several that claim one address the one that has it. Another may belong to somebody else who would like to.
fn the_one(mut claimants: Vec<Mailbox>) -> Result<Mailbox, Vec<Mailbox>> {
    if claimants.len() > 1 {
        let has_it = |mailbox: &Mailbox| {
            let conditions = mailbox.status.as_ref().map_or(&[][..], |status| &status.conditions);
            find(conditions, kind::READY).is_some_and(|ready| ready.status == "True")
        };
        if claimants.iter().filter(|one| has_it(one)).count() == 1 {
            claimants.retain(has_it);
        }
    }
    if claimants.len() == 1 { Ok(claimants.remove(0)) } else { Err(claimants) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_made_password_can_be_changed_in_dev_and_one_from_a_secret_cannot() {
        let dir = tempfile::tempdir().unwrap();
        let made = [("bob@example.org".to_owned(), "old".to_owned())].into();
        state::save_credentials(dir.path(), &made).unwrap();
        passwd_in_dev(dir.path(), "bob@example.org", "new").unwrap();
        assert_eq!(state::credentials(dir.path()).unwrap()["bob@example.org"], "new");
        let error = passwd_in_dev(dir.path(), "alice@example.org", "new").unwrap_err().to_string();
        assert!(error.contains("change the Secret in its file"), "{error}");
    }

    #[test]
    fn of_several_that_claim_an_address_the_one_that_has_it_is_meant() {
        let mailbox = |namespace: &str, ready: &str| -> Mailbox {
            let text = format!(
                "{{apiVersion: quorumail.io/v1alpha1, kind: Mailbox, metadata: {{name: info, namespace: {namespace}}}, spec: {{address: info@x.org}},
                status: {{conditions: [{{type: Ready, status: \"{ready}\", reason: r, message: m, lastTransitionTime: \"2026-01-01T00:00:00Z\"}}]}}}}"
            );
            serde_yaml::from_str(&text).unwrap()
        };
        let meant = |all: &[(&str, &str)]| {
            let found = the_one(all.iter().map(|(namespace, ready)| mailbox(namespace, ready)).collect());
            found.map(|one| one.namespace().unwrap()).map_err(|many| many.len())
        };
        assert_eq!(meant(&[("spy", "False"), ("team", "True")]), Ok("team".to_owned()));
        assert_eq!(meant(&[("team", "False")]), Ok("team".to_owned()));
        assert_eq!(meant(&[("spy", "False"), ("team", "False")]), Err(2));
        assert_eq!(meant(&[]), Err(0));
    }

    /// A search of all rows for each address would take 45 billion comparisons.
    #[test]
    fn an_unknown_address_is_found_without_comparing_all_pairs() {
        let mut named: Vec<String> =
            (0..300_000).map(|number| format!("user{number:06}@example.org")).collect();
        let row = |address: &String| Usage {
            address: address.clone(),
            bytes: 0,
            messages: 0,
            partition: 1,
            last_login: None,
        };
        let found: Vec<Usage> = named.iter().map(row).collect();
        named.extend(["User000007@example.org".to_owned(), "Nobody@example.org".to_owned()]);
        assert_eq!(first_unknown(&named, &found).as_deref(), Some("nobody@example.org"));
        assert_eq!(first_unknown(&[], &found), None);
    }

    #[test]
    fn usage_is_shown_for_people() {
        let now = Timestamp::from_second(1_000_000).unwrap();
        let last_login = Timestamp::from_second(999_990).ok();
        let usage =
            Usage { address: "a@example.org".into(), bytes: 1536, messages: 2, partition: 7, last_login };
        let text = usage_table(&[usage], now);
        assert!(text.contains("1.5 KiB") && text.contains("10s ago"), "{text}");
    }
}
