//! Gmail's filters as Sieve. They have no order: every filter that matches a message acts on it.

use quorumail_types::LastingLoss;
use serde_json::Value;

use super::query::{self, Field};
use crate::personal::{
    api::Api,
    json::Json as _,
    label,
    rules::{Rule, STOP, file_into, joined, redirect},
    settings::Section,
};

const SCRIPT: &str = "gmail-filters";
/// Flags must be set before a message is filed, and a deleted message gets no labels.
const MARK: u8 = 0;
const REMOVE: u8 = 1;
const FILE: u8 = 2;

pub(super) async fn read(api: &Api) -> Result<Section, String> {
    let filters = api.all("/settings/filters", "filter").await?;
    let labels = if filters.is_empty() { Vec::new() } else { api.all("/labels", "labels").await? };
    Ok(translate(&filters, &labels))
}

fn translate(filters: &[Value], labels: &[Value]) -> Section {
    let (mut section, mut rules) = (Section::default(), Vec::new());
    for filter in filters {
        let criteria: Vec<String> =
            filter["criteria"].members().into_iter().map(|(name, value)| format!("{name} {value}")).collect();
        let (name, mut lacking) = (label(&criteria.join(", "), filter.text("id")), Vec::new());
        let rule = test(&filter["criteria"]).and_then(|test| {
            let commands = commands(&filter["action"], labels, &mut lacking)?;
            Rule { name: name.clone(), test, commands, is_lost: false }.checked()
        });
        let lack = LastingLoss::OmittedActions.naming(lacking.join(", "));
        match rule {
            Ok(rule) if rule.commands.is_empty() && lacking.is_empty() => {
                section.excluded.push((name, "it only prevents marks that are never set here"));
            }
            Ok(rule) if rule.commands.is_empty() => section.lost.push((name, lack)),
            Ok(rule) => {
                section.reduced.extend((!lacking.is_empty()).then_some((name, lack)));
                rules.push(rule);
            }
            Err(reason) => section.lost.push((name, reason)),
        }
    }
    section.add_script(SCRIPT, &rules);
    section
}

fn test(criteria: &Value) -> Result<String, String> {
    let mut tests = Vec::new();
    for (name, value) in criteria.members() {
        let text = value.as_str().unwrap_or_default();
        let has_operators =
            text.contains(['"', '(', '{', '|']) || text.contains(" OR ") || text.contains(" -");
        match (name, criteria.text("sizeComparison"), value.as_u64()) {
            ("from", ..) => tests.extend(query::tests(text, Field::From, false)?),
            ("to", ..) => tests.extend(query::tests(text, Field::To, false)?),
            ("subject", ..) if has_operators || text.starts_with('-') => {
                tests.extend(query::tests(text, Field::Subject, false)?);
            }
            ("subject", ..) => tests.push(query::phrase(Field::Subject, text, false)?),
            ("query", ..) => tests.extend(query::tests(text, Field::Anywhere, false)?),
            ("negatedQuery", ..) => {
                tests.push(format!("not {}", joined("anyof", &query::tests(text, Field::Anywhere, true)?)));
            }
            ("size", "larger", Some(bytes)) => tests.push(format!("size :over {bytes}")),
            ("size", "smaller", Some(bytes)) => tests.push(format!("size :under {bytes}")),
            ("size", _, Some(0)) | ("sizeComparison" | "excludeChats", ..) => {}
            _ => return Err(LastingLoss::UnsupportedCondition.naming(format!("{name:.40}"))),
        }
    }
    if tests.is_empty() {
        Err(LastingLoss::NoCondition.text().to_owned())
    } else {
        Ok(joined("allof", &tests))
    }
}

