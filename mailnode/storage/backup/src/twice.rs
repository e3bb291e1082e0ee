//! Stores two copies of the objects that a repository cannot be opened without: `repository.json` and the key slots, of
//! a few hundred bytes each.
//!
//! They are JSON with a checksum. The copy is below `copies/`, and is read if the original is damaged. Objects from
//! earlier versions have no checksum, and no copy until the next backup or verification.

use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{RepositoryError, objects::Objects, seal::check_format};

/// The prefix of the copies.
pub(crate) const COPIES: &str = "copies/";

/// An object that is kept twice.
pub(crate) trait Twice: Clone + PartialEq + Serialize + DeserializeOwned {
    /// The object's kind, for error messages.
    const WHAT: &'static str;

    /// The checksum of all other fields.
    fn checksum(&mut self) -> &mut Option<String>;
}

/// A decoded object. `is_sure` is set if a checksum proves it intact.
struct Read<T> {
    value: T,
    is_sure: bool,
}

pub(crate) fn copy_of(name: &str) -> String {
    format!("{COPIES}{name}")
}

pub(crate) fn encode<T: Twice>(value: &T) -> Vec<u8> {
    let mut value = value.clone();
    *value.checksum() = None;
    *value.checksum() = Some(sum(&value));
    serde_json::to_vec_pretty(&value).expect("what is kept twice is plain JSON")
}

fn sum<T: Twice>(value: &T) -> String {
    let bytes = serde_json::to_vec(value).expect("what is kept twice is plain JSON");
    blake3::hash(&bytes).to_hex()[..32].to_owned()
}

#[cfg(test)]
pub(crate) fn decode<T: Twice>(object: &str, bytes: &[u8]) -> Result<T, RepositoryError> {
    checked(object, bytes).map(|read| read.value)
}

fn checked<T: Twice>(object: &str, bytes: &[u8]) -> Result<Read<T>, RepositoryError> {
    #[derive(Deserialize)]
    struct Format {
        format: u8,
    }
    let bad = |_| RepositoryError::damaged(object, format!("it is not a valid {}", T::WHAT));
    check_format(object, serde_json::from_slice::<Format>(bytes).map_err(bad)?.format)?;
    let mut value: T = serde_json::from_slice(bytes).map_err(bad)?;
    let recorded = value.checksum().take();
    if recorded.as_ref().is_some_and(|recorded| *recorded != sum(&value)) {
        return Err(RepositoryError::damaged(object, "its checksum is wrong"));
    }
    Ok(Read { value, is_sure: recorded.is_some() })
}

/// Reads and checks an object. The inner error is damage.
async fn found<T: Twice>(
    objects: &Objects,
    name: &str,
) -> Result<Result<Read<T>, RepositoryError>, RepositoryError> {
    match objects.get(name).await.and_then(|bytes| checked(name, &bytes)) {
        Err(error) if !error.is_damage() => Err(error),
        found => Ok(found),
    }
}

/// Reads the original, or the copy if the original is damaged or missing.
pub(crate) async fn read<T: Twice>(objects: &Objects, name: &str) -> Result<T, RepositoryError> {
    let original = found::<T>(objects, name).await?;
    if let Ok(Read { value, is_sure: true }) = original {
        return Ok(value);
    }
    match (original, found::<T>(objects, &copy_of(name)).await?) {
        (Ok(_), Ok(copy)) => Ok(copy.value),
        (Err(error), Ok(copy)) => {
            tracing::warn!(%error, "using the redundant copy; a verification of the repository repairs it");
            Ok(copy.value)
        }
        (original, Err(_)) => original.map(|read| read.value),
    }
}

/// Rewrites whichever of the two is damaged, and a missing copy. Returns the damaged object with a description.
pub(crate) async fn repair<T: Twice>(
    objects: &Objects,
    name: &str,
) -> Result<Option<(String, String)>, RepositoryError> {
    let copy_name = copy_of(name);
    let (bad, what, good) = match (found::<T>(objects, name).await?, found::<T>(objects, &copy_name).await?) {
        (Ok(original), Ok(copy)) if original.value == copy.value => return Ok(None),
        (Ok(Read { value, .. }), Err(RepositoryError::Missing { .. })) => (copy_name, None, value),
        (Ok(original), Ok(copy)) => {
            let what = Some("it differs from its copy".to_owned());
            if original.is_sure {
                (copy_name, what, original.value)
            } else {
                (name.to_owned(), what, copy.value)
            }
        }
        (Ok(original), Err(error)) => (copy_name, Some(error.to_string()), original.value),
        (Err(error), Ok(copy)) => (name.to_owned(), Some(error.to_string()), copy.value),
        (Err(error), Err(_)) => return Ok(Some((name.to_owned(), error.to_string()))),
    };
    let written = objects.put(&bad, encode(&good).into()).await;
    if let Err(error) = &written {
        // A caller with read-only access still gets the finding.
        tracing::warn!(object = bad, %error, "it could not be rewritten");
    }
    let outcome =
        if written.is_ok() { "it was rewritten from the other copy" } else { "the other copy is intact" };
    Ok(what.map(|what| (bad, format!("{what}; {outcome}"))))
}
