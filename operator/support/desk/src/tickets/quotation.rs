//! Separates what the author of a message wrote from what their mail program quoted.
//!
//! No standard covers this. A program either marks each line with `>` below an attribution such as "Bob wrote:", or
//! repeats the header fields of the original in the user's language, as Outlook does, and then its unmarked text.

use std::ops::Range;

use super::notices::{FOOTER, FOOTER_WITHOUT_REPLY};

/// The label of the From field in the languages of mail programs, in lower case.
const FROM: &str = "from,von,de,da,van,från,fra,frá,od,lähettäjä,saatja,feladó,de la,kimden,šalje,nuo,no,από,от,від,\
                    מאת,من,差出人,发件人,寄件者,보낸 사람,보낸사람,dari,từ";
/// What precedes the subject of a forwarded message, in lower case.
const FORWARD: &str = "fwd,fw,wg,tr,rv,enc,i,vs,vb,vl,pd,doorst,转发,轉寄,転送";
/// Lines of a repeated header that are read before and after From.
const MAX_HEADER_LINES: usize = 10;
/// With fewer fields, a line that starts with "From:" is ordinary text.
const MIN_FIELDS: usize = 3;
const MAX_LABEL_CHARS: usize = 20;
const COLONS: [char; 2] = [':', '：'];

/// Splits a message into its new text and the quotation that ends it, including the line "... wrote:" or the repeated
/// header.
pub fn split_quotation(text: &str) -> (&str, &str) {
    let lines: Vec<&str> = text.split_inclusive('\n').collect();
    let start = headers(&lines).next().map(|(header, _)| header.start).or_else(|| marked_end(&lines));
    let Some(start) = start else { return (text, "") };
    let (new, quotation) = text.split_at(lines[..start].concat().len());
    if new.trim().is_empty() { (text, "") } else { (new.trim_end(), quotation.trim()) }
}

/// An agent's answer without the notice that it quotes. `None` if some of the notice remains, or a link that starts
/// with `console`.
pub(super) fn without_notice(text: &str, console: &str) -> Option<String> {
    let mut lines: Vec<&str> = text.split_inclusive('\n').collect();
    // The subject of a notice has the ticket's number. Any other header is part of the answer.
    let header = headers(&lines).find(|(header, _)| lines[header.clone()].concat().contains('#'));
    let end = header.map_or(lines.len(), |(header, _)| header.start);
    lines.truncate(end);
    // The answer or a signature may be below the quotation.
    let mut kept: Vec<&str> = Vec::new();
    for run in lines.chunk_by(|a, b| is_marked(a) == is_marked(b)) {
        if is_marked(run[0]) && has_notice(&run.concat(), console) {
            kept.truncate(attribution(&kept, kept.len()));
        } else {
            kept.extend_from_slice(run);
        }
    }
    // Yahoo writes an attribution, but marks no lines.
    if let Some(at) = kept.iter().position(|line| has_notice(line, console)) {
        let start = attribution(&kept, at);
        if kept[start..at].concat().contains('@') && squeeze(&kept[at..].concat()).ends_with(&squeeze(FOOTER))
        {
            kept.truncate(start);
        }
    }
    let end = marked_end(&kept).filter(|end| *end > 0).unwrap_or(kept.len());
    let answer = kept[..end].concat();
    (!has_notice(&answer, console)).then(|| answer.trim().to_owned())
}

/// The original subject, if this is the subject of a forwarded message.
pub(super) fn forwarded_subject(subject: &str) -> Option<&str> {
    let (prefix, rest) = subject.split_once(COLONS)?;
    FORWARD.split(',').any(|known| known.eq_ignore_ascii_case(prefix.trim())).then_some(rest.trim())
}

/// The name and the address in the first repeated header. Apple Mail also marks its lines.
pub(super) fn forwarded_author(text: &str) -> Option<(&str, &str)> {
    let lines: Vec<&str> = text.lines().map(|line| line.trim_start_matches(['>', ' '])).collect();
    let (_, author) = headers(&lines).next()?;
    let address = author.rsplit([' ', '<', '>', '[', ']', '(', ')', '"']).find(|word| word.contains('@'))?;
    let name = author.split_once(['<', '[']).map_or("", |(name, _)| name.trim().trim_matches('"'));
    Some((name, address.trim_start_matches("mailto:")))
}

