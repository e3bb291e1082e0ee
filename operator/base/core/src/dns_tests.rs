use super::*;

fn spec(text: &str) -> MailDomainSpec {
    serde_yaml::from_str(text).unwrap()
}

/// A key that is the same in every run: that of RFC 8463 A.2.
fn key(selector: &str) -> StoredKey {
    serde_json::from_value(serde_json::json!({
        "selector": selector, "algorithm": "Ed25519", "created": "2026-01-01T00:00:00Z", "active": "2026-01-01T00:00:00Z",
        "privateKey": "MC4CAQAwBQYDK2VwBCIEIJ1hsZ3v/VpguoRK9JLsLMREScVpezJpGXA7rAMcrn9g",
    }))
    .unwrap()
}

fn golden(spec: &MailDomainSpec, keys: &[StoredKey]) -> String {
    records(spec, Some("Mail.Example.org"), keys).iter().map(|record| zone_line(record) + "\n").collect()
}

#[test]
fn the_least_domain_has_these_records() {
    assert_eq!(
        golden(&spec("{domain: example.org}"), &[key("e1")]),
        "example.org. 3600 IN MX 10 mail.example.org.\n\
         example.org. 3600 IN TXT \"v=spf1 mx ~all\"\n\
         e1._domainkey.example.org. 3600 IN TXT \"v=DKIM1; k=ed25519; p=11qYAYKxCrfVS/7TyWQHOg7hcvPapiMlrwIaaPcHURo=\"\n\
         _dmarc.example.org. 3600 IN TXT \"v=DMARC1; p=none\"\n\
         _submissions._tcp.example.org. 3600 IN SRV 0 1 465 mail.example.org.\n\
         _submission._tcp.example.org. 3600 IN SRV 10 1 587 mail.example.org.\n\
         _imaps._tcp.example.org. 3600 IN SRV 0 1 993 mail.example.org.\n\
         _imap._tcp.example.org. 3600 IN SRV 10 1 143 mail.example.org.\n\
         autoconfig.example.org. 3600 IN CNAME mail.example.org.\n"
    );
}

#[test]
fn records_for_outlook_and_jmap_are_listed_on_request() {
    let added = |autodiscover: &str| {
        let all = golden(&spec(&format!("{{domain: example.org, autodiscover: {autodiscover}}}")), &[]);
        all.strip_prefix(&golden(&spec("{domain: example.org}"), &[])).unwrap().to_owned()
    };
    let services = "_autodiscover._tcp.example.org. 3600 IN SRV 0 1 443 mail.example.org.\n\
                    _jmap._tcp.example.org. 3600 IN SRV 0 1 443 mail.example.org.\n\
                    _caldavs._tcp.example.org. 3600 IN SRV 0 1 443 mail.example.org.\n\
                    _carddavs._tcp.example.org. 3600 IN SRV 0 1 443 mail.example.org.\n";
    assert_eq!(added("{}"), services);
    let host = "autodiscover.example.org. 3600 IN CNAME mail.example.org.\n";
    assert_eq!(added("{host: true}"), format!("{services}{host}"));
}

