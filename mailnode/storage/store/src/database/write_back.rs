//! Syncs the index's journal as it grows. Otherwise a checkpoint, or the kernel, writes many megabytes at once: every
//! commit waits for the checkpoint, and every sync of the node's journal waits for both.

use std::{
    fs::File,
    io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
        mpsc::{self, RecvTimeoutError},
    },
    thread,
    time::Duration,
};

use crate::{StoreError, database::recovery};

/// From a commit to its write-back.
const INTERVAL: Duration = Duration::from_secs(1);

/// Writes back until it is dropped.
pub(crate) struct WriteBack {
    dirty: Arc<AtomicBool>,
    /// Wakes the thread when `dirty` is set, and ends it when dropped.
    wake: mpsc::SyncSender<()>,
}

impl WriteBack {
    /// For the index in `dir`.
    pub(crate) fn start(dir: PathBuf) -> io::Result<Self> {
        let (wake, woken) = mpsc::sync_channel::<()>(1);
        let dirty = Arc::new(AtomicBool::new(false));
        let noted = dirty.clone();
        thread::Builder::new().name("write-back".to_owned()).spawn(move || {
            while woken.recv().is_ok() && woken.recv_timeout(INTERVAL) != Err(RecvTimeoutError::Disconnected)
            {
                noted.store(false, Ordering::Relaxed);
                if let Err(error) = write_back(&dir) {
                    // The next checkpoint fails too: a write error is reported on every open descriptor of the file.
                    tracing::warn!(%error, "the index's journal could not be written back");
                }
            }
        })?;
        Ok(Self { dirty, wake })
    }

    /// Notes that there is something to write.
    pub(crate) fn committed(&self) {
        if !self.dirty.swap(true, Ordering::Relaxed) {
            // A full channel wakes the thread as well.
            let _ = self.wake.try_send(());
        }
    }
}

/// Syncs through a separate descriptor, so that no commit waits. Older journals were synced before this one was
/// started.
fn write_back(dir: &Path) -> Result<(), StoreError> {
    if let Some(journal) = recovery::newest_journal(dir)? {
        File::open(journal).and_then(|file| file.sync_data()).map_err(fjall::Error::from)?;
    }
    Ok(())
}
