//! Opens the partitions that hold what is to be restored. A mailbox that was moving may be whole in another partition
//! than the one that the backup's directory names.

use quorumail_backup::LoadedMailboxes;
use quorumail_store::PartitionId;

use super::{Opened, RestoreError, Scope, Tally, scope::Parts, scratch_directory};

impl Opened {
    /// Reports and removes the mailboxes and lists of the partitions that an incomplete backup lacks.
    pub(super) fn leave_out_missing(&self, parts: &mut Parts, tally: &Tally<'_>) {
        let is_missing = |partition: PartitionId| self.missing.0.contains(&partition.0);
        let mailboxes = parts.mailboxes.extract_if(.., |part| is_missing(part.partition));
        let lists = parts.lists.extract_if(.., |list| is_missing(list.partition));
        let mailboxes = mailboxes.map(|part| (part.to, part.partition)).inspect(|_| tally.left_out(1));
        for (name, partition) in mailboxes.chain(lists.map(|list| (list.address.to_string(), list.partition)))
        {
            tally.problem(format!(
                "the mail of {name} is in partition {partition}, which had stopped and is not in backup {}; restore \
                 it from an earlier backup",
                self.id()
            ));
        }
    }

    /// Opens `groups` of the backup whose directory this is, and points each mailbox of `parts` to its whole copy. One
    /// that has none is reported and left out. If the scope is a mailbox or a folder, only that mailbox can be read.
    pub(super) async fn with_partitions(
        &self,
        groups: &[u32],
        parts: &mut Parts,
        scope: &Scope,
        tally: &Tally<'_>,
    ) -> Result<Self, RestoreError> {
        let (repository, manifest, end) = (self.repository.clone(), self.manifest.clone(), self.end);
        let (dir, directory) = (scratch_directory(self.scratch.as_deref())?, self.store().directory());
        let records: Vec<_> = parts.mailboxes.iter().filter_map(|part| part.record.clone()).collect();
        let LoadedMailboxes { backup, partitions } = match (scope, records.as_slice()) {
            (Scope::Mailbox(_) | Scope::Folder { .. }, [record]) => {
                repository.load_mailbox(&manifest, (&directory, record), end, dir.path()).await?
            }
            (_, records) => {
                repository
                    .load_mailboxes_to(&manifest, (&directory, records), groups, end, dir.path())
                    .await?
            }
        };
        parts.mailboxes.retain_mut(|part| {
            // The archive of a mailing list never moves.
            let Some(record) = &part.record else { return true };
            let Some(partition) = partitions.get(&record.id) else {
                tally.problem(format!(
                    "mailbox {} was being moved, and no partition has all of it; restore it from another backup or \
                     point in time",
                    record.address
                ));
                tally.left_out(1);
                return false;
            };
            part.partition = *partition;
            true
        });
        let missing = self.missing.clone();
        Ok(Self {
            manifest,
            missing,
            end,
            loaded: backup,
            repository,
            scratch: self.scratch.clone(),
            _dir: dir,
        })
    }
}
