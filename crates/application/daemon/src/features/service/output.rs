//! Makes the output of a check safe to keep and to show.

use super::mask::mask;
use crate::settings::redact;
use bruit_api::check::{MAX_OUTPUT_BYTES, Secret};
use percent_encoding::percent_decode_str;

/// How much of an output is examined. The excess over what is kept holds the longest credential, so
/// that one which straddles the limit is still recognised.
pub(super) const EXAMINED_BYTES: usize = 3 * MAX_OUTPUT_BYTES;

/// Returns the start of `text`, with its credentials masked, and with no control characters other
/// than line breaks and tabs.
pub(super) fn clean(text: &str, secrets: &[Secret]) -> String {
    let redacted = redact(&mask(truncate(text, EXAMINED_BYTES), secrets));
    // Masks shorten a text, which must not bring its excess within the limit.
    let limit = mask(truncate(text, MAX_OUTPUT_BYTES), secrets).len().min(MAX_OUTPUT_BYTES);
    truncate(&redacted, limit).replace(|c: char| c.is_control() && !"\r\n\t".contains(c), " ")
}

/// Like [`clean`], for a URL, which is shown decoded.
pub(super) fn clean_url(url: &str, secrets: &[Secret]) -> String {
    clean(&percent_decode_str(url).decode_utf8_lossy(), secrets)
}

/// Returns the whole characters within the first `limit` bytes.
pub(super) fn truncate(text: &str, limit: usize) -> &str {
    (0..=limit.min(text.len())).rev().find_map(|end| text.get(..end)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_is_bounded_text_without_credentials() {
        let secrets = [Secret("sésame".into())];
        assert_eq!(clean("\u{1b}[2J sésame\npg://a:b@db", &secrets), " [2J ***\npg://***@db");
        assert_eq!(clean(&"€".repeat(9000), &[]).len(), MAX_OUTPUT_BYTES - 1);
        let straddling = format!("{}sésame", " ".repeat(MAX_OUTPUT_BYTES - 4));
        assert_eq!(clean(&straddling, &secrets).trim(), "***");
    }

    #[test]
    fn a_credential_that_is_cut_off_within_an_escape_is_not_shown() {
        let secret = format!("{}/", "s".repeat(EXAMINED_BYTES / 2 - 2));
        let echoes = format!("{secret} {}", secret.replace('/', "%2F"));
        assert_eq!(clean(&echoes, &[Secret(secret)]), "***");
    }
}
