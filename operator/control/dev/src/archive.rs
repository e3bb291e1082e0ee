//! The repository of an archive that was started with the CLI. Nodes forget the archive when they restart, but must
//! still read their fence. It is mounted unless the resources mount a repository.

use std::{
    fs,
    path::{Path, PathBuf},
};

use quorumail_config::repository::{self, Repositories, Repository};

use crate::{
    repositories,
    state::{self, StateError},
};

/// In the directory of the secrets: the entry for `repository.yaml`.
const FILE: &str = "repository.json";

fn directory(dir: &Path) -> PathBuf {
    std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned()).join("repositories").join("archive")
}

/// Stores a secret of the repository in the state directory `dir`, and returns the path of its file.
pub fn write_secret(dir: &Path, name: &str, content: &[u8]) -> Result<PathBuf, StateError> {
    state::make_dir(&directory(dir))?;
    let path = directory(dir).join(name);
    state::write(&path, content).map(|()| path)
}

/// Records the archive's repository. Returns whether the nodes will read their fence from there.
pub fn mount(dir: &Path, archive: &Repository) -> Result<bool, StateError> {
    state::make_dir(&directory(dir))?;
    state::write_json(&directory(dir).join(FILE), archive)?;
    if let Some(mounted) = repositories::recorded(dir)? {
        let first = mounted.backups.or(mounted.source);
        return Ok(first.is_some_and(|first| repositories::place(&first) == repositories::place(archive)));
    }
    let mounted = mounted(dir)?;
    for file in node_files(dir)? {
        state::write_json(&file, &mounted)?;
    }
    Ok(true)
}

/// Forgets the archive's repository, and deletes its secrets.
pub fn unmount(dir: &Path) -> Result<(), StateError> {
    if repositories::recorded(dir)?.is_none() {
        node_files(dir)?.iter().try_for_each(|file| state::remove(file))?;
    }
    match fs::remove_dir_all(directory(dir)) {
        Err(source) if source.kind() != std::io::ErrorKind::NotFound => {
            Err(StateError::Io { action: "remove", path: directory(dir), source })
        }
        _ => Ok(()),
    }
}

/// The nodes' `repository.yaml` if the resources mount nothing.
pub(crate) fn mounted(dir: &Path) -> Result<Repositories, StateError> {
    let mut mounted = Repositories::default();
    mounted.backups = state::read_json(&directory(dir).join(FILE))?;
    Ok(mounted)
}

fn node_files(dir: &Path) -> Result<Vec<PathBuf>, StateError> {
    let nodes = state::cluster(dir)?.map_or(0, |cluster| cluster.shape.running);
    let dirs = (0..nodes).map(|node| dir.join(format!("node-{node}"))).filter(|dir| dir.is_dir());
    Ok(dirs.map(|dir| dir.join(repository::FILE)).collect())
}
