//! Plans from files, as a user sees them. `tests/e2e/test_plan.py` compares plans with what a cluster then does.

mod input;
mod warnings;

use std::fs;

use serde_json::{Value, json};

use crate::{Files, Live, Plan, live::LiveObject, plan};

const CLUSTER: &str = "MailCluster m ";
const DOMAIN: &str = "MailDomain x domain: x.org";

/// One object for each `KIND NAME SPEC`, on lines 1, 3, 5 and so on. NAME may continue with other metadata.
fn yaml(objects: &[&str]) -> String {
    let object = |short: &&str| {
        let [kind, name, spec] = short.splitn(3, ' ').collect::<Vec<_>>()[..] else {
            return (*short).to_owned();
        };
        if kind.starts_with('{') {
            return (*short).to_owned();
        }
        let name = name.replace('~', " ");
        format!(
            "{{apiVersion: quorumail.io/v1alpha1, kind: {kind}, metadata: {{name: {name}}}, spec: {{{spec}}}}}"
        )
    };
    objects.iter().map(object).collect::<Vec<_>>().join("\n---\n")
}

/// Reads a folder with these files. Findings name them without the folder.
fn folder(files: &[(&str, &[u8])]) -> Files {
    let dir = tempfile::Builder::new().prefix("plan").tempdir().unwrap();
    for (name, bytes) in files {
        let path = dir.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, bytes).unwrap();
    }
    Files::read(&[dir.path().to_owned()])
}

fn files(objects: &[&str]) -> Files {
    folder(&[("a.yaml", yaml(objects).as_bytes())])
}

async fn check(objects: &[&str]) -> Plan {
    plan(files(objects), None, None).await
}

async fn compare(base: &[&str], objects: &[&str]) -> Plan {
    plan(files(objects), Some(files(base)), None).await
}

/// Each finding as `severity reason file:line suggestion`.
fn findings(plan: &Plan) -> Vec<String> {
    let short = |one: &crate::report::Finding| {
        let file = one.file.as_deref().and_then(|file| file.rsplit('/').next()).unwrap_or_default();
        let line = one.line.map(|line| format!(":{line}")).unwrap_or_default();
        let suggestion = one.suggestion.as_deref().unwrap_or_default();
        format!("{:?} {} {file}{line} {suggestion}", one.severity, one.reason).trim().to_owned()
    };
    plan.findings.iter().map(short).collect()
}

/// The lines of a section of the text.
fn section(plan: &Plan, title: &str) -> Vec<String> {
    let text = plan.text();
    let lines = text.lines().skip_while(|line| !line.starts_with(title)).skip(1);
    lines
        .map_while(|line| line.strip_prefix("  "))
        .map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "))
        .collect()
}

