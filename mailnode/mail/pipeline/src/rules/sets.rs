//! Finds the rules for one recipient of a message.

use std::{
    collections::{HashMap, HashSet},
    sync::{Arc, LazyLock},
    time::Duration,
};

use bytes::Bytes;
use parking_lot::RwLock;
use quorumail_access::groups::Groups;
use quorumail_message::{Address, Domain};
use quorumail_proto::{
    admin::{CoveringRule, DomainExtension, MailboxExtension},
    message,
};
use quorumail_sieve::{CompileError, Script};
use quorumail_store::{Directory, ListPart, ListRecord, MailboxRecord, Query, Reply, Resolution};

use crate::probe;

const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// The cache is emptied when it has this many domains.
const MAX_CACHED_DOMAINS: usize = 4096;

/// A compiled rule.
#[derive(Debug)]
pub(super) struct Rule {
    /// `namespace/policy/rule`.
    pub(super) name: String,
    pub(super) policy: String,
    pub(super) is_cluster: bool,
    selects_mailboxes: bool,
    pub(super) is_outgoing: bool,
    pub(super) only_logs: bool,
    pub(super) is_typed: bool,
    /// Whether its script names one of the cluster's own header fields.
    pub(super) tests_marks: bool,
    lapsed_targets: Vec<String>,
    /// A script for a later version may not compile. It then fails like any other.
    pub(super) script: Result<Script, CompileError>,
}

impl Rule {
    /// Whether this address gets no copies, because it has a new holder.
    pub(super) fn has_lapsed(&self, target: &Address) -> bool {
        self.lapsed_targets.contains(&target.key())
    }
}

type Rules = Vec<Arc<Rule>>;

/// One recipient, and the rules that run for it in one direction.
#[derive(Debug, Clone)]
pub(super) struct Case {
    pub(super) recipient: Address,
    /// The values of `envelope "to"`.
    pub(super) names: Vec<String>,
    /// Further values of `envelope "from"`.
    pub(super) senders: Vec<String>,
    /// An address in the namespace whose mail this is.
    pub(super) owner: Address,
    pub(super) is_external: bool,
    /// Whole header fields that the rules see besides those of the message.
    pub(super) marks: String,
    /// The cluster's first.
    pub(super) rules: Rules,
}

impl Case {
    /// For a recipient in a hosted domain; `None` without rules. It is external until the caller knows better.
    pub(super) fn incoming(
        directory: &Directory,
        recipient: &Address,
        mailbox: Option<&MailboxRecord>,
    ) -> Option<Self> {
        let mut rules = covering(directory, recipient, mailbox);
        rules.retain(|rule| !rule.is_outgoing);
        let owner = mailbox.map_or(recipient, |mailbox| &mailbox.address);
        (!rules.is_empty()).then(|| Self::new(directory, recipient, owner, true, rules))
    }

    /// One for each recipient and each member of a list among them; none without rules.
    /// The rules of the `author` that the account sends as apply too. Fails if a list's members cannot be read.
    pub(super) async fn outgoing(
        groups: &Groups,
        directory: &Directory,
        account: &MailboxRecord,
        author: Option<&Address>,
        recipients: &[Address],
    ) -> Result<Vec<Self>, String> {
        let owner = &account.address;
        let mut rules = covering(directory, owner, Some(account));
        if let Some(author) = author.filter(|author| *author != owner) {
            let mailbox = directory.owner(author).or_else(|| directory.subaddress_owner(author));
            merge(&mut rules, covering(directory, author, mailbox.as_deref()));
        }
        rules.retain(|rule| rule.is_outgoing);
        let mut cases = Vec::new();
        if rules.is_empty() {
            return Ok(cases);
        }
        for to in recipients {
            let is_external =
                |address: &Address| !directory.share_namespace(address.domain(), owner.domain());
            let members = Box::pin(members(groups, directory, to, owner)).await?;
            let mut case = Self::new(
                directory,
                to,
                owner,
                is_external(to) || members.iter().any(is_external),
                rules.clone(),
            );
            case.add_sender(directory, Some(owner));
            case.add_sender(directory, author.filter(|author| *author != owner));
            for member in &members {
                let names = [names(directory, member, owner), case.names.clone()].concat();
                cases.push(Self { names, is_external: is_external(member), ..case.clone() });
            }
            cases.push(case);
        }
        Ok(cases)
    }

