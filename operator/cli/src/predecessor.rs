//! `quorumail backup predecessor`.

use clap::Args;
use quorumail_restore::predecessor::{History, Seeker, Survey};
use serde::Serialize;

use crate::{
    Failure,
    connect::Target,
    output::{self, Format},
    repository::FromArgs,
};

#[derive(Debug, Args)]
pub(super) struct PredecessorArgs {
    /// The new MailCluster, if several services share the repository [default: without --from, that of the namespace].
    #[arg(long, value_name = "NAMESPACE/NAME")]
    of: Option<String>,
    #[command(flatten)]
    from: FromArgs,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Predecessor {
    cluster_uid: String,
    /// Its newest backup.
    backup: String,
    /// Why its recovery may lack mail, and needs a confirmation.
    #[serde(skip_serializing_if = "Option::is_none")]
    doubt: Option<String>,
}

pub(super) async fn run(target: &Target, format: Format, args: &PredecessorArgs) -> Result<(), Failure> {
    let repository = args.from.open(target).await?;
    let name = match &args.of {
        None if args.from.is_of_policy() && target.dev.is_none() => {
            // The policy may have been applied before its MailCluster.
            let found = target.kubernetes().await;
            found.map(|found| format!("{}/{}", found.namespace, found.cluster)).unwrap_or_default()
        }
        given => given.clone().unwrap_or_default(),
    };
    let survey = Survey::read(&repository, &name).await?;
    let mut seeker = Seeker::new(&name);
    seeker.takes_any_name = true;
    let end = match survey.end(seeker) {
        Ok(Some(end)) => end,
        Ok(None) => {
            let nothing = "the repository holds no backup, so a new cluster would start empty";
            return Err(Failure::Failed(survey.damage().unwrap_or(nothing).to_owned()));
        }
        Err(candidates) => {
            return Err(Failure::Failed(format!(
                "several clusters could be the predecessor: {}. If they are separate services, name one with --of; \
                 otherwise a new cluster waits until you confirm one",
                History::names(&candidates)
            )));
        }
    };
    let doubt = survey.successors(&repository, end).await?.doubt;
    let found = Predecessor { cluster_uid: end.uid.clone(), backup: end.backup.clone(), doubt };
    output::print(format, &found, |found| {
        let doubt = found.doubt.iter().map(|why| format!("\nits recovery needs a confirmation: {why}"));
        format!("cluster {}, newest backup {}{}", found.cluster_uid, found.backup, doubt.collect::<String>())
    })
}
