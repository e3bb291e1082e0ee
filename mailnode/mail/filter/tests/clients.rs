//! The clients against scripted servers on loopback. tests/e2e/test_filters.py uses the real filters.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use quorumail_filter::{Action, Error, Filters, Health, Report, Selection, Session, SmtpReply};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
};

const MESSAGE: &str =
    "From: a@b.test\r\nX-Spam-Flag: NO\r\nSubject: one\r\n\ttwo\r\nX-A: 1\r\nX-A: 2\r\n\r\ntext\r\n";
const KINDS: [&str; 4] = ["rspamd", "clamav", "spamassassin", "milters"];

/// Serves each connection with `handler`, and returns the address.
async fn serve<F>(handler: impl Fn(TcpStream) -> F + Send + 'static) -> String
where
    F: Future<Output = std::io::Result<()>> + Send + 'static,
{
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("a bound port").to_string();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(handler(stream));
        }
    });
    address
}

/// Sends `reply` after the start of the request, and reads on until the client closes.
async fn replying(reply: impl Into<Bytes>) -> String {
    let reply = reply.into();
    serve(move |mut stream| {
        let reply = reply.clone();
        async move {
            stream.read_u8().await?;
            stream.write_all(&reply).await?;
            stream.shutdown().await?;
            tokio::io::copy(&mut stream, &mut tokio::io::sink()).await.map(drop)
        }
    })
    .await
}

fn configured(yaml: &str) -> Filters {
    Filters::new(&serde_yaml::from_str(yaml).expect("a valid section"), Default::default()).expect("a client")
}

fn one(kind: &str, address: &str, timeout: &str) -> Filters {
    let entry = format!("address: '{address}', timeout: {timeout}");
    match kind {
        "milters" => configured(&format!("milters: [{{name: m, {entry}}}]")),
        _ => configured(&format!("{kind}: {{{entry}}}")),
    }
}

fn session() -> Session {
    Session {
        queue_id: "id1".to_owned(),
        hostname: "mx.example.org".to_owned(),
        client: "::ffff:192.0.2.1".parse().expect("an address"),
        helo: "client.test".to_owned(),
        user: None,
        sender: "a@b.test".to_owned(),
        recipients: vec!["c@example.org".to_owned()],
        received: String::new(),
    }
}

async fn run(filters: &Filters) -> Report {
    filters.run(&session(), &MESSAGE.into(), Selection::All).await
}

fn packet(content: &[u8]) -> Vec<u8> {
    [&(content.len() as u32).to_be_bytes(), content].concat()
}

/// A milter that replies to `command` with `replies` and otherwise continues. Returns the packets that it gets.
async fn milter(command: u8, replies: &[&[u8]]) -> (String, Arc<Mutex<Vec<String>>>) {
    let replies: Bytes = replies.iter().flat_map(|reply| packet(reply)).collect();
    let packets = Arc::new(Mutex::new(Vec::new()));
    let log = Arc::clone(&packets);
    let address = serve(move |mut stream| {
        let (replies, log) = (replies.clone(), Arc::clone(&log));
        async move {
            loop {
                let mut data = vec![0; stream.read_u32().await? as usize];
                stream.read_exact(&mut data).await?;
                log.lock().push(String::from_utf8_lossy(&data).replace('\0', "|"));
                match data[0] {
                    b'O' => stream.write_all(&packet(b"O\0\0\0\x06\0\0\x01\xff\0\0\0\0")).await?,
                    b'D' | b'Q' => {}
                    step if step == command => stream.write_all(&replies).await?,
                    _ => stream.write_all(&packet(b"c")).await?,
                }
            }
        }
    });
    (address.await, packets)
}

#[tokio::test]
async fn garbage_or_a_closed_connection_is_an_error_and_never_a_verdict() {
    let replies: [&[u8]; 7] = [
        b"",
        b"\xff\x00\x1b[2J garbage\r\n\r\n",
        b"stream: Can't allocate memory ERROR\0",
        b"SPAMD/1.1 0 EX_OK\r\nSpam: True ; NaN / 5.0\r\n\r\n",
        b"SPAMD/1.0 74 EX_IOERR\r\n",
        b"HTTP/1.1 200 OK\r\n\r\n{\"error\": \"no\"}",
        b"HTTP/1.1 500 No\r\n\r\n{\"action\": \"no action\", \"score\": 0}",
    ];
    for reply in replies {
        let address = replying(reply).await;
        for kind in KINDS {
            let report = run(&one(kind, &address, "60s")).await;
            let error = report.outcomes[0].result.as_ref().expect_err(kind);
            assert!(!matches!(error, Error::Timeout(_) | Error::TooLarge(_)), "{kind}: {error}");
            assert!(!error.to_string().contains(char::is_control), "{kind}: {error:?}");
        }
    }
}

