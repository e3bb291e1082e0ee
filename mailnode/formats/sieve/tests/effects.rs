//! enotify, editheader, spamtest and environment.

use quorumail_sieve::{EXTENSIONS, Effects, Input, Outcome, compile, run_with_effects};

const MESSAGE: &str =
    "Received: by a\r\nFrom: bob@example.net\r\nX-A: 1\r\nX-A: 2\r\nX-A: 1\r\nSubject: Hi\r\n\r\nX-A: 1\r\n";

fn run(text: &str, spam_percent: Option<u8>) -> Result<(Outcome, Effects), String> {
    let script = compile(&format!("require {EXTENSIONS:?}; {text}")).map_err(|error| error.to_string())?;
    let input = Input {
        message: MESSAGE.as_bytes(),
        sender: "bob@example.net",
        recipient: "alice@example.org",
        now_millis: 0,
        folders: &[],
        included: &Default::default(),
        duplicates: &Default::default(),
    };
    run_with_effects(&[("main", &script)], input, spam_percent).map_err(|error| error.to_string())
}

#[test]
fn each_copy_has_the_edits_before_it_and_protected_fields_stay() {
    let text = r#"fileinto :copy "Before"; deleteheader :index 1 :last "x-a"; deleteheader :is "X-A" "3";
        deleteheader "Received"; addheader "From" "boss@example.org"; addheader "X-B" "a${hex:0a}Bcc: b";
        if header :contains "X-B" "Bcc" { deleteheader "Subject"; }
        if not exists "Subject" { addheader :last "Subject" "New"; }"#;
    let edits = run(text, None).unwrap().1.copy_edits;
    assert_eq!(edits[0].apply(MESSAGE.as_bytes()), None);
    let expected =
        MESSAGE.replace("X-A: 1\r\nSubject: Hi", "Subject: New").replacen("X-A", "X-B: a Bcc: b\r\nX-A", 1);
    assert_eq!(String::from_utf8(edits[1].apply(MESSAGE.as_bytes()).unwrap()).unwrap(), expected);
}

#[test]
fn the_new_tests_see_the_verdict_and_the_environment() {
    for (test, percent, holds) in [
        (r#"spamtest "0""#, None, true),
        (r#"spamtest "1""#, Some(0), true),
        (r#"spamtest "10""#, Some(100), true),
        (r#"spamtest "10""#, Some(90), false),
        (r#"spamtest :percent "40""#, Some(40), true),
        (r#"environment "domain" "example.org""#, None, true),
        (r#"environment :contains "unknown" """#, None, false),
        (r#"valid_notify_method "xmpp:a@example.org""#, None, false),
        (r#"notify_method_capability "mailto:a@example.org" "Online" "maybe""#, None, true),
    ] {
        let (outcome, _) = run(&format!("if {test} {{ discard; }}"), percent).unwrap();
        assert_eq!(outcome.copies.is_empty(), holds, "{test}");
    }
}

#[test]
fn invalid_arguments_and_excess_are_errors() {
    let many: String = (0..9).map(|number| format!(r#"notify "mailto:a{number}@example.org";"#)).collect();
    for (text, reason) in [
        (r#"notify "tel:1";"#, "mailto"),
        (r#"addheader "a b" "";"#, "header field"),
        (&many, "at most 8"),
        (&r#"addheader "a" "b";"#.repeat(65), "at most 64"),
    ] {
        assert!(run(text, None).unwrap_err().contains(reason), "{text}");
    }
}
