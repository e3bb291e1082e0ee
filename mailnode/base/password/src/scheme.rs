//! Distinguishes literal passwords from hashes.

use crate::{Hash, HashError, SchemeName, hash};

/// Dovecot's names for a literal password.
const PLAIN: [&str; 3] = ["PLAIN", "CLEAR", "CLEARTEXT"];
/// Dovecot's names for hashes that identify their own algorithm, as in crypt(5).
const CRYPT: [&str; 10] = [
    "CRYPT",
    "DES-CRYPT",
    "MD5",
    "MD5-CRYPT",
    "SHA256-CRYPT",
    "SHA512-CRYPT",
    "BLF-CRYPT",
    "ARGON2",
    "ARGON2I",
    "ARGON2ID",
];
/// An unknown scheme has at least this many characters of hash; fewer suggest a password with punctuation.
const MIN_UNKNOWN_HASH: usize = 16;

/// What a user supplied as a password.
#[derive(Clone, PartialEq, Eq)]
pub enum Value<'a> {
    /// The password itself, without `{PLAIN}`; may be empty.
    Literal(&'a str),
    /// A hash in the form that [`Hash::parse`] reads. A crypt(5) hash loses its Dovecot prefix, which earlier mailnodes
    /// do not understand.
    Hash(String),
}

/// Decides whether `text` is a password or a hash.
///
/// # Errors
/// If it looks like a hash that cannot be verified. It must then not be used as a password either.
pub fn classify(text: &str) -> Result<Value<'_>, HashError> {
    if let Some((name, literal)) = dovecot_prefix(text.trim_start())
        && PLAIN.iter().any(|plain| plain.eq_ignore_ascii_case(name))
        && (!literal.is_empty() || is_upper_case(name))
    {
        return Ok(Value::Literal(literal));
    }
    let trimmed = text.trim();
    if let Some(stored) = stored_form(trimmed) {
        let stored = stored?;
        Hash::parse(&stored)?.check_complete()?;
        return Ok(Value::Hash(stored));
    }
    let unlocked = trimmed.trim_start_matches(['!', '*']);
    if unlocked != trimmed && ((unlocked.is_empty() && trimmed.len() <= 2) || stored_form(unlocked).is_some())
    {
        return Err(HashError::Locked);
    }
    let mut fields = trimmed.split([':', '"', '\'']);
    if fields.any(|field| field.len() >= MIN_UNKNOWN_HASH && stored_form(field.trim()).is_some()) {
        return Err(HashError::Embedded);
    }
    Ok(Value::Literal(text))
}

/// `None` if `text` does not look like a hash.
fn stored_form(text: &str) -> Option<Result<String, HashError>> {
    let Some((name, rest)) = dovecot_prefix(text) else { return modular_crypt(text) };
    let upper = name.to_ascii_uppercase();
    let unsupported = || Err(HashError::Unsupported(SchemeName::new(&format!("{{{name}}}"))));
    if let Some(scheme) = CRYPT.into_iter().find(|scheme| *scheme == upper) {
        return Some(match modular_crypt(rest) {
            Some(stored) => stored,
            None if matches!(scheme, "CRYPT" | "DES-CRYPT") => Ok(format!("{}{rest}", hash::DES_PREFIX)),
            // Without `$1$`, this name stands for a digest.
            None if scheme == "MD5" => unsupported(),
            None => Err(HashError::Malformed(scheme)),
        });
    }
    if hash::is_digest_scheme(&upper) {
        return Some(Ok(format!("{{{upper}}}{rest}")));
    }
    let is_scheme = rest.len() >= MIN_UNKNOWN_HASH || (is_upper_case(name) && !rest.is_empty());
    is_scheme.then(unsupported)
}

/// `$id$...` as in crypt(5), and the `id$...` of Django.
fn modular_crypt(text: &str) -> Option<Result<String, HashError>> {
    if hash::has_crypt_prefix(text) {
        return Some(Ok(text.to_owned()));
    }
    let start = usize::from(text.starts_with('$'));
    let (id, rest) = text[start..].split_once(['$', ','])?;
    let last = rest.rsplit('$').next()?;
    let is_encoded = last.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"./+=-_".contains(&byte));
    let is_scheme = match start {
        0 => {
            rest.contains('$')
                && ["pbkdf2", "bcrypt", "argon2", "scrypt", "sha1", "md5"]
                    .iter()
                    .any(|known| id.starts_with(known))
        }
        _ => is_name(id) && (rest.contains('$') || ["P", "H", "S"].contains(&id)),
    };
    (is_scheme && is_encoded && last.len() >= MIN_UNKNOWN_HASH)
        .then(|| Err(HashError::Unsupported(SchemeName::new(&format!("{}{id}$", &text[..start])))))
}

/// Splits `{SCHEME}rest`.
pub(crate) fn dovecot_prefix(text: &str) -> Option<(&str, &str)> {
    text.strip_prefix('{')?.split_once('}').filter(|(name, _)| is_name(name))
}

fn is_name(name: &str) -> bool {
    (1..=SchemeName::CAPACITY - 2).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
}

fn is_upper_case(name: &str) -> bool {
    name.starts_with(|first: char| first.is_ascii_uppercase()) && !name.contains(char::is_lowercase)
}
