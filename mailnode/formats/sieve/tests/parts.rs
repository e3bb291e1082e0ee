//! foreverypart, mime, extracttext and ihave.

use std::collections::HashMap;

use quorumail_sieve::{
    Input, RuleAction, RuleRunner, Script, check_level, compile, compile_rule, compile_upload,
    rename_folders, run,
};

const REQUIRE: &str = r#"require ["editheader", "extracttext", "fileinto", "foreverypart", "ihave", "include", "mime",
    "regex", "relational", "variables"];"#;
/// X-P numbers the parts in depth-first order.
const MESSAGE: &str = "X-P: 0\nFrom: bob@example.net\nContent-Type: Multipart/Mixed; boundary=b\n\n\
    --b\nX-P: 1\nContent-Type: multipart/alternative; boundary=c\n\n\
    --c\nX-P: 2\n\nplain\n\
    --c\nX-P: 3\nContent-Type: text/html (comment);\n charset=\"UTF-8\"\n\
    Content-Transfer-Encoding: quoted-printable\n\n\
    <b>f=C3=BCr</b> dich\n--c--\n\
    --b\nX-P: 4\nContent-Type: application/pdf; name=\"=?utf-8?Q?Gr=C3=BC=C3=9Fe.pdf?=\"\n\
    Content-Disposition: attachment; filename*=utf-8''M%C3%A4rz.pdf\nContent-Transfer-Encoding: base64\n\naGVsbG8=\n\
    --b\nX-P: 5\nContent-Type: message/rfc822\n\n\
    X-P: 6\nFrom: carol@inner.example\nContent-Type: broken\n\ninner\n--b--\n";
/// Appends the number of the current part to `${o}`.
const VISIT: &str = r#"if header :mime :matches "x-p" "*" { set "o" "${o}${1}"; }"#;

fn script(text: &str) -> Result<Script, String> {
    compile(&format!("{REQUIRE} global \"o\"; {}", text.replace("VISIT", VISIT)))
        .map_err(|error| error.message)
}

/// The variable `o` at the end of the script, or the error.
fn output_for(message: &str, text: &str) -> Result<String, String> {
    let main = script(&format!("{text} fileinto \"${{o}}\";"))?;
    let input = Input {
        message: &message.replace('\n', "\r\n").into_bytes(),
        sender: "bob@example.net",
        recipient: "alice@example.org",
        now_millis: 0,
        folders: &[],
        included: &HashMap::from([("sub".to_owned(), script("VISIT foreverypart { VISIT return; }")?)]),
        duplicates: &Default::default(),
    };
    let mut outcome = run(&[("main", &main)], input).map_err(|error| error.message)?;
    Ok(outcome.copies.pop().and_then(|copy| copy.folder).unwrap_or_else(|| "kept".to_owned()))
}

fn output(text: &str) -> String {
    output_for(MESSAGE, text).unwrap_or_else(|error| format!("error: {error}"))
}

/// 1,000 parts, of which all but the 30 enclosing ones are files.
fn largest_message() -> String {
    let open: String = (0..30)
        .map(|level| format!("Content-Type: multipart/mixed; boundary=b{level}.\n\n--b{level}.\n"))
        .collect();
    let file = |number| format!("Content-Type: application/pdf; name=\"file{number}.pdf\"\n\nx\n");
    open + &(1..=970).map(file).collect::<Vec<_>>().join("--b29.\n")
}

