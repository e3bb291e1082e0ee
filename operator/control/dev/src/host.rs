//! The files as the host of a reconcile round.
//!
//! An object that no file defines is deleted, because there is no API server to keep it. Nothing is deleted while a file
//! has an error, and `removals` keeps the mail of objects that may have vanished by accident.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::Arc,
};

use async_trait::async_trait;
use kube::{Resource, ResourceExt as _};
use quorumail_client::{admin::Listing, ownership::domain_of};
use quorumail_core::{
    accounts::{
        AccountResources,
        plan::{DEFAULT_KEEP_SECONDS, DirectoryPlan, Verdict, keep_list_seconds, keep_seconds},
        removals::Deliberate,
        renames::{Rename, Renames},
        unmanaged::{UnmanagedAccounts, condition},
    },
    directory::{DirectoryStep, Orphans},
};
use quorumail_crds::{MailClusterSpec, MailPolicy, awaits_restore};
use quorumail_desk::Desk;
use quorumail_proto::admin::directory_result::Code;
use quorumail_reconcile::accounts::{
    Approvals, Deferred, PolicyStatuses, RemovalTerms, RoundHost, RoundReport, Secrets,
};

use crate::{
    apply::{ApplyError, Outcome},
    approvers,
    desk::snapshot::Observations,
    holders, policies,
    removals::Removals,
    resources::Manifests,
    secrets, state,
    tenants::{self, Proofs},
    unmanaged,
};

/// The accounts in the files, with the names that they declare.
pub(crate) fn members(resources: &Manifests) -> AccountResources {
    let Manifests { domains, mailboxes, lists, .. } = resources;
    AccountResources::new(tenants::tenancy(resources), domains.clone(), mailboxes.clone(), lists.clone())
}

/// The state that outlasts a reading of the files.
#[derive(Default)]
pub(crate) struct Memory {
    /// The state directory.
    dir: PathBuf,
    /// In DNS records.
    hostname: Option<String>,
    /// By address: the seconds for which a mailbox or a list is kept once its resource is gone.
    keep: BTreeMap<String, u64>,
    removals: Removals,
    deliberate: Deliberate,
    pub(crate) proofs: Proofs,
    /// The result of the last round that finished.
    pub(crate) observations: Arc<Observations>,
    /// The desks in service, which hold the approvals.
    pub(crate) desks: Vec<Desk>,
    /// Kept until an attempt succeeds, so that a failure does not hide a new password from the user.
    outcome: Outcome,
    /// The warnings about removals in those attempts.
    warnings: BTreeSet<String>,
    /// Why policies were not Ready in the last round.
    policy_problems: Vec<String>,
}

impl Memory {
    pub(crate) fn new(dir: &Path, hostname: Option<String>) -> Self {
        Self { dir: dir.to_owned(), hostname, ..Self::default() }
    }

    /// The secrets of `members`. It generates the missing ones, and adds new passwords to `new_passwords`.
    pub(crate) async fn secrets(
        &self,
        members: &AccountResources,
        resources: &Manifests,
        new_passwords: &mut Vec<(String, String)>,
    ) -> Result<Secrets, ApplyError> {
        let mut all = Secrets::default();
        all.credentials = secrets::credentials(&self.dir, &members.mailboxes, resources, new_passwords)?;
        all.undecrypted = secrets::undecrypted(&members.mailboxes, resources);
        all.keys = secrets::dkim_keys(&self.dir, self.hostname.as_deref(), &members.domains).await?;
        Ok(all)
    }

    /// The changes since the last call, and the problems of the last round.
    pub(crate) fn take_outcome(&mut self) -> Outcome {
        self.outcome.problems.extend(std::mem::take(&mut self.warnings));
        std::mem::take(&mut self.outcome)
    }

    /// Records the deletion policies, which can no longer be read once their objects are gone.
    fn remember(&mut self, members: &AccountResources, resources: &Manifests) {
        let mailboxes = members.mailboxes.iter().map(|m| (m.spec.address.to_lowercase(), keep_seconds(m)));
        let lists = members.lists.iter().map(|l| (l.spec.address.to_lowercase(), keep_list_seconds(l)));
        self.keep.extend(mailboxes.chain(lists));
        self.deliberate.update(members);
        self.removals.remember(members, resources);
    }
}

