//! The search for colleagues by which clients complete attendees. RFC 3744 9.4.

use std::sync::Arc;

use quorumail_store::MailboxRecord;
use roxmltree::Node;

use crate::{
    Call,
    properties::{self, Wanted},
    resource::{self, Resource},
    xml,
};

const MAX_RESULTS: usize = 200;
const MAX_TERMS: usize = 16;

/// The texts that a search looks for, in lower case.
pub(crate) fn terms(request: Node<'_, '_>) -> Vec<String> {
    let matches = xml::children(request, "property-search").filter_map(|search| xml::child(search, "match"));
    matches.take(MAX_TERMS).map(|text| xml::text(text).trim().to_lowercase().replace("mailto:", "")).collect()
}

/// The colleagues whose name or address contains any of the terms.
pub(crate) fn search(call: &Call, terms: &[String], wanted: &Wanted) -> String {
    let matches = call.pipeline.colleagues(&call.account.user).into_iter().filter(|(name, address)| {
        let known = format!("{name} {address}").to_lowercase();
        terms.is_empty() || terms.iter().any(|term| known.contains(term))
    });
    let users =
        matches.filter_map(|(_, address)| call.account.colleague(&address.to_string())).take(MAX_RESULTS);
    let render = |user: Arc<MailboxRecord>| {
        let (path, principal) = (resource::principal(&user), Resource::Principal(user));
        wanted.render(&path, |name| properties::of(call, &principal, name))
    };
    users.map(render).collect()
}

/// RFC 3744 9.5.
pub(crate) fn searchable() -> String {
    let property = |(name, description): (&str, &str)| {
        let description = format!("<d:description xml:lang=\"en\">{description}</d:description>");
        xml::element(
            "d:principal-search-property",
            &(xml::element("d:prop", &xml::element(name, "")) + &description),
        )
    };
    let all = [
        ("d:displayname", "Name"),
        ("c:calendar-user-address-set", "Address"),
        ("s:email-address-set", "Address"),
    ];
    xml::document("d:principal-search-property-set", &all.map(property).concat())
}