#[tokio::test]
async fn what_only_the_operator_finds_is_named_with_its_line_and_the_nearest_name() {
    for (object, expected) in [
        ("Mailbox b address: bob@x.org", &[][..]),
        ("Mailbox b address: alice@x.org", &["Error Conflict a.yaml:5"]),
        ("MailingList b address: alice@x.org", &["Error Conflict a.yaml:5"]),
        ("Mailbox b address: b@x.org,\n aliases: [alice@x.org]", &["Error Conflict a.yaml:6"]),
        ("Mailbox b address: b@x.org, aliases: [b2@y.net]", &["Error Refused a.yaml:5"]),
        ("MailDomain x2 domain: x.org", &["Error Conflict a.yaml:5"]),
        ("Mailbox b \n address: b@x.ogr", &["Error DomainNotFound a.yaml:6 x.org"]),
        (
            "Mailbox b address: b@x.org, forwarding: {to: [alcie@x.org]}",
            &["Error ForwardingNotFound a.yaml:5 alice@x.org"],
        ),
        (
            "Mailbox b address: b@x.org, forwarding: {to: [alice@x.ogr]}",
            &["Warning SuspiciousValue a.yaml:5 alice@x.org"],
        ),
        (
            "Mailbox b address: b@x.org, shares: [{address: nobody@x.org, role: Reader}]",
            &["Error MailboxNotFound a.yaml:5"],
        ),
        (
            "MailingList l address: l@x.org, members: [\n{address: alice@x.org},\n{address: alic@x.org}]",
            &["Error MemberNotFound a.yaml:7 alice@x.org"],
        ),
        ("MailDomain z domain: z.org, catchAll: all@z.org", &["Error CatchAllNotFound a.yaml:5"]),
        ("Mailbox b address: b@x.org,\n gracePeriod: 1m", &["Warning SuspiciousValue a.yaml:6"]),
        ("Mailbox b address: b@x.org,\n sieve: 'fly;'", &["Error InvalidSieve a.yaml:6"]),
        ("Mailbox b address: b@x.org,\n alises: []", &["Error InvalidSpec a.yaml:6 aliases"]),
        ("Mailbox Bob address: b@x.org", &["Error InvalidSpec a.yaml:5"]),
        ("Mailbox alice address: b@x.org", &["Error Conflict a.yaml:5"]),
        ("Mailbx b address: b@x.org", &["Error InvalidSpec a.yaml:5"]),
        ("MailCluster m nodes: 2", &["Error InvalidSpec a.yaml:5"]),
        (
            "MailPolicy p rules: [{name: r, direction: Incoming, then: {copyTo: [no@x.org]}}]",
            &["Error Incomplete a.yaml:5"],
        ),
    ] {
        let plan = check(&[
            "MailDomain x domain: x.org, aliases: [y.net]",
            "Mailbox alice address: alice@x.org",
            object,
        ])
        .await;
        assert_eq!(findings(&plan), expected, "{object}\n{}", plan.text());
    }
}

#[tokio::test]
async fn a_loop_is_an_error_unless_a_mailbox_in_it_keeps_the_mail() {
    let list = "MailingList l address: l@x.org, members: [{address: info@x.org}]";
    for (keeps, expected) in [(false, "Error Loop a.yaml:3"), (true, "Warning Loop a.yaml:3")] {
        let mailbox = format!(
            "Mailbox a address: a@x.org, aliases: [info@x.org], forwarding: {{to: [l@x.org], keepCopy: {keeps}}}"
        );
        let plan = check(&[DOMAIN, &mailbox, list]).await;
        assert_eq!(findings(&plan), [expected]);
        assert!(plan.text().contains("a@x.org -> l@x.org -> a@x.org"), "{}", plan.text());
    }
}

#[tokio::test]
async fn one_mistake_gives_one_error() {
    let plan = check(&["MailDomain x domain: x.org, colour: red", "Mailbox a address: a@x.org"]).await;
    assert_eq!(findings(&plan), ["Error InvalidSpec a.yaml:1"]);
    let astray =
        ["Mailbox a,~namespace:~mial address: a@x.org", "Mailbox b,~namespace:~mial address: b@x.org"];
    let plan = check(&["MailCluster m,~namespace:~mail ", DOMAIN, astray[0], astray[1]]).await;
    assert_eq!(findings(&plan), ["Error ClusterNotFound a.yaml:5 mail"]);
}

#[tokio::test]
async fn files_with_only_accounts_pass_and_are_called_partial() {
    let plan = check(&["MailingList l address: l@x.org, members: [{address: a@x.org}]"]).await;
    assert_eq!(findings(&plan), ["Warning MemberNotFound a.yaml:1"]);
    assert_eq!(plan.partial, ["The files have no MailDomain, so these count as served: x.org."]);
    assert!(check(&["MailCluster m ", DOMAIN]).await.partial.is_empty());
}

#[tokio::test]
async fn every_form_of_a_file_gives_the_same_finding_on_the_right_line() {
    let domain = json!({"apiVersion": "quorumail.io/v1alpha1", "kind": "MailDomain", "metadata": {"name": "x"}, "spec": {"domain": "x.org"}});
    let mailbox = json!({"apiVersion": "quorumail.io/v1alpha1", "kind": "Mailbox", "metadata": {"name": "a"}, "spec": {"address": "a@x.ogr"}});
    let block = format!(
        "# People\n---\n{domain}\n---\n---\napiVersion: quorumail.io/v1alpha1\nkind: Mailbox\nmetadata:\n  name: a\nspec:\n  address: a@x.ogr\n"
    );
    let list = format!("{:#}", json!({"apiVersion": "v1", "kind": "List", "items": [domain, mailbox]}));
    let utf16 =
        |text: &str| format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
    for text in [
        block,
        list,
        format!("{domain:#}\n{mailbox:#}\n"),
        format!("kind: list\nitems:\n- {domain}\n- {mailbox}\n"),
    ] {
        let line = text.lines().position(|line| line.contains("a@x.ogr")).unwrap() + 1;
        let windows = text.replace('\n', "\r\n");
        for bytes in [text.clone().into_bytes(), format!("\u{feff}{windows}").into_bytes(), utf16(&windows)] {
            let plan = plan(folder(&[("deep/er/a.yaml", &bytes)]), None, None).await;
            assert_eq!(findings(&plan), [format!("Error DomainNotFound a.yaml:{line} x.org")], "{text}");
        }
    }
}

