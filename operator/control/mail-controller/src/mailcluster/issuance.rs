//! Requests the certificate for mail clients from a cert-manager issuer (`spec.tls.issuerRef`), and reports the result.
//! cert-manager writes the Secret, and the mailnodes load it like any other.
//!
//! cert-manager may be absent or installed later, so its objects are dynamic, and are read in each reconciliation
//! instead of being watched. A Certificate that is up to date is not written.

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Secret;
use kube::{
    Api, ResourceExt as _,
    api::{ApiResource, DeleteParams, DynamicObject, ObjectMeta, Patch, PatchParams, Preconditions},
    core::GroupVersionKind,
};
use quorumail_client::pki;
use quorumail_core::{
    accounts::plan::age,
    dns::{AUTODISCOVER_HOST, SETTINGS_HOST, STS_HOST},
    maildomain::is_served,
    names::{CLUSTER_LABEL, FIELD_MANAGER, Names},
    secret_keys::{CERT_KEY, KEY_KEY, text},
};
use quorumail_crds::{
    MailCluster, MailDomain,
    condition::{Observed, find, kind, reason},
    mailcluster::CERT_MANAGER,
    maildomain::{DnsRecord, DnsState},
};
use serde_json::{Value, json};

use super::{
    Error, certificates, failed,
    objects::{metadata, service_names},
};
use crate::runtime::{
    applied::{self, is_as_wanted},
    context::{Context, accounts_of},
    status::refused,
};

/// Annotation by which cert-manager says for which Certificate it wrote a Secret.
const WRITTEN_FOR: &str = "cert-manager.io/certificate-name";
/// The most characters of a cert-manager message that a condition shows.
const MAX_MESSAGE_CHARS: usize = 600;
/// The most names in a certificate. Let's Encrypt signs no more, and some mail clients cannot read longer certificates.
pub const MAX_NAMES: usize = 100;

/// The state of the certificate's issuance.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Issuance {
    /// The CertificateReady condition, unless the certificate is self-signed.
    pub condition: Option<Observed>,
    /// Why the mailnodes cannot start, as a Ready condition.
    pub problem: Option<Observed>,
}

fn resource() -> ApiResource {
    let kind = GroupVersionKind::gvk(CERT_MANAGER, "v1", "Certificate");
    ApiResource::from_gvk_with_plural(&kind, "certificates")
}

fn api(cluster: &MailCluster, context: &Context) -> Api<DynamicObject> {
    let namespace = cluster.namespace().unwrap_or_default();
    Api::namespaced_with(context.client.clone(), &namespace, &resource())
}

/// The hosts that the certificate should name besides the hostname: the MTA-STS policy hosts (RFC 8461 3.3), then the
/// autoconfiguration hosts, older domains first. Only served domains with a policy count, because only those require
/// the issuer to know the domain. A host must be in DNS, because an issuer that cannot validate one name refuses all.
/// If DNS does not respond, a host stays as it was `before`. Last come the hosts of `spec.autodiscover.host`, which
/// need no policy.
pub fn web_hosts(domains: &[impl AsRef<MailDomain>], before: &[&str]) -> Vec<String> {
    let has_hosts = |domain: &&MailDomain| {
        let conditions = domain.status.as_ref().map_or(&[][..], |status| &status.conditions);
        domain.metadata.deletion_timestamp.is_none()
            && (is_served(domain)
                || find(conditions, kind::READY).is_some_and(|ready| ready.status == "Unknown"))
    };
    let mut served: Vec<_> = domains.iter().map(AsRef::as_ref).filter(has_hosts).collect();
    served.sort_by_key(|domain| age(*domain));
    // For a name that points elsewhere, `found` holds its target.
    let leads_here = |record: &&DnsRecord| match record.state {
        DnsState::Present => record.found.is_none(),
        DnsState::Unknown => before.contains(&record.name.as_str()),
        DnsState::Missing | DnsState::Mismatch => false,
    };
    let hosts = |domain: &&MailDomain, prefix: &str| -> Vec<String> {
        let records = domain.status.iter().flat_map(|status| &status.dns_records);
        let wanted = records.filter(|record| record.type_ == "CNAME" && record.name.starts_with(prefix));
        wanted.filter(leads_here).map(|record| record.name.clone()).collect()
    };
    let with_policy = served.iter().filter(|domain| domain.spec.mta_sts.is_some());
    let of_all = |prefix| with_policy.clone().flat_map(move |domain| hosts(domain, prefix));
    let for_outlook = served.iter().flat_map(|domain| hosts(domain, AUTODISCOVER_HOST));
    of_all(STS_HOST).chain(of_all(SETTINGS_HOST)).chain(for_outlook).collect()
}

