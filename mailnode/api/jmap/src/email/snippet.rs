//! SearchSnippet/get: the subject and a passage of the text, as escaped HTML with the search terms marked. RFC 8621 5.

use std::{
    ops::{ControlFlow, Range},
    sync::Arc,
};

use quorumail_access::{emails::search_terms, mailbox::MailboxError};
use quorumail_message::headers::header_section;
use quorumail_text::{Scope, TextKey, read_pieces, unwrapped};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    headers,
    stored::{self, blocking},
};
use crate::{
    args::{Args, Filter, MethodResult, Object},
    call::Call,
    contacts::searchable,
    error::MethodError,
    limits::MAX_OBJECTS_IN_GET,
};

/// RFC 8621 5.
const MAX_PREVIEW_BYTES: usize = 255;
const MAX_SUBJECT_BYTES: usize = 2000;
/// Bytes of text before the first match.
const CONTEXT_BYTES: usize = 50;
/// Bytes from the start of a message that are searched.
const SOURCE_BYTES: usize = 256 << 10;
/// Bytes of one condition that are used.
const MAX_TEXT_BYTES: usize = 1024;
/// Bytes of a preview that the name of a file may take.
const MAX_NAME_BYTES: usize = 100;
const MAX_TERMS: usize = 32;
const MARK_BYTES: usize = "<mark></mark>".len();

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SnippetArgs {
    account_id: String,
    #[serde(default)]
    filter: Value,
    email_ids: Vec<String>,
}

/// Words and phrases without case and accents.
#[derive(Debug, Default, Clone)]
struct Terms {
    subject: Vec<String>,
    body: Vec<String>,
}

pub(crate) async fn get(call: &mut Call<'_>, args: Args) -> MethodResult {
    let SnippetArgs { account_id, filter, email_ids } = args.parse()?;
    if email_ids.len() > MAX_OBJECTS_IN_GET {
        return Err(MethodError::too_large(format!("maxObjectsInGet is {MAX_OBJECTS_IN_GET}")));
    }
    let terms = Arc::new(Terms::of_filter(&filter)?);
    let account = call.account(&account_id).await?;
    let ids: Vec<String> = email_ids.iter().map(|id| call.resolve(id)).collect();
    let (_, emails) = stored::locate(&account, &ids).await?;
    let (mut list, mut not_found) = (Vec::new(), Vec::new());
    let mut reads_bodies = !(terms.subject.is_empty() && terms.body.is_empty());
    let keys: Vec<_> = terms.body.iter().map(|term| TextKey::new(Scope::Body, term)).collect();
    for (id, email) in ids.into_iter().zip(emails) {
        let Some(email) = email else {
            not_found.push(id);
            continue;
        };
        let (mut subject, mut preview) = (None, None);
        if reads_bodies {
            let length = SOURCE_BYTES.min(email.size as usize);
            let _memory = call.jmap.memory().load(length, 8).await?;
            let raw = match stored::read(&account, &email, 0..length).await {
                // RFC 8621 5: a snippet that cannot be determined is null.
                Err(MailboxError::Unreadable) => None,
                // While the backup repository is down, each further read would wait too.
                Err(MailboxError::Unavailable) => {
                    reads_bodies = false;
                    None
                }
                read => read?,
            };
            let (raw, terms) = (raw.unwrap_or_default(), Arc::clone(&terms));
            (subject, preview) = blocking(move || snippet(&raw, &terms)).await?;
        }
        let has_file = preview.is_none() && email.has_attachment && !keys.is_empty();
        if let Some(place) = email.places.first().filter(|_| has_file)
            && let Ok(Some(file)) = account.mailbox.file_passage(place, &keys).await
        {
            preview = in_file(&file.name, &file.text, &terms.body);
        }
        list.push(json!({"emailId": id, "subject": subject, "preview": preview}));
    }
    Ok(
        json!({"accountId": account_id, "list": list, "notFound": (!not_found.is_empty()).then_some(not_found)}),
    )
}

