//! `quorumail removal`: the removed addresses whose mail is deferred, and the confirmation of a mass removal.

use clap::{Args, Subcommand};
use jiff::Timestamp;
use quorumail_client::admin::AdminClient;
use quorumail_core::accounts::removals::describe;
use quorumail_proto::admin::{RemovalReport, RemovedName, removed_name::Kind};
use serde::Serialize;
use serde_json::json;

use crate::{
    Failure,
    connect::Target,
    output::{self, Format},
};

#[derive(Debug, Subcommand)]
pub(super) enum RemovalCommand {
    /// List the removed addresses and domains whose mail is still deferred.
    List {
        /// Maximum number of names.
        #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..=10_000))]
        limit: u32,
    },
    /// Confirm a mass removal, or make single removals deliberate. Their deletion policies then apply.
    Confirm(ConfirmArgs),
}

#[derive(Debug, Args)]
#[command(override_usage = "quorumail removal confirm <--accounts NUMBER [--tenant NAMESPACE] | NAME...>")]
pub(super) struct ConfirmArgs {
    /// Removed addresses or domains. Their mail is refused from now on.
    #[arg(required_unless_present = "accounts", conflicts_with_all = ["accounts", "tenant"], num_args = 1..=1000)]
    names: Vec<String>,
    /// Confirm the whole mass removal, if it has exactly this many mailboxes and mailing lists.
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..))]
    accounts: Option<u32>,
    /// The namespace of the removed resources, if it is not the MailCluster's.
    #[arg(long, value_name = "NAMESPACE")]
    tenant: Option<String>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Row {
    name: String,
    kind: &'static str,
    #[serde(skip_serializing_if = "String::is_empty")]
    tenant: String,
    removed_at: Option<Timestamp>,
    /// `None` until the confirmation.
    deferred_until: Option<Timestamp>,
    needs_confirmation: bool,
}

impl From<&RemovedName> for Row {
    fn from(one: &RemovedName) -> Self {
        let kind = match one.kind() {
            Kind::Mailbox => "Mailbox",
            Kind::MailingList => "MailingList",
            Kind::Domain => "MailDomain",
            _ => "Alias",
        };
        Self {
            name: one.name.clone(),
            kind,
            tenant: one.namespace.clone(),
            removed_at: output::instant(one.removed_at),
            deferred_until: output::instant(one.defer_until).filter(|_| !one.is_unconfirmed),
            needs_confirmation: one.is_unconfirmed,
        }
    }
}

pub(super) async fn run(target: &Target, format: Format, command: &RemovalCommand) -> Result<(), Failure> {
    let client = target.connect().await?;
    match command {
        RemovalCommand::List { limit } => {
            let report = read(&client, *limit).await?;
            let names: Vec<Row> = report.names.iter().map(Row::from).collect();
            let result = json!({"names": names, "omitted": report.omitted_names});
            output::print(format, &result, |_| table(&names, &report))
        }
        RemovalCommand::Confirm(ConfirmArgs { accounts: Some(accounts), tenant, .. }) => {
            let tenant = tenant.as_deref().unwrap_or_default();
            let waiting = read(&client, 0).await?.namespaces;
            if !waiting.iter().any(|one| one.namespace == tenant && one.unconfirmed_accounts > 0) {
                let text = "no mass removal waits in this namespace; `quorumail removal list` shows all";
                return Err(Failure::Failed(text.to_owned()));
            }
            client.confirm_removals(tenant, *accounts).await?;
            let text = format!(
                "the removal of {accounts} accounts is confirmed, and their deletion policies apply\n"
            );
            output::print(format, &json!({"accounts": accounts}), |_| text.clone())
        }
        RemovalCommand::Confirm(ConfirmArgs { names, .. }) => {
            let names: Vec<String> = names.iter().map(|name| name.to_lowercase()).collect();
            client.dismiss_removals(names.clone()).await?;
            let text = format!(
                "the removal of {} is confirmed: mail is no longer deferred, and `deletionPolicy: Delete` or an ended \
                 `gracePeriod` now purges what is stored\n",
                names.join(", ")
            );
            output::print(format, &json!({"names": names}), |_| text.clone())
        }
    }
}

async fn read(client: &AdminClient, limit: u32) -> Result<RemovalReport, Failure> {
    let text = "removals are recorded from format level 7 on; `quorumail status` shows the level";
    client.removals("", limit).await?.ok_or_else(|| Failure::Failed(text.to_owned()))
}

fn table(names: &[Row], report: &RemovalReport) -> String {
    if names.is_empty() {
        return "no removed address is deferred\n".to_owned();
    }
    let time = |at: Option<Timestamp>| at.map(|at| format!("{at:.0}"));
    let rows = names.iter().map(|row| {
        let until = time(row.deferred_until).unwrap_or_else(|| "the confirmation".to_owned());
        [
            row.name.clone(),
            row.kind.to_owned(),
            time(row.removed_at).unwrap_or_default(),
            until,
            row.tenant.clone(),
        ]
    });
    let mut text = output::table(["NAME", "KIND", "REMOVED", "DEFERRED UNTIL", "TENANT"], rows);
    if report.omitted_names > 0 {
        text += &format!("and {} more; see --limit\n", report.omitted_names);
    }
    text.extend(report.namespaces.iter().filter_map(describe).map(|line| format!("\n{line}\n")));
    text
}
