//! Lists as their members, moderators and owners see and change them on the account pages.
//!
//! Rights follow the account: all its addresses count, but none that a resource declared for a former holder. The
//! caller checks [`Membership::role`] before it calls a method for moderators or owners.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use quorumail_access::{
    groups::{self, CommandFailure, Groups},
    membership::by_key,
};
use quorumail_events::{Action, Handled};
use quorumail_message::Address;
use quorumail_store::{
    ListRecord, ListRole, MailboxRecord, Op, PostState, QueueId, Resolution, Subscriber, SubscriberChange,
    Subscription,
};

use crate::{
    ListFailure, Lists, TIMEOUT,
    entries::{CONCURRENCY, MailingListEntry, Origin, attribution},
    refused,
};

/// An address that a list declares, or that has joined it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Member {
    /// Here or elsewhere.
    pub address: Address,
    /// The role that the list's resource declares; `None` if it subscribed or was added.
    pub declared: Option<ListRole>,
    /// It is declared, but has unsubscribed.
    pub has_left: bool,
    /// Whether bounces are counted against it.
    pub is_bouncing: bool,
    /// It gets no posts because of them.
    pub is_suspended: bool,
}

/// The members of a list, and those who ask to become one.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Roster {
    /// By [`Address::key`].
    pub members: Vec<Member>,
    /// The subscription requests.
    pub asking: Vec<Address>,
}

/// What an account is to a list.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Membership {
    /// The list.
    pub list: Arc<ListRecord>,
    /// Members of a group cannot leave, and have no choice of delivery.
    pub is_group: bool,
    /// What the account may do on the pages. Accounts of other tenants are never more than members.
    pub role: ListRole,
    /// The address at which it gets posts; `None` unless it is a member.
    pub member: Option<Member>,
    /// Whether its subscription request waits for a moderator.
    pub is_asking: bool,
    /// Whether it may join, or ask to.
    pub may_join: bool,
}

/// What an address is that an owner wants to add.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Candidate {
    /// A mailbox of the list's tenant, by its primary address.
    Colleague(Address),
    /// Its mail leaves the cluster.
    Outside,
    /// It is a member, perhaps by another of its addresses.
    Member,
    /// It is declared and has unsubscribed, which only its user can undo.
    Unsubscribed,
    /// Another list, which would distribute the posts without its owners' consent.
    List,
    /// It is in a domain of another tenant.
    OtherTenant,
    /// It is in a domain of the list's tenant, but no mailbox has it.
    Unknown,
    /// The resource or an owner has banned it.
    Banned,
}

/// An address that an owner adds.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct NewMember {
    /// Of a colleague, the primary one.
    pub address: Address,
    /// May be empty.
    pub name: String,
}

impl NewMember {
    /// A member from its parts.
    pub fn new(address: Address, name: String) -> Self {
        Self { address, name }
    }

    pub(crate) fn added_by(&self, owner: &MailboxRecord) -> MailingListEntry {
        let mut origin = attribution(Origin::Owner, Some(owner));
        origin.name.clone_from(&self.name);
        origin
    }
}

impl Member {
    fn new(
        address: &Address,
        declared: Option<ListRole>,
        known: Option<&Subscriber>,
        is_group: bool,
    ) -> Self {
        // These marks remain from a time when the group was a list.
        let known = known.filter(|_| !is_group);
        Self {
            address: address.clone(),
            declared,
            has_left: known.is_some_and(|known| known.left.is_some()),
            is_bouncing: known.is_some_and(|known| known.bounces > 0 || known.suspended.is_some()),
            is_suspended: known.is_some_and(|known| known.suspended.is_some()),
        }
    }
}

impl Roster {
    fn new(record: &ListRecord, is_group: bool, remembered: &[Subscriber]) -> Self {
        let known = by_key(remembered);
        let joined = remembered.iter().filter(|one| one.joined.is_some()).map(|one| (&one.address, None));
        let declared = record.members.iter().map(|one| (&one.address, Some(one.role)));
        let mut members = BTreeMap::new();
        for (address, role) in joined.chain(declared) {
            let key = address.key();
            let member = Member::new(address, role, known.get(&key).copied(), is_group);
            members.insert(key, member);
        }
        let asking = remembered.iter().filter(|one| one.asked.is_some()).map(|one| one.address.clone());
        Self { members: members.into_values().collect(), asking: asking.collect() }
    }
}

