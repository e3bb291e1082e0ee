//! SETACL, DELETEACL, GETACL, LISTRIGHTS and MYRIGHTS. RFC 4314 7.

use super::lexer::{Lexer, ParseError, Parsed};
use crate::{
    ALL_RIGHTS, FlagChange,
    command::{AclCommand, Command, VIRTUAL_RIGHTS},
};

/// Longest identifier in octets; more than any address has.
const MAX_IDENTIFIER: usize = 512;

/// The arguments of the command `name`, with the space before them.
pub(super) fn acl(lexer: &mut Lexer<'_>, name: &str) -> Parsed<Command> {
    lexer.space()?;
    let folder = lexer.folder()?;
    let command = match name {
        "SETACL" => {
            let identifier = identifier(lexer)?;
            lexer.space()?;
            let (change, rights) = rights(&lexer.text()?)?;
            AclCommand::Set { identifier, change, rights }
        }
        "DELETEACL" => AclCommand::Delete(identifier(lexer)?),
        "LISTRIGHTS" => AclCommand::ListRights(identifier(lexer)?),
        "GETACL" => AclCommand::Get,
        _ => AclCommand::MyRights,
    };
    Ok(Command::Acl { folder, command })
}

fn identifier(lexer: &mut Lexer<'_>) -> Parsed<String> {
    lexer.space()?;
    let identifier = lexer.text()?;
    if identifier.is_empty() || identifier.len() > MAX_IDENTIFIER {
        return Err(ParseError("the identifier is empty or too long"));
    }
    Ok(identifier)
}

/// RFC 4314 3.1: an unknown right is an error, and is not ignored.
fn rights(text: &str) -> Parsed<(FlagChange, String)> {
    let (change, letters) = match text.split_at_checked(1) {
        Some(("+", letters)) => (FlagChange::Add, letters),
        Some(("-", letters)) => (FlagChange::Remove, letters),
        _ => (FlagChange::Replace, text),
    };
    let is_known =
        |letter: char| ALL_RIGHTS.contains(letter) || VIRTUAL_RIGHTS.iter().any(|(name, _)| *name == letter);
    if !letters.chars().all(is_known) {
        return Err(ParseError("unknown right; use the letters lrswipkxtea"));
    }
    let is_meant = |right: &char| {
        letters.contains(*right)
            || VIRTUAL_RIGHTS
                .iter()
                .any(|(name, members)| members.contains(*right) && letters.contains(*name))
    };
    Ok((change, ALL_RIGHTS.chars().filter(is_meant).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rights_of_rfc_2086_are_expanded_and_unknown_ones_refused() {
        let parsed = |text| rights(text).ok();
        assert_eq!(parsed("rld"), Some((FlagChange::Replace, "lrte".to_owned())));
        assert_eq!(parsed("+cc"), Some((FlagChange::Add, "kx".to_owned())));
        assert_eq!(parsed(""), Some((FlagChange::Replace, String::new())));
        assert_eq!([parsed("lR"), parsed("l-r"), parsed("é"), parsed("1")], [None, None, None, None]);
    }
}
