//! The user's own forwarding, and the rules that the filter editor's forwarding shares with it.

use std::sync::Arc;

use askama::Template;
use axum::http::StatusCode;
use quorumail_access::{mail_settings, support};
use quorumail_locale::{Locale, translate};
use quorumail_message::Address;
use quorumail_store::{Forwarding, MAX_USER_FORWARDED_TO, Resolution};
use serde::Deserialize;

use crate::portal::{
    Layout, PageError, PageResult, Submitted, Visit, done, format, render, render_with_status,
};

pub(super) const PATH: &str = "/account/forwarding";
const TITLE: &str = "Forwarding";

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Form {
    to: String,
    keep: bool,
    /// Set by the button that ends the forwarding.
    stop: bool,
}

#[derive(Template)]
#[template(path = "self_service/forwarding.html")]
struct Page {
    layout: Layout,
    form: Form,
    /// The forwarding of the Mailbox resource, in words.
    declared: Option<String>,
    /// The user's forwarding, in words.
    own: Option<String>,
    /// Whether `own` has no effect.
    is_stopped: bool,
    /// Why the user cannot set a forwarding.
    prohibition: Option<&'static str>,
}

pub(super) fn joined(addresses: &[Address]) -> String {
    addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

fn describe(forwarding: &Forwarding) -> String {
    let copy = if forwarding.keep_copy { "keeping a copy" } else { "without keeping a copy" };
    format!("{}, {copy}", joined(&forwarding.to))
}

/// The forwarding in force, for the overview.
pub(super) fn summary(visit: &Visit) -> String {
    let (directory, account) = (visit.portal.groups.directory(), &visit.user.account);
    let mut to = directory.forwarding(account.id).map(|declared| declared.to.clone()).unwrap_or_default();
    to.extend(directory.user_forwarding(account).into_iter().flat_map(|own| own.to));
    if to.is_empty() { "Off".to_owned() } else { format!("To {}", joined(&to)) }
}

/// Why the user may not forward mail to a new address; `None` if they may.
pub(super) async fn prohibition(visit: &Visit) -> Result<Option<&'static str>, PageError> {
    let account = &visit.user.account;
    Ok(match account.user_forwarding {
        Some(false) => Some("Your administrator does not allow you to forward mail."),
        _ if !account.permissions.send => Some("This mailbox may not send mail, so it cannot forward any."),
        Some(true) => None,
        None => support::forwarding_needs_approval(&visit.portal.groups, account)
            .await?
            .then_some("Forwarding needs an approval in your organization. Ask your support desk for it."),
    })
}

/// Reads an address that the user wants to forward to.
pub(super) fn target(visit: &Visit, text: &str) -> Result<Address, PageError> {
    let Ok(address) = text.parse::<Address>() else {
        let text = format::one_line(text, 100);
        return Err(PageError::invalid(format!(
            "\"{text}\" is not a mail address such as name@example.org."
        )));
    };
    let account = &visit.user.account;
    match visit.portal.groups.directory().resolve_from(&address, Some(&account.address)) {
        Resolution::Mailbox(mailbox) if mailbox.id == account.id => {
            Err(PageError::invalid(format!("{address} is this mailbox. Enter another address.")))
        }
        Resolution::NoSuchUser => {
            Err(PageError::invalid(format!("{address} does not exist. Check the spelling.")))
        }
        _ => Ok(address),
    }
}

/// What a notice reports.
pub(super) enum ForwardingChange {
    /// The mailbox's own forwarding, or its end.
    Mailbox(Option<Forwarding>),
    /// The new targets of filters.
    Filters(Vec<String>),
}

impl ForwardingChange {
    fn text(&self, locale: &Locale) -> String {
        match self {
            Self::Mailbox(None) => translate!(locale, "Mail is no longer forwarded."),
            Self::Mailbox(Some(forwarding)) => {
                let targets = joined(&forwarding.to).replace(", ", ",\n");
                if forwarding.keep_copy {
                    translate!(locale, "Mail is now forwarded to {targets},\nkeeping a copy.", targets)
                } else {
                    translate!(
                        locale,
                        "Mail is now forwarded to {targets},\nwithout keeping a copy.",
                        targets
                    )
                }
            }
            Self::Filters(targets) => {
                translate!(locale, "A filter now forwards mail to\n{targets}.", targets = targets.join(",\n"))
            }
        }
    }
}

