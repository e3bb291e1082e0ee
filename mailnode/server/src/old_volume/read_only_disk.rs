//! A journal directory that discards all changes. Opening a journal repairs its tail, which reading does not need.

use std::{
    fs::{self, File},
    io::{self, IoSlice},
    os::unix::fs::FileExt as _,
    path::PathBuf,
    time::Duration,
};

use quorumail_journal::{DirLock, Disk, DiskFile};

#[derive(Debug)]
pub(super) struct ReadOnlyDisk(pub(super) PathBuf);

/// `None` for a file that was to be created. It stays empty.
#[derive(Debug)]
struct ReadOnlyFile(Option<File>);

impl Disk for ReadOnlyDisk {
    /// The caller has locked the data directory.
    fn lock(&self) -> io::Result<Option<DirLock>> {
        Ok(Some(Box::new(())))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let names = fs::read_dir(&self.0)?.map(|entry| Ok(entry?.file_name().into_string().ok()));
        names.filter_map(io::Result::transpose).collect()
    }

    fn create(&self, _name: &str, _len: u64) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(ReadOnlyFile(None)))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(ReadOnlyFile(Some(File::open(self.path(name))?))))
    }

    fn rename(&self, _from: &str, _to: &str) -> io::Result<()> {
        Ok(())
    }

    fn remove(&self, _name: &str) -> io::Result<()> {
        Ok(())
    }

    fn sync_dir(&self) -> io::Result<()> {
        Ok(())
    }

    fn free_bytes(&self) -> io::Result<u64> {
        Ok(u64::MAX)
    }

    fn now(&self) -> Duration {
        Duration::ZERO
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }
}

impl DiskFile for ReadOnlyFile {
    fn len(&self) -> io::Result<u64> {
        self.0.as_ref().map_or(Ok(0), |file| Ok(file.metadata()?.len()))
    }

    fn read_at(&self, into: &mut [u8], offset: u64) -> io::Result<()> {
        self.0.as_ref().ok_or(io::ErrorKind::UnexpectedEof)?.read_exact_at(into, offset)
    }

    fn write_at(&self, _slices: &mut [IoSlice<'_>], _offset: u64) -> io::Result<()> {
        Ok(())
    }

    fn set_len(&self, _len: u64) -> io::Result<()> {
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn forget_cached(&self) -> io::Result<()> {
        Ok(())
    }
}
