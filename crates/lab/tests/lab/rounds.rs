//! Synchronous rounds of endpoint state.

use bruit_lab::rounds::*;

#[test]
fn each_round_each_node_talks_to_one_other_and_all_know_in_the_end() {
    let options = Options { nodes: 12, peers: 1, seed: 3 };
    let seen = run(options).expect("they know each other");
    assert_eq!(seen, run(options).expect("again"), "the seed decides");
    assert_eq!(seen.last().map(|last| last.know), Some(12));
    assert!(seen.windows(2).all(|pair| pair[0].know <= pair[1].know));
    for Seen { picks, .. } in &seen {
        let mut who: Vec<u32> = picks.iter().map(|pick| pick.0).collect();
        who.sort_unstable();
        assert_eq!(who, (0..12).collect::<Vec<_>>(), "one peer each");
        assert!(picks.iter().all(|(from, to)| from != to));
    }
    // Push and pull of all informed nodes: at most three times as many.
    assert!(seen[0].know > 1 && seen.len() >= 3, "{seen:?}");
}

#[test]
fn three_peers_a_round_are_three_picks_each() {
    let seen = run(Options { nodes: 12, peers: 3, seed: 3 }).expect("they know each other");
    assert!(seen.iter().all(|seen| seen.picks.len() == 36), "{seen:?}");
}