#[tokio::test]
async fn what_cannot_be_read_is_named_with_its_cause_and_removes_nothing() {
    let encrypted =
        yaml(&["Mailbox a address: 'ENC[AES256_GCM,data:x]'"]).replace("spec:", "sops: {version: 3}, spec:");
    for (name, content, cause) in [
        ("a.yaml", "a: [", "did not find expected"),
        ("a.yaml", "{{- range .Values.people }}\nkind: Mailbox\n{{- end }}", "helm template"),
        ("a.yaml", "{spec: {address: a@x.org}}", "needs a kind"),
        ("a.yaml", &encrypted, "sops --decrypt"),
        ("chart/Chart.yaml", "name: people", "is a Helm chart"),
        ("k/kustomization.yaml", "patches: []", "uses patches, which needs kustomize"),
        ("k/kustomization.yaml", "resources: ['https://git.test/a']", "has a remote resource"),
        ("k/kustomization.yaml", "resources: [gone.yaml]", "gone.yaml: failed to read"),
        ("k/kustomization.yaml", "resources: [.]", "includes itself"),
    ] {
        let new = folder(&[("x.yaml", yaml(&[DOMAIN]).as_bytes()), (name, content.as_bytes())]);
        let plan = plan(new, Some(files(&[DOMAIN, "Mailbox a address: a@x.org"])), None).await;
        assert!(plan.errors() == 1 && plan.text().contains(cause) && !plan.has_removals(), "{}", plan.text());
        assert!(plan.partial[0].contains("cannot be read"));
    }
    for empty in ["", "# nothing\n---\n", "{apiVersion: v1, kind: List, items: []}"] {
        for (new, base) in [(files(&[empty]), files(&[DOMAIN])), (files(&[DOMAIN]), files(&[empty]))] {
            let plan = plan(new, Some(base), None).await;
            assert!(plan.errors() == 1 && plan.text().contains("contains no objects"), "{}", plan.text());
        }
    }
    let plan = check(&["{apiVersion: v1, kind: Service, metadata: {name: s}}"]).await;
    assert_eq!((plan.errors(), json!(plan.skipped)), (1, json!({"Service": 1})));
}

#[tokio::test]
async fn a_plain_kustomization_is_followed_and_a_file_that_it_forgets_is_named() {
    let (listed, forgotten) =
        (yaml(&[DOMAIN, "Mailbox a address: a@y.org"]), yaml(&["Mailbox b address: b@x.org"]));
    let kustomization = b"namespace: mail\nresources: [a.yaml]";
    let all = [
        ("kustomization.yaml", &kustomization[..]),
        ("a.yaml", listed.as_bytes()),
        ("b.yaml", forgotten.as_bytes()),
    ];
    let plan = plan(folder(&all), None, None).await;
    assert_eq!(findings(&plan), ["Error DomainNotFound a.yaml:3 x.org", "Warning NotApplied b.yaml"]);
    assert_eq!(plan.findings[0].resource.as_deref(), Some("Mailbox mail/a"));
}

