//! The checks of the public address and of the certificate.

use std::net::IpAddr;

use jiff::Timestamp;
use kube::ResourceExt as _;
use quorumail_client::pki;
use quorumail_core::{
    dns::TTL,
    names::public_secret,
    public_addresses::{self, FIXED_ADDRESS_ANNOTATION},
};
use quorumail_crds::{
    condition::{kind, reason},
    mailcluster::{PublicPort, ServiceType},
};
use rustls::{
    CertificateError, RootCertStore,
    client::{verify_server_cert_signed_by_trust_anchor, verify_server_name},
    pki_types::{CertificateDer, ServerName, UnixTime, pem::PemObject as _},
    server::ParsedCertificate,
};

use super::{
    Check, Installation,
    dns::{self, AWAIT_LOOKUP, SET_HOSTNAME},
};

/// Annotations of a Service that ask for a reserved address. With the last, an administrator states that something
/// else keeps the address.
const FIXED_ADDRESS: [&str; 9] = [
    "service.beta.kubernetes.io/aws-load-balancer-eip-allocations",
    "service.beta.kubernetes.io/azure-pip-name",
    "service.beta.kubernetes.io/azure-load-balancer-ipv4",
    "networking.gke.io/load-balancer-ip-addresses",
    "metallb.io/loadBalancerIPs",
    "metallb.universe.tf/loadBalancerIPs",
    "lbipam.cilium.io/ips",
    "kube-vip.io/loadbalancerIPs",
    FIXED_ADDRESS_ANNOTATION,
];
/// Annotations of a Service with the host names that external-dns points at it.
const EXTERNAL_DNS: [&str; 2] =
    ["external-dns.kubernetes.io/hostname", "external-dns.alpha.kubernetes.io/hostname"];
const USE_ISSUER: &str =
    "Set spec.tls.issuerRef to a public issuer of cert-manager; see docs/how-to/certificates.md.";

pub(super) fn address(installation: &Installation<'_>) -> Check {
    let cluster = installation.cluster;
    let Some(host) = &cluster.spec.hostname else {
        return Check::missed("the MailCluster has no public host name", SET_HOSTNAME);
    };
    let Some(keeper) = address_keeper(installation, host) else {
        return Check::missed(
            format!("nothing keeps the address of {host} if the Service is recreated"),
            "In spec.service, set type LoadBalancer with a reserved address or with external-dns; see \
             docs/how-to/production.md#address.",
        );
    };
    let service = &cluster.spec.service;
    let endpoints = cluster.status.as_ref().and_then(|status| status.endpoints.as_ref());
    let external = endpoints.map(|endpoints| endpoints.external.join(", ")).unwrap_or_default();
    let (namespace, name) = (cluster.namespace().unwrap_or_default(), cluster.name_any());
    let events = format!("See the events in `kubectl -n {namespace} describe service {name}`.");
    if service.type_ == ServiceType::LoadBalancer && external.is_empty() {
        return Check::missed("the load balancer has no address", events);
    }
    let is_granted = |asked: &String| {
        external
            .split(", ")
            .any(|given| given.parse::<IpAddr>().is_ok_and(|given| asked.parse() == Ok(given)))
    };
    if let Some(asked) = cluster.spec_extension.service.load_balancer_ip.as_ref().filter(|it| !is_granted(it))
    {
        let text = format!("spec.service.loadBalancerIP is {asked}, but the load balancer has {external}");
        let remedy =
            format!("{events} It may need an annotation instead; see docs/how-to/production.md#address.");
        return Check::missed(text, remedy);
    }
    if service.type_ == ServiceType::LoadBalancer && !service.exposes(PublicPort::Smtp) {
        return Check::missed("the load balancer has no port 25", "Add smtp to spec.service.ports.");
    }
    let verified =
        || installation.domains.iter().filter_map(|domain| dns::condition(domain, kind::DNS_VERIFIED));
    if verified().any(|found| found.reason == reason::HOST_NOT_FOUND) {
        let remedy = match external.as_str() {
            "" => "Point it at the address that leads to the Service.".to_owned(),
            external => format!("Point it at {external}."),
        };
        let records = external.split(", ").filter_map(|text| address_record(host, text)).collect();
        return Check { records, ..Check::missed(format!("{host} has no address in DNS"), remedy) };
    }
    // The operator looks up the host together with the records, and reports HostNotFound before these reasons.
    let looked_up = [reason::RECORDS_PRESENT, reason::RECORDS_WRONG, reason::POLICY_NOT_SERVED];
    let compared = installation.condition(kind::HOSTNAME_VERIFIED);
    if let Some(wrong) = compared.filter(|compared| compared.status == "False") {
        let remedy = format!(
            "Correct the record. If its address forwards to the Service, state it in spec.service.annotations as \
             {FIXED_ADDRESS_ANNOTATION}."
        );
        return Check::missed(&wrong.message, remedy);
    }
    // Only external-dns knows the addresses of a NodePort.
    let is_own = compared.is_some_and(|it| it.status == "True") || public_addresses::of(cluster).is_empty();
    match is_own && verified().any(|found| looked_up.contains(&found.reason.as_str())) {
        true => Check::ok(format!("the address of {host} is kept by {keeper}")),
        false => Check::unknown(format!("no DNS response yet for the address of {host}"), AWAIT_LOOKUP),
    }
}

