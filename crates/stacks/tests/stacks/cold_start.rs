//! The packets of a cold start in which the agents come up one after another, as real processes do.

use crate::agent_world::hosts;
use crate::cluster::SECOND;
use crate::service_world::start;
use bruit_proto::{Duration, Peers};
use bruit_sim::name;

const AGENTS: u32 = 64;

#[test]
fn staggered_start_takes_few_packets() {
    let mut world = hosts(AGENTS, 1);
    start(&mut world, 0);
    for i in 1..AGENTS {
        world.run(Duration::from_millis(12));
        start(&mut world, i);
        world.command(i, |stack, cx| stack.record_join(cx, name(i).into()));
    }
    world.run(Duration::from_millis(60));
    assert!((0..AGENTS).all(|i| world.protocol(i).swim().len() == AGENTS - 1));
    world.run(5 * SECOND);

    let traffic = world.total_traffic();
    // Eleven datagrams of each agent are idle traffic. Its three connections are the join, the
    // first sync of the history, and the check of its successor's port.
    let agents = u64::from(AGENTS);
    assert!(traffic.packets <= 84 * agents && traffic.dials <= 3 * agents + 20, "{traffic:?}");
}
