//! VacationResponse: the user's out-of-office reply. RFC 8621 8.

use quorumail_access::auto_reply::{self, MAX_BODY_CHARS, MAX_SUBJECT_CHARS, OutOfOffice};
use quorumail_store::{RecordCondition, mailbox_data::AUTO_REPLY_KEY};
use serde_json::{Value, json};

use crate::{
    args::{Args, GetArgs, MethodResult, Object, SetArgs},
    call::Call,
    dates,
    error::{MethodError, SetError, Validation},
    patch,
    records::{self, content_state},
};

const ID: &str = "singleton";
const PROPERTIES: [&str; 7] = ["id", "isEnabled", "fromDate", "toDate", "subject", "textBody", "htmlBody"];

pub(crate) async fn get(call: &mut Call<'_>, args: Args) -> MethodResult {
    let args: GetArgs = args.parse()?;
    let object = current(call, &args.account_id).await?;
    args.select(call, &content_state(&object), &PROPERTIES, vec![object])
}

pub(crate) async fn set(call: &mut Call<'_>, args: Args) -> MethodResult {
    let args: SetArgs = args.parse()?;
    for _ in 0..records::MAX_ATTEMPTS {
        if let Some(response) = try_set(call, &args).await? {
            return Ok(response);
        }
    }
    Err(MethodError::unavailable())
}

/// `None` if another request has written in the meantime, and nothing was changed.
async fn try_set(call: &Call<'_>, args: &SetArgs) -> Result<Option<Value>, MethodError> {
    let unchanged = records::as_now(&call.mailbox.data(), AUTO_REPLY_KEY).await?;
    let mut object = current(call, &args.account_id).await?;
    let mut response = args.begin(&content_state(&object))?;
    for creation_id in args.create.keys() {
        response.create(creation_id, Err(SetError::new("singleton")));
    }
    for (id, patch) in &args.update {
        let outcome = if id == ID {
            update(call, &mut object, patch, unchanged.clone()).await
        } else {
            Err(SetError::not_found())
        };
        if outcome == Ok(false) {
            return Ok(None);
        }
        response.update(id, outcome.map(drop));
    }
    for id in &args.destroy {
        response.destroy(id, Err(if id == ID { SetError::new("singleton") } else { SetError::not_found() }));
    }
    Ok(Some(response.finish(Some(&content_state(&object)))))
}

async fn current(call: &Call<'_>, account_id: &str) -> Result<Value, MethodError> {
    call.require_own_account(account_id).await?;
    Ok(to_json(&auto_reply::get(&call.mailbox.data(), &call.user.account).await?))
}

/// Returns whether the condition held.
async fn update(
    call: &Call<'_>,
    object: &mut Value,
    patch: &Object,
    unchanged: RecordCondition,
) -> Result<bool, SetError> {
    let mut patched = object.as_object().cloned().unwrap_or_default();
    patch::apply(&mut patched, patch)?;
    let setting = from_json(&patched)?;
    let is_saved =
        auto_reply::set_if(&call.mailbox.data(), &call.user.account, setting.clone(), vec![unchanged])
            .await?;
    *object = to_json(&setting);
    Ok(is_saved)
}

fn to_json(setting: &OutOfOffice) -> Value {
    let text = |text: &String| (!text.is_empty()).then(|| text.clone());
    json!({
        "id": ID,
        "isEnabled": setting.enabled,
        "fromDate": setting.start.map(dates::format),
        "toDate": setting.end.map(dates::format),
        "subject": text(&setting.subject),
        "textBody": text(&setting.text),
        "htmlBody": text(&setting.html),
    })
}

fn from_json(object: &Object) -> Result<OutOfOffice, SetError> {
    let mut validation = Validation::default();
    validation.only(&PROPERTIES, object);
    validation.require(object.get("id").is_some_and(|id| id == ID), "id", "the id cannot be changed");
    let text = |name: &str, limit: usize| match object.get(name) {
        None | Some(Value::Null) => Ok(String::new()),
        Some(Value::String(text)) if text.chars().count() <= limit => Ok(text.clone()),
        Some(_) => Err(SetError::invalid(name, format!("{name} must be text of at most {limit} characters"))),
    };
    let enabled = object.get("isEnabled").and_then(Value::as_bool);
    let setting = OutOfOffice {
        enabled: validation
            .check(enabled.ok_or_else(|| SetError::invalid("isEnabled", "isEnabled must be true or false"))),
        start: validation.check(dates::property("fromDate", object.get("fromDate"))),
        end: validation.check(dates::property("toDate", object.get("toDate"))),
        subject: validation.check(text("subject", MAX_SUBJECT_CHARS)),
        text: validation.check(text("textBody", MAX_BODY_CHARS)),
        html: validation.check(text("htmlBody", MAX_BODY_CHARS)),
    };
    validation.finish()?;
    setting.check().map_err(|reason| SetError::invalid("toDate", reason))?;
    Ok(setting)
}
