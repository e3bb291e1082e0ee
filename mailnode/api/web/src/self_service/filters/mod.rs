//! The filter editor. It keeps its rules in one Sieve script of the user, which ManageSieve clients see too.
//!
//! A script from another program is never overwritten, and is deactivated only when the user asks for that.

mod form;
mod rule;
mod script;

use askama::Template;
use axum::{
    extract::{Path, Query},
    http::StatusCode,
};
use quorumail_access::scripts::{ScriptError, Scripts};

use self::rule::{Condition, MAX_RULES, Part, Rule};
use super::{
    forms::{Fields, own_folders},
    forwarding,
};
use crate::portal::{
    Layout, PageError, PageResult, Submitted, Visit, done, format, render, render_with_status,
};

pub(super) const PATH: &str = "/account/filters";
/// The name of the editor's script.
const SCRIPT: &str = "account-filters";

/// The editor's script, and what is active in its place.
struct State {
    /// The script's text, if it exists.
    text: Option<String>,
    rules: Vec<Rule>,
    /// Whether another program has changed the script.
    is_changed: bool,
    /// The name of the active script.
    active: Option<String>,
}

impl State {
    async fn load(visit: &Visit) -> Result<Self, PageError> {
        let data = visit.data();
        if !data.is_available() {
            return Err(PageError::unavailable());
        }
        let scripts = Scripts::new(data);
        let text = match scripts.get(SCRIPT).await {
            Err(ScriptError::NotFound) => None,
            text => Some(text.map_err(refusal)?),
        };
        let active = scripts.list().await.map_err(refusal)?.into_iter().find(|(_, is_active)| *is_active);
        let (rules, is_intact) =
            text.as_deref().and_then(script::read).unwrap_or((Vec::new(), text.is_none()));
        Ok(Self { text, rules, is_changed: !is_intact, active: active.map(|(name, _)| name) })
    }

    /// The active script, unless it is the editor's.
    fn other_script(&self) -> Option<&str> {
        self.active.as_deref().filter(|name| *name != SCRIPT)
    }

    fn position(&self, id: &str) -> Result<usize, PageError> {
        let position = self.rules.iter().position(|rule| rule.id.to_string() == id);
        position.ok_or_else(|| PageError::not_found("You have no such rule. It may have been deleted."))
    }

    /// Replaces the rules. Forwarding to a new address needs the permission, and is announced by a notice.
    async fn store(self, visit: &Visit, rules: Vec<Rule>) -> Result<(), PageError> {
        if self.is_changed {
            let text = "Another program has changed these rules. Open Filters and choose how to go on.";
            return Err(PageError::new(StatusCode::CONFLICT, text));
        }
        let known = targets(&self.rules);
        let new: Vec<&str> = targets(&rules).into_iter().filter(|target| !known.contains(target)).collect();
        if !new.is_empty()
            && let Some(reason) = forwarding::prohibition(visit).await?
        {
            return Err(PageError::new(StatusCode::FORBIDDEN, reason));
        }
        let notice = (!new.is_empty())
            .then(|| forwarding::ForwardingChange::Filters(new.into_iter().map(str::to_owned).collect()));
        let (scripts, expected, text) = (Scripts::new(visit.data()), self.text, script::write(&rules));
        let change = async move {
            if scripts.put_if_unchanged(SCRIPT, expected.as_deref(), &text).await.map_err(refusal)? {
                return Ok(notice);
            }
            Err(PageError::new(
                StatusCode::CONFLICT,
                "Your rules were changed at the same time elsewhere. Try again.",
            ))
        };
        forwarding::with_notice(visit, change).await
    }
}

/// The addresses that enabled rules forward to.
fn targets(rules: &[Rule]) -> Vec<&str> {
    let enabled = rules.iter().filter(|rule| rule.enabled);
    enabled.map(|rule| rule.forward_to.as_str()).filter(|target| !target.is_empty()).collect()
}

fn refusal(error: ScriptError) -> PageError {
    match error {
        ScriptError::Unavailable => PageError::unavailable(),
        ScriptError::TooLarge => {
            PageError::invalid("Your rules are too long together. Shorten or delete some.")
        }
        error => PageError::invalid(format::sentence(&error.to_string())),
    }
}

/// The state of the user's filters, for the overview.
pub(super) async fn summary(visit: &Visit) -> Result<String, PageError> {
    let state = State::load(visit).await?;
    let enabled = state.rules.iter().filter(|rule| rule.enabled).count() as u64;
    Ok(match &state.active {
        Some(name) if name != SCRIPT || state.is_changed => {
            "A script from another program is active".to_owned()
        }
        Some(_) if enabled > 0 => format!("{} on", format::count(enabled, "rule")),
        _ => "Sort incoming mail automatically".to_owned(),
    })
}

#[derive(Template)]
#[template(path = "self_service/filters.html")]
struct ListPage {
    layout: Layout,
    state: State,
    /// Whether a rule forwards mail although the administrator has forbidden that.
    has_stopped_forwarding: bool,
    has_declared_script: bool,
}

pub(super) async fn list(visit: Visit) -> PageResult {
    let (state, account) = (State::load(&visit).await?, &visit.user.account);
    Ok(render(&ListPage {
        layout: visit.layout("Filters", PATH),
        has_stopped_forwarding: account.forbids_user_forwarding() && !targets(&state.rules).is_empty(),
        has_declared_script: !account.sieve.is_empty(),
        state,
    }))
}

