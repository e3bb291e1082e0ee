//! Accounts: directory changes in batches, the listing for resynchronisation, usage.

use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
};

use bytes::Bytes;
use futures::StreamExt as _;
use quorumail_access::{
    auth::Authenticator,
    groups::{self, CommandFailure, DIRECTORY, Groups},
};
use quorumail_authentication::{Algorithm, SigningKey};
use quorumail_consensus::GroupId;
use quorumail_message::{Address, AddressError, Domain, list::MAX_LIST_LOCAL};
use quorumail_proto::{
    MailboxSettings,
    admin::{
        self, DirectoryChange, DirectoryEntry, DirectoryResult, DomainEntry, ExtendedChange, ListEntry,
        MailboxEntry, directory_change::Change, directory_entry::Entry, directory_result::Code,
    },
};
use quorumail_settings::{
    filter_policy, legacy_route,
    levels::{hold_back, listed_revision},
};
use quorumail_store::{
    ACCOUNTS_LEVEL, Applied, Directory, DkimAlgorithm, DkimKey, DomainRecord, FORWARDING_LEVEL, FilterPolicy,
    ListId, ListMember, ListRecord, ListRole, ListSecret, MailboxId, MailboxRecord, Op, PartitionId, Posting,
    Query, RESTORING_LEVEL, RETIRING_LEVEL, Refusal, Reply, StsMode, Subscription, TAGGED_LEVEL, Timestamp,
};
use tonic::Status;

use crate::{
    TIMEOUT, failed,
    gaps::{Gaps, unreadable_partition},
    unreadable,
};

/// Changes on their way at a time. They share disk writes, so that many accounts take little longer than one.
const AT_ONCE: usize = 64;
/// Mailboxes whose usage one query asks for.
const USAGE_BATCH: usize = 1000;

/// A change that was understood.
struct Planned {
    op: Op,
    /// The settings of a mailbox that go into the extension of its record.
    remainder: MailboxSettings,
    /// The rest of the record's extension: a domain's legacy route, and the additional settings.
    extension: Vec<u8>,
    /// Names it touches: changes that share one are made one after the other.
    touches: Vec<String>,
    /// Whether it changes domains, on which changes of mailboxes depend.
    domains: bool,
}

/// Applies the changes; as if in order, though those that do not touch the same names go together.
pub(crate) async fn apply(groups: &Groups, changes: Vec<ExtendedChange>) -> Vec<DirectoryResult> {
    if let Err(failure) = groups.founding(TIMEOUT).await {
        return vec![result(Code::Unavailable, failure.to_string(), 0); changes.len()];
    }
    let now = groups::now();
    let mut results: Vec<Option<DirectoryResult>> = vec![None; changes.len()];
    let mut round: Vec<(usize, Planned)> = Vec::new();
    let mut touched: HashSet<String> = HashSet::new();
    let mut held_back = Vec::new();
    for (index, mut change) in changes.into_iter().enumerate() {
        let validity = change.validate();
        if change.hold_back(groups.consensus.level()) {
            held_back.push(index);
        }
        let ExtendedChange { change, extension, .. } = change;
        let planned = validity.and_then(|()| plan(change.unwrap_or_default(), now, groups.partition_count()));
        match planned.and_then(|planned| extended(planned, extension)) {
            Err(reason) => results[index] = Some(result(Code::Invalid, reason, 0)),
            Ok(planned) => {
                let waits = round.first().is_some_and(|(_, first)| first.domains != planned.domains)
                    || planned.touches.iter().any(|name| touched.contains(name));
                if waits {
                    make(groups, std::mem::take(&mut round), &mut results).await;
                    touched.clear();
                }
                touched.extend(planned.touches.iter().cloned());
                round.push((index, planned));
            }
        }
    }
    make(groups, round, &mut results).await;
    let mut results: Vec<DirectoryResult> =
        results.into_iter().map(|result| result.expect("every change has been planned or refused")).collect();
    held_back.into_iter().for_each(|index| results[index].report_held_back());
    results
}

/// Adds the additional settings to a change.
fn extended(mut planned: Planned, extension: Vec<u8>) -> Result<Planned, String> {
    if matches!(planned.op, Op::PutArchivedList { .. }) {
        for alias in admin::ListExtension::from_extension(&extension).aliases {
            planned.touches.push(address(&alias)?.key());
        }
    }
    planned.extension.extend(extension);
    Ok(planned)
}

