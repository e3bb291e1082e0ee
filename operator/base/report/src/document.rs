//! Renders every report, for the CLI, the console and mail: as Markdown, plain text or HTML.

use std::fmt::Write as _;

use askama::Template;

/// Points of a chart in Markdown.
const SPARKS: usize = 42;
/// Size of a chart in HTML.
const WIDTH: f64 = 720.0;
const HEIGHT: f64 = 120.0;

/// Whether something is well.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Tick {
    /// It is.
    Yes,
    /// It is not.
    No,
    /// Nobody can tell: never shown as well.
    Unknown,
}

/// A chart of values from oldest to newest; a gap where nothing is known.
#[derive(Debug, Clone, PartialEq)]
pub struct Chart {
    /// What is shown, with its unit.
    pub title: String,
    /// So many in equal distance.
    pub values: Vec<Option<f64>>,
    /// The lowest and the highest value in words.
    pub range: (String, String),
}

/// A part of a section.
#[derive(Debug, Clone, PartialEq)]
pub enum Block {
    /// A sentence.
    Text(String),
    /// A header and rows.
    Table(Vec<String>, Vec<Vec<String>>),
    /// A chart.
    Chart(Chart),
    /// What is checked, whether it is well, and what was found.
    Ticks(Vec<(Tick, String, String)>),
}

/// A heading and what stands under it.
#[derive(Debug, Clone, PartialEq)]
pub struct Section {
    /// Heading.
    pub title: String,
    /// In this order.
    pub blocks: Vec<Block>,
}

/// A report.
#[derive(Debug, Clone, PartialEq)]
pub struct Document {
    /// Heading.
    pub title: String,
    /// Of which time, and of what.
    pub subtitle: String,
    /// In this order.
    pub sections: Vec<Section>,
}

/// As Markdown.
pub fn markdown(document: &Document) -> String {
    let plain = |text: &str| text.replace('|', "\\|").replace(['\n', '\r'], " ").replace('<', "&lt;");
    let mut out = format!("# {}\n\n{}\n", plain(&document.title), plain(&document.subtitle));
    for section in &document.sections {
        let _ = write!(out, "\n## {}\n", plain(&section.title));
        for block in &section.blocks {
            out.push('\n');
            match block {
                Block::Text(text) => out += &format!("{}\n", plain(text)),
                Block::Table(header, rows) => {
                    let line = |cells: &[String]| {
                        let cells: Vec<_> = cells.iter().map(|cell| plain(cell)).collect();
                        format!("| {} |\n", cells.join(" | "))
                    };
                    out += &line(header);
                    out += &format!("|{}\n", "---|".repeat(header.len()));
                    rows.iter().for_each(|row| out += &line(row));
                }
                Block::Chart(chart) => {
                    let (low, high) = &chart.range;
                    let sparks = sparks(&chart.values);
                    out +=
                        &format!("{}: `{sparks}` {} to {}\n", plain(&chart.title), plain(low), plain(high));
                }
                Block::Ticks(ticks) => {
                    for (tick, what, found) in ticks {
                        let mark = match tick {
                            Tick::Yes => "[x]",
                            Tick::No => "[ ] **failed:**",
                            Tick::Unknown => "[ ] **unknown:**",
                        };
                        out += &format!("- {mark} {}: {}\n", plain(what), plain(found));
                    }
                }
            }
        }
    }
    out
}

/// The lowest and the highest of the values that are known.
fn bounds(values: &[Option<f64>]) -> Option<(f64, f64)> {
    let known = || values.iter().flatten().copied();
    let (low, high) = (known().fold(f64::INFINITY, f64::min), known().fold(f64::NEG_INFINITY, f64::max));
    (low <= high).then_some((low, high))
}

fn sparks(values: &[Option<f64>]) -> String {
    const BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
    let Some((low, high)) = bounds(values) else { return "unknown".to_owned() };
    let wide = values.len().div_ceil(SPARKS).max(1);
    let one = |part: &[Option<f64>]| match bounds(part) {
        None => ' ',
        // The lowest of a part is what one wants to see of an uptime, the highest of a queue; both ends are in words beside it.
        Some((a, b)) => {
            let middle = (a + b) / 2.0;
            let share = if high > low { (middle - low) / (high - low) } else { 0.0 };
            BARS[((share * 7.0).round() as usize).min(7)]
        }
    };
    values.chunks(wide).map(one).collect()
}

/// As the body of a mail.
pub fn plain_text(document: &Document) -> String {
    let mut lines = vec![document.title.clone(), document.subtitle.clone()];
    for section in &document.sections {
        lines.extend([String::new(), section.title.clone(), "-".repeat(section.title.len())]);
        for block in &section.blocks {
            match block {
                Block::Text(text) => lines.push(text.clone()),
                Block::Table(header, rows) => lines.extend(rows.iter().map(|row| plain_row(header, row))),
                Block::Ticks(ticks) => lines.extend(ticks.iter().map(|(tick, name, found)| {
                    format!("{name}: {found}{}", if *tick == Tick::No { " - MISSED" } else { "" })
                })),
                Block::Chart(_) => {}
            }
        }
    }
    lines.iter().map(|line| line.replace(char::is_control, " ") + "\n").collect()
}

