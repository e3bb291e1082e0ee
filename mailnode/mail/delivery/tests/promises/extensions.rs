//! DSN, SMTPUTF8, REQUIRETLS and LIMITS from the queue to a scripted server on loopback, and delay warnings.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use parking_lot::Mutex;
use quorumail_delivery::{Config, Retry, Unobserved, Worker};
use quorumail_message::{MailParameters, Notify, RecipientParameters, Returned, TlsOption};
use quorumail_model::QueueId;
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::{TcpListener, TcpStream},
    sync::watch,
};
use tokio_util::sync::CancellationToken;

use crate::{
    smtp::{Loopback, transport},
    world::{Node, P1, World, address, now, quick, several_rounds, until},
};

const HOUR: Duration = Duration::from_secs(3600);
const ALICE: Option<&str> = Some("alice@here.org");

/// A queue, and a server that refuses recipients that start with `no` and defers those that start with `later`.
struct Setup {
    world: Arc<World>,
    commands: Arc<Mutex<Vec<String>>>,
    config: Config,
}

async fn session(stream: TcpStream, extension: &str, commands: &Mutex<Vec<String>>) -> std::io::Result<()> {
    let (mut stream, mut in_data) = (BufReader::new(stream), false);
    stream.write_all(b"220 ready\r\n").await?;
    loop {
        let mut line = String::new();
        if stream.read_line(&mut line).await? == 0 {
            return Ok(());
        }
        let line = line.trim_end();
        if in_data && line != "." {
            continue;
        }
        commands.lock().push(line.to_owned());
        in_data = line == "DATA";
        let reply = match line {
            "DATA" => "354 go on".to_owned(),
            _ if line.starts_with("EHLO") => format!("250-mx\r\n250 {extension}"),
            _ if line.starts_with("RCPT TO:<no") => "550 5.1.1 unknown".to_owned(),
            _ if line.starts_with("RCPT TO:<later") => "450 4.2.1 later".to_owned(),
            _ => "250 2.0.0 ok".to_owned(),
        };
        stream.write_all(format!("{reply}\r\n").as_bytes()).await?;
    }
}

impl Setup {
    async fn new(extension: &'static str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let retry = Retry { give_up_after: 24 * HOUR, ..quick().retry };
        let config = Config { mx_port: listener.local_addr().unwrap().port(), retry, ..quick() };
        let setup = Self { world: Arc::default(), commands: Arc::default(), config };
        for mailbox in ["alice@here.org", "bob@here.org"] {
            setup.world.local.lock().entry(mailbox.into()).or_default();
        }
        let commands = setup.commands.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let commands = commands.clone();
                tokio::spawn(async move { session(stream, extension, &commands).await });
            }
        });
        setup
    }

    /// A recipient is an address, or an address and the value of NOTIFY.
    fn enqueue(
        &self,
        sender: Option<&str>,
        to: &[&str],
        age: Duration,
        mut parameters: MailParameters,
    ) -> QueueId {
        let to: Vec<_> = to.iter().map(|text| text.split_once(' ').unwrap_or((text, ""))).collect();
        let addresses: Vec<_> = to.iter().map(|(address, _)| *address).collect();
        for (text, notify) in to.into_iter().filter(|(_, notify)| !notify.is_empty()) {
            let (notify, original) = (Notify::parse(notify), "rfc822;first@y.org".into());
            parameters.recipients.push(RecipientParameters { address: address(text), notify, original });
        }
        let id = self.world.enqueue(sender, &addresses, now() - age.as_millis() as i64);
        self.world.edit(id, |entry| entry.parameters = parameters);
        id
    }

    fn start(&self, delay_warning: Duration) -> CancellationToken {
        let node = Arc::new(Node { world: self.world.clone(), led: watch::channel(vec![P1]).0 });
        let (resolver, transport) = (Arc::new(Loopback), Arc::new(transport()));
        let worker = Worker::new(self.config.clone(), node, resolver, transport, Arc::new(Unobserved));
        let (worker, stop) = (worker.with_delay_warning(delay_warning), CancellationToken::new());
        let stopped = stop.clone();
        tokio::spawn(async move { worker.run(stopped).await });
        stop
    }

    async fn drain(&self) {
        let _worker = self.start(Duration::ZERO).drop_guard();
        until("an empty queue", || self.world.is_empty()).await;
    }

    /// Address, action and status of each recipient in all reports.
    fn reported(&self) -> Vec<String> {
        let reports = self.world.reports.lock();
        let sections = reports.iter().flat_map(|(_, text)| text.split("Final-Recipient: ").skip(1));
        let values = |section: &str| {
            section.lines().take(3).map(|line| line.rsplit(' ').next().unwrap()).collect::<Vec<_>>().join(" ")
        };
        let mut all: Vec<_> = sections.map(values).collect();
        all.sort();
        all
    }

    fn sent(&self, verb: &str) -> Vec<String> {
        self.commands.lock().iter().filter(|line| line.starts_with(verb)).cloned().collect()
    }
}

