//! Two nodes own a key only for the milliseconds in which a change of the ring propagates.

use bruit_cluster::{Cluster, MS, Process, SECOND, id};
use bruit_sim::Links;
use bruit_stacks::Stack;
use bruit_stacks::parts::RingPart;
use bruit_stacks::ring_membership::{Config, RingSnapshot, RingStatus};

const NODES: u32 = 64;

fn ring_member(process: Process) -> Stack {
    let status = Some(RingStatus::Ready);
    let ring = RingPart { config: Default::default(), status, listener: Box::new(|_| {}) };
    process.agent(|parts| parts.ring = Some(ring))
}

#[test]
fn ring_change_spreads_as_fast_as_an_event() {
    let config = Config::default();
    let mut cluster = Cluster::builder(NODES).nodes(ring_member).settled();
    for (loss_ppm, limit) in [(0, 50 * MS), (50_000, 500 * MS)] {
        cluster.set_links(Links { loss_ppm, ..Links::default() });
        for node in [3, 17, 40, 63] {
            for status in [RingStatus::Left, RingStatus::Ready] {
                cluster.run(3 * SECOND);
                cluster
                    .command(node, |stack, cx| stack.set_ring_status(cx, status, &config))
                    .unwrap();
                cluster.until(0..NODES, limit, |cluster, i| {
                    cluster
                        .protocol(i)
                        .ring_member(id(node))
                        .is_some_and(|it| it.standing == status)
                });
            }
        }
    }
    let version = |i| {
        RingSnapshot::empty(id(i))
            .next(cluster.protocol(i).ring_members(&config), &config)
            .version()
    };
    assert_eq!(version(0), version(NODES - 1));
}