#[test]
fn all_that_can_be_asked_for_is_in_the_records_of_aliases_as_well() {
    let spec = spec(
        "{domain: example.org, aliases: [example.net], \
         spf: {include: [_spf.relay.test], addresses: [192.0.2.25, '2001:DB8::/64'], others: Fail}, \
         dmarc: {policy: Reject, rua: d@example.org}, mtaSts: {mode: Enforce}, tlsRpt: {rua: t@example.org}}",
    );
    let text = golden(&spec, &[]);
    for domain in ["example.org", "example.net"] {
        for line in [
            format!(
                "{domain}. 3600 IN TXT \"v=spf1 mx include:_spf.relay.test ip4:192.0.2.25 ip6:2001:db8::/64 -all\""
            ),
            format!("_dmarc.{domain}. 3600 IN TXT \"v=DMARC1; p=reject; rua=mailto:d@example.org\""),
            format!("mta-sts.{domain}. 3600 IN CNAME mail.example.org."),
            format!("_smtp._tls.{domain}. 3600 IN TXT \"v=TLSRPTv1; rua=mailto:t@example.org\""),
        ] {
            assert!(text.lines().any(|found| found == line), "{line} in {text}");
        }
        assert!(text.contains(&format!("_mta-sts.{domain}. 3600 IN TXT \"v=STSv1; id=")), "{text}");
    }
    let consent: Vec<_> = text.lines().filter(|line| line.contains("._report._dmarc.")).collect();
    assert_eq!(consent, ["example.net._report._dmarc.example.org. 3600 IN TXT \"v=DMARC1\""]);
    let policy = sts_policy(&spec, "mail.example.org").unwrap();
    assert_eq!(policy, "version: STSv1\r\nmode: enforce\r\nmx: mail.example.org\r\nmax_age: 1209600\r\n");
}

#[test]
fn who_gets_dmarc_reports_on_anothers_domain_has_to_say_so() {
    for (domain, rua, receiver) in [
        ("example.org", "d@example.org", None),
        ("example.org", "d@reports.example.org", None),
        ("shop.example.org", "d@example.org", None),
        ("example.org", "d@Reports.test", Some("reports.test")),
        ("myexample.org", "d@example.org", Some("example.org")),
    ] {
        let spec = spec(&format!("{{domain: {domain}, dmarc: {{rua: {rua}}}}}"));
        assert_eq!(outside_receiver(&spec, domain).as_deref(), receiver, "{domain} {rua}");
    }
}

#[test]
fn a_long_text_is_split_into_strings() {
    let text = "x".repeat(600);
    let parts = strings(&text);
    assert_eq!(parts.iter().map(String::len).collect::<Vec<_>>(), [257, 257, 92]);
    assert_eq!(strings("a\"b\\c\u{7}"), ["\"a\\\"b\\\\c\\007\""]);
}

