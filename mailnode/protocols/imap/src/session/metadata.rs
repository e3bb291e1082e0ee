//! GETMETADATA and SETMETADATA. RFC 5464; RFC 6154 4 (`/private/specialuse`).

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;

use super::{Done, Reply, Session};
use crate::{
    Mailbox, Metadata,
    codec::MAX_METADATA_VALUE,
    command::{GetMetadata, SetMetadata},
    response::{self, Out, put},
};

/// Reflects the folder's special use.
const SPECIAL_USE: &str = "/private/specialuse";
/// The server entry that only an administrator may set. RFC 5464 3.2.1.1.
const ADMIN: &str = "/shared/admin";

fn backend(mailbox: &Arc<dyn Mailbox>) -> Result<&dyn Metadata, Reply> {
    mailbox.metadata().ok_or_else(|| Reply::bad("unknown command"))
}

/// RFC 5464 4.3.
pub(super) fn value_too_long() -> Reply {
    Reply::no(&format!("[METADATA MAXSIZE {MAX_METADATA_VALUE}]"), "the value is too long")
}

impl Session {
    pub(super) async fn get_metadata(&mut self, mailbox: Arc<dyn Mailbox>, get: GetMetadata) -> Done {
        let folder = get.folder.as_deref();
        let mut stored = self.ask(backend(&mailbox)?.entries(folder)).await?;
        if let Some(folder) = folder
            && get.entries.iter().any(|asked| is_within(SPECIAL_USE, asked, get.depth))
            && let Some(special_use) = self.ask(mailbox.folder(folder)).await?.special_use
        {
            stored.insert(SPECIAL_USE.to_owned(), super::listing::special_use_attribute(special_use).into());
        }
        let mut found: BTreeMap<String, Option<Bytes>> = BTreeMap::new();
        if get.depth == 0 {
            found.extend(get.entries.iter().map(|name| (name.clone(), None)));
        }
        stored.retain(|name, _| get.entries.iter().any(|asked| is_within(name, asked, get.depth)));
        found.extend(stored.into_iter().map(|(name, value)| (name, Some(value))));
        let len = |value: &Option<Bytes>| value.as_ref().map_or(0, Bytes::len);
        let max_size = get.max_size.map_or(usize::MAX, |size| size as usize);
        let longest = found.values().map(len).max().filter(|longest| *longest > max_size);
        found.retain(|_, value| len(value) <= max_size);
        let _memory = self.shared.backend.memory().try_send(found.values().map(len).sum())?;
        if !found.is_empty() {
            write_entries(&mut self.connection.out, folder.unwrap_or_default(), found);
            self.connection.flush_when_full().await?;
        }
        let code = longest.map(|longest| format!("[METADATA LONGENTRIES {longest}]")).unwrap_or_default();
        Ok(Reply { code, ..Reply::ok("done") })
    }

    pub(super) async fn set_metadata(&mut self, mailbox: Arc<dyn Mailbox>, set: SetMetadata) -> Done {
        let SetMetadata { folder, entries } = set;
        for (name, value) in &entries {
            if value.as_ref().is_some_and(|value| value.len() as u64 > MAX_METADATA_VALUE) {
                return Err(value_too_long().into());
            }
            if folder.is_some() && name == SPECIAL_USE {
                return Err(Reply::no("[USEATTR]", "a special use can be set only with CREATE").into());
            }
            if folder.is_none() && name == ADMIN {
                return Err(Reply::no("[NOPERM]", "this entry is read-only").into());
            }
        }
        if !self.ask(backend(&mailbox)?.set_entries(folder.as_deref(), entries)).await? {
            return Err(
                Reply::no("[METADATA TOOMANY]", "there is no room for more metadata; remove some").into()
            );
        }
        Ok(Reply::ok("done"))
    }
}

/// Whether `name` is `asked`, or at most `depth` levels below it.
fn is_within(name: &str, asked: &str, depth: usize) -> bool {
    let below = |rest: &str| rest.is_empty() || (rest.starts_with('/') && rest.matches('/').count() <= depth);
    name.strip_prefix(asked).is_some_and(below)
}

fn write_entries(out: &mut Out, folder: &str, entries: BTreeMap<String, Option<Bytes>>) {
    out.put(b"* METADATA ");
    response::folder(out, folder);
    for (at, (name, value)) in entries.into_iter().enumerate() {
        out.text(if at == 0 { " (" } else { " " });
        write_entry_name(out, &name);
        out.put(b" ");
        match value {
            Some(value) if value.contains(&0) => {
                put!(out, "~{{{}}}\r\n", value.len());
                out.slice(value);
            }
            value => response::nstring(out, value.as_deref()),
        }
    }
    out.put(b")\r\n");
}

pub(super) fn write_entry_name(out: &mut Out, name: &str) {
    if name.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'/' | b'.' | b'-' | b'_')) {
        out.text(name);
    } else {
        response::string(out, name.as_bytes());
    }
}
