//! `PushSubscription/get` and `/set` (RFC 8620 7.2). One record holds all subscriptions of a user.

use std::collections::BTreeMap;

use quorumail_access::{groups, security};
use quorumail_calendars::upcoming;
use quorumail_store::{Directory, MailboxId, SessionEpochs, Timestamp, mailbox_data::PUSH_KEY};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{reminders, web_push::ClientKeys};
use crate::{
    Jmap,
    args::{Args, GetArgs, MethodResult, Object, SetArgs},
    call::Call,
    dates,
    error::{MethodError, SetError, Validation},
    outbound, records,
};

const MAX_SUBSCRIPTIONS: usize = 16;
/// Bytes of the properties that a client sends at once.
const MAX_BYTES: usize = 4096;
const MAX_LIFETIME_MILLIS: i64 = 30 * 24 * 60 * 60 * 1000;
const VERIFICATION_MILLIS: i64 = 60 * 60 * 1000;

/// By id.
pub(super) type Subscriptions = BTreeMap<String, Subscription>;

#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Subscription {
    device_client_id: String,
    pub(super) url: String,
    pub(super) keys: Option<ClientKeys>,
    pub(super) types: Option<Vec<String>>,
    pub(super) code: String,
    pub(super) is_verified: bool,
    created: Timestamp,
    expires: Timestamp,
    credential: Credential,
    /// Whether it is known not to come from a login with the password. If not, it ends when a policy blocks that.
    #[serde(default)]
    is_passwordless: bool,
    /// A hash of the states at the last push; `None` until the code has been pushed.
    pub(super) pushed: Option<String>,
}

/// What a subscription ends with.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
enum Credential {
    /// The id of a browser session.
    Session(String),
    /// The account's epochs and the ids of its app passwords. Revoking any of these ends it.
    Program(SessionEpochs, Vec<String>),
}

fn app_passwords(directory: &Directory, user: MailboxId) -> Vec<String> {
    directory
        .security(user)
        .iter()
        .flat_map(|security| &security.app_passwords)
        .map(|password| security::id(password.hash))
        .collect()
}

impl Subscription {
    pub(super) fn is_live(&self, jmap: &Jmap, user: MailboxId) -> bool {
        let (directory, now) = (&jmap.groups.directory(), groups::due_time());
        let is_authorised = match &self.credential {
            Credential::Session(id) => directory
                .browser_sessions(user)
                .iter()
                .any(|session| security::id(session.hash) == *id && now < session.expires()),
            Credential::Program(epochs, known) => {
                let current = app_passwords(directory, user);
                *epochs == directory.session_epochs(user) && known.iter().all(|id| current.contains(id))
            }
        };
        is_authorised
            && (self.is_passwordless || !jmap.gate.policy().state(user).is_blocked())
            && now < self.expires
            && (self.is_verified || now < self.created.plus_millis(VERIFICATION_MILLIS))
    }

    pub(super) fn wants_reminders(&self) -> bool {
        self.is_verified && self.types.iter().flatten().any(|name| name == reminders::TYPE)
    }

    fn is_visible(&self, call: &Call<'_>) -> bool {
        let is_own = match (&self.credential, call.user.session()) {
            (Credential::Session(id), Some(session)) => *id == security::id(session.hash),
            (Credential::Program(..), None) => true,
            _ => false,
        };
        is_own && self.is_live(call.jmap, call.user.account.id)
    }

    fn new(call: &Call<'_>, given: &Object) -> Result<Self, SetError> {
        let mut validation = Validation::default();
        validation.only(&["deviceClientId", "url", "keys", "verificationCode", "expires", "types"], given);
        let text = |name: &str| given.get(name).and_then(Value::as_str).unwrap_or_default().to_owned();
        let (device_client_id, url) = (text("deviceClientId"), text("url"));
        validation.require(!device_client_id.is_empty(), "deviceClientId", "it is required");
        validation.require(
            outbound::check(&url, call.jmap.hostname.as_str()).is_some(),
            "url",
            "it must be a public HTTPS URL with the default port",
        );
        let keys = Option::<ClientKeys>::deserialize(given.get("keys").unwrap_or(&Value::Null))
            .ok()
            .filter(|keys| keys.iter().all(|keys| keys.encrypt(b"").is_some()));
        validation.require(keys.is_some(), "keys", "it must have a P-256 key and a secret of 16 bytes");
        let (directory, user, now) = (call.jmap.groups.directory(), call.user.account.id, groups::now());
        let credential = match call.user.session() {
            Some(session) => Credential::Session(security::id(session.hash)),
            None => Credential::Program(directory.session_epochs(user), app_passwords(&directory, user)),
        };
        let new = Self {
            device_client_id,
            url,
            keys: keys.flatten(),
            types: None,
            code: format!("{:032x}", rand::random::<u128>()),
            is_verified: false,
            created: now,
            expires: now.plus_millis(MAX_LIFETIME_MILLIS),
            credential,
            is_passwordless: match call.user.session() {
                Some(session) => session.single_sign_on,
                None => call.jmap.gate.policy().state(user).is_blocked(),
            },
            pushed: None,
        };
        new.changed(given, validation)
    }

