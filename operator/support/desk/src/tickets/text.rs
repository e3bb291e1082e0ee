//! Turns what users wrote into plain text that is safe in pages, header fields and terminals, and has no signed links.

use super::redact;

/// Control characters, and those that reorder the text around them.
fn is_unsafe(c: char) -> bool {
    c.is_control() || matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{feff}')
}

/// One line of at most `max_chars` characters, with single spaces.
pub(super) fn line(text: &str, max_chars: usize) -> String {
    let words = text.split(char::is_whitespace).map(|word| word.replace(is_unsafe, ""));
    let joined = words.filter(|word| !word.is_empty()).take(max_chars).collect::<Vec<_>>().join(" ");
    redact::text(joined).chars().take(max_chars).collect::<String>().trim_end().to_owned()
}

/// Lines that end in LF, without control characters, trailing blanks or runs of empty lines.
pub(super) fn paragraphs(text: &str) -> String {
    let mut clean = String::with_capacity(text.len());
    for line in text.replace("\r\n", "\n").split(['\n', '\r']) {
        let line = line.replace(|c| c != '\t' && is_unsafe(c), "");
        let line = line.trim_end();
        if !line.is_empty() || !(clean.is_empty() || clean.ends_with("\n\n")) {
            clean.push_str(line);
            clean.push('\n');
        }
    }
    clean.truncate(clean.trim_end().len());
    redact::text(clean)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn html_becomes_readable_text() {
        for (html, text) in [
            ("<div>one</div><div>two</div>", "one\ntwo"),
            ("<P CLASS=x>one\r\n  two</P><p>three<br clear=all>four", "one two\n\nthree\nfour"),
            ("<head><title>t</title><style type='text/css'>p>a{}</style></head>é", "é"),
            ("a<script src=x>if (a<b) alert('</p>')</script >b<!-- <p>c --->d", "abd"),
            ("<table><tr><td>a</td><td>b</td></tr><tr><td>c</td></tr></table>", "a b\nc"),
            ("<ul><li>a<li>b</ul>", "- a\n- b"),
            ("1 < 2 &amp; caf&eacute; &#x41; &lt;b&gt; R&D; &", "1 < 2 & café A <b> R&D; &"),
            ("<a href=\"https://a.example/?b&amp;c\">here</a>", "here <https://a.example/?b&c>"),
            ("<a href='https://a.example'>https://a.example</a>", "https://a.example"),
            ("<a href=\"javascript:alert(1)\">here</a><img alt=\"a>b\">", "here"),
            ("<pre>a\n  b</pre>c\n d", "a\n  b\n\nc d"),
            ("a<blockquote><p>b</p><p>c</p></blockquote>d", "a\n\n> b\n>\n> c\n\nd"),
            ("text<b", "text"),
            ("text<script>never closed", "text"),
            ("&#27;[2J", "[2J"),
        ] {
            assert_eq!(paragraphs(&quorumail_text::plain_text(html)), text, "{html}");
        }
    }

    #[test]
    fn control_characters_are_removed() {
        assert_eq!(line(" a\r\nBcc: b\u{1b}[2J \u{202e}gpj.exe ", 100), "a Bcc: b[2J gpj.exe");
        assert_eq!(line("äö üß", 3), "äö");
        assert_eq!(paragraphs("\r\n\ta \r\n\r\n\r\n\0b\rc\n\n"), "\ta\n\nb\nc");
    }
}
