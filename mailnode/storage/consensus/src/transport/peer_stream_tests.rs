//! Tests of the peer stream's framing, limits and keepalives, on in-memory connections and a paused clock.

use quorumail_proto::peer::{Append, EndOfSession, ForwardReply, ForwardRequest, LaneFrame, LaneReply};
use tokio::io::{DuplexStream, duplex};
use tokio::time::sleep;

use super::*;

const MINUTE: Duration = Duration::from_secs(60);

/// Starts one end, which sends these batches and then stays open.
fn end<B: Batch + Unpin>(connection: DuplexStream, batches: Vec<B>) -> (Incoming<B>, Sending) {
    start(Box::new(connection), futures::stream::iter(batches).chain(futures::stream::pending()))
}

/// Receives until the stream ends, and returns the reason.
async fn run((mut incoming, mut sending): (Incoming<LaneFrames>, Sending)) -> String {
    loop {
        tokio::select! {
            reason = &mut sending => return reason,
            Some(batch) = incoming.next() => {
                if let Err(reason) = batch {
                    return reason;
                }
            }
        }
    }
}

fn payload(length: usize) -> Bytes {
    (0..length).map(|at| (at % 251) as u8).collect()
}

fn frames(requests: Vec<lane_frame::Request>) -> LaneFrames {
    let frame = |(request, session)| LaneFrame { session, request: Some(request) };
    LaneFrames { frames: requests.into_iter().zip(1u64..).map(frame).collect() }
}

fn append(lengths: &[usize]) -> Append {
    let commands = lengths.iter().copied().map(payload).collect();
    Append { group: 3, format: 2, head: Bytes::from_static(b"head"), commands }
}

fn forward(length: usize) -> lane_frame::Request {
    lane_frame::Request::Forward(ForwardRequest {
        group: 1,
        kind: 1,
        payload: payload(length),
        timeout_ms: 9,
    })
}

/// The bytes that a batch is sent as.
async fn encoded(batch: LaneFrames) -> Vec<u8> {
    let (near, mut far) = duplex(1 << 20);
    let (incoming, sending) = start::<LaneFrames, _, _>(Box::new(near), futures::stream::iter([batch]));
    assert_eq!(sending.await, "closed by this node");
    drop(incoming);
    let mut bytes = Vec::new();
    far.read_to_end(&mut bytes).await.unwrap();
    bytes
}

/// The first item of a stream that consists of these bytes.
async fn decoded(bytes: &[u8]) -> Result<LaneFrames, String> {
    let (near, mut far) = duplex(1 << 20);
    far.write_all(bytes).await.unwrap();
    drop(far);
    end::<LaneFrames>(near, Vec::new()).0.next().await.unwrap()
}

async fn assert_round_trip<B: Batch + Unpin + Clone + PartialEq>(batches: Vec<B>) {
    // Small, so that reads and writes are partial.
    let (near, far) = duplex(1000);
    let _sender = tokio::spawn(end(near, batches.clone()).1);
    let (mut incoming, _sending) = end::<B>(far, Vec::new());
    for batch in batches {
        assert!(incoming.next().await == Some(Ok(batch)), "a batch has changed");
    }
}

#[tokio::test(start_paused = true)]
async fn batches_arrive_unchanged_and_in_order() {
    assert_round_trip(vec![
        frames(vec![
            lane_frame::Request::Append(append(&[0, 7, 3 * WRITE_BUFFER_BYTES, 0, 9000])),
            forward(0),
            lane_frame::Request::End(EndOfSession {}),
            lane_frame::Request::Heartbeat(append(&[])),
            forward(WRITE_BUFFER_BYTES),
        ]),
        frames(vec![lane_frame::Request::Append(append(&[8 << 10; 100]))]),
    ])
    .await;
    let reply = |outcome| lane_reply::Answer::Forward(ForwardReply { outcome: Some(outcome) });
    let answers = [
        reply(forward_reply::Outcome::Answer(Bytes::new())),
        reply(forward_reply::Outcome::Unavailable("busy".into())),
        reply(forward_reply::Outcome::Answer(payload(2 * WRITE_BUFFER_BYTES))),
        lane_reply::Answer::Closed("gone".into()),
    ];
    let replies = answers.map(|answer| LaneReply { session: 4, answer: Some(answer) }).to_vec();
    assert_round_trip(vec![LaneReplies { replies }]).await;
}

