use super::*;

const SOPS: &str = "ENC[AES256_GCM,data:p673w==,iv:YY=,tag:UQ=,type:str]";

#[test]
fn each_format_is_named_also_in_base64() {
    let file = format!("{{\n\t\"data\": \"{SOPS}\",\n\t\"sops\": {{}}\n}}\n");
    for (value, tool) in [
        (SOPS, "SOPS"),
        ("\u{feff}ENC[AES256_GCM,data:,iv:YY=,tag:UQ=,type:str]\r\n", "SOPS"),
        (&file, "SOPS"),
        ("$ANSIBLE_VAULT;1.1;AES256\n6231336539666234\n", "Ansible"),
        ("!vault |\n  $ANSIBLE_VAULT;1.2;AES256;prod\n  6231", "Ansible"),
        ("-----BEGIN AGE ENCRYPTED FILE-----\nYWdl\n", "age"),
        ("age-encryption.org/v1\n-> X25519 abc\n", "age"),
        ("-----BEGIN PGP MESSAGE-----\n\nhQEM\n", "PGP"),
        ("\0GITCRYPT\0\u{1}\u{2}", "git-crypt"),
        ("vault:v1:8SDd3WHDOjf7mq69CyCqYjBXAiQQAVZRkFM13ok481zoCmHnSeDX9vyf7w==", "transit"),
        ("<path:secret/data/mail#alice>", "argocd"),
        ("{SHA512-CRYPT}<path:secret/data/mail#alice#2 | base64decode>", "argocd"),
        ("<password>", "argocd"),
        ("<secretAccessKey | base64encode>", "argocd"),
        ("<ALICE_PASSWORD>", "argocd"),
        ("vault:secret/data/accounts/aws#AWS_SECRET_ACCESS_KEY", "Bank-Vaults"),
        (">>vault:database/creds/mail#password", "Bank-Vaults"),
        ("https://chat.example/${vault:secret/data/chat#hook}", "Bank-Vaults"),
        ("bao:secret/data/mail#alice", "Bank-Vaults"),
        ("ref+vault://secret/mail#/alice", "vals"),
        ("secretref+awssecrets://mail/alice", "vals"),
        ("op://mail/alice/password", "1Password"),
        ("${S3_ID}", "variable"),
        ("${alice_password}", "variable"),
        ("${ALICE_PASSWORD:=changeme}", "variable"),
        ("$(ALICE_PASSWORD)", "variable"),
        ("$ALICE_PASSWORD", "variable"),
        ("<passcode>", "argocd"),
        ("{{ vault_alice }}", "template"),
        ("<no value>", "template"),
        ("ENC[PKCS7,MIIB]", "eyaml"),
    ] {
        for form in [value.to_owned(), STANDARD.encode(value) + "\n"] {
            let message = Ciphertext::recognize(form.as_bytes()).map(|found| found.to_string());
            assert!(message.as_ref().is_some_and(|text| text.contains(tool)), "{form}: {message:?}");
        }
    }
}

#[test]
fn a_password_that_only_resembles_a_format_is_accepted() {
    let passwords = "ENC[hello] ENC(abc) vault:hunter2 vault:101#Dweller vault:v1:abcd myvault:a/b#c <3you> <monkey> \
        <Tr0ub4dor&3> <compass> x<password> {PLAIN}<password> <path:home> ref+erence op://x ${X9} ${h4x0r} pa${WORD_1} \
        $ANSIBLE $argon2id$v=19$m=8,t=1,p=1$c2FsdA$aGFzaA cGFzc3dvcmQ= https://chat.example/hooks/a#b ${} <> päßwörd \
        <3my-key-lime-pie> $ecret_pass $TOP_DOG {{curly}}";
    for password in passwords.split(' ').chain([""]) {
        assert_eq!(Ciphertext::recognize(password.as_bytes()), None, "{password}");
    }
    assert_eq!(Ciphertext::recognize(&[0xff; 32]), None);
}

#[test]
fn the_last_good_value_of_the_same_place_stays_in_force() {
    let read = |place, value: &str| or_last_good(place, value.as_bytes()).ok();
    assert_eq!(read("a", SOPS), None);
    for good in ["first", "second"] {
        assert_eq!(read("a", good), Some(good.into()));
        assert_eq!(read("a", SOPS), Some(good.into()));
    }
    assert_eq!(read("b", SOPS), None);
}
