//! Recognizes values that a GitOps tool should have decrypted or replaced before they reached a Secret.
//!
//! Everybody who can read the Git repository knows such a value, and its owner does not, so it is no credential. Each
//! pattern is narrow enough that no user would choose a password that matches it.

use std::{
    collections::BTreeMap,
    io,
    path::Path,
    sync::{Mutex, PoisonError},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};

/// The most values that [`or_last_good`] remembers.
const MAX_REMEMBERED: usize = 4096;
/// A larger value is not remembered. The JSON key of a Google service account has 2.4 KB.
const MAX_REMEMBERED_BYTES: usize = 16 << 10;
/// The words that distinguish the placeholder `<db-password>` from a password in angle brackets.
const PLACEHOLDER_WORDS: [&str; 12] = [
    "password",
    "passphrase",
    "passcode",
    "passwd",
    "pass",
    "pwd",
    "pw",
    "secret",
    "token",
    "key",
    "credential",
    "hash",
];

/// The name of a format, and its test.
type Format = (&'static str, fn(&str) -> bool);

const FORMATS: [Format; 13] = [
    // One value, or a whole encrypted file.
    ("SOPS ciphertext", |text| text.contains("ENC[AES256_GCM,")),
    ("Ansible Vault ciphertext", |text| text.contains("$ANSIBLE_VAULT;")),
    ("hiera-eyaml ciphertext", |text| text.starts_with("ENC[PKCS7,") || text.starts_with("ENC[GPG,")),
    ("age ciphertext", |text| {
        text.starts_with("age-encryption.org/v1\n") || text.starts_with("-----BEGIN AGE ENCRYPTED FILE-----")
    }),
    ("PGP ciphertext", |text| text.starts_with("-----BEGIN PGP MESSAGE-----")),
    ("git-crypt ciphertext", |text| text.starts_with("\0GITCRYPT\0")),
    ("Vault transit ciphertext", is_transit),
    ("a placeholder of argocd-vault-plugin", is_argocd_placeholder),
    ("a reference of Bank-Vaults", is_bank_vaults_reference),
    ("a reference of vals", |text| {
        let scheme = text.strip_prefix("secret").unwrap_or(text).strip_prefix("ref+");
        scheme.and_then(|rest| rest.split_once("://")).is_some_and(|(backend, _)| is_name(backend))
    }),
    ("a reference of 1Password", |text| {
        text.strip_prefix("op://").is_some_and(|path| path.split('/').count() >= 3)
    }),
    ("a variable that was not substituted", is_variable),
    // Of Helm, Ansible and `op inject`. Go's templates print `<no value>` for a missing key.
    ("a template that was not filled in", |text| {
        let is_expression = |inner: &str| inner.starts_with([' ', '.', '-']) || names_secret(inner);
        text == "<no value>" || enclosed(text, "{{", "}}").is_some_and(is_expression)
    }),
];

/// What a value holds instead of a secret. The message continues a sentence about the value, and quotes nothing of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("holds {0} instead of the secret")]
pub struct Ciphertext(&'static str);

impl Ciphertext {
    /// Recognizes a value as it is, or with the base64 encoding that was meant for `data` and put into `stringData`.
    pub fn recognize(value: &[u8]) -> Option<Self> {
        let of = |value: &[u8]| {
            let text = String::from_utf8_lossy(value);
            let text = crate::strip_bom(&text).trim();
            FORMATS.iter().find(|(_, matches)| matches(text)).map(|(name, _)| Self(name))
        };
        of(value).or_else(|| {
            let joined: Vec<u8> = value.iter().copied().filter(|byte| !byte.is_ascii_whitespace()).collect();
            of(&STANDARD.decode(joined).ok()?)
        })
    }
}

fn enclosed<'a>(text: &'a str, start: &str, end: &str) -> Option<&'a str> {
    text.strip_prefix(start)?.strip_suffix(end)
}

fn is_name(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
}

