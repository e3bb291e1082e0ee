//! Lists the users and groups of an LDAP server or Active Directory. A listing is complete, or it fails.

use std::{collections::HashMap, time::Duration};

use jiff::Timestamp;
use ldap3::{
    Ldap, Scope, SearchEntry,
    adapters::{Adapter, EntriesOnly, PagedResults},
};
use quorumail_crds::maildirectory;
use quorumail_ldap::Server;

use super::listing::{Group, Listing, MAX_ENTRIES, User, comparable};

/// For each response, and for a whole listing.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
const LISTING_TIMEOUT: Duration = Duration::from_secs(600);
const PAGE_SIZE: i32 = 500;
/// Of all values of a listing.
const MAX_BYTES: usize = 128 << 20;
const IDS: [&str; 3] = ["objectguid", "entryuuid", "nsuniqueid"];
const ADDRESSES: [&str; 3] = ["mail", "mailalternateaddress", "maillocaladdress"];
const OF_USERS: &str = "cn uid displayname objectclass proxyaddresses useraccountcontrol accountexpires \
    nsaccountlock pwdaccountlockedtime";
const OF_GROUPS: &str = "cn proxyaddresses member uniquemember memberuid";
/// Active Directory returns the members of a large group in parts.
const RANGE: &str = "member;range=";

/// Values by the attribute's name in lower case.
struct Entry {
    dn: String,
    values: HashMap<String, Vec<String>>,
}

impl Entry {
    fn new(SearchEntry { dn, attrs, bin_attrs }: SearchEntry) -> Self {
        let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        let mut values: HashMap<_, _> =
            attrs.into_iter().map(|(name, values)| (name.to_lowercase(), values)).collect();
        // A GUID can happen to be valid UTF-8.
        values.get_mut(IDS[0]).into_iter().flatten().for_each(|id| *id = hex(id.as_bytes()));
        values.extend(
            bin_attrs
                .into_iter()
                .map(|(name, values)| (name.to_lowercase(), values.iter().map(|value| hex(value)).collect())),
        );
        Self { dn, values }
    }

    fn all(&self, name: &str) -> &[String] {
        self.values.get(name).map_or(&[], Vec::as_slice)
    }

    fn first(&self, names: &[&str]) -> Option<String> {
        names.iter().find_map(|name| self.all(name).first().cloned())
    }

    fn has(&self, name: &str, value: &str) -> bool {
        self.all(name).iter().any(|found| found.eq_ignore_ascii_case(value))
    }

    fn id(&self) -> Result<String, String> {
        self.first(&IDS)
            .ok_or_else(|| format!("{} has no entryUUID or objectGUID that bindDn may read", self.dn))
    }

    fn addresses(&self) -> Vec<String> {
        let proxies = |prefix| {
            self.all("proxyaddresses").iter().filter_map(move |value| value.strip_prefix::<&str>(prefix))
        };
        let plain = ADDRESSES.iter().flat_map(|name| self.all(name)).map(String::as_str);
        proxies("SMTP:").chain(plain).chain(proxies("smtp:")).map(str::to_owned).collect()
    }

    fn is_disabled(&self) -> bool {
        const ACCOUNT_DISABLED: i64 = 2;
        /// Seconds from 1601, where Windows counts from in steps of 100 ns, to 1970.
        const EPOCH: i64 = 11_644_473_600;
        let number = |name| self.first(&[name]).and_then(|text| text.parse::<i64>().ok()).unwrap_or(0);
        number("useraccountcontrol") & ACCOUNT_DISABLED != 0
            || (1..Timestamp::now().as_second() + EPOCH).contains(&(number("accountexpires") / 10_000_000))
            || self.has("nsaccountlock", "true")
            // Other values are lockouts after wrong passwords, which anybody can cause.
            || self.has("pwdaccountlockedtime", "000001010000Z")
    }

    /// Removes a part of the members. Returns it, and where the next one starts.
    fn take_range(&mut self) -> Option<(Vec<String>, Option<u64>)> {
        let (name, members) = self.values.extract_if(|name, _| name.starts_with(RANGE)).next()?;
        Some((members, name.rsplit('-').next()?.parse::<u32>().ok().map(|last| u64::from(last) + 1)))
    }
}

struct Reader {
    ldap: Ldap,
    bytes: usize,
}

pub(super) async fn list(
    server: &Server,
    spec: &maildirectory::Ldap,
    password: &str,
) -> Result<Listing, String> {
    let connection =
        server.bind(&spec.bind_dn, password).await?.ok_or("the server refuses bindDn or its password")?;
    let reader = Reader { ldap: connection.ldap.clone(), bytes: 0 };
    tokio::time::timeout(LISTING_TIMEOUT, reader.list(spec)).await.map_err(|_| "the listing timed out")?
}

