//! The rule by which `.ci/fresh-seeds` judges a draw, tested with prepared reports.

use crate::debian::require;
use bruit_lints::root;
use serde_json::{Value, json};
use std::fs;
use std::path::Path;
use std::process::{Command, Output};

/// Runs the script with a `bruit` that prints these reports, if its seed is already on record.
fn draw(folder: &Path, seed: &str, cases: &Value, fleets: &Value) -> Output {
    require(&[("jq", "jq")]);
    let script = format!(
        "#!/bin/sh\n\
         grep -q \"FRESH_SEED=$4 FRESH_COUNT=$6 \" ../draws || exit 2\n\
         case \"$*\" in *fleet) echo '{fleets}';; *) echo '{cases}';; esac\n\
         exit 1\n"
    );
    // A file that this process has written could still be open in another test's child.
    Command::new("sh")
        .args(["-c", r#"echo "$1" >"$BRUIT" && chmod +x "$BRUIT" && bash "$0""#])
        .arg(root().join(".ci/fresh-seeds"))
        .arg(script)
        .env("BRUIT", folder.join("bruit"))
        .env("CARGO_TARGET_DIR", folder)
        .env("FRESH_SEED", seed)
        .env_remove("FRESH_COUNT")
        .output()
        .expect("the shell runs")
}

fn report(runs: &str, failures: &[Value]) -> Value {
    json!({ runs: 1000, "failures": failures })
}

#[test]
#[ignore = "needs jq"]
fn a_draw_tolerates_only_few_and_small_timing_misses() {
    let misses = |count: usize, measured: u32| {
        vec![json!({ "kind": "timing", "overrun": { "measured": measured, "bound": 100 } }); count]
    };
    let safety = vec![json!({ "kind": "safety", "overrun": null })];
    let folder = tempfile::tempdir().unwrap();
    for (cases, fleets, expected) in [
        (vec![], vec![], None),
        (misses(7, 200), misses(3, 101), None),
        (misses(7, 101), misses(4, 101), Some("over 0.5 % of the runs have a miss")),
        (vec![], misses(1, 201), Some("a miss exceeds twice its bound")),
        (safety.clone(), vec![], Some("a run has a safety failure")),
        (misses(1, 101), safety, Some("a run has a safety failure")),
    ] {
        let out = draw(folder.path(), "7", &report("cases", &cases), &report("fleets", &fleets));
        let text = String::from_utf8_lossy(&out.stdout);
        assert_eq!(
            text.lines().find_map(|line| line.strip_prefix("FAILED: ")),
            expected,
            "{out:?}"
        );
        assert_eq!(out.status.success(), expected.is_none(), "{out:?}");
    }
    let out = draw(folder.path(), "7", &Value::Null, &report("fleets", &[]));
    let text = String::from_utf8_lossy(&out.stdout);
    assert!(!out.status.success() && text.contains("only 1000 of 2000 runs"), "{out:?}");
}

#[test]
#[ignore = "needs jq"]
fn a_draw_is_recorded_before_it_runs_and_can_be_repeated() {
    let folder = tempfile::tempdir().unwrap();
    let seeds_after = |seed: &str| -> Vec<String> {
        let out = draw(folder.path(), seed, &report("cases", &[]), &report("fleets", &[]));
        assert!(out.status.success(), "{out:?}");
        let draws = fs::read_to_string(folder.path().join("fresh-seeds/draws")).unwrap();
        draws
            .split(' ')
            .filter_map(|word| word.strip_prefix("FRESH_SEED="))
            .map(Into::into)
            .collect()
    };
    let drawn = seeds_after("").remove(0);
    assert_eq!(seeds_after(&drawn), [drawn.as_str(); 2]);
}
