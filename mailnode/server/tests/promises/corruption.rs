//! Disks that rot: what was written is not what is read. Real processes, and bytes changed in their files.

use std::{
    fs::{self, File},
    io::{self, Read as _},
    os::unix::fs::FileExt as _,
    time::{Duration, Instant},
};

use quorumail_server::config::Port;

use crate::kit::{
    Cluster, PATIENCE,
    clients::{Imap, Smtp},
};

/// Stands in every message, with its number behind it.
const MARK: &str = "this is message";

pub fn text(number: usize) -> String {
    format!("From: <a@elsewhere.test>\r\nSubject: hello\r\n\r\n{MARK} {number}.\r\n")
}

pub async fn send(cluster: &Cluster, text: &str) {
    let mut smtp = Smtp::connect(cluster.address(0, Port::SmtpMx)).await.unwrap();
    let reply = smtp.send("a@elsewhere.test", &["alice@example.org"], text).await.unwrap();
    assert!(reply.starts_with("250"), "{reply}");
}

/// The status and the text of FETCH of a message from a node's own replica.
async fn fetch(cluster: &Cluster, node: usize, number: usize) -> (String, String) {
    let mut imap = Imap::login(cluster.address(node, Port::Imap), "alice@example.org").await.unwrap();
    imap.ok("SELECT INBOX").await;
    imap.command(&format!("FETCH {number} (FLAGS BODY.PEEK[])")).await.unwrap()
}

pub async fn assert_readable(cluster: &Cluster, node: usize, number: usize) {
    let (status, fetched) = fetch(cluster, node, number).await;
    assert!(status.starts_with("OK"), "node {node}, message {number}: {status}");
    assert!(fetched.contains(&format!("{MARK} {number}.\r\n")), "node {node}: {fetched}");
}

/// Corrupts every copy of a message in a node's journal and returns the number of copies.
pub fn rot(cluster: &Cluster, node: usize, number: usize) -> usize {
    let wanted = format!("{MARK} {number}.");
    let mut places = 0;
    for mut file in open_journal_files(cluster, node) {
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes).unwrap();
        let candidates = bytes.iter().enumerate().filter(|(_, byte)| **byte == wanted.as_bytes()[0]);
        for (at, _) in candidates.filter(|(at, _)| bytes[*at..].starts_with(wanted.as_bytes())) {
            file.write_all_at(b"#", at as u64).unwrap();
            places += 1;
        }
        // On the disk, so that it is met by who reads from there.
        file.sync_data().unwrap();
    }
    places
}

/// Opens the journal's data files. A running node renames and removes them, so the directory is listed again when one
/// has disappeared.
fn open_journal_files(cluster: &Cluster, node: usize) -> Vec<File> {
    let begun = Instant::now();
    loop {
        let opened: io::Result<Vec<File>> = fs::read_dir(cluster.data_dir(node).join("journal"))
            .unwrap()
            .map(|entry| entry.unwrap().path())
            .filter(|path| {
                path.extension().is_some_and(|extension| extension == "seg" || extension == "kept")
            })
            .map(|path| File::options().read(true).write(true).open(path))
            .collect();
        match opened {
            Err(error) if error.kind() == io::ErrorKind::NotFound && begun.elapsed() < PATIENCE => {}
            opened => return opened.unwrap(),
        }
    }
}

