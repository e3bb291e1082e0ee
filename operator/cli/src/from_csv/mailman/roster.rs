//! Reads Mailman's rosters and bans: the JSON of its REST API, and the lines that its commands and Postorius write.

use quorumail_crds::mailinglist::ListRole;
use serde_json::{Map, Value};

use super::{Export, Listing, MAX_SENDERS, Rule, columns, joined};
use crate::list_delivery::Delivery;

impl Export {
    /// Adds a file. `listing` says what its addresses are, unless it is JSON.
    pub(super) fn read(&mut self, name: &str, text: &str, listing: Listing) {
        if text.trim().is_empty() {
            match listing {
                Listing::Role(_) => self.errors.push(format!("{name}: it is empty, so its export has probably failed")),
                Listing::Choice(_) => self.delivery_notes.push(format!(
                    "{name} is empty: either no member has made this choice, or `mailman members` has failed, as it \
                     does when root runs it"
                )),
            }
            return;
        }
        // An export without entries does not say what it is.
        self.has_header_filters |= name.contains("header-matches");
        if text.trim_start().starts_with('{') {
            let read = match listing {
                Listing::Choice(_) => Err("this option takes the output of `mailman members`".to_owned()),
                Listing::Role(_) => self.read_json(name, text),
            };
            self.errors.extend(read.err().map(|reason| format!("{name}: {reason}")));
            return;
        }
        for (index, line) in text.lines().enumerate() {
            let line = line.trim_matches(|c: char| c.is_whitespace() || c == '\u{feff}');
            let is_heading = ["email", "e-mail", "address"].contains(&line.to_lowercase().trim_matches('"'));
            // A display name may start with `#`.
            let is_comment = line.starts_with('#') && !line.ends_with('>');
            if line.is_empty() || is_comment || line.ends_with(" has no members") || is_heading {
                continue;
            }
            match address_in(line) {
                Ok(address)
                    if matches!(listing, Listing::Choice(_)) && !self.roles.contains_key(&address) =>
                {
                    self.errors.push(format!("{name}: line {}: {address} is in no roster", index + 1));
                }
                Ok(address) => self.add(address, listing),
                Err(reason) => self.errors.push(format!("{name}: line {}: {reason}", index + 1)),
            }
        }
    }

    fn add(&mut self, address: String, listing: Listing) {
        let role = match listing {
            Listing::Role(role) => role,
            Listing::Choice(delivery) => {
                let chosen = if delivery == Delivery::Digest { &mut self.digest } else { &mut self.nomail };
                chosen.insert(address.clone());
                ListRole::Member
            }
        };
        if role == ListRole::Member {
            self.subscribers.insert(address.clone());
        }
        let highest = self.roles.entry(address).or_insert(role);
        *highest = role.max(*highest);
    }

    fn read_json(&mut self, name: &str, text: &str) -> Result<(), String> {
        let found: Map<String, Value> =
            serde_json::from_str(text).map_err(|error| format!("it is not valid JSON: {error}"))?;
        if found.contains_key("posting_address") {
            return match self.config.replace(found) {
                Some(_) => Err("it is a second configuration; import one list at a time".to_owned()),
                None => Ok(()),
            };
        }
        let total = found.get("total_size").and_then(Value::as_u64);
        let total =
            total.ok_or("it is not a list's configuration, roster or bans; the request may have failed")?;
        let entries = found.get("entries").and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
        if (entries.len() as u64) < total {
            return Err(format!("it has {} of {total} entries; export it without `count`", entries.len()));
        }
        for (index, entry) in entries.iter().enumerate() {
            if let Err(reason) = self.add_entry(entry) {
                self.errors.push(format!("{name}: entry {}: {reason}", index + 1));
            }
        }
        Ok(())
    }

    fn add_entry(&mut self, entry: &Value) -> Result<(), String> {
        if let (Some(header), Some(pattern)) = (entry["header"].as_str(), entry["pattern"].as_str()) {
            let action = entry["action"].as_str().unwrap_or("the site's default");
            self.has_header_filters = true;
            self.notes.push(format!(
                "not carried over: the header filter {header:?} matching {pattern:?}, with the action {action:?}"
            ));
            return Ok(());
        }
        let (email, user) = (entry["email"].as_str().ok_or("it has no `email`")?, entry["user"].as_str());
        if entry["role"].is_null() && entry["original_email"].is_string() {
            let link =
                user.map(|user| (email.to_lowercase(), (user.to_owned(), entry["verified_on"].is_string())));
            self.linked.get_or_insert_default().extend(link);
            return Ok(());
        }
        self.list_ids.extend(entry["list_id"].as_str().map(str::to_owned));
        let action = entry["moderation_action"].as_str();
        let is_ban = entry["self_link"].as_str().is_some_and(|link| link.contains("/bans/"));
        let role = match entry["role"].as_str() {
            None if is_ban => {
                self.add_sender("the ban", email, Rule::Ban);
                return Ok(());
            }
            // Mailman records everyone who has ever written to the list.
            Some("nonmember") => {
                self.nonmembers.extend(action.map(|action| (email.to_owned(), action.to_owned())));
                return Ok(());
            }
            Some("member") => ListRole::Member,
            Some("moderator") => ListRole::Moderator,
            Some("owner") => ListRole::Owner,
            _ => return Err("it has no known `role`; export it without `fields`".to_owned()),
        };
        let address = columns::address(email)?;
        if role == ListRole::Member {
            if entry["delivery_mode"].as_str().is_some_and(|mode| mode.ends_with("digests")) {
                self.digest.insert(address.clone());
            }
            self.actions.extend(action.map(|action| (address.clone(), action.to_owned())));
            self.users.extend(user.map(|user| (user.to_owned(), address.clone())));
        }
        self.add(address, Listing::Role(role));
        Ok(())
    }

