//! The machine alone: sequences of commands, and that the cutting up of octets makes no difference.

use std::sync::Arc;

use proptest::prelude::*;
use quorumail_message::Address;

use super::*;
use crate::{AuthFailure, Budget, Limits};

pub(super) fn config(service: Service) -> Config {
    Config {
        hostname: "mx.example.org".into(),
        max_message_size: 10_000,
        service,
        limits: Limits { command_line: 100, text_line: 200, recipients: 3, ..Limits::default() },
        tls: None,
        implicit_tls: false,
        allow_plaintext_auth_from_loopback: true,
        memory: Budget::new(1 << 24),
    }
}

/// Plays a session against a backend that takes everything but addresses that begin with `no`.
pub(super) struct Play {
    pub(super) machine: Machine,
    pub(super) transcript: String,
    calls: Vec<String>,
    pub(super) messages: Vec<Message>,
    pub(super) closed: Option<Closed>,
}

impl Play {
    pub(super) fn new(service: Service) -> Self {
        let machine = Machine::new(Arc::new(config(service)), "127.0.0.1".parse().unwrap(), false);
        Self { machine, transcript: String::new(), calls: Vec::new(), messages: Vec::new(), closed: None }
    }

    pub(super) fn send(&mut self, octets: &[u8]) {
        self.machine.receive(octets);
        while self.closed.is_none() {
            match self.machine.step() {
                Step::Again => {}
                Step::Read => break,
                Step::StartTls => self.machine.secured(),
                Step::Close(why) => self.closed = Some(why),
                Step::Call(call) => {
                    let answer = self.answer(call);
                    self.machine.answer(answer);
                }
            }
        }
        let output = std::mem::take(self.machine.output());
        self.transcript.push_str(&String::from_utf8(output).unwrap());
    }

    fn answer(&mut self, call: Call) -> Answer {
        let judge = |address: &Address| match address.local().starts_with("no") {
            true => Err(Reject { code: 550, enhanced: "5.1.1", text: "nobody".into() }),
            false => Ok(()),
        };
        match call {
            Call::Authenticate { user, password } => {
                self.calls.push(format!("auth {user}"));
                Answer::Authenticate(match password == "secret" {
                    true => Ok(Identity { address: user.parse().unwrap() }),
                    false => Err(AuthFailure::Denied),
                })
            }
            Call::Token(bearer) => Answer::Authenticate(match bearer.token.starts_with("valid") {
                true => Ok(Identity { address: bearer.user.unwrap().parse().unwrap() }),
                false => Err(AuthFailure::Denied),
            }),
            Call::Sender(sender) => {
                self.calls.push(format!("sender {sender:?}"));
                Answer::Sender(sender.as_ref().map_or(Ok(()), judge))
            }
            Call::Recipient(recipient) => {
                self.calls.push(format!("recipient {recipient}"));
                Answer::Recipient(judge(&recipient))
            }
            Call::Accept(message) => {
                self.calls.push(format!("accept {:?}", message.body.buffered()));
                self.messages.push(*message);
                Answer::Accept(Ok("kept".into()))
            }
        }
    }

    pub(super) fn codes(&self) -> Vec<u16> {
        let last = |line: &&str| line.as_bytes().get(3) == Some(&b' ');
        self.transcript.lines().filter(last).map(|line| line[..3].parse().unwrap()).collect()
    }
}

fn codes(service: Service, input: &str) -> Vec<u16> {
    let mut play = Play::new(service);
    play.send(input.as_bytes());
    play.codes()
}

#[test]
fn a_message_goes_through_with_its_envelope() {
    let mut play = Play::new(Service::Mx);
    play.send(
        b"EHLO client.example.com\r\nMAIL FROM:<Bob@example.com> BODY=8BITMIME\r\nRCPT TO:<alice@example.org>\r\n\
          RCPT TO:<nobody@example.org>\r\nRCPT TO:<ALICE@example.org>\r\nDATA\r\nSubject: x\r\n\r\n..dot \xc3\xbc\r\n.\r\nQUIT\r\n",
    );
    assert_eq!(play.codes(), [220, 250, 250, 250, 550, 250, 354, 250, 221]);
    assert_eq!(play.closed, Some(Closed::Quit));
    let [message] = &play.messages[..] else { panic!("{:?}", play.messages) };
    assert_eq!(message.body.buffered(), "Subject: x\r\n\r\n.dot ü\r\n".as_bytes());
    assert_eq!(message.envelope.recipients, ["alice@example.org".parse::<Address>().unwrap()]);
    assert_eq!(message.envelope.reverse_path.as_ref().unwrap().to_string(), "Bob@example.com");
    assert!(message.envelope.eight_bit && message.envelope.esmtp);
}

