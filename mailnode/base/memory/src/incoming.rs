//! A message that is being received: in memory while it is short, in the spool once it is long or memory is scarce.

use std::sync::Arc;

use bytes::Bytes;

use crate::{ALLOWANCE, Budget, Exhausted, Reservation, spool::SpoolFile};

/// Bytes that are buffered before they are written to the spool.
const SPOOL_BLOCK: usize = 256 * 1024;

/// Collects one message. Call [`Incoming::spill`] after each read from the client.
///
/// When neither memory nor spool space is left, the message is discarded and [`Incoming::finish`] fails, so that the
/// session can read the message to its end before it refuses it.
#[derive(Debug)]
pub struct Incoming {
    budget: Arc<Budget>,
    /// What follows the content of `file`.
    buffer: Vec<u8>,
    reservation: Reservation,
    file: Option<SpoolFile>,
    len: usize,
    discarded: bool,
}

impl Incoming {
    /// For a message of unknown size.
    pub fn new(budget: Arc<Budget>) -> Self {
        Self {
            budget,
            buffer: Vec::new(),
            reservation: Reservation::default(),
            file: None,
            len: 0,
            discarded: false,
        }
    }

    /// For a message of `size` bytes. Waits until the spool has space for all of it.
    pub async fn with_size(budget: Arc<Budget>, size: usize) -> Result<Self, Exhausted> {
        let file = match &budget.spool {
            Some(spool) if size >= SPOOL_BLOCK => Some(spool.reserve(size as u64).await?),
            _ => None,
        };
        Ok(Self { file, ..Self::new(budget) })
    }

    /// Bytes received so far.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether nothing has been received.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The end of the message, as far as it is in memory.
    pub fn buffered(&self) -> &[u8] {
        &self.buffer
    }

    /// Sizes the buffer for the first `bytes` of the message, within the [`ALLOWANCE`]. Does nothing once it has begun.
    pub fn expect_about(&mut self, bytes: usize) {
        if self.is_empty() && !self.discarded {
            self.buffer.reserve_exact(bytes.min(ALLOWANCE));
        }
    }

    /// Appends to the message.
    pub fn extend(&mut self, bytes: &[u8]) {
        self.len += bytes.len();
        if !self.discarded {
            self.buffer.extend_from_slice(bytes);
        }
    }

    /// Releases the memory and the spool space of a message that will be refused.
    pub fn discard(&mut self) {
        *self = Self { len: self.len, discarded: true, ..Self::new(Arc::clone(&self.budget)) };
    }

    /// Reserves memory for what was appended, or moves it to the spool. Waits only for the disk. Not cancel safe.
    pub async fn spill(&mut self) {
        let is_block = self.budget.spool.is_some() && self.buffer.len() >= SPOOL_BLOCK;
        if !is_block && self.reserve_buffer() {
            return;
        }
        let Some(spool) = &self.budget.spool else { return self.discard() };
        let file = self.file.get_or_insert_with(|| spool.create());
        match file.append(std::mem::take(&mut self.buffer)).await {
            Ok(()) => self.reservation = Reservation::default(),
            Err(Exhausted) => self.discard(),
        }
    }

    fn reserve_buffer(&mut self) -> bool {
        if self.len <= ALLOWANCE || self.buffer.capacity() <= self.reservation.bytes() {
            return true;
        }
        // With a spool, the old reservation must cover the buffer while that waits for the disk.
        if self.budget.spool.is_none() {
            self.reservation = Reservation::default();
        }
        // A longer message has used up its allowance: without a reservation it keeps nothing in memory.
        let bytes = self.buffer.capacity().max(ALLOWANCE + 1);
        self.budget.receive.try_reserve(bytes).map(|new| self.reservation = new).is_ok()
    }

