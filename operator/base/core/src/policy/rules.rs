//! The `rules` section: typed rules become Sieve scripts. The rules of all policies run, so none overrides another.

use quorumail_crds::{
    Mailbox,
    mailpolicy::{
        MailPolicySpec,
        rules::{MailRule, RuleActions, RuleConditions, RuleDirection},
    },
};
use quorumail_message::{Address, Domain};
use quorumail_proto::{
    admin::{DomainExtension, MailboxExtension, RuleScript, RuleSet},
    message,
};

use super::Policy;

/// Of the scripts of one policy. All settings of a domain together may have 64 KiB.
const MAX_BYTES: usize = 30 << 10;
/// Mailnodes of an earlier format level cannot compile a rule with `words`, and would defer all of its mail.
const WORDS_LEVEL: u32 = 6;
const REQUIRE: &str = r#"require ["body","comparator-i;unicode-casemap","copy","editheader","envelope","reject","vnd.quorumail.rules"];"#;
const CASEMAP: &str = r#":comparator "i;unicode-casemap""#;

pub(super) fn validate(spec: &MailPolicySpec) -> Result<(), String> {
    let mut bytes = 0;
    for (index, rule) in spec.rules.iter().enumerate() {
        let invalid = |error: String| format!("spec.rules[{index}] ({}): {error}", rule.name);
        if spec.rules[..index].iter().any(|earlier| earlier.name == rule.name) {
            return Err(invalid("another rule has this name".to_owned()));
        }
        let source = script(rule).map_err(invalid)?;
        // The author has not seen the lines of a generated script.
        let compiled = quorumail_sieve::compile_rule(&source)
            .map_err(|error| invalid(if rule.sieve.is_some() { error.to_string() } else { error.message }))?;
        if compiled.chooses_relay() && rule.direction != RuleDirection::Outgoing {
            return Err(invalid("relay needs direction Outgoing".to_owned()));
        }
        bytes += rule.name.len() + source.len();
    }
    if bytes > MAX_BYTES {
        return Err(format!("spec.rules has {bytes} bytes as Sieve; shorten the rules to {MAX_BYTES}"));
    }
    Ok(())
}

/// Fails if a rule needs a higher format level than the cluster has.
pub(super) fn check_level(spec: &MailPolicySpec, level: u32) -> Result<(), String> {
    let mut conditions = spec.rules.iter().flat_map(|rule| rule.when.iter().chain(&rule.unless));
    if level < WORDS_LEVEL && conditions.any(|conditions| !conditions.words.is_empty()) {
        return Err(format!("spec.rules: words needs format level {WORDS_LEVEL}; finish the upgrade"));
    }
    for (index, rule) in spec.rules.iter().enumerate() {
        quorumail_sieve::check_level(rule.sieve.as_deref().unwrap_or_default(), level)
            .map_err(|error| format!("spec.rules[{index}] ({}): {error}", rule.name))?;
    }
    Ok(())
}

/// The further check of a valid policy outside the MailCluster's namespace.
pub fn validate_for_tenant(spec: &MailPolicySpec) -> Result<(), String> {
    let compiled = |rule| quorumail_sieve::compile_rule(&script(rule).ok()?).ok();
    match spec.rules.iter().position(|rule| compiled(rule).is_some_and(|script| script.chooses_relay())) {
        Some(index) => Err(format!(
            "spec.rules[{index}]: only a policy in the MailCluster's namespace may choose a relay"
        )),
        None => Ok(()),
    }
}

pub(super) fn apply_to_mailbox(policies: &[&Policy], _: &Mailbox, settings: &mut MailboxExtension) {
    let selecting =
        policies.iter().filter(|policy| !policy.spec.rules.is_empty() && selects_mailboxes(policy));
    settings.rule_policies = selecting.map(|policy| policy.name.clone()).collect();
}

pub(super) fn apply_to_domain(policies: &[&Policy], settings: &mut DomainExtension) {
    let convert = |rule: &MailRule| {
        message!(RuleScript {
            name: rule.name.clone(),
            outgoing: rule.direction == RuleDirection::Outgoing,
            log_only: rule.log_only,
            // Policies in force are valid. If one were not, its mail must wait instead of passing.
            sieve: script(rule).unwrap_or_else(|_| "invalid;".to_owned()),
            typed: rule.sieve.is_none(),
        })
    };
    for policy in policies.iter().filter(|policy| !policy.spec.rules.is_empty()) {
        settings.rule_sets.push(message!(RuleSet {
            policy: policy.name.clone(),
            is_cluster: policy.is_cluster,
            selects_mailboxes: selects_mailboxes(policy),
            rules: policy.spec.rules.iter().map(convert).collect(),
            lapsed_targets: policy.lapsed_targets.clone(),
        }));
    }
}

