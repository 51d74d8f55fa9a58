//! The stored fleets. This crate's `INVARIANTS.md` describes their notes.

use crate::effort;
use bruit_checker::lifecycle::fleet::Plan;
use std::path::Path;

struct Stored {
    name: String,
    text: String,
    plan: Plan,
}

impl Stored {
    /// Returns the invariant and the text of the note `VERB INVARIANT: TEXT`.
    fn note(&self, verb: &str) -> Option<(&str, &str)> {
        let (_, rest) = self.text.split_once(&format!("\"{verb} "))?;
        rest.split('"').next()?.split_once(": ")
    }
}

#[expect(clippy::disallowed_methods, reason = "the test reads its input")]
fn regressions() -> Vec<Stored> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("fleets/regressions");
    let mut all = Vec::new();
    for entry in folder.read_dir().unwrap() {
        let path = entry.unwrap().path();
        let name = path.display().to_string();
        let text = std::fs::read_to_string(path).unwrap();
        let plan = Plan::parse(&text).unwrap_or_else(|error| panic!("{name}: {error}"));
        all.push(Stored { name, text, plan });
    }
    all.sort_by(|a, b| a.name.cmp(&b.name));
    all
}

#[test]
fn regression_fleets_pass() {
    let failure = |it: &Stored| {
        Some(format!("{}\n  bruit lab replay {}", it.plan.verify().violation?, it.name))
    };
    let fleets = regressions();
    assert!(!fleets.is_empty());
    let failures: Vec<String> =
        fleets.iter().step_by(effort::sample_or(16, 1)).filter_map(failure).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// Many of the bugs are races, and any change of a protocol shifts the timing. So this searches for
/// a seed with which the same actions show the bug.
#[test]
#[cfg(feature = "mutants")]
#[ignore = "takes minutes"]
fn regression_fleets_catch_their_mutants() {
    let mut survivors = Vec::new();
    for fleet in regressions() {
        let Some((invariant, mutant)) = fleet.note("catches") else { continue };
        let mutant: &'static str = mutant.to_owned().leak();
        let is_caught = |offset| {
            let plan = fleet.plan.with_seed(fleet.plan.seed().wrapping_add(offset));
            bruit_proto::plant(mutant);
            let verdict = plan.verify();
            bruit_proto::plant("");
            verdict.violations().any(|it| format!("{:?}", it.invariant) == invariant)
                && plan.verify().violation.is_none()
        };
        if !(0..200).any(is_caught) {
            survivors.push(fleet.name);
        }
    }
    assert_eq!(survivors, [""; 0]);
}
