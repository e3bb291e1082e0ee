use serde::de::DeserializeOwned;
use serde_json::json;

use super::*;

fn parse<T: DeserializeOwned>(fields: &str) -> T {
    serde_yaml::from_str(&format!("{{{fields}}}")).unwrap()
}

#[test]
fn a_misspelt_field_is_named() {
    let resource = json!({"spec": {"adress": "a@example.org", "suspended": "yes", "quota": {"messages": 0},
            "permissions": {"fly": true}, "deletionPolicy": "Maybe"}, "data": {}});
    let problems = schema(&MAILBOX, &resource);
    for expected in [
        "spec.adress is not a field of this kind",
        "spec.address is missing",
        "spec.suspended must be true or false",
        "spec.quota.messages is out of range",
        "spec.permissions.fly is not a field of this kind",
        "spec.deletionPolicy must be one of Retain, Delete",
        "data is not a field of this kind",
    ] {
        assert!(problems.iter().any(|p| p == expected), "{expected:?} is not among {problems:#?}");
    }
    assert_eq!(problems.len(), 7, "{problems:#?}");
}

#[test]
fn a_full_mailbox_is_taken() {
    let resource = json!({"spec": {"address": "a@example.org", "displayName": "A", "aliases": ["b@example.org"],
            "passwordSecretRef": {"name": "s", "key": "k"}, "quota": {"storage": "1Gi", "messages": 5},
            "suspended": true, "permissions": {"send": false}, "deletionPolicy": "Delete", "gracePeriod": "1h"}});
    assert_eq!(schema(&MAILBOX, &resource), Vec::<String>::new());
}

#[test]
fn a_certificate_comes_from_one_place() {
    let problems = |tls: &str| cluster(&serde_yaml::from_str(&format!("{{{tls}}}")).unwrap());
    for good in [
        "",
        "tls: {secretName: a}",
        "tls: {issuerRef: {name: a, kind: ClusterIssuer}}",
        "tls: {issuerRef: {name: a, kind: X, group: x.org}}",
    ] {
        assert_eq!(problems(good), Vec::<String>::new(), "{good}");
    }
    for bad in
        ["tls: {}", "tls: {secretName: a, issuerRef: {name: a}}", "tls: {issuerRef: {name: a, kind: X}}"]
    {
        assert_eq!(problems(bad).len(), 1, "{bad}");
    }
}

#[test]
fn implicit_tls_to_a_relay_needs_tls() {
    for (tls, is_valid) in [("None", false), ("Opportunistic", true), ("Required", true)] {
        let spec = json!({"smtp": {"relay": {"host": "relay", "tls": tls, "implicitTls": true}}});
        assert_eq!(cluster(&serde_json::from_value(spec).unwrap()).is_empty(), is_valid, "{tls}");
    }
}

#[test]
fn a_relay_is_a_host_without_its_port() {
    for (host, is_taken) in [
        ("relay", true),
        ("SMTP.relay.example", true),
        ("2001:db8::25", true),
        ("192.0.2.256", false),
        ("relay.example:587", false),
        ("smtp://relay.example", false),
    ] {
        let spec = json!({"smtp": {"relay": {"host": host}}});
        assert_eq!(cluster(&serde_json::from_value(spec).unwrap()).is_empty(), is_taken, "{host}");
    }
}

#[test]
fn addresses_are_judged_as_the_resource_definition_does() {
    for good in ["a@example.org", "first.last+tag@mail.example.org", "o'brien@x", "1@a-b.c"] {
        assert!(is_address(good), "{good}");
    }
    let long = format!("{}@example.org", "a".repeat(65));
    for bad in [
        "a",
        "@example.org",
        "a@",
        "A@example.org",
        "a..b@example.org",
        ".a@example.org",
        "a@-x.org",
        "a@x..org",
        "a@192.0.2.1",
        "a b@example.org",
        "a@b@c.org",
        &long,
    ] {
        assert!(!is_address(bad), "{bad}");
    }
}

#[test]
fn an_invalid_service_field_is_named() {
    let check = |spec: &str| cluster(&parse(&format!("service: {spec}")));
    let valid = "{type: LoadBalancer, loadBalancerClass: a.example/b, loadBalancerSourceRanges: ['::/0'],
            ipFamilies: [IPv6, IPv4], ipFamilyPolicy: PreferDualStack, proxyProtocol: {trustedNetworks: [10.0.0.0/8]}}";
    assert_eq!(check(valid), Vec::<String>::new());
    for (spec, field) in [
        ("{externalTrafficPolicy: Local}", "externalTrafficPolicy"),
        ("{type: NodePort, loadBalancerClass: a}", "loadBalancerClass"),
        ("{loadBalancerSourceRanges: [10.0.0.0/8]}", "loadBalancerSourceRanges"),
        ("{type: LoadBalancer, loadBalancerSourceRanges: [10.0.0.0/33]}", "loadBalancerSourceRanges"),
        ("{ipFamilies: [IPv4, IPv6]}", "ipFamilyPolicy"),
        ("{ipFamilies: [IPv4, IPv4], ipFamilyPolicy: PreferDualStack}", "duplicates"),
        ("{proxyProtocol: {trustedNetworks: []}}", "trustedNetworks"),
        ("{proxyProtocol: {trustedNetworks: [10.0.0.1]}}", "trustedNetworks"),
    ] {
        let found = check(spec);
        assert!(found.len() == 1 && found[0].contains(field), "{spec}: {found:?}");
    }
}