/// The setting that gives `host` a working address again after a rebuild.
fn address_keeper(installation: &Installation<'_>, host: &str) -> Option<&'static str> {
    let (service, extension) =
        (&installation.cluster.spec.service, &installation.cluster.spec_extension.service);
    let values = |name: &str| service.annotations.get(name).into_iter().flat_map(|list| list.split(','));
    let names_host = |name: &str| values(name).any(|value| value.trim().trim_end_matches('.') == host);
    if !extension.external_ips.is_empty() {
        Some("spec.service.externalIPs")
    } else if extension.load_balancer_ip.is_some() {
        Some("spec.service.loadBalancerIP")
    } else if service.type_ != ServiceType::ClusterIp && EXTERNAL_DNS.into_iter().any(names_host) {
        Some("external-dns")
    } else {
        FIXED_ADDRESS.into_iter().find(|name| values(name).any(|value| !value.is_empty()))
    }
}

/// `None` for a load balancer that has a name instead of an address: an MX host must not be a CNAME (RFC 2181 10.3).
fn address_record(host: &str, address: &str) -> Option<String> {
    let type_ = if address.parse::<IpAddr>().ok()?.is_ipv4() { "A" } else { "AAAA" };
    Some(format!("{host}. {TTL} IN {type_} {address}"))
}

pub(super) fn certificate(
    installation: &Installation<'_>,
    chain: Option<(&str, &RootCertStore)>,
    now: Timestamp,
) -> Check {
    let cluster = installation.cluster;
    let is_self_signed = |pem: &str| pki::inspect(pem).is_ok_and(|facts| facts.is_self_signed);
    if let Some(ready) = installation.condition(kind::CERTIFICATE_READY).filter(|it| it.status == "False") {
        return Check::missed(&ready.message, "See docs/how-to/certificates.md.");
    }
    if cluster.spec.tls.self_signed.is_some() || chain.is_some_and(|(pem, _)| is_self_signed(pem)) {
        return Check::missed("the certificate is self-signed, so mail clients do not trust it", USE_ISSUER);
    }
    let Some(host) = &cluster.spec.hostname else {
        return Check::missed("the MailCluster has no public host name to certify", SET_HOSTNAME);
    };
    let mut verified =
        installation.domains.iter().filter_map(|domain| dns::condition(domain, kind::DNS_VERIFIED));
    if let Some(policy) = verified.find(|found| found.reason == reason::POLICY_NOT_SERVED) {
        return Check::missed(
            &policy.message,
            "The certificate must also name the MTA-STS host, on port 443.",
        );
    }
    let Some((pem, roots)) = chain else {
        let remedy = format!("Use a kubeconfig that may read Secret {}.", public_secret(cluster));
        return Check::unknown("the certificate was not read", remedy);
    };
    if roots.is_empty() {
        return Check::unknown(
            "this machine trusts no CA",
            "Install its CA certificates, or set SSL_CERT_FILE.",
        );
    }
    match verify(pem, host, roots, now) {
        Ok(()) => {
            Check::ok(format!("the certificate is valid for {host}, from a CA that this machine trusts"))
        }
        Err(rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer)) => Check::missed(
            "the certificate is not from a CA that this machine trusts, or its chain is incomplete",
            USE_ISSUER,
        ),
        Err(error) => Check::missed(format!("mail clients reject the certificate: {error}"), USE_ISSUER),
    }
}

/// As a TLS client does.
fn verify(pem: &str, host: &str, roots: &RootCertStore, now: Timestamp) -> Result<(), rustls::Error> {
    let chain: Vec<_> = CertificateDer::pem_slice_iter(pem.as_bytes()).filter_map(Result::ok).collect();
    let (leaf, intermediates) = chain.split_first().ok_or(CertificateError::BadEncoding)?;
    let leaf = ParsedCertificate::try_from(leaf)?;
    verify_server_name(&leaf, &ServerName::try_from(host).map_err(|_| CertificateError::NotValidForName)?)?;
    let now = UnixTime::since_unix_epoch(now.as_duration().unsigned_abs());
    let algorithms = quorumail_listener::tls::provider().signature_verification_algorithms.all;
    verify_server_cert_signed_by_trust_anchor(&leaf, roots, intermediates, now, algorithms)
}