    fn changed(mut self, given: &Object, mut validation: Validation) -> Result<Self, SetError> {
        if json!(given).to_string().len() > MAX_BYTES {
            return Err(
                SetError::new("tooLarge").describe(format!("a subscription has at most {MAX_BYTES} bytes"))
            );
        }
        if let Some(code) = given.get("verificationCode").filter(|code| !code.is_null()) {
            let hash = |text: &str| blake3::hash(text.as_bytes());
            self.is_verified = code.as_str().map(hash) == Some(hash(&self.code));
            validation.require(self.is_verified, "verificationCode", "it is not the code that was pushed");
        }
        if let Some(types) = given.get("types") {
            self.types = validation.check(
                Deserialize::deserialize(types)
                    .map_err(|_| SetError::invalid("types", "it must be a list of names")),
            );
        }
        if given.contains_key("expires") {
            let latest = groups::now().plus_millis(MAX_LIFETIME_MILLIS);
            self.expires = validation
                .check(dates::property("expires", given.get("expires")))
                .map_or(latest, |wanted| wanted.min(latest));
        }
        validation.finish().map(|()| self)
    }
}

/// These methods have neither an account nor a state.
fn parse<T: serde::de::DeserializeOwned>(mut args: Args) -> Result<T, MethodError> {
    args.0.insert("accountId".to_owned(), Value::from(""));
    args.parse()
}

fn without_account(mut response: Value) -> Value {
    if let Some(members) = response.as_object_mut() {
        members.retain(|name, _| !["accountId", "state", "oldState", "newState"].contains(&name.as_str()));
    }
    response
}

pub(crate) async fn get(call: &mut Call<'_>, args: Args) -> MethodResult {
    let args: GetArgs = parse(args)?;
    if args.properties.iter().flatten().any(|name| name == "url" || name == "keys") {
        return Err(MethodError::new("forbidden").describe("url and keys cannot be read"));
    }
    let (all, _) = records::read::<Subscriptions>(&call.mailbox.data(), PUSH_KEY).await?;
    let list = all.iter().filter(|(_, one)| one.is_visible(call)).map(|(id, one)| {
        json!({
            "id": id,
            "deviceClientId": one.device_client_id,
            "verificationCode": one.is_verified.then_some(&one.code),
            "expires": dates::format(one.expires),
            "types": one.types,
        })
    });
    args.select(call, "", &["id", "deviceClientId", "verificationCode", "expires", "types"], list.collect())
        .map(without_account)
}

pub(crate) async fn set(call: &mut Call<'_>, args: Args) -> MethodResult {
    let args: SetArgs = parse(args)?;
    if !call.mailbox.has_atomic_edits() {
        return Err(MethodError::unavailable());
    }
    let data = call.mailbox.data();
    let change =
        |all: &mut Subscriptions| (apply(call, &args, all), all.values().any(Subscription::wants_reminders));
    let (response, wants_reminders) = records::update(&data, PUSH_KEY, change).await?;
    if wants_reminders {
        data.commit(Vec::new(), vec![upcoming::recheck()]).await?;
    }
    response.map(without_account)
}

fn apply(call: &Call<'_>, args: &SetArgs, all: &mut Subscriptions) -> MethodResult {
    let mut response = args.begin("")?;
    let find = |all: &Subscriptions, id: &str| {
        all.get(id).filter(|one| one.is_visible(call)).cloned().ok_or_else(SetError::not_found)
    };
    for id in args.destroy.iter().map(|id| call.resolve(id)) {
        response.destroy(&id, find(all, &id).map(|_| drop(all.remove(&id))));
    }
    for (creation_id, given) in &args.create {
        let outcome = Subscription::new(call, given).and_then(|new| {
            if all.len() >= MAX_SUBSCRIPTIONS {
                return Err(SetError::new("overQuota")
                    .describe(format!("a user has at most {MAX_SUBSCRIPTIONS} subscriptions")));
            }
            let id = format!("P{}", groups::random_queue_id());
            let created = json!({"id": id, "expires": dates::format(new.expires)});
            all.insert(id, new);
            Ok(created)
        });
        response.create(creation_id, outcome);
    }
    for (id, patch) in &args.update {
        let (id, mut validation) = (call.resolve(id), Validation::default());
        validation.only(&["verificationCode", "expires", "types"], patch);
        match find(all, &id).and_then(|old| old.changed(patch, validation)) {
            Ok(new) => {
                response.updated.insert(id.clone(), json!({"expires": dates::format(new.expires)}));
                all.insert(id, new);
            }
            Err(error) => response.update(&id, Err(error)),
        }
    }
    Ok(response.finish(None))
}
