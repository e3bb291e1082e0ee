//! Reads users from the columns that Google Workspace, Microsoft 365, Entra ID and PowerShell export.

use std::collections::{BTreeSet, HashMap};

use quorumail_message::Address;
use serde::Serialize;

use super::sheet::{self, Row};

// Headings in lower case, with only their letters. The first one with a value counts.
const ADDRESS: &str = "primarysmtpaddress primaryemail emailaddress email mail mailaddress emailadresse adresseemail \
                       courriel correoelectrónico";
/// In Microsoft 365 a login name need not be the address.
const LOGIN: &str = "userprincipalname username address";
const ALIASES: &str = "aliases emailaliases emailaddresses proxyaddresses";
const FULL_NAME: &str = "displayname fullname anzeigename";
const FIRST_NAME: &str = "firstname givenname vorname prénom nombre";
const LAST_NAME: &str = "lastname surname familyname nachname nom apellidos name";
const SUSPENDED: &str = "suspended blockcredential accountdisabled disabled";
const ENABLED: &str = "accountenabled enabled active status";
const USER_TYPE: &str = "usertype";
const ALL: [&str; 9] =
    [ADDRESS, LOGIN, ALIASES, FULL_NAME, FIRST_NAME, LAST_NAME, SUSPENDED, ENABLED, USER_TYPE];
/// Domains that stay with the provider.
const PROVIDER_DOMAINS: [&str; 2] = [".onmicrosoft.com", ".test-google-a.com"];
/// The limits of a Mailbox.
const MAX_ALIASES: usize = 64;
const MAX_DISPLAY_NAME: usize = 256;

/// Serialises as the spec of a Mailbox.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct User {
    pub(super) address: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    display_name: String,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    aliases: BTreeSet<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    suspended: bool,
}

#[derive(Debug, Default)]
pub(super) struct UserList {
    pub(super) users: Vec<User>,
    pub(super) notes: Vec<String>,
    pub(super) errors: Vec<String>,
}

pub(super) fn read(bytes: &[u8]) -> Result<UserList, String> {
    let (text, is_guessed) = sheet::decode(bytes)?;
    let no_header = "no column of addresses was found; add a header row that names it \"email\"";
    let mut rows = sheet::table(&text, |row| Header::of(row).score()).ok_or(no_header)?;
    let headings = rows.next().ok_or(no_header)?;
    let (header, mut list, mut lines) = (Header::of(&headings), UserList::default(), HashMap::new());
    if is_guessed {
        list.notes.push("the file is not UTF-8 and was read as Windows-1252; check the names".to_owned());
    }
    let unused =
        headings.cells.iter().zip(&header.0).filter(|(text, name)| !text.is_empty() && !is_in(&ALL, name));
    let unused: Vec<_> = unused.map(|(text, _)| text).collect();
    if !unused.is_empty() {
        list.notes.push(format!("these columns were not used: {unused:?}"));
    }
    for row in rows.filter(|row| row.cells != headings.cells) {
        let line = row.line;
        match header.user(&row) {
            Ok(Some(user)) => {
                for address in user.aliases.iter().chain([&user.address]) {
                    if let Some(other) = lines.insert(address.clone(), line) {
                        list.errors.push(format!("line {line}: {address} is also on line {other}"));
                    }
                }
                list.users.push(user);
            }
            Ok(None) => {
                list.notes.push(format!("line {line} was skipped: a guest, or a provider's own address"))
            }
            Err(error) => list.errors.push(format!("line {line}: {error}")),
        }
    }
    Ok(list)
}

fn is_in(columns: &[&str], name: &str) -> bool {
    columns.iter().flat_map(|names| names.split(' ')).any(|known| known == name)
}

struct Header(Vec<String>);

impl Header {
    fn of(row: &Row) -> Self {
        // Google appends remarks such as `[Required]`.
        let letters = |cell: &String| {
            cell.to_lowercase().chars().take_while(|c| *c != '[').filter(|c| c.is_alphanumeric()).collect()
        };
        Self(row.cells.iter().map(letters).collect())
    }

