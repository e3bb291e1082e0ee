//! Incidents as files, for `quorumail dev`: one JSON file each, replaced atomically. A file lock orders the writes of the
//! dev process and the CLI.

use std::{
    fs::{self, File},
    io::{self, Write as _},
    path::PathBuf,
};

use async_trait::async_trait;
use quorumail_crds::{MailIncident, MailIncidentSpec};

use super::{Incident, Storage, is_name};
use crate::DeskError;

/// The MailIncidents of one namespace, in a directory that is created on the first write.
#[derive(Debug, Clone)]
pub struct FileStorage {
    directory: PathBuf,
}

impl FileStorage {
    /// Nothing is read yet.
    pub fn new(directory: PathBuf) -> Self {
        Self { directory }
    }

    /// Creates or updates the incidents of the manifests, keeping their status. With `prune`, also deletes those that
    /// came from a manifest and are not in `manifests` any more.
    pub async fn apply(&self, manifests: Vec<MailIncident>, prune: bool) -> Result<(), DeskError> {
        if manifests.is_empty() && !self.directory.exists() {
            return Ok(());
        }
        self.locked(move |files| {
            for old in files.read_all()?.into_iter().map(Incident::from) {
                let is_listed = manifests.iter().any(|one| one.metadata.name.as_ref() == Some(&old.name));
                if prune && old.is_applied() && !is_listed {
                    files.remove(&old.name)?;
                }
            }
            for manifest in manifests {
                let name = manifest.metadata.name.unwrap_or_default();
                match files.read(&name)? {
                    Some(old) if old.spec == manifest.spec => {}
                    Some(old) => files.write(MailIncident { spec: manifest.spec, ..old })?,
                    None => files.write(MailIncident::new(&name, manifest.spec))?,
                }
            }
            Ok(())
        })
        .await
    }

    fn path(&self, name: &str) -> io::Result<PathBuf> {
        if !is_name(name) {
            return Err(io::Error::other(format!("{name:?} is not a valid name")));
        }
        Ok(self.directory.join(format!("{name}.json")))
    }

    fn read(&self, name: &str) -> io::Result<Option<MailIncident>> {
        match fs::read(self.path(name)?) {
            Ok(json) => Ok(Some(serde_json::from_slice(&json)?)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn read_all(&self) -> io::Result<Vec<MailIncident>> {
        let entries = match fs::read_dir(&self.directory) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries?,
        };
        let mut all = Vec::new();
        for entry in entries {
            let file = entry?.file_name();
            let Some(name) = file.to_str().and_then(|file| file.strip_suffix(".json")) else { continue };
            match self.read(name) {
                Ok(incident) => all.extend(incident),
                Err(error) => tracing::debug!(name, %error, "skipped an unreadable MailIncident"),
            }
        }
        Ok(all)
    }

    /// Writes an incident with a new resource version.
    fn write(&self, mut incident: MailIncident) -> io::Result<()> {
        incident.metadata.resource_version = Some(rand::random::<u64>().to_string());
        let path = self.path(incident.metadata.name.as_deref().unwrap_or_default())?;
        let temporary = self.directory.join(".new");
        let mut file = File::create(&temporary)?;
        file.write_all(&serde_json::to_vec_pretty(&incident)?)?;
        file.sync_all()?;
        fs::rename(temporary, path)?;
        File::open(&self.directory)?.sync_all()
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        match fs::remove_file(self.path(name)?) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            result => result,
        }
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> io::Result<T> + Send + 'static,
    ) -> Result<T, DeskError> {
        let files = self.clone();
        let result = tokio::task::spawn_blocking(move || work(&files)).await;
        result.unwrap_or_else(|error| Err(io::Error::other(error))).map_err(|error| {
            DeskError::Failed(format!("failed to access incidents in {}: {error}", self.directory.display()))
        })
    }

    async fn locked<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> io::Result<T> + Send + 'static,
    ) -> Result<T, DeskError> {
        self.blocking(|files| {
            fs::create_dir_all(&files.directory)?;
            let lock = File::create(files.directory.join(".lock"))?;
            lock.lock()?;
            work(files)
        })
        .await
    }

    /// Writes an incident if the stored one has the same resource version, or if neither has one.
    async fn compare_and_set(&self, incident: MailIncident) -> Result<(), DeskError> {
        self.locked(move |files| {
            let name = incident.metadata.name.clone().unwrap_or_default();
            let version = files.read(&name)?.and_then(|old| old.metadata.resource_version);
            if version != incident.metadata.resource_version {
                return Ok(Err(DeskError::Conflict(format!("incident {name} was written concurrently"))));
            }
            files.write(incident).map(Ok)
        })
        .await?
    }
}

#[async_trait]
impl Storage for FileStorage {
    async fn list(&self) -> Result<Vec<MailIncident>, DeskError> {
        self.blocking(Self::read_all).await
    }

    async fn get(&self, name: &str) -> Result<Option<MailIncident>, DeskError> {
        let name = name.to_owned();
        self.blocking(move |files| files.read(&name)).await
    }

    async fn create(&self, name: &str, spec: &MailIncidentSpec) -> Result<(), DeskError> {
        self.compare_and_set(MailIncident::new(name, spec.clone())).await
    }

    async fn save_status(&self, incident: &MailIncident) -> Result<(), DeskError> {
        self.compare_and_set(incident.clone()).await
    }

    async fn delete(&self, name: &str) -> Result<(), DeskError> {
        let name = name.to_owned();
        self.locked(move |files| files.remove(&name)).await
    }
}

#[cfg(test)]
mod tests {
    use quorumail_crds::MailIncidentStatus;

    use super::*;

    fn spec(title: &str) -> MailIncidentSpec {
        MailIncidentSpec { title: title.to_owned(), ..Default::default() }
    }

    #[tokio::test]
    async fn of_two_writers_that_read_the_same_version_one_fails() {
        let directory = tempfile::tempdir().unwrap();
        let files = FileStorage::new(directory.path().join("incidents"));
        files.create("a", &spec("first")).await.unwrap();
        assert!(matches!(files.create("a", &spec("second")).await, Err(DeskError::Conflict(_))));
        let read = files.get("a").await.unwrap().unwrap();
        files.save_status(&read).await.unwrap();
        assert!(matches!(files.save_status(&read).await, Err(DeskError::Conflict(_))));
        assert!(files.create("../b", &spec("outside")).await.is_err());
    }

    #[tokio::test]
    async fn manifests_keep_their_status_and_prune_only_their_own() {
        let directory = tempfile::tempdir().unwrap();
        let files = FileStorage::new(directory.path().to_owned());
        let by_staff = MailIncidentSpec { opened_by: Some("alice@example.org".to_owned()), ..spec("staff") };
        files.create("staff", &by_staff).await.unwrap();
        files.apply(vec![MailIncident::new("work", spec("old"))], true).await.unwrap();
        let status = Some(MailIncidentStatus { desk: Some("help".to_owned()), ..Default::default() });
        let work = files.get("work").await.unwrap().unwrap();
        files.save_status(&MailIncident { status: status.clone(), ..work }).await.unwrap();

        files.apply(vec![MailIncident::new("work", spec("new"))], true).await.unwrap();
        files.apply(Vec::new(), false).await.unwrap();
        let work = files.get("work").await.unwrap().unwrap();
        assert_eq!((work.spec.title.as_str(), work.status), ("new", status));

        files.apply(Vec::new(), true).await.unwrap();
        let left: Vec<_> = files.list().await.unwrap().into_iter().map(|one| one.spec.title).collect();
        assert_eq!(left, ["staff"]);
    }
}
