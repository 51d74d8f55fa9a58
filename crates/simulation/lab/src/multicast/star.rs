use super::{Cluster, Group, HOP, Items};
use bruit_multicast::tree::Config;
use bruit_multicast::{Build, Pace, Repair, Root, Scope, Tree};
use bruit_proto::Duration;
use std::sync::Arc;

/// Runs SRM in a star of `members` equidistant nodes. One item is lost at its source, and the next
/// item reveals the gap to all receivers at the same time. Returns the numbers of repair requests,
/// of repairs, and of nodes that still lack the item.
pub fn requests(members: u32, c2: u32, seed: u64) -> (u64, u64, u64) {
    // Repairs arrive before the second round of requests, so every request belongs to the first
    // round.
    let repair = Repair::Nak {
        ask: [2, c2],
        answer: [0, 1],
        hop: HOP,
        scope: Scope::Group,
        session: Duration::from_secs(10),
        sessions: 1,
    };
    let pace = Pace { burst: members, every: HOP / 2 };
    let config =
        Config { fan_out: members - 1, pace, repair, ..Config::new(Build::Computed(Root::Origin)) };
    let config = Arc::new(config);
    let node = |me| Tree::new(me, Arc::clone(&config), Items::default()).expect("valid config");
    let mut cluster = Cluster::new(Group::new(members), seed, 0, node);
    cluster.lose(1_000_000);
    cluster.solo.command(0, |tree, cx| tree.publish(cx, 0));
    cluster.solo.run(HOP);
    cluster.lose(0);
    cluster.solo.command(0, |tree, cx| tree.publish(cx, 1));
    cluster.run(HOP * (10 + 3 * c2), HOP);
    let requests = cluster.solo.protocols().map(|tree| tree.counters().requests).sum();
    let repairs = cluster.solo.protocols().map(|tree| tree.counters().repairs).sum::<u64>()
        / u64::from(members - 1);
    (requests, repairs, cluster.missed())
}