/// The entries that somebody with these addresses has in a list's roster.
fn entries(
    record: &ListRecord,
    is_group: bool,
    names: &[Address],
    known: &HashMap<String, &Subscriber>,
) -> Vec<Member> {
    let entry = |name: &Address| {
        let (declared, known) = (record.member(name).map(|one| one.role), known.get(&name.key()).copied());
        let is_member = declared.is_some() || known.is_some_and(|known| known.joined.is_some());
        is_member.then(|| Member::new(name, declared, known, is_group))
    };
    names.iter().filter_map(entry).collect()
}

impl Membership {
    fn new(
        list: Arc<ListRecord>,
        is_group: bool,
        is_same_tenant: bool,
        names: &[Address],
        remembered: &[Subscriber],
    ) -> Self {
        let own = entries(&list, is_group, names, &by_key(remembered));
        let declared = own.iter().filter_map(|one| one.declared).max();
        // As `policy::recipients` chooses among several addresses.
        let member = own
            .into_iter()
            .filter(|one| !one.has_left)
            .max_by_key(|one| (!one.is_suspended, one.address.key()));
        let is_asking = remembered.iter().any(|one| one.asked.is_some() && names.contains(&one.address));
        let is_open = declared.is_some() || (is_same_tenant && list.subscription != Subscription::Closed);
        Self {
            role: declared.filter(|_| is_same_tenant).unwrap_or(ListRole::Member),
            may_join: is_open && !is_group && !is_asking && member.is_none(),
            list,
            is_group,
            member,
            is_asking,
        }
    }

    /// Whether the account may learn that the list exists.
    fn is_visible(&self) -> bool {
        self.role != ListRole::Member || self.member.is_some() || self.is_asking || self.may_join
    }
}

impl Lists {
    /// What an account is to a list; `None` if the list is none of its business.
    pub async fn membership(
        &self,
        record: Arc<ListRecord>,
        account: &MailboxRecord,
    ) -> Result<Option<Membership>, ListFailure> {
        let directory = self.groups.directory();
        // In an unverified domain, the list means the real holder of the address.
        if account.suspended || directory.is_hidden_from(&account.address, &record.address) {
            return Ok(None);
        }
        let (names, remembered) = self.known_as(&record, &account.address).await?;
        let is_same_tenant = directory.share_namespace(account.address.domain(), record.address.domain());
        let (is_group, remembered) = (directory.is_group(record.id), self.after_renames(remembered));
        Ok(Some(Membership::new(record, is_group, is_same_tenant, &names, &remembered))
            .filter(Membership::is_visible))
    }

    /// All lists of the account's tenant, and others that declare it. Sorted by address.
    pub(crate) fn lists_of(&self, account: &MailboxRecord) -> Vec<Arc<ListRecord>> {
        let directory = self.groups.directory();
        let (names, mut all) = (directory.names(&account.address), directory.lists());
        all.retain(|list| {
            directory.share_namespace(account.address.domain(), list.address.domain())
                || names.iter().any(|name| list.member(name).is_some())
        });
        all.sort_by_cached_key(|list| list.address.key());
        all
    }

    /// The number of held posts in the lists that an account can moderate on the pages, by [`Address::key`].
    pub async fn held_counts(&self, account: &MailboxRecord) -> Result<HashMap<String, usize>, ListFailure> {
        let (directory, mut all) = (self.groups.directory(), self.lists_of(account));
        all.retain(|list| {
            directory.share_namespace(account.address.domain(), list.address.domain())
                && self.is_moderator(list, &account.address)
        });
        let reads: Vec<_> = all.iter().map(|list| self.held_count(list)).collect();
        stream::iter(reads).buffered(CONCURRENCY).try_collect().await
    }

    async fn held_count(&self, record: &ListRecord) -> Result<(String, usize), ListFailure> {
        let posts = self.posts(record).await?;
        Ok((
            record.address.key(),
            posts.iter().filter(|post| matches!(post.state, PostState::Held(_))).count(),
        ))
    }

    /// [`Lists::membership`] for all lists of the account's tenant, and others that declare it. Sorted by address.
    pub async fn memberships(&self, account: &MailboxRecord) -> Result<Vec<Membership>, ListFailure> {
        let reads: Vec<_> =
            self.lists_of(account).into_iter().map(|list| self.membership(list, account)).collect();
        let found: Vec<Option<Membership>> = stream::iter(reads).buffered(CONCURRENCY).try_collect().await?;
        Ok(found.into_iter().flatten().collect())
    }