#[test]
fn commands_out_of_sequence_are_refused() {
    assert_eq!(codes(Service::Mx, "EHLO x\r\nRCPT TO:<a@b.org>\r\nDATA\r\n"), [220, 250, 503, 503]);
    assert_eq!(codes(Service::Mx, "EHLO x\r\nMAIL FROM:<>\r\nMAIL FROM:<>\r\n"), [220, 250, 250, 503]);
    assert_eq!(codes(Service::Mx, "EHLO x\r\nMAIL FROM:<>\r\nDATA\r\n"), [220, 250, 250, 554]);
    assert_eq!(
        codes(Service::Mx, "EHLO x\r\nMAIL FROM:<>\r\nRSET\r\nRCPT TO:<a@b.org>\r\n"),
        [220, 250, 250, 250, 503]
    );
    assert_eq!(
        codes(Service::Mx, "EHLO x\r\nMAIL FROM:<>\r\nEHLO x\r\nRCPT TO:<a@b.org>\r\n"),
        [220, 250, 250, 250, 503]
    );
    assert_eq!(codes(Service::Mx, "EHLO x\r\nSTARTTLS\r\nAUTH PLAIN\r\n"), [220, 250, 503, 503]);
}

#[test]
fn submission_requires_authentication() {
    assert_eq!(codes(Service::Submission, "EHLO x\r\nMAIL FROM:<a@b.org>\r\n"), [220, 250, 530]);
}

#[test]
fn both_mechanisms_authenticate_in_all_their_forms() {
    // \0a@b.org\0secret
    let plain = "AGFAYi5vcmcAc2VjcmV0";
    for exchange in [
        format!("AUTH PLAIN {plain}\r\n"),
        format!("auth plain\r\n{plain}\r\n"),
        "AUTH LOGIN\r\nYUBiLm9yZw==\r\nc2VjcmV0\r\n".into(),
        "AUTH LOGIN YUBiLm9yZw==\r\nc2VjcmV0\r\n".into(),
    ] {
        let mut play = Play::new(Service::Submission);
        play.send(format!("EHLO x\r\n{exchange}MAIL FROM:<a@b.org>\r\nAUTH PLAIN {plain}\r\n").as_bytes());
        let codes: Vec<u16> = play.codes().into_iter().filter(|c| *c != 334).collect();
        assert_eq!(codes, [220, 250, 235, 250, 503], "{exchange}");
        assert_eq!(play.calls[0], "auth a@b.org");
    }
}

#[test]
fn broken_authentication_is_refused() {
    // b@b.org as a@b.org; no base64; no parts; cancelled; wrong password.
    for (exchange, code) in [
        ("AUTH PLAIN YUBiLm9yZwBiQGIub3JnAHNlY3JldA==\r\n", 535),
        ("AUTH PLAIN !!!\r\n", 501),
        ("AUTH PLAIN YQ==\r\n", 501),
        ("AUTH PLAIN =\r\n", 501),
        ("AUTH PLAIN\r\n*\r\n", 501),
        ("AUTH PLAIN AGFAYi5vcmcAd3Jvbmc=\r\n", 535),
        ("AUTH CRAM-MD5\r\n", 504),
    ] {
        assert_eq!(
            codes(Service::Submission, &format!("EHLO x\r\n{exchange}")).last(),
            Some(&code),
            "{exchange}"
        );
    }
    let guess = "AUTH PLAIN AGFAYi5vcmcAd3Jvbmc=\r\n";
    assert_eq!(
        codes(Service::Submission, &format!("EHLO x\r\n{}", guess.repeat(5))),
        [220, 250, 535, 535, 535, 421]
    );
}

#[test]
fn limits_of_a_session_end_it() {
    assert_eq!(codes(Service::Mx, &"BOGUS\r\n".repeat(20)).len(), 1 + 10 + 1);
    let noops = codes(Service::Mx, &"NOOP\r\n".repeat(1100));
    assert_eq!((noops.len(), noops.last()), (1 + 1000 + 1, Some(&421)));
    let probe = format!("EHLO x\r\nMAIL FROM:<>\r\n{}", "RCPT TO:<no@b.org>\r\n".repeat(200));
    assert_eq!(codes(Service::Mx, &probe).len(), 3 + 100 + 1);
    let rcpts: String = (0..5).map(|n| format!("RCPT TO:<a{n}@b.org>\r\n")).collect();
    let many = codes(Service::Mx, &format!("EHLO x\r\nMAIL FROM:<>\r\n{rcpts}"));
    assert_eq!(many, [220, 250, 250, 250, 250, 250, 452, 452]);
}

