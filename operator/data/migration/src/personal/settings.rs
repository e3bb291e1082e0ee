//! Carries over settings, rules and shares. The ledger has the value that each had at the source last time.

use std::collections::BTreeMap;

use quorumail_ical::fingerprint;
use quorumail_inventory::{Item, Kind};
use quorumail_onboarding::send_as;
use quorumail_proto::{
    admin::{
        MergeUserSettingsRequest, MergedUserSetting, UserSettingChange,
        user_setting_change::Kind as SettingKind,
    },
    message,
};
use quorumail_types::LastingLoss;
use serde::{Deserialize, Serialize};

use super::{Pass, Source, content::plain_text, record, text};

const PREFIX: &str = "personal/setting/";
const MERGED_AT_ONCE: usize = 50;
/// Characters of the HTML of an out-of-office reply. A longer one is sent as plain text.
const MAX_REPLY_CHARS: usize = 8192;

/// Names a setting as `user_settings.proto` does.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Slot {
    kind: i32,
    name: String,
    user: String,
}

#[derive(Debug)]
pub(super) struct Setting {
    slot: Slot,
    /// Empty: it is not set.
    pub(super) value: Vec<String>,
    /// Its name in the inventory. Settings with the same one count as one.
    label: String,
    /// The items of the source that it stands for.
    pub(super) count: u64,
}

/// One list of the source, such as its rules, read completely. What an earlier pass had of it and it lacks is removed.
#[derive(Debug, Default)]
pub(super) struct Section {
    pub(super) settings: Vec<Setting>,
    /// The items that are not copied, each with the reason.
    pub(super) lost: Vec<(String, String)>,
    /// The same for the parts of items that are copied otherwise.
    pub(super) reduced: Vec<(String, String)>,
    pub(super) excluded: Vec<(String, &'static str)>,
}

/// The worst last.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    Copied,
    /// It was copied or not, and the user has decided otherwise, as this rule says.
    Overridden(&'static str),
    Outdated,
    Lost(String),
}

impl Setting {
    pub(super) fn new(
        kind: SettingKind,
        (name, user): (&str, &str),
        label: &str,
        value: Vec<String>,
    ) -> Self {
        let slot = Slot { kind: kind as i32, name: name.to_owned(), user: user.to_lowercase() };
        Self { slot, value, label: label.to_owned(), count: 1 }
    }

    /// An empty `sender` or `address` stands for the mailbox.
    pub(super) fn send_as(sender: &str, address: &str) -> Self {
        let label =
            if sender.is_empty() { format!("sending as {address}") } else { format!("sending by {sender}") };
        Self::new(
            SettingKind::SendAs,
            (address.to_lowercase().as_str(), sender),
            &label,
            vec!["yes".to_owned()],
        )
    }
}

/// An out-of-office reply that is switched on. Times are Unix milliseconds.
pub(super) struct Reply<'a> {
    pub(super) start: Option<i64>,
    pub(super) end: Option<i64>,
    pub(super) subject: &'a str,
    pub(super) text: &'a str,
    pub(super) html: &'a str,
    /// Whether only colleagues or contacts get it.
    pub(super) is_restricted: bool,
}

impl Section {
    pub(super) const OUT_OF_OFFICE: &str = "the out-of-office reply";

    pub(super) fn out_of_office(reply: Option<Reply<'_>>) -> Self {
        let (mut section, mut value) = (Self::default(), Vec::new());
        let now = jiff::Timestamp::now().as_millisecond();
        match reply.filter(|reply| reply.end.is_none_or(|end| end > now)) {
            Some(Reply { is_restricted: true, .. }) => {
                let reason = LastingLoss::RestrictedReply.text();
                section.lost.push((Self::OUT_OF_OFFICE.to_owned(), reason.to_owned()));
            }
            Some(Reply { start, end, subject, text, html, .. }) => {
                let [start, end] =
                    [start, end].map(|time| time.map(|time| time.to_string()).unwrap_or_default());
                let text = if html.is_empty() { text.to_owned() } else { plain_text(html) };
                let html = if html.chars().count() > MAX_REPLY_CHARS { "" } else { html };
                value = vec![start, end, subject.to_owned(), text, html.to_owned()];
            }
            None => {}
        }
        section.settings.push(Setting::new(SettingKind::OutOfOffice, ("", ""), Self::OUT_OF_OFFICE, value));
        section
    }

