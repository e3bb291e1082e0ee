//! Hashes the passwords that users choose on a mailnode, and the one-time passwords of resets.

use argon2::{Argon2, PasswordHasher as _, password_hash::SaltString};

/// An argon2id hash in the PHC string format, with 19 MiB and two passes. Blocks for tens of milliseconds. `None` if
/// the password is 4 GiB or longer.
pub fn create(password: &str, salt: [u8; 16]) -> Option<String> {
    let salt = SaltString::encode_b64(&salt).ok()?;
    Some(Argon2::default().hash_password(password.as_bytes(), &salt).ok()?.to_string())
}
