use super::*;

const MEMBERS: Listing = Listing::Role(ListRole::Member);

fn export(files: &[(Listing, &str)]) -> Export {
    let mut export = Export::default();
    for (listing, text) in files {
        export.read("file", &sheet::decode(text.as_bytes()).unwrap().0, *listing);
    }
    export
}

fn collection(entries: &[Value]) -> String {
    json!({"start": 0, "total_size": entries.len(), "entries": entries}).to_string()
}

fn configured(mut config: Value) -> (Value, String) {
    config["posting_address"] = json!("dev@example.org");
    let mut found = export(&[(MEMBERS, &config.to_string())]);
    (found.spec("dev@example.org"), found.notes.join("\n"))
}

#[test]
fn rosters_are_read_as_people_save_them() {
    let members = "\u{feff}Email\r\nPerson, Anne <Anne@Example.ORG>\r\n\r\n# a comment\r\n\"bob@example.net\"\r\n\
                   anne@example.org\r\ncy@example.net (Cy)\r\nDee;dee@example.net\r\n";
    let mut found = export(&[
        (MEMBERS, members),
        (Listing::Role(ListRole::Owner), "anne@example.org\nboss@example.org\n"),
        (Listing::Role(ListRole::Moderator), "dev.example.org has no members\n"),
        (Listing::Choice(Delivery::Digest), "BOB@example.net\ncy@example.net\n"),
        (Listing::Choice(Delivery::Nothing), "Cy <cy@example.net>\n"),
    ]);
    let members = json!([
        {"address": "anne@example.org", "role": "Owner"},
        {"address": "bob@example.net"},
        {"address": "boss@example.org", "role": "Owner"},
        {"address": "cy@example.net"},
        {"address": "dee@example.net"},
    ]);
    let expected =
        json!({"address": "dev@example.org", "members": members, "rewriteFrom": "WhereDmarcRequires"});
    assert_eq!(found.spec("dev@example.org"), expected);
    assert!(found.errors.is_empty(), "{:?}", found.errors);
    let choices = [
        ("bob@example.net", Delivery::Digest),
        ("boss@example.org", Delivery::Nothing),
        ("cy@example.net", Delivery::Nothing),
    ];
    assert_eq!(found.choices(), choices.map(|(member, delivery)| (member.to_owned(), delivery)));
}

#[test]
fn an_incomplete_or_mixed_export_is_an_error() {
    let member = |list: &str| json!({"email": "a@example.org", "role": "member", "list_id": list});
    for (text, expected) in [
        ("a@example.org\nnobody\n".to_owned(), "file: line 2"),
        ("A <a@example.org>, B <b@example.org>".to_owned(), "several addresses"),
        (String::new(), "file: it is empty"),
        (json!({"title": "401 Unauthorized"}).to_string(), "may have failed"),
        (json!({"total_size": 2, "entries": [member("a")]}).to_string(), "1 of 2 entries"),
        (collection(&[json!({"email": "a@example.org"})]), "no known `role`"),
        (collection(&[member("a.example.org"), member("b.example.org")]), "several lists"),
    ] {
        let mut found = export(&[(MEMBERS, &text)]);
        found.spec("dev@example.org");
        assert!(found.errors.len() == 1 && found.errors[0].contains(expected), "{:?}", found.errors);
    }
}

