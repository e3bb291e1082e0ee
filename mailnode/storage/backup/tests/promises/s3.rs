//! Two real S3 servers, a third-party one and the volume server, behind a faulty network.

use std::{
    net::{SocketAddr, TcpListener as StdListener},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
    time::Duration,
};

use object_store::aws::{AwsAuthorizer, AwsCredential};
use quorumail_backup::*;
use quorumail_volume::{ACCESS_KEY_FILE, CERT_FILE, KEY_FILE, SECRET_KEY_FILE};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
};
use tokio_util::sync::CancellationToken;

use crate::world::*;

const ACCESS_KEY: &str = "backup-access";
const SECRET_KEY: &str = "backup-secret";
const BUCKET: &str = "mail-backups";
/// The server needs a moment to listen.
const START: Duration = Duration::from_secs(20);
/// Another process may take the port that was free.
const TRIES: usize = 5;

/// The binary that `make cluster` built: in the directory that the Makefile passes, or else the newest build.
fn versitygw() -> PathBuf {
    let told = std::env::var_os("QUORUMAIL_CLUSTER_BIN").map(PathBuf::from);
    let cache = std::env::var_os("XDG_CACHE_HOME")
        .map(PathBuf::from)
        .or_else(|| std::env::var_os("HOME").map(|home| Path::new(&home).join(".cache")));
    let builds = cache.and_then(|cache| std::fs::read_dir(cache.join("quorumail/cluster")).ok());
    let built = builds.into_iter().flatten().flatten().map(|build| build.path().join("bin"));
    let found =
        told.into_iter().chain(built).map(|bin| bin.join("versitygw")).filter(|program| program.is_file());
    let newest = found.max_by_key(|program| program.metadata().and_then(|meta| meta.modified()).ok());
    newest.expect("versitygw is built by `make cluster`; run that first")
}

/// The S3 server under test.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Program {
    /// A third-party server.
    Versitygw,
    /// Our server for backup volumes.
    Volume,
}

/// A server on a folder, with one bucket.
pub struct Server {
    kind: Kind,
    child: Child,
    pub address: SocketAddr,
    ca_pem: Option<Vec<u8>>,
    dir: tempfile::TempDir,
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// A server's configuration.
#[derive(Debug, Clone, Copy)]
struct Kind {
    program: Program,
    tls: bool,
    /// Its certificate was valid only in the year 2000.
    has_expired: bool,
    /// The size of a dedicated file system for its objects, in MiB.
    room: Option<u32>,
}

impl From<Program> for Kind {
    fn from(program: Program) -> Self {
        Self { program, tls: false, has_expired: false, room: None }
    }
}

impl Server {
    pub async fn start(program: Program, tls: bool) -> Self {
        Self::start_as(Kind { tls, ..program.into() }).await
    }

