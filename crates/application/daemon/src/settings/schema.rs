//! Parses the value schemas in `[state.schema.KEY]`. The gauge schemas in `[aggregate.schema.NAME]`
//! use the same format.

use super::fault::{Invalid, invalid, nearest};
use super::value::{normalize_number, same_name};
use super::{Settings, Shape, Tables};
use bruit::{Schema, Value};
use serde_json::Map;
use std::collections::BTreeMap;

/// The schema types, each with its fields.
const TYPES: [(&str, &[&str]); 4] = [
    ("f64", &["min", "max", "max_change_per_s"]),
    ("int", &["min", "max", "max_change_per_s"]),
    ("text", &["max"]),
    ("enum", &["values"]),
];

/// The fields of all types, in display order.
const FIELDS: [&str; 5] = ["type", "min", "max", "max_change_per_s", "values"];

/// Describes a setting that has a table for each schema.
pub(crate) const fn tables(list: fn(&Settings) -> Map<String, serde_json::Value>) -> Tables {
    let expected = "tables of strings, numbers and lists of strings";
    Tables {
        expected,
        example: "load",
        fields: &FIELDS,
        field_shape: |_| Shape::Number,
        list,
        is_listed_if_empty: true,
        max: bruit::Endpoint::MAX_VALUES,
    }
}

/// Returns the fields of each schema by the name of its key or gauge.
pub(crate) fn list(schemas: &BTreeMap<impl ToString, Schema>) -> Map<String, serde_json::Value> {
    schemas
        .iter()
        .map(|(name, schema)| (name.to_string(), to_fields(schema).into_iter().collect()))
        .collect()
}

/// Parses a schema, and returns it with the name of the key or gauge to which it applies.
pub(crate) fn parse(texts: &[String]) -> Result<(&str, Schema), Invalid> {
    let (word, fields) = texts.split_first().ok_or_else(|| invalid("a schema must name a key"))?;
    let schema = read(fields).map_err(|why| Invalid {
        message: format!("invalid schema for `{word}`: {}", why.message),
        ..why
    })?;
    Ok((word, schema))
}

fn read(fields: &[String]) -> Result<Schema, Invalid> {
    let mut given: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (name, value) in fields.iter().filter_map(|field| field.split_once('=')) {
        given
            .entry(FIELDS.into_iter().find(|known| same_name(known, name)).unwrap_or(name))
            .or_default()
            .push(value);
    }
    let one = |name: &str| given.get(name).and_then(|values| values.first()).copied();
    let types = || TYPES.map(|x| format!("`{}`", x.0)).join(", ");
    let help = || Some(format!("set type to one of {}", types()));
    let kind =
        one("type").ok_or_else(|| Invalid { message: "`type` is missing".into(), help: help() })?;
    let Some((kind, known)) = TYPES.iter().find(|x| x.0.eq_ignore_ascii_case(kind)) else {
        return Err(Invalid { message: format!("unknown type `{kind}`"), help: help() });
    };
    if let Some(unknown) = given.keys().find(|name| **name != "type" && !known.contains(name)) {
        let near =
            nearest(unknown, known.iter().copied()).map(|near| format!("did you mean `{near}`?"));
        let help = near.or_else(|| Some(format!("type {kind} accepts {}", known.join(", "))));
        return Err(Invalid { message: format!("unknown field `{unknown}`"), help });
    }
    let rate = || {
        number::<f64>("max_change_per_s", one("max_change_per_s"))
            .map(|rate| rate.filter(|r| *r != f64::INFINITY))
    };
    let schema = match *kind {
        "f64" => Schema::F64 {
            min: number("min", one("min"))?.unwrap_or(f64::MIN),
            max: number("max", one("max"))?.unwrap_or(f64::MAX),
            max_change_per_s: rate()?,
        },
        "int" => Schema::Int {
            min: number("min", one("min"))?.unwrap_or(i64::MIN),
            max: number("max", one("max"))?.unwrap_or(i64::MAX),
            max_change_per_s: rate()?,
        },
        "text" => Schema::Text { max: number("max", one("max"))?.unwrap_or(Value::MAX) },
        _ => Schema::Enum(
            given.get("values").into_iter().flatten().map(|value| (*value).to_owned()).collect(),
        ),
    };
    if is_unsatisfiable(&schema) {
        let help = "min must not exceed max, max_change_per_s must be positive, and an enum must \
                    have values";
        return Err(Invalid { message: "no value can satisfy it".into(), help: Some(help.into()) });
    }
    Ok(schema)
}

