//! Lists the pages of docs/ to embed: the runbooks, and the pages that they link to. Other pages are left out, so that
//! editing them rebuilds nothing.

use std::{collections::BTreeSet, env, error::Error, fmt::Write as _, fs, path::Path};

const DOCS: &str = "../../../docs";

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed={DOCS}/runbooks");
    let (docs, mut paths) = (Path::new(DOCS), BTreeSet::new());
    let runbooks = fs::read_dir(docs.join("runbooks"));
    for entry in runbooks.map_err(|error| format!("failed to list docs/runbooks: {error}"))? {
        let path = format!("runbooks/{}", entry?.file_name().display());
        if path.ends_with(".md") {
            let text = fs::read_to_string(docs.join(&path))?;
            let links = text.split("](../").skip(1).filter_map(|rest| rest.split([')', '#']).next());
            paths.extend(links.filter(|link| link.ends_with(".md")).map(str::to_owned));
            paths.insert(path);
        }
    }
    let mut list = String::new();
    for path in paths {
        let file = format!("/{DOCS}/{path}");
        writeln!(list, "({path:?}, include_str!(concat!(env!(\"CARGO_MANIFEST_DIR\"), {file:?}))),")?;
    }
    Ok(fs::write(Path::new(&env::var("OUT_DIR")?).join("docs.rs"), format!("&[{list}]"))?)
}