/// Makes changes that do not depend on each other.
async fn make(groups: &Groups, round: Vec<(usize, Planned)>, results: &mut [Option<DirectoryResult>]) {
    let mut made = futures::stream::iter(round)
        .map(|(index, planned)| async move { (index, make_one(groups, planned).await) })
        .buffer_unordered(AT_ONCE);
    while let Some((index, result)) = made.next().await {
        results[index] = Some(result);
    }
}

async fn make_one(
    groups: &Groups,
    Planned { op, mut remainder, mut extension, .. }: Planned,
) -> DirectoryResult {
    let level = groups.consensus.level();
    if matches!(op, Op::RetireList { .. }) && level < RETIRING_LEVEL {
        return not_yet("a mailing list can be deleted", 0);
    }
    if !remainder.holder.is_empty() && level < ACCOUNTS_LEVEL {
        // Nothing is put, since that would revive the previous holder's mailbox.
        return result(Code::Unavailable, not_yet("a mailbox with a holder is created", 0).message, 0);
    }
    let (op, mut lacks) = at_level(op, &mut remainder, level);
    if level < ACCOUNTS_LEVEL && !std::mem::take(&mut extension).is_empty() {
        lacks = Some("legacyRoute takes effect");
    }
    let extension = [remainder.to_extension(), extension].concat();
    let mailbox = match &op {
        Op::PutMailbox { record, .. } | Op::PutForwardingMailbox { record, .. } => {
            Some(record.address.clone())
        }
        _ => None,
    };
    let mut made = propose(groups, op, &extension, remainder.legal_hold).await;
    if let Some(address) = mailbox.filter(|_| made.code() == Code::Conflict) {
        match Box::pin(crate::former_holder::lock(groups, &address, &remainder.holder)).await {
            Ok(None) | Err(CommandFailure::Refused(_)) => {}
            Ok(Some(advice)) => made.message = advice,
            Err(CommandFailure::Unavailable(reason)) => return result(Code::Unavailable, reason, 0),
        }
    }
    match lacks {
        Some(start) if made.code() == Code::Ok => not_yet(start, made.partition),
        _ => made,
    }
}

fn not_yet(start: &str, partition: u32) -> DirectoryResult {
    let end = "only after every mailnode runs this version; `quorumail status` shows which one does not";
    result(Code::NotYet, format!("{start} {end}"), partition)
}

/// The part of a change that every node supports at this format level, and the start of a message about the rest. The
/// revision of a partial change differs from the desired one, so the operator sends the change again.
fn at_level(mut op: Op, remainder: &mut MailboxSettings, level: u32) -> (Op, Option<&'static str>) {
    let lacks = match &mut op {
        Op::PutMailbox { record, .. } | Op::PutForwardingMailbox { record, .. } => {
            hold_back(record, remainder, level)
        }
        Op::PutSigningDomain { record, .. } if level < TAGGED_LEVEL && !record.filters.is_empty() => {
            record.filters = FilterPolicy::default();
            record.revision.push('-');
            Some("filters take effect")
        }
        _ => None,
    };
    match op {
        Op::PutForwardingMailbox { mut record, partitions, .. } if level < FORWARDING_LEVEL => {
            record.revision.push('-');
            (Op::PutMailbox { record, partitions }, Some("forwarding starts"))
        }
        op => (op, lacks),
    }
}

/// Says for how many seconds accounts may come; zero: all are there. Before all nodes know the command it is proposed only where there is no
/// domain yet: such a cluster is new, and so are its nodes.
pub(crate) async fn expect(groups: &Groups, seconds: u64) -> Result<(), Status> {
    groups.founding(TIMEOUT).await.map_err(failed)?;
    groups.directory_is_current().await.map_err(unreadable)?;
    let directory = groups.directory();
    let is_expecting = directory.expected().is_some();
    if seconds == 0 && !is_expecting {
        return Ok(());
    }
    if !is_expecting && !directory.domains().is_empty() && groups.consensus.level() < RESTORING_LEVEL {
        return Err(Status::unimplemented(
            "mail for unknown recipients is deferred only after every mailnode runs this version; `quorumail \
             status` shows which one does not",
        ));
    }
    let millis = i64::try_from(seconds.saturating_mul(1000)).unwrap_or(i64::MAX);
    let until = (seconds > 0).then(|| groups::now().plus_millis(millis));
    let told =
        groups.propose(DIRECTORY, groups::random_command(), Op::ExpectAccounts(until), Bytes::new(), TIMEOUT);
    told.await.map(drop).map_err(failed)
}

