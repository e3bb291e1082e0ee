//! Turns the configuration and the footer of a Mailman list into fields of a MailingList, and notes what has no field.

use quorumail_crds::mailinglist::ListRole;
use serde_json::{Map, Value, json};

use super::{Export, Rule, joined};

/// The limits of a MailingList, in characters.
const MAX_PREFIX: usize = 60;
const MAX_FOOTER: usize = 2_000;
/// Mailman's default `max_message_size`.
const DEFAULT_KIB: u64 = 40;
/// Keys of the configuration that are no settings.
const FACTS: &str = "bounces_address created_at digest_last_sent_at fqdn_listname http_etag join_address last_post_at \
    leave_address list_name mail_host next_digest_number no_reply_address owner_address post_id posting_address \
    request_address usenet_watermark volume";
/// Settings without a field, as a new list of Mailman 3 has them. Nobody chose these values, so they get no note.
const DEFAULTS: &str = "\
    admin_immed_notify=true admin_notify_mchanges=false administrivia=true advertised=true allow_list_posts=true \
    anonymous_list=false archive_rendering_mode=text autorespond_owner=none autorespond_postings=none \
    autorespond_requests=none autoresponse_grace_period=90d bounce_info_stale_after=7d \
    bounce_notify_owner_on_bounce_increment=false bounce_notify_owner_on_disable=true \
    bounce_notify_owner_on_removal=true bounce_score_threshold=5 bounce_you_are_disabled_warnings=3 \
    bounce_you_are_disabled_warnings_interval=7d collapse_alternatives=true convert_html_to_plaintext=false \
    digest_send_periodic=true digest_size_threshold=30.0 digest_volume_frequency=monthly digests_enabled=true \
    dmarc_mitigate_action=no_mitigation dmarc_mitigate_unconditionally=false filter_action=discard \
    filter_content=false first_strip_reply_to=false forward_unrecognized_bounces_to=administrators \
    gateway_to_mail=false gateway_to_news=false include_rfc2369_headers=true max_days_to_hold=0 \
    max_num_recipients=10 member_roster_visibility=moderators newsgroup_moderation=none \
    nntp_prefix_subject_too=true personalize=none posting_pipeline=default-posting-pipeline preferred_language=en \
    process_bounces=true require_explicit_destination=true respond_to_post_requests=true send_goodbye_message=true \
    send_welcome_message=true unsubscription_policy=confirm";

fn is_default(key: &str, value: &Value) -> bool {
    let setting = format!("{key}={}", value.as_str().map_or_else(|| value.to_string(), str::to_owned));
    DEFAULTS.split(' ').any(|default| default == setting)
}

/// Whether a ban of `entry` would apply to `sender`. Each is an address or `@domain`.
fn covers(entry: &str, sender: &str) -> bool {
    let (Some((local, domain)), Some((name, host))) = (entry.rsplit_once('@'), sender.rsplit_once('@'))
    else {
        return false;
    };
    let is_same = name.strip_prefix(local).is_some_and(|rest| rest.is_empty() || rest.starts_with('+'));
    domain == host && (local.is_empty() || is_same)
}

/// Removes a setting, so that those that remain are the ones that were not carried over.
fn take(config: &mut Map<String, Value>, key: &str) -> String {
    config.remove(key).and_then(|value| value.as_str().map(str::to_owned)).unwrap_or_default()
}

impl Export {
    pub(super) fn add_settings(&mut self, address: &str, spec: &mut Value) {
        let config = self.config.take();
        let name = config.as_ref().and_then(|config| config.get("display_name")?.as_str());
        self.add_footer(address, name, spec);
        let old = config.as_ref().and_then(|config| config.get("posting_address")?.as_str());
        self.notes.extend(
            old.filter(|old| *old != address).map(|old| format!("in Mailman, the list's address is {old:?}")),
        );
        match config {
            Some(config) => self.add_config(config, spec),
            None => {
                self.notes.push("no configuration was given, so the list has the default settings".to_owned())
            }
        }
        let posting = spec["posting"].as_str().unwrap_or("Members");
        self.add_nonmembers();
        self.add_actions(posting);
        self.add_linked_addresses(posting);
        if !self.has_header_filters {
            self.notes.push(
                "header filters are not carried over; export `header-matches` to have them named".to_owned(),
            );
        }
        self.add_filters();
        for (field, senders) in [("allowedSenders", &self.allowed), ("bannedSenders", &self.banned)] {
            if !senders.is_empty() {
                spec[field] = json!(senders);
            }
        }
    }

