//! Synchronous rounds of endpoint state.

use bruit_lab::rounds::*;

#[test]
fn each_node_contacts_one_peer_per_round_until_all_have_the_value() {
    let options = Options { nodes: 12, peers: 1, seed: 3 };
    let rounds = run(options).expect("cluster forms");
    assert_eq!(
        rounds,
        run(options).expect("cluster forms"),
        "the same seed should give the same rounds"
    );
    assert_eq!(rounds.last().map(|last| last.know), Some(12));
    assert!(rounds.windows(2).all(|pair| pair[0].know <= pair[1].know));
    for RoundRecord { picks, .. } in &rounds {
        let mut initiators: Vec<u32> = picks.iter().map(|pick| pick.0).collect();
        initiators.sort_unstable();
        assert_eq!(
            initiators,
            (0..12).collect::<Vec<_>>(),
            "each node should contact exactly one peer"
        );
        assert!(picks.iter().all(|(from, to)| from != to));
    }
    // With push and pull, the number of informed nodes at most triples per round.
    assert!(rounds[0].know > 1 && rounds.len() >= 3, "{rounds:?}");
}

#[test]
fn each_node_contacts_three_peers_when_configured() {
    let rounds = run(Options { nodes: 12, peers: 3, seed: 3 }).expect("cluster forms");
    assert!(rounds.iter().all(|round| round.picks.len() == 36), "{rounds:?}");
}
