//! Files and file systems.

use std::{
    fs::File,
    io::{self, IoSlice},
    path::{Path, PathBuf},
    sync::Arc,
};

#[cfg(target_os = "linux")]
use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};
use nix::unistd::AccessFlags;

/// The space of a file system, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct DiskSpace {
    /// The whole file system.
    pub size: u64,
    /// Available to an unprivileged user.
    pub free: u64,
}

/// The space of the file system that holds `path`.
///
/// # Errors
/// Any I/O error.
#[allow(clippy::useless_conversion)] // The types of the fields differ from system to system.
pub fn disk_space(path: &Path) -> io::Result<DiskSpace> {
    #[cfg(not(target_os = "macos"))]
    let (block, found) = nix::sys::statvfs::statvfs(path).map(|found| (found.fragment_size(), found))?;
    // There, statvfs(3) counts blocks in 32 bits.
    #[cfg(target_os = "macos")]
    let (block, found) = nix::sys::statfs::statfs(path).map(|found| (found.block_size(), found))?;
    let block = u64::from(block);
    Ok(DiskSpace {
        size: block.saturating_mul(u64::from(found.blocks())),
        free: block.saturating_mul(u64::from(found.blocks_available())),
    })
}

/// Writes slices at an offset with one call, pwritev(2), and returns the number of bytes written.
///
/// # Errors
/// Any I/O error.
pub fn write_vectored_at(file: &File, slices: &[IoSlice<'_>], offset: u64) -> io::Result<usize> {
    let offset = offset.try_into().map_err(|_| io::Error::from(io::ErrorKind::InvalidInput))?;
    Ok(nix::sys::uio::pwritev(file, slices, offset)?)
}

/// Checks that the effective user has `rights` on `path`.
///
/// # Errors
/// If a right is missing, or the path cannot be resolved.
pub fn check_access(path: &Path, rights: AccessFlags) -> nix::Result<()> {
    #[cfg(target_os = "linux")]
    {
        nix::unistd::eaccess(path, rights)
    }
    #[cfg(not(target_os = "linux"))]
    {
        nix::unistd::faccessat(nix::fcntl::AT_FDCWD, path, rights, nix::fcntl::AtFlags::AT_EACCESS)
    }
}

/// Extends a file of `offset` bytes by `len` bytes, which read as zeros, and allocates their space. On macOS, and on a
/// file system that cannot preallocate, the space is allocated on write.
///
/// # Errors
/// Any I/O error, such as a full disk.
pub fn reserve(file: &File, offset: u64, len: u64) -> io::Result<()> {
    if len == 0 {
        return Ok(());
    }
    #[cfg(target_os = "linux")]
    {
        use nix::errno::Errno;
        let (from, bytes) = (offset.try_into(), len.try_into());
        let (Ok(from), Ok(bytes)) = (from, bytes) else { return Err(io::ErrorKind::FileTooLarge.into()) };
        match nix::fcntl::posix_fallocate(file, from, bytes) {
            Ok(()) => return Ok(()),
            // The file system cannot preallocate.
            Err(Errno::EOPNOTSUPP | Errno::ENOSYS | Errno::EINVAL) => {}
            Err(error) => return Err(error.into()),
        }
    }
    file.set_len(offset + len)
}

/// Starts to read the first page of a file into the page cache, without waiting. Does nothing on macOS.
#[cfg_attr(not(target_os = "linux"), allow(unused_variables))]
pub fn prefetch_first_page(path: &Path) {
    #[cfg(target_os = "linux")]
    {
        const PAGE: nix::libc::off_t = 4096;
        if let Ok(file) = File::open(path) {
            // The read that follows reports what is wrong with the file.
            let _ = posix_fadvise(&file, 0, PAGE, PosixFadviseAdvice::POSIX_FADV_WILLNEED);
        }
    }
}

/// Drops a file's synced data from the page cache, so that later reads come from the device. Does nothing on macOS.
///
/// # Errors
/// Any I/O error.
#[cfg_attr(not(target_os = "linux"), allow(unused_variables))]
pub fn evict_cached(file: &File) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    posix_fadvise(file, 0, 0, PosixFadviseAdvice::POSIX_FADV_DONTNEED)?;
    Ok(())
}

/// Makes the `changed` files and directories durable. `file_systems` has one open file on each file system that holds
/// any of them. Linux takes one syncfs(2) per file system; macOS lacks that call, and syncs each path.
///
/// # Errors
/// Any I/O error.
#[allow(unused_variables)] // Each system uses one of the arguments.
pub fn sync_batch<'p>(file_systems: &[Arc<File>], changed: impl Iterator<Item = &'p Path>) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    for file_system in file_systems {
        nix::unistd::syncfs(file_system)?;
    }
    // Many paths name the same directory.
    #[cfg(not(target_os = "linux"))]
    for path in changed.collect::<std::collections::BTreeSet<_>>() {
        File::open(path)
            .and_then(|file| file.sync_all())
            .map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", path.display())))?;
    }
    Ok(())
}

/// The absolute path by which a file watcher reports changes of `path`, which need not exist. inotify keeps the name
/// under which a directory is watched. FSEvents on macOS resolves its symbolic links, and `/tmp` and `/var` are such.
///
/// # Errors
/// If the path is empty, or the working directory is unknown.
pub fn watch_event_path(path: &Path) -> io::Result<PathBuf> {
    let path = std::path::absolute(path)?;
    Ok(if cfg!(target_os = "macos") { resolve_directory(&path).unwrap_or(path) } else { path })
}

/// Resolves the symbolic links of a directory, or of a file's parent.
fn resolve_directory(path: &Path) -> Option<PathBuf> {
    if path.is_dir() {
        return path.canonicalize().ok();
    }
    Some(path.parent()?.canonicalize().ok()?.join(path.file_name()?))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn reserved_bytes_read_as_zeros() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(file.path(), b"ab").unwrap();
        reserve(file.as_file(), 2, 3).unwrap();
        assert_eq!(fs::read(file.path()).unwrap(), b"ab\0\0\0");
    }

    #[test]
    fn a_directory_reports_its_space_and_rights_and_a_missing_one_fails() {
        let dir = tempfile::tempdir().unwrap();
        let space = disk_space(dir.path()).unwrap();
        assert!(0 < space.free && space.free <= space.size, "{space:?}");
        check_access(dir.path(), AccessFlags::W_OK).unwrap();

        let missing = dir.path().join("missing");
        assert!(disk_space(&missing).is_err());
        assert!(check_access(&missing, AccessFlags::R_OK).is_err());
    }

    #[test]
    fn a_linked_directory_is_resolved_also_for_a_file_that_does_not_exist_yet() {
        let dir = tempfile::tempdir().unwrap();
        let (real, link) = (dir.path().canonicalize().unwrap(), dir.path().join("link"));
        std::os::unix::fs::symlink(&real, &link).unwrap();
        assert_eq!(resolve_directory(&link.join("new.yaml")), Some(real.join("new.yaml")));
        assert_eq!(resolve_directory(&link), Some(real));
    }
}
