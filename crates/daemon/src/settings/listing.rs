//! Settings written down: as JSON, and as a file would say them.

use super::schema::{FIELDS, written as schema_fields};
use super::{Faults, Loaded, Origin, SETTINGS, Setting, Shape};
use bruit::Schema;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// Every fault with its place, for programs.
pub fn faults(faults: &Faults) -> Value {
    faults.iter().map(|f| json!({ "detail": f.message, "at": f.at.to_string(), "help": f.help })).collect()
}

/// All settings as JSON; with `origin` each is an object that says where it comes from.
pub fn listed(loaded: &Loaded, origin: bool) -> Value {
    let one = |said: Value, from: &Origin| if origin { json!({ "value": said, "origin": from.to_string() }) } else { said };
    let (mut all, mut tables) = (Map::new(), BTreeMap::<&str, Map<String, Value>>::new());
    for (key, value) in &loaded.values {
        let said = match key.shape {
            Shape::List => json!(value.texts),
            Shape::Number => number(&value.texts),
            Shape::Text | Shape::Word | Shape::Table | Shape::Schemas => json!(value.texts.first()),
        };
        let (into, name) = match key.name.split_once('.') {
            Some((table, name)) => (tables.entry(table).or_default(), name),
            None => (&mut all, key.name),
        };
        into.insert(name.into(), one(said, &value.origin));
    }
    let tags = loaded.settings.tags.iter().map(|(k, v)| (k.clone(), one(json!(v), &loaded.tags[k])));
    all.insert("tags".into(), Value::Object(tags.collect()));
    for key in schemas() {
        let schema = |(of, schema): (String, &Schema)| {
            let fields = schema_fields(schema).into_iter().map(|(name, value)| (name.to_owned(), value));
            let said = one(Value::Object(fields.collect()), &loaded.schemas[&(key.name, of.clone())]);
            (of, said)
        };
        let all = Value::Object(loaded.settings.schemas(key).into_iter().map(schema).collect());
        let (table, name) = key.name.split_once('.').expect("schemas stand in a table");
        tables.entry(table).or_default().insert(name.into(), all);
    }
    all.extend(tables.into_iter().map(|(table, keys)| (table.to_owned(), Value::Object(keys))));
    Value::Object(all)
}

/// The settings that are schemas.
fn schemas() -> impl Iterator<Item = &'static Setting> {
    SETTINGS.iter().filter(|key| key.shape == Shape::Schemas)
}

fn number(texts: &[String]) -> Value {
    let text = texts.first().map_or("", String::as_str);
    text.parse::<i64>().map_or_else(|_| json!(text.parse::<f64>().ok()), Value::from)
}

/// The same without where each comes from.
pub fn without_origins(listed: &Value) -> Value {
    let Value::Object(all) = listed else { return listed.clone() };
    let plain = || all.iter().map(|(name, said)| (name.clone(), without_origins(said))).collect();
    // A tag may be called so, too; its own origin is an object.
    all.get("value")
        .filter(|_| all.get("origin").is_some_and(Value::is_string))
        .cloned()
        .unwrap_or_else(|| Value::Object(plain()))
}

/// All settings as a file would say them; `listed` has their origins.
pub fn written(listed: &Value, origin: bool) -> String {
    let table = |key: &Setting| key.name.split_once('.').map(|x| x.0);
    let each = |key: &Setting| {
        let name = key.name.split_once('.').map_or(key.name, |x| x.1);
        let said = &table(key).map_or(listed, |table| &listed[table])[name];
        if said.is_null() { format!("# {name} is not set\n") } else { line(name, said, origin) }
    };
    let scalars = || SETTINGS.iter().filter(|key| !matches!(key.shape, Shape::Table | Shape::Schemas));
    let keys = |of: Option<&str>| scalars().filter(|key| table(key) == of).map(each).collect::<String>();
    let entries = |of: &Value| of.as_object().cloned().unwrap_or_default();
    let mut text = keys(None);
    let tags = entries(&listed["tags"]);
    if !tags.is_empty() {
        text += "\n[tags]\n";
        tags.iter().for_each(|(name, said)| text += &line(&quoted(name), said, origin));
    }
    let mut tables: Vec<&str> = scalars().filter_map(table).collect();
    tables.dedup();
    tables.into_iter().for_each(|table| text += &format!("\n[{table}]\n{}", keys(Some(table))));
    let of = |key: &Setting| entries(&table(key).map_or(listed, |table| &listed[table])["schema"]);
    for (key, (of, said)) in schemas().flat_map(|key| of(key).into_iter().map(move |one| (key, one))) {
        let from = if origin { format!(" # {}", from(&said)) } else { String::new() };
        text += &format!("\n[{}.{}]{from}\n", key.name, quoted(&of));
        let fields = FIELDS.iter().filter_map(|name| Some((name, said["value"].get(name)?)));
        fields.for_each(|(name, value)| text += &format!("{name} = {}\n", toml(value)));
    }
    text
}

fn from(said: &Value) -> &str {
    said["origin"].as_str().unwrap_or_default()
}

fn line(name: &str, said: &Value, origin: bool) -> String {
    let text = format!("{name} = {}", toml(&said["value"]));
    if origin { format!("{text:<40} # {}\n", from(said)) } else { format!("{text}\n") }
}

fn toml(value: &Value) -> String {
    match value {
        Value::String(text) => quoted(text),
        Value::Array(all) => format!("[{}]", all.iter().map(toml).collect::<Vec<_>>().join(", ")),
        number => number.to_string(),
    }
}

/// A basic string of TOML. It must escape what JSON does, and U+007F.
fn quoted(text: &str) -> String {
    json!(text).to_string().replace('\u{7f}', "\\u007F")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_character_is_read_as_it_was_written() {
        let all: String = (0..=0x2100).filter_map(char::from_u32).collect();
        let file = format!("x = {}", quoted(&all));
        let read = toml::de::DeTable::parse(&file).expect("TOML");
        assert_eq!(read.get_ref()["x"].get_ref().as_str(), Some(all.as_str()));
    }
}
