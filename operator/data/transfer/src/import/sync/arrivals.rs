//! Places the UIDs that are new in a folder of the source. Each is a message that was moved or renumbered there, one
//! that is here already, or one to copy.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use quorumail_proto::admin::{MailFolder, change_target_messages_request::Action};

use super::{
    Current, Pass,
    identity::{field, fingerprint},
    ledger::{Entry, NOWHERE},
    target::Changes,
};
use crate::{
    import::{Candidate, ImportError, PAGE, run::dropped_keywords, server::OVER_LIMIT, stream::End},
    migration::{MAX_MESSAGE, Planned},
};

/// The ledger's key for the bytes downloaded in each hour.
const DOWNLOADED: &str = "downloaded";
/// Bytes that are copied between two writes of the ledger, unless one message is larger.
const STEP_BYTES: u64 = 64 << 20;

/// A new UID with its fingerprint.
type Arrival = (u32, u64, Candidate);

impl Pass<'_> {
    pub(super) async fn place_new(&mut self, folder: &Current) -> Result<(), ImportError> {
        let Some(new) = &folder.new else { return Ok(()) };
        if self.ledger.folder(folder.id).here == 0 && !self.mode.only_adds {
            self.destination(folder).await?;
        }
        if new.is_empty() {
            return Ok(());
        }
        self.sender.status.folder.clone_from(&folder.planned.from);
        self.source.open_same(folder.planned.number, folder.uid_validity).await?;
        let (mut untracked, mut refusal) = (self.untracked(folder).await?, None);
        for uids in new.chunks(PAGE) {
            let arrivals = self.identify(folder, uids).await?;
            let mut unknown = self.follow(folder, arrivals, &mut untracked).await?;
            while !unknown.is_empty() && refusal.is_none() {
                let mut bytes = 0;
                let fitting = unknown
                    .iter()
                    .take_while(|(.., candidate)| {
                        bytes += candidate.size.min(MAX_MESSAGE);
                        bytes <= STEP_BYTES
                    })
                    .count();
                let step = unknown.drain(..fitting.max(1)).collect();
                refusal = self.copy(folder, step).await?;
            }
            for (.., candidate) in unknown {
                self.not_copied(folder, &candidate.label, refusal.as_deref().unwrap_or_default());
            }
        }
        Ok(())
    }

    fn not_copied(&mut self, folder: &Current, message: &str, reason: &str) {
        self.outcome.problem(format!("folder {}, {message}: {reason}", folder.planned.from));
    }

    /// The folder here, whatever the user has renamed it to.
    fn find(&self, folder: &Current) -> Option<&MailFolder> {
        let (all, Planned { to, special_use, .. }) = (&self.target.folders, &folder.planned);
        let below_inbox = to.split_once('/').filter(|(first, _)| first.eq_ignore_ascii_case("INBOX"));
        let name = below_inbox.map_or_else(|| to.clone(), |(_, rest)| format!("INBOX/{rest}"));
        self.target
            .folder(self.ledger.folders[&folder.id].here)
            .or_else(|| all.iter().find(|here| !special_use.is_empty() && here.special_use == *special_use))
            .or_else(|| all.iter().find(|here| here.name == name))
    }

    /// Like [`Self::find`], but creates it if necessary.
    async fn destination(&mut self, folder: &Current) -> Result<MailFolder, ImportError> {
        let mut refusal = None;
        if self.find(folder).is_none() {
            refusal = self.sender.send(self.source, &folder.planned, Vec::new(), &mut Vec::new()).await?;
            self.target.refresh().await?;
        }
        let here = self.find(folder).cloned().ok_or_else(|| {
            ImportError::Folder(refusal.unwrap_or_else(|| "it was removed here just now".to_owned()))
        })?;
        self.ledger.folder(folder.id).here = here.uid_validity;
        Ok(here)
    }

    /// The messages in the folder here that the ledger does not know: of an import, or of a pass that was killed.
    async fn untracked(&mut self, folder: &Current) -> Result<BTreeSet<(u64, u32)>, ImportError> {
        let Some(here) = self.find(folder).map(|here| here.uid_validity) else { return Ok(BTreeSet::new()) };
        self.ledger.folder(folder.id).here = here;
        let sharing: Vec<u64> =
            self.ledger.folders.iter().filter(|(_, other)| other.here == here).map(|(id, _)| *id).collect();
        for id in sharing {
            self.ledger.load(id).await?;
        }
        let mut uids = self.target.uids(here).await?;
        for Entry(_, (_, uid), _) in self.ledger.loaded().filter(|Entry(_, (folder, _), _)| *folder == here) {
            uids.remove(uid);
        }
        self.target.fingerprints(here, &Vec::from_iter(uids)).await
    }

    async fn identify(&mut self, folder: &Current, uids: &[u32]) -> Result<Vec<Arrival>, ImportError> {
        let (mut found, mut reasons, mut parts) = (BTreeMap::new(), BTreeMap::new(), vec![uids]);
        while let Some(part) = parts.pop() {
            match self.source.describe(part).await {
                // One corrupt message must not keep the others away.
                Err(ImportError::Folder(_)) if part.len() > 1 => {
                    parts.extend(part.chunks(part.len().div_ceil(2)))
                }
                Err(ImportError::Folder(reason)) => drop(reasons.insert(part[0], reason)),
                described => found.append(&mut described?),
            }
        }
        for uid in uids.iter().filter(|uid| !found.contains_key(uid)) {
            self.has_unidentified = true;
            self.not_copied(
                folder,
                &format!("UID {uid}"),
                reasons.get(uid).map_or("the server did not return it", String::as_str),
            );
        }
        let arrival = |(uid, (mut message, header)): (u32, (Candidate, String))| {
            let date = Timestamp::from_millisecond(message.internal_date).unwrap_or_default();
            message.label =
                format!("UID {uid} of {date:.0} {:.200}", field(&header, "Message-ID")).trim_end().to_owned();
            (uid, fingerprint(&header, message.size, message.internal_date), message)
        };
        Ok(found.into_iter().map(arrival).collect())
    }

    /// Takes a vanished entry with this fingerprint, preferably one whose copy is in the folder `here`.
    fn take_vanished(&mut self, print: u64, here: u32) -> Option<(u64, u32)> {
        let all = self.vanished.range((print, 0, 0)..=(print, u64::MAX, u32::MAX));
        let is_same = |(_, id, _): &&(u64, u64, u32)| self.ledger.folders[id].here == here;
        let is_free = |(_, id, _): &&(u64, u64, u32)| !self.renumbered.contains_key(id);
        let key = *all.clone().find(is_same).or_else(|| all.clone().find(is_free))?;
        self.vanished.remove(&key);
        Some((key.1, key.2))
    }

    /// Handles the arrivals that need no download, and returns the others.
    async fn follow(
        &mut self,
        folder: &Current,
        arrivals: Vec<Arrival>,
        untracked: &mut BTreeSet<(u64, u32)>,
    ) -> Result<Vec<Arrival>, ImportError> {
        let here = self.ledger.folder(folder.id).here;
        let mut adopt = |print| {
            untracked.extract_if((print, 0)..=(print, u32::MAX), |_| true).next().map(|(_, uid)| (here, uid))
        };
        let (mut unknown, mut followed, mut changes) = (Vec::new(), Vec::new(), Changes::default());
        for (uid, print, message) in arrivals {
            let flags = self.ledger.flag_sets.of(message.flags.clone());
            if let Some((id, old_uid)) = self.take_vanished(print, here) {
                let Entry(_, place, old) = &self.ledger.entries(id)[&old_uid];
                let moves = !self.mode.only_adds && self.ledger.folders[&id].here != here && place.0 != here;
                if !self.mode.only_adds {
                    changes.flags(*place, old, &flags);
                }
                if moves {
                    changes.add(Action::Move, *place, Vec::new());
                }
                followed.push((uid, Entry(print, *place, flags), Some((id, old_uid)), moves));
            } else if let Some(place) = adopt(print) {
                followed.push((uid, Entry(print, place, flags), None, false));
            } else {
                unknown.push((uid, print, message));
            }
        }
        let to = if followed.iter().any(|(.., moves)| *moves) {
            self.destination(folder).await?.uid_validity
        } else {
            here
        };
        let (moved, _) = self.target.apply(changes, to).await?;
        self.outcome.moved += moved.len() as u64;
        self.outcome.present += followed.len() as u64;
        for (uid, Entry(print, mut place, flags), old, moves) in followed {
            if moves {
                place = moved.get(&place).copied().or_else(|| adopt(print)).unwrap_or(NOWHERE);
            }
            self.ledger.set(folder.id, uid, Some(Entry(print, place, flags)));
            if let Some((id, uid)) = old {
                self.ledger.set(id, uid, None);
            }
        }
        self.ledger.save().await?;
        Ok(unknown)
    }

    /// Returns the reason if the mailbox takes no more, so that the rest is not downloaded in vain.
    async fn copy(
        &mut self,
        folder: &Current,
        arrivals: Vec<Arrival>,
    ) -> Result<Option<String>, ImportError> {
        self.reserve(
            arrivals.iter().map(|(.., message)| message.size).filter(|size| *size <= MAX_MESSAGE).sum(),
        )
        .await?;
        self.target.refresh().await?;
        let planned = Planned { to: self.destination(folder).await?.name, ..folder.planned.clone() };
        let prints: BTreeMap<u64, (u32, u64)> =
            arrivals.iter().map(|(uid, print, message)| (message.place, (*uid, *print))).collect();
        let (messages, mut results, mut refusals) =
            (arrivals.into_iter().map(|(.., message)| message).collect(), Vec::new(), Vec::new());
        self.sender.status.messages = self.outcome.present;
        let sent = self.sender.send(self.source, &planned, messages, &mut results).await;
        for (message, end) in results {
            self.outcome.copied += u64::from(matches!(end, End::Added(..)));
            match end {
                End::Added(place, _) | End::There(place) => {
                    for keyword in dropped_keywords(&message.flags) {
                        self.not_copied(
                            folder,
                            &message.label,
                            &format!("copied without the keyword {keyword:?}"),
                        );
                    }
                    let ((uid, print), flags) =
                        (prints[&message.place], self.ledger.flag_sets.of(message.flags));
                    self.ledger.set(folder.id, uid, Some(Entry(print, place, flags)));
                    self.outcome.present += 1;
                }
                End::Unreadable(reason) => self.not_copied(folder, &message.label, &reason),
                End::Refused(reason) => {
                    self.not_copied(folder, &message.label, &reason);
                    refusals.push(reason);
                }
            }
        }
        self.ledger.save().await?;
        match sent? {
            Some(reason) => Err(ImportError::Folder(reason)),
            None if refusals.len() == prints.len().max(2) => Ok(refusals.pop()),
            None => Ok(None),
        }
    }

    /// Counts a download against the source's daily limit, before it starts.
    async fn reserve(&mut self, bytes: u64) -> Result<(), ImportError> {
        let Some(limit) = self.source.daily_limit() else { return Ok(()) };
        let mut by_hour: BTreeMap<i64, u64> = self.ledger.all(DOWNLOADED).await?.pop().unwrap_or_default();
        let hour = Timestamp::now().as_second() / 3600;
        by_hour.retain(|earlier, _| hour - earlier <= 24);
        *by_hour.entry(hour).or_default() += bytes;
        if by_hour.values().sum::<u64>() > limit {
            return Err(ImportError::Source(format!(
                "Gmail's daily download limit is nearly reached{OVER_LIMIT}"
            )));
        }
        self.ledger.put(DOWNLOADED.to_owned(), &by_hour);
        self.ledger.save().await
    }
}
