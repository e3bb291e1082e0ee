//! `quorumail collection`: the calendars and address books of a mailbox.

use std::{
    fs::{DirBuilder, File},
    io::{BufWriter, Read as _, Write as _},
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
};

use clap::Subcommand;
use quorumail_client::admin::{AdminClient, AdminError};
use quorumail_ical::{
    Component, card,
    files::{self, Export, Format as FileFormat},
};
use quorumail_proto::admin::{
    ExportItemsRequest, ItemChange, ItemCollection, ItemResult, ListCollectionsRequest,
};
use quorumail_transfer::collection::{BATCH_ITEMS, send};
use serde::Serialize;
use serde_json::json;

use crate::{
    Failure,
    connect::Target,
    output::{self, Format},
    progress::Bar,
};

#[derive(Debug, Subcommand)]
pub(super) enum CollectionCommand {
    /// List the calendars and address books of a mailbox.
    List {
        /// Address of the mailbox.
        address: String,
    },
    /// Add the events or contacts of an .ics, .vcf or contact CSV file. Changes no existing item, and invites nobody.
    Import {
        /// Address of the mailbox.
        address: String,
        /// The file.
        file: PathBuf,
        /// Name or id of the calendar or address book, which is created if necessary [default: the default one].
        #[arg(long, value_name = "NAME")]
        into: Option<String>,
    },
    /// Write a calendar to a new .ics file, or an address book to a new .vcf or .csv file.
    Export {
        /// Address of the mailbox.
        address: String,
        /// The file; its extension selects the format.
        file: PathBuf,
        /// Name or id of the calendar or address book [default: the default one].
        #[arg(long, value_name = "NAME")]
        from: Option<String>,
    },
}

#[derive(Default, Serialize)]
struct Imported {
    added: u64,
    existing: u64,
    problems: Vec<String>,
}

pub(super) async fn run(target: &Target, format: Format, command: &CollectionCommand) -> Result<(), Failure> {
    let admin = target.connect().await?;
    match command {
        CollectionCommand::List { address } => {
            let all = list(&admin, address).await?;
            let kind = |one: &ItemCollection| if one.is_address_book { "contacts" } else { "calendar" };
            let listed: Vec<_> = all.iter().map(|one| json!({"kind": kind(one), "id": one.id, "name": one.name, "items": one.items, "bytes": one.bytes})).collect();
            let rows = all.iter().map(|one| {
                [
                    kind(one).to_owned(),
                    one.name.clone(),
                    one.items.to_string(),
                    output::bytes(one.bytes),
                    one.id.clone(),
                ]
            });
            output::print(format, &listed, |_| output::table(["KIND", "NAME", "ITEMS", "SIZE", "ID"], rows))
        }
        CollectionCommand::Import { address, file, into } => {
            let imported = import(&admin, address, file, into.as_deref()).await?;
            output::print(format, &imported, |Imported { added, existing, problems }| {
                let lines = problems
                    .iter()
                    .map(|problem| format!("\nnot imported: {}", problem.replace(char::is_control, " ")));
                format!("added {added}, already there {existing}{}", lines.collect::<String>())
            })?;
            match imported.problems.len() {
                0 => Ok(()),
                count => Err(Failure::Failed(format!("{count} of the items were not imported"))),
            }
        }
        CollectionCommand::Export { address, file, from } => {
            let items = export(&admin, address, file, from.as_deref()).await?;
            output::print(format, &json!({"items": items}), |_| {
                format!("wrote {items} items to {}", file.display())
            })
        }
    }
}

async fn list(admin: &AdminClient, address: &str) -> Result<Vec<ItemCollection>, AdminError> {
    Ok(admin.list_collections(ListCollectionsRequest { mailbox: address.to_owned() }).await?.collections)
}

/// Without a name, the default collection, which is listed first.
async fn find(
    admin: &AdminClient,
    address: &str,
    is_address_book: bool,
    name: Option<&str>,
) -> Result<Option<ItemCollection>, AdminError> {
    let mut all = list(admin, address).await?;
    all.retain(|one| one.is_address_book == is_address_book);
    all.sort_by_key(|one| name.is_some_and(|name| one.id != name));
    Ok(all.into_iter().find(|one| name.is_none_or(|name| one.id == name || one.name == name)))
}

