//! What stays of a message and what does not.

use std::collections::HashMap;

use quorumail_sanitize::{Document, Link, Options, Rendered, TextFormat};

const SERVER: &str = "https://127.0.0.1:1";

fn html_with(source: &str, options: Options) -> Rendered {
    let mut document = Document::new(options);
    document.push_html(source);
    document.finish()
}

fn html(source: &str) -> Rendered {
    html_with(source, Options::default())
}

fn text(source: &str, format: TextFormat) -> Rendered {
    let mut document = Document::new(Options { collapse_quotes: true, ..Options::default() });
    document.push_text(source, format);
    document.finish()
}

/// The message's own style rules, and the content of `<body>`.
fn style_and_body(rendered: &Rendered) -> (&str, &str) {
    let base = include_str!("../src/base.css");
    let rest = rendered.html.split_once(base).map_or("", |(_, rest)| rest);
    rest.split_once("</style></head><body>").unwrap_or_else(|| panic!("malformed: {}", rendered.html))
}

fn body(rendered: &Rendered) -> &str {
    style_and_body(rendered).1
}

/// The tags of serialised HTML, as a name and its attributes. Text has no `<`, and values have no `"`.
fn tags(mut html: &str) -> Vec<(&str, Vec<(&str, &str)>)> {
    let mut tags = Vec::new();
    while let Some((_, rest)) = html.split_once('<') {
        let (name, mut rest) = rest.split_at(rest.find([' ', '>']).unwrap_or(rest.len()));
        let mut attributes = Vec::new();
        while let Some((attribute, after)) = rest.strip_prefix(' ').and_then(|rest| rest.split_once("=\"")) {
            let (value, after) = after.split_once('"').unwrap_or((after, ""));
            attributes.push((attribute, value));
            rest = after;
        }
        tags.push((name.trim_start_matches('/'), attributes));
        html = rest;
    }
    tags
}

#[test]
fn hostile_mail_keeps_nothing_that_runs_or_loads() {
    let cases: Vec<&str> = include_str!("hostile.txt").split("\n== ").skip(1).collect();
    assert!(cases.len() > 30);
    let harmless = "a b body details div html img li p summary table tbody td tr ul";
    let dangerous_css =
        ["url(", "@import", "image-set", "expression", "position", "transform", "vh", "\\", "<"];
    for case in cases {
        let (name, source) = case.split_once('\n').unwrap();
        let rendered = html(&source.replace("SERVER", SERVER).replace("RUN", "top.ran=1"));
        let (style, body) = style_and_body(&rendered);
        let mut css = style.to_owned();
        for (tag, attributes) in tags(body) {
            assert!(harmless.split(' ').any(|known| known == tag), "{name}: <{tag}> in {body}");
            for (attribute, value) in attributes {
                match attribute {
                    "style" => css.push_str(value),
                    "href" => assert_eq!(value, "https://example.net/", "{name}"),
                    "target" => assert_eq!(value, "_blank", "{name}"),
                    "rel" => assert_eq!(value, "noopener noreferrer", "{name}"),
                    "alt" | "class" | "dir" | "id" | "open" | "title" => {}
                    _ => panic!("{name}: {attribute}={value:?} in {body}"),
                }
            }
        }
        assert!(!dangerous_css.iter().any(|word| css.to_lowercase().contains(word)), "{name}: {css}");
    }
}

#[test]
fn loading_images_adds_nothing_but_images() {
    for case in include_str!("hostile.txt").split("\n== ").skip(1) {
        let options = Options { remote_images: true, ..Options::default() };
        let rendered = html_with(&case.replace("SERVER", SERVER), options);
        let (style, body) = style_and_body(&rendered);
        assert!(!style.contains(['<', '\\']) && !style.contains("@import"), "{style}");
        for (tag, attributes) in tags(body) {
            for (attribute, _) in attributes.iter().filter(|(_, value)| value.contains(SERVER)) {
                let is_image = matches!((tag, *attribute), ("img", "src") | (_, "style" | "background"));
                assert!(is_image, "{attribute} of <{tag}> in {body}");
            }
        }
    }
}

