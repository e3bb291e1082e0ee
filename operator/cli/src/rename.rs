//! `quorumail mailbox rename` and `quorumail domain rename`.
//!
//! The command edits the resource and waits for the reconciler, so that approvals and tenants' limits apply. Only an
//! account without a resource is renamed directly.

use std::{
    path::PathBuf,
    time::{Duration, Instant},
};

use clap::Args;
use kube::{
    Api, ResourceExt as _,
    api::{ApiResource, DynamicObject, Patch, PatchParams},
};
use quorumail_client::{
    admin::{AdminClient, Listing},
    ownership::{Owner, REVISION_PREFIX, domain_of},
};
use quorumail_core::accounts::renames::{canonical, kept_account};
use quorumail_crds::{
    MailDomain, Mailbox,
    condition::{kind, reason},
};
use quorumail_dev::overlay;
use quorumail_message::{Address, Domain};
use serde::Serialize;
use serde_json::{Value, json};

use crate::{
    Failure,
    connect::Target,
    members::Which,
    output::{self, Format},
    progress,
};

/// For the reconciler to carry out the rename.
const RENAME_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug, Args)]
pub(super) struct RenameArgs {
    /// The current name, which remains an alias.
    old: String,
    /// The new name.
    new: String,
}

#[derive(Serialize)]
struct Renamed {
    from: String,
    to: String,
}

pub(super) async fn mailbox(target: &Target, format: Format, args: &RenameArgs) -> Result<(), Failure> {
    let parse =
        |text: &str| text.parse::<Address>().map_err(|error| Failure::Usage(format!("{text:?}: {error}")));
    run(target, format, Renamed { from: parse(&args.old)?.key(), to: parse(&args.new)?.key() }).await
}

pub(super) async fn domain(target: &Target, format: Format, args: &RenameArgs) -> Result<(), Failure> {
    let parse =
        |text: &str| text.parse::<Domain>().map_err(|error| Failure::Usage(format!("{text:?}: {error}")));
    let (from, to) = (parse(&args.old)?.to_string(), parse(&args.new)?.to_string());
    run(target, format, Renamed { from, to: to.clone() }).await?;
    eprintln!("publish the records that `quorumail domain dns {to}` shows");
    Ok(())
}

async fn run(target: &Target, format: Format, names: Renamed) -> Result<(), Failure> {
    let Renamed { from, to } = &names;
    if from == to {
        return Err(Failure::Usage("the old and the new name are the same".to_owned()));
    }
    let client = target.connect().await?;
    if !is_done(&client, from, to).await? {
        let listing = client.list_directory_with_deleted().await?;
        let from = &canonical(&listing, from);
        let refused = |why: String| Failure::Failed(format!("cannot rename {from} to {to}: {why}"));
        let revision = check(&listing, from, to).map_err(refused)?;
        if revision.starts_with(REVISION_PREFIX) {
            let owner = Owner::read(revision).unwrap_or_default();
            let resource = Resource::find(target, &listing, from, &owner).await?;
            let work = resource.rename(&client, &listing, from, to);
            progress::follow(format, work, async || (0, 1, "renaming".to_owned())).await?;
        } else {
            client.rename(from, to).await?.map_err(refused)?;
        }
    }
    output::print(format, &names, |_| format!("{from} is now {to}; the old name remains an alias\n"))
}

async fn is_done(client: &AdminClient, from: &str, to: &str) -> Result<bool, Failure> {
    let history = client.renames().await?;
    Ok(history.entries.iter().any(|entry| entry.name == to && entry.previous.iter().any(|name| name == from)))
}

/// Returns the revision of the entry, or the reason why the rename would be refused.
fn check<'a>(listing: &'a Listing, from: &str, to: &str) -> Result<&'a str, String> {
    // Checked last, because a name that is in use does not become free when a grace period ends.
    let unless_reserved = |revision: &'a str| kept_account(listing, to).map_or(Ok(revision), Err);
    if !from.contains('@') {
        let entry = listing.domains.get(from).ok_or_else(|| format!("there is no domain {from}"))?;
        if listing.domains.contains_key(to) || listing.aliases.get(to).is_some_and(|own| own != from) {
            return Err(format!("domain {to} is already in use"));
        }
        return unless_reserved(&entry.revision);
    }
    let entry = listing.mailboxes.get(from).ok_or_else(|| format!("there is no mailbox {from}"))?;
    let domain = domain_of(to);
    let tenant = |address: &str| listing.domain_owner(domain_of(address)).unwrap_or_default();
    let holder = listing.mailboxes.iter().find(|(address, other)| {
        *address == to
            || (*address != from && other.aliases.iter().any(|alias| alias.eq_ignore_ascii_case(to)))
    });
    if let Some(own) = listing.aliases.get(domain) {
        Err(format!("{domain} is an alias of domain {own}; use {}", canonical(listing, to)))
    } else if !listing.domains.contains_key(domain) {
        Err(format!("domain {domain} is not served; create a MailDomain for it"))
    } else if tenant(from) != tenant(to) {
        Err(format!("domain {domain} belongs to another tenant"))
    } else if let Some((address, _)) = holder {
        Err(format!("{to} is already in use by mailbox {address}"))
    } else if listing.lists.contains_key(to) || listing.aliases.contains_key(to) {
        Err(format!("{to} is already in use by a mailing list"))
    } else {
        unless_reserved(&entry.revision)
    }
}

