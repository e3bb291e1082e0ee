//! The built-in sample, with which `quorumail dev` runs without a checkout of the sources.

use std::path::{Path, PathBuf};

use crate::state::{self, StateError};

const QUICKSTART: &str = include_str!("../../../../manifests/samples/quickstart.yaml");

/// Returns the sample's file in the state directory `dir`. An existing file is kept, with the user's edits.
pub(crate) fn install(dir: &Path) -> Result<PathBuf, StateError> {
    let file = dir.join("sample.yaml");
    if !file.exists() {
        state::write(&file, QUICKSTART.as_bytes())?;
    }
    Ok(file)
}
