//! What the server needs from the script store.

use std::{net::IpAddr, sync::Arc};

use async_trait::async_trait;
use quorumail_listener::session::LoginFailure;
use quorumail_memory::Budget;
use tokio_util::sync::CancellationToken;

/// Why a command was refused, with a text for the user. The variants are response codes of RFC 5804 1.3.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Failure {
    /// There is no script of this name.
    NonExistent(String),
    /// There is a script of this name.
    AlreadyExists(String),
    /// The script is the active one.
    Active(String),
    /// The script is too large.
    TooLarge(String),
    /// The user has too many scripts.
    TooMany(String),
    /// The failure is temporary.
    TryLater(String),
    /// Anything else, such as a script that does not compile.
    Invalid(String),
}

/// Checks logins.
#[async_trait]
pub trait Backend: Send + Sync + 'static {
    /// The user's scripts, and a token that is cancelled when the password is replaced.
    async fn login(
        &self,
        user: &str,
        password: &str,
        remote: IpAddr,
    ) -> Result<(Box<dyn Scripts>, CancellationToken), LoginFailure>;

    /// The budget for the scripts that are being transferred.
    fn memory(&self) -> Arc<Budget>;
}

/// The scripts of one user. A change returns once it is durable.
#[async_trait]
pub trait Scripts: Send + Sync {
    /// The user's address.
    fn owner(&self) -> &str;

    /// The name of each script, and whether it is the active one.
    async fn list(&self) -> Result<Vec<(String, bool)>, Failure>;

    /// The text of a script.
    async fn get(&self, name: &str) -> Result<String, Failure>;

    /// Compiles a script without storing it.
    async fn check(&self, text: &str) -> Result<(), Failure>;

    /// Compiles a script, and stores or replaces it.
    async fn put(&self, name: &str, text: &str) -> Result<(), Failure>;

    /// What the author of a valid script should know (RFC 5804 1.3, WARNINGS).
    async fn warning(&self, _text: &str) -> Option<String> {
        None
    }

    /// Makes a script the active one, or none.
    async fn activate(&self, name: Option<&str>) -> Result<(), Failure>;

    /// Deletes a script that is not active.
    async fn delete(&self, name: &str) -> Result<(), Failure>;

    /// Renames a script. The active one stays active.
    async fn rename(&self, from: &str, to: &str) -> Result<(), Failure>;

    /// Whether a script of `size` bytes could be stored under this name.
    async fn have_space(&self, name: &str, size: u64) -> Result<(), Failure>;
}