/// The Certificate, if an issuer is configured. The MailCluster owns it. It names as many of `hosts` as fit, in order;
/// see [`web_hosts`].
pub fn certificate(cluster: &MailCluster, hosts: &[String]) -> Option<DynamicObject> {
    let issuer = cluster.spec.tls.issuer_ref.as_ref()?;
    let name = Names::new(&cluster.name_any()).public_tls;
    // With a hostname, the Service's names are omitted: a public issuer refuses all names if it cannot validate one.
    let mut names = match &cluster.spec.hostname {
        Some(hostname) => vec![hostname.clone()],
        None => service_names(cluster).to_vec(),
    };
    names.extend_from_slice(hosts);
    names.truncate(MAX_NAMES);
    let mut object = DynamicObject::new(&name, &resource());
    object.metadata = metadata(cluster, &name);
    object.data = json!({"spec": {
        "secretName": name,
        "dnsNames": names,
        "issuerRef": issuer,
        "usages": ["digital signature", "key encipherment", "server auth"],
        "privateKey": {"rotationPolicy": "Always"},
    }});
    Some(object)
}

/// Whether the operator created it, for this MailCluster or an earlier one of the same name.
fn is_ours(cluster: &MailCluster, found: &ObjectMeta) -> bool {
    applied::is_ours(found, &metadata(cluster, &Names::new(&cluster.name_any()).public_tls))
}

fn is_owned(cluster: &MailCluster, found: &ObjectMeta) -> bool {
    found.owner_references.iter().flatten().any(|owner| Some(&owner.uid) == cluster.metadata.uid.as_ref())
}

/// Whether the Secret `<mc>-tls` is foreign: neither created by the operator nor written for its Certificate.
fn is_foreign(cluster: &MailCluster, secret: &Secret) -> bool {
    let written_for = secret.annotations().get(WRITTEN_FOR);
    !is_ours(cluster, &secret.metadata) && written_for != Some(&Names::new(&cluster.name_any()).public_tls)
}

/// Whether cert-manager created the Secret for the Certificate of the same name, and the operator has not written it.
pub(super) fn was_issued(secret: &Secret) -> bool {
    secret.annotations().get(WRITTEN_FOR) == secret.metadata.name.as_ref()
        && !secret.labels().contains_key(CLUSTER_LABEL)
}

/// Replaces a Secret that [`was_issued`] by a self-signed one, after the issuer was removed from the spec.
pub(super) async fn take_back(context: &Context, secret: &Secret) -> Result<(), Error> {
    let (namespace, name) = (secret.namespace().unwrap_or_default(), secret.name_any());
    let written = context.applied.apply::<Secret>(&context.client, (&namespace, &name), secret, None).await;
    written.map(drop).map_err(failed("apply", format!("Secret {name}")))
}

fn conflict(kind: &'static str, name: &str) -> Observed {
    let text = format!(
        "Secret {name} already exists and is not managed by the operator: delete it, or set spec.tls.secretName to it"
    );
    Observed::no(kind, reason::CONFLICT, text)
}

/// Converts a Certificate's status to the CertificateReady condition.
pub fn observed(certificate: &DynamicObject) -> Observed {
    let (name, kind) = (certificate.name_any(), kind::CERTIFICATE_READY);
    let conditions = certificate.data.pointer("/status/conditions").and_then(Value::as_array);
    // A condition from an earlier generation does not apply.
    let is_current = |condition: &Value| {
        condition["observedGeneration"]
            .as_i64()
            .is_none_or(|seen| Some(seen) >= certificate.metadata.generation)
    };
    let of = |type_: &str| {
        conditions.into_iter().flatten().find(|condition| condition["type"] == type_ && is_current(condition))
    };
    let words = |condition: &Value| -> String {
        condition["message"].as_str().unwrap_or_default().chars().take(MAX_MESSAGE_CHARS).collect()
    };
    let ready = of("Ready");
    if let Some(ready) = ready.filter(|ready| ready["status"] == "True") {
        return Observed::yes(kind, reason::ISSUED, format!("Certificate {name}: {}", words(ready)));
    }
    let more = format!("see `kubectl describe certificate {name}`");
    if let Some(failed) = of("Issuing").filter(|issuing| issuing["reason"] == "Failed") {
        let text = format!("Certificate {name} could not be issued: {}; {more}", words(failed));
        return Observed::no(kind, reason::NOT_ISSUED, text);
    }
    let text = match ready {
        // Only the CertificateRequest shows why an issuer does not respond, or that it is missing.
        Some(ready) => format!(
            "Certificate {name} is not ready yet: {}; see `kubectl describe certificaterequest`, and check that {} {} exists",
            words(ready),
            certificate.data["spec"]["issuerRef"]["kind"].as_str().unwrap_or("Issuer"),
            certificate.data["spec"]["issuerRef"]["name"].as_str().unwrap_or_default()
        ),
        None => format!("Certificate {name} is waiting for cert-manager; {more}"),
    };
    Observed::no(kind, reason::PENDING, text)
}

