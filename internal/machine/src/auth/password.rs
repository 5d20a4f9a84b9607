//! Passwords: hashed and checked with bcrypt, as Go's library does.
//!
//! One check takes tens of milliseconds of a core by design. Callers keep it off the apply thread and off the
//! runtime's workers.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::{GeneralPurpose, PAD};
use bcrypt::Version;

/// Longest password that bcrypt takes, in bytes.
const MAX_BYTES: usize = 72;

/// A password that cannot be hashed; the text is Go's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HashError {
    /// More than 72 bytes.
    TooLong,
    /// The system gave no random salt.
    Failed(String),
}

impl fmt::Display for HashError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooLong => write!(f, "bcrypt: password length exceeds {MAX_BYTES} bytes"),
            Self::Failed(what) => write!(f, "bcrypt: {what}"),
        }
    }
}

/// The text that is stored for a password, such as `$2a$10$...`.
pub fn hash(password: impl AsRef<[u8]>, cost: u32) -> Result<String, HashError> {
    let password = password.as_ref();
    if password.len() > MAX_BYTES {
        return Err(HashError::TooLong);
    }
    bcrypt::hash_with_result(password, cost)
        .map(|parts| parts.format_for_version(Version::TwoA))
        .map_err(|e| HashError::Failed(e.to_string()))
}

/// Decodes a request's `hashedPassword` like Go's `base64.StdEncoding`, which ignores line breaks and trailing bits.
pub fn decode_hash(encoded: &str) -> Option<Vec<u8>> {
    const LENIENT: GeneralPurpose = GeneralPurpose::new(
        &base64::alphabet::STANDARD,
        PAD.with_decode_allow_trailing_bits(true),
    );
    LENIENT.decode(encoded.replace(['\r', '\n'], "")).ok()
}

/// Whether a password belongs to a stored text.
pub fn matches(password: impl AsRef<[u8]>, stored: &[u8]) -> bool {
    let Ok(stored) = std::str::from_utf8(stored) else {
        return false;
    };
    // A text that is no hash belongs to no password.
    bcrypt::verify(password, stored).unwrap_or(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_matches_its_hash_alone() {
        let stored = hash("secret", 4).unwrap();
        assert!(stored.starts_with("$2a$04$"), "{stored}");
        assert!(matches("secret", stored.as_bytes()));
        assert!(!matches("Secret", stored.as_bytes()));
        assert!(!matches("", stored.as_bytes()));
        assert!(!matches("secret", b""));
        assert!(!matches("secret", b"secret"));
    }

    #[test]
    fn passwords_of_more_than_72_bytes_are_refused() {
        let empty = hash("", 4).unwrap();
        assert!(matches("", empty.as_bytes()));
        assert_eq!(hash("x".repeat(73), 4), Err(HashError::TooLong));
        assert!(hash("x".repeat(72), 4).is_ok());
    }
}
