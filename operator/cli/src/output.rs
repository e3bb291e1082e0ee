//! How commands print: a table for people, JSON or YAML for programs. All three are made from the same rows.

use std::io::{self, Write as _};

use clap::ValueEnum;
use comfy_table::{ContentArrangement, Table, presets};
pub(super) use quorumail_desk::units::{bytes, instant, span};
use serde::Serialize;

use crate::Failure;

/// What is printed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Format {
    Table,
    Json,
    Yaml,
}

/// Prints `facts`, or as a table what `table` makes of them.
pub(super) fn print<T: Serialize>(
    format: Format,
    facts: &T,
    table: impl FnOnce(&T) -> String,
) -> Result<(), Failure> {
    let text = match format {
        Format::Table => table(facts),
        Format::Json => serde_json::to_string_pretty(facts).map_err(|e| Failure::Failed(e.to_string()))?,
        Format::Yaml => serde_yaml::to_string(facts).map_err(|e| Failure::Failed(e.to_string()))?,
    };
    line(text.trim_end())
}

/// Prints a line. A reader that went away, as `head` does, is no failure.
pub(super) fn line(text: &str) -> Result<(), Failure> {
    match writeln!(io::stdout().lock(), "{text}") {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            Err(Failure::Failed(format!("failed to print: {error}")))
        }
        _ => Ok(()),
    }
}

/// A table with a header.
pub(super) fn table<const N: usize>(
    header: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    let mut table = Table::new();
    table
        .load_style(presets::NOTHING)
        .set_content_arrangement(ContentArrangement::Disabled)
        .set_header(header);
    for row in rows {
        table.add_row(row);
    }
    table.column_iter_mut().for_each(|column| {
        column.set_padding((0, 2));
    });
    table.lines().map(|line| format!("{}\n", line.trim_end())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_are_aligned_and_have_no_trailing_blanks() {
        let text = table(["ID", "STATE"], [["1".into(), "a long word".into()], ["22".into(), "b".into()]]);
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines.len(), 3, "{text}");
        assert!(lines[0].starts_with("ID"));
        assert_eq!(lines[0].find("STATE"), lines[1].find("a long"));
        assert!(lines.iter().all(|line| line.trim_end() == *line));
    }
}
