//! Whom a message is for, where answers to it go, and whether its author logged in.

use mail_parser::{AddressList, Message};
use quorumail_crds::mailinglist::PostingPolicy;
use quorumail_message::{Address, list};

use super::{
    IgnoreReason,
    incoming::{Incoming, field},
    opening::without_subaddress,
};
use crate::{Desk, DeskError, DeskResources, outbox};

/// Addresses that are read of one header field.
const MAX_ADDRESSES: usize = 100;

/// Addresses are in lower case.
#[derive(Debug, Default)]
pub(super) struct Addressing {
    to: Vec<String>,
    cc: Vec<String>,
    /// The list that a person has posted the message to.
    list: Option<String>,
    pub(super) reply_to: Option<String>,
    /// Whether it was submitted with a login, for which the mailnodes check From.
    pub(super) is_submitted: bool,
    /// Whether To or Cc leads to the desk. Set by [`resolve`], like `others`.
    pub(super) names_desk: bool,
    /// The other people in To and Cc.
    pub(super) others: Vec<String>,
}

impl Addressing {
    pub(super) fn read(message: &Message<'_>, header: &[u8]) -> Self {
        let all = |field: Option<AddressList<'_>>| -> Vec<String> {
            let parsed = field
                .into_iter()
                .flat_map(|field| field.mailboxes())
                .filter_map(|one| Address::parse_foreign(one.address()?).ok());
            parsed
                .map(|address| address.key())
                .filter(|address| outbox::is_address(address))
                .take(MAX_ADDRESSES)
                .collect()
        };
        let post = field(header, "List-Post").filter(|_| !list::is_automatic(header)).unwrap_or_default();
        // The topmost Received field is the mailnode's own, and RFC 3848 marks a login in it.
        let received = field(header, "Received").unwrap_or_default();
        let words: Vec<_> = received.split_whitespace().collect();
        let clause = words.windows(5).find(|words| matches!(words, ["by", _, "with", _, "id"]));
        Self {
            to: all(message.to()),
            cc: all(message.cc()),
            reply_to: all(message.reply_to()).into_iter().next(),
            list: post
                .split_once("<mailto:")
                .and_then(|(_, rest)| rest.split(['>', '?']).next())
                .map(str::to_owned),
            is_submitted: clause
                .is_some_and(|words| matches!(words[3], "esmtpa" | "esmtpsa" | "utf8smtpa" | "utf8smtpsa")),
            ..Self::default()
        }
    }

    /// Replaces each alias of a list with the list's address, which is the one in List-Post.
    fn replace_list_aliases(&mut self, resources: &DeskResources) {
        // A list can ask for an alias that it does not get.
        let is_mailbox = |address: &String| {
            resources
                .mailboxes
                .iter()
                .any(|one| one.spec.address == *address || one.spec.aliases.contains(address))
        };
        for list in &resources.lists {
            let aliases = list.spec_extension.aliases.clone();
            for address in self.to.iter_mut().chain(&mut self.cc).chain(&mut self.reply_to) {
                if aliases.contains(address) && !is_mailbox(address) {
                    address.clone_from(&list.spec.address);
                }
            }
        }
    }
}

/// Separates the desk's own addresses from people, and accepts mail through a group address as a request.
pub(super) async fn resolve(desk: &Desk, mail: &mut Incoming) -> Result<(), DeskError> {
    let (resources, addressing) = (desk.platform.desk_resources().await?, &mut mail.addressing);
    addressing.replace_list_aliases(&resources);
    let group = addressing.list.as_ref().filter(|list| is_group(desk, &resources, list));
    mail.ignore.take_if(|reason| *reason == IgnoreReason::List && group.is_some() && !mail.sender.is_empty());
    let leads_here = |address: &String| is_desk(desk, &resources, address) || group == Some(address);
    let is_other = |address: &String| {
        !leads_here(address)
            && *address != mail.sender
            && addressing.list.as_ref() != Some(address)
            && resources.list(address).is_none()
    };
    addressing.names_desk = addressing.to.iter().chain(&addressing.cc).any(leads_here);
    // Otherwise, To has an address that forwards to the desk.
    let to = addressing.to.iter().filter(|_| addressing.names_desk);
    addressing.others = to.chain(&addressing.cc).filter(|address| is_other(address)).cloned().collect();
    addressing.reply_to.take_if(|address| !is_other(address));
    Ok(())
}

fn is_desk(desk: &Desk, resources: &DeskResources, address: &str) -> bool {
    let address = without_subaddress(address);
    address == desk.address()
        || resources.mailbox(desk.address()).is_some_and(|own| own.spec.aliases.contains(&address))
}

/// A list that names the desk as a member, or a group of an own domain on a legacy server. A list that merely selects
/// every mailbox is none.
fn is_group(desk: &Desk, resources: &DeskResources, address: &str) -> bool {
    match resources.list(address) {
        Some(list) => {
            list.posting() != PostingPolicy::Owners
                && list.spec.members.iter().any(|one| is_desk(desk, resources, &one.address))
        }
        None => {
            resources.domains.iter().any(|domain| address.rsplit('@').next() == Some(&domain.spec.domain))
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::{Value, json};

    use super::*;

    fn parse<T: serde::de::DeserializeOwned>(kind: &str, spec: &Value) -> T {
        let metadata = json!({"name": "a", "namespace": "mail"});
        let all =
            json!({"apiVersion": "quorumail.io/v1alpha1", "kind": kind, "metadata": metadata, "spec": spec});
        serde_json::from_value(all).unwrap()
    }

    #[test]
    fn an_alias_of_a_list_counts_as_the_list_unless_a_mailbox_has_it() {
        let mut resources =
            DeskResources::new(Arc::new(parse("MailCluster", &json!({"hostname": "mail.x.org"}))));
        let spec = json!({"address": "help@x.org", "aliases": ["it@x.org", "ann@x.org"]});
        resources.lists.push(Arc::new(parse("MailingList", &spec)));
        resources.mailboxes.push(Arc::new(parse("Mailbox", &json!({"address": "ann@x.org"}))));
        let mut addressing = Addressing {
            to: vec!["it@x.org".to_owned()],
            cc: vec!["ann@x.org".to_owned(), "it@x.org".to_owned()],
            reply_to: Some("it@x.org".to_owned()),
            ..Addressing::default()
        };
        addressing.replace_list_aliases(&resources);
        assert_eq!(addressing.to, ["help@x.org"]);
        assert_eq!(addressing.cc, ["ann@x.org", "help@x.org"]);
        assert_eq!(addressing.reply_to.as_deref(), Some("help@x.org"));
    }
}
