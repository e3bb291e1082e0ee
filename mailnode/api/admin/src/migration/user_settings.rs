//! The service of `user_settings.proto`. It grants no more than the user could set on the account pages.

use std::sync::{Arc, OnceLock};

use quorumail_access::{
    auto_reply::{self, OutOfOffice},
    groups::Groups,
    identities, mail_settings,
    scripts::{ScriptError, Scripts},
    support,
};
use quorumail_calendars::{Account, Audience, Collection, Role};
use quorumail_message::{Address, Domain};
use quorumail_opaque::async_impl;
use quorumail_pipeline::Pipeline;
use quorumail_proto::{
    admin::{
        MergeSettingRequest, MergeUserSettingsRequest, MergedUserSetting, MergedUserSettings,
        UserSettingChange, merge_setting_request,
        user_setting_change::Kind,
        user_settings_server::{UserSettings, UserSettingsServer},
    },
    message,
};
use quorumail_store::LastingLoss;
use quorumail_store::{
    FolderInfo, Forwarding, MailSettings, MailboxRecord, RecordCondition, Resolution, Timestamp,
    mailbox_data::AUTO_REPLY_KEY,
};
use tonic::{Code, Request, Response, Status};

use super::{
    Answer, MigrationService,
    settings::{self, script_status},
    target::Target,
};
use crate::{MAX_REQUEST, collections, mailbox_data::status, unreadable};

const MAX_CHANGES: usize = 100;
const SKIPPED_REDIRECTS: &str = LastingLoss::SkippedRedirects.text();

/// The service of `user_settings.proto`.
pub struct UserSettingsService {
    migration: MigrationService,
    pipeline: Arc<OnceLock<Arc<Pipeline>>>,
}

impl UserSettingsService {
    /// The tonic service. It is unavailable until `pipeline` is set.
    pub fn server(groups: Arc<Groups>, pipeline: Arc<OnceLock<Arc<Pipeline>>>) -> UserSettingsServer<Self> {
        let service = Self { migration: MigrationService { groups }, pipeline };
        UserSettingsServer::new(service).max_decoding_message_size(MAX_REQUEST)
    }
}

#[async_impl]
impl UserSettings for UserSettingsService {
    async fn merge_user_settings(
        &self,
        request: Request<MergeUserSettingsRequest>,
    ) -> Answer<MergedUserSettings> {
        let request = request.into_inner();
        if request.changes.len() > MAX_CHANGES {
            return Err(Status::invalid_argument(format!("a request has at most {MAX_CHANGES} changes")));
        }
        let pipeline = self.pipeline.get().ok_or_else(|| Status::unavailable("this node is starting"))?;
        self.migration.groups.directory_is_current().await.map_err(unreadable)?;
        let target = self.migration.target(&request.mailbox).await?;
        let folders = target.folders().await?;
        let user = User { target, folders, pipeline: Arc::clone(pipeline) };
        let mut results = Vec::new();
        for change in &request.changes {
            results.push(match Box::pin(user.merge(change)).await {
                Ok(result) => result,
                Err(error) => match error.code() {
                    Code::InvalidArgument | Code::FailedPrecondition | Code::NotFound => {
                        message!(MergedUserSetting { problem: error.message().to_owned() })
                    }
                    _ => return Err(error),
                },
            });
        }
        Ok(Response::new(message!(MergedUserSettings { results })))
    }
}

struct User {
    target: Target,
    folders: Vec<FolderInfo>,
    pipeline: Arc<Pipeline>,
}

/// The first parts of a value, with empty ones for those that it lacks.
fn parts<const N: usize>(value: &[String]) -> [String; N] {
    std::array::from_fn(|index| value.get(index).cloned().unwrap_or_default())
}

/// A value without parts if all are empty.
fn value_of<const N: usize>(parts: [String; N]) -> Vec<String> {
    if parts.iter().all(String::is_empty) { Vec::new() } else { parts.into() }
}

fn address(text: &str) -> Result<Address, Status> {
    text.parse().map_err(|_| Status::invalid_argument(format!("{text:.100} is not a mail address")))
}

