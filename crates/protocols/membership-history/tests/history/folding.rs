//! Retention: the log is bounded, and all nodes converge on one checkpoint of the older entries.

use crate::common::Cluster;
use bruit_history::{Checkpoint, EntryId, Message, Turn};
use bruit_proto::{Duration, Origin, Path, PeerId, Protocol, Rng, StreamId};

const TIMEOUT: Duration = Duration::from_secs(300);

#[test]
fn oldest_entries_are_folded_beyond_the_limit() {
    let mut cluster = Cluster::settled(3, 1, 0, 10_000);
    cluster.append_many(1, 10_123);
    cluster.until_equal(TIMEOUT).expect("equal");
    let log = cluster.net.site(3).log();
    assert_eq!(log.len(), 10_000);
    let checkpoint = log.checkpoint().expect("123 were folded");
    assert_eq!((checkpoint.count, checkpoint.upto.ltime), (123, 123));
    cluster.run(30);
    assert_eq!(cluster.net.disk(3).len(), 10_001, "the disk is bounded as well");
}

/// Random partitions, restarts and appends, with many more entries than are retained. All nodes
/// must end up with the highest entries and the same checkpoint.
#[test]
fn highest_entries_are_retained_under_random_faults() {
    for seed in 0..6 {
        let mut rng = Rng::seeded(seed);
        let mut cluster = Cluster::settled(7, seed, 10, 30);
        let mut all: Vec<EntryId> = Vec::new();
        for _ in 0..40 {
            match rng.below(6) {
                0 => cluster.partition(1 + rng.below(6)),
                1 => cluster.net.heal(),
                2 => cluster.restart(1 + rng.below(7)),
                _ => {
                    let at = 1 + rng.below(7);
                    for k in 0..rng.below(25) {
                        // A node that has just started may refuse.
                        all.extend(cluster.try_append(
                            at,
                            bruit_history::Operation::Join,
                            &format!("n{k}"),
                        ));
                    }
                }
            }
            cluster
                .net
                .run(Duration::from_millis(rng.below(4_000).into()) + Duration::from_millis(2));
        }
        cluster.net.heal();
        cluster.until_equal(TIMEOUT).unwrap_or_else(|| panic!("seed {seed}: no convergence"));
        all.sort_unstable();
        assert_eq!(cluster.ids(1), all[all.len() - 30..], "seed {seed}");
        let checkpoint =
            cluster.net.site(1).log().checkpoint().expect("more than 30 entries were appended");
        assert!(
            checkpoint.count <= all.len() as u64 - 30 && checkpoint.upto < all[all.len() - 30],
            "seed {seed}"
        );
        let asked = cluster.sum(|c| c.asked);
        cluster.run(60);
        assert_eq!(cluster.sum(|c| c.asked), asked, "seed {seed}: no sessions after convergence");
    }
}

/// Each side of the partition folds entries that the other side never receives.
#[test]
fn diverged_checkpoints_converge() {
    let mut cluster = Cluster::settled(6, 3, 0, 40);
    cluster.partition(3);
    cluster.append_many(1, 100);
    cluster.append_many(4, 250);
    cluster.run(20);
    let count =
        |cluster: &Cluster, i| cluster.net.site(i).log().checkpoint().map(|c: Checkpoint| c.count);
    assert_eq!((count(&cluster, 2), count(&cluster, 5)), (Some(60), Some(210)));
    cluster.net.heal();
    cluster.until_equal(TIMEOUT).expect("equal");
    assert_eq!(count(&cluster, 2), Some(210), "the higher checkpoint wins");
    assert_eq!(
        cluster.sum(|c| c.old),
        0,
        "entries below the receiver's checkpoint must not be sent"
    );
}

/// A faulty or malicious peer sends checkpoints that cover some or all of the local entries.
#[test]
fn peer_checkpoint_cannot_remove_entries() {
    for limit in [30, 20] {
        let mut cluster = Cluster::settled(2, 4, 0, limit);
        cluster.append_many(1, 25);
        cluster.until_equal(TIMEOUT).expect("equal");
        let before = (cluster.ids(1), cluster.net.site(1).log().checkpoint());
        for ltime in [1, 24, 25, 26, 1 << 40, u64::MAX] {
            let upto = EntryId { ltime, ..EntryId::LAST };
            let checkpoint = Some(Checkpoint { upto, count: 1 << 40, sum: 7 });
            let from = Origin {
                peer: Some(PeerId(2)),
                path: Path::new(2, Some(StreamId(1_000 + ltime % 99))),
            };
            let turn = Message::Turn(Turn { checkpoint, ..Turn::default() });
            cluster.net.turn(1, |history, cx| history.on_message(cx, from, turn));
            assert_eq!(cluster.ids(1), before.0, "limit {limit}, up to {ltime}");
            let ours = cluster.net.site(1).log().checkpoint();
            assert!(ours == before.1 || ltime < before.0[0].ltime, "limit {limit}, up to {ltime}");
        }
    }
}