    /// Waits for the memory to hold `copies` of the complete message and replicate it, and returns the message. Keep
    /// the reservation until the message is stored, but no longer.
    pub async fn finish(mut self, copies: usize) -> Result<(Bytes, Reservation), Exhausted> {
        self.spill().await;
        if self.discarded {
            return Err(Exhausted);
        }
        if let Some(file) = &self.file {
            file.complete()?;
        }
        let reservation = self.budget.replicate(self.len, copies).await?;
        let Some(file) = self.file else { return Ok((self.buffer.into(), reservation)) };
        let mut message = file.read(self.buffer.len()).await?;
        message.extend_from_slice(&self.buffer);
        Ok((message.into(), reservation))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tempfile::TempDir;
    use tokio::time::timeout;

    use super::*;
    use crate::{Plan, spool::Spool};

    const MIB: usize = 1 << 20;
    const NEVER: Duration = Duration::from_secs(3600);

    /// With a spool of 4 MiB.
    fn budget(receive: usize, stall_timeout: Duration) -> (Arc<Budget>, TempDir) {
        let dir = tempfile::tempdir().unwrap();
        let mut spool = Spool::new(dir.path());
        spool.stall_timeout = stall_timeout;
        let budget = Arc::new(Budget::build(Plan { receive, ..Plan::new(512 << 20) }, Some(spool)));
        budget.set_free_disk(4 << 20);
        (budget, dir)
    }

    fn message(len: usize) -> Vec<u8> {
        (0..=250).collect::<Vec<u8>>().repeat(len / 251 + 1)[..len].to_vec()
    }

    async fn receive(budget: &Arc<Budget>, message: &[u8]) -> Incoming {
        let mut incoming = Incoming::new(Arc::clone(budget));
        for piece in message.chunks(10_000) {
            incoming.extend(piece);
            incoming.spill().await;
            assert!(incoming.len <= ALLOWANCE || incoming.buffer.capacity() <= incoming.reservation.bytes());
            assert!(incoming.buffer.len() < SPOOL_BLOCK);
        }
        incoming
    }

    #[tokio::test]
    async fn messages_of_any_size_arrive_intact_with_and_without_free_memory() {
        for memory in [0, MIB] {
            let (budget, dir) = budget(memory, NEVER);
            for len in [0, 100, ALLOWANCE + 1, SPOOL_BLOCK, 3 * MIB + 7] {
                let incoming = receive(&budget, &message(len)).await;
                assert_eq!(dir.path().read_dir().unwrap().count(), 0, "spool files are unlinked");
                assert!(incoming.finish(1).await.unwrap().0 == message(len), "{len} bytes");
                assert!(budget.usage().iter().all(|usage| usage.used == 0));
            }
        }
    }

    #[test]
    fn a_buffer_that_waits_for_the_disk_keeps_its_reservation() {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.max_blocking_threads(1).enable_time().build().unwrap().block_on(async {
            let (budget, _dir) = budget(150_000, NEVER);
            let mut incoming = receive(&budget, &message(80_000)).await;
            let (_release, busy) = std::sync::mpsc::channel::<()>();
            tokio::task::spawn_blocking(move || busy.recv());
            incoming.extend(b"x");
            assert!(timeout(Duration::from_millis(20), incoming.spill()).await.is_err());
            assert!(budget.used() >= 80_000);
        });
    }

    #[tokio::test]
    async fn a_full_spool_refuses_large_messages_but_takes_small_ones() {
        let (budget, _dir) = budget(0, NEVER);
        let first = receive(&budget, &message(4 * MIB)).await;
        assert!(receive(&budget, &message(2 * MIB)).await.finish(1).await.is_err());
        assert!(receive(&budget, &message(MIB)).await.finish(1).await.is_ok());
        assert!(first.finish(1).await.is_ok());
    }

    #[tokio::test]
    async fn a_message_of_known_size_waits_for_space_unless_it_can_never_fit() {
        let (budget, _dir) = budget(MIB, NEVER);
        assert!(Incoming::with_size(Arc::clone(&budget), 5 * MIB).await.is_err());
        let first = Incoming::with_size(Arc::clone(&budget), 3 * MIB).await.unwrap();
        let mut second = std::pin::pin!(Incoming::with_size(Arc::clone(&budget), 3 * MIB));
        assert!(timeout(Duration::from_millis(20), &mut second).await.is_err());
        drop(first);
        assert!(second.await.is_ok());
    }

    #[tokio::test]
    async fn a_stalled_client_loses_its_space_to_an_active_one() {
        let (budget, _dir) = budget(MIB, Duration::from_millis(100));
        let stalled = receive(&budget, &message(3 * MIB)).await;
        tokio::time::sleep(Duration::from_millis(150)).await;
        assert!(receive(&budget, &message(3 * MIB)).await.finish(1).await.is_ok());
        assert!(stalled.finish(1).await.is_err());
    }
}