/// For a script that a migration has generated, which has one command on each line.
fn has_redirect(script: &str) -> bool {
    script.lines().any(|line| line.trim_start().starts_with("redirect "))
}

fn forwarding_value(forwarding: Option<&Forwarding>) -> Vec<String> {
    let Some(Forwarding { to, keep_copy }) = forwarding else { return Vec::new() };
    let copy = if *keep_copy { "keep" } else { "move" };
    std::iter::once(copy.to_owned()).chain(to.iter().map(|to| to.to_string().to_lowercase())).collect()
}

impl User {
    async fn merge(&self, change: &UserSettingChange) -> Result<MergedUserSetting, Status> {
        let mut value = self.read(change).await?;
        if value == change.base && value != change.value {
            self.write(change).await?;
            self.target.groups.directory_is_current().await.map_err(unreadable)?;
            value = self.read(change).await?;
        }
        let is_inactive =
            change.kind() == Kind::Script && !value.is_empty() && !self.is_active(&change.name).await?;
        let record = &self.target.record;
        let is_limited = change.kind() == Kind::Script
            && !is_inactive
            && value == change.value
            && (record.forbids_user_forwarding() || !record.permissions.send)
            && has_redirect(&value.concat());
        let problem = if is_limited { SKIPPED_REDIRECTS.to_owned() } else { String::new() };
        Ok(message!(MergedUserSetting { value, problem, is_inactive }))
    }

    async fn read(&self, change: &UserSettingChange) -> Result<Vec<String>, Status> {
        let (Target { groups, record }, data) = (&self.target, self.target.data());
        Ok(match change.kind() {
            Kind::OutOfOffice => self.out_of_office().await?,
            Kind::Forwarding => {
                let own = mail_settings::get(groups, record.id).await.map_err(status)?;
                forwarding_value(own.forwarding.as_ref())
            }
            Kind::Identity => {
                let identity = self.identity(&change.name)?;
                value_of(identities::get(&data, &identity).await.map_err(status)?)
            }
            Kind::Script => {
                let scripts = Scripts::new(data);
                match scripts.get(&change.name).await {
                    Err(ScriptError::NotFound) => Vec::new(),
                    text => vec![text.map_err(script_status)?],
                }
            }
            Kind::FolderRights => {
                let (user, folder) = (self.colleague(&change.user)?, self.folder(&change.name));
                let grants = groups.directory().grants(record, &user);
                value_of([folder.map(|folder| grants.acl(folder.id).to_string()).unwrap_or_default()])
            }
            Kind::CalendarRole => self.calendar_role(change).await?,
            Kind::SendAs => self.send_as(change)?,
            _ => return Err(Status::invalid_argument("this mailnode does not know the setting")),
        })
    }

    async fn write(&self, change: &UserSettingChange) -> Result<(), Status> {
        match change.kind() {
            Kind::OutOfOffice => self.write_out_of_office(change).await,
            Kind::Forwarding => self.write_forwarding(change).await,
            Kind::Identity => {
                let (data, identity) = (self.target.data(), self.identity(&change.name)?);
                let (base, new) = (parts::<4>(&change.base), parts::<4>(&change.value));
                identities::replace(&data, &identity, &base, &new).await.map_err(status)
            }
            Kind::Script => self.write_script(change).await,
            Kind::FolderRights => {
                let setting = MergeSettingRequest {
                    kind: merge_setting_request::Kind::Rights as i32,
                    folder: change.name.parse().unwrap_or_default(),
                    name: change.user.clone(),
                    base: change.base.concat(),
                    value: change.value.concat(),
                    ..MergeSettingRequest::default()
                };
                settings::merge(&self.target, &setting).await
            }
            Kind::CalendarRole => {
                let role = [Role::Reader, Role::Editor, Role::Manager]
                    .into_iter()
                    .find(|role| format!("{role:?}") == change.value.concat());
                let calendar = self.calendar(&change.name).await?;
                let calendar =
                    calendar.ok_or_else(|| Status::not_found("the calendar does not exist here"))?;
                let grantee =
                    self.audience(&change.user)?.map_or_else(|| change.user.clone(), |all| all.to_string());
                calendar.share(&grantee, role).await.map_err(collections::status)
            }
            _ => Ok(()),
        }
    }

