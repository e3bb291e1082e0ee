//! The calendars and address books at a migration's `davUrls`.

mod client;

use quorumail_inventory::{Item, Kind};
use quorumail_message::percent;
use quorumail_onboarding::migration::Credentials;
use quorumail_opaque::async_impl;

use self::client::{Collection, Discovery, Login, Server, path_of};
use crate::{
    personal::{Content, Contents, Items, Listed, Listing, Pass, SHARED_RULE, Source},
    tokens::Tokens,
};

const GOOGLE_SCOPES: &[&str] =
    &["https://www.googleapis.com/auth/calendar https://www.googleapis.com/auth/carddav"];
const FETCHED_AT_ONCE: usize = 50;
/// Failures in a row, of requests for single items, after which the server counts as down.
const MAX_FAILURES: usize = 10;
/// The last segments of the paths that Cyrus, Nextcloud, SOGo, Baïkal and others give a default collection.
const DEFAULT_SEGMENTS: [&str; 7] =
    ["default", "personal", "calendar", "events", "home", "contacts", "addressbook"];
/// In the paths and names of the collections that servers fill by themselves.
const GENERATED_MARKS: [&str; 4] = ["birthday", "geburtstag", "generated", "collected"];

/// Copies what has changed at all `davUrls`.
pub(crate) async fn copy(pass: &mut Pass<'_>) {
    let (config, user) = (pass.config, pass.user);
    let (mut servers, mut collections, mut found_at) = (Vec::new(), Vec::<Collection>::new(), Vec::new());
    for pattern in &config.dav_urls {
        let url = pattern.replace("{user}", &percent::encode(user).replace("%40", "@"));
        let whole = Item::new(Kind::Calendar, "", &url);
        match discover(pass, &url).await {
            Err(reason) => pass.fail(whole, &reason),
            Ok((_, found)) if found.collections.is_empty() => pass.inventory.miss(
                whole,
                "no calendar or address book was found; check davUrls, and that the login may read this user's",
            ),
            Ok((server, found)) => {
                for (url, status) in found.unreadable {
                    let item = Item::new(Kind::Calendar, "", url.as_str());
                    pass.inventory.miss(item, &format!("the server lists it, but answers {status}"));
                }
                for collection in found.collections {
                    // The ledger knows a collection by its path alone.
                    let known = collections.iter().find(|known| path_of(&known.url) == path_of(&collection.url));
                    match known.map(|known| known.url.origin() == collection.url.origin()) {
                        Some(true) => {}
                        Some(false) => pass.inventory.miss(
                            Item::new(Kind::Calendar, "", collection.url.as_str()),
                            "another server of davUrls has the same path; import it from a file",
                        ),
                        None => {
                            collections.push(collection);
                            found_at.push(servers.len());
                        }
                    }
                }
                servers.push(server);
            }
        }
    }
    for (kind, name) in [(Kind::Calendar, "calendars"), (Kind::AddressBook, "address books")] {
        if !collections.iter().any(|one| one.is_address_book == (kind == Kind::AddressBook)) {
            let rule = "none was found at davUrls; add a URL if the user has any";
            pass.inventory.exclude(Item::new(kind, "", name), rule);
        }
    }
    let defaults = [default_of(&collections, false), default_of(&collections, true)];
    for (index, collection) in collections.iter().enumerate() {
        let source = Source {
            id: path_of(&collection.url),
            is_address_book: collection.is_address_book,
            is_default: defaults.contains(&Some(index)),
            name: collection.name.clone(),
            color: collection.color.clone(),
        };
        if collection.is_shared {
            pass.exclude_collection(&source, SHARED_RULE);
        } else {
            let items = DavItems { server: &servers[found_at[index]], collection };
            pass.copy_collection(&source, &items).await;
        }
    }
}

async fn discover(pass: &Pass<'_>, url: &str) -> Result<(Server, Discovery), String> {
    let tokens = Tokens::new(pass.config);
    let administrator = match &pass.config.credentials {
        Credentials::Administrator { user, .. } => Some(user.clone()),
        _ => None,
    };
    let secret = tokens.secret(pass.user, GOOGLE_SCOPES).await?;
    let login = Login { administrator, secret, user: pass.user.to_owned() };
    let server = Server::new(url, pass.config.ca.as_deref(), login)?;
    let found = server.discover().await?;
    Ok((server, found))
}

/// The index of the collection that fills the mailbox's default one: that which the server names, or else one with a
/// usual path, or else the first that its user fills.
fn default_of(all: &[Collection], is_address_book: bool) -> Option<usize> {
    let rank = |one: &Collection| {
        let path = path_of(&one.url).to_lowercase();
        let segment = path.rsplit('/').next().unwrap_or_default();
        let names = format!("{segment} {}", one.name.to_lowercase());
        let is_generated = GENERATED_MARKS.iter().any(|mark| names.contains(mark));
        let is_candidate = one.is_default || !(is_generated || one.is_task_list);
        (is_candidate && !one.is_shared && one.is_address_book == is_address_book)
            .then_some((!one.is_default, !DEFAULT_SEGMENTS.contains(&segment)))
    };
    all.iter().enumerate().filter_map(|(index, one)| Some((rank(one)?, index))).min().map(|(_, index)| index)
}

struct DavItems<'a> {
    server: &'a Server,
    collection: &'a Collection,
}

impl DavItems<'_> {
    async fn multiget(&self, items: &[Listed]) -> Result<Contents, String> {
        let paths: Vec<String> = items.iter().map(|item| item.label.clone()).collect();
        let texts = self.server.fetch(self.collection, &paths).await?;
        Ok(texts.into_iter().map(|(id, text)| (id, Ok(Content { text, loss: String::new() }))).collect())
    }
}

#[async_impl]
impl Items for DavItems<'_> {
    fn fetched_at_once(&self) -> usize {
        FETCHED_AT_ONCE
    }

    async fn list(&self) -> Result<Listing, String> {
        let mut listing = Listing::default();
        for (url, etag) in self.server.list(self.collection).await? {
            listing.add(Listed { id: path_of(&url), etag, label: url.path().to_owned() })?;
        }
        Ok(listing)
    }

    async fn fetch(&self, items: &[Listed]) -> Result<Contents, String> {
        if let Ok(contents) = self.multiget(items).await {
            return Ok(contents);
        }
        // One broken item can fail the request for all.
        let (mut contents, mut failures) = (Contents::new(), 0);
        for item in items {
            match self.multiget(std::slice::from_ref(item)).await {
                Ok(one) => {
                    contents.extend(one);
                    failures = 0;
                }
                Err(reason) if failures == MAX_FAILURES => return Err(reason),
                Err(reason) => {
                    contents.insert(item.id.clone(), Err(reason));
                    failures += 1;
                }
            }
        }
        Ok(contents)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn calendar(segment: &str) -> Collection {
        Collection {
            url: format!("https://dav.test/alice/{segment}/").parse().unwrap(),
            is_address_book: false,
            name: String::new(),
            color: String::new(),
            is_shared: segment == "bobs",
            is_default: segment == "named",
            is_task_list: segment == "tasks",
        }
    }

    #[test]
    fn the_real_default_calendar_is_chosen_and_birthdays_never_are() {
        for (segments, expected) in [
            ("contact_birthdays personal named", Some(2)),
            ("contact_birthdays club personal", Some(2)),
            ("birthdays bobs tasks work", Some(3)),
            ("birthdays", None),
        ] {
            let all: Vec<Collection> = segments.split(' ').map(calendar).collect();
            assert_eq!((default_of(&all, false), default_of(&all, true)), (expected, None), "{segments}");
        }
    }
}
