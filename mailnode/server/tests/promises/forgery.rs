//! Forged authors on a real node: at submission, under DMARC enforcement, and in forwarding and lists.

use std::time::{Duration, Instant};

use quorumail_authentication::testkit::Dns;
use quorumail_proto::admin::{
    DirectoryChange, DkimKey, Domain, ListMember, Mailbox, MailingList, directory_change::Change,
    directory_result::Code, dkim_key::Algorithm, list_member::Role, mailing_list::Posting,
};
use quorumail_server::config::Port;

use crate::{
    authentication::{checking, last_message, rsa, send},
    kit::{Cluster, PASSWORD, PATIENCE, clients::Smtp, mailbox},
    mail::wait_for_messages,
};

/// Applies the changes, and repeats them until the new cluster has raised its format level.
pub async fn put(cluster: &Cluster, changes: Vec<Change>) {
    let changes: Vec<_> =
        changes.into_iter().map(|change| DirectoryChange { change: Some(change) }).collect();
    let begun = Instant::now();
    loop {
        let results = cluster.apply(0, changes.clone()).await;
        if results.iter().all(|result| result.code() == Code::Ok) {
            return;
        }
        let is_waiting = results.iter().any(|result| result.code() == Code::NotYet);
        assert!(is_waiting && begun.elapsed() < PATIENCE, "{results:?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

pub fn strings(texts: &[&str]) -> Vec<String> {
    texts.iter().map(|text| (*text).to_owned()).collect()
}

pub fn text(from: &str) -> String {
    format!("From: {from}\r\nSubject: hello\r\n\r\nText\r\n")
}

#[tokio::test(flavor = "multi_thread")]
async fn submission_accepts_only_the_accounts_addresses_and_those_of_send_as() {
    let cluster = Cluster::start(1, 1).await;
    cluster.accounts(0, &["bob", "team"]).await;
    let domain = |name: &str, revision: &str| {
        let key = DkimKey { selector: "s1".to_owned(), algorithm: Algorithm::Rsa.into(), private_key: rsa() };
        let (domain, aliases, revision) =
            (name.to_owned(), vec![format!("alias.{name}")], revision.to_owned());
        Change::PutDomain(Domain { domain, aliases, revision, dkim_keys: vec![key], ..Domain::default() })
    };
    let send_as = strings(&["team@example.org", "*@apps.test", "*@tenant.test", "me@elsewhere.test"]);
    let changes = vec![
        domain("example.org", "2"),
        domain("apps.test", "1"),
        domain("tenant.test", "r1-0@tenant"),
        Change::PutMailbox(Mailbox { send_as: send_as.clone(), ..mailbox("alice@example.org") }),
        Change::PutMailbox(Mailbox { send_as, ..mailbox("tom@tenant.test") }),
    ];
    put(&cluster, changes).await;
    let login = async |user: &str| {
        let mut smtp = Smtp::connect(cluster.address(0, Port::Submission)).await.unwrap();
        assert!(smtp.login(user, PASSWORD).await.unwrap().starts_with("235"));
        smtp
    };
    let (mut alice, mut tom) = (login("alice@example.org").await, login("tom@tenant.test").await);
    let to = ["bob@example.org"];

    for (address, signer) in [
        ("alice+shop@example.org", Some("example.org")),
        ("Team@example.org", Some("example.org")),
        ("team+42@alias.example.org", Some("alias.example.org")),
        ("anything@apps.test", Some("apps.test")),
        ("me@elsewhere.test", None),
    ] {
        let reply = alice.send(address, &to, &text(address)).await.unwrap();
        assert!(reply.starts_with("250"), "{address}: {reply}");
        let message = last_message(&cluster, "bob@example.org").await;
        let signed_by = message.split_once(" d=").and_then(|(_, rest)| Some(rest.split_once(';')?.0));
        assert_eq!(signed_by, signer, "{message}");
    }
    for from in [
        "bob@example.org",
        "you@elsewhere.test",
        "x@sub.apps.test",
        "x@tenant.test",
        "alice@example.org, bob@example.org",
        "alice@example.org\r\nFrom: bob@example.org",
        "alice@example.org\r\nno field\r\nFrom: bob@example.org",
        "<alice@example.org> <bob@example.org>",
        "bob",
    ] {
        let reply = alice.send("alice@example.org", &to, &text(from)).await.unwrap();
        assert!(reply.starts_with("550 5.7.1") && reply.contains("From"), "{from}: {reply}");
    }
    // A tenant's grants count only within its namespace.
    for (address, code) in
        [("x@tenant.test", "250"), ("team@example.org", "553"), ("me@elsewhere.test", "553")]
    {
        let reply = tom.send(address, &to, &text(address)).await.unwrap();
        assert!(reply.starts_with(code), "{address}: {reply}");
    }
    let reply = alice.send("alice@example.org", &to, "Subject: no author\r\n\r\nText\r\n").await.unwrap();
    assert!(reply.starts_with("250"), "{reply}");
    assert!(last_message(&cluster, "bob@example.org").await.contains("From: <alice@example.org>"));
}

#[tokio::test(flavor = "multi_thread")]
async fn enforcement_refuses_an_ambiguous_from_and_defers_what_dns_leaves_open() {
    let (cluster, dns) = checking("").await;
    dns.txt("flaky.test", "v=spf1 include:broken.test -all").txt("_dmarc.flaky.test", "v=DMARC1; p=reject");
    for (sender, message, expected) in [
        ("x@good.test", text("ceo@strict.test, x@good.test"), "550 5.7.26 DMARC cannot be checked"),
        ("x@good.test", text("x@good.test\r\nFrom: ceo@strict.test"), "550 5.7.26 DMARC cannot be checked"),
        ("x@good.test", "Sender: ceo@strict.test\r\n\r\n".to_owned(), "550 5.7.26 DMARC cannot be checked"),
        ("x@broken.test", text("ceo@strict.test"), "550 5.7.26 unauthenticated"),
        ("x@flaky.test", text("x@flaky.test"), "451 4.7.26"),
        ("", text("MAILER-DAEMON"), "250"),
    ] {
        let reply = send(&cluster, sender, &["alice@example.org"], &message).await;
        assert!(reply.starts_with(expected), "{message}: {reply}");
    }
}

/// A node that only monitors DMARC. Its domain, example.org, has no DMARC record and lets no client send.
async fn monitoring() -> (Cluster, Dns) {
    let (cluster, dns) = checking("enforceDmarc: false").await;
    dns.txt("example.org", "v=spf1 -all").txt("_dmarc.lax.test", "v=DMARC1; p=none");
    dns.txt("shop.example.org", "v=spf1 ip4:127.0.0.0/8 -all");
    (cluster, dns)
}

#[tokio::test(flavor = "multi_thread")]
async fn forged_mail_reaches_a_local_forwarding_target_with_its_warning() {
    let (cluster, _dns) = monitoring().await;
    let forwarder = Mailbox { forward_to: strings(&["bob@example.org"]), ..mailbox("carol@example.org") };
    put(&cluster, vec![Change::PutMailbox(forwarder)]).await;
    let forged = ["ceo@strict.test", "ceo@example.org", "ceo@hq.example.org", "ceo@example.org, x@good.test"];
    for from in forged {
        assert!(send(&cluster, "x@good.test", &["carol@example.org"], &text(from)).await.starts_with("250"));
    }
    wait_for_messages(&cluster, 0, "bob@example.org", 4).await;
    assert!(last_message(&cluster, "bob@example.org").await.contains("X-Quorumail-Suspect: "));
    let genuine = ["x@good.test", "x@lax.test", "x@nowhere.test", "x@shop.example.org"];
    for from in genuine {
        assert!(send(&cluster, from, &["carol@example.org"], &text(from)).await.starts_with("250"));
    }
    wait_for_messages(&cluster, 0, "bob@example.org", 8).await;
    wait_for_messages(&cluster, 0, "carol@example.org", 0).await;
    assert!(!last_message(&cluster, "bob@example.org").await.contains("X-Quorumail-Suspect"));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_list_does_not_distribute_forged_posts() {
    let (cluster, _dns) = monitoring().await;
    let list = |name: &str, owner: &str| {
        let member =
            |address: &str, role: Role| ListMember { address: address.to_owned(), role: role.into() };
        let mut members = vec![member("bob@example.org", Role::Member)];
        members.extend((!owner.is_empty()).then(|| member(owner, Role::Owner)));
        let address = format!("{name}@example.org");
        Change::PutList(MailingList {
            address,
            members,
            posting: Posting::Anyone.into(),
            ..MailingList::default()
        })
    };
    put(&cluster, vec![list("open", ""), list("owned", "alice@example.org"), list("far", "o@remote.test")])
        .await;
    let forged = text("ceo@example.org");
    for (to, expected) in [("open", "550 5.7.2"), ("far-owner", "550 5.7.1"), ("owned", "250")] {
        let reply = send(&cluster, "ceo@example.org", &[&format!("{to}@example.org")], &forged).await;
        assert!(reply.starts_with(expected), "{to}: {reply}");
    }
    wait_for_messages(&cluster, 0, "alice@example.org", 1).await;
    assert!(last_message(&cluster, "alice@example.org").await.contains("may be forged"));
    assert!(
        send(&cluster, "x@good.test", &["open@example.org"], &text("x@good.test")).await.starts_with("250")
    );
    wait_for_messages(&cluster, 0, "bob@example.org", 1).await;
    assert!(last_message(&cluster, "bob@example.org").await.contains("x@good.test"));
}
