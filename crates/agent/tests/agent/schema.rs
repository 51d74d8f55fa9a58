//! Validation of JSON against the schemas of an OpenAPI document.

use jsonschema::Validator;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock, Mutex};

pub(crate) static DOCUMENT: LazyLock<Value> =
    LazyLock::new(|| serde_json::from_str(bruit_api::OPENAPI).expect("JSON"));
pub(crate) static DEMO_DOCUMENT: LazyLock<Value> =
    LazyLock::new(|| serde_json::from_str(bruit_api::DEMO_OPENAPI).expect("JSON"));

/// Fails unless `value` matches `schema`, whose references point into `document`.
#[track_caller]
pub(crate) fn validate(document: &Value, schema: &Value, value: &Value) {
    /// Compiling a schema takes far longer than validating a value. A name has the same schema in
    /// every document.
    static COMPILED: Mutex<BTreeMap<String, Arc<Validator>>> = Mutex::new(BTreeMap::new());
    let compile = || {
        jsonschema::validator_for(
            &json!({ "allOf": [schema], "components": document["components"] }),
        )
    };
    let cached = COMPILED.lock().unwrap().get(&schema.to_string()).cloned();
    let validator = cached.unwrap_or_else(|| Arc::new(compile().expect("a schema")));
    COMPILED.lock().unwrap().insert(schema.to_string(), Arc::clone(&validator));
    let errors: Vec<String> =
        validator.iter_errors(value).map(|e| format!("{}: {e}", e.instance_path())).collect();
    assert!(errors.is_empty(), "{errors:?}: {value}");
}

/// Fails unless `value` matches the schema with this name in [`DOCUMENT`].
#[track_caller]
pub(crate) fn validate_as(name: &str, value: &Value) {
    validate(&DOCUMENT, &json!({ "$ref": format!("#/components/schemas/{name}") }), value);
}

/// Validates a response against the schema of its method and route, and returns its body.
#[track_caller]
pub(crate) fn validate_response(
    document: &Value,
    method: &str,
    route: &str,
    response: (u16, String),
) -> Value {
    let (status, body) = response;
    let described = &document["paths"][route][method.to_lowercase()]["responses"]
        [if status == 200 { "200" } else { "default" }];
    let (kind, content) = described["content"]
        .as_object()
        .and_then(|c| c.iter().next())
        .unwrap_or_else(|| panic!("{route}"));
    let value = if kind.ends_with("json") {
        serde_json::from_str(&body).expect(&body)
    } else {
        Value::String(body)
    };
    validate(document, &content["schema"], &value);
    value
}