#[test]
fn a_newsletter_keeps_its_layout() {
    let rendered = html(
        "<!DOCTYPE html><html><head><title>Hidden</title><style><!-- body { margin: 0 } \
         @media (max-width: 600px) { .column, td[class=\"wide\"] { width: 100% !important; position: fixed } } \
         @media (prefers-color-scheme: dark) { p { color: #fff } } --></style></head>\
         <body bgcolor=#f4f4f4><!--[if mso]><table><![endif]--><table width=600 cellpadding=0><tr>\
         <td class=column style=\"font-family: 'Open Sans', Arial; mso-x: 1; padding: 0 calc(1em + 2px)\">News\
         <td><a href='https://example.net/?a=1&amp;b=2'>More</a></table>",
    );
    let (style, body) = style_and_body(&rendered);
    let expected = ".qm-mail .qm-body{margin:0}\n\
        @media (max-width: 600px){.qm-mail .column,.qm-mail td[class=\"wide\"]{width:100% !important}\n}\n";
    assert_eq!(style, expected);
    for kept in [
        "style=\"background-color:#f4f4f4\"",
        "<table width=\"600\" cellpadding=\"0\">",
        "style=\"font-family:'Open Sans', Arial;padding:0 calc(1em + 2px)\">News</td><td>",
        "href=\"https://example.net/?a=1&amp;b=2\" target=\"_blank\" rel=\"noopener noreferrer\"",
    ] {
        assert!(body.contains(kept), "{kept} is not in {body}");
    }
    assert!(!body.contains("Hidden"));
    assert_eq!(rendered.links, [Link { text: "More".to_owned(), host: "example.net".to_owned() }]);
}

#[test]
fn only_mail_without_colours_follows_the_theme() {
    let is_themed = |source| html(source).html.contains("<html class=\"qm-themed\">");
    assert!(is_themed("<body><p style='margin: 0; color: inherit'><b>Hello</b>"));
    for source in
        ["<p style='color: black'>a", "<font color=black>a", "<style>p { background: #fff }</style>"]
    {
        assert!(!is_themed(source), "{source}");
    }
}

#[test]
fn remote_images_load_on_request_and_own_images_always() {
    let source = "<img src='https://example.net/a.png'><img src='cid:logo%40x'><img src='cid:missing'>\
        <p style='background: #fff url(https://example.net/b.png)'><img src='data:image/gif;base64,R0lG\nODlh'>";
    let inline_images = HashMap::from([("logo@x".to_owned(), "/part/2".to_owned())]);
    let blocked = html_with(source, Options { inline_images: inline_images.clone(), ..Options::default() });
    assert!(blocked.has_remote_images && !blocked.html.contains("example.net"));
    assert!(body(&blocked).contains("<img><img src=\"/part/2\"><img>"), "{}", body(&blocked));
    assert!(blocked.html.contains("background:#fff") && blocked.html.contains("base64,R0lGODlh"));
    let loaded = html_with(source, Options { inline_images, remote_images: true, ..Options::default() });
    assert_eq!(loaded.html.matches("https://example.net/").count(), 2);
    assert!(!html("<a href='https://example.net/'>a</a>").has_remote_images);
}

#[test]
fn only_a_quotation_at_the_end_is_collapsed() {
    let options = || Options { collapse_quotes: true, ..Options::default() };
    let collapses = |source| body(&html_with(source, options())).contains("<details");
    assert!(collapses("<p>Yes.</p><blockquote type=cite>Lunch?</blockquote><br>&nbsp;"));
    assert!(!collapses("<p>Hi</p><blockquote type=cite>Lunch?</blockquote><p>Yes.</p>"));
    assert!(!collapses("<blockquote type=cite>Lunch?</blockquote>"));

    let collapses = |source| body(&text(source, TextFormat::Fixed)).contains("<details");
    assert!(collapses("Yes.\n\nBob wrote:\n> Lunch?\n>> Hungry.\n\n-- \nAlice"));
    assert!(!collapses("Hi\n> Lunch?\nYes."));
    assert!(!collapses("> Lunch?"));
}

