//! Compares the manual's list of health checks with the code.

use super::repository::{root, table};
use bruit_api::health::HealthCheck;
use std::collections::BTreeSet;

#[test]
fn the_manual_has_a_remedy_for_every_health_check() {
    let checks: BTreeSet<&str> = HealthCheck::ALL.iter().map(|check| check.name()).collect();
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
