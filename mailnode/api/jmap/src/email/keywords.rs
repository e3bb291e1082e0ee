//! Validates keywords and converts them to flags. RFC 8621 4.1.1.

use quorumail_access::mailbox::emails::keyword_flag;
use quorumail_store::{Flag, Flags, MAILBOX_DATA_LEVEL, max_keywords};
use serde_json::Value;

use crate::error::SetError;

/// The store's limit. The RFC allows 255.
const MAX_KEYWORD_BYTES: usize = 128;

pub(super) fn to_flag(keyword: &str) -> Result<Flag, SetError> {
    let is_allowed = |byte: u8| byte.is_ascii_graphic() && !b"(){]%*\"\\".contains(&byte);
    if (1..=MAX_KEYWORD_BYTES).contains(&keyword.len()) && keyword.bytes().all(is_allowed) {
        return Ok(keyword_flag(keyword));
    }
    let text = format!(
        "a keyword has 1 to {MAX_KEYWORD_BYTES} ASCII characters other than space and ( ) {{ ] % * \" \\"
    );
    Err(SetError::invalid("keywords", text))
}

/// Reads the property `keywords`.
pub(super) fn to_flags(value: &Value) -> Result<Flags, SetError> {
    let set = value.as_object().filter(|set| set.values().all(|value| *value == true));
    let set = set.ok_or_else(|| SetError::invalid("keywords", "keywords must map each keyword to true"))?;
    let flags = set.keys().map(|keyword| to_flag(keyword)).collect::<Result<Flags, SetError>>()?;
    check_count(&flags)?;
    Ok(flags)
}

pub(super) fn check_count(flags: &Flags) -> Result<(), SetError> {
    let limit = max_keywords(MAILBOX_DATA_LEVEL);
    if flags.iter().filter(|Flag(flag)| !flag.starts_with('\\')).count() > limit {
        return Err(
            SetError::new("tooManyKeywords").describe(format!("an email has at most {limit} keywords"))
        );
    }
    Ok(())
}

/// The flags of a message as [`to_flag`] spells them.
pub(super) fn normalised(flags: &Flags) -> Flags {
    let spelled = |Flag(flag): &Flag| {
        Flag(if flag.starts_with('\\') { flag.clone() } else { flag.to_ascii_lowercase() })
    };
    flags.iter().map(spelled).collect()
}
