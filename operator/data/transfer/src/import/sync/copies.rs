//! The mail that a mailbox has already, for imports and exports that must not double it.

use std::collections::{BTreeSet, HashMap};

use quorumail_client::admin::{AdminClient, AdminError};
use quorumail_proto::admin::{MigrationTarget, OpenTargetRequest};
use quorumail_types::AdminRefusal;
use tonic::Code;

use super::{
    comparison::{Comparison, Known, Verdict},
    ledger::{Entry, Ledger},
    target::Target,
};
use crate::{
    import::{
        Candidate, ImportError, Source,
        identity::{Fingerprint, Pool, without_size},
        stream::Place,
    },
    migration::{ATTEMPTS, PAUSE, Planned},
};

/// `None` if the mailbox does not exist or was deleted, or the cluster is too old to have run a pass.
pub(super) async fn open(admin: &AdminClient, address: &str) -> Result<Option<MigrationTarget>, ImportError> {
    let mut failures = 0;
    loop {
        match admin.open_target(OpenTargetRequest { address: address.to_owned() }).await {
            Ok(mailbox) => return Ok(Some(mailbox)),
            Err(AdminError::Refused { code: Code::NotFound | Code::Unimplemented, .. }) => return Ok(None),
            Err(AdminError::Unreachable(reason))
                if AdminRefusal::decode(&reason) == Some(AdminRefusal::TooOldToMigrate) =>
            {
                return Ok(None);
            }
            Err(AdminError::Unreachable(reason)) if failures + 1 < ATTEMPTS => {
                tracing::warn!(mailbox = address, reason, "waiting for a mailnode");
                failures += 1;
                tokio::time::sleep(PAUSE).await;
            }
            Err(error) => return Err(error.into()),
        }
    }
}

pub(crate) struct Copies<'a> {
    target: Target<'a>,
    /// The fingerprint and place of each message that a pass has copied.
    of_passes: Vec<(u64, Place)>,
}

impl<'a> Copies<'a> {
    pub(crate) async fn open(admin: &'a AdminClient, address: &str) -> Result<Option<Self>, ImportError> {
        let Some(MigrationTarget { mailbox, folders, .. }) = open(admin, address).await? else {
            return Ok(None);
        };
        Ok(Some(Self { target: Target { admin, mailbox, folders }, of_passes: Vec::new() }))
    }

    /// Lets the mail of passes count in every folder: it may have been moved or deleted since, here or at the source.
    pub(crate) async fn include_passes(&mut self) -> Result<(), ImportError> {
        let mut ledger = Ledger::read(self.target.admin, &self.target.mailbox).await?;
        let ids: Vec<u64> = ledger.folders.keys().copied().collect();
        for id in ids {
            ledger.load(id).await?;
        }
        self.of_passes = ledger.loaded().map(|Entry(print, place, _)| (*print, *place)).collect();
        Ok(())
    }

    pub(crate) fn may_have(&self, folder: &str) -> bool {
        !self.of_passes.is_empty() || self.target.named(folder).is_some_and(|here| here.messages > 0)
    }

    /// The messages that need not be imported into a folder.
    pub(in crate::import) async fn pool(&self, folder: &str) -> Result<Pool, ImportError> {
        let here = self.target.named(folder).map_or(0, |here| here.uid_validity);
        let uids = self.target.uids(here).await?;
        let mut pool = self.target.fingerprints(here, uids.clone()).await?;
        // They are numbered from the top, apart from the UIDs.
        for (number, (print, (folder, uid))) in (0..=u32::MAX).rev().zip(&self.of_passes) {
            if *folder != here || !uids.contains(uid) {
                pool.0.insert((*print, number));
            }
        }
        Ok(pool)
    }

    /// The places at the source of those `messages` that are in the folder's [`Self::pool`]. Their copies leave it.
    pub(in crate::import) async fn recognize(
        &self,
        source: &mut dyn Source,
        folder: &Planned,
        pool: &mut Pool,
        messages: &[(Fingerprint, &Candidate)],
    ) -> Result<Vec<u64>, ImportError> {
        let here = self.target.named(&folder.to).map_or(0, |here| here.uid_validity);
        let mut alike: BTreeSet<(u64, u32)> = BTreeSet::new();
        for (print, _) in messages {
            alike.extend(pool.alike(*print));
        }
        let (alike, mut known) = (Vec::from_iter(alike), Vec::new());
        for &(print, number) in &alike {
            let of_pass = self.of_passes.get((u32::MAX - number) as usize);
            let place = of_pass.map_or((here, number), |(_, place)| *place);
            known.push(Known { print, place, has_vanished: false });
        }
        let mut comparison =
            Comparison::new(&self.target, known, messages, folder.special_use == "Drafts").await?;
        let doubtful = comparison.doubtful();
        comparison.read(&self.target, source, messages, &doubtful).await?;
        let mut recognized = Vec::new();
        for ((_, message), verdict) in messages.iter().zip(comparison.verdicts) {
            if let Verdict::Same(index) = verdict {
                pool.0.remove(&alike[index]);
                recognized.push(message.place);
            }
        }
        Ok(recognized)
    }

    /// How often the mailbox has each message, by its fingerprint without the size.
    pub(crate) async fn count(&self) -> Result<HashMap<u64, u32>, ImportError> {
        let mut counts: HashMap<u64, u32> = HashMap::new();
        for folder in &self.target.folders {
            let uids = self.target.uids(folder.uid_validity).await?;
            let pool = self.target.fingerprints(folder.uid_validity, uids).await?;
            for (print, _) in pool.0 {
                *counts.entry(without_size(print)).or_default() += 1;
            }
        }
        Ok(counts)
    }
}
