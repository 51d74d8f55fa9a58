//! Every claim of the article holds at the quick effort.

use bruit_lab::article::*;
#[track_caller]
fn claim(name: &str) -> &'static Claim {
    CLAIMS.iter().find(|claim| claim.name == name).expect(name)
}

#[track_caller]
fn holds(names: &[&str]) {
    for name in names {
        let row = claim(name).run(Effort { quick: true, threads: 2 });
        assert!(row.ok, "{row:#?}");
    }
}

#[test]
fn what_is_said_of_rumors_holds() {
    holds(&["rumor-bounded", "rumor-residue", "rumor-miss", "rumor-ends", "rumor-cheaper", "push-or-pull"]);
}

#[test]
fn what_is_said_of_direct_mail_and_trees_holds() {
    holds(&["mail-load", "mail-known", "mail-loses", "root-crash", "tree-latency", "tree-cut", "tree-control"]);
}

#[test]
fn what_is_said_of_anti_entropy_and_topology_holds() {
    holds(&["antientropy-residue", "antientropy-endless", "antientropy-grows", "antientropy-stale", "subnets"]);
}

#[test]
fn what_is_said_of_gossip_multicast_holds() {
    holds(&["gossip-origin", "gossip-inner", "gossip-load"]);
}

#[test]
fn what_is_said_of_swim_holds() {
    holds(&["swim-detection", "swim-load", "swim-optimum"]);
}

#[test]
fn what_is_said_of_events_holds() {
    holds(&["events-reach-all", "events-group"]);
}

#[test]
fn what_is_said_of_aggregates_holds() {
    holds(&["average-converges", "average-loss", "average-sum", "average-tree"]);
}

#[test]
fn what_is_said_of_overlays_holds() {
    holds(&["overlay-few", "overlay-failures", "overlay-tree"]);
}

#[test]
fn what_is_said_of_hash_rings_holds() {
    holds(&["ring-agrees"]);
}

#[test]
fn a_row_has_one_name_and_does_not_depend_on_threads() {
    let mut names: Vec<&str> = CLAIMS.iter().map(|claim| claim.name).collect();
    names.sort_unstable();
    names.dedup();
    assert_eq!(names.len(), CLAIMS.len());
    let run = |threads| claim("rumor-residue").run(Effort { quick: true, threads });
    assert_eq!(run(1), run(3));
}
