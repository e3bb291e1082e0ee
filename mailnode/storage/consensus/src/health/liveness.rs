//! Process liveness: each node sends each peer one small message (a pulse) per interval, for all groups together.
//!
//! Each side opens one stream for its pulses and keeps it open. When a process ends, the operating system closes its
//! sockets at once. If a stream breaks and cannot be reopened because the peer refuses the connection or is
//! unreachable, the process counts as lost, long before any lease expires. Slowness never counts as a loss: silence
//! without an error is left to the leases. A peer that returns with a different incarnation was lost in between.
//!
//! No acknowledgement or read depends on a pulse. A false alarm costs one round of rejected pre-votes.

use std::error::Error;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use quorumail_polling::next_poll;
use quorumail_proto::peer::{PulseEcho, PulseFrame, QuietGroup, QuietGroups};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use crate::health::failover;
use crate::machine::NodeId;
use crate::node_core::Core;
use crate::replica::quiescence;
use crate::transport::link::Link;
use crate::transport::wire::FORMAT;

/// How long opening the stream may take, the connection included.
const OPEN_TIMEOUT: Duration = Duration::from_millis(500);
/// Pause before a stream that could not be opened is tried again.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// Pulses that may wait for the transport. A backlog means that the peer is not reading, so queueing more is pointless.
const QUEUED_PULSES: usize = 4;

/// Why the stream could not be opened.
enum NotOpen {
    /// The peer's host refuses the connection or is unreachable.
    Gone(String),
    /// Any other failure, especially a timeout. It does not prove that the process is gone.
    Unclear(String),
}

/// Keeps a stream of pulses to the peer open. `incarnation` distinguishes this process from earlier ones of the same
/// node.
pub(crate) async fn keep(core: Arc<Core>, incarnation: u64, link: Arc<Link>) {
    let peer = link.peer.id;
    // Whether the peer was alive at the last conclusive attempt.
    let mut present = false;
    let mut was_unreachable = false;
    loop {
        let attempt = open(&core, incarnation, &link).await;
        if std::mem::replace(&mut was_unreachable, attempt.is_err()) && attempt.is_ok() {
            link.health.became_reachable();
        }
        match attempt {
            Ok((frames, echoes, pulses)) => {
                present = true;
                let opened = Instant::now();
                let end = send(&core, &link, frames, echoes, pulses).await;
                tracing::debug!(peer, %end, "pulse stream is down");
                link.clearance.revoke();
                // Reconnect at once to learn whether the peer is alive, but do not spin on a peer that closes every
                // stream.
                if opened.elapsed() > RETRY_PAUSE {
                    continue;
                }
            }
            Err(NotOpen::Gone(reason)) if present => {
                present = false;
                failover::process_lost(&core, peer, &reason);
            }
            Err(NotOpen::Gone(reason) | NotOpen::Unclear(reason)) => {
                tracing::debug!(peer, %reason, "failed to open the pulse stream");
            }
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Builds the pulses of one stream. Lists are sent only when they have changed.
struct PulseBuilder<'a> {
    core: &'a Core,
    incarnation: u64,
    peer: NodeId,
    offers: Option<Vec<QuietGroup>>,
    accepted: Option<Vec<QuietGroup>>,
}

impl PulseBuilder<'_> {
    fn next(&mut self) -> PulseFrame {
        let core = self.core;
        PulseFrame {
            format: FORMAT,
            node: core.config.node,
            incarnation: self.incarnation,
            offers: if_changed(&mut self.offers, quiescence::offers(core, self.peer)),
            accepted: if_changed(&mut self.accepted, quiescence::acceptances(core, self.peer)),
            sync_us: core.disk.sync_us(),
            slow_disk: core.disk.is_slow(),
        }
    }
}

/// The list, unless it is the one that was sent last.
fn if_changed(sent: &mut Option<Vec<QuietGroup>>, now: Vec<QuietGroup>) -> Option<QuietGroups> {
    if sent.as_ref() == Some(&now) {
        return None;
    }
    *sent = Some(now.clone());
    Some(QuietGroups { groups: now })
}

async fn open<'a>(
    core: &'a Core,
    incarnation: u64,
    link: &Link,
) -> Result<(mpsc::Sender<PulseFrame>, Streaming<PulseEcho>, PulseBuilder<'a>), NotOpen> {
    // A dedicated channel, so that no other traffic delays it, and a new one each time, so that the address is resolved
    // again.
    let mut client = link.fresh_client().map_err(NotOpen::Unclear)?;
    let (frames, queue) = mpsc::channel(QUEUED_PULSES);
    // The first pulse goes with the request, so that the receiver knows the sender from the start.
    let mut pulses = PulseBuilder { core, incarnation, peer: link.peer.id, offers: None, accepted: None };
    frames.try_send(pulses.next()).expect("the queue is empty");
    match timeout(OPEN_TIMEOUT, client.pulse(ReceiverStream::new(queue))).await {
        Ok(Ok(answer)) => Ok((frames, answer.into_inner(), pulses)),
        Ok(Err(status)) => {
            let reason = crate::transport::lane::status_text(&status);
            Err(if is_gone(&status) { NotOpen::Gone(reason) } else { NotOpen::Unclear(reason) })
        }
        Err(_) => Err(NotOpen::Unclear(format!("failed to open a stream within {OPEN_TIMEOUT:?}"))),
    }
}

