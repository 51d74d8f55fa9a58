//! The spellings that Consul accepts in a file, but not in a request.
//!
//! Consul reads JSON files with the rules of HCL. A block may be written as a list of objects, as
//! `hcl2json` does, or be repeated, and a number may be quoted. This module rewrites a definition
//! into the form of a request.

use super::fields::normalised;
use serde::Deserialize;
use serde::de::{Deserializer, MapAccess, Visitor};
use serde_json::{Map, Value};
use std::fmt;

/// JSON whose objects keep their repeated keys.
#[derive(Deserialize)]
#[serde(untagged)]
pub(super) enum Json {
    Object(Entries),
    List(Vec<Json>),
    Scalar(Value),
}

pub(super) struct Entries(Vec<(String, Json)>);

impl<'de> Visitor<'de> for Entries {
    type Value = Entries;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Entries, A::Error> {
        while let Some(entry) = map.next_entry()? {
            self.0.push(entry);
        }
        Ok(self)
    }
}

impl<'de> Deserialize<'de> for Entries {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Entries, D::Error> {
        deserializer.deserialize_map(Entries(Vec::new()))
    }
}

impl Json {
    /// Returns the items of a list, or else the value itself.
    pub(super) fn into_items(self) -> Vec<Json> {
        if let Json::List(items) = self { items } else { vec![self] }
    }

    /// Converts the definition of a service or a check, or a block within one.
    pub(super) fn into_definition(self) -> Value {
        let entries = match self.merged() {
            Json::Object(Entries(entries)) => entries,
            other => return other.into_value(),
        };
        let mut fields = Map::new();
        let mut checks = Vec::new();
        for (name, value) in entries {
            let value = match normalised(&name).as_str() {
                "check" | "checks" => {
                    let items = value.into_items().into_iter().map(Json::into_definition);
                    // Consul numbers `check` before `checks`, whatever their order in the file.
                    checks.extend(items.map(|check| (name.len(), check)));
                    continue;
                }
                "weights" => value.into_definition(),
                "taggedaddresses" => value.merged().map_values(Json::into_definition),
                "meta" | "header" | "connect" => value.merged().into_value(),
                "port"
                | "passing"
                | "warning"
                | "outputmaxsize"
                | "successbeforepassing"
                | "failuresbeforewarning"
                | "failuresbeforecritical" => value.into_number(),
                _ => value.into_value(),
            };
            insert(&mut fields, name, value);
        }
        if !checks.is_empty() {
            checks.sort_by_key(|(order, _)| *order);
            fields.insert("checks".into(), checks.into_iter().map(|(_, check)| check).collect());
        }
        fields.into()
    }

    /// Joins a list of objects into one.
    fn merged(self) -> Json {
        match self {
            Json::List(items) if items.iter().all(|item| matches!(item, Json::Object(_))) => {
                let mut all = Vec::new();
                for item in items {
                    if let Json::Object(Entries(entries)) = item {
                        all.extend(entries);
                    }
                }
                Json::Object(Entries(all))
            }
            other => other,
        }
    }

    fn into_number(self) -> Value {
        let value = self.into_value();
        value.as_str().and_then(|text| text.parse::<i64>().ok()).map_or(value, Value::from)
    }

    fn into_value(self) -> Value {
        self.map_values(Json::into_value)
    }

    fn map_values(self, convert: fn(Json) -> Value) -> Value {
        match self {
            Json::Object(Entries(entries)) => {
                entries.into_iter().map(|(name, value)| (name, convert(value))).collect()
            }
            Json::List(items) => items.into_iter().map(convert).collect(),
            Json::Scalar(value) => value,
        }
    }
}

/// Adds a field. A repeated block extends the earlier one, and any other value replaces it.
fn insert(fields: &mut Map<String, Value>, name: String, value: Value) {
    match (fields.get_mut(&name), value) {
        (Some(Value::Object(earlier)), Value::Object(later)) => earlier.extend(later),
        (_, value) => _ = fields.insert(name, value),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn blocks_repeated_keys_and_quoted_numbers_take_the_form_of_a_request() {
        let file = r#"{
            "name": "web", "port": "80", "tags": ["1"], "token": null, "weights": null,
            "meta": [{"port": "80"}], "meta": {"check": "a"},
            "checks": [{"ttl": "3m"}],
            "check": [{"http": "/", "header": [{"Port": ["1"]}], "failures_before_critical": "2"}],
            "check": {"ttl": "2m"},
            "tagged_addresses": [{"wan": [{"address": "a", "port": "81"}]}, {"lan": {"port": 82}}]
        }"#;
        let request = json!({
            "name": "web", "port": 80, "tags": ["1"], "token": null, "weights": null,
            "meta": {"port": "80", "check": "a"},
            "checks": [
                {"http": "/", "header": {"Port": ["1"]}, "failures_before_critical": 2},
                {"ttl": "2m"},
                {"ttl": "3m"},
            ],
            "tagged_addresses": {"wan": {"address": "a", "port": 81}, "lan": {"port": 82}},
        });
        assert_eq!(serde_json::from_str::<Json>(file).unwrap().into_definition(), request);
    }
}