fn selects_mailboxes(policy: &Policy) -> bool {
    policy.spec.mailbox_selector.as_ref().is_some_and(|selector| *selector != Default::default())
}

pub(super) fn script(rule: &MailRule) -> Result<String, String> {
    match (&rule.sieve, &rule.then) {
        (Some(sieve), None) if rule.when.is_none() && rule.unless.is_none() => Ok(sieve.clone()),
        _ if rule.unless.as_ref().is_some_and(|unless| !unless.attachments.is_empty()) => {
            Err("unless cannot have attachments: one harmless file would exempt all others".to_owned())
        }
        (None, Some(then)) => {
            let when = rule.when.as_ref().map_or(Ok("true".to_owned()), condition)?;
            let unless = rule.unless.as_ref().map_or(Ok("false".to_owned()), condition)?;
            Ok(format!("{REQUIRE}\nif allof({when}, not {unless}) {{ {}; }}", commands(then)?))
        }
        _ => Err("a rule needs either then, with optional when and unless, or sieve".to_owned()),
    }
}

/// The cheap tests come first.
fn condition(conditions: &RuleConditions) -> Result<String, String> {
    let RuleConditions {
        external, senders, recipients, larger_than, attachments, subject, text, words, ..
    } = conditions;
    if let Some(word) = words.iter().find(|word| word.contains('*')) {
        return Err(format!("words takes no wildcards, as in {word:?}; text matches a part of a word"));
    }
    // As in the text that they are compared with.
    let [subject, text, words] =
        [subject, text, words].map(|all| all.iter().map(|phrase| single_spaced(phrase)).collect::<Vec<_>>());
    let mut tests = Vec::new();
    tests
        .extend(external.map(|is_external| if is_external { "external" } else { "not external" }.to_owned()));
    tests.extend(larger_than.iter().map(|size| format!("size :over {}", size.bytes())));
    tests.extend(list(&patterns(recipients)?).map(|keys| format!("envelope :matches \"to\" {keys}")));
    tests.extend(
        list(&patterns(senders)?).map(|keys| {
            format!("anyof(envelope :matches \"from\" {keys}, address :matches \"from\" {keys})")
        }),
    );
    tests.extend(list(&subject).map(|keys| format!("header {CASEMAP} :contains \"subject\" {keys}")));
    for (tag, phrases) in [(":contains", text), (":words", words)] {
        let anywhere = |keys: String| {
            format!("anyof(header {CASEMAP} {tag} \"subject\" {keys}, body {CASEMAP} {tag} {keys})")
        };
        tests.extend(list(&phrases).map(anywhere));
    }
    tests.extend(list(attachments).map(|keys| format!("attachment {keys}")));
    if tests.is_empty() {
        return Err("when and unless need at least one condition; add one, or remove the field".to_owned());
    }
    Ok(format!("allof({})", tests.join(", ")))
}

fn commands(actions: &RuleActions) -> Result<String, String> {
    let mut commands = Vec::new();
    commands.extend(actions.refuse.iter().map(|text| format!("reject {}", quoted(text))));
    commands.extend(actions.quarantine.then(|| "quarantine".to_owned()));
    commands.extend(actions.copy_to.iter().map(|to| format!("redirect :copy {}", quoted(to))));
    for (name, value) in &actions.add_headers {
        commands.push(format!("addheader {} {}", quoted(name), quoted(value)));
    }
    if let Some(footer) = &actions.footer {
        let html = footer.html.as_deref().map(quoted).unwrap_or_default();
        commands.push(format!("footer {} {html}", quoted(&footer.text)));
    }
    commands.extend(actions.relay.iter().map(|host| format!("relay {}", quoted(host))));
    match commands.len() {
        0 => Err("then needs at least one action".to_owned()),
        2.. if actions.refuse.is_some() => Err("refuse cannot be combined with other actions".to_owned()),
        _ => Ok(commands.join("; ")),
    }
}

/// The keys for `:matches` of addresses and domains.
fn patterns(entries: &[String]) -> Result<Vec<String>, String> {
    let mut patterns = Vec::new();
    for entry in entries {
        match (entry.parse::<Address>(), entry.parse::<Domain>()) {
            (Ok(address), _) if !entry.contains(['*', '?', '\\']) => patterns.push(address.to_string()),
            (_, Ok(domain)) => patterns.extend([format!("*@{domain}"), format!("*.{domain}")]),
            _ => return Err(format!("{entry:?} is not an address or a domain without wildcards")),
        }
    }
    Ok(patterns)
}

