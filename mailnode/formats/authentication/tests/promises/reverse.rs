//! Forward-confirmed reverse DNS.

use std::net::Ipv4Addr;

use quorumail_authentication::{
    reverse::{OutboundNames, ReverseDns},
    testkit::Dns,
};

fn ip(last: u8) -> Ipv4Addr {
    Ipv4Addr::new(192, 0, 2, last)
}

async fn zone() -> (Dns, ReverseDns) {
    let dns = Dns::start().await;
    dns.ptr(ip(1), "gone.good.test").ptr(ip(1), "Mail.good.test").a("mail.good.test", ip(1));
    dns.ptr(ip(2), "mail.good.test").ptr(ip(3), "mail.broken.test");
    dns.ptr(ip(4), "*.good.test").a("*.good.test", ip(4));
    let reverse = ReverseDns::new(&[dns.address]).unwrap();
    (dns, reverse)
}

#[tokio::test]
async fn a_client_has_a_name_only_if_that_is_a_host_name_and_resolves_back() {
    let (_dns, reverse) = zone().await;
    assert_eq!(reverse.name(ip(1).into()).await.as_deref(), Some("mail.good.test"));
    assert_eq!(reverse.name(ip(1).to_ipv6_mapped().into()).await.as_deref(), Some("mail.good.test"));
    for client in [ip(2), ip(3), ip(4), ip(5), Ipv4Addr::LOCALHOST] {
        assert_eq!(reverse.name(client.into()).await, None, "{client}");
    }
}

#[tokio::test]
async fn outbound_addresses_without_a_name_are_reported_and_a_dns_failure_is_not() {
    let (_dns, reverse) = zone().await;
    let host = "mail.good.test";
    assert_eq!(reverse.check_outbound(host, &[]).await, OutboundNames::Confirmed);
    assert_eq!(reverse.check_outbound(host, &["10.0.0.1".to_owned()]).await, OutboundNames::NoAddress);
    assert_eq!(reverse.check_outbound(host, &[ip(3).to_string()]).await, OutboundNames::Unknown);
    let found = reverse.check_outbound(host, &[5, 1, 2].map(|last| ip(last).to_string())).await;
    assert!(
        matches!(&found, OutboundNames::Missing(text) if text.contains("for 192.0.2.2, 192.0.2.5:")),
        "{found:?}"
    );
}
