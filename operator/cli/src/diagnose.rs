//! `quorumail diagnose`.

use clap::Args;
use kube::{Api, core::DeserializeGuard};
use quorumail_crds::{MailCluster, MailDomain, Mailbox, MailingList};
use quorumail_desk::{
    Scope,
    diagnose::{self, Conditions, Diagnosis},
    health::Resource,
};

use crate::{
    Failure,
    connect::{Kubernetes, Target},
    members::{Realm, Which},
    output::{self, Format},
};

#[derive(Debug, Args)]
pub(super) struct DiagnoseArgs {
    /// Also examine this address: its account, quota, rights, policies, forwarding and recent mail.
    address: Option<String>,
}

pub(super) async fn run(target: &Target, format: Format, args: &DiagnoseArgs) -> Result<(), Failure> {
    let diagnosis = examine(target, args.address.as_deref()).await?;
    output::print(format, &diagnosis, table)?;
    match diagnosis.has_fault() {
        true => Err(Failure::Failed("a fault was found".to_owned())),
        false => Ok(()),
    }
}

async fn examine(target: &Target, address: Option<&str>) -> Result<Diagnosis, Failure> {
    if target.dev.is_some() || target.tls_dir.is_some() {
        // Only a desk knows the conditions and the probes of `quorumail dev`.
        let desks = target.dev.iter().flat_map(|dir| quorumail_dev::desk::open(dir).unwrap_or_default());
        if let Some(desk) = desks.into_iter().find(|desk| desk.scope == Scope::Cluster) {
            return Ok(diagnose::run(&desk, address).await);
        }
        return Ok(diagnose::examine(&target.connect().await?, &Conditions::default(), address).await);
    }
    let kubernetes = target.kubernetes().await?;
    let (admin, conditions) = tokio::join!(kubernetes.connect_if_started(), conditions(&kubernetes, address));
    let conditions =
        conditions.inspect_err(|error| eprintln!("skipped the resources: {error}")).unwrap_or_default();
    // A failure, such as a missing permission, says nothing about the mail service.
    Ok(match admin? {
        Some(admin) => diagnose::examine(&admin, &conditions, address).await,
        None => Diagnosis::unreachable(&kubernetes.not_started(), &conditions.service, address),
    })
}

async fn conditions(kubernetes: &Kubernetes, address: Option<&str>) -> Result<Conditions, Failure> {
    let clusters: Api<DeserializeGuard<MailCluster>> =
        Api::namespaced(kubernetes.client.clone(), &kubernetes.namespace);
    let cluster = clusters.get(&kubernetes.cluster).await?.0.ok();
    let realm = Realm::of(kubernetes, cluster.as_ref());
    let domains =
        realm.members(Which::Unwell, |domain: &MailDomain| domain.spec.cluster_ref.as_ref()).await?.objects;
    let cluster =
        cluster.iter().map(|one| Resource::of(one, one.status.as_ref().map(|status| &status.conditions)));
    let domains =
        domains.iter().map(|one| Resource::of(one, one.status.as_ref().map(|status| &status.conditions)));
    let service = cluster.chain(domains).collect();
    let Some(address) = address.map(diagnose::normalize) else {
        return Ok(Conditions { service, account: None });
    };
    let (mailboxes, lists) = tokio::try_join!(
        realm.members(Which::Unwell, |mailbox: &Mailbox| mailbox.spec.cluster_ref.as_ref()),
        realm.members(Which::Unwell, |list: &MailingList| list.spec.cluster_ref.as_ref()),
    )?;
    let mailbox = mailboxes.objects.iter().find(|one| one.spec.address == address);
    let mailbox = mailbox.map(|one| Resource::of(one, one.status.as_ref().map(|status| &status.conditions)));
    let list = lists.objects.iter().find(|one| one.spec.address == address);
    let list = list.map(|one| Resource::of(one, one.status.as_ref().map(|status| &status.conditions)));
    Ok(Conditions { service, account: mailbox.or(list) })
}

fn table(diagnosis: &Diagnosis) -> String {
    let mut text = format!("{}\n", diagnosis.summary);
    for finding in &diagnosis.findings {
        let runbook = finding.runbook.as_ref().map(|page| format!("   (runbook {page})")).unwrap_or_default();
        text += &format!("\n  {:8} {}{runbook}\n", finding.level.label(), finding.text);
        if !finding.advice.is_empty() {
            text += &format!("  {:8} {}\n", "", finding.advice);
        }
    }
    text
}