/// The Mailbox or MailDomain that is renamed.
struct Resource {
    place: Place,
    kind: &'static str,
    /// The fields of its spec with the name and with the previous names.
    fields: [&'static str; 2],
    object: DynamicObject,
}

enum Place {
    Dev(PathBuf),
    Kubernetes(Api<DynamicObject>),
}

fn strings(list: &Value) -> impl Iterator<Item = &str> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str)
}

impl Resource {
    async fn find(target: &Target, listing: &Listing, name: &str, owner: &Owner) -> Result<Self, Failure> {
        let is_mailbox = name.contains('@');
        let (kind, fields, type_) = match is_mailbox {
            true => ("Mailbox", ["address", "previousAddresses"], ApiResource::erase::<Mailbox>(&())),
            false => ("MailDomain", ["domain", "previousDomains"], ApiResource::erase::<MailDomain>(&())),
        };
        let (place, all, namespace) = if let Some(dir) = &target.dev {
            let resources = overlay::manifests(dir)?;
            let all = if is_mailbox { json!(resources.mailboxes) } else { json!(resources.domains) };
            (Place::Dev(dir.clone()), all, owner.is_tenant().then(|| owner.namespace("").to_owned()))
        } else if target.tls_dir.is_some() {
            return Err(Failure::Usage(format!(
                "{name} is renamed through its {kind}: omit --admin, or use --dev"
            )));
        } else {
            let realm = target.realm().await?;
            let all = if is_mailbox {
                let found = realm.members(Which::All, |one: &Mailbox| one.spec.cluster_ref.as_ref()).await?;
                json!(found.objects)
            } else {
                let found =
                    realm.members(Which::All, |one: &MailDomain| one.spec.cluster_ref.as_ref()).await?;
                json!(found.objects)
            };
            let namespace = owner.namespace(&realm.home).to_owned();
            (Place::Kubernetes(Api::namespaced_with(realm.client, &namespace, &type_)), all, Some(namespace))
        };
        let mut all: Vec<DynamicObject> = serde_json::from_value(all).map_err(kube::Error::SerdeError)?;
        all.retain(|object| {
            let spec = &object.data["spec"];
            let mut names = strings(&spec[fields[1]]).chain(spec[fields[0]].as_str());
            (namespace.is_none() || object.metadata.namespace == namespace)
                && names.any(|one| canonical(listing, one) == name)
        });
        match <[DynamicObject; 1]>::try_from(all) {
            Ok([object]) => Ok(Self { place, kind, fields, object }),
            Err(all) => Err(Failure::Failed(format!(
                "a rename needs exactly one {kind} that claims {name}, and there are {}",
                all.len()
            ))),
        }
    }

    async fn rename(
        &self,
        client: &AdminClient,
        listing: &Listing,
        from: &str,
        to: &str,
    ) -> Result<(), Failure> {
        let ([field, previous], spec) = (self.fields, &self.object.data["spec"]);
        let (who, declared) =
            (format!("{} {}", self.kind, self.object.name_any()), spec[field].as_str().unwrap_or_default());
        if declared != to && canonical(listing, declared) != from {
            return Err(Failure::Failed(format!(
                "{who} already asks for a rename to {declared}; finish or revert that first"
            )));
        }
        let names: Vec<&str> =
            strings(&spec[previous]).chain([declared]).filter(|name| *name != to).collect();
        let mut change = json!({field: to, previous: names});
        if strings(&spec["aliases"]).any(|alias| alias == to) {
            change["aliases"] = strings(&spec["aliases"]).filter(|alias| *alias != to).collect();
        }
        self.patch(change).await?;
        let (deadline, mut why) = (Instant::now() + RENAME_TIMEOUT, None);
        while !is_done(client, from, to).await? {
            if why.is_some() || Instant::now() >= deadline {
                let why = why.unwrap_or_else(|| "see its status, or the output of quorumail dev".to_owned());
                return Err(Failure::Failed(format!(
                    "{who} asks for the rename, which has not happened yet: {why}"
                )));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
            why = self.obstacle().await?;
        }
        eprintln!(
            "{who} now has `{field}: {to}` and `{previous}: [{}]`; set the same in its manifest",
            names.join(", ")
        );
        Ok(())
    }

    async fn patch(&self, spec: Value) -> Result<(), Failure> {
        let (name, patch) = (self.object.name_any(), json!({"spec": spec}));
        match &self.place {
            Place::Dev(dir) => {
                overlay::rename(dir, self.kind, &self.object.namespace().unwrap_or_default(), &name, &patch)?;
            }
            Place::Kubernetes(api) => {
                api.patch(&name, &PatchParams::default(), &Patch::Merge(patch)).await?;
            }
        }
        Ok(())
    }

    /// The message of a Ready condition that will not pass by itself.
    async fn obstacle(&self) -> Result<Option<String>, Failure> {
        let Place::Kubernetes(api) = &self.place else { return Ok(None) };
        let object = api.get(&self.object.name_any()).await?;
        let mut conditions = object.data["status"]["conditions"].as_array().into_iter().flatten();
        let ready = conditions.find(|one| one["type"] == kind::READY).filter(|ready| {
            ready["observedGeneration"].as_i64() == object.metadata.generation
                && ready["status"] != "True"
                && ready["reason"] != reason::PENDING
        });
        Ok(ready.and_then(|ready| ready["message"].as_str()).map(str::to_owned))
    }
}
