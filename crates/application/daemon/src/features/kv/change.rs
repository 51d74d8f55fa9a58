//! Validates key-value changes, which come from `POST /v1/kv` and from the lines of an export.

use crate::settings::parse_duration;
use bruit::kv::{Expected, Write};
use bruit_api::kv::Change;
use std::collections::BTreeSet;

/// Combines `changes` into one atomic write.
pub fn write(changes: &[Change]) -> Result<Write, String> {
    let mut write = Write::new();
    let mut keys = BTreeSet::new();
    for change in changes {
        let with_key = |why: String| {
            format!("{:?}: {}", bruit_http::abridge(&change.key), bruit_http::abridge(&why))
        };
        // Two changes to one key would have the same version, so replicas could not order them.
        if !keys.insert(&change.key) {
            return Err(with_key("a batch may change each key only once".into()));
        }
        write = match change.value().map_err(with_key)? {
            Some(_) if change.if_exists => {
                return Err(with_key("`if_exists` applies only to a delete: remove it".into()));
            }
            Some(value) => match &change.ttl {
                Some(ttl) => {
                    let ttl = parse_duration(std::slice::from_ref(ttl))
                        .map_err(|why| with_key(format!("ttl: {why}")))?;
                    write.put_with_ttl(&change.key, value, ttl)
                }
                None => write.put(&change.key, value),
            },
            None if change.ttl.is_some() => {
                return Err(with_key(
                    "`ttl` applies only to a value, not to a delete: remove it".into(),
                ));
            }
            None if change.if_exists => write.delete_if_exists(&change.key),
            None => write.delete(&change.key),
        };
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
    text.parse()
        .map(Expected::Version)
        .map_err(|why| format!("`{text}`: {why}; or use `none` if the key must not exist"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_api::kv::Entry;
    use std::time::Duration;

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
            assert_eq!(
                Entry { value: read.value, value_base64: read.value_base64, ..Entry::default() }
                    .bytes(),
                value
            );
        }
        assert_eq!(
            serde_json::to_string(&Change::delete("a")).expect("JSON"),
            r#"{"key":"a","delete":true}"#
        );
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
        for line in [
            r#"{"key":"a","value":"1","ttl":"30 s","if":"NONE"}"#,
            r#"{"key":"a","delete":true,"if":"\"1a-2\""}"#,
        ] {
            assert!(read(line).is_ok(), "{line}");
        }
        assert!(
            write(&[Change::delete("a"), Change::put("a", b"", None)])
                .is_err_and(|why| why.contains("once"))
        );
    }
}