async fn propose(groups: &Groups, mut op: Op, extension: &[u8], legal_hold: bool) -> DirectoryResult {
    match &mut op {
        Op::PutMailbox { record, .. } | Op::PutForwardingMailbox { record, .. } => {
            record.partition = groups.new_account_partition();
        }
        Op::PutArchivedList { record, .. } => record.partition = groups.new_account_partition(),
        _ => {}
    }
    let opens: Option<fn(MailboxId) -> Op> = match op {
        Op::PutMailbox { .. } | Op::PutForwardingMailbox { .. } => Some(Op::OpenMailbox),
        Op::PutArchivedList { archive: true, .. } => Some(|id| Op::OpenArchive(ListId(id.0))),
        _ => None,
    };
    let is_mailbox = matches!(op, Op::PutMailbox { .. } | Op::PutForwardingMailbox { .. });
    let deletes = matches!(op, Op::DeleteDomain(_) | Op::DeleteMailbox { .. } | Op::RetireList { .. });
    match groups.propose_extended(op, extension, TIMEOUT).await {
        Ok(Applied::Mailbox { id, partition }) => match opens {
            Some(op) => {
                if legal_hold && let Err(error) = crate::retained::place_hold(groups, id, partition).await {
                    return result(
                        Code::Unavailable,
                        format!("the legal hold could not be placed: {error}"),
                        partition.0,
                    );
                }
                if is_mailbox {
                    let years = admin::MailboxExtension::from_extension(extension).keep_years;
                    if let Err(error) = crate::keep::copy(groups, (id, partition), years, 0).await {
                        let text = format!("the keep period could not be set: {error}");
                        return result(Code::Unavailable, text, partition.0);
                    }
                }
                open(groups, op(id), partition).await
            }
            None => result(Code::Ok, String::new(), partition.0),
        },
        Ok(_) => result(Code::Ok, String::new(), 0),
        // Already so.
        Err(CommandFailure::Refused(Refusal::NotFound(_))) if deletes => result(Code::Ok, String::new(), 0),
        Err(CommandFailure::Refused(refusal)) => {
            let code = match refusal {
                Refusal::Conflict(_) | Refusal::AlreadyExists(_) => Code::Conflict,
                Refusal::NotFound(_) | Refusal::Invalid(_) | Refusal::OverQuota | Refusal::Incomplete => {
                    Code::Invalid
                }
                Refusal::Moving | Refusal::Moved => Code::Unavailable,
            };
            result(code, refusal.to_string(), 0)
        }
        Err(CommandFailure::Unavailable(reason)) => result(Code::Unavailable, reason, 0),
    }
}

/// Makes INBOX and the special-use folders of a mailbox that was put, or of the archive of a list.
async fn open(groups: &Groups, op: Op, partition: PartitionId) -> DirectoryResult {
    let opened =
        groups.propose(Groups::group(partition), groups::random_command(), op, Bytes::new(), TIMEOUT).await;
    match opened {
        Ok(_) => result(Code::Ok, String::new(), partition.0),
        // The account is there; the caller sends the change again, which does no harm.
        Err(error) => {
            result(Code::Unavailable, format!("folders could not be created: {error}"), partition.0)
        }
    }
}

fn result(code: Code, message: String, partition: u32) -> DirectoryResult {
    DirectoryResult { code: code.into(), message, partition }
}