#[test]
fn loops_visit_the_parts_depth_first_until_a_break() {
    for (text, expected) in [
        ("foreverypart { VISIT } VISIT", "01234560"),
        (r#"foreverypart { foreverypart { VISIT } set "o" "${o}."; VISIT }"#, "123456.023.1.2.3.46.5.6"),
        (r#"foreverypart { VISIT if header :mime "x-p" "2" { break; } }"#, "012"),
        (r#"foreverypart :name "a" { foreverypart :name "b" { VISIT break :name "a"; } VISIT } VISIT"#, "10"),
        (r#"foreverypart :name "a" { foreverypart :name "a" { VISIT break :name "a"; } }"#, "126"),
        (r#"foreverypart { include "sub"; }"#, "0112234566"),
        ("foreverypart { foreverypart { stop; } }", "kept"),
    ] {
        assert_eq!(output(text), expected, "{text}");
    }
    assert_eq!(output_for("X-P: 0\n\nx", "foreverypart { VISIT foreverypart { VISIT } }").unwrap(), "0");
}

#[test]
fn mime_tests_are_true_in_these_parts() {
    for (test, parts) in [
        (r#"header "x-p" "0""#, "0123456"),
        (r#"header :mime :anychild "x-p" "3""#, "013"),
        (r#"header :mime :anychild :count "eq" "x-p" "2""#, "5"),
        (r#"header :mime :type "content-type" "multipart""#, "01"),
        (r#"header :mime :subtype "content-type" ["html", ""]"#, "36"),
        (r#"header :mime :contenttype "Content-Type" ["text/html", "message/rfc822"]"#, "35"),
        (r#"header :mime :contenttype "content-disposition" "attachment""#, "4"),
        (r#"header :mime :type "x-p" """#, "0123456"),
        (r#"header :mime :param "charset" "content-type" "utf-8""#, "3"),
        (r#"header :mime :param "name" "content-type" "Grüße.pdf""#, "4"),
        (r#"header :mime :anychild :param ["a", "FILENAME"] "content-disposition" "März.pdf""#, "04"),
        (r#"header :mime :param "name" :matches "content-type" "*""#, "4"),
        (r#"address :mime :domain "from" "inner.example""#, "6"),
        (r#"address :mime :anychild :domain "from" "inner.example""#, "056"),
        (r#"exists :mime ["content-type", "from"]"#, "06"),
        (r#"exists :mime :anychild "content-disposition""#, "04"),
        (r#"exists :mime "x-added""#, "0"),
    ] {
        let text = format!(r#"addheader "X-Added" "1"; foreverypart {{ if {test} {{ VISIT }} }}"#);
        assert_eq!(output(&text), parts, "{test}");
    }
}

#[test]
fn extracttext_decodes_the_text_of_a_part() {
    let each =
        |tags| output(&format!(r#"foreverypart {{ extracttext {tags} "t"; set "o" "${{o}}${{t}}|"; }}"#));
    assert_eq!(each(""), "||plain|für dich|hello||inner|");
    assert_eq!(each(":upperfirst :first 3"), "||Pla|Für|Hel||Inn|");
}

#[test]
fn loops_over_the_largest_message_finish_or_fail_within_the_limits() {
    let message = largest_message();
    let tests = r#"if header :mime :param "name" :regex "content-type" ["exe$", "bat$", "file(970)"]
        { set "o" "${1}"; }"#;
    assert_eq!(output_for(&message, &format!("foreverypart {{ {tests} }}")).unwrap(), "970");
    let any_child = r#"foreverypart { if header :mime :anychild :subtype "content-type" "zip" { stop; } }"#;
    assert_eq!(output_for(&message, any_child).unwrap(), "");
    let nested = format!("{}{}", "foreverypart {".repeat(20), "}".repeat(20));
    assert!(output_for(&message, &nested).unwrap_err().contains("more than 100000 commands"));
    let wide = format!("foreverypart {{ if header :mime :anychild {:?} \"\" {{}} }}", ["x"; 1000]);
    assert!(output_for(&message, &wide).unwrap_err().contains("too much work"));
}

#[test]
fn a_rule_takes_the_same_action_once_for_many_parts() {
    let source = r#"require ["vnd.quorumail.rules", "foreverypart", "mime"];
        foreverypart { if header :mime :subtype "content-type" "pdf" { quarantine; } }"#;
    let (rule, message, find) = (compile_rule(source).unwrap(), largest_message(), |_: &[String]| false);
    let mut runner = RuleRunner::new(message.as_bytes(), "", 0, &find);
    assert_eq!(runner.run(&rule, &[], true).unwrap(), [RuleAction::Quarantine]);
}

#[test]
fn ihave_enables_an_extension_and_skips_what_needs_a_missing_one() {
    for text in [
        r#"if ihave "x" { foo :a 1 (b, c); bar baz { if qux (a) {} } } else { VISIT }"#,
        r#"if not ihave ["copy", "x"] { VISIT } elsif foo { bar; } else { baz; }"#,
        r#"if allof (exists "from", ihave "x", foo) { bar; } VISIT"#,
        r#"if anyof (not ihave "x", foo) { VISIT }"#,
        r#"if anyof (ihave "x", ihave "variables", ihave "encoded-character") { foo; } VISIT"#,
        r#"if ihave "copy" { fileinto :copy "a"; VISIT } else { foo; }"#,
        r#"if not ihave "spamtestplus" { error "no"; } if spamtest "0" { VISIT }"#,
        r#"if true {} if exists "from" { VISIT }"#,
    ] {
        assert_eq!(output(text), "0", "{text}");
    }
    assert_eq!(output("VISIT fileinto \"a\"; error \"part\n${o}\";"), "error: part  0");
}

#[test]
fn mistakes_do_not_compile() {
    for (text, cause) in [
        ("break;", "inside a foreverypart loop"),
        (r#"foreverypart :name "a" {} foreverypart { break :name "a"; }"#, r#"loop named "a""#),
        ("foreverypart;", "takes a block"),
        (r#"foreverypart "a" {}"#, "too many arguments"),
        (r#"extracttext "t";"#, "inside a foreverypart loop"),
        (r#"if header :anychild "a" "b" {}"#, ":anychild needs :mime"),
        (r#"if header :type "a" "b" {}"#, ":type needs :mime"),
        (r#"if header :mime :type :param "p" "a" "b" {}"#, "not both"),
        (r#"if address :mime :type "a" "b" {}"#, "does not take :type"),
        (r#"if ihave "copy" { foo; }"#, "unknown command"),
        (r#"if anyof (ihave "x", exists "a") { foo; }"#, "unknown command"),
        (r#"if ihave ["copy", "x"] {} fileinto :copy "a";"#, ":copy needs"),
        ("keep stop;", "expected ';' after keep"),
        ("if true false {}", "after true"),
        ("if true {} else true {}", "else takes a block"),
    ] {
        let error = script(text).unwrap_err();
        assert!(error.contains(cause), "{text}: {error}");
    }
    for text in ["foreverypart {}", r#"if exists :mime "a" {}"#, r#"if ihave "x" {}"#, r#"error "a";"#] {
        assert!(compile(text).unwrap_err().message.contains("needs 'require"), "{text}");
    }
    assert!(compile("if false { foo; }").is_err());
}

#[test]
fn a_redirect_is_found_in_loops_and_in_branches_that_never_run() {
    for (text, target) in [
        (r#"foreverypart { foreverypart { redirect "a@x.test"; } }"#, Some("a@x.test")),
        (r#"if ihave "copy" { redirect :copy "a@x.test"; }"#, Some("a@x.test")),
        (r#"if ihave "x" { foo { redirect :x 1 "a@x.test"; } }"#, Some("a@x.test")),
        (r#"if ihave "copy" {} else { notify "mailto:a@x.test"; }"#, Some("a@x.test")),
        (r#"if ihave "extlists" { redirect :list "tag:friends"; }"#, None),
        (r#"if ihave "x" { redirect "${x.y}@x.test"; }"#, None),
    ] {
        let script = script(text).unwrap();
        assert!(script.redirects(), "{text}");
        assert_eq!(
            Vec::from_iter(script.redirect_targets()),
            [target.map(|to| to.parse().unwrap())],
            "{text}"
        );
    }
}

#[test]
fn folders_in_loops_are_checked_and_renamed() {
    let source = |folder| {
        format!(r#"{REQUIRE} foreverypart :name "Spam" {{ if ihave "copy" {{ fileinto "{folder}"; }} }}"#)
    };
    assert!(compile_upload(&source("#users/bob")).unwrap_err().message.contains("own folders"));
    assert!(compile(&source("Spam")).unwrap().missing_folder(&[]).is_some());
    assert_eq!(rename_folders(&source("Spam"), &|_| Some("Junk".to_owned())), source("Junk"));
}

#[test]
fn the_extensions_wait_for_their_format_level() {
    for names in [r#""mime""#, r#"["copy", "foreverypart"]"#, r#""ihave""#, r#""extracttext""#] {
        let source = format!("require \"body\";\nREQUIRE {names};");
        let error = check_level(&source, 6).unwrap_err();
        assert!(error.line == 2 && error.message.contains("needs format level 7"), "{error}");
        assert_eq!(check_level(&source, 7), Ok(()));
    }
    assert_eq!(check_level(r#"require "vacation"; vacation :mime "mime";"#, 3), Ok(()));
}