async fn import(
    admin: &AdminClient,
    address: &str,
    path: &Path,
    into: Option<&str>,
) -> Result<Imported, Failure> {
    let failed = |error: &dyn std::fmt::Display| Failure::Failed(format!("{}: {error}", path.display()));
    let mut content = Vec::new();
    File::open(path)
        .and_then(|file| file.take(files::MAX_FILE_BYTES as u64 + 1).read_to_end(&mut content))
        .map_err(|error| failed(&error))?;
    let items = files::split(&content).map_err(|error| failed(&error))?;
    let (total, mut done, bar, mut imported) =
        (items.calendars.len() + items.cards.len(), 0, Bar::counting(), Imported::default());
    for (is_address_book, items) in
        [(false, items.calendars), (true, items.cards)].into_iter().filter(|(_, items)| !items.is_empty())
    {
        let name = into.unwrap_or_default().to_owned();
        let new = ItemCollection {
            is_address_book,
            id: quorumail_ical::fingerprint(&name),
            name,
            ..ItemCollection::default()
        };
        let collection = find(admin, address, is_address_book, into).await?.unwrap_or(new);
        for items in items.chunks(BATCH_ITEMS) {
            let changes: Vec<_> = items
                .iter()
                .map(|item| ItemChange { content: item.to_string(), ..ItemChange::default() })
                .collect();
            for (result, item) in send(admin, address, &collection, &changes).await?.into_iter().zip(items) {
                match result {
                    ItemResult { is_changed: true, .. } => imported.added += 1,
                    ItemResult { problem, .. } if problem.is_empty() => imported.existing += 1,
                    ItemResult { problem, .. } => {
                        imported.problems.push(format!("{:.100}: {problem}", title(item)))
                    }
                }
            }
            done += items.len();
            bar.set(done as u64, total as u64, String::new());
        }
    }
    bar.clear();
    Ok(imported)
}

fn title(item: &Component) -> String {
    item.entries().next().map_or_else(|| card::display_name(item), |entry| entry.text("SUMMARY"))
}

async fn export(admin: &AdminClient, address: &str, path: &Path, from: Option<&str>) -> Result<u64, Failure> {
    let format = match path.extension().map(|extension| extension.to_string_lossy().to_lowercase()).as_deref()
    {
        Some("ics") => FileFormat::Ics,
        Some("vcf") => FileFormat::Vcf,
        Some("csv") => FileFormat::Csv,
        _ => return Err(Failure::Usage("the name of the file must end with .ics, .vcf or .csv".to_owned())),
    };
    let collection = find(admin, address, format != FileFormat::Ics, from).await?;
    let collection = collection.ok_or_else(|| {
        Failure::Failed(format!("{address} has no such collection; see `quorumail collection list`"))
    })?;
    write(admin, address, &collection, format, path).await
}

/// Writes each collection that has items into a new file of `dir`, or in place of the file of an earlier call.
pub(super) async fn export_all(admin: &AdminClient, address: &str, dir: &Path) -> Result<(), Failure> {
    let mut all = match list(admin, address).await {
        Err(AdminError::Refused { code: tonic::Code::Unimplemented, .. }) => Vec::new(),
        listed => listed?,
    };
    all.retain(|collection| collection.items > 0);
    let failed = |error: std::io::Error| Failure::Failed(format!("{}: {error}", dir.display()));
    for collection in &all {
        DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(failed)?;
        let (format, extension) =
            if collection.is_address_book { (FileFormat::Vcf, "vcf") } else { (FileFormat::Ics, "ics") };
        // Names need not be unique.
        let id = quorumail_ical::fingerprint(&collection.id);
        let name = collection.name.replace(|c: char| !c.is_alphanumeric(), "_");
        let path = dir.join(format!("{name:.50}-{id:.8}.{extension}"));
        let partial = path.with_extension(format!("{:08x}.partial", rand::random::<u32>()));
        let items = write(admin, address, collection, format, &partial).await?;
        std::fs::rename(partial, &path).and_then(|()| File::open(dir)?.sync_all()).map_err(failed)?;
        eprintln!("wrote {items} items to {}", path.display());
    }
    Ok(())
}

async fn write(
    admin: &AdminClient,
    address: &str,
    collection: &ItemCollection,
    format: FileFormat,
    path: &Path,
) -> Result<u64, Failure> {
    let failed = |error: &dyn std::fmt::Display| Failure::Failed(format!("{}: {error}", path.display()));
    let mut file = BufWriter::new(
        File::options()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(path)
            .map_err(|error| failed(&error))?,
    );
    let (mut export, mut text) = Export::start(format, &collection.name);
    let (mut after, mut count, bar) = (None, 0, Bar::counting());
    let written = async {
        loop {
            let request = ExportItemsRequest {
                mailbox: address.to_owned(),
                collection: Some(collection.clone()),
                after: after.take(),
            };
            let page = admin.export_items(request).await?;
            for content in &page.contents {
                text += &export.item(content).map_err(|error| failed(&error))?;
            }
            (after, count) = (page.next, count + page.contents.len() as u64);
            text += if after.is_none() { export.end() } else { "" };
            file.write_all(std::mem::take(&mut text).as_bytes()).map_err(|error| failed(&error))?;
            bar.set(count, collection.items, String::new());
            if after.is_none() {
                return file
                    .flush()
                    .and_then(|()| file.get_ref().sync_all())
                    .map(|()| count)
                    .map_err(|error| failed(&error));
            }
        }
    };
    // A part of a file would pass for the whole.
    let result = written.await.inspect_err(|_| drop(std::fs::remove_file(path)));
    bar.clear();
    result
}
