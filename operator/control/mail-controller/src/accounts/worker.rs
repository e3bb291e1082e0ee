//! The worker of one MailCluster: gathers, plans, tells the mailnodes.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::Arc,
    time::{Duration, Instant},
};

use futures::{StreamExt as _, TryStreamExt as _};
use jiff::Timestamp;
use kube::{ResourceExt as _, runtime::reflector::ObjectRef};
use quorumail_client::{
    admin::{AdminError, Listing},
    ownership::domain_of,
};
use quorumail_core::{
    accounts::reused,
    accounts::{Members, plan::plan, renames::Renames},
    directory::{self, BATCH, Credential, HASHERS, Orphans, Step, batches, diff, with_hasher},
    dkim::{self, StoredKey},
    names::Key,
    standby::accounts_paused,
    tenancy::Tenancy,
    verification::verify,
};
use quorumail_crds::{
    MailCluster, MailDomain, Mailbox, awaits_restore,
    condition::{Observed, kind, reason},
};
use quorumail_desk::approvals::Gatekeeper;
use quorumail_proto::admin::{
    DirectoryChange, DirectoryResult, DomainEntry, ListEntry, MailboxEntry, RenamedEntry,
    directory_change::Change, directory_result::Code,
};
use tokio::sync::Notify;

use super::{
    CONCURRENCY, DEBOUNCE,
    approvals::{Inputs, hold_unapproved},
    finalizers::Marks,
    inherited, is_looked_after,
    secrets::Secrets,
    statuses::{Round, Statuses},
    tombstones::{self, Departed},
};
use crate::mailcluster::identity;
use crate::runtime::{
    clients::{ClientError, Connection},
    context::{Context, members},
    status::or_told,
};

/// How often everything is compared with a full listing.
const RESYNC: Duration = Duration::from_secs(60);
/// How often a rename is tried while the format level is too low.
const RENAME_RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// How often the status of a closed MailCluster is checked; a change of it wakes no worker.
const CLOSED_INTERVAL: Duration = Duration::from_secs(3);
/// Longest wait after errors, which double it from half a second.
const MAX_BACKOFF: Duration = Duration::from_secs(30);
/// Mailboxes of probes that are there for longer are nobody's any more.
const FORGOTTEN_PROBE: Duration = Duration::from_secs(2 * 3600);
/// Steps, and finalizers, of one round. Nobody who changes a password waits for more of those who are new.
const MAX_STEPS: usize = 2 * BATCH;
/// Between two rounds of which the first left something to do: what was written meanwhile comes back.
const BETWEEN_PARTS: Duration = Duration::from_millis(50);

