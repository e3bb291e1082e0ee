//! Opening the index, also after a power failure.
//!
//! Unsynced data may reach the disk only in part, and with holes, because pages are written in any order. fjall
//! truncates a torn tail of its journal, but rejects a journal with a hole (or panics if assertions are on). A hole can
//! affect only data written after the last checkpoint, which is applied again from the log, so this module truncates
//! the journal before the hole. To verify that this loses nothing of the checkpoint, each checkpoint writes a number
//! into the index and, once that is synced, into a file beside it.

use std::{
    fs::{self, File},
    io::{self, Read, Seek, SeekFrom, Write},
    panic::{AssertUnwindSafe, catch_unwind},
    path::{Path, PathBuf},
};

use fjall::{CompressionType, Database, Keyspace};
use quorumail_journal::{Disk as _, FsDisk};

use crate::{StoreError, database::keyspaces, keys};

/// Bytes of memory for blocks of the index that were read, unless the caller chooses another size.
pub const DEFAULT_INDEX_CACHE: u64 = 32 * 1024 * 1024;
/// Bound of the index's own journal, which is cut as memtables are written out.
const INDEX_JOURNAL_BYTES: u64 = 128 * 1024 * 1024;
/// Threads that write out and compact the index. fjall's first one only writes out, and puts any request to compact back
/// into the queue. With only one other thread, it would spin for as long as that one compacts.
const INDEX_WORKERS: usize = 3;
/// The bytes removed by the first truncation before a hole; each further attempt removes twice as many.
const FIRST_CUT: u64 = 64 * 1024;

/// Name of the file that holds the number of the last checkpoint.
const CHECKPOINT_FILE: &str = "checkpoint";

/// An index that is open, and the number of its last checkpoint.
pub(crate) struct Opened {
    pub(crate) database: Database,
    pub(crate) keyspace: Keyspace,
    pub(crate) checkpoint: u64,
}

/// Opens or creates the index in `dir`.
pub(crate) fn open(dir: &Path, cache_bytes: u64) -> Result<Opened, StoreError> {
    let durable = read_checkpoint(dir)?;
    forget_cached_journal(dir)?;
    if durable == 0 {
        discard_if_unused(dir)?;
    }
    let error = match try_open(dir, cache_bytes) {
        Ok(index) if index.checkpoint >= durable => return Ok(index),
        Ok(_) => return Err(lost()),
        Err(error) if error.is_damage() => error,
        Err(error) => return Err(error),
    };
    let Some(journal) = newest_journal(dir)? else { return Err(error) };
    tracing::warn!(%error, journal = %journal.display(), "the index's journal is damaged; cutting it before the damage");
    let backup = journal.with_extension("damaged");
    fs::copy(&journal, &backup).map_err(fjall::Error::from)?;
    match search(dir, &journal, &backup, durable, cache_bytes) {
        Ok(Some(index)) => {
            fs::remove_file(&backup).map_err(fjall::Error::from)?;
            Ok(index)
        }
        failed => {
            // Restore the original: the next attempt needs all of it, and so does an administrator.
            fs::rename(&backup, &journal).map_err(fjall::Error::from)?;
            Err(failed.err().unwrap_or(error))
        }
    }
}

/// Removes an index without a checkpoint to which nothing was ever written. fjall creates its files in several steps,
/// and can neither open nor create them again if it was killed in between.
fn discard_if_unused(dir: &Path) -> Result<(), StoreError> {
    let first = dir.join("0.jnl");
    if !first.exists() || newest_journal(dir)?.as_ref() != Some(&first) {
        return Ok(());
    }
    let discard = || -> io::Result<()> {
        // The journal is allocated with zeros, and no entry begins with one.
        let mut start = Vec::new();
        File::open(&first)?.take(1).read_to_end(&mut start)?;
        let lock = File::options().create(true).append(true).open(dir.join("lock"))?;
        if start.iter().any(|byte| *byte != 0) || lock.try_lock().is_err() {
            return Ok(());
        }
        // The journal goes last, so that a kill in between leads here again.
        for entry in fs::read_dir(dir)? {
            match entry?.path() {
                path if path.is_dir() => fs::remove_dir_all(path)?,
                path if path != first && !path.ends_with("lock") => fs::remove_file(path)?,
                _ => {}
            }
        }
        File::open(dir)?.sync_all()?;
        fs::remove_file(&first)
    };
    Ok(discard().map_err(fjall::Error::from)?)
}

/// Drops the newest journal from the page cache. After a failed sync, the cache holds data that will never reach the
/// device.
fn forget_cached_journal(dir: &Path) -> Result<(), StoreError> {
    let journal = if dir.exists() { newest_journal(dir)? } else { None };
    let Some(name) = journal.as_deref().and_then(Path::file_name) else { return Ok(()) };
    let forget = || {
        let file = FsDisk::open(dir)?.open(&name.to_string_lossy())?;
        file.sync_data()?;
        file.forget_cached()
    };
    Ok(forget().map_err(fjall::Error::from)?)
}

/// Durably records the number of a checkpoint that has been synced in the index.
pub(crate) fn write_checkpoint(dir: &Path, number: u64) -> Result<(), StoreError> {
    let write = || {
        let new = dir.join("checkpoint.new");
        let mut file = File::create(&new)?;
        file.write_all(number.to_string().as_bytes())?;
        file.sync_all()?;
        fs::rename(&new, dir.join(CHECKPOINT_FILE))?;
        File::open(dir)?.sync_all()
    };
    Ok(write().map_err(fjall::Error::from)?)
}