fn plan(change: DirectoryChange, now: Timestamp, partitions: u32) -> Result<Planned, String> {
    let (remainder, extension) = (MailboxSettings::default(), Vec::new());
    match change.change.ok_or("the change is empty")? {
        Change::PutDomain(put) => {
            let sts = match put.sts_mode() {
                admin::StsMode::None => None,
                admin::StsMode::Testing => Some(StsMode::Testing),
                admin::StsMode::Enforce => Some(StsMode::Enforce),
            };
            let record = DomainRecord {
                domain: domain(&put.domain)?,
                aliases: put.aliases.iter().map(|alias| domain(alias)).collect::<Result<_, _>>()?,
                catch_all: match put.catch_all.as_str() {
                    "" => None,
                    text => Some(address(text)?),
                },
                filters: filter_policy::from_proto(put.filters)?,
                revision: put.revision,
            };
            let extension = legacy_route::to_extension(put.legacy_route)?;
            let keys = put.dkim_keys.into_iter().map(dkim_key).collect::<Result<Vec<_>, _>>()?;
            let names = std::iter::once(&record.domain).chain(&record.aliases);
            let touches = names.map(|name| name.as_str().to_owned()).collect();
            Ok(Planned {
                op: Op::PutSigningDomain { record, keys, sts },
                remainder,
                extension,
                touches,
                domains: true,
            })
        }
        Change::DeleteDomain(delete) => {
            let domain = domain(&delete.domain)?;
            let touches = vec![domain.as_str().to_owned()];
            Ok(Planned { op: Op::DeleteDomain(domain), remainder, extension, touches, domains: true })
        }
        Change::PutMailbox(put) => {
            let (record, forwarding, remainder) = quorumail_settings::split(put)?;
            let touches = std::iter::once(&record.address).chain(&record.aliases).map(Address::key).collect();
            let op = match forwarding {
                None => Op::PutMailbox { record, partitions },
                Some(forwarding) => Op::PutForwardingMailbox { record, partitions, forwarding },
            };
            Ok(Planned { op, remainder, extension, touches, domains: false })
        }
        Change::PutList(put) => {
            let archive = put.archive;
            let record = mailing_list(put)?;
            let touches = vec![record.address.key()];
            let op = Op::PutArchivedList { record, partitions, archive };
            Ok(Planned { op, remainder, extension, touches, domains: false })
        }
        Change::DeleteList(delete) => {
            let address = address(&delete.address)?;
            let touches = vec![address.key()];
            let purge_at = purge_at(now, delete.keep_seconds);
            Ok(Planned {
                op: Op::RetireList { address, purge_at },
                remainder,
                extension,
                touches,
                domains: false,
            })
        }
        Change::DeleteMailbox(delete) => {
            let address = address(&delete.address)?;
            let touches = vec![address.key()];
            let purge_at = purge_at(now, delete.keep_seconds);
            Ok(Planned {
                op: Op::DeleteMailbox { address, purge_at },
                remainder,
                extension,
                touches,
                domains: false,
            })
        }
    }
}

fn purge_at(now: Timestamp, keep_seconds: u64) -> Timestamp {
    now.plus_millis(i64::try_from(keep_seconds.saturating_mul(1000)).unwrap_or(i64::MAX))
}

fn mailing_list(put: admin::MailingList) -> Result<ListRecord, String> {
    let address = address(&put.address)?;
    if address.local().len() > MAX_LIST_LOCAL {
        return Err(format!("the local part of list {address} is longer than {MAX_LIST_LOCAL} characters"));
    }
    if !put.subject_prefix.bytes().all(|byte| (b' '..=b'~').contains(&byte)) {
        return Err(format!("the subject prefix of list {address} is not printable ASCII"));
    }
    let posting = match put.posting() {
        admin::mailing_list::Posting::Moderated => Posting::Moderated,
        admin::mailing_list::Posting::Anyone => Posting::Anyone,
        admin::mailing_list::Posting::Owners => Posting::Owners,
        admin::mailing_list::Posting::Members | admin::mailing_list::Posting::Unspecified => Posting::Members,
    };
    let subscription = match put.subscription() {
        admin::mailing_list::Subscription::Open => Subscription::Open,
        admin::mailing_list::Subscription::Confirm => Subscription::Confirm,
        admin::mailing_list::Subscription::Approve => Subscription::Approve,
        admin::mailing_list::Subscription::Closed | admin::mailing_list::Subscription::Unspecified => {
            Subscription::Closed
        }
    };
    Ok(ListRecord {
        // All three are kept by the state machine where the list is there already.
        id: ListId(0),
        partition: PartitionId(0),
        secret: list_secret(&put.secret)?,
        address,
        members: put.members.into_iter().map(list_member).collect::<Result<_, _>>()?,
        posting,
        subject_prefix: put.subject_prefix,
        reply_to_list: put.reply_to_list,
        subscription,
        max_bytes: put.max_bytes,
        revision: put.revision,
    })
}

