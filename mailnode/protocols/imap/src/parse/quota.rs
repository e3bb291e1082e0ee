//! GETQUOTA, GETQUOTAROOT and SETQUOTA. RFC 9208 7.

use super::lexer::{Lexer, Parsed};
use crate::command::QuotaCommand;

pub(super) fn quota(name: &str, lexer: &mut Lexer<'_>) -> Parsed<QuotaCommand> {
    lexer.space()?;
    match name {
        "GETQUOTA" => lexer.text().map(QuotaCommand::Get),
        "GETQUOTAROOT" => lexer.folder().map(QuotaCommand::GetRoot),
        _ => {
            lexer.text()?;
            lexer.space()?;
            lexer.list(|lexer| {
                lexer.atom()?;
                lexer.space()?;
                lexer.number64()
            })?;
            Ok(QuotaCommand::Set)
        }
    }
}
