//! Compares the manual's list of health checks with the OpenAPI document, which is generated from
//! the code.

use bruit_lints::{root, table};
use serde_json::Value;
use std::collections::BTreeSet;

#[test]
fn the_manual_has_a_remedy_for_every_health_check() {
    let openapi = include_str!("../../../application/api-types/openapi.json");
    let openapi: Value = serde_json::from_str(openapi).expect("JSON");
    let checks = openapi["components"]["schemas"]["Health"]["properties"]["checks"]["properties"]
        .as_object();
    let checks: BTreeSet<&str> = checks.expect("the checks").keys().map(String::as_str).collect();
    let manual =
        std::fs::read_to_string(root().join("docs/reference/health.md")).expect("the page");
    let rows = table(&manual, &["check", "fails if", "also fails `/readyz`", "remedy"]);
    let listed = rows.iter().filter(|row| row.get(3).is_some_and(|remedy| !remedy.is_empty()));
    assert_eq!(
        listed.map(|row| row[0].trim_matches('`')).collect::<BTreeSet<_>>(),
        checks,
        "docs/reference/health.md and the code"
    );
}
