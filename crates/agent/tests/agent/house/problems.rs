//! The OpenAPI document lists exactly the problem codes that the sources can produce.

use super::repository::files_with;
use serde_json::Value;
use std::collections::BTreeSet;

/// The string literal at the start of `text`.
fn literal(text: &str) -> Option<&str> {
    text.strip_prefix('"')?.split('"').next()
}

/// A code follows its status, as in `Problem::new(StatusCode::CONFLICT, "leaving", ..)` or `(StatusCode::CONFLICT, "leaving")`.
#[test]
fn openapi_lists_every_problem_code() {
    let files = files_with(&["rs"]);
    let sources = files.iter().filter(|file| file.is_source() && !file.path.ends_with("tests.rs"));
    let sources: Vec<_> = sources.map(|file| (&file.path, file.text.split("#[cfg(test)]\nmod tests").next().unwrap())).collect();
    let constant =
        |name: &str| sources.iter().find_map(|(_, text)| literal(text.split_once(&format!("const {name}: &str = "))?.1));
    let mut produced = BTreeSet::new();
    for (path, text) in &sources {
        for (at, prefix) in text.match_indices("StatusCode::") {
            let after = text[at + prefix.len()..].trim_start_matches(|c: char| c.is_ascii_uppercase() || c == '_');
            let Some(argument) = after.strip_prefix(',').map(str::trim_start) else { continue };
            let code = literal(argument).or_else(|| constant(argument.split([',', ')']).next()?));
            let is_problem = text[..at].trim_end().ends_with("Problem::new(");
            assert!(code.is_some() || !is_problem, "{path}: write the code as a literal or a constant: {argument:.40}");
            produced.extend(code);
        }
    }
    let document: Value = serde_json::from_str(bruit_api::OPENAPI).unwrap();
    let listed = document["components"]["schemas"]["Problem"]["properties"]["code"]["enum"].as_array().unwrap();
    let listed: BTreeSet<&str> = listed.iter().filter_map(Value::as_str).collect();
    let (missing, unused): (Vec<_>, Vec<_>) = (produced.difference(&listed).collect(), listed.difference(&produced).collect());
    assert!(missing.is_empty() && unused.is_empty(), "ProblemCode lacks {missing:?}, and lists {unused:?} without use");
}
