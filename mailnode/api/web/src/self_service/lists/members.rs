//! The members of a list, as its owners search and change them.

use std::collections::HashMap;

use quorumail_access::groups;
use quorumail_lists::{
    entries::{Kind, MailingListEntry},
    owners::Member,
};
use quorumail_message::{Address, percent};
use quorumail_store::{ListRecord, SubscriberChange, Timestamp};

use super::{Fields, audit, lists, pasted, path_of, role_label};
use crate::portal::{PageError, Visit, format};

const PAGE_SIZE: usize = 50;
/// Characters of an address or a search.
pub(super) const MAX_CHARS: usize = 320;

/// Which members the page shows.
#[derive(Clone)]
pub(super) struct View {
    /// In lower case.
    pub(super) search: String,
    pub(super) only_bouncing: bool,
    /// From 0.
    pub(super) page: usize,
}

/// One page of members.
pub(super) struct Members {
    pub(super) view: View,
    pub(super) rows: Vec<Row>,
    /// All members who have not left.
    pub(super) total: usize,
    /// Of all pages.
    pub(super) found: usize,
    /// Of all members.
    pub(super) bouncing: usize,
    pub(super) previous: Option<String>,
    pub(super) next: Option<String>,
    /// Outside addresses that await approval.
    pub(super) pending: Vec<String>,
}

pub(super) struct Row {
    pub(super) member: Member,
    /// May be empty.
    pub(super) name: String,
    /// Whether it is in no domain of the list's tenant.
    pub(super) is_outside: bool,
    /// `None` for a declared member.
    pub(super) entry: Option<MailingListEntry>,
}

impl View {
    pub(super) fn of(query: &Fields) -> Self {
        Self {
            search: format::one_line(query.get("q"), MAX_CHARS).to_lowercase(),
            only_bouncing: query.has("bouncing"),
            page: query.get("page").parse::<usize>().unwrap_or(1).saturating_sub(1),
        }
    }

    /// The list's page with this search.
    pub(super) fn url(&self, list: &ListRecord, page: usize) -> String {
        let parameters = [
            (!self.search.is_empty()).then(|| format!("q={}", percent::encode(&self.search))),
            self.only_bouncing.then(|| "bouncing=true".to_owned()),
            (page > 0).then(|| format!("page={}", page + 1)),
        ];
        let query = parameters.into_iter().flatten().collect::<Vec<_>>().join("&");
        if query.is_empty() { path_of(list) } else { format!("{}?{query}", path_of(list)) }
    }
}

impl Row {
    pub(super) fn role(&self) -> Option<&'static str> {
        self.member.declared.and_then(role_label)
    }

    pub(super) fn origin(&self) -> String {
        self.entry.as_ref().map_or_else(|| "Declared".to_owned(), MailingListEntry::origin_text)
    }

    pub(super) fn added(&self) -> String {
        self.entry.as_ref().map(added_at).unwrap_or_default()
    }

    pub(super) fn initial(&self) -> String {
        let first =
            self.name.chars().chain(self.member.address.local().chars()).find(|c| c.is_alphanumeric());
        first.into_iter().flat_map(char::to_uppercase).collect()
    }
}

/// Empty if it is not recorded.
pub(super) fn added_at(entry: &MailingListEntry) -> String {
    if entry.at == 0 { String::new() } else { format::time(Timestamp(entry.at)) }
}

