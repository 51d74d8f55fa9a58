//! Reads the JSON of a request in the dialects of Consul's clients.

use super::unsupported;
use bruit_http::{Problem, abridge};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;

/// The fields of a JSON object that have a value. Clients spell their names in any case, with or
/// without underscores.
pub(super) struct Fields {
    /// By normalised name, each with its name as given.
    values: BTreeMap<String, (String, Value)>,
    subject: &'static str,
}

pub(super) fn normalised(name: &str) -> String {
    name.replace('_', "").to_ascii_lowercase()
}

/// Returns whether a value is what Go and Java send for a field that is not set.
pub(super) fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(is_set) => !is_set,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.values().all(is_empty),
    }
}

impl Fields {
    pub(super) fn new(value: Value, subject: &'static str) -> Result<Fields, Problem> {
        let Value::Object(fields) = value else {
            return Err(Problem::bad_request(format!("{subject} must be a JSON object")));
        };
        // The values of metadata may be empty, and a sidecar without options is still a sidecar.
        let is_set = |(name, value): &(String, Value)| match (normalised(name).as_str(), value) {
            ("meta" | "header" | "taggedaddresses", Value::Object(_)) => true,
            ("connect", Value::Object(fields)) => {
                fields.values().any(|value| value.is_object() || !is_empty(value))
            }
            _ => !is_empty(value),
        };
        Ok(Fields {
            values: fields
                .into_iter()
                .filter(is_set)
                .map(|field| (normalised(&field.0), field))
                .collect(),
            subject,
        })
    }

    /// Removes a field. The error does not quote its value, which may be a credential.
    pub(super) fn take<T: DeserializeOwned>(&mut self, name: &str) -> Result<Option<T>, Problem> {
        let Some((name, value)) = self.values.remove(&normalised(name)) else { return Ok(None) };
        serde_json::from_value(value).map(Some).map_err(|_| {
            Problem::bad_request(format!(
                "{name} of {} has the wrong type, or is out of range",
                self.subject
            ))
        })
    }

    /// Removes a list or a map of strings. Go reads a null among them as an empty one.
    pub(super) fn take_strings<T: DeserializeOwned + Default>(
        &mut self,
        name: &str,
    ) -> Result<T, Problem> {
        let items: Vec<&mut Value> = match self.values.get_mut(&normalised(name)) {
            Some((_, Value::Array(items))) => items.iter_mut().collect(),
            Some((_, Value::Object(entries))) => entries.values_mut().collect(),
            _ => Vec::new(),
        };
        for item in items.into_iter().filter(|item| item.is_null()) {
            *item = "".into();
        }
        Ok(self.take(name)?.unwrap_or_default())
    }

    /// Removes a duration: Go's text, or a number of nanoseconds.
    pub(super) fn take_millis(&mut self, name: &str) -> Result<Option<u64>, Problem> {
        #[derive(Deserialize)]
        #[serde(untagged)]
        enum Given {
            Text(String),
            Nanoseconds(f64),
        }
        let duration = match self.take(name)? {
            Some(Given::Text(text)) => bruit_api::duration::parse(&text).map_err(|_| {
                Problem::bad_request(format!(
                    "{name} is {:?}, but must be a duration such as 10s",
                    abridge(&text)
                ))
            })?,
            Some(Given::Nanoseconds(..0.0)) => {
                return Err(Problem::bad_request(format!("{name} must not be negative")));
            }
            Some(Given::Nanoseconds(count)) => Duration::from_nanos(count as u64),
            None => Duration::ZERO,
        };
        Ok((!duration.is_zero()).then(|| bruit_api::duration::millis(duration)))
    }

    /// Drops the fields that have no effect here, and refuses any other that is left.
    pub(super) fn finish(mut self, ignored: &[&str], supported: &str) -> Result<(), Problem> {
        for name in ignored {
            self.values.remove(&normalised(name));
        }
        let left = self.values.into_values().next();
        left.map_or(Ok(()), |(name, _)| {
            Err(unsupported(format!(
                "{:?} of {} is not supported: {supported}",
                abridge(&name),
                self.subject
            )))
        })
    }
}
