//! Renders the loaded settings as JSON or as a TOML configuration file.

use super::schema::{FIELDS, to_fields as schema_fields};
use super::{Faults, Loaded, Origin, SETTINGS, Setting, Shape};
use crate::features::access::tokens;
use crate::features::service;
use bruit::Schema;
use bruit_api::problem::SettingError;
use bruit_http::Token;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// Converts errors to JSON, each with its location.
pub fn faults(faults: &Faults) -> Vec<SettingError> {
    faults.iter().map(|f| SettingError { detail: f.message.clone(), at: f.at.to_string(), help: f.help.clone() }).collect()
}

/// Converts all settings to JSON. With `origin`, each one becomes an object with its value and its origin.
pub fn to_json(loaded: &Loaded, origin: bool) -> Value {
    let with_origin =
        |entry: Value, from: &Origin| if origin { json!({ "value": entry, "origin": from.to_string() }) } else { entry };
    let (mut all, mut tables) = (Map::new(), BTreeMap::<&str, Map<String, Value>>::new());
    for (key, value) in &loaded.values {
        let entry = match key.shape {
            Shape::List => json!(value.texts),
            Shape::Number => number(&value.texts),
            Shape::Text | Shape::Word | Shape::Table | Shape::Schemas | Shape::Services | Shape::Tokens => {
                json!(value.texts.first())
            }
        };
        let (into, name) = match key.name.split_once('.') {
            Some((table, name)) => (tables.entry(table).or_default(), name),
            None => (&mut all, key.name),
        };
        into.insert(name.into(), with_origin(entry, &value.origin));
    }
    let tags = loaded.settings.tags.iter().map(|(k, v)| (k.clone(), with_origin(json!(v), &loaded.tags[k])));
    all.insert("tags".into(), Value::Object(tags.collect()));
    let services = loaded.settings.services.configured.iter().map(|(name, definition)| {
        (name.clone(), with_origin(service::to_fields(definition), &loaded.schemas[&("services", name.clone())]))
    });
    all.insert("services".into(), Value::Object(services.collect()));
    for key in schemas() {
        let schema = |(subject, schema): (String, &Schema)| {
            let fields = schema_fields(schema).into_iter().map(|(name, value)| (name.to_owned(), value));
            let entry = with_origin(Value::Object(fields.collect()), &loaded.schemas[&(key.name, subject.clone())]);
            (subject, entry)
        };
        let all = Value::Object(loaded.settings.schemas(key).into_iter().map(schema).collect());
        let (table, name) = key.name.split_once('.').expect("schema settings belong to a section");
        tables.entry(table).or_default().insert(name.into(), all);
    }
    for (name, token) in &loaded.settings.access.tokens {
        let entry = with_origin(tokens::to_json(token), &loaded.schemas[&("tokens", name.clone())]);
        tables.entry("tokens").or_default().insert(name.clone(), entry);
    }
    all.extend(tables.into_iter().map(|(table, keys)| (table.to_owned(), Value::Object(keys))));
    Value::Object(all)
}

/// Returns the settings whose values are schemas.
fn schemas() -> impl Iterator<Item = &'static Setting> {
    SETTINGS.iter().filter(|key| key.shape == Shape::Schemas)
}

fn number(texts: &[String]) -> Value {
    let text = texts.first().map_or("", String::as_str);
    text.parse::<i64>().map_or_else(|_| json!(text.parse::<f64>().ok()), Value::from)
}

/// Strips the origins from the output of [`to_json`].
pub fn without_origins(listed: &Value) -> Value {
    let Value::Object(all) = listed else { return listed.clone() };
    let plain = || all.iter().map(|(name, entry)| (name.clone(), without_origins(entry))).collect();
    // A tag may itself be named `origin`, but then that field is an object rather than a string.
    all.get("value")
        .filter(|_| all.get("origin").is_some_and(Value::is_string))
        .cloned()
        .unwrap_or_else(|| Value::Object(plain()))
}

