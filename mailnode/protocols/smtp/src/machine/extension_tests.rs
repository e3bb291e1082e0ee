//! CHUNKING, LIMITS, DSN, SMTPUTF8 and REQUIRETLS in the machine alone.

use proptest::prelude::*;
use quorumail_message::{Notify, Returned, TlsOption};

use super::{
    tests::{Play, config},
    *,
};

const ENVELOPE: &str = "MAIL FROM:<a@b.org>\r\nRCPT TO:<c@d.org>\r\n";
const SMUGGLED: &str = "MAIL FROM:<evil@b.org>\r\nRCPT TO:<c@d.org>\r\nDATA\r\nevil\r\n.\r\n";

fn bdat(chunk: &str, last: &str) -> String {
    format!("BDAT {}{last}\r\n{chunk}", chunk.len())
}

fn session(tls: bool, keeps_parameters: bool, input: &str) -> Play {
    let mut play = Play::new(Service::Mx);
    play.machine = Machine::new(Arc::new(config(Service::Mx)), [127, 0, 0, 1].into(), tls);
    play.machine.offer_parameters(keeps_parameters);
    play.send(input.as_bytes());
    play
}

fn played(input: &str) -> Play {
    session(true, true, input)
}

fn bodies(play: &Play) -> Vec<&str> {
    play.messages.iter().map(|message| std::str::from_utf8(message.body.buffered()).unwrap()).collect()
}

#[test]
fn an_extension_is_offered_only_where_it_works() {
    for (tls, keeps_parameters, expected) in [
        (true, false, "CHUNKING"),
        (false, true, "CHUNKING DSN SMTPUTF8"),
        (true, true, "CHUNKING DSN SMTPUTF8 REQUIRETLS"),
    ] {
        let play = session(tls, keeps_parameters, "EHLO x\r\n");
        let offered = ["CHUNKING", "DSN", "SMTPUTF8", "REQUIRETLS", "BINARYMIME"];
        let offered: Vec<_> = offered.into_iter().filter(|name| play.transcript.contains(name)).collect();
        assert_eq!(offered.join(" "), expected);
        assert!(play.transcript.contains("LIMITS RCPTMAX=3 MAILMAX=10000\r\n"));
    }
    let input = "MAIL FROM:<> RET=FULL\r\nMAIL FROM:<> SMTPUTF8\r\nMAIL FROM:<>\r\nRCPT TO:<c@d.org> NOTIFY=NEVER\r\n";
    assert_eq!(session(true, false, input).codes(), [220, 555, 555, 250, 555]);
    assert_eq!(session(false, true, "MAIL FROM:<> REQUIRETLS\r\n").codes(), [220, 530]);
}

#[test]
fn parameters_reach_the_backend_and_end_with_their_transaction() {
    let play = played(&format!(
        "MAIL FROM:<jürgen@bücher.example> SMTPUTF8 REQUIRETLS ret=full ENVID=a+2Bb\r\n\
         RCPT TO:<no@d.org> NOTIFY=NEVER\r\nRCPT TO:<c@d.org> NOTIFY=SUCCESS,DELAY ORCPT=rfc822;x@d.org\r\n\
         RCPT TO:<用户@d.org>\r\nDATA\r\n.\r\n{ENVELOPE}RCPT TO:<用户@d.org>\r\nDATA\r\n.\r\n"
    ));
    assert_eq!(play.codes(), [220, 250, 550, 250, 250, 354, 250, 250, 250, 553, 354, 250]);
    let Message { envelope, parameters, .. } = &play.messages[0];
    assert_eq!(envelope.reverse_path.as_ref().unwrap().to_string(), "jürgen@xn--bcher-kva.example");
    assert!(parameters.smtputf8 && !parameters.verified_sender);
    assert_eq!((parameters.tls, parameters.returned), (TlsOption::Required, Returned::Full));
    assert_eq!(parameters.envelope_id, "a+2Bb");
    let [recipient] = &parameters.recipients[..] else { panic!("{parameters:?}") };
    assert_eq!((recipient.notify, &*recipient.original), (Notify::parse("SUCCESS,DELAY"), "rfc822;x@d.org"));
    assert!(play.messages[1].parameters.is_empty());
}

#[test]
fn malformed_and_repeated_parameters_are_refused() {
    for parameter in ["RET=ALL", "RET=FULL RET=HDRS", "ENVID=", "ENVID=a+0D", "SMTPUTF8=1", "BODY=BINARYMIME"]
    {
        assert_eq!(played(&format!("MAIL FROM:<> {parameter}\r\n")).codes(), [220, 501], "{parameter}");
    }
    for parameter in ["NOTIFY=NEVER,DELAY", "NOTIFY=NEVER NOTIFY=NEVER", "NOTIFY", "ORCPT=x@d.org"] {
        let play = played(&format!("MAIL FROM:<>\r\nRCPT TO:<c@d.org> {parameter}\r\n"));
        assert_eq!(play.codes(), [220, 250, 501], "{parameter}");
    }
    let mut play = played("");
    play.send(b"MAIL FROM:<j\xfcrgen@b.org> SMTPUTF8\r\n");
    assert_eq!(play.codes(), [220, 553]);
}

#[test]
fn chunks_make_one_message_with_its_dots_and_repaired_line_ends() {
    let chunks = [bdat("a\r", ""), bdat("\n.\r\n..b\nc\rd", ""), bdat("", ""), bdat("e", " last")].concat();
    let play = played(&format!("{ENVELOPE}{chunks}QUIT\r\n"));
    assert_eq!(play.codes(), [220, 250, 250, 250, 250, 250, 250, 221]);
    assert_eq!(bodies(&play), ["a\r\n.\r\n..b\r\nc de\r\n"]);
}

