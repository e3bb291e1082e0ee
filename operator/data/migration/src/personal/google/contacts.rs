//! Google's contacts as vCards. Their labels become categories.

use quorumail_ical::fingerprint;
use quorumail_opaque::async_impl;
use serde_json::Value;

use crate::personal::{
    Content, Contents, Items, Listed, Listing, Pass, Source,
    api::{Api, Service, parsed},
    content::Card,
    json::Json as _,
    label,
};

const PEOPLE: Service = Service {
    origin: "https://people.googleapis.com",
    root: "/v1",
    scopes: &["https://www.googleapis.com/auth/contacts.readonly"],
};
/// Without what the contacts' own profiles add.
const CONNECTIONS: &str =
    "/people/me/connections?pageSize=1000&sources=READ_SOURCE_TYPE_CONTACT&personFields=";
const FIELDS: &str = "addresses,biographies,birthdays,emailAddresses,events,imClients,memberships,names,nicknames,\
                      occupations,organizations,phoneNumbers,relations,urls,userDefined";

pub(super) async fn copy(pass: &mut Pass<'_>) -> Result<(), String> {
    let contacts = Contacts(Api::new(pass.config, pass.user, &PEOPLE)?);
    let source = Source {
        id: "google/contacts".to_owned(),
        is_address_book: true,
        is_default: true,
        name: "Contacts".to_owned(),
        color: String::new(),
    };
    pass.copy_collection(&source, &contacts).await;
    Ok(())
}

struct Contacts(Api);

fn id_of(person: &Value) -> String {
    person.text("resourceName").to_owned()
}

#[async_impl]
impl Items for Contacts {
    async fn list(&self) -> Result<Listing, String> {
        let mut pages = self.0.pages(&format!("{CONNECTIONS}metadata,names"), "connections");
        let mut listing = Listing::default();
        while let Some(page) = pages.next().await? {
            for person in &page {
                let (id, name) = (id_of(person), person["names"][0].text("displayName"));
                let etag = fingerprint(&format!("{} {}", person.text("etag"), person["metadata"]["sources"]));
                listing.add(Listed { label: label(name, &id), etag, id })?;
            }
        }
        listing.total = pages.total;
        Ok(listing)
    }

    async fn fetch(&self, items: &[Listed]) -> Result<Contents, String> {
        let groups = self.0.all("/contactGroups?pageSize=1000", "contactGroups").await?;
        let path = format!("{CONNECTIONS}{FIELDS}");
        let mut contents = Contents::new();
        for (id, entries) in self.0.pick(&path, "connections", id_of, items).await? {
            if let Some(person) = parsed(&entries).first() {
                contents.insert(id, Ok(card(person, &groups)));
            }
        }
        Ok(contents)
    }
}

fn types(entry: &Value) -> &str {
    match entry.text("type") {
        "home" => "HOME",
        "work" => "WORK",
        "mobile" => "CELL",
        "workMobile" => "WORK,CELL",
        "homeFax" => "HOME,FAX",
        "workFax" => "WORK,FAX",
        "otherFax" => "FAX",
        "pager" => "PAGER",
        "workPager" => "WORK,PAGER",
        other => other,
    }
}

/// A date may lack its year.
fn date(entry: &Value) -> String {
    match ["year", "month", "day"].map(|part| entry["date"][part].as_u64().unwrap_or_default()) {
        [_, 0, _] | [_, _, 0] => String::new(),
        [0, month, day] => format!("--{month:02}-{day:02}"),
        [year, month, day] => format!("{year:04}-{month:02}-{day:02}"),
    }
}

fn card(person: &Value, groups: &[Value]) -> Content {
    let (mut card, name) = (Card::new(&id_of(person)), &person["names"][0]);
    card.add("FN", &[name.text("displayName")], "");
    let parts = ["familyName", "givenName", "middleName", "honorificPrefix", "honorificSuffix"];
    card.add("N", &parts.map(|part| name.text(part)), "");
    for (property, list) in [
        ("EMAIL", "emailAddresses"),
        ("TEL", "phoneNumbers"),
        ("URL", "urls"),
        ("NICKNAME", "nicknames"),
        ("ROLE", "occupations"),
    ] {
        for entry in person.list(list) {
            card.add(property, &[entry.text("value")], types(entry));
        }
    }
    for entry in person.list("addresses") {
        let parts = ["poBox", "extendedAddress", "streetAddress", "city", "region", "postalCode", "country"];
        let mut fields = parts.map(|part| entry.text(part));
        if fields.iter().all(|field| field.is_empty()) {
            fields[2] = entry.text("formattedValue");
        }
        card.add("ADR", &fields, types(entry));
    }
    for entry in person.list("organizations") {
        card.add("ORG", &[entry.text("name"), entry.text("department")], "");
        card.add("TITLE", &[entry.text("title")], "");
    }
    let birthday = date(&person["birthdays"][0]);
    card.add("BDAY", &[birthday.as_str()], "");
    for entry in person.list("memberships") {
        let id = entry["contactGroupMembership"].text("contactGroupResourceName");
        let group = groups.iter().find(|group| group.text("resourceName") == id);
        if let Some(group) = group.filter(|group| group.text("groupType") == "USER_CONTACT_GROUP") {
            card.add("CATEGORIES", &[group.text("name")], "");
        }
    }
    card.note("", person["biographies"][0].text("value"));
    card.note("Birthday", if birthday.is_empty() { person["birthdays"][0].text("text") } else { "" });
    for entry in person.list("events") {
        card.note(entry.text("type"), &date(entry));
    }
    for (list, key, value) in [
        ("relations", "type", "person"),
        ("imClients", "protocol", "username"),
        ("userDefined", "key", "value"),
    ] {
        for entry in person.list(list) {
            card.note(entry.text(key), entry.text(value));
        }
    }
    card.finish()
}