/// Why a round did not get to its end.
#[derive(Debug, thiserror::Error)]
pub enum SyncError {
    /// The API server.
    #[error("failed to {0}: {1}")]
    Api(&'static str, Box<kube::Error>),
    /// No connection to the mailnodes.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The mailnodes could not be reached, or gave a wrong answer.
    #[error(transparent)]
    Admin(#[from] AdminError),
    /// A password could not be hashed.
    #[error("failed to hash a password: {0}")]
    Hash(String),
    /// Some changes did not reach a majority.
    #[error("{0} changes are not committed yet")]
    Unfinished(usize),
}

fn api(action: &'static str) -> impl Fn(kube::Error) -> SyncError {
    move |error| SyncError::Api(action, Box::new(error))
}

fn unwritten(error: kube::Error) -> SyncError {
    api("write a status")(error)
}

/// One per MailCluster.
pub struct Worker {
    context: Arc<Context>,
    secrets: Arc<Secrets>,
    cluster: Key,
    /// When the mailnodes were last asked what they hold, and what they answered and took since.
    listing: Option<(Instant, Listing)>,
    /// Read together with the listing.
    reused: Vec<quorumail_proto::admin::ReusedReference>,
    /// The previous names of mailboxes and domains at that time.
    history: Vec<RenamedEntry>,
    statuses: Statuses,
    marks: Marks,
    /// Accounts that were deleted while the MailCluster was not there; none before they are read.
    departed: Option<Vec<Departed>>,
    /// Mailboxes of probes, and since when they are seen.
    probes: HashMap<String, Instant>,
    gatekeeper: Gatekeeper,
}

impl Worker {
    /// A worker that knows nothing yet.
    pub fn new(context: Arc<Context>, secrets: Arc<Secrets>, cluster: Key) -> Self {
        Self {
            statuses: Statuses::new(context.clone()),
            context,
            secrets,
            cluster,
            listing: None,
            reused: Vec::new(),
            history: Vec::new(),
            marks: Marks::default(),
            departed: None,
            probes: HashMap::new(),
            gatekeeper: Gatekeeper::default(),
        }
    }

    /// Works whenever it is woken, and every [`RESYNC`].
    pub async fn run(mut self, wake: Arc<Notify>) {
        let mut failures = 0u32;
        loop {
            let started = Instant::now();
            let result = self.sync().await;
            self.context.metrics.observe("accounts", started, result.is_ok());
            let wait = match result {
                Ok(Progress::All) => {
                    failures = 0;
                    directory::rest();
                    RESYNC
                }
                Ok(Progress::Until(then)) => {
                    failures = 0;
                    then.saturating_duration_since(Instant::now())
                }
                Ok(Progress::Part) => {
                    failures = 0;
                    tokio::time::sleep(BETWEEN_PARTS).await;
                    continue;
                }
                Err(error) => {
                    tracing::warn!(%error, namespace = self.cluster.0, cluster = self.cluster.1, "accounts are out of sync");
                    self.listing = None;
                    failures = (failures + 1).min(16);
                    (Duration::from_millis(250) * (1 << failures.min(8))).min(MAX_BACKOFF)
                }
            };
            tokio::select! {
                () = wake.notified() => tokio::time::sleep(DEBOUNCE).await,
                () = self.gatekeeper.changed(), if failures == 0 => {}
                () = tokio::time::sleep(wait) => {}
            }
        }
    }

    /// One round: at most [`MAX_STEPS`] of what there is to do, so that who changes something now does not wait for thousands of others.
    async fn sync(&mut self) -> Result<Progress, SyncError> {
        let (namespace, name) = &self.cluster;
        let Some(cluster) = self.context.stores.clusters.get(&ObjectRef::new(name).within(namespace)) else {
            return Ok(Progress::All);
        };
        let mut members = members(&self.context, &cluster);
        self.statuses.forget_outsiders(&members);
        if let Some(why) = accounts_paused(&cluster.spec) {
            self.statuses.unreachable(&members, why).await.map_err(unwritten)?;
            return Ok(Progress::All);
        }
        if identity::is_closed(&cluster) {
            let why = format!(
                "MailCluster {name} is closed because its volumes are empty; see its condition Ready"
            );
            self.statuses.unreachable(&members, why).await.map_err(unwritten)?;
            self.listing = None;
            return Ok(Progress::Until(Instant::now() + CLOSED_INTERVAL));
        }
        if self.listing.as_ref().is_none_or(|(at, _)| at.elapsed() >= RESYNC) {
            // What was refused is tried again.
            self.statuses.refused.clear();
            self.marks = Marks::default();
        }
        if cluster.spec.source().is_some() {
            let (connection, listing) = self.listing_or_report(&cluster, &members).await?;
            inherited::create_secrets(&self.context, &connection.admin, &members, &listing).await?;
        }
        let unmarked = self.marks.give(&self.context.client, &members, MAX_STEPS).await;
        let unmarked = unmarked.map_err(api("add the finalizer"))?;
        let refused = unmarked.refused.into_iter().map(|(name, observed)| (name, (String::new(), observed)));
        self.statuses.refused.extend(refused);
        let mut departed = self.departed().await?;
        departed.retain(|one| !one.may_be_wanted(&self.context.stores.unreadable));
        let credentials = self.credentials(&members).await?;
        let keys = self.keys(&members).await?;
        let (connection, mut listing) = self.listing_or_report(&cluster, &members).await?;
        let unreadable = &self.context.stores.unreadable;
        let sees_all =
            unreadable.within::<Mailbox>(|namespace| members.tenancy.allows_namespace(namespace)).is_empty();
        let mut renames = Renames::resolve(&mut members, &listing, &self.history, sees_all);
        let signing =
            keys.iter().map(|(uid, keys)| (uid.clone(), keys.as_ref().ok().map(|keys| dkim::signing(keys))));
        let signing = signing.collect();
        let tenancy = &members.tenancy;
        let Members { domains, mailboxes, lists, .. } = &members;
        let mut plan = plan(domains, mailboxes, lists, &credentials, &signing, &listing, tenancy);
        verify(&mut plan, domains, &listing, tenancy, Timestamp::now());
        tombstones::remove(&mut plan, &departed, &tombstones::wanted(&members), &listing, tenancy);
        let inputs =
            Inputs { cluster: &cluster, members: &members, connection: &connection, listing: &listing };
        hold_unapproved(&mut self.gatekeeper, &self.context.stores, &mut plan, inputs).await;
        // After the approvals, which must see the new alias in force under the old address.
        if rename(&connection, &mut renames).await? {
            self.listing = None;
            return Ok(Progress::Part);
        }
        renames.report(&mut plan);
        for step in reused::deselect(&plan, lists, &mut self.reused) {
            let (steps, changes) = hash(vec![step], connection.clone()).await?;
            for result in self.send(&connection, &steps, &changes).await? {
                self.take(&steps[0], &changes[0], &result, &mut listing, &connection);
            }
        }
        reused::report(&mut plan, mailboxes, lists, &self.reused);
        if !self.context.settings.watch_namespace.is_empty() {
            plan.leave_tenants(&listing);
        }
        if !self.sees_all_domains(tenancy) {
            // A MailDomain that is not seen is not gone: what is served for it stays.
            let removed = &plan.desired.remove_domains;
            let others: Vec<_> =
                listing.domains.keys().filter(|domain| !removed.contains(*domain)).cloned().collect();
            plan.desired.leave_domains.extend(others);
        }
        let steps = diff(&plan.desired, &listing, &connection.fingerprints, Orphans::RemoveEmptyDomains);
        let steps = self.forgotten_probes(&listing).chain(steps);
        let (refused, mut steps): (Vec<_>, Vec<_>) =
            steps.partition(|step| self.was_refused(step, &connection));
        // Of what is asked otherwise by now, or no more, the old refusal says nothing.
        let refused: HashSet<&str> = refused.iter().map(Step::subject).collect();
        self.statuses.refused.retain(|name, (revision, _)| revision.is_empty() || refused.contains(&**name));
        let mut later = put_off(&mut steps, &unmarked.names, &listing);
        // Nor does one go whose heir has no finalizer yet, though there is nothing to change.
        if unmarked.is_more {
            later.extend(unmarked.names);
        }
        // What waits for somebody to mend it is told now.
        let refused = &self.statuses.refused;
        let waits = |name: &str| refused.get(name).is_some_and(|(revision, _)| revision.is_empty());
        later.retain(|name| !waits(name));
        // So does what is in such a domain: another round now would get no further.
        let is_all = !unmarked.is_more && later.iter().all(|name| waits(domain_of(name)));
        let progress = match self.open_until(&members) {
            _ if !is_all || (renames.awaits_alias() && !steps.is_empty()) => Progress::Part,
            _ if renames.awaits_level() => Progress::Until(Instant::now() + RENAME_RETRY_INTERVAL),
            Some(then) => Progress::Until(then),
            None => Progress::All,
        };
        if listing.domains.is_empty() && !steps.is_empty() && awaits_restore(&cluster) {
            expect_more(&connection).await?;
        }
        let hostname = cluster.spec.hostname.as_deref();
        let round = Round { members: &members, plan: &plan, keys: &keys, hostname };
        let has_new_mailbox = steps.iter().any(|step| creates_mailbox(step, &listing));
        self.carry_out(&round, &connection, steps, &later, listing).await?;
        if is_all && !departed.is_empty() {
            let forgotten = tombstones::forget(&self.context.client, &self.cluster.0, &departed).await;
            forgotten.map_err(api("clear the records of deleted accounts"))?;
            if let Some(known) = &mut self.departed {
                known.retain(|one| !departed.contains(one));
            }
        }
        if has_new_mailbox {
            let before = std::mem::replace(&mut self.reused, connection.admin.reused_references().await?);
            if before != self.reused {
                return Ok(Progress::Part);
            }
        }
        Ok(progress)
    }

    /// Whether there is no MailDomain that may mean this MailCluster and cannot be told to: one that cannot be read, or that names none
    /// while there are several.
    fn sees_all_domains(&self, tenancy: &Tenancy) -> bool {
        let (home, _) = &self.cluster;
        let stores = &self.context.stores;
        let names_none = |domain: &MailDomain| {
            domain.spec.cluster_ref.is_none() && domain.namespace().as_ref() == Some(home)
        };
        stores.unreadable.within::<MailDomain>(|namespace| tenancy.allows_namespace(namespace)).is_empty()
            && (stores.cluster_here(home, None).is_ok() || stores.domains.find(names_none).is_none())
    }

    /// Read once: none is added while the MailCluster is there.
    async fn departed(&mut self) -> Result<Vec<Departed>, SyncError> {
        if let Some(known) = &self.departed {
            return Ok(known.clone());
        }
        let (home, name) = &self.cluster;
        let alone = self.context.stores.cluster_here(home, None).is_ok_and(|only| only.name_any() == *name);
        let read = tombstones::read(&self.context.client, &self.cluster, alone).await;
        let read = read.map_err(api("read the records of deleted accounts"))?;
        self.departed = Some(read.clone());
        Ok(read)
    }

    /// Removes mailboxes of probes that were ended in the middle: they live for an hour.
    fn forgotten_probes(&mut self, listing: &Listing) -> impl Iterator<Item = Step> + use<> {
        let now = Instant::now();
        self.probes.retain(|address, _| listing.probes.contains(address));
        for address in &listing.probes {
            self.probes.entry(address.clone()).or_insert(now);
        }
        let old = self.probes.iter().filter(|(_, since)| now.duration_since(**since) > FORGOTTEN_PROBE);
        let old: Vec<_> = old.map(|(address, _)| address.clone()).collect();
        old.into_iter().map(|address| Step::DeleteMailbox { address, keep_seconds: 0 })
    }

    async fn credentials(
        &self,
        members: &Members,
    ) -> Result<BTreeMap<String, Result<Credential, Observed>>, SyncError> {
        let alive = |m: &&Arc<Mailbox>| is_looked_after(&***m, &members.tenancy);
        let all: Vec<_> = members.mailboxes.iter().filter(alive).cloned().collect();
        let read = async |mailbox: Arc<Mailbox>| {
            let credential =
                or_told(self.secrets.credential(&mailbox).await, kind::READY, "create or read its Secret")?;
            Ok((mailbox.uid().unwrap_or_default(), credential))
        };
        let read = futures::stream::iter(all).map(read).buffer_unordered(CONCURRENCY);
        read.try_collect().await.map_err(api("read Secrets"))
    }

    /// The DKIM keys of domains that are looked after.
    async fn keys(
        &self,
        members: &Members,
    ) -> Result<BTreeMap<String, Result<Vec<StoredKey>, Observed>>, SyncError> {
        let alive = |d: &&Arc<MailDomain>| is_looked_after(&***d, &members.tenancy);
        let all: Vec<_> = members.domains.iter().filter(alive).cloned().collect();
        let now = Timestamp::now();
        let read = async |domain: Arc<MailDomain>| {
            let keys = self.secrets.dkim_keys(&domain, now).await;
            let keys = or_told(keys, kind::DKIM_READY, "create or read its DKIM Secret")?;
            Ok((domain.uid().unwrap_or_default(), keys))
        };
        let read = futures::stream::iter(all).map(read).buffer_unordered(CONCURRENCY);
        read.try_collect().await.map_err(api("read and write Secrets with DKIM keys"))
    }

    /// As [`Self::listing`], and reports a failure in the statuses.
    async fn listing_or_report(
        &mut self,
        cluster: &MailCluster,
        members: &Members,
    ) -> Result<(Arc<Connection>, Listing), SyncError> {
        let listed = self.listing(cluster, members).await;
        if let Err(error) = &listed {
            let text = format!("waiting for the mailnodes of MailCluster {}: {error}", cluster.name_any());
            self.statuses.unreachable(members, text).await.map_err(unwritten)?;
        }
        listed
    }

    /// What the mailnodes hold: asked for when it was not for [`RESYNC`], or after an error.
    async fn listing(
        &mut self,
        cluster: &MailCluster,
        members: &Members,
    ) -> Result<(Arc<Connection>, Listing), SyncError> {
        let connection = self.context.clients.get(cluster).await?;
        if let Some((at, listing)) = &self.listing
            && at.elapsed() < RESYNC
            && self.open_until(members).is_none_or(|then| Instant::now() < then)
        {
            return Ok((connection, listing.clone()));
        }
        let asked = Instant::now();
        let listing = connection.admin.list_directory_with_deleted().await?;
        self.history = connection.admin.renames().await?.entries;
        self.reused = connection.admin.reused_references().await?;
        self.statuses.renew(&connection, members, asked).await?;
        self.listing = Some((asked, listing.clone()));
        Ok((connection, listing))
    }

    fn was_refused(&self, step: &Step, connection: &Connection) -> bool {
        let refused = self.statuses.refused.get(step.subject());
        refused.is_some_and(|(revision, _)| *revision == revision_of(step, connection))
    }

    /// Tells the mailnodes batch by batch, and reports after each on what it was about.
    async fn carry_out(
        &mut self,
        round: &Round<'_>,
        connection: &Arc<Connection>,
        steps: Vec<Step>,
        later: &HashSet<String>,
        mut listing: Listing,
    ) -> Result<(), SyncError> {
        let now: HashSet<&str> = steps.iter().map(Step::subject).collect();
        let is_held = |listing: &Listing, address: &str| listing.mailboxes.contains_key(address);
        self.statuses.ask_usage(connection, round.members, |address| is_held(&listing, address)).await?;
        self.statuses
            .report(round, &listing, |name| !now.contains(name) && !later.contains(name))
            .await
            .map_err(unwritten)?;
        let mut codes = Vec::with_capacity(steps.len());
        // Passwords of the next batch are hashed while what came of one is told.
        let hashed = batches(&steps).into_iter().map(|batch| hash(batch.to_vec(), connection.clone()));
        let mut hashed = futures::stream::iter(hashed.collect::<Vec<_>>()).buffered(HASHERS);
        while let Some((batch, changes)) = hashed.try_next().await? {
            let results = self.send(connection, &batch, &changes).await?;
            for ((step, change), result) in batch.iter().zip(&changes).zip(&results) {
                self.take(step, change, result, &mut listing, connection);
                codes.push(result.code());
            }
            codes.extend(self.put_without_new_aliases(connection, &batch, &mut listing).await?);
            self.statuses.ask_usage(connection, round.members, |address| is_held(&listing, address)).await?;
            let just_now: HashSet<&str> = batch.iter().map(Step::subject).collect();
            self.statuses.report(round, &listing, |name| just_now.contains(name)).await.map_err(unwritten)?;
        }
        if !steps.is_empty() {
            // The number of mailboxes of a domain changes with others' steps.
            let is_domain = |name: &str| !name.contains('@') && !later.contains(name);
            self.statuses.report(round, &listing, is_domain).await.map_err(unwritten)?;
        }
        match unfinished(&codes) {
            0 => {}
            count => return Err(SyncError::Unfinished(count)),
        }
        if let Some((_, known)) = &mut self.listing {
            *known = listing;
        }
        Ok(())
    }

    /// Sends changes, and remembers which of them nobody answered.
    async fn send(
        &mut self,
        connection: &Connection,
        steps: &[Step],
        changes: &[DirectoryChange],
    ) -> Result<Vec<DirectoryResult>, AdminError> {
        let results = connection.admin.apply_directory(changes.to_vec()).await;
        let is_answered = |index: usize| {
            let result = results.as_ref().ok().and_then(|all| all.get(index));
            result.is_some_and(|result| result.code() != Code::Unavailable)
        };
        let lost = steps.iter().enumerate().filter(|(index, _)| !is_answered(*index));
        self.statuses.unanswered.add(lost.map(|(_, step)| step.subject().to_owned()), Instant::now());
        results
    }

    /// The mailnodes refuse a whole mailbox, or domain, for one alias that it cannot have. Its other changes, as a new password, that it is
    /// suspended, or a key in place of one that leaked, must not wait for somebody to mend that: it is put with those aliases only that it
    /// has. What was refused is still told.
    async fn put_without_new_aliases(
        &mut self,
        connection: &Arc<Connection>,
        steps: &[Step],
        listing: &mut Listing,
    ) -> Result<Vec<Code>, SyncError> {
        let refused = |step: &&Step| {
            let told = self.statuses.refused.get(step.subject());
            told.is_some_and(|(_, observed)| observed.reason != reason::PENDING)
        };
        let left = steps.iter().filter(refused).filter_map(|step| without_new_aliases(step, listing));
        let (there, left): (Vec<Step>, Vec<Step>) = left.partition(|step| {
            let revision = revision_of(step, connection);
            let mailbox = listing.mailboxes.get(step.subject()).map(|entry| &entry.revision);
            mailbox.or(listing.domains.get(step.subject()).map(|entry| &entry.revision)) == Some(&revision)
        });
        there.iter().for_each(|step| self.lacks_alias(step));
        if left.is_empty() {
            return Ok(Vec::new());
        }
        let (left, changes) = hash(left, connection.clone()).await?;
        let results = self.send(connection, &left, &changes).await?;
        for ((step, change), result) in left.iter().zip(&changes).zip(&results) {
            if result.code() == Code::Ok {
                record(listing, change, result.partition);
                self.lacks_alias(step);
            }
        }
        Ok(results.iter().map(DirectoryResult::code).collect())
    }

    /// A domain was refused only for an alias, and is served.
    fn lacks_alias(&mut self, step: &Step) {
        let Step::PutDomain(domain) = step else { return };
        if let Some((_, observed)) = self.statuses.refused.get_mut(&domain.domain) {
            observed.reason = reason::ALIAS_CONFLICT;
        }
    }

    /// Takes in one result.
    fn take(
        &mut self,
        step: &Step,
        change: &DirectoryChange,
        result: &DirectoryResult,
        listing: &mut Listing,
        connection: &Connection,
    ) {
        let label = match result.code() {
            Code::Ok => "ok",
            Code::Invalid | Code::Conflict => "refused",
            Code::Unavailable | Code::NotYet | Code::Unspecified => "unavailable",
        };
        self.context.metrics.changes.with_label_values(&[label]).inc();
        let name = step.subject().to_owned();
        if result.code() == Code::Ok {
            self.statuses.refused.remove(&name);
            if creates_mailbox(step, listing) {
                self.statuses.arrived(&name, listing.deleted.contains_key(&name));
            }
            record(listing, change, result.partition);
            return;
        }
        let reason = match result.code() {
            Code::Invalid => reason::REFUSED,
            Code::Conflict => reason::CONFLICT,
            _ => reason::PENDING,
        };
        let observed =
            Observed::no(kind::READY, reason, format!("the mailnodes returned: {}", result.message));
        self.statuses.refused.insert(name, (revision_of(step, connection), observed));
    }

    /// From when on another listing tells more of something that is being deleted; none where the one that there is tells all.
    fn open_until(&self, members: &Members) -> Option<Instant> {
        super::leaving(members).filter_map(|name| self.statuses.unanswered.until(&name)).min()
    }
}

/// Carries out the renames that are due, and returns whether the directory has changed.
async fn rename(connection: &Connection, renames: &mut Renames) -> Result<bool, AdminError> {
    let mut has_changed = false;
    for rename in renames.take_due() {
        match connection.admin.rename(&rename.from, &rename.to).await? {
            Ok(()) => has_changed = true,
            Err(why) => renames.refused(&rename, why),
        }
    }
    Ok(has_changed)
}

/// Has the mailnodes put off mail for who is unknown, before they know anybody: others may come with the restore only.
async fn expect_more(connection: &Connection) -> Result<(), SyncError> {
    if !connection.admin.list_directory().await?.domains.is_empty() {
        // Everything was restored since they were asked last.
        return Ok(());
    }
    Ok(connection.admin.expect_accounts(true).await?)
}

fn creates_mailbox(step: &Step, listing: &Listing) -> bool {
    matches!(step, Step::PutMailbox(_)) && !listing.mailboxes.contains_key(step.subject())
}

/// What a round got to.
enum Progress {
    /// Nothing is left to do.
    All,
    /// Nothing is left to do before then.
    Until(Instant),
    /// The next round goes on at once.
    Part,
}

/// Leaves the steps of one round: those of accounts that are there before those that make new ones, and none for what has no finalizer.
/// Answers the names that the others are about.
fn put_off(steps: &mut Vec<Step>, unmarked: &HashSet<String>, listing: &Listing) -> HashSet<String> {
    let is_put = |step: &Step| matches!(step, Step::PutDomain(_) | Step::PutMailbox(_) | Step::PutList(_));
    let mut later = HashSet::new();
    steps.retain(|step| {
        let (name, domain) = (step.subject(), domain_of(step.subject()));
        let stays = !is_put(step) || !(unmarked.contains(name) || unmarked.contains(domain));
        if !stays {
            later.insert(step.subject().to_owned());
        }
        stays
    });
    // A removal may free a name for what comes after it: nothing else changes its place.
    steps.sort_by_key(|step| creates_mailbox(step, listing));
    let rest = steps.split_off(steps.len().min(MAX_STEPS));
    later.extend(rest.iter().map(|step| step.subject().to_owned()));
    later
}

/// How many changes have to be sent again soon. A name that belongs to another may be free after what else was changed; where nothing
/// was, whoever has it keeps it, and it is asked for again after the next full listing.
fn unfinished(codes: &[Code]) -> usize {
    let count = |is: fn(Code) -> bool| codes.iter().filter(|code| is(**code)).count();
    let away = count(|code| matches!(code, Code::Unavailable | Code::NotYet | Code::Unspecified));
    let changed = count(|code| code == Code::Ok);
    if away + changed == 0 { 0 } else { away + count(|code| code == Code::Conflict) }
}

/// A step with those of its aliases only that the mailnodes have for it; none where that is the same, or not known.
fn without_new_aliases(step: &Step, listing: &Listing) -> Option<Step> {
    match step {
        Step::PutDomain(domain) => {
            let mut left = domain.clone();
            left.aliases.retain(|alias| listing.aliases.get(alias) == Some(&domain.domain));
            (left != *domain).then_some(Step::PutDomain(left))
        }
        Step::PutMailbox(mailbox) => {
            let held = listing.mailboxes.get(&mailbox.address);
            if held.is_some_and(|held| !held.lists_aliases) {
                return None;
            }
            let has = |alias: &String| {
                held.is_some_and(|held| held.aliases.iter().any(|other| other.eq_ignore_ascii_case(alias)))
            };
            let mut left = mailbox.clone();
            left.aliases.retain(has);
            (left != *mailbox).then_some(Step::PutMailbox(left))
        }
        _ => None,
    }
}

/// The revision that a step would put; a removal has none.
fn revision_of(step: &Step, connection: &Connection) -> String {
    match step {
        Step::PutDomain(domain) => connection.fingerprints.domain(domain),
        Step::PutMailbox(mailbox) => connection.fingerprints.mailbox(mailbox),
        Step::PutList(list) => connection.fingerprints.list(list),
        Step::DeleteMailbox { .. } | Step::DeleteDomain(_) | Step::DeleteList { .. } => String::new(),
    }
}

/// Writes down what the mailnodes hold after a change that they took.
fn record(listing: &mut Listing, change: &DirectoryChange, partition: u32) {
    match &change.change {
        Some(Change::PutDomain(domain)) => {
            let mailboxes = listing.domains.get(&domain.domain).map_or(0, |d| d.mailboxes);
            listing.put_domain(DomainEntry {
                domain: domain.domain.clone(),
                revision: domain.revision.clone(),
                mailboxes,
                aliases: domain.aliases.clone(),
            });
        }
        Some(Change::PutMailbox(mailbox)) => {
            let held = listing.mailboxes.get(&mailbox.address);
            let mut lapsed_shares = held.map(|held| held.lapsed_shares.clone()).unwrap_or_default();
            lapsed_shares.retain(|address| {
                mailbox.shares.iter().any(|share| !share.selected && share.grantee == *address)
            });
            let entry = MailboxEntry {
                lapsed_shares,
                address: mailbox.address.clone(),
                revision: mailbox.revision.clone(),
                partition,
                aliases: mailbox.aliases.clone(),
                lists_aliases: true,
            };
            listing.mailboxes.insert(mailbox.address.clone(), entry);
            listing.deleted.remove(&mailbox.address);
        }
        Some(Change::PutList(list)) => {
            let entry =
                ListEntry { address: list.address.clone(), revision: list.revision.clone(), partition };
            listing.lists.insert(list.address.clone(), entry);
            listing.deleted.remove(&list.address);
        }
        Some(Change::DeleteList(list)) => {
            let gone = listing.lists.remove(&list.address).filter(|_| list.keep_seconds > 0);
            listing.deleted.extend(gone.map(|gone| (list.address.clone(), gone.revision)));
        }
        Some(Change::DeleteMailbox(mailbox)) => {
            let gone = listing.mailboxes.remove(&mailbox.address).filter(|_| mailbox.keep_seconds > 0);
            listing.deleted.extend(gone.map(|gone| (mailbox.address.clone(), gone.revision)));
            listing.probes.remove(&mailbox.address);
        }
        Some(Change::DeleteDomain(domain)) => listing.remove_domain(&domain.domain),
        None => {}
    }
}

/// Makes the changes off the async threads: passwords are hashed on the way.
async fn hash(
    steps: Vec<Step>,
    connection: Arc<Connection>,
) -> Result<(Vec<Step>, Vec<DirectoryChange>), SyncError> {
    let hashes = connection.admin.declared_hashes(Step::mailboxes(&steps)).await?;
    let hashed = tokio::task::spawn_blocking(move || {
        let key = &connection.fingerprints;
        let changes = with_hasher(|hasher| {
            steps.iter().map(|step| step.to_update(key, hasher, &hashes)).collect::<Result<_, _>>()
        });
        changes.map(|changes| (steps, changes))
    });
    match hashed.await {
        Ok(Ok(hashed)) => Ok(hashed),
        Ok(Err(error)) => Err(SyncError::Hash(error.to_string())),
        Err(error) => Err(SyncError::Hash(error.to_string())),
    }
}

#[cfg(test)]
#[path = "worker_tests.rs"]
mod tests;
