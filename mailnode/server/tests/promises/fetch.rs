//! FETCH and STORE on real nodes: what they return, how many bytes they read, and how many quorum rounds they take.

use std::fs;

use base64::{Engine as _, engine::general_purpose::STANDARD};

use crate::{
    imap_protocol::{login, start},
    kit::{Cluster, clients::Imap},
};

const KIB: u64 = 1024;

/// The sum of the samples whose name and labels start like this.
pub async fn metric(cluster: &Cluster, node: usize, start: &str) -> u64 {
    let text = cluster.get(node, "/metrics").await.map(|(_, text)| text).unwrap_or_default();
    let samples = text.lines().filter(|line| line.starts_with(start));
    samples.map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap() as u64).sum()
}

async fn append(imap: &mut Imap, message: &str) {
    imap.ok(&format!("APPEND INBOX \"01-Feb-2020 10:00:00 +0000\" {{{}+}}\r\n{message}", message.len()))
        .await;
}

fn pseudo_random() -> impl FnMut() -> u64 {
    let mut state = 1_u64;
    move || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        state >> 8
    }
}

/// Lines of pseudo-random digits, so that a misplaced piece is noticed. They compress to about half.
fn lines(len: usize) -> String {
    let mut random = pseudo_random();
    let mut digits = || format!("{:014x}", random());
    (0..len / 100).map(|_| std::iter::repeat_with(&mut digits).take(7).collect::<String>() + "\r\n").collect()
}

fn base64(content: &str) -> String {
    content.as_bytes().chunks(57).map(|line| STANDARD.encode(line) + "\r\n").collect()
}

fn with_attachment(encoded: &str) -> String {
    format!(
        "Subject: report\r\nMessage-ID: <1@example.org>\r\nContent-Type: multipart/mixed; boundary=b\r\n\r\n\
         --b\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Transfer-Encoding: quoted-printable\r\n\r\n\
         Gr=C3=BC=C3=9Fe=\r\n!\r\n--b\r\nContent-Type: application/pdf\r\nContent-Transfer-Encoding: base64\r\n\r\n\
         {encoded}\r\n--b\r\nContent-Type: image/png\r\nContent-Transfer-Encoding: x-unknown\r\n\r\nlast\r\n--b--\r\n"
    )
}

/// The text in parentheses after a name.
fn value<'a>(response: &'a str, name: &str) -> &'a str {
    let (_, rest) =
        response.split_once(&format!("{name} (")).unwrap_or_else(|| panic!("no {name}: {response}"));
    rest.split_once(')').unwrap().0
}

#[tokio::test(flavor = "multi_thread")]
async fn binary_returns_decoded_parts_of_small_and_large_messages() {
    let cluster = start(1).await;
    let mut imap = login(&cluster, 0).await;
    imap.ok("SELECT INBOX").await;
    for (number, len) in (1..).zip([1000, 100_000, 3_000_000]) {
        let content = format!("\0{}", lines(len));
        append(&mut imap, &with_attachment(&base64(&content))).await;
        imap.ok("NOOP").await;
        let items = "BINARY.PEEK[1] BINARY.SIZE[2] BINARY.PEEK[2]<95.8> BINARY.PEEK[9] BINARY.PEEK[2]";
        let size = content.len();
        let expected = format!(
            "* {number} FETCH (BINARY[1] {{8}}\r\nGrüße! BINARY.SIZE[2] {size} BINARY[2]<95> {{8}}\r\n{} BINARY[9] NIL \
             BINARY[2] ~{{{size}}}\r\n{content})\r\n",
            &content[95..103]
        );
        assert!(imap.ok(&format!("FETCH {number} ({items})")).await == expected, "{len} octets");

        let (status, untagged) = imap.command(&format!("FETCH {number} BINARY[3]")).await.unwrap();
        assert!(status.starts_with("NO [UNKNOWN-CTE]") && untagged.is_empty(), "{status}");
        assert!(!imap.ok(&format!("FETCH {number} FLAGS")).await.contains("\\Seen"));
        assert!(imap.ok(&format!("FETCH {number} BINARY[1]")).await.contains("\\Seen"));
    }
    assert!(imap.command("FETCH 1 BINARY[1.MIME]").await.unwrap().0.starts_with("BAD"));
}