#[test]
fn an_oversize_command_line_is_refused_and_the_session_goes_on() {
    let line = "x".repeat(99);
    assert_eq!(codes(Service::Mx, &format!("{line}\r\nNOOP\r\n")), [220, 500, 250]);
    assert_eq!(codes(Service::Mx, &format!("{}\r\nNOOP\r\n", "x".repeat(70_000))), [220, 500]);
}

#[test]
fn a_declared_size_beyond_the_limit_is_refused_before_the_message() {
    assert_eq!(codes(Service::Mx, "EHLO x\r\nMAIL FROM:<> SIZE=10001\r\n"), [220, 250, 552]);
    assert_eq!(codes(Service::Mx, "EHLO x\r\nMAIL FROM:<> SIZE=99999999999999999999\r\n"), [220, 250, 552]);
}

#[test]
fn no_known_smuggling_sequence_ends_a_message() {
    let head = "EHLO x\r\nMAIL FROM:<>\r\nRCPT TO:<a@b.org>\r\nDATA\r\n";
    let smuggled = "MAIL FROM:<evil@b.org>\r\nRCPT TO:<a@b.org>\r\nDATA\r\nevil\r\n.\r\n";
    let bare =
        ["\n.\n", "\r\n.\n", "\n.\r\n", "\r.\r", "\r\n.\r", "\r.\r\n", "\n.\r", "\r.\n", "\r\n.\r\r\n"];
    for end in bare {
        let mut play = Play::new(Service::Mx);
        play.send(format!("{head}good{end}{smuggled}").as_bytes());
        assert_eq!(play.codes(), [220, 250, 250, 250, 354, 250], "{end:?}");
        let [message] = &play.messages[..] else { panic!("{end:?}") };
        assert!(message.body.buffered().ends_with(b"DATA\r\nevil\r\n"), "{end:?}");
        // Relayed, it has no line that even a lax server could take for the end.
        let (mut stuffing, mut relayed) = (quorumail_smtp_client::Stuffing::new(), Vec::new());
        stuffing.block(message.body.buffered(), &mut relayed);
        assert!(relayed.split(|octet| b"\r\n".contains(octet)).all(|line| line != b"."), "{end:?}");
    }
    for end in ["\r\n\0.\r\n", "\r\n.\0\r\n", "\r\0\n.\r\n", "\r\n.\r\0\n"] {
        let replies = codes(Service::Mx, &format!("{head}good{end}{smuggled}"));
        assert_eq!(replies, [220, 250, 250, 250, 354, 550], "{end:?}");
    }
}

#[test]
fn a_script_may_skip_ehlo_and_end_commands_with_a_bare_line_feed() {
    assert_eq!(
        codes(Service::Mx, "MAIL FROM:<>\nRCPT TO:a@b.org\nDATA\nx\r\n.\r\n"),
        [220, 250, 250, 354, 250]
    );
    assert_eq!(codes(Service::Submission, "MAIL FROM:<>\n"), [220, 530]);
    assert_eq!(codes(Service::Mx, "NOOP\rNOOP\r\nNOOP\r\n"), [220, 500, 250]);
}

#[test]
fn an_http_request_ends_the_session() {
    for request in ["POST / HTTP/1.1", "PUT /x HTTP/1.0", "GET /", "Host: mx"] {
        assert_eq!(codes(Service::Mx, &format!("{request}\r\nEHLO x\r\n")), [220, 521], "{request}");
    }
    let long = format!("POST /{} HTTP/1.1\r\nHost: mx\r\nEHLO x\r\n", "x".repeat(200));
    assert_eq!(codes(Service::Mx, &long), [220, 500, 521]);
}

#[test]
fn recipients_over_the_default_limit_get_452_and_the_message_is_accepted() {
    let mut play = Play::new(Service::Mx);
    play.machine.config = Arc::new(Config { limits: Limits::default(), ..config(Service::Mx) });
    let rcpts: String = (0..2100).map(|n| format!("RCPT TO:<{n}@b.org>\r\n")).collect();
    play.send(format!("EHLO x\r\nMAIL FROM:<>\r\n{rcpts}DATA\r\nx\r\n.\r\n").as_bytes());
    assert_eq!(play.codes()[3..], [vec![250; 1000], vec![452; 1100], vec![354, 250]].concat());
    let endless = format!("MAIL FROM:<>\r\n{}", "RCPT TO:<a@b.org>\r\n".repeat(1100));
    assert_eq!(codes(Service::Mx, &endless).last(), Some(&421));
}

