//! Filters and sort orders of emails, and their evaluation on one email. RFC 8621 4.4.1, 4.4.2.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use super::{ObjectId, layout::Email};
use crate::{Flag, FolderId, Timestamp};

/// Most distinct flags that one search tests on whole threads. No thread has the further ones.
pub const MAX_THREAD_KEYWORDS: usize = 32;

/// UIDs of one folder.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct UidSet(#[serde(with = "crate::search::bitmap")] pub RoaringBitmap);

/// The messages in which a text was found.
pub type TextMatches = BTreeMap<FolderId, UidSet>;

/// A condition on an email. It is evaluated recursively: the caller must limit its depth.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Filter {
    /// All of these match.
    And(Vec<Filter>),
    /// One of these matches.
    Or(Vec<Filter>),
    /// None of these matches.
    Not(Vec<Filter>),
    /// It is in this folder.
    InFolder(FolderId),
    /// It is in a folder other than these.
    InOtherFolder(BTreeSet<FolderId>),
    /// It was received before this time.
    Before(Timestamp),
    /// It has fewer bytes than this.
    SmallerThan(u64),
    /// It has this flag: `\Seen` on all its messages, any other on at least one.
    Keyword(Flag),
    /// An email of its thread has this flag.
    SomeInThread(Flag),
    /// All emails of its thread have this flag.
    AllInThread(Flag),
    /// It has an attachment.
    HasAttachment,
    /// One of its messages is in the element of [`Search::texts`] at this position.
    Text(usize),
}

/// A property to sort by.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SortBy {
    /// The internal date, and then the order of arrival.
    Received,
    /// The size.
    Size,
    /// The first author.
    From,
    /// The first recipient.
    To,
    /// The base subject.
    Subject,
    /// The Date field, or else the internal date.
    Sent,
    /// As [`Filter::Keyword`]; false comes before true.
    Keyword(Flag),
    /// As [`Filter::SomeInThread`].
    SomeInThread(Flag),
    /// As [`Filter::AllInThread`].
    AllInThread(Flag),
}

/// One criterion of a sort order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Comparator {
    /// The property.
    pub by: SortBy,
    /// The direction.
    pub ascending: bool,
}

/// Selects and orders emails.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Search {
    /// Which emails.
    pub filter: Filter,
    /// Emails that are equal in all criteria come newest first.
    pub sort: Vec<Comparator>,
    /// Whether only the first email of each thread is kept.
    pub collapse_threads: bool,
    /// The results of the text searches that the filter refers to.
    pub texts: Vec<TextMatches>,
}

impl Filter {
    /// Whether a matching email can be found through its message in this folder.
    pub(super) fn needs_folder(&self, folder: FolderId) -> bool {
        let mut conditions = Vec::new();
        self.conjuncts(&mut conditions);
        // One condition only: an email may satisfy two through messages in different folders.
        let decides = |condition: &Self| match condition {
            Self::InFolder(only) => Some(*only == folder),
            Self::InOtherFolder(excluded) => Some(!excluded.contains(&folder)),
            _ => None,
        };
        conditions.into_iter().find_map(decides).unwrap_or(true)
    }

    /// Collects conditions that must all hold.
    pub(super) fn conjuncts<'f>(&'f self, found: &mut Vec<&'f Self>) {
        match self {
            Self::And(filters) => filters.iter().for_each(|filter| filter.conjuncts(found)),
            Self::Or(filters) if filters.len() == 1 => filters[0].conjuncts(found),
            other => found.push(other),
        }
    }

    fn leaves<'f>(&'f self, found: &mut Vec<&'f Self>) {
        match self {
            Self::And(filters) | Self::Or(filters) | Self::Not(filters) => {
                filters.iter().for_each(|filter| filter.leaves(found));
            }
            leaf => found.push(leaf),
        }
    }
}

impl Search {
    /// The distinct flags that are tested on whole threads.
    pub fn thread_keywords(&self) -> BTreeSet<&Flag> {
        let mut leaves = Vec::new();
        self.filter.leaves(&mut leaves);
        let filtered = leaves.into_iter().filter_map(|leaf| match leaf {
            Filter::SomeInThread(flag) | Filter::AllInThread(flag) => Some(flag),
            _ => None,
        });
        let sorted = self.sort.iter().filter_map(|comparator| match &comparator.by {
            SortBy::SomeInThread(flag) | SortBy::AllInThread(flag) => Some(flag),
            _ => None,
        });
        filtered.chain(sorted).collect()
    }

