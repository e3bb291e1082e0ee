//! Backups of mailboxes that move between partitions: checks that a backup holds each of them whole, and loads the
//! partition that holds it. [`MailboxCopies`] makes the decisions.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    path::Path,
    sync::Arc,
};

use quorumail_mover::Gap;
use quorumail_opaque::boxed;
use quorumail_store::{
    Command, Directory, MailboxId, MailboxRecord, MoveId, MovePair, MoveStep, Op, PartitionId, StoreError,
    Timestamp,
};

use crate::{
    GroupManifest, LoadedBackup, MailboxCopies, Manifest, ReplayEnd, Repository, RepositoryError, archive,
    background::blocking,
    chunks,
    format::{ChunkEntry, GroupRoot, decode},
    seal::Kind,
};

/// How much earlier than requested a partition's replay may end, so that a moving mailbox is whole.
const MAX_CLOCK_SKEW_MILLIS: i64 = 300_000;

/// A loaded backup, and where its mailboxes are.
#[derive(Debug)]
pub struct LoadedMailboxes {
    /// The groups that were asked for, and those that moved mailboxes were found in.
    pub backup: LoadedBackup,
    /// The partition to read each mailbox from. One that is absent has no usable copy.
    pub partitions: HashMap<MailboxId, PartitionId>,
}

impl Repository {
    /// Adds what the copy of a group records about moves. It replaces what an earlier copy of that group recorded.
    ///
    /// # Errors
    /// When the copy cannot be read.
    pub async fn read_moves(
        &self,
        group: &GroupManifest,
        copies: &mut MailboxCopies,
    ) -> Result<(), RepositoryError> {
        let (mut records, mut residences) = (Vec::new(), Vec::new());
        if let Some(blob) = &group.root {
            let object = blob.pack.object();
            let root: GroupRoot = decode(&object, &self.read_blob(Kind::Root, blob).await?)?;
            for entry in chunks_with_tag(root.state_chunks(), MovePair::tag(group.group)) {
                let blob = root.blob(entry.hash, entry.at).ok_or_else(|| {
                    RepositoryError::damaged(&object, "a root refers to a pack that is not in its table")
                })?;
                let (object, chunk) = (blob.pack.object(), self.read_blob(Kind::Chunk, &blob).await?);
                for pair in chunks::pairs(&object, &chunk) {
                    let (key, value) = pair?;
                    match MovePair::decode(key, value)? {
                        Some(MovePair::Record(record)) => records.push(record),
                        Some(MovePair::Residence(mailbox, residence)) => {
                            residences.push((mailbox, residence))
                        }
                        None => {}
                    }
                }
            }
        }
        match group.group {
            0 => copies.set_moves(records),
            partition => copies.set_residences(partition, residences),
        }
        Ok(())
    }

    /// The mailboxes that no partition of a backup holds whole. Only a version that does not know moves writes such a
    /// backup.
    pub(crate) async fn missing_mailboxes(&self, manifest: &Manifest) -> Result<Vec<Gap>, RepositoryError> {
        let mut copies = MailboxCopies::default();
        for group in &manifest.groups {
            self.read_moves(group, &mut copies).await?;
        }
        Ok(copies.gaps().into_iter().filter(|gap| !gap.is_complete).collect())
    }

    /// Like [`Repository::load`] for the partitions `groups`, but also loads those that hold a whole copy of each of
    /// `mailboxes`, which are records of `directory`, the backup's own.
    ///
    /// # Errors
    /// As [`Repository::load`].
    pub async fn load_mailboxes(
        &self,
        manifest: &Manifest,
        mailboxes: (&Directory, &[Arc<MailboxRecord>]),
        groups: &[u32],
        until: Option<Timestamp>,
        dir: &Path,
    ) -> Result<LoadedMailboxes, RepositoryError> {
        self.load_mailboxes_to(manifest, mailboxes, groups, until.map(ReplayEnd::Instant), dir).await
    }

    /// [`Repository::load_mailboxes`], which may also end at the latest state.
    #[boxed]
    pub async fn load_mailboxes_to(
        &self,
        manifest: &Manifest,
        (directory, mailboxes): (&Directory, &[Arc<MailboxRecord>]),
        groups: &[u32],
        end: Option<ReplayEnd>,
        dir: &Path,
    ) -> Result<LoadedMailboxes, RepositoryError> {
        self.load_located(manifest, (directory, mailboxes), groups, end, None, dir).await
    }

    /// [`Repository::load_mailboxes_to`] for a caller that reads nothing but this mailbox: its folders, its messages,
    /// its deleted and quarantined mail, and its records. The rest of its partition may be absent, and damage there may
    /// go unreported.
    ///
    /// # Errors
    /// As [`Repository::load`].
    #[boxed]
    pub async fn load_mailbox(
        &self,
        manifest: &Manifest,
        (directory, mailbox): (&Directory, &Arc<MailboxRecord>),
        end: Option<ReplayEnd>,
        dir: &Path,
    ) -> Result<LoadedMailboxes, RepositoryError> {
        let (mailboxes, groups) = (std::slice::from_ref(mailbox), [mailbox.partition.0]);
        self.load_located(manifest, (directory, mailboxes), &groups, end, Some(mailbox.id), dir).await
    }

