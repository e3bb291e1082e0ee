//! Pins protect the backups from which a cluster or a standby reads message bodies.
//!
//! A pin is a copy of the manifest, stored among the manifests. Older versions take it for an unreadable backup, and
//! therefore prune no packs. Pins never expire, because a cluster that is down still needs its mail. A pin or
//! marker that cannot be deleted is overwritten with a tombstone.

use std::{collections::HashMap, time::Duration};

use bytes::Bytes;
use quorumail_opaque::boxed;
use quorumail_store::Timestamp;
use serde::Serialize;

use crate::{
    BackupId, Manifest, Repository, RepositoryError,
    format::{decode, encode, escape, unescape},
    incomplete,
    objects::Listed,
    seal::Kind,
};

/// How long a pin outlives its use, so that lagging replicas and running reads can finish.
pub const UNPIN_DELAY: Duration = Duration::from_secs(24 * 60 * 60);

const PREFIX: &str = "backups/pin-";
/// Older versions show the name, and advise deleting an unreadable backup.
const SUFFIX: &str = "-do-not-delete";
/// Empty markers whose modification time records since when a pin has been unused.
pub(crate) const RELEASED: &str = "released/";
const BACKUP_ID_LEN: usize = 23;
/// Longest holder after escaping, in bytes. A file name has at most 255.
const MAX_HOLDER: usize = 190;

/// A backup that must not be deleted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Pin {
    /// The protected backup.
    pub backup: BackupId,
    /// The cluster or standby that reads from it.
    pub holder: String,
}

impl Pin {
    fn new(backup: &BackupId, holder: &str) -> Self {
        Self { backup: backup.clone(), holder: holder.to_owned() }
    }

    fn from_object(name: &str) -> Option<Self> {
        let (backup, holder) =
            name.strip_prefix(PREFIX)?.strip_suffix(SUFFIX)?.split_at_checked(BACKUP_ID_LEN)?;
        let pin = Self { backup: backup.parse().ok()?, holder: unescape(holder.strip_prefix('-')?)? };
        (pin.object() == name).then_some(pin)
    }

    fn object(&self) -> String {
        format!("{PREFIX}{}-{}{SUFFIX}", self.backup, escape(&self.holder))
    }

    fn release_marker(&self) -> String {
        format!("{RELEASED}{}-{}", self.backup, escape(&self.holder))
    }
}

impl Repository {
    /// Protects a backup from pruning and deletion, and returns its manifest. Idempotent.
    ///
    /// # Errors
    /// [`RepositoryError::Busy`] during a prune, and [`RepositoryError::NoBackup`] if the backup is gone.
    pub async fn pin(&self, backup: &BackupId, holder: &str) -> Result<Manifest, RepositoryError> {
        if !(1..=MAX_HOLDER).contains(&escape(holder).len()) {
            let reason = format!("`{holder}` cannot pin a backup: the name is empty or too long");
            return Err(RepositoryError::BadConfiguration(reason));
        }
        let lease = self.lease(holder).await?;
        let written = self.write_pin(&Pin::new(backup, holder)).await;
        // Without the lease, a prune may have started that has not seen the pin.
        let is_protected = lease.is_valid();
        lease.release_or_warn().await;
        if is_protected { written } else { Err(RepositoryError::LeaseLost) }
    }

    /// Like [`Repository::pin`], but succeeds during a prune if the backup has a pin already. The lock of a cluster
    /// that died while it was pruning thus does not delay the promotion of its standby.
    pub async fn share_pin(&self, backup: &BackupId, holder: &str) -> Result<Manifest, RepositoryError> {
        let pinned = self.pin(backup, holder).await;
        if !matches!(pinned, Err(RepositoryError::Busy { .. })) {
            return pinned;
        }
        let own = Pin::new(backup, holder);
        let (tombstones, live): (Vec<_>, Vec<_>) =
            self.0.objects.list("backups/").await?.into_iter().partition(Listed::is_tombstone);
        let is_pinned =
            live.iter().filter_map(|listed| Pin::from_object(&listed.name)).any(|pin| pin.backup == *backup);
        // The prune may be about to delete the tombstone of an earlier pin with this name.
        if is_pinned && tombstones.iter().all(|listed| listed.name != own.object()) {
            return self.write_pin(&own).await;
        }
        pinned
    }

    async fn write_pin(&self, pin: &Pin) -> Result<Manifest, RepositoryError> {
        let (objects, name) = (&self.0.objects, pin.object());
        let manifest = self.base_manifest(&pin.backup).await?;
        if objects.is_live(&pin.release_marker()).await? {
            objects.discard(&pin.release_marker()).await?;
        }
        if !objects.is_live(&name).await? {
            objects.put(&name, self.0.keys.seal_object(&name, Kind::Pin, &encode(&manifest)).into()).await?;
        }
        Ok(manifest)
    }

    /// Returns all pins, oldest backup first.
    #[boxed]
    pub async fn pins(&self) -> Result<Vec<Pin>, RepositoryError> {
        let found = self.0.objects.list_live("backups/").await?;
        Ok(found.iter().filter_map(|listed| Pin::from_object(&listed.name)).collect())
    }

