//! Checks that no layer of the library imports from one above it.

use bruit_lints::{assert_none, files_with};

const SOURCES: &str = "crates/bruit/src/";
/// The top-level modules of the library, from the bottom up.
const LAYERS: [&str; 6] = ["types", "runtime", "node", "features", "builder", "testkit"];
/// The files that every feature uses, and that must therefore name none.
const FEATURE_FREE: [&str; 5] =
    ["node.rs", "node/extension.rs", "node/settings.rs", "builder.rs", "builder/starting.rs"];

/// Returns the first segment of each path in `code` that starts at the crate root. `depth` is the
/// file's distance from the root.
fn imports(code: &str, depth: usize) -> Vec<&str> {
    let to_root = "super::".repeat(depth);
    let rests = code.split("crate::").skip(1).chain(code.split(to_root.as_str()).skip(1));
    rests
        .map(|rest| {
            rest.split(|c: char| !c.is_alphanumeric() && c != '_').next().unwrap_or_default()
        })
        .collect()
}

/// Returns the violations in a file, given its path below `src/`.
fn violations(path: &str, text: &str) -> Vec<String> {
    let module = path.split(['/', '.']).next().unwrap_or_default();
    let Some(layer) = LAYERS.iter().position(|layer| *layer == module) else {
        return vec![format!("{path}: is in no layer")];
    };
    let mut found = Vec::new();
    // Comments may link to anything, and unit tests may start a node.
    for (i, line) in text.lines().take_while(|line| *line != "mod tests {").enumerate() {
        let code = line.split("//").next().unwrap_or_default();
        // A re-export of the crate root is rejected too, because it hides the layer.
        let forbidden = imports(code, path.split('/').count())
            .into_iter()
            .filter(|name| !LAYERS[..=layer].contains(name));
        found.extend(forbidden.map(|name| format!("{path}:{}: crate::{name}", i + 1)));
    }
    found
}

#[test]
fn library_layers_import_only_downwards() {
    let files = files_with(&["rs"]);
    let sources =
        files.iter().filter_map(|file| Some((file.path.strip_prefix(SOURCES)?, &file.text)));
    let layered: Vec<_> = sources.filter(|(path, _)| *path != "lib.rs").collect();
    assert!(layered.len() > 40, "only {} files of the library found", layered.len());
    let found: Vec<String> =
        layered.iter().flat_map(|(path, text)| violations(path, text)).collect();
    assert_none("imports from a higher layer or from the crate root", &found);
}

/// The compiler keeps the daemon's core from naming a feature for as long as the registry shares
/// none.
#[test]
fn daemon_features_are_private_to_their_registry() {
    let registry = include_str!("../../../application/daemon/src/features.rs");
    let is_shared =
        |line: &&str| line.starts_with("pub") && (line.contains(" mod ") || line.contains(" use "));
    assert_eq!(
        registry.lines().filter(is_shared).collect::<Vec<_>>(),
        ["pub(crate) mod exports {"]
    );
}

#[test]
fn node_and_builder_have_no_feature_conditions() {
    let files = files_with(&["rs"]);
    for name in FEATURE_FREE {
        let file =
            files.iter().find(|file| file.path.strip_prefix(SOURCES) == Some(name)).expect(name);
        assert!(
            !file.text.contains("feature = \""),
            "{name} depends on a cargo feature; move that code to `features`"
        );
    }
}

#[test]
fn upward_imports_are_detected() {
    assert!(
        violations("node/a.rs", "use crate::runtime::X; // crate::features\nuse super::Node;")
            .is_empty()
    );
    for code in [
        "use crate::features::kv;",
        "use crate::{Node};",
        "crate::Builder::new()",
        "use super::super::builder;",
    ] {
        assert_eq!(violations("node/a.rs", code).len(), 1, "{code}");
    }
    assert_eq!(violations("stray.rs", "").len(), 1);
}
