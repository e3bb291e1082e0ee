//! Writes rules as a Sieve script (RFC 5228), and reads them back.
//!
//! The first line is a comment with a checksum, and the second one with the rules as JSON. The checksum covers the rest
//! of the script, so the editor notices when another program has changed it.

use super::rule::{Condition, Part, Rule, Test};

const CHECKSUM: &str = "# Written by the filter editor at /account/filters. Checksum: ";
const RULES: &str = "# Rules: ";
/// Neither `variables` nor `encoded-character`, so `${` has no meaning in a string.
const REQUIRE: &str =
    r#"require ["body", "comparator-i;unicode-casemap", "copy", "fileinto", "imap4flags", "mailbox"];"#;

pub(super) fn write(rules: &[Rule]) -> String {
    let json = serde_json::to_string(rules).expect("rules hold only strings, numbers and booleans");
    let mut lines = vec![format!("{RULES}{json}"), REQUIRE.to_owned()];
    for rule in rules.iter().filter(|rule| rule.enabled) {
        let tests: Vec<String> = rule.conditions.iter().map(test).collect();
        let actions = [
            (rule.mark_read, r#"addflag "\\Seen";"#.to_owned()),
            (rule.flag, r#"addflag "\\Flagged";"#.to_owned()),
            (!rule.forward_to.is_empty(), format!("redirect :copy {};", quoted(&rule.forward_to))),
            // The folder is created again if the user has deleted or renamed it.
            (!rule.folder.is_empty(), format!("fileinto :create {};", quoted(&rule.folder))),
            (rule.stop, "stop;".to_owned()),
        ];
        lines.extend([String::new(), format!("# {}", rule.name.replace(char::is_control, " "))]);
        lines.push(format!("if {} ({}) {{", if rule.any { "anyof" } else { "allof" }, tests.join(", ")));
        lines.extend(
            actions.into_iter().filter(|(applies, _)| *applies).map(|(_, action)| format!("    {action}")),
        );
        lines.push("}".to_owned());
    }
    let rest = lines.join("\r\n") + "\r\n";
    format!("{CHECKSUM}{}\r\n{rest}", checksum(&rest))
}

/// The rules that a script was written from, and whether it is unchanged since. `None` for any other script.
pub(super) fn read(script: &str) -> Option<(Vec<Rule>, bool)> {
    let json = script.lines().find_map(|line| line.strip_prefix(RULES))?;
    let first = script.strip_prefix(CHECKSUM).and_then(|text| text.split_once('\n'));
    let is_intact = first.is_some_and(|(stated, rest)| stated.trim_end() == checksum(rest));
    Some((serde_json::from_str(json).ok()?, is_intact))
}

/// Programs that only convert line ends do not change it.
fn checksum(text: &str) -> String {
    blake3::hash(text.replace("\r\n", "\n").trim_end().as_bytes()).to_hex()[..16].to_owned()
}

/// RFC 5228 2.4.2.
fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}

fn test(Condition { part, test, value }: &Condition) -> String {
    // RFC 5228 2.7.1: these three are special in a pattern.
    let literal = value.replace('\\', "\\\\").replace('*', "\\*").replace('?', "\\?");
    let (match_type, key) = match test {
        Test::Contains | Test::Lacks => (":contains", value.clone()),
        Test::Is | Test::IsNot => (":is", value.clone()),
        Test::StartsWith => (":matches", format!("{literal}*")),
        Test::EndsWith => (":matches", format!("*{literal}")),
        Test::Over => (":over", String::new()),
        Test::Under => (":under", String::new()),
    };
    // A search also finds the display name; the other tests compare the bare address.
    let addresses = if match_type == ":contains" { "header" } else { "address" };
    let (command, source) = match part {
        Part::From => (addresses, r#""from""#),
        Part::To => (addresses, r#"["to", "cc"]"#),
        Part::Subject => ("header", r#""subject""#),
        Part::List => ("header", r#""list-id""#),
        Part::Body => ("body", ":text"),
        Part::Size => return format!("size {match_type} {}K", value.parse::<u32>().unwrap_or_default()),
    };
    let not = if matches!(test, Test::Lacks | Test::IsNot) { "not " } else { "" };
    format!("{not}{command} :comparator \"i;unicode-casemap\" {match_type} {source} {}", quoted(&key))
}

#[cfg(test)]
mod tests {
    use std::collections::{HashMap, HashSet};

    use quorumail_sieve::{Input, Outcome};

    use super::*;

    fn rule(part: Part, test: Test, value: &str) -> Rule {
        let conditions = vec![Condition { part, test, value: value.to_owned() }];
        Rule {
            name: value.to_owned(),
            enabled: true,
            conditions,
            folder: "Hit".to_owned(),
            ..Rule::default()
        }
    }

    fn run(rules: &[Rule], subject: &str) -> Outcome {
        let message = format!(
            "From: Bob Builder <bob@example.net>\r\nTo: alice@example.org\r\nCc: team@example.org\r\n\
             List-Id: <news.example.net>\r\nSubject: {subject}\r\n\r\nThe invoice is attached.\r\n{}\r\n",
            "x".repeat(2048)
        );
        let script = quorumail_sieve::compile(&write(rules)).unwrap();
        let input = Input {
            message: message.as_bytes(),
            sender: "bob@example.net",
            recipient: "alice@example.org",
            now_millis: 0,
            folders: &[],
            included: &HashMap::new(),
            duplicates: &HashSet::new(),
        };
        quorumail_sieve::run(&[("test", &script)], input).unwrap()
    }

    fn folders(outcome: &Outcome) -> Vec<&str> {
        outcome.copies.iter().map(|copy| copy.folder.as_deref().unwrap_or("INBOX")).collect()
    }

    #[test]
    fn each_condition_matches_what_it_says() {
        for (part, test, value, matches) in [
            (Part::From, Test::Contains, "builder", true),
            (Part::From, Test::Is, "BOB@example.net", true),
            (Part::From, Test::Is, "bob", false),
            (Part::From, Test::IsNot, "bob@example.net", false),
            (Part::From, Test::EndsWith, "@example.net", true),
            (Part::To, Test::Is, "team@example.org", true),
            (Part::To, Test::Lacks, "team", false),
            (Part::Subject, Test::StartsWith, "GRÜNE", true),
            (Part::Subject, Test::StartsWith, "Woche", false),
            (Part::Subject, Test::StartsWith, "gr*", false),
            (Part::Subject, Test::EndsWith, "Woch?", false),
            (Part::Body, Test::Contains, "Invoice", true),
            (Part::Body, Test::Lacks, "receipt", true),
            (Part::List, Test::Contains, "news.example.net", true),
            (Part::Size, Test::Over, "2", true),
            (Part::Size, Test::Over, "3", false),
            (Part::Size, Test::Under, "3", true),
        ] {
            let rules = [rule(part, test, value)];
            assert_eq!(rules[0].check(), Ok(()));
            let outcome = run(&rules, "=?utf-8?q?Gr=C3=BCne_Woche?=");
            assert_eq!(folders(&outcome), [if matches { "Hit" } else { "INBOX" }], "{}", rules[0].describe());
        }
    }

    #[test]
    fn what_a_user_types_stays_text() {
        for text in [
            r#"a") { discard; } if anyof (true) { #"#,
            r"back\slash\",
            "${hex:41} ${1}",
            "50% *off?",
            "/* # text:",
        ] {
            for test in [Test::Contains, Test::Is, Test::StartsWith, Test::EndsWith] {
                let rules = [Rule {
                    folder: text.to_owned(),
                    name: format!("{text}\r\ndiscard;"),
                    ..rule(Part::Subject, test, text)
                }];
                assert_eq!(folders(&run(&rules, text)), [text], "{test:?}");
                assert_eq!(folders(&run(&rules, "other")), ["INBOX"], "{text} {test:?}");
                assert_eq!(read(&write(&rules)), Some((rules.to_vec(), true)));
            }
        }
    }

    #[test]
    fn rules_run_in_order_until_one_stops_and_disabled_ones_are_skipped() {
        let always =
            |folder: &str| Rule { folder: folder.to_owned(), ..rule(Part::From, Test::Contains, "@") };
        let forward_to = "carol@example.com".to_owned();
        let outcome = run(
            &[
                Rule { enabled: false, ..always("Off") },
                Rule { flag: true, forward_to, ..always("") },
                Rule { mark_read: true, stop: true, ..always("First") },
                always("Second"),
            ],
            "hello",
        );
        assert_eq!(folders(&outcome), ["First"]);
        assert_eq!(outcome.copies[0].flags, ["\\Flagged", "\\Seen"]);
        assert_eq!(outcome.redirects, ["carol@example.com".parse::<quorumail_message::Address>().unwrap()]);
    }

    #[test]
    fn all_or_any_of_the_conditions_must_hold() {
        let mut both = rule(Part::From, Test::Contains, "bob");
        both.conditions.extend(rule(Part::Subject, Test::Is, "other").conditions);
        assert_eq!(folders(&run(&[both.clone()], "hello")), ["INBOX"]);
        assert_eq!(folders(&run(&[Rule { any: true, ..both }], "hello")), ["Hit"]);
    }

    #[test]
    fn a_change_by_another_program_is_noticed() {
        let rules = vec![rule(Part::From, Test::Contains, "bob")];
        let script = write(&rules);
        assert_eq!(read(&script.replace("\r\n", "\n")), Some((rules.clone(), true)));
        assert_eq!(read(&format!("{script}discard;\r\n")), Some((rules, false)));
        assert_eq!(read("keep;"), None);
    }
}
