//! Texts that staff start a reply from.

use super::input;
use crate::{
    Desk, DeskError,
    audit::{self, Entry},
    records::{Batch, Scan, Versioned},
};

/// Followed by the title.
const PREFIX: &str = "ticket-reply/";
const MAX_REPLIES: usize = 100;
const MAX_TITLE_CHARS: usize = 80;

/// The titles in order, with their texts.
pub async fn list(desk: &Desk) -> Result<Vec<(String, Versioned<String>)>, DeskError> {
    let found = desk.records().scan(Scan::prefix(PREFIX)).await?;
    Ok(found.into_iter().map(|(key, text)| (key[PREFIX.len()..].to_owned(), text)).collect())
}

/// Saves a reply, or deletes it if `text` is `None`. `seen` is the version that the actor has edited.
pub async fn save(
    desk: &Desk,
    actor: &str,
    title: &str,
    text: Option<&str>,
    seen: Option<u64>,
) -> Result<(), DeskError> {
    let title = input::required(input::line("title", title, MAX_TITLE_CHARS)?, "Enter a title.")?;
    if seen.is_none() && desk.records().count(PREFIX).await? >= MAX_REPLIES as u64 {
        return input::invalid(format!("There are {MAX_REPLIES} saved replies. Delete one first."));
    }
    let (key, mut batch) = (format!("{PREFIX}{title}"), Batch::new());
    batch.expect(&key, seen);
    match text {
        Some(text) => batch.put(key, &input::required(input::message(text)?, "Enter the text.")?),
        None => batch.delete(key),
    };
    audit::record(
        &mut batch,
        Entry::new(actor, if text.is_some() { "reply.save" } else { "reply.delete" }, title),
    );
    match desk.records().commit(batch).await {
        Err(DeskError::Conflict(_)) => {
            input::invalid("Another text has this title by now, as the list shows. Save again to replace it.")
        }
        result => result,
    }
}