    /// The member whose user also has this address, and whether it is verified.
    fn member_behind(&self, address: &str) -> Option<(&String, bool)> {
        let (user, is_verified) = self.linked.as_ref()?.get(address)?;
        Some((self.users.get(user).filter(|_| !self.subscribers.contains(address))?, *is_verified))
    }

    /// Mailman applies its rules for non-members to no address of a member.
    pub(super) fn is_member(&self, address: &str) -> bool {
        let address = address.to_lowercase();
        self.subscribers.contains(&address) || self.member_behind(&address).is_some()
    }

    /// Call it once all rosters are read.
    pub(super) fn add_nonmembers(&mut self) {
        for (email, action) in std::mem::take(&mut self.nonmembers) {
            match action.as_str() {
                _ if self.is_member(&email) => {}
                "accept" | "defer" => self.add_sender("the non-member", &email, Rule::Accept),
                "reject" | "discard" => self.add_sender("the non-member", &email, Rule::Filter),
                _ => drop(self.actions.insert(email.to_lowercase(), action)),
            }
        }
    }

    /// In Mailman, members also post from the other addresses of their user. Call it once their own rights are known.
    pub(super) fn add_linked_addresses(&mut self, posting: &str) {
        let Some(linked) = &self.linked else {
            self.notes.push(
                "members' linked addresses were not given, so posts from them count as those of non-members; export \
                 `addresses`"
                    .to_owned(),
            );
            return;
        };
        let (mut allowed, mut banned, mut notes) = (Vec::new(), Vec::new(), Vec::new());
        for address in linked.keys() {
            let Some((member, is_verified)) = self.member_behind(address) else { continue };
            let is_held = self.actions.get(member).is_some_and(|action| action == "hold");
            let may_post = self.allowed.contains(member)
                || self.roles.get(member) == Some(&ListRole::Owner)
                || (posting == "Members" && !is_held);
            let has_room = self.allowed.len() + allowed.len() < MAX_SENDERS;
            match columns::address(address) {
                Ok(address) if self.banned.contains(member) => banned.push(address),
                _ if posting == "Anyone" => {}
                Ok(address) if may_post && is_verified && has_room => allowed.push(address),
                _ => notes.push(format!(
                    "not carried over: {address:?}, a linked address of {member}; its posts count as a non-member's"
                )),
            }
        }
        if !allowed.is_empty() {
            notes.push(format!(
                "linked addresses of members are now in `allowedSenders`: {}",
                joined(&allowed)
            ));
        }
        self.allowed.extend(allowed);
        self.banned.extend(banned);
        self.notes.extend(notes);
    }

    /// Records the rule for an address, or a regular expression that matches one domain.
    pub(super) fn add_sender(&mut self, source: &str, pattern: &str, rule: Rule) {
        let sender = match pattern.strip_prefix('^') {
            None => columns::address(pattern).ok(),
            Some(expression) => domain_of(expression),
        };
        match (sender, rule) {
            (Some(sender), Rule::Accept) => self.allowed.extend([sender]),
            (Some(sender), Rule::Ban) => self.banned.extend([sender]),
            (Some(sender), Rule::Filter) => self.filtered.extend([sender]),
            (None, _) => self
                .notes
                .push(format!("not carried over: {source} {pattern:?}, which is no address or domain")),
        }
    }
}

/// `@example.org` for `.*@example\.org$` and its usual variants.
fn domain_of(expression: &str) -> Option<String> {
    let rest = [".*@", ".+@", "[^@]+@", "[^@]*@"].iter().find_map(|any| expression.strip_prefix(*any))?;
    let domain = rest.trim_end_matches('$').replace("\\.", ".").replace("\\-", "-");
    let is_literal = domain.chars().all(|c| c.is_ascii_alphanumeric() || c == '.' || c == '-');
    let address = columns::address(&format!("x@{domain}")).ok().filter(|_| is_literal)?;
    Some(address[1..].to_owned())
}

/// The address in `Name <address>`, in `address (Name)`, or in a row of a table. Mailman does not quote names.
fn address_in(line: &str) -> Result<String, String> {
    if let Some((address, _)) = line.rsplit_once('<').and_then(|(_, rest)| rest.split_once('>')) {
        if line.matches('<').count() > 1 && line.matches('@').count() > 1 {
            return Err(format!("{line:?} has several addresses; put each on its own line"));
        }
        return columns::address(address.trim());
    }
    let words = line.split(|c: char| c.is_whitespace() || ",;\"".contains(c));
    match words.filter(|word| word.contains('@')).collect::<Vec<_>>()[..] {
        [address] => columns::address(address),
        _ => Err(format!("{line:?} does not have exactly one address")),
    }
}