/// Moves, switches or deletes a rule.
pub(super) async fn arrange(Submitted(visit, form): Submitted<Fields>) -> PageResult {
    let state = State::load(&visit).await?;
    let (at, mut rules) = (state.position(form.get("rule"))?, state.rules.clone());
    let (name, last) = (rules[at].name.clone(), rules.len() - 1);
    let result = match form.get("action") {
        "up" => {
            rules.swap(at, at.saturating_sub(1));
            "moved up"
        }
        "down" => {
            rules.swap(at, last.min(at + 1));
            "moved down"
        }
        action @ ("on" | "off") => {
            rules[at].enabled = action == "on";
            if rules[at].enabled { "turned on" } else { "turned off" }
        }
        "delete" => {
            rules.remove(at);
            "deleted"
        }
        _ => {
            return Err(PageError::invalid(
                "The form could not be read. Go back, reload the page and try again.",
            ));
        }
    };
    state.store(&visit, rules).await?;
    Ok(done(PATH, &format!("The rule \"{name}\" was {result}.")))
}

/// Makes the editor's rules the active script. A script that another program has changed is kept under a new name.
pub(super) async fn adopt(Submitted(visit, _): Submitted<Fields>) -> PageResult {
    let (state, scripts) = (State::load(&visit).await?, Scripts::new(visit.data()));
    let mut kept = state.other_script().map(str::to_owned);
    if state.is_changed {
        let name = format!("{SCRIPT}-{}", jiff::Timestamp::now().strftime("%Y%m%d-%H%M%S"));
        scripts.rename(SCRIPT, &name).await.map_err(refusal)?;
        kept = Some(name);
    }
    if state.is_changed || state.text.is_none() {
        // The other program may have changed the stored rules too.
        let rules = state.rules.into_iter().filter(|rule| rule.check().is_ok()).take(MAX_RULES).collect();
        let blank = State { text: None, rules: Vec::new(), is_changed: false, active: None };
        blank.store(&visit, without_forbidden(&visit, rules).await?).await?;
    }
    scripts.activate(Some(SCRIPT)).await.map_err(refusal)?;
    let kept =
        kept.map(|name| format!(" The script \"{name}\" is kept, and no longer active.")).unwrap_or_default();
    Ok(done(PATH, &format!("The rules on this page filter your mail now.{kept}")))
}

/// Turns off the rules that forward mail, if the user may not set up forwarding.
async fn without_forbidden(visit: &Visit, mut rules: Vec<Rule>) -> Result<Vec<Rule>, PageError> {
    if forwarding::prohibition(visit).await?.is_some() {
        rules.iter_mut().for_each(|rule| rule.enabled &= rule.forward_to.is_empty());
    }
    Ok(rules)
}

/// Webmail's "Filter messages like this" gives a list or a sender to start with.
pub(super) async fn new(visit: Visit, Query(like): Query<Fields>) -> PageResult {
    let (part, field) = if like.has("list") { (Part::List, "list") } else { (Part::From, "from") };
    let name = format::one_line(like.get(field), rule::MAX_TEXT_CHARS);
    let conditions = vec![Condition { part, value: name.clone(), ..Condition::default() }];
    let rule = Rule { id: rand::random(), name, conditions, stop: true, ..Rule::default() };
    Ok(render(&form::Page::new(&visit, rule, None).await?))
}

pub(super) async fn edit(visit: Visit, Path(id): Path<String>) -> PageResult {
    let state = State::load(&visit).await?;
    let rule = state.rules[state.position(&id)?].clone();
    Ok(render(&form::Page::new(&visit, rule, None).await?))
}

/// Adds or replaces a rule, or shows its form again with one more condition.
pub(super) async fn save(Path(id): Path<String>, Submitted(visit, fields): Submitted<Fields>) -> PageResult {
    let id = id.parse().map_err(|_| PageError::not_found("You have no such rule."))?;
    let mut rule = form::parse(id, &fields);
    if fields.has("more") {
        rule.conditions.push(Condition::default());
        return Ok(render(&form::Page::new(&visit, rule, None).await?));
    }
    match put(&visit, rule.clone()).await {
        Ok(()) => Ok(done(PATH, &format!("The rule \"{}\" is saved.", rule.name))),
        Err(error) => {
            Ok(render_with_status(error.status, &form::Page::new(&visit, rule, Some(error.text)).await?))
        }
    }
}

async fn put(visit: &Visit, mut rule: Rule) -> Result<(), PageError> {
    rule.conditions.retain(|condition| !condition.value.is_empty());
    rule.check().map_err(PageError::invalid)?;
    if !rule.forward_to.is_empty() {
        rule.forward_to = forwarding::target(visit, &rule.forward_to)?.to_string();
    }
    let (state, folders) = (State::load(visit).await?, own_folders(&visit.mailbox().await?).await?);
    let is_known = folders.iter().any(|folder| folder.name == rule.folder)
        || state.rules.iter().any(|old| old.folder == rule.folder);
    if !rule.folder.is_empty() && !is_known {
        return Err(PageError::invalid("Choose one of your folders."));
    }
    let mut rules = state.rules.clone();
    match rules.iter().position(|old| old.id == rule.id) {
        Some(at) => rules[at] = Rule { enabled: rules[at].enabled, ..rule },
        None if rules.len() >= MAX_RULES => {
            return Err(PageError::invalid(format!(
                "You can have at most {MAX_RULES} rules. Delete one first."
            )));
        }
        None => rules.push(rule),
    }
    state.store(visit, rules).await
}