/// The first cell, and then the others; with their headings if there are several.
fn plain_row(header: &[String], row: &[String]) -> String {
    let cells = header.iter().zip(row).skip(1).map(|(heading, cell)| match row.len() {
        2 => cell.clone(),
        _ => format!("{} {cell}", heading.to_lowercase()),
    });
    format!("* {}: {}", row.first().map_or("", String::as_str), cells.collect::<Vec<_>>().join("; "))
}

#[derive(Template)]
#[template(path = "document.html")]
struct DocumentHtml<'a> {
    document: &'a Document,
}

#[derive(Template)]
#[template(path = "block.html")]
struct BlockHtml<'a> {
    part: &'a Block,
    label: &'a str,
}

/// As one HTML page: no script, nothing from elsewhere.
pub fn html(document: &Document) -> String {
    // The page may be printed to a terminal.
    format!("{}\n", DocumentHtml { document }).replace(|c: char| c.is_control() && c != '\n', " ")
}

impl Block {
    /// As a fragment of an HTML page. `label` names a table for screen readers.
    pub fn html(&self, label: &str) -> String {
        BlockHtml { part: self, label }.to_string()
    }
}

/// The SVG path of a chart, with gaps where no value is known; `None` if none is.
fn svg_path(chart: &Chart) -> Option<String> {
    let (bottom, top) = bounds(&chart.values)?;
    let across = WIDTH / (chart.values.len().saturating_sub(1).max(1)) as f64;
    let span = if top > bottom { top - bottom } else { 1.0 };
    let mut path = String::new();
    let mut pen_is_down = false;
    for (index, value) in chart.values.iter().enumerate() {
        let Some(value) = value else {
            pen_is_down = false;
            continue;
        };
        let (x, y) = (index as f64 * across, HEIGHT - (value - bottom) / span * HEIGHT);
        // A dot of no length, with round ends, for a value between two gaps.
        let _ = match pen_is_down {
            true => write!(path, "L{x:.1} {y:.1}"),
            false => write!(path, "M{x:.1} {y:.1}h0"),
        };
        pen_is_down = true;
    }
    Some(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn document() -> Document {
        let chart = Chart {
            title: "Uptime".to_owned(),
            values: vec![Some(1.0), None, Some(0.5), Some(1.0)],
            range: ("50 %".to_owned(), "100 %".to_owned()),
        };
        let blocks = vec![
            Block::Text("All is <b>well</b> & good".to_owned()),
            Block::Table(vec!["A".to_owned(), "B|C".to_owned()], vec![vec!["1".to_owned(), "2".to_owned()]]),
            Block::Chart(chart),
            Block::Ticks(vec![
                (Tick::Yes, "local queue".to_owned(), "empty".to_owned()),
                (Tick::No, "bad queue".to_owned(), "3 wait".to_owned()),
                (Tick::Unknown, "log".to_owned(), "not read".to_owned()),
            ]),
        ];
        Document {
            title: "Mail \"service\"".to_owned(),
            subtitle: "one week".to_owned(),
            sections: vec![Section { title: "Uptime".to_owned(), blocks }],
        }
    }

    #[test]
    fn markdown_is_as_it_should_be() {
        let expected = "# Mail \"service\"\n\none week\n\n## Uptime\n\nAll is &lt;b>well&lt;/b> & good\n\n| A | B\\|C |\n|---|---|\n| 1 | 2 |\n\n\
            Uptime: `█ ▁█` 50 % to 100 %\n\n- [x] local queue: empty\n- [ ] **failed:** bad queue: 3 wait\n- [ ] **unknown:** log: not read\n";
        assert_eq!(markdown(&document()), expected);
    }

    #[test]
    fn html_is_escaped_and_needs_nothing_else() {
        let page = html(&document());
        for expected in [
            "<title>Mail &#34;service&#34;</title>",
            "<p>All is &#60;b&#62;well&#60;/b&#62; &#38; good</p>",
            "<tr><th>A</th><th>B|C</th></tr></thead>\n<tbody>\n<tr><td>1</td><td>2</td></tr>",
            "<path d=\"M0.0 0.0h0M480.0 120.0h0L720.0 0.0\"",
            "<li class=\"yes\">✓ local queue: empty</li>",
            "<li class=\"no\">✗ failed: bad queue: 3 wait</li>",
            "<li class=\"unknown\">? unknown: log: not read</li>",
        ] {
            assert!(page.contains(expected), "{expected} is not in\n{page}");
        }
        assert!(!page.contains("<script") && !page.contains("http:"), "{page}");
        let page = html(&Document { subtitle: "a'b\u{7}<>".to_owned(), ..document() });
        assert!(page.contains("<p>a&#39;b &#60;&#62;</p>"), "{page}");
    }

    #[test]
    fn what_is_not_known_is_never_shown_as_a_value() {
        let chart =
            Chart { title: "Uptime".to_owned(), values: vec![None, None], range: ("-".into(), "-".into()) };
        assert_eq!(Block::Chart(chart.clone()).html(""), "<p>Uptime: unknown</p>");
        assert_eq!(sparks(&chart.values), "unknown");
        assert_eq!(sparks(&[Some(1.0), Some(1.0)]), "▁▁");
    }
}
