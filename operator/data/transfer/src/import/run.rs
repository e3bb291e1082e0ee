//! Runs an import folder by folder: looks up which messages are new, and sends them.

use std::collections::{BTreeMap, BTreeSet};

use quorumail_client::admin::{AdminClient, AdminError};

use super::{
    Candidate, ImportError, ImportProgress, ImportRequest, PAGE, Source, plan_with_problems,
    stream::{End, Sender},
};
use crate::migration::{ATTEMPTS, Moved, PAUSE, Planned};

/// What a mailnode stores of a message's keywords.
const MAX_KEYWORDS: usize = 256;
const MAX_KEYWORD_BYTES: usize = 128;

/// Imports into a mailbox. `progress` is called after each message.
///
/// # Errors
/// When the import cannot continue; imported mail stays, and the next run resumes. A failure of a single message or
/// folder is not an error but a problem in the result.
pub async fn import(
    admin: &AdminClient,
    source: &mut dyn Source,
    request: &ImportRequest,
    progress: &(dyn Fn(&ImportProgress) + Send + Sync),
) -> Result<Moved, ImportError> {
    let (planned, problems) = plan_with_problems(source, request).await?;
    let total_bytes = planned.iter().filter_map(|folder| folder.bytes).sum();
    let status = ImportProgress { total_bytes, ..ImportProgress::default() };
    let sender = Sender { admin, address: request.address.to_lowercase(), turn: 0, status, progress };
    let mut import =
        Import { sender, request, dropped_keywords: BTreeSet::new(), imported: Moved::default() };
    for problem in problems {
        import.imported.problem(problem);
    }
    for folder in &planned {
        let done = import.folder(source, folder).await;
        for problem in source.take_problems() {
            import.imported.problem(problem);
        }
        match done {
            Err(error @ (ImportError::Folder(_) | ImportError::Io { .. })) => {
                import.imported.problem(format!("folder {}: {error}", folder.from));
            }
            done => done?,
        }
    }
    Ok(import.imported)
}

/// Messages that the mailbox refused, by reason: how many, and the first one.
type Refused = BTreeMap<String, (u64, String)>;

struct Import<'a> {
    sender: Sender<'a>,
    request: &'a ImportRequest,
    /// Those that have been reported.
    dropped_keywords: BTreeSet<String>,
    imported: Moved,
}