/// Whether the text has the last line of a notice, or a link that starts with `console`.
pub(super) fn has_notice(text: &str, console: &str) -> bool {
    let text = squeeze(text);
    [console, FOOTER, FOOTER_WITHOUT_REPLY].into_iter().any(|mark| text.contains(&squeeze(mark)))
}

/// Undoes line wrapping, quoting, and the encoding of a link by a link scanner.
fn squeeze(text: &str) -> String {
    text.to_lowercase()
        .replace(|c: char| c.is_whitespace() || c == '>', "")
        .replace("%2f", "/")
        .replace("%3a", ":")
}

fn is_marked(line: &str) -> bool {
    line.starts_with('>')
}

fn is_blank(line: &str) -> bool {
    line.trim().is_empty()
}

/// The first line of the marked quotation that ends the text, or of its attribution.
fn marked_end(lines: &[&str]) -> Option<usize> {
    let tail = lines.iter().rposition(|line| !is_marked(line) && !is_blank(line)).map_or(0, |at| at + 1);
    let first = tail + lines[tail..].iter().position(|line| is_marked(line))?;
    Some(attribution(lines, first))
}

/// The first line of the attribution above line `at`; `at` if there is none.
fn attribution(lines: &[&str], at: usize) -> usize {
    let Some(last) = lines[..at].iter().rposition(|line| !is_blank(line)) else { return at };
    let line = lines[last].trim();
    if is_marked(line) || !line.ends_with(COLONS) {
        return at;
    }
    // Gmail wraps it after the date, next to the address.
    let before = lines[..last].last().map_or("", |before| before.trim());
    let is_wrapped = (before.ends_with(['<', '>']) || line.starts_with('<'))
        && before.chars().filter(char::is_ascii_digit).count() >= 4
        && (before.contains('@') || line.contains('@'));
    last - usize::from(is_wrapped)
}

/// The two parts of `Label: value`. Asterisks stand for bold type.
fn field(line: &str) -> Option<(&str, &str)> {
    let is_padding = |c: char| c == '*' || c.is_whitespace();
    let (label, value) = line.split_once(COLONS)?;
    let label = label.trim_matches(is_padding);
    let is_label = (1..=MAX_LABEL_CHARS).contains(&label.chars().count())
        && label.chars().all(|c| c.is_alphabetic() || c == ' ' || c == '-');
    is_label.then_some((label, value.trim_matches(is_padding)))
}

/// The lines of each repeated header, including a rule such as `-----Original Message-----`, and the value of its From.
fn headers<'a>(lines: &[&'a str]) -> impl Iterator<Item = (Range<usize>, &'a str)> {
    lines.iter().copied().enumerate().filter_map(move |(at, line)| {
        let (label, author) = field(line)?;
        let label = label.to_lowercase();
        if !FROM.split(',').any(|from| from == label) {
            return None;
        }
        // Thunderbird starts with Subject.
        let above =
            lines[..at].iter().rev().take(MAX_HEADER_LINES).take_while(|line| field(line).is_some()).count();
        let rule = lines[..at - above].iter().rposition(|line| !is_blank(line)).filter(|rule| {
            ["---", "___"].into_iter().any(|start| lines[*rule].trim_start().starts_with(start))
        });
        let below = lines[at..].iter().take(MAX_HEADER_LINES).take_while(|line| !is_blank(line)).count();
        let header = rule.unwrap_or(at)..at + below;
        let fields = lines[header.clone()].iter().filter(|line| field(line).is_some()).count();
        (fields >= MIN_FIELDS).then_some((header, author))
    })
}

#[cfg(test)]
mod tests {
    use super::{super::text, *};

    const CONSOLE: &str = "support.example.org/desk/";

    fn notice() -> String {
        format!("https://support.example.org/desk/7\n\nalice@example.org wrote:\n> Help\n\n{FOOTER}")
    }

