//! The folders of a mailbox at another server: what they are called here and there, and what they are used for.

use quorumail_message::mutf7;

use super::{
    ImapError,
    account::Session,
    quoted,
    syntax::{self, Listed, Namespaces},
};

/// Folders at most.
const MAX_FOLDERS: usize = 10_000;
/// Uses of folders (RFC 6154) that have a place here.
const SPECIAL: [(&str, &str); 5] = [
    ("\\archive", "Archive"),
    ("\\drafts", "Drafts"),
    ("\\junk", "Junk"),
    ("\\sent", "Sent"),
    ("\\trash", "Trash"),
];
/// Folders that show mail of others (RFC 6154).
const VIEWS: [&str; 3] = ["\\all", "\\flagged", "\\important"];

impl Listed {
    fn has(&self, attribute: &str) -> bool {
        self.attributes.iter().any(|known| known == attribute)
    }

    /// `Sent`, `Drafts`, `Trash`, `Junk` or `Archive`, where the server says that it is used for that.
    pub fn special_use(&self) -> Option<&'static str> {
        SPECIAL.iter().find(|(attribute, _)| self.has(attribute)).map(|(_, name)| *name)
    }

    /// Whether it shows mail of other folders.
    pub fn is_view(&self) -> bool {
        VIEWS.iter().any(|attribute| self.has(attribute))
    }
}

/// Folders of one's own that can be opened.
#[derive(Debug, Clone, Default)]
pub struct Folders {
    /// In the order that the server listed them.
    pub listed: Vec<Listed>,
    /// What the names of all but INBOX begin with.
    prefix: String,
    /// Stands between levels; none: there are no levels.
    delimiter: Option<char>,
}

impl Folders {
    /// `capabilities`: of the session, after it has logged in.
    pub async fn list(session: &mut Session, capabilities: &[String]) -> Result<Self, ImapError> {
        let spaces = match capabilities.iter().any(|known| known == "NAMESPACE") {
            true => session
                .command("NAMESPACE", &[])
                .await?
                .iter()
                .find_map(syntax::namespaces)
                .unwrap_or_default(),
            false => Namespaces::default(),
        };
        let mut listed: Vec<Listed> = Vec::new();
        let own = quoted(&format!("{}*", spaces.own))
            .ok_or(ImapError::Malformed("its namespace prefix is invalid"))?;
        for pattern in ["INBOX".to_owned(), own] {
            let mut take = |response| {
                if let Some(folder) = syntax::listed(&response)
                    && listed.len() < MAX_FOLDERS
                    && listed.iter().all(|known| known.wire != folder.wire)
                {
                    listed.push(folder);
                }
                Ok(())
            };
            session.each(&format!("LIST \"\" {pattern}"), &mut take).await?;
        }
        let delimiter = listed.iter().find_map(|folder| folder.delimiter);
        listed.retain(|folder| {
            let is_others = |prefix: &String| !prefix.is_empty() && folder.wire.starts_with(prefix.as_str());
            !folder.has("\\noselect") && !folder.has("\\nonexistent") && !spaces.others.iter().any(is_others)
        });
        Ok(Self { listed, prefix: spaces.own, delimiter })
    }

    /// The name that a folder gets here: without the prefix of the namespace, with `/` between levels.
    pub fn name_here(&self, folder: &Listed) -> String {
        if folder.name.eq_ignore_ascii_case("INBOX") {
            return "INBOX".to_owned();
        }
        let name = folder.name.strip_prefix(&self.prefix).filter(|rest| !rest.is_empty());
        let name = name.unwrap_or(&folder.name);
        let clean = |level: &str| -> String {
            let level: String =
                level.chars().map(|c| if c == '/' || c.is_control() { '_' } else { c }).collect();
            if level.is_empty() { "_".to_owned() } else { level }
        };
        match folder.delimiter {
            Some(delimiter) => name.split(delimiter).map(clean).collect::<Vec<_>>().join("/"),
            None => clean(name),
        }
    }

