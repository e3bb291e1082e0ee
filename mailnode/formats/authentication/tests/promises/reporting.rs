//! Reports go only to addresses that a domain names and that have agreed to get them.

use std::time::Duration;

use quorumail_authentication::{Checker, testkit::Dns};

fn checker(dns: &Dns) -> Checker {
    Checker::new(&[dns.address], "mail.test", Duration::from_secs(10)).unwrap()
}

#[tokio::test]
async fn another_organization_gets_reports_only_if_it_agrees() {
    let dns = Dns::start().await;
    let rua = "mailto:own%2Btag@mail.a.test!10k, MAILTO:x@agrees.test,mailto:x@victim.test,https://a.test,\
               mailto:x@moves.test,mailto:x@redirects.test";
    dns.txt("_dmarc.a.test", &format!("v=DMARC1; p=reject; aspf=s; rua={rua}"))
        .txt("a.test._report._dmarc.agrees.test", "v=DMARC1")
        .txt("a.test._report._dmarc.victim.test", "v=spf1 -all")
        .txt("a.test._report._dmarc.moves.test", "v=DMARC1; rua=mailto:y@moves.test")
        .txt("a.test._report._dmarc.redirects.test", "v=DMARC1; rua=mailto:x@victim.test")
        .txt("_dmarc.b.test", "v=DMARC1; p=none; rua=mailto:x@agrees.test,mailto:x%0D%0A@b.test")
        .txt("_dmarc.c.test", "v=DMARC1; p=none");
    let checker = checker(&dns);

    let request = checker.dmarc_request("news.a.test").await.unwrap().unwrap();
    let addresses: Vec<_> = request.destinations.iter().map(|found| found.address.to_string()).collect();
    assert_eq!(addresses, ["own+tag@mail.a.test", "x@agrees.test", "y@moves.test"]);
    assert_eq!(request.destinations[0].max_bytes, 10 * 1024);
    assert_eq!((&request.domain[..], request.subdomain_policy), ("a.test", "reject"));
    assert!(request.aligns("Mail.A.test", "news.a.test", request.strict_dkim));
    assert!(!request.aligns("mail.a.test", "news.a.test", request.strict_spf));
    assert!(!request.aligns("nota.test", "news.a.test", false));
    for domain in ["b.test", "c.test", "d.test"] {
        assert_eq!(checker.dmarc_request(domain).await, Ok(None), "{domain}");
    }
}

#[tokio::test]
async fn tls_reports_go_to_the_mailto_addresses_of_a_single_record() {
    let dns = Dns::start().await;
    dns.txt("_smtp._tls.a.test", "v=TLSRPTv1; rua=https://a.test/tls, mailto:tls@elsewhere.test")
        .txt("_smtp._tls.b.test", "v=TLSRPTv1; rua=mailto:one@b.test")
        .txt("_smtp._tls.b.test", "v=TLSRPTv1; rua=mailto:two@b.test");
    let checker = checker(&dns);
    let found = checker.tls_report_destinations("a.test").await.unwrap();
    assert_eq!(
        found.iter().map(|found| found.address.to_string()).collect::<Vec<_>>(),
        ["tls@elsewhere.test"]
    );
    assert_eq!(checker.tls_report_destinations("b.test").await, Ok(Vec::new()));
}
