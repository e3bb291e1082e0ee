//! Carries a change of a script, a subscription or an ACL over from the source, unless the user changed it here.

use bytes::Bytes;
use quorumail_access::{
    groups::{DIRECTORY, random_command},
    scripts::{ScriptError, Scripts, redirect_targets},
    support,
};
use quorumail_proto::admin::{MergeSettingRequest, merge_setting_request::Kind};
use quorumail_store::LastingLoss;
use quorumail_store::{AclChange, Op, Rights};
use tonic::Status;

use super::target::Target;
use crate::{TIMEOUT, failed, mailbox_data::status};

const UNAPPROVED_REDIRECT: &str = "it forwards mail, which needs an approval; it is copied once the Mailbox's \
                                   allowUserForwarding is approved as true, or is false";

pub(super) fn script_status(error: ScriptError) -> Status {
    match error {
        ScriptError::Unavailable => Status::unavailable(error.to_string()),
        _ => Status::invalid_argument(error.to_string()),
    }
}

/// Refuses a script that forwards to a new address while the user's forwarding needs an approval. `base` is the text
/// that it replaces.
pub(super) async fn check_redirects(target: &Target, base: &str, text: &str) -> Result<(), Status> {
    let Target { groups, record } = target;
    if record.user_forwarding.is_some() {
        return Ok(());
    }
    let known = redirect_targets(base).await.map_err(script_status)?;
    let wanted = redirect_targets(text).await.map_err(script_status)?;
    let has_new = wanted.contains(&None) || !wanted.is_subset(&known);
    if has_new && support::forwarding_needs_approval(groups, record).await.map_err(status)? {
        return Err(Status::failed_precondition(UNAPPROVED_REDIRECT));
    }
    Ok(())
}

pub(super) async fn merge(target: &Target, setting: &MergeSettingRequest) -> Result<(), Status> {
    let scripts = Scripts::new(target.data());
    let merged = match setting.kind() {
        Kind::Script => {
            check_redirects(target, &setting.base, &setting.value).await?;
            script(&scripts, setting).await
        }
        Kind::ActiveScript => active_script(&scripts, setting).await,
        Kind::Unsubscribed => return subscription(target, setting).await,
        Kind::Rights => return rights(target, setting).await,
    };
    merged.map_err(script_status)
}

async fn script(scripts: &Scripts, setting: &MergeSettingRequest) -> Result<(), ScriptError> {
    let current = match scripts.get(&setting.name).await {
        Err(ScriptError::NotFound) => String::new(),
        found => found?,
    };
    match setting.value.as_str() {
        _ if current != setting.base => Ok(()),
        "" => scripts.delete(&setting.name).await,
        text => scripts.put(&setting.name, text).await,
    }
}

async fn active_script(scripts: &Scripts, setting: &MergeSettingRequest) -> Result<(), ScriptError> {
    let (current, _) =
        scripts.list().await?.into_iter().find(|(_, is_active)| *is_active).unwrap_or_default();
    if current == setting.base {
        scripts.activate(Some(setting.value.as_str()).filter(|name| !name.is_empty())).await?;
    }
    Ok(())
}

async fn subscription(target: &Target, setting: &MergeSettingRequest) -> Result<(), Status> {
    let Some(folder) = target.folder(setting.folder).await? else { return Ok(()) };
    target
        .propose(Op::Subscribe {
            mailbox: target.record.id,
            folder: folder.name,
            subscribed: setting.value.is_empty(),
        })
        .await
        .map(drop)
}

async fn rights(target: &Target, setting: &MergeSettingRequest) -> Result<(), Status> {
    let Some(folder) = target.folder(setting.folder).await? else { return Ok(()) };
    let (directory, owner, name) = (target.groups.directory(), &target.record, &setting.name);
    let address =
        if name.contains('@') { name.parse() } else { format!("{name}@{}", owner.address.domain()).parse() };
    let user = match address.ok().and_then(|address| directory.owner(&address)) {
        Some(user) if user.id == owner.id => return Ok(()),
        Some(user) if name != "anyone" && directory.may_share(owner, &user) => user,
        _ => {
            return Err(Status::invalid_argument(LastingLoss::UnknownUser.text()));
        }
    };
    let parse = |letters: &str| {
        letters.parse::<Rights>().map_err(|error| Status::invalid_argument(error.to_string()))
    };
    let (base, add) = (parse(&setting.base)?, parse(&setting.value)?);
    if directory.grants(owner, &user).acl(folder.id) == base {
        let change = AclChange::Set { folder: folder.id, grantee: user.id, remove: base - add, add };
        let op = Op::ChangeAcl { mailbox: owner.id, change };
        target
            .groups
            .propose(DIRECTORY, random_command(), op, Bytes::new(), TIMEOUT)
            .await
            .map_err(failed)?;
    }
    Ok(())
}