/// The members with their names and origins.
pub(super) fn rows(
    visit: &Visit,
    list: &ListRecord,
    members: Vec<Member>,
    entries: &[MailingListEntry],
) -> Vec<Row> {
    let directory = visit.portal.groups.directory();
    let origins = entries.iter().filter(|entry| entry.kind() == Kind::Member);
    let origins: HashMap<&str, &MailingListEntry> =
        origins.map(|entry| (entry.address.as_str(), entry)).collect();
    let row = |member: Member| {
        let (address, is_declared) = (&member.address, member.declared.is_some());
        let entry = origins
            .get(address.key().as_str())
            .filter(|_| !is_declared)
            .map(|entry| MailingListEntry::clone(entry));
        // The names of another tenant's users are not the owner's to see.
        let is_colleague = directory.share_namespace(address.domain(), list.address.domain());
        let name = match directory.owner(address).filter(|_| is_colleague) {
            Some(account) => format::one_line(&account.display_name, MAX_CHARS),
            None => entry.as_ref().map(|entry| entry.name.clone()).unwrap_or_default(),
        };
        Row { is_outside: !is_colleague, member, name, entry }
    };
    members.into_iter().map(row).collect()
}

impl Members {
    pub(super) fn new(list: &ListRecord, mut all: Vec<Row>, view: &View, pending: Vec<String>) -> Self {
        let total = all.iter().filter(|row| !row.member.has_left).count();
        let bouncing = all.iter().filter(|row| row.member.is_bouncing).count();
        all.retain(|Row { member, name, .. }| {
            (member.is_bouncing || !view.only_bouncing)
                && (member.address.key().contains(&view.search)
                    || searchable(name).contains(&searchable(&view.search)))
        });
        let (found, last) = (all.len(), all.len().saturating_sub(1) / PAGE_SIZE);
        let page = view.page.min(last);
        Self {
            view: view.clone(),
            rows: all.into_iter().skip(page * PAGE_SIZE).take(PAGE_SIZE).collect(),
            total,
            found,
            bouncing,
            previous: (page > 0).then(|| view.url(list, page - 1)),
            next: (page < last).then(|| view.url(list, page + 1)),
            pending,
        }
    }
}

fn searchable(text: &str) -> String {
    quorumail_text::without_accents(&quorumail_text::fold(text)).into_owned()
}

pub(super) fn not_an_address(text: &str) -> PageError {
    // A full stop before a plain space would end the sentence for the translation.
    let text = format::one_line(text, MAX_CHARS).replace(". ", ".\u{a0}");
    PageError::invalid(format!("\"{text}\" is not a mail address such as name@example.org."))
}

/// The address in a field for one, which may come with a name.
pub(super) fn one_address(text: &str) -> Result<Address, PageError> {
    let named = || pasted::items(text).pop().filter(|_| pasted::is_single(text))?.address();
    text.parse().ok().or_else(named).ok_or_else(|| not_an_address(text))
}

/// Removes or resumes the member with the address `subject`.
pub(super) async fn change(
    visit: &Visit,
    list: &ListRecord,
    action: &str,
    subject: &str,
) -> Result<String, PageError> {
    let who = one_address(subject)?;
    let member = lists(visit).roster(list).await?.members.into_iter().find(|member| member.address == who);
    let member = member.ok_or_else(|| PageError::not_found(format!("{who} is not a member.")))?;
    let (change, action, notice) = match action {
        "resume" => {
            (SubscriberChange::Resume, "list.reinstate", format!("The bounces of {who} are forgotten."))
        }
        _ if member.declared.is_some() => {
            return Err(PageError::invalid("Only your administrator can remove a declared member."));
        }
        _ => (
            SubscriberChange::Leave { listed: false },
            "list.remove",
            format!("{who} is no longer a member."),
        ),
    };
    audit(visit, list, action, vec![who.key()]).await?;
    lists(visit).change(list, groups::random_queue_id(), &who, change).await?;
    Ok(notice)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_address_may_come_with_a_name() {
        for text in ["jo@a.test", "Jo Bloggs <jo@a.test>", "jo@a.test <jo@a.test>"] {
            assert_eq!(one_address(text), Ok("jo@a.test".parse().unwrap()), "{text}");
        }
        assert!(
            one_address("A <a@a.test>, B <b@a.test>").is_err()
                && one_address("a@a.test, B <b@a.test>").is_err()
        );
    }
}