    /// The mailbox itself if the text is empty.
    fn colleague(&self, text: &str) -> Result<Arc<MailboxRecord>, Status> {
        let (directory, own) = (self.target.groups.directory(), &self.target.record);
        if text.is_empty() {
            return Ok(Arc::clone(own));
        }
        let user = directory.owner(&address(text)?).filter(|user| directory.may_share(own, user));
        user.ok_or_else(|| {
            Status::not_found(format!("no other Mailbox of this namespace has the address {text}"))
        })
    }

    /// `None` if the text names neither a mailing list nor the organization.
    fn audience(&self, text: &str) -> Result<Option<Audience>, Status> {
        let (directory, own) = (self.target.groups.directory(), &self.target.record);
        let Some(domain) = text.strip_prefix("*@") else { return Ok(Audience::named(&directory, own, text)) };
        if domain
            .parse::<Domain>()
            .is_ok_and(|domain| directory.share_namespace(&domain, own.address.domain()))
        {
            return Ok(Some(Audience::Organization));
        }
        Err(Status::not_found(format!("no MailDomain of this namespace has the domain {domain:?}")))
    }

    async fn calendar_role(&self, change: &UserSettingChange) -> Result<Vec<String>, Status> {
        let grantee = match self.audience(&change.user)? {
            Some(audience) => audience.grantee(),
            None => self.colleague(&change.user)?.id,
        };
        let Some(calendar) = self.calendar(&change.name).await? else { return Ok(Vec::new()) };
        let users = calendar.shares().into_iter().map(|(user, role)| (user.id, role));
        let audiences = calendar.audiences().into_iter().map(|(audience, role)| (audience.grantee(), role));
        Ok(users
            .chain(audiences)
            .filter(|(id, _)| *id == grantee)
            .map(|(_, role)| format!("{role:?}"))
            .collect())
    }

    fn folder(&self, uid_validity: &str) -> Option<&FolderInfo> {
        let wanted: u32 = uid_validity.parse().ok()?;
        self.folders.iter().find(|folder| folder.uid_validity.0 == wanted)
    }

    /// A renamed mailbox inherits the identity of its first address.
    fn identity(&self, text: &str) -> Result<Address, Status> {
        match text {
            "" => Ok(self.target.groups.directory().original_address(&self.target.record)),
            text => address(text),
        }
    }

    async fn calendar(&self, id: &str) -> Result<Option<Collection>, Status> {
        let kind = quorumail_calendars::Kind::Calendar;
        let account = Account::new(&self.target.groups, Arc::clone(&self.target.record))
            .map_err(collections::status)?;
        match account.open(&account.user, kind, if id.is_empty() { kind.default_id() } else { id }).await {
            Err(quorumail_calendars::Error::NotFound) => Ok(None),
            opened => opened.map(Some).map_err(collections::status),
        }
    }

    fn send_as(&self, change: &UserSettingChange) -> Result<Vec<String>, Status> {
        let (directory, own) = (self.target.groups.directory(), &self.target.record.address);
        let sender = self.colleague(&change.user)?;
        let from = if change.name.is_empty() { own.clone() } else { address(&change.name)? };
        if self.pipeline.may_send_as(&sender, &from) {
            return Ok(vec!["yes".to_owned()]);
        }
        let exists = directory.owner(&from).is_some() || directory.list_named(&from).is_some();
        if exists && directory.share_namespace(from.domain(), own.domain()) {
            return Ok(Vec::new());
        }
        Err(Status::not_found(format!(
            "no Mailbox or MailingList of this namespace has the address {from}; to allow it anyway, add it to \
             permissions.sendAs"
        )))
    }

