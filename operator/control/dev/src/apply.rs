//! From the resources to the mailnodes: what the operator does with watches, done with files.
//!
//! The decisions are the operator's own ([`accounts::plan`](quorumail_core::accounts::plan), [`directory`]). What is different
//! here: an object that is in no file any more is deleted, since there is no API server to keep it. Nothing is deleted
//! while a file has an error, and `removals` keeps the mail of objects that may have vanished by accident.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
};

use jiff::Timestamp;
use kube::ResourceExt as _;
use parking_lot::Mutex;
use quorumail_client::{
    admin::{AdminClient, AdminError},
    ownership::domain_of,
};
use quorumail_core::{
    accounts::gate::Gate,
    accounts::plan::{
        DEFAULT_KEEP_SECONDS, DomainKeys, Plan, Verdict, keep_list_seconds, keep_seconds, plan,
    },
    accounts::renames::Renames,
    accounts::reused,
    directory::{
        self, Credential, FingerprintKey, Hasher, Listing, Orphans, Step, batches, diff, with_hasher,
    },
    dkim::{self, KeysError},
    dns,
    mailbox::new_password,
    verification::verify,
};
use quorumail_crds::{
    MailDomain, Mailbox, awaits_restore,
    condition::{Observed, kind, reason},
};
use quorumail_desk::{
    Desk,
    approvals::{Gatekeeper, Review},
};
use quorumail_proto::admin::{DirectoryResult, directory_result::Code};

use crate::{
    approvers,
    desk::snapshot::Observations,
    removals::Removals,
    renames,
    resources::Resources,
    state::{self, StateError},
    tenants::{self, Proofs},
};

/// Rounds of one `apply`. A domain's rename and then a mailbox's each need one to add the alias and one to swap it.
const MAX_ROUNDS: usize = 8;