    async fn start_as(kind: Kind) -> Self {
        let dir = tempfile::tempdir().unwrap();
        for folder in [&format!("root/{BUCKET}"), "metadata"] {
            std::fs::create_dir_all(dir.path().join(folder)).unwrap();
        }
        let ca_pem = kind.tls.then(|| write_certificates(dir.path(), kind.has_expired));
        for _ in 0..TRIES {
            let address = StdListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
            let mut child = start(dir.path(), address, kind);
            let started = std::time::Instant::now();
            while started.elapsed() < START && child.try_wait().unwrap().is_none() {
                if TcpStream::connect(address).await.is_ok() {
                    return Self { kind, child, address, ca_pem, dir };
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            let _ = child.kill();
            let _ = child.wait();
        }
        panic!("{kind:?} does not start: {}", std::fs::read_to_string(dir.path().join("log")).unwrap());
    }

    pub fn s3(&self) -> S3 {
        let scheme = if self.ca_pem.is_some() { "https" } else { "http" };
        S3 {
            endpoint: format!("{scheme}://{}", self.address),
            bucket: BUCKET.into(),
            prefix: "clusters/one".into(),
            region: String::new(),
            access_key: ACCESS_KEY.into(),
            secret_key: SECRET_KEY.into(),
            force_path_style: true,
            ca_pem: self.ca_pem.clone(),
        }
    }

    /// Writes an object below the prefix, under any name.
    pub async fn put(&self, name: &str, content: &'static str) {
        let S3 { endpoint, prefix, access_key: key_id, secret_key, .. } = self.s3();
        let mut request = hyper::Request::put(format!("{endpoint}/{BUCKET}/{prefix}/{name}"))
            .header("content-length", content.len())
            .body(bytes::Bytes::from(content).into())
            .unwrap();
        let credential = AwsCredential { key_id, secret_key, token: None };
        AwsAuthorizer::new(&credential, "s3", "us-east-1").try_authorize(&mut request, None).unwrap();
        let request = request.map(|_| content).try_into().unwrap();
        quorumail_http::builder()
            .build()
            .unwrap()
            .execute(request)
            .await
            .unwrap()
            .error_for_status()
            .unwrap();
    }

    pub fn objects(&self) -> Vec<String> {
        fn collect(dir: &Path, found: &mut Vec<String>) {
            for entry in std::fs::read_dir(dir).unwrap() {
                let path = entry.unwrap().path();
                if path.is_dir() {
                    collect(&path, found)
                } else {
                    found.push(path.to_str().unwrap().to_owned())
                }
            }
        }
        let mut found = Vec::new();
        collect(&self.dir.path().join("root").join(BUCKET).join("clusters"), &mut found);
        found
    }
}

fn start(dir: &Path, address: SocketAddr, kind: Kind) -> Child {
    let log = std::fs::File::create(dir.join("log")).unwrap();
    let program = match kind.program {
        Program::Versitygw => versitygw(),
        Program::Volume => std::env::current_exe().unwrap(),
    };
    let mut command = match kind.room {
        None => Command::new(program),
        Some(mebibytes) => {
            // The mount is visible only to the server, and ends with it.
            let mut command = Command::new("unshare");
            let script =
                r#"mount -t tmpfs -o "size=$1m" tmpfs "$2" && mkdir "$2/$3" && shift 3 && exec "$@""#;
            let room = mebibytes.to_string();
            command.args(["--mount", "sh", "-c", script, "sh", &room]).arg(dir.join("root")).arg(BUCKET);
            command.arg(program);
            command
        }
    };
    match kind.program {
        Program::Versitygw => {
            command.args(["--access", ACCESS_KEY, "--secret", SECRET_KEY, "--port", &address.to_string()]);
            if kind.tls {
                command.arg("--cert").arg(dir.join(CERT_FILE)).arg("--key").arg(dir.join(KEY_FILE));
            }
            command.arg("posix").arg("--sidecar").arg(dir.join("metadata")).arg(dir.join("root"));
        }
        Program::Volume => {
            std::fs::write(dir.join(ACCESS_KEY_FILE), ACCESS_KEY).unwrap();
            std::fs::write(dir.join(SECRET_KEY_FILE), SECRET_KEY).unwrap();
            command.args(["--exact", "s3::serves_a_volume_in_a_process_of_its_own", "--ignored"]);
            command.env("VOLUME", dir).env("VOLUME_ADDRESS", address.to_string());
            command.env("VOLUME_TLS", if kind.tls { "yes" } else { "no" });
        }
    }
    command.stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "not a test: what other tests start and kill"]
async fn serves_a_volume_in_a_process_of_its_own() {
    let Some(dir) = std::env::var_os("VOLUME").map(PathBuf::from) else { return };
    let options = quorumail_volume::Options {
        directory: dir.join("root"),
        bucket: BUCKET.to_owned(),
        credentials: dir.clone(),
        tls: (std::env::var("VOLUME_TLS").unwrap() == "yes").then_some(dir),
    };
    let listener = TcpListener::bind(std::env::var("VOLUME_ADDRESS").unwrap()).await.unwrap();
    quorumail_volume::Server::open(&options).unwrap().serve(listener, std::future::pending()).await;
}

/// Generates a test of each promise for each server.
macro_rules! with_each_server {
    ($($promise:ident)*) => {
        mod versitygw {
            $(#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn $promise() { super::$promise(super::Program::Versitygw).await })*
        }
        mod volume {
            $(#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn $promise() { super::$promise(super::Program::Volume).await })*
        }
    };
}

with_each_server! {
    backups_go_to_a_bucket_over_tls_with_a_ca_of_its_own
    what_is_wrong_with_a_bucket_is_told
    a_network_that_fails_slows_and_cuts_is_overcome
    what_is_long_on_a_slow_line_arrives_as_long_as_it_moves
    of_an_upload_only_the_part_that_failed_is_sent_again
    a_server_that_takes_nothing_more_fails_the_backup_and_none_is_listed
    a_bucket_that_fills_fails_the_backup_and_once_it_has_room_the_next_one_is_whole
    a_server_that_goes_away_during_a_backup_ends_it_and_the_next_one_succeeds
}

/// Writes a certificate from a private CA, and returns the CA.
fn write_certificates(dir: &Path, has_expired: bool) -> Vec<u8> {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let ca = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
    let key = KeyPair::generate().unwrap();
    let mut server = CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
    if has_expired {
        (server.not_before, server.not_after) =
            (rcgen::date_time_ymd(2000, 1, 1), rcgen::date_time_ymd(2000, 12, 31));
    }
    let server = server.signed_by(&key, &ca).unwrap();
    std::fs::write(dir.join(CERT_FILE), server.pem()).unwrap();
    std::fs::write(dir.join(KEY_FILE), key.serialize_pem()).unwrap();
    ca.pem().into_bytes()
}

pub fn config(s3: S3) -> RepositoryConfig {
    let limits = Limits {
        request_timeout: Duration::from_secs(20),
        retry_for: Duration::from_secs(20),
        ..Limits::default()
    };
    RepositoryConfig { location: Location::S3(s3), key: key(), limits }
}

/// Only the retries are short: on a busy machine, a pack takes more than a second to upload.
fn short_retries(s3: S3) -> RepositoryConfig {
    let limits = Limits { retry_for: Duration::from_secs(1), ..Limits::default() };
    RepositoryConfig { limits, ..config(s3) }
}

/// A configuration with short timeouts.
fn impatient(s3: S3) -> RepositoryConfig {
    let second = Duration::from_secs(1);
    let limits = Limits { request_timeout: second, retry_for: second, ..Limits::default() };
    RepositoryConfig { limits, ..config(s3) }
}

async fn backups_go_to_a_bucket_over_tls_with_a_ca_of_its_own(program: Program) {
    let server = Server::start(program, true).await;
    let mut node = Node::with_mail();
    for number in 0..18 {
        node.append("Large", &noise(number, 1 << 20));
    }
    let repository = Repository::create_or_open(config(server.s3())).await.unwrap();
    let first = node.back_up(&repository, None).await;
    node.expunge("Large", (2..18).map(quorumail_store::Uid).collect());
    let second = node.back_up(&repository, Some(&first)).await;
    let third = node.back_up(&repository, Some(&second)).await;
    assert_loads(&repository, &third, &Snapshot::of(&node.store)).await;

    let found = repository.verify(Which::All, Depth::Full, |_| {}).await.unwrap();
    assert!(found.is_good() && found.backups == 3, "{found:?}");
    let before = server.objects().len();
    let keep = retention::Retention { last: 1, ..Default::default() };
    let pruned = repository.prune(|_| true, &keep, &jiff::tz::TimeZone::UTC, NO_GRACE, false).await.unwrap();
    assert!(pruned.removed.len() == 2 && pruned.bytes > 16 << 20, "{pruned:?}");
    assert!(server.objects().len() < before);
    let again = Repository::open(config(server.s3())).await.unwrap();
    assert_loads(&again, &third, &Snapshot::of(&node.store)).await;

    let stranger =
        S3 { ca_pem: Some(write_certificates(tempfile::tempdir().unwrap().path(), false)), ..server.s3() };
    // The error is immediate despite long retry limits, because a retry cannot fix it.
    let open = async |s3: S3| {
        let opened = Repository::open(config(s3));
        tokio::time::timeout(Duration::from_secs(10), opened).await.expect("an answer at once").unwrap_err()
    };
    let error = open(stranger).await;
    assert!(error.reason() == "Unreachable" && error.to_string().contains("certificate"), "{error}");
    // Without the CA as well.
    let error = open(S3 { ca_pem: None, ..server.s3() }).await;
    assert_eq!(error.reason(), "Unreachable", "{error}");

    let expired = Server::start_as(Kind { tls: true, has_expired: true, ..program.into() }).await;
    let error = open(expired.s3()).await;
    let text = error.to_string();
    assert!(
        error.reason() == "Unreachable" && text.contains("certificate") && text.contains("xpired"),
        "{text}"
    );
}

async fn what_is_wrong_with_a_bucket_is_told(program: Program) {
    let server = Server::start(program, false).await;
    let open = |s3: S3| async move { Repository::open(impatient(s3)).await.unwrap_err() };
    let make = |s3: S3| async move { Repository::create_or_open(impatient(s3)).await.unwrap_err() };
    let error = open(server.s3()).await;
    assert_eq!(error.reason(), "NoRepository", "{error}");
    for error in [
        open(S3 { bucket: "another".into(), ..server.s3() }).await,
        make(S3 { bucket: "another".into(), ..server.s3() }).await,
    ] {
        assert!(error.reason() == "WrongBucket" && error.to_string().contains("s3://another"), "{error}");
    }
    for (wrong, advice) in [
        (S3 { secret_key: "another-secret".into(), ..server.s3() }, "access key"),
        (S3 { access_key: "nobody".into(), ..server.s3() }, "access key"),
        (S3 { region: "eu-central-7".into(), ..server.s3() }, "region"),
    ] {
        let error = make(wrong).await;
        assert_eq!(error.reason(), "AccessDenied", "{error}");
        assert!(
            error.to_string().contains(advice) && !error.to_string().contains("another-secret"),
            "{error}"
        );
    }
    let nobody = StdListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let error = make(S3 { endpoint: format!("http://{nobody}"), ..server.s3() }).await;
    assert_eq!(error.reason(), "Unreachable", "{error}");
    let plain = StdListener::bind("127.0.0.1:0").unwrap();
    let silent = format!("http://{}", plain.local_addr().unwrap());
    let error = make(S3 { endpoint: silent, ..server.s3() }).await;
    assert_eq!(error.reason(), "Unreachable", "{error}");
}

/// What happens to a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    Passes,
    /// Accepted, and answered with 503.
    Throttled,
    /// Accepted, and answered with 500.
    Broken,
    /// Accepted, and answered with 400, which the HTTP client does not retry.
    Refused,
    /// Accepted, and answered with this status and body.
    Replies(&'static str, &'static str),
    /// Disconnected after this many bytes of the request.
    CutUp(u64),
    /// Disconnected after this many bytes of the response.
    CutDown(u64),
    /// Forwarded at this many bytes per 10 ms.
    Slow(usize),
}

/// A proxy between client and server that decides the fate of each request.
pub struct Network {
    pub address: SocketAddr,
    pub failed: Arc<AtomicUsize>,
    task: tokio::task::JoinHandle<()>,
}

impl Drop for Network {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Network {
    async fn between(server: SocketAddr, fate: impl Fn(usize, &str) -> Fate + Send + Sync + 'static) -> Self {
        Self::inspecting(server, move |number, head| fate(number, head.split(' ').next().unwrap_or_default()))
            .await
    }

    /// `fate` gets the request line and the header, in lower case.
    pub async fn inspecting(
        server: SocketAddr,
        fate: impl Fn(usize, &str) -> Fate + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        // As on a real link. Otherwise, the socket buffers on both sides would hold megabytes.
        let socket = socket2::SockRef::from(&listener);
        socket.set_tcp_mss(1460).unwrap();
        socket.set_recv_buffer_size(64 << 10).unwrap();
        let address = listener.local_addr().unwrap();
        let failed = Arc::<AtomicUsize>::default();
        let (counted, fate, number) = (Arc::clone(&failed), Arc::new(fate), Arc::<AtomicUsize>::default());
        let task = tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let (counted, fate, number) = (Arc::clone(&counted), Arc::clone(&fate), Arc::clone(&number));
                tokio::spawn(async move {
                    let decide = |head: &str| {
                        let fate = fate(number.fetch_add(1, Ordering::Relaxed), head);
                        if !matches!(fate, Fate::Passes | Fate::Slow(_)) {
                            counted.fetch_add(1, Ordering::Relaxed);
                        }
                        fate
                    };
                    // Any error here just looks like a network failure to the client.
                    let _ = one_request(client, server, decide).await;
                });
            }
        });
        Self { address, failed, task }
    }
}

async fn one_request(
    mut client: TcpStream,
    server: SocketAddr,
    decide: impl Fn(&str) -> Fate,
) -> std::io::Result<()> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(client.read_u8().await?);
    }
    let text = String::from_utf8_lossy(&head).to_lowercase();
    let length = text
        .lines()
        .find_map(|line| line.strip_prefix("content-length:")?.trim().parse().ok())
        .unwrap_or(0u64);
    let fate = decide(&text);
    let status = match fate {
        Fate::Throttled => Some(("503 Slow Down", "")),
        Fate::Broken => Some(("500 Internal Server Error", "")),
        Fate::Refused => Some(("400 Bad Request", "")),
        Fate::Replies(status, body) => Some((status, body)),
        _ => None,
    };
    if let Some((status, body)) = status {
        tokio::io::copy(&mut (&mut client).take(length), &mut tokio::io::sink()).await?;
        let answer =
            format!("HTTP/1.1 {status}\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{body}", body.len());
        return client.write_all(answer.as_bytes()).await;
    }
    let mut upstream = TcpStream::connect(server).await?;
    // One request a connection, so that each has a fate.
    head.truncate(head.len() - 2);
    upstream.write_all(&head).await?;
    upstream.write_all(b"Connection: close\r\n\r\n").await?;
    let up = if let Fate::CutUp(bytes) = fate { bytes.min(length) } else { length };
    copy(&mut client, &mut upstream, up, fate).await?;
    if let Fate::CutUp(_) = fate {
        return Ok(());
    }
    let down = if let Fate::CutDown(bytes) = fate { bytes } else { u64::MAX };
    copy(&mut upstream, &mut client, down, fate).await?;
    client.shutdown().await
}