fn number<T: std::str::FromStr>(name: &str, given: Option<&str>) -> Result<Option<T>, Invalid> {
    let parse_one = |text: &str| {
        normalize_number(text)
            .parse()
            .map_err(|_| invalid(format!("{name} = `{text}` is not a valid number for this type")))
    };
    given.map(parse_one).transpose()
}

/// Returns whether the schema accepts no value, or never allows a value to change.
fn is_unsatisfiable(schema: &Schema) -> bool {
    let is_frozen = |rate: &Option<f64>| rate.is_some_and(|rate| rate.is_nan() || rate <= 0.0);
    match schema {
        Schema::F64 { min, max, max_change_per_s } => {
            min.is_nan() || max.is_nan() || min > max || is_frozen(max_change_per_s)
        }
        Schema::Int { min, max, max_change_per_s } => min > max || is_frozen(max_change_per_s),
        Schema::Text { .. } => false,
        Schema::Enum(values) => values.is_empty(),
    }
}

/// Returns the fields of a schema as they appear in the configuration file.
fn to_fields(schema: &Schema) -> Vec<(&'static str, serde_json::Value)> {
    let rate = |rate: &Option<f64>| rate.map(|rate| ("max_change_per_s", rate.into()));
    let (kind, fields): (_, Vec<Option<(&str, serde_json::Value)>>) = match schema {
        Schema::F64 { min, max, max_change_per_s } => {
            let bound = |name, x: f64, none: f64| (x != none).then(|| (name, x.into()));
            (
                "f64",
                vec![
                    bound("min", *min, f64::MIN),
                    bound("max", *max, f64::MAX),
                    rate(max_change_per_s),
                ],
            )
        }
        Schema::Int { min, max, max_change_per_s } => {
            let bound = |name, x: i64, none: i64| (x != none).then(|| (name, x.into()));
            (
                "int",
                vec![
                    bound("min", *min, i64::MIN),
                    bound("max", *max, i64::MAX),
                    rate(max_change_per_s),
                ],
            )
        }
        Schema::Text { max } => ("text", vec![Some(("max", (*max).into()))]),
        Schema::Enum(values) => ("enum", vec![Some(("values", values.clone().into()))]),
    };
    [("type", kind.into())].into_iter().chain(fields.into_iter().flatten()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_fields(fields: &[&str]) -> Result<Schema, String> {
        read(&fields.iter().map(|field| (*field).to_owned()).collect::<Vec<_>>())
            .map_err(|invalid| invalid.to_string())
    }

    #[test]
    fn each_schema_type_round_trips() {
        for fields in [
            &["type=f64", "min=0.0", "max=100.0", "max_change_per_s=50.0"][..],
            &["type=f64"],
            &["type=int", "min=1", "max=5"],
            &["type=text", "max=64"],
            &["type=enum", "values=on"],
        ] {
            let schema = parse_fields(fields).expect("a schema");
            let given: Vec<String> = to_fields(&schema)
                .into_iter()
                .map(|(name, value)| {
                    format!("{name}={}", value.to_string().trim_matches(['"', '[', ']']))
                })
                .collect();
            assert_eq!(given, fields, "{schema:?}");
        }
    }

    #[test]
    fn alternative_spellings_of_fields_and_numbers_are_accepted() {
        let schema =
            parse_fields(&["Type=F64", "max-change-per-s=0x10", "max=1_000"]).expect("a schema");
        assert_eq!(
            schema,
            parse_fields(&["type=f64", "max_change_per_s=16", "max=1000"]).expect("a schema")
        );
    }

    #[test]
    fn invalid_schema_reports_the_reason() {
        for (fields, part) in [
            (&["min=1"][..], "`type` is missing"),
            (&["type=float"], "`f64`, `int`, `text`, `enum`"),
            (&["type=f64", "mim=1"], "did you mean `min`?"),
            (&["type=text", "values=a"], "type text accepts max"),
            (&["type=int", "min=1.5"], "min = `1.5`"),
            (&["type=f64", "min=2", "max=1"], "no value can satisfy"),
            (&["type=f64", "max_change_per_s=0"], "no value can satisfy"),
            (&["type=f64", "min=nan"], "no value can satisfy"),
            (&["type=f64", "max_change_per_s=nan"], "no value can satisfy"),
            (&["type=enum"], "an enum must have values"),
        ] {
            let why = parse_fields(fields).expect_err("an invalid schema");
            assert!(why.contains(part), "{fields:?}: {why}");
        }
    }
}
