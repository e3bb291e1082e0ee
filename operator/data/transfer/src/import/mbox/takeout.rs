//! Google Takeout: one mbox for a whole account, with each message's folders and flags in `X-Gmail-Labels`.

use std::collections::BTreeSet;

use crate::import::folder_name;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum System {
    Inbox,
    Sent,
    Drafts,
    Spam,
    Trash,
    Archived,
    Unread,
    Opened,
    Starred,
    Important,
    /// The first word of the labels of inbox tabs, such as `Category Updates`.
    Category,
}

/// The order of the names in [`LANGUAGES`].
const SYSTEM: [System; 11] = {
    use System::*;
    [Inbox, Sent, Drafts, Spam, Trash, Archived, Unread, Opened, Starred, Important, Category]
};
/// System labels are in the language of the account. In lower case; `|` separates alternatives.
const LANGUAGES: [&str; 4] = [
    "inbox,sent,drafts|draft,spam,trash|bin,archived,unread,opened,starred,important,category",
    "posteingang,gesendet,entwürfe|entwurf,spam,papierkorb,archiviert,ungelesen,geöffnet,markiert,wichtig,kategorie",
    "boîte de réception,messages envoyés|envoyés|envoyé,brouillons|brouillon,spam,corbeille,\
     messages archivés|archivés|archivé,non lus|non lu,ouvert|ouverts,favoris|messages suivis,important,catégorie",
    "recibidos,enviados|enviado,borradores|borrador,spam,papelera,archivados|archivado,no leídos|no leído,\
     abiertos|abierto,destacados|destacado,importante|importantes,categoría",
];

/// Splits the decoded header value at commas. A label that contains one is in double quotes.
pub(super) fn split(value: &str) -> Vec<String> {
    let (mut labels, mut label, mut is_quoted) = (Vec::new(), String::new(), false);
    let mut chars = value.chars().peekable();
    while let Some(c) = chars.next() {
        match c {
            '"' | '\\' if is_quoted && chars.next_if_eq(&'"').is_some() => label.push('"'),
            '"' => is_quoted = !is_quoted,
            ',' if !is_quoted => labels.push(std::mem::take(&mut label)),
            c => label.push(c),
        }
    }
    labels.push(label);
    labels.iter().map(|label| label.trim().to_owned()).filter(|label| !label.is_empty()).collect()
}

/// Where a message goes.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Filing {
    pub(super) folders: BTreeSet<String>,
    pub(super) flags: Vec<String>,
}

/// The language of the system labels in a file.
#[derive(Debug, Clone, Copy)]
pub(super) struct Language(Option<&'static str>);

impl Language {
    /// The language that explains most of `labels`. A user's own label may be a system label in another one.
    pub(super) fn detect(labels: &BTreeSet<&str>) -> Self {
        let score = |language: Self| labels.iter().filter_map(|label| language.system(label)).count();
        let best =
            LANGUAGES.iter().rev().map(|names| Self(Some(names))).max_by_key(|language| score(*language));
        // Many languages share these two words.
        let is_evidence = |system| !matches!(system, System::Spam | System::Important);
        let is_plausible = |language: &Self| {
            score(*language) == labels.len()
                || labels.iter().filter_map(|label| language.system(label)).any(is_evidence)
        };
        best.filter(is_plausible).unwrap_or(Self(None))
    }

    pub(super) fn is_known(self) -> bool {
        self.0.is_some()
    }

    fn system(self, label: &str) -> Option<System> {
        let label = label.to_lowercase();
        let matches = |system: System, name: &str| match system {
            System::Category => {
                label.strip_prefix(name).is_some_and(|rest| rest.starts_with([' ', ':', '_', '\u{a0}']))
            }
            _ => label == name,
        };
        let mut known = SYSTEM.into_iter().zip(self.0?.split(','));
        known
            .find(|(system, names)| names.split('|').any(|name| matches(*system, name)))
            .map(|(system, _)| system)
    }

    /// Files a message as Gmail shows it over IMAP: in the folder of each label, or only in Trash or Junk.
    pub(super) fn file(self, labels: &[String]) -> Filing {
        let mut filing = Filing::default();
        let mut systems = Vec::new();
        for label in labels {
            match (self.system(label), label.strip_prefix("IMAP_")) {
                (Some(system), _) => systems.push(system),
                (None, Some(keyword)) => filing.flags.push(keyword.to_owned()),
                (None, None) => {
                    filing.folders.insert(folder_name::join(label.split('/').map(str::to_owned)));
                }
            }
        }
        let has = |system| systems.contains(&system);
        // Older exports have no `Opened`.
        let flags = [
            (self.is_known() && !has(System::Unread), "\\Seen"),
            (has(System::Starred), "\\Flagged"),
            (has(System::Drafts), "\\Draft"),
            (has(System::Important), "$Important"),
        ];
        filing.flags.extend(flags.into_iter().filter(|(is_set, _)| *is_set).map(|(_, flag)| flag.to_owned()));
        let folders = [(System::Inbox, "INBOX"), (System::Sent, "Sent"), (System::Drafts, "Drafts")];
        filing
            .folders
            .extend(folders.into_iter().filter(|(system, _)| has(*system)).map(|(_, name)| name.to_owned()));
        let only = [
            (has(System::Trash), "Trash"),
            (has(System::Spam), "Junk"),
            (filing.folders.is_empty(), "Archive"),
        ];
        if let Some((_, name)) = only.into_iter().find(|(applies, _)| *applies) {
            filing.folders = BTreeSet::from([name.to_owned()]);
        }
        filing
    }
}
