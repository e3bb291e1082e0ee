//! Which desk a visitor's request is for, when one console serves several.
//!
//! Tenants write their own `spec.url`, so a host that is claimed twice selects no tenant's desk. Logins do not depend
//! on the host at all: see `login`.

use axum::http::{HeaderMap, header, uri::Authority};
use quorumail_desk::{Desk, Scope};
use url::Url;

use super::{cookies, error::PageError};

pub(super) fn by_id<'a>(desks: &'a [Desk], id: &str) -> Option<&'a Desk> {
    desks.iter().find(|desk| desk.id() == id)
}

/// The desk that the request names, else the owner of the host, else the only desk.
pub(super) fn for_visitor<'a>(
    desks: &'a [Desk],
    named: Option<&str>,
    headers: &HeaderMap,
) -> Option<&'a Desk> {
    match named {
        Some(id) => by_id(desks, id),
        None => owner_of_host(desks, headers).or_else(|| principal(&desks.iter().collect::<Vec<_>>())),
    }
}

/// The desk whose page the visitor followed a link from, if the link alone would lead to another desk.
pub(super) fn of_previous_page<'a>(desks: &'a [Desk], headers: &HeaderMap) -> Option<&'a Desk> {
    headers.get("sec-fetch-site").filter(|site| *site == "same-origin")?;
    let previous = by_id(desks, cookies::DESK.get(headers)?)?;
    for_visitor(desks, None, headers)
        .is_none_or(|default| !std::ptr::eq(default, previous))
        .then_some(previous)
}

fn owner_of_host<'a>(desks: &'a [Desk], headers: &HeaderMap) -> Option<&'a Desk> {
    let authority = Authority::try_from(headers.get(header::HOST)?.as_bytes()).ok()?;
    let claims = |desk: &&Desk| {
        let url = desk.spec().url.as_deref().and_then(|url| Url::parse(url).ok());
        url.is_some_and(|url| url.host_str().is_some_and(|host| host.eq_ignore_ascii_case(authority.host())))
    };
    let claimants: Vec<&Desk> = desks.iter().filter(claims).collect();
    principal(&claimants)
}

/// The only desk, or the cluster's desk if all others belong to its tenants.
fn principal<'a>(desks: &[&'a Desk]) -> Option<&'a Desk> {
    let hosts = |desk: &Desk, other: &Desk| {
        let cluster_namespace =
            other.spec().cluster_ref.as_ref().and_then(|cluster| cluster.namespace.as_ref());
        matches!((&desk.scope, &other.scope), (Scope::Cluster, Scope::Tenant(_)))
            && cluster_namespace
                .is_none_or(|namespace| desk.resource.metadata.namespace.as_ref() == Some(namespace))
    };
    desks
        .iter()
        .copied()
        .find(|desk| desks.iter().all(|other| std::ptr::eq(*desk, *other) || hosts(desk, other)))
}

pub(super) fn unknown_desk() -> PageError {
    PageError::not_found(
        "This address does not name a support desk of this console. Use the complete link that your support desk gave \
         you.",
    )
}