#[test]
fn plain_text_stays_text_and_gets_links() {
    let source =
        "<b>&amp; (see https://example.net/a_(b)?c=\"d), www.example.net. <bob@example.org> javascript:x";
    let rendered = text(source, TextFormat::Fixed);
    let targets: Vec<&str> = tags(body(&rendered))
        .into_iter()
        .filter(|(tag, _)| *tag == "a")
        .filter_map(|(_, all)| Some(all.first()?.1))
        .collect();
    assert_eq!(
        targets,
        ["https://example.net/a_(b)?c=", "https://www.example.net/", "mailto:bob@example.org"]
    );
    assert!(body(&rendered).contains("&lt;b&gt;&amp;amp; (see <a "));
}

#[test]
fn flowed_lines_are_joined() {
    assert!(body(&text("one \ntwo\n-- \nAlice", TextFormat::Flowed)).contains("one two\n-- \nAlice"));
    assert!(body(&text("on \ne", TextFormat::FlowedDeleteSpace)).contains(">one\n"));
    assert!(body(&text("one \ntwo", TextFormat::Fixed)).contains("one \ntwo"));
}

/// The serialiser needs time quadratic in the escapes of one text or value.
#[test]
fn many_escapes_are_spread_over_text_nodes_and_drop_an_attribute() {
    let moved_out_of_a_table = format!("<table>{}", "&\u{a0}&\u{a0}<tr>".repeat(2500));
    for source in ["&\u{a0}".repeat(5000), moved_out_of_a_table] {
        let rendered = html(&source);
        let escapes = body(&rendered).split('<').map(|text| text.matches('&').count());
        assert_eq!(escapes.clone().sum::<usize>(), 10_000);
        assert!(escapes.max() < Some(1300));
    }
    let image = |escapes: usize| html(&format!("<img alt='{}'>", "&".repeat(escapes))).html;
    assert!(image(256).contains("alt=\"&amp;") && !image(257).contains("alt=\"&amp;"));
}

#[test]
fn huge_and_deeply_nested_mail_is_cut_to_a_bounded_document() {
    let formatting: String = (0..150).map(|n| format!("<b title={n}{}>", "x".repeat(2000))).collect();
    let attributes: String = (0..200_000).map(|n| format!(" a{n}")).collect();
    let sources = [
        "<div>".repeat(500_000),
        "<table><td>".repeat(200_000),
        "<span><div></span>".repeat(100_000),
        format!("<p>{formatting}{}", "<p>x".repeat(100_000)),
        format!("<p{attributes}>x"),
        "&".repeat(3_000_000),
        format!("<style>{}</style>", "a{color:red}".repeat(500_000)),
        format!("<style>{}</style>", "@media all{".repeat(100_000)),
        format!("<p style='width:{}'>", "calc(".repeat(200_000)),
    ];
    for source in sources {
        let rendered = html(&source);
        assert!(rendered.html.len() < 12 << 20, "{} bytes for {}", rendered.html.len(), &source[..30]);
        let mut depth = 0_usize;
        for tag in body(&rendered).split('<').skip(1).filter(|tag| !tag.starts_with("wbr>")) {
            depth = if tag.starts_with('/') { depth.saturating_sub(1) } else { depth + 1 };
            assert!(depth < 512, "too deep: {}", &source[..30]);
        }
    }
    assert!(html(&"<p>x".repeat(100_000)).is_truncated);
    assert!(!html(&"<p>x".repeat(10_000)).is_truncated);
    let rendered = text(&">>>>>>>>>>>> a@b.c\n\n".repeat(200_000), TextFormat::Fixed);
    assert!(rendered.is_truncated && rendered.html.len() < 12 << 20);
}

#[test]
fn mail_that_never_closes_its_inline_elements_is_shown_whole() {
    for (line, separator) in [
        ("<p><font face=\"Arial\">line", "<p>"),
        ("<p><font color=\"#000N\"><b><i>line", "<p>"),
        ("<p><span>line", "<p>"),
        ("<font size=2><p>line</p>", "<p>"),
        ("<font size=2>line<br>", "<br>"),
    ] {
        let lines: String = (100..600).map(|number| line.replace('N', &number.to_string())).collect();
        let rendered = html(&format!("<u>{lines}"));
        let shown = body(&rendered);
        assert!(!rendered.is_truncated, "{line}");
        assert_eq!((shown.matches("line").count(), shown.matches(separator).count()), (500, 500), "{line}");
        assert!(shown.rfind("</u>") > shown.rfind("line"), "the outer formatting is lost: {line}");
    }
}
