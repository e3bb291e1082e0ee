//! Files that kubectl, kustomize or the API server read differently than they look.

use super::*;

/// A kustomization that lists `a.yaml`, with more of its fields and files.
fn kustomized(objects: &[u8], fields: &str, more: &[(&str, &[u8])]) -> Files {
    let kustomization = format!("resources: [a.yaml]\n{fields}");
    folder(&[&[("kustomization.yaml", kustomization.as_bytes()), ("a.yaml", objects)], more].concat())
}

#[tokio::test]
async fn what_the_api_server_refuses_in_metadata_and_scalars_is_an_error() {
    let long = format!("a,~labels:~{{a:~{}}}", "x".repeat(64));
    for (metadata, spec, expected) in [
        ("a,~labels:~{team:~Field~Sales}", "", "metadata.labels.team must be at most 63"),
        (&long, "", "metadata.labels.a must be at most 63"),
        ("a,~labels:~{a/b/c:~d}", "", "is not a valid key"),
        ("a,~annotations:~{-a:~d}", "", "is not a valid key"),
        ("a,~labels:~[a]", "", "metadata.labels must be an object"),
        ("a,~labels:~{x.org/country:~no}", "", "metadata.labels.x.org/country is a boolean"),
        ("1234", "", "Mailbox default/1234: metadata.name must be a string"),
        ("0123", "", "metadata.name is a number"),
        ("a", "displayName: No", "spec.displayName is a boolean"),
        ("a", "holder: 0123", "spec.holder is a number"),
        ("a", "holder: 1_000", "spec.holder is a number"),
        ("a", "suspended: 'yes'", "spec.suspended must be true or false"),
        ("a", "aliases: ", "spec.aliases has no value"),
        ("a", "aliases: null", "spec.aliases has no value"),
    ] {
        let plan = check(&[DOMAIN, &format!("Mailbox {metadata} address: a@x.org, {spec}")]).await;
        assert_eq!(findings(&plan), ["Error InvalidSpec a.yaml:3"], "{expected}: {}", plan.text());
        assert!(plan.text().contains(expected), "{}", plan.text());
    }
    let valid = "Mailbox a,~creationTimestamp:~null,~labels:~{x.org/A_b:~'no',~c:~''} address: a@x.org, \
                 displayName: 'No', holder: '0123', suspended: yes, quota: ";
    assert_eq!(findings(&check(&[DOMAIN, valid]).await), [""; 0]);
}

#[tokio::test]
async fn kustomize_reads_yes_and_no_as_strings() {
    for (spec, errors) in [("displayName: No", 0), ("suspended: yes", 1), ("holder: 0123", 1)] {
        let objects = yaml(&[DOMAIN, &format!("Mailbox a address: a@x.org, {spec}")]);
        assert_eq!(
            plan(kustomized(objects.as_bytes(), "", &[]), None, None).await.errors(),
            errors,
            "{spec}"
        );
    }
}

#[tokio::test]
async fn an_annotation_with_a_misspelt_value_gets_a_warning() {
    let plan =
        check(&[DOMAIN, "Mailbox a,~annotations:~{quorumail.io/removal:~Deliberate} address: a@x.org"]).await;
    assert_eq!(findings(&plan), ["Warning SuspiciousValue a.yaml:3 deliberate"]);
}

#[tokio::test]
async fn utf16_in_a_kustomization_is_an_error() {
    let text = format!("\u{feff}{}", yaml(&[DOMAIN, "Mailbox a address: a@x.org"]));
    let bytes: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let plan = plan(kustomized(&bytes, "", &[]), None, None).await;
    assert_eq!(findings(&plan), ["Error Unreadable a.yaml"]);
    assert!(plan.text().contains("save it as UTF-8"), "{}", plan.text());
}

#[tokio::test]
async fn a_link_out_of_a_kustomization_is_an_error() {
    let dir = tempfile::tempdir().unwrap();
    let mail = dir.path().join("mail");
    fs::create_dir(&mail).unwrap();
    fs::write(mail.join("kustomization.yaml"), "resources: [a.yaml]").unwrap();
    fs::write(dir.path().join("shared.yaml"), yaml(&[DOMAIN])).unwrap();
    std::os::unix::fs::symlink("../shared.yaml", mail.join("a.yaml")).unwrap();
    let plan = plan(Files::read(&[mail]), None, None).await;
    assert_eq!(findings(&plan), ["Error Unreadable kustomization.yaml"]);
    assert!(plan.text().contains("a.yaml leads to a file outside"), "{}", plan.text());
}

#[tokio::test]
async fn a_generated_secret_is_checked_and_compared_without_printing_a_value() {
    let objects = yaml(&[DOMAIN, "Mailbox a address: a@x.org, passwordSecretRef: {name: s, key: a}"]);
    let generated = |source: &str, keeps_name: bool, content: &str| {
        let fields = format!(
            "secretGenerator: [{{name: s, {source}}}]\ngeneratorOptions: {{disableNameSuffixHash: {keeps_name}}}"
        );
        kustomized(objects.as_bytes(), &fields, &[("a", content.as_bytes())])
    };
    for (source, keeps_name, content, errors, expected) in [
        ("envs: [a]", true, "\u{feff}# People\r\na=hunter2\r\n", 0, "no changes"),
        ("literals: ['a=\"hunter2\"']", true, "", 0, "no changes"),
        ("files: [a]", true, "hunter2", 0, "no changes"),
        ("envs: [a]", true, "a=hunter3", 0, "update  Secret default/s (a)"),
        ("envs: [a]", true, "b=hunter2", 1, "has no key `a`"),
        ("envs: [a]", true, "a=hunter2\nhunter4", 0, "no changes"),
        ("envs: [a]", false, "a=hunter2", 1, "disableNameSuffixHash: true"),
        ("envs: [gone]", true, "", 1, "gone: failed to read"),
        ("behavior: merge", true, "", 0, "not checked: 1"),
    ] {
        let base = generated("envs: [a]", true, "a=hunter2");
        let plan = plan(generated(source, keeps_name, content), Some(base), None).await;
        assert!(plan.errors() == errors && plan.text().contains(expected), "{expected}: {}", plan.text());
        assert_eq!(plan.text().contains("has left the files"), source == "behavior: merge");
        assert!(!format!("{}{}", plan.text(), json!(plan)).contains("hunter"));
    }
}
