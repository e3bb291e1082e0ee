//! The certificate for mail clients from an issuer of cert-manager (`spec.tls.issuerRef`): the Certificate that is asked for, and what
//! came of it. Whoever issues it writes the Secret, and the mailnodes take it up as any other.
//!
//! cert-manager may not be installed, or be installed later, so its objects are dynamic ones, and are read with each round instead of
//! being watched. Nothing is written as long as the Certificate is as it should be.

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
    Error, failed,
    objects::{metadata, service_names},
};
use crate::runtime::{
    applied::is_as_wanted,
    context::{Context, members},
    status::refused,
};

/// Annotation by which cert-manager says for which Certificate it wrote a Secret.
const WRITTEN_FOR: &str = "cert-manager.io/certificate-name";
/// Characters that are told of what cert-manager says.
const MAX_WORDS: usize = 600;
/// Names in a certificate: Let's Encrypt signs no more, and there are mail programs that read no longer ones.
pub const MAX_NAMES: usize = 100;

/// What there is of the certificate.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Issuance {
    /// The condition CertificateReady, where an issuer is asked.
    pub condition: Option<Observed>,
    /// What keeps mailnodes from being started; a condition of type Ready.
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

/// The hosts beside the hostname that the certificate is to name: those of MTA-STS policies (RFC 8461 3.3), and after them those that mail
/// programs ask for settings. Of domains that are served and have a policy, once the hosts are in DNS: an issuer that cannot vouch for one
/// name refuses all of them, and only with a policy does it have to know the domain. Where DNS does not answer it stays as it was
/// `before`. Older domains first. Last come the hosts of `spec.autodiscover.host`, which need no policy.
pub fn web_hosts(domains: &[impl AsRef<MailDomain>], before: &[&str]) -> Vec<String> {
    let has_hosts = |domain: &&MailDomain| {
        let conditions = domain.status.as_ref().map_or(&[][..], |status| &status.conditions);
        domain.metadata.deletion_timestamp.is_none()
            && (is_served(domain)
                || find(conditions, kind::READY).is_some_and(|ready| ready.status == "Unknown"))
    };
    let mut served: Vec<_> = domains.iter().map(AsRef::as_ref).filter(has_hosts).collect();
    served.sort_by_key(|domain| age(*domain));
    // Of a name that leads elsewhere it is told where.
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

/// The Certificate, where an issuer is named. It goes with its MailCluster. `hosts`: see [`web_hosts`]; it names the first of them,
/// as many as there is room for.
pub fn certificate(cluster: &MailCluster, hosts: &[String]) -> Option<DynamicObject> {
    let issuer = cluster.spec.tls.issuer_ref.as_ref()?;
    let name = Names::new(&cluster.name_any()).public_tls;
    // No names of the Service beside a hostname: an issuer that the world trusts refuses all when it cannot vouch for one.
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

/// Whether the operator made it, for this MailCluster or one of the same name before it.
fn is_ours(cluster: &MailCluster, found: &ObjectMeta) -> bool {
    let label = |key: &str| found.labels.as_ref().and_then(|labels| labels.get(key)).map(String::as_str);
    is_owned(cluster, found)
        || (label(CLUSTER_LABEL) == Some(cluster.name_any().as_str())
            && label("app.kubernetes.io/managed-by") == Some(FIELD_MANAGER))
}

fn is_owned(cluster: &MailCluster, found: &ObjectMeta) -> bool {
    found.owner_references.iter().flatten().any(|owner| Some(&owner.uid) == cluster.metadata.uid.as_ref())
}

/// Whether Secret `<mc>-tls` is somebody else's: neither made by the operator nor written for its Certificate.
fn is_foreign(cluster: &MailCluster, secret: &Secret) -> bool {
    let written_for = secret.annotations().get(WRITTEN_FOR);
    !is_ours(cluster, &secret.metadata) && written_for != Some(&Names::new(&cluster.name_any()).public_tls)
}

fn conflict(kind: &'static str, name: &str) -> Observed {
    let text = format!(
        "Secret {name} already exists and is not managed by the operator: delete it, or set spec.tls.secretName to it"
    );
    Observed::no(kind, reason::CONFLICT, text)
}

/// What a Certificate says of itself, as the condition CertificateReady.
pub fn observed(certificate: &DynamicObject) -> Observed {
    let (name, kind) = (certificate.name_any(), kind::CERTIFICATE_READY);
    let conditions = certificate.data.pointer("/status/conditions").and_then(Value::as_array);
    // What was said of an earlier version of it says nothing of this one.
    let is_current = |condition: &Value| {
        condition["observedGeneration"]
            .as_i64()
            .is_none_or(|seen| Some(seen) >= certificate.metadata.generation)
    };
    let of = |type_: &str| {
        conditions.into_iter().flatten().find(|condition| condition["type"] == type_ && is_current(condition))
    };
    let words = |condition: &Value| -> String {
        condition["message"].as_str().unwrap_or_default().chars().take(MAX_WORDS).collect()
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
        // Why an issuer does not answer, or that it is not there, is told in the request alone.
        Some(ready) => format!(
            "Certificate {name} is not ready yet: {}; see `kubectl describe certificaterequest`",
            words(ready)
        ),
        None => format!("Certificate {name} is waiting for cert-manager; {more}"),
    };
    Observed::no(kind, reason::PENDING, text)
}

/// Adds that there are more hosts than the certificate has room for.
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

/// That cert-manager's resource types are not there, that the operator may not use them, or that it is refused what it asks.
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

/// Has the certificate issued where that is asked, and ends that where it is not any more. `stored`: Secret `<mc>-tls`, unless another
/// one is named.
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
        return Ok(Issuance { condition: None, problem });
    }
    if foreign {
        let condition = Some(conflict(kind::CERTIFICATE_READY, &name));
        return Ok(Issuance { condition, problem: Some(conflict(kind::READY, &name)) });
    }
    if let Some(secret) = stored.filter(|secret| is_owned(cluster, &secret.metadata)) {
        let_go(cluster, context, secret).await?;
    }
    let condition = ask(cluster, context).await?;
    Ok(Issuance { problem: missing(stored, &condition), condition: Some(condition) })
}

/// Why mailnodes cannot start without the Secret, in the words of the condition.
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

/// Applies the Certificate unless it is there as it should be.
async fn ask(cluster: &MailCluster, context: &Context) -> Result<Observed, Error> {
    let (name, api) = (Names::new(&cluster.name_any()).public_tls, api(cluster, context));
    let cannot = |action, error| {
        unavailable(&error).ok_or_else(|| failed(action, format!("Certificate {name}"))(error))
    };
    let found = match api.get(&name).await {
        Ok(found) => Some(found),
        // The object or its type: applying it tells which.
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
    // Not of other namespaces: who has one could keep the certificate of all from being renewed, by a name that nobody vouches for.
    let mut domains = members(context, cluster).domains;
    domains.retain(|domain| domain.namespace() == cluster.namespace());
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

/// Leaves the Secret to cert-manager, with what is in it until it is written anew: it does not go with the MailCluster any more.
async fn let_go(cluster: &MailCluster, context: &Context, secret: &Secret) -> Result<(), Error> {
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

/// Deletes the Certificate of the time before; whether there is one that is somebody else's and fills the operator's own Secret.
/// It is looked for only where there may be one: an issuer was asked, or what is in the Secret is not the operator's.
async fn withdraw(cluster: &MailCluster, context: &Context, stored: Option<&Secret>) -> Result<bool, Error> {
    let was_asked = cluster
        .status
        .as_ref()
        .is_some_and(|status| find(&status.conditions, kind::CERTIFICATE_READY).is_some());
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