    fn add_config(&mut self, mut config: Map<String, Value>, spec: &mut Value) {
        spec["posting"] = json!(self.posting(&mut config));
        for (key, rule) in [
            ("accept_these_nonmembers", Rule::Accept),
            ("reject_these_nonmembers", Rule::Filter),
            ("discard_these_nonmembers", Rule::Filter),
        ] {
            let patterns = config.remove(key).unwrap_or_default();
            for pattern in patterns.as_array().into_iter().flatten().filter_map(Value::as_str) {
                if rule != Rule::Accept || !self.is_member(pattern) {
                    self.add_sender(key, pattern, rule);
                }
            }
        }
        let prefix = take(&mut config, "subject_prefix").trim().to_owned();
        if prefix.len() > MAX_PREFIX
            || prefix.contains('%')
            || !prefix.chars().all(|c| matches!(c, ' '..='~'))
        {
            self.notes.push(format!(
                "not carried over: subject_prefix {prefix:?}; a prefix has up to {MAX_PREFIX} ASCII characters, and no \
                 post number"
            ));
        } else if !prefix.is_empty() {
            spec["subjectPrefix"] = json!(prefix);
        }
        if let Some(kib) =
            config.remove("max_message_size").and_then(|size| size.as_u64()).filter(|kib| *kib > 0)
        {
            spec["maxMessageSize"] = json!(format!("{kib}Ki"));
            if kib == DEFAULT_KIB {
                self.notes.push(format!(
                    "posts over Mailman's default of {kib} KiB are held; to allow attachments, raise `maxMessageSize`"
                ));
            }
        }
        if config.get("archive_policy").is_some_and(|policy| policy == "public") {
            self.notes
                .push("archive_policy: the archive was public, and only members can read it here".to_owned());
        }
        if config.get("anonymous_list").is_some_and(|is_anonymous| *is_anonymous == true) {
            self.notes.push("anonymous_list: the list hid its authors, and here members see them".to_owned());
        }
        for (key, value, field, ours) in [
            ("archive_policy", "public", "archive", "Members"),
            ("archive_policy", "private", "archive", "Members"),
            ("archive_policy", "never", "archive", "None"),
            ("reply_goes_to_list", "no_munging", "replyTo", "Sender"),
            ("reply_goes_to_list", "point_to_list", "replyTo", "List"),
            ("subscription_policy", "open", "subscription", "Open"),
            ("subscription_policy", "confirm", "subscription", "Confirm"),
            ("subscription_policy", "moderate", "subscription", "Approve"),
            ("subscription_policy", "confirm_then_moderate", "subscription", "Approve"),
            ("dmarc_mitigate_action", "munge_from", "rewriteFrom", "WhereDmarcRequires"),
        ] {
            if config.get(key).is_some_and(|found| found == value) {
                config.remove(key);
                spec[field] = json!(ours);
            }
        }
        self.note_the_rest(config);
    }

    /// Names the settings that somebody chose and that have no field.
    fn note_the_rest(&mut self, mut config: Map<String, Value>) {
        let aliases = config.remove("acceptable_aliases").unwrap_or_default();
        for alias in aliases.as_array().into_iter().flatten() {
            self.notes.push(format!(
                "not carried over: the acceptable alias {alias}; if its mail should reach the list, add it to `aliases`"
            ));
        }
        config.retain(|key, value| !is_default(key, value));
        let is_empty =
            |value: &Value| value.is_null() || value == "" || value.as_array().is_some_and(Vec::is_empty);
        config.retain(|key, value| !is_empty(value) && !FACTS.split(' ').any(|fact| fact == key.as_str()));
        if !config.is_empty() {
            // Without their values, one of which is a password.
            self.notes.push(format!("not carried over: {}", joined(config.keys())));
        }
    }

