//! `quorumail directory`. It needs only the MailDirectory, so a tenant can use it.

use clap::Subcommand;
use kube::{
    Api, ResourceExt as _,
    api::{ListParams, Patch, PatchParams},
};
use quorumail_core::names::key;
use quorumail_crds::{
    MailDirectory,
    condition::{find, kind, reason},
    maildirectory::CONFIRM_ANNOTATION,
};
use quorumail_dev::{onboarding, overlay};
use serde_json::json;

use crate::{
    Failure,
    connect::Target,
    output::{self, Format},
};

#[derive(Debug, Subcommand)]
pub(super) enum DirectoryCommand {
    /// Show each MailDirectory with the changes that wait for confirmation. Exits with 1 if one cannot be followed.
    #[command(visible_aliases = ["status", "list"])]
    Plan,
    /// Allow a plan to be applied.
    Confirm {
        /// The id that `quorumail directory plan` shows.
        plan: String,
    },
}

pub(super) async fn run(target: &Target, format: Format, command: &DirectoryCommand) -> Result<(), Failure> {
    let all = match &target.dev {
        Some(dir) => onboarding::directories(dir)?,
        None => api(target).await?.list(&ListParams::default()).await?.items,
    };
    let DirectoryCommand::Confirm { plan } = command else { return show(format, &all) };
    let directory = all
        .iter()
        .find(|one| one.status.as_ref().is_some_and(|status| status.plan_id.as_ref() == Some(plan)));
    let (namespace, name) = key(directory.ok_or_else(|| {
        Failure::Failed(format!("no plan {plan} is waiting; see `quorumail directory plan`"))
    })?);
    let patch = json!({"metadata": {"annotations": {CONFIRM_ANNOTATION: plan}}});
    match &target.dev {
        Some(dir) => {
            overlay::write_all(dir, vec![(format!("MailDirectory/{namespace}/{name}"), false, patch)])?
                .remove(0)?
        }
        None => drop(api(target).await?.patch(&name, &PatchParams::default(), &Patch::Merge(patch)).await?),
    }
    output::print(format, &json!({"name": name, "planId": plan}), |_| {
        format!("plan {plan} is applied now, unless the directory has changed")
    })
}

async fn api(target: &Target) -> Result<Api<MailDirectory>, Failure> {
    if target.tls_dir.is_some() {
        return Err(Failure::Usage(
            "this command needs the MailDirectory: omit --admin, or use --dev".to_owned(),
        ));
    }
    let (client, namespace) = target.api_server().await?;
    Ok(Api::namespaced(client, &namespace))
}

fn show(format: Format, all: &[MailDirectory]) -> Result<(), Failure> {
    let (mut text, mut facts, mut failure) =
        (String::new(), Vec::new(), all.is_empty().then(|| "there is no MailDirectory".to_owned()));
    for directory in all {
        let (name, status) = (directory.name_any(), directory.status.clone().unwrap_or_default());
        let ready = find(&status.conditions, kind::READY);
        if ready.is_some_and(|ready| ready.status == "False" && ready.reason != reason::NOT_CONFIRMED) {
            failure = Some(format!("MailDirectory {name} is not Ready"));
        }
        text += &format!(
            "{name} (users: {}): {}\n",
            status.users,
            ready.map_or("not read yet", |ready| &ready.message)
        );
        text.extend(status.plan.iter().map(|change| format!("  {change}\n")));
        text.extend(status.problems.iter().map(|problem| format!("  left out: {problem}\n")));
        text.extend(
            status.plan_id.as_ref().map(|id| format!("to apply it: quorumail directory confirm {id}\n")),
        );
        facts.push(json!({"namespace": directory.namespace(), "name": name, "status": status}));
    }
    output::print(format, &facts, |_| text)?;
    failure.map_or(Ok(()), |text| Err(Failure::Failed(text)))
}
