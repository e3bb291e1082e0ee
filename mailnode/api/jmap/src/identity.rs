//! Identity: the addresses that a user may send as, each with a name and signatures. RFC 8621 6.
//!
//! There is one for every address that the directory allows, so they follow the Mailbox resource. A record holds only
//! what the user has changed or added. An identity whose address is no longer allowed is hidden.

use std::collections::{BTreeMap, HashSet};

use quorumail_access::{groups, mailbox::MailboxError};
use quorumail_message::Address;
use serde_json::{Value, json};

use crate::{
    args::{Args, Changes, ChangesArgs, GetArgs, MethodResult, Object, SetArgs},
    call::Call,
    email::headers::{NamedAddress, check_atom},
    error::SetError,
    patch,
    records::{self, content_state},
};

const KEY_PREFIX: &str = "jmap/identity/";
const PROPERTIES: [&str; 8] =
    ["id", "name", "email", "replyTo", "bcc", "textSignature", "htmlSignature", "mayDelete"];
/// Identities that a user has changed or added.
const MAX_RECORDS: usize = 100;
/// Bytes of one identity in JSON. An HTML signature may hold a small image.
const MAX_RECORD_BYTES: usize = 64 << 10;
const MAX_NAME_CHARS: usize = 256;
/// Up to this many identities, the state lists a hash of each, from which `/changes` can be computed.
const MAX_LISTED_IN_STATE: usize = 32;

/// A user's identities: the own address first, and those that the user has added last.
struct Identities {
    list: Vec<Object>,
    /// The ids that have a record.
    stored: HashSet<String>,
    /// Records of identities that no longer exist.
    hidden: Vec<String>,
}

pub(crate) async fn get(call: &mut Call<'_>, args: Args) -> MethodResult {
    let args: GetArgs = args.parse()?;
    call.require_own_account(&args.account_id).await?;
    let identities = Identities::read(call).await?;
    let state = identities.state();
    args.select(call, &state, &PROPERTIES, identities.list.into_iter().map(Value::Object).collect())
}

pub(crate) async fn changes(call: &mut Call<'_>, args: Args) -> MethodResult {
    let args: ChangesArgs = args.parse()?;
    call.require_own_account(&args.account_id).await?;
    let (state, limit) = (Identities::read(call).await?.state(), args.max_changes()?);
    match difference(&args.since_state, &state) {
        Some(changes) if changes.created.len() + changes.updated.len() + changes.destroyed.len() <= limit => {
            Ok(args.response(&changes))
        }
        _ => args.without_history(&state),
    }
}

pub(crate) async fn set(call: &mut Call<'_>, args: Args) -> MethodResult {
    let args: SetArgs = args.parse()?;
    call.require_own_account(&args.account_id).await?;
    let mut identities = Identities::read(call).await?;
    let mut response = args.begin(&identities.state())?;
    for (creation_id, object) in &args.create {
        let outcome = identities.create(call, object).await;
        if let Some(id) = outcome.as_ref().ok().and_then(|created| created["id"].as_str()) {
            call.created(creation_id, id);
        }
        response.create(creation_id, outcome);
    }
    for (id, patch) in &args.update {
        let id = call.resolve(id);
        response.update(&id, identities.update(call, &id, patch).await);
    }
    for id in &args.destroy {
        let id = call.resolve(id);
        response.destroy(&id, identities.destroy(call, &id).await);
    }
    Ok(response.finish(Some(&identities.state())))
}

/// The address of one of the user's identities. Its local part may be `*`.
pub(crate) async fn address(call: &Call<'_>, id: &str) -> Result<Option<Address>, MailboxError> {
    let identities = Identities::read(call).await?;
    Ok(identities.position(id).ok().and_then(|at| address_of(&identities.list[at])))
}