    /// Whether a change of flags can change the results.
    pub(super) fn depends_on_flags(&self) -> bool {
        let mut leaves = Vec::new();
        self.filter.leaves(&mut leaves);
        leaves.iter().any(|leaf| matches!(leaf, Filter::Keyword(_)))
            || self.sort.iter().any(|comparator| matches!(comparator.by, SortBy::Keyword(_)))
            || !self.thread_keywords().is_empty()
    }

    pub(super) fn is_newest_first(&self) -> bool {
        self.sort.first().is_none_or(|first| first.by == SortBy::Received && !first.ascending)
    }
}

/// Evaluates a search on emails whose hidden places have been removed.
pub(super) struct Matcher<'s> {
    search: &'s Search,
    thread_keywords: Vec<&'s Flag>,
    /// For each thread, one bit for each of `thread_keywords`: that an email has it, and that an email lacks it.
    threads: HashMap<ObjectId, (u32, u32)>,
}

impl<'s> Matcher<'s> {
    pub(super) fn new(search: &'s Search) -> Self {
        let thread_keywords = search.thread_keywords().into_iter().take(MAX_THREAD_KEYWORDS).collect();
        Self { search, thread_keywords, threads: HashMap::new() }
    }

    /// Whether [`Matcher::observe`] must see all emails first.
    pub(super) fn needs_threads(&self) -> bool {
        !self.thread_keywords.is_empty()
    }

    pub(super) fn observe(&mut self, email: &Email) {
        let (present, missing) = self.threads.entry(email.thread).or_default();
        for (position, flag) in self.thread_keywords.iter().enumerate() {
            if email.has(flag) {
                *present |= 1 << position;
            } else {
                *missing |= 1 << position;
            }
        }
    }

    pub(super) fn matches(&self, email: &Email) -> bool {
        self.test(&self.search.filter, email)
    }

    /// Appends bytes that compare as the sort order says.
    pub(super) fn sort_key(&self, email: &Email, key: &mut Vec<u8>) {
        for Comparator { by, ascending } in &self.search.sort {
            let start = key.len();
            match by {
                SortBy::Received => key.extend(email.order().map(|byte| !byte)),
                SortBy::Size => key.extend(email.size.to_be_bytes()),
                SortBy::From => key.extend(email.summary.from.bytes().chain([0])),
                SortBy::To => key.extend(email.summary.to.bytes().chain([0])),
                SortBy::Subject => key.extend(email.summary.subject.bytes().chain([0])),
                SortBy::Sent => {
                    let seconds = email.summary.sent.unwrap_or(email.received.0.div_euclid(1000));
                    key.extend((seconds ^ i64::MIN).to_be_bytes());
                }
                SortBy::Keyword(flag) => key.push(email.has(flag).into()),
                SortBy::SomeInThread(flag) => key.push(self.in_thread(email, flag).0.into()),
                SortBy::AllInThread(flag) => key.push(self.in_thread(email, flag).1.into()),
            }
            if !ascending {
                key[start..].iter_mut().for_each(|byte| *byte = !*byte);
            }
        }
    }

    fn test(&self, filter: &Filter, email: &Email) -> bool {
        let mut places = email.places.iter();
        match filter {
            Filter::And(filters) => filters.iter().all(|filter| self.test(filter, email)),
            Filter::Or(filters) => filters.iter().any(|filter| self.test(filter, email)),
            Filter::Not(filters) => !filters.iter().any(|filter| self.test(filter, email)),
            Filter::InFolder(folder) => places.any(|place| place.folder == *folder),
            Filter::InOtherFolder(folders) => places.any(|place| !folders.contains(&place.folder)),
            Filter::Before(time) => email.received < *time,
            Filter::SmallerThan(size) => u64::from(email.size) < *size,
            Filter::Keyword(flag) => email.has(flag),
            Filter::SomeInThread(flag) => self.in_thread(email, flag).0,
            Filter::AllInThread(flag) => self.in_thread(email, flag).1,
            Filter::HasAttachment => email.summary.has_attachment,
            Filter::Text(position) => self.search.texts.get(*position).is_some_and(|matches| {
                places
                    .any(|place| matches.get(&place.folder).is_some_and(|uids| uids.0.contains(place.uid.0)))
            }),
        }
    }

    /// Whether some, and whether all emails of the thread have the flag.
    fn in_thread(&self, email: &Email, flag: &Flag) -> (bool, bool) {
        let Some(position) = self.thread_keywords.iter().position(|known| *known == flag) else {
            return (false, false);
        };
        let (present, missing) = self.threads.get(&email.thread).copied().unwrap_or_default();
        (present & (1 << position) != 0, missing & (1 << position) == 0)
    }
}