/// Runs a change of forwarding that returns what it changed, and leaves a notice of that in the INBOX. It runs in a
/// task of its own, so that a client cannot avoid the notice by disconnecting.
pub(super) async fn with_notice(
    visit: &Visit,
    change: impl Future<Output = Result<Option<ForwardingChange>, PageError>> + Send + 'static,
) -> Result<(), PageError> {
    let (portal, user, locale) = (Arc::clone(&visit.portal), visit.user.clone(), crate::locale::current());
    let task = tokio::spawn(async move {
        let Some(change) = change.await? else { return Ok(()) };
        let (address, client) = (&user.account.address, user.client);
        tracing::info!(mailbox = %address, %client, change = change.text(&Locale::default()), "forwarding changed");
        let text = translate!(
            locale,
            "The forwarding of your mailbox {address} was changed on the account page,\n\
             from the IP address {client}.\n\n\
             {what}\n\n\
             If this was not you, change your password, check the forwarding and the filters\n\
             on your account page, and contact your support desk or mail administrator.\n",
            address,
            client,
            what = change.text(&locale),
        );
        let subject = translate!(locale, "Your forwarding was changed");
        portal.passwords.notify_in(&locale, &user.account, rand::random(), (&subject, &text), None).await;
        Ok::<(), PageError>(())
    });
    task.await.unwrap_or_else(|_| Err(PageError::unavailable()))
}

async fn page(visit: &Visit, layout: Layout, form: Option<Form>) -> Result<Page, PageError> {
    let (groups, account) = (&visit.portal.groups, &visit.user.account);
    let own = mail_settings::get(groups, account.id).await?.forwarding;
    let prohibition = prohibition(visit).await?;
    let declared = groups.directory().forwarding(account.id);
    let saved = || Form {
        to: own.as_ref().map(|own| joined(&own.to)).unwrap_or_default(),
        keep: own.as_ref().is_none_or(|own| own.keep_copy),
        stop: false,
    };
    let is_bypassed = declared.as_ref().is_some_and(|declared| !declared.keep_copy);
    Ok(Page {
        layout,
        form: form.unwrap_or_else(saved),
        declared: declared.as_deref().map(describe),
        own: own.as_ref().map(describe),
        is_stopped: account.forbids_user_forwarding() || !account.permissions.send || is_bypassed,
        prohibition,
    })
}

pub(super) async fn show(visit: Visit) -> PageResult {
    Ok(render(&page(&visit, visit.layout(TITLE, PATH), None).await?))
}

pub(super) async fn save(Submitted(visit, form): Submitted<Form>) -> PageResult {
    match store(&visit, &form).await {
        Ok(()) if form.stop => Ok(done(PATH, "Your forwarding is off.")),
        Ok(()) => Ok(done(PATH, "Your forwarding is saved.")),
        Err(error) => {
            let layout = visit.layout(TITLE, PATH).with_error(error.text);
            Ok(render_with_status(error.status, &page(&visit, layout, Some(form)).await?))
        }
    }
}

async fn store(visit: &Visit, form: &Form) -> Result<(), PageError> {
    let wanted = if form.stop { None } else { Some(parse(visit, form).await?) };
    let (groups, mailbox) = (Arc::clone(&visit.portal.groups), visit.user.account.id);
    let change = async move {
        let is_changed =
            mail_settings::change(&groups, mailbox, |own| own.forwarding.clone_from(&wanted)).await?;
        Ok(is_changed.then_some(ForwardingChange::Mailbox(wanted)))
    };
    with_notice(visit, change).await
}

async fn parse(visit: &Visit, form: &Form) -> Result<Forwarding, PageError> {
    if let Some(reason) = prohibition(visit).await? {
        return Err(PageError::new(StatusCode::FORBIDDEN, reason));
    }
    let declared = visit.portal.groups.directory().forwarding(visit.user.account.id);
    let mut to = Vec::new();
    for text in
        form.to.split(|c: char| c.is_whitespace() || c == ',' || c == ';').filter(|text| !text.is_empty())
    {
        let address = target(visit, text)?;
        if declared.as_ref().is_some_and(|declared| declared.to.contains(&address)) {
            return Err(PageError::invalid(format!(
                "Your administrator already forwards your mail to {address}."
            )));
        }
        if !to.contains(&address) {
            to.push(address);
        }
        if to.len() > MAX_USER_FORWARDED_TO {
            return Err(PageError::invalid(format!("Enter at most {MAX_USER_FORWARDED_TO} addresses.")));
        }
    }
    if to.is_empty() {
        return Err(PageError::invalid("Enter the address to forward to."));
    }
    Ok(Forwarding { to, keep_copy: form.keep })
}