    /// Lets conditions on the sender match the mailbox behind this address.
    pub(super) fn add_sender(&mut self, directory: &Directory, sender: Option<&Address>) {
        if let Some(sender) = sender {
            self.senders.extend(names(directory, sender, &self.owner));
        }
    }

    fn new(
        directory: &Directory,
        recipient: &Address,
        owner: &Address,
        is_external: bool,
        rules: Rules,
    ) -> Self {
        let (names, senders) = (names(directory, recipient, owner), Vec::new());
        let (recipient, owner) = (recipient.clone(), owner.clone());
        Self { recipient, names, senders, owner, is_external, marks: String::new(), rules }
    }
}

/// Whether rules cover `next` that do not cover `first`.
pub(crate) fn has_further_policies(
    directory: &Directory,
    next: &MailboxRecord,
    first: &MailboxRecord,
) -> bool {
    let [next_rules, known] =
        [next, first].map(|mailbox| covering(directory, &mailbox.address, Some(mailbox)));
    next_rules.iter().any(|rule| known.iter().all(|other| other.name != rule.name))
        // In another namespace, `external` has another meaning.
        || !(next_rules.is_empty() || directory.share_namespace(next.address.domain(), first.address.domain()))
}

/// An address, followed by the current and previous addresses of its mailbox or list.
fn names(directory: &Directory, address: &Address, owner: &Address) -> Vec<String> {
    let own = match directory.resolve(address) {
        // The aliases of another namespace are not for these rules to see.
        _ if !directory.share_namespace(address.domain(), owner.domain()) => Vec::new(),
        Resolution::Mailbox(mailbox) => {
            [vec![mailbox.address.clone()], directory.previous_addresses(&mailbox)].concat()
        }
        Resolution::List(list, ListPart::Post) => vec![list.address.clone()],
        _ => Vec::new(),
    };
    let mut names = vec![address.to_string()];
    for own in own {
        names.push(own.to_string());
        names
            .extend(directory.previous_domains(own.domain()).iter().map(|domain| own.at(domain).to_string()));
    }
    names.dedup();
    names
}

/// The members of a list in the owner's namespace, and of such lists within it.
async fn members(
    groups: &Groups,
    directory: &Directory,
    recipient: &Address,
    owner: &Address,
) -> Result<Vec<Address>, String> {
    let (mut open, mut seen, mut found) = (vec![recipient.clone()], HashSet::new(), Vec::new());
    while let Some(address) = open.pop() {
        if let Resolution::List(list, ListPart::Post) = directory.resolve(&address)
            && directory.share_namespace(address.domain(), owner.domain())
        {
            let joined = joined(groups, directory, &list).await?;
            let all = list.members.iter().map(|member| &member.address).chain(&joined);
            for member in all.filter(|member| seen.insert(member.key())) {
                open.push(member.clone());
                found.push(member.clone());
            }
        }
    }
    Ok(found)
}

/// The members that the resource does not declare: they have subscribed, or an owner has added them.
async fn joined(groups: &Groups, directory: &Directory, list: &ListRecord) -> Result<Vec<Address>, String> {
    let reply = groups.query(Groups::group(list.partition), &Query::Subscribers(list.id), READ_TIMEOUT).await;
    let unread =
        |cause: &dyn std::fmt::Display| format!("failed to read the members of {}: {cause}", list.address);
    let Reply::Subscribers(all) = reply.map_err(|error| unread(&error))? else {
        return Err(unread(&"the partition returned an unexpected response type"));
    };
    let current = directory.current_subscribers(list, all).into_iter();
    Ok(current.filter(|one| one.joined.is_some() && one.left.is_none()).map(|one| one.address).collect())
}

