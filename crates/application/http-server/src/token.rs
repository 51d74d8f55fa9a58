//! Bearer tokens, of which a server keeps only the hashes.

use bruit_api::access::Scope;
use ring::digest::{SHA256, SHA256_OUTPUT_LEN, digest};
use std::fmt;
use std::str::FromStr;

/// The longest name, in bytes. With its prefix, it fits the 128 bytes of a requester in the
/// history.
const MAX_NAME: usize = 64;
const ALGORITHM: &str = "sha256:";

/// A token that a server accepts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token {
    /// The name that the log and the history record.
    pub name: String,
    /// The hash of the secret.
    pub hash: TokenHash,
    /// What the token may do.
    pub scopes: Vec<Scope>,
}

impl Token {
    /// Checks that `name` is suitable for a token.
    ///
    /// # Errors
    /// Returns the rule for names.
    pub fn check_name(name: &str) -> Result<(), String> {
        let is_allowed = |c: char| c.is_alphanumeric() || "-_.@".contains(c);
        if (1..=MAX_NAME).contains(&name.len()) && name.chars().all(is_allowed) {
            return Ok(());
        }
        Err(format!(
            "a token's name must be 1 to {MAX_NAME} bytes of letters, digits, `-`, `_`, `.` and \
             `@`"
        ))
    }
}

/// The SHA-256 hash of a token. A token has 256 random bits, so it needs neither a salt nor a slow
/// hash, and the time that a comparison of hashes takes reveals nothing useful.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TokenHash([u8; SHA256_OUTPUT_LEN]);

impl TokenHash {
    /// Hashes a token as it appears in the `Authorization` header.
    pub fn of(secret: &[u8]) -> TokenHash {
        TokenHash(
            digest(&SHA256, secret).as_ref().try_into().expect("the length of a SHA-256 hash"),
        )
    }
}

impl fmt::Display for TokenHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(ALGORITHM)?;
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl FromStr for TokenHash {
    type Err = &'static str;

    /// The error does not quote `text`, which may be the token itself.
    fn from_str(text: &str) -> Result<TokenHash, Self::Err> {
        const EXPECTED: &str =
            "`hash` must be `sha256:` and 64 hexadecimal digits, not the token itself";
        let hex = text.trim().strip_prefix(ALGORITHM).ok_or(EXPECTED)?;
        let digits: Vec<u32> =
            hex.chars().map(|c| c.to_digit(16)).collect::<Option<_>>().ok_or(EXPECTED)?;
        if digits.len() != 2 * SHA256_OUTPUT_LEN {
            return Err(EXPECTED);
        }
        Ok(TokenHash(std::array::from_fn(|i| (digits[2 * i] * 16 + digits[2 * i + 1]) as u8)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hash_is_the_sha256_of_the_text() {
        let text = "sha256:ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        assert_eq!(
            (TokenHash::of(b"abc").to_string().as_str(), text.parse()),
            (text, Ok(TokenHash::of(b"abc")))
        );
        for invalid in [&text[7..], &text[..70], &format!("{text}0"), &text.replace('b', "é")] {
            assert!(invalid.parse::<TokenHash>().is_err(), "{invalid}");
        }
    }
}
