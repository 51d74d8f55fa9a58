//! Bytes in JSON: a pair of fields, of which one holds valid UTF-8 and the other anything else in
//! base64.

use base64::prelude::BASE64_STANDARD;
use base64::{DecodeError, Engine};

/// Returns the text field and the base64 field, of which exactly one is set. The value is truncated
/// to `max_len` bytes, or slightly fewer to avoid splitting a character.
pub fn encode(value: &[u8], max_len: usize) -> (Option<String>, Option<String>) {
    let cut = &value[..value.len().min(max_len)];
    let valid = match std::str::from_utf8(cut) {
        Ok(text) => Some(text),
        // The only invalid sequence is a character split by the truncation.
        Err(e) if e.error_len().is_none() && cut.len() < value.len() => {
            std::str::from_utf8(&cut[..e.valid_up_to()]).ok()
        }
        Err(_) => None,
    };
    valid.map_or_else(|| (None, Some(to_base64(cut))), |text| (Some(text.into()), None))
}

/// Decodes the fields `name` and `name_base64` of a body. The value is empty if neither is set.
pub fn decode(name: &str, text: Option<&str>, base64: Option<&str>) -> Result<Vec<u8>, String> {
    match (text, base64) {
        (text, None) => Ok(text.unwrap_or_default().into()),
        (None, Some(encoded)) => from_base64(encoded).map_err(|e| format!("{name}_base64: {e}")),
        (Some(_), Some(_)) => Err(format!("`{name}` and `{name}_base64` are mutually exclusive")),
    }
}

/// Encodes a base64 field.
pub fn to_base64(value: &[u8]) -> String {
    BASE64_STANDARD.encode(value)
}

/// Decodes a base64 field.
pub fn from_base64(text: &str) -> Result<Vec<u8>, DecodeError> {
    BASE64_STANDARD.decode(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_value_is_truncated_at_a_character_boundary() {
        assert_eq!(encode("aéé".as_bytes(), 4), (Some("aé".into()), None));
        assert_eq!(encode("aé".as_bytes(), 3), (Some("aé".into()), None));
        assert_eq!(encode(&[b'a', 0xC3], 9), (None, Some("YcM=".into())));
    }
}
