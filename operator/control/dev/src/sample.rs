//! The built-in sample, with which `quorumail dev` runs without a checkout of the sources.

use std::path::{Path, PathBuf};

use crate::{
    office,
    state::{self, StateError},
};

const QUICKSTART: &str = include_str!("../../../../manifests/samples/quickstart.yaml");

/// The sample's file in the state directory.
pub(crate) const FILE: &str = "sample.yaml";

/// Returns the sample's file in the state directory `dir`. An existing file is kept, with the user's edits.
///
/// Only a new cluster without other files gets the office, whose addresses and policy could collide with the user's.
pub(crate) fn install(dir: &Path, has_other_files: bool) -> Result<PathBuf, StateError> {
    let file = dir.join(FILE);
    if !file.exists() {
        let is_office = !has_other_files && state::cluster(dir)?.is_none();
        let resources = if is_office { office::plan(dir)? } else { QUICKSTART };
        state::write(&file, resources.as_bytes())?;
    }
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_existing_cluster_and_other_files_get_the_quickstart() {
        for (exists, has_other_files) in [(false, false), (true, false), (false, true)] {
            let state = state::State::open(None).unwrap();
            if exists {
                state.save_cluster(&state.shape(None, None).unwrap()).unwrap();
            }
            let written = state::read_text(&install(state.path(), has_other_files).unwrap()).unwrap();
            assert_eq!(written == QUICKSTART, exists || has_other_files);
            assert_eq!(office::is_planned(state.path()), written != QUICKSTART);
        }
    }
}
