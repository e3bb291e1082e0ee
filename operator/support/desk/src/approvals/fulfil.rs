//! Carries out the approved requests of the console, and follows them until they are in force.

use jiff::{SignedDuration, Timestamp};
use kube::{Resource, ResourceExt as _};
use quorumail_core::accounts::{change::Progress, shares::Grant};
use quorumail_crds::{
    extension::merged,
    mailbox::Forwarding,
    sharing::{Share, ShareRole},
};
use serde::Serialize;
use serde_json::{Value, json};

use super::{
    Action, Approval, CONSOLE_LIFETIME, Event, ProposedChange, SYSTEM, State,
    draft::MAX_UNDER_WAY,
    gatekeeper::in_force,
    list_members, mailing,
    store::{self, Stored},
};
use crate::{
    Desk, DeskError,
    edits::{Kind, Target, put_entry},
    manifest,
    platform::DeskResources,
    records::{Batch, Scan},
};

/// A resource that another process has just created shows up within this time.
const MAX_LAG: SignedDuration = SignedDuration::from_secs(30);

/// Advances every request of the console that is under way.
pub(super) async fn follow_up(desk: &Desk, now: Timestamp) -> Result<(), DeskError> {
    let scan = Scan::prefix(store::CONSOLE).limit(2 * MAX_UNDER_WAY);
    advance(desk, store::repair_indexed(desk, scan).await?.requests, now).await
}

/// Advances one request without waiting for the background work, and returns it as it then is.
pub(super) async fn now(desk: &Desk, id: &str) -> Result<Approval, DeskError> {
    advance(desk, vec![store::get(desk, id).await?], Timestamp::now()).await?;
    Approval::get(desk, id).await
}

/// One request that fails does not keep the others from advancing.
async fn advance(desk: &Desk, mut requests: Vec<Stored>, now: Timestamp) -> Result<(), DeskError> {
    requests.retain(|stored| matches!(stored.request.state, State::Pending | State::Approved));
    let addresses = requests.iter().map(|stored| stored.request.address().to_owned()).collect();
    let held = in_force(&desk.admin, addresses).await?;
    let mut result = Ok(());
    for stored in requests {
        let progress = held.progress(&stored.request.proposal);
        result = result.and(step(desk, stored, progress, now).await);
    }
    result
}

async fn step(desk: &Desk, mut stored: Stored, progress: Progress, now: Timestamp) -> Result<(), DeskError> {
    let request = &stored.request;
    let age = now.duration_since(request.changed_at());
    let (action, comment) = match progress {
        Progress::InForce if request.state == State::Approved => (Action::Applied, String::new()),
        Progress::InForce | Progress::Overtaken => {
            (Action::Closed, "The account was changed in the meantime.".to_owned())
        }
        Progress::Outstanding if age > CONSOLE_LIFETIME => {
            (Action::Closed, "Nothing happened for 30 days.".to_owned())
        }
        Progress::Outstanding if !request.is_to_be_applied() || request.awaits_commit(desk) => return Ok(()),
        Progress::Outstanding => match write(desk, request).await {
            Ok(()) if request.list_member().is_some() => (Action::Applied, String::new()),
            Ok(()) => (Action::Submitted, String::new()),
            Err(error @ DeskError::Unavailable(_)) => return Err(error),
            Err(error @ (DeskError::Conflict(_) | DeskError::Failed(_))) if age < MAX_LAG => {
                return Err(error);
            }
            Err(error) => (Action::Failed, error.to_string()),
        },
    };
    let (mut batch, event) = (Batch::new(), Event::new(now, SYSTEM, action, &comment));
    // Without an approval, the form itself shows the failure.
    if action == Action::Failed && request.open {
        mailing::notify_requester(&mut batch, desk, request, "not carried out", &event);
    }
    stored.record(&mut batch, event);
    desk.records().commit(batch).await
}