    fn score(&self) -> usize {
        let count = |columns: &[&str]| self.0.iter().filter(|name| is_in(columns, name)).count();
        count(&ALL) * count(&[ADDRESS, LOGIN]).min(1)
    }

    fn values<'r>(&self, row: &'r Row, names: &str) -> impl Iterator<Item = &'r str> {
        let cells = names
            .split(' ')
            .flat_map(move |name| self.0.iter().zip(&row.cells).filter(move |(own, _)| *own == name));
        cells.map(|(_, cell)| cell.as_str()).filter(|cell| !cell.is_empty())
    }

    /// `None` for a user who needs no mailbox.
    fn user(&self, row: &Row) -> Result<Option<User>, String> {
        let value = |names| self.values(row, names).next();
        if row.cells.iter().skip(self.0.len()).any(|cell| !cell.is_empty()) {
            return Err(
                "it has more values than the header; quote those that contain the delimiter".to_owned()
            );
        }
        let hides_users = |cell: &String| cell.split_once('\n').is_some_and(|(_, rest)| rest.contains('@'));
        if self.0.iter().zip(&row.cells).any(|(name, cell)| hides_users(cell) && !is_in(&[ALIASES], name)) {
            return Err("a value continues into lines with addresses; close its quotation mark".to_owned());
        }
        if value(USER_TYPE) == Some("Guest") || value(LOGIN).is_some_and(|name| name.contains("#EXT#")) {
            return Ok(None);
        }
        let listed: Vec<_> = self.values(row, ALIASES).flat_map(listed_addresses).collect();
        let marked = listed.iter().find_map(|entry| entry.strip_prefix("SMTP:"));
        let login = self.values(row, LOGIN).find(|name| name.contains('@'));
        let own = address(value(ADDRESS).or(marked).or(login).ok_or("it has no mail address")?)?;
        let is_providers = |address: &String| PROVIDER_DOMAINS.iter().any(|end| address.ends_with(end));
        let mut aliases = listed.iter().map(|entry| address(entry)).collect::<Result<BTreeSet<_>, _>>()?;
        aliases.retain(|alias| *alias != own && !is_providers(alias));
        let [first, last] = [FIRST_NAME, LAST_NAME].map(|names| value(names).unwrap_or_default());
        let name = value(FULL_NAME).map_or_else(|| format!("{first} {last}"), str::to_owned);
        let words = name.split(|c: char| c.is_whitespace() || c.is_control()).filter(|word| !word.is_empty());
        let display_name = words.collect::<Vec<_>>().join(" ");
        if aliases.len() > MAX_ALIASES || display_name.chars().count() > MAX_DISPLAY_NAME {
            return Err(format!(
                "a Mailbox has at most {MAX_ALIASES} aliases, and {MAX_DISPLAY_NAME} characters in its name"
            ));
        }
        let suspended = value(SUSPENDED).map_or(Ok(false), |text| is_suspended(text, true))?
            || value(ENABLED).map_or(Ok(false), |text| is_suspended(text, false))?;
        Ok((!is_providers(&own)).then_some(User { address: own, display_name, aliases, suspended }))
    }
}

/// The entries of a cell with several addresses. Exchange's have types, and the admin center joins them with `+`.
fn listed_addresses(cell: &str) -> Vec<String> {
    let is_typed = cell.to_ascii_lowercase().contains("smtp:");
    let mut in_domain = false;
    let entries = cell.replace("+smtp:", " smtp:").replace("+SMTP:", " SMTP:");
    let entries = entries.split(|c: char| {
        let ends = c.is_whitespace() || ",;|[]{}\"".contains(c) || (c == '+' && in_domain);
        in_domain = !ends && (in_domain || c == '@');
        ends
    });
    let is_mail = |entry: &&str| {
        if is_typed { entry.to_ascii_lowercase().starts_with("smtp:") } else { !entry.is_empty() }
    };
    entries.filter(is_mail).map(str::to_owned).collect()
}