/// Why the mailnodes could not be brought to what the resources ask.
#[derive(Debug, thiserror::Error)]
pub enum ApplyError {
    /// They did not answer.
    #[error(transparent)]
    Admin(#[from] AdminError),
    /// The generated passwords cannot be kept.
    #[error(transparent)]
    State(#[from] StateError),
    /// No majority took a change; it can be sent again.
    #[error("{0} changes were rejected: {1}")]
    Unavailable(usize, String),
    /// A password could not be hashed.
    #[error("failed to hash a password: {0}")]
    Hash(String),
    /// A DKIM key could not be made, or not be read.
    #[error("DKIM keys: {0}")]
    Keys(#[from] KeysError),
}

/// What came of it.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    /// Changes that were taken.
    pub changes: usize,
    /// For people: which object, and what is wrong with it.
    pub problems: Vec<String>,
    /// Addresses for which a password was made.
    pub new_passwords: Vec<(String, String)>,
}

/// Applies resources to one set of mailnodes.
pub struct Applier {
    client: AdminClient,
    key: FingerprintKey,
    /// Where the generated passwords are kept.
    dir: PathBuf,
    /// For how long all that each mailbox and mailing list has is kept once its resource is gone.
    keep: BTreeMap<String, u64>,
    removals: Removals,
    /// As of the end of the last round.
    reused: Vec<quorumail_proto::admin::ReusedReference>,
    proofs: Proofs,
    /// In DNS records.
    hostname: Option<String>,
    /// What will hold once the latest plan is carried out.
    planned: Mutex<Observations>,
    /// The result of the last plan that was carried out.
    pub(crate) observations: Observations,
    /// The desks in service, which hold the approvals.
    pub(crate) desks: Vec<Desk>,
    pub(crate) gatekeeper: Gatekeeper,
}

impl Applier {
    /// `key` must be the same for all runs with the same mailnodes.
    /// `hostname`: what DNS records name, if anything.
    pub fn new(client: AdminClient, key: FingerprintKey, dir: &Path, hostname: Option<String>) -> Self {
        Self {
            client,
            key,
            dir: dir.to_owned(),
            keep: BTreeMap::new(),
            removals: Removals::default(),
            reused: Vec::new(),
            proofs: Proofs::default(),
            hostname,
            planned: Mutex::default(),
            observations: Observations::default(),
            desks: Vec::new(),
            gatekeeper: Gatekeeper::default(),
        }
    }

    /// Verifies tenants' domains with these DNS servers.
    #[must_use]
    pub fn with_dns_servers(mut self, servers: Vec<SocketAddr>) -> Self {
        self.proofs.servers = servers;
        self
    }

    /// The connection to the mailnodes.
    pub fn client(&self) -> &AdminClient {
        &self.client
    }

    /// Calls other mailnodes of the same cluster from now on.
    pub fn set_client(&mut self, client: AdminClient) {
        self.client = client;
    }

    /// Brings the mailnodes to what the resources ask, as far as the resources are right.
    pub async fn apply(&mut self, resources: &Resources) -> Result<Outcome, ApplyError> {
        let mut total = Outcome::default();
        for _ in 0..MAX_ROUNDS {
            let (in_force, mut pending) = renames::resolve(&self.client, resources).await?;
            let (outcome, has_renamed) = self.apply_round(&in_force, &mut pending).await?;
            if pending.awaits_level() {
                return Err(ApplyError::Unavailable(1, AdminClient::RENAME_UNSUPPORTED.to_owned()));
            }
            total.changes += outcome.changes;
            total.problems = outcome.problems;
            total.new_passwords.extend(outcome.new_passwords);
            // The changes are made, so a failure here only delays the report.
            let reused = self.client.reused_references().await.unwrap_or_else(|_| self.reused.clone());
            let is_reported = reused == self.reused;
            self.reused = reused;
            if is_reported && !has_renamed && (outcome.changes == 0 || !pending.awaits_alias()) {
                break;
            }
        }
        Ok(total)
    }

    /// Also returns whether a rename has outdated the plan, which is then not applied.
    async fn apply_round(
        &mut self,
        resources: &Resources,
        renames: &mut Renames,
    ) -> Result<(Outcome, bool), ApplyError> {
        let told = resources.problems.iter().chain(&resources.ignored).cloned().collect();
        let mut outcome = Outcome { problems: told, ..Outcome::default() };
        crate::holders::discard_passwords(&self.client, &self.dir, resources).await?;
        let credentials = self.credentials(resources, &mut outcome)?;
        let keys = self.keys(resources).await?;
        self.proofs.refresh(resources, &state::dns_records(&self.dir)?).await;
        let mut listing = self.client.list_directory().await?;
        let mut plan = self.plan(resources, &credentials, &keys, &listing);
        self.hold_unapproved(&mut plan, resources, &listing).await?;
        // After the approvals, which must see the new alias in force under the old address.
        outcome.changes = renames::carry_out(&self.client, &self.dir, renames).await?;
        if outcome.changes > 0 {
            return Ok((outcome, true));
        }
        renames.report(&mut plan);
        for batch in batches(&reused::deselect(&plan, &resources.lists, &mut self.reused)) {
            self.send(batch.to_vec()).await?;
            listing = self.client.list_directory().await?;
        }
        reused::report(&mut plan, &resources.mailboxes, &resources.lists, &self.reused);
        let mut steps = self.steps(plan, resources, &listing, &mut outcome.problems);
        steps.retain(|step| {
            !(matches!(step, Step::DeleteMailbox { .. } | Step::DeleteList { .. })
                && renames.protects(step.subject()))
        });
        self.planned.get_mut().set_names(resources);
        outcome.problems.extend(self.removals.review(&mut steps, resources).await);
        self.remember(resources);
        if listing.domains.is_empty() && !steps.is_empty() && resources.clusters.iter().any(awaits_restore) {
            self.client.expect_accounts(true).await?;
        }
        for batch in batches(&steps) {
            let results = self.send(batch.to_vec()).await?;
            self.judge(resources, batch, results, &mut outcome)?;
        }
        self.observations = std::mem::take(self.planned.get_mut());
        Ok((outcome, false))
    }

    /// Takes out of the plan what awaits approval.
    async fn hold_unapproved(
        &mut self,
        plan: &mut Plan,
        resources: &Resources,
        listing: &Listing,
    ) -> Result<(), StateError> {
        let policy = approvers::policy(resources, &self.dir)?;
        let (mailboxes, lists) = (&resources.mailboxes, &resources.lists);
        let review = Review {
            gate: Gate { policy: &policy, mailboxes, lists, listing, key: &self.key },
            admin: &self.client,
            desks: &self.desks,
            awaits_restore: resources.clusters.iter().any(awaits_restore),
            sees_all: resources.problems.is_empty(),
        };
        self.gatekeeper.review(plan, review).await;
        Ok(())
    }

    /// What is in no file any more says no more for how long it is kept.
    fn remember(&mut self, resources: &Resources) {
        let mailboxes = resources.mailboxes.iter().map(|m| (m.spec.address.to_lowercase(), keep_seconds(m)));
        let lists = resources.lists.iter().map(|l| (l.spec.address.to_lowercase(), keep_list_seconds(l)));
        self.keep.extend(mailboxes.chain(lists));
        self.removals.remember(resources);
    }

    /// Whether `client` sees all that the resources ask: nothing would have to be said.
    pub async fn is_seen_by(&self, client: &AdminClient, resources: &Resources) -> Result<bool, ApplyError> {
        let (in_force, _) = renames::resolve(client, resources).await?;
        let resources = &*in_force;
        let credentials = self.credentials(resources, &mut Outcome::default())?;
        let keys = self.keys(resources).await?;
        let listing = client.list_directory().await?;
        let mut desired = self.plan(resources, &credentials, &keys, &listing).desired;
        desired.mailboxes.retain(|address, _| !self.gatekeeper.holds(address));
        desired.lists.retain(|address, _| !self.gatekeeper.holds(address));
        let domains = desired.domains.iter().all(|(name, domain)| {
            listing.domains.get(name).is_some_and(|entry| entry.revision == self.key.domain(domain))
        });
        let mailboxes = desired.mailboxes.iter().all(|(address, mailbox)| {
            listing.mailboxes.get(address).is_some_and(|entry| entry.revision == self.key.mailbox(mailbox))
        });
        let lists = desired.lists.iter().all(|(address, list)| {
            listing.lists.get(address).is_some_and(|entry| entry.revision == self.key.list(list))
        });
        Ok(domains && mailboxes && lists)
    }

    fn plan(
        &self,
        resources: &Resources,
        credentials: &BTreeMap<String, Result<Credential, Observed>>,
        keys: &DomainKeys,
        listing: &Listing,
    ) -> Plan {
        let tenancy = tenants::tenancy(resources);
        let listing = tenants::with_current_owners(listing, resources, &tenancy);
        let domains = self.proofs.with_status(&resources.domains);
        let mut plan =
            plan(&domains, &resources.mailboxes, &resources.lists, credentials, keys, &listing, &tenancy);
        verify(&mut plan, &domains, &listing, &tenancy, Timestamp::now());
        plan
    }

    fn steps(
        &self,
        mut plan: Plan,
        resources: &Resources,
        listing: &Listing,
        problems: &mut Vec<String>,
    ) -> Vec<Step> {
        let origins = resources.domains.iter().map(|d| (d.uid(), resources.origin(&**d)));
        let mailboxes = resources.mailboxes.iter().map(|m| (m.uid(), resources.origin(&**m)));
        let lists = resources.lists.iter().map(|l| (l.uid(), resources.origin(&**l)));
        for (uid, origin) in origins.chain(mailboxes).chain(lists) {
            let Some(uid) = uid else { continue };
            let blocked = match plan.verdicts.get(&uid) {
                Some(Verdict::Blocked(observed) | Verdict::Partly(observed)) => Some(observed),
                Some(Verdict::Outside) => {
                    problems.push(format!(
                        "{origin}: its namespace is not in the MailCluster's spec.allowedNamespaces"
                    ));
                    None
                }
                _ => plan.lacking.get(&uid),
            };
            let ownership = plan.verifications.get(&uid).and_then(|found| found.condition.as_ref());
            let unverified = ownership.filter(|condition| condition.status == Some(false));
            problems.extend(unverified.map(|condition| format!("{origin}: {}", condition.message)));
            problems.extend(blocked.map(|observed| format!("{origin}: {}", observed.message)));
        }
        *self.planned.lock() = Observations::of(&plan, listing);
        for (address, seconds) in &self.keep {
            // Of the two the mailnodes have one.
            plan.desired.remove_mailboxes.insert(address.clone(), *seconds);
            plan.desired.remove_lists.insert(address.clone(), *seconds);
        }
        // Whose resource was never seen is kept as by default.
        let orphans = Orphans::RemoveAll { keep_seconds: DEFAULT_KEEP_SECONDS };
        let mut steps = diff(&plan.desired, listing, &self.key, orphans);
        keep_what_is_written(&mut steps, resources, listing);
        steps
    }

    /// As [`keys_of`], off the async threads: a new RSA key takes up to seconds.
    async fn keys(&self, resources: &Resources) -> Result<DomainKeys, ApplyError> {
        let (dir, hostname) = (self.dir.clone(), self.hostname.clone());
        let domains = resources.domains.clone();
        let made = tokio::task::spawn_blocking(move || keys_of(&dir, hostname.as_deref(), &domains));
        made.await.map_err(|_| KeysError::NotMade)?
    }

    /// Passwords of all mailboxes, by uid.
    fn credentials(
        &self,
        resources: &Resources,
        outcome: &mut Outcome,
    ) -> Result<BTreeMap<String, Result<Credential, Observed>>, ApplyError> {
        let mut generated = state::credentials(&self.dir)?;
        let mut made = false;
        let mut all = BTreeMap::new();
        for mailbox in &resources.mailboxes {
            let credential = if mailbox.spec.password_secret_ref.is_some() {
                from_secret(mailbox, resources)
            } else if let Some(credential) = quorumail_core::mailbox::directory_credential(mailbox) {
                Ok(credential)
            } else {
                let address = mailbox.spec.address.to_lowercase();
                let password = generated.entry(address.clone()).or_insert_with(|| {
                    made = true;
                    let password = new_password();
                    outcome.new_passwords.push((address, password.clone()));
                    password
                });
                Credential::from_secret(password.as_bytes())
                    .map_err(|error| invalid(format!("its password in {} {error}", state::CREDENTIALS)))
            };
            all.insert(mailbox.uid().unwrap_or_default(), credential);
        }
        if made {
            state::save_credentials(&self.dir, &generated)?;
        }
        Ok(all)
    }

    async fn send(&self, batch: Vec<Step>) -> Result<Vec<DirectoryResult>, ApplyError> {
        let key = self.key.clone();
        let hashes = self.client.declared_hashes(Step::mailboxes(&batch)).await?;
        let changes = tokio::task::spawn_blocking(move || {
            let changes = |hasher: &mut Hasher| {
                batch.iter().map(|step| step.to_update(&key, hasher, &hashes)).collect()
            };
            with_hasher(changes)
        });
        let changes = changes.await.map_err(|error| ApplyError::Hash(error.to_string()))?;
        let changes: Result<Vec<_>, argon2::Error> = changes;
        let changes = changes.map_err(|error| ApplyError::Hash(error.to_string()))?;
        Ok(self.client.apply_directory(changes).await?)
    }

    fn judge(
        &mut self,
        resources: &Resources,
        batch: &[Step],
        results: Vec<DirectoryResult>,
        outcome: &mut Outcome,
    ) -> Result<(), ApplyError> {
        let mut unavailable = (0, String::new());
        for (step, result) in batch.iter().zip(results) {
            match result.code() {
                Code::Ok => {
                    outcome.changes += 1;
                    if let Step::DeleteMailbox { address, .. } | Step::DeleteList { address, .. } = step {
                        self.keep.remove(address);
                        self.removals.forget(address);
                    }
                }
                Code::Invalid | Code::Conflict => {
                    outcome.problems.push(format!("{}: {}", origin_of(step, resources), result.message));
                    let why =
                        if result.code() == Code::Conflict { reason::CONFLICT } else { reason::REFUSED };
                    let refusal = Observed::no(kind::READY, why, result.message);
                    self.planned.get_mut().refused.insert(step.subject().to_owned(), refusal);
                }
                Code::Unavailable | Code::NotYet | Code::Unspecified => {
                    unavailable = (unavailable.0 + 1, format!("{}: {}", step.subject(), result.message));
                }
            }
        }
        match unavailable {
            (0, _) => Ok(()),
            (count, last) => Err(ApplyError::Unavailable(count, last)),
        }
    }
}

/// DKIM keys of all domains, by uid. Made where they are missing, and replaced when it is time: nobody publishes records for a
/// machine like this, so none is waited for.
fn keys_of(
    dir: &Path,
    hostname: Option<&str>,
    domains: &[Arc<MailDomain>],
) -> Result<DomainKeys, ApplyError> {
    let now = Timestamp::now();
    let mut kept = state::dkim_keys(dir)?;
    let mut all = DomainKeys::new();
    let mut changed = false;
    for domain in domains {
        let name = domain.spec.domain.to_lowercase();
        let keys = kept.get(&name).cloned().unwrap_or_default();
        let plan = dkim::plan(&keys, &domain.spec.dkim, |_| true, now);
        if plan.keys != keys || !plan.make.is_empty() {
            kept.insert(name.clone(), dkim::carry_out(plan, now)?);
            changed = true;
        }
        let signing = kept.get(&name).map(|keys| dkim::signing(keys)).unwrap_or_default();
        all.insert(domain.uid().unwrap_or_default(), Some(signing));
    }
    if changed {
        state::save_dkim_keys(dir, &kept)?;
    }
    let records = domains.iter().map(|domain| {
        let name = domain.spec.domain.to_lowercase();
        let keys = kept.get(&name).map_or(&[][..], Vec::as_slice);
        let records = dns::records(&domain.spec, hostname, keys);
        (name, records)
    });
    let records = records.collect();
    if state::dns_records(dir)? != records {
        state::save_dns_records(dir, &records)?;
    }
    Ok(all)
}

/// Takes removals out of `steps`: all of them when a file could not be read, otherwise those of names that are still
/// written in some file, where an object is blocked rather than gone.
fn keep_what_is_written(steps: &mut Vec<Step>, resources: &Resources, listing: &Listing) {
    let written: BTreeSet<String> =
        resources.mailboxes.iter().map(|m| m.spec.address.to_lowercase()).collect();
    let mut domains: BTreeSet<String> =
        resources.domains.iter().map(|d| d.spec.domain.to_lowercase()).collect();
    let lists: BTreeSet<String> = resources.lists.iter().map(|l| l.spec.address.to_lowercase()).collect();
    let unreadable = !resources.problems.is_empty();
    domains.extend(listing.lists.keys().filter(|a| lists.contains(*a)).map(|a| domain_of(a).to_owned()));
    domains
        .extend(listing.mailboxes.keys().filter(|a| written.contains(*a)).map(|a| domain_of(a).to_owned()));
    steps.retain(|step| match step {
        Step::DeleteMailbox { address, .. } => !unreadable && !written.contains(address),
        Step::DeleteDomain(domain) => !unreadable && !domains.contains(domain),
        Step::DeleteList { address, .. } => !unreadable && !lists.contains(address),
        Step::PutDomain(_) | Step::PutMailbox(_) | Step::PutList(_) => true,
    });
}

fn origin_of(step: &Step, resources: &Resources) -> String {
    let subject = step.subject();
    let mailbox = resources.mailboxes.iter().find(|m| m.spec.address.eq_ignore_ascii_case(subject));
    let domain = resources.domains.iter().find(|d| d.spec.domain.eq_ignore_ascii_case(subject));
    let list = resources.lists.iter().find(|l| l.spec.address.eq_ignore_ascii_case(subject));
    match (mailbox, domain, list) {
        (_, _, Some(list)) if matches!(step, Step::PutList(_)) => resources.origin(&**list),
        (Some(mailbox), _, _) => resources.origin(&**mailbox),
        (None, Some(domain), _) => resources.origin(&**domain),
        _ => subject.to_owned(),
    }
}

fn invalid(message: String) -> Observed {
    Observed::no(kind::READY, reason::SECRET_INVALID, message)
}

/// The password that a mailbox's Secret holds.
pub(crate) fn from_secret(mailbox: &Mailbox, resources: &Resources) -> Result<Credential, Observed> {
    let Some(reference) = &mailbox.spec.password_secret_ref else { return Ok(directory::Credential::None) };
    let missing = |message| Observed::no(kind::READY, reason::SECRET_NOT_FOUND, message);
    let (name, key) = (&reference.name, &reference.key);
    let place = (mailbox.namespace().unwrap_or_default(), name.clone());
    let secret = resources.secrets.get(&place).ok_or_else(|| {
        missing(format!("Secret {name} does not exist; add it to the files, or remove passwordSecretRef"))
    })?;
    let value = secret.data.as_ref().and_then(|data| data.get(key)).ok_or_else(|| {
        missing(format!("Secret {name} has no key `{key}`; add it, or remove passwordSecretRef"))
    })?;
    Credential::from_secret(&value.0)
        .map_err(|error| invalid(format!("key `{key}` of Secret {name} {error}")))
}

#[cfg(test)]
#[path = "apply_tests.rs"]
mod tests;