/// Extends the message if some hosts do not fit into the certificate.
fn with_room(observed: Observed, hosts: usize) -> Observed {
    // One name is the hostname's.
    let left_out = hosts.saturating_sub(MAX_NAMES - 1);
    match left_out {
        0 => observed,
        _ => {
            let text = format!(
                "{}; a certificate is limited to {MAX_NAMES} names, and {left_out} hosts of the newest domains \
                 are omitted",
                observed.message
            );
            Observed { message: text, ..observed }
        }
    }
}

/// The condition for an error that means that cert-manager's CRDs are missing, the operator lacks permission, or the
/// request was refused.
fn unavailable(error: &kube::Error) -> Option<Observed> {
    let kube::Error::Api(status) = error else { return None };
    let text = match status.code {
        404 => {
            "spec.tls.issuerRef needs cert-manager, but the CRD certificates.cert-manager.io is not installed: \
             install it, or use spec.tls.secretName or selfSigned"
        }
        403 => {
            "the operator is not permitted to use certificates.cert-manager.io, which spec.tls.issuerRef needs: \
             upgrade the chart, or update the operator's RBAC rules"
        }
        _ => return refused(error, kind::CERTIFICATE_READY, "request a certificate from cert-manager"),
    };
    Some(Observed::no(kind::CERTIFICATE_READY, reason::NO_CERT_MANAGER, text))
}

fn is_not_found(error: &kube::Error) -> bool {
    matches!(error, kube::Error::Api(status) if status.code == 404)
}

/// Requests the certificate if an issuer is configured, and withdraws the request otherwise. `stored` is the Secret
/// `<mc>-tls`, unless the spec names another.
pub async fn bring_about(
    cluster: &MailCluster,
    context: &Context,
    stored: Option<&Secret>,
) -> Result<Issuance, Error> {
    let name = Names::new(&cluster.name_any()).public_tls;
    let foreign = stored.is_some_and(|secret| is_foreign(cluster, secret));
    if cluster.spec.tls.issuer_ref.is_none() {
        let others = withdraw(cluster, context, stored).await?;
        let problem = (foreign || others).then(|| conflict(kind::READY, &name));
        return Ok(Issuance { condition: of_named_secret(cluster, context).await?, problem });
    }
    if foreign {
        let condition = Some(conflict(kind::CERTIFICATE_READY, &name));
        return Ok(Issuance { condition, problem: Some(conflict(kind::READY, &name)) });
    }
    if let Some(secret) = stored.filter(|secret| is_owned(cluster, &secret.metadata)) {
        disown_secret(cluster, context, secret).await?;
    }
    let asked = ask(cluster, context).await?;
    let problem = missing(stored, &asked);
    // An issuer may sign other names than those requested.
    let issued = stored.zip(cluster.spec.hostname.as_deref()).filter(|_| asked.status == Some(true));
    let checked = issued.and_then(|(secret, host)| certificates::condition(secret, host, Timestamp::now()));
    Ok(Issuance { problem, condition: checked.filter(|one| one.status == Some(false)).or(Some(asked)) })
}

/// The condition of the certificate in `spec.tls.secretName`. Without a hostname, the name that clients use is unknown.
async fn of_named_secret(cluster: &MailCluster, context: &Context) -> Result<Option<Observed>, Error> {
    let (Some(name), Some(hostname)) = (&cluster.spec.tls.secret_name, &cluster.spec.hostname) else {
        return Ok(None);
    };
    let secrets: Api<Secret> =
        Api::namespaced(context.client.clone(), &cluster.namespace().unwrap_or_default());
    let secret = secrets.get_opt(name).await.map_err(failed("read Secret", name))?;
    Ok(secret.and_then(|secret| certificates::condition(&secret, hostname, Timestamp::now())))
}

/// If the Secret is not usable yet: a Ready condition with the certificate condition's message.
fn missing(stored: Option<&Secret>, condition: &Observed) -> Option<Observed> {
    let usable =
        stored.is_some_and(|secret| [CERT_KEY, KEY_KEY].iter().all(|key| text(secret, key).is_some()));
    (!usable).then(|| match condition.status {
        Some(true) => {
            Observed::no(kind::READY, reason::PENDING, "the certificate is issued; waiting for its Secret")
        }
        _ => Observed { kind: kind::READY, ..condition.clone() },
    })
}

