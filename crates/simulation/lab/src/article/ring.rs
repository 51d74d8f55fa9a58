use super::Claim;
use crate::nodes::hosts;
use crate::paper::Verdict;
use crate::paper::ring::MAX_MOVED;
use bruit_cluster::id;
use bruit_proto::{Change, PeerId};
use bruit_ring::{Ring, SLOTS};
use bruit_stacks::Event;
use std::collections::BTreeSet;
use std::time::Duration;

/// The number of members that crash. The same number of new members join at the same time.
const CHANGES: u32 = 8;
const TIMEOUT: Duration = Duration::from_secs(60);

/// The membership changes in the order in which one member observed them, as (peer, is up).
type Changes = Vec<(PeerId, bool)>;

/// Applies the changes to a cluster of `n` members and returns the order in which each remaining
/// member observed them. Returns `None` if a member has not observed all of them within a minute.
fn observe_changes(n: u32, seed: u64) -> Option<Vec<Changes>> {
    let mut cluster = hosts(n + CHANGES, seed).build();
    cluster.form(n, TIMEOUT)?;
    cluster.take_events();
    for i in 0..CHANGES {
        cluster.kill(i);
        cluster.spawn(n + i, false);
        cluster.join(n + i, &[CHANGES + i]);
    }
    let mut changes = vec![Changes::new(); (n + CHANGES) as usize];
    cluster.run_until(TIMEOUT, |cluster| {
        for entry in cluster.take_events() {
            if let Event::Member { peer, change: change @ (Change::Up | Change::Down) } =
                entry.event
            {
                changes[entry.node as usize].push((peer, change == Change::Up));
            }
        }
        changes[CHANGES as usize..n as usize]
            .iter()
            .all(|changes| changes.len() as u32 == 2 * CHANGES)
    })?;
    Some(changes[CHANGES as usize..n as usize].to_vec())
}

fn ring(members: impl IntoIterator<Item = PeerId>) -> Ring {
    Ring::new(members.into_iter().map(|member| (member, ""))).expect("fewer members than slots")
}

/// Returns the ring of a member that started with the first `n` members and then observed
/// `changes`.
fn ring_after(n: u32, changes: &Changes) -> Ring {
    let mut members: BTreeSet<PeerId> = (0..n).map(id).collect();
    for (peer, is_up) in changes {
        if *is_up {
            members.insert(*peer)
        } else {
            members.remove(peer)
        };
    }
    ring(members)
}

/// Ringpop's documentation states that members share one view through gossip, and that few keys
/// move when a cluster is resized. Riak's states that any node can find the owner of a key in its
/// local ring.
pub(super) const AGREE: Claim = Claim {
    name: "ring-agrees",
    about: "hash ring",
    claim: "nodes with the same membership agree on key owners without messages; a join moves \
            only its share of keys (Ringpop, Riak)",
    command: "bruit lab article ring-agrees",
    measure: |effort| {
        let n = effort.quick_or_full(24, 64);
        let changes = observe_changes(n, effort.seed()).unwrap_or_default();
        let orders = changes.iter().collect::<BTreeSet<_>>().len();
        let rings = changes
            .iter()
            .map(|changes| ring_after(n, changes).hash())
            .collect::<BTreeSet<_>>()
            .len();
        let before = ring((0..n).map(id));
        let moved = |other: u32| {
            before.moves(&ring((0..n).chain([n + other]).map(id)), 1).count() as f64
                / f64::from(SLOTS)
        };
        let others = 16;
        let moved = (0..others).map(moved).sum::<f64>() / f64::from(others) * f64::from(n + 1);
        let row = |claim: &str, measured, low, high| {
            Verdict::range(format!("{n} members: {claim}"), measured, low, high)
        };
        vec![
            row(
                "distinct orders in which they observe 8 crashes and 8 joins",
                orders as f64,
                2.0,
                f64::from(n - CHANGES),
            ),
            row("distinct rings afterwards", rings as f64, 1.0, 1.0),
            row("keys moved by a join / fair share", moved, 0.0, MAX_MOVED),
        ]
    },
};