fn list_secret(bytes: &[u8]) -> Result<ListSecret, String> {
    match bytes {
        [] => Ok(ListSecret(rand::random())),
        bytes => bytes.try_into().map(ListSecret).map_err(|_| "a list secret must be 32 bytes".to_owned()),
    }
}

fn list_member(member: admin::ListMember) -> Result<ListMember, String> {
    let role = match member.role() {
        admin::list_member::Role::Moderator => ListRole::Moderator,
        admin::list_member::Role::Owner => ListRole::Owner,
        admin::list_member::Role::Member | admin::list_member::Role::Unspecified => ListRole::Member,
    };
    Ok(ListMember { address: address(&member.address)?, role })
}

/// A key is tried before it is kept: one that cannot sign would be found out with the first message only.
fn dkim_key(key: admin::DkimKey) -> Result<DkimKey, String> {
    let (algorithm, signs) = match key.algorithm() {
        admin::dkim_key::Algorithm::Rsa => (DkimAlgorithm::Rsa, Algorithm::Rsa),
        admin::dkim_key::Algorithm::Ed25519 => (DkimAlgorithm::Ed25519, Algorithm::Ed25519),
        admin::dkim_key::Algorithm::Unspecified => {
            return Err(format!("the DKIM key of selector {:?} has no algorithm", key.selector));
        }
    };
    SigningKey::from_pkcs8(&key.selector, signs, &key.private_key).map_err(|error| error.to_string())?;
    Ok(DkimKey { selector: key.selector, algorithm, private: key.private_key.into() })
}

fn address(text: &str) -> Result<Address, String> {
    text.parse().map_err(|error: AddressError| format!("{text:?}: {error}"))
}

fn domain(text: &str) -> Result<Domain, String> {
    text.parse().map_err(|error: AddressError| format!("{text:?}: {error}"))
}

/// The settings of a live or deleted mailbox, without its password hash and revision.
pub(crate) fn settings(directory: &Directory, record: &MailboxRecord) -> MailboxSettings {
    let forwarding = directory.declared_forwarding(record.id);
    quorumail_settings::join(record, forwarding.as_deref(), &directory.extension(record.id))
}

/// Everything in the directory, domains first.
pub(crate) fn list(directory: &Directory) -> Vec<DirectoryEntry> {
    let mailboxes = directory.mailboxes();
    let mut counts: BTreeMap<&Domain, u32> = BTreeMap::new();
    for mailbox in &mailboxes {
        *counts.entry(mailbox.address.domain()).or_default() += 1;
    }
    let domains = directory.domains().into_iter().map(|record| {
        let extension = directory.domain_extension(&record.domain);
        let lacks_extension = MailboxSettings::lacks_extension(&record.revision, &extension);
        let outdated = if lacks_extension || filter_policy::was_dropped(&record.revision, &record.filters) {
            "-"
        } else {
            ""
        };
        Entry::Domain(DomainEntry {
            mailboxes: counts.get(&record.domain).copied().unwrap_or(0),
            domain: record.domain.to_string(),
            revision: format!("{}{outdated}", record.revision),
            aliases: record.aliases.iter().map(ToString::to_string).collect(),
        })
    });
    let entries = mailboxes.iter().map(|record| {
        Entry::Mailbox(MailboxEntry {
            address: record.address.to_string(),
            revision: listed_revision(record, &directory.extension(record.id)),
            partition: record.partition.0,
            aliases: record.aliases.iter().map(ToString::to_string).collect(),
            lists_aliases: true,
            lapsed_shares: directory.lapsed_shares(record).iter().map(Address::key).collect(),
        })
    });
    let lists = directory.lists();
    let lists = lists.iter().map(|record| {
        let extension = directory.list_extension(record.id);
        let outdated = if MailboxSettings::lacks_extension(&record.revision, &extension) { "-" } else { "" };
        Entry::List(ListEntry {
            address: record.address.to_string(),
            revision: format!("{}{outdated}", record.revision),
            partition: record.partition.0,
        })
    });
    domains.chain(entries).chain(lists).map(|entry| DirectoryEntry { entry: Some(entry) }).collect()
}