    /// Adds one entry of a calendar's ACL. `user` is as in `user_settings.proto`. It and `role` are empty if they have
    /// no equivalent.
    pub(super) fn share(&mut self, calendar: &str, (name, user): (&str, &str), role: &str) {
        let label = format!("the share with {name}");
        if user.is_empty() {
            self.lost.push((label, LastingLoss::SharedOutside.text().to_owned()));
        } else if role.is_empty() {
            self.lost.push((label, LastingLoss::UnsupportedRole.text().to_owned()));
        } else {
            let value = vec![role.to_owned()];
            self.settings.push(Setting::new(SettingKind::CalendarRole, (calendar, user), &label, value));
        }
    }

    pub(super) fn share_free_times(&mut self, name: &str) {
        self.excluded.push((format!("the share with {name}"), "all colleagues see when a user is busy"));
    }
}

impl Pass<'_> {
    /// `name` identifies the section in the ledger, and names it if it cannot be read.
    pub(super) async fn copy_settings(&mut self, kind: Kind, name: &str, section: Result<Section, String>) {
        self.copy_section(name, (kind, "", name), section).await;
    }

    pub(super) async fn copy_shares(&mut self, calendar: &Source, section: Result<Section, String>) {
        self.copy_section(&calendar.id, (Kind::Right, calendar.place(), "its shares"), section).await;
    }

    async fn copy_section(&mut self, id: &str, whole: (Kind, &str, &str), section: Result<Section, String>) {
        let (kind, place, name) = whole;
        let Section { settings, lost, reduced, excluded } = match section {
            Ok(section) => section,
            Err(reason) => return self.fail(Item::new(kind, place, name), &reason),
        };
        for (name, reason) in lost.iter().chain(&reduced) {
            self.inventory.miss(Item::new(kind, place, name), reason);
        }
        for (name, rule) in &excluded {
            self.inventory.exclude(Item::new(kind, place, name), rule);
        }
        let mut counts = BTreeMap::new();
        for setting in &settings {
            if !setting.value.is_empty() {
                counts.insert(setting.label.clone(), setting.count);
            }
        }
        let source = counts.values().sum::<u64>() + (lost.len() + excluded.len()) as u64;
        if source > 0 {
            self.count(kind, place, source, 0);
        }
        if self.config.dry_run {
            return;
        }
        let outcomes = match Box::pin(self.merge(id, settings)).await {
            Ok(outcomes) => outcomes,
            Err(reason) => return self.fail(Item::new(kind, place, name), &reason),
        };
        // A forwarding or a right that the source no longer has, and that stays here.
        for (label, outcome) in &outcomes {
            if *outcome == Outcome::Outdated && !counts.contains_key(label) {
                self.outdated(Item::new(kind, place, if label.is_empty() { name } else { label.as_str() }));
            }
        }
        for (label, count) in counts {
            let item = Item::new(kind, place, &label).times(count.max(1));
            match outcomes.get(&label) {
                Some(Outcome::Copied) => self.count(kind, place, 0, count),
                Some(Outcome::Overridden(rule)) => self.inventory.exclude(item, rule),
                Some(Outcome::Outdated) => self.outdated(item),
                Some(Outcome::Lost(reason)) => self.inventory.miss(item, reason),
                None => self.inventory.miss(item, "the mailnode returned no result"),
            }
        }
    }

    /// Returns the outcomes by label.
    async fn merge(
        &self,
        section: &str,
        settings: Vec<Setting>,
    ) -> Result<BTreeMap<String, Outcome>, String> {
        let prefix = format!("{PREFIX}{}/", fingerprint(section));
        let mut known = self.read::<(Slot, Vec<String>)>(&prefix).await?;
        let mut steps = Vec::new();
        for setting in settings {
            let Slot { kind, name, user } = &setting.slot;
            let key = format!("{prefix}{}", fingerprint(&format!("{kind} {user} {name}")));
            let base = known.remove(&key).map(|(_, base)| base);
            steps.push(Step { key, setting, base });
        }
        for (key, (slot, base)) in known {
            if !base.is_empty() {
                let setting = Setting { slot, value: Vec::new(), label: String::new(), count: 0 };
                steps.push(Step { key, setting, base: Some(base) });
            }
        }
        let mut outcomes = BTreeMap::new();
        for batch in steps.chunks(MERGED_AT_ONCE) {
            let changes: Vec<UserSettingChange> =
                batch.iter().map(|step| step.change(self.only_adds)).collect();
            let request = message!(MergeUserSettingsRequest {
                mailbox: self.mailbox.to_owned(),
                changes: changes.clone()
            });
            let results = self.admin.merge_user_settings(request).await.map_err(text)?.results;
            let mut records = Vec::new();
            for (index, result) in results.iter().enumerate().take(batch.len()) {
                let (step, change) = (&batch[index], &changes[index]);
                let is_unwritten = result.value == change.base && change.base != change.value;
                let is_send_as = change.kind() == SettingKind::SendAs;
                if result.problem.is_empty() && is_unwritten && is_send_as {
                    self.request_send_as(change).await?;
                }
                // A script is stored even if its redirects are a problem.
                let is_stored = !result.value.is_empty() && result.value == change.value;
                let is_settled = is_stored || (result.problem.is_empty() && (is_send_as || !is_unwritten));
                if is_settled && step.base.as_ref() != Some(&change.value) {
                    records.push(record(step.key.clone(), &(&step.setting.slot, &change.value)));
                }
                let outcome = outcome(&step.setting, change, result);
                let worst = outcomes.entry(step.setting.label.clone()).or_insert(Outcome::Copied);
                if outcome > *worst {
                    *worst = outcome;
                }
            }
            self.save(records).await?;
        }
        Ok(outcomes)
    }

    async fn request_send_as(&self, change: &UserSettingChange) -> Result<(), String> {
        let own = self.mailbox.rsplit_once('#').map_or(self.mailbox, |(address, _)| address);
        let sender = if change.user.is_empty() { own } else { change.user.as_str() };
        let address = if change.name.is_empty() { own } else { change.name.as_str() };
        let is_granted = !change.value.is_empty();
        let requested =
            send_as::request(self.admin, &self.config.migration, (sender, address), is_granted).await;
        requested.map_err(|error| error.to_string())
    }
}

