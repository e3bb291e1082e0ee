//! The journal's interface to a disk: one directory of files.
//!
//! [`FsDisk`](crate::FsDisk) is the real implementation. Any other must give the guarantees of POSIX and no more:
//! written bytes are durable once `sync_data` of their file has returned, and created, renamed or removed names once
//! `sync_dir` has. Before that, any part of them may be lost.

use std::{any::Any, fmt, io, io::IoSlice, path::PathBuf, time::Duration};

/// Locks a directory against other processes until it is dropped.
pub type DirLock = Box<dyn Any + Send + Sync>;

/// One directory of files. Names are plain file names.
pub trait Disk: fmt::Debug + Send + Sync {
    /// Locks the directory. Returns `None` if another process, or another part of this one, holds the lock.
    ///
    /// # Errors
    /// Any I/O error.
    fn lock(&self) -> io::Result<Option<DirLock>>;

    /// The names of all files.
    ///
    /// # Errors
    /// Any I/O error.
    fn list(&self) -> io::Result<Vec<String>>;

    /// Creates or truncates a file, and preallocates `len` bytes of zeros.
    ///
    /// # Errors
    /// `StorageFull` when there is no room for `len` bytes; otherwise any I/O error.
    fn create(&self, name: &str, len: u64) -> io::Result<Box<dyn DiskFile>>;

    /// Opens a file for reading and writing.
    ///
    /// # Errors
    /// `NotFound` when there is none; otherwise any I/O error.
    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>>;

    /// Hints that the start of a file will be read soon. It does not wait for the data and reports no error.
    fn prefetch(&self, _name: &str) {}

    /// Renames a file, replacing any file that has the new name.
    ///
    /// # Errors
    /// Any I/O error.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Removes a file.
    ///
    /// # Errors
    /// Any I/O error.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Makes all earlier creations, renames and removals durable.
    ///
    /// # Errors
    /// Any I/O error.
    fn sync_dir(&self) -> io::Result<()>;

    /// Bytes that may still be written.
    ///
    /// # Errors
    /// Any I/O error.
    fn free_bytes(&self) -> io::Result<u64>;

    /// Monotonic time since an arbitrary moment, for measuring durations.
    fn now(&self) -> Duration;

    /// The full path of a name, for messages.
    fn path(&self, name: &str) -> PathBuf;
}

/// An open file. Reads may come from several threads, writes from one at a time.
pub trait DiskFile: fmt::Debug + Send + Sync {
    /// Length in bytes.
    ///
    /// # Errors
    /// Any I/O error.
    fn len(&self) -> io::Result<u64>;

    /// Whether its length is zero.
    ///
    /// # Errors
    /// Any I/O error.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Fills `into` with the bytes from `offset` on.
    ///
    /// # Errors
    /// `UnexpectedEof` when the file is too short; otherwise any I/O error.
    fn read_at(&self, into: &mut [u8], offset: u64) -> io::Result<()>;

    /// Writes all slices consecutively from `offset`, and extends the file if necessary. The slices are consumed.
    ///
    /// # Errors
    /// Any I/O error. Some of the bytes may have been written by then.
    fn write_at(&self, slices: &mut [IoSlice<'_>], offset: u64) -> io::Result<()>;

    /// Truncates the file, or extends it with preallocated zeros.
    ///
    /// # Errors
    /// `StorageFull` when there is no room; otherwise any I/O error.
    fn set_len(&self, len: u64) -> io::Result<()>;

    /// Returns when all earlier writes and the length are durable. After an error their state is unknown, and a
    /// successful retry proves nothing.
    ///
    /// # Errors
    /// Any I/O error.
    fn sync_data(&self) -> io::Result<()>;

    /// Drops synced data from the page cache, so that later reads come from the device.
    ///
    /// # Errors
    /// Any I/O error.
    fn forget_cached(&self) -> io::Result<()>;
}