/// Adds the actions without an equivalent to `lacking`.
fn commands(
    action: &Value,
    labels: &[Value],
    lacking: &mut Vec<String>,
) -> Result<Vec<(u8, String)>, String> {
    let (mut commands, mut is_archived) = (Vec::new(), false);
    for (name, value) in action.members() {
        match name {
            "forward" => commands.push((MARK, redirect(value.as_str().unwrap_or_default()))),
            "addLabelIds" | "removeLabelIds" => {}
            _ => return Err(LastingLoss::UnsupportedAction.naming(format!("{name:.40}"))),
        }
    }
    for id in action.texts("removeLabelIds") {
        match id {
            "INBOX" => is_archived = true,
            "UNREAD" => commands.push((MARK, r#"addflag "\\Seen";"#.to_owned())),
            "IMPORTANT" => {}
            "SPAM" => lacking.push("never send it to Spam; use the list of allowed senders".to_owned()),
            _ => lacking.push(format!("remove the label {id:.40}")),
        }
    }
    for id in action.texts("addLabelIds") {
        match (id, labels.iter().find(|known| known.text("id") == id && known.text("type") == "user")) {
            ("STARRED", _) => commands.push((MARK, r#"addflag "\\Flagged";"#.to_owned())),
            ("IMPORTANT", _) => commands.push((MARK, r#"addflag "$Important";"#.to_owned())),
            ("TRASH" | "SPAM", _) => {
                let folder = if id == "TRASH" { "Trash" } else { "Junk" };
                commands.extend([(REMOVE, file_into(folder, false)), (REMOVE, STOP.to_owned())]);
            }
            (_, Some(known)) => commands.push((FILE, file_into(known.text("name"), !is_archived))),
            _ if id.starts_with("CATEGORY_") => lacking.push(format!("apply {id:.40}")),
            _ => return Err(LastingLoss::LabelGone.text().to_owned()),
        }
    }
    if is_archived && commands.iter().all(|command| command.0 == MARK) {
        commands.push((FILE, file_into("Archive", false)));
    }
    Ok(commands)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn trashing(criteria: &Value) -> Section {
        translate(&[json!({"id": "1", "criteria": criteria, "action": {"addLabelIds": ["TRASH"]}})], &[])
    }

    #[test]
    fn a_filter_matches_what_it_did_in_gmail_and_no_more() {
        for (criteria, matching, other) in [
            (json!({"from": "ann@x.org"}), "From: Ann <ANN@x.org>", "From: joann@x.org"),
            (json!({"from": "a@x.org OR *@y.org"}), "From: b@y.org", "From: b@many.org"),
            (json!({"to": "sales"}), "Cc: sales@x.org", "To: presales@x.org"),
            (json!({"subject": "[art]  fair"}), "Subject: Re: [Art] fair!", "Subject: [art] fairy"),
            (json!({"subject": "Grüße"}), "Subject: Viele grüße", "Subject: Grüßen"),
            (json!({"query": "body from:a@x.org"}), "From: a@x.org", "From: b@x.org"),
            (json!({"query": "subject:a subject:b OR subject:c"}), "Subject: a c", "Subject: c"),
            (json!({"query": "list:(<dev.x.org>)"}), "List-Id: <dev.x.org>", "List-Id: <webdev.x.org>"),
            (json!({"from": "x.org -boss"}), "From: a@x.org", "From: boss@x.org"),
            (
                json!({"from": "x.org", "negatedQuery": "subject:a subject:b"}),
                "From: c@x.org",
                "From: c@x.org\nSubject: b",
            ),
        ] {
            let section = trashing(&criteria);
            assert!(section.lost.is_empty(), "{criteria}: {:?}", section.lost);
            assert_eq!([section.deliver(matching), section.deliver(other)], ["Trash", "INBOX"], "{criteria}");
        }
    }

    #[test]
    fn a_filter_with_an_untranslatable_condition_is_named_and_does_nothing() {
        let searches =
            ["has:attachment", "a OR", "(a", "a)", "\"a", "-word", "from:me", "a*", "((((((((((a))))))))))"];
        let mut all = vec![json!({}), json!({"from": "a@x.org", "hasAttachment": true}), json!({"new": 1})];
        all.extend(searches.map(|search| json!({"from": "a@x.org", "query": search})));
        for criteria in all {
            let section = trashing(&criteria);
            assert_eq!((section.lost.len(), section.settings[0].value.len()), (1, 0), "{criteria}");
        }
    }

    #[test]
    fn all_matching_filters_act_whatever_their_order() {
        let filter =
            |word: &str, action: Value| json!({"id": word, "criteria": {"subject": word}, "action": action});
        let filters = [
            filter("label", json!({"addLabelIds": ["Label_1"]})),
            filter("archive", json!({"removeLabelIds": ["INBOX"]})),
            filter("broken", json!({"forward": "not an address"})),
            filter("read", json!({"removeLabelIds": ["UNREAD", "SPAM"], "forward": "b@y.org"})),
            filter("delete", json!({"addLabelIds": ["TRASH"]})),
        ];
        let section = translate(&filters, &[json!({"id": "Label_1", "name": "Work/Bills", "type": "user"})]);
        assert_eq!((section.settings[0].count, section.lost.len(), section.reduced.len()), (4, 1, 1));
        assert_eq!(section.deliver("Subject: label read"), r"Work/Bills\Seen INBOX\Seen b@y.org");
        assert_eq!(section.deliver("Subject: label delete"), "Trash");
        assert_eq!(section.deliver("Subject: archive"), "Archive");
    }
}