/// Applies the Certificate, unless it is up to date.
async fn ask(cluster: &MailCluster, context: &Context) -> Result<Observed, Error> {
    let (name, api) = (Names::new(&cluster.name_any()).public_tls, api(cluster, context));
    let cannot = |action, error| {
        unavailable(&error).ok_or_else(|| failed(action, format!("Certificate {name}"))(error))
    };
    let found = match api.get(&name).await {
        Ok(found) => Some(found),
        // Either the object or its CRD is missing. Applying it shows which.
        Err(error) if is_not_found(&error) => None,
        Err(error) => return cannot("read", error),
    };
    if let Some(found) = &found
        && !is_ours(cluster, &found.metadata)
    {
        let text = format!(
            "Certificate {name} already exists and is not managed by the operator: delete it, or set \
             spec.tls.secretName to its Secret"
        );
        return Ok(Observed::no(kind::CERTIFICATE_READY, reason::CONFLICT, text));
    }
    let before = found.as_ref().and_then(|found| found.data["spec"]["dnsNames"].as_array());
    let before: Vec<_> = before.into_iter().flatten().filter_map(Value::as_str).collect();
    // Only the cluster's own namespace counts: a tenant could block the shared certificate's renewal with a name that
    // cannot be validated.
    let domains = accounts_of(&context.stores, cluster).domains.into_iter();
    let own = domains.filter(|domain| domain.namespace() == cluster.namespace());
    let domains: Vec<_> = own.map(|domain| Box::new(domain.resource.clone())).collect();
    let hosts = web_hosts(&domains, &before);
    let wanted = certificate(cluster, &hosts);
    if let (Some(found), Some(wanted)) = (&found, &wanted)
        && is_as_wanted(found, wanted)
    {
        return Ok(with_room(observed(found), hosts.len()));
    }
    let params = PatchParams::apply(FIELD_MANAGER).force();
    match api.patch(&name, &params, &Patch::Apply(wanted)).await {
        Ok(applied) => Ok(with_room(observed(&applied), hosts.len())),
        Err(error) => cannot("apply", error),
    }
}

/// Hands the Secret over to cert-manager by removing the MailCluster as its owner. Its content stays until it is
/// reissued.
async fn disown_secret(cluster: &MailCluster, context: &Context, secret: &Secret) -> Result<(), Error> {
    let others: Vec<_> = secret
        .owner_references()
        .iter()
        .filter(|owner| Some(&owner.uid) != cluster.metadata.uid.as_ref())
        .collect();
    let body = json!({"metadata": {"ownerReferences": others, "resourceVersion": secret.resource_version()}});
    let secrets: Api<Secret> =
        Api::namespaced(context.client.clone(), &cluster.namespace().unwrap_or_default());
    let params = PatchParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PatchParams::default() };
    let name = secret.name_any();
    let patched = secrets.patch_metadata(&name, &params, &Patch::Merge(body)).await;
    patched.map(drop).map_err(failed("change the owner of", format!("Secret {name}")))
}

/// Deletes the operator's earlier Certificate. Returns whether a foreign Certificate writes the operator's Secret. It
/// looks only if one may exist: an issuer was configured, or the Secret's certificate is not self-signed.
async fn withdraw(cluster: &MailCluster, context: &Context, stored: Option<&Secret>) -> Result<bool, Error> {
    let before = cluster.status.as_ref().and_then(|status| find(&status.conditions, kind::CERTIFICATE_READY));
    // Only a Secret of `spec.tls.secretName` gets this reason.
    let was_asked = before.is_some_and(|before| before.reason != reason::VALID);
    let is_issued = stored.is_some_and(|secret| {
        let facts = text(secret, CERT_KEY).map(|cert| pki::inspect(&cert));
        facts.is_some_and(|facts| facts.is_ok_and(|facts| !facts.is_self_signed))
    });
    if !was_asked && !is_issued {
        return Ok(false);
    }
    let (name, api) = (Names::new(&cluster.name_any()).public_tls, api(cluster, context));
    let found = match api.get_metadata(&name).await {
        Ok(found) => found,
        Err(error) if unavailable(&error).is_some() => return Ok(false),
        Err(error) => return Err(failed("read", format!("Certificate {name}"))(error)),
    };
    if !is_ours(cluster, &found.metadata) {
        return Ok(is_issued);
    }
    let exactly = Preconditions { uid: found.uid(), resource_version: None };
    let params = DeleteParams { preconditions: Some(exactly), ..DeleteParams::default() };
    match api.delete(&name, &params).await {
        Ok(_) => Ok(false),
        Err(error) if is_not_found(&error) => Ok(false),
        Err(error) => Err(failed("delete", format!("Certificate {name}"))(error)),
    }
}

#[cfg(test)]
#[path = "issuance_tests.rs"]
mod tests;
