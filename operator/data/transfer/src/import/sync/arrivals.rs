//! Places the UIDs that are new in a folder of the source. Each is a message that was moved or renumbered there, one
//! that is here already, or one to copy.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use jiff::Timestamp;
use quorumail_client::admin::source_of;
use quorumail_inventory::{Item, Kind};
use quorumail_proto::admin::{MailFolder, change_target_messages_request::Action};

use super::{
    Current, MAX_PROBLEMS, Pass,
    comparison::{Comparison, Known, Verdict},
    ledger::{Entry, NOWHERE},
    target::{Changes, without},
};
use crate::{
    import::{
        Candidate, ImportError, PAGE, exchange,
        folder_name::is_reserved,
        identity::{Fingerprint, Match, field},
        run::{KEYWORD_RULE, dropped_keywords},
        stream::{End, Place},
    },
    migration::{MAX_MESSAGE, Planned},
};

/// The ledger's key for the bytes downloaded in each hour.
const DOWNLOADED: &str = "downloaded";
/// Bytes that are copied between two writes of the ledger, unless one message is larger.
const STEP_BYTES: u64 = 64 << 20;
/// Older mail leaves the rest of a daily limit to new mail.
const BACKFILL_PERCENT: u64 = 90;

/// A new UID with its fingerprint.
type Arrival = (u32, Fingerprint, Candidate);

/// What happens to the messages that are not here yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Goal {
    /// They are copied in their order.
    Copy,
    /// They are copied newest first, from this instant and for this long.
    Backfill(Instant, Duration),
    /// They stay at the source.
    Follow,
}

impl Goal {
    pub(super) fn is_over(self) -> bool {
        matches!(self, Self::Backfill(start, limit) if start.elapsed() >= limit)
    }
}

/// Where an arrival is known from.
#[derive(Clone, Copy)]
enum Origin {
    /// An entry of the ledger: its folder and UID.
    Vanished(u64, u32),
    /// A message here that the ledger does not know.
    Untracked(Place),
}

/// What an arrival is.
enum Decision {
    Known(Origin),
    New,
    /// Its content is compared in a later step.
    Later,
}

/// How many messages of these sizes are downloaded in one step: at least one.
fn step_length(sizes: impl Iterator<Item = u64>) -> usize {
    let mut bytes = 0;
    let fitting = sizes.take_while(|size| {
        bytes += (*size).min(MAX_MESSAGE);
        bytes <= STEP_BYTES
    });
    fitting.count().max(1)
}

