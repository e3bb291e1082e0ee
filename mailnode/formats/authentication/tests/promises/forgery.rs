//! DMARC against a sender who controls the envelope, the header and some name servers; restrictions of DKIM keys.

use std::time::Duration;

use quorumail_authentication::{
    Algorithm, Checker, Incoming, Outcome, Policy, SigningKey, Verdict, sign, testkit::Dns,
};

const CEO: &str = "From: ceo@bank.test\r\n";

struct World {
    dns: Dns,
    checker: Checker,
}

impl World {
    /// The client, 192.0.2.1, may send for sender.test but not for bank.test.
    async fn new() -> Self {
        let dns = Dns::start().await;
        dns.txt("bank.test", "v=spf1 -all").txt("_dmarc.bank.test", "v=DMARC1; p=reject");
        dns.txt("sender.test", "v=spf1 ip4:192.0.2.1 -all");
        let checker = Checker::new(&[dns.address], "mail.test", Duration::from_secs(8)).unwrap();
        Self { dns, checker }
    }

    async fn check(&self, helo: &str, sender: &str, header: &str) -> Verdict {
        let incoming = Incoming {
            remote: [192, 0, 2, 1].into(),
            helo: helo.to_owned(),
            mail_from: (!sender.is_empty()).then(|| sender.to_owned()),
            message: format!("{header}\r\nText\r\n").into(),
        };
        self.checker.check(incoming).await
    }

    async fn dmarc(&self, sender: &str, header: &str) -> (Outcome, Policy) {
        let dmarc = self.check("client", sender, header).await.dmarc;
        (dmarc.outcome, dmarc.policy)
    }
}

fn key() -> SigningKey {
    SigningKey::from_pkcs8("s1", Algorithm::Rsa, include_bytes!("../keys/rsa-2048.pk8")).unwrap()
}

fn signed(domain: &str, header: &str) -> String {
    let message = format!("{header}\r\nText\r\n");
    format!("{}{header}", sign(message.as_bytes(), &domain.parse().unwrap(), &[key()], 0))
}

#[tokio::test]
async fn a_forgers_own_name_servers_neither_evade_dmarc_nor_switch_it_off() {
    let world = World::new().await;
    let (silent, broken) = (signed("silent.test", CEO), signed("broken.test", CEO));
    let no_name = signed("bank.test", CEO).replace("s=s1", &format!("s={}", "x".repeat(64)));
    let attempts = [
        ("silent.test", "x@sender.test", CEO),
        ("silent.test", "", CEO),
        ("client", "x@silent.test", CEO),
        ("client", "x@broken.test", CEO),
        ("client", "x@sender.test", &silent),
        ("client", "x@sender.test", &broken),
        ("client", "x@sender.test", &no_name),
    ];
    let checks = attempts.map(|(helo, sender, header)| world.check(helo, sender, header));
    for found in futures::future::join_all(checks).await {
        assert!(found.is_to_be_refused(), "{found:?}");
    }
    assert!(world.check("client", "ceo@bank.test", CEO).await.is_to_be_refused());
}

#[tokio::test]
async fn a_failed_lookup_that_could_change_the_result_defers_the_message() {
    let world = World::new().await;
    world.dns.txt("mail.bank.test", "v=spf1 include:broken.test -all");
    let found = world.check("client", "x@mail.bank.test", CEO).await;
    assert!(found.is_to_be_deferred() && !found.is_to_be_refused(), "{found:?}");
    // One aligned pass is enough, whatever else fails.
    world.dns.txt("s1._domainkey.bank.test", &key().record());
    assert_eq!(world.dmarc("x@mail.bank.test", &signed("bank.test", CEO)).await.0, Outcome::Pass);
    // The record of a parent still counts when that of the subdomain cannot be read.
    world.dns.txt("_dmarc.test", "v=DMARC1; p=reject; psd=y");
    let found = world.check("client", "x@sender.test", "From: ceo@broken.test\r\n").await;
    assert!(found.is_to_be_deferred(), "{found:?}");
}

#[tokio::test]
async fn a_second_missing_or_malformed_from_is_to_be_refused() {
    let world = World::new().await;
    let padded = format!("X: {}\r\n{CEO}", "x".repeat(300_000));
    for header in [
        "From: ceo@bank.test, x@sender.test\r\n",
        "From: x@sender.test\r\nFrom: ceo@bank.test\r\n",
        "From: <x@sender.test> <ceo@bank.test>\r\n",
        "From: ceo@bank.test.\r\n",
        "From: ceo\r\nSender: ceo@bank.test\r\n",
        "Sender: ceo@bank.test\r\n",
        &padded,
    ] {
        let found = world.check("client", "x@sender.test", header).await;
        assert!(found.is_to_be_refused(), "{header:.80}: {found:?}");
    }
    for (sender, header) in
        [("x@sender.test", "From: a@sender.test, b@sender.test\r\n"), ("", "From: MAILER-DAEMON\r\n")]
    {
        assert_eq!(world.dmarc(sender, header).await, (Outcome::None, Policy::None), "{header}");
    }
}