#[tokio::test]
async fn a_secret_may_be_encrypted_and_no_value_is_printed() {
    let mailbox = "Mailbox a address: a@x.org, passwordSecretRef: {name: s, key: a}";
    let encrypted = "'ENC[AES256_GCM,data:aHVudGVyMg==,iv:aXY=,tag:dGFn,type:str]'";
    for (fields, expected) in [
        ("stringData: {a: hunter2}".to_owned(), &[][..]),
        (format!("data: {{a: {encrypted}}}, sops: {{version: 3}}"), &[]),
        (format!("data: {{b: {encrypted}}}, sops: {{version: 3}}"), &["Error SecretNotFound a.yaml:3"]),
        ("data: {a: hunter2!}".to_owned(), &["Error SecretInvalid a.yaml:5"]),
        ("stringData: {a: \"hunter2\\u0007\"}".to_owned(), &["Error SecretInvalid a.yaml:3"]),
    ] {
        let plan = check(&[
            DOMAIN,
            mailbox,
            &format!("{{apiVersion: v1, kind: Secret, metadata: {{name: s}}, {fields}}}"),
        ])
        .await;
        assert_eq!(findings(&plan), expected, "{fields}");
        assert!(!format!("{}{}", plan.text(), json!(plan)).contains("hunter2"));
    }
}

#[tokio::test]
async fn a_comparison_says_who_is_created_renamed_suspended_and_changed() {
    let base =
        [DOMAIN, "Mailbox a address: a@x.org", "Mailbox b address: b@x.org", "Mailbox c address: c@x.org"];
    let new = [
        DOMAIN,
        "Mailbox a address: ann@x.org, previousAddresses: [a@x.org]",
        "Mailbox b address: b@x.org, suspended: true, quota: {storage: 1Gi}",
        "Mailbox c-under-another-name address: c@x.org",
        "Mailbox d address: d@x.org",
    ];
    let plan = compare(&base, &new).await;
    let expected = [
        "suspend Mailbox b@x.org",
        "rename Mailbox a@x.org -> ann@x.org",
        "create Mailbox d@x.org",
        "update Mailbox ann@x.org (previousAddresses)",
        "update Mailbox b@x.org (quota)",
        "update Mailbox c@x.org (metadata.name)",
    ];
    assert_eq!(section(&plan, "Changes"), expected);
    assert!(plan.findings.is_empty() && !plan.has_removals() && plan.access.is_empty(), "{}", plan.text());
    assert!(compare(&new, &new).await.text().ends_with("no changes."));
}

#[tokio::test]
async fn a_renamed_domain_takes_its_accounts_along_and_nobody_gains_or_loses_anything() {
    let rest = [
        "Mailbox a address: a@x.org, aliases: [info@x.org], shares: [{address: b@x.org, role: Reader}]",
        "Mailbox b address: b@x.org, forwarding: {to: [a@x.org]}",
        "MailingList l address: l@x.org, aliases: [all@x.org], members: [{address: a@x.org}]",
    ];
    let renamed = "MailDomain x domain: y.org, previousDomains: [x.org]";
    let plan = compare(&[&[DOMAIN], &rest[..]].concat(), &[&[renamed], &rest[..]].concat()).await;
    assert!(
        plan.text().ends_with("0 errors and 0 warnings. Compared with the base: 4 to rename, 1 to update."),
        "{}",
        plan.text()
    );
}

#[tokio::test]
async fn an_address_can_be_corrected_only_while_it_is_not_served() {
    let corrected = [DOMAIN, "Mailbox a address: a@x.org"];
    let plan = compare(&[DOMAIN, "Mailbox a address: a@x.ogr"], &corrected).await;
    assert_eq!(
        (findings(&plan), section(&plan, "Changes")),
        (vec![], vec!["create Mailbox a@x.org".to_owned()])
    );
    let plan = compare(&[DOMAIN, "Mailbox a address: b@x.org"], &corrected).await;
    assert!(
        plan.errors() == 1 && plan.changes.is_empty() && plan.text().contains("previousAddresses"),
        "{}",
        plan.text()
    );
}

#[tokio::test]
async fn the_storage_of_a_cluster_in_the_base_changes_only_as_that_of_a_running_one() {
    for (nodes, storage, refusal) in [
        (3, "storageClassName: fast", None),
        (1, "storageClassName: fast", Some("single node")),
        (3, "size: 1Gi", Some("cannot shrink")),
    ] {
        let [old, new] =
            ["", storage].map(|storage| format!("MailCluster m nodes: {nodes}, storage: {{{storage}}}"));
        let plan = compare(&[&old], &[&new]).await;
        assert_eq!(plan.errors(), usize::from(refusal.is_some()), "{}", plan.text());
        assert!(
            plan.text().contains(refusal.unwrap_or("update  MailCluster default/m (storage)")),
            "{}",
            plan.text()
        );
    }
}