#[tokio::test(start_paused = true)]
async fn the_encoding_is_pinned() {
    let message = [0x0a, 10, 0x08, 1, 0x22, 6, 0x08, 1, 0x10, 1, 0x20, 9];
    let expected = [&[12u8, 0, 0, 0][..], &message[..], &[3, 0, 0, 0, 0, 1, 2][..]].concat();
    assert_eq!(encoded(frames(vec![forward(3)])).await, expected);
    assert_eq!(encoded(LaneFrames::default()).await, [0u8; 4]);
}

#[tokio::test(start_paused = true)]
async fn truncated_oversized_and_malformed_batches_end_the_stream() {
    let batch = frames(vec![forward(3)]);
    let bytes = encoded(batch.clone()).await;
    assert_eq!(decoded(&bytes).await, Ok(batch));
    for length in 0..bytes.len() {
        assert_eq!(decoded(&bytes[..length]).await.unwrap_err(), "closed by the peer", "{length} bytes");
    }
    let limit = u32::try_from(MAX_MESSAGE_BYTES).unwrap();
    // The second is within the limit on its own, but not together with its message.
    for oversized in
        [u32::MAX.to_le_bytes().to_vec(), [&bytes[..16], &(limit - 8).to_le_bytes()[..]].concat()]
    {
        let reason = decoded(&oversized).await.unwrap_err();
        assert!(reason.contains("a batch is larger than"), "{reason}");
    }
    let reason = decoded(&[2, 0, 0, 0, 0xff, 0xff]).await.unwrap_err();
    assert!(reason.starts_with("failed to receive"), "{reason}");
}

#[tokio::test(start_paused = true)]
async fn a_greeting_for_another_node_is_refused_by_both_sides() {
    for (wanted, accepted) in [(2, true), (5, false)] {
        let (near, far) = duplex(64);
        let mut near: Box<dyn PeerConnection> = Box::new(near);
        let mut far: Box<dyn PeerConnection> = Box::new(far);
        let (client, server) = tokio::join!(greet(&mut near, wanted), greet(&mut far, 2));
        assert_eq!((client.is_ok(), server.is_ok()), (accepted, accepted), "{client:?}, {server:?}");
    }
    let (near, _silent) = duplex(64);
    let mut near: Box<dyn PeerConnection> = Box::new(near);
    assert!(greet(&mut near, 2).await.unwrap_err().contains("no greeting"));
}

#[tokio::test(start_paused = true)]
async fn an_idle_stream_stays_open() {
    let (near, far) = duplex(64);
    let both = futures::future::select(run(end(near, Vec::new())).boxed(), run(end(far, Vec::new())).boxed());
    assert!(timeout(MINUTE, both).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_hung_peer_is_detected_within_five_seconds_even_during_a_blocked_write() {
    for batches in [Vec::new(), vec![frames(vec![forward(1 << 20)])]] {
        let (near, mut hung) = duplex(1000);
        hung.write_all(&[0; 4]).await.unwrap();
        let reason = timeout(Duration::from_millis(5100), run(end(near, batches))).await.unwrap();
        assert!(reason.contains("silent"), "{reason}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_transfer_is_not_silence() {
    let batch = frames(vec![forward(100)]);
    let bytes = encoded(batch.clone()).await;
    let (near, mut far) = duplex(1 << 20);
    let _sender = tokio::spawn(async move {
        for piece in bytes.chunks(4) {
            sleep(Duration::from_secs(2)).await;
            far.write_all(piece).await.unwrap();
        }
        far
    });
    let (mut incoming, sending) = end::<LaneFrames>(near, Vec::new());
    tokio::select! {
        reason = sending => panic!("{reason}"),
        received = incoming.next() => assert_eq!(received, Some(Ok(batch))),
    }
}

#[tokio::test(start_paused = true)]
async fn back_pressure_keeps_the_stream_open_until_the_peer_stops_reading() {
    let (near, far) = duplex(64);
    let peer = run(end(far, vec![frames(vec![forward(1 << 20)])]));
    let (_unread, mut sending) = end::<LaneFrames>(near, Vec::new());
    tokio::pin!(peer);
    tokio::select! {
        reason = &mut sending => panic!("the receiver gave up: {reason}"),
        reason = &mut peer => panic!("the sender gave up: {reason}"),
        () = sleep(MINUTE) => {}
    }
    // The peer is no longer polled, so the keepalives fill the connection.
    assert!(timeout(MINUTE, sending).await.unwrap().contains("silent"));
}
