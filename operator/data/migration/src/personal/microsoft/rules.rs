//! Outlook's inbox rules as Sieve. They run in order, and each may stop the later ones.

use std::collections::BTreeMap;

use quorumail_types::LastingLoss;
use serde_json::Value;

use super::folders;
use crate::personal::{
    api::Api,
    json::Json as _,
    label,
    rules::{Rule, STOP, compare, contains, file_into, has_address, joined, redirect},
    settings::Section,
};

const SCRIPT: &str = "outlook-rules";
const RECIPIENTS: &[&str] = &["to", "cc"];

/// What rules refer to.
struct Account {
    /// The names of folders here, by their ids.
    folders: BTreeMap<String, String>,
    /// All addresses of the user; none if the application may not read them.
    addresses: Vec<String>,
}

pub(super) async fn read(api: &Api) -> Result<Section, String> {
    let rules = api.all("/mailFolders/inbox/messageRules", "value").await?;
    let (mut ids, mut names_user) = (Vec::new(), false);
    for rule in &rules {
        for action in ["moveToFolder", "copyToFolder"] {
            ids.extend(rule["actions"][action].as_str().map(str::to_owned));
        }
        for predicates in ["conditions", "exceptions"] {
            names_user |= rule[predicates].members().iter().any(|(name, _)| name.ends_with("Me"));
        }
    }
    let folders = folders::names(api, ids).await?;
    let user = if names_user { api.find("?$select=proxyAddresses", &[403]).await? } else { None };
    let addresses = user.as_ref().map(smtp_addresses).unwrap_or_default();
    Ok(translate(rules, &Account { folders, addresses }))
}

fn smtp_addresses(user: &Value) -> Vec<String> {
    let all = user.texts("proxyAddresses").into_iter().map(str::to_lowercase);
    all.filter_map(|address| address.strip_prefix("smtp:").map(str::to_owned)).collect()
}

fn translate(mut all: Vec<Value>, account: &Account) -> Section {
    all.sort_by_key(|rule| rule["sequence"].as_i64());
    let (mut section, mut rules, mut is_blocked) = (Section::default(), Vec::new(), false);
    for source in &all {
        let (name, actions) = (label(source.text("displayName"), source.text("id")), &source["actions"]);
        if source["isEnabled"].as_bool() == Some(false) {
            section.excluded.push((name, "it is switched off"));
            continue;
        }
        if source.is("hasError") {
            section.lost.push((name, LastingLoss::BrokenAtSource.text().to_owned()));
            continue;
        }
        let (test, unknown) = test(source, account);
        // Graph omits the actions of a read-only rule, so such a rule may stop the later ones too.
        let stops = source.is("isReadOnly")
            || ["stopProcessingRules", "delete", "permanentDelete"].into_iter().any(|name| actions.is(name));
        let mut lacking = Vec::new();
        let rule =
            unknown.map_or_else(|| commands(actions, account, &mut lacking), Err).and_then(|mut commands| {
                commands.extend(stops.then(|| STOP.to_owned()));
                let commands = commands.into_iter().map(|command| (0, command)).collect();
                Rule { name: name.clone(), test: test.clone(), commands, is_lost: is_blocked }.checked()
            });
        match rule {
            Ok(rule) if is_blocked => {
                let reason = LastingLoss::AfterLostRule.text();
                section.lost.push((name, reason.to_owned()));
                rules.push(rule);
            }
            Ok(rule) => {
                let lack = LastingLoss::OmittedActions.naming(lacking.join(", "));
                section.reduced.extend((!lacking.is_empty()).then_some((name, lack)));
                rules.push(rule);
            }
            // Without its stop, the later rules would act on mail that they never saw.
            Err(reason) if stops => {
                let guard = guard(&name, test).checked().unwrap_or_else(|_| guard(&name, "true".to_owned()));
                is_blocked |= guard.test == "true";
                rules.push(guard);
                section
                    .lost
                    .push((name, format!("{reason}; later rules skip the mail that it might have matched")));
            }
            Err(reason) => section.lost.push((name, reason)),
        }
    }
    section.add_script(SCRIPT, &rules);
    section
}

fn guard(name: &str, test: String) -> Rule {
    let name =
        format!("{name} was not translated. It may have stopped the later rules; delete this to run them.");
    Rule { name, test, commands: vec![(0, STOP.to_owned())], is_lost: true }
}

/// The test for the conditions and exceptions that can be translated, and why another one cannot.
fn test(rule: &Value, account: &Account) -> (String, Option<String>) {
    // Graph omits the parts of such a rule that it cannot describe.
    let mut unknown = rule.is("isReadOnly").then(|| "the API does not show all of it".to_owned());
    let mut tests = Vec::new();
    for (predicates, prefix) in [("conditions", ""), ("exceptions", "not ")] {
        for (name, value) in rule[predicates].members() {
            match predicate(name, value, account) {
                Ok(test) => tests.push(format!("{prefix}{test}")),
                Err(reason) => unknown = unknown.or(Some(reason)),
            }
        }
    }
    (joined("allof", &tests), unknown)
}

