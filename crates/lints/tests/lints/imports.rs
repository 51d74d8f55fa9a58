//! Compares the dependency tables in ARCHITECTURE.md with `cargo metadata`.

use bruit_lints::{assert_none, folder_name, root, table};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

const HEADER: [&str; 3] = ["crate", "may use", "and never"];
const EXTERNAL_HEADER: [&str; 3] = ["crate", "from the registry", "for"];
/// The table's shorthand for all protocol crates, which are those in the row that contains `swim`.
const PROTOCOLS: &str = "protocols";

/// A dependency of one crate on another. `optional` is set if it is behind a feature.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Edge {
    from: String,
    to: String,
    optional: bool,
}

/// The allowed dependencies of each crate, each with whether it must be optional.
type Allowed = BTreeMap<String, BTreeMap<String, bool>>;

fn allowed(document: &str) -> Allowed {
    let rows = table(document, &HEADER);
    let protocols: Vec<&str> = rows
        .iter()
        .map(|r| r[0])
        .find(|names| names.split(' ').any(|n| n == "swim"))
        .expect("a row of protocols")
        .split(' ')
        .collect();
    let mut table = Allowed::new();
    for row in &rows {
        let mut uses = BTreeMap::new();
        for (i, clause) in row[1].split(';').enumerate() {
            for word in clause
                .split(',')
                .map(|w| w.split_whitespace().next().unwrap_or_default())
                .filter(|w| *w != "-")
            {
                let names = if word == PROTOCOLS { protocols.clone() } else { vec![word] };
                uses.extend(names.into_iter().map(|n| (n.to_owned(), i > 0)));
            }
        }
        table.extend(row[0].split(' ').map(|name| (name.to_owned(), uses.clone())));
    }
    table
}

/// Returns a description of each difference between the workspace and the table.
fn differences(table: &Allowed, crates: &BTreeSet<String>, edges: &BTreeSet<Edge>) -> Vec<String> {
    let mut found = Vec::new();
    let listed: BTreeSet<String> = table.keys().cloned().collect();
    found.extend(crates.difference(&listed).map(|c| format!("{c} has no row in the table")));
    found.extend(listed.difference(crates).map(|c| format!("{c} has a row but is not a crate")));
    for Edge { from, to, optional } in edges {
        match table.get(from).and_then(|uses| uses.get(to)) {
            None => found.push(format!("{from} uses {to}, which its row does not allow")),
            Some(true) if !optional => {
                found.push(format!("{from} uses {to}, which its row allows only behind a feature"))
            }
            Some(_) => {}
        }
    }
    let named = table.iter().flat_map(|(from, uses)| uses.keys().map(move |to| (from, to)));
    found.extend(
        named
            .filter(|(_, to)| !listed.contains(*to))
            .map(|(from, to)| format!("{from} may use {to}, which is not a crate")),
    );
    found
}

pub(super) fn metadata() -> Value {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let args = ["metadata", "--no-deps", "--format-version", "1", "--offline"];
    let out = Command::new(cargo).args(args).current_dir(root()).output().expect("cargo runs");
    assert!(out.status.success(), "cargo metadata: {}", String::from_utf8_lossy(&out.stderr));
    serde_json::from_slice(&out.stdout).expect("cargo metadata prints JSON")
}

/// The crates of the workspace and their dependencies, without dev-dependencies. Crates are
/// identified by their folder names.
struct Workspace {
    crates: BTreeSet<String>,
    edges: BTreeSet<Edge>,
    /// Dependencies on crates outside the workspace.
    external: BTreeSet<(String, String)>,
}

/// Returns the folder name of a package in the output of `cargo metadata`.
fn package_folder(package: &Value) -> String {
    let manifest = Path::new(package["manifest_path"].as_str().expect("a manifest path"));
    folder_name(manifest.parent().expect("the manifest is in a folder")).to_owned()
}

