//! `quorumail mailbox shares`.

use clap::Args;
use quorumail_crds::sharing::ShareRole;
use quorumail_proto::admin::{ListedGrant, listed_grant::Source};
use serde::Serialize;

use crate::{
    Failure,
    connect::Target,
    output::{self, Format},
};

#[derive(Debug, Args)]
pub(super) struct SharesArgs {
    /// Address of the mailbox.
    address: String,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Grant {
    mailbox: String,
    /// `None`: the whole mailbox.
    folder: Option<String>,
    user: String,
    rights: String,
    role: Option<ShareRole>,
    send_as: bool,
    source: &'static str,
    /// Why it has no effect.
    problem: Option<String>,
}

impl From<ListedGrant> for Grant {
    fn from(grant: ListedGrant) -> Self {
        Self {
            source: match grant.source() {
                Source::Address => "address",
                Source::Selector => "selector",
                Source::User | Source::Unspecified => "user",
            },
            role: ShareRole::with_rights(&grant.rights),
            mailbox: grant.owner,
            folder: Some(grant.folder).filter(|folder| !folder.is_empty()),
            user: grant.grantee,
            rights: grant.rights,
            send_as: grant.send_as,
            problem: Some(grant.problem).filter(|problem| !problem.is_empty()),
        }
    }
}

pub(super) async fn list(target: &Target, format: Format, args: &SharesArgs) -> Result<(), Failure> {
    let grants = target.connect().await?.list_grants(&args.address).await?;
    let grants: Vec<Grant> = grants.into_iter().map(Grant::from).collect();
    output::print(format, &grants, |grants| table(grants))
}

fn table(grants: &[Grant]) -> String {
    if grants.is_empty() {
        return "nothing is shared by or with this mailbox".to_owned();
    }
    let rows = grants.iter().map(|grant| {
        [
            grant.mailbox.clone(),
            grant.folder.clone().unwrap_or_else(|| "(all)".to_owned()),
            grant.user.clone(),
            grant.role.map_or_else(|| grant.rights.clone(), |role| format!("{role:?}")),
            if grant.send_as { "yes" } else { "no" }.to_owned(),
            grant.source.to_owned(),
            grant.problem.clone().unwrap_or_default(),
        ]
    });
    output::table(["MAILBOX", "FOLDER", "USER", "RIGHTS", "SEND AS", "SOURCE", "PROBLEM"], rows)
}