#[test]
fn messages_can_be_pipelined_and_have_more_chunks_than_the_command_limit() {
    let many = bdat("x\r\n", "").repeat(2000);
    let play =
        played(&format!("{ENVELOPE}{many}BDAT 0 LAST\r\n{ENVELOPE}{}", bdat("y\r\n", " LAST")).repeat(20));
    assert_eq!(play.messages.len(), 40);
    let empty = played(&format!("{ENVELOPE}{}", "BDAT 0\r\n".repeat(2000)));
    assert_eq!(empty.codes().last(), Some(&421));
}

#[test]
fn a_refused_chunk_is_dropped_and_never_read_as_commands() {
    let chunks = format!("{}{}", bdat(SMUGGLED, "").repeat(20), bdat(SMUGGLED, " LAST"));
    for (before, first) in
        [("", 503), ("MAIL FROM:<no@b.org>\r\n", 503), ("MAIL FROM:<>\r\nRCPT TO:<no@d.org>\r\n", 554)]
    {
        let play = played(&format!("{before}{chunks}NOOP\r\n"));
        assert!(
            play.codes().ends_with(&[vec![first], vec![503; 20], vec![250]].concat()),
            "{}",
            play.transcript
        );
        assert!(play.messages.is_empty());
    }
    let late = played("MAIL FROM:<>\r\nBDAT 3\r\na\r\nRCPT TO:<c@d.org>\r\nBDAT 3 LAST\r\nb\r\n");
    assert_eq!(late.codes(), [220, 250, 554, 503, 503]);
}

#[test]
fn an_unreadable_size_closes_the_connection() {
    let long = format!("{} LAST", "0".repeat(200));
    for size in ["", "x", "-1", "+5", "5 FIRST", "5 LAST x", "5\0", "5\rx", "184467440737095516160", &long] {
        let play = played(&format!("{ENVELOPE}BDAT {size}\r\nRSET\r\n{SMUGGLED}"));
        assert_eq!((play.codes(), play.closed), (vec![220, 250, 250, 501], Some(Closed::Ended)), "{size:?}");
    }
    for size in ["18446744073709551615", "18446744073709551616", "1000000"] {
        let play = played(&format!("{ENVELOPE}BDAT 1\r\naBDAT {size}\r\nRSET\r\n{SMUGGLED}"));
        assert_eq!(
            (play.codes(), play.closed),
            (vec![220, 250, 250, 250, 552], Some(Closed::Ended)),
            "{size}"
        );
    }
}

#[test]
fn a_size_that_is_too_small_delivers_nothing() {
    for (input, codes) in [
        ("BDAT 3 LAST\r\na\r\nthe rest\r\n", &[554][..]),
        ("BDAT 3 LAST\r\nabc", &[554]),
        ("BDAT 3\r\nabcdef\r\n", &[250, 500]),
        ("BDAT 3\r\na\r\n", &[250, 503, 503, 503, 500, 500]),
    ] {
        let play = played(&format!("{ENVELOPE}{input}{SMUGGLED}"));
        assert_eq!(play.codes()[3..], *codes, "{input:?}");
        assert!(play.messages.is_empty(), "{input:?}");
    }
}

#[test]
fn a_size_that_is_too_large_takes_commands_for_content() {
    let play = played(&format!("{ENVELOPE}BDAT 500 LAST\r\na\r\n.\r\n{SMUGGLED}"));
    assert_eq!((play.codes(), play.machine.waiting()), (vec![220, 250, 250], Waiting::Data));
}

#[test]
fn the_limits_of_data_apply_to_all_chunks_together() {
    let chunk = bdat(&"xx\r\n".repeat(1000), "");
    let play = played(&format!("{ENVELOPE}{}BDAT 0 LAST\r\n{ENVELOPE}BDAT 1 LAST\r\n\0", chunk.repeat(4)));
    assert_eq!(play.codes()[3..], [250, 250, 552, 503, 503, 250, 250, 550]);
    assert!(play.messages.is_empty());
}

#[test]
fn all_chunks_share_the_deadline_of_one_message() {
    let mut play = played(&format!("{ENVELOPE}BDAT 1\r\na"));
    let progress = play.machine.progress();
    play.send(b"NOOP\r\nBDAT 1\r\nb");
    assert_eq!((play.machine.progress(), play.machine.waiting()), (progress, Waiting::Data));
    play.send(b"RSET\r\n");
    assert_eq!(play.machine.waiting(), Waiting::Command);
}

#[test]
fn data_cannot_continue_a_chunked_message() {
    let play =
        played(&format!("{ENVELOPE}BDAT 1\r\naDATA\r\nBDAT 1 LAST\r\nbRSET\r\n{ENVELOPE}BDAT 1 LAST\r\nc"));
    assert_eq!(play.codes()[3..], [250, 503, 503, 250, 250, 250, 250]);
    assert_eq!(bodies(&play), ["c\r\n"]);
}

proptest! {
    #[test]
    fn chunk_boundaries_and_packet_boundaries_make_no_difference(
        chunks in prop::collection::vec("[a.\r\n]{0,8}", 0..8),
        packet in 1_usize..20,
    ) {
        let whole = played(&format!("{ENVELOPE}{}", bdat(&chunks.concat(), " LAST")));
        let chunked: String = chunks.iter().map(|chunk| bdat(chunk, "")).collect();
        let mut play = played(ENVELOPE);
        format!("{chunked}BDAT 0 LAST\r\n").as_bytes().chunks(packet).for_each(|octets| play.send(octets));
        prop_assert_eq!(bodies(&play), bodies(&whole));
        prop_assert!(!bodies(&play)[0].replace("\r\n", "").contains(['\r', '\n']));
    }
}
