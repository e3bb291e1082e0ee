//! COMPRESS=DEFLATE, and input at the limits of a command.

use std::io::Write as _;

use flate2::{
    Compression,
    write::{DeflateDecoder, DeflateEncoder},
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::testkit::{Client, Server};

struct Compressed {
    client: Client,
    encoder: DeflateEncoder<Vec<u8>>,
    decoder: DeflateDecoder<Vec<u8>>,
    /// Compressed octets received.
    received: usize,
}

impl Compressed {
    async fn start(server: &Server) -> Self {
        let mut client = server.inbox().await;
        client.ok("COMPRESS DEFLATE").await;
        let encoder = DeflateEncoder::new(Vec::new(), Compression::default());
        Self { client, encoder, decoder: DeflateDecoder::new(Vec::new()), received: 0 }
    }

    async fn send(&mut self, text: &str) {
        self.encoder.write_all(text.as_bytes()).unwrap();
        self.encoder.flush().unwrap();
        let compressed = std::mem::take(self.encoder.get_mut());
        // The server may close the connection before it has read a bomb to its end.
        drop(self.client.stream.write_all(&compressed).await);
    }

    /// Reads until `expected` has arrived, and returns all that did.
    async fn expect(&mut self, expected: &str) -> String {
        let mut buffer = vec![0; 65536];
        while !String::from_utf8_lossy(self.decoder.get_ref()).contains(expected) {
            let read = tokio::time::timeout(
                std::time::Duration::from_secs(30),
                self.client.stream.read(&mut buffer),
            );
            let len = read.await.unwrap().unwrap();
            assert!(len > 0, "closed before {expected}");
            self.received += len;
            self.decoder.write_all(&buffer[..len]).unwrap();
            self.decoder.flush().unwrap();
        }
        String::from_utf8(std::mem::take(self.decoder.get_mut())).unwrap()
    }
}

#[tokio::test]
async fn a_session_goes_on_compressed() {
    let server = Server::start().await;
    assert!(server.connect().await.refused("COMPRESS DEFLATE").await.starts_with("BAD"));
    assert!(server.login().await.refused("COMPRESS GZIP").await.starts_with("BAD"));
    let mut client = Compressed::start(&server).await;
    // Near the largest message, and as compressible as a message gets. Each command has its own allowance.
    let body = format!("Subject: a\r\n\r\n{}", "A".repeat(990_000));
    for _ in 0..4 {
        client.send(&format!("a APPEND INBOX {{{}+}}\r\n{body}\r\n", body.len())).await;
        client.expect("a OK").await;
    }
    client.send("b FETCH 1 BODY.PEEK[]\r\nc COMPRESS DEFLATE\r\n").await;
    assert!(client.expect("c NO [COMPRESSIONACTIVE]").await.contains(&body));
    assert!(client.received < body.len() / 20, "{}", client.received);

    client.send("d IDLE\r\n").await;
    client.expect("+ idling").await;
    server.login().await.append("INBOX", "", "Subject: b\r\n\r\n").await;
    client.expect("* 5 EXISTS").await;
    client.send("DONE\r\ne LOGOUT\r\n").await;
    assert!(client.expect("e OK").await.contains("d OK"));
}

#[tokio::test]
async fn a_compression_bomb_or_garbage_ends_only_its_own_connection() {
    let server = Server::start().await;
    let mut bomb = Compressed::start(&server).await;
    bomb.send(&format!("a SEARCH TEXT {}", "x".repeat(3 << 20))).await;
    assert!(bomb.expect("* BYE [LIMIT]").await.starts_with("a BAD command too long"));

    let mut garbage = Compressed::start(&server).await;
    garbage.client.send(b"\xff\xff\xff\xff").await;
    garbage.expect("* BYE [PARSE]").await;
    server.inbox().await.ok("NOOP").await;
}

#[tokio::test]
async fn huge_sets_and_deep_nesting_cost_no_more_than_their_text() {
    let server = Server::start().await;
    let mut client = server.inbox().await;
    client.append("INBOX", "", "Subject: a\r\n\r\n").await;
    client.ok("ENABLE QRESYNC").await;
    let huge = ["1:4294967295"; 4000].join(",");
    assert_eq!(client.ok(&format!("UID FETCH {huge} UID")).await, ["* 1 FETCH (UID 1)"]);
    assert_eq!(client.ok(&format!("SEARCH {huge}")).await, ["* SEARCH 1"]);
    client.ok(&format!("UID FETCH {huge} UID (CHANGEDSINCE 1 VANISHED)")).await;
    let deep = "(".repeat(30_000);
    for command in [
        format!("FETCH {huge} UID"),
        format!("UID FETCH {huge},{huge} UID"),
        "UID FETCH 4294967296 UID".to_owned(),
        format!("SEARCH {deep}ALL{}", ")".repeat(30_000)),
        format!("SEARCH {}ALL", "NOT ".repeat(15_000)),
        format!("FETCH 1 {deep}"),
        format!("LIST {deep}"),
        format!("SELECT INBOX {deep}"),
        "SELECT INBOX (QRESYNC (1 1 1:9 (1:4294967295 1)))".to_owned(),
    ] {
        assert!(client.refused(&command).await.starts_with("BAD"), "{}", &command[..20]);
    }
    client.ok("NOOP").await;
}