/// Whether a name in any of the usual spellings, such as `secretAccessKey`, has one of the [`PLACEHOLDER_WORDS`].
fn names_secret(name: &str) -> bool {
    let is_word = |word: &str| PLACEHOLDER_WORDS.iter().any(|known| known.eq_ignore_ascii_case(word));
    let camel_case = name.replace(|c: char| !c.is_ascii_alphabetic(), " ");
    let mut spaced = String::new();
    for (previous, c) in " ".chars().chain(camel_case.chars()).zip(camel_case.chars()) {
        spaced.extend((previous.is_ascii_lowercase() && c.is_ascii_uppercase()).then_some(' '));
        spaced.push(c);
    }
    spaced.split(' ').any(is_word)
}

/// `${NAME}` of Flux and envsubst, also with a default, `$(NAME)` of Kustomize, or `$NAME`.
fn is_variable(text: &str) -> bool {
    let is_constant = |name: &str| {
        name.contains('_') && name.chars().all(|c| c.is_ascii_uppercase() || c.is_ascii_digit() || c == '_')
    };
    match enclosed(text, "${", "}")
        .or_else(|| enclosed(text, "$(", ")"))
        .and_then(|inner| inner.split([':', '=']).next())
    {
        Some(name) => is_name(name) && (is_constant(name) || names_secret(name)),
        // Many passwords begin with a dollar sign.
        None => text.strip_prefix('$').is_some_and(|name| is_constant(name) && names_secret(name)),
    }
}

/// `vault:v1:BASE64`, with at least a nonce and a tag.
fn is_transit(text: &str) -> bool {
    text.strip_prefix("vault:v").and_then(|rest| rest.split_once(':')).is_some_and(|(version, data)| {
        version.parse::<u32>().is_ok() && STANDARD.decode(data).is_ok_and(|bytes| bytes.len() >= 28)
    })
}

/// `<path:PATH#KEY>` anywhere, or `<NAME>` as the whole value. Both may end in `| MODIFIER`.
fn is_argocd_placeholder(text: &str) -> bool {
    let inline = text.split("<path:").skip(1).filter_map(|rest| rest.split_once('>'));
    let name = enclosed(text, "<", ">").and_then(|inner| inner.split('|').next()).map(str::trim);
    inline.into_iter().any(|(inner, _)| inner.contains('#'))
        || name.is_some_and(|name| is_name(name) && names_secret(name))
}

/// `vault:PATH#KEY`, also after `>>`, or anywhere as `${vault:PATH#KEY}`. OpenBao's prefix is `bao:`.
fn is_bank_vaults_reference(text: &str) -> bool {
    text.split("${").any(|part| {
        let part = part.strip_prefix(">>").unwrap_or(part);
        let reference = part.strip_prefix("vault:").or_else(|| part.strip_prefix("bao:"));
        reference.and_then(|rest| rest.split_once('#')).is_some_and(|(path, _)| path.contains('/'))
    })
}

/// Returns `value`, or if that is ciphertext, the last other value that this process has seen at `place`.
///
/// # Errors
/// If it has seen none.
pub fn or_last_good(place: &str, value: &[u8]) -> Result<Vec<u8>, Ciphertext> {
    static REMEMBERED: Mutex<BTreeMap<String, Vec<u8>>> = Mutex::new(BTreeMap::new());
    let ciphertext = Ciphertext::recognize(value);
    let mut remembered = REMEMBERED.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(ciphertext) = ciphertext {
        return remembered.get(place).cloned().ok_or(ciphertext);
    }
    if remembered.remove(place).is_none() && remembered.len() >= MAX_REMEMBERED {
        remembered.pop_first();
    }
    if value.len() <= MAX_REMEMBERED_BYTES {
        remembered.insert(place.to_owned(), value.to_vec());
    }
    Ok(value.to_vec())
}

/// Reads a credential from a mounted Secret, through [`or_last_good`].
///
/// # Errors
/// Those of reading the file, and [`io::ErrorKind::InvalidData`] for ciphertext and for invalid UTF-8.
pub fn read_mounted(file: &Path) -> io::Result<String> {
    let value = or_last_good(&file.to_string_lossy(), &std::fs::read(file)?)
        .map_err(|found| io::Error::new(io::ErrorKind::InvalidData, format!("it {found}")))?;
    String::from_utf8(value).map_err(|_| io::Error::new(io::ErrorKind::InvalidData, "it is not UTF-8 text"))
}

#[cfg(test)]
#[path = "ciphertext_tests.rs"]
mod tests;
