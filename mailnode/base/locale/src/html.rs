//! Finds the sentences of one of our own pages, in which every `<` starts a tag. Text stays escaped throughout.
//!
//! Users' text is left alone if it is in `<bdi>`, or in an element with `translate="no"`.

/// These stand for the tags of a link or an emphasis, and for an element that is left alone. Escaped text has no `<`.
pub(super) const OPEN: &str = "<(";
pub(super) const CLOSE: &str = "<)";
const VERBATIM: &str = "<=";

type Translator<'a> = &'a mut dyn FnMut(&str) -> Option<String>;

/// The text between two tags that end a line.
#[derive(Default)]
struct Run {
    text: String,
    tags: Vec<String>,
    verbatim: Vec<String>,
}

pub(super) fn translate(mut page: &str, translator: Translator<'_>) -> String {
    let (mut out, mut run) = (String::new(), Run::default());
    while let Some(start) = page.find('<')
        && let Some(length) = page[start..].find('>')
    {
        run.text.push_str(&page[..start]);
        let (tag, rest) = page[start..].split_at(length + 1);
        let name = tag.split(['<', '/', ' ', '\n', '>']).find(|name| !name.is_empty()).unwrap_or_default();
        let (is_inline, end) = (["bdi", "code", "kbd"].contains(&name), format!("</{name}>"));
        let is_verbatim =
            is_inline || ["pre", "textarea"].contains(&name) || tag.contains(" translate=\"no\"");
        let (content, rest) =
            rest.split_at(if is_verbatim { rest.find(&end).map_or(0, |at| at + end.len()) } else { 0 });
        let element = with_labels(tag, translator) + content;
        if is_inline {
            run.text.push_str(VERBATIM);
            run.verbatim.push(element);
        } else if ["a", "b", "em", "i", "strong"].contains(&name) {
            run.text.push_str(if tag.starts_with("</") { CLOSE } else { OPEN });
            run.tags.push(element);
        } else {
            out.extend([std::mem::take(&mut run).finish(translator), element]);
        }
        page = rest;
    }
    run.text.push_str(page);
    out + &run.finish(translator)
}

fn with_labels(tag: &str, translator: Translator<'_>) -> String {
    let mut pieces: Vec<String> = tag.split('"').map(str::to_owned).collect();
    for at in (1..pieces.len()).step_by(2) {
        if ["aria-label=", " alt=", " placeholder="].iter().any(|name| pieces[at - 1].ends_with(name)) {
            pieces[at] = sentences(&pieces[at], translator);
        }
    }
    pieces.join("\"")
}

impl Run {
    fn finish(self, translator: Translator<'_>) -> String {
        let (text, mut tags, mut verbatim) =
            (sentences(&self.text, translator), self.tags.into_iter(), self.verbatim.into_iter());
        let mut pieces = text.split('<');
        let mut out = pieces.next().unwrap_or_default().to_owned();
        for piece in pieces {
            out.extend(if piece.starts_with('=') { verbatim.next() } else { tags.next() });
            out.extend(piece.get(1..));
        }
        out
    }
}

/// With single spaces, and one spelling of the apostrophe.
pub(super) fn normalise(text: &str) -> String {
    Vec::from_iter(text.split_ascii_whitespace()).join(" ").replace("&#39;", "'")
}

fn sentences(text: &str, translator: Translator<'_>) -> String {
    let mut marked = normalise(&text.replace('"', "&#34;"));
    if marked.is_empty() {
        return text.to_owned();
    }
    for boundary in [". ", "? ", ".<) ", "?<) ", "<) <(", " ·", "· "] {
        marked = marked.replace(boundary, &boundary.replace(' ', "\n"));
    }
    let one = |sentence: &str| {
        let inner = sentence
            .strip_prefix(OPEN)
            .and_then(|rest| rest.strip_suffix(CLOSE))
            .filter(|inner| !inner.contains(CLOSE))
            .unwrap_or(sentence);
        let translated = inner.contains(char::is_alphabetic).then(|| translator(inner)).flatten();
        sentence.replacen(inner, translated.as_deref().unwrap_or(inner), 1)
    };
    let space = |edge: Option<char>| if edge.is_some_and(|c| c.is_ascii_whitespace()) { " " } else { "" };
    [
        space(text.chars().next()),
        &Vec::from_iter(marked.lines().map(one)).join(" "),
        space(text.chars().last()),
    ]
    .concat()
}
