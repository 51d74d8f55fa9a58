//! Changes of the database as JSON: what `POST /v1/kv` takes, and the lines of an export.

use crate::settings::span;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bruit::kv::{Expected, Write};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;

/// One change. Of value, base64 and deletion it has one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct Change {
    /// Of which key.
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
    /// After how long the value is gone by itself, as in `30s`.
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl: Option<String>,
    /// The version that the key must have, or `none`.
    #[serde(rename = "if", skip_serializing_if = "Option::is_none")]
    pub only_if: Option<String>,
}

impl Change {
    /// A new value, which holds for `ttl` or for good.
    pub fn put(key: &str, value: &[u8], ttl: Option<Duration>) -> Change {
        let ttl = ttl.map(|ttl| humantime::format_duration(ttl).to_string());
        let mut change = Change { key: key.into(), ttl, ..Change::default() };
        match std::str::from_utf8(value) {
            Ok(text) => change.value = Some(text.into()),
            Err(_) => change.value_base64 = Some(BASE64_STANDARD.encode(value)),
        }
        change
    }

    /// A deletion.
    pub fn delete(key: &str) -> Change {
        Change { key: key.into(), delete: true, ..Change::default() }
    }

    /// The same change, except that deleting a key without a value succeeds, so that it can be repeated.
    #[must_use]
    pub fn repeatable(self) -> Change {
        Change { if_exists: self.if_exists || self.delete, ..self }
    }

    /// The new value; nothing: the key is deleted.
    pub fn value(&self) -> Result<Option<Vec<u8>>, String> {
        match (&self.value, &self.value_base64, self.delete) {
            (Some(text), None, false) => Ok(Some(text.clone().into_bytes())),
            (None, Some(text), false) => BASE64_STANDARD.decode(text).map(Some).map_err(|e| format!("value_base64: {e}")),
            (None, None, true) => Ok(None),
            _ => Err("give one of `value`, `value_base64` and `\"delete\": true`".into()),
        }
    }
}

/// All of these as one write.
pub fn write(changes: &[Change]) -> Result<Write, String> {
    let (mut write, mut keys) = (Write::new(), BTreeSet::new());
    for change in changes {
        let of = |why: String| format!("{:?}: {}", bruit_http::abridge(&change.key), bruit_http::abridge(&why));
        // Both would have the same version, so that nodes could not tell which came last.
        if !keys.insert(&change.key) {
            return Err(of("one write changes a key once".into()));
        }
        write = match change.value().map_err(of)? {
            Some(_) if change.if_exists => return Err(of("`if_exists` applies only to a delete: remove it".into())),
            Some(value) => write.put(&change.key, value),
            None if change.ttl.is_some() => return Err(of("`ttl` applies only to a value, not to a delete: remove it".into())),
            None if change.if_exists => write.delete_if_exists(&change.key),
            None => write.delete(&change.key),
        };
        if let Some(ttl) = &change.ttl {
            write = write.for_only(span(&mut [ttl.clone()]).map_err(|why| of(format!("ttl: {why}")))?);
        }
        if let Some(version) = &change.only_if {
            write = write.only_if(expected(version).map_err(|why| of(format!("if: {why}")))?);
        }
    }
    Ok(write)
}

/// What a key must have: a version, or `none`.
pub fn expected(text: &str) -> Result<Expected, String> {
    let text = text.trim().trim_matches('"');
    if text.eq_ignore_ascii_case("none") {
        return Ok(Expected::Nothing);
    }
    text.parse().map(Expected::Version).map_err(|why| format!("`{text}`: {why}; or say none"))
}

/// A value as a field of an answer: text, or base64 if it is none; of a longer one its first `most` bytes, and then maybe two
/// fewer, so that a character stays whole.
pub(crate) fn said(value: &[u8], most: usize) -> Value {
    let cut = &value[..value.len().min(most)];
    let valid = match std::str::from_utf8(cut) {
        Ok(text) => Some(text),
        // Only the last character is torn.
        Err(e) if e.error_len().is_none() && cut.len() < value.len() => std::str::from_utf8(&cut[..e.valid_up_to()]).ok(),
        Err(_) => None,
    };
    valid.map_or_else(|| json!({ "value_base64": BASE64_STANDARD.encode(cut) }), |text| json!({ "value": text }))
}

/// The value in an answer.
pub fn value_of(answer: &Value) -> Vec<u8> {
    let decoded = || BASE64_STANDARD.decode(answer["value_base64"].as_str().unwrap_or_default()).unwrap_or_default();
    answer["value"].as_str().map_or_else(decoded, |text| text.as_bytes().to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Result<Write, String> {
        write(&[serde_json::from_str(line).map_err(|e| e.to_string())?])
    }

    #[test]
    fn a_change_is_read_as_it_is_written() {
        for value in [&b"n_val=3"[..], b"", "\u{1b}[2J é\0".as_bytes(), &[0xFF, 0, 7]] {
            let change = Change::put("a/b", value, Some(Duration::from_millis(1500)));
            let line = serde_json::to_string(&change).expect("JSON");
            let read: Change = serde_json::from_str(&line).expect("a change");
            assert_eq!((&read, read.value()), (&change, Ok(Some(value.to_vec()))), "{line}");
            assert_eq!(value_of(&said(value, usize::MAX)), value);
        }
        assert_eq!(serde_json::to_string(&Change::delete("a")).expect("JSON"), r#"{"key":"a","delete":true}"#);
    }

    #[test]
    fn what_is_wrong_with_a_change_is_named() {
        for (line, part) in [
            (r#"{"key":"a"}"#, "give one of"),
            (r#"{"key":"a","value":"1","delete":true}"#, "give one of"),
            (r#"{"key":"a","value_base64":"?"}"#, "value_base64"),
            (r#"{"key":"a","value":"1","ttl":"30"}"#, "30s are seconds"),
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
    fn a_long_value_is_cut_between_characters() {
        assert_eq!(said("aéé".as_bytes(), 4), json!({ "value": "aé" }));
        assert_eq!(said("aé".as_bytes(), 3), json!({ "value": "aé" }));
        assert_eq!(said(&[b'a', 0xC3], 9), json!({ "value_base64": "YcM=" }));
    }
}