/// Whether the connection was refused or the host is unreachable. A name that no longer resolves proves nothing,
/// because the resolver may be at fault.
fn is_gone(status: &Status) -> bool {
    let mut cause: Option<&(dyn Error + 'static)> = Some(status);
    while let Some(error) = cause {
        if let Some(error) = error.downcast_ref::<io::Error>() {
            return matches!(
                error.kind(),
                io::ErrorKind::ConnectionRefused
                    | io::ErrorKind::HostUnreachable
                    | io::ErrorKind::NetworkUnreachable
            );
        }
        cause = error.source();
    }
    false
}

/// Sends pulses until the stream breaks; returns why it did.
async fn send(
    core: &Core,
    link: &Link,
    frames: mpsc::Sender<PulseFrame>,
    mut echoes: Streaming<PulseEcho>,
    mut pulses: PulseBuilder<'_>,
) -> String {
    // The first pulse went with the request. The next is due within an interval, together with those to other peers.
    let interval = core.config.pulse_interval();
    let mut ticks = tokio::time::interval_at(next_poll(interval) - interval, interval);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
    loop {
        tokio::select! {
            biased;
            _ = ticks.tick() => {}
            () = link.pulse.hurry.notified() => {}
            echo = echoes.message() => match echo {
                Ok(Some(PulseEcho {})) => continue,
                Ok(None) => return "closed by the peer".to_owned(),
                Err(status) => return crate::transport::lane::status_text(&status),
            },
        }
        // Reserve before building, so that an unsent list is not recorded as sent. A full queue means that the peer is
        // not reading, and it misses this pulse.
        match frames.try_reserve() {
            Ok(room) => room.send(pulses.next()),
            Err(mpsc::error::TrySendError::Full(())) => {}
            Err(mpsc::error::TrySendError::Closed(())) => {
                return "the transport closed the stream".to_owned();
            }
        }
    }
}

/// Receives the pulses of one peer until its stream ends. `echoes` is only held, because dropping it ends the response
/// stream.
pub(crate) async fn receive(
    core: Arc<Core>,
    mut frames: Streaming<PulseFrame>,
    echoes: mpsc::Sender<Result<PulseEcho, Status>>,
) {
    loop {
        let frame = tokio::select! {
            biased;
            () = core.stop.cancelled() => return,
            frame = frames.message() => frame,
            () = echoes.closed() => return,
        };
        // The outgoing stream detects a lost peer, so the end of this one needs no handling.
        let Ok(Some(frame)) = frame else { return };
        if frame.format != FORMAT {
            tracing::warn!(
                node = frame.node,
                format = frame.format,
                "received a pulse in an unsupported format"
            );
            return;
        }
        let Some(link) = core.links.get(frame.node) else { return };
        let from = frame.node;
        if link.pulse.hear(frame) {
            failover::process_lost(&core, from, "the peer has restarted");
        }
        quiescence::receive_offers(&core, from, &link.pulse.offers());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::peer_status::PeerPulse;

    #[test]
    fn a_process_that_came_back_is_told_from_one_that_stayed() {
        let pulse = PeerPulse::default();
        assert!(!pulse.is_fresh(Duration::from_secs(1)));
        let frame = |incarnation| PulseFrame { incarnation, ..PulseFrame::default() };
        assert!(!pulse.hear(frame(7)), "the first pulse tells of no restart");
        assert!(!pulse.hear(frame(7)));
        assert!(pulse.is_fresh(Duration::from_secs(1)));
        assert!(pulse.hear(frame(8)));
        assert!(!pulse.hear(frame(8)));
    }

    #[test]
    fn lists_are_kept_until_others_come() {
        let pulse = PeerPulse::default();
        let group = QuietGroup { group: 3, term: 2, index: 9 };
        let accepted = Some(QuietGroups { groups: vec![group] });
        pulse.hear(PulseFrame { accepted, ..PulseFrame::default() });
        pulse.hear(PulseFrame::default());
        assert!(pulse.accepts(&group) && !pulse.accepts(&QuietGroup { index: 10, ..group }));
        pulse.hear(PulseFrame { accepted: Some(QuietGroups::default()), ..PulseFrame::default() });
        assert!(!pulse.accepts(&group));
        let mut sent = None;
        assert!(if_changed(&mut sent, vec![]).is_some(), "a new stream begins with the lists");
        assert!(if_changed(&mut sent, vec![]).is_none());
        assert!(if_changed(&mut sent, vec![group]).is_some());
    }

    #[tokio::test]
    async fn a_refused_connection_is_a_loss_and_silence_is_none() {
        let refused = {
            let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
            listener.local_addr().expect("an address")
        };
        let endpoint =
            tonic::transport::Endpoint::from_shared(format!("http://{refused}")).expect("an endpoint");
        let mut client = crate::transport::lane::client(0, endpoint.connect_lazy());
        let status = client.pulse(tokio_stream::empty()).await.expect_err("nobody listens");
        assert!(is_gone(&status), "{status:?}");
        let silence: Status = Status::from_error(Box::new(io::Error::from(io::ErrorKind::TimedOut)));
        assert!(!is_gone(&silence));
        assert!(!is_gone(&Status::unavailable("for another reason")));
    }
}
