//! The clusters' sealing keys, encrypted like everything else, so that the backup key alone restores second factors.

use quorumail_password::sealing::{KeyId, SealingKey};

use crate::{Repository, RepositoryError, seal::Kind, twice::copy_of};

fn names(id: KeyId) -> [String; 2] {
    let name = format!("sealing/{id}");
    [name.clone(), copy_of(&name)]
}

impl Repository {
    /// Stores each key twice, and replaces damaged copies.
    ///
    /// # Errors
    /// When the repository cannot be read or written.
    pub async fn keep_sealing_keys(&self, keys: &[SealingKey]) -> Result<(), RepositoryError> {
        for key in keys {
            for name in names(key.id()) {
                if self.read_sealing_key(&name).await?.is_none() {
                    let sealed = self.0.keys.seal_object(&name, Kind::SealingKey, key.to_line().as_bytes());
                    self.0.objects.put(&name, sealed.into()).await?;
                }
            }
        }
        Ok(())
    }

    /// Returns a key, or `None` if both copies are missing or damaged.
    ///
    /// # Errors
    /// When the repository cannot be read.
    pub async fn sealing_key(&self, id: KeyId) -> Result<Option<SealingKey>, RepositoryError> {
        for name in names(id) {
            if let Some(key) = self.read_sealing_key(&name).await? {
                return Ok(Some(key));
            }
        }
        Ok(None)
    }

    async fn read_sealing_key(&self, name: &str) -> Result<Option<SealingKey>, RepositoryError> {
        let sealed = match self.0.objects.get(name).await {
            Err(RepositoryError::Missing { .. }) => return Ok(None),
            read => read?,
        };
        let line = self.0.keys.open_object(name, Kind::SealingKey, &sealed).unwrap_or_default();
        Ok(SealingKey::parse_all(&line).pop())
    }
}