#[test]
fn an_invalid_limit_is_named_without_its_zone() {
    let check = |spec: &str| cluster(&parse(&format!("filters: {spec}")));
    let valid =
        "{blockLists: [{zone: bl.test, name: bl, weight: -2.5, returnCodes: [127.0.0.2, 127.0.0.4/30]}],
            greylisting: {exemptNetworks: ['2001:db8::/32']}, rateLimits: {messages: 1}}";
    assert_eq!(check(valid), Vec::<String>::new());
    for (spec, field) in [
        ("{blockLists: [{zone: SECRET.bl.test, weight: 1}]}", "blockLists[0].zone"),
        ("{blockLists: [{zone: bl.test, name: 'a b', weight: 1}]}", "blockLists[0].name"),
        ("{blockLists: [{zone: bl.test, weight: 1, returnCodes: [10.0.0.2]}]}", "returnCodes"),
        ("{greylisting: {exemptNetworks: [192.0.2.1]}}", "greylisting.exemptNetworks"),
        ("{rateLimits: {exemptNetworks: [all]}}", "rateLimits.exemptNetworks"),
        ("{rateLimits: {period: 0s}}", "rateLimits.period"),
    ] {
        let found = check(spec);
        assert!(found.len() == 1 && found[0].contains(field) && !found[0].contains("SECRET"), "{found:?}");
    }
}

#[test]
fn an_invalid_filter_field_is_named() {
    let check = |spec: &str| cluster(&parse(&format!("filters: {spec}")));
    assert_eq!(check("{clamav: {address: '[::1]:3310', timeout: 60s}}"), Vec::<String>::new());
    for (spec, field) in [
        ("{rspamd: {}}", "rspamd needs an address"),
        ("{quarantine: {digest: {url: 'http://mail.example.org'}}}", "quarantine.digest.url"),
        ("{rspamd: {address: 'http://rspamd:11333'}}", "rspamd.address"),
        ("{rspamd: {address: 'r:1', passwordSecretRef: {name: s}}}", "needs controllerAddress"),
        ("{clamav: {address: 'c:1', image: c}}", "but not both"),
        ("{clamav: {address: 'clamd:65536'}}", "clamav.address"),
        ("{spamassassin: {address: 's:783', timeout: 2m}}", "spamassassin.timeout"),
        ("{milters: [{name: a, address: 'm:1'}, {name: a, address: 'm:2'}]}", "used twice"),
        ("{milters: [{name: A, address: 'm:1'}]}", "milters[0].name"),
    ] {
        let found = check(spec);
        assert!(found.len() == 1 && found[0].contains(field), "{spec}: {found:?}");
    }
}

#[test]
fn a_relay_is_checked_as_by_the_resource_definition() {
    let of = |field: &str, value| {
        let mut relay = json!({"domains": ["x.org", "*.x.org"], "host": "Relay.example", "tls": "None"});
        relay[field] = value;
        cluster(&serde_json::from_value(json!({"smtp": {"relays": [relay]}})).unwrap())
    };
    assert_eq!(of("port", json!(587)), [""; 0]);
    for (field, value) in [
        ("domains", json!([])),
        ("domains", json!(["*x.org"])),
        ("host", json!("relay.example:587")),
        ("secretRef", json!({"name": "relay"})),
        ("implicitTls", json!(true)),
    ] {
        let found = of(field, value);
        assert!(
            matches!(&found[..], [one] if one.starts_with(&format!("spec.smtp.relays[0].{field} "))),
            "{found:?}"
        );
    }
}

#[test]
fn each_mistake_is_reported_once() {
    let check = |fields: &str| desk(&parse(&format!("address: help@example.org, {fields}")));
    for valid in [
        "url: 'https://127.0.0.1:8090/'",
        "businessHours: {timeZone: Europe/Berlin, start: '00:00', end: '24:00', holidays: ['2028-02-29']}",
        "tiers: [{name: Gold, requesters: ['@example.org', a@example.net]}]",
    ] {
        assert_eq!(check(valid), Vec::<String>::new(), "{valid}");
    }
    for invalid in [
        "url: 'http://example.org'",
        "url: 'https://example.org/desk'",
        "displayName: \"a\\nb\"",
        "staff: [{address: Alice}]",
        "staff: [{address: a@example.org}, {address: a@example.org}]",
        "approvers: {lists: [nobody]}",
        "businessHours: {timeZone: Berlin}",
        "businessHours: {start: '8:00'}",
        "businessHours: {end: '24:30'}",
        "businessHours: {start: '18:00'}",
        "businessHours: {holidays: ['2027-02-29']}",
        "tiers: [{name: Gold, resolution: 0h}]",
        "tiers: [{name: Gold, requesters: [example.org]}]",
    ] {
        assert_eq!(check(invalid).len(), 1, "{invalid}: {:?}", check(invalid));
    }
}