#[tokio::test(flavor = "multi_thread")]
async fn ids_survive_a_move_and_a_rename() {
    let cluster = start(1).await;
    let mut imap = login(&cluster, 0).await;
    append(&mut imap, &with_attachment("")).await;
    append(&mut imap, "Subject: Re: report\r\nReferences: <1@example.org>\r\n\r\n> quoted\r\nThanks\r\n")
        .await;
    let inbox = imap.ok("SELECT INBOX").await;
    let first = imap.ok("FETCH 1 (EMAILID THREADID PREVIEW (LAZY) SAVEDATE)").await;
    let reply = imap.ok("FETCH 2 (PREVIEW THREADID EMAILID)").await;
    assert!(
        first.contains("PREVIEW {8}\r\nGrüße!") && reply.contains("PREVIEW \"Thanks\""),
        "{first}{reply}"
    );
    assert!(first.contains("SAVEDATE \"") && !first.contains("-2020 "), "{first}");
    assert_eq!(value(&first, "THREADID"), value(&reply, "THREADID"));
    assert_ne!(value(&first, "EMAILID"), value(&reply, "EMAILID"));

    let (created, _) = imap.command("CREATE Old").await.unwrap();
    assert_ne!(value(&created, "MAILBOXID"), value(&inbox, "MAILBOXID"));
    imap.ok("MOVE 1 Old").await;
    imap.ok("RENAME Old New").await;
    assert_eq!(value(&imap.ok("STATUS New (MAILBOXID)").await, "MAILBOXID"), value(&created, "MAILBOXID"));
    assert_eq!(value(&imap.ok("SELECT New").await, "MAILBOXID"), value(&created, "MAILBOXID"));
    assert_eq!(value(&imap.ok("FETCH 1 EMAILID").await, "EMAILID"), value(&first, "EMAILID"));
}

/// The response to a command, and the bytes that the node read from files for it. The least of three runs, because
/// background work reads too.
async fn reading(cluster: &Cluster, imap: &mut Imap, command: &str) -> (String, u64) {
    let read = || -> u64 {
        let io = fs::read_to_string(format!("/proc/{}/io", cluster.pid(0))).unwrap();
        io.lines().find_map(|line| line.strip_prefix("rchar: ")).unwrap().parse().unwrap()
    };
    let (mut response, mut least) = (String::new(), u64::MAX);
    for _ in 0..3 {
        let before = read();
        response = imap.ok(command).await;
        least = least.min(read() - before);
    }
    (response, least)
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(target_os = "linux"), ignore = "counts reads in /proc")]
async fn a_small_read_of_a_large_message_reads_little() {
    // With such a mix of one and two bytes, UTF-8 does not compress.
    let mut random = pseudo_random();
    let character = |_| match random() {
        number if number % 3 == 0 => char::from_u32(0x80 + (number / 3 % 0x780) as u32).unwrap(),
        number => char::from(0x0e + (number / 3 % 0x72) as u8),
    };
    check_small_reads(&(0..6 << 20).map(character).collect::<String>(), 8_000_000, 0).await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(target_os = "linux"), ignore = "counts reads in /proc")]
async fn a_small_read_of_a_compressed_message_reads_at_most_one_frame_more() {
    check_small_reads(&lines(8 << 20), 4_000_000, 64 * KIB).await;
}