#[test]
fn what_stands_in_dns_is_told_apart() {
    let record = |type_: &str, value: &str| DnsRecord {
        name: "x".to_owned(),
        type_: type_.to_owned(),
        value: value.to_owned(),
        state: DnsState::Unknown,
        found: None,
        checked_at: None,
    };
    let spf = "v=spf1 mx include:r.test ~all";
    let networks = "v=spf1 mx ip4:192.0.2.25 ip6:2001:db8::/64 ~all";
    let dkim = "v=DKIM1; k=rsa; p=AB+/CD";
    let dmarc = "v=DMARC1; p=quarantine; rua=mailto:d@x.org";
    use DnsState::{Mismatch, Missing, Present};
    for (type_, wanted, found, state) in [
        ("MX", "10 mail.x.org.", vec!["5 MAIL.x.org.", "20 other.org."], Present),
        ("MX", "10 mail.x.org.", vec!["10 other.org."], Mismatch),
        ("MX", "10 mail.x.org.", vec!["10 other.org.", "10 mail.x.org."], Present),
        ("SRV", "0 1 465 mail.x.org.", vec!["5 9 465 mail.x.org."], Present),
        ("SRV", "0 1 465 mail.x.org.", vec!["0 1 587 mail.x.org."], Mismatch),
        ("TXT", spf, vec!["other=1", spf], Present),
        ("TXT", spf, vec!["v=spf1 a mx include:s.test include:r.test -all"], Present),
        ("TXT", spf, vec!["v=spf1 mx ~all"], Mismatch),
        ("TXT", spf, vec!["v=spf1 mx include:r.test +all"], Mismatch),
        ("TXT", spf, vec!["v=spf1 mx ~all include:r.test"], Mismatch),
        ("TXT", spf, vec![spf, "v=spf1 -all"], Mismatch),
        ("TXT", networks, vec!["v=spf1 mx ip6:2001:0db8:0::/48 ip4:192.0.2.0/24 -all"], Present),
        ("TXT", networks, vec!["v=spf1 mx ip6:2001:db8::/64 ip4:192.0.2.24/32 -all"], Mismatch),
        ("TXT", networks, vec!["v=spf1 mx ip6:2001:db8::/65 ip4:192.0.2.25 -all"], Mismatch),
        ("TXT", networks, vec!["v=spf1 mx ip6:2001:db8::/64 -ip4:192.0.2.25 -all"], Mismatch),
        ("TXT", spf, vec!["v=spf10 mx", "google-site-verification=1"], Missing),
        ("TXT", dkim, vec!["p=AB+/ CD"], Present),
        ("TXT", dkim, vec!["v=DKIM1; p=ABCD"], Mismatch),
        ("TXT", dkim, vec!["v=DKIM1; k=ed25519; p=AB+/CD"], Mismatch),
        ("TXT", dkim, vec!["v=DKIM1; p="], Mismatch),
        ("TXT", dmarc, vec!["V=DMARC1;p=reject;rua=mailto:e@x.org,mailto:d@x.org;pct=100"], Present),
        ("TXT", dmarc, vec!["v=DMARC1; p=none; rua=mailto:d@x.org"], Mismatch),
        ("TXT", dmarc, vec!["v=DMARC1; p=reject"], Mismatch),
        ("TXT", REPORT_AUTHORIZATION, vec!["v=DMARC1;", "v=DMARC1; rua=mailto:d@x.org"], Present),
        ("TXT", REPORT_AUTHORIZATION, vec!["google-site-verification=1"], Missing),
    ] {
        let answer = Answer::Records(found.iter().map(|text| (*text).to_owned()).collect());
        let (is, shown) = judge(&record(type_, wanted), &answer);
        assert_eq!(is, state, "{wanted} in {found:?}");
        assert_eq!(shown.is_some(), state == Mismatch, "{shown:?}");
    }
    let others_first = Answer::Records(["5 other.org.", "20 mail.x.org."].map(str::to_owned).to_vec());
    let shown = Some("5 other.org. | 20 mail.x.org.".to_owned());
    assert_eq!(judge(&record("MX", "10 mail.x.org."), &others_first), (Present, shown));
    assert_eq!(judge(&record("TXT", spf), &Answer::Nothing).0, Missing);
    assert_eq!(judge(&record("TXT", spf), &Answer::Failed("timeout".to_owned())).0, DnsState::Unknown);
}

#[test]
fn conditions_say_which_records_are_missing() {
    let keys = [key("e1")];
    let mut all = records(&spec("{domain: example.org}"), Some("mail.example.org"), &keys);
    let verified = |all: &[DnsRecord]| verified(all, DnsState::Present);
    assert_eq!((verified(&all).status, verified(&[]).status), (None, None));
    assert_eq!(dkim_ready(&keys, &all).status, None);
    all.iter_mut().for_each(|record| record.state = DnsState::Present);
    assert_eq!((verified(&all).status, dkim_ready(&keys, &all).status), (Some(true), Some(true)));
    all[2].state = DnsState::Missing;
    for observed in [verified(&all), dkim_ready(&keys, &all)] {
        assert_eq!(observed.status, Some(false));
        assert!(observed.message.contains("TXT e1._domainkey.example.org"), "{}", observed.message);
    }
    assert_eq!(dkim_ready(&[], &all).reason, reason::NOT_SIGNED);
}

#[test]
fn a_domain_is_verified_without_a_record_that_may_be_needless() {
    for (domain, rua, is_needed) in [
        ("team.example.org", "d@mail.example.org", false),
        ("example.org", "d@reports.test", true),
        ("example.org", "d@example.net", true),
        ("one.org", "d@other.org", true),
    ] {
        let spec = spec(&format!("{{domain: {domain}, dmarc: {{rua: {rua}}}}}"));
        let mut all = records(&spec, Some("mail.example.org"), &[]);
        let is_consent = |record: &DnsRecord| record.value == REPORT_AUTHORIZATION;
        assert!(all.iter().any(is_consent), "it is listed all the same");
        for record in &mut all {
            record.state = if is_consent(record) { DnsState::Missing } else { DnsState::Present };
        }
        assert_eq!(verified(&all, DnsState::Present).status, Some(!is_needed), "{domain} {rua}");
    }
}

