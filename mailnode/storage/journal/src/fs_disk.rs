//! The real disk: a directory of the file system.

use std::{
    fs::{self, File, OpenOptions, TryLockError},
    io::{self, IoSlice},
    os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use quorumail_os::{reserve, write_vectored_at};

use crate::disk::{DirLock, Disk, DiskFile};

/// Mail is private to the user that the server runs as.
const FILE_MODE: u32 = 0o600;
const DIR_MODE: u32 = 0o700;
/// Name of the file that a process locks while it uses the directory.
const LOCK_FILE: &str = "lock";
/// Slices in one vectored write; Linux and macOS take at most 1024 (`IOV_MAX`).
const MAX_SLICES: usize = 1024;

/// A directory of the file system.
#[derive(Debug)]
pub struct FsDisk {
    dir: PathBuf,
    begun: Instant,
}

impl FsDisk {
    /// Opens the directory, and creates it if it does not exist.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn open(dir: impl Into<PathBuf>) -> io::Result<FsDisk> {
        let dir = dir.into();
        if !dir.exists() {
            fs::DirBuilder::new().recursive(true).mode(DIR_MODE).create(&dir)?;
            if let Some(parent) = dir.parent().filter(|parent| !parent.as_os_str().is_empty()) {
                sync_dir(parent)?;
            }
        }
        Ok(FsDisk { dir, begun: Instant::now() })
    }
}

/// A locked file that is unlocked when dropped. Closing it is not enough: a child process that another thread is
/// starting shares the lock until it calls exec.
#[derive(Debug)]
struct HeldLock(File);

impl Drop for HeldLock {
    fn drop(&mut self) {
        // On failure, closing the file still releases the lock.
        let _ = self.0.unlock();
    }
}

impl Disk for FsDisk {
    fn lock(&self) -> io::Result<Option<DirLock>> {
        let file = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(false)
            .mode(FILE_MODE)
            .open(self.path(LOCK_FILE))?;
        match file.try_lock() {
            Ok(()) => Ok(Some(Box::new(HeldLock(file)))),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let names = fs::read_dir(&self.dir)?.map(|entry| Ok(entry?.file_name().into_string().ok()));
        // Names that are not UTF-8 are not the journal's.
        names.filter_map(io::Result::transpose).collect()
    }

    fn create(&self, name: &str, len: u64) -> io::Result<Box<dyn DiskFile>> {
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(true)
            .mode(FILE_MODE)
            .open(self.path(name))?;
        reserve(&file, 0, len)?;
        Ok(Box::new(FsFile(file)))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(FsFile(OpenOptions::new().read(true).write(true).open(self.path(name))?)))
    }

    fn prefetch(&self, name: &str) {
        quorumail_os::prefetch_first_page(&self.path(name));
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.path(from), self.path(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        fs::remove_file(self.path(name))
    }

    fn sync_dir(&self) -> io::Result<()> {
        sync_dir(&self.dir)
    }

    fn free_bytes(&self) -> io::Result<u64> {
        Ok(quorumail_os::disk_space(&self.dir)?.free)
    }

    fn now(&self) -> Duration {
        self.begun.elapsed()
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }
}

fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

#[derive(Debug)]
struct FsFile(File);

impl DiskFile for FsFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn read_at(&self, into: &mut [u8], offset: u64) -> io::Result<()> {
        self.0.read_exact_at(into, offset)
    }

    fn write_at(&self, slices: &mut [IoSlice<'_>], mut offset: u64) -> io::Result<()> {
        let mut rest = slices;
        while !rest.is_empty() {
            let some = &rest[..rest.len().min(MAX_SLICES)];
            match write_vectored_at(&self.0, some, offset) {
                // Nothing but empty slices were left.
                Ok(0) if some.iter().all(|slice| slice.is_empty()) => {
                    let passed = some.len();
                    rest = &mut rest[passed..];
                }
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => {
                    IoSlice::advance_slices(&mut rest, written);
                    offset += written as u64;
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let before = self.len()?;
        if len < before { self.0.set_len(len) } else { reserve(&self.0, before, len - before) }
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn forget_cached(&self) -> io::Result<()> {
        quorumail_os::evict_cached(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn more_slices_than_one_call_takes_are_written_in_place() {
        let dir = tempfile::tempdir().unwrap();
        let file = FsDisk::open(dir.path()).unwrap().create("file", 8).unwrap();
        let bytes: Vec<u8> = (1..=251).cycle().take(5 * MAX_SLICES).collect();
        let mut slices: Vec<_> = bytes.chunks(2).map(IoSlice::new).collect();

        file.write_at(&mut slices, 3).unwrap();

        assert_eq!(fs::read(dir.path().join("file")).unwrap(), [vec![0; 3], bytes].concat());
    }

    #[test]
    fn a_dropped_lock_is_free_although_a_child_process_shares_its_file() {
        let dir = tempfile::tempdir().unwrap();
        let disk = FsDisk::open(dir.path()).unwrap();
        let lock = disk.lock().unwrap().unwrap().downcast::<HeldLock>().unwrap();
        // A fork duplicates every open file like this.
        let _inherited = lock.0.try_clone().unwrap();
        assert!(disk.lock().unwrap().is_none());

        drop(lock);

        assert!(disk.lock().unwrap().is_some());
    }
}