/// Waits until a node shows a metric with this value.
pub async fn until(cluster: &Cluster, node: usize, line: &str) {
    let begun = Instant::now();
    loop {
        let (_, metrics) = cluster.get(node, "/metrics").await.unwrap_or_default();
        if metrics.lines().any(|found| found == line) {
            return;
        }
        let about =
            |found: &&str| found.contains("scrub") || found.contains("repair") || found.contains("floor");
        let shown: Vec<&str> = metrics.lines().filter(about).collect();
        assert!(begun.elapsed() < PATIENCE, "node {node} does not show {line}: {shown:#?}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_that_meets_rot_gets_the_message_from_another_replica() {
    let cluster = Cluster::start_with(3, 1, "scrub: {bytesPerSecond: 0}").await;
    cluster.accounts(0, &["alice"]).await;
    for number in 1..=3 {
        send(&cluster, &text(number)).await;
    }
    for node in 0..3 {
        assert_readable(&cluster, node, 1).await;
    }

    assert_eq!(rot(&cluster, 1, 1), 1);
    assert_readable(&cluster, 1, 1).await;
    until(&cluster, 1, "quorumail_repairs_total{kind=\"body\"} 1").await;
    // It lies well there now: nobody is asked any more.
    assert_readable(&cluster, 1, 1).await;
    until(&cluster, 1, "quorumail_repairs_total{kind=\"body\"} 1").await;
    // It was met in the segment that is written to, and a start that read it would be refused: the log has left it.
    until(&cluster, 1, "quorumail_repairs_total{kind=\"log\"} 1").await;
    until(&cluster, 1, "quorumail_unrepaired{kind=\"log\"} 0").await;
    // So is a copy that rots, and the place where copies are written.
    assert_eq!(rot(&cluster, 1, 1), 1);
    assert_readable(&cluster, 1, 1).await;
    cluster.terminate(1).await;
    cluster.spawn(1);
    cluster.wait_ready(1).await;
    assert_readable(&cluster, 1, 1).await;
    // So well that the others can be repaired from it.
    assert_eq!((rot(&cluster, 0, 1), rot(&cluster, 2, 1)), (1, 1));
    for node in [0, 2] {
        assert_readable(&cluster, node, 1).await;
        until(&cluster, node, "quorumail_repairs_total{kind=\"body\"} 1").await;
    }

    // Rotten everywhere: the reader is told that it cannot be had now, and nothing else happens.
    let begun = Instant::now();
    loop {
        for node in 0..3 {
            rot(&cluster, node, 2);
        }
        // A log that leaves the segment of what rotted above may be writing elsewhere what lies beside it.
        if !fetch(&cluster, 0, 2).await.0.starts_with("OK") {
            break;
        }
        assert!(begun.elapsed() < PATIENCE, "a message that is rotten everywhere is still read");
    }
    for node in 0..3 {
        let (status, _) = fetch(&cluster, node, 2).await;
        assert!(status.starts_with("NO [UNAVAILABLE] 1 of the messages"), "node {node}: {status}");
        until(&cluster, node, "quorumail_unrepaired{kind=\"body\"} 1").await;
        assert_readable(&cluster, node, 1).await;
        assert_readable(&cluster, node, 3).await;
        // A node whose copy is rotten hands its leads over, and none is ready while a group has no leader.
        cluster.wait_ready(node).await;
    }
    send(&cluster, &text(4)).await;
    assert_readable(&cluster, 1, 4).await;
    // Whoever asks for several gets all others, and is told how many are lacking.
    let mut imap = Imap::login(cluster.address(1, Port::Imap), "alice@example.org").await.unwrap();
    imap.ok("SELECT INBOX").await;
    let (status, fetched) = imap.command("FETCH 1:4 (UID BODY.PEEK[])").await.unwrap();
    assert!(status.starts_with("NO [UNAVAILABLE] 1 of the messages"), "{status}");
    let told = |number: usize| {
        fetched.contains(&format!("* {number} FETCH (UID {number} "))
            && fetched.contains(&format!("{MARK} {number}.\r\n"))
    };
    assert_eq!([1, 2, 3, 4].map(told), [true, false, true, true], "{fetched}");
    // What is not read for it, all have.
    let listed = imap.ok("FETCH 1:4 (FLAGS RFC822.SIZE)").await;
    assert_eq!(listed.matches(" FETCH (").count(), 4, "{listed}");
}

#[tokio::test(flavor = "multi_thread")]
async fn rot_in_a_sealed_segment_is_found_and_repaired_and_the_log_leaves_it_behind() {
    let scrub = "scrub: {bytesPerSecond: 100000000, every: 3s}";
    let cluster = Cluster::start_with(3, 1, scrub).await;
    cluster.accounts(0, &["alice"]).await;
    send(&cluster, &text(1)).await;
    send(&cluster, &text(2)).await;
    // Enough to fill the first segment of 64 MiB. No line repeats within a frame, so compression saves under a quarter.
    let line = || (0..76).map(|_| char::from(rand::random_range(b'0'..=b'z'))).collect::<String>() + "\r\n";
    let lines: String = std::iter::repeat_with(line).take(1000).collect();
    for number in 3..=6 {
        send(&cluster, &format!("{}{}", text(number), lines.repeat((23 << 20) / lines.len()))).await;
    }
    for node in 0..3 {
        assert_readable(&cluster, node, 6).await;
    }

    // While it runs: found, fetched from another node, and the log needs the segment no more.
    assert_eq!(rot(&cluster, 1, 1), 1);
    until(&cluster, 1, "quorumail_scrub_rotten_records_total{kind=\"body\"} 1").await;
    until(&cluster, 1, "quorumail_repairs_total{kind=\"body\"} 1").await;
    until(&cluster, 1, "quorumail_repairs_total{kind=\"log\"} 1").await;
    until(&cluster, 1, "quorumail_journal_floor_segment 2").await;
    until(&cluster, 1, "quorumail_unrepaired{kind=\"body\"} 0").await;
    assert_readable(&cluster, 1, 1).await;

    // While it is down, and the side index is lost as well: it starts, because nothing is read there any more, and what
    // should be there is known from the index.
    cluster.terminate(1).await;
    assert_eq!(rot(&cluster, 1, 2), 1);
    fs::remove_file(cluster.data_dir(1).join("journal/0000000000000001.seg.idx")).unwrap();
    cluster.spawn(1);
    cluster.wait_ready(1).await;
    until(&cluster, 1, "quorumail_repairs_total{kind=\"body\"} 1").await;
    for number in 1..=6 {
        assert_readable(&cluster, 1, number).await;
    }
    let metrics = cluster.get(1, "/metrics").await.unwrap().1;
    assert!(metrics.contains("quorumail_scrub_last_pass_age_seconds"), "{metrics}");
    assert!(metrics.contains("quorumail_index_scrub_last_pass_age_seconds"), "{metrics}");
    send(&cluster, &text(7)).await;
    assert_readable(&cluster, 1, 7).await;
}

/// The kept segments of a node, where repairs and compaction put bodies.
fn kept_segments(cluster: &Cluster, node: usize) -> Vec<std::path::PathBuf> {
    let files =
        fs::read_dir(cluster.data_dir(node).join("journal")).unwrap().map(|entry| entry.unwrap().path());
    files.filter(|path| path.extension().is_some_and(|extension| extension == "kept")).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_scrub_repairs_a_segment_that_is_removed_or_cannot_be_opened() {
    let cluster = Cluster::start_with(3, 1, "scrub: {bytesPerSecond: 100000000, every: 1s}").await;
    cluster.accounts(0, &["alice"]).await;
    send(&cluster, &text(1)).await;
    for node in 0..3 {
        assert_readable(&cluster, node, 1).await;
    }
    assert_eq!(rot(&cluster, 1, 1), 1);
    assert_readable(&cluster, 1, 1).await;
    until(&cluster, 1, "quorumail_repairs_total{kind=\"log\"} 1").await;

    for is_removed in [true, false] {
        // A start seals the segment with the repaired copy, and the read keeps it open.
        cluster.terminate(1).await;
        cluster.spawn(1);
        cluster.wait_ready(1).await;
        assert_readable(&cluster, 1, 1).await;
        for path in kept_segments(&cluster, 1) {
            fs::remove_file(&path).unwrap();
            if !is_removed {
                std::os::unix::fs::symlink(&path, &path).unwrap();
            }
        }

        until(&cluster, 1, "quorumail_repairs_total{kind=\"body\"} 1").await;
        until(&cluster, 1, "quorumail_scrub_unreadable_segments_total 1").await;
    }
    assert_readable(&cluster, 1, 1).await;
}
