//! Carries Outlook's categories of messages over as keywords. IMAP does not show them, so a provider's API names each
//! message by its folder and Message-ID. The ledger has the keywords that each had last time.

use std::collections::{BTreeMap, BTreeSet};

use quorumail_inventory::{Item, Kind};
use quorumail_proto::admin::TargetHeader;
use quorumail_types::LastingLoss;

use super::{
    Current, Pass,
    ledger::Flags,
    target::{Changes, Target},
};
use crate::import::{
    ImportError,
    exchange::folder_key,
    identity::{field, hash},
    run::dropped_keywords,
};

const PREFIX: &str = "categories/";

/// By Message-ID: the keywords in the ledger, and those at the source.
type Differences = BTreeMap<String, (Flags, Flags)>;

/// The keyword that Thunderbird gives a tag of this name (`nsMsgTagService::AddTag`).
fn keyword(name: &str) -> String {
    let encode = |byte: u8| {
        if byte.is_ascii_graphic() && !b"=()[]{}%*\"\\<>;&".contains(&byte) {
            char::from(byte.to_ascii_lowercase()).to_string()
        } else {
            format!("={byte:02x}")
        }
    };
    name.bytes().map(encode).collect()
}

impl Pass<'_> {
    /// It precedes the deletions, which would spare a copy with a keyword as one that the user has flagged. If the
    /// pass `keeps_vanished` messages, a copy keeps its last keywords too.
    pub(super) async fn merge_categories(
        &mut self,
        folders: &[Current],
        keeps_vanished: bool,
    ) -> Result<(), ImportError> {
        let (differences, mut merged) = (self.category_differences().await?, BTreeMap::new());
        for (id, folder) in &self.ledger.folders {
            let key = folder_key(&folder.name);
            let Some(messages) = differences.get(&key).filter(|_| folder.here != 0 && !folder.is_kept) else {
                continue;
            };
            let found = self.target.apply_keywords(folder.here, messages, keeps_vanished).await?;
            // Otherwise a message that is not here may still be copied.
            let is_complete =
                folders.iter().any(|one| one.id == *id && one.messages <= folder.entries as u64);
            for (message, (_, new)) in messages {
                if is_complete || new.is_empty() || found.contains(message) {
                    merged.insert((key.clone(), message.clone()), new.clone());
                }
            }
        }
        for ((folder, message), keywords) in merged {
            let key = format!("{PREFIX}{:x}", hash(&[folder.as_bytes(), message.as_bytes()]));
            self.ledger.put(key, &(folder, message, keywords));
        }
        self.ledger.save().await
    }

    /// By the key of the folder. After the cut-over, only messages without keywords get any.
    async fn category_differences(&mut self) -> Result<BTreeMap<String, Differences>, ImportError> {
        let (mut all, mut unstorable) = (BTreeMap::<String, Differences>::new(), BTreeSet::new());
        let Some(source) = self.source.take_categories() else { return Ok(all) };
        for (folder, message, old) in self.ledger.all::<(String, String, Flags)>(PREFIX).await? {
            all.entry(folder).or_default().entry(message).or_default().0 = old;
        }
        for ((folder, message), names) in source {
            let mut keywords: Vec<String> = names.iter().map(String::as_str).map(keyword).collect();
            let dropped = dropped_keywords(&keywords);
            keywords.retain(|one| !dropped.contains(one));
            unstorable.extend(names.into_iter().filter(|name| dropped.contains(&keyword(name))));
            let new = self.ledger.flag_sets.of(keywords);
            all.entry(folder_key(&folder)).or_default().entry(message).or_default().1 = new;
        }
        for name in unstorable {
            let name = format!("the category {name:?}");
            self.outcome.miss(Item::new(Kind::Setting, "", &name), LastingLoss::LabelTooLong.text());
        }
        for messages in all.values_mut() {
            messages.retain(|_, (old, new)| old != new && (old.is_empty() || !self.mode.only_adds));
        }
        all.retain(|_, messages| !messages.is_empty());
        Ok(all)
    }
}

impl Target<'_> {
    /// Returns the Message-IDs that the folder `here` has.
    async fn apply_keywords(
        &self,
        here: u32,
        messages: &Differences,
        keeps_vanished: bool,
    ) -> Result<BTreeSet<String>, ImportError> {
        let uids = Vec::from_iter(self.uids(here).await?);
        let (mut changes, mut found) = (Changes::default(), BTreeSet::new());
        let mut take = |copy: TargetHeader| {
            let message = field(&String::from_utf8_lossy(&copy.header), "Message-ID");
            if let Some((old, new)) = messages.get(&message) {
                if !(new.is_empty() && keeps_vanished) {
                    changes.flags((here, copy.uid), old, new);
                }
                found.insert(message);
            }
        };
        self.headers(here, &uids, &mut take).await?;
        self.apply(changes, 0).await?;
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_category_becomes_a_keyword_and_never_a_system_flag() {
        let keywords = ["Red category", "Büro", "\\Deleted"].map(keyword);
        assert_eq!(keywords, ["red=20category", "b=c3=bcro", "=5cdeleted"]);
        assert!(dropped_keywords(&keywords).is_empty());
    }
}
