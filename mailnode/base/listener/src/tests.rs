use std::{
    io,
    net::{Ipv6Addr, SocketAddr},
    time::Duration,
};

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpSocket, TcpStream},
    sync::mpsc,
};

use crate::{Accepted, Listener, bind, socket::bind_with};

const V1: &[u8] = b"PROXY TCP4 192.0.2.7 198.51.100.1 4000 25\r\n";
/// Source 192.0.2.7:4000, destination 198.51.100.1:25.
const V2_ADDRESSES: [u8; 12] = [192, 0, 2, 7, 198, 51, 100, 1, 0x0f, 0xa0, 0, 25];

fn v2(command: u8, family: u8, payload: &[u8]) -> Vec<u8> {
    let length = u16::try_from(payload.len()).unwrap().to_be_bytes();
    [ppp::v2::PROTOCOL_PREFIX, &[0x20 | command, family], &length, payload].concat()
}

struct Server {
    address: SocketAddr,
    accepted: mpsc::Receiver<Accepted>,
}

impl Server {
    fn trusting(network: &str, max_pending: usize) -> Self {
        let socket = bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = socket.local_addr().unwrap();
        let mut listener = Listener::new(socket, &[network.parse().unwrap()]);
        listener.max_pending = max_pending;
        let (sender, accepted) = mpsc::channel(16);
        tokio::spawn(async move { while sender.send(listener.accept().await.unwrap()).await.is_ok() {} });
        Self { address, accepted }
    }

    fn new() -> Self {
        Self::trusting("127.0.0.0/8", 64)
    }

    async fn send(&self, bytes: &[u8]) -> TcpStream {
        let mut stream = TcpStream::connect(self.address).await.unwrap();
        stream.set_nodelay(true).unwrap();
        stream.write_all(bytes).await.unwrap();
        stream
    }

    /// Closes `client`, and returns the address, the proxied flag and the bytes of the next accepted connection.
    async fn finish(&mut self, client: TcpStream) -> (String, bool, Vec<u8>) {
        drop(client);
        let mut accepted = self.accepted.recv().await.unwrap();
        let mut rest = Vec::new();
        accepted.stream.read_to_end(&mut rest).await.unwrap();
        (accepted.client.ip().to_string(), accepted.proxied, rest)
    }
}

async fn assert_closed(mut client: TcpStream) {
    assert!(matches!(client.read(&mut [0]).await, Ok(0) | Err(_)));
}

#[tokio::test]
async fn a_header_names_the_client_and_leaves_the_following_bytes() {
    let source: Ipv6Addr = "2001:db8::7".parse().unwrap();
    let ipv6 = [&source.octets()[..], &Ipv6Addr::LOCALHOST.octets(), &[0x0f, 0xa0, 0, 25]].concat();
    let with_tlv = [&V2_ADDRESSES[..], &[0xea, 0, 4], b"vpce"].concat();
    let mut server = Server::new();
    for (header, client) in [
        (V1.to_vec(), "192.0.2.7"),
        (b"PROXY TCP6 2001:db8::7 ::1 4000 25\r\n".to_vec(), "2001:db8::7"),
        (b"PROXY TCP6 ::ffff:192.0.2.7 ::1 4000 25\r\n".to_vec(), "192.0.2.7"),
        (b"PROXY UNKNOWN\r\n".to_vec(), "127.0.0.1"),
        (v2(1, 0x11, &V2_ADDRESSES), "192.0.2.7"),
        (v2(1, 0x11, &with_tlv), "192.0.2.7"),
        (v2(1, 0x21, &ipv6), "2001:db8::7"),
        (v2(0, 0x00, &[]), "127.0.0.1"),
        (v2(0, 0x11, &V2_ADDRESSES), "127.0.0.1"),
    ] {
        // A second header is the client's data, and names nobody.
        let data = b"PROXY TCP4 203.0.113.9 198.51.100.1 1 25\r\n";
        let stream = server.send(&[&header[..], data].concat()).await;
        assert_eq!(server.finish(stream).await, (client.to_owned(), true, data.to_vec()), "{header:?}");
    }
}