/// One reading of the files.
pub(crate) struct Files<'a> {
    pub(crate) memory: &'a mut Memory,
    pub(crate) resources: &'a Manifests,
}

#[async_trait]
impl RoundHost for Files<'_> {
    type Error = ApplyError;

    fn sees_all_mailboxes(&self) -> bool {
        self.resources.problems.is_empty()
    }

    async fn prepare(
        &mut self,
        members: &mut AccountResources,
        listing: &Listing,
    ) -> Result<Secrets, ApplyError> {
        let memory = &mut *self.memory;
        holders::discard_passwords(&memory.dir, &members.mailboxes, listing)?;
        let mut new_passwords = Vec::new();
        let secrets = memory.secrets(members, self.resources, &mut new_passwords).await;
        memory.outcome.new_passwords.append(&mut new_passwords);
        let secrets = secrets?;
        memory.proofs.refresh(members, &state::dns_records(&memory.dir)?).await;
        members.domains = memory.proofs.with_status(&members.domains);
        Ok(secrets)
    }

    fn ownership<'l>(&self, members: &AccountResources, listing: &'l Listing) -> Cow<'l, Listing> {
        Cow::Owned(tenants::with_current_owners(listing, members))
    }

    async fn approvals(&mut self, _: &AccountResources) -> Result<Approvals, ApplyError> {
        let mut approvals = Approvals::default();
        approvals.policy = approvers::policy(self.resources, &self.memory.dir)?;
        approvals.desks.clone_from(&self.memory.desks);
        approvals.is_incomplete = !self.resources.problems.is_empty();
        Ok(approvals)
    }

    async fn policies(&mut self) -> Result<Vec<Arc<MailPolicy>>, ApplyError> {
        Ok(policies::read(&self.memory.dir, self.resources)?)
    }

    fn cluster(&self) -> Option<&MailClusterSpec> {
        self.resources.clusters.first().map(|cluster| &cluster.spec)
    }

    async fn report_policies(&mut self, statuses: PolicyStatuses) -> Result<(), ApplyError> {
        self.memory.policy_problems = policies::write(&self.memory.dir, self.resources, statuses)?;
        Ok(())
    }

    fn awaits_restore(&self) -> bool {
        self.resources.clusters.iter().any(|cluster| awaits_restore(cluster))
    }

    /// The secrets are copied first, so that they are found under either name after a crash.
    fn before_rename(&mut self, rename: &Rename) -> Result<(), ApplyError> {
        Ok(secrets::move_secrets(&self.memory.dir, rename, false)?)
    }

    fn after_rename(&mut self, rename: &Rename) -> Result<(), ApplyError> {
        self.memory.outcome.changes += 1;
        Ok(secrets::move_secrets(&self.memory.dir, rename, true)?)
    }

    fn orphans(&self, plan: &mut DirectoryPlan, _: &AccountResources, _: &Listing) -> Orphans {
        // An address is either a mailbox's or a list's, so one of these two has no effect.
        plan.desired.remove_mailboxes.extend(self.memory.keep.clone());
        plan.desired.remove_lists.extend(self.memory.keep.clone());
        Orphans::RemoveAll { keep_seconds: DEFAULT_KEEP_SECONDS }
    }

    fn removal_terms(&self) -> RemovalTerms {
        let mut terms = RemovalTerms::default();
        let cluster = self.resources.clusters.first();
        terms.defer_for =
            cluster.map(|cluster| cluster.spec_extension.defer_removals_for()).unwrap_or_default();
        terms.deliberate = self.memory.deliberate.clone();
        terms
    }

    async fn select(
        &mut self,
        steps: &mut Vec<DirectoryStep>,
        report: &RoundReport<'_>,
        renames: &Renames,
    ) -> Deferred {
        keep_what_is_written(steps, report, renames, self.resources.problems.is_empty());
        let warnings = self.memory.removals.review(steps, self.resources).await;
        self.memory.warnings.extend(warnings);
        self.memory.remember(report.members, self.resources);
        Deferred::default()
    }

    fn observe(&mut self, step: &DirectoryStep, code: Option<Code>, _: &Listing) {
        if code != Some(Code::Ok) {
            return;
        }
        self.memory.outcome.changes += 1;
        if let DirectoryStep::DeleteMailbox { address, .. } | DirectoryStep::DeleteList { address, .. } = step
        {
            self.memory.keep.remove(address);
            self.memory.removals.forget(address);
        }
    }

    async fn finish(&mut self, report: &RoundReport<'_>, _: &Deferred) -> Result<(), ApplyError> {
        self.memory.observations = Arc::new(Observations::of(report));
        self.memory.outcome.problems = problems(report, self.resources);
        self.memory.outcome.problems.append(&mut self.memory.policy_problems);
        self.memory.outcome.problems.extend(secrets::desk_problems(self.resources));
        Ok(())
    }

    fn report_unmanaged(&mut self, accounts: UnmanagedAccounts) -> Result<(), ApplyError> {
        Ok(unmanaged::write(&self.memory.dir, condition(&accounts))?)
    }
}