    /// For moderators and owners.
    pub async fn roster(&self, record: &ListRecord) -> Result<Roster, ListFailure> {
        let remembered = self.after_renames(self.subscribers(record).await?);
        Ok(Roster::new(record, self.groups.directory().is_group(record.id), &remembered))
    }

    /// Subscribes a user who [may join](Membership::may_join), or asks the moderators. Returns whether they are a
    /// member now. The login stands for the confirmation by mail.
    pub async fn join(&self, record: &ListRecord, who: &Address) -> Result<bool, ListFailure> {
        self.check_not_banned(record, who).await?;
        let id = groups::random_queue_id();
        if record.subscription == Subscription::Approve {
            if !self.has_moderator(record).await? {
                let text = format!("list {} has no moderator to approve subscriptions", record.address);
                return Err(refused(550, "5.7.1", text));
            }
            self.change(record, id, who, SubscriberChange::Ask).await?;
            self.notify_of_join_request(record, who, id).await?;
            return Ok(false);
        }
        // The user may have left under a previous address.
        let (names, remembered) = self.known_as(record, who).await?;
        for known in &remembered {
            if known.left.is_some() && names.contains(&known.address) {
                self.change(record, id, &known.address, SubscriberChange::Join { listed: true }).await?;
            }
        }
        self.subscribe(record, who, id, attribution(Origin::AccountPage, None)).await?;
        Ok(true)
    }

    /// What an address is to a list whose owner wants to add it. Fails if it is banned.
    pub async fn candidate(&self, record: &ListRecord, who: &Address) -> Result<Candidate, ListFailure> {
        self.check_not_banned(record, who).await?;
        let remembered = self.after_renames(self.subscribers(record).await?);
        Ok(self.classify(record, who, &by_key(&remembered)))
    }

    /// What each of these addresses is to the list, in their order.
    pub async fn candidates(
        &self,
        record: &ListRecord,
        addresses: &[Address],
    ) -> Result<Vec<Candidate>, ListFailure> {
        let banned = self.banned(record, addresses).await?;
        let remembered = self.after_renames(self.subscribers(record).await?);
        let known = by_key(&remembered);
        let of =
            |who| if banned.contains(&who) { Candidate::Banned } else { self.classify(record, who, &known) };
        Ok(addresses.iter().map(of).collect())
    }

    fn classify(
        &self,
        record: &ListRecord,
        who: &Address,
        known: &HashMap<String, &Subscriber>,
    ) -> Candidate {
        let directory = self.groups.directory();
        // First, so that the result says nothing about another tenant's accounts.
        if directory.is_hosted_for(who, &record.address)
            && !directory.share_namespace(who.domain(), record.address.domain())
        {
            return Candidate::OtherTenant;
        }
        let own = entries(
            record,
            directory.is_group(record.id),
            &directory.names_from(who, &record.address),
            known,
        );
        match directory.resolve_from(who, Some(&record.address)) {
            _ if own.iter().any(|one| !one.has_left) => Candidate::Member,
            _ if !own.is_empty() => Candidate::Unsubscribed,
            Resolution::NotLocal => Candidate::Outside,
            Resolution::List(..) => Candidate::List,
            // Neither a catch-all nor a subaddress counts.
            Resolution::Mailbox(_) | Resolution::NoSuchUser => directory
                .owner(who)
                .map_or(Candidate::Unknown, |owner| Candidate::Colleague(owner.address.clone())),
        }
    }

    /// Adds members that the caller has [checked](Lists::candidates). One that fails does not stop the others.
    pub async fn add_members(
        &self,
        record: &ListRecord,
        owner: &MailboxRecord,
        members: &[NewMember],
    ) -> Result<(), ListFailure> {
        let id = groups::random_queue_id();
        let steps: Vec<_> =
            members.iter().map(|one| self.admit(record, id, &one.address, one.added_by(owner))).collect();
        let results: Vec<_> = stream::iter(steps).buffer_unordered(CONCURRENCY).collect().await;
        results.into_iter().collect()
    }

    /// Admits or refuses a subscription request. For moderators and owners.
    pub async fn answer_request(
        &self,
        record: &ListRecord,
        moderator: &MailboxRecord,
        who: &Address,
        admits: bool,
    ) -> Result<(), ListFailure> {
        let origin = attribution(Origin::Moderator, Some(moderator));
        self.answer(record, who, admits, groups::random_queue_id(), origin).await
    }