#[test]
fn each_refused_mail_rcpt_and_data_is_reported_once() {
    let mut play = Play::new(Service::Mx);
    play.send(
        b"EHLO x\r\nBOGUS\r\nMAIL FROM:<a@b.org> SIZE=10001\r\nMAIL FROM:<a b@b.org>\r\nMAIL FROM:<a@b.org>\r\n\
          RCPT TO:<no@d.org>\r\nRCPT TO:<c@>\r\nRCPT TO:<c@d.org>\r\nDATA\r\n\0\r\n.\r\n\
          MAIL FROM:<>\r\nRCPT TO:<c@d.org>\r\nDATA\r\nx\r\n.\r\nEXPN\r\n",
    );
    let summary = |refusal: Refusal| {
        let from = refusal.reverse_path.map(String::from).unwrap_or_default();
        format!("{} <{from}> <{}> {}", refusal.command, refusal.recipients.join(","), &refusal.reply[..9])
    };
    assert_eq!(
        play.machine.refusals().map(summary).collect::<Vec<_>>(),
        [
            "MAIL <a@b.org> <> 552 5.3.4",
            "MAIL <> <> 553 5.1.7",
            "RCPT <a@b.org> <no@d.org> 550 5.1.1",
            "RCPT <a@b.org> <c@> 553 5.1.3",
            "DATA <a@b.org> <c@d.org> 550 5.6.0",
        ]
    );
}

fn play(service: Service, chunks: &[&[u8]]) -> (String, Vec<String>, Option<Closed>) {
    let mut play = Play::new(service);
    // Sessions that go on after errors go deeper.
    let mut patient = config(service);
    patient.limits = Limits { errors: 1000, refusals: 1000, auth_failures: 1000, ..patient.limits };
    play.machine.config = Arc::new(patient);
    play.send(b"");
    for chunk in chunks {
        play.send(chunk);
    }
    (play.transcript, play.calls, play.closed)
}

/// Fragments that together come near to sessions.
fn fragments() -> impl Strategy<Value = Vec<u8>> {
    let fragment = prop_oneof![
        Just(b"EHLO x\r\n".to_vec()),
        Just(b"MAIL FROM:<a@b.org>\r\n".to_vec()),
        Just(b"RCPT TO:<c@d.org>\r\n".to_vec()),
        Just(b"RCPT TO:<no@d.org>\r\n".to_vec()),
        Just(b"DATA\r\n".to_vec()),
        Just(b"\r\n.\r\n".to_vec()),
        Just(b"AUTH PLAIN AGFAYi5vcmcAc2VjcmV0\r\n".to_vec()),
        Just(b"AUTH LOGIN\r\n".to_vec()),
        Just(b"RSET\r\n".to_vec()),
        Just(b".".to_vec()),
        Just(b"\r".to_vec()),
        Just(b"\n".to_vec()),
        Just(b"\r\n".to_vec()),
        Just(vec![b'x'; 150]),
        Just(vec![b'y'; 90]),
        prop::collection::vec(any::<u8>(), 0..20),
    ];
    let begin =
        &b"EHLO x\r\nAUTH PLAIN AGFAYi5vcmcAc2VjcmV0\r\nMAIL FROM:<>\r\nRCPT TO:<a@b.org>\r\nDATA\r\n"[..];
    let prefix = prop_oneof![Just(&b""[..]), Just(begin)];
    (prefix, prop::collection::vec(fragment, 0..60))
        .prop_map(|(prefix, rest)| [prefix, &rest.concat()].concat())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 512, ..ProptestConfig::default() })]

    #[test]
    fn the_cutting_up_of_octets_makes_no_difference(
        input in fragments(),
        cuts in prop::collection::vec(any::<prop::sample::Index>(), 0..20),
        submission in any::<bool>(),
    ) {
        let service = if submission { Service::Submission } else { Service::Mx };
        let whole = play(service, &[&input]);
        let mut at: Vec<usize> = cuts.iter().map(|cut| cut.index(input.len() + 1)).collect();
        at.extend([0, input.len()]);
        at.sort_unstable();
        let chunks: Vec<&[u8]> = at.windows(2).map(|w| &input[w[0]..w[1]]).collect();
        prop_assert_eq!(&whole, &play(service, &chunks));
        let octets: Vec<&[u8]> = input.chunks(1).collect();
        prop_assert_eq!(&whole, &play(service, &octets));
    }

    #[test]
    fn random_octets_never_make_it_panic(input in prop::collection::vec(any::<u8>(), 0..5000)) {
        play(Service::Submission, &[&input]);
        play(Service::Mx, &[b"EHLO x\r\nMAIL FROM:<>\r\nRCPT TO:<a@b.org>\r\nDATA\r\n", &input]);
    }
}
