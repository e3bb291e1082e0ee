//! The ACL commands, NAMESPACE, and the rights that SELECT and LIST report. RFC 4314, RFC 8440, RFC 2342.

use std::sync::Arc;

use super::{Done, Reply, Session};
use crate::{
    ALL_RIGHTS, FlagChange, Folder, Mailbox, SHARED_NAMESPACE, USERS_NAMESPACE,
    command::{AclCommand, VIRTUAL_RIGHTS},
    parse::SYSTEM_FLAGS,
    response::{self, put},
    view::View,
};

impl Session {
    pub(super) async fn acl(&mut self, mailbox: Arc<dyn Mailbox>, folder: &str, command: AclCommand) -> Done {
        let acl = mailbox.acl().ok_or_else(|| Reply::no("[CANNOT]", "ACLs are not supported"))?;
        match command {
            AclCommand::Set { identifier, change, rights } => {
                self.ask(acl.set(folder, &identifier, change, &rights)).await?;
            }
            AclCommand::Delete(identifier) => {
                self.ask(acl.set(folder, &identifier, FlagChange::Replace, "")).await?;
            }
            AclCommand::MyRights => {
                let rights = self.ask(acl.my_rights(folder)).await?;
                self.write_rights("MYRIGHTS", folder, [with_virtual(&rights)]);
            }
            AclCommand::Get => {
                let entries = self.ask(acl.entries(folder)).await?;
                let words = entries.into_iter().flat_map(|(who, rights)| [who, with_virtual(&rights)]);
                self.write_rights("ACL", folder, words);
            }
            AclCommand::ListRights(identifier) => {
                let fixed = with_virtual(&self.ask(acl.fixed_rights(folder, &identifier)).await?);
                // RFC 4314 3.7: each of the others can be granted on its own.
                let all = with_virtual(ALL_RIGHTS);
                let optional = all.chars().filter(|right| !fixed.contains(*right)).map(String::from);
                let words = [identifier, fixed.clone()].into_iter().chain(optional);
                self.write_rights("LISTRIGHTS", folder, words);
            }
        }
        Ok(Reply::ok("done"))
    }

    /// RFC 2342 5: a personal namespace without a prefix, other users' folders, and the archives of mailing lists.
    pub(super) fn namespace(&mut self, mailbox: &Arc<dyn Mailbox>) -> Reply {
        let out = &mut self.connection.out;
        out.put(b"* NAMESPACE ((\"\" \"/\")) ");
        match mailbox.acl() {
            Some(_) => put!(out, "((\"{USERS_NAMESPACE}\" \"/\"))"),
            None => out.put(b"NIL"),
        }
        put!(out, " ((\"{SHARED_NAMESPACE}\" \"/\"))\r\n");
        Reply::ok("done")
    }

    /// RFC 8440 3: follows the folder's LIST response.
    pub(super) fn write_my_rights(&mut self, mailbox: &Arc<dyn Mailbox>, folder: &Folder) {
        self.write_rights("MYRIGHTS", &folder.name, [with_virtual(&rights_on(mailbox, folder))]);
    }

    fn write_rights(&mut self, name: &str, folder: &str, words: impl IntoIterator<Item = String>) {
        put!(&mut self.connection.out, "* {name} ");
        self.put_folder_name(folder);
        let out = &mut self.connection.out;
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"@.-_+".contains(&byte);
        for word in words {
            out.put(b" ");
            if !word.is_empty() && word.bytes().all(is_plain) && !word.eq_ignore_ascii_case("NIL") {
                out.text(&word);
            } else {
                response::string(out, word.as_bytes());
            }
        }
        out.put(b"\r\n");
    }
}

/// The user's rights on a folder; all of them with a backend that has no ACLs.
pub(super) fn rights_on(mailbox: &Arc<dyn Mailbox>, folder: &Folder) -> String {
    mailbox.acl().map_or_else(|| ALL_RIGHTS.to_owned(), |acl| acl.rights_on(folder))
}

/// The content of PERMANENTFLAGS: the flags that the user may change. RFC 4314 5.1.1.
pub(super) fn permanent_flags(mailbox: &Arc<dyn Mailbox>, view: &View) -> String {
    if view.read_only {
        return String::new();
    }
    let rights = rights_on(mailbox, &view.folder);
    let mut flags: Vec<&str> = SYSTEM_FLAGS.to_vec();
    flags.extend(view.keywords().iter().map(String::as_str));
    flags.push("\\*");
    flags.retain(|flag| {
        rights.contains(match *flag {
            "\\Seen" => 's',
            "\\Deleted" => 't',
            _ => 'w',
        })
    });
    flags.join(" ")
}

/// RFC 4314 2.1.1: `c` and `d` are reported with any right that they stand for.
fn with_virtual(rights: &str) -> String {
    let implied =
        VIRTUAL_RIGHTS.iter().filter(|(_, members)| rights.contains(|right| members.contains(right)));
    rights.chars().chain(implied.map(|(name, _)| *name)).collect()
}
