//! Updates of the key-value store wait only behind those that are in flight.

use crate::cluster::SECOND;
use crate::cluster::world::{self, Hosts, until};
use bruit_proto::Duration;
use bruit_sim::{Links, World};
use bruit_stacks::Stack;
use bruit_stacks::kv::{Config, Mutation};

const LATENCY: Duration = Duration::from_micros(100);

fn cluster() -> World<Stack> {
    let links = Links { floor_us: LATENCY.as_micros() as u32, spread_us: 0, ..Links::default() };
    let mut world = Hosts::encrypted(3, 1)
        .links(links)
        .build(|process| process.stateful().with_kv(process.kv(Config::default()), Box::new(drop)));
    world::start_all(&mut world, 0..3, 0);
    world.run(10 * SECOND);
    world
}

fn put(world: &mut World<Stack>, key: &str) {
    let put = Mutation { key: key.into(), value: Some(vec![7]), ttl: None, only_if: None };
    world.command(0, |stack, cx| stack.write(cx, &[put], None)).unwrap().unwrap();
}

#[test]
fn sequential_writes_wait_for_no_timer() {
    for has_silent_child in [false, true] {
        let mut world = cluster();
        if has_silent_child {
            world.unplug(2);
        }
        // The simulated disk is slow, so more writes would count as concurrent.
        for key in (0..4).map(|i| i.to_string()) {
            put(&mut world, &key);
            let elapsed = until(&mut world, LATENCY, SECOND, |world| {
                world.protocol(1).kv().unwrap().table().row(&key).is_some()
            });
            assert!(elapsed.is_some_and(|it| it <= 4 * LATENCY), "{key}: {elapsed:?}");
        }
    }
}

#[test]
fn concurrent_writes_share_packets() {
    let mut world = cluster();
    let before = world.traffic(0);
    for key in 0..20 {
        put(&mut world, &key.to_string());
    }
    world.run(20 * LATENCY);
    assert_eq!(world.protocol(1).kv().unwrap().table().len(), 20);
    let packets = (world.traffic(0) - before).packets;
    assert!(packets <= 6, "{packets}");
}