#[tokio::test]
async fn every_new_way_to_somebodys_mail_is_listed_and_a_narrower_one_is_not() {
    let base = [
        DOMAIN,
        "Mailbox a address: a@x.org, aliases: [info@x.org], shares: [{address: b@x.org, role: Editor}]",
        "Mailbox b address: b@x.org",
        "Mailbox c address: c@x.org",
        "MailingList l address: l@x.org, memberSelector: {matchLabels: {team: x}}",
    ];
    let new = [
        "MailDomain x domain: x.org, catchAll: c@x.org",
        "Mailbox a address: a@x.org, shares: [{address: b@x.org, role: Reader}, {address: c@x.org, role: Reader}]",
        "Mailbox b address: b@x.org, aliases: [info@x.org], forwarding: {to: [me@elsewhere.test]}",
        "Mailbox c,~labels:~{team:~x} address: c@x.org, permissions: {sendAs: [a@x.org]}, sieve: 'redirect \"s@elsewhere.test\";'",
        base[4],
        "MailPolicy p rules: [{name: r, direction: Incoming, then: {copyTo: [b@x.org]}}]",
    ];
    let expected = [
        "c@x.org gets the mail for unknown addresses of *@x.org",
        "b@x.org gets copies by a rule of MailPolicy default/p",
        "c@x.org gets a share of a@x.org (Reader of the whole mailbox)",
        "c@x.org may send as a@x.org",
        "me@elsewhere.test gets the mail of b@x.org by forwarding",
        "s@elsewhere.test gets mail of c@x.org by a Sieve script",
        "b@x.org gets new mail for info@x.org (it belonged to a@x.org)",
        "c@x.org gets the posts of l@x.org",
    ];
    let plan = compare(&base, &new).await;
    assert_eq!(section(&plan, "New access"), expected, "{}", plan.text());
}

#[tokio::test]
async fn a_removal_says_what_becomes_of_the_stored_mail_and_of_new_mail() {
    for (spec, change) in [
        ("", "remove Mailbox a@x.org (kept for 30d)"),
        ("deletionPolicy: Delete", "purge Mailbox a@x.org (IRREVERSIBLE)"),
        ("gracePeriod: 2h", "remove Mailbox a@x.org (kept for 2h; IRREVERSIBLE)"),
        ("legalHold: true", "remove Mailbox a@x.org"),
    ] {
        let plan = compare(
            &[CLUSTER, DOMAIN, &format!("Mailbox a address: a@x.org, aliases: [info@x.org], {spec}")],
            &[CLUSTER, DOMAIN],
        )
        .await;
        assert_eq!(section(&plan, "Changes"), [change]);
        assert_eq!(section(&plan, "Addresses"), ["a@x.org: refused at once", "info@x.org: refused at once"]);
        assert_eq!((plan.errors(), plan.findings.len()), (0, usize::from(change.contains("IRREVERSIBLE"))));
    }
    let rest = ["MailDomain x domain: x.org, catchAll: b@x.org", "Mailbox b address: b@x.org"];
    let plan = compare(&[rest[0], rest[1], "Mailbox a address: a@x.org"], &rest).await;
    assert_eq!(section(&plan, "Addresses"), ["a@x.org: goes to the catch-all b@x.org"]);
    let plan = compare(&[DOMAIN, rest[1]], &rest[1..]).await;
    assert_eq!((findings(&plan), plan.has_removals()), (vec!["Warning StillServed".to_owned()], true));
    assert_eq!(section(&plan, "Changes"), ["remove MailDomain default/x"]);
}

