//! A worked example of consistent hashing: keys and their owners, before and after a crash.

use super::{Paper, Seeds, Verdict};
use crate::nodes::hosts;
use bruit_cluster::{Cluster, id, name};
use bruit_proto::{PeerId, Peers};
use bruit_ring::{Ring, SLOTS, slot};
use std::time::Duration;

const NODES: u32 = 5;
const CRASHED: u32 = 1;
const SURVIVORS: [u32; 4] = [0, 2, 3, 4];
const KEYS: u32 = 16;
const TIMEOUT: Duration = Duration::from_secs(60);

const INTRODUCTION: &[&str] = &[
    "Five nodes form a cluster. Each hashes a key to one of 16,384 slots, and computes the slot's \
     owner from its own member list, without asking any other node. Then one node crashes. Once \
     SWIM has removed it from their lists, the survivors agree again. They share the keys of the \
     crashed node. Almost no other key moves: a few do, because no node may own over 5 % more \
     than its fair share.",
];

/// Returns the ring that a node computes from its own member list.
fn ring(cluster: &Cluster, node: u32) -> Ring {
    let peers = cluster.protocol(node).swim();
    let members = (0..peers.len()).map(|i| Peers::get(peers, i)).chain([id(node)]);
    Ring::new(members.map(|member| (member, ""))).expect("fewer members than slots")
}

fn owner_name(owner: Option<PeerId>) -> String {
    (0..NODES).find(|node| Some(id(*node)) == owner).map(name).unwrap_or_default()
}

/// Runs the example.
pub fn paper(seeds: Seeds) -> Paper {
    let mut cluster = hosts(NODES, seeds.get(1)).build();
    cluster.form(NODES, TIMEOUT);
    let before = ring(&cluster, 0);
    cluster.kill(CRASHED);
    cluster.run_until(TIMEOUT, |cluster| {
        SURVIVORS.iter().all(|node| !cluster.protocol(*node).swim().contains(id(CRASHED)))
    });
    let after = ring(&cluster, 0);

    let mut drawing =
        vec![format!("key       slot  owner     after the crash of {}", name(CRASHED))];
    for key in (1..=KEYS).map(|i| format!("user:{i}")) {
        let slot = slot(&key);
        let [old, new] = [&before, &after].map(|ring| owner_name(ring.owner(slot)));
        let remark = if old == new { "" } else { "  moved" };
        drawing.push(format!("{key:<8}{slot:>6}  {old:<8}  {new}{remark}"));
    }

    let agreeing =
        SURVIVORS.iter().filter(|node| ring(&cluster, **node).hash() == after.hash()).count();
    let (orphaned, taken): (Vec<u16>, Vec<u16>) = (0..SLOTS)
        .filter(|slot| before.owner(*slot) != after.owner(*slot))
        .partition(|slot| before.owner(*slot) == Some(id(CRASHED)));
    let share = |slots: Vec<u16>| slots.len() as f64 / f64::from(SLOTS);
    let fair = 1.0 / f64::from(NODES);
    // A member owns at most 5 % more than its fair share. That limit can move a few other slots.
    let slack = 0.05 * fair;
    let verdicts = vec![
        Verdict::exactly(
            "survivors that compute the same owners",
            agreeing as u64,
            SURVIVORS.len() as u64,
        ),
        Verdict::range(
            "slots that move from the crashed node",
            share(orphaned),
            fair - f64::from(NODES - 1) * slack,
            fair + slack,
        )
        .published(fair)
        .percentage(),
        Verdict::range("slots that move between survivors", share(taken), 0.0, slack)
            .published(0.0)
            .percentage(),
    ];
    Paper {
        source: "Thaler, Ravishankar 1998: rendezvous hashing",
        introduction: INTRODUCTION,
        verdicts,
        drawing,
        ..Paper::default()
    }
}