fn verified() -> MailParameters {
    MailParameters { verified_sender: true, ..Default::default() }
}

const MIXED: [&str; 6] = [
    "a@x.org SUCCESS",
    "b@x.org",
    "no1@x.org NEVER",
    "no2@x.org SUCCESS",
    "no3@x.org",
    "bob@here.org SUCCESS",
];

#[tokio::test]
async fn a_server_with_dsn_gets_the_parameters_and_reports_success_itself() {
    let setup = Setup::new("DSN").await;
    let parameters = MailParameters { returned: Returned::Full, envelope_id: "a+2Bb".into(), ..verified() };
    setup.enqueue(ALICE, &MIXED, Duration::ZERO, parameters);
    setup.drain().await;
    assert_eq!(setup.sent("MAIL"), ["MAIL FROM:<alice@here.org> RET=FULL ENVID=a+2Bb"]);
    let expected = ["RCPT TO:<a@x.org> NOTIFY=SUCCESS ORCPT=rfc822;first@y.org", "RCPT TO:<b@x.org>"];
    assert_eq!(setup.sent("RCPT")[..2], expected);
    assert_eq!(setup.reported(), ["bob@here.org delivered 2.0.0", "no3@x.org failed 5.1.1"]);
}

#[tokio::test]
async fn a_server_without_dsn_causes_a_relayed_report() {
    let setup = Setup::new("8BITMIME").await;
    setup.enqueue(ALICE, &MIXED, Duration::ZERO, MailParameters { envelope_id: "x".into(), ..verified() });
    setup.drain().await;
    assert!(setup.sent("").iter().all(|line| !line.contains('=')));
    let expected = ["a@x.org relayed 2.0.0", "bob@here.org delivered 2.0.0", "no3@x.org failed 5.1.1"];
    assert_eq!(setup.reported(), expected);
}

#[tokio::test]
async fn an_unverified_sender_gets_no_success_report() {
    let setup = Setup::new("8BITMIME").await;
    setup.enqueue(ALICE, &MIXED, Duration::ZERO, MailParameters::default());
    setup.drain().await;
    assert_eq!(setup.reported(), ["no3@x.org failed 5.1.1"]);
}

#[tokio::test]
async fn smtputf8_is_used_only_where_it_is_needed_and_bounces_where_it_is_missing() {
    let failed = ["header@x.org failed 5.6.7", "jörg@x.org failed 5.6.7"];
    for (extension, uses, reported) in [("SMTPUTF8", 2, &[][..]), ("DSN", 0, &failed)] {
        let setup = Setup::new(extension).await;
        for (to, smtputf8, subject) in [
            (&["idn@bücher.example"][..], true, "x"),
            (&["jörg@x.org", "ascii@x.org"], true, "x"),
            (&["header@x.org"], true, "ü"),
            (&["legacy@x.org"], false, "ü"),
        ] {
            let id = setup.enqueue(ALICE, to, Duration::ZERO, MailParameters { smtputf8, ..verified() });
            let body = Bytes::from(format!("Subject: {subject}\r\n\r\nü\r\n"));
            setup.world.entries.lock().get_mut(&(P1, id)).unwrap().1 = body;
        }
        setup.drain().await;
        assert_eq!(setup.sent("MAIL FROM:<alice@here.org> SMTPUTF8").len(), uses);
        assert_eq!(setup.sent("RCPT TO:<idn"), ["RCPT TO:<idn@xn--bcher-kva.example>"]);
        assert_eq!(setup.sent("RCPT").len(), 5 - reported.len());
        assert_eq!(setup.reported(), reported);
    }
}

