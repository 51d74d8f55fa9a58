//! Compares the manual's list of health checks with the code.

use super::repository::{files_with, root, table};
use crate::machine::Machine;
use std::collections::BTreeSet;

/// Some checks run only with certain settings, so the names are read from the source. An agent's report verifies that search.
#[test]
fn the_manual_has_a_remedy_for_every_health_check() {
    let sources = files_with(&["rs"]);
    let daemon = sources.iter().filter(|file| file.krate() == Some("daemon"));
    let calls = daemon.flat_map(|file| ["health.report(", "health.require("].map(|call| file.text.split(call).skip(1))).flatten();
    let checks: BTreeSet<&str> = calls.filter_map(|arguments| arguments.split('"').nth(1)).collect();

    let machine = Machine::new();
    let _agent = machine.start("a", &[]);
    let health = machine.health(&[]);
    assert!(health["checks"].as_object().expect("checks").keys().all(|check| checks.contains(check.as_str())), "{health}");

    let manual = std::fs::read_to_string(root().join("docs/operations.md")).expect("the page");
    let rows = table(&manual, &["check", "fails if", "also fails `/readyz`", "remedy"]);
    let listed = rows.iter().filter(|row| row.get(3).is_some_and(|remedy| !remedy.is_empty()));
    assert_eq!(listed.map(|row| row[0].trim_matches('`')).collect::<BTreeSet<_>>(), checks, "docs/operations.md and the code");
}
