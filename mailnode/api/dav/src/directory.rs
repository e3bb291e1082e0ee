//! The read-only address book of the user's tenant: its mailboxes and mailing lists.

use std::{collections::BTreeMap, ops::Bound, sync::Arc};

use quorumail_calendars::{Entry, Error, Item, Kind, blocking};
use quorumail_ical::{Property, card, fingerprint};

use crate::Call;

/// Contacts of one page.
const PAGE: usize = 500;

/// Names and addresses, by the name of the item.
#[derive(Clone)]
pub(crate) struct Directory(Arc<BTreeMap<String, (String, String)>>);

impl Directory {
    pub(crate) async fn of(call: &Call) -> Result<Self, Error> {
        let (pipeline, user) = (Arc::clone(&call.pipeline), Arc::clone(&call.account.user));
        blocking(move || {
            let all = pipeline.colleagues(&user).into_iter();
            let named = all.map(|(name, address)| {
                (format!("{}.vcf", fingerprint(&address.key())), (name, address.to_string()))
            });
            Ok(Self(Arc::new(named.collect())))
        })
        .await
    }

    /// Changes with any contact. The changes themselves are not recorded.
    pub(crate) fn token(&self) -> String {
        fingerprint(
            &self.0.values().flat_map(|(name, address)| [name, "\n", address, "\n"]).collect::<String>(),
        )
    }

    pub(crate) fn entries(&self, after: Option<&str>) -> (Vec<Entry>, bool) {
        let mut names =
            self.0.range::<str, _>((after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded));
        let page = names
            .by_ref()
            .take(PAGE)
            .filter_map(|(name, _)| self.item(name))
            .map(|item| item.entry)
            .collect();
        (page, names.next().is_some())
    }

    pub(crate) fn item(&self, name: &str) -> Option<Item> {
        let (display_name, address) = self.0.get(name)?;
        let mut contact = card::new(name.trim_end_matches(".vcf"))
            .with(Property::of_text("EMAIL", address).with("TYPE", "WORK"));
        let mut fields = card::Fields::default();
        fields.name = Some(display_name.clone());
        fields.apply(&mut contact).ok()?;
        Item::new(Kind::Contacts, name, contact.to_string()).ok().map(|(item, _)| item)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Colleagues who all have this display name.
    fn directory(count: usize, display_name: &str) -> Directory {
        let contact = |number: usize| {
            (format!("{number:04}.vcf"), (display_name.to_owned(), format!("user{number}@example.org")))
        };
        Directory(Arc::new((0..count).map(contact).collect()))
    }

    #[test]
    fn the_pages_list_every_colleague_once_even_without_a_display_name() {
        let all = directory(PAGE + 1, "");
        let (first, more) = all.entries(None);
        assert_eq!((first.len(), more), (PAGE, true));
        let (second, more) = all.entries(Some(first[PAGE - 1].name.as_str()));
        assert_eq!((second.len(), more), (1, false));
        assert_eq!(second[0].emails, [format!("user{PAGE}@example.org")]);
    }

    #[test]
    fn the_sync_token_and_the_etags_change_exactly_when_the_contacts_do() {
        let tags = |all: Directory| (all.token(), all.item("0000.vcf").unwrap().entry.etag);
        let (token, etag) = tags(directory(2, "Ann"));
        for (count, name, is_same) in
            [(2, "Ann", (true, true)), (1, "Ann", (false, true)), (2, "Ann Lee", (false, false))]
        {
            let (new_token, new_etag) = tags(directory(count, name));
            assert_eq!((new_token == token, new_etag == etag), is_same, "{count} {name}");
        }
    }
}