impl Terms {
    /// The terms that are not negated.
    fn of_filter(filter: &Value) -> Result<Self, MethodError> {
        let filter = Filter::parse(filter, &mut |condition: &Object| {
            let of = |name: &str| words(condition.get(name).and_then(Value::as_str).unwrap_or_default());
            Ok(Self {
                subject: [of("text"), of("subject")].concat(),
                body: [of("text"), of("body"), of("attachmentName")].concat(),
            })
        })?;
        let (mut all, mut open) = (Self::default(), vec![(filter, true)]);
        while let Some((filter, is_wanted)) = open.pop() {
            match filter {
                Filter::And(terms) | Filter::Or(terms) => {
                    open.extend(terms.into_iter().map(|term| (term, is_wanted)))
                }
                Filter::Not(terms) => open.extend(terms.into_iter().map(|term| (term, !is_wanted))),
                Filter::Condition(terms) if is_wanted => {
                    all.subject.extend(terms.subject);
                    all.body.extend(terms.body);
                }
                Filter::Condition(_) => {}
            }
        }
        all.subject.truncate(MAX_TERMS);
        all.body.truncate(MAX_TERMS);
        Ok(all)
    }
}

/// The words and phrases of a condition, as the search splits them.
fn words(text: &str) -> Vec<String> {
    let terms = search_terms(&text[..text.floor_char_boundary(MAX_TEXT_BYTES)]);
    let folded = terms.iter().map(|term| searchable(&term.split_whitespace().collect::<Vec<_>>().join(" ")));
    folded.filter(|term| !term.is_empty()).take(MAX_TERMS).collect()
}

fn snippet(raw: &[u8], terms: &Terms) -> (Option<String>, Option<String>) {
    let subject = headers::subject(header_section(raw));
    let (in_subject, mut in_any_file) = (matches(&subject, &terms.subject), None);
    let in_body = read_pieces(raw, |piece| {
        if terms.body.is_empty() {
            return ControlFlow::Break(None);
        }
        let visible = piece.visible(usize::MAX).unwrap_or_default();
        let text = format!("{} {}", visible.text, visible.extras);
        match piece.file_name().filter(|_| !(piece.is_message && piece.is_body())) {
            Some(name) => in_any_file = in_any_file.take().or_else(|| in_file(&name, &text, &terms.body)),
            None => {
                if let Some(found) = passage(&text, &terms.body, MAX_PREVIEW_BYTES) {
                    return ControlFlow::Break(Some(found));
                }
            }
        }
        ControlFlow::Continue(())
    });
    let subject = (!in_subject.is_empty()).then(|| marked(&subject, 0, &in_subject, MAX_SUBJECT_BYTES));
    (subject, in_body.flatten().or(in_any_file))
}

/// The name of a file that matches, and the passage of its text if that does.
fn in_file(name: &str, text: &str, terms: &[String]) -> Option<String> {
    let name = headers::clean(name);
    let in_name = matches(&name, terms);
    let label = marked(&name, 0, &in_name, MAX_NAME_BYTES);
    match passage(text, terms, MAX_PREVIEW_BYTES - label.len() - ": ".len()) {
        Some(passage) if label.is_empty() => Some(passage),
        Some(passage) => Some(format!("{label}: {passage}")),
        None => (!in_name.is_empty()).then_some(label),
    }
}

/// The text around the first match, in at most `limit` bytes.
fn passage(text: &str, terms: &[String], limit: usize) -> Option<String> {
    let text = &headers::clean(unwrapped(&text.replace('\u{a0}', " ")).trim());
    let found = matches(text, terms);
    let first = found.first()?.start;
    let mut start = text.ceil_char_boundary(first.saturating_sub(CONTEXT_BYTES));
    if start > 0 {
        start += text[start..first].find(' ').map_or(0, |space| space + 1);
    }
    // Escaping can make the context six times as long.
    [start, first].map(|start| marked(text, start, &found, limit)).into_iter().find(|html| html.contains('<'))
}