/// What mailboxes use; all of them when no address is given.
pub(crate) async fn usage(
    groups: &Groups,
    auth: &Authenticator,
    addresses: &[String],
    gaps: &mut Gaps,
) -> Result<Vec<admin::Usage>, Status> {
    let directory = groups.directory();
    let asked: Vec<_> = if addresses.is_empty() {
        directory.mailboxes()
    } else {
        addresses.iter().filter_map(|text| directory.login(&text.parse().ok()?)).collect()
    };
    let mut by_partition: BTreeMap<GroupId, Vec<_>> = BTreeMap::new();
    for record in asked {
        by_partition.entry(Groups::group(record.partition)).or_default().push(record);
    }
    let (partitions, timeout) = (by_partition.keys().copied().collect::<Vec<_>>(), gaps.timeout());
    let ask = |(group, records): (GroupId, Vec<Arc<MailboxRecord>>)| async move {
        let mut usage = Vec::new();
        for records in records.chunks(USAGE_BATCH) {
            let query = Query::Usage(records.iter().map(|record| record.id).collect());
            let reply = groups.query(group, &query, timeout).await;
            let Reply::Usage(found) =
                reply.map_err(|failure| unreadable_partition(groups, group, &failure))?
            else {
                return Err(Status::internal("a partition returned an unexpected response type"));
            };
            usage.extend(records.iter().zip(found).map(|(record, found)| admin::Usage {
                address: record.address.to_string(),
                bytes: found.bytes,
                messages: found.messages,
                partition: record.partition.0,
                last_login: auth.last_login(record.id),
            }));
        }
        Ok(usage)
    };
    let answers = futures::future::join_all(by_partition.into_iter().map(ask)).await;
    let mut usage = Vec::new();
    for (group, answer) in partitions.into_iter().zip(answers) {
        usage.extend(gaps.accept(group, answer)?.unwrap_or_default());
    }
    Ok(usage)
}

#[cfg(test)]
mod tests {
    use quorumail_store::Forwarding;

    use super::*;

    fn at_level(op: Op, level: u32) -> (Op, Option<&'static str>) {
        super::at_level(op, &mut MailboxSettings::default(), level)
    }

    fn put(address: &str, aliases: &[&str]) -> DirectoryChange {
        let aliases = aliases.iter().map(|alias| (*alias).to_owned()).collect();
        let mailbox = admin::Mailbox { address: address.to_owned(), aliases, ..Default::default() };
        DirectoryChange { change: Some(Change::PutMailbox(mailbox)) }
    }

    #[test]
    fn a_change_touches_all_its_names_in_one_form() {
        let planned = plan(put("Alice@Example.org", &["A@example.org"]), groups::now(), 4).unwrap();
        assert_eq!(planned.touches, ["alice@example.org", "a@example.org"]);
        assert!(!planned.domains);
    }

    #[test]
    fn the_aliases_of_a_list_are_checked_and_touched() {
        let touches = |alias: &str| {
            let list = admin::MailingList { address: "all@example.org".to_owned(), ..Default::default() };
            let planned = plan(DirectoryChange { change: Some(Change::PutList(list)) }, groups::now(), 4);
            let extension = admin::ListExtension::replace_aliases(&[], vec![alias.to_owned()]);
            extended(planned.unwrap(), extension).map(|planned| planned.touches)
        };
        assert_eq!(touches("Staff@example.org").unwrap(), ["all@example.org", "staff@example.org"]);
        assert!(touches("staff").is_err());
    }

    #[test]
    fn only_a_mailbox_that_forwards_is_put_as_one() {
        let planned = |forward_to: &[&str]| {
            let forward_to = forward_to.iter().map(|to| (*to).to_owned()).collect();
            let mailbox =
                admin::Mailbox { address: "alice@example.org".to_owned(), forward_to, ..Default::default() };
            let change = DirectoryChange { change: Some(Change::PutMailbox(mailbox)) };
            plan(change, groups::now(), 4).map(|planned| planned.op)
        };
        assert!(matches!(planned(&[]), Ok(Op::PutMailbox { .. })));
        let Ok(Op::PutForwardingMailbox { forwarding, .. }) = planned(&["bob@example.net"]) else { panic!() };
        assert_eq!(forwarding, Forwarding { to: vec!["bob@example.net".parse().unwrap()], keep_copy: false });
        assert!(planned(&["bob"]).is_err());
    }

