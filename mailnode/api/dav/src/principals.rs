//! The user and the colleagues as principals, and the search by which clients complete attendees. RFC 3744 4, 9.4.

use std::sync::Arc;

use quorumail_calendars::Kind;
use quorumail_proto::MailboxSettings;
use quorumail_store::{MailboxRecord, Rights};
use roxmltree::Node;

use crate::{
    Call,
    properties::{self, Wanted},
    resource::{self, OUTBOX, Resource},
    xml::{self, escape, href},
};

pub(crate) const REPORTS: [&str; 3] =
    ["d:principal-property-search", "d:principal-search-property-set", "d:expand-property"];
const MAX_RESULTS: usize = 200;
const MAX_TERMS: usize = 16;

pub(crate) fn property(call: &Call, user: &MailboxRecord, name: &str) -> Option<String> {
    let calendars = |id: &str| href(&format!("{}{id}/", resource::home(Kind::Calendar, user)));
    let is_room =
        || MailboxSettings::from_extension(&call.pipeline.groups.directory().extension(user.id)).room;
    Some(match name {
        "d:resourcetype" => "<d:collection/><d:principal/>".to_owned(),
        "d:displayname" if user.display_name.is_empty() => escape(&user.address.to_string()),
        "d:displayname" => escape(&user.display_name),
        "d:principal-URL" => href(&resource::principal(user)),
        "c:calendar-home-set" => href(&resource::home(Kind::Calendar, user)),
        "r:addressbook-home-set" => href(&resource::home(Kind::Contacts, user)),
        "c:schedule-inbox-URL" => calendars("inbox"),
        "c:schedule-outbox-URL" => calendars(OUTBOX),
        "c:calendar-user-address-set" => {
            let aliases = user.aliases.iter().map(|alias| href(&format!("mailto:{alias}")));
            let own =
                format!("<d:href preferred=\"1\">mailto:{}</d:href>", escape(&user.address.to_string()));
            [own].into_iter().chain(aliases).collect()
        }
        "s:email-address-set" => xml::element("s:email-address", &escape(&user.address.to_string())),
        "c:calendar-user-type" => if is_room() { "ROOM" } else { "INDIVIDUAL" }.to_owned(),
        "d:group-membership" | "d:alternate-URI-set" => String::new(),
        "d:supported-report-set" => return properties::of(call, &Resource::Root, name),
        "d:current-user-privilege-set" => properties::privileges(Rights::READ),
        _ => return None,
    })
}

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