#[test]
fn the_rest_api_gives_roles_digests_and_senders() {
    let ban = |email: &str| json!({"email": email, "self_link": "http://localhost/3.1/bans/x"});
    let entries = collection(&[
        json!({"email": "a@example.org", "role": "member", "delivery_mode": "mime_digests"}),
        json!({"email": "a@example.org", "role": "moderator", "moderation_action": "accept"}),
        json!({"email": "b@example.org", "role": "member", "moderation_action": "hold"}),
        json!({"email": "Bot@example.net", "role": "nonmember", "moderation_action": "accept"}),
        json!({"email": "seen@example.net", "role": "nonmember"}),
        ban(r"^.*@spam\.example$"),
        ban(r"^.*@(a|b)\.example$"),
    ]);
    let mut found = export(&[(MEMBERS, &entries), (MEMBERS, r#"{"start": 0, "total_size": 0}"#)]);
    let spec = found.spec("dev@example.org");
    let members = json!([{"address": "a@example.org", "role": "Moderator"}, {"address": "b@example.org"}]);
    assert_eq!(spec["members"], members);
    assert_eq!(spec["allowedSenders"], json!(["bot@example.net"]));
    assert_eq!(spec["bannedSenders"], json!(["@spam.example"]));
    assert_eq!(found.choices(), [("a@example.org".to_owned(), Delivery::Digest)]);
    let notes = found.notes.join("\n");
    assert!(notes.contains("(a|b)") && notes.contains(r#""hold" of "b@example.org""#), "{notes}");
    assert!(notes.contains("without moderation; to prevent that"), "{notes}");
    assert!(found.errors.is_empty(), "{:?}", found.errors);
}

#[test]
fn a_choice_makes_nobody_a_member() {
    let nomail = Listing::Choice(Delivery::Nothing);
    let found = export(&[(MEMBERS, "a@example.org\n"), (nomail, ""), (nomail, "b@example.org\n")]);
    assert_eq!(found.errors, ["file: line 1: b@example.org is in no roster"]);
    assert_eq!(found.roles.len(), 1);
    assert!(matches!(&found.delivery_notes[..], [note] if note.starts_with("file is empty")));
}

#[test]
fn a_filter_for_non_members_bans_no_member_and_no_allowed_sender() {
    let config = json!({
        "posting_address": "dev@example.org", "accept_these_nonmembers": ["ci@b.test"],
        "discard_these_nonmembers": ["^.*@a.test", "^.*@b.test", "^.*@c.test", "jo@a.test", "j@a.test"],
    });
    let mut found = export(&[(MEMBERS, &config.to_string()), (MEMBERS, "Jo+dev@A.test\n")]);
    assert_eq!(found.spec("dev@example.org")["bannedSenders"], json!(["@c.test", "j@a.test"]));
    assert_eq!(found.notes.iter().filter(|note| note.contains("a ban would also stop")).count(), 3);
}

#[test]
fn an_accepted_member_of_an_announcement_list_is_an_allowed_sender() {
    let config = json!({"posting_address": "dev@example.org", "default_member_action": "reject"});
    let boss =
        collection(&[json!({"email": "boss@a.test", "role": "member", "moderation_action": "accept"})]);
    let spec = export(&[(MEMBERS, &config.to_string()), (MEMBERS, &boss)]).spec("dev@example.org");
    assert_eq!(spec["posting"], "Owners");
    assert_eq!(spec["allowedSenders"], json!(["boss@a.test"]));
}

#[test]
fn a_membership_wins_over_an_old_entry_as_a_non_member() {
    let entry = |email: &str, role: &str, action: &str| {
        json!({
            "email": email, "role": role, "moderation_action": action,
        })
    };
    let config = json!({"posting_address": "dev@example.org", "default_member_action": "hold"}).to_string();
    let members =
        collection(&[json!({"email": "a@a.test", "role": "member"}), entry("b@a.test", "member", "accept")]);
    let others =
        collection(&[entry("A@a.test", "nonmember", "accept"), entry("b@a.test", "nonmember", "hold")]);
    for [first, second] in [[&members, &others], [&others, &members]] {
        let spec = export(&[(MEMBERS, &config), (MEMBERS, first), (MEMBERS, second)]).spec("dev@example.org");
        assert_eq!(spec["allowedSenders"], json!(["b@a.test"]));
    }
}

#[test]
fn linked_addresses_and_header_filters_are_imported_or_named() {
    let address = |email: &str, user: &str, verified: Value| {
        json!({
            "email": email, "original_email": email, "user": user, "verified_on": verified,
        })
    };
    let entries = collection(&[
        json!({"email": "a@a.test", "role": "member", "user": "/users/1"}),
        json!({"email": "troll@a.test", "role": "member", "user": "/users/2", "moderation_action": "discard"}),
        address("a@a.test", "/users/1", json!("2020-01-01")),
        address("a@home.test", "/users/1", json!("2020-01-01")),
        address("a@claimed.test", "/users/1", Value::Null),
        address("troll@home.test", "/users/2", json!("2020-01-01")),
        address("stranger@a.test", "/users/3", json!("2020-01-01")),
        json!({"header": "x-spam", "pattern": "^yes", "action": "discard", "position": 0}),
    ]);
    let mut found = export(&[(MEMBERS, &entries)]);
    let spec = found.spec("dev@example.org");
    assert_eq!(spec["allowedSenders"], json!(["a@home.test"]));
    assert_eq!(spec["bannedSenders"], json!(["troll@a.test", "troll@home.test"]));
    let notes = found.notes.join("\n");
    assert!(notes.contains("a@claimed.test") && notes.contains(r#""x-spam" matching "^yes""#), "{notes}");
    assert!(found.errors.is_empty() && !notes.contains("export `"), "{:?} {notes}", found.errors);
    let (_, notes) = configured(json!({}));
    assert!(notes.contains("export `addresses`") && notes.contains("export `header-matches`"), "{notes}");
}

#[test]
fn only_settings_that_somebody_chose_get_a_note() {
    let (_, notes) = configured(json!({
        "acceptable_aliases": ["devs@example.org"], "advertised": true, "digest_size_threshold": 30.0,
        "personalize": "none", "max_num_recipients": 20,
    }));
    assert!(notes.lines().any(|note| note == "not carried over: max_num_recipients"), "{notes}");
    assert!(notes.contains("devs@example.org"), "{notes}");
}

#[test]
fn settings_are_carried_over_or_named() {
    let (spec, notes) = configured(json!({
        "subject_prefix": "[Dev] ", "archive_policy": "private", "reply_goes_to_list": "explicit_header",
        "subscription_policy": "confirm_then_moderate", "max_message_size": 40, "moderator_password": "secret",
        "accept_these_nonmembers": ["^.+@example.net"], "description": "", "volume": 3,
    }));
    let fields =
        ["subjectPrefix", "archive", "subscription", "maxMessageSize"].map(|field| spec[field].clone());
    assert_eq!(fields, ["[Dev]", "Members", "Approve", "40Ki"].map(Value::from));
    assert_eq!(spec["allowedSenders"], json!(["@example.net"]));
    let rest = notes.lines().find(|note| note.contains("moderator_password")).unwrap();
    assert!(rest.contains("reply_goes_to_list") && rest.matches(", ").count() == 1, "{rest}");
    assert!(!notes.contains("secret"));
    let (spec, notes) = configured(json!({"subject_prefix": "[Dev %d] "}));
    assert!(spec["subjectPrefix"].is_null() && notes.contains("subject_prefix"));
}

#[test]
fn the_posting_policy_lets_nobody_post_who_could_not() {
    for (members, others, posting) in [
        ("defer", "hold", "Members"),
        ("defer", "discard", "Members"),
        ("accept", "accept", "Anyone"),
        ("hold", "accept", "Moderated"),
        ("reject", "hold", "Owners"),
    ] {
        let (spec, _) =
            configured(json!({"default_member_action": members, "default_nonmember_action": others}));
        assert_eq!(spec["posting"], posting);
    }
    assert_eq!(
        configured(json!({"emergency": true, "default_nonmember_action": "accept"})).0["posting"],
        "Moderated"
    );
}

#[test]
fn a_footer_keeps_the_lines_that_are_the_same_for_all_members() {
    let template = "$listname costs $5\nLeave: ${short_listname}-leave@${domain}\nSent to $user_email\n";
    let mut found = Export { footer: Some(template.to_owned()), ..Export::default() };
    assert_eq!(
        found.spec("dev@example.org")["footer"],
        "dev@example.org costs $5\nLeave: dev-leave@example.org"
    );
    assert!(found.notes.iter().any(|note| note.contains("$user_email")));
}