    #[test]
    fn a_mailbox_keeps_its_mail_until_all_nodes_understand_that_it_forwards() {
        let mailbox = admin::Mailbox {
            address: "alice@example.org".to_owned(),
            forward_to: vec!["bob@example.net".to_owned()],
            revision: "7".to_owned(),
            ..Default::default()
        };
        let change = DirectoryChange { change: Some(Change::PutMailbox(mailbox)) };
        let op = plan(change, groups::now(), 4).unwrap().op;
        let (Op::PutMailbox { record, partitions: 4 }, Some(_)) = at_level(op.clone(), 1) else { panic!() };
        assert_eq!(
            (record.address.to_string().as_str(), record.revision.as_str()),
            ("alice@example.org", "7-")
        );
        assert_eq!(at_level(op.clone(), 2), (op, None));
    }

    #[test]
    fn send_as_waits_until_all_nodes_can_store_it() {
        let mailbox = admin::Mailbox {
            address: "alice@example.org".to_owned(),
            send_as: vec!["team@example.org".to_owned()],
            revision: "7".to_owned(),
            ..Default::default()
        };
        let change = DirectoryChange { change: Some(Change::PutMailbox(mailbox)) };
        let op = plan(change, groups::now(), 4).unwrap().op;
        let (Op::PutMailbox { record, .. }, Some(_)) = at_level(op.clone(), TAGGED_LEVEL - 1) else {
            panic!()
        };
        assert_eq!((record.send_as.len(), record.revision.as_str()), (0, "7-"));
        let (Op::PutMailbox { record, .. }, None) = at_level(op, TAGGED_LEVEL) else { panic!() };
        assert_eq!((record.send_as.len(), record.revision.as_str()), (1, "7"));
    }

    #[test]
    fn filters_wait_until_all_nodes_can_store_them_and_are_put_again_if_an_older_node_dropped_them() {
        let planned = |deny: &str| {
            let filters = Some(admin::FilterPolicy { deny: vec![deny.to_owned()], ..Default::default() });
            let (domain, revision) = ("example.org".to_owned(), "7+filters".to_owned());
            let change = Change::PutDomain(admin::Domain { domain, revision, filters, ..Default::default() });
            plan(DirectoryChange { change: Some(change) }, Timestamp(0), 1).map(|planned| planned.op)
        };
        let put = |level| match at_level(planned("Bad.test").unwrap(), level) {
            (Op::PutSigningDomain { record, .. }, lacks) => (record, lacks.is_some()),
            _ => panic!(),
        };
        let (record, waits) = put(TAGGED_LEVEL - 1);
        assert!(waits && record.revision == "7+filters-");
        assert!(filter_policy::was_dropped("7+filters", &record.filters));
        let (record, waits) = put(TAGGED_LEVEL);
        assert!(!waits && record.filters.deny == ["bad.test"]);
        assert!(!filter_policy::was_dropped(&record.revision, &record.filters));
        assert!(planned("*@bad.test").is_err() && planned("no sender").is_err());
    }

    #[test]
    fn a_mailbox_whose_send_as_an_older_node_dropped_is_listed_as_outdated() {
        let is_current = |revision: &str, send_as: Vec<String>| {
            let (address, revision) = ("alice@example.org".to_owned(), revision.to_owned());
            let put = admin::Mailbox { address, revision, send_as, ..Default::default() };
            let (record, ..) = quorumail_settings::split(put).unwrap();
            listed_revision(&record, &[]) == record.revision
        };
        assert!(is_current("r1-0@tenant", Vec::new()));
        assert!(is_current("r1-0+send-as@tenant", vec!["team@example.org".to_owned()]));
        assert!(!is_current("r1-0+send-as@tenant", Vec::new()));
        assert!(!is_current("r1-0+limit@tenant", Vec::new()));
    }

    #[test]
    fn what_cannot_be_understood_is_told_with_its_text() {
        let error = plan(put("alice", &[]), groups::now(), 4).err().unwrap();
        assert!(error.contains("\"alice\""), "{error}");
        assert!(plan(DirectoryChange { change: None }, groups::now(), 4).is_err());
    }
}
