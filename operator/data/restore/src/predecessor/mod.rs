//! Finds the cluster in a repository that a new cluster with `spec.recoverFrom` would recover. ADR 62.

mod choice;

use quorumail_backup::{Lineage, Repository, RepositoryError, archive::Shipped};
use quorumail_core::backup_resources;

pub use self::choice::{History, Seeker};

/// The clusters in a repository, and which continues which.
#[derive(Debug)]
pub struct Survey {
    histories: Vec<History>,
    lineages: Vec<Lineage>,
    damage: Option<String>,
}

/// The clusters that have continued a predecessor, but have no backup in its repository.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Successors {
    /// Why a recovery of the predecessor may lack mail.
    pub doubt: Option<String>,
    /// Their progress reports.
    pub reports: Vec<Shipped>,
}

impl Survey {
    /// Reads the list of backups, the lineages and the progress reports. `name` is the seeker's.
    pub async fn read(repository: &Repository, name: &str) -> Result<Self, RepositoryError> {
        let (listing, lineages) = (repository.list().await?, repository.lineages().await?);
        let mut histories = History::of(&listing.backups);
        for history in &mut histories {
            history.reports = repository.progress_reports(&history.uid).await?;
            if history.name != name
                && name_in_backup(repository, &history.backup).await?.as_deref() == Some(name)
            {
                name.clone_into(&mut history.name);
            }
        }
        let damage = listing.unreadable.last().map(|backup| {
            format!("backup {} may be a predecessor's, but cannot be read: {}", backup.id, backup.reason)
        });
        Ok(Self { histories, lineages, damage })
    }

    /// The end of the lineage, if there is one. The error has the candidates if the repository does not decide.
    pub fn end(&self, seeker: Seeker<'_>) -> Result<Option<&History>, Vec<&History>> {
        choice::end(&self.histories, &self.lineages, seeker)
    }

    /// Why a repository without an [end](Self::end) may hold a predecessor all the same.
    pub fn damage(&self) -> Option<&str> {
        self.damage.as_deref()
    }

    /// Looks for clusters that have continued the end of the lineage.
    pub async fn successors(
        &self,
        repository: &Repository,
        end: &History,
    ) -> Result<Successors, RepositoryError> {
        let mut found = Successors::default();
        let continues = |lineage: &&Lineage| lineage.predecessor == end.uid && lineage.at >= end.backed_up;
        for lineage in self.lineages.iter().filter(continues) {
            let later = repository.progress_reports(&lineage.successor).await?;
            // One that has not archived either may never have opened.
            if later.iter().any(|report| Some(report.through) > end.last_report()) {
                let successor = &lineage.successor;
                found.doubt =
                    Some(format!("{successor} has continued it, and that one's mail would be missing"));
                found.reports.extend(later);
            }
        }
        if let Some(fence) = repository.fence(&end.uid).await? {
            let successor = fence.successor;
            found.doubt =
                Some(format!("{successor} has taken over from it, and has no backup in this repository"));
        }
        Ok(found)
    }
}

/// The `namespace/name` of the MailCluster among a backup's resources; `None` if it has no readable ones.
async fn name_in_backup(repository: &Repository, id: &str) -> Result<Option<String>, RepositoryError> {
    let Ok(id) = id.parse() else { return Ok(None) };
    let json = match async { repository.resources(&repository.manifest(&id).await?).await }.await {
        Err(error) if error.is_damage() || matches!(error, RepositoryError::NoBackup(_)) => None,
        read => read?,
    };
    let objects = json.and_then(|json| backup_resources::read(&json).ok()).map(|read| read.objects);
    let cluster = objects.into_iter().flatten().find(|object| object["kind"] == "MailCluster");
    Ok(cluster.and_then(|cluster| {
        let metadata = &cluster["metadata"];
        Some(format!("{}/{}", metadata["namespace"].as_str()?, metadata["name"].as_str()?))
    }))
}