#[tokio::test]
async fn policies_and_alignment_follow_the_dns_tree() {
    let world = World::new().await;
    for (domain, record) in [
        ("a.test", "v=DMARC1; p=reject; sp=none; np=quarantine; fo=typo"),
        ("strict.test", "v=DMARC1; p=reject; aspf=s"),
        ("trial.test", "v=DMARC1; p=reject; t=y"),
        ("suffix.test", "v=DMARC1; p=reject; psd=y"),
        ("twice.test", "v=DMARC1; p=reject"),
        ("twice.test", "v=DMARC1; p=none"),
    ] {
        world.dns.txt(&format!("_dmarc.{domain}"), record);
    }
    for domain in ["mail.a.test", "mail.strict.test", "one.suffix.test", "nota.test"] {
        world.dns.txt(domain, "v=spf1 +all");
    }
    for (sender, author, expected) in [
        ("mail.a.test", "a.test", (Outcome::Pass, Policy::Reject)),
        ("mail.a.test", "1.2.3.4.5.6.7.8.a.test", (Outcome::Pass, Policy::Quarantine)),
        ("nota.test", "a.test", (Outcome::Fail, Policy::Reject)),
        ("sender.test", "mail.a.test", (Outcome::Fail, Policy::None)),
        ("mail.strict.test", "strict.test", (Outcome::Fail, Policy::Reject)),
        ("sender.test", "trial.test", (Outcome::Fail, Policy::Quarantine)),
        ("one.suffix.test", "x.one.suffix.test", (Outcome::Pass, Policy::Reject)),
        ("one.suffix.test", "two.suffix.test", (Outcome::Fail, Policy::Reject)),
        ("sender.test", "twice.test", (Outcome::None, Policy::None)),
    ] {
        let found = world.dmarc(&format!("x@{sender}"), &format!("From: x@{author}\r\n")).await;
        assert_eq!(found, expected, "{sender} for {author}");
    }
}

#[tokio::test]
async fn spf_reads_every_record_type_through_the_resolver() {
    let world = World::new().await;
    for number in 0..40 {
        world.dns.txt("busy.test", &format!("token={number}"));
    }
    world.dns.txt("busy.test", "v=spf1 a:none.test mx -all").mx("busy.test", 10, "mx.busy.test");
    world.dns.a("mx.busy.test", [192, 0, 2, 1].into()).a(r"x\+y._spf.macro.test", [127, 0, 0, 2].into());
    world.dns.txt("macro.test", "v=spf1 exists:%{l}._spf.%{d} -all");
    world.dns.txt("void.test", "v=spf1 a:1.none.test a:2.none.test a:3.none.test ip4:192.0.2.1");
    for (sender, expected) in [
        ("x@busy.test", Outcome::Pass),
        ("x+y@macro.test", Outcome::Pass),
        ("x@void.test", Outcome::PermError),
    ] {
        assert_eq!(world.check("client", sender, CEO).await.spf().outcome, expected, "{sender}");
    }
}

#[tokio::test]
async fn the_restrictions_of_a_key_are_enforced() {
    let world = World::new().await;
    let record = key().record();
    for (number, (record, expected)) in [
        (format!("{record}; s=web:email; h=sha1:sha256; t=s"), Outcome::Pass),
        (format!("{record}; s=*; unknown=1;"), Outcome::Pass),
        (format!("{record}; s=web"), Outcome::PermError),
        (format!("{record}; h=sha1"), Outcome::PermError),
        (format!("{record}; h=sha512"), Outcome::PermError),
        (format!("{record}; k=rsa"), Outcome::PermError),
        (record.replace("k=rsa", "k=ed25519"), Outcome::PermError),
        ("v=DKIM1; p=".to_owned(), Outcome::PermError),
    ]
    .into_iter()
    .enumerate()
    {
        let domain = format!("d{number}.test");
        world.dns.txt(&format!("s1._domainkey.{domain}"), &record);
        let found = world.check("client", "", &signed(&domain, CEO)).await;
        assert_eq!(found.best_dkim(), expected, "{record}: {found:?}");
    }
    let unsigned_from = signed("d0.test", CEO).replace("h=From:From:", "h=");
    assert_eq!(world.check("client", "", &unsigned_from).await.dkim[0].reason, "From is not signed");
}
