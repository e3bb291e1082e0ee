//! Joins the modules that the first page needs into the entry point. Over HTTP/1.1 a browser fetches six files at a
//! time, so separate modules would cost about eight round trips.
//!
//! Each module becomes a function that returns its exports, and is otherwise unchanged. This is not a JavaScript
//! parser: it knows named and default imports, and exported functions, classes, constants and defaults, all at the
//! start of a line. Any other `import` or `export` statement, and a cycle of imports, fails the build.

use std::{collections::BTreeSet, fmt::Write as _};

use crate::{Files, Result};

const ENTRY: &str = "app/main.js";
const DECLARATIONS: [&str; 4] = ["function ", "async function ", "class ", "const "];

enum Piece {
    /// `statement` is the original text, `bindings` a destructuring pattern, and `module` a key of [`Files`].
    Import {
        statement: String,
        bindings: String,
        module: String,
    },
    Line(String),
}

/// Replaces the entry point by the bundle, and makes the modules that load on demand import from it. Returns the
/// libraries that the bundle imports.
pub(crate) fn bundle(files: &mut Files) -> Result<BTreeSet<String>> {
    let (mut order, mut libraries) = (Vec::new(), BTreeSet::new());
    visit(files, ENTRY, &mut Vec::new(), &mut order, &mut libraries)?;

    let mut bundle = String::new();
    for library in &libraries {
        writeln!(bundle, "import * as {} from \"../{library}\";", variable(library))?;
    }
    for module in &order {
        let text = files.remove(module).unwrap_or_default();
        bundle.push_str(&wrap(module, &text)?);
    }
    for (module, text) in
        files.iter_mut().filter(|(path, _)| path.starts_with("app/") && path.ends_with(".js"))
    {
        *text = link(module, text, &order)?;
    }
    files.insert(ENTRY.to_owned(), bundle);
    Ok(libraries)
}

/// Adds a module to `order` after those that it imports. `path` holds the modules that led to it.
fn visit(
    files: &Files,
    module: &str,
    path: &mut Vec<String>,
    order: &mut Vec<String>,
    libraries: &mut BTreeSet<String>,
) -> Result<()> {
    let text = files.get(module).ok_or_else(|| format!("{module} does not exist; imported by {path:?}"))?;
    if path.iter().any(|each| each == module) {
        return Err(format!("{module} imports itself through {path:?}").into());
    }
    if !module.starts_with("app/") {
        libraries.insert(module.to_owned());
    } else if !order.iter().any(|each| each == module) {
        path.push(module.to_owned());
        for piece in parse(module, text)? {
            if let Piece::Import { module: imported, .. } = piece {
                visit(files, &imported, path, order, libraries)?;
            }
        }
        order.extend(path.pop());
    }
    Ok(())
}

/// A module as a part of the bundle.
fn wrap(module: &str, text: &str) -> Result<String> {
    let mut code = format!("export const {} = (() => {{\n", variable(module));
    let mut exports = Vec::new();
    for piece in parse(module, text)? {
        match piece {
            Piece::Import { bindings, module, .. } => {
                writeln!(code, "const {bindings} = {};", variable(&module))?
            }
            Piece::Line(line) => {
                let line = strip_export(&line, &mut exports).ok_or_else(|| unsupported(module, &line))?;
                // A dynamic import is relative to the file that contains it.
                let directory = module.rsplit_once('/').map_or("", |(directory, _)| directory);
                let rebase = |line: String, start: &str| {
                    line.replace(&format!("{start}."), &format!("{start}../{directory}/."))
                };
                writeln!(code, "{}", ["import(\"", "import(`"].into_iter().fold(line, rebase))?;
            }
        }
    }
    writeln!(code, "return {{ {} }};\n}})();\n", exports.join(", "))?;
    Ok(code)
}

/// A module that loads on demand, with its imports of `bundled` modules redirected to the bundle.
fn link(module: &str, text: &str, bundled: &[String]) -> Result<String> {
    let entry = format!("{}{ENTRY}", "../".repeat(module.matches('/').count()));
    let mut code = String::new();
    for piece in parse(module, text)? {
        match piece {
            Piece::Import { bindings, module, .. } if bundled.contains(&module) => {
                let name = variable(&module);
                writeln!(code, "import {{ {name} }} from \"{entry}\"; const {bindings} = {name};")?;
            }
            Piece::Import { statement: text, .. } | Piece::Line(text) => writeln!(code, "{text}")?,
        }
    }
    Ok(code)
}

fn parse(module: &str, text: &str) -> Result<Vec<Piece>> {
    let mut pieces = Vec::new();
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        let mut statement = line.to_owned();
        if !line.starts_with("import ") {
            pieces.push(Piece::Line(statement));
            continue;
        }
        while !statement.ends_with(';') {
            statement.push_str(lines.next().ok_or_else(|| unsupported(module, line))?);
        }
        pieces.push(parse_import(module, &statement).ok_or_else(|| unsupported(module, line))?);
    }
    Ok(pieces)
}

fn parse_import(module: &str, statement: &str) -> Option<Piece> {
    let (clause, relative) =
        statement.strip_prefix("import ")?.strip_suffix("\";")?.split_once(" from \"")?;
    let bindings = if clause.starts_with('{') {
        clause.replace(" as ", ": ")
    } else {
        clause.chars().all(is_in_identifier).then(|| format!("{{ default: {clause} }}"))?
    };
    Some(Piece::Import { statement: statement.to_owned(), bindings, module: resolve(module, relative) })
}

/// The line without `export`. Adds what it exports to `exports`, as a member of an object literal.
fn strip_export(line: &str, exports: &mut Vec<String>) -> Option<String> {
    let Some(declaration) = line.strip_prefix("export ") else { return Some(line.to_owned()) };
    if let Some(value) = declaration.strip_prefix("default ") {
        exports.push("default: $default".to_owned());
        return Some(format!("const $default = {value}"));
    }
    let rest = DECLARATIONS.iter().find_map(|keyword| declaration.strip_prefix(keyword))?;
    let name = rest.split(|character| !is_in_identifier(character)).next().filter(|name| !name.is_empty())?;
    exports.push(name.to_owned());
    Some(declaration.to_owned())
}

fn is_in_identifier(character: char) -> bool {
    character.is_ascii_alphanumeric() || character == '_'
}

fn unsupported(module: &str, line: &str) -> String {
    format!("{module}: build/bundle.rs does not support the statement `{line}`")
}

/// The name under which the bundle holds a module's exports.
fn variable(module: &str) -> String {
    format!("${}", module.trim_end_matches(".js").replace('/', "$").replace(['-', '.'], "_"))
}

fn resolve(module: &str, relative: &str) -> String {
    let mut segments: Vec<&str> = module.split('/').collect();
    segments.pop();
    for segment in relative.split('/') {
        match segment {
            "." => {}
            ".." => {
                segments.pop();
            }
            name => segments.push(name),
        }
    }
    segments.join("/")
}