fn single_spaced(phrase: &str) -> String {
    let mut all: Vec<char> = phrase.replace(['\t', '\r', '\n'], " ").chars().collect();
    all.dedup_by(|next, previous| *next == ' ' && *previous == ' ');
    all.into_iter().collect()
}

fn list(items: &[String]) -> Option<String> {
    let items: Vec<String> = items.iter().map(|item| quoted(item)).collect();
    (!items.is_empty()).then(|| format!("[{}]", items.join(",")))
}

/// RFC 5228 2.4.2.
fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(fields: &str) -> MailPolicySpec {
        serde_yaml::from_str(&format!("rules: [{{name: a, direction: Outgoing, {fields}}}]")).unwrap()
    }

    #[test]
    fn every_typed_field_compiles_and_its_text_stays_text() {
        let all = spec(
            r#"when: {external: true, senders: [a@x.org], recipients: [x.org], largerThan: 1Mi, attachments: [exe]},
               unless: {subject: ['"] {'], text: ['\'], words: ['"']},
               then: {quarantine: true, copyTo: [b@x.org], addHeaders: {X-A: '"; discard'}, relay: relay.x.org,
                      footer: {text: "a\nb", html: '<a href="x">'}}"#,
        );
        assert_eq!(validate(&all), Ok(()));
        assert!(validate_for_tenant(&all).unwrap_err().contains("may choose a relay"));
    }

    #[test]
    fn words_match_only_whole_words_in_any_script() {
        let spec = spec("when: {words: [NDA, cafe, top  secret, c++, 機密]}, then: {quarantine: true}");
        let rule = quorumail_sieve::compile_rule(&script(&spec.rules[0]).unwrap()).unwrap();
        for (subject, html, expected) in [
            ("Monday", "agenda, NDAs, NDAü, éNDA, café, stop secret", false),
            ("Re: nda", "", true),
            ("", "On Monday, sign the (NDA).", true),
            ("", "<h1>NDA</h1>Sign it", true),
            ("", "Mo<b>nda</b>y", false),
            ("", "TOP\r\nsecret", true),
            ("", "C++20", true),
            ("", "このNDAは", true),
            ("", "これは機密です", true),
        ] {
            let message =
                format!("Subject: {subject}\r\nContent-Type: text/html; charset=utf-8\r\n\r\n{html}\r\n");
            let find = |_: &[String]| false;
            let mut runner = quorumail_sieve::RuleRunner::new(message.as_bytes(), "", 0, &find);
            assert_eq!(runner.run(&rule, &[], true).unwrap().len(), usize::from(expected), "{message}");
        }
    }

    #[test]
    fn a_rule_with_words_waits_for_the_end_of_an_upgrade() {
        let spec = spec("unless: {words: [NDA]}, then: {quarantine: true}");
        assert!(check_level(&spec, 5).unwrap_err().contains("finish the upgrade"));
        assert_eq!(check_level(&spec, 6), Ok(()));
    }

    #[test]
    fn a_rule_with_a_new_sieve_extension_waits_for_the_end_of_an_upgrade() {
        let spec = spec(r#"sieve: 'require "mime";'"#);
        assert!(check_level(&spec, 6).unwrap_err().contains("needs format level 7"));
        assert_eq!(check_level(&spec, 7), Ok(()));
    }

    #[test]
    fn an_invalid_rule_is_refused_with_its_name_and_cause() {
        for (fields, cause) in [
            (r#"sieve: "stop;\ndiscard;""#, "line 2"),
            ("then: {}", "at least one action"),
            ("when: {}, then: {refuse: x}", "at least one condition"),
            ("when: {senders: ['*@x.org']}, then: {refuse: x}", "wildcards"),
            ("when: {words: ['confiden*']}, then: {refuse: x}", "wildcards"),
            ("unless: {words: [NDA, '*secret']}, then: {refuse: x}", "wildcards"),
            ("when: {attachments: ['*.exe']}, then: {refuse: x}", "extension"),
            ("then: {addHeaders: {From: x}}", "X-"),
            ("then: {copyTo: [nobody]}", "address"),
        ] {
            let error = validate(&spec(fields)).unwrap_err();
            assert!(error.starts_with("spec.rules[0] (a): ") && error.contains(cause), "{error}");
        }
    }
}
