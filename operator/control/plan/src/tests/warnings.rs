//! Changes that look harmless in a diff.

use super::*;

#[tokio::test]
async fn a_new_resource_name_hides_no_changed_field_and_a_takeover_is_flagged() {
    let (bob, list) = ("Mailbox bob address: b@x.org, legalHold: true", "MailingList l address: l@x.org");
    let base = [DOMAIN, bob, list];
    for (index, new, change, warning) in [
        (
            1,
            "Mailbox miller address: b@x.org, legalHold: true, displayName: Miller",
            "Mailbox b@x.org (metadata.name, displayName)",
            Some("set a new spec.holder"),
        ),
        (
            1,
            "Mailbox b2 address: b@x.org, deletionPolicy: Delete",
            "Mailbox b@x.org (metadata.name, deletionPolicy, legalHold)",
            None,
        ),
        (
            2,
            "MailingList l2 address: l@x.org, members: [{address: b@x.org}]",
            "MailingList l@x.org (metadata.name, members)",
            Some("with its archive"),
        ),
        (
            0,
            "MailDomain x2 domain: x.org, aliases: [y.net]",
            "MailDomain x.org (metadata.name, aliases)",
            Some("with its accounts"),
        ),
    ] {
        let mut objects = base;
        objects[index] = new;
        let plan = compare(&base, &objects).await;
        assert_eq!(section(&plan, "Changes"), [format!("update {change}")], "{}", plan.text());
        let expected = warning.map(|_| format!("Warning Takeover a.yaml:{}", 2 * index + 1));
        assert_eq!(findings(&plan), Vec::from_iter(expected));
        assert!(plan.text().contains(warning.unwrap_or("0 warnings")), "{}", plan.text());
    }
}

#[tokio::test]
async fn a_new_holder_in_the_same_change_is_warned_of_retried_mail() {
    let new = [DOMAIN, "Mailbox miller address: b@x.org, holder: e1, displayName: Miller"];
    let plan = compare(&[DOMAIN, "Mailbox bob address: b@x.org"], &new).await;
    assert_eq!(findings(&plan), ["Warning NewHolder a.yaml:3"]);
    assert_eq!(
        section(&plan, "Changes"),
        ["remove Mailbox b@x.org (kept for 30d)", "create Mailbox b@x.org"]
    );
}

#[tokio::test]
async fn only_the_annotation_of_the_managing_tool_prevents_pruning() {
    let argo = json!({"annotations": {"argocd.argoproj.io/tracking-id": "a:quorumail.io/Mailbox:mail/a"}});
    let helm =
        json!({"annotations": {"meta.helm.sh/release-name": "a", "meta.helm.sh/release-namespace": "mail"}});
    let annotations = [
        ("kustomize.toolkit.fluxcd.io/prune", "disabled"),
        ("argocd.argoproj.io/sync-options", "Prune=false"),
        ("helm.sh/resource-policy", "keep"),
    ];
    for (tool, own) in [flux("a"), argo, helm].into_iter().enumerate() {
        for (meant, (key, value)) in annotations.into_iter().enumerate() {
            let mut gone = own.clone();
            gone["annotations"][key] = value.into();
            let live = cluster(&[("a", own.clone(), json!({})), ("gone", gone, json!({}))]);
            let plan = plan(files(&["Mailbox a address: a@x.org"]), None, Some(live)).await;
            assert_eq!(plan.text().contains("remove  Mailbox gone@x.org"), tool != meant, "{}", plan.text());
            assert_eq!(plan.has_removals(), tool != meant);
            assert_eq!(findings(&plan) == ["Warning Unprotected"], tool != meant);
        }
    }
}

#[tokio::test]
async fn without_a_known_tool_the_plan_says_which_would_keep_an_object() {
    let namespace = "{apiVersion: v1, kind: Namespace, \
                     metadata: {name: default, annotations: {helm.sh/resource-policy: keep}}}";
    let plan = compare(&[namespace, CLUSTER], &[CLUSTER]).await;
    assert_eq!(section(&plan, "Changes"), ["orphan Namespace default"]);
    let [warning] = &section(&plan, "Warnings")[..] else { panic!("{}", plan.text()) };
    assert!(warning.contains("Only Helm would keep it") && warning.contains("Flux, Argo CD"), "{warning}");
    assert!(warning.ends_with("with all its volumes and their mail") && plan.has_removals());
}

#[tokio::test]
async fn a_cluster_under_another_name_or_namespace_is_said_to_start_empty() {
    let mailbox = "Mailbox a address: a@x.org";
    for (base, new, expected) in [
        (&[CLUSTER][..], &["MailCluster prod-m "][..], true),
        (&[CLUSTER, DOMAIN, mailbox], &["MailCluster prod-m ", DOMAIN, mailbox], true),
        (
            &["MailCluster m,~namespace:~a ", "MailDomain x,~namespace:~a domain: x.org"],
            &[CLUSTER, DOMAIN],
            true,
        ),
        (&[CLUSTER], &[CLUSTER, "MailCluster second "], false),
    ] {
        let plan = compare(base, new).await;
        assert_eq!(findings(&plan) == ["Warning StartsEmpty a.yaml:1"], expected, "{}", plan.text());
        assert_eq!(plan.text().contains("starts empty"), expected);
    }
}

#[tokio::test]
async fn a_new_storage_class_is_said_to_stall_or_to_replace_the_volumes() {
    let cluster = |(class, confirmed): (&str, &str)| {
        format!(
            "MailCluster m,~annotations:~{{quorumail.io/confirm-storage-class:~{confirmed}}} nodes: 3, \
             storage: {{storageClassName: {class}}}"
        )
    };
    for (old, new, fields, warning) in [
        (("a", "a"), ("b", "a"), "storage", "is Stalled"),
        (("b", "a"), ("b", "b"), "quorumail.io/confirm-storage-class", "is replaced"),
        (("a", "a"), ("b", "b"), "storage, quorumail.io/confirm-storage-class", "is replaced"),
        (("b", "b"), ("b", "a"), "quorumail.io/confirm-storage-class", "0 warnings"),
    ] {
        let plan = compare(&[&cluster(old)], &[&cluster(new)]).await;
        assert_eq!(section(&plan, "Changes"), [format!("update MailCluster default/m ({fields})")]);
        assert!(plan.text().contains(warning), "{}", plan.text());
    }
}

#[tokio::test]
async fn the_operators_own_annotations_are_no_change() {
    let annotations =
        json!({"annotations": {"quorumail.io/rewritten": "1", "quorumail.io/removal": "deliberate"}});
    let live = cluster(&[("a", annotations, json!({}))]);
    let plan = plan(files(&["Mailbox a address: a@x.org"]), None, Some(live)).await;
    assert_eq!(section(&plan, "Changes"), ["update Mailbox a@x.org (quorumail.io/removal)"]);
}

#[tokio::test]
async fn a_removed_address_stops_in_alias_domains_too_and_an_unseen_cluster_may_defer_it() {
    let domain = "MailDomain x domain: x.org, aliases: [y.net]";
    let plan = compare(&[domain, "Mailbox a address: a@x.org"], &[domain]).await;
    let outcome = "refused, or first deferred if the MailCluster sets removals.deferFor";
    assert_eq!(section(&plan, "Addresses"), [format!("a@x.org: {outcome}"), format!("a@y.net: {outcome}")]);
}
