//! Scripts against messages, through the crate's public interface.

use std::collections::{HashMap, HashSet};

use proptest::prelude::*;
use quorumail_message::{Address, headers, mime};
use quorumail_sieve::{
    EXTENSIONS, Folder, Input, MAX_SCRIPT_BYTES, Outcome, RunError, Script, TrackingKey, compile,
    compile_upload, run,
    vacation::{ReplyHeader, Vacation},
};

const MESSAGE: &str = "Received: from b by c; Wed, 15 Nov 2023 00:00:05 +0000\r\n\
    Received: from a by b; Tue, 14 Nov 2023 23:59:00 +0000 (UTC)\r\n\
    From: \"Smith, Bob\" (sales) <Bob@Example.NET>\r\n\
    To: alice+news@example.org, team: carol@example.org;\r\n\
    Subject: =?utf-8?Q?=5Bnews=5D_Gr=C3=BC=C3=9Fe?=\r\n from afar\r\n\
    Date: Tue, 14 Nov 2023 23:13:20 -0130\r\n\
    Message-ID: <1@example.net>\r\n\
    X-Priority: 03 (normal)\r\n\
    Content-Type: multipart/mixed; boundary=b\r\n\r\n\
    prologue\r\n--b\r\nContent-Transfer-Encoding: base64\r\n\r\naW52b2ljZQ==\r\n\
    --b\r\nContent-Type: text/html\r\n\r\n<b>bold</b> &amp; plain\r\n--b--\r\nepilogue\r\n";

/// With all extensions, on the script's first line.
fn script(text: &str) -> Script {
    compile(&format!("require {EXTENSIONS:?}; {text}")).unwrap_or_else(|error| panic!("{text}: {error}"))
}

#[derive(Default)]
struct World {
    included: HashMap<String, Script>,
    duplicates: HashSet<TrackingKey>,
    message: Option<String>,
}

impl World {
    fn with_scripts(scripts: &[(&str, &str)]) -> Self {
        let included = scripts.iter().map(|(name, text)| ((*name).to_owned(), script(text))).collect();
        Self { included, ..Self::default() }
    }

    fn run(&self, texts: &[&str]) -> Result<Outcome, RunError> {
        let scripts: Vec<_> = texts.iter().map(|text| script(text)).collect();
        let folder = |name: &str, special_use| Folder { name: name.to_owned(), special_use };
        let input = Input {
            message: self.message.as_deref().unwrap_or(MESSAGE).as_bytes(),
            sender: "bounce@example.net",
            recipient: "alice+news@example.org",
            now_millis: 1_700_000_000_000,
            folders: &[folder("INBOX", None), folder("Spam", Some("\\Junk"))],
            included: &self.included,
            duplicates: &self.duplicates,
        };
        run(&scripts.iter().map(|script| ("main", script)).collect::<Vec<_>>(), input)
    }

    /// The actions in a line, or the error.
    fn actions(&self, texts: &[&str]) -> String {
        let outcome = match self.run(texts) {
            Ok(outcome) => outcome,
            Err(error) => return error.to_string(),
        };
        let copies = outcome.copies.iter().map(|copy| {
            format!("{} {}", copy.folder.as_deref().unwrap_or("keep"), copy.flags.join(" ")).trim().to_owned()
        });
        let mut actions: Vec<_> =
            copies.chain(outcome.redirects.iter().map(|to| format!("to {to}"))).collect();
        actions.extend(outcome.reject.map(|reason| format!("reject {reason}")));
        actions.extend(outcome.vacation.map(|vacation| format!("reply {}", vacation.text)));
        actions.join(", ")
    }
}

fn actions(text: &str) -> String {
    World::default().actions(&[text])
}

fn address(text: &str) -> Address {
    text.parse().unwrap_or_else(|error| panic!("{text}: {error}"))
}