async fn copy(from: &mut TcpStream, to: &mut TcpStream, bytes: u64, fate: Fate) -> std::io::Result<()> {
    let (mut left, mut buffer) =
        (bytes, vec![0; if let Fate::Slow(bytes) = fate { bytes } else { 64 << 10 }]);
    while left > 0 {
        let most = usize::try_from(left).unwrap_or(usize::MAX).min(buffer.len());
        let read = from.read(&mut buffer[..most]).await?;
        if read == 0 {
            break;
        }
        to.write_all(&buffer[..read]).await?;
        left -= read as u64;
        if let Fate::Slow(_) = fate {
            // Simulates the link's speed; it does not wait for a condition.
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
    Ok(())
}

async fn a_network_that_fails_slows_and_cuts_is_overcome(program: Program) {
    let server = Server::start(program, false).await;
    let seed: u64 =
        std::env::var("SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or_else(rand::random);
    println!("SEED={seed}");
    let state = AtomicU64::new(seed);
    let network = Network::between(server.address, move |_, _| {
        let drawn = state.fetch_add(0x9e37_79b9_7f4a_7c15, Ordering::Relaxed);
        let drawn = drawn.wrapping_mul(0xbf58_476d_1ce4_e5b9) >> 32;
        match drawn % 10 {
            0 => Fate::Throttled,
            1 => Fate::Broken,
            2 => Fate::CutUp(drawn % 5_000_000),
            3 => Fate::CutDown(drawn % 3_000),
            4 => Fate::Slow(256 << 10),
            _ => Fate::Passes,
        }
    })
    .await;
    let mut node = Node::with_mail();
    for number in 0..18 {
        node.append("Large", &noise(number, 1 << 20));
    }
    let s3 = S3 { endpoint: format!("http://{}", network.address), ..server.s3() };
    let repository = Repository::create_or_open(config(s3)).await.unwrap();
    let first = node.back_up(&repository, None).await;
    node.append("INBOX", b"one more");
    let second = node.back_up(&repository, Some(&first)).await;
    assert!(second.info().uploaded_bytes < 100_000);
    assert_loads(&repository, &second, &Snapshot::of(&node.store)).await;
    let found = repository.verify(Which::All, Depth::Full, |_| {}).await.unwrap();
    assert!(found.is_good(), "{found:?}");
    let failed = network.failed.load(Ordering::Relaxed);
    assert!(failed >= 5, "only {failed} requests failed");
}

async fn what_is_long_on_a_slow_line_arrives_as_long_as_it_moves(program: Program) {
    let server = Server::start(program, false).await;
    // About 1 MiB/s: a part takes five seconds, longer than the inactivity timeout. Draining the socket buffers takes
    // less.
    let network = Network::between(server.address, |_, _| Fate::Slow(10 << 10)).await;
    let mut node = Node::new();
    for number in 0..6 {
        node.append("INBOX", &noise(number, 1 << 20));
    }
    let s3 = S3 { endpoint: format!("http://{}", network.address), ..server.s3() };
    let limits = Limits { request_timeout: Duration::from_millis(3500), ..impatient(s3.clone()).limits };
    let repository = Repository::create_or_open(RepositoryConfig { limits, ..config(s3) }).await.unwrap();
    let manifest = node.back_up(&repository, None).await;
    let found = repository.verify(Which::Backup(manifest.id), Depth::Full, |_| {}).await.unwrap();
    assert!(found.is_good() && found.read_bytes > 6 << 20, "{found:?}");
}

async fn of_an_upload_only_the_part_that_failed_is_sent_again(program: Program) {
    let server = Server::start(program, false).await;
    let mut node = Node::new();
    for number in 0..16 {
        node.append("INBOX", &noise(number, 1 << 20));
    }
    Repository::create_or_open(config(server.s3())).await.unwrap();
    let (puts, posts) = (Arc::<AtomicUsize>::default(), Arc::<AtomicUsize>::default());
    let (of_puts, of_posts) = (Arc::clone(&puts), Arc::clone(&posts));
    let network = Network::between(server.address, move |_, method| match method {
        "put" if of_puts.fetch_add(1, Ordering::Relaxed) == 1 => Fate::Refused,
        "post" => {
            of_posts.fetch_add(1, Ordering::Relaxed);
            Fate::Passes
        }
        _ => Fate::Passes,
    })
    .await;
    let s3 = S3 { endpoint: format!("http://{}", network.address), ..server.s3() };
    let repository = Repository::open(config(s3)).await.unwrap();
    node.take(&repository, GROUP, None).await;
    // One upload is begun and completed: of four parts, one of them twice. State and root are short.
    assert_eq!((posts.load(Ordering::Relaxed), network.failed.load(Ordering::Relaxed)), (2, 1));
    assert_eq!(puts.load(Ordering::Relaxed), 5 + 2);
}

#[tokio::test]
async fn a_bucket_in_another_region_is_told_with_the_region() {
    let malformed = "<Error><Code>AuthorizationHeaderMalformed</Code><Region>eu-west-1</Region></Error>";
    for (answer, advice) in [
        (
            "301 Moved Permanently\r\nx-amz-bucket-region: eu-west-1\r\nContent-Length: 0\r\n\r\n".to_owned(),
            "eu-west-1",
        ),
        ("301 Moved Permanently\r\nContent-Length: 0\r\n\r\n".to_owned(), "set its region"),
        (format!("400 Bad Request\r\nContent-Length: {}\r\n\r\n{malformed}", malformed.len()), "eu-west-1"),
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let s3 = S3 {
            endpoint: format!("http://{}", listener.local_addr().unwrap()),
            bucket: BUCKET.into(),
            prefix: String::new(),
            region: "eu-central-7".into(),
            access_key: ACCESS_KEY.into(),
            secret_key: SECRET_KEY.into(),
            force_path_style: true,
            ca_pem: None,
        };
        let server = tokio::spawn(async move {
            while let Ok((mut client, _)) = listener.accept().await {
                let _ = client.read(&mut [0; 4096]).await;
                let _ = client.write_all(format!("HTTP/1.1 {answer}").as_bytes()).await;
            }
        });
        let error = Repository::open(impatient(s3)).await.unwrap_err();
        server.abort();
        let text = error.to_string();
        assert!(
            error.reason() == "AccessDenied" && text.contains("eu-central-7") && text.contains(advice),
            "{text}"
        );
    }
}

async fn a_server_that_takes_nothing_more_fails_the_backup_and_none_is_listed(program: Program) {
    let server = Server::start(program, false).await;
    let full = Network::between(server.address, |_, method| {
        if matches!(method, "put" | "post") { Fate::Throttled } else { Fate::Passes }
    })
    .await;
    let node = Node::with_mail();
    let repository = Repository::create_or_open(config(server.s3())).await.unwrap();
    let first = node.back_up(&repository, None).await;
    let behind = S3 { endpoint: format!("http://{}", full.address), ..server.s3() };
    let behind = Repository::open(impatient(behind)).await.unwrap();
    let taken = take_group(&behind, node.source(GROUP), None, |_| {}, CancellationToken::new()).await;
    let error = taken.unwrap_err();
    assert!(error.reason() == "StorageFailed" && error.to_string().contains("packs/"), "{error}");
    assert_eq!(behind.lease("a test").await.err().unwrap().reason(), "StorageFailed");
    // Existing backups can still be read.
    assert_eq!(behind.list().await.unwrap().backups, [first.info()]);
    assert_loads(&behind, &first, &Snapshot::of(&node.store)).await;
}

async fn a_bucket_that_fills_fails_the_backup_and_once_it_has_room_the_next_one_is_whole(program: Program) {
    let server = Server::start_as(Kind { room: Some(24), ..program.into() }).await;
    let mut node = Node::with_mail();
    let repository = Repository::create_or_open(short_retries(server.s3())).await.unwrap();
    let (first, before) = (node.back_up(&repository, None).await, Snapshot::of(&node.store));
    for number in 0..40 {
        node.append("Large", &noise(number, 1 << 20));
    }
    let taken = take_group(&repository, node.source(GROUP), None, |_| {}, CancellationToken::new()).await;
    let error = taken.unwrap_err();
    assert!(error.reason() == "StorageFull" && error.to_string().contains("add capacity"), "{error}");
    // Existing backups are unchanged, and no new one is listed.
    assert_eq!(repository.list().await.unwrap().backups, [first.info()]);
    assert_loads(&repository, &first, &before).await;

    // Free space: prune anything that the failed run left behind, and reduce the data to store.
    let keep = retention::Retention { last: 1, ..Default::default() };
    let pruned = repository.prune(|_| true, &keep, &jiff::tz::TimeZone::UTC, NO_GRACE, false).await.unwrap();
    assert!(pruned.removed.is_empty(), "{pruned:?}");
    node.expunge("Large", (2..41).map(quorumail_store::Uid).collect());
    let second = node.back_up(&repository, Some(&first)).await;
    assert_loads(&repository, &second, &Snapshot::of(&node.store)).await;
    assert!(repository.verify(Which::All, Depth::Full, |_| {}).await.unwrap().is_good());
}

async fn a_server_that_goes_away_during_a_backup_ends_it_and_the_next_one_succeeds(program: Program) {
    let mut server = Server::start(program, false).await;
    let mut node = Node::with_mail();
    for number in 0..40 {
        node.append("Large", &noise(number, 1 << 20));
    }
    let repository = Repository::create_or_open(short_retries(server.s3())).await.unwrap();
    let (uploading, is_uploading) = tokio::sync::oneshot::channel();
    let uploading = std::sync::Mutex::new(Some(uploading));
    let tell = move |progress: Progress| {
        if progress.uploaded_bytes > 0
            && let Some(uploading) = uploading.lock().unwrap().take()
        {
            let _ = uploading.send(());
        }
    };
    let taking = {
        let (store, repository) = (node.store.clone(), repository.clone());
        tokio::spawn(async move {
            let source = Source { store: &store, group: GROUP, cluster_uid: UID, log_index };
            take_group(&repository, source, None, tell, CancellationToken::new()).await
        })
    };
    is_uploading.await.unwrap();
    server.child.kill().unwrap();
    server.child.wait().unwrap();
    let error = taking.await.unwrap().unwrap_err();
    assert!(matches!(error.reason(), "Unreachable" | "StorageFailed"), "{error}");

    server.child = start(server.dir.path(), server.address, server.kind);
    while TcpStream::connect(server.address).await.is_err() {
        assert!(server.child.try_wait().unwrap().is_none(), "it does not start again");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert!(repository.list().await.unwrap().backups.is_empty());
    let manifest = node.back_up(&repository, None).await;
    assert_loads(&repository, &manifest, &Snapshot::of(&node.store)).await;
}
