//! The state of a snapshot that has been received in full, on its way through the engine.

use tokio::runtime::{Handle, RuntimeFlavor};

use crate::machine::{MachineError, SnapshotWriter};

/// The engine drops a snapshot that it no longer needs. Removing its data can take minutes, and would stop all groups
/// if it ran on their strand, so it goes to a blocking thread.
pub(crate) struct ReceivedState(Option<Box<dyn SnapshotWriter>>);

impl ReceivedState {
    pub(crate) fn new(writer: Box<dyn SnapshotWriter>) -> Self {
        Self(Some(writer))
    }

    /// See [`SnapshotWriter::finish`]; blocking.
    pub(crate) fn finish(mut self, position: &[u8]) -> Result<(), MachineError> {
        self.0.take().expect("only a drop takes the writer").finish(position)
    }
}

impl Drop for ReceivedState {
    fn drop(&mut self) {
        // As in `offload`, a single-threaded runtime does the work inline.
        if let Some(writer) = self.0.take()
            && let Ok(runtime) = Handle::try_current()
            && runtime.runtime_flavor() != RuntimeFlavor::CurrentThread
        {
            runtime.spawn_blocking(move || drop(writer));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Sender, channel};
    use std::thread::{self, ThreadId};

    use bytes::Bytes;

    use super::*;

    /// Reports the thread that drops it.
    struct Writer(Sender<ThreadId>);

    impl SnapshotWriter for Writer {
        fn write(&mut self, _: Bytes) -> Result<(), MachineError> {
            Ok(())
        }

        fn finish(self: Box<Self>, _: &[u8]) -> Result<(), MachineError> {
            Ok(())
        }
    }

    impl Drop for Writer {
        fn drop(&mut self) {
            self.0.send(thread::current().id()).unwrap();
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn an_unneeded_state_is_removed_on_another_thread() {
        let (sender, dropped) = channel();
        drop(ReceivedState::new(Box::new(Writer(sender))));
        assert_ne!(dropped.recv().unwrap(), thread::current().id());
    }
}
