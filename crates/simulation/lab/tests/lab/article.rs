//! Checks that every claim of `bruit lab article` holds in quick mode.

use bruit_lab::article::*;
use bruit_lab::paper::Seeds;
#[track_caller]
fn claim(name: &str) -> &'static Claim {
    CLAIMS.iter().find(|claim| claim.name == name).expect(name)
}

#[track_caller]
fn holds(names: &[&str]) {
    for name in names {
        let row = claim(name).run(Effort { quick: true, threads: 2, seeds: Seeds::default() });
        assert!(row.ok, "{row:#?}");
    }
}

#[test]
fn rumor_claims_hold() {
    holds(&[
        "gossip-rounds",
        "rumor-bounded",
        "rumor-residue",
        "rumor-miss",
        "rumor-ends",
        "rumor-cheaper",
        "push-or-pull",
    ]);
}

#[test]
fn direct_mail_and_tree_claims_hold() {
    holds(&[
        "mail-load",
        "mail-known",
        "mail-loses",
        "root-crash",
        "tree-latency",
        "tree-cut",
        "tree-control",
    ]);
}

#[test]
fn anti_entropy_and_topology_claims_hold() {
    holds(&[
        "antientropy-residue",
        "antientropy-endless",
        "antientropy-grows",
        "antientropy-stale",
        "subnets",
    ]);
}

#[test]
fn gossip_multicast_claims_hold() {
    holds(&["gossip-origin", "gossip-inner", "gossip-load"]);
}

#[test]
fn swim_claims_hold() {
    holds(&["swim-detection", "swim-load", "swim-optimum"]);
}

#[test]
fn event_claims_hold() {
    holds(&["events-reach-all", "events-group"]);
}

#[test]
fn aggregation_claims_hold() {
    holds(&["average-converges", "average-loss", "average-sum", "average-tree"]);
}

#[test]
fn overlay_claims_hold() {
    holds(&["overlay-few", "overlay-failures", "overlay-tree"]);
}

#[test]
fn hash_ring_claims_hold() {
    holds(&["ring-agrees"]);
}

#[test]
fn claim_names_are_unique_and_results_are_independent_of_thread_count() {
    let mut names: Vec<&str> = CLAIMS.iter().map(|claim| claim.name).collect();
    names.sort_unstable();
    names.dedup();
    assert_eq!(names.len(), CLAIMS.len());
    let run = |threads| {
        claim("rumor-residue").run(Effort { quick: true, threads, seeds: Seeds::default() })
    };
    assert_eq!(run(1), run(3));
}

#[test]
fn claim_without_verdicts_does_not_hold() {
    let empty = Claim { measure: |_| Vec::new(), ..*claim("rumor-ends") };
    assert!(!empty.run(Effort { quick: true, threads: 1, seeds: Seeds::default() }).ok);
}