    /// The name that a folder of here gets there, as the server writes it.
    pub fn name_there(&self, name: &str) -> String {
        if name == "INBOX" {
            return name.to_owned();
        }
        // Where everything is below INBOX, what is below it here lies beside the others.
        let is_below_inbox = self.prefix.get(..5).is_some_and(|start| start.eq_ignore_ascii_case("INBOX"));
        let below = name.strip_prefix("INBOX/").filter(|_| is_below_inbox);
        let delimiter = self.delimiter.unwrap_or('_');
        // One within a level would begin another.
        let levels = below.unwrap_or(name).split('/').map(|level| level.replace(delimiter, "_"));
        let name = levels.collect::<Vec<_>>().join(delimiter.to_string().as_str());
        format!("{}{}", self.prefix, mutf7::encode(&name))
    }

    /// The folder that the server uses for `Sent`, `Drafts`, `Trash`, `Junk` or `Archive`.
    pub fn used_for(&self, special_use: &str) -> Option<&Listed> {
        self.listed.iter().find(|folder| folder.special_use() == Some(special_use))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn folders(prefix: &str, delimiter: Option<char>) -> Folders {
        Folders { listed: Vec::new(), prefix: prefix.to_owned(), delimiter }
    }

    fn listed(wire: &str, delimiter: Option<char>) -> Listed {
        let name = mutf7::decode(wire).unwrap();
        Listed { attributes: Vec::new(), delimiter, wire: wire.to_owned(), name }
    }

    #[test]
    fn names_lose_the_prefix_of_their_namespace_and_keep_their_levels() {
        let name = |name: &str, delimiter, prefix: &str| {
            folders(prefix, delimiter).name_here(&Listed { name: name.to_owned(), ..listed("", delimiter) })
        };
        assert_eq!(name("inbox", Some('.'), "INBOX."), "INBOX");
        assert_eq!(name("INBOX.Work.2026", Some('.'), "INBOX."), "Work/2026");
        assert_eq!(name("a/b.c", Some('.'), ""), "a_b/c");
        assert_eq!(name("a/b", Some('/'), ""), "a/b");
        assert_eq!(name("a..b", Some('.'), ""), "a/_/b");
        assert_eq!(name("a/b\u{7}", None, ""), "a_b_");
    }

    #[test]
    fn names_are_written_as_the_other_server_has_them() {
        for (prefix, delimiter, name, there) in [
            ("INBOX.", Some('.'), "INBOX", "INBOX"),
            ("INBOX.", Some('.'), "Entwürfe/v1.2", "INBOX.Entw&APw-rfe.v1_2"),
            ("INBOX.", Some('.'), "INBOX/R&D", "INBOX.R&-D"),
            ("", Some('/'), "INBOX/v1.2", "INBOX/v1.2"),
            ("", None, "a/b", "a_b"),
        ] {
            assert_eq!(folders(prefix, delimiter).name_there(name), there);
        }
        for name in ["INBOX", "Work/2026", "Entwürfe", "台北/R&D"] {
            for (prefix, delimiter) in [("INBOX.", Some('.')), ("", Some('/')), ("", Some('\\'))] {
                let folders = folders(prefix, delimiter);
                assert_eq!(folders.name_here(&listed(&folders.name_there(name), delimiter)), name);
            }
        }
    }

    #[test]
    fn folders_are_known_by_what_they_are_used_for() {
        let sent = Listed { attributes: vec!["\\sent".to_owned()], ..listed("Gesendet", Some('/')) };
        let all = Listed { attributes: vec!["\\all".to_owned()], ..listed("All", Some('/')) };
        assert!(all.is_view() && !sent.is_view());
        let folders = Folders { listed: vec![all, sent.clone()], ..Folders::default() };
        assert_eq!(folders.used_for("Sent"), Some(&sent));
        assert_eq!((folders.used_for("Trash"), folders.used_for("")), (None, None));
    }
}