#[tokio::test]
async fn a_message_with_requiretls_is_never_sent_in_plain_text() {
    let setup = Setup::new("REQUIRETLS").await;
    setup.enqueue(ALICE, &["a@x.org"], 24 * HOUR, MailParameters { tls: TlsOption::Required, ..verified() });
    setup.drain().await;
    assert!(setup.sent("MAIL").is_empty());
    assert!(setup.reported()[0].starts_with("a@x.org failed"));
    assert_eq!(setup.world.reports.lock()[0].0.parameters.tls, TlsOption::Required);
}

#[tokio::test]
async fn the_limits_of_a_server_split_one_attempt_into_transactions_and_connections() {
    for (limits, expected) in [
        ("LIMITS MAILMAX=2 RCPTMAX=2", "EMRRD.MRRD.QEMRD."),
        ("LIMITS RCPTMAX=0 MAILMAX=x RCPTMAXIMUM=1", "EMRRRRRD."),
    ] {
        let setup = Setup::new(limits).await;
        setup.enqueue(
            ALICE,
            &["a@x.org", "b@x.org", "no@x.org", "c@x.org", "d@x.org"],
            Duration::ZERO,
            verified(),
        );
        setup.drain().await;
        let initials: String = setup.sent("").iter().map(|line| &line[..1]).collect();
        assert_eq!(initials.trim_end_matches('Q'), expected);
        assert_eq!(setup.reported(), ["no@x.org failed 5.1.1"]);
    }
}

#[tokio::test]
async fn a_delayed_message_causes_one_warning_whoever_leads() {
    let setup = Setup::new("DSN").await;
    let to = ["later1@x.org", "later2@y.org DELAY", "later3@x.org FAILURE", "a@x.org"];
    let id = setup.enqueue(ALICE, &to, 5 * HOUR, verified());
    setup.enqueue(ALICE, &["later-young@x.org"], 3 * HOUR, verified());
    setup.enqueue(ALICE, &["later-never@x.org NEVER"], 5 * HOUR, verified());
    setup.enqueue(ALICE, &["later-unverified@x.org"], 5 * HOUR, MailParameters::default());
    setup.enqueue(None, &["later-report@x.org"], 5 * HOUR, verified());
    let attempts = || setup.world.entry(id).unwrap().recipients[0].attempts;
    for (delay, warned) in [(Duration::ZERO, false), (4 * HOUR, true), (4 * HOUR, true)] {
        let (worker, before) = (setup.start(delay), attempts());
        until("three more attempts", || attempts() >= before + 3).await;
        worker.cancel();
        several_rounds().await;
        assert_eq!(setup.world.reports.lock().len(), usize::from(warned));
    }
    assert_eq!(setup.reported(), ["later1@x.org delayed 4.2.1", "later2@y.org delayed 4.2.1"]);
}

#[tokio::test]
async fn the_warning_does_not_wait_for_a_distant_retry() {
    let mut setup = Setup::new("DSN").await;
    setup.config.retry = Retry { initial: HOUR, max: HOUR, give_up_after: 24 * HOUR };
    setup.enqueue(ALICE, &["later@x.org"], Duration::ZERO, verified());
    let _worker = setup.start(Duration::from_secs(1)).drop_guard();
    until("the warning", || !setup.reported().is_empty()).await;
}