impl Identities {
    async fn read(call: &Call<'_>) -> Result<Self, MailboxError> {
        let mut saved = BTreeMap::<String, Object>::new();
        for record in call.mailbox.data().scan(KEY_PREFIX).await? {
            let object = serde_json::from_slice(&record.value).unwrap_or_default();
            saved.insert(record.key[KEY_PREFIX.len()..].to_owned(), object);
        }
        let stored = saved.keys().cloned().collect();
        let (pipeline, user) = (&call.jmap.pipeline, &call.user.account);
        let mut list = Vec::new();
        for (name, address) in pipeline.sender_addresses(user) {
            let id = format!("I{}", content_state(&Value::String(address.key())));
            let mut identity = defaults(&id, &name, &address, false);
            let own = saved.remove(&id).unwrap_or_default();
            identity.extend(own.into_iter().filter(|(name, _)| is_editable(name)));
            list.push(identity);
        }
        let mut hidden = Vec::new();
        for (id, own) in saved {
            match address_of(&own).filter(|address| pipeline.may_send_as(user, address)) {
                Some(address) => {
                    let mut identity = defaults(&id, "", &address, true);
                    identity.extend(own.into_iter().filter(|(name, _)| is_editable(name)));
                    list.push(identity);
                }
                None => hidden.push(id),
            }
        }
        Ok(Self { list, stored, hidden })
    }

    fn state(&self) -> String {
        let entry = |identity: &Object| format!("{}-{}", id_of(identity), content_state(&json!(identity)));
        let mut entries: Vec<String> = self.list.iter().map(entry).collect();
        entries.sort();
        if entries.len() > MAX_LISTED_IN_STATE { content_state(&json!(entries)) } else { entries.join("_") }
    }

    fn position(&self, id: &str) -> Result<usize, SetError> {
        self.list.iter().position(|identity| id_of(identity) == id).ok_or_else(SetError::not_found)
    }

    async fn create(&mut self, call: &Call<'_>, given: &Object) -> Result<Value, SetError> {
        let address =
            address_of(given).ok_or_else(|| SetError::invalid("email", "email must be an address"))?;
        if !call.jmap.pipeline.may_send_as(&call.user.account, &address) {
            return Err(SetError::new("forbiddenFrom").describe(format!("you may not send as {address}")));
        }
        let id = format!("I{}", groups::random_queue_id());
        let mut identity = defaults(&id, "", &address, true);
        let mut own = given.clone();
        own.retain(|name, value| name != "email" && !value.is_null());
        own.iter().try_for_each(|(name, value)| check(name, value))?;
        let mut created = identity.clone();
        created.retain(|name, _| !given.contains_key(name));
        own.insert("email".to_owned(), address.to_string().into());
        self.save(call, &id, &own).await?;
        identity.extend(own);
        self.list.push(identity);
        Ok(created.into())
    }

    async fn update(&mut self, call: &Call<'_>, id: &str, patch: &Object) -> Result<(), SetError> {
        let at = self.position(id)?;
        let (before, mut identity) = (self.list[at].clone(), self.list[at].clone());
        patch::apply(&mut identity, patch)?;
        for name in PROPERTIES {
            let default = if matches!(name, "replyTo" | "bcc") { Value::Null } else { "".into() };
            identity.entry(name).or_insert(default);
        }
        // Only what differs is stored, so that an untouched name keeps following the resource.
        let record = call.mailbox.data().get(&[&key(id)]).await?.pop();
        let mut own: Object =
            record.and_then(|record| serde_json::from_slice(&record.value).ok()).unwrap_or_default();
        for (name, value) in identity.iter().filter(|(name, value)| before.get(*name) != Some(*value)) {
            check(name, value)?;
            own.insert(name.clone(), value.clone());
        }
        self.save(call, id, &own).await?;
        self.list[at] = identity;
        Ok(())
    }

    async fn destroy(&mut self, call: &Call<'_>, id: &str) -> Result<(), SetError> {
        let at = self.position(id)?;
        if self.list[at].get("mayDelete") != Some(&Value::Bool(true)) {
            return Err(SetError::forbidden("this identity is set by an administrator"));
        }
        call.mailbox.data().commit(Vec::new(), vec![records::delete(&key(id))]).await?;
        self.stored.remove(id);
        self.list.remove(at);
        Ok(())
    }