impl Pass<'_> {
    pub(super) async fn place_new(&mut self, folder: &Current) -> Result<(), ImportError> {
        let Some(new) = &folder.new else { return Ok(()) };
        let here = self.ledger.folder(folder.id).here;
        // Copies leave such a folder even after the cut-over.
        let is_unreachable = !self.only_adopts && self.target.is_unreachable(here);
        if is_unreachable || (here == 0 && !self.mode.only_adds) {
            self.destination(folder).await?;
        }
        self.place(folder, new, if self.only_adopts { Goal::Follow } else { Goal::Copy }).await?;
        if self.mode.only_adds && !is_unreachable { Ok(()) } else { self.apply_deferred_moves(folder).await }
    }

    /// Lets each folder with a new UIDVALIDITY claim the entries of its name. The others are then free for any folder,
    /// because the former folder may have been renamed and its name used again.
    pub(super) async fn follow_renumbered(&mut self, folders: &[Current]) -> Result<(), ImportError> {
        for folder in folders {
            if self.renumbered.values().any(|successor| *successor == folder.id) {
                let mut uids = folder.new.clone().unwrap_or_default();
                uids.extend(self.touched(folder));
                let placed = self.place(folder, &uids, Goal::Follow).await;
                self.tolerate(folder, placed)?;
            }
        }
        self.renumbered.clear();
        Ok(())
    }

    /// Moves the copies that passes after a cut-over have left in the folders from which their messages were moved.
    async fn apply_deferred_moves(&mut self, folder: &Current) -> Result<(), ImportError> {
        let here = self.find(folder).map_or(0, |here| here.uid_validity);
        let (mut deferred, mut changes) = (Vec::new(), Changes::default());
        for (uid, Entry(print, place, flags)) in self.ledger.entries(folder.id) {
            if place.0 != here
                && self.target.folder(place.0).is_some()
                && !self.vanished.contains(&(*print, folder.id, *uid))
            {
                changes.add(Action::Move, *place, Vec::new());
                deferred.push((*uid, *print, *place, flags.clone()));
            }
        }
        if deferred.is_empty() {
            return Ok(());
        }
        let to = self.destination(folder).await?.uid_validity;
        let (moved, _) = self.target.apply(changes, to).await?;
        self.outcome.moved += moved.len() as u64;
        for (uid, print, place, flags) in deferred {
            let place = moved.get(&place).copied().unwrap_or(NOWHERE);
            self.ledger.set(folder.id, uid, Some(Entry(print, place, flags)));
        }
        self.ledger.save().await
    }

    /// Returns whether each message was tried before the time was over.
    pub(super) async fn place(
        &mut self,
        folder: &Current,
        uids: &[u32],
        goal: Goal,
    ) -> Result<bool, ImportError> {
        let mut uids = uids.to_vec();
        uids.retain(|uid| !self.ledger.entries(folder.id).contains_key(uid));
        if uids.is_empty() {
            return Ok(true);
        }
        self.sender.status.folder.clone_from(&folder.planned.from);
        self.source.keep_open(folder.planned.number, folder.uid_validity).await?;
        self.load_untracked(folder).await?;
        let mut refusal: Option<String> = None;
        for uids in uids.chunks(PAGE) {
            let (mut undecided, mut unknown) = (self.identify(folder, uids).await?, Vec::<Arrival>::new());
            while !undecided.is_empty() {
                let present = self.outcome.present;
                undecided = Box::pin(self.follow(folder, undecided, goal, &mut unknown)).await?;
                if !undecided.is_empty() && self.outcome.present > present && goal.is_over() {
                    return Ok(false);
                }
            }
            match goal {
                Goal::Copy => unknown.sort_by_key(|(uid, ..)| *uid),
                Goal::Backfill(..) => {
                    unknown.sort_by_key(|(uid, _, message)| Reverse((message.internal_date, *uid)))
                }
                Goal::Follow => continue,
            }
            while !unknown.is_empty() && refusal.is_none() {
                let length = step_length(unknown.iter().map(|(.., message)| message.size));
                let step = unknown.drain(..length).collect();
                let present = self.outcome.present;
                refusal = self.copy(folder, step, goal).await?;
                if !unknown.is_empty() && self.outcome.present > present && goal.is_over() {
                    return Ok(false);
                }
            }
            self.is_refused |= refusal.is_some();
            for (uid, _, candidate) in unknown {
                self.not_copied(folder, uid, candidate.label, refusal.clone().unwrap_or_default());
            }
        }
        Ok(true)
    }

    fn not_copied(&mut self, folder: &Current, uid: u32, name: String, reason: String) {
        if self.failures.len() < MAX_PROBLEMS {
            self.failures.insert((folder.id, uid), (name, reason));
        }
    }

    /// Finds the folders here whose names the source cannot have, such as those that contain its separator.
    pub(super) fn match_exported(&mut self, planned: &[Planned]) {
        let names: BTreeSet<&str> = planned.iter().map(|folder| folder.from.as_str()).collect();
        let numbers: BTreeMap<(String, bool), usize> =
            planned.iter().map(|folder| (self.source.wire(folder.number), folder.number)).collect();
        for here in &self.target.folders {
            if here.special_use.is_empty()
                && !names.contains(here.name.as_str())
                && let Some(number) = numbers.get(&(self.source.name_there(&here.name), false))
            {
                self.exported_from.entry(*number).or_default().push(here.uid_validity);
            }
        }
    }

    /// The folders here in which the messages of a folder may be without an entry: its own comes first.
    fn homes(&self, folder: &Current) -> Vec<u32> {
        let here = self.ledger.folders[&folder.id].here;
        let others = self.exported_from.get(&folder.planned.number).into_iter().flatten().copied();
        std::iter::once(here).chain(others.filter(|other| *other != here)).collect()
    }

    /// The folder here, whatever the user has renamed it to.
    fn find(&self, folder: &Current) -> Option<&MailFolder> {
        let (all, Planned { to, special_use, .. }) = (&self.target.folders, &folder.planned);
        self.target
            .folder(self.ledger.folders[&folder.id].here)
            .filter(|here| !is_reserved(&here.name))
            .or_else(|| all.iter().find(|here| !special_use.is_empty() && here.special_use == *special_use))
            .or_else(|| self.target.named(to))
            .or_else(|| self.target.folder(*self.exported_from.get(&folder.planned.number)?.first()?))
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

    /// Reads the messages in the folder here that the ledger does not know: of an import, of an export, or of a pass
    /// that was killed.
    pub(super) async fn load_untracked(&mut self, folder: &Current) -> Result<(), ImportError> {
        let Some(here) = self.find(folder).map(|here| here.uid_validity) else { return Ok(()) };
        self.ledger.folder(folder.id).here = here;
        for home in self.homes(folder) {
            self.load_pool(home).await?;
        }
        Ok(())
    }

    async fn load_pool(&mut self, here: u32) -> Result<(), ImportError> {
        if self.untracked.contains_key(&here) {
            return Ok(());
        }
        let sharing: Vec<u64> =
            self.ledger.folders.iter().filter(|(_, other)| other.here == here).map(|(id, _)| *id).collect();
        for id in sharing {
            self.ledger.load(id).await?;
        }
        let mut uids = self.target.uids(here).await?;
        for Entry(_, (_, uid), _) in self.ledger.loaded().filter(|Entry(_, (folder, _), _)| *folder == here) {
            uids.remove(uid);
        }
        let pool = self.target.fingerprints(here, uids).await?;
        self.untracked.insert(here, pool);
        Ok(())
    }

    async fn identify(&mut self, folder: &Current, uids: &[u32]) -> Result<Vec<Arrival>, ImportError> {
        let (described, mut arrivals) = (self.source.describe(uids).await?, Vec::new());
        for (uid, described) in described {
            let described = described.and_then(|(message, header)| match exchange::is_placeholder(&header) {
                true => Err(exchange::REPLACED.to_owned()),
                false => Ok((message, header)),
            });
            let (mut message, header) = match described {
                Ok(described) => described,
                Err(reason) => {
                    self.is_uncertain = true;
                    self.not_copied(folder, uid, format!("UID {uid}"), reason);
                    continue;
                }
            };
            let date = Timestamp::from_millisecond(message.internal_date).unwrap_or_default();
            message.label =
                format!("UID {uid} of {date:.0} {:.200}", field(&header, "Message-ID")).trim_end().to_owned();
            if uid <= self.ledger.folders[&folder.id].replaced_up_to {
                message.source = source_of("replaced", &[message.source.as_slice()]);
            }
            arrivals.push((uid, Fingerprint::new(&header, message.size, message.internal_date), message));
        }
        Ok(arrivals)
    }

    fn adopt(&mut self, print: Fingerprint, here: u32) -> Option<Place> {
        Some((here, self.untracked.get_mut(&here)?.take(print, Match::Exact)?))
    }

    /// The messages that arrivals may be, with their fingerprints. Vanished entries come first, and among them those
    /// whose copies are in the same folder here.
    fn alike(&self, folder: &Current, arrivals: &[Arrival]) -> Vec<(u64, Origin)> {
        let here = self.ledger.folders[&folder.id].here;
        let mut vanished: BTreeSet<(u64, u64, u32)> = BTreeSet::new();
        for values in arrivals.iter().flat_map(|(_, print, _)| print.matches(Match::AnySize)) {
            let range = (*values.start(), 0, 0)..=(*values.end(), u64::MAX, u32::MAX);
            vanished.extend(self.vanished.range(range).copied());
        }
        let is_elsewhere = |id: u64| self.ledger.folders[&id].here != here;
        let mut vanished = Vec::from_iter(vanished);
        vanished.retain(|(_, id, _)| {
            !(self.only_adopts || (is_elsewhere(*id) && self.renumbered.contains_key(id)))
        });
        vanished.sort_by_key(|(_, id, _)| is_elsewhere(*id));
        let mut alike: Vec<(u64, Origin)> =
            vanished.into_iter().map(|(print, id, uid)| (print, Origin::Vanished(id, uid))).collect();
        for home in self.homes(folder) {
            let Some(pool) = self.untracked.get(&home) else { continue };
            let untracked: BTreeSet<(u64, u32)> =
                arrivals.iter().flat_map(|(_, print, _)| pool.alike(*print)).collect();
            alike.extend(untracked.into_iter().map(|(print, uid)| (print, Origin::Untracked((home, uid)))));
        }
        alike
    }

    /// Finds the origin of each arrival, and downloads at most one step for that.
    async fn origins(
        &mut self,
        folder: &Current,
        arrivals: &[Arrival],
        goal: Goal,
    ) -> Result<Vec<Decision>, ImportError> {
        let (alike, mut known) = (self.alike(folder, arrivals), Vec::new());
        for &(print, origin) in &alike {
            known.push(match origin {
                Origin::Vanished(id, uid) => {
                    Known { print, place: self.ledger.entries(id)[&uid].1, has_vanished: true }
                }
                Origin::Untracked(place) => Known { print, place, has_vanished: false },
            });
        }
        let messages: Vec<(Fingerprint, &Candidate)> =
            arrivals.iter().map(|(_, print, message)| (*print, message)).collect();
        let are_drafts = folder.planned.special_use == "Drafts";
        let mut comparison = Comparison::new(&self.target, known, &messages, are_drafts).await?;
        let mut step = comparison.doubtful();
        if !step.is_empty() {
            let length = step_length(step.iter().map(|index| messages[*index].1.size));
            step.truncate(length);
            let bytes: u64 =
                step.iter().map(|index| messages[*index].1.size).filter(|size| *size <= MAX_MESSAGE).sum();
            self.reserve(bytes, goal).await?;
            comparison.read(&self.target, self.source, &messages, &step).await?;
        }
        let mut origins = Vec::new();
        for verdict in comparison.verdicts {
            self.is_uncertain |= verdict == Verdict::Unreadable;
            origins.push(match verdict {
                Verdict::Same(index) => Decision::Known(self.claim(alike[index])),
                Verdict::Doubtful => Decision::Later,
                Verdict::New | Verdict::Unreadable => Decision::New,
            });
        }
        Ok(origins)
    }

    /// Keeps other arrivals from having this origin.
    fn claim(&mut self, (print, origin): (u64, Origin)) -> Origin {
        match origin {
            Origin::Vanished(id, uid) => {
                self.vanished.remove(&(print, id, uid));
            }
            Origin::Untracked((here, uid)) => {
                self.untracked.entry(here).or_default().0.remove(&(print, uid));
            }
        }
        origin
    }

    /// Handles the arrivals that are here already, adds new ones to `unknown`, and returns those for a later step.
    async fn follow(
        &mut self,
        folder: &Current,
        arrivals: Vec<Arrival>,
        goal: Goal,
        unknown: &mut Vec<Arrival>,
    ) -> Result<Vec<Arrival>, ImportError> {
        let here = self.ledger.folder(folder.id).here;
        let origins = self.origins(folder, &arrivals, goal).await?;
        let (mut undecided, mut followed, mut changes) = (Vec::new(), Vec::new(), Changes::default());
        for ((uid, print, message), origin) in arrivals.into_iter().zip(origins) {
            let flags = self.ledger.flag_sets.of(message.flags.clone());
            match origin {
                Decision::Known(Origin::Vanished(id, old_uid)) => {
                    let Entry(_, place, old) = &self.ledger.entries(id)[&old_uid];
                    let moves =
                        !self.mode.only_adds && self.ledger.folders[&id].here != here && place.0 != here;
                    // Flags that are not applied now are still a change for a later pass.
                    let flags = if self.mode.only_adds { old.clone() } else { flags };
                    changes.flags(*place, old, &flags);
                    if moves {
                        changes.add(Action::Move, *place, Vec::new());
                    }
                    followed.push((uid, print, *place, flags, Some((id, old_uid)), moves));
                }
                Decision::Known(Origin::Untracked(place)) => {
                    // The user may have read it at the source since it was imported or exported.
                    if !self.mode.only_adds && !flags.is_empty() {
                        changes.add(Action::AddFlags, place, without(&flags, ""));
                    }
                    followed.push((uid, print, place, flags, None, false));
                }
                Decision::Later => undecided.push((uid, print, message)),
                Decision::New => unknown.push((uid, print, message)),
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
        for (uid, print, mut place, flags, old, moves) in followed {
            if moves {
                place = moved.get(&place).copied().or_else(|| self.adopt(print, here)).unwrap_or(NOWHERE);
            }
            self.ledger.set(folder.id, uid, Some(Entry(print.value, place, flags)));
            if let Some((id, uid)) = old {
                self.ledger.set(id, uid, None);
            }
        }
        self.ledger.save().await?;
        Ok(undecided)
    }

    /// Returns the reason if the mailbox takes no more, so that the rest is not downloaded in vain.
    async fn copy(
        &mut self,
        folder: &Current,
        arrivals: Vec<Arrival>,
        goal: Goal,
    ) -> Result<Option<String>, ImportError> {
        let bytes: u64 =
            arrivals.iter().map(|(.., message)| message.size).filter(|size| *size <= MAX_MESSAGE).sum();
        self.reserve(bytes, goal).await?;
        self.target.refresh().await?;
        let planned = Planned { to: self.destination(folder).await?.name, ..folder.planned.clone() };
        let prints: BTreeMap<u64, (u32, u64)> =
            arrivals.iter().map(|(uid, print, message)| (message.place, (*uid, print.value))).collect();
        let (messages, mut results, mut refusals) =
            (arrivals.into_iter().map(|(.., message)| message).collect(), Vec::new(), Vec::new());
        self.sender.status.messages = self.outcome.present;
        let sent = self.sender.send(self.source, &planned, messages, &mut results).await;
        let recent_since = self.mode.recent_since.map_or(i64::MAX, Timestamp::as_millisecond);
        for (message, end) in results {
            if matches!(end, End::Added(..)) {
                self.outcome.copied += 1;
                self.outcome.copied_recent += u64::from(message.internal_date >= recent_since);
            }
            let (uid, print) = prints[&message.place];
            match end {
                End::Added(place, _) | End::There(place) => {
                    for keyword in dropped_keywords(&message.flags) {
                        let name = format!("{}, keyword {keyword:?}", message.label);
                        self.outcome
                            .inventory
                            .exclude(Item::new(Kind::Setting, &planned.from, &name), KEYWORD_RULE);
                        self.outcome.problem(format!(
                            "folder {}, {}: copied without the keyword {keyword:?}",
                            planned.from, message.label
                        ));
                    }
                    let flags = self.ledger.flag_sets.of(message.flags);
                    self.ledger.set(folder.id, uid, Some(Entry(print, place, flags)));
                    self.outcome.present += 1;
                }
                End::Unreadable(reason) => self.not_copied(folder, uid, message.label, reason),
                End::Refused(reason) => {
                    self.not_copied(folder, uid, message.label, reason.clone());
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
    async fn reserve(&mut self, bytes: u64, goal: Goal) -> Result<(), ImportError> {
        let percent = if matches!(goal, Goal::Backfill(..)) { BACKFILL_PERCENT } else { 100 };
        let Some(limit) = self.source.daily_limit() else { return Ok(()) };
        let mut by_hour: BTreeMap<i64, u64> = self.ledger.all(DOWNLOADED).await?.pop().unwrap_or_default();
        let hour = Timestamp::now().as_second() / 3600;
        by_hour.retain(|earlier, _| hour - earlier <= 24);
        *by_hour.entry(hour).or_default() += bytes;
        if by_hour.values().sum::<u64>() > limit / 100 * percent {
            return Err(ImportError::over_limit("Gmail's daily download limit is nearly reached"));
        }
        self.ledger.put(DOWNLOADED.to_owned(), &by_hour);
        self.ledger.save().await
    }
}
