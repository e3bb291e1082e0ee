//! The listener's limits, with real connections on loopback.

use axum::{
    body::{Body, Bytes},
    routing::{get, post},
};
use futures::StreamExt as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::*;
use crate::deferred::DeferredRoutes;

const SHORT: Duration = Duration::from_millis(100);
/// Far above every timeout that a test shortens, and below those that it does not.
const DEADLINE: Duration = Duration::from_secs(8);

fn router() -> Router {
    let endless = || futures::stream::repeat(Ok::<_, Infallible>(Bytes::from_static(&[0; 1 << 16])));
    let pausing = || {
        futures::stream::iter(["first", "last"]).then(|text| async move {
            sleep(3 * SHORT).await;
            Ok::<_, Infallible>(text)
        })
    };
    Router::new()
        .route(
            "/",
            get(|ConnectInfo(client): ConnectInfo<SocketAddr>| async move { client.ip().to_string() }),
        )
        .route("/body", post(|body: Bytes| async move { body.len().to_string() }))
        .route("/refuse", post(|| async { StatusCode::PAYLOAD_TOO_LARGE }))
        .route("/endless", get(move || async move { Body::from_stream(endless()) }))
        .route("/pausing", get(move || async move { Body::from_stream(pausing()) }))
}

async fn start(router: Router, limits: Limits) -> (SocketAddr, HttpMetrics) {
    let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, metrics) = (socket.local_addr().unwrap(), HttpMetrics::unexported());
    tokio::spawn(
        Server::new(None, router, limits, metrics.clone()).serve(socket.into(), CancellationToken::new()),
    );
    (address, metrics)
}

async fn send(address: SocketAddr, request: &str) -> TcpStream {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(request.as_bytes()).await.unwrap();
    stream
}

/// All that the server sends until it closes the connection.
async fn rest(mut stream: TcpStream) -> String {
    let mut received = Vec::new();
    let _ = timeout(DEADLINE, stream.read_to_end(&mut received)).await.expect("the connection stays open");
    String::from_utf8(received).unwrap()
}

async fn wait_for_connections(metrics: &HttpMetrics, count: i64) {
    let reached = async {
        while metrics.connections("web").get() != count {
            sleep(SHORT / 10).await;
        }
    };
    timeout(DEADLINE, reached).await.expect("the number of connections is not reached");
}

#[tokio::test]
async fn a_connection_past_the_limit_of_its_address_is_closed_until_another_ends() {
    let (address, metrics) = start(router(), Limits { connections_per_address: 1, ..Limits::WEBMAIL }).await;
    let first = send(address, "").await;
    wait_for_connections(&metrics, 1).await;
    assert_eq!(rest(send(address, "").await).await, "");
    drop(first);
    wait_for_connections(&metrics, 0).await;
    assert!(rest(send(address, "GET / HTTP/1.0\r\n\r\n").await).await.ends_with("127.0.0.1"));
}

#[tokio::test]
async fn a_proxy_may_use_every_connection_and_further_ones_wait_or_are_closed() {
    for waits_when_full in [true, false] {
        let limits =
            Limits { connections: 2, connections_per_address: 1, waits_when_full, ..Limits::CONSOLE };
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, metrics) = (socket.local_addr().unwrap(), HttpMetrics::unexported());
        let server =
            Server::new(None, router(), limits, metrics.clone()).with_proxies(vec![address.ip().into()]);
        tokio::spawn(server.serve(socket.into(), CancellationToken::new()));
        let open = (send(address, "").await, send(address, "").await);
        wait_for_connections(&metrics, 2).await;
        let mut third = send(address, "GET / HTTP/1.0\r\n\r\n").await;
        if waits_when_full {
            assert!(timeout(SHORT, third.read_u8()).await.is_err());
            drop(open);
        }
        assert_eq!(rest(third).await.ends_with("127.0.0.1"), waits_when_full);
    }
}

#[tokio::test]
async fn a_connection_ends_after_its_lifetime_even_during_a_response() {
    let (address, metrics) = start(router(), Limits { lifetime: 5 * SHORT, ..Limits::CONSOLE }).await;
    let mut reader = send(address, "GET /endless HTTP/1.1\r\n\r\n").await;
    reader.read_u8().await.unwrap();
    wait_for_connections(&metrics, 0).await;
}

#[tokio::test]
async fn silent_and_idle_connections_are_closed() {
    let (address, _) = start(router(), Limits { handshake_timeout: SHORT, ..Limits::WEBMAIL }).await;
    assert_eq!(rest(send(address, "GET / HT").await).await, "");
    let (address, _) = start(router(), Limits { idle_timeout: 5 * SHORT, ..Limits::WEBMAIL }).await;
    assert!(rest(send(address, "GET / HTTP/1.1\r\n\r\n").await).await.starts_with("HTTP/1.1 200"));
}

#[tokio::test]
async fn a_response_may_pause_for_longer_than_every_timeout() {
    let limits = Limits {
        handshake_timeout: 2 * SHORT,
        idle_timeout: 2 * SHORT,
        stall_timeout: SHORT,
        ..Limits::WEBMAIL
    };
    let (address, _) = start(router(), limits).await;
    assert!(rest(send(address, "GET /pausing HTTP/1.1\r\n\r\n").await).await.contains("last"));
}

#[tokio::test]
async fn a_client_that_stops_sending_or_reading_is_disconnected() {
    let (address, metrics) = start(router(), Limits { stall_timeout: 3 * SHORT, ..Limits::WEBMAIL }).await;
    let sender = send(address, "POST /body HTTP/1.1\r\nContent-Length: 9\r\n\r\nhalf").await;
    assert!(rest(sender).await.starts_with("HTTP/1.1 400"));
    let mut reader = send(address, "GET /endless HTTP/1.1\r\n\r\n").await;
    reader.read_u8().await.unwrap();
    wait_for_connections(&metrics, 0).await;
}

#[tokio::test]
async fn a_refusal_reaches_a_client_that_is_still_sending() {
    let (address, _) = start(router(), Limits::WEBMAIL).await;
    let body = vec![0; 16 << 20];
    let head = format!("POST /refuse HTTP/1.1\r\nContent-Length: {}\r\n\r\n", body.len());
    let mut stream = send(address, &head).await;
    stream.write_all(&body).await.unwrap();
    assert!(rest(stream).await.starts_with("HTTP/1.1 413"));
}

#[tokio::test]
async fn deferred_routes_are_served_only_between_opening_and_stopping() {
    let (deferred, stop) = (Arc::<DeferredRoutes>::default(), CancellationToken::new());
    let (address, _) = start(Arc::clone(&deferred).behind(Router::new()), Limits::WEBMAIL).await;
    // A 503 closes the connection although the client would keep it.
    assert!(rest(send(address, "GET / HTTP/1.1\r\n\r\n").await).await.starts_with("HTTP/1.1 503"));
    deferred.open(router(), stop.clone());
    assert!(rest(send(address, "GET / HTTP/1.0\r\n\r\n").await).await.ends_with("127.0.0.1"));
    stop.cancel();
    assert!(rest(send(address, "GET / HTTP/1.1\r\n\r\n").await).await.starts_with("HTTP/1.1 503"));
}