fn workspace() -> Workspace {
    let metadata = metadata();
    let packages = metadata["packages"].as_array().expect("packages");
    let text = |v: &Value| v.as_str().unwrap_or_default().to_owned();
    let by_name: BTreeMap<String, String> =
        packages.iter().map(|p| (text(&p["name"]), package_folder(p))).collect();
    let crates: BTreeSet<String> = by_name.values().cloned().collect();
    assert_eq!(crates.len(), packages.len(), "two crates have the same folder name");
    let mut edges = BTreeSet::new();
    let mut external = BTreeSet::new();
    for package in packages {
        let dependencies = package["dependencies"].as_array().expect("dependencies");
        for dependency in dependencies.iter().filter(|d| d["kind"] != "dev") {
            let from = package_folder(package);
            let name = text(&dependency["name"]);
            let optional = dependency["optional"] == true;
            match by_name.get(&name) {
                Some(to) => drop(edges.insert(Edge { from, to: to.clone(), optional })),
                None => drop(external.insert((from, name))),
            }
        }
    }
    Workspace { crates, edges, external }
}

fn architecture() -> String {
    std::fs::read_to_string(root().join("ARCHITECTURE.md")).expect("ARCHITECTURE.md")
}

#[test]
fn workspace_dependencies_match_the_table() {
    let Workspace { crates, edges, .. } = workspace();
    assert_none(
        "differences from the dependency table in ARCHITECTURE.md",
        &differences(&allowed(&architecture()), &crates, &edges),
    );
}

#[test]
fn external_dependencies_of_sans_io_crates_match_the_table() {
    let document = architecture();
    let rows = table(&document, &EXTERNAL_HEADER);
    let mut listed = BTreeSet::new();
    for row in &rows {
        for user in row[0].split(' ') {
            listed.extend(row[1].split(", ").map(|name| (user.to_owned(), name.to_owned())));
        }
    }
    let mut used = workspace().external;
    used.retain(|(from, _)| !super::tidy::IO_CRATES.contains(&from.as_str()));
    let differ = used.symmetric_difference(&listed).map(|(from, to)| format!("{from}: {to}"));
    assert_none(
        "differences from the table of external dependencies in ARCHITECTURE.md",
        &differ.collect::<Vec<_>>(),
    );
}

#[test]
fn violations_are_detected() {
    let document = "| crate | may use | and never |\n|---|---|---|\n| proto | - | x |\n| swim \
                    events | proto | x |\n| lab | protocols | x |\n| bruit | proto; lab behind \
                    feature `testkit` | x |\n";
    let table = allowed(document);
    let crates: BTreeSet<String> =
        ["proto", "swim", "events", "lab", "bruit"].map(str::to_owned).into();
    let edge = |from: &str, to: &str, optional| Edge { from: from.into(), to: to.into(), optional };
    let check =
        |edges: &[Edge]| differences(&table, &crates, &edges.iter().cloned().collect()).len();

    assert_eq!(
        check(&[
            edge("swim", "proto", false),
            edge("lab", "events", false),
            edge("bruit", "lab", true)
        ]),
        0
    );
    assert_eq!(
        check(&[edge("swim", "events", false)]),
        1,
        "protocols must not depend on each other"
    );
    assert_eq!(check(&[edge("proto", "swim", false)]), 1, "proto must not have dependencies");
    assert_eq!(check(&[edge("bruit", "lab", false)]), 1, "the dependency on lab must be optional");
    assert_eq!(
        differences(&table, &["proto".to_owned()].into(), &BTreeSet::new()).len(),
        4,
        "rows without a crate"
    );
}

/// In the workspace, other crates enable the feature, and would hide that a program does not link.
#[test]
fn the_resolver_of_the_library_gets_once_cell_with_std() {
    let tree = "tree --offline -p bruit --features srv -e normal -i once_cell --depth 0 -f {f}";
    let out = std::process::Command::new(env!("CARGO")).args(tree.split(' ')).output().unwrap();
    let features = String::from_utf8_lossy(&out.stdout);
    assert!(features.trim().split(',').any(|feature| feature == "std"), "{out:?}");
}