impl Import<'_> {
    async fn folder(&mut self, source: &mut dyn Source, folder: &Planned) -> Result<(), ImportError> {
        source.open(folder.number).await?;
        self.imported.folders += 1;
        self.sender.status.folder.clone_from(&folder.from);
        let mut refused = Refused::new();
        let done = self.pages(source, folder, &mut refused).await;
        for (reason, (count, first)) in refused {
            let what = match count {
                1 => format!("folder {}, {first}", folder.to),
                _ => format!("folder {}, {count} messages, the first {first}", folder.to),
            };
            self.imported.problem(format!("{what}: {reason}"));
        }
        done
    }

    async fn pages(
        &mut self,
        source: &mut dyn Source,
        folder: &Planned,
        refused: &mut Refused,
    ) -> Result<(), ImportError> {
        let mut is_first = true;
        loop {
            let page = source.page().await?;
            let is_last = page.is_empty();
            let looked_at = page.len() as u64;
            let unknown = match is_last {
                true => Vec::new(),
                false => self.unknown(source, folder, page).await?,
            };
            let known = looked_at - unknown.len() as u64;
            self.imported.already_there += known;
            self.sender.status.messages += known;
            // An empty folder is created as well.
            if !unknown.is_empty() || (is_last && is_first) {
                let asked = unknown.len() as u64;
                let before = refused.values().map(|(count, _)| count).sum::<u64>();
                if let Some(reason) = self.write(source, folder, unknown, refused).await? {
                    self.imported.problem(format!("folder {}: {reason}", folder.to));
                    break;
                }
                let after = refused.values().map(|(count, _)| count).sum::<u64>();
                if asked == PAGE as u64 && after - before == asked && refused.len() == 1 {
                    self.imported
                        .problem(format!("folder {}: the remaining messages were skipped", folder.to));
                    break;
                }
            }
            is_first = false;
            if is_last {
                break;
            }
        }
        Ok(())
    }

    /// The messages that neither this version nor an earlier one has imported.
    async fn unknown(
        &mut self,
        source: &mut dyn Source,
        folder: &Planned,
        page: Vec<Candidate>,
    ) -> Result<Vec<Candidate>, ImportError> {
        let sources: Vec<_> = page.iter().map(|candidate| candidate.source).collect();
        let mut known = self.find(&folder.to, &sources).await?;
        let mut former: BTreeMap<String, (Vec<usize>, Vec<[u8; 16]>)> = BTreeMap::new();
        for (index, candidate) in
            page.iter().enumerate().filter(|(index, _)| known.get(*index) == Some(&false))
        {
            let (name, id) = match source.former_import(candidate) {
                Some(former) => (self.request.destination(&former.folder), former.source),
                None => (folder.former_to.clone(), candidate.source),
            };
            if name != folder.to || id != candidate.source {
                let (indexes, sources) = former.entry(name).or_default();
                indexes.push(index);
                sources.push(id);
            }
        }
        for (name, (indexes, sources)) in former {
            for (index, is_known) in indexes.into_iter().zip(self.find(&name, &sources).await?) {
                known[index] = is_known;
            }
        }
        Ok(page.into_iter().zip(known).filter(|(_, known)| !known).map(|(candidate, _)| candidate).collect())
    }

    /// Whether a folder remembers each of `sources`.
    async fn find(&self, folder: &str, sources: &[[u8; 16]]) -> Result<Vec<bool>, ImportError> {
        let mut failures = 0;
        loop {
            match self.sender.admin.find_imported(&self.sender.address, folder, sources).await {
                Ok(known) => return Ok(known),
                Err(AdminError::Unreachable(reason)) if failures + 1 < ATTEMPTS => {
                    tracing::warn!(mailbox = self.sender.address, reason, "import is waiting for a mailnode");
                    failures += 1;
                    tokio::time::sleep(PAUSE).await;
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Reports each keyword that cannot be stored once.
    fn check_keywords(&mut self, folder: &Planned, candidate: &Candidate) {
        for keyword in dropped_keywords(&candidate.flags) {
            if self.dropped_keywords.insert(keyword.clone()) {
                self.imported.problem(format!(
                    "folder {}, {}: the keyword {keyword:?} cannot be stored; messages are imported without it",
                    folder.to, candidate.label
                ));
            }
        }
    }

    /// Writes messages. Returns the reason if the folder itself is refused.
    async fn write(
        &mut self,
        source: &mut dyn Source,
        folder: &Planned,
        candidates: Vec<Candidate>,
        refused: &mut Refused,
    ) -> Result<Option<String>, ImportError> {
        let mut results = Vec::new();
        let outcome = self.sender.send(source, folder, candidates, &mut results).await;
        for (candidate, end) in results {
            match end {
                End::Added(_, bytes) => {
                    self.imported.messages += 1;
                    self.imported.bytes += bytes;
                    self.check_keywords(folder, &candidate);
                }
                End::There(_) => self.imported.already_there += 1,
                End::Refused(reason) => refused.entry(reason).or_insert((0, candidate.label)).0 += 1,
                End::Unreadable(reason) => {
                    self.imported.problem(format!("folder {}, {}: {reason}", folder.to, candidate.label));
                }
            }
        }
        outcome
    }
}

/// The keywords among `flags` that a mailnode drops: those that are no atom (RFC 9051 9), too long, or too many.
pub(super) fn dropped_keywords(flags: &[String]) -> Vec<String> {
    let is_atom_char = |byte: u8| byte.is_ascii_graphic() && !b"(){%*\"\\]".contains(&byte);
    let keywords = flags.iter().filter(|flag| !flag.starts_with('\\'));
    let (valid, invalid): (Vec<_>, Vec<_>) =
        keywords.partition(|keyword| keyword.len() <= MAX_KEYWORD_BYTES && keyword.bytes().all(is_atom_char));
    invalid.into_iter().chain(valid.into_iter().skip(MAX_KEYWORDS)).cloned().collect()
}
