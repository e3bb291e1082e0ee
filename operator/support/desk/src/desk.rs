//! A support desk in service: its resource, its scope, and its connections to the cluster and the platform.

use std::{collections::BTreeSet, fmt, sync::Arc};

use async_trait::async_trait;
use jiff::tz::TimeZone;
use quorumail_client::admin::AdminClient;
use quorumail_crds::{
    MailDomain, SupportDesk, SupportDeskSpec,
    compat::released,
    extension::Extended,
    mailcluster::organisation,
    supportdesk::{Role, SupportDeskSpecExtension},
};
use quorumail_locale::{Locale, Organisation, Preferences};

use crate::{Platform, Scope, assessment::covered_domains, records::Records};

/// A support desk. Cheap to clone. It is a snapshot: get a new one from [`Desks`] for each request or tick.
#[derive(Clone)]
pub struct Desk {
    /// The resource.
    pub resource: Arc<SupportDesk>,
    /// The additional fields of its spec.
    pub spec_extension: SupportDeskSpecExtension,
    /// The admin API of its MailCluster. It is not limited to the scope: check [`covers`](Self::covers).
    pub admin: Arc<AdminClient>,
    /// What it sees and changes.
    pub scope: Scope,
    /// Kubernetes or `quorumail dev`.
    pub platform: Arc<dyn Platform>,
    organisation: Arc<Organisation>,
    root_key: [u8; 32],
    default_url: Arc<str>,
    /// Only used for a tenant.
    domains: Arc<BTreeSet<String>>,
    /// The address in `spec.staff` of each renamed staff member, by current address.
    renamed_staff: Arc<std::collections::BTreeMap<String, String>>,
}

impl Desk {
    /// A desk whose keys are derived from `ca_key`, the private key of the cluster's CA. A tenant's desk covers nothing
    /// until [`with_domains`](Self::with_domains) is called.
    pub fn from_extended(
        resource: &Extended<SupportDesk>,
        admin: Arc<AdminClient>,
        scope: Scope,
        platform: Arc<dyn Platform>,
        ca_key: &str,
    ) -> Self {
        let mut hasher = blake3::Hasher::new_derive_key("quorumail 2026-12 support desk root key");
        let namespace = resource.metadata.namespace.as_deref().unwrap_or_default();
        for part in [ca_key.trim(), namespace, &resource.spec.address] {
            hasher.update(&(part.len() as u64).to_be_bytes()).update(part.as_bytes());
        }
        let root_key = hasher.finalize().into();
        Self {
            resource: released(resource),
            spec_extension: resource.spec_extension.clone(),
            admin,
            scope,
            platform,
            organisation: Arc::default(),
            root_key,
            default_url: "".into(),
            domains: Arc::default(),
            renamed_staff: Arc::default(),
        }
    }

    /// Sets the base of links for a desk without `spec.url`.
    #[must_use]
    pub fn with_default_url(mut self, url: &str) -> Self {
        self.default_url = url.into();
        self
    }

    /// Sets `spec.organisation` of the MailCluster.
    #[must_use]
    pub fn with_organisation(mut self, organisation: Option<&organisation::Organisation>) -> Self {
        self.organisation =
            Arc::new(organisation.map(|one| Organisation::parse(&one.to_json())).unwrap_or_default());
        self
    }

    /// The organisation that runs the cluster.
    pub fn organisation(&self) -> &Arc<Organisation> {
        &self.organisation
    }

    /// The locale of these preferences. The organisation's language and the desk's zone stand in for what they lack.
    pub fn locale(&self, preferences: Preferences) -> Locale {
        let has_zone = !preferences.time_zone.is_empty();
        let locale = Locale::new(&preferences.or(&self.organisation.preferences()));
        if has_zone { locale } else { locale.in_zone(self.time_zone()) }
    }

    /// What is known of the user with this address. Mail must not fail for lack of that, so an error gives nothing.
    pub(crate) async fn preferences_of(&self, address: &str) -> Preferences {
        let mut preferences = Preferences::default();
        if self.covers(address)
            && let Ok(found) = self.admin.locale_preferences(address).await
        {
            (preferences.language, preferences.time_zone) = (found.language, found.time_zone);
            preferences.browser_languages = found.browser_languages;
        }
        preferences
    }

