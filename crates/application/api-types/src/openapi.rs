//! Generates the OpenAPI documents, and tests that their files are current. Run the test with
//! `UPDATE_PAGES=1` to regenerate them.

mod operation;

pub(crate) use operation::Operation;

use operation::Generators;
use schemars::transform::transform_subschemas;
use schemars::{Schema, SchemaGenerator, json_schema};
use serde_json::{Value, json};

/// Routes and their tag, which names their module or class in a generated client.
type Group = (&'static str, fn() -> Vec<Operation>);

/// The routes of an agent.
const AGENT: &[Group] = &[
    ("events", crate::activity::operations),
    ("aggregates", crate::aggregate::operations),
    ("counters", crate::counters::operations),
    ("dashboard", crate::dashboard::operations),
    ("encryption", crate::encryption::operations),
    ("events", crate::events::operations),
    ("members", crate::failure_detection::operations),
    ("agent", crate::health::operations),
    ("members", crate::history::operations),
    ("kv", crate::kv::operations),
    ("kv", crate::mirror::operations),
    ("kv", crate::purge::operations),
    ("members", crate::membership::operations),
    ("dashboard", crate::observer::operations),
    ("agent", crate::process::operations),
    ("queries", crate::query::operations),
    ("ring", crate::ring::operations),
    ("services", crate::service::operations),
    ("services", crate::check::operations),
    ("state", crate::state::operations),
    ("members", crate::tags::operations),
];
/// The routes that only the demo serves.
const DEMO: &[Group] = &[("demo", crate::demo::operations)];

/// Implements `JsonSchema` for a type whose schema is not derived.
macro_rules! schema {
    ($name:ident, |$generator:pat_param| $schema:tt) => {
        impl schemars::JsonSchema for $name {
            fn inline_schema() -> bool {
                true
            }
            fn schema_name() -> std::borrow::Cow<'static, str> {
                stringify!($name).into()
            }
            fn json_schema($generator: &mut schemars::SchemaGenerator) -> schemars::Schema {
                schemars::json_schema!($schema)
            }
        }
    };
}
pub(crate) use schema;

/// The schema of a boolean that is always true.
pub(crate) fn always_true(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "const": true })
}

/// Narrows a derived schema to what the agent sends. An optional field is absent rather than null,
/// unless it is marked with `x-nullable`.
fn narrow(schema: &mut Schema) {
    transform_subschemas(&mut narrow, schema);
    let Some(object) = schema.as_object_mut() else { return };
    object.retain(|keyword, value| keyword != "format" || *value == "binary");
    object.retain(|keyword, value| keyword != "default" || !value.is_null());
    if let Some(Value::String(description)) = object.get_mut("description") {
        *description = description.replace('\n', " ");
    }
    let required = object.get("required").and_then(Value::as_array).cloned().unwrap_or_default();
    for (name, field) in
        object.get_mut("properties").and_then(Value::as_object_mut).into_iter().flatten()
    {
        let is_nullable =
            field.as_object_mut().and_then(|field| field.remove("x-nullable")).is_some();
        if !is_nullable && !required.contains(&name.as_str().into()) {
            remove_null(field);
        }
    }
}

fn remove_null(field: &mut Value) {
    for (keyword, null) in
        [("type", json!("null")), ("enum", Value::Null), ("anyOf", json!({ "type": "null" }))]
    {
        if let Some(Value::Array(choices)) = field.get_mut(keyword) {
            choices.retain(|choice| *choice != null);
        }
    }
    if let Some([only]) = field["type"].as_array().map(Vec::as_slice) {
        field["type"] = only.clone();
    }
}

/// Forbids undeclared fields in a response, and removes the defaults, which are the client's and
/// not the agent's.
fn close(schema: &mut Schema) {
    transform_subschemas(&mut close, schema);
    let Some(object) = schema.as_object_mut() else { return };
    object.remove("default");
    if object.contains_key("properties") {
        object.entry("additionalProperties").or_insert(false.into());
    }
}

fn document(groups: &[Group]) -> Value {
    let mut generators = Generators::new();
    let mut paths = json!({});
    for (tag, operations) in groups {
        for operation in operations() {
            operation.add_to(tag, &mut paths, &mut generators);
        }
    }
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "bruit agent",
            "version": "1",
            "summary": "The HTTP API of one node in a gossip cluster: members, events, key-value \
                        store and health.",
            "license": {
                "name": env!("CARGO_PKG_LICENSE"),
                "identifier": env!("CARGO_PKG_LICENSE"),
            },
        },
        "servers": [{
            "url": "http://localhost",
            "description": "The control socket, or the TCP address set with `--http`. Without \
                            tokens, the API is read-only on a non-loopback address.",
        }],
        "paths": paths,
        "components": {
            "schemas": generators.into_components(),
            "securitySchemes": { "bearer": {
                "type": "http",
                "scheme": "bearer",
                "description": "Required on `--http` once tokens are configured. Each operation \
                                names the scope that it needs.",
            } },
        },
    })
}

/// Formats JSON with one line for each operation and schema, which keeps both the file and its
/// diffs small.
fn format(value: &Value, depth: usize) -> String {
    let object = match value {
        Value::Object(object) if depth < 3 => object,
        _ => return value.to_string(),
    };
    let indent = "  ".repeat(depth);
    let members: Vec<String> = object
        .iter()
        .map(|(name, value)| format!("{indent}  {}: {}", json!(name), format(value, depth + 1)))
        .collect();
    format!("{{\n{}\n{indent}}}", members.join(",\n"))
}

#[test]
fn openapi_documents_match_the_types() {
    for (name, groups, stored) in
        [("openapi.json", AGENT, crate::OPENAPI), ("openapi-demo.json", DEMO, crate::DEMO_OPENAPI)]
    {
        let generated = format(&document(groups), 0) + "\n";
        if std::env::var_os("UPDATE_PAGES").is_some() {
            std::fs::write(format!("{}/{name}", env!("CARGO_MANIFEST_DIR")), generated)
                .expect(name);
        } else {
            assert!(
                generated == stored,
                "run with UPDATE_PAGES=1 to regenerate crates/application/api-types/{name}"
            );
        }
    }
}

#[test]
fn every_operation_has_its_own_id() {
    let document = document(&[AGENT, DEMO].concat());
    let mut ids = std::collections::BTreeSet::new();
    for (path, item) in document["paths"].as_object().expect("paths") {
        for (method, operation) in item.as_object().expect("methods") {
            let is_unique = operation["operationId"].as_str().is_some_and(|id| ids.insert(id));
            assert!(is_unique, "{method} {path} needs a unique `.id(\"verb_noun\")`");
        }
    }
}