/// Fails for Exchange's internal addresses.
fn addresses(recipients: &Value) -> Result<Vec<&str>, String> {
    let all = recipients.as_array().into_iter().flatten().map(|one| one["emailAddress"].text("address"));
    let all: Vec<&str> = all.collect();
    let is_valid =
        !all.is_empty() && all.iter().all(|address| address.contains('@') && !address.starts_with('/'));
    if is_valid { Ok(all) } else { Err(LastingLoss::NameWithoutAddress.text().to_owned()) }
}

fn own_addresses(account: &Account) -> Result<Vec<&str>, String> {
    if account.addresses.is_empty() {
        return Err("the user's addresses cannot be read; grant the application User.Read.All".to_owned());
    }
    Ok(account.addresses.iter().map(String::as_str).collect())
}

fn predicate(name: &str, value: &Value, account: &Account) -> Result<String, String> {
    let keys: Vec<&str> = value.as_array().into_iter().flatten().filter_map(Value::as_str).collect();
    if keys.contains(&"") {
        return Err(LastingLoss::EmptyCondition.naming(format!("{name:.40}")));
    }
    let importance = |level: &str, priorities: [&str; 2]| {
        joined(
            "anyof",
            &[compare(&["importance"], ":is", &[level]), compare(&["x-priority"], ":matches", &priorities)],
        )
    };
    let (high, low) = (importance("high", ["1*", "2*"]), importance("low", ["4*", "5*"]));
    Ok(match (name, value.as_str().unwrap_or_default()) {
        ("subjectContains", _) => contains(&["subject"], &keys),
        ("bodyContains", _) => contains(&[], &keys),
        ("bodyOrSubjectContains", _) => {
            joined("anyof", &[contains(&["subject"], &keys), contains(&[], &keys)])
        }
        ("senderContains", _) => contains(&["from"], &keys),
        ("recipientContains", _) => contains(RECIPIENTS, &keys),
        ("fromAddresses", _) => has_address(&["from"], &addresses(value)?),
        ("sentToAddresses", _) => has_address(RECIPIENTS, &addresses(value)?),
        ("sentToMe", _) => has_address(&["to"], &own_addresses(account)?),
        ("sentCcMe", _) => has_address(&["cc"], &own_addresses(account)?),
        ("sentToOrCcMe", _) => has_address(RECIPIENTS, &own_addresses(account)?),
        ("notSentToMe", _) => format!("not {}", has_address(&["to"], &own_addresses(account)?)),
        ("sentOnlyToMe", _) => {
            let is_alone = r#"address :count "eq" ["to", "cc"] "1""#.to_owned();
            joined("allof", &[has_address(&["to"], &own_addresses(account)?), is_alone])
        }
        ("importance", "high") => high,
        ("importance", "low") => low,
        ("importance", "normal") => format!("not {}", joined("anyof", &[high, low])),
        ("sensitivity", "normal") => {
            format!("not {}", contains(&["sensitivity"], &["personal", "private", "confidential"]))
        }
        ("sensitivity", level @ ("personal" | "private" | "confidential")) => {
            contains(&["sensitivity"], &[level])
        }
        ("isMeetingRequest", _) => r#"body :content "text/calendar" :contains "METHOD:REQUEST""#.to_owned(),
        ("isMeetingResponse", _) => r#"body :content "text/calendar" :contains "METHOD:REPLY""#.to_owned(),
        ("isReadReceipt", _) => contains(&["content-type"], &["disposition-notification"]),
        ("withinSizeRange", _) => {
            // In kilobytes, both included. Zero means no limit.
            let bytes = |bound: &str| {
                value[bound].as_u64().and_then(|size| size.checked_mul(1024)).filter(|size| *size > 0)
            };
            let least = bytes("minimumSize").map(|size| format!("not size :under {size}"));
            let most = bytes("maximumSize").map(|size| format!("not size :over {size}"));
            let bounds: Vec<String> = least.into_iter().chain(most).collect();
            if bounds.is_empty() {
                return Err("its range of sizes cannot be read".to_owned());
            }
            joined("allof", &bounds)
        }
        _ => return Err(LastingLoss::UnsupportedCondition.naming(format!("{name:.40}"))),
    })
}