    /// Removes a pin immediately, if it exists.
    pub async fn unpin(&self, backup: &BackupId, holder: &str) -> Result<(), RepositoryError> {
        let pin = Pin::new(backup, holder);
        self.0.objects.discard(&pin.release_marker()).await?;
        self.0.objects.discard(&pin.object()).await.map(drop)
    }

    /// Removes the holder's pins that no call has listed as `needed` for `delay`, by the object store's clock.
    /// Returns the number of pins that the holder still has.
    ///
    /// # Errors
    /// [`RepositoryError::Busy`] during a prune. A later call continues.
    #[boxed]
    pub async fn release_pins(
        &self,
        holder: &str,
        needed: &[BackupId],
        delay: Duration,
    ) -> Result<usize, RepositoryError> {
        let objects = &self.0.objects;
        let mut pins = self.pins().await?;
        pins.retain(|pin| pin.holder == holder);
        let markers = objects.list_live(RELEASED).await?;
        let markers: HashMap<String, Timestamp> =
            markers.into_iter().map(|marker| (marker.name, marker.modified)).collect();
        let held = pins.len();
        let (mut expired, mut waiting) = (Vec::new(), Vec::new());
        for pin in pins {
            let marker = pin.release_marker();
            match (needed.contains(&pin.backup), markers.get(&marker).copied()) {
                (true, None) => {}
                (true, Some(_)) => objects.discard(&marker).await.map(drop)?,
                (false, _) if delay.is_zero() => expired.push(pin),
                (false, None) => objects.put(&marker, Bytes::new()).await?,
                (false, Some(since)) => waiting.push((pin, since)),
            }
        }
        if !waiting.is_empty() {
            let lease = self.lease(holder).await?;
            let now = self.store_clock(&lease).await;
            lease.release_or_warn().await;
            let now = now?.ok_or(RepositoryError::LeaseLost)?;
            let delay = i64::try_from(delay.as_millis()).unwrap_or(i64::MAX);
            waiting.retain(|(_, since)| now.0.saturating_sub(since.0) >= delay);
            expired.extend(waiting.into_iter().map(|(pin, _)| pin));
        }
        for pin in &expired {
            self.unpin(&pin.backup, holder).await?;
        }
        Ok(held - expired.len())
    }

    /// Returns a backup's manifest, or a pin's copy if it is damaged or an older version has deleted it.
    #[boxed]
    pub async fn base_manifest(&self, backup: &BackupId) -> Result<Manifest, RepositoryError> {
        let mut failure = match self.manifest(backup).await {
            Err(error) if error.is_damage() || matches!(error, RepositoryError::NoBackup(_)) => error,
            read => return read,
        };
        for pin in self.pins().await? {
            if pin.backup == *backup {
                match self.read_pin(&pin).await {
                    Err(error) if error.is_damage() => failure = error,
                    read => return read,
                }
            }
        }
        Err(failure)
    }

    async fn read_pin(&self, pin: &Pin) -> Result<Manifest, RepositoryError> {
        let name = pin.object();
        let sealed = self.0.objects.get(&name).await?;
        decode(&name, &self.0.keys.open_object(&name, Kind::Pin, &sealed)?)
    }

    /// Lists `backups/` without pins, incomplete backups and tombstones.
    pub(crate) async fn manifest_objects(&self) -> Result<Vec<Listed>, RepositoryError> {
        let mut manifests = Vec::new();
        for listed in self.0.objects.list("backups/").await? {
            let is_other =
                Pin::from_object(&listed.name).is_some() || incomplete::from_object(&listed.name).is_some();
            if !is_other && !self.is_discarded(&listed).await? {
                manifests.push(listed);
            }
        }
        Ok(manifests)
    }

    /// Whether a listed object is a tombstone. A manifest is read, because it might be truncated to the same length.
    pub(crate) async fn is_discarded(&self, listed: &Listed) -> Result<bool, RepositoryError> {
        let id = listed.name.strip_prefix("backups/").and_then(|id| id.parse::<BackupId>().ok());
        let Some(id) = id.filter(|_| listed.is_tombstone()) else { return Ok(listed.is_tombstone()) };
        match self.manifest(&id).await {
            Err(RepositoryError::NoBackup(_)) => Ok(true),
            Err(error) if !error.is_damage() => Err(error),
            _ => Ok(false),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::is_foreign;

    #[test]
    fn older_versions_list_a_pin_as_an_unreadable_backup() {
        for holder in ["mail/main.eu_00000000000000ff", "standby ü-do-not-delete", "../_2f"] {
            let pin = Pin::new(&BackupId::new(Timestamp(1)), holder);
            let name = pin.object();
            assert!(!is_foreign(&name) && !is_foreign(&pin.release_marker()), "{name}");
            assert!(name["backups/".len()..].parse::<BackupId>().is_err());
            assert_eq!(Pin::from_object(&name), Some(pin));
        }
    }
}