    /// Sets the MailDomains of the cluster. A tenant covers those of its namespace that are served and verified.
    #[must_use]
    pub fn with_domains<'a>(mut self, domains: impl IntoIterator<Item = &'a MailDomain>) -> Self {
        if let Scope::Tenant(namespace) = &self.scope {
            self.domains = Arc::new(covered_domains(namespace, domains));
        }
        self
    }

    /// Lets staff who were renamed keep their roles while `spec.staff` has their old addresses.
    #[must_use]
    pub fn with_staff_renames(mut self, resources: &crate::DeskResources) -> Self {
        self.renamed_staff = Arc::new(resources.renamed_staff(self.spec()));
        self
    }

    /// The address under which `spec.staff` lists the user with this address.
    pub fn staff_address<'a>(&'a self, address: &'a str) -> &'a str {
        self.renamed_staff.get(&address.to_lowercase()).map_or(address, String::as_str)
    }

    pub(crate) fn extended(&self) -> Extended<SupportDesk> {
        let mut resource = Extended::new(SupportDesk::clone(&self.resource));
        resource.spec_extension = self.spec_extension.clone();
        resource
    }

    /// The spec of the resource.
    pub fn spec(&self) -> &SupportDeskSpec {
        &self.resource.spec
    }

    /// The desk's records.
    pub fn records(&self) -> Records {
        Records::new(Arc::clone(&self.admin), self.address())
    }

    /// The desk's mail address.
    pub fn address(&self) -> &str {
        &self.spec().address
    }

    /// The name shown on pages and in mail.
    pub fn name(&self) -> &str {
        self.spec().display_name.as_deref().unwrap_or("Support")
    }

    /// The namespace of the resource.
    pub fn namespace(&self) -> &str {
        self.resource.metadata.namespace.as_deref().unwrap_or_default()
    }

    /// Tells this desk from the others of a console: `NAMESPACE.NAME`.
    pub fn id(&self) -> String {
        format!("{}.{}", self.namespace(), self.resource.metadata.name.as_deref().unwrap_or_default())
    }

    /// The absolute URL of a console path, which starts with `/`. Do not append to it: the URL of a tenant's desk ends
    /// with a parameter that names the desk, because it may share its host with others.
    pub fn url(&self, path: &str) -> String {
        let base = self.spec().url.as_deref().unwrap_or(&self.default_url);
        let base = base.trim_end_matches('/');
        if self.scope == Scope::Cluster {
            return format!("{base}{path}");
        }
        let (target, fragment) = path.split_at(path.find('#').unwrap_or(path.len()));
        let separator = if target.contains('?') { '&' } else { '?' };
        format!("{base}{target}{separator}desk={}{fragment}", self.id())
    }

    /// The time zone of the business hours. UTC if it is unknown, which the resource's status reports.
    pub fn time_zone(&self) -> TimeZone {
        TimeZone::get(&self.spec().business_hours.time_zone).unwrap_or(TimeZone::UTC)
    }

    /// The role of a staff member. An address outside the scope has none.
    pub fn role_of(&self, address: &str) -> Option<Role> {
        let listed = self.staff_address(address);
        let member = self.spec().staff.iter().find(|member| member.address.eq_ignore_ascii_case(listed))?;
        self.covers(address).then_some(member.role)
    }

    /// A secret key for one purpose. It is the same in every process, and known without quorum.
    pub fn key(&self, purpose: &str) -> [u8; 32] {
        blake3::keyed_hash(&self.root_key, purpose.as_bytes()).into()
    }

    /// Whether an address or a domain is within the scope. The cluster's desk covers everything.
    pub fn covers(&self, address_or_domain: &str) -> bool {
        let domain = address_or_domain.rsplit('@').next().unwrap_or_default();
        self.scope == Scope::Cluster || self.domains.contains(&domain.to_ascii_lowercase())
    }

    /// The domains that a tenant's desk covers; `None` for the cluster's desk.
    pub fn tenant_domains(&self) -> Option<&BTreeSet<String>> {
        (self.scope != Scope::Cluster).then_some(&*self.domains)
    }
}

impl fmt::Debug for Desk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Desk")
            .field("address", &self.address())
            .field("scope", &self.scope)
            .finish_non_exhaustive()
    }
}

/// The desks that a process serves.
#[async_trait]
pub trait Desks: Send + Sync {
    /// The desks that are in service now, those with [`Scope::Cluster`] first. Cheap, and works without quorum.
    async fn all(&self) -> Vec<Desk>;
}