    fn posting(&mut self, config: &mut Map<String, Value>) -> &'static str {
        let (members, others) =
            (take(config, "default_member_action"), take(config, "default_nonmember_action"));
        let is_emergency = config.remove("emergency").is_some_and(|emergency| emergency == true);
        let (posting, is_exact) = match (members.as_str(), others.as_str()) {
            ("reject" | "discard", others) => ("Owners", matches!(others, "reject" | "discard")),
            _ if is_emergency => ("Moderated", true),
            ("hold", others) => ("Moderated", others == "hold"),
            (_, "accept" | "defer") => ("Anyone", true),
            (_, others) => ("Members", others == "hold"),
        };
        if is_emergency {
            self.notes.push("emergency: here the addresses in `allowedSenders` are not moderated".to_owned());
        }
        if !is_exact {
            let fate = if posting == "Owners" { "rejected" } else { "held for a moderator" };
            self.notes
                .push(format!("default_nonmember_action was {others:?}, and here such posts are {fate}"));
        }
        posting
    }

    /// The moderation of single senders, as far as it differs from the list's.
    fn add_actions(&mut self, posting: &str) {
        let members_post = matches!(posting, "Members" | "Anyone");
        for (sender, action) in &self.actions {
            let role = self.roles.get(sender);
            match action.as_str() {
                "reject" | "discard" => self.banned.extend([sender.clone()]),
                "hold" if posting == "Moderated" || (posting == "Members" && role.is_none()) => {}
                "hold" if members_post => self.notes.push(format!(
                    "not carried over: moderation_action \"hold\" of {sender:?}, who will post without moderation; to \
                     prevent that, add the address to `bannedSenders`, or set `posting: Moderated`"
                )),
                "hold" => self.notes.push(format!(
                    "not carried over: moderation_action \"hold\" of {sender:?}; here only owners and allowed \
                     addresses may post"
                )),
                _ if members_post || role == Some(&ListRole::Owner) => {}
                _ => self.allowed.extend([sender.clone()]),
            }
        }
        for domain in self.allowed.iter().filter(|sender| !members_post && sender.starts_with('@')) {
            self.notes.push(format!(
                "with `posting: {posting}`, senders of {domain} are restricted as members are; to let them post, add \
                 their addresses to `allowedSenders`"
            ));
        }
    }

    /// A ban also applies to members and allowed senders, so a filter becomes one only if it covers none of them.
    fn add_filters(&mut self) {
        for entry in &self.filtered {
            if let Some(sender) = self.roles.keys().chain(&self.allowed).find(|sender| covers(entry, sender))
            {
                self.notes.push(format!(
                    "not carried over: the filter for non-members {entry}, because a ban would also stop {sender}; \
                     `posting` decides on those non-members"
                ));
                continue;
            }
            if entry.starts_with('@') {
                self.notes.push(format!(
                    "the filter for non-members {entry} is now a ban, so nobody there can join"
                ));
            }
            self.banned.insert(entry.clone());
        }
    }

    fn add_footer(&mut self, address: &str, display_name: Option<&str>, spec: &mut Value) {
        let Some(template) = &self.footer else {
            self.notes.push("the list gets no footer, because Mailman exports none; use --footer".to_owned());
            return;
        };
        let (local, domain) = address.split_once('@').unwrap_or((address, ""));
        let mut footer = template.trim_end().to_owned();
        for (name, value) in [
            ("display_name", display_name.unwrap_or(local)),
            ("fqdn_listname", address),
            ("listname", address),
            ("short_listname", local),
            ("list_name", local),
            ("list_id", address.replace('@', ".").as_str()),
            ("domain", domain),
            ("owner_email", format!("{local}-owner@{domain}").as_str()),
            ("request_email", format!("{local}-request@{domain}").as_str()),
        ] {
            footer = footer.replace(&format!("${{{name}}}"), value).replace(&format!("${name}"), value);
        }
        // Other placeholders name a member or a web page. Mailman 2.1 writes `%(name)s`.
        let has_placeholder = |line: &&str| {
            let starts_name = |rest: &str| rest.starts_with(|c: char| c == '{' || c.is_ascii_lowercase());
            line.contains("%(") || line.split('$').skip(1).any(starts_name)
        };
        let (dropped, kept): (Vec<&str>, Vec<&str>) = footer.lines().partition(has_placeholder);
        self.notes.extend(dropped.iter().map(|line| format!("not carried over: the footer's line {line:?}")));
        let kept = kept.join("\n").replace(|c: char| c.is_control() && c != '\n' && c != '\t', "");
        if kept.chars().count() > MAX_FOOTER {
            self.errors.push(format!("the footer has over {MAX_FOOTER} characters; shorten it"));
        } else if !kept.trim().is_empty() {
            spec["footer"] = json!(kept);
        }
    }
}
