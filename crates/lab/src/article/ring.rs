use super::Claim;
use crate::cluster::{cluster, form, id, join};
use crate::paper::Verdict;
use crate::paper::ring::MOVED;
use bruit_proto::{Change, PeerId};
use bruit_ring::{Ring, SLOTS};
use bruit_sim::Links;
use bruit_stacks::{CoreConfig, Event, FullEvent};
use std::collections::BTreeSet;
use std::time::Duration;

/// Members that crash, and as many others that come, all at once.
const CHANGES: u32 = 8;
const PATIENCE: Duration = Duration::from_secs(60);

/// Who came and who went, as one member heard it.
type Heard = Vec<(PeerId, bool)>;

/// What each of n members that stay hears of the changes, until it has heard of all. None if somebody has not in a minute.
fn heard(n: u32) -> Option<Vec<Heard>> {
    let mut world = cluster(n + CHANGES, 1, Links::default(), CoreConfig::default(), None);
    form(&mut world, n, PATIENCE)?;
    world.told();
    for i in 0..CHANGES {
        world.kill(i);
        world.start(n + i);
        join(&mut world, n + i, &[CHANGES + i]);
    }
    let mut heard = vec![Heard::new(); (n + CHANGES) as usize];
    world.run_until(PATIENCE, |world| {
        for told in world.told() {
            if let FullEvent::Core(Event::Member { peer, change: change @ (Change::Up | Change::Down) }) = told.event {
                heard[told.node as usize].push((peer, change == Change::Up));
            }
        }
        heard[CHANGES as usize..n as usize].iter().all(|heard| heard.len() as u32 == 2 * CHANGES)
    })?;
    Some(heard[CHANGES as usize..n as usize].to_vec())
}

fn ring(members: impl IntoIterator<Item = PeerId>) -> Ring {
    Ring::new(members.into_iter().map(|member| (member, ""))).expect("fewer members than slots")
}

/// The ring of somebody who knew the first n, and then heard this.
fn after(n: u32, heard: &Heard) -> Ring {
    let mut members: BTreeSet<PeerId> = (0..n).map(id).collect();
    for (peer, is_up) in heard {
        if *is_up {
            members.insert(*peer)
        } else {
            members.remove(peer)
        };
    }
    ring(members)
}

/// Ringpop's page has it that members share one view by gossip, and that few keys move when a cluster is resized; Riak's that any
/// node finds the owner of a key in its own ring.
pub(super) const AGREE: Claim = Claim {
    name: "ring-agrees",
    about: "hash ring",
    claim: "who knows the same members agrees whose a key is and asks nobody; one more moves its share of the keys (Ringpop, Riak)",
    command: "bruit lab article ring-agrees",
    measure: |effort| {
        let n = effort.either(24, 64);
        let heard = heard(n).unwrap_or_default();
        let orders = heard.iter().collect::<BTreeSet<_>>().len();
        let rings = heard.iter().map(|heard| after(n, heard).hash()).collect::<BTreeSet<_>>().len();
        let before = ring((0..n).map(id));
        let moved = |other: u32| before.moves(&ring((0..n).chain([n + other]).map(id)), 1).count() as f64 / f64::from(SLOTS);
        let others = 16;
        let moved = (0..others).map(moved).sum::<f64>() / f64::from(others) * f64::from(n + 1);
        let row = |claim: &str, seen, low, high| Verdict::range(format!("{n} members: {claim}"), seen, low, high);
        vec![
            row("orders in which they hear that 8 crash and 8 come", orders as f64, 2.0, f64::from(n - CHANGES)),
            row("different rings that they have then", rings as f64, 1.0, 1.0),
            row("keys that move when another comes, over its share", moved, 0.0, MOVED),
        ]
    },
};
