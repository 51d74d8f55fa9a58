//! The multicast studies at small sizes.

use crate::runner;
use bruit_lab::multicast::{MailScenario, TreeSetup, gossip, mail, requests, tree};
use bruit_lab::paper::multicast::{Runs, paper};
use bruit_multicast::Repair;

#[test]
fn multicast_comparison_holds() {
    let paper = paper(&Runs::quick(), &runner(2));
    let missed: Vec<_> = paper.verdicts.iter().filter(|verdict| !verdict.ok).collect();
    assert!(paper.holds(), "{missed:#?}");
}

#[test]
fn outcome_is_determined_by_the_seed() {
    let setup = TreeSetup {
        fan_out: 4,
        repair: Repair::NAK,
        loss_ppm: 50_000,
        fails: true,
        declared_down: true,
    };
    assert_eq!(tree(200, setup, 1), tree(200, setup, 1));
    assert_ne!(tree(200, setup, 1), tree(200, setup, 2));
    assert_eq!(
        mail(200, MailScenario::Offline(100_000), 1),
        mail(200, MailScenario::Offline(100_000), 1)
    );
    assert_eq!(gossip(200, 50_000, 100_000, 1), gossip(200, 50_000, 100_000, 1));
}

/// SRM's C2 trades duplicate requests against delay. With C2 = 0, every receiver sends a request.
#[test]
fn every_receiver_requests_repair_without_a_random_delay() {
    assert_eq!(requests(40, 0, 1), (39, 1, 0));
    assert!(requests(40, 20, 1).0 < 10);
}

/// Reaching a cut-off subtree needs both a rebuilt tree and a repair protocol.
#[test]
fn rebuilding_the_tree_without_repair_leaves_the_subtree_unreached() {
    let run = |repair, declared_down| {
        let (outcome, descendants, cut_off) =
            tree(300, TreeSetup { fan_out: 4, repair, loss_ppm: 0, fails: true, declared_down }, 1);
        assert_eq!(descendants, cut_off);
        (outcome.missed, descendants)
    };
    let (missed, descendants) = run(Repair::None, true);
    assert_eq!(missed, descendants);
    assert_eq!(
        run(Repair::ACK, false).0,
        descendants,
        "without a membership change, the failed node remains the parent"
    );
    assert_eq!((run(Repair::ACK, true).0, run(Repair::NAK, true).0), (0, 0));
}
