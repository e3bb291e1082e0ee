//! `Contact/suggest`: completes an address from past recipients, address books and colleagues.
//!
//! Past recipients come from the Sent folder, so mail from any client counts. One record caches them with the UID up to
//! which the folder has been read.

use std::{cmp::Reverse, collections::HashSet};

use quorumail_access::mailbox::MailboxError;
use quorumail_message::Address;
use quorumail_store::{Octets, Uid};
use quorumail_text::{fold, search_form};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::{
    account::Account,
    args::{Args, MethodResult},
    call::Call,
    email::{
        headers::{self, NamedAddress},
        stored::{HEADER_DIGEST, blocking},
    },
    error::MethodError,
    records,
};

const KEY: &str = "jmap/contacts";
/// Past recipients that are remembered. With the two limits below they fit into one record.
const MAX_CONTACTS: usize = 500;
const MAX_NAME_BYTES: usize = 100;
const MAX_EMAIL_BYTES: usize = 128;
/// The newest sent messages that one call reads.
const MAX_MESSAGES_READ: usize = 500;
/// Recipients that count in one message, so that a circular does not displace everybody else.
const MAX_RECIPIENTS_READ: usize = 20;
const DEFAULT_LIMIT: usize = 10;
const MAX_LIMIT: usize = 50;
const MAX_TEXT_BYTES: usize = 256;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SuggestArgs {
    account_id: String,
    text: String,
    limit: Option<usize>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct History {
    /// Of the Sent folder.
    uid_validity: u32,
    /// The first UID that has not been read.
    uid_next: u32,
    /// Most recent first.
    contacts: Vec<Contact>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Contact {
    name: Option<String>,
    email: String,
    messages: u32,
}

pub(crate) async fn suggest(call: &mut Call<'_>, args: Args) -> MethodResult {
    let SuggestArgs { account_id, text, limit } = args.parse()?;
    if text.len() > MAX_TEXT_BYTES {
        return Err(MethodError::invalid_arguments(format!("text has at most {MAX_TEXT_BYTES} bytes")));
    }
    call.require_own_account(&account_id).await?;
    let account = call.account(&account_id).await?;
    let past = history(&account).await?.contacts;
    let limit = limit.unwrap_or(DEFAULT_LIMIT).min(MAX_LIMIT);
    let (contacts, groups) = crate::calendar::cards::completions(call, &text).await;
    let list =
        blocking(move || rank(past, contacts, account.jmap.pipeline.colleagues(&account.user), &text, limit))
            .await?;
    Ok(json!({"accountId": account_id, "list": list, "groups": groups}))
}

/// The history, brought up to date with the Sent folder.
async fn history(account: &Account) -> Result<History, MailboxError> {
    let (mailbox, data) = (&account.mailbox, account.mailbox.data());
    let record = data.get(&[KEY]).await?.pop();
    let version = record.as_ref().map_or(0, |record| record.version);
    let mut history: History =
        record.and_then(|record| serde_json::from_slice(&record.value).ok()).unwrap_or_default();
    let Some(sent) = account.folder_by_role("sent").map(|sent| &sent.folder) else { return Ok(history) };
    let first = if history.uid_validity == sent.uid_validity.0 { history.uid_next } else { 1 };
    if first >= sent.uid_next.0 {
        return Ok(history);
    }
    let selection = mailbox.select(&sent.name).await?;
    let newest = selection.uids.iter().rev().flat_map(|(low, high)| (low.0..=high.0).rev());
    let mut uids: Vec<Uid> =
        newest.take_while(|uid| *uid >= first).take(MAX_MESSAGES_READ).map(Uid).collect();
    uids.reverse();
    let mut left = uids.as_slice();
    while !left.is_empty() {
        let found = mailbox.messages(sent.id, left, Octets::Nothing, vec![HEADER_DIGEST]).await?;
        left = &left[found.len().clamp(1, left.len())..];
        history = blocking(move || {
            found.iter().flatten().flat_map(|found| &found.digests).for_each(|header| history.add(header));
            history
        })
        .await?;
    }
    (history.uid_validity, history.uid_next) = (selection.folder.uid_validity.0, selection.folder.uid_next.0);
    // If this fails, or another call was faster, the next call reads what is left.
    drop(data.commit(vec![records::unchanged(KEY, version)], vec![records::put(KEY, &history)]).await);
    Ok(history)
}

impl History {
    /// Counts the recipients of a message.
    fn add(&mut self, header: &[u8]) {
        let recipients = ["To", "Cc", "Bcc"].into_iter().flat_map(|field| headers::addresses(header, field));
        for NamedAddress { name, email } in recipients.take(MAX_RECIPIENTS_READ) {
            if email.len() > MAX_EMAIL_BYTES || Address::parse_foreign(&email).is_err() {
                continue;
            }
            let known = self.contacts.iter().position(|contact| contact.email.eq_ignore_ascii_case(&email));
            let known = known.map(|at| self.contacts.remove(at)).unwrap_or_default();
            let name = name.filter(|name| name.len() <= MAX_NAME_BYTES).or(known.name);
            self.contacts.insert(0, Contact { name, email, messages: known.messages.saturating_add(1) });
        }
        self.contacts.truncate(MAX_CONTACTS);
    }
}

/// Past recipients, the most frequent first, then contacts, and then colleagues by address.
fn rank(
    mut past: Vec<Contact>,
    contacts: Vec<NamedAddress>,
    colleagues: Vec<(String, Address)>,
    text: &str,
    limit: usize,
) -> Vec<NamedAddress> {
    let text = searchable(text);
    let matches = |one: &NamedAddress| {
        matches(&format!("{} {}", one.name.as_deref().unwrap_or_default(), one.email), &text)
    };
    let named = |(name, address): (String, Address)| NamedAddress {
        name: (!name.is_empty()).then_some(name),
        email: address.to_string(),
    };
    let colleagues: Vec<NamedAddress> = contacts
        .into_iter()
        .chain(colleagues.into_iter().map(named))
        .filter(matches)
        .take(2 * limit)
        .collect();
    past.sort_by_key(|contact| Reverse(contact.messages));
    let past = past.into_iter().map(|Contact { name, email, .. }| {
        let colleague = colleagues.iter().find(|colleague| colleague.email.eq_ignore_ascii_case(&email));
        NamedAddress { name: name.or_else(|| colleague?.name.clone()), email }
    });
    let mut listed = HashSet::new();
    let all = past.filter(matches).chain(colleagues.iter().cloned());
    all.filter(|one| listed.insert(one.email.to_lowercase())).take(limit).collect()
}

/// Whether each word of a [`searchable`] text starts a word of `known`.
pub(crate) fn matches(known: &str, text: &str) -> bool {
    let known = searchable(known);
    let starts_word = |at: usize| !known[..at].ends_with(char::is_alphanumeric);
    // Scripts without spaces have no word starts.
    text.split(|c: char| c.is_whitespace() || ",;\"<>()".contains(c))
        .all(|word| known.match_indices(word).any(|(at, _)| starts_word(at) || !word.is_ascii()))
}

/// Without case and accents.
pub(crate) fn searchable(text: &str) -> String {
    search_form(&fold(text)).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frequent_recipients_come_before_colleagues_and_words_match_at_their_start() {
        let suggested = |text: &str| {
            let mut history = History::default();
            for to in ["=?utf-8?q?Bob_M=C3=BCller?= <bob@x.org>", "BOB@x.org, invalid", "billing@y.org"] {
                history.add(format!("To: {to}\r\n\r\n").as_bytes());
            }
            let colleagues =
                ["backup@x.org", "bob@x.org"].map(|email| (String::new(), email.parse().unwrap()));
            let list = rank(history.contacts, Vec::new(), colleagues.into(), text, 10);
            list.into_iter().map(|one| one.email.to_lowercase()).collect::<Vec<_>>()
        };
        assert_eq!(suggested("b"), ["bob@x.org", "billing@y.org", "backup@x.org"]);
        assert_eq!(suggested("mull bo"), ["bob@x.org"]);
        assert_eq!([suggested("ob").len(), suggested("inv").len()], [0, 0]);
    }
}