#[tokio::test]
async fn a_removal_is_deferred_as_the_cluster_says_and_a_mass_removal_waits_for_a_confirmation() {
    let (deferring, deliberate) =
        ("removals: {deferFor: 24h}", ",~annotations:~{quorumail.io/removal:~deliberate}");
    for (setting, count, metadata, outcome, fate) in [
        ("", 1, "", "refused at once", "IRREVERSIBLE"),
        (deferring, 1, "", "deferred for 24h, then refused", "IRREVERSIBLE"),
        ("", 2, "", "deferred until the removal is confirmed", "not purged until the removal is confirmed"),
        (deferring, 2, deliberate, "refused at once", "IRREVERSIBLE"),
    ] {
        let cluster = format!("MailCluster m {setting}");
        let mailbox = |n| {
            format!(
                "Mailbox m{n}{metadata} address: m{n}@x.org, aliases: [a{n}@x.org], deletionPolicy: Delete"
            )
        };
        let (all, rest) = ([0, 1].map(mailbox), [cluster.as_str(), DOMAIN]);
        let all = [&all[0], &all[1], rest[0], rest[1]];
        let plan = compare(&all, &all[count..]).await;
        assert_eq!(section(&plan, "Changes")[0], format!("purge Mailbox m0@x.org ({fate})"));
        assert_eq!(section(&plan, "Addresses")[0], format!("a0@x.org: {outcome}"));
        let reason = if fate == "IRREVERSIBLE" { "Warning Irreversible" } else { "Warning MassRemoval" };
        assert_eq!(findings(&plan), [reason]);
    }
}

#[tokio::test]
async fn a_domain_that_has_outlived_its_resource_counts_as_served() {
    let mut live = cluster(&[("a", flux("a"), json!({})), ("gone", flux("a"), json!({}))]);
    live.objects.retain(|object| object.value["kind"] != "MailDomain");
    let ready = json!({"type": "Ready", "status": "True", "reason": "Synced", "message": "", "lastTransitionTime": "2027-01-01T00:00:00Z"});
    live.objects.iter_mut().for_each(|object| object.value["status"]["conditions"] = json!([ready]));
    let plan = plan(files(&["Mailbox a address: a@x.org"]), None, Some(live)).await;
    assert_eq!(
        (plan.errors(), section(&plan, "Addresses")),
        (0, vec!["gone@x.org: refused at once".to_owned()])
    );
}

#[tokio::test]
async fn a_pruned_namespace_or_cluster_that_takes_the_volumes_along_is_flagged() {
    let namespace =
        |more: &str| format!("{{apiVersion: v1, kind: Namespace, metadata: {{name: default, {more}}}}}");
    let (plain, protected) =
        (namespace(""), namespace("annotations: {kustomize.toolkit.fluxcd.io/prune: disabled}"));
    let other = "{apiVersion: v1, kind: ConfigMap, metadata: {name: c}}";
    for (namespace, storage, is_purged) in
        [(&plain, "Retain", true), (&protected, "Delete", true), (&protected, "Retain", false)]
    {
        let cluster = format!("MailCluster m storage: {{deletionPolicy: {storage}}}");
        let plan = compare(&[namespace, &cluster, DOMAIN, "Mailbox a address: a@x.org"], &[other]).await;
        assert_eq!(
            plan.text().contains("purge   Mailbox a@x.org (IRREVERSIBLE)"),
            is_purged,
            "{}",
            plan.text()
        );
        assert_eq!(plan.text().contains("deleted with all their mail"), is_purged);
        assert_eq!(section(&plan, "Addresses"), ["*@x.org: no server answers"]);
    }
    let unrelated = plain.replace("default", "shop");
    assert!(!compare(&[&unrelated, DOMAIN], &[DOMAIN]).await.has_removals());
}

/// A Kubernetes cluster with a MailCluster, x.org, and a Mailbox for each name with more of its metadata and spec.
fn cluster(mailboxes: &[(&str, Value, Value)]) -> Live {
    let object = |kind: &str, name: &str, mut metadata: Value, spec: Value| {
        (metadata["name"], metadata["namespace"]) = (name.into(), "mail".into());
        let status = json!({"usage": {"bytes": 2048, "messages": 2}});
        let object = json!({"metadata": metadata, "spec": spec, "status": status});
        LiveObject::new(serde_json::from_value(object).unwrap(), kind)
    };
    let mut objects = vec![
        object("MailCluster", "m", flux("platform"), json!({})),
        object("MailDomain", "x", flux("platform"), json!({"domain": "x.org"})),
    ];
    for (name, metadata, spec) in mailboxes {
        let mut spec = spec.clone();
        spec["address"] = format!("{name}@x.org").into();
        objects.push(object("Mailbox", name, metadata.clone(), spec));
    }
    Live { objects, namespace: "mail".to_owned(), ..Live::default() }
}

