//! Checks what staff and requesters type. Input that is too long is refused, not cut off.

use quorumail_crds::supportdesk::Role;
use quorumail_message::Address;

use super::{MAX_TEXT_CHARS, text};
use crate::{Desk, DeskError, outbox};

pub(super) fn invalid<T>(message: impl Into<String>) -> Result<T, DeskError> {
    Err(DeskError::Invalid(message.into()))
}

fn within(what: &str, text: String, max_chars: usize) -> Result<String, DeskError> {
    match text.chars().count() {
        chars if chars > max_chars => {
            invalid(format!("The {what} has {chars} characters. Shorten it to {max_chars}."))
        }
        _ => Ok(text),
    }
}

pub(super) fn line(what: &str, text: &str, max_chars: usize) -> Result<String, DeskError> {
    within(what, text::line(text, usize::MAX), max_chars)
}

pub(super) fn message(text: &str) -> Result<String, DeskError> {
    within("text", text::paragraphs(text), MAX_TEXT_CHARS)
}

/// `request` is the sentence that asks for the missing text.
pub(super) fn required(text: String, request: &str) -> Result<String, DeskError> {
    if text.is_empty() { invalid(request) } else { Ok(text) }
}

/// The two parts of `Name <address>`. A bare address has no name.
pub(super) fn split_name(text: &str) -> (&str, &str) {
    let parts = text.trim().strip_suffix('>').and_then(|rest| rest.split_once('<'));
    parts
        .filter(|(name, _)| !name.contains(char::is_control))
        .map_or(("", text), |(name, address)| (name.trim().trim_matches('"'), address))
}

/// An address in lower case, or nothing.
pub(super) fn requester(desk: &Desk, address: &str) -> Result<String, DeskError> {
    let (_, address) = split_name(address);
    match Address::parse_foreign(address.trim()).map(|address| address.key()) {
        _ if address.trim().is_empty() => Ok(String::new()),
        Ok(address) if address == desk.address() => {
            invalid("That is the desk's own address. Enter the requester's.")
        }
        Ok(address) if outbox::is_address(&address) => Ok(address),
        _ => invalid("Enter a mail address such as name@example.org."),
    }
}

/// The staff who can own tickets.
pub fn agents(desk: &Desk) -> Vec<&str> {
    let addresses = desk.spec().staff.iter().map(|member| member.address.as_str());
    addresses.filter(|address| desk.role_of(address) >= Some(Role::Agent)).collect()
}

pub(super) fn owner(desk: &Desk, address: &str) -> Result<String, DeskError> {
    let address = text::line(split_name(address).1, usize::MAX).to_lowercase();
    if address.is_empty() || agents(desk).contains(&address.as_str()) {
        Ok(address)
    } else {
        invalid(format!("{address} is not an Agent or Admin of this desk."))
    }
}

pub(super) fn category(desk: &Desk, name: &str) -> Result<String, DeskError> {
    let categories = &desk.spec().categories;
    match categories.iter().find(|category| category.eq_ignore_ascii_case(name)) {
        Some(category) => Ok(category.clone()),
        None if name.is_empty() => Ok(String::new()),
        None if categories.is_empty() => invalid("This desk has no categories. Add them to the SupportDesk."),
        None => invalid(format!("The category must be one of: {}.", categories.join(", "))),
    }
}

/// Time spent on one step.
pub(super) fn minutes(minutes: u32) -> Result<u32, DeskError> {
    const MAX_MINUTES: u32 = 6000;
    if minutes > MAX_MINUTES {
        invalid(format!("Record at most {MAX_MINUTES} minutes at a time."))
    } else {
        Ok(minutes)
    }
}