    async fn load_located(
        &self,
        manifest: &Manifest,
        (directory, mailboxes): (&Directory, &[Arc<MailboxRecord>]),
        groups: &[u32],
        end: Option<ReplayEnd>,
        only: Option<MailboxId>,
        dir: &Path,
    ) -> Result<LoadedMailboxes, RepositoryError> {
        let mut groups: BTreeSet<u32> = groups.iter().copied().collect();
        let mut earlier = BTreeMap::new();
        // Each round adds a partition or ends one's replay at an earlier command.
        let mut round = 0_u32;
        loop {
            round += 1;
            let (wanted, path) = (Vec::from_iter(groups.iter().copied()), dir.join(round.to_string()));
            let backup = self.load_at(manifest, &wanted, end, &earlier, only, &path).await?;
            let copies = copies_of(&backup, directory, wanted).await?;
            let (mut partitions, mut gaps) = (HashMap::new(), Vec::new());
            for record in mailboxes {
                match copies.locate(record.id, Some(record.partition.0)) {
                    Ok(partition) => {
                        partitions.insert(record.id, PartitionId(partition));
                    }
                    Err(gap) => gaps.push(gap),
                }
            }
            let mut is_repeated = add_groups(&mut groups, &gaps, manifest);
            if !is_repeated
                && backup.damage().is_empty()
                && let Some(until) = end.map(ReplayEnd::at)
            {
                is_repeated = self.end_before_releases(manifest, &copies, &gaps, until, &mut earlier).await?;
            }
            if !is_repeated {
                for gap in gaps {
                    // Damage may have destroyed the residence, and left some of the mail.
                    let is_damaged = !backup.damage().is_empty()
                        && groups.contains(&gap.group)
                        && copies.residence(gap.mailbox, gap.group).is_none();
                    if gap.is_complete || is_damaged {
                        partitions.insert(gap.mailbox, PartitionId(gap.group));
                    }
                }
                return Ok(LoadedMailboxes { backup, partitions });
            }
            drop(backup);
            if let Err(error) = blocking(move || std::fs::remove_dir_all(path)).await {
                tracing::warn!(%error, "failed to remove a temporary backup index");
            }
        }
    }

    /// A replay ends at the first command that is stamped later than `until`. If a clock is ahead, that may be before
    /// the target has all of a mailbox that the source has already released. Such a source then ends before its
    /// release, which is still later than the target's end. Returns whether `earlier` has changed.
    async fn end_before_releases(
        &self,
        manifest: &Manifest,
        copies: &MailboxCopies,
        gaps: &[Gap],
        until: Timestamp,
        earlier: &mut BTreeMap<u32, Timestamp>,
    ) -> Result<bool, RepositoryError> {
        let mut has_changed = false;
        for gap in gaps {
            if !gap.is_complete
                && let Some((source, id)) = copies.last_departure(gap.mailbox)
                && let Some(released) = self.released_at(manifest, source, (gap.mailbox, id), until).await?
                && released <= earlier.get(&source).copied().unwrap_or(until)
            {
                earlier.insert(source, released.plus_millis(-1));
                has_changed = true;
            }
        }
        Ok(has_changed)
    }

    /// When a source released a mailbox, if the archive has that shortly before `until`.
    async fn released_at(
        &self,
        manifest: &Manifest,
        source: u32,
        wanted: (MailboxId, MoveId),
        until: Timestamp,
    ) -> Result<Option<Timestamp>, RepositoryError> {
        let since = until.plus_millis(-MAX_CLOCK_SKEW_MILLIS);
        let backed_up = manifest.group(source).map_or(0, |group| group.log_index);
        for run in self.runs_from(&manifest.cluster.uid, source, backed_up).await? {
            if run.is_empty() || run.last_at < since || run.first_at > until {
                continue;
            }
            let plain = self.read_archive_run(&run).await?;
            for archived in archive::commands(&run, &plain) {
                let archived = archived?;
                let command = Command::decode(&plain.slice_ref(archived.command)).map(|command| command.op);
                if let Ok(Op::StepMove { mailbox, id, step: MoveStep::Release { .. } }) = command
                    && (mailbox, id) == wanted
                    && archived.at >= since
                {
                    return Ok(Some(archived.at));
                }
            }
        }
        Ok(None)
    }
}

/// What the loaded partitions and their directory record about moves.
pub(crate) async fn copies_of(
    backup: &LoadedBackup,
    directory: &Directory,
    partitions: Vec<u32>,
) -> Result<MailboxCopies, StoreError> {
    let (store, moves) = (backup.store().clone(), directory.moves());
    blocking(move || {
        let mut copies = MailboxCopies::default();
        copies.set_moves(moves);
        for partition in partitions {
            copies.set_residences(partition, store.residences(partition)?);
        }
        Ok(copies)
    })
    .await
}

/// Adds the partitions that the gaps point to or, if there is no new one, all of the backup's. Returns whether any was
/// added.
fn add_groups(groups: &mut BTreeSet<u32>, gaps: &[Gap], manifest: &Manifest) -> bool {
    let before = groups.len();
    let exists = |group: &u32| *group != 0 && manifest.group(*group).is_some();
    groups.extend(gaps.iter().map(|gap| gap.group).filter(exists));
    if groups.len() == before && !gaps.is_empty() {
        groups.extend(manifest.groups.iter().map(|group| group.group).filter(exists));
    }
    groups.len() > before
}

/// The chunks that may hold keys that start with `tag`.
fn chunks_with_tag(chunks: &[ChunkEntry], tag: u8) -> &[ChunkEntry] {
    let first = chunks.partition_point(|chunk| chunk.first_key.first() < Some(&tag));
    let end = chunks.partition_point(|chunk| chunk.first_key.first() <= Some(&tag));
    &chunks[first.saturating_sub(1)..end]
}