/// The rules that may copy the mail of an address, by name and with each target. `None` depends on variables.
pub(crate) fn copy_targets(
    directory: &Directory,
    address: &Address,
    mailbox: Option<&MailboxRecord>,
) -> Vec<(String, Option<Address>)> {
    let rules = covering_with_aliases(directory, address, mailbox);
    let mut targets = Vec::new();
    for rule in rules.iter().filter(|rule| !rule.only_logs) {
        let all = rule.script.iter().flat_map(Script::redirect_targets);
        let current = all.filter(|to| to.as_ref().is_none_or(|to| !rule.has_lapsed(to)));
        targets.extend(current.map(|to| (rule.name.clone(), to)));
    }
    targets
}

/// The rules that run on the mail of a mailbox, under any of its addresses.
pub fn covering_rules(directory: &Directory, mailbox: &MailboxRecord) -> Vec<CoveringRule> {
    let rules = covering_with_aliases(directory, &mailbox.address, Some(mailbox));
    let describe = |rule: &Arc<Rule>| {
        message!(CoveringRule {
            name: rule.name.clone(),
            outgoing: rule.is_outgoing,
            log_only: rule.only_logs
        })
    };
    rules.iter().map(describe).collect()
}

fn covering_with_aliases(directory: &Directory, address: &Address, mailbox: Option<&MailboxRecord>) -> Rules {
    let mut rules = covering(directory, address, mailbox);
    for alias in mailbox.iter().flat_map(|mailbox| &mailbox.aliases) {
        merge(&mut rules, covering(directory, alias, mailbox));
    }
    rules
}

/// The rules for an address and its mailbox, which may be in another domain.
fn covering(directory: &Directory, address: &Address, mailbox: Option<&MailboxRecord>) -> Rules {
    let mut rules = of_domain(directory, address.domain());
    if let Some(mailbox) = mailbox.filter(|mailbox| mailbox.address.domain() != address.domain()) {
        merge(&mut rules, of_domain(directory, mailbox.address.domain()));
    }
    if rules.is_empty() {
        return rules;
    }
    let extension = mailbox.map(|mailbox| directory.extension(mailbox.id)).unwrap_or_default();
    let settings = MailboxExtension::from_extension(&extension);
    // No policy selects a probe's mailbox, unlike a Mailbox that borrows such a name.
    let is_probe = settings.policies.is_empty() && probe::is_mailbox(directory, address);
    rules.retain(|rule| {
        !is_probe && (!rule.selects_mailboxes || settings.rule_policies.contains(&rule.policy))
    });
    rules
}

fn merge(rules: &mut Rules, mut more: Rules) {
    more.retain(|rule| rules.iter().all(|known| known.policy != rule.policy));
    rules.append(&mut more);
    rules.sort_by_key(|rule| !rule.is_cluster);
}

/// Compiles the rules once for each version of the domain's settings.
fn of_domain(directory: &Directory, domain: &Domain) -> Rules {
    static CACHE: LazyLock<RwLock<HashMap<Domain, (Bytes, Rules)>>> = LazyLock::new(RwLock::default);
    let Some(record) = directory.domain(domain) else { return Vec::new() };
    let extension = directory.domain_extension(&record.domain);
    if extension.is_empty() {
        return Vec::new();
    }
    if let Some((_, rules)) = CACHE.read().get(&record.domain).filter(|(source, _)| *source == extension) {
        return rules.clone();
    }
    let mut rules = Rules::new();
    for set in DomainExtension::from_extension(&extension).rule_sets {
        for rule in &set.rules {
            rules.push(Arc::new(Rule {
                name: format!("{}/{}", set.policy, rule.name),
                policy: set.policy.clone(),
                is_cluster: set.is_cluster,
                selects_mailboxes: set.selects_mailboxes,
                is_outgoing: rule.outgoing,
                only_logs: rule.log_only,
                is_typed: rule.typed,
                tests_marks: rule.sieve.to_ascii_lowercase().contains("x-quorumail-"),
                lapsed_targets: set.lapsed_targets.clone(),
                script: quorumail_sieve::compile_rule(&rule.sieve),
            }));
        }
    }
    let mut cache = CACHE.write();
    if cache.len() >= MAX_CACHED_DOMAINS {
        cache.clear();
    }
    cache.insert(record.domain.clone(), (extension, rules.clone()));
    rules
}
