//! Executes actions and assignments. Actions only add to the outcome.

use super::Run;
use crate::{
    addresses, ascii_reason, flags,
    limits::{MAX_COPIES, MAX_NOTIFICATIONS, MAX_REDIRECTS},
    notify::{self, Notification},
    outcome::{FileInto, Outcome},
    script::{FlagChange, NotifyCommand, Store, VacationCommand},
    strings::{Modifier, Text, Variable},
    vacation::Vacation,
};

/// The work for each byte of a list of flags, whose words are compared with each other.
const FLAG_WORK: usize = 16;

impl Run<'_> {
    /// RFC 5429 2.4: a refused message must not be delivered or answered as well.
    fn require_no_reject(&self, action: &str) -> Result<(), String> {
        match self.outcome.reject {
            Some(_) => Err(format!("{action} cannot be combined with reject")),
            None => Ok(()),
        }
    }

    pub(super) fn store(&mut self, store: &Store) -> Result<(), String> {
        self.require_no_reject(if store.folder.is_some() { "fileinto" } else { "keep" })?;
        let lists = match &store.flags {
            Some(lists) => self.expand_all(lists)?,
            None => vec![self.flags.clone()],
        };
        let copy = FileInto {
            folder: self.expand_optional(store.folder.as_ref())?,
            special_use: self.expand_optional(store.special_use.as_ref())?,
            create: store.create,
            flags: self.parse_flags(&lists)?,
        };
        self.implicit_keep &= store.copy;
        let copies = &mut self.outcome.copies;
        match copies
            .iter()
            .position(|other| other.folder == copy.folder && other.special_use == copy.special_use)
        {
            // RFC 5232 3: the last flags win.
            Some(at) => copies[at] = FileInto { create: copy.create || copies[at].create, ..copy },
            None if copies.len() == MAX_COPIES => {
                return Err(format!("a message may be filed into at most {MAX_COPIES} folders"));
            }
            None => {
                copies.push(copy);
                self.effects.copy_edits.push(self.edits.clone());
            }
        }
        Ok(())
    }

    pub(super) fn redirect(&mut self, address: &Text, copy: bool) -> Result<(), String> {
        self.require_no_reject("redirect")?;
        let (_, address) = addresses::parse_one(&self.expand(address)?)?;
        self.implicit_keep &= copy;
        if self.frame.denies_redirects {
            self.outcome.has_denied_redirect = true;
            return Ok(());
        }
        if self.outcome.redirects.is_empty() {
            self.effects.redirect_edits = self.edits.clone();
        }
        if !self.outcome.redirects.contains(&address) {
            self.outcome.redirects.push(address);
        }
        if self.outcome.redirects.len() > MAX_REDIRECTS {
            return Err(format!("a message may be redirected to at most {MAX_REDIRECTS} addresses"));
        }
        Ok(())
    }

    pub(super) fn notify(&mut self, command: &NotifyCommand) -> Result<(), String> {
        if self.frame.denies_redirects {
            self.effects.has_denied_notification = true;
            return Ok(());
        }
        let mailto = notify::parse_method(&self.expand(&command.method)?)?;
        let importance = notify::parse_importance(&self.expand(&command.importance)?)?;
        let from =
            self.expand_optional(command.from.as_ref())?.and_then(|from| addresses::parse_one(&from).ok());
        let subject = self.expand_optional(command.message.as_ref())?.or(mailto.subject);
        let all = &mut self.effects.notifications;
        for to in mailto.to {
            if all.iter().all(|other| other.to != to) {
                all.push(Notification {
                    to,
                    from: from.clone(),
                    importance,
                    subject: subject.clone(),
                    body: mailto.body.clone(),
                });
            }
            if all.len() > MAX_NOTIFICATIONS {
                return Err(format!("at most {MAX_NOTIFICATIONS} addresses may be notified of a message"));
            }
        }
        Ok(())
    }

    pub(super) fn reject(&mut self, reason: &Text, as_ascii: bool) -> Result<(), String> {
        let Outcome { copies, redirects, has_denied_redirect, reject, vacation, .. } = &self.outcome;
        let has_redirect = *has_denied_redirect || !redirects.is_empty();
        if !copies.is_empty() || has_redirect || reject.is_some() || vacation.is_some() {
            return Err(
                "reject cannot be combined with keep, fileinto, redirect, vacation or reject".to_owned()
            );
        }
        let reason = self.expand(reason)?;
        self.outcome.reject = Some(if as_ascii { ascii_reason(&reason) } else { reason });
        self.implicit_keep = false;
        Ok(())
    }

    pub(super) fn vacation(&mut self, command: &VacationCommand) -> Result<(), String> {
        self.require_no_reject("vacation")?;
        // RFC 5230 4.7.
        if self.outcome.vacation.is_some() {
            return Err("vacation may run only once for a message".to_owned());
        }
        // RFC 5230 4.3: an invalid address is ignored.
        let from =
            self.expand_optional(command.from.as_ref())?.and_then(|from| addresses::parse_one(&from).ok());
        self.outcome.vacation = Some(Vacation {
            seconds: command.seconds,
            subject: self.expand_optional(command.subject.as_ref())?,
            from,
            addresses: self.expand_all(&command.addresses)?,
            mime: command.mime,
            handle: self.expand(&command.handle)?,
            text: self.expand(&command.reason)?,
        });
        Ok(())
    }

    pub(super) fn set(
        &mut self,
        variable: &Variable,
        modifiers: &[Modifier],
        value: &Text,
    ) -> Result<(), String> {
        let value = modifiers.iter().fold(self.expand(value)?, |value, modifier| modifier.apply(value));
        self.assign(variable, &value);
        Ok(())
    }

    pub(super) fn parse_flags(&mut self, lists: &[String]) -> Result<Vec<String>, String> {
        self.budget.spend(lists.iter().map(|list| list.len() * FLAG_WORK).sum())?;
        Ok(flags::parse(lists))
    }

    pub(super) fn change_flags(
        &mut self,
        change: FlagChange,
        variable: Option<&Variable>,
        lists: &[Text],
    ) -> Result<(), String> {
        let current = variable.map_or(self.flags.as_str(), |variable| self.value(variable)).to_owned();
        let given = self.expand_all(lists)?.join(" ");
        let changed = match change {
            FlagChange::Set => self.parse_flags(&[given])?,
            FlagChange::Add => self.parse_flags(&[current, given])?,
            FlagChange::Remove => {
                let (mut kept, removed) = (self.parse_flags(&[current])?, self.parse_flags(&[given])?);
                kept.retain(|flag| !flags::contains(&removed, flag));
                kept
            }
        };
        match variable {
            Some(variable) => self.assign(variable, &changed.join(" ")),
            None => self.flags = changed.join(" "),
        }
        Ok(())
    }
}