/// The attachment takes more than `stored` bytes on disk. Reading a part may take `slack` more than its limit.
async fn check_small_reads(attachment: &str, stored: u64, slack: u64) {
    let cluster = &start(1).await;
    let mut imap = login(cluster, 0).await;
    let piece = |text: &str, at: usize, len: usize| {
        String::from_utf8_lossy(&text.as_bytes()[at..][..len]).into_owned()
    };
    let message = with_attachment(attachment);
    append(&mut imap, &message).await;
    imap.ok("SELECT INBOX").await;
    assert!(reading(cluster, &mut imap, "FETCH 1 BODY.PEEK[]").await.1 > stored, "reads are counted");
    for (item, expected, limit) in [
        ("BODY.PEEK[HEADER.FIELDS (SUBJECT)]", "Subject: report\r\n\r\n", 8 * KIB),
        ("BODY.PEEK[1]", "Gr=C3=BC=C3=9Fe=\r\n!", 100 * KIB),
        ("BINARY.PEEK[1]", "Grüße!", 100 * KIB),
        ("BODY.PEEK[3]", "last", 100 * KIB),
        ("BODY.PEEK[2]<4160000.65536>", &piece(attachment, 4_160_000, 65_536), 200 * KIB),
        ("BODY.PEEK[]<5000000.1000>", &piece(&message, 5_000_000, 1000), 100 * KIB),
    ] {
        let (response, read) = reading(cluster, &mut imap, &format!("FETCH 1 {item}")).await;
        assert!(response.ends_with(&format!("}}\r\n{expected})\r\n")), "{item}");
        assert!(read < limit + slack, "{item} read {read} bytes");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_takes_one_quorum_round_and_sees_earlier_changes_on_any_node() {
    // Two of the five nodes have no replica of the partition.
    const NODES: usize = 5;
    const MESSAGES: usize = 1 << 12;
    let cluster = start(NODES).await;
    let mut writer = login(&cluster, 0).await;
    append(&mut writer, "Subject: one\r\n\r\ntext\r\n").await;
    writer.ok("SELECT INBOX").await;
    for _ in 0..MESSAGES.ilog2() {
        writer.ok("COPY 1:* INBOX").await;
    }
    for node in 0..NODES {
        let mut reader = login(&cluster, node).await;
        reader.ok("SELECT INBOX").await;
        let keyword = format!("Node{node}");
        writer.ok(&format!("STORE 1:* FLAGS.SILENT ({keyword})")).await;
        let flagged = |response: &str| {
            response.lines().filter(|l| l.contains(" FETCH (") && l.contains(&keyword)).count()
        };
        assert_eq!(flagged(&reader.ok("NOOP").await), MESSAGES);
        for command in ["FETCH 1:* FLAGS", "FETCH 1:* (FLAGS BODY.PEEK[])"] {
            // Background work takes rounds too.
            let mut least = u64::MAX;
            for _ in 0..20 {
                let before = metric(&cluster, node, "quorumail_queries_total").await;
                assert_eq!(flagged(&reader.ok(command).await), MESSAGES);
                least = least.min(metric(&cluster, node, "quorumail_queries_total").await - before);
                if least == 1 {
                    break;
                }
            }
            assert_eq!(least, 1, "{command} on node {node}");
        }
        // The EXPUNGE response comes from a read after the command's own write.
        reader.ok("APPEND INBOX (\\Deleted) {6+}\r\nX: 1\r\n").await;
        reader.ok("NOOP").await;
        assert!(reader.ok("UID EXPUNGE *").await.contains(&format!("* {} EXPUNGE", MESSAGES + 1)));
        writer.ok("NOOP").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_on_many_messages_reports_flags_and_conflicts() {
    let cluster = start(1).await;
    let (mut imap, mut other) = (login(&cluster, 0).await, login(&cluster, 0).await);
    append(&mut imap, "Subject: one\r\n\r\ntext\r\n").await;
    imap.ok("ENABLE IMAP4rev2 CONDSTORE").await;
    imap.ok("SELECT INBOX").await;
    for _ in 0..6 {
        imap.ok("COPY 1:* INBOX").await;
    }
    let stored = imap.ok("STORE 1:* +FLAGS (\\Seen Work)").await;
    let mod_seq = value(&stored, "MODSEQ");
    assert!(stored.starts_with("* FLAGS (") && stored.matches(" FETCH (").count() == 64, "{stored}");
    assert!(
        stored.contains(&format!("* 64 FETCH (UID 64 FLAGS (Work \\Seen) MODSEQ ({mod_seq}))")),
        "{stored}"
    );
    assert_eq!(imap.ok("NOOP").await, "");
    assert!(other.ok("STATUS INBOX (UNSEEN)").await.contains("UNSEEN 0"));

    other.ok("SELECT INBOX").await;
    other.ok("STORE 7 -FLAGS (\\Seen)").await;
    let conditional = format!("STORE 1:* (UNCHANGEDSINCE {mod_seq}) +FLAGS.SILENT (\\Deleted)");
    assert!(imap.command(&conditional).await.unwrap().0.starts_with("OK [MODIFIED 7]"));
    assert_eq!(imap.ok("EXPUNGE").await.matches("EXPUNGE").count(), 63);
    assert_eq!(imap.ok("FETCH 1:* (UID FLAGS)").await, "* 1 FETCH (UID 7 FLAGS (Work))\r\n");
    assert!(other.command("FETCH 1:* FLAGS").await.unwrap().0.starts_with("NO [EXPUNGEISSUED]"));
}
