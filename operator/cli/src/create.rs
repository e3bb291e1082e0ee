//! `quorumail mailbox create`, `list create` and `domain create`. Resources are the source of truth, so these commands
//! print one and change nothing.

use std::path::Path;

use clap::Args;
use kube::ResourceExt as _;
use quorumail_desk::{deleted_mailbox::names, manifest};
use quorumail_dev::{overlay, resources::Manifests};
use serde_json::{Value, json};

use crate::{
    Failure,
    connect::Target,
    output::{self, Format},
};

#[derive(Debug, Args)]
pub(super) struct MailboxArgs {
    /// Address of the mailbox.
    address: String,
    /// The user's name.
    #[arg(long, value_name = "NAME")]
    display_name: Option<String>,
    /// Another address of the mailbox; may be repeated.
    #[arg(long = "alias", value_name = "ADDRESS")]
    aliases: Vec<String>,
    /// Storage quota, such as 10Gi [default: that of the domain].
    #[arg(long, value_name = "SIZE")]
    quota: Option<String>,
}

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    /// Address of the list.
    address: String,
    /// Create a group, which passes mail on unchanged.
    #[arg(long)]
    group: bool,
    /// A member who owns and moderates the list; may be repeated.
    #[arg(long = "owner", value_name = "ADDRESS")]
    owners: Vec<String>,
    /// A member; may be repeated.
    #[arg(long = "member", value_name = "ADDRESS")]
    members: Vec<String>,
}

#[derive(Debug, Args)]
pub(super) struct DomainArgs {
    /// The domain, such as example.org.
    domain: String,
}

pub(super) fn mailbox(target: &Target, format: Format, args: &MailboxArgs) -> Result<(), Failure> {
    let spec = json!({
        "address": args.address.to_lowercase(),
        "displayName": args.display_name,
        "aliases": args.aliases.iter().map(|alias| alias.to_lowercase()).collect::<Vec<_>>(),
        "quota": args.quota.as_ref().map(|size| json!({ "storage": size })),
    });
    print(target, format, &resource(target, "Mailbox", &args.address, spec)?)
}

pub(super) fn list(target: &Target, format: Format, args: &ListArgs) -> Result<(), Failure> {
    let owners = args.owners.iter().map(|owner| json!({ "address": owner.to_lowercase(), "role": "Owner" }));
    let is_owner = |member: &String| args.owners.iter().any(|owner| owner.eq_ignore_ascii_case(member));
    let members = args.members.iter().filter(|member| !is_owner(member));
    let members = members.map(|member| json!({ "address": member.to_lowercase() }));
    let spec = json!({
        "address": args.address.to_lowercase(),
        "type": args.group.then_some("Group"),
        "members": owners.chain(members).collect::<Vec<_>>(),
    });
    print(target, format, &resource(target, "MailingList", &args.address, spec)?)
}

pub(super) fn domain(target: &Target, format: Format, args: &DomainArgs) -> Result<(), Failure> {
    let domain = args.domain.trim_end_matches('.').to_lowercase();
    print(target, format, &resource(target, "MailDomain", &domain, json!({ "domain": domain }))?)
}

/// The resource, checked with the rules of its CRD.
fn resource(target: &Target, kind: &str, address: &str, mut spec: Value) -> Result<Value, Failure> {
    if let Some(fields) = spec.as_object_mut() {
        fields.retain(|_, value| !value.is_null() && *value != json!([]));
    }
    // With the domain: under a name that is in use, the resource would replace that of another address.
    let [_, name] = names(address);
    let mut object = json!({ "apiVersion": "quorumail.io/v1alpha1", "kind": kind, "metadata": { "name": name }, "spec": spec });
    let namespace = match &target.dev {
        Some(dir) => overlay::manifests(dir)?.clusters.first().and_then(|cluster| cluster.namespace()),
        None => target.namespace.clone(),
    };
    if let Some(namespace) = namespace {
        object["metadata"]["namespace"] = namespace.into();
    }
    if let Some(cluster) = &target.cluster {
        object["spec"]["clusterRef"] = json!({ "name": cluster });
    }
    let problems = Manifests::check_text(Path::new("invalid arguments"), &object.to_string());
    if problems.is_empty() { Ok(object) } else { Err(Failure::Usage(problems.join("\n"))) }
}

fn print(target: &Target, format: Format, object: &Value) -> Result<(), Failure> {
    match format {
        Format::Json => output::print(format, object, |_| String::new())?,
        // With the separator, it can be appended to a file.
        Format::Table | Format::Yaml => {
            output::line(format!("---\n{}", manifest::documents(std::slice::from_ref(object))).trim_end())?;
        }
    }
    let next = match target.dev {
        Some(_) => "append this to a file of `quorumail dev`",
        None => "add this to your resource files, or pipe it to `kubectl create -f -`",
    };
    eprintln!("nothing has changed yet: {next}");
    Ok(())
}
