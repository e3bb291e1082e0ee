//! `quorumail mailbox from-csv`: Mailbox manifests for a list of users. It needs no cluster.

mod sheet;
mod users;

use std::{
    collections::HashMap,
    io::{self, Read},
    path::PathBuf,
};

use clap::Args;
use serde_json::{Value, json};

use self::users::User;
use crate::{
    Failure,
    connect::Target,
    output::{self, Format},
};

const MAX_FILE_BYTES: u64 = 128 << 20;
/// Characters of a resource's name, before a hash.
const MAX_NAME: usize = 200;
const SHOWN_ERRORS: usize = 50;

#[derive(Debug, Args)]
pub(super) struct FromCsvArgs {
    /// The users, as Google Workspace, Microsoft 365 or a spreadsheet exports them; `-` reads standard input.
    file: PathBuf,
    /// Set `delivery: Legacy`, so that new mail keeps going to the old system.
    #[arg(long)]
    legacy: bool,
}

pub(super) fn run(target: &Target, format: Format, args: &FromCsvArgs) -> Result<(), Failure> {
    let failed = |reason: String| Failure::Failed(format!("{}: {reason}", args.file.display()));
    let bytes = args.read().map_err(|error| failed(error.to_string()))?;
    let list = users::read(&bytes).map_err(failed)?;
    if !list.errors.is_empty() {
        list.errors.iter().take(SHOWN_ERRORS).for_each(|error| eprintln!("{error}"));
        return Err(failed(format!("nothing was written; errors to correct: {}", list.errors.len())));
    }
    list.notes.iter().for_each(|note| eprintln!("note: {note}"));
    if list.users.is_empty() {
        return Err(failed("it lists no users".to_owned()));
    }
    let mut uses = HashMap::<String, usize>::new();
    list.users.iter().for_each(|user| *uses.entry(name_of(user)).or_default() += 1);
    let manifests = list.users.iter().map(|user| args.manifest(target, user, uses[&name_of(user)] > 1));
    if matches!(format, Format::Json) {
        let all = json!({"apiVersion": "v1", "kind": "List", "items": manifests.collect::<Vec<_>>()});
        return output::print(format, &all, |_| String::new());
    }
    output::line(
        &manifests.map(|manifest| format!("---{}", yaml(&manifest, ""))).collect::<Vec<_>>().join("\n"),
    )
}

/// Quotes every text, because kubectl reads YAML 1.1, in which a bare `No` is not one.
fn yaml(value: &Value, indent: &str) -> String {
    let Value::Object(fields) = value else { return format!(" {value}") };
    fields
        .iter()
        .map(|(key, value)| format!("\n{indent}{key}:{}", yaml(value, &format!("{indent}  "))))
        .collect()
}

fn name_of(user: &User) -> String {
    let start = user.address.get(..MAX_NAME).unwrap_or(&user.address);
    start
        .split(|c: char| !c.is_ascii_alphanumeric())
        .filter(|word| !word.is_empty())
        .collect::<Vec<_>>()
        .join("-")
}

impl FromCsvArgs {
    fn read(&self) -> io::Result<Vec<u8>> {
        let source: Box<dyn Read> = if self.file.as_os_str() == "-" {
            Box::new(io::stdin())
        } else {
            Box::new(std::fs::File::open(&self.file)?)
        };
        let mut bytes = Vec::new();
        if source.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)? as u64 > MAX_FILE_BYTES {
            return Err(io::Error::other(format!("it is larger than {}", output::bytes(MAX_FILE_BYTES))));
        }
        Ok(bytes)
    }

    fn manifest(&self, target: &Target, user: &User, shares_name: bool) -> Value {
        let mut name = name_of(user);
        if shares_name {
            name += &format!("-{}", &blake3::hash(user.address.as_bytes()).to_hex()[..6]);
        }
        let mut manifest = json!({
            "apiVersion": format!("{}/{}", quorumail_crds::GROUP, quorumail_crds::VERSION),
            "kind": "Mailbox",
            "metadata": {"name": name},
            "spec": user,
        });
        if let Some(namespace) = &target.namespace {
            manifest["metadata"]["namespace"] = json!(namespace);
        }
        if let Some(cluster) = &target.cluster {
            manifest["spec"]["clusterRef"] = json!({"name": cluster});
        }
        if self.legacy {
            manifest["spec"]["delivery"] = json!("Legacy");
        }
        manifest
    }
}