/// Renders the output of [`to_json`], which must include origins, as TOML. With `origin`, the origins are added as comments.
pub fn to_toml(listed: &Value, origin: bool) -> String {
    let table = |key: &Setting| key.name.split_once('.').map(|x| x.0);
    let each = |key: &Setting| {
        let name = key.name.split_once('.').map_or(key.name, |x| x.1);
        let entry = &table(key).map_or(listed, |table| &listed[table])[name];
        if entry.is_null() { format!("# {name} is not set\n") } else { line(name, entry, origin) }
    };
    let scalars = || SETTINGS.iter().filter(|key| key.shape != Shape::Table && !key.shape.is_tables());
    let keys = |section: Option<&str>| scalars().filter(|key| table(key) == section).map(each).collect::<String>();
    let entries = |object: &Value| object.as_object().cloned().unwrap_or_default();
    let mut text = keys(None);
    let tags = entries(&listed["tags"]);
    if !tags.is_empty() {
        text += "\n[tags]\n";
        tags.iter().for_each(|(name, entry)| text += &line(&quoted(name), entry, origin));
    }
    let mut tables: Vec<&str> = scalars().filter_map(table).collect();
    tables.dedup();
    tables.into_iter().for_each(|table| text += &format!("\n[{table}]\n{}", keys(Some(table))));
    let schemas_of = |key: &Setting| entries(&table(key).map_or(listed, |table| &listed[table])["schema"]);
    let mut append = |setting: &str, all: Map<String, Value>, fields: &[&str]| {
        for (name, entry) in all {
            let comment = if origin { format!(" # {}", origin_of(&entry)) } else { String::new() };
            text += &subtable(setting, &name, &comment, &entry["value"], fields);
        }
    };
    schemas().for_each(|key| append(key.name, schemas_of(key), &FIELDS));
    append("services", entries(&listed["services"]), &service::FIELDS);
    append("tokens", entries(&listed["tokens"]), &tokens::FIELDS);
    text
}

/// Renders a token as a table that can be appended to a configuration file.
pub fn token_table(token: &Token) -> String {
    subtable("tokens", &token.name, "", &tokens::to_json(token), &tokens::FIELDS)
}

/// Renders the table `[setting.name]` with those of `fields` that `value` has.
fn subtable(setting: &str, name: &str, comment: &str, value: &Value, fields: &[&str]) -> String {
    let lines = fields.iter().filter_map(|field| Some(format!("{field} = {}\n", toml(value.get(field)?))));
    format!("\n[{setting}.{}]{comment}\n{}", quoted(name), lines.collect::<String>())
}

fn origin_of(entry: &Value) -> &str {
    entry["origin"].as_str().unwrap_or_default()
}

fn line(name: &str, entry: &Value, origin: bool) -> String {
    let text = format!("{name} = {}", toml(&entry["value"]));
    if origin { format!("{text:<40} # {}\n", origin_of(entry)) } else { format!("{text}\n") }
}

fn toml(value: &Value) -> String {
    match value {
        Value::String(text) => quoted(text),
        Value::Array(all) => format!("[{}]", all.iter().map(toml).collect::<Vec<_>>().join(", ")),
        Value::Object(all) => {
            let fields: Vec<String> = all.iter().map(|(key, value)| format!("{} = {}", quoted(key), toml(value))).collect();
            format!("{{ {} }}", fields.join(", "))
        }
        number => number.to_string(),
    }
}

/// Quotes `text` as a TOML basic string, which must escape the same characters as JSON, plus U+007F.
fn quoted(text: &str) -> String {
    json!(text).to_string().replace('\u{7f}', "\\u007F")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_strings_round_trip_through_toml() {
        let all: String = (0..=0x2100).filter_map(char::from_u32).collect();
        let file = format!("x = {}", quoted(&all));
        let read = toml::de::DeTable::parse(&file).expect("TOML");
        assert_eq!(read.get_ref()["x"].get_ref().as_str(), Some(all.as_str()));
    }
}