impl Reader {
    async fn list(mut self, spec: &maildirectory::Ldap) -> Result<Listing, String> {
        let attributes =
            |more: &str| IDS.into_iter().chain(ADDRESSES).chain(more.split(' ')).map(str::to_owned).collect();
        let (mut listing, mut ids) = (Listing::default(), HashMap::new());
        self.search(&spec.base_dn, Scope::Subtree, &spec.user_filter, attributes(OF_USERS), |entry| {
            let id = entry.id()?;
            ids.extend(entry.all("uid").iter().chain([&entry.dn]).map(|name| (comparable(name), id.clone())));
            let user = User {
                display_name: entry.first(&["displayname", "cn"]),
                addresses: entry.addresses(),
                is_active: !entry.is_disabled(),
                is_contact: entry.has("objectclass", "contact"),
                name: entry.dn,
            };
            listing.users.insert(id, user);
            Ok(())
        })
        .await?;
        let groups =
            self.collect(&spec.base_dn, Scope::Subtree, &spec.group_filter, attributes(OF_GROUPS)).await?;
        for group in &groups {
            ids.insert(comparable(&group.dn), group.id()?);
        }
        for mut entry in groups {
            let members = self
                .members(&mut entry)
                .await?
                .iter()
                .filter_map(|name| ids.get(&comparable(name)).cloned())
                .collect();
            let names = entry.all("cn").iter().chain([&entry.dn]).map(|name| comparable(name)).collect();
            listing
                .groups
                .insert(entry.id()?, Group { names, address: entry.addresses().into_iter().next(), members });
        }
        Ok(listing)
    }

    async fn members(&mut self, group: &mut Entry) -> Result<Vec<String>, String> {
        let (mut members, mut next) = group.take_range().unwrap_or_default();
        while let Some(start) = next {
            let mut found = self
                .collect(&group.dn, Scope::Base, "(objectClass=*)", vec![format!("{RANGE}{start}-*")])
                .await?;
            let (part, after) = found
                .first_mut()
                .and_then(Entry::take_range)
                .ok_or_else(|| format!("{} changed while it was read", group.dn))?;
            members.extend(part);
            next = after;
        }
        members
            .extend(["member", "uniquemember", "memberuid"].iter().flat_map(|name| group.all(name)).cloned());
        Ok(members)
    }

    async fn collect(
        &mut self,
        base: &str,
        scope: Scope,
        filter: &str,
        attributes: Vec<String>,
    ) -> Result<Vec<Entry>, String> {
        let mut all = Vec::new();
        self.search(base, scope, filter, attributes, |entry| {
            all.push(entry);
            Ok(())
        })
        .await?;
        Ok(all)
    }

    async fn search(
        &mut self,
        base: &str,
        scope: Scope,
        filter: &str,
        attributes: Vec<String>,
        mut take: impl FnMut(Entry) -> Result<(), String>,
    ) -> Result<(), String> {
        let failed = |error| format!("the search for {filter} in {base} failed: {error}");
        let adapters: Vec<Box<dyn Adapter<'static, String, Vec<String>>>> =
            vec![Box::new(EntriesOnly::new()), Box::new(PagedResults::new(PAGE_SIZE))];
        let mut search = self
            .ldap
            .with_timeout(RESPONSE_TIMEOUT)
            .streaming_search_with(adapters, base, scope, filter.trim(), attributes)
            .await
            .map_err(failed)?;
        let mut count = 0;
        while let Some(entry) = search.next().await.map_err(failed)? {
            let entry = Entry::new(SearchEntry::construct(entry));
            count += 1;
            self.bytes += entry
                .values
                .values()
                .flatten()
                .chain([&entry.dn])
                .map(|value| size_of::<String>() + value.len())
                .sum::<usize>();
            if count > MAX_ENTRIES || self.bytes > MAX_BYTES {
                return Err(format!(
                    "the listing exceeds {MAX_ENTRIES} entries or {} MiB; narrow baseDn or the filters",
                    MAX_BYTES >> 20
                ));
            }
            take(entry)?;
        }
        search.finish().await.success().map(drop).map_err(failed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(name: &str, value: &str) -> Entry {
        Entry::new(SearchEntry {
            dn: String::new(),
            attrs: [(name.to_owned(), vec![value.to_owned()])].into(),
            bin_attrs: HashMap::new(),
        })
    }

    #[test]
    fn a_range_of_members_says_where_the_next_one_starts() {
        assert_eq!(
            entry("member;range=0-1499", "cn=a").take_range(),
            Some((vec!["cn=a".to_owned()], Some(1500)))
        );
        assert_eq!(entry("member;Range=1500-*", "cn=a").take_range().unwrap().1, None);
        assert_eq!(entry("member", "cn=a").take_range(), None);
    }

    #[test]
    fn only_an_administrator_can_disable_an_account() {
        for (name, disabled, enabled) in [
            ("userAccountControl", "514", "528"),
            ("accountExpires", "132000000000000000", "9223372036854775807"),
            ("nsAccountLock", "TRUE", "false"),
            ("pwdAccountLockedTime", "000001010000Z", "20260101000000Z"),
        ] {
            assert!(entry(name, disabled).is_disabled() && !entry(name, enabled).is_disabled(), "{name}");
        }
    }

    #[test]
    fn an_active_directory_user_has_a_stable_id_and_the_primary_proxy_address_first() {
        let mut user = entry("objectGUID", "ab");
        assert_eq!(user.id().unwrap(), "6162");
        let bin_attrs = [("objectGUID".to_owned(), vec![vec![0xff, 0x01]])].into();
        let binary = Entry::new(SearchEntry { dn: String::new(), attrs: HashMap::new(), bin_attrs });
        assert_eq!(binary.id().unwrap(), "ff01");
        assert!(entry("cn", "Ann").id().is_err());

        let proxies = ["X500:/o=Example", "smtp:old@example.org", "SMTP:ann@example.org"];
        user.values.insert("proxyaddresses".to_owned(), proxies.map(str::to_owned).into());
        user.values.insert("mail".to_owned(), vec!["a@example.org".to_owned()]);
        assert_eq!(user.addresses(), ["ann@example.org", "a@example.org", "old@example.org"]);
    }
}