struct Step {
    key: String,
    setting: Setting,
    /// `None` if no pass has carried it over.
    base: Option<Vec<String>>,
}

impl Step {
    fn change(&self, only_adds: bool) -> UserSettingChange {
        let Slot { kind, name, user } = self.setting.slot.clone();
        let value = self.base.as_ref().filter(|_| only_adds).unwrap_or(&self.setting.value).clone();
        message!(UserSettingChange { kind, name, user, base: self.base.clone().unwrap_or_default(), value })
    }
}

/// Compares what the source has with what was read back.
fn outcome(setting: &Setting, change: &UserSettingChange, here: &MergedUserSetting) -> Outcome {
    if !here.problem.is_empty() {
        Outcome::Lost(here.problem.clone())
    } else if here.value == setting.value && here.is_inactive {
        Outcome::Overridden("the script is stored, but the user has chosen another one or none here")
    } else if here.value == setting.value {
        Outcome::Copied
    } else if change.value != setting.value {
        Outcome::Outdated
    } else if change.kind() == SettingKind::SendAs {
        let reason = LastingLoss::NotInSendAs.text();
        Outcome::Lost(reason.to_owned())
    } else if here.value == change.base && change.base != change.value {
        Outcome::Lost("it was written, but is not here".to_owned())
    } else {
        Outcome::Overridden("the user has changed it here")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_counts_as_copied_only_if_it_is_read_back() {
        let value = |text: &str| text.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        for (base, only_adds, here, expected) in [
            (None, false, "new", "copied"),
            (None, false, "", "lost"),
            (None, false, "own", "overridden"),
            (None, true, "", "lost"),
            (Some("old"), false, "old", "lost"),
            (Some("old"), true, "old", "outdated"),
            (Some("new"), false, "", "overridden"),
        ] {
            let setting = Setting::new(SettingKind::Forwarding, ("", ""), "", value("new"));
            let step = Step { key: String::new(), setting, base: base.map(value) };
            let result = message!(MergedUserSetting { value: value(here) });
            let found = match outcome(&step.setting, &step.change(only_adds), &result) {
                Outcome::Copied => "copied",
                Outcome::Overridden(_) => "overridden",
                Outcome::Outdated => "outdated",
                Outcome::Lost(_) => "lost",
            };
            assert_eq!(found, expected, "{base:?} {only_adds} {here}");
        }
    }

    #[test]
    fn a_reply_for_colleagues_is_not_sent_to_everybody() {
        let reply = |is_restricted| Reply {
            start: None,
            end: None,
            subject: "",
            text: "Ill",
            html: "",
            is_restricted,
        };
        assert_eq!(Section::out_of_office(Some(reply(false))).settings[0].value, ["", "", "", "Ill", ""]);
        let restricted = Section::out_of_office(Some(reply(true)));
        assert_eq!((restricted.settings[0].value.len(), restricted.lost.len()), (0, 1));
    }
}
