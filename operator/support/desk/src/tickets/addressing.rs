//! Whom a message is for, where answers to it go, and whether its author logged in.

use mail_parser::Message;
use quorumail_crds::mailinglist::Posting;
use quorumail_message::{Address, list};

use super::{
    IgnoreReason,
    incoming::{Incoming, field},
    opening::without_subaddress,
};
use crate::{Desk, DeskError, Resources, outbox};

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
        let all = |field: Option<&mail_parser::Address<'_>>| -> Vec<String> {
            let parsed = field
                .into_iter()
                .flat_map(|field| field.iter())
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
}

/// Separates the desk's own addresses from people, and accepts mail through a group address as a request.
pub(super) async fn resolve(desk: &Desk, mail: &mut Incoming) -> Result<(), DeskError> {
    let (resources, addressing) = (desk.platform.resources().await?, &mut mail.addressing);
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

fn is_desk(desk: &Desk, resources: &Resources, address: &str) -> bool {
    let address = without_subaddress(address);
    address == desk.address()
        || resources.mailbox(desk.address()).is_some_and(|own| own.spec.aliases.contains(&address))
}

/// A list that names the desk as a member, or a group of an own domain on a legacy server. A list that merely selects
/// every mailbox is none.
fn is_group(desk: &Desk, resources: &Resources, address: &str) -> bool {
    match resources.list(address) {
        Some(list) => {
            list.spec.posting != Posting::Owners
                && list.spec.members.iter().any(|one| is_desk(desk, resources, &one.address))
        }
        None => {
            resources.domains.iter().any(|domain| address.rsplit('@').next() == Some(&domain.spec.domain))
        }
    }
}