fn flux(name: &str) -> Value {
    json!({"labels": {"kustomize.toolkit.fluxcd.io/name": name, "kustomize.toolkit.fluxcd.io/namespace": "flux"}})
}

#[tokio::test]
async fn the_files_answer_only_for_what_is_applied_together_with_them() {
    let argo = |name: &str| json!({"annotations": {"argocd.argoproj.io/tracking-id": format!("{name}:quorumail.io/Mailbox:mail/a")}});
    let helm = |name: &str| json!({"annotations": {"meta.helm.sh/release-name": name, "meta.helm.sh/release-namespace": "mail"}});
    let console = json!({"managedFields": [{"manager": "quorumail-console", "operation": "Update", "fieldsV1": {"f:spec": {".": {}}}}]});
    let directory = json!({"labels": {"quorumail.io/mail-directory": "ldap"}});
    for (own, other) in
        [(flux("a"), flux("b")), (argo("a"), argo("b")), (helm("a"), helm("b")), (json!({}), flux("b"))]
    {
        let all =
            [("a", &own), ("gone", &own), ("other", &other), ("console", &console), ("ldap", &directory)];
        let live = || Some(cluster(&all.map(|(name, metadata)| (name, metadata.clone(), json!({})))));
        let new = || files(&["Mailbox a address: a@x.org"]);
        let whole = plan(new(), None, live()).await;
        assert_eq!(
            section(&whole, "Changes"),
            ["remove Mailbox gone@x.org (2 messages, 2.0 KiB; kept for 30d)"]
        );
        assert!(whole.partial[0].contains("Flux Kustomization flux/platform (2)"), "{}", whole.text());
        assert!(plan(new(), Some(new()), live()).await.changes.is_empty(), "the base says that it is a part");
    }
}

#[tokio::test]
async fn an_edit_in_the_console_stays_and_what_breaks_elsewhere_is_reported() {
    let mut edited = flux("a");
    edited["managedFields"] = json!([{"manager": "quorumail-console", "operation": "Update", "fieldsV1": {"f:spec": {"f:suspended": {}}}}]);
    let live = cluster(&[
        ("a", edited, json!({"suspended": true})),
        ("gone", flux("a"), json!({})),
        ("other", flux("b"), json!({"forwarding": {"to": ["gone@x.org"]}})),
        ("broken", flux("b"), json!({"forwarding": {"to": ["never@x.org"]}})),
    ]);
    let plan = plan(files(&["Mailbox a address: a@x.org"]), None, Some(live)).await;
    assert_eq!(plan.changes.len(), 1, "{}", plan.text());
    assert_eq!(findings(&plan), ["Error ForwardingNotFound"]);
    assert_eq!(plan.findings[0].resource.as_deref(), Some("Mailbox mail/other"));
}

#[tokio::test]
async fn markdown_keeps_users_text_inert_and_fits_into_a_comment() {
    let many: Vec<String> =
        (0..1500).map(|n| format!("Mailbox m{n} address: a-rather-long-address-{n}@x.org")).collect();
    let base: Vec<&str> = many.iter().map(String::as_str).chain([DOMAIN]).collect();
    let hostile = yaml(&[DOMAIN, "Mailbox a address: a@x.org, \"x\\n```\\n@all <img> \\e[2J\\u202e\": 1"]);
    let plan = plan(folder(&[("```", b""), ("a.yaml", hostile.as_bytes())]), Some(files(&base)), None).await;
    let markdown = plan.markdown();
    assert!(
        markdown.len() < 65_536 && markdown.contains(" more; run") && markdown.contains("1500 to remove")
    );
    assert!(markdown.contains("@all") && !markdown.contains(['\x1b', '\u{202e}']));
    let mut is_code = false;
    for line in markdown.lines() {
        is_code ^= line.starts_with("```");
        assert!(is_code || !line.contains(['@', '<']), "{line}");
    }
    assert!(!is_code);
}