#[tokio::test]
async fn an_endless_reply_is_cut_off() {
    let address = serve(|mut stream| async move {
        stream.read_u8().await?;
        stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
        loop {
            stream.write_all(&[b'x'; 16384]).await?;
        }
    })
    .await;
    for kind in KINDS {
        let report = run(&one(kind, &address, "60s")).await;
        assert!(matches!(report.outcomes[0].result, Err(Error::Protocol(_))), "{report:?}");
    }
}

#[tokio::test]
async fn a_silent_filter_times_out() {
    let address = serve(|stream| async move {
        let _open = stream;
        std::future::pending().await
    })
    .await;
    for kind in KINDS {
        let report = run(&one(kind, &address, "100ms")).await;
        assert!(matches!(report.outcomes[0].result, Err(Error::Timeout(_))), "{report:?}");
    }
}

#[tokio::test]
async fn scans_beyond_the_connection_limit_wait_their_turn() {
    let (open, most) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    let peak = Arc::clone(&most);
    let address = serve(move |mut stream| {
        let (open, peak) = (Arc::clone(&open), Arc::clone(&peak));
        async move {
            peak.fetch_max(open.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
            stream.read_exact(&mut [0; 18 + MESSAGE.len()]).await?;
            tokio::time::sleep(Duration::from_millis(100)).await;
            open.fetch_sub(1, Ordering::SeqCst);
            stream.write_all(b"stream: OK\0").await
        }
    })
    .await;
    let filters = one("clamav", &address, "60s");
    let reports = futures::future::join_all((0..100).map(|_| run(&filters))).await;
    assert!(reports.iter().all(|report| report.outcomes[0].verdict() == "clean"));
    assert!((2..=32).contains(&most.load(Ordering::SeqCst)), "{most:?}");
}

#[tokio::test]
async fn the_size_limits_of_clamd_are_neither_malware_nor_an_outage() {
    for reply in
        ["INSTREAM size limit exceeded. ERROR\0", "stream: Heuristics.Limits.Exceeded.MaxFiles FOUND\0"]
    {
        let filters = one("clamav", &replying(reply).await, "60s");
        let report = filters.run(&session(), &vec![b'x'; 20 << 20].into(), Selection::All).await;
        assert_eq!(report.outcomes[0].verdict(), "too_large", "{:?}", report.outcomes);
    }
}

#[tokio::test]
async fn a_milter_sees_the_whole_session() {
    let (address, packets) = milter(b'E', &[b"a"]).await;
    let session = Session { user: Some("a@example.org".to_owned()), ..session() };
    one("milters", &address, "60s").run(&session, &MESSAGE.into(), Selection::All).await;
    let packets = packets.lock();
    let steps: Vec<&str> =
        packets[1..].iter().map(String::as_str).filter(|p| !p.starts_with(['D', 'Q'])).collect();
    let envelope = ["C[192.0.2.1]|4||192.0.2.1|", "Hclient.test|", "M<a@b.test>|", "R<c@example.org>|", "T"];
    let header = ["LFrom|a@b.test|", "LX-Spam-Flag|NO|", "LSubject|one\n\ttwo|", "LX-A|1|", "LX-A|2|"];
    assert_eq!(steps, [&envelope[..], &header, &["N", "Btext\r\n", "E"]].concat());
    let macros = "DMi|id1|{mail_addr}|a@b.test|{auth_type}|PLAIN|{auth_authen}|a@example.org|";
    assert!(packets.iter().any(|packet| packet == macros), "{packets:?}");
}

#[tokio::test]
async fn milters_edit_the_message_in_turn_and_only_their_verdict_fields_remain() {
    let edits: [&[u8]; 10] = [
        b"p",
        b"hX-Spam-Flag\0YES\0",
        b"i\0\0\0\0X-First\0a\nBcc: b\n\n\tc\0",
        b"m\0\0\0\x02x-a\0\0",
        b"m\0\0\0\x01Subject\0new\0",
        b"m\0\0\0\x01X-New\0n\0",
        b"bnew\nbo",
        b"bdy",
        b"qsuspicious\0",
        b"c",
    ];
    let (first, _) = milter(b'E', &edits).await;
    let (second, packets) = milter(b'E', &[b"a"]).await;
    let report = run(&configured(&format!(
        "milters: [{{name: a, address: '{first}'}}, {{name: b, address: '{second}'}}]"
    )))
    .await;
    let expected = "X-First: a\r\n\tBcc: b\r\n\tc\r\nFrom: a@b.test\r\nSubject: new\r\nX-A: 1\r\nX-Spam-Flag: YES\r\n\
                    X-New: n\r\n\r\nnew\r\nbody\r\n";
    assert_eq!(report.message, expected);
    assert_eq!(report.outcomes.iter().map(|one| one.verdict()).collect::<Vec<_>>(), ["quarantine", "clean"]);
    assert!(packets.lock().iter().any(|packet| packet == "LSubject|new|"));
}

#[tokio::test]
async fn a_milter_decides_at_any_step() {
    let reply = |code, status, text: &str| Action::Reply(SmtpReply { code, status, text: text.to_owned() });
    let cases: [(u8, &[u8], Action); 6] = [
        (b'C', b"a", Action::Clean),
        (b'M', b"t", reply(451, (7, 1), "")),
        (b'R', b"y550 5.1.1 not here\0", reply(550, (1, 1), "not here")),
        (b'L', b"d", Action::Discard),
        (b'B', b"s", Action::Clean),
        (b'E', b"r", reply(550, (7, 1), "")),
    ];
    for (step, packet, action) in cases {
        let report = run(&one("milters", &milter(step, &[packet]).await.0, "60s")).await;
        assert_eq!(report.outcomes[0].result.as_ref().unwrap().action, action);
    }
}

#[tokio::test]
async fn a_milter_that_fails_changes_nothing() {
    let (header, large): (&[u8], _) = (b"hX-B\0b\0", [b'b'; 60_000]);
    for replies in
        [vec![header, b"+<x@y.test>\0", b"a"], vec![header, b"Z"], vec![&large; 30], vec![header; 10_001]]
    {
        let report = run(&one("milters", &milter(b'E', &replies).await.0, "60s")).await;
        assert!(
            matches!(report.outcomes[0].result, Err(Error::Protocol(_) | Error::Failed(_))),
            "{report:?}"
        );
        assert_eq!(report.message, MESSAGE.replace("X-Spam-Flag: NO\r\n", ""));
    }
}

#[tokio::test]
async fn a_message_that_no_filter_sees_is_unchanged() {
    let (address, packets) = milter(b'E', &[b"r"]).await;
    let report =
        run(&configured(&format!("milters: [{{name: m, address: '{address}', mail: Submission}}]"))).await;
    assert!(report.outcomes.is_empty() && packets.lock().is_empty());
    assert_eq!(report.message, MESSAGE);
}

#[tokio::test]
async fn training_tolerates_known_messages_and_keeps_the_password_out_of_errors() {
    let password = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(password.path(), "hunter2\n").unwrap();
    for (reply, succeeds) in [
        ("HTTP/1.1 404 No\r\n\r\n{\"error\":\"<1@x> has been already learned as spam, ignore it\"}", true),
        ("HTTP/1.1 401 No\r\n\r\n{\"error\":\"Unauthorized\"}", false),
    ] {
        let (address, file) = (replying(reply).await, password.path().display());
        let filters = configured(&format!(
            "rspamd: {{address: '{address}', controllerAddress: '{address}', passwordFile: {file}}}"
        ));
        let result = filters.learn(true, MESSAGE.into()).await;
        assert!(filters.learns() && result.is_ok() == succeeds, "{result:?}");
        assert!(!format!("{result:?}").contains("hunter2"));
        assert!(!one("rspamd", &address, "1s").learns());
    }
}

async fn first_probe(filters: &Filters) -> Health {
    let probed = async {
        while filters.health().is_empty() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::select! {
        () = filters.watch() => {}
        () = probed => {}
    }
    filters.health().remove(0)
}

#[tokio::test]
async fn a_scanner_that_misses_the_test_file_is_unhealthy_and_still_reports_its_signatures() {
    let address = serve(|mut stream| async move {
        let mut request = [0; 1024];
        let length = stream.read(&mut request).await?;
        let is_version = request[..length].starts_with(b"zVERSION");
        let reply = if is_version { "ClamAV 1.4.6/27500/Fri Dec 25 09:12:01 2026\0" } else { "stream: OK\0" };
        stream.write_all(reply.as_bytes()).await
    })
    .await;
    let health = first_probe(&one("clamav", &address, "60s")).await;
    assert_eq!(
        (health.error.as_deref(), health.responds),
        (Some("did not detect the EICAR test file"), true)
    );
    assert_eq!(health.signatures.unwrap().to_string(), "2026-12-25T09:12:01Z");
}
