//! Notices that the key of an open repository has been removed. The repository keeps working, because it holds the
//! master key, but its process could not open it again after a restart.

use super::{HEAD, Head, Repository};
use crate::{RepositoryError, twice};

/// A state of the repository in which the key was rejected.
#[derive(Clone)]
pub(super) struct Lockout {
    /// The ids of the repository and of its keys.
    state: (String, Vec<String>),
    /// The keys, as the error names them.
    known: String,
}

impl Repository {
    /// Checks that the key would still open this repository, and updates [`Repository::key_warning`]. Returns the
    /// reopened repository if the key now opens another slot, or a new repository at the same location.
    ///
    /// # Errors
    /// When the header or the key slots cannot be read.
    pub async fn check_key(&self) -> Result<Option<Self>, RepositoryError> {
        let state = (twice::read::<Head>(&self.0.objects, HEAD).await?.id, self.keys().await?);
        if state.0 == self.0.id && state.1.contains(&self.0.key_id) {
            *self.0.lockout.lock() = None;
            return Ok(None);
        }
        // Trying a passphrase takes 64 MiB, so each state is tried once.
        if self.0.lockout.lock().as_ref().is_some_and(|lockout| lockout.state == state) {
            return Ok(None);
        }
        match Self::open(self.0.config.clone()).await {
            Err(RepositoryError::WrongKey { known, .. }) => {
                *self.0.lockout.lock() = Some(Lockout { state, known });
                Ok(None)
            }
            opened => opened.map(Some),
        }
    }

    /// The error that opening the repository would return, if the last [`Repository::check_key`] found the key removed.
    pub fn key_warning(&self) -> Option<RepositoryError> {
        let known = self.0.lockout.lock().clone()?.known;
        Some(RepositoryError::WrongKey { location: self.location().to_owned(), known })
    }
}
