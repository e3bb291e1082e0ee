//! A contact as an editor shows it, and the changes that an editor makes. Properties that it does not know stay.

use serde::{Deserialize, Serialize};

use crate::{Component, Invalid, PRODUCT, Property, invalid, parse::is_base64};

/// The fields of a contact. In a change, `None` leaves a field as it is.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
#[non_exhaustive]
pub struct Fields {
    /// The full name.
    pub name: Option<String>,
    /// Mail addresses.
    pub emails: Option<Vec<String>>,
    /// Telephone numbers.
    pub phones: Option<Vec<String>>,
    /// Postal addresses, each with line breaks.
    pub addresses: Option<Vec<String>>,
    /// The company.
    pub organization: Option<String>,
    /// The job title.
    pub title: Option<String>,
    /// As written, usually `1990-01-31`.
    pub birthday: Option<String>,
    /// Any text.
    pub note: Option<String>,
    /// A `data:` URL with a JPEG, PNG, GIF or WebP image. Empty without one, and for a photo on another server.
    pub photo: Option<String>,
}

/// An empty vCard 3.0, the version that every client reads.
pub fn new(uid: &str) -> Component {
    let card =
        Component::new("VCARD").with(Property::new("VERSION", "3.0")).with(Property::new("PRODID", PRODUCT));
    card.with(Property::of_text("UID", uid))
}

/// The name to show: the full name, or else whatever identifies the contact.
pub fn display_name(card: &Component) -> String {
    let parts = card.get("N").map(Property::fields).unwrap_or_default();
    let parts = [3, 1, 2, 0, 4].into_iter().filter_map(|at| parts.get(at)).filter(|part| !part.is_empty());
    let composed = parts.map(String::as_str).collect::<Vec<_>>().join(" ");
    let names = [card.text("FN"), composed, organization(card), card.text("EMAIL"), card.text("TEL")];
    names.into_iter().map(|name| name.trim().to_owned()).find(|name| !name.is_empty()).unwrap_or_default()
}

fn organization(card: &Component) -> String {
    card.get("ORG").and_then(|names| names.fields().into_iter().next()).unwrap_or_default()
}

/// One value of a list, as the editor shows it.
fn shown(property: &Property) -> String {
    match property.name.as_str() {
        "ADR" => property.fields().into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join("\n"),
        _ => property.text().trim().trim_start_matches("tel:").to_owned(),
    }
}

/// The values of a property that may occur several times, without empty ones.
pub fn list(card: &Component, name: &str) -> Vec<String> {
    card.all(name).map(shown).filter(|value| !value.is_empty()).collect()
}

/// The subtype of an image by the start of its base64, so that no other content is shown.
fn image_type(data: &str) -> Option<&'static str> {
    let types = [("/9j/", "jpeg"), ("iVBOR", "png"), ("R0lGOD", "gif"), ("UklGR", "webp")];
    let is_valid = data.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+/=".contains(&byte));
    types.into_iter().find(|(start, _)| is_valid && data.starts_with(start)).map(|(_, subtype)| subtype)
}

fn photo(card: &Component) -> Option<String> {
    let photo = card.get("PHOTO")?;
    let value = photo.text().replace(char::is_whitespace, "");
    let data = if is_base64(photo) { &value } else { value.split_once(";base64,")?.1 };
    Some(format!("data:image/{};base64,{data}", image_type(data)?))
}

impl Fields {
    /// All fields of a contact.
    pub fn of(card: &Component) -> Self {
        Self {
            name: Some(display_name(card)),
            emails: Some(list(card, "EMAIL")),
            phones: Some(list(card, "TEL")),
            addresses: Some(list(card, "ADR")),
            organization: Some(organization(card)),
            title: Some(card.text("TITLE")),
            birthday: Some(card.text("BDAY")),
            note: Some(card.text("NOTE")),
            photo: Some(photo(card).unwrap_or_default()),
        }
    }

    /// Changes a contact. Values of a list that stay keep their labels.
    pub fn apply(&self, card: &mut Component) -> Result<(), Invalid> {
        if let Some(name) = self.name.as_deref().map(str::trim).filter(|name| *name != card.text("FN")) {
            let (given, family) = name.rsplit_once(' ').unwrap_or((name, ""));
            card.set_text("FN", name);
            card.set(Property::of_fields("N", &[family, given, "", "", ""]));
        }
        for (name, values) in [("EMAIL", &self.emails), ("TEL", &self.phones), ("ADR", &self.addresses)] {
            let Some(values) = values else { continue };
            card.properties.retain(|property| property.name != name || values.contains(&shown(property)));
            let known = list(card, name);
            let added = values.iter().filter(|value| !value.is_empty() && !known.contains(value));
            card.properties.extend(added.map(|value| match name {
                "ADR" => Property::of_fields(name, &["", "", value, "", "", "", ""]),
                _ => Property::of_text(name, value),
            }));
        }
        let changed = self.organization.as_ref().filter(|name| **name != organization(card));
        for (name, text) in [
            ("ORG", changed),
            ("TITLE", self.title.as_ref()),
            ("BDAY", self.birthday.as_ref()),
            ("NOTE", self.note.as_ref()),
        ] {
            text.into_iter().for_each(|text| card.set_text(name, text));
        }
        match self.photo.as_deref() {
            None => {}
            Some("") => card.remove(&["PHOTO"]),
            Some(url) => {
                let data = url.split_once(";base64,").map_or("", |(_, data)| data);
                let Some(subtype) = image_type(data) else {
                    return invalid("the photo must be a JPEG, PNG, GIF or WebP image");
                };
                card.set(match card.has("VERSION", "4.0") {
                    true => Property::new("PHOTO", format!("data:image/{subtype};base64,{data}")),
                    false => Property::new("PHOTO", data)
                        .with("ENCODING", "b")
                        .with("TYPE", &subtype.to_ascii_uppercase()),
                });
            }
        }
        if display_name(card).is_empty() {
            return invalid("a contact needs a name, an address or a number");
        }
        complete(card);
        Ok(())
    }
}

/// Adds what RFC 2426 requires, and turns a vCard 2.1 into 3.0, because many clients cannot synchronize it.
pub fn complete(card: &mut Component) {
    if card.text("FN").trim().is_empty() {
        card.set(Property::of_text("FN", &display_name(card)));
    }
    if card.has("VERSION", "4.0") {
        return;
    }
    if card.get("N").is_none() {
        card.set(Property::new("N", ";;;;"));
    }
    if card.has("VERSION", "3.0") {
        return;
    }
    card.remove(&["VERSION"]);
    card.properties.insert(0, Property::new("VERSION", "3.0"));
    for property in &mut card.properties {
        let is_binary = is_base64(property);
        property.parameters.retain(|(name, value)| {
            !matches!(name.as_str(), "CHARSET" | "ENCODING") && !value.eq_ignore_ascii_case("BASE64")
        });
        property
            .parameters
            .iter_mut()
            .filter(|(name, _)| name.is_empty())
            .for_each(|(name, _)| "TYPE".clone_into(name));
        if is_binary {
            property.value.retain(|character| !character.is_whitespace());
            property.set_parameter("ENCODING", Some("b"));
        }
    }
}
