//! Validation of JSON against the schemas of an OpenAPI document.

use jsonschema::Validator;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// Fails unless `value` matches `schema`, whose references point into `document`.
#[track_caller]
pub(crate) fn validate(document: &Value, schema: &Value, value: &Value) {
    /// Compiling a schema takes far longer than validating a value. Every server has the same document.
    static COMPILED: Mutex<BTreeMap<String, Arc<Validator>>> = Mutex::new(BTreeMap::new());
    let compile = || jsonschema::validator_for(&json!({ "allOf": [schema], "components": document["components"] }));
    let cached = COMPILED.lock().unwrap().get(&schema.to_string()).cloned();
    let validator = cached.unwrap_or_else(|| Arc::new(compile().expect("a schema")));
    COMPILED.lock().unwrap().insert(schema.to_string(), Arc::clone(&validator));
    let errors: Vec<String> = validator.iter_errors(value).map(|e| format!("{}: {e}", e.instance_path())).collect();
    assert!(errors.is_empty(), "{errors:?}: {value}");
}