    /// Deletes a held post without notifying its author. For moderators and owners.
    pub async fn discard(&self, record: &ListRecord, post: QueueId) -> Result<(), CommandFailure> {
        let (group, op) =
            (Groups::group(record.partition), Op::DecidePost { list: record.id, post, approve: false });
        self.groups.propose(group, groups::random_command(), op, Bytes::new(), TIMEOUT).await?;
        let (to, reason) = (vec![record.address.to_string()], "discarded by a moderator".to_owned());
        Handled { id: post.to_string(), action: Action::Deleted, place: "moderation", to, reason }.record();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use quorumail_store::Timestamp;

    use super::*;
    use crate::testkit::list;

    const LEAVE: SubscriberChange = SubscriberChange::Leave { listed: true };
    const JOIN: SubscriberChange = SubscriberChange::Join { listed: false };

    fn address(name: &str) -> Address {
        format!("{name}@example.org").parse().unwrap()
    }

    fn after(name: &str, changes: &[SubscriberChange]) -> Subscriber {
        let mut subscriber = Subscriber::new(address(name));
        for change in changes {
            subscriber.change(*change, Timestamp(1));
        }
        subscriber
    }

    fn colleague(list: ListRecord, names: &[&str], remembered: &[Subscriber]) -> Membership {
        let names: Vec<Address> = names.iter().copied().map(address).collect();
        Membership::new(Arc::new(list), false, true, &names, remembered)
    }

    #[test]
    fn an_owner_runs_the_list_by_any_address_and_after_unsubscribing() {
        let renamed = colleague(list(), &["caroline", "carol"], &[]);
        assert_eq!((renamed.role, renamed.member.unwrap().address), (ListRole::Owner, address("carol")));
        let left = colleague(list(), &["carol"], &[after("carol", &[LEAVE])]);
        assert_eq!((left.role, left.member, left.may_join), (ListRole::Owner, None, true));
        assert_eq!(colleague(list(), &["dora"], &[after("dora", &[JOIN])]).role, ListRole::Member);
    }

    #[test]
    fn an_account_of_another_tenant_is_at_most_a_member() {
        let foreign = |name: &str| Membership::new(Arc::new(list()), false, false, &[address(name)], &[]);
        let owner = foreign("carol");
        assert_eq!((owner.role, owner.is_visible()), (ListRole::Member, true));
        assert!(!foreign("dora").is_visible());
    }

    #[test]
    fn a_closed_list_is_hidden_except_from_those_whom_it_declares() {
        let closed = || ListRecord { subscription: Subscription::Closed, ..list() };
        assert!(colleague(list(), &["dora"], &[]).may_join);
        assert!(!colleague(closed(), &["dora"], &[]).is_visible());
        assert!(colleague(closed(), &["bob"], &[after("bob", &[LEAVE])]).may_join);
        let asking = colleague(list(), &["dora"], &[after("dora", &[SubscriberChange::Ask])]);
        assert!(asking.is_asking && asking.is_visible() && !asking.may_join);
    }

    #[test]
    fn a_group_cannot_be_joined_and_keeps_those_who_once_left() {
        let remembered = [after("bob", &[LEAVE]), after("erin", &[JOIN])];
        let of = |name: &str| Membership::new(Arc::new(list()), true, true, &[address(name)], &remembered);
        assert!(of("bob").member.is_some() && of("erin").member.is_some() && !of("dora").is_visible());
    }

    #[test]
    fn the_roster_shows_what_is_declared_and_what_bounces() {
        let mut suspended = after("dora", &[JOIN, SubscriberChange::Bounce]);
        suspended.suspended = Some(Timestamp(1));
        let remembered = [
            after("alice", &[JOIN]),
            after("bob", &[LEAVE]),
            suspended,
            after("erin", &[SubscriberChange::Ask]),
        ];
        let roster = Roster::new(&list(), false, &remembered);
        let rows: Vec<_> = roster
            .members
            .iter()
            .map(|one| (one.address.local(), one.declared, one.has_left, one.is_suspended))
            .collect();
        let expected = [
            ("alice", Some(ListRole::Member), false, false),
            ("bob", Some(ListRole::Member), true, false),
            ("carol", Some(ListRole::Owner), false, false),
            ("dora", None, false, true),
        ];
        assert_eq!(rows, expected);
        assert_eq!(roster.asking, [address("erin")]);
        let group = Roster::new(&list(), true, &remembered);
        assert!(group.members.iter().all(|one| !one.has_left && !one.is_bouncing && !one.is_suspended));
    }
}