/// Takes removals out of `steps`: all of them unless all files are valid, and otherwise those of names that some file
/// still has, where an object is blocked rather than gone.
fn keep_what_is_written(
    steps: &mut Vec<DirectoryStep>,
    report: &RoundReport<'_>,
    renames: &Renames,
    is_valid: bool,
) {
    let RoundReport { members, listing, .. } = report;
    let mailboxes: BTreeSet<String> =
        members.mailboxes.iter().map(|m| m.spec.address.to_lowercase()).collect();
    let lists: BTreeSet<String> = members.lists.iter().map(|l| l.spec.address.to_lowercase()).collect();
    let mut domains: BTreeSet<String> =
        members.domains.iter().map(|d| d.spec.domain.to_lowercase()).collect();
    let staying = listing.mailboxes.keys().filter(|address| mailboxes.contains(*address));
    let staying = staying.chain(listing.lists.keys().filter(|address| lists.contains(*address)));
    domains.extend(staying.map(|address| domain_of(address).to_owned()));
    steps.retain(|step| match step {
        DirectoryStep::DeleteMailbox { address, .. } => {
            is_valid && !mailboxes.contains(address) && !renames.protects(address)
        }
        DirectoryStep::DeleteList { address, .. } => {
            is_valid && !lists.contains(address) && !renames.protects(address)
        }
        DirectoryStep::DeleteDomain(domain) => is_valid && !domains.contains(domain),
        DirectoryStep::PutDomain(_) | DirectoryStep::PutMailbox(_) | DirectoryStep::PutList(_) => true,
        _ => is_valid,
    });
}

/// For the user: the errors in the files, and each object that is not applied as it is written.
fn problems(report: &RoundReport<'_>, resources: &Manifests) -> Vec<String> {
    fn describe<K: Resource>(object: &K, name: &str, resources: &Manifests) -> (String, String, String) {
        (object.uid().unwrap_or_default(), name.to_lowercase(), resources.origin(object))
    }
    let RoundReport { members, plan, refusals, .. } = report;
    let domains = members.domains.iter().map(|d| describe(&**d, &d.spec.domain, resources));
    let mailboxes = members.mailboxes.iter().map(|m| describe(&**m, &m.spec.address, resources));
    let lists = members.lists.iter().map(|l| describe(&**l, &l.spec.address, resources));
    let mut problems: Vec<String> = resources.problems.iter().chain(&resources.ignored).cloned().collect();
    let mut refused: BTreeMap<&str, &str> = refusals.causes().collect();
    for (uid, name, origin) in domains.chain(mailboxes).chain(lists) {
        let verdict = plan.verdicts.get(&uid);
        let ownership = plan.verifications.get(&uid).and_then(|found| found.condition.as_ref());
        let unverified = ownership.filter(|one| one.status == Some(false)).map(|one| one.message.as_str());
        let blocked = match verdict {
            Some(Verdict::Blocked(observed) | Verdict::Partly(observed)) => Some(observed.message.as_str()),
            Some(Verdict::Outside) => {
                Some("its namespace is not in the MailCluster's spec.allowedNamespaces")
            }
            _ => plan.lacking.get(&uid).map(|one| one.message.as_str()),
        };
        let is_sent = matches!(verdict, Some(Verdict::Wanted | Verdict::Partly(_)));
        let cause = if is_sent { refused.remove(name.as_str()) } else { None };
        let texts = [unverified, blocked, cause].into_iter().flatten();
        problems.extend(texts.map(|text| format!("{origin}: {text}")));
    }
    // A removal has no object.
    problems.extend(refused.iter().map(|(name, cause)| format!("{name}: {cause}")));
    problems
}