/// Where the terms occur, ascending by start.
fn matches(text: &str, terms: &[String]) -> Vec<Range<usize>> {
    // For each byte of the folded text, the offset of the character that it came from.
    let (mut folded, mut origins) = (String::with_capacity(text.len()), Vec::with_capacity(text.len()));
    for (offset, character) in text.char_indices() {
        if character.is_ascii() {
            folded.push(character.to_ascii_lowercase());
        } else {
            folded.push_str(&searchable(character.encode_utf8(&mut [0; 4])));
        }
        origins.resize(folded.len(), offset as u32);
    }
    let occurrences =
        terms.iter().flat_map(|term| folded.match_indices(term.as_str()).take(MAX_PREVIEW_BYTES));
    let mut found: Vec<Range<usize>> = occurrences
        .map(|(at, term)| {
            let end = text.ceil_char_boundary(origins[at + term.len() - 1] as usize + 1);
            // A combining accent stays with its letter.
            let next = origins.get(at + term.len()).map_or(text.len(), |origin| *origin as usize);
            origins[at] as usize..end.max(next)
        })
        .collect();
    found.sort_by_key(|range| range.start);
    found
}

/// The text from `start` on as HTML of at most `limit` bytes.
fn marked(text: &str, start: usize, found: &[Range<usize>], limit: usize) -> String {
    let (mut html, mut is_open, mut buffer) = (String::new(), false, [0; 4]);
    for (offset, character) in text[start..].char_indices() {
        let mut begun = found.iter().take_while(|range| range.start <= start + offset);
        let is_marked = begun.any(|range| start + offset < range.end);
        let escaped: &str = match character {
            '&' => "&amp;",
            '<' => "&lt;",
            '>' => "&gt;",
            '"' => "&quot;",
            other if other.is_control() => " ",
            other => other.encode_utf8(&mut buffer),
        };
        if html.len() + escaped.len() + MARK_BYTES > limit {
            break;
        }
        if is_marked != is_open {
            html.push_str(if is_marked { "<mark>" } else { "</mark>" });
            is_open = is_marked;
        }
        html.push_str(escaped);
    }
    if is_open {
        html.push_str("</mark>");
    }
    html
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(message: &str, filter: &Value) -> (Option<String>, Option<String>) {
        snippet(message.as_bytes(), &Terms::of_filter(filter).unwrap())
    }

    #[test]
    fn matches_are_marked_and_everything_else_is_escaped() {
        let message = "Subject: <b>Straße</b> & more\r\n\r\n<script>the\r\n STRASSE</script>";
        let (subject, preview) = of(message, &json!({"text": "strasse"}));
        assert_eq!(subject.unwrap(), "&lt;b&gt;<mark>Straße</mark>&lt;/b&gt; &amp; more");
        assert_eq!(preview.unwrap(), "&lt;script&gt;the <mark>STRASSE</mark>&lt;/script&gt;");
        assert_eq!(of(message, &json!({"body": "\"the strasse\""})).0, None);
        assert_eq!(
            of(message, &json!({"operator": "NOT", "conditions": [{"text": "strasse"}]})),
            (None, None)
        );
    }

    #[test]
    fn matches_are_marked_whatever_their_accents() {
        let (subject, preview) =
            of("Subject: García\r\n\r\nCafe\u{301} Garcia", &json!({"text": "garcía cafe"}));
        assert_eq!(subject.unwrap(), "<mark>García</mark>");
        assert_eq!(preview.unwrap(), "<mark>Café</mark> <mark>Garcia</mark>");
    }

    #[test]
    fn a_match_in_a_file_names_the_file() {
        let message = "Content-Type: multipart/mixed; boundary=b\r\n\r\n--b\r\nContent-Type: text/html\r\n\r\n\
            <p align=center>See&nbsp;<b>this</b>\r\n--b\r\nContent-Type: text/csv; name=<a>.csv\r\n\r\ncenter,1\r\n--b--";
        assert_eq!(
            of(message, &json!({"text": "center"})).1.unwrap(),
            "&lt;a&gt;.csv: <mark>center</mark>,1"
        );
        assert_eq!(of(message, &json!({"text": "\"see this\""})).1.unwrap(), "<mark>See this</mark>");
    }

    #[test]
    fn a_preview_shows_the_match_within_255_bytes() {
        for filler in ["word ", "&", "日本語"] {
            let filler = filler.repeat(200);
            let preview =
                of(&format!("A: b\r\n\r\n{filler}needle{filler}"), &json!({"body": "needle"})).1.unwrap();
            assert!(
                preview.len() <= MAX_PREVIEW_BYTES && preview.contains("<mark>needle</mark>"),
                "{preview}"
            );
        }
    }
}