#[tokio::test]
async fn a_header_may_arrive_in_pieces() {
    let mut server = Server::new();
    for header in [V1.to_vec(), v2(1, 0x11, &V2_ADDRESSES)] {
        let mut stream = server.send(b"").await;
        for piece in header.chunks(3) {
            stream.write_all(piece).await.unwrap();
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        assert_eq!(server.finish(stream).await, ("192.0.2.7".to_owned(), true, Vec::new()));
    }
}

#[tokio::test]
async fn a_header_from_an_untrusted_peer_is_ordinary_data() {
    let mut server = Server::trusting("10.0.0.0/8", 64);
    let stream = server.send(V1).await;
    assert_eq!(server.finish(stream).await, ("127.0.0.1".to_owned(), false, V1.to_vec()));
}

#[tokio::test]
async fn a_direct_client_in_a_trusted_network_is_served_under_its_own_address() {
    let mut server = Server::new();
    for data in [&b"POST / HTTP/1.1\r\n"[..], b"\x16\x03\x01"] {
        let stream = server.send(data).await;
        assert_eq!(server.finish(stream).await, ("127.0.0.1".to_owned(), false, data.to_vec()));
    }
    let silent = server.send(b"").await;
    let accepted = server.accepted.recv().await.unwrap();
    assert_eq!((accepted.client, accepted.proxied), (silent.local_addr().unwrap(), false));
}

#[tokio::test]
async fn invalid_oversized_and_stalled_headers_are_closed_and_delay_nobody() {
    let mut server = Server::new();
    let stalled = [server.send(b"PRO").await, server.send(&V1[..20]).await];
    drop(server.send(b"").await);
    for header in [
        b"PROXY TCP4 example.org 198.51.100.1 4000 25\r\n".to_vec(),
        b"PROXY TCP4 192.0.2.7 198.51.100.1 4000 25\n".to_vec(),
        [&b"PROXY UNKNOWN "[..], &[b'x'; 200]].concat(),
        v2(7, 0x11, &V2_ADDRESSES),
        v2(1, 0x21, &V2_ADDRESSES),
        v2(1, 0x11, &[0; 5000]),
    ] {
        assert_closed(server.send(&header).await).await;
    }
    let stream = server.send(V1).await;
    assert_eq!(server.finish(stream).await.0, "192.0.2.7");
    for stream in stalled {
        assert_closed(stream).await;
    }
    assert!(server.accepted.try_recv().is_err());
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs the address 127.0.0.2")]
async fn pending_headers_are_bounded_and_do_not_block_other_networks() {
    let mut server = Server::trusting("127.0.0.1/32", 2);
    let _waiting = [server.send(b"PROXY ").await, server.send(b"PROXY ").await];
    assert_closed(server.send(V1).await).await;
    let other = TcpSocket::new_v4().unwrap();
    other.bind("127.0.0.2:0".parse().unwrap()).unwrap();
    let other = other.connect(server.address).await.unwrap();
    assert_eq!(server.finish(other).await.0, "127.0.0.2");
}

#[tokio::test]
async fn the_wildcard_accepts_both_families_and_reports_ipv4_clients_as_ipv4() {
    let socket = bind("[::]:0".parse().unwrap()).unwrap();
    let port = socket.local_addr().unwrap().port();
    let mut listener = Listener::new(socket, &["127.0.0.0/8".parse().unwrap()]);
    let mut client = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    client.write_all(b"PROXY UNKNOWN\r\n").await.unwrap();
    let accepted = listener.accept().await.unwrap();
    assert_eq!((accepted.client, accepted.proxied), (client.local_addr().unwrap(), true));
    // Some containers have no IPv6 loopback address.
    if bind("[::1]:0".parse().unwrap()).is_ok() {
        let client = TcpStream::connect(("::1", port)).await.unwrap();
        assert_eq!(listener.accept().await.unwrap().client, client.local_addr().unwrap());
    }
}

#[test]
fn only_the_wildcard_falls_back_to_ipv4_and_not_when_its_port_is_taken() {
    let bound = |address: &str, error: io::ErrorKind| {
        let open = |address: SocketAddr| if address.is_ipv6() { Err(error.into()) } else { Ok(address) };
        bind_with(address.parse().unwrap(), open).ok().map(|address| address.to_string())
    };
    assert_eq!(bound("[::]:25", io::ErrorKind::Unsupported).as_deref(), Some("0.0.0.0:25"));
    assert_eq!(bound("[::]:25", io::ErrorKind::AddrInUse), None);
    assert_eq!(bound("[::1]:25", io::ErrorKind::Unsupported), None);
}