    /// Without the resource's reply, so that a migration neither reads nor hides it.
    fn without_declared_reply(&self) -> MailboxRecord {
        MailboxRecord { auto_reply: None, ..MailboxRecord::clone(&self.target.record) }
    }

    async fn out_of_office(&self) -> Result<Vec<String>, Status> {
        let (data, record) = (self.target.data(), self.without_declared_reply());
        let OutOfOffice { enabled, start, end, subject, text, html } =
            auto_reply::get(&data, &record).await.map_err(status)?;
        let [start, end] = [start, end].map(|time| time.map(|time| time.0.to_string()).unwrap_or_default());
        Ok(if enabled { vec![start, end, subject, text, html] } else { Vec::new() })
    }

    async fn write_out_of_office(&self, change: &UserSettingChange) -> Result<(), Status> {
        let (data, record) = (self.target.data(), self.without_declared_reply());
        let version = data.get(&[AUTO_REPLY_KEY]).await.map_err(status)?.pop().map_or(0, |own| own.version);
        if self.out_of_office().await? != change.base {
            return Ok(());
        }
        let [start, end, subject, text, html] = parts::<5>(&change.value);
        let [start, end] = [start, end].map(|millis| millis.parse::<i64>().ok().map(Timestamp));
        let reply = OutOfOffice { enabled: !change.value.is_empty(), start, end, subject, text, html };
        let unchanged = RecordCondition { key: AUTO_REPLY_KEY.to_owned(), version };
        auto_reply::set_if(&data, &record, reply, vec![unchanged]).await.map(drop).map_err(status)
    }

    async fn write_forwarding(&self, change: &UserSettingChange) -> Result<(), Status> {
        let Target { groups, record } = &self.target;
        let mut wanted = None;
        if let Some((copy, addresses)) = change.value.split_first() {
            let is_allowed = match record.user_forwarding {
                Some(is_allowed) => is_allowed,
                None => !support::forwarding_needs_approval(groups, record).await.map_err(status)?,
            };
            if !is_allowed || !record.permissions.send {
                return Err(Status::failed_precondition(LastingLoss::MayNotForward.text()));
            }
            let to = addresses.iter().map(|text| self.forwarding_target(text)).collect::<Result<_, _>>()?;
            wanted = Some(Forwarding { to, keep_copy: copy == "keep" });
        }
        let edit = |own: &mut MailSettings| {
            if forwarding_value(own.forwarding.as_ref()) == change.base {
                own.forwarding.clone_from(&wanted);
            }
        };
        mail_settings::change(groups, record.id, edit).await.map(drop).map_err(status)
    }

    fn forwarding_target(&self, text: &str) -> Result<Address, Status> {
        let (to, own) = (address(text)?, &self.target.record);
        match self.target.groups.directory().resolve_from(&to, Some(&own.address)) {
            Resolution::Mailbox(mailbox) if mailbox.id == own.id => {
                Err(Status::invalid_argument(format!("{to} is this mailbox")))
            }
            Resolution::NoSuchUser => Err(Status::not_found(format!("{to} does not exist here"))),
            _ => Ok(to),
        }
    }

    async fn is_active(&self, script: &str) -> Result<bool, Status> {
        let scripts = Scripts::new(self.target.data());
        let all = scripts.list().await.map_err(script_status)?;
        Ok(all.iter().any(|(name, is_active)| *is_active && name == script))
    }

    async fn write_script(&self, change: &UserSettingChange) -> Result<(), Status> {
        settings::check_redirects(&self.target, &change.base.concat(), &change.value.concat()).await?;
        let (scripts, name) = (Scripts::new(self.target.data()), change.name.as_str());
        let written = match change.value.first() {
            Some(text) if change.base.is_empty() => {
                scripts.put_if_unchanged(name, None, text).await.map(drop)
            }
            // A script that the user has deactivated stays so.
            Some(text) => scripts.put(name, text).await,
            None => {
                if self.is_active(name).await? {
                    scripts.activate(None).await.map_err(script_status)?;
                }
                scripts.delete(name).await
            }
        };
        written.map_err(script_status)
    }
}