#[test]
fn without_a_hostname_no_record_names_a_host_and_it_is_told_what_to_set() {
    let spec =
        spec("{domain: example.org, aliases: [example.net], mtaSts: {}, tlsRpt: {rua: t@example.org}}");
    let mut all = records(&spec, None, &[key("e1")]);
    let kinds: Vec<_> = all.iter().map(|record| (record.type_.as_str(), record.name.as_str())).collect();
    let of = |domain: &str| {
        ["", "e1._domainkey.", "_dmarc.", "_smtp._tls."].map(|prefix| ("TXT", format!("{prefix}{domain}")))
    };
    let wanted = [of("example.org"), of("example.net")].concat();
    assert_eq!(kinds, wanted.iter().map(|(type_, name)| (*type_, name.as_str())).collect::<Vec<_>>());
    all.iter_mut().for_each(|record| record.state = DnsState::Present);
    let told = verified(&all, DnsState::Missing);
    assert_eq!((told.status, told.reason), (Some(false), reason::HOSTNAME_NOT_SET));
    assert!(told.message.contains("set spec.hostname of the MailCluster"), "{}", told.message);
}

#[test]
fn records_that_lead_to_a_host_without_an_address_are_not_verified() {
    let mut all = records(&spec("{domain: example.org}"), Some("Mail.example.org"), &[]);
    all.iter_mut().for_each(|record| record.state = DnsState::Present);
    for (address, status, why) in [
        (DnsState::Present, Some(true), reason::RECORDS_PRESENT),
        (DnsState::Missing, Some(false), reason::HOST_NOT_FOUND),
        (DnsState::Unknown, None, reason::DNS_UNKNOWN),
    ] {
        let told = verified(&all, address);
        assert_eq!((told.status, told.reason), (status, why), "{}", told.message);
        assert_eq!(told.message.contains("mail.example.org"), status != Some(true), "{}", told.message);
    }
    all[0].state = DnsState::Missing;
    let told = verified(&all, DnsState::Missing);
    assert_eq!(told.reason, reason::HOST_NOT_FOUND);
    for part in ["publish an A or AAAA record", "MX example.org"] {
        assert!(told.message.contains(part), "{}", told.message);
    }
}

#[test]
fn a_key_is_seen_once_every_name_of_the_domain_has_its_record() {
    let spec = spec("{domain: example.org, aliases: [example.net]}");
    let mut all = records(&spec, Some("mail.example.org"), &[key("e1")]);
    assert!(!is_key_seen(&all, "e1"));
    for (domain, is_seen) in [("example.org", false), ("example.net", true)] {
        let name = format!("e1._domainkey.{domain}");
        let record = all.iter_mut().find(|record| record.name == name).unwrap();
        record.state = DnsState::Present;
        assert_eq!(is_key_seen(&all, "e1"), is_seen, "after {domain}");
    }
    assert!(!is_key_seen(&all, "e2"));
}

/// A snapshot test, as for a MailCluster's objects: users who have published these records must be notified of a
/// change.
#[test]
fn what_is_to_be_published_changes_only_on_purpose() {
    let spec = spec(
        "{domain: example.org, aliases: [example.net], spf: {include: [spf.example.com], addresses: [192.0.2.0/24]}, \
         dmarc: {policy: Reject, rua: dmarc@example.com}, mtaSts: {mode: Enforce}, tlsRpt: {rua: tls@example.org}}",
    );
    let line = |record: DnsRecord| format!("{} {} {}\n", record.name, record.type_, record.value);
    let all: String = records(&spec, Some("mail.example.org"), &[]).into_iter().map(line).collect();
    insta::with_settings!({ prepend_module_to_snapshot => false, omit_expression => true }, {
        insta::assert_snapshot!("records", all);
    });
}
