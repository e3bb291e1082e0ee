//! Drives backups and restores for the CLI and the controllers.
//!
//! The mailnodes write a backup: [`plan`] assigns each group to a node, and [`take()`] starts them and writes the
//! manifest last, so no mail passes through this crate. A restore does carry mail: [`restore()`] reads a backup and
//! writes it into a running cluster, [`restore::files`] into Maildirs or mboxes. [`archive`] controls the continuous
//! archive, and [`location`] parses the URLs of repositories. [`verification`] compares all copies with the running
//! cluster. The repository format belongs to `quorumail-backup`.

pub mod archive;
pub mod fork;
pub mod location;
pub mod plan;
pub mod predecessor;
pub mod restore;
pub mod retention;
pub mod take;
pub mod verification;

pub use self::{
    location::{Place, repository_config},
    restore::{
        RestoreError, RestoreProgress, RestoreRequest, Restored, Scope, Until, Which, choose, restore,
    },
    take::{TakeError, TakeOptions, TakeProgress, Taken, take},
};