/// Creates or patches the resource, or adds the member. Repeating it does no harm.
async fn write(desk: &Desk, request: &Approval) -> Result<(), DeskError> {
    if let Some(member) = request.list_member() {
        return list_members::add(desk, request, member).await;
    }
    let resources = desk.platform.desk_resources().await?;
    let (address, change) = (request.address(), &request.proposal.change);
    if let Some(manifest) = &request.manifest {
        let mailbox = resources.mailbox(address).map(|one| ProposedChange::new_mailbox(&one.spec));
        return match mailbox.or(resources.list(address).map(|one| ProposedChange::new_list(one))) {
            None => desk.platform.create(manifest.clone()).await,
            Some(existing) if existing == *change => Ok(()),
            Some(_) => Err(DeskError::Invalid(format!("another resource has the address {address} by now"))),
        };
    }
    if let ProposedChange::Rights { after, .. } = change
        && !after.shares.is_empty()
    {
        let target = Target::find(desk, Kind::Mailbox, address).await?;
        let add = |object: &mut Value| {
            after
                .shares
                .iter()
                .for_each(|grant| put_entry(&mut object["spec"]["shares"], json!(share(grant))));
            Ok(())
        };
        return target.update(desk, add).await;
    }
    let edited = edited(&resources, request)?;
    let spec = &edited["spec"];
    // In a merge patch, null removes a field that the edited resource omits.
    let patch = match change {
        _ if change.list_rights().is_some() => json!({"posting": spec["posting"]}),
        _ => {
            let mut permissions = spec["permissions"].clone();
            permissions["sendAs"] = spec["permissions"]["sendAs"].clone();
            json!({"aliases": spec["aliases"], "forwarding": spec["forwarding"], "permissions": permissions})
        }
    };
    let [namespace, name] =
        ["namespace", "name"].map(|key| edited["metadata"][key].as_str().unwrap_or_default());
    desk.platform.patch(change.resource_kind(), namespace, name, json!({"spec": patch})).await
}

/// The existing resource with the change made to it.
fn edited(resources: &DeskResources, request: &Approval) -> Result<Value, DeskError> {
    let address = request.address();
    let change = &request.proposal.change;
    let edited = match change {
        ProposedChange::NewMailbox { .. } | ProposedChange::NewList { .. } => request.manifest.clone(),
        ProposedChange::Rights { after, .. } => resources.mailbox(address).map(|mailbox| {
            let mut spec = mailbox.spec.clone();
            let permissions = &mut spec.permissions;
            (permissions.send, permissions.receive, permissions.login) =
                (after.send, after.receive, after.login);
            permissions.send_as = after.send_as.iter().cloned().collect();
            spec.aliases = after.aliases.iter().cloned().collect();
            for new in after.shares.iter().map(share) {
                spec.shares.retain(|old| (&old.address, &old.folder) != (&new.address, &new.folder));
                spec.shares.push(new);
            }
            let keep_copy = spec.forwarding.is_none_or(|forwarding| forwarding.keep_copy);
            let to: Vec<_> = after.forward_to.iter().cloned().collect();
            spec.forwarding = (!to.is_empty()).then_some(Forwarding { to, keep_copy });
            with_spec(&**mailbox, &merged(&spec, &mailbox.spec_extension))
        }),
        // The console changes only the posting policy of a list.
        _ => resources.list(address).zip(change.list_rights()).map(|(list, (_, after))| {
            let mut spec = merged(&list.spec, &list.spec_extension);
            spec["posting"] = json!(after.posting);
            with_spec(&**list, &spec)
        }),
    };
    edited.ok_or_else(|| DeskError::NotFound(format!("the resource of {address} no longer exists")))
}

fn share(grant: &Grant) -> Share {
    Share {
        address: Some(grant.grantee.clone()),
        folder: Some(grant.folder.clone()).filter(|folder| !folder.is_empty()),
        role: ShareRole::with_rights(&grant.rights),
        send_as: grant.send_as,
        ..Share::default()
    }
}

fn with_spec<K: Resource<DynamicType = ()>>(object: &K, spec: &impl Serialize) -> Value {
    let mut metadata = json!({"name": object.name_any(), "namespace": object.namespace()});
    if !object.labels().is_empty() {
        metadata["labels"] = json!(object.labels());
    }
    json!({"apiVersion": K::api_version(&()), "kind": K::kind(&()), "metadata": metadata, "spec": spec})
}

impl Approval {
    /// The YAML to commit for an approved request, where Git manages the resources. It may hold identity facts.
    pub async fn yaml(&self, desk: &Desk) -> Result<Option<String>, DeskError> {
        if !self.awaits_commit(desk) {
            return Ok(None);
        }
        let resources = desk.platform.desk_resources().await?;
        Ok(edited(&resources, self).ok().map(|object| manifest::documents(&[object])))
    }
}