/// Adds the marks without an equivalent to `lacking`. Any other such action fails the rule, which might otherwise
/// delete a message without having passed it on.
fn commands(actions: &Value, account: &Account, lacking: &mut Vec<String>) -> Result<Vec<String>, String> {
    let mut commands = Vec::new();
    for (name, value) in actions.members() {
        match name {
            // A flag must be set before the message is filed.
            "markAsRead" => commands.insert(0, r#"addflag "\\Seen";"#.to_owned()),
            "moveToFolder" | "copyToFolder" => {
                let folder =
                    account.folders.get(value.as_str().unwrap_or_default()).filter(|name| !name.is_empty());
                commands.push(file_into(
                    folder.ok_or("its folder is not in the mailbox")?,
                    name == "copyToFolder",
                ));
            }
            "forwardTo" | "forwardAsAttachmentTo" | "redirectTo" => {
                commands.extend(addresses(value)?.into_iter().map(redirect));
            }
            "delete" => commands.push(file_into("Trash", false)),
            "permanentDelete" => commands.push("discard;".to_owned()),
            "assignCategories" | "markImportance" => lacking.push(name.to_owned()),
            "stopProcessingRules" => {}
            _ => return Err(LastingLoss::UnsupportedAction.naming(format!("{name:.40}"))),
        }
    }
    if commands.is_empty() && !actions.is("stopProcessingRules") {
        return Err(LastingLoss::NoSupportedAction.text().to_owned());
    }
    Ok(commands)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Each rule is its conditions, its exceptions and its actions.
    fn translated(rules: &[[Value; 3]]) -> Section {
        let mut all = Vec::new();
        for (sequence, [conditions, exceptions, actions]) in rules.iter().enumerate().rev() {
            let mut rule = json!({"conditions": conditions, "exceptions": exceptions, "actions": actions});
            rule["sequence"] = json!(sequence);
            all.push(rule);
        }
        let folders = BTreeMap::from([("1".to_owned(), "INBOX/Bills".to_owned())]);
        translate(all, &Account { folders, addresses: vec!["me@x.org".to_owned(), "alias@x.org".to_owned()] })
    }

    fn to(address: &str) -> Value {
        json!([{"emailAddress": {"address": address}}])
    }

    #[test]
    fn a_condition_and_an_exception_match_what_they_did_in_outlook() {
        for (predicates, matching, other) in [
            (
                json!({"subjectContains": ["bill", "Grüße"], "hasAttachments": false}),
                "Subject: Billing",
                "Subject: x",
            ),
            (json!({"fromAddresses": to("a@y.org")}), "From: A <A@y.org>", "From: aa@y.org"),
            (json!({"sentOnlyToMe": true}), "To: alias@x.org", "To: me@x.org\nCc: b@x.org"),
            (json!({"notSentToMe": true}), "To: b@x.org", "To: alias@x.org"),
            (json!({"importance": "high"}), "X-Priority: 1 (Highest)", "Importance: low"),
        ] {
            let section = translated(&[[predicates.clone(), Value::Null, json!({"delete": true})]]);
            assert_eq!(
                [section.deliver(matching), section.deliver(other)],
                ["Trash", "INBOX"],
                "{predicates}"
            );
            let section = translated(&[[Value::Null, predicates.clone(), json!({"delete": true})]]);
            assert_eq!(
                [section.deliver(matching), section.deliver(other)],
                ["INBOX", "Trash"],
                "{predicates}"
            );
        }
    }

    #[test]
    fn an_untranslatable_rule_makes_neither_itself_nor_a_later_rule_broader() {
        let (bill, unknown) = (json!({"subjectContains": ["bill"]}), json!({"hasAttachments": true}));
        let filed = json!({"moveToFolder": "1", "stopProcessingRules": true});
        let forward = [Value::Null, Value::Null, json!({"forwardTo": to("b@y.org")})];
        for lost in [
            [json!({"subjectContains": ["bill"], "hasAttachments": true}), Value::Null, filed.clone()],
            [bill.clone(), unknown.clone(), filed.clone()],
            [
                bill.clone(),
                Value::Null,
                json!({"forwardTo": to("/o=Exchange/cn=a"), "permanentDelete": true}),
            ],
            [bill, Value::Null, json!({"moveToFolder": "gone", "stopProcessingRules": true})],
        ] {
            let section = translated(&[lost, forward.clone()]);
            assert_eq!((section.lost.len(), section.settings[0].count), (1, 1));
            assert_eq!(
                [section.deliver("Subject: bill"), section.deliver("Subject: x")],
                ["INBOX", "INBOX b@y.org"]
            );
        }
        let section = translated(&[[unknown, Value::Null, filed], forward]);
        assert_eq!((section.lost.len(), section.settings[0].count), (2, 0));
        assert_eq!(section.deliver("Subject: x"), "INBOX");
    }

    #[test]
    fn a_rule_whose_actions_graph_hides_makes_no_later_rule_broader() {
        let hidden = json!({"id": "a", "sequence": 1, "isEnabled": true, "isReadOnly": true});
        let delete = json!({"id": "b", "sequence": 2, "actions": {"permanentDelete": true}});
        let account = Account { folders: BTreeMap::new(), addresses: Vec::new() };
        let section = translate(vec![hidden, delete], &account);
        assert_eq!((section.lost.len(), section.settings[0].count), (2, 0));
        assert_eq!(section.deliver("Subject: x"), "INBOX");
    }

    #[test]
    fn a_rule_keeps_the_actions_that_have_an_equivalent() {
        let actions = json!({"moveToFolder": "1", "markAsRead": true, "assignCategories": ["Red"]});
        let section = translated(&[[Value::Null, Value::Null, actions]]);
        assert_eq!((section.deliver("Subject: x").as_str(), section.reduced.len()), (r"INBOX/Bills\Seen", 1));
    }
}
