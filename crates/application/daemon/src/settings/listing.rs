//! Renders the loaded settings as JSON or as a TOML configuration file.

use super::{Faults, Loaded, Origin, SETTINGS, Setting, Shape, Tables};
use bruit_api::problem::SettingError;
use serde_json::{Value, json};

/// Converts errors to JSON, each with its location.
pub fn faults(faults: &Faults) -> Vec<SettingError> {
    faults
        .iter()
        .map(|f| SettingError {
            detail: f.message.clone(),
            at: f.at.to_string(),
            help: f.help.clone(),
        })
        .collect()
}

/// Converts all settings to JSON. With `origin`, each one becomes an object with its value and its
/// origin.
pub fn to_json(loaded: &Loaded, origin: bool) -> Value {
    let with_origin = |entry: Value, from: &Origin| {
        if origin { json!({ "value": entry, "origin": from.to_string() }) } else { entry }
    };
    let mut all = json!({});
    let mut insert = |key: &Setting, entry: Value| match key.name.split_once('.') {
        Some((section, name)) => all[section][name] = entry,
        None => all[key.name] = entry,
    };
    for (key, value) in &loaded.values {
        let entry = match key.shape {
            Shape::List if key.was_text && value.texts.len() == 1 => json!(value.texts[0]),
            Shape::List => json!(value.texts),
            Shape::Number => number(&value.texts),
            Shape::Text | Shape::Word | Shape::Table | Shape::Tables(_) => {
                json!(value.texts.first())
            }
        };
        insert(key, with_origin(entry, &value.origin));
    }
    for (key, tables) in table_settings() {
        let mut listed = (tables.list)(&loaded.settings);
        for (name, fields) in &mut listed {
            *fields = with_origin(fields.take(), &loaded.tables[&(key.name, name.clone())]);
        }
        if tables.is_listed_if_empty || !listed.is_empty() {
            insert(key, Value::Object(listed));
        }
    }
    all["tags"] = loaded
        .settings
        .tags
        .iter()
        .map(|(k, v)| (k.clone(), with_origin(json!(v), &loaded.tags[k])))
        .collect();
    all
}

/// Returns the settings whose values are tables.
fn table_settings() -> impl Iterator<Item = (&'static Setting, &'static Tables)> {
    SETTINGS.iter().filter_map(|key| {
        if let Shape::Tables(tables) = key.shape { Some((key, tables)) } else { None }
    })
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
    match all.get("value") {
        Some(value) if all.get("origin").is_some_and(Value::is_string) => value.clone(),
        _ => Value::Object(plain()),
    }
}

/// Renders the output of [`to_json`], which must include origins, as TOML. With `origin`, the
/// origins are added as comments.
pub fn to_toml(listed: &Value, origin: bool) -> String {
    let table = |key: &Setting| key.name.split_once('.').map(|x| x.0);
    let each = |key: &Setting| {
        let name = key.name.split_once('.').map_or(key.name, |x| x.1);
        let entry = &table(key).map_or(listed, |table| &listed[table])[name];
        if entry.is_null() { format!("# {name} is not set\n") } else { line(name, entry, origin) }
    };
    let scalars =
        || SETTINGS.iter().filter(|key| !matches!(key.shape, Shape::Table | Shape::Tables(_)));
    let keys = |section: Option<&str>| {
        scalars().filter(|key| table(key) == section).map(each).collect::<String>()
    };
    let entries = |object: &Value| object.as_object().cloned().unwrap_or_default();
    let mut text = keys(None);
    // Below a header, a tag could not have the name of a setting.
    for (name, entry) in entries(&listed["tags"]) {
        text += &line(&format!("tags.{}", quoted(&name)), &entry, origin);
    }
    let mut tables: Vec<&str> = scalars().filter_map(table).collect();
    tables.dedup();
    for table in tables {
        text += &format!("\n[{table}]\n{}", keys(Some(table)));
    }
    for (key, tables) in table_settings() {
        for (name, entry) in entries(key.name.split('.').fold(listed, |listed, part| &listed[part]))
        {
            let comment = if origin { format!(" # {}", origin_of(&entry)) } else { String::new() };
            text += &subtable(key.name, &name, &comment, &entry["value"], tables.fields);
        }
    }
    text
}

/// Renders the table `[setting.name]` with those of `fields` that `value` has.
pub(crate) fn subtable(
    setting: &str,
    name: &str,
    comment: &str,
    value: &Value,
    fields: &[&str],
) -> String {
    let lines =
        fields.iter().filter_map(|field| Some(format!("{field} = {}\n", toml(value.get(field)?))));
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
            let fields: Vec<String> = all
                .iter()
                .map(|(key, value)| format!("{} = {}", quoted(key), toml(value)))
                .collect();
            format!("{{ {} }}", fields.join(", "))
        }
        number => number.to_string(),
    }
}

/// Quotes `text` as a TOML basic string, which must escape the same characters as JSON, plus
/// U+007F.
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