/// The key of the number in the index.
pub(crate) fn checkpoint_key() -> Vec<u8> {
    keys::in_space(keys::ROOT, &[keys::ROOT_CHECKPOINT])
}

fn read_checkpoint(dir: &Path) -> Result<u64, StoreError> {
    match fs::read_to_string(dir.join(CHECKPOINT_FILE)) {
        Ok(text) => text
            .trim()
            .parse()
            .map_err(|_| StoreError::Damaged("the number of the checkpoint cannot be read")),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
        Err(error) => Err(fjall::Error::from(error).into()),
    }
}

fn lost() -> StoreError {
    StoreError::Damaged("the index lost data that had been synced to disk")
}

fn try_open(dir: &Path, cache_bytes: u64) -> Result<Opened, StoreError> {
    let open = || -> Result<Opened, StoreError> {
        let database = Database::builder(dir)
            .cache_size(cache_bytes)
            .max_journaling_size(INDEX_JOURNAL_BYTES)
            // Releases before 0.6.0 cannot read a compressed journal.
            .journal_compression(CompressionType::None)
            .worker_threads(INDEX_WORKERS)
            .open()?;
        let keyspace = keyspaces::open(&database)?;
        let checkpoint = match keyspace.get(checkpoint_key())? {
            Some(value) => u64::from_be_bytes(
                (*value)
                    .try_into()
                    .map_err(|_| StoreError::Damaged("the checkpoint number is not 8 bytes"))?,
            ),
            None => 0,
        };
        Ok(Opened { database, keyspace, checkpoint })
    };
    // fjall asserts on what it reads where debug assertions are on.
    catch_unwind(AssertUnwindSafe(open))
        .unwrap_or(Err(StoreError::Damaged("the index's journal cannot be read")))
}

/// The journal that was written to last. Older ones were synced when it was begun.
pub(crate) fn newest_journal(dir: &Path) -> Result<Option<PathBuf>, StoreError> {
    let number = |path: &Path| -> Option<u64> {
        let name = path.file_name()?.to_str()?.strip_suffix(".jnl")?;
        name.parse().ok()
    };
    let mut newest = None;
    for entry in fs::read_dir(dir).map_err(fjall::Error::from)? {
        let path = entry.map_err(fjall::Error::from)?.path();
        if let Some(number) = number(&path) {
            newest = newest.max(Some((number, path)));
        }
    }
    Ok(newest.map(|(_, path)| path))
}

/// Tries ever shorter prefixes of the journal until one can be read. If that one is older than the checkpoint, bisects
/// between it and the last unreadable one. At most about 40 attempts for a journal of 64 MiB.
fn search(
    dir: &Path,
    journal: &Path,
    backup: &Path,
    durable: u64,
    cache_bytes: u64,
) -> Result<Option<Opened>, StoreError> {
    let used = used_bytes(backup).map_err(fjall::Error::from)?;
    let (mut too_old, mut damaged, mut step) = (None, used, FIRST_CUT);
    loop {
        let cut = match too_old {
            None => used.saturating_sub(step),
            Some(low) => low + (damaged - low) / 2,
        };
        if too_old == Some(cut) {
            return Ok(None);
        }
        write_part(backup, journal, cut).map_err(fjall::Error::from)?;
        match try_open(dir, cache_bytes) {
            Ok(index) if index.checkpoint >= durable => {
                tracing::warn!(kept = cut, dropped = used - cut, "the index resumes from before the damage");
                return Ok(Some(index));
            }
            Ok(_) => too_old = Some(cut),
            Err(error) if error.is_damage() && cut > 0 => {
                damaged = cut;
                step = step.saturating_mul(2);
            }
            Err(error) if error.is_damage() => return Ok(None),
            Err(error) => return Err(error),
        }
    }
}

/// Length without the zeros at the end: fjall gives its journals their full length from the start.
fn used_bytes(path: &Path) -> io::Result<u64> {
    let mut file = File::open(path)?;
    let mut end = file.metadata()?.len();
    let mut block = vec![0; FIRST_CUT as usize];
    while end > 0 {
        let len = end.min(FIRST_CUT);
        let block = &mut block[..len as usize];
        file.seek(SeekFrom::Start(end - len))?;
        file.read_exact(block)?;
        if let Some(last) = block.iter().rposition(|byte| *byte != 0) {
            return Ok(end - len + last as u64 + 1);
        }
        end -= len;
    }
    Ok(0)
}

fn write_part(from: &Path, to: &Path, len: u64) -> io::Result<()> {
    let mut target = File::create(to)?;
    io::copy(&mut File::open(from)?.take(len), &mut target)?;
    target.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_index_whose_creation_was_interrupted_is_created_again() {
        for files in [&["lock", "0.jnl"][..], &["lock", "0.jnl", "version"]] {
            let dir = tempfile::tempdir().unwrap();
            fs::create_dir(dir.path().join("keyspaces")).unwrap();
            for file in files {
                File::create(dir.path().join(file)).unwrap();
            }
            let index = open(dir.path(), DEFAULT_INDEX_CACHE).unwrap();
            assert!(open(dir.path(), DEFAULT_INDEX_CACHE).is_err(), "an index that is in use is not removed");
            index.keyspace.insert("key", "value").unwrap();
            index.database.persist(fjall::PersistMode::SyncAll).unwrap();
            drop(index);
            let kept = open(dir.path(), DEFAULT_INDEX_CACHE).unwrap().keyspace.get("key").unwrap();
            assert_eq!(kept.as_deref(), Some(&b"value"[..]), "{files:?}");
        }
    }
}
