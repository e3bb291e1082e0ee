//! Saves the fields of a form. Only those that the user has changed are written, and none that a colleague has.

use jiff::Timestamp;
use quorumail_locale::translate;
use serde_json::{Value, json};

use super::{
    Editor, Field, Input, Kind, Target, Typed,
    forms::{NAME, REPLY},
};
use crate::{
    Desk, DeskError, Role,
    outbox::{self, Mail},
    records::Batch,
    reset::{self, protection},
};

impl Field {
    /// The name of the hidden field with its [`stamp`](Self::stamp).
    pub fn stamp_name(&self) -> String {
        format!("was.{}", self.name)
    }

    /// Identifies the value that a form shows, without revealing it.
    pub fn stamp(&self, desk: &Desk, spec: &Value) -> String {
        digest(
            desk,
            &match self.input {
                Input::Secret(_) => self.get(spec).to_string(),
                _ => self.show(spec, &desk.time_zone()),
            },
        )
    }

    /// Whether the user has changed it.
    pub fn is_edited(&self, desk: &Desk, typed: &Typed) -> bool {
        match self.input {
            Input::Secret(_) => !self.typed(typed).is_empty(),
            _ => {
                typed.contains_key(self.name)
                    && typed.get(&self.stamp_name()) != Some(&digest(desk, &self.typed(typed)))
            }
        }
    }

    fn is_fact(&self) -> bool {
        self.name.starts_with("identity.")
    }

    /// For the audit trail, which Viewers read.
    fn describe(&self, typed: &Typed) -> String {
        let (label, text) = (self.label.to_lowercase(), self.typed(typed).replace('\n', ", "));
        match self.input {
            _ if text.is_empty() => format!("clear \"{label}\""),
            input if self.is_fact() || matches!(input, Input::Text(_)) || text.len() > 200 => {
                format!("change \"{label}\"")
            }
            _ => format!("set \"{label}\" to {text}"),
        }
    }

    pub(super) fn check_stamp(&self, desk: &Desk, spec: &Value, typed: &Typed) -> Result<(), DeskError> {
        if typed.get(&self.stamp_name()).is_none_or(|seen| *seen == self.stamp(desk, spec)) {
            return Ok(());
        }
        let to = match self.input {
            Input::Secret(_) => String::new(),
            _ => format!(" to \"{}\"", self.show(spec, &desk.time_zone())),
        };
        Err(self.error(format!("it has just been changed{to}. Save again to replace that.")))
    }
}

fn digest(desk: &Desk, text: &str) -> String {
    blake3::keyed_hash(&desk.key("form"), text.as_bytes()).to_hex()[..24].to_owned()
}

/// Names the field that the resource's validation has refused.
pub(super) fn attribute(fields: &[Field], error: DeskError) -> DeskError {
    let DeskError::Invalid(text) = &error else { return error };
    let is_named = fields.iter().any(|field| field.is_blamed_by(text));
    let first =
        fields.iter().filter_map(|field| Some((text.find(field.name)?, field))).min_by_key(|(at, _)| *at);
    match first {
        Some((_, field)) if !is_named => field.blame(error),
        _ => error,
    }
}

fn apply(desk: &Desk, fields: &[Field], typed: &Typed, spec: &mut Value) -> Result<(), DeskError> {
    for field in fields {
        let value = field.parse(typed, spec, &desk.time_zone());
        // A form that is sent twice is no conflict.
        if value.as_ref() != Ok(field.get(spec)) {
            field.check_stamp(desk, spec, typed)?;
            field.set(spec, value?);
        }
    }
    if !spec["autoReply"].is_null() && REPLY.get(spec).is_null() {
        if fields.iter().all(|field| field.name != REPLY.name) {
            return Err(REPLY.error("enter its text"));
        }
        spec["autoReply"] = Value::Null;
    }
    Ok(())
}

impl Editor<'_> {
    /// Saves what the user has changed of these fields of the target's spec.
    pub async fn save(&mut self, target: &Target, fields: &[Field], typed: &Typed) -> Result<(), DeskError> {
        let desk = self.desk;
        self.authorize(target).await?;
        let mut edited: Vec<Field> =
            fields.iter().filter(|field| field.is_edited(desk, typed)).copied().collect();
        edited.retain(|field| {
            field.name != NAME.name || !self.leave_to_directory(target, &field.describe(typed))
        });
        if target.kind == Kind::Domain {
            self.check_domain(target, &edited, typed).await?;
        }
        let has_facts = edited.iter().any(Field::is_fact) && !target.is_in_git;
        if has_facts && self.role < Role::Admin {
            let mut batch = Batch::new();
            batch.put(reset::facts_key(&target.address, self.actor), &Timestamp::now());
            desk.records().commit(batch).await?;
        }
        let what = edited.iter().map(|field| field.describe(typed)).collect::<Vec<_>>().join("; ");
        let saved =
            self.change(target, &what, |object| apply(desk, &edited, typed, &mut object["spec"])).await;
        if saved.map_err(|error| attribute(fields, error))? && has_facts {
            let locale = desk.locale(desk.preferences_of(&target.address).await);
            let text = translate!(
                locale,
                "{actor} has changed the facts by which we recognise you when you ask for a new password.\n\n\
                 If you did not ask for this, please reply at once.\n",
                actor = self.actor
            );
            let subject = translate!(locale, "Your details were changed");
            let mut batch = Batch::new();
            outbox::enqueue(
                &mut batch,
                desk,
                Mail::automatic(&target.address, subject, locale.marked(&text)),
            );
            desk.records().commit(batch).await?;
        }
        Ok(())
    }

    /// A tenant must not catch the mail for an approver of the cluster's desk.
    async fn check_domain(&self, target: &Target, edited: &[Field], typed: &Typed) -> Result<(), DeskError> {
        let resources = self.desk.platform.desk_resources().await?;
        let home = resources.cluster.metadata.namespace.as_deref().unwrap_or_default();
        let protected = protection::protected(self.desk, self.role, home).await?.of_cluster;
        for field in edited.iter().filter(|field| field.name == "catchAll") {
            let Value::String(address) = field.parse(typed, &json!({}), &self.desk.time_zone())? else {
                continue;
            };
            self.neighbour(target, &address).await.map_err(|error| field.blame(error))?;
            if protected.iter().any(|one| self.desk.covers(one) && resources.mailbox(one).is_none()) {
                return Err(field
                    .error("it would get mail of the mail cluster's own desk; only that desk can do this"));
            }
        }
        Ok(())
    }

    /// The primary address of a mailbox in the target's namespace.
    pub(super) async fn neighbour(&self, target: &Target, address: &str) -> Result<String, DeskError> {
        let mailbox = Target::find(self.desk, Kind::Mailbox, address).await?;
        if mailbox.namespace != target.namespace && target.kind != Kind::Desk {
            return Err(DeskError::Invalid(format!("{address} belongs to another tenant")));
        }
        Ok(mailbox.address)
    }
}
