//! Compiles and runs Sieve scripts. The input is a script, optionally followed by a NUL and a message.

use std::collections::{HashMap, HashSet};

use quorumail_message::{Address, headers};
use quorumail_sieve::{Input, MAX_COPIES, MAX_REDIRECTS, compile, run, vacation::ReplyHeader};

const MESSAGE: &[u8] = b"From: Bob <bob@example.net>\r\nTo: alice+news@example.org\r\nSubject: [news] 42\r\n\
    Date: Tue, 14 Nov 2023 22:13:20 +0100\r\nMessage-ID: <1@example.net>\r\n\r\nHello\r\n";

/// Errors stay on one line, outcomes within their limits, and no text of a script or message adds fields to a reply.
pub(crate) fn script(input: &[u8]) -> bool {
    let mut parts = input.splitn(2, |byte| *byte == 0);
    let Ok(source) = std::str::from_utf8(parts.next().unwrap_or_default()) else { return false };
    let message = parts.next().unwrap_or(MESSAGE);
    let script = match compile(source) {
        Ok(script) => script,
        Err(error) => {
            assert!(error.line >= 1 && !error.message.contains(['\r', '\n']), "{error:?}");
            return false;
        }
    };
    let input = Input {
        message,
        sender: "bob@example.net",
        recipient: "alice+news@example.org",
        now_millis: 1_700_000_000_000,
        folders: &[],
        included: &HashMap::from([("self".to_owned(), script.clone())]),
        duplicates: &HashSet::new(),
    };
    let Ok(outcome) = run(&[("main", &script)], input) else { return true };
    assert!(outcome.copies.len() <= MAX_COPIES + 1 && outcome.redirects.len() <= MAX_REDIRECTS);
    assert!(outcome.reject.is_none() || (outcome.copies.is_empty() && outcome.vacation.is_none()));
    if let Some(vacation) = outcome.vacation {
        let [from, to] =
            [input.recipient, input.sender].map(|text| text.parse::<Address>().expect("it is valid"));
        assert!(vacation.addressee(message, &from, |address| *address == from).is_err());
        let name = vacation.from.as_ref().map_or("", |(name, _)| name.as_str());
        let reply =
            vacation.reply(message, ReplyHeader { name, from: &from, to: &to, id: "1", now_millis: 0 });
        for name in ["From", "To", "Subject", "Auto-Submitted"] {
            assert_eq!(headers::fields(&reply).filter(|field| field.is(name)).count(), 1, "{name}");
        }
    }
    true
}
