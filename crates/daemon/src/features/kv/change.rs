//! The JSON format of key-value changes, used by `POST /v1/kv` and by the lines of an export.

use crate::settings::parse_duration;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bruit::kv::{Expected, Write};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;

/// A change to one key. Exactly one of `value`, `value_base64` and `delete` must be set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct Change {
    /// The key to change.
    pub key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    delete: bool,
    /// Whether a delete is skipped, instead of refused, if the key has no value.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    if_exists: bool,
    /// The value's TTL, such as `30s`.
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl: Option<String>,
    /// A precondition: the version that the key must have, or `none` if it must not exist.
    #[serde(rename = "if", skip_serializing_if = "Option::is_none")]
    pub only_if: Option<String>,
}

impl Change {
    /// Creates a change that sets `key` to `value`, with an optional TTL.
    pub fn put(key: &str, value: &[u8], ttl: Option<Duration>) -> Change {
        let ttl = ttl.map(|ttl| humantime::format_duration(ttl).to_string());
        let mut change = Change { key: key.into(), ttl, ..Change::default() };
        match std::str::from_utf8(value) {
            Ok(text) => change.value = Some(text.into()),
            Err(_) => change.value_base64 = Some(BASE64_STANDARD.encode(value)),
        }
        change
    }

    /// Creates a change that deletes `key`.
    pub fn delete(key: &str) -> Change {
        Change { key: key.into(), delete: true, ..Change::default() }
    }

    /// Makes a delete succeed even if the key has no value, so that the change can be retried.
    #[must_use]
    pub fn repeatable(self) -> Change {
        Change { if_exists: self.if_exists || self.delete, ..self }
    }

    /// Returns the decoded value, or `None` for a delete.
    pub fn value(&self) -> Result<Option<Vec<u8>>, String> {
        match (&self.value, &self.value_base64, self.delete) {
            (Some(text), None, false) => Ok(Some(text.clone().into_bytes())),
            (None, Some(text), false) => BASE64_STANDARD.decode(text).map(Some).map_err(|e| format!("value_base64: {e}")),
            (None, None, true) => Ok(None),
            _ => Err("specify exactly one of `value`, `value_base64` and `\"delete\": true`".into()),
        }
    }
}

/// Combines `changes` into one atomic write.
pub fn write(changes: &[Change]) -> Result<Write, String> {
    let (mut write, mut keys) = (Write::new(), BTreeSet::new());
    for change in changes {
        let with_key = |why: String| format!("{:?}: {}", bruit_http::abridge(&change.key), bruit_http::abridge(&why));
        // Two changes to one key would have the same version, so replicas could not order them.
        if !keys.insert(&change.key) {
            return Err(with_key("a batch may change each key only once".into()));
        }
        write = match change.value().map_err(with_key)? {
            Some(_) if change.if_exists => return Err(with_key("`if_exists` applies only to a delete: remove it".into())),
            Some(value) => write.put(&change.key, value),
            None if change.ttl.is_some() => {
                return Err(with_key("`ttl` applies only to a value, not to a delete: remove it".into()));
            }
            None if change.if_exists => write.delete_if_exists(&change.key),
            None => write.delete(&change.key),
        };
        if let Some(ttl) = &change.ttl {
            write = write.ttl(parse_duration(&mut [ttl.clone()]).map_err(|why| with_key(format!("ttl: {why}")))?);
        }
        if let Some(version) = &change.only_if {
            write = write.only_if(expected(version).map_err(|why| with_key(format!("if: {why}")))?);
        }
    }
    Ok(write)
}

/// Parses a precondition: a version, or `none` for a key that must not exist.
pub fn expected(text: &str) -> Result<Expected, String> {
    let text = text.trim().trim_matches('"');
    if text.eq_ignore_ascii_case("none") {
        return Ok(Expected::Nothing);
    }
    text.parse().map(Expected::Version).map_err(|why| format!("`{text}`: {why}; or use `none` if the key must not exist"))
}

/// Encodes a value as a JSON response field: `value` for UTF-8, otherwise `value_base64`. The value is truncated to `max_len`
/// bytes, or slightly fewer to avoid splitting a character.
pub(crate) fn value_json(value: &[u8], max_len: usize) -> Value {
    let cut = &value[..value.len().min(max_len)];
    let valid = match std::str::from_utf8(cut) {
        Ok(text) => Some(text),
        // The only invalid sequence is a character split by the truncation.
        Err(e) if e.error_len().is_none() && cut.len() < value.len() => std::str::from_utf8(&cut[..e.valid_up_to()]).ok(),
        Err(_) => None,
    };
    valid.map_or_else(|| json!({ "value_base64": BASE64_STANDARD.encode(cut) }), |text| json!({ "value": text }))
}

/// Decodes the `value` or `value_base64` field of a response.
pub fn value_of(response: &Value) -> Vec<u8> {
    let decoded = || BASE64_STANDARD.decode(response["value_base64"].as_str().unwrap_or_default()).unwrap_or_default();
    response["value"].as_str().map_or_else(decoded, |text| text.as_bytes().to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Result<Write, String> {
        write(&[serde_json::from_str(line).map_err(|e| e.to_string())?])
    }

    #[test]
    fn change_round_trips_through_json() {
        for value in [&b"n_val=3"[..], b"", "\u{1b}[2J é\0".as_bytes(), &[0xFF, 0, 7]] {
            let change = Change::put("a/b", value, Some(Duration::from_millis(1500)));
            let line = serde_json::to_string(&change).expect("JSON");
            let read: Change = serde_json::from_str(&line).expect("a change");
            assert_eq!((&read, read.value()), (&change, Ok(Some(value.to_vec()))), "{line}");
            assert_eq!(value_of(&value_json(value, usize::MAX)), value);
        }
        assert_eq!(serde_json::to_string(&Change::delete("a")).expect("JSON"), r#"{"key":"a","delete":true}"#);
    }

    #[test]
    fn invalid_change_reports_the_reason() {
        for (line, part) in [
            (r#"{"key":"a"}"#, "exactly one of"),
            (r#"{"key":"a","value":"1","delete":true}"#, "exactly one of"),
            (r#"{"key":"a","value_base64":"?"}"#, "value_base64"),
            (r#"{"key":"a","value":"1","ttl":"30"}"#, "30s for seconds"),
            (r#"{"key":"a","value":"1","if":"x"}"#, "two hexadecimal numbers"),
            (r#"{"key":"a","delete":true,"ttl":"30s"}"#, "`ttl` applies only to a value"),
            (r#"{"key":"a","value":"1","if_exists":true}"#, "`if_exists` applies only to a delete"),
            (r#"{"key":"a","valve":"1"}"#, "valve"),
        ] {
            let why = read(line).expect_err(line);
            assert!(why.contains(part), "{line}: {why}");
        }
        for line in [r#"{"key":"a","value":"1","ttl":"30 S","if":"NONE"}"#, r#"{"key":"a","delete":true,"if":"\"1a-2\""}"#] {
            assert!(read(line).is_ok(), "{line}");
        }
        assert!(write(&[Change::delete("a"), Change::put("a", b"", None)]).is_err_and(|why| why.contains("once")));
    }

    #[test]
    fn long_value_is_truncated_at_a_character_boundary() {
        assert_eq!(value_json("aéé".as_bytes(), 4), json!({ "value": "aé" }));
        assert_eq!(value_json("aé".as_bytes(), 3), json!({ "value": "aé" }));
        assert_eq!(value_json(&[b'a', 0xC3], 9), json!({ "value_base64": "YcM=" }));
    }
}