    async fn save(&mut self, call: &Call<'_>, id: &str, own: &Object) -> Result<(), SetError> {
        let mut writes = vec![records::put(&key(id), own)];
        if writes[0].value.as_ref().is_some_and(|value| value.len() > MAX_RECORD_BYTES) {
            let text = format!("an identity with its signatures may have at most {MAX_RECORD_BYTES} bytes");
            return Err(SetError::new("tooLarge").describe(text));
        }
        if self.stored.len() >= MAX_RECORDS && !self.stored.contains(id) {
            let text = format!("at most {MAX_RECORDS} identities can be changed or added");
            let unused = self.hidden.pop().ok_or_else(|| SetError::new("overQuota").describe(text))?;
            writes.push(records::delete(&key(&unused)));
            self.stored.remove(&unused);
        }
        call.mailbox.data().commit(Vec::new(), writes).await?;
        self.stored.insert(id.to_owned());
        Ok(())
    }
}

fn key(id: &str) -> String {
    format!("{KEY_PREFIX}{id}")
}

fn id_of(identity: &Object) -> &str {
    identity.get("id").and_then(Value::as_str).unwrap_or_default()
}

fn address_of(identity: &Object) -> Option<Address> {
    identity.get("email")?.as_str()?.parse().ok()
}

fn is_editable(property: &str) -> bool {
    matches!(property, "name" | "replyTo" | "bcc" | "textSignature" | "htmlSignature")
}

fn defaults(id: &str, name: &str, address: &Address, may_delete: bool) -> Object {
    let email = address.to_string();
    let values = [
        json!(id),
        json!(name),
        json!(email),
        Value::Null,
        Value::Null,
        json!(""),
        json!(""),
        json!(may_delete),
    ];
    PROPERTIES.into_iter().map(str::to_owned).zip(values).collect()
}

fn check(name: &str, value: &Value) -> Result<(), SetError> {
    let is_name = |text: &str| text.chars().count() <= MAX_NAME_CHARS && !text.contains(char::is_control);
    let (is_valid, expected) = match name {
        "name" => {
            (value.as_str().is_some_and(is_name), format!("one line of up to {MAX_NAME_CHARS} characters"))
        }
        "textSignature" | "htmlSignature" => (value.is_string(), "text".to_owned()),
        "replyTo" | "bcc" => {
            let list = serde_json::from_value::<Option<Vec<NamedAddress>>>(value.clone());
            let is_valid =
                list.is_ok_and(|list| list.iter().flatten().all(|one| check_atom(&one.email).is_ok()));
            (is_valid, "a list of addresses".to_owned())
        }
        _ => return Err(SetError::invalid(name, format!("{name} cannot be set"))),
    };
    if is_valid { Ok(()) } else { Err(SetError::invalid(name, format!("{name} must be {expected}"))) }
}

/// `None` unless both states list their identities.
fn difference(old: &str, new: &str) -> Option<Changes> {
    fn entries(state: &str) -> Option<BTreeMap<&str, &str>> {
        state.split('_').map(|entry| entry.split_once('-').filter(|(id, _)| id.starts_with('I'))).collect()
    }
    let (mut before, now) = (entries(old)?, entries(new)?);
    let mut changes = Changes { new_state: new.to_owned(), ..Changes::default() };
    for (id, hash) in now {
        match before.remove(id) {
            None => changes.created.push(id.to_owned()),
            Some(earlier) if earlier != hash => changes.updated.push(id.to_owned()),
            Some(_) => {}
        }
    }
    changes.destroyed = before.into_keys().map(str::to_owned).collect();
    Some(changes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_follow_from_two_states() {
        let changes = difference("Ia-1_Ib-1_Ic-1", "Ia-1_Ib-2_Id-1").unwrap();
        assert_eq!([changes.created, changes.updated, changes.destroyed], [["Id"], ["Ib"], ["Ic"]]);
        assert_eq!(difference("nonsense", "Ia-1"), None);
    }
}