#[test]
fn tests_have_the_results_that_their_rfcs_define() {
    for (test, expected) in [
        (r#"header "subject" "[NEWS] Grüße from afar""#, true),
        (r#"header :comparator "i;octet" :contains "subject" "NEWS""#, false),
        (r#"header :contains "subject" "GRÜSSE""#, false),
        (r#"header :comparator "i;unicode-casemap" :contains "subject" "GRÜSSE""#, true),
        (r#"header :contains "x-missing" """#, false),
        (r#"header :matches "subject" "[n?ws]*afar""#, true),
        (r#"header :matches "subject" "*afar?""#, false),
        (r#"string :matches "a*b" "a\\*b""#, true),
        (r#"string :matches "ab" "ab*b""#, false),
        (r#"address "from" "bob@example.net""#, true),
        (r#"address :contains "from" "Smith""#, false),
        (r#"address :localpart "to" "carol""#, true),
        (r#"address :user "to" "alice""#, true),
        (r#"address :detail "from" """#, false),
        (r#"address :count "eq" ["to", "from"] "3""#, true),
        (r#"envelope :detail "to" "news""#, true),
        (r#"envelope :domain "from" "example.org""#, false),
        (r#"header :value "lt" :comparator "i;ascii-numeric" "x-priority" "10""#, true),
        (r#"header :value "gt" :comparator "i;ascii-numeric" "subject" "99999999999999999999999""#, true),
        (r#"header :index 1 :last :contains "received" "from a""#, true),
        (r#"header :index 3 :contains "received" """#, false),
        (r#"header :regex "subject" "^[[]NEWS[]] [^\\]+ [[:alpha:]]{4}$""#, true),
        (r#"date "date" "date" "2023-11-15""#, true),
        (r#"date :originalzone "date" "iso8601" "2023-11-14T23:13:20-01:30""#, true),
        (r#"date :index 2 :zone "+0100" "received" "time" "00:59:00""#, true),
        (r#"date :matches "subject" "year" "*""#, false),
        (r#"allof (currentdate "weekday" "2", currentdate "julian" "60262")"#, true),
        (r#"body :contains "invoice""#, true),
        (r#"body :raw :contains "invoice""#, false),
        (r#"body :text :contains "bold & plain""#, true),
        (r#"body :content "text/html" :contains "<b>""#, true),
        (r#"body :content "multipart" :contains "epilogue""#, true),
        (r#"body :content "multipart" :contains ["bold", "--b"]"#, false),
        (r#"allof (exists ["From", "date"], size :over 100, size :under 1K)"#, true),
        (r#"mailboxexists ["inbox", "Spam"]"#, true),
        (r#"mailboxexists "spam""#, false),
        (r#"specialuse_exists "\\junk""#, true),
        (r#"specialuse_exists "INBOX" "\\Junk""#, false),
        (r#"string "${hex:41 42}${unicode:e9}${hex:4g}" "ABé${hex:4g}""#, true),
    ] {
        assert_eq!(actions(&format!("if {test} {{ discard; }}")).is_empty(), expected, "{test}");
    }
}

#[test]
fn actions_combine_and_cancel_the_implicit_keep() {
    for (text, expected) in [
        ("", "keep"),
        (r#"fileinto "a"; fileinto "a"; discard;"#, "a"),
        (
            r#"fileinto :copy "a"; redirect :copy "Carol <c@bücher.example>";"#,
            "a, keep, to c@xn--bcher-kva.example",
        ),
        (r#"if false { stop; } elsif true { fileinto "b"; stop; } else { keep; } fileinto "c";"#, "b"),
        (r#"addflag ["\\seen a", "A", "b("]; fileinto :copy "x"; removeflag "a";"#, r"x \Seen a, keep \Seen"),
        (r#"setflag "v" "a b"; if hasflag "v" "B" { keep :flags "${v}"; }"#, "keep a b"),
        (
            r#"if header :matches "subject" "[*] * *" { set :upperfirst "l" "${1}"; fileinto "${L}/${3}${9}"; }"#,
            "News/from afar",
        ),
        (
            r#"if address :regex "from" "^(.+)@(x)?" { set :length "n" "${1}é"; fileinto "${n}${2}${a b}"; }"#,
            "4${a b}",
        ),
        (r#"reject "no";"#, "reject no"),
        ("vacation text: # why\n..a\n.b\n.\n;", "keep, reply .a\r\n.b\r\n"),
        (
            "keep;\nreject \"no\";",
            "script \"main\", line 2: reject cannot be combined with keep, fileinto, redirect, vacation or reject",
        ),
        (r#"set "a" "x"; redirect "${a}";"#, "script \"main\", line 1: \"x\" is not a valid address"),
    ] {
        assert_eq!(actions(text), expected, "{text}");
    }
}

#[test]
fn a_later_script_gets_only_what_the_first_leaves_undecided() {
    for (first, expected) in [
        ("", "later, reply 2"),
        (r#"vacation "1"; fileinto :copy "a";"#, "a, later, reply 1"),
        ("keep;", "keep"),
        ("stop;", "keep"),
    ] {
        assert_eq!(World::default().actions(&[first, r#"vacation "2"; fileinto "later";"#]), expected);
    }
}

#[test]
fn included_scripts_share_only_global_variables() {
    let world = World::with_scripts(&[(
        "a",
        r#"global "g"; set "g" "${g}a${l}"; set "l" "inner"; return; discard;"#,
    )]);
    let main = r#"set "l" "outer"; include "a"; include :once "a"; include "a"; include :optional "b";
        fileinto "${global.g}-${l}";"#;
    assert_eq!(world.actions(&[main]), "aa-outer");
    assert!(world.actions(&[r#"include :global "a";"#]).ends_with("does not exist"));
}

#[test]
fn a_duplicate_is_an_id_that_the_caller_knows_under_the_same_handle() {
    let mut world = World::default();
    let first = world.run(&["if duplicate { discard; }"]).unwrap();
    assert_eq!((first.copies.len(), first.duplicate_checks[0].seconds), (1, 7 * 86_400));
    world.duplicates.insert(first.duplicate_checks[0].key);
    for (test, expected) in [
        (":header \"message-id\"", ""),
        (":uniqueid \"<1@example.net>\"", ""),
        (":handle \"h\"", "keep"),
        (":seconds 0", "keep"),
    ] {
        assert_eq!(world.actions(&[&format!("if duplicate {test} {{ discard; }}")]), expected, "{test}");
    }
}

#[test]
fn errors_name_the_line_and_the_cause() {
    for (text, line, cause) in [
        ("keep;\nfileinto \"a\";", 2, "fileinto needs 'require \"fileinto\";'"),
        ("\nrequire \"virustest\";", 2, "\"virustest\" is not supported"),
        ("keep\n\nstop;", 1, "expected ';' after keep"),
        ("if true {\nkeep;\n", 2, "to close the block of line 1"),
        ("keep;\nredirect \"a\n\n", 2, "not closed"),
        ("/* a\n*/ /* b", 2, "not closed"),
        ("if anyof (true,\n hedaer \"a\" \"b\") {}", 2, "unknown test 'hedaer'"),
        ("if header :is :contains \"a\" \"b\" {}", 1, "not both"),
        ("if header :copy \"a\" {}", 1, ":copy needs"),
        ("if header \"a\" {}", 1, "needs the keys"),
        ("keep; else {}", 1, "must follow if"),
        ("keep;\nrequire \"copy\";", 2, "before all other commands"),
        ("redirect \"nobody\";", 1, "not a valid address"),
        ("require \"regex\"; if header :regex \"a\" \"(\" {}", 1, "unclosed group"),
        ("require \"date\"; if currentdate \"week\" \"1\" {}", 1, "unknown date part"),
        ("if size :over 99999999999999999999 {}", 1, "too large"),
        ("redirect “a@example.org”;", 1, "unexpected character '“'"),
    ] {
        let error = compile(text).unwrap_err();
        assert!(error.line == line && error.message.contains(cause), "{text}: {error}");
    }
}

#[test]
fn a_byte_order_mark_and_any_line_end_are_accepted() {
    for end in ["\n", "\r\n", "\r"] {
        let text = "\u{feff}# comment\nREQUIRE \"reject\";\nreject TEXT:\nno\n.\n; # last".replace('\n', end);
        assert!(compile(&text).is_ok(), "{text:?}");
        assert_eq!(compile(&format!("{text}{end}x;")).unwrap_err().line, 7);
        assert_eq!(actions(&format!("reject \"a{end}b\";")), "reject a\r\nb");
    }
}

#[test]
fn scripts_beyond_the_limits_do_not_compile() {
    let regex = |pattern: &str| format!("if header :regex \"a\" \"{pattern}\" {{}}");
    for (text, cause) in [
        (" ".repeat(MAX_SCRIPT_BYTES), "at most 262144 bytes"),
        ("if true {".repeat(20_000), "nest more than 32"),
        (format!("if {} true {{}}", "not ".repeat(50_000)), "nest more than 32"),
        (regex("((a{100}){100}){100}"), "too complex"),
        (regex(&"a".repeat(5000)), "at most 4096 bytes"),
        (regex("a").repeat(600), "too much work"),
        ((0..300).map(|number| format!("set \"v{number}\" \"\";")).collect(), "at most 255 variables"),
    ] {
        let error = compile(&format!("require [\"regex\", \"variables\"]; {text}")).unwrap_err();
        assert!(error.message.contains(cause), "{error}");
    }
}

#[test]
fn runs_beyond_the_limits_fail() {
    let many = |count: usize, command: &str| {
        (0..count).map(|n| command.replace('#', &n.to_string())).collect::<String>()
    };
    let mut world = World::with_scripts(&[("loop", r#"include "loop";"#), ("wide9", ""), ("deep20", "")]);
    for level in 0..20 {
        world.included.insert(format!("deep{level}"), script(&format!("include \"deep{}\";", level + 1)));
    }
    for level in 0..9 {
        world
            .included
            .insert(format!("wide{level}"), script(&format!("include \"wide{}\";", level + 1).repeat(50)));
    }
    world.message = Some(format!("Subject: {}\r\n\r\n", "a".repeat(100_000)));
    for (text, cause) in [
        (r#"include "loop";"#.to_owned(), "includes itself"),
        (r#"include "deep0";"#.to_owned(), "nest more than 10"),
        (r#"include "wide0";"#.to_owned(), "more than 100000 commands"),
        (many(33, r##"fileinto "#";"##), "at most 32 folders"),
        (many(21, r#"redirect "a#@example.net";"#), "at most 20 addresses"),
        (many(9, r##"if duplicate :uniqueid "#" {}"##), "at most 8 ids"),
        (format!("if header :matches \"subject\" \"*{}b*\" {{}}", "a?".repeat(5000)), "too much work"),
    ] {
        let result = world.actions(&[&text]);
        assert!(result.contains(cause), "{result}");
    }
    // These would take exponential time with backtracking, or exponential memory without truncation.
    let stars = format!("if header :matches \"subject\" \"{}b\" {{ discard; }}", "*a".repeat(50));
    assert_eq!(world.actions(&[&stars, r#"if header :regex "subject" "(a+)+b" { discard; }"#]), "keep");
    let doubled = format!(
        r#"set "a" "x"; {} set :length "a" "${{a}}"; fileinto "${{a}}";"#,
        many(99, r#"set "a" "${a}${a}";"#)
    );
    assert_eq!(world.actions(&[&doubled]), "16384");
}

#[test]
fn only_personal_mail_is_answered() {
    let vacation = Vacation {
        addresses: vec!["Old@example.com".to_owned()],
        ..Vacation::plain("", "away", String::new())
    };
    for (sender, header, expected) in [
        ("bob@example.net", "Cc: x@y.test, Alice <ALICE@example.org>", Some("alice@example.org")),
        ("bob@example.net", "To: old@example.com\r\nAuto-Submitted: No (by hand)", Some("old@example.com")),
        ("bob@example.net", "To: all@example.org", None),
        ("bob@example.net", "To: alice@example.org\r\nAuto-Submitted: auto-replied", None),
        ("bob@example.net", "To: alice@example.org\r\nList-Id: <a.example.net>", None),
        ("bob@example.net", "To: alice@example.org\r\nPrecedence: Bulk", None),
        ("bob@example.net", "To: alice@example.org\r\nX-Auto-Response-Suppress: DR, OOF", None),
        ("MAILER-DAEMON@example.net", "To: alice@example.org", None),
        ("news-request@example.net", "To: alice@example.org", None),
        ("alice@example.org", "To: alice@example.org", None),
    ] {
        let message = format!("{header}\r\n\r\n");
        let found = vacation
            .addressee(message.as_bytes(), &address(sender), |to| *to == address("alice@example.org"));
        assert_eq!(found.ok(), expected.map(address), "{sender} {header}");
    }
}

#[test]
fn a_reply_refers_to_the_message_and_keeps_text_out_of_its_header() {
    let (from, to) = (address("alice@example.org"), address("bob@example.net"));
    let header = ReplyHeader { name: "A \"B\"\r\nBcc: x", from: &from, to: &to, id: "7", now_millis: 0 };
    let reply = Vacation::plain("", "Zurück am 1.\n", String::new()).reply(MESSAGE.as_bytes(), header);
    let field =
        |name| quorumail_text::decode_header(&mime::field(headers::header_section(&reply), name).unwrap());
    assert_eq!(field("Subject"), "Auto: [news] Grüße from afar");
    assert_eq!(field("From"), r#""A \"B\"  Bcc: x" <alice@example.org>"#);
    assert_eq!([field("In-Reply-To"), field("References")], ["<1@example.net>"; 2]);
    assert_eq!(field("Auto-Submitted"), "auto-replied");
    assert!(reply.is_ascii());
    assert_eq!(quorumail_text::body_text(&reply).trim_end(), "Zurück am 1.");

    let entity = "From: boss@example.org\nContent-Type: text/html\n\n<p>away</p>";
    let vacation = Vacation { mime: true, ..Vacation::plain("a\r\nTo: x", entity, String::new()) };
    let reply = String::from_utf8(vacation.reply(b"", header)).unwrap();
    assert!(reply.ends_with("\r\nContent-Type: text/html\r\n\r\n<p>away</p>\r\n"), "{reply}");
    assert!(reply.contains("Subject: a  To: x\r\n") && !reply.contains("boss"), "{reply}");
}

fn backtracking_match(pattern: &[u8], value: &[u8]) -> bool {
    match pattern.split_first() {
        None => value.is_empty(),
        Some((b'*', rest)) => (0..=value.len()).any(|skipped| backtracking_match(rest, &value[skipped..])),
        Some((wanted, rest)) => {
            value.first().is_some_and(|first| *wanted == b'?' || first == wanted)
                && backtracking_match(rest, &value[1..])
        }
    }
}

proptest! {
    #[test]
    fn wildcards_match_as_backtracking_would(
        pattern in prop::collection::vec(prop::sample::select(&b"ab*?"[..]), 0..7),
        value in prop::collection::vec(prop::sample::select(&b"ab"[..]), 0..9),
    ) {
        let [pattern_text, value_text] = [&pattern, &value].map(|bytes| String::from_utf8_lossy(bytes));
        let result = actions(&format!("if string :matches \"{value_text}\" \"{pattern_text}\" {{ discard; }}"));
        prop_assert_eq!(result.is_empty(), backtracking_match(&pattern, &value));
    }
}

#[test]
fn body_text_finds_a_phrase_across_lines_and_still_has_the_lines() {
    for test in [r#":contains "quarterly report""#, r#":matches "The quarterly ??report*""#] {
        let message =
            Some("Content-Type: text/plain; format=flowed\r\n\r\nThe quarterly \r\nreport\r\n".to_owned());
        let rule = format!(r#"if body :text {test} {{ fileinto "hit"; }}"#);
        assert_eq!(World { message, ..World::default() }.actions(&[&rule]), "hit", "{test}");
    }
}

#[test]
fn body_text_decodes_each_character_reference_once() {
    for (html, text) in [
        ("K&ouml;ln K&#246;ln K&#xF6;ln", "Köln Köln Köln"),
        ("5&nbsp;&euro;&#160;Rech&shy;nung", "5 € Rechnung"),
        ("&amp;ouml; &lt;b&gt;", "&ouml; <b>"),
        ("R&D &; &#; &unknown; &é", "R&D &; &#; &unknown; &é"),
        // As in a browser, the oldest names need no semicolon.
        ("K&oumlln &nothing;", "Köln ¬hing;"),
    ] {
        let message = Some(format!("Content-Type: text/html; charset=utf-8\r\n\r\n<p>{html}</p>\r\n"));
        let rule = format!(r#"if body :text :contains "{text}" {{ fileinto "hit"; }}"#);
        assert_eq!(World { message, ..World::default() }.actions(&[&rule]), "hit", "{html}");
    }
}

#[test]
fn a_thousand_body_tests_fold_the_text_once() {
    let text = "Grüße aus Köln\r\n".repeat(11_000);
    let message = Some(format!("Content-Type: text/plain; charset=utf-8\r\n\r\n{text}"));
    let rule = |comparator: &str, key: &str| {
        format!(r#"if body :comparator "i;{comparator}" :text :contains "{key}" {{ fileinto "{key}"; }}"#)
    };
    let mut rules: Vec<_> =
        (0..1000).map(|number| rule("unicode-casemap", &format!("word{number}"))).collect();
    rules.extend([rule("unicode-casemap", "KÖLN"), rule("octet", "grüße"), rule("octet", "Grüße")]);
    assert_eq!(World { message, ..World::default() }.actions(&[&rules.concat()]), "KÖLN, Grüße");
}

#[test]
fn folder_names_of_other_servers_are_found_and_an_exact_name_wins() {
    let folders = ["INBOX", "INBOX/Sub", "Sub", "Work", "Work/2024", "a.b", "a/b"]
        .map(|name| Folder { name: name.to_owned(), special_use: None });
    for (name, found) in [
        ("INBOX.Work", Some("Work")),
        ("inbox/Work", Some("Work")),
        ("INBOX.Work.2024", Some("Work/2024")),
        ("Work.2024", Some("Work/2024")),
        ("INBOX.Sub", Some("INBOX/Sub")),
        ("a.b", Some("a.b")),
        ("INBOX.", None),
        ("Other.Work", None),
    ] {
        assert!(Folder::is_ambiguous(name));
        assert_eq!(Folder::find(&folders, name).map(|folder| folder.name.as_str()), found, "{name}");
        assert_eq!(
            script(&format!("fileinto {name:?};")).missing_folder(&folders).is_some(),
            found.is_none()
        );
    }
    assert_eq!(actions(r#"if mailboxexists "INBOX.Spam" { fileinto "hit"; }"#), "hit");
}

#[test]
fn a_command_that_cannot_succeed_is_refused_at_upload_but_a_stored_script_still_compiles() {
    let source = |command: &str| format!("require {EXTENSIONS:?};\nif true {{\n{command}\n}}");
    for (command, cause) in [
        ("include :global \"spam\";", "no global scripts"),
        ("fileinto \"#users/bob@example.org/INBOX\";", "own folders"),
        ("fileinto :create \"#lists/news@example.org\";", "own folders"),
    ] {
        let error = compile_upload(&source(command)).unwrap_err();
        assert!(error.line == 3 && error.message.contains(cause), "{error}");
        compile(&source(command)).unwrap();
    }
    compile_upload(&source("include :global :optional \"spam\"; fileinto \"#usersgroup\";")).unwrap();
}

#[test]
fn reject_keeps_its_reason_and_ereject_spells_it_in_ascii() {
    assert_eq!(actions(r#"reject "Grüße";"#), "reject Grüße");
    assert_eq!(actions(r#"ereject "Grüße – Ärger, désolé";"#), "reject Gruesse - Aerger, desole");
    assert_eq!(actions(r#"ereject "Нет, 1";"#), "reject ");
}