fn address(text: &str) -> Result<String, String> {
    let lower = text.to_lowercase();
    let bare = lower.trim_start_matches("mailto:").trim_start_matches("smtp:");
    let parsed = bare.parse::<Address>().ok().map(|address| address.to_string());
    let is_usable = |address: &String| address.is_ascii() && !address.contains(['"', '[']);
    parsed.filter(is_usable).ok_or_else(|| format!("{text:?} is not an address such as alice@example.org"))
}

/// `yes` is what an affirmative value means in this column.
fn is_suspended(text: &str, yes: bool) -> Result<bool, String> {
    match text.to_lowercase().as_str() {
        "true" | "yes" | "y" | "1" | "x" | "wahr" | "ja" | "vrai" | "oui" | "verdadero" | "sí" => Ok(yes),
        "false" | "no" | "n" | "0" | "falsch" | "nein" | "faux" | "non" | "falso" => Ok(!yes),
        "active" | "enabled" => Ok(false),
        "suspended" | "archived" | "disabled" | "inactive" | "blocked" => Ok(true),
        _ => Err(format!("{text:?} does not say whether the account is active; write active or suspended")),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_export_gives_the_same_user() {
        let expected = json!([
            {"address": "zoe@x.org", "displayName": "Zoë Roe", "aliases": ["z+1@x.org"], "suspended": true}
        ]);
        for text in [
            "First Name [Required],Last Name [Required],Email Address [Required],Status [READ ONLY],Aliases\n\
             Zoë,Roe,Zoe@x.org,Suspended,z+1@x.org zoe@x.org.test-google-a.com",
            "\u{feff}Display name,User principal name,Block credential,Proxy addresses\r\n\
             Zoë Roe,zr@x.org,True,X500:/o=A B+SMTP:zoe@x.org+SIP:s@x.org+smtp:z+1@x.org+smtp:z@x.onmicrosoft.com\r\n\
             Guest,g_y.org#EXT#@x.onmicrosoft.com,False,SMTP:g@y.org\r\n",
            "#TYPE Mailbox\nmail,displayName,accountEnabled,proxyAddresses\n\
             zoe@x.org,Zoë Roe,False,\"[\"\"smtp:z+1@x.org\"\"]\"",
            "sep=;\rStaff;;\r\rE-Mail;Vorname;Name;Active;Aliases\r zoe@x.org\u{a0};Zoë;Roe;FALSCH;z+1@x.org\r;;;;\r",
        ] {
            let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
            let ansi = encoding_rs::WINDOWS_1252.encode(text.trim_start_matches('\u{feff}')).0;
            for bytes in [text.as_bytes(), &utf16, &ansi] {
                let list = read(bytes).unwrap();
                assert_eq!((json!(list.users), list.errors), (expected.clone(), Vec::new()), "{text}");
            }
        }
    }

    #[test]
    fn each_error_names_its_line() {
        let text = "email,name,status\na@x.org\n\nA@x.org\nb\n,C\nd@x.org,D,away\ne@x.org,E,F,active\nf@x.org,\"F\ng@x.org";
        let errors = read(text.as_bytes()).unwrap().errors;
        let causes =
            ["also on line 2", "not an address", "no mail address", "\"away\"", "more values", "quotation"];
        assert_eq!(errors.len(), causes.len(), "{errors:?}");
        for ((line, error), cause) in (4..).zip(errors).zip(causes) {
            assert!(error.starts_with(&format!("line {line}: ")) && error.contains(cause), "{error}");
        }
        assert!(read(b"a@x.org,A").unwrap_err().contains("header"));
        assert!(read(b"PK\x03\x04").unwrap_err().contains("workbook"));
    }
}
