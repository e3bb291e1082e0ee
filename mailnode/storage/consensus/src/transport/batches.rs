//! Collects the messages that are ready in a queue into batches.
//!
//! A message costs the transport about the same whatever its size: a frame, a TLS record, system calls on both sides,
//! and task wake-ups. With many groups most messages are small. So the stream yields once before it returns a batch,
//! which lets runnable tasks add to it. On an idle node that takes no time.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::Stream;
use quorumail_proto::peer::{LaneFrame, LaneReply, forward_reply, lane_frame, lane_reply};
use tokio::sync::mpsc;

use crate::metrics::Counters;

/// A batch of this many bytes takes no further message, so that one retained message does not keep a large batch in
/// memory. A larger message is the last of its batch.
const BATCH_BYTES: usize = 64 << 10;
/// Messages in a batch.
const BATCH_MESSAGES: usize = 256;

/// How many bytes a message takes, roughly.
pub(crate) trait Weight {
    fn weight(&self) -> usize;
}

impl Weight for LaneFrame {
    fn weight(&self) -> usize {
        match &self.request {
            Some(lane_frame::Request::Append(append) | lane_frame::Request::Heartbeat(append)) => {
                append.head.len() + append.commands.iter().map(bytes::Bytes::len).sum::<usize>()
            }
            Some(lane_frame::Request::Forward(forward)) => forward.payload.len(),
            Some(lane_frame::Request::End(_)) | None => 0,
        }
    }
}

impl Weight for LaneReply {
    fn weight(&self) -> usize {
        match &self.answer {
            Some(lane_reply::Answer::Append(answer)) => answer.payload.len(),
            Some(lane_reply::Answer::Forward(reply)) => match &reply.outcome {
                Some(forward_reply::Outcome::Answer(answer)) => answer.len(),
                _ => 0,
            },
            Some(lane_reply::Answer::Closed(_)) | None => 0,
        }
    }
}

/// The messages of a queue in batches, none of them empty; ends with the queue.
pub(crate) struct Batches<T> {
    queue: mpsc::Receiver<T>,
    batch: Vec<T>,
    bytes: usize,
    has_yielded: bool,
    counters: Option<Arc<Counters>>,
}

impl<T: Weight> Batches<T> {
    pub(crate) fn new(queue: mpsc::Receiver<T>) -> Batches<T> {
        Batches { queue, batch: Vec::new(), bytes: 0, has_yielded: false, counters: None }
    }

    /// Counts the batches and their messages as sent.
    pub(crate) fn counted(self, counters: Arc<Counters>) -> Batches<T> {
        Batches { counters: Some(counters), ..self }
    }

    fn is_full(&self) -> bool {
        self.bytes >= BATCH_BYTES || self.batch.len() >= BATCH_MESSAGES
    }
}

impl<T: Weight + Unpin> Stream for Batches<T> {
    type Item = Vec<T>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Vec<T>>> {
        let mut ended = false;
        while !self.is_full() && !ended {
            match self.queue.poll_recv(context) {
                Poll::Ready(Some(message)) => {
                    self.bytes += message.weight();
                    self.batch.push(message);
                }
                Poll::Ready(None) => ended = true,
                Poll::Pending if self.batch.is_empty() => return Poll::Pending,
                Poll::Pending if !self.has_yielded => {
                    self.has_yielded = true;
                    // On a strand, the task then follows all others that are ready.
                    context.waker().wake_by_ref();
                    return Poll::Pending;
                }
                Poll::Pending => break,
            }
        }
        (self.bytes, self.has_yielded) = (0, false);
        let batch = std::mem::take(&mut self.batch);
        if batch.is_empty() {
            return Poll::Ready(None);
        }
        if let Some(counters) = &self.counters {
            counters.batch_sent(batch.len());
        }
        Poll::Ready(Some(batch))
    }
}

#[cfg(test)]
mod tests {
    use futures::StreamExt;

    use super::*;
    use crate::strand::Strand;

    impl Weight for usize {
        fn weight(&self) -> usize {
            *self
        }
    }

    #[tokio::test]
    async fn what_is_ready_at_the_same_time_goes_together_and_in_order() {
        let (sender, queue) = mpsc::channel(8);
        let counters = Arc::new(Counters::default());
        let mut batches = Batches::new(queue).counted(counters.clone());
        for message in 1..=3 {
            sender.send(message).await.unwrap();
        }
        assert_eq!(batches.next().await, Some(vec![1, 2, 3]));
        // Queued by a task that runs only once the stream has yielded.
        sender.send(4).await.unwrap();
        let other = sender.clone();
        let strand = Strand::default();
        let taking = strand.spawn(async move { (batches.next().await, batches) });
        let later = strand.spawn(async move { other.send(5).await });
        let (batch, mut batches) = taking.await.unwrap();
        assert_eq!(batch, Some(vec![4, 5]));
        later.await.unwrap().unwrap();
        sender.send(6).await.unwrap();
        drop(sender);
        assert_eq!(batches.next().await, Some(vec![6]));
        assert_eq!(batches.next().await, None);
        let metrics = counters.peer_traffic();
        assert_eq!((metrics.peer_frames_sent, metrics.peer_batches_sent), (6, 3));
    }

    #[tokio::test]
    async fn batches_are_bounded_in_bytes_and_number() {
        let (sender, queue) = mpsc::channel(2 * BATCH_MESSAGES);
        let mut batches = Batches::new(queue);
        for message in [BATCH_BYTES - 1, 10 * BATCH_BYTES, 7, BATCH_BYTES] {
            sender.send(message).await.unwrap();
        }
        assert_eq!(batches.next().await, Some(vec![BATCH_BYTES - 1, 10 * BATCH_BYTES]));
        assert_eq!(batches.next().await, Some(vec![7, BATCH_BYTES]));
        for _ in 0..=BATCH_MESSAGES {
            sender.send(0).await.unwrap();
        }
        drop(sender);
        // The runtime may end a batch sooner: a task that has used up its budget yields too.
        let sizes: Vec<usize> = batches.map(|batch| batch.len()).collect().await;
        assert_eq!(sizes.iter().sum::<usize>(), BATCH_MESSAGES + 1);
        assert!(sizes.iter().all(|size| *size <= BATCH_MESSAGES), "{sizes:?}");
    }
}
