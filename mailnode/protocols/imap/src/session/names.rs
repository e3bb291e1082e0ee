//! Folder names: which ones can be created, their Unicode normalization, and OLDNAME. RFC 9051 5.1, 6.3.9.7.

use std::sync::Arc;

use icu_normalizer::ComposingNormalizerBorrowed;

use super::{Reply, Session};
use crate::{
    Failure, Mailbox,
    command::{Command, QuotaCommand},
};

/// Longest folder name in octets of UTF-8.
const MAX_FOLDER_NAME: usize = 512;
/// Most levels of a folder name.
const MAX_LEVELS: usize = 32;

/// The name as a new folder or subscription gets it.
pub(super) fn new_name(name: &str) -> Result<&str, Reply> {
    // RFC 9051 6.3.4: a separator at the end says that there will be folders below.
    let name = name.strip_suffix('/').unwrap_or(name);
    let refuse = |why: &str| Err(Reply::no("[CANNOT]", why));
    if name.len() > MAX_FOLDER_NAME || name.split('/').count() > MAX_LEVELS {
        return refuse(&format!(
            "a folder name may have at most {MAX_FOLDER_NAME} bytes and {MAX_LEVELS} levels"
        ));
    }
    if name.split('/').any(str::is_empty) {
        return refuse("a folder name and each of its levels must not be empty");
    }
    if name.contains(['\u{2028}', '\u{2029}']) {
        return refuse("a folder name must not contain line or paragraph separators");
    }
    Ok(name)
}

fn folder_names(command: &mut Command) -> Vec<&mut String> {
    match command {
        Command::Select { folder, .. }
        | Command::SelectQresync { folder, .. }
        | Command::Create { folder, .. }
        | Command::Delete(folder)
        | Command::Subscribe { folder, .. }
        | Command::Status { folder, .. }
        | Command::Acl { folder, .. }
        | Command::Quota(QuotaCommand::GetRoot(folder))
        | Command::Copy { folder, .. } => vec![folder],
        Command::GetMetadata(get) => get.folder.iter_mut().collect(),
        Command::SetMetadata(set) => set.folder.iter_mut().collect(),
        Command::Rename { from, to } => vec![from, to],
        _ => Vec::new(),
    }
}

impl Session {
    /// Applies [`Session::normalize_name`] to the folder names of a command.
    pub(super) async fn normalize_names(&mut self, mailbox: &Arc<dyn Mailbox>, command: &mut Command) {
        if self.enabled.utf8 {
            for name in folder_names(command) {
                self.normalize_name(mailbox, name).await;
            }
        }
    }

    /// Converts a name to NFC in a UTF-8 session, unless a folder has exactly this name: an IMAP4rev1 client may have
    /// created it.
    pub(super) async fn normalize_name(&mut self, mailbox: &Arc<dyn Mailbox>, name: &mut String) {
        if !self.enabled.utf8 || name.is_ascii() || name.len() > 3 * MAX_FOLDER_NAME {
            return;
        }
        let normal = ComposingNormalizerBorrowed::new_nfc().normalize(name).into_owned();
        if normal != *name && self.ask(mailbox.folder(name)).await == Err(Failure::NonExistent) {
            let given = std::mem::replace(name, normal);
            self.normalized = Some((name.clone(), given));
        }
    }

    /// Tells an IMAP4rev2 client that a folder has another name than the one it used.
    pub(super) fn write_old_name(&mut self, name: &str, old_name: &str) {
        if self.enabled.rev2 {
            self.connection.out.put(b"* LIST () \"/\" ");
            self.put_folder_name(name);
            self.connection.out.put(b" (\"OLDNAME\" (");
            self.put_folder_name(old_name);
            self.connection.out.put(b"))\r\n");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_users_type_are_accepted_unchanged() {
        for name in ["Reports ", "a/ b", "VAT 19%", "*Important*", "DOMAIN\\user", "\"Quotes\"", "v1.2", ".."]
        {
            assert_eq!(new_name(name).unwrap(), name);
        }
        assert_eq!(new_name("Work/2024/").unwrap(), "Work/2024");
    }

    #[test]
    fn names_that_could_not_be_listed_are_refused() {
        let long = "x".repeat(MAX_FOLDER_NAME + 1);
        for name in ["", "/", "a//b", "/a", "a\u{2028}b", &long, &"a/".repeat(40)] {
            assert!(new_name(name).is_err(), "{name:?}");
        }
    }
}