#[test]
fn a_share_names_its_grantees_and_grants_something() {
    let problem = |yaml: &str| mailbox(&parse(&format!("address: a@x.org, shares: [{yaml}]"))).pop();
    for yaml in ["{address: b@x.org, role: Reader, folder: A/b}", "{selector: {}, sendAs: true}"] {
        assert_eq!(problem(yaml), None, "{yaml}");
    }
    for (yaml, expected) in [
        ("{role: Reader}", "either address or selector"),
        ("{address: b@x.org, selector: {}, role: Reader}", "either address or selector"),
        ("{address: b@x.org}", "must grant something"),
        ("{address: b@x.org, role: Reader, rights: lr}", "both role and rights"),
        ("{address: b@x.org, rights: rs}", "include l"),
        ("{address: b@x.org, role: Reader, folder: A/}", "name of a folder"),
        ("{address: Bob, role: Reader}", "local-part@domain"),
    ] {
        assert!(problem(yaml).is_some_and(|problem| problem.contains(expected)), "{yaml}");
    }
}

#[test]
fn entries_that_could_never_match_are_reported() {
    let filters = "{allow: [a@x.org, x.org], deny: ['@x.org', '*@x.org', X.org]}";
    let problems = domain(&parse(&format!("domain: x.org, filters: {filters}")));
    assert!(problems.len() == 3 && problems.iter().all(|problem| problem.contains("deny")), "{problems:?}");
    let blocked = "{extensions: [exe, tar.gz, .exe, EXE], contentTypes: [video/*, image/svg+xml, video]}";
    assert_eq!(cluster(&parse(&format!("filters: {{blockedAttachments: {blocked}}}"))).len(), 3);
}

#[test]
fn a_rule_on_a_list_names_the_invalid_item() {
    let problems = mailbox(&parse("address: a@x.org, aliases: [b@x.org, c@bücher.example]"));
    assert_eq!(problems, ["spec.aliases \"c@bücher.example\" must be ASCII; write c@xn--bcher-kva.example"]);
}

#[test]
fn a_group_refuses_the_settings_of_a_discussion_list() {
    let found = |fields: &str| problems(&LIST, &parse::<Value>(&format!("address: a@x.org, {fields}")));
    for field in
        ["subjectPrefix: a", "footer: a", "rewriteFrom: Always", "replyTo: List", "subscription: Open"]
    {
        assert!(found(field).is_empty(), "{field}");
        let (refusal, name) = (found(&format!("type: Group, {field}")), field.split(':').next().unwrap());
        assert!(refusal.len() == 1 && refusal[0].starts_with(&format!("spec.{name} ")), "{refusal:?}");
    }
    assert!(found("type: Group, archive: Members, allowedSenders: [b@y.org, '@y.org']").is_empty());
    assert!(found("bannedSenders: [y.org]")[0].contains("must be an address or @domain"));
    assert!(found(r#"footer: "a\rb""#)[0].contains("must be plain text"));
}

#[test]
fn specs_that_only_kubernetes_refuses_stay_valid() {
    let problems = [
        cluster(&parse("nodes: 2, smtp: {maxMessageSize: 1Ki}, trace: {keep: 100000d}")),
        cluster(&parse("filters: {clamav: {address: 'c:1', timeout: 0m30s}}")),
        cluster(&parse("smtp: {relay: {host: relay, tls: None, secretRef: {name: s}}}")),
        domain(&parse("domain: x.org, dmarc: {rua: A@x.org}, filters: {deny: ['a*b@x.org']}")),
        mailbox(&parse("address: a@x.org, quota: {storage: '0'}, forwarding: {to: [a@x.org, B@x.org]}")),
    ];
    assert_eq!(problems.concat(), [""; 0]);
}

#[test]
fn every_rule_and_pattern_of_the_definitions_compiles() {
    let mut pending = vec![json!(quorumail_crds::definitions())];
    while let Some(value) = pending.pop() {
        if let Some(rule) = value["rule"].as_str() {
            expression::evaluate(rule, &json!("a"), None);
            expression::evaluate(rule, &json!(["a"]), None);
        }
        if let Some(pattern) = value["pattern"].as_str() {
            expression::matches("a", pattern);
        }
        match value {
            Value::Object(fields) => pending.extend(fields.into_values()),
            Value::Array(items) => pending.extend(items),
            _ => {}
        }
    }
}

/// Comparing each item with all earlier ones would take five billion comparisons.
#[test]
fn a_repeated_key_of_a_long_list_is_found_without_comparing_all_pairs() {
    let schema =
        json!({"type": "array", "items": {"type": "object"}, "x-kubernetes-list-map-keys": ["address"]});
    let items: Value = (0..100_000).chain([7]).map(|number| json!({"address": number})).collect();
    let found = rules::walk("members", &items, &serde_json::from_value(schema).unwrap(), rules::Judge::Dev);
    assert_eq!(messages(found), ["members[100000].address 7 is used twice; keep one entry"]);
}