    fn marked() -> String {
        format!("> {}", notice().replace('\n', "\n> "))
    }

    #[test]
    fn only_a_quotation_at_the_end_is_split_off() {
        assert_eq!(split_quotation("Yes.\n\nBob wrote:\n> a\n>\n> b"), ("Yes.", "Bob wrote:\n> a\n>\n> b"));
        let settings = "Use these.\n-----\nHost: imap.example.org\nPort: 993\nUser: bob@example.org";
        for text in
            ["> a\nYes.", "> a\n> b", "It says:\n> error", "Plain:", "", "Open\nFrom: 9\nTo: 5", settings]
        {
            assert_eq!(split_quotation(text), (text, ""));
        }
    }

    #[test]
    fn a_repeated_header_ends_the_answer_in_any_language() {
        for header in [
            "-----Original Message-----\nFrom: Support <s@example.org>\nSent: Monday\nSubject: [#7] New",
            "-----Ursprüngliche Nachricht-----\nVon: Support\nGesendet: Montag\nBetreff: [#7] New",
            "________________________________\nDe\u{a0}: Support\nEnvoyé\u{a0}: lundi\nObjet\u{a0}: [#7] New",
            "*Van:* Support\n*Verzonden:* maandag\n*Onderwerp:* [#7] New",
            "发件人：Support\n发送时间：周一\n主题：[#7] New",
            "-------- Original Message --------\nSubject: [#7] New\nDate: Monday\nFrom: Support\nTo: me",
        ] {
            let text = format!("Restart it.\n\n{header}\n\n{}", notice());
            assert_eq!(split_quotation(&text).0, "Restart it.", "{header}");
            assert_eq!(without_notice(&text, CONSOLE).as_deref(), Some("Restart it."), "{header}");
        }
    }

    #[test]
    fn the_answer_may_be_above_or_below_the_notice() {
        let (plain, marked) = (notice(), marked());
        let example = "It is forged:\nFrom: boss@example.net\nTo: you\nSubject: Pay";
        for (text, answer) in [
            (format!("Support wrote:\n{marked}\n\nYes."), "Yes."),
            (format!("Yes.\nSupport wrote:\n{marked}\nAnn"), "Yes.\nAnn"),
            (format!("Yes.\n\nOn 4 Jan 2027, Support <\ns@example.org> wrote:\n\n{marked}"), "Yes."),
            (format!("Yes.\n\nOn Monday, Support <s@example.org> wrote:\n\n{plain}"), "Yes."),
            (format!("{example}\n\n{marked}"), example),
            (format!("Support wrote:\n{marked}"), ""),
        ] {
            assert_eq!(without_notice(&text, CONSOLE).as_deref(), Some(answer), "{text}");
        }
    }

    #[test]
    fn a_notice_is_removed_from_html() {
        let body = notice().replace('>', "&gt;").replace('\n', "<br>");
        for quotation in [
            format!(
                "<div>Support wrote:</div><blockquote type=cite>{body}<blockquote>a</blockquote>b</blockquote>"
            ),
            format!("<blockquote>{body}"),
            format!(
                "<hr><div><b>Von:</b> Support<br><b>An:</b> Ann<br><b>Betreff:</b> [#7] New</div><p>{body}"
            ),
        ] {
            let text = text::paragraphs(&quorumail_text::plain_text(&format!("<p>Ja.</p>{quotation}")));
            assert_eq!(without_notice(&text, CONSOLE).as_deref(), Some("Ja."), "{text}");
        }
    }

    #[test]
    fn an_answer_that_keeps_some_of_the_notice_is_refused() {
        for text in [
            format!("Yes.\n\nAn unknown way to quote\n{}", notice()),
            format!("Yes. {}", FOOTER.replace(" is ", " is\n")),
            "See https://scanner.example/?url=https%3A%2F%2Fsupport.example.org%2Fdesk%2F7".to_owned(),
        ] {
            assert_eq!(without_notice(&text, CONSOLE), None, "{text}");
        }
    }
}
